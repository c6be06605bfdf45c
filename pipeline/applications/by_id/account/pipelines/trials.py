"""Decides about the records that a pipeline has passed at an unknown time.

An answer to OffsetFetch does not say when a group reached its position. A checkpoint that was copied without the times
of its files does not say when a batch ended. So these records are compared *on trial*:

* those behind a position that is younger than `max_delay`, if their timestamps are older than that
* in a first run, those whose timestamps suggest that retention has left their output
* those of a finished batch in such a checkpoint, if it began more than `max_delay` before the copy

If all have arrived, the result stands. Otherwise their partition is compared again without the missing ones, and the
run has a doubt instead of a finding.
"""

from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from pipeline.applications.by_id.account.pipelines.judgement import PipelineJudgement
from pipeline.applications.by_id.account.ranges import Total
from pipeline.applications.by_id.fates import FaultCandidate, InputFate, RecordFault
from pipeline.applications.by_id.match.due.due_offsets import PipelineWindows
from pipeline.applications.by_id.read.topics.logs import Log
from pipeline.model.delivery import Delivery
from pipeline.model.grouping import group_rows
from pipeline.model.keys import Partition
from pipeline.model.text import format_span
from schemas.delivery import DeliveryObstacle

_Doubt = tuple[DeliveryObstacle, str]


class FailedTrial(NamedTuple):
    """The next comparison tries only the records below `end_offset`. Without a sign of a fault, `doubt` is None."""

    end_offset: int
    doubt: _Doubt | None = None


FailedTrials = dict[Partition, FailedTrial]


def find_failed_trials(
    judgement: PipelineJudgement, totals: Sequence[Total], before: FailedTrials
) -> FailedTrials:
    """A partition that has also failed `before` gets no further trial."""
    if not judgement.windows.timeline.has_trials:
        return {}
    has_stand_ins = any(row.fate == RecordFault.LOST and not row.is_exact for row in totals)
    fates = (RecordFault.LOST, FaultCandidate.LOST) if has_stand_ins else (RecordFault.LOST,)
    losses = group_rows((row for row in totals if row.fate in fates), attrgetter("key"))
    failed = {}
    for log in judgement.windows.inputs:
        own = losses[log.key]
        if trial := _judge_cut_trial(judgement.windows, log, own) or _judge_young_trial(
            judgement, log, own
        ):
            first = before.get(log.key)
            failed[log.key] = FailedTrial(0, first.doubt or trial.doubt) if first else trial
    return failed


def _judge_cut_trial(
    windows: PipelineWindows, log: Log, losses: Sequence[Total]
) -> FailedTrial | None:
    trial = windows.timeline.find_cut_trial(log)
    offsets = [row.first_offset for row in losses if row.first_offset in trial]
    if not offsets:
        return None
    text = (
        f"{_name_missing(windows, log, max(offsets), losses)}. They are lost, unless retention has removed their "
        "output. Only an audit of the cluster can tell. Later runs with the same --output check the newer records"
    )
    return FailedTrial(log.end, (DeliveryObstacle.NOT_COPIED, text))


def _judge_young_trial(
    judgement: PipelineJudgement, log: Log, losses: Sequence[Total]
) -> FailedTrial | None:
    windows = judgement.windows
    trial = windows.timeline.find_young_trial(log)
    has_begun = judgement.count_arrived(log.key) or windows.find_start(log) is not None
    # The first outputs of a partition may be on their way. If no partition has any, `require_match` decides.
    if trial and not has_begun and judgement.count_arrived():
        return FailedTrial(0)
    losses = [row for row in losses if row.last_offset in trial]
    if not losses:
        return None
    end_offset = min(row.first_offset for row in losses)
    offsets = [row.last_offset for row in losses if not row.is_deletable]
    if not offsets or windows.entry.deletes == "allowed":
        return FailedTrial(end_offset)
    text = (
        f"{_name_missing(windows, log, max(offsets), losses)}. They are lost, unless it has only just read them. "
        f"To find out, audit again with the same --output after {format_span(windows.entry.max_delay)} (max_delay)"
    )
    if windows.checkpoint:
        text += ". Or copy its checkpoint again, and keep the times of the files, as cp -a does"
    return FailedTrial(end_offset, (DeliveryObstacle.NOT_DUE, text))


def _name_missing(windows: PipelineWindows, log: Log, offset: int, losses: Sequence[Total]) -> str:
    example = f"offset {offset} of {log.name}"
    if not all(row.is_exact for row in losses):
        example += " or another record with its id"
    return f"it has passed records that are not in {windows.entry.output_name}, such as {example}"


def add_doubts(
    judgement: PipelineJudgement, rows: Iterable[Delivery], failed: FailedTrials
) -> Iterator[Delivery]:
    """Gives an obstacle to the rows that the answers cannot decide."""
    doubts = dict(_list_possible_stalls(judgement.windows))
    doubts |= {key: trial.doubt for key, trial in failed.items() if trial.doubt}
    for row in rows:
        key = Partition(row.topic or "", row.partition or 0)
        if not row.obstacle and (doubt := doubts.get(key) or _find_expired(judgement, key, row)):
            obstacle, text = doubt
            row = row._replace(obstacle=obstacle, obstacle_text=text, compared_offset=None)
        yield row


def _list_possible_stalls(windows: PipelineWindows) -> Iterator[tuple[Partition, _Doubt]]:
    """Yields the partitions in which old records wait, while all answers are equal and too young to show a stall."""
    entry = windows.entry
    logs = windows.logs
    limit_ms = logs.copied_ms - entry.pause_limit_ms - logs.facts.config.clock_skew_ms
    if not windows.timeline.has_asked_positions:
        return
    unmoved = [
        (log, max(progress.position, log.start))
        for log in windows.inputs
        if (progress := windows.timeline.progress.get(log.key))
        if progress.position < log.stable_end
        if progress.first_ms == progress.position_ms and (progress.first_ms or 0) >= limit_ms
    ]
    waits = logs.find_waits(unmoved)
    for log, _ in unmoved:
        wait = waits.get(log.replica_id)
        if wait and wait.first_ms < limit_ms:
            text = (
                f"records of {log.name} have waited for longer than max_pause, and no run has seen it move there. To "
                f"find out whether it has stopped, audit again with the same --output after "
                f"{format_span(entry.pause_limit_ms)}"
            )
            yield log.key, (DeliveryObstacle.NO_PROGRESS, text)


def _find_expired(judgement: PipelineJudgement, key: Partition, row: Delivery) -> _Doubt | None:
    """The doubt of the earlier run must not turn into a pass because retention has taken the evidence."""
    windows = judgement.windows
    earlier = windows.earlier.inputs.get(key)
    if not (earlier and earlier.obstacle == DeliveryObstacle.NOT_DUE and row.unchecked_count):
        return None
    excused = judgement.find_extent(InputFate.MAYBE_REMOVED, key)
    if row.lost_count or max(row.compared_offset or 0, excused.stop) <= (earlier.due_offset or 0):
        return None
    return DeliveryObstacle.NOT_COPIED, (
        f"records of {key.topic}-{key.partition} had no output in run {windows.earlier.run_id}, and retention or "
        "compaction may have removed the evidence since. Look for the record that the report of that run names"
    )
