"""Decides whether a wrong count is proven. It is proven only if no ordinary behaviour explains it.

The metadata of a commit would show some of these behaviours. But it is user data, which fetched and collected copies
leave out. So the rules look only at what the application did.
"""

from collections.abc import Iterator, Sequence
from enum import Enum
from typing import NamedTuple

from pipeline.applications.by_count.counting.backlogs import Backlog, read_backlogs
from pipeline.applications.by_count.declared.counts import DeclaredCount, Tally
from pipeline.applications.by_count.declared.detoured_output import (
    DetouredOutput,
    count_detoured_output,
)
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.model.keys import GroupKey
from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts

_DELIVERY_MS = 120_000
"""The default of `delivery.timeout.ms`. A record of another producer can arrive so long after the commit."""


class Behaviour(Enum):
    """What may explain a wrong count. Each value is a sentence for the reader."""

    PLAIN_OUTPUT = (
        "{outputs} got {others.plain_records:,} records outside transactions, which may be its output. If they are, "
        "they can be repeated after a crash, so send them with the producer that commits the offsets"
    )
    OUTPUT_WITHOUT_OFFSETS = (
        "They may be among the {others.transactional_records:,} that {outputs} got in transactions "
        "without offsets"
    )
    REMOVED_OUTPUT = (
        "some of its output may have been written separately, to a part of {outputs} that is gone"
    )
    STATE = "It also writes to other topics, so records may wait in a state store or in one of its own inputs"
    DETOUR = (
        "It wrote records to {detours}, from where another group may deliver them. To check that they arrive, add "
        "`by` to the declaration"
    )
    TABLE_INPUT = "It has several input topics, and one of them may only fill a table for a join"
    FORMER_OUTPUT = "At that time it wrote to other topics, and not yet to {outputs}"
    EARLIER_TRANSACTIONS = (
        "Earlier transactions, which could not be counted, may make up the difference"
    )
    OUTPUT_AHEAD = (
        "They may be the output of records beyond its committed offsets, as with a parallel consumer. Audit again "
        "after the group has caught up"
    )
    SKIPPED_INPUT = (
        "They may be the output of records that a commit outside a transaction had passed"
    )


class OtherOutput(NamedTuple):
    """What a declaration's outputs got without any group's offsets, around the time of its short transactions."""

    copy: int = 0
    number: int = 0
    plain_records: int = 0
    transactional_records: int = 0
    is_cut: bool = False


_OTHER_OUTPUT = Query(
    OtherOutput,
    """
    WITH output AS (
        SELECT * FROM {transaction_output} JOIN {logs} USING (copy, topic, partition)
    ), bound AS (
        -- A producer chooses the times of its records, so only the markers around them can date them.
        SELECT copy, number, replica_id, max(if(marker_ms < since_ms, marker_offset, NULL)) AS low,
            min(if(marker_ms > until_ms, marker_offset, NULL)) AS high
        FROM output GROUP BY ALL
    )
    SELECT copy, number, sum(plain) AS plain_records, sum(transactional) AS transactional_records,
        bool_or(is_cut) AS is_cut
    FROM (
        SELECT copy, number, coalesce(records_count, 1) AS plain, 0 AS transactional, false AS is_cut
        FROM (SELECT * FROM {batch} WHERE :logs AND is_transactional IS NOT TRUE AND is_control IS NOT TRUE)
            JOIN {logs} USING (replica_id) LEFT JOIN bound USING (copy, number, replica_id)
        WHERE coalesce(base_offset > low, true) AND coalesce(base_offset < high, true)
        UNION ALL
        SELECT copy, number, 0, coalesce(record_count, 0), record_count IS NULL
        FROM output LEFT JOIN (
            SELECT copy, producer_id, transaction_key, group_id, input_reason FROM {transaction_ledger}
        ) USING (copy, producer_id, transaction_key)
        LEFT JOIN (
            SELECT DISTINCT copy, producer_id, true AS sends_offsets FROM {transaction_input} WHERE is_transactional
        ) USING (copy, producer_id)
        WHERE outcome <> 'aborted' AND group_id IS NULL
            -- The commits of a producer that sends offsets may just be compacted.
            AND (sends_offsets IS NULL OR (transaction_key IS NOT NULL AND input_reason IS NULL))
            AND coalesce(marker_ms BETWEEN since_ms AND until_ms, outcome = 'committed' AND input_reason IS NULL)
        UNION ALL
        -- No transaction writes to this topic, so no marker dates the records that it has lost.
        SELECT copy, number, 0, 0, true FROM {logs} LEFT ANTI JOIN output USING (copy, number, topic) WHERE lacks_start
    )
    GROUP BY copy, number""",
    needs=("logs",),
    inputs={
        "logs": "copy int, number int, topic string, partition int, replica_id bigint, since_ms bigint, "
        "until_ms bigint, lacks_start boolean"
    },
    span=Span.LEDGER,
)


class Deviation(NamedTuple):
    """Output that is missing or extra. It is proven if `behaviour` is None. `detours` explain a part of it, or all."""

    is_missing: bool
    record_count: int
    behaviour: Behaviour | None
    others: OtherOutput = OtherOutput()
    detours: Sequence[str] = ()


class CheckedCount(NamedTuple):
    declared: DeclaredCount
    deviations: list[Deviation]


def check_counts(
    facts: Facts, counts: Sequence[DeclaredCount], counted_groups: Sequence[GroupKey]
) -> list[CheckedCount]:
    """Returns each count with its deviations."""
    rows = facts.select(_OTHER_OUTPUT, logs=_list_logs(facts, counts))
    other_outputs = {(row.copy, row.number): row for row in rows}
    detoured = count_detoured_output(facts, counts, counted_groups)
    backlogs = read_backlogs(
        facts, sorted({count.profile.key for count in counts if count.extra_records})
    )
    checked = []
    for count in counts:
        tally = count.tally
        deviations = []
        if tally and count.missing_records:
            others = other_outputs.get((tally.copy, tally.number), OtherOutput())
            deviations.append(_check_missing(facts, count, tally, others, detoured[count.account]))
        if tally and count.extra_records:
            behaviour = _explain_extra(count, tally, backlogs[count.profile.key])
            deviations.append(
                Deviation(is_missing=False, record_count=count.extra_records, behaviour=behaviour)
            )
        checked.append(CheckedCount(count, deviations))
    return checked


def _list_logs(
    facts: Facts, counts: Sequence[DeclaredCount]
) -> Iterator[tuple[int | str | None, ...]]:
    """Yields the input `logs` of `_OTHER_OUTPUT`."""
    for count in counts:
        tally = count.tally
        if tally is None or not count.missing_records:
            continue
        since_ms = (tally.short_since_ms or 0) - facts.config.clock_skew_ms
        until_ms = tally.short_until_ms and tally.short_until_ms + _DELIVERY_MS
        for log in _list_outputs(facts, count):
            yield (
                log.copy,
                tally.number,
                log.topic,
                log.partition,
                log.replica_id,
                since_ms,
                until_ms,
                _lacks_start(log),
            )


def _list_outputs(facts: Facts, count: DeclaredCount) -> list[ReplicaFacts]:
    logs = facts.replayed_logs.values()
    return [
        log
        for log in logs
        if log.copy == count.account.copy and log.topic in count.declaration.outputs
    ]


def _lacks_start(log: ReplicaFacts) -> bool:
    return log.history_start_offset > 0


def _check_missing(
    facts: Facts,
    count: DeclaredCount,
    tally: Tally,
    others: OtherOutput,
    detoured: Sequence[DetouredOutput],
) -> Deviation:
    """Only what the other output and the detours cannot explain is proven."""
    missing = count.missing_records - others.plain_records - others.transactional_records
    behaviour = _explain_by_other_output(facts, count, tally, others, missing)
    missing -= sum(detour.output_records for detour in detoured)
    if behaviour is None:
        behaviour = _explain_by_design(count, tally, missing) if missing > 0 else Behaviour.DETOUR
    record_count = count.missing_records if behaviour else missing
    return Deviation(
        is_missing=True,
        record_count=record_count,
        behaviour=behaviour,
        others=others,
        detours=[detour.topic for detour in detoured],
    )


def _explain_by_other_output(
    facts: Facts, count: DeclaredCount, tally: Tally, others: OtherOutput, missing: int
) -> Behaviour | None:
    logs = _list_outputs(facts, count)
    is_cut = any(map(_lacks_start, logs))
    # Nothing shows how many plain records were removed, or were written after a log was copied.
    may_lack_plain = is_cut or facts.is_continued or not all(log.is_one_instant for log in logs)
    if others.plain_records and (missing <= 0 or may_lack_plain):
        return Behaviour.PLAIN_OUTPUT
    if missing <= 0:
        return Behaviour.OUTPUT_WITHOUT_OFFSETS
    if others.is_cut or (is_cut and not tally.output_records):
        return Behaviour.REMOVED_OUTPUT
    if tally.side_records and any(log.is_end_missing or log.may_end_early for log in logs):
        return Behaviour.STATE  # The missing end may hold the output of the records that waited.
    return None


def _explain_by_design(count: DeclaredCount, tally: Tally, missing: int) -> Behaviour | None:
    least_outputs = count.declaration.outputs_per_input.min
    output_by_topic = [records * least_outputs for records in tally.topic_counts or ()]
    has_several_inputs = len(output_by_topic) > 1 and not tally.looped_records
    if has_several_inputs and (count.profile.is_streams or missing in output_by_topic):
        return Behaviour.TABLE_INPUT
    if count.may_hold_records:
        return Behaviour.STATE
    if tally.diverted_shortfall >= missing:
        return Behaviour.FORMER_OUTPUT
    may_have_been_ahead = count.initial_surplus is None or count.initial_surplus >= missing
    is_short_only_at_first = count.initial_surplus != 0 and tally.first_move_shortfall >= missing
    if (may_have_been_ahead and tally.has_spare) or is_short_only_at_first:
        return Behaviour.EARLIER_TRANSACTIONS
    return None


def _explain_extra(count: DeclaredCount, tally: Tally, backlog: Backlog) -> Behaviour | None:
    most_outputs = count.declaration.outputs_per_input.max
    if not most_outputs:
        return None
    extra = tally.extra_records or 0
    may_have_been_behind = count.initial_surplus is None or -count.initial_surplus >= extra
    if may_have_been_behind and count.may_hold_records:
        return Behaviour.STATE
    fits_backlog = (
        tally.lag_count is None
        or extra <= (tally.lag_count + backlog.uncommitted_count) * most_outputs
    )
    if fits_backlog and _may_be_ahead(count, tally, backlog):
        return Behaviour.OUTPUT_AHEAD
    if tally.skip_surplus >= extra or (tally.lacks_start and tally.plain_records):
        return Behaviour.SKIPPED_INPUT
    if may_have_been_behind and tally.has_short:
        return Behaviour.EARLIER_TRANSACTIONS
    return None


def _may_be_ahead(count: DeclaredCount, tally: Tally, backlog: Backlog) -> bool:
    """Whether the extra output may be that of the waiting input.

    Output that is ahead of its offset makes a later transaction short, when the committed offset passes it. But no
    transaction is short while the lead only grows. So it is enough that a record which still waits was there at the
    last surplus, or that the application was ahead at its first commit, by more than a missing plus one.
    """
    was_waiting = backlog.since_ms <= (tally.long_until_ms or 0)
    began_ahead = (count.initial_surplus or 0) > 0 and count.profile.max_lag != 1
    return tally.has_short or not tally.passed_surplus or was_waiting or began_ahead
