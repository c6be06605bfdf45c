"""Finds what a copy lacks from file names, checkpoints and the ends of the logs, without a replay.

The input is listed as a run lists it, so archives and remote storage are looked into too.
"""

import os
import posixpath
from collections.abc import Iterator
from typing import NamedTuple

from pipeline.bronze.coverage.certainty_limits import list_unread
from pipeline.bronze.coverage.fetches.fetched_copies import list_failures, list_notes
from pipeline.bronze.coverage.files.clean_stops import (
    find_leftovers,
    get_end_offset,
    group_into_logs,
    verify_clean_stops,
)
from pipeline.bronze.coverage.files.missing_pieces import find_missing_pieces
from pipeline.bronze.coverage.files.segment_ends import read_segments
from pipeline.bronze.coverage.files.segments import Segment
from pipeline.bronze.coverage.replicas.absent_partitions import find_absent_partitions
from pipeline.bronze.coverage.replicas.missing_brokers import find_missing_brokers
from pipeline.bronze.coverage.replicas.placement import Placement
from pipeline.bronze.inputs import remote
from pipeline.bronze.inputs.input_check import describe_missing_logs
from pipeline.bronze.inputs.inventory import EXPORT, LOG, LogDir, Plan, Skipped
from pipeline.bronze.inputs.metadata import HIGH_WATERMARKS, META_PROPERTIES
from pipeline.bronze.inputs.plan import build_plan
from pipeline.model.grouping import group_rows
from pipeline.model.text import join_first
from pipeline.wire.altered import is_altered
from pipeline.wire.batch import is_not_judged
from schemas.codes import TXN_TOPIC

_COPY_ALL = "copy the log directories of every broker"


class CopyGap(NamedTuple):
    """What a log directory lacks, and what to copy.

    A gap is not certain if a running broker may have made it during the copy. That is no reason to copy again.
    `fix` is None if `what` already says what to do, or if a new copy may not help.
    """

    folder: str
    what: str
    fix: str | None
    is_certain: bool = True


class UnknownCompleteness(NamedTuple):
    """An input whose completeness cannot be determined."""

    why: str


def find_gaps(path: str) -> list[CopyGap] | UnknownCompleteness:
    """Returns what the log directories of an input name but do not hold, or why only a run can find that out.

    Raises:
        UsageError: A run could not list the input either.
    """
    plan = build_plan([path])
    if not any(file.kind == "log" for file in plan.files):
        unread = join_first(list(list_unread(plan)), 3, "; ")
        return UnknownCompleteness(unread or describe_missing_logs(plan))
    sources = {replica.source for replica in plan.replicas}
    if sources and LOG not in sources:
        kind = "an export" if EXPORT in sources else "a dump text"
        return UnknownCompleteness(
            f"{kind} has no checkpoint files, which would list the partitions that belong to it"
        )
    return list(_list_gaps(path, plan))


def _list_gaps(path: str, plan: Plan) -> Iterator[CopyGap]:
    segments = read_segments(plan)
    leftovers = find_leftovers(plan, segments)
    segments = [row._replace(is_superseded=row.segment_id in leftovers) for row in segments]
    plan = verify_clean_stops(plan, segments)
    pieces = group_rows(find_missing_pieces(plan, segments), lambda piece: piece.log_dir_path)
    unread = {skipped.name for skipped in plan.unread}
    with_log = {
        replica.log_dir_path for replica in plan.replicas if replica.has_log and not replica.suffix
    }
    for log_dir in plan.log_dirs:
        if log_dir.path in with_log or log_dir.high_watermarks:
            folder = _format_path(path, log_dir.name)
            yield from _check_directory(folder, log_dir, unread)
            for piece in pieces[log_dir.path]:
                name = f"{piece.topic}-{piece.partition}"
                yield CopyGap(folder, piece.what, f"copy the directory {name}", piece.is_certain)
    yield from _check_cluster(_format_path(path, "."), plan, segments)
    for failure in list_failures(list_notes(plan)):
        yield CopyGap(path, failure.message, "fetch again, and if the error returns, fix its cause")
    for file in plan.unread:
        yield _describe_unread(_format_path(path, file.name), file)
    needs_coordinators = not any(notes.is_topic_scope for notes in list_notes(plan))
    if needs_coordinators and not any(
        replica.topic == TXN_TOPIC and replica.has_log and not replica.suffix
        for replica in plan.replicas
    ):
        what = f"the copy has no partition of {TXN_TOPIC}, so the transactional ids of open transactions are unknown"
        yield CopyGap(path, what, f"copy every {TXN_TOPIC}-* directory of every broker")


def _check_cluster(folder: str, plan: Plan, segments: list[Segment]) -> Iterator[CopyGap]:
    """Only an audit reads which partitions the transactions list. So a missing broker is a gap, whatever it holds."""
    of_brokers = find_missing_brokers(plan).gaps
    for doubt in of_brokers:
        yield CopyGap(folder, doubt.message, _COPY_ALL)
    named = {key for doubt in of_brokers for key in doubt.partitions}
    logs = group_into_logs(segments)
    end_offsets = {replica_id: get_end_offset(log[-1]) for replica_id, log in logs.items()}
    for copy in sorted({replica.copy for replica in plan.replicas}):
        if absent := find_absent_partitions(plan, copy, end_offsets, named_elsewhere=named):
            yield CopyGap(folder, absent.message, None)
        has_list = copy in plan.histories or bool(list_notes(plan, copy))
        if not has_list and Placement(plan, copy, end_offsets).lacks_brokers:
            what = f"the replicas of {TXN_TOPIC} show that a broker or one of its disks is missing"
            yield CopyGap(folder, what, _COPY_ALL)


def _describe_unread(path: str, file: Skipped) -> CopyGap:
    """Advises a new copy only for damaged content. The detail of any other file says what is needed."""
    if is_altered(file.reason):
        return CopyGap(path, f"it is {file.detail}", None)
    is_explained = file.reason in ("io", "too_deep", "bad_length") or is_not_judged(file.reason)
    fix = None if is_explained or file.text_kind else "copy it again"
    return CopyGap(path, f"it cannot be read: {file.detail}", fix)


def _format_path(path: str, name: str) -> str:
    """Returns the full path of a name that is relative to the input."""
    if remote.is_remote(path):
        return posixpath.join(remote.format_address(path), name)
    base = path if os.path.isdir(path) else os.path.dirname(path)
    return os.path.normpath(os.path.join(base, name))


def _check_directory(folder: str, log_dir: LogDir, unread: set[str]) -> Iterator[CopyGap]:
    def is_unread(name: str) -> bool:
        return posixpath.join(log_dir.name, name).removeprefix("./") in unread

    if log_dir.broker_id is None and log_dir.cluster_id is None and not is_unread(META_PROPERTIES):
        what = (
            f"there is no {META_PROPERTIES} with an id, so the broker and the cluster are unknown"
        )
        yield CopyGap(folder, what, f"copy {META_PROPERTIES}")
    if not log_dir.has_checkpoints and not is_unread(HIGH_WATERMARKS):
        what = f"there is no {HIGH_WATERMARKS}, so the audit cannot tell what else is missing"
        yield CopyGap(folder, what, f"copy {HIGH_WATERMARKS}")
