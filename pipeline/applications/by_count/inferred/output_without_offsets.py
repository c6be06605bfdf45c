"""Finds output that an instance committed without its offsets, just before another one took over.

These are the committed transactions of a group that writes one record for each that it reads:

    instance  consumed    wrote
    a         4           4
    a         no offsets  3      The next transaction consumes its input, so nothing is repeated.
    a         5           2
    a         no offsets  5      This is the last transaction of a.
    b         7           7      b continues from a's offsets, so it probably writes those 5 records again.

If the third transaction had written 5 records, the second would have come from a timer. The fourth could then be the
timer's too, so the group would get no finding.
"""

from collections.abc import Sequence
from typing import NamedTuple

from pipeline.applications.by_count.classes import OUTPUT_WITHOUT_OFFSETS
from pipeline.applications.by_count.counting.profiles import GROUPS, Profile, Profiles
from pipeline.model.advice import Advice, Step
from pipeline.model.affected_range import AffectedRange, Writer
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import INFO, MAJOR, Finding, Place
from pipeline.model.grouping import group_rows
from pipeline.model.keys import GroupKey
from pipeline.model.manual import cite_page
from pipeline.model.query import Query, Span
from pipeline.model.text import format_count
from pipeline.replay.known_defects import get_defect
from pipeline.silver.facts import Facts
from schemas.gold import Effect


class LastOutput(NamedTuple):
    """What the last transaction of an instance wrote to one partition."""

    copy: int
    group_id: str
    topic: str
    partition: int
    first_offset: int
    last_offset: int
    record_count: int
    producer_id: int
    ratio: int

    def to_range(self) -> AffectedRange:
        return AffectedRange(
            topic=self.topic,
            partition=self.partition,
            first_offset=self.first_offset,
            last_offset=self.last_offset,
            effect=Effect.UNEXPECTED,
            record_count=self.record_count,
            is_exact=self.record_count == self.last_offset - self.first_offset + 1,
            writer=Writer(self.producer_id),
        )


_VIEWS = {
    "own_producer": """
        SELECT copy, producer_id, min(group_id) AS group_id FROM {transaction_ledger}
        GROUP BY copy, producer_id HAVING min(group_id) = max(group_id)""",
    # A commit that was compacted or not read gives an `input_reason`.
    "own_txn": """
        SELECT copy, producer.group_id, producer_id, transaction_key, producer_epoch, marker_epoch, marker_ms,
            input_records, output_records, txn.group_id IS NULL AND input_reason IS NULL AS lacks_offsets
        FROM (SELECT * FROM {own_producer} LEFT SEMI JOIN {groups} USING (copy, group_id)) AS producer
            JOIN {transaction_ledger} AS txn USING (copy, producer_id)
        WHERE outcome = 'committed' AND link = 'coordinator'""",
    # A restart raises the epoch, or brings a new producer id.
    "neighboured": """
        SELECT *, NOT lead(producer_epoch) OVER of_producer <=> marker_epoch AS is_last,
            if(lag(marker_epoch) OVER of_producer = producer_epoch,
                lag(struct(transaction_key, lacks_offsets, output_records)) OVER of_producer, NULL) AS previous
        FROM {own_txn}
        WINDOW of_producer AS (PARTITION BY copy, producer_id ORDER BY transaction_key)""",
    "counted": """
        SELECT copy, group_id, input_records,
            if(lacks_offsets, 0, output_records) + if(previous.lacks_offsets, previous.output_records, 0) AS records
        FROM {neighboured}""",
    "steady_group": """
        SELECT copy, group_id, bigint(min(try_divide(records, input_records))) AS ratio
        FROM {counted} GROUP BY copy, group_id
        HAVING max(try_divide(records, input_records)) = ratio AND count_if(input_records = 0 AND records > 0) = 0""",
    "followed_commit": """
        SELECT copy, producer_id, transaction_key,
            lead(struct(producer_id, is_transactional, is_new_owner, append_ms))
                OVER (PARTITION BY copy, group_id, topic, partition ORDER BY record_offset) AS successor
        FROM {transaction_input} LEFT SEMI JOIN {groups} USING (copy, group_id)
        WHERE outcome = 'committed' AND is_carried IS NOT TRUE""",
    # A new member or the restarted producer has continued from the offsets of the previous transaction.
    "taken_over": """
        SELECT txn.* FROM {neighboured} AS txn LEFT SEMI JOIN {followed_commit} AS last_commit
            ON last_commit.copy = txn.copy AND last_commit.producer_id = txn.producer_id
            AND last_commit.transaction_key = previous.transaction_key
            AND successor.is_transactional AND successor.append_ms >= marker_ms
            AND (successor.is_new_owner OR successor.producer_id = txn.producer_id)
        WHERE lacks_offsets AND is_last""",
    "usual_topic": """
        SELECT DISTINCT copy, group_id, topic
        FROM {own_txn} JOIN {transaction_output} USING (copy, producer_id, transaction_key)
        WHERE input_records > 0""",
}
_LAST_OUTPUT = Query(
    LastOutput,
    """
    SELECT copy, group_id, topic, partition, first_offset, last_offset, record_count, producer_id, ratio
    FROM {taken_over} JOIN {steady_group} USING (copy, group_id)
        JOIN {transaction_output} USING (copy, producer_id, transaction_key)
        LEFT SEMI JOIN {usual_topic} USING (copy, group_id, topic)
    WHERE record_count > 0 AND output_records % nullif(ratio, 0) = 0""",
    views=_VIEWS,
    needs=("groups", "transaction_ledger"),
    inputs=GROUPS,
    span=Span.LEDGER,
)


class OutputWithoutOffsets(NamedTuple):
    """The last output of those instances of a group that committed it without offsets."""

    profile: Profile
    outputs: Sequence[LastOutput]

    @property
    def is_alarming(self) -> bool:
        """A processor of Kafka Streams cannot forward records when it is closed. Other applications can write then."""
        return bool(self.profile.committer.is_streams)


def find_output_without_offsets(
    facts: Facts, profiles: Profiles
) -> dict[GroupKey, OutputWithoutOffsets]:
    groups = [key for key, profile in profiles.items() if profile.may_omit_offsets]
    rows = sorted(facts.select(_LAST_OUTPUT, groups=groups))
    by_group = group_rows(rows, lambda row: GroupKey(row.copy, row.group_id))
    return {key: OutputWithoutOffsets(profiles[key], outputs) for key, outputs in by_group.items()}


def describe_output_without_offsets(surplus: OutputWithoutOffsets) -> Finding:
    group = surplus.profile.group_id
    first = surplus.outputs[0]
    record_count = sum(output.record_count for output in surplus.outputs)
    records = format_count(record_count, "record")
    title = f"Group {group} committed {records} without offsets before a restart or a rebalance"
    if surplus.is_alarming:
        title += ", and seems to have repeated that output"
        remedy = Step.for_release(
            lambda version: (
                "Check the release of Kafka Streams. One known cause is "
                f"{get_defect(18943).cite(at_least=version)}."
            )
        )
    else:
        remedy = Step(
            "If they are duplicates, send the offsets with each transaction, also with the one that is committed "
            "when the instance stops or loses a partition."
        )
    return surplus.profile.describe(
        record_count,
        label=OUTPUT_WITHOUT_OFFSETS.name,
        severity=MAJOR if surplus.is_alarming else INFO,
        title=title,
        explanation=f"Group {group} otherwise writes {format_count(first.ratio, 'record')} for each that it reads. The "
        "last transaction of an instance held output, but no offsets. Its successor continued from the earlier "
        "offsets, and wrote the full output for all input from there on.",
        advice=Advice(
            Step(
                "Check whether the records in the ranges of this finding appear again later in their topic. To let "
                "the audit do that, declare the application with `by` "
                f"(see {cite_page('guides/declared-applications.md')})."
            ),
            remedy,
        ),
        assumes=[Assumption.NO_OWN_OUTPUT],
        places=[Place(first.topic, first.partition, first.first_offset, "output without offsets")],
        ranges=[output.to_range() for output in surplus.outputs],
    )
