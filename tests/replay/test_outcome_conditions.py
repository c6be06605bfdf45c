"""Whether hanging records were committed. The cases follow from these rules of Kafka.

* A producer adds a partition to its transaction before it writes there, and commits when all writes are acknowledged.
* A marker ends all open records of its producer in the partition.
* Before transaction version 2, many transactions share an epoch. With it, each commit ends its epoch (KIP-890).
"""

from typing import NamedTuple

import pytest

from pipeline.replay.log_coverage import ALWAYS, NEVER
from pipeline.replay.markers.outcome import Basis, Records, decide_outcome
from tests.replay.facts import LATE, NOW
from tests.replay.hang_facts import (
    ABORT,
    AFTER_COMMIT,
    COMMIT,
    COMMIT_V2,
    ONGOING,
    PREPARED,
    SKEW_MS,
)
from tests.replay.variations import change, vary
from tests.support import builders

BATCH = Records(
    min_epoch=5,
    max_epoch=5,
    batch_count=1,
    before_ms=NOW - 500,
    ended_ms=ALWAYS,
    transactions=[],
    unended=[],
    is_history_whole=True,
    is_log_whole=True,
    skew_ms=SKEW_MS,
)
AMBIGUOUS = COMMIT._replace(status="ambiguous")
NEXT_COMMIT = COMMIT._replace(producer_epoch=6, prepare_epoch=6, complete_offset=40)
NEXT_COMMIT_V2 = NEXT_COMMIT._replace(transaction_version=2, prepare_epoch=7)


def with_unmarked(*transactions, **fields):
    """The transactions may lack their markers."""
    return BATCH._replace(transactions=list(transactions), **fields)


def with_unended(*transactions, **fields):
    """The transactions certainly lack their markers, so their records are still open."""
    return with_unmarked(*transactions, unended=list(transactions), **fields)


WRITERS = [
    *vary(
        "a commit with the epoch and the time of the batch",
        with_unmarked(COMMIT),
        True,
        ("an earlier epoch", "transactions.0.producer_epoch", 4, False),
        ("a later epoch", "transactions.0.producer_epoch", 6, False),
        ("its Ongoing record was cleaned", "transactions.0.added_ms", None, True),
        ("ended before the partition was added", "ended_ms", NOW - SKEW_MS - 1, False),
        ("ended long before that", "ended_ms", NOW - 60_000, False),
        ("the clock skew may explain that order", "ended_ms", NOW - SKEW_MS, True),
    ),
    *vary(
        "under version 2 the epoch overrules the clocks",
        with_unmarked(COMMIT_V2, ended_ms=NOW - 60_000),
        True,
        ("version 1 shares epochs", "transactions.0.transaction_version", 1, False),
        ("an unknown version may share them", "transactions.0.transaction_version", 3, False),
        ("a timeout aborts old clients too", "transactions.0.outcome", builders.ABORT, False),
        ("no PrepareCommit shows the bump", "transactions.0.prepare_epoch", None, False),
        ("the commit did not raise the epoch", "transactions.0.producer_epoch", 6, False),
        ("the commit raised it twice", "transactions.0.producer_epoch", 4, False),
        ("there are older batches too", "min_epoch", 4, True),
        ("there are newer batches too", "max_epoch", 6, True),
    ),
    *vary(
        "only PrepareCommit of version 2 is left, one epoch above its records",
        with_unmarked(COMMIT_V2._replace(added_ms=None, producer_epoch=6)),
        True,
        ("it ended the epoch before", "transactions.0.prepare_epoch", 5, False),
        ("it ended the epoch after", "transactions.0.prepare_epoch", 7, False),
    ),
    *vary(
        "a whole log has no marker of an earlier commit, so a clock may be wrong",
        with_unmarked(AMBIGUOUS, before_ms=AFTER_COMMIT),
        True,
        ("retention may have removed the marker", "is_log_whole", False, False),
        ("no marker is matched without a PrepareCommit", "transactions.0.outcome", None, False),
        ("a marker fits the commit", "transactions.0.has_marker", True, False),
    ),
    *vary(
        "retention may have removed the marker of an earlier commit",
        with_unmarked(AMBIGUOUS, before_ms=AFTER_COMMIT, is_log_whole=False),
        False,
        ("the marker is proven missing", "transactions.0.status", "missing", True),
        ("the marker has not come yet", "transactions.0.status", "in_flight", True),
        ("the clock skew may explain the order", "before_ms", AFTER_COMMIT - 1, True),
        ("the batch is much later", "before_ms", LATE, False),
        ("the commit has no known end", "transactions.0.complete_ms", None, True),
    ),
    *vary(
        "an earlier abort lost its marker",
        with_unmarked(ABORT, before_ms=AFTER_COMMIT),
        False,
        ("no later marker ended its records", "unended", [ABORT], True),
        ("times never exclude a lost commit", "transactions", [COMMIT], True),
    ),
]


@pytest.mark.parametrize(("records", "expected"), WRITERS)
def test_whether_a_transaction_may_have_written_the_records(records, expected):
    assert records.may_belong_to(records.transactions[0]) is expected


COMMITTED = Basis.LOST_COMMIT
PARTLY = Basis.PARTLY_LOST_COMMIT
UNKNOWN = Basis.MARKERS_UNKNOWN
SIGNS = Basis.SIGNS_OF_LOST_COMMIT

OUTCOMES = [
    *vary(
        "every transaction has its marker",
        BATCH,
        Basis.NO_TRANSACTION,
        ("the cleaner may have removed a commit", "is_history_whole", False, Basis.HISTORY_CUT),
        ("an abort lacks its marker", "transactions", [ABORT], Basis.NO_COMMIT),
        ("one was never decided", "transactions", [ONGOING], Basis.NO_COMMIT),
        ("a commit may lack its marker", "transactions", [AMBIGUOUS], UNKNOWN),
        ("the client is answered at PrepareCommit", "transactions", [PREPARED], UNKNOWN),
        (
            "only CompleteCommit is left",
            "transactions",
            [AMBIGUOUS._replace(outcome=None)],
            UNKNOWN,
        ),
        ("a commit of another epoch", "transactions", [NEXT_COMMIT], Basis.NO_TRANSACTION),
    ),
    *vary(
        "an earlier commit may lack its marker in a whole log",
        with_unmarked(AMBIGUOUS, before_ms=AFTER_COMMIT),
        UNKNOWN,
        ("retention explains the absence", "is_log_whole", False, Basis.NO_TRANSACTION),
    ),
    *vary(
        "a commit without a marker owns the only batch",
        with_unended(COMMIT),
        COMMITTED,
        ("a second batch may be a late write", "batch_count", 2, PARTLY),
        ("there may be unread batches", "batch_count", None, PARTLY),
        ("no batch is left to count", "batch_count", 0, PARTLY),
        ("an abort may own it instead", "transactions", [COMMIT, ABORT], PARTLY),
        ("a cleaned transaction may own it", "is_history_whole", False, PARTLY),
        ("the batch seems later than the commit", "before_ms", AFTER_COMMIT, PARTLY),
        ("a later marker may have ended its records", "unended", [], UNKNOWN),
    ),
    *vary(
        "two commits without markers own two batches",
        with_unended(COMMIT, COMMIT._replace(complete_offset=40), batch_count=2),
        COMMITTED,
        ("either of them committed a single batch", "batch_count", 1, COMMITTED),
        ("a third batch may be a late write", "batch_count", 3, PARTLY),
        ("neither has the first epoch", "min_epoch", 4, PARTLY),
        ("neither has the last epoch", "max_epoch", 6, PARTLY),
    ),
    *vary(
        "three epochs have a commit and a batch each",
        with_unended(
            COMMIT._replace(producer_epoch=4, prepare_epoch=4),
            COMMIT,
            NEXT_COMMIT,
            min_epoch=4,
            max_epoch=6,
            batch_count=3,
        ),
        COMMITTED,
        ("the first commit may have its marker", "unended", [COMMIT, NEXT_COMMIT], PARTLY),
    ),
    *vary(
        "the commit is older than all markers of the partition",
        with_unended(COMMIT._replace(status="context")),
        COMMITTED,
        ("it may have written to a deleted topic", "before_ms", AFTER_COMMIT, UNKNOWN),
    ),
    *vary(
        "a commit with an ambiguous status left its records open",
        with_unended(AMBIGUOUS),
        COMMITTED,
        (
            "nothing suggests a deleted topic if the batch seems later",
            "before_ms",
            AFTER_COMMIT,
            PARTLY,
        ),
    ),
    *vary(
        "a commit of version 2 owns all batches of its epoch",
        with_unmarked(COMMIT_V2, batch_count=9),
        COMMITTED,
        ("also those that were not read", "batch_count", None, COMMITTED),
        ("that needs no older history", "is_history_whole", False, COMMITTED),
        ("version 1 shares epochs", "transactions.0.transaction_version", 1, UNKNOWN),
        ("the first batch is of an earlier epoch", "min_epoch", 4, PARTLY),
        ("an abort claims the epoch too", "transactions", [ABORT, COMMIT_V2], PARTLY),
    ),
    *vary(
        "version 2 committed the first of two epochs",
        with_unmarked(COMMIT_V2, max_epoch=6, batch_count=9),
        PARTLY,
        ("and the second one", "transactions", [COMMIT_V2, NEXT_COMMIT_V2], COMMITTED),
        ("with unread batches, the first epoch is a guess", "batch_count", None, UNKNOWN),
        ("an epoch in between may have no batch here", "min_epoch", 4, UNKNOWN),
    ),
    *vary(
        "version 2 committed the last epoch that a client may have",
        with_unmarked(
            COMMIT_V2._replace(producer_epoch=32766, prepare_epoch=32767),
            min_epoch=32766,
            max_epoch=32766,
        ),
        COMMITTED,
        ("the first batch is of a much earlier epoch", "min_epoch", 1, PARTLY),
    ),
]


@pytest.mark.parametrize(("records", "expected"), OUTCOMES)
def test_the_outcome_by_the_logs(records, expected):
    assert decide_outcome(records) is expected


def test_records_have_no_owner_unless_the_log_shows_one():
    assert not BATCH.has_owner


class Signs(NamedTuple):
    """The arguments of `decide_outcome`."""

    records: Records | None
    has_just_committed: bool = False
    last_batch_ms: int = NEVER


STAMPED_IN_COMMIT = Signs(with_unmarked(AMBIGUOUS), last_batch_ms=NOW)
SIGNS_OF_A_COMMIT = [
    *vary(
        "the owner has just committed the epoch",
        Signs(None, has_just_committed=True),
        SIGNS,
        ("it has not", "has_just_committed", False, Basis.HISTORY_NOT_READ),
        (
            "a cut history does not refute it",
            "records",
            BATCH._replace(is_history_whole=False),
            SIGNS,
        ),
        ("that commit was in other partitions", "records", BATCH, Basis.NO_TRANSACTION),
        ("a proof says more than a sign", "records", with_unmarked(COMMIT_V2), COMMITTED),
    ),
    *vary(
        "the last batch was stamped during a commit that may lack its marker",
        STAMPED_IN_COMMIT,
        SIGNS,
        ("send() stamps before the transaction begins", "last_batch_ms", NOW - 999, SIGNS),
        ("a whole second before", "last_batch_ms", NOW - 1_000, UNKNOWN),
        ("just before PrepareCommit", "last_batch_ms", COMMIT.prepare_ms - 1, SIGNS),
        ("too late to be acknowledged", "last_batch_ms", COMMIT.prepare_ms, UNKNOWN),
        ("long after the commit", "last_batch_ms", LATE, UNKNOWN),
        ("the start is unknown", "records.transactions.0.start_ms", None, UNKNOWN),
        ("the decision has no time", "records.transactions.0.prepare_ms", None, UNKNOWN),
        ("the last batch has another epoch", "records.max_epoch", 6, UNKNOWN),
    ),
    *vary(
        "the leader's clock excludes the last commit, but the client's does not",
        change(STAMPED_IN_COMMIT, {"records.before_ms": LATE, "records.is_log_whole": False}),
        SIGNS,
        ("both clocks exclude it", "last_batch_ms", LATE, Basis.NO_TRANSACTION),
        ("it was an abort", "records.transactions", [ABORT], Basis.NO_TRANSACTION),
        (
            "it is not the last one",
            "records.transactions",
            [AMBIGUOUS, NEXT_COMMIT],
            Basis.NO_TRANSACTION,
        ),
    ),
]


@pytest.mark.parametrize(("signs", "expected"), SIGNS_OF_A_COMMIT)
def test_signs_of_a_commit_hold_an_abort_back_but_prove_nothing(signs, expected):
    assert decide_outcome(**signs._asdict()) is expected
