"""Facts of Kafka's own `LogCleanerTest`: what cleaning leaves is no fault.

A case lists the log before cleaning, if Kafka's test describes it, and after each pass. The audit has to see no repeat,
no gap, and only the open and aborted transactions of the case. It must not complain about a transaction index that
lists transactions whose data were removed.
"""

import struct
from operator import attrgetter
from types import SimpleNamespace
from typing import NamedTuple

import pytest

from pipeline.detect.files import txn_index_check
from pipeline.detect.files.broker_files import LogPlace
from pipeline.wire.batch import Batch
from tests.detect.handmade import make_facts
from tests.replay.rows import ABORT, data, marker
from tests.support import builders
from tests.support.producer_history import History, find_history_start
from tests.support.segments import read_segment
from tests.support.shared_fixtures import shared_fixture
from tests.support.shared_spark import map_together
from tests.support.texts import find_numbers

pytestmark = [pytest.mark.spark, pytest.mark.slow]

ONE, TWO, THREE, FOUR = 1, 2, 3, 4
Txn = tuple[int, int, int, int]


class Left(NamedTuple):
    """A log, and what is true of it.

    Attributes:
        open: Producers with an open transaction.
        aborted: Of the transactions that still have data: producer, first and last offset, last stable offset.
        index: Entries of the transaction index, where the case or a segment that was not cleaned names them: producer,
            first and last offset.
        last: Producer -> last sequence, where the case names them.
        repeated: Batches that the leader recognises as duplicates.
    """

    batches: list[Batch]
    open: tuple[int, ...] = ()
    aborted: tuple[Txn, ...] = ()
    index: tuple[tuple[int, int, int], ...] | None = None
    last: dict[int, int] | None = None
    repeated: tuple[Batch, ...] = ()


class Cleaned(NamedTuple):
    """One case. With `is_offsets`, every batch begins at sequence 0, as those of the group coordinator do."""

    name: str
    passes: list[Left]
    is_offsets: bool = False


def idempotent(
    offset: int, sequence: int, producer: int, records: int = 1, kept: int | None = None
) -> Batch:
    return data(
        offset, sequence, producer_id=producer, records=records, kept=kept, transactional=False
    )


def txn(
    offset: int, sequence: int, producer: int, records: int = 2, kept: int | None = None
) -> Batch:
    return data(offset, sequence, producer_id=producer, records=records, kept=kept)


def plain(offset: int) -> Batch:
    return data(offset, -1, producer_id=-1, transactional=False)


COMMIT_2, ABORT_2 = marker(7, producer_id=TWO), marker(16, ABORT, producer_id=TWO)
BEFORE_10 = [txn(4, 2, ONE), marker(6), COMMIT_2]
FROM_17 = [txn(17, 4, TWO), marker(19, producer_id=TWO)]
TWO_ABORTED = ((ONE, 8, 10, 11), (TWO, 11, 16, 17))
BOTH = ((ONE, 8, 10), (TWO, 11, 16))
SPANNING = [
    txn(8, 2, THREE), marker(12, ABORT, producer_id=TWO), txn(13, 4, THREE), marker(15, producer_id=THREE),
]  # fmt: skip
FIRST_IS_EMPTY = txn(0, 0, ONE, kept=0)
BETWEEN = [plain(5), plain(6), marker(7)]

CLEANED = [
    Cleaned("testDuplicateCheckAfterCleaning", [
        Left([idempotent(0, 0, ONE, 3, kept=1), idempotent(3, 0, TWO, 3, kept=1), idempotent(6, 0, THREE, 2)],
             last={ONE: 2, TWO: 2, THREE: 1},
             repeated=(idempotent(8, 0, ONE, 3), idempotent(8, 0, THREE, 2), idempotent(8, 0, TWO, 3))),
        Left([idempotent(0, 0, ONE, 3, kept=0), idempotent(3, 0, TWO, 3, kept=1), idempotent(6, 0, THREE, 2),
              idempotent(8, 0, FOUR)],
             last={ONE: 2, TWO: 2, THREE: 1, FOUR: 0}, repeated=(idempotent(9, 0, ONE, 3),)),
    ]),
    Cleaned("testMultiPassSegmentCleaningWithAbortedTransactions", [
        Left([txn(0, 0, ONE), txn(2, 0, TWO), *BEFORE_10, txn(8, 4, ONE), marker(10, ABORT), txn(11, 2, TWO),
              txn(13, 6, ONE), marker(15), ABORT_2, *FROM_17], aborted=TWO_ABORTED, index=BOTH),
        Left([txn(0, 0, ONE, kept=1), txn(2, 0, TWO), *BEFORE_10, marker(10, ABORT), txn(13, 6, ONE), marker(15),
              ABORT_2, *FROM_17], index=BOTH),
        Left([txn(0, 0, ONE, kept=1), txn(2, 0, TWO, kept=1), *BEFORE_10, marker(10, ABORT), txn(13, 6, ONE),
              marker(15), ABORT_2, *FROM_17], index=()),
        Left([txn(0, 0, ONE, kept=1), txn(2, 0, TWO, kept=1), *BEFORE_10, txn(13, 6, ONE, kept=1), marker(15),
              *FROM_17], index=()),
    ]),
    Cleaned("testBasicTransactionAwareCleaning", [
        Left([txn(0, 0, ONE), txn(2, 0, TWO), txn(4, 2, ONE), marker(6, ABORT), COMMIT_2, data(8, 4), marker(9)],
             aborted=((ONE, 0, 6, 2),), index=((ONE, 0, 6),)),
        Left([txn(2, 0, TWO, kept=1), marker(6, ABORT), COMMIT_2, data(8, 4), marker(9)], index=((ONE, 0, 6),)),
    ]),
    Cleaned("testCleanWithTransactionsSpanningSegments", [
        Left([txn(2, 0, THREE), txn(6, 2, TWO), *SPANNING[:1], txn(10, 2, ONE), *SPANNING[1:], txn(16, 4, ONE),
              marker(18, ABORT)], aborted=((TWO, 6, 12, 2), (ONE, 10, 18, 19)), index=((TWO, 4, 12), (ONE, 0, 18))),
        Left([txn(2, 0, THREE), *SPANNING, marker(18, ABORT), data(19, 4, producer_id=TWO), data(20, 6)],
             open=(ONE, TWO)),
    ]),
    Cleaned("testCommitMarkerRemoval", [
        Left([data(0, 0), txn(1, 1, ONE, kept=1), marker(3), data(4, 3), marker(5)]),
        Left([marker(3), data(4, 3), marker(5), txn(6, 4, ONE), marker(8)]),
        Left([data(4, 3), marker(5), txn(6, 4, ONE), marker(8)]),
    ]),
    Cleaned("testDeletedBatchesWithNoMessagesRead", [
        Left([marker(1, ABORT), data(3, 2), marker(4)]),
        Left([data(3, 2), marker(4)]),
    ]),
    Cleaned("testCommitMarkerRetentionWithEmptyBatch", [
        Left([FIRST_IS_EMPTY, txn(2, 0, TWO, kept=0), marker(4, producer_id=TWO), *BETWEEN]),
        Left([FIRST_IS_EMPTY, marker(4, producer_id=TWO), *BETWEEN, data(8, 2, producer_id=TWO),
              marker(9, producer_id=TWO)]),
        Left([FIRST_IS_EMPTY, *BETWEEN, data(8, 2, producer_id=TWO), marker(9, producer_id=TWO)]),
    ]),
    Cleaned("testCleanEmptyControlBatch", [Left([marker(0, None), plain(1), plain(2)])]),
    Cleaned("testCommittedTransactionSpanningSegments", [Left([data(0, 0), marker(1)])]),
    Cleaned("testAbortedTransactionSpanningSegments", [Left([data(0, 0, kept=0), marker(1, ABORT)])]),
    Cleaned("testAbortMarkerRemoval", [
        Left([marker(3, ABORT), data(4, 3), marker(5)]),
        Left([data(4, 3), marker(5)]),
    ]),
    Cleaned("testEmptyBatchRemovalWithSequenceReuse", [
        Left([data(0, 0), marker(1), data(2, 0), marker(3), plain(4), plain(5)]),
        Left([marker(1), data(2, 0, kept=0), marker(3), plain(4), plain(5)]),
        Left([data(2, 0, kept=0), marker(3), plain(4), plain(5)]),
    ], is_offsets=True),
    Cleaned("testAbortMarkerRetentionWithEmptyBatch", [
        Left([txn(0, 0, ONE), marker(2, ABORT)], aborted=((ONE, 0, 2, 3),), index=((ONE, 0, 2),)),
        Left([FIRST_IS_EMPTY, marker(2, ABORT)], index=((ONE, 0, 2),)),
        Left([marker(2, ABORT), data(3, 2)], open=(ONE,), index=((ONE, 0, 2),)),
        Left([data(3, 2)], open=(ONE,), index=()),
    ]),
    Cleaned("testLogCleanerRetainsProducerLastSequence", [
        Left([idempotent(1, 0, ONE, kept=0), idempotent(3, 0, THREE), idempotent(4, 1, TWO)],
             last={ONE: 0, TWO: 1, THREE: 0}),
    ]),
    Cleaned("testLogCleanerRetainsLastSequenceEvenIfTransactionAborted", [
        Left([txn(1, 1, ONE, kept=0), marker(3, ABORT)], last={ONE: 2}),
        Left([marker(3, ABORT), txn(4, 3, ONE)], open=(ONE,), last={ONE: 4}),
    ]),
]  # fmt: skip


def replay_pass(left: Left, is_offsets: bool) -> SimpleNamespace:
    """Replays what one pass left: alone, with a later batch of each producer, and with each repeated batch."""
    start = find_history_start(left.batches)
    history = History(left.batches, is_offsets=is_offsets, history_start_offset=start)
    later = [
        History([*left.batches, data(99, sequence + 2, producer_id=producer_id)])
        for producer_id, sequence in (left.last or {}).items()
    ]
    repeated = [History([*left.batches, batch]) for batch in left.repeated]
    map_together(attrgetter("events"), [history, *later, *repeated])
    return SimpleNamespace(
        history=history,
        events=history.events,
        later=[other.events[-1] for other in later],
        repeated=[other.list_steps()[-1] for other in repeated],
        titles=judge_index(left, history, start),
    )


@shared_fixture
def replayed_passes(case: Cleaned) -> list[SimpleNamespace]:
    return map_together(lambda left: replay_pass(left, case.is_offsets), case.passes)


@pytest.mark.parametrize("case", CLEANED, ids=lambda case: f"LogCleanerTest.{case.name}")
def test_what_the_cleaner_leaves(replayed_passes: list[SimpleNamespace], case: Cleaned) -> None:
    for left, replayed in zip(case.passes, replayed_passes, strict=True):
        assert {event["kind"] for event in replayed.events} <= {"first"}
        assert set(replayed.history.open_offsets) == set(left.open)
        assert tuple(replayed.history.list_aborted()) == left.aborted
        sequences = [event["previous_sequence"] for event in replayed.later]
        assert sequences == list((left.last or {}).values())
        assert replayed.repeated == [("exact", batch.base_offset) for batch in left.repeated]
        assert replayed.titles == []


def judge_index(left: Left, history: History, start: int) -> list[str]:
    """Returns the class of each finding about the transaction index, and the offset that its title names."""
    if left.index is None:
        return []
    end = left.batches[-1].last_offset + 1
    place = LogPlace(0, "test", 0, None, start, 0, end, True, None, True)
    entries = [
        {
            "entry_kind": "aborted_txn",
            "producer_id": producer_id,
            "first_offset": first,
            "last_offset": last,
            "end_offset": 0,
        }
        for producer_id, first, last in left.index
    ]
    replica_id = make_facts().replicas[0].replica_id
    runs = [run._asdict() | {"replica_id": replica_id} for run in history.runs]
    select = make_facts(sidecar=entries, partition_txn=runs).select
    log = txn_index_check.IndexedLog(place, [(0, True)], replica_id)
    return [
        (finding.label, *find_numbers(finding.title))
        for finding in txn_index_check.judge(select, {replica_id: log})
    ]


@shared_fixture
def titles_for_wrong_index(number):
    left = CLEANED[1].passes[number]
    start = find_history_start(left.batches)
    history = History(left.batches, history_start_offset=start)
    wrong = left._replace(index=((TWO, 17, 19),))
    return left, judge_index(wrong, history, start)


@pytest.mark.parametrize("number", range(4))
def test_a_wrong_index_of_the_same_log_is_seen(titles_for_wrong_index):
    left, index = titles_for_wrong_index
    hidden = [("committed_hidden", "17")]
    shown = [("aborted_exposed", str(first)) for _, first, _, _ in left.aborted]
    assert sorted(index) == sorted(shown + hidden)


def test_a_record_with_the_key_of_a_marker_is_no_marker() -> None:
    """`LogCleanerTest.testCleaningWithKeysConflictingWithTxnMarkerKeys`."""
    key = struct.pack(">hh", 0, builders.COMMIT)
    epoch = {"partition_leader_epoch": 5}
    raw = b"".join([
        builders.batch(0, producer_id=1, producer_epoch=0, base_sequence=0, transactional=True, **epoch),
        builders.marker(1, producer_id=1, **epoch),
        builders.batch(2, [builders.Rec(key, b"foo")], producer_id=2, producer_epoch=0, base_sequence=0,
                       transactional=True, **epoch),
        builders.marker(3, producer_id=2, **epoch),
    ])  # fmt: skip
    batches = [item for item in read_segment(raw) if isinstance(item, Batch)]
    assert [batch.last_offset for batch in batches] == [0, 1, 2, 3]
    assert [batch.control_type for batch in batches] == [None, 1, None, 1]
    actual = [
        (run.producer_id, run.first_offset, run.marker_offset) for run in History(batches).runs
    ]
    assert actual == [(1, 0, 1), (2, 2, 3)]


def test_an_empty_batch_keeps_the_last_offset() -> None:
    """`LogCleanerTest.testCleanSegmentsRetainingLastEmptyBatch`."""
    (left,) = read_segment(builders.batch(9, 0))
    (active,) = read_segment(builders.batch(10))
    assert isinstance(left, Batch)
    assert isinstance(active, Batch)
    assert (left.last_offset, left.records_count) == (active.base_offset - 1, 0)
