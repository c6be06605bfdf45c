"""Finds transactions that a late EndTxn request seems to have split in two, for `marker_audit/split`.

Before transaction version 2, an EndTxn request does not say which transaction it ends. A delayed copy therefore ends
whatever its producer has open, and the client's next write begins another transaction (KAFKA-17754). The logs hold two
legal transactions, so only their shape is a sign:

    transaction  outcome  wrote to
    1 to 6       COMMIT   debits, credits   the usual shape
    7            ABORT    debits, credits   the request whose copy comes late
    8            ABORT    debits            the first half
    9            COMMIT   credits           the second half, which has the outcome that the client asked for

A shape is the set of a transaction's partitions, or the set of their topics. Both are tried, because keyed records
reach other partitions in each transaction.
"""

from collections.abc import Iterator
from operator import attrgetter
from typing import NamedTuple

from pipeline.detect.common.rows import PartitionTxnRow
from pipeline.model.advice import Advice, Case, Role, Step
from pipeline.model.finding import INFO, MAJOR, Finding, Place
from pipeline.model.grouping import group_rows
from pipeline.model.keys import Partition
from pipeline.model.query import Query, Span
from pipeline.model.text import join_first
from pipeline.replay.known_defects import warn_of_version_2
from pipeline.replay.version_bounds import Version
from pipeline.silver.facts import Facts
from pipeline.silver.totals import TRANSACTION_TOTALS
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from schemas.gold import Effect

MIN_USUAL_COMMITS = 5
"""Fewer commits of one shape do not show what is usual."""
MAX_UNUSUAL_COMMITS = 100
"""With more commits of other shapes, these are a habit of the application."""
_NAMED_PLACES = 3
_ID = "copy, coordinator_partition, transactional_id"
_SHAPED = """
    SELECT *, cause = 'client_commit' AS is_commit FROM {transaction}
    LATERAL VIEW explode(map(
        true, sort_array(array_distinct(partitions.topic)),
        false, sort_array(transform(partitions, place -> concat(place.topic, '-', place.partition)))
    )) AS is_by_topic, shape
    WHERE transaction_version < 2 AND has_start AND partition_count > 0
        AND cause IN ('client_commit', 'client_abort')"""
"""Each transaction that a request of the old protocol has ended, once with each kind of shape."""


class _Candidate(NamedTuple):
    """An id that has a usual shape, and both a commit and an abort with another shape."""

    copy: int
    coordinator_partition: int
    transactional_id: str
    is_by_topic: bool
    usual_hash: int


_CANDIDATES = Query(
    _Candidate,
    f"""
    WITH shape_count AS (
        SELECT {_ID}, is_by_topic, xxhash64(shape) AS shape_hash, count_if(is_commit) AS commits,
            count_if(NOT is_commit) AS aborts
        FROM ({_SHAPED}) GROUP BY ALL
    ), id_count AS (
        SELECT {_ID}, is_by_topic, max_by(shape_hash, commits) AS usual_hash, max(commits) AS usual_commits,
            sum(commits) - max(commits) AS unusual_commits, sum(aborts) - max_by(aborts, commits) AS unusual_aborts
        FROM shape_count GROUP BY ALL
    )
    SELECT * FROM id_count
    WHERE unusual_aborts > 0 AND unusual_commits BETWEEN 1 AND {MAX_UNUSUAL_COMMITS}
        AND usual_commits >= greatest({MIN_USUAL_COMMITS}, 2 * unusual_commits)""",
    needs=("transaction",),
)
"""Only aggregates, so that the transactions of a healthy cluster are never sorted."""


class _Split(NamedTuple):
    """The first half of a split transaction. The fields `next_*` describe the second half."""

    copy: int
    coordinator_partition: int
    transactional_id: str
    first_step_offset: int
    producer_id: int
    producer_epoch: int
    prepare_offset: int
    prepare_ms: int
    is_commit: bool
    is_by_topic: bool
    partitions: list[Partition]
    shape: list[str]
    next_shape: list[str]
    next_prepare_offset: int
    commits_only_offsets: bool

    @property
    def transaction(self) -> tuple[int, int, int]:
        return self.copy, self.coordinator_partition, self.first_step_offset


_EPOCH = f"{_ID}, is_by_topic, producer_id, producer_epoch"
_SPLITS = Query(
    _Split,
    f"""
    WITH neighbour AS (
        SELECT /*+ BROADCAST(candidate) */ *, xxhash64(shape) = usual_hash AS is_usual,
            lead(shape) OVER epoch AS next_shape, lead(is_commit) OVER epoch AS is_next_commit,
            lead(prepare_offset) OVER epoch AS next_prepare_offset,
            array_distinct(if(is_commit, partitions.topic, lead(partitions.topic) OVER epoch))
                = array('{OFFSETS_TOPIC}') AS commits_only_offsets,
            if(is_commit, count_if(is_commit) OVER epoch, count_if(NOT is_commit) OVER epoch) > 1
                AS has_earlier_request
        FROM ({_SHAPED}) JOIN {{candidates}} AS candidate USING ({_ID}, is_by_topic)
        WINDOW epoch AS (PARTITION BY {_EPOCH} ORDER BY first_step_offset)
    ), half AS (
        SELECT *, NOT is_usual AND xxhash64(next_shape) <> usual_hash
            AND xxhash64(sort_array(array_union(shape, next_shape))) = usual_hash AS is_first_half
        FROM neighbour
    ), explained AS (
        SELECT *, is_usual OR NOT is_commit OR is_first_half OR lag(is_first_half, 1, false) OVER epoch AS is_explained
        FROM half WINDOW epoch AS (PARTITION BY {_EPOCH} ORDER BY first_step_offset)
    ), judged AS (
        SELECT *, every(is_explained) OVER (PARTITION BY {_ID}, is_by_topic) AS is_regular FROM explained
    )
    SELECT * FROM judged WHERE is_regular AND is_first_half AND has_earlier_request AND is_commit <> is_next_commit""",
    needs=("candidates",),
    inputs={
        "candidates": "copy int, coordinator_partition int, transactional_id string, is_by_topic boolean, "
        "usual_hash bigint"
    },
)
"""An id is regular if each of its commits has the usual shape, or is one of two halves. An abort may have any shape."""

TRANSACTION_RECORDS = Query(
    PartitionTxnRow,
    """SELECT * FROM {partition_txn} LEFT SEMI JOIN {halves} USING (copy, coordinator_partition, transaction_offset)""",
    needs=("halves", "partition_txn"),
    inputs={"halves": "copy int, coordinator_partition int, transaction_offset bigint"},
    span=Span.NIGHTS,
)


def find_split_transactions(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each pair of halves with different outcomes."""
    if not any(totals.can_have_split for totals in facts.select(TRANSACTION_TOTALS)):
        return
    candidates = sorted(facts.select(_CANDIDATES))
    rows = facts.select(_SPLITS, candidates=candidates)
    # If both kinds of shape show a split, the topics describe it.
    splits = {split.transaction: split for split in sorted(rows, key=attrgetter("is_by_topic"))}
    records = group_rows(
        sorted(
            facts.select(TRANSACTION_RECORDS, halves=sorted(splits)),
            key=attrgetter("topic", "partition"),
        ),
        attrgetter("copy", "coordinator_partition", "transaction_offset"),
    )
    for transaction, split in sorted(splits.items()):
        yield _describe(split, [txn for txn in records[transaction] if txn.topic != OFFSETS_TOPIC])


def _describe(split: _Split, records: list[PartitionTxnRow]) -> Finding:
    """An application that gives up on its input also aborts, and then commits only offsets. So that shape is `info`."""
    first = f"{_name_outcome(split.is_commit)} in {join_first(split.shape, _NAMED_PLACES)}"
    second = (
        f"{_name_outcome(not split.is_commit)} in {join_first(split.next_shape, _NAMED_PLACES)}"
    )
    effect = Effect.ABORTED if split.is_commit else Effect.LOST
    decision = Place(
        TXN_TOPIC, split.coordinator_partition, split.prepare_offset, "end of the first half"
    )
    next_decision = Place(
        TXN_TOPIC, split.coordinator_partition, split.next_prepare_offset, "end of the second half"
    )
    markers = [txn.cite(txn.marker_offset, "marker of the first half") for txn in records[:1]]
    # Only the coordinator's records place the finding, so that its id does not depend on which topics were read.
    place = min(split.partitions, key=lambda listed: (listed.topic == OFFSETS_TOPIC, listed))
    return Finding(
        copy=split.copy,
        label="split",
        severity=INFO if split.commits_only_offsets else MAJOR,
        title=f"A late EndTxn request may have split a transaction of {split.transactional_id}: one part was "
        f"{first}, and the other was {second}",
        explanation=f"One transaction of {split.transactional_id} was {first}, and the next one was {second}. Its "
        "usual commits include all of these. Before transaction version 2, a delayed copy of an earlier EndTxn "
        "request ends the transaction that is open when it arrives, and the client does not notice (KAFKA-17754). "
        "The logs look the same if the application really ran two transactions.",
        advice=_advise(split),
        refuted_by="the application's log, if it shows two transactions with these outcomes",
        places=[decision, next_decision, *markers],
        ranges=[span for txn in records for span in txn.name_records(effect)],
        topic=place.topic,
        partition=place.partition,
        producer_id=split.producer_id,
        producer_epoch=split.producer_epoch,
        transactional_id=split.transactional_id,
        first_offset=split.prepare_offset,
        first_timestamp_ms=split.prepare_ms,
        last_timestamp_ms=split.prepare_ms,
    )


def advise_against_late_end(at_least: Version | None = None) -> str:
    """Takes the version that the brokers have at least, and says how to prevent late EndTxn requests."""
    return (
        "To prevent late EndTxn requests, set transaction.version to 2, and use a client that supports it, such as "
        f"the Java client. {warn_of_version_2(at_least)}"
    )


def _advise(split: _Split) -> Advice:
    if split.is_commit:
        repair = (
            "If it aborted only one transaction, the first half took effect nevertheless. Correct what consumers "
            "did with its records. If it included offsets, the group may have skipped their input."
        )
    else:
        repair = (
            "If it committed only one transaction, the first half is lost. Send its records again. A "
            "read_uncommitted consumer can still read them."
        )
    return Advice(
        Step("Look in the application's log for the transactions that it ended at that time."),
        Case("If it ended two transactions with these outcomes, there is nothing to repair."),
        Case(repair),
        Step.for_release(advise_against_late_end, Role.NOTE),
    )


def _name_outcome(is_commit: bool) -> str:
    return "committed" if is_commit else "aborted"
