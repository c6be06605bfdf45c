"""Decides whether a wrong count is proven. It is proven only if no ordinary behaviour explains it.

The metadata of a commit would show some of these behaviours. But it is user data, which fetched and collected copies
leave out. So the rules look only at what the application did.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import Enum
from typing import NamedTuple

from pipeline.coverage.replica_facts import ReplicaFacts
from pipeline.detect.services.declared_counts import DeclaredCount, Tally, count_applications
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
    REMOVED_OUTPUT = "They may have been written separately, to a part of {outputs} that is gone"
    STATE = "It also writes to other topics, so records may wait in a state store or in one of its own inputs"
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
    """Output that is missing or extra. It is proven if `behaviour` is None."""

    is_missing: bool
    record_count: int
    behaviour: Behaviour | None
    others: OtherOutput = OtherOutput()


def check_counts(facts: Facts) -> list[tuple[DeclaredCount, list[Deviation]]]:
    """Returns the count of each declaration, with its deviations."""
    counts = count_applications(facts)
    others = {row[:2]: row for row in facts.select(_OTHER_OUTPUT, logs=_list_logs(facts, counts))}

    def list_deviations(count: DeclaredCount, tally: Tally) -> Iterator[Deviation]:
        if count.missing_records:
            yield _check_missing(facts, count, tally, others.get(tally[:2], OtherOutput()))
        if tally.extra_records:
            yield Deviation(False, tally.extra_records, _explain_extra(count, tally))

    return [
        (count, list(list_deviations(count, count.counted)) if count.counted else [])
        for count in counts
    ]


def _list_logs(
    facts: Facts, counts: Sequence[DeclaredCount]
) -> Iterator[tuple[int | str | None, ...]]:
    for count in counts:
        if (tally := count.counted) and count.missing_records:
            since_ms = (tally.short_since_ms or 0) - facts.config.clock_skew_ms
            until_ms = tally.short_until_ms and tally.short_until_ms + _DELIVERY_MS
            for log in _list_outputs(facts, count, tally):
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


def _list_outputs(facts: Facts, count: DeclaredCount, tally: Tally) -> list[ReplicaFacts]:
    logs = facts.replayed_logs.values()
    return [
        log for log in logs if log.copy == tally.copy and log.topic in count.application.outputs
    ]


def _lacks_start(log: ReplicaFacts) -> bool:
    return bool(log.history_start_offset or log.log_start_offset)


def _check_missing(
    facts: Facts, count: DeclaredCount, tally: Tally, others: OtherOutput
) -> Deviation:
    logs = _list_outputs(facts, count, tally)
    is_cut = any(map(_lacks_start, logs))
    # Nothing shows how many plain records were removed, or were written after a log was copied.
    may_lack_plain = is_cut or facts.is_continued or not all(log.is_one_instant for log in logs)
    missing = count.missing_records - others.plain_records - others.transactional_records
    by_topic = [
        records * count.application.outputs_per_input.min for records in tally.topic_counts or ()
    ]
    was_ahead = count.initial_surplus is None or count.initial_surplus >= missing
    conditions = {
        Behaviour.PLAIN_OUTPUT: others.plain_records and (missing <= 0 or may_lack_plain),
        Behaviour.OUTPUT_WITHOUT_OFFSETS: missing <= 0,
        Behaviour.REMOVED_OUTPUT: others.is_cut or (is_cut and not tally.output_records),
        Behaviour.TABLE_INPUT: len(by_topic) > 1
        and not tally.looped_records
        and (count.is_streams or missing in by_topic),
        Behaviour.STATE: may_hold_records(count, tally),
        Behaviour.FORMER_OUTPUT: tally.diverted_shortfall >= missing,
        Behaviour.EARLIER_TRANSACTIONS: (was_ahead and tally.has_spare)
        or (count.initial_surplus != 0 and tally.first_move_shortfall >= missing),
    }
    behaviour = next(filter(conditions.get, conditions), None)
    return Deviation(True, count.missing_records if behaviour else missing, behaviour, others)


def _explain_extra(count: DeclaredCount, tally: Tally) -> Behaviour | None:
    """Output that is ahead of its offset makes a later transaction short, when the committed offset passes it."""
    extra, most = tally.extra_records or 0, count.application.outputs_per_input.max or 0
    may_be_waiting = tally.lag_count is None or extra <= tally.lag_count * most
    was_behind = count.initial_surplus is None or -count.initial_surplus >= extra
    conditions = {
        Behaviour.STATE: was_behind and may_hold_records(count, tally),
        Behaviour.OUTPUT_AHEAD: may_be_waiting and (tally.has_short or not tally.passed_surplus),
        Behaviour.SKIPPED_INPUT: tally.skip_surplus >= extra
        or (tally.lacks_start and tally.plain_records),
        Behaviour.EARLIER_TRANSACTIONS: was_behind and tally.has_short,
    }
    return next(filter(conditions.get, conditions), None) if most else None


def may_hold_records(count: DeclaredCount, tally: Tally) -> bool:
    """Whether records may wait in other topics. A dead letter does not come back, so no later transaction is long."""
    is_delayed = tally.has_short and tally.has_spare
    return bool(tally.looped_records or (tally.side_records and (count.is_streams or is_delayed)))
