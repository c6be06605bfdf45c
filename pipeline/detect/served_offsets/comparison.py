"""Compares the offsets that coordinators served with those of the replay.

In this example, the high watermark of the coordinator's log was 50 before its first answer:

    group     logged   its last record or marker   answers       result
    billing   80       41                          75, 75        differs
    stock     80       43                          80, 80        is equal
    refunds   80       44                          none, none    differs, because the offset is forgotten
    shipping  85       50                          80, 80        not compared: a marker came in between
    invoices  80       47                          80, unstable  not compared: that is only one answer
"""

from collections.abc import Iterable
from typing import Any, NamedTuple

from pipeline.bronze.inputs.served_offsets import NO_OFFSET
from pipeline.detect.served_offsets.coordinators import find_coordinators
from pipeline.model.query import Query, Span
from pipeline.model.row_limit import RowLimit
from pipeline.silver.facts import Facts

KEY = "copy, offsets_partition, group_id, topic, partition"
KEY_TYPES = "copy int, offsets_partition int, group_id string, topic string, partition int"
_INPUTS = {
    "coordinators": "copy int, offsets_partition int, end_before bigint, has_all_groups boolean, "
    "complete_from bigint, has_grown boolean",
    "listed_groups": "copy int, group_id string, answering_partition int",
    "served": f"{KEY_TYPES}, lasting_offset bigint, last_offset bigint, is_served boolean",
    "fetched": "copy int, topic string, partition int, end_offset bigint",
}


class ComparedOffset(NamedTuple):
    """One group and partition. Both offsets can be `NO_OFFSET`.

    Attributes:
        record_offset: The record that is in effect. If the group has only aborted commits, the last of these. The
            attributes after it describe that record.
    """

    copy: int
    offsets_partition: int
    group_id: str
    topic: str
    partition: int
    logged_offset: int
    served_offset: int
    is_compared: bool
    record_offset: int
    is_transactional: bool
    producer_id: int | None
    append_ms: int | None
    group_protocol: str | None

    @property
    def key(self) -> tuple[int, int, str, str, int]:
        return self.copy, self.offsets_partition, self.group_id, self.topic, self.partition

    @property
    def name(self) -> str:
        return f"{self.topic}-{self.partition}"


_LOGGED = f"""
    SELECT {KEY},
        max_by(
            struct(
                if(outcome = 'materialised', greatest(committed_offset, {NO_OFFSET}), {NO_OFFSET}) AS logged_offset,
                record_offset, is_transactional, producer_id, append_ms, group_protocol
            ),
            struct(outcome IN ('materialised', 'deleted'), record_offset)
        ) AS newest,
        max(greatest(record_offset, marker_offset)) AS changed_offset,
        bool_or(outcome IN ('pending', 'undecided', 'no_group')) AS is_unsettled,
        bool_or(outcome = 'aborted' AND committed_offset <=> lasting_offset) AS serves_aborted,
        first(if(is_served, lasting_offset, {NO_OFFSET})) AS served_offset,
        first(if(is_served, last_offset, {NO_OFFSET})) AS last_served_offset
    FROM {{committed_offset}} LEFT JOIN {{served}} USING ({KEY})
    GROUP BY {KEY}"""
"""Where each group stands by its log and by the answers. A night repeats the newest commits of the earlier nights."""

_IS_ANSWERED = """served_offset IS NOT NULL
    AND if(is_listed, answering_partition <=> offsets_partition, has_all_groups)"""
_MAY_BE_OF_FORMER_TOPIC = f"served_offset = {NO_OFFSET} AND newest.logged_offset > end_offset"
_MAY_REPEAT_COMMIT = """served_offset > newest.logged_offset AND NOT serves_aborted
    AND (has_members IS TRUE OR NOT newest.is_transactional)"""
"""An idle consumer repeats its plain commit, which changes no answer."""
_MAY_LACK_COMMIT = f"""served_offset <> newest.logged_offset AND newest.record_offset < complete_from AND has_grown
    AND (last_served_offset IS DISTINCT FROM served_offset OR ({_MAY_REPEAT_COMMIT}))"""
"""While the log was read, the cleaner may have removed the served commit in favour of one beyond the copy."""
RUNNING_GROUPS = """SELECT DISTINCT copy, offsets_partition, group_id, true AS has_members
    FROM {group_period} WHERE end_ms IS NULL"""

_COMPARED = Query(
    ComparedOffset,
    f"""SELECT {KEY}, newest.*, served_offset,
        ({_IS_ANSWERED}) AND changed_offset < end_before AND NOT is_unsettled AND NOT ({_MAY_BE_OF_FORMER_TOPIC})
            AND NOT ({_MAY_LACK_COMMIT}) AS is_compared
    FROM {{logged}}
        JOIN {{coordinators}} USING (copy, offsets_partition)
        JOIN {{fetched}} USING (copy, topic, partition)
        LEFT JOIN (SELECT *, true AS is_listed FROM {{listed_groups}}) USING (copy, group_id)
        LEFT JOIN {{running}} USING (copy, offsets_partition, group_id)
    WHERE newest.logged_offset <> {NO_OFFSET} OR serves_aborted""",
    views={"logged": _LOGGED, "running": RUNNING_GROUPS},
    needs=("coordinators", "committed_offset"),
    inputs=_INPUTS,
)
"""Only fetched partitions count, because an answer omits the topics that are deleted or hidden by an ACL."""

_DIFFERENCES = Query(
    ComparedOffset,
    "SELECT * FROM {compared} WHERE is_compared AND served_offset <> logged_offset",
    needs=_COMPARED.needs,
    inputs=_INPUTS,
    sources={"compared": _COMPARED},
    limit=RowLimit("wrong offsets of coordinators", kinds="'served'", order="group_id"),
)


class _Totals(NamedTuple):
    copy: int
    different_count: int
    uncompared_count: int


_TOTALS = Query(
    _Totals,
    """SELECT copy, count_if(is_compared AND served_offset <> logged_offset) AS different_count,
        count_if(NOT is_compared) AS uncompared_count
    FROM {compared} GROUP BY copy""",
    needs=_COMPARED.needs,
    inputs=_INPUTS,
    sources={"compared": _COMPARED},
)


class _Key(NamedTuple):
    copy: int
    offsets_partition: int
    group_id: str
    topic: str
    partition: int


_RACES = Query(
    _Key,
    f"""SELECT DISTINCT {KEY} FROM (
        SELECT /*+ BROADCAST(difference) */ *,
            lag(struct(outcome, producer_id, leader_epoch, previous_committed_offset))
                OVER (PARTITION BY {KEY} ORDER BY record_offset) AS earlier
        FROM {{committed_offset}} JOIN {{differences}} AS difference USING ({KEY})
        WHERE outcome <> 'superseded'
    )
    WHERE record_offset >= logged_record_offset
        AND producer_id = earlier.producer_id AND leader_epoch = earlier.leader_epoch
        AND served_offset = CASE concat(earlier.outcome, ', ', outcome)
            WHEN 'materialised, materialised' THEN coalesce(earlier.previous_committed_offset, {NO_OFFSET})
            WHEN 'materialised, aborted' THEN committed_offset
            WHEN 'aborted, materialised' THEN coalesce(previous_committed_offset, {NO_OFFSET})
        END""",
    needs=("differences",),
    inputs={"differences": f"{KEY_TYPES}, logged_record_offset bigint, served_offset bigint"},
    span=Span.NIGHTS,
)
"""KAFKA-17507 mixes up two successive transactions of one producer. Their outcomes decide which offset it leaves."""


def find_differences(facts: Facts) -> list[ComparedOffset]:
    inputs = _list_inputs(facts)
    if any(totals.different_count for totals in facts.select(_TOTALS, **inputs)):
        return list(facts.select(_DIFFERENCES, **inputs))
    return []


def count_uncompared_offsets(facts: Facts) -> int:
    """Counts the committed offsets that could not be compared, although their coordinator was asked."""
    return sum(totals.uncompared_count for totals in facts.select(_TOTALS, **_list_inputs(facts)))


def select_races(facts: Facts, differences: Iterable[ComparedOffset]) -> set[ComparedOffset]:
    """Returns the differences that KAFKA-17507 would have left after the transactions before them."""
    by_key = {row.key: row for row in differences}
    rows = [(*key, row.record_offset, row.served_offset) for key, row in by_key.items()]
    return {by_key[key] for key in facts.select(_RACES, differences=rows)}


def _list_inputs(facts: Facts) -> dict[str, list[tuple[Any, ...]]]:
    inputs: dict[str, list[tuple[Any, ...]]] = {name: [] for name in _INPUTS}
    for (copy, number), coordinator in find_coordinators(facts).items():
        answers = coordinator.answers
        inputs["coordinators"].append(
            (
                copy,
                number,
                answers.end_before,
                answers.has_all_groups,
                coordinator.copied.complete_from,
                coordinator.has_grown,
            )
        )
        inputs["listed_groups"] += [(copy, group, number) for group in answers.groups]
        inputs["listed_groups"] += [(copy, group, None) for group in answers.unanswered_groups]
        inputs["served"] += [
            (copy, number, group, topic, partition, offsets.lasting, offsets.last, True)
            for group, topics in answers.groups.items()
            for topic, partitions in topics.items()
            for partition, offsets in partitions.items()
        ]
    inputs["fetched"] = [(*key, log.log_end_offset) for key, log in facts.replayed_logs.items()]
    return inputs
