"""Makes the rows of `silver.delivery`."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from pipeline.applications.by_id.account.accounting import doubt_undecided
from pipeline.applications.by_id.account.pipelines.awaited_records import AwaitedRecords
from pipeline.applications.by_id.account.pipelines.excused_outputs import count_undecided_outputs
from pipeline.applications.by_id.account.pipelines.judgement import PipelineJudgement
from pipeline.applications.by_id.account.ranges import FaultKey
from pipeline.applications.by_id.account.results.compared_ranges import add_range
from pipeline.applications.by_id.account.results.input_counts import InputCounter, InputTally
from pipeline.applications.by_id.account.results.output_counts import count_outputs
from pipeline.applications.by_id.account.tables.older_rows import OlderRows
from pipeline.applications.by_id.account.tables.table_zones import TableZones, divide_log
from pipeline.applications.by_id.fates import (
    ComparisonSign,
    Fate,
    FaultCandidate,
    FieldFate,
    InputFate,
    RecordFault,
    Recount,
)
from pipeline.applications.by_id.match.due.due_offsets import PipelineWindows
from pipeline.applications.by_id.match.due.waits import add_wait, find_waits
from pipeline.applications.by_id.read.tables.tables import find_written_ms
from pipeline.applications.by_id.read.topics.logs import Log, PipelineLogs
from pipeline.applications.by_id.request import LogWindow
from pipeline.bronze.inputs.spark_checkpoint import SparkCheckpoint
from pipeline.earlier_releases.stored_causes import CAUSE_VERSION, has_outdated_causes
from pipeline.model.delivery import Delivery
from pipeline.model.keys import Partition
from pipeline.replay.log_coverage import ALWAYS
from pipeline.settings.applications import DeclaredApplication
from schemas.delivery import DeliveryObstacle, InputCount, OutputCount
from schemas.gold import Effect

FaultCounts = Mapping[FaultKey, int]
_NOT_COVERED: dict[str, Any] = dict.fromkeys(
    [
        "covered_offset",
        "readable_count",
        "unmatched_dead_letter_count",
        *(name.column for name in InputCount),
        *(name.column for name in OutputCount),
    ]
)


def describe_pipeline(logs: PipelineLogs, entry: DeclaredApplication) -> Delivery:
    """Returns the columns that all rows of a pipeline share."""
    row = Delivery(*entry.key, entry.format_declaration(), bool(entry.tables), logs.copied_ms)
    return row._replace(is_producer=entry.producer is not None)


def list_rows(
    judgement: PipelineJudgement,
    faults: FaultCounts,
    *,
    counter: InputCounter,
    missing_before: FaultCounts,
    has_merged_updates: bool,
    is_log_unread: bool,
    older_rows: OlderRows | None,
    awaited: AwaitedRecords,
) -> Iterator[Delivery]:
    """Unexpected records have no input partition, so the first row counts them all.

    `missing_before` counts the records that the earlier run has missed, of those that this run has compared again.
    """
    windows = judgement.windows
    entry = judgement.windows.entry

    def count(log: Log, effect: str, counts: FaultCounts = faults) -> int:
        return counts.get(FaultKey(*entry.key, log.topic, log.partition, effect), 0)

    unexpected: int | None = sum(count(log, RecordFault.UNEXPECTED) for log in windows.outputs)
    if windows.tables and entry.compares_ids:
        unexpected = judgement.count_unexpected_rows()
        if unexpected is not None and not judgement.is_whole:
            unexpected = 0
    rows = [_describe_position(windows, log) for log in windows.inputs]
    waits = find_waits(windows, rows)
    compared = []
    for row, log, window in zip(rows, windows.inputs, judgement.request.inputs, strict=True):
        missed = count(log, Effect.LOST, missing_before) + count(
            log, Effect.REMOVED, missing_before
        )
        row = _add_counts(judgement, row, log, window)._replace(
            arrived_count=_count_all_arrived(judgement, log, missed),
            removed_count=count(log, Effect.REMOVED),
            lost_count=count(log, RecordFault.LOST),
            candidate_count=count(log, FaultCandidate.LOST),
            repeated_count=count(log, RecordFault.REPEATED),
            aborted_count=count(log, RecordFault.ABORTED),
            unexpected_count=unexpected,
        )
        if unexpected is not None:
            unexpected = 0
        if windows.tables:
            row = row._replace(has_merged_updates=has_merged_updates, is_log_unread=is_log_unread)
            row = _add_table_state(judgement, row, log, count(log, InputFate.UNCHECKED))
        if older_rows:
            row = older_rows.add_to(row)
        tally = counter.count(judgement, log, window)
        row = _add_input_counts(windows, row, log, tally)
        row = _add_excused(judgement, _add_awaited(judgement, row, log, awaited), log)
        if entry.same:
            row = row._replace(
                changed_count=count(log, RecordFault.CHANGED),
                confirmed_fields=judgement.fields.confirmed,
                unchecked_count=(row.unchecked_count or 0)
                + judgement.count_ambiguous_fields(log.key),
            )
        if wait := waits.get(log.replica_id):
            row = add_wait(windows, row, log, wait)
        if doubt := judgement.doubt or _find_doubt(windows, row, log):
            obstacle, text = doubt
            row = row._replace(obstacle=obstacle, obstacle_text=text, compared_offset=None)
        compared.append(_add_compared_ranges(windows, row, log, tally))
    compared = _add_checked_since(judgement, _account_for_pending(judgement, compared))
    earlier_arrivals = sum(row.arrived_count or 0 for row in compared) - judgement.count_arrived()
    yield _add_output_counts(judgement, compared[0], earlier_arrivals)
    yield from compared[1:]
    for topic, partition in windows.absent:
        row = windows.earlier.inputs.get(Partition(topic, partition)) or describe_pipeline(
            windows.logs, entry
        )
        yield row._replace(
            topic=topic,
            partition=partition,
            copied_ms=windows.logs.copied_ms,
            compared_offset=None,
            pending_count=None,
            waiting_since_ms=None,
            obstacle=DeliveryObstacle.NOT_COPIED,
            obstacle_text=f"the copy has no log of {topic}-{partition}",
            **_NOT_COVERED,
        )


def _add_awaited(
    judgement: PipelineJudgement, row: Delivery, log: Log, awaited: AwaitedRecords
) -> Delivery:
    offsets, count = awaited.get_awaited(log.key)
    row = row._replace(awaited_count=count)
    if count and judgement.windows.entry.compares_ids:
        return row._replace(
            first_awaited_offset=offsets.start,
            last_awaited_offset=offsets.stop - 1,
            partly_awaited_count=judgement.count(InputFate.MAYBE_AWAITED, log.key),
        )
    return row


def _add_excused(judgement: PipelineJudgement, row: Delivery, log: Log) -> Delivery:
    end_offset = judgement.find_extent(InputFate.MAYBE_REMOVED, log.key).stop
    earlier_count = judgement.count_excused_earlier(log.key)
    if earlier_count and not end_offset:
        end_offset = judgement.windows.earlier.inputs[log.key].excused_end_offset or 0
    return row._replace(
        excused_count=earlier_count + judgement.count_excused(log.key),
        excused_end_offset=end_offset or None,
    )


def _account_for_pending(judgement: PipelineJudgement, rows: list[Delivery]) -> list[Delivery]:
    """Adds what concerns all partitions: whether any record is decided, and how much output is not."""
    windows = judgement.windows
    if any(row.obstacle for row in rows):
        return rows
    doubt = doubt_undecided(
        windows.entry,
        has_decided=any(
            row.has_result or row.input_dead_letter_count
            for row in (*rows, *windows.earlier.all_inputs.values())
        ),
        awaited_count=judgement.count(InputFate.AWAITED) + judgement.count(InputFate.MAYBE_AWAITED),
        excused_count=judgement.count(InputFate.MAYBE_REMOVED),
    )
    if doubt:
        rows = [row._replace(obstacle=doubt[0], obstacle_text=doubt[1]) for row in rows]
    if not windows.outputs or windows.absent:
        return rows
    count, spare_count = count_undecided_outputs(judgement)
    return [
        row._replace(undecided_output_count=count, spare_output_count=spare_count) for row in rows
    ]


def _add_checked_since(judgement: PipelineJudgement, rows: Sequence[Delivery]) -> list[Delivery]:
    """The time is known only if all unchecked records lie before the first one of which both sides are whole."""
    windows = judgement.windows
    scattered: list[Fate] = [InputFate.AMBIGUOUS, InputFate.WITHOUT_ID, FieldFate.AMBIGUOUS]
    if windows.entry.reads_input:
        scattered.append(InputFate.UNCHECKED)
    if any(map(judgement.count, scattered)) or any(row.obstacle for row in rows):
        return list(rows)
    whole_parts = []
    for row, log in zip(rows, windows.inputs, strict=True):
        if row.unchecked_count:
            start = max(log.start, row.compared_offset or 0, row.excused_end_offset or 0)
            whole_parts.append(log._replace(start=start))
    firsts = windows.logs.find_first_writes(whole_parts)
    times = {
        log.key: firsts[log.replica_id].time_ms if log.replica_id in firsts else ALWAYS
        for log in whole_parts
    }
    return [
        row._replace(checked_since_ms=min(times[log.key], row.copied_ms))
        if log.key in times
        else row
        for row, log in zip(rows, windows.inputs, strict=True)
    ]


def _add_input_counts(
    windows: PipelineWindows, row: Delivery, log: Log, tally: InputTally
) -> Delivery:
    if letters := windows.dead_letters:
        row = row._replace(
            expired_letter_count=letters.expired_count,
            expired_letters_end_offset=letters.expired_ends[log.key],
        )
    columns: dict[str, Any] = {name.column: tally.counts[name] for name in InputCount}
    return row._replace(
        covered_offset=tally.covered_offset,
        readable_count=tally.readable_count,
        unchecked_count=max(row.unchecked_count or 0, tally.counts[InputCount.UNCHECKED]),
        are_updates_checked=windows.entry.compares_updates if windows.entry.upserts else None,
        **columns,
    )


def _add_compared_ranges(
    windows: PipelineWindows, row: Delivery, log: Log, tally: InputTally
) -> Delivery:
    """A run adds nothing if it has a doubt, or could not compare some of its due records."""
    ranges = windows.earlier.get_compared_ranges(log.key)
    if row.compared_offset is not None and tally.is_due_compared:
        ranges = add_range(ranges, range(row.compared_offset, row.due_offset or 0))
    return row._replace(compared_ranges=ranges)


def _add_output_counts(
    judgement: PipelineJudgement, row: Delivery, earlier_arrivals: int
) -> Delivery:
    if letters := judgement.windows.dead_letters:
        row = row._replace(unmatched_dead_letter_count=letters.unmatched_count)
    counts = count_outputs(judgement, earlier_arrivals)
    columns: dict[str, Any] = {name.column: counts[name] for name in OutputCount}
    return row._replace(**columns)


def _describe_position(windows: PipelineWindows, log: Log) -> Delivery:
    progress = windows.timeline.progress.get(log.key)
    earlier = windows.earlier.inputs.get(log.key)
    row = describe_pipeline(windows.logs, windows.entry)._replace(
        topic=log.topic,
        partition=log.partition,
        topic_id=log.topic_id,
        table_version=windows.tables[0].version if len(windows.tables) == 1 else None,
        end_offset=log.stable_end,
        follows_replaced_run=windows.earlier.is_replaced,
        first_partition_count=windows.first_partition_counts.get(log.topic),
    )
    if earlier and (not progress or earlier.position == progress.position):
        return row._replace(position=earlier.position, position_ms=earlier.position_ms)
    if progress:
        return row._replace(position=progress.position, position_ms=progress.position_ms)
    return row


def _add_counts(
    judgement: PipelineJudgement, row: Delivery, log: Log, window: LogWindow
) -> Delivery:
    windows = judgement.windows
    earlier = windows.earlier.inputs.get(log.key)
    known_start = windows.find_start(log)
    arrived = judgement.count_arrived(log.key)
    first_checked = max(window.due.start, judgement.find_first_delivered(log.key))
    starts = known_start, row.position, first_checked if arrived else None
    start = min((offset for offset in starts if offset is not None), default=None)
    unread = ComparisonSign.UNDECODED, ComparisonSign.UNSEEN_HOLE
    unchecked = judgement.count_excused(log.key) + sum(
        judgement.count(fate, log.key)
        for fate in (InputFate.UNCHECKED, InputFate.AMBIGUOUS, *unread)
    )
    if known_start is not None or windows.timeline.is_output_cut:
        first_owed = log.start if known_start is None else known_start
        unchecked += max(first_checked - max(first_owed, windows.earlier.get_due_offset(log)), 0)
    if checkpoint := windows.checkpoint:
        restart = _find_restart(checkpoint, log.key, earlier, start or 0)
        row = row._replace(query_id=checkpoint.query_id, restart_offset=restart)
    # The losses of the earlier run are carried on, so this run continues what that one has decided.
    decided_starts: list[int | None] = [first_checked]
    if earlier:
        decided_starts += [earlier.decided_start_offset, earlier.start_offset]
    decided_start = min(offset for offset in decided_starts if offset is not None)
    return row._replace(
        start_offset=start,
        decided_start_offset=decided_start,
        followed_start_offset=decided_start,
        compared_offset=first_checked,
        due_offset=window.due.stop,
        dropped_count=judgement.count(InputFate.DROPPED, log.key),
        pending_count=judgement.count(InputFate.PENDING, log.key),
        has_shared_ids=judgement.has_shared_ids,
        shared_ids_end_offset=judgement.find_shared_ids_end(log) or None,
        unchecked_count=unchecked,
    )


def _count_all_arrived(judgement: PipelineJudgement, log: Log, missed_before: int) -> int:
    """Adds the records that this run has not compared. A table with offsets shows them itself."""
    arrived = judgement.count_arrived(log.key)
    if judgement.windows.offsets:
        return arrived + judgement.count(Recount.STORED, log.key)
    earlier = judgement.windows.earlier.inputs.get(log.key)
    if earlier is None or not judgement.leaves_out_counted(log.key):
        return arrived
    others = (Recount.DROPPED, InputFate.BEFORE_START)
    counted_twice = judgement.count(Recount.DUE, log.key) - missed_before
    counted_twice -= sum(judgement.count(fate, log.key) for fate in others)
    return arrived + max((earlier.arrived_count or 0) - max(counted_twice, 0), 0)


def _find_followed_start(zones: TableZones, earlier: Delivery | None) -> int:
    """Each run takes over the missing ranges of the one before, also across offsets that neither has seen."""
    starts = [zones.decided.start]
    if zones.seen:
        starts.append(zones.seen.start)
    if earlier and earlier.followed_start_offset is not None:
        starts.append(earlier.followed_start_offset)
    return min(starts)


def _add_table_state(
    judgement: PipelineJudgement, row: Delivery, log: Log, gap_count: int
) -> Delivery:
    """Adds what the next run needs to explain a missing row. `gap_count` offsets lack a row for an unknown reason."""
    windows = judgement.windows
    zones = divide_log(judgement, log)
    earlier = windows.earlier.inputs.get(log.key)
    versions = [table.version for table in windows.tables]
    unchecked = gap_count + _count_unchecked(judgement, row, log, zones)
    if former := windows.formers.get(log.key):
        row = former.add_to(row)
    if earlier and earlier.is_log_unread and (row.lost_count or row.removed_count):
        row = row._replace(is_log_unread=True)  # Missing rows keep the causes of that run.
    truncate_offsets = windows.selection.truncate_offsets if windows.selection else {}
    lost_truncate = earlier.truncate_offset if earlier and row.lost_count else None
    # The causes of release 1.4 are decided again only by a run without a doubt.
    has_old_causes = earlier and judgement.doubt and has_outdated_causes(earlier)
    return row._replace(
        followed_start_offset=_find_followed_start(zones, earlier),
        truncate_offset=truncate_offsets.get(log.key, lost_truncate),
        unchecked_count=unchecked,
        table_versions=versions,
        table_written_ms=find_written_ms(windows.tables),
        decided_start_offset=zones.decided.start,
        decided_end_offset=zones.decided.stop,
        decided_versions=windows.earlier.decided_versions if judgement.doubt else versions,
        cause_version=None if has_old_causes else CAUSE_VERSION,
        has_only_records=judgement.has_only_records[log.topic],
        has_merged_updates=row.has_merged_updates or bool(earlier and earlier.has_merged_updates),
    )


def _count_unchecked(
    judgement: PipelineJudgement, row: Delivery, log: Log, zones: TableZones
) -> int:
    """Counts the offsets that could not be checked in a table, apart from its gaps."""
    windows = judgement.windows
    unchecked = row.unchecked_count or 0
    if zones.records:
        unchecked = judgement.count(InputFate.UNCHECKED, log.key)
    elif earlier := windows.earlier.inputs.get(log.key):
        newly_removed = (row.removed_count or 0) - (earlier.removed_count or 0)
        unchecked += max(zones.vanished_count - max(newly_removed, 0), 0)
    if former := windows.formers.get(log.key):
        first_shared = max(
            former.shared.start, former.skipped_end, windows.earlier.get_due_offset(log)
        )
        unchecked += len(range(first_shared, min(former.shared_end, row.due_offset or 0)))
    return unchecked


def _find_restart(
    checkpoint: SparkCheckpoint, key: Partition, earlier: Delivery | None, start_offset: int
) -> int | None:
    """Returns where a checkpoint began, if the pipeline had another one before it."""
    began = checkpoint.start_offsets.get(key)
    if earlier and (earlier.query_id != checkpoint.query_id or earlier.restart_offset is not None):
        return began
    return began if (began or 0) > start_offset else None


def _find_doubt(
    windows: PipelineWindows, row: Delivery, log: Log
) -> tuple[DeliveryObstacle, str] | None:
    progress = windows.timeline.progress.get(log.key)
    passed = windows.timeline.find_passed(log)
    if progress is None:
        return None
    if passed > log.end and log.is_final and not windows.checkpoint:
        return DeliveryObstacle.NOT_COPIED, f"its offset lies beyond the end of {log.name}"
    needs_no_output = row.input_dead_letter_count or row.input_replaced_count
    if needs_no_output and not row.input_before_start_count:
        return None
    start = windows.find_start(log)
    if not (row.arrived_count or windows.timeline.is_output_cut) and (
        start is None or start > log.end
    ):
        first = max(progress.first_offset, log.start)
        wait = windows.logs.find_waits([(log, first)] if first < passed else []).get(log.replica_id)
        if wait and wait.first_offset < passed and windows.entry.outputs_per_input.min:
            text = f"it has passed records of {log.name}, but none of them is in {row.output}"
            if progress.first_offset < log.start:
                text = (
                    f"the records of {log.name} below offset {log.start} could not be compared, because they are "
                    f"gone, and no later record shows that it writes to {row.output}"
                )
            return DeliveryObstacle.NO_MATCH, text
    return None
