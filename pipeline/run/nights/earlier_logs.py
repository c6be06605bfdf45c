"""Reads from the output what earlier runs have seen of each log, and finds the runs that stored its batches."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind, make_doubt
from pipeline.bronze.coverage.fetches.fetched_copies import summarise_fetch
from pipeline.bronze.coverage.files.clean_stops import group_into_logs
from pipeline.bronze.coverage.files.segments import Segment
from pipeline.bronze.coverage.nights.log_outlines import (
    LogKey,
    LogOutline,
    OutlinedReplica,
    add_outline,
    choose_newest,
    outline_log,
)
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.ingest.bronze import read_details
from pipeline.bronze.ingest.segment_stats import merge_scans
from pipeline.model.errors import StorageError
from pipeline.model.grouping import group_rows
from pipeline.model.query import build_row
from pipeline.model.summary import parse_summary
from pipeline.replay.leader_epochs import find_divergence
from pipeline.silver.facts import Facts
from pipeline.silver.lost_records import StoredPart
from pipeline.silver.truncations import TRUNCATIONS, Divergence
from pipeline.storage.tables import stored
from pipeline.storage.tables.history import has_progress, read_progress
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.scan import are_sound
from schemas import bronze, nights, silver
from schemas.table import Table
from schemas.truncations import LOG_OUTLINE

RunRow = Mapping[str, Any]


class StoredLog(NamedTuple):
    """A replica of a stored run. From `copied_from` on, its files had every batch that the broker had."""

    replica: ReplicaFacts
    outline: LogOutline
    copied_from: int


def recall_outlines(output: str, earlier_runs: Sequence[RunRow]) -> dict[LogKey, list[LogOutline]]:
    """Usually the newest run has them all. If a run has none, as before release 1.5, its other tables give them."""
    known: dict[LogKey, list[LogOutline]] = defaultdict(list)
    without_outlines = []
    for run in reversed(earlier_runs):
        for row in _read_sound_rows(LOG_OUTLINE, output, run["run_id"]):
            outline = build_row(LogOutline, row)
            known[outline.key].append(outline)
        if known:
            break
        without_outlines.append(run)
    for run in reversed(without_outlines):
        coverage = parse_summary(run["summary"])["coverage"]
        copied_ms = coverage.get("fetched_ms") or run["as_of_ms"] or 0
        for key, logs in read_stored_logs(output, run["run_id"], copied_ms).items():
            # These tables do not tell a dump text from a broker's files, but a text has no topic id.
            if logs[0].replica.topic_id:
                newest = choose_newest([OutlinedReplica(log.replica, log.outline) for log in logs])
                known[key] = add_outline(known[key], newest.outline)
    return known


def read_stored_logs(output: str, run_id: str, copied_ms: int = 0) -> dict[LogKey, list[StoredLog]]:
    """Returns the replicas of a run by partition. Their outlines have only the epochs that the batches show."""
    segments = group_into_logs(_read_segments(output, run_id))
    logs = []
    for row in _read_sound_rows(silver.REPLICA, output, run_id):
        replica = ReplicaFacts.from_row(row)
        own_segments = segments[replica.replica_id]
        start = row["deleted_below_offset"]
        copied_from = row["copied_from_offset"]
        if copied_from is None or replica.is_damaged:
            copied_from = replica.history_start_offset
        outline = outline_log(
            replica,
            own_segments,
            run_id=run_id,
            copied_ms=copied_ms,
            start_offset=copied_from if start is None else start,
        )
        if outline:
            logs.append(StoredLog(replica, outline, copied_from))
    return group_rows(logs, lambda log: log.outline.key)


def _read_segments(output: str, run_id: str) -> list[Segment]:
    """Returns what an outline needs of the scan rows. Without them, it has only the epoch of the last batch."""
    try:
        scans = merge_scans(read_details(output, run_id, "scan"))
    except StorageError:
        return []
    # Earlier releases lack some of the fields.
    return [
        Segment(**{name: scan[name] for name in Segment._fields if name in scan}) for scan in scans
    ]


def _read_sound_rows(table: Table, output: str, run_id: str) -> list[dict[str, Any]]:
    if not _is_sound(table, output, run_id):
        return []
    return list(RunTables(output, run_id).allow_lost().read(table).to_pylist())


def _is_sound(table: Table, output: str, run_id: str) -> bool:
    """Whether a run has rows in a table, and none of their files is gone or damaged."""
    files = stored.list_files(table, output, run_id)
    return bool(files) and are_sound(files)


def list_unseen_truncations(facts: Facts, earlier_runs: Sequence[RunRow]) -> Iterator[Doubt]:
    """Yields a doubt for each truncation that only the fetch has noticed, in the first run that reads this fetch."""
    noted = [log for log in facts.replicas if _is_noted_as_truncated(facts, log)]
    if not noted:
        return
    coverages = (parse_summary(run["summary"])["coverage"] for run in earlier_runs)
    if summarise_fetch(facts.plan)["fetched_ms"] in (row.get("fetched_ms") for row in coverages):
        return
    compared = {facts.replica_by_id[row.replica_id].key for row in facts.select(TRUNCATIONS)}
    for log in noted:
        if log.key not in compared:
            message = (
                f"{log.topic}-{log.partition} was truncated since the fetch before this one, and may have lost "
                "acknowledged records. No run of this output has read them. Look up the offsets in the brokers' logs"
            )
            yield make_doubt(DoubtKind.MAY_BE_TRUNCATED, message, log.topic, log.partition)


def _is_noted_as_truncated(facts: Facts, log: ReplicaFacts) -> bool:
    """A follower that lags, and a new topic without an id, look truncated to the fetch too."""
    fetched = facts.get_fetched_log(log)
    if not fetched or log.topic_id is None:
        return False
    return fetched.change == "truncated" and fetched.leader == log.broker_id


def locate_batches(
    output: str, earlier_runs: Sequence[RunRow], divergences: Sequence[Divergence]
) -> tuple[list[StoredPart], dict[int, list[range]]]:
    """Finds the newest run that has the rows of each lost offset, and of the markers after them.

    Returns:
        These parts, and by the position of each divergence the offsets that no kept run has.
    """
    wanted = {
        number: [range(row.lost_offsets.start, row.earlier.end_offset)]
        for number, row in enumerate(divergences)
        if row.lost_offsets
    }
    parts: list[StoredPart] = []
    for run in reversed(earlier_runs):
        if not any(wanted.values()):
            break
        offered = [
            part
            for part in _list_parts(output, run, divergences)
            if any(map(part.intersect, wanted.get(part.number, ())))
        ]
        if not offered or not _is_sound(bronze.ENTRY, output, run["run_id"]):
            continue
        for part in offered:
            rest = []
            for offsets in wanted[part.number]:
                if taken := part.intersect(offsets):
                    parts.append(part._replace(start_offset=taken.start, end_offset=taken.stop))
                    rest += [range(offsets.start, taken.start), range(taken.stop, offsets.stop)]
                else:
                    rest.append(offsets)
            wanted[part.number] = list(filter(None, rest))
    return parts, wanted


def _list_parts(
    output: str, run: RunRow, divergences: Sequence[Divergence]
) -> Iterator[StoredPart]:
    """Yields all that a run has stored of the earlier logs. It may also have read another version of a log."""
    run_id = run["run_id"]
    if has_progress(run) and not _is_sound(nights.PROGRESS, output, run_id):
        return
    progress = read_progress(output, run_id)
    logs = read_stored_logs(output, run_id)
    for number, divergence in enumerate(divergences):
        earlier = divergence.earlier
        night = progress.get((earlier.topic, earlier.partition))
        for log in sorted(logs.get(earlier.key, ()), key=lambda log: not log.replica.is_replayed):
            diverged_offset = find_divergence(log.outline.epochs, earlier.epochs)
            yield StoredPart(
                number=number,
                run_id=run_id,
                replica_id=log.replica.replica_id,
                start_offset=max(log.copied_from, night.start_offset if night else 0),
                end_offset=log.outline.end_offset if diverged_offset is None else diverged_offset,
            )
