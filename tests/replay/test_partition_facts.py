"""Facts of Kafka's own tests of a partition's log, checked against the producer history of the audit.

The cases come from `ProducerStateManagerTest`, `UnifiedLogTest`, `LogLoaderTest`, `LogSegmentTest` and
`TransactionIndexTest`. What a leader accepts is no irregular step, and what it refuses is one. Cases about a broker's
memory alone have no counterpart in the audit.
"""

from functools import partial

import pytest

from pipeline.wire.batch import MAX_SEQUENCE, increment_sequence
from tests.replay.rows import ABORT, COMMIT, data, marker
from tests.support.producer_history import History
from tests.support.shared_fixtures import shared_fixture
from tests.support.shared_spark import map_together

pytestmark = pytest.mark.spark

plain = partial(data, transactional=False)
NINE = [*(plain(offset, offset) for offset in range(6)), plain(6, 6, records=3)]
AT_WRAP = [plain(735, MAX_SEQUENCE)]
FENCED = [data(0, 0), data(1, 1), marker(2, ABORT, epoch=1)]
NEXT_BATCHES = {
    # A log, and the kind of irregular step that each next batch would be.
    "testBasicIdMapping": (
        NINE[:2],
        {plain(2, 1): "exact", plain(2, 5): "gap", plain(2, 0, epoch=1): None},
    ),
    "testOldProducerEpoch": ([plain(0, 0, epoch=1)], {plain(1, 0): "epoch_regressed"}),
    "testAppendTxnMarkerWithNoProducerState": (
        [marker(27, epoch=2)],
        {plain(28): "epoch_regressed", plain(28, 17, epoch=2): "first", plain(39, epoch=2): None},
    ),
    "testProducerSequenceWrapAround": (AT_WRAP, {plain(1235, 0): None}),
    "testProducerSequenceInvalidWrapAround": (AT_WRAP, {plain(1235, 1): "gap"}),
    "testProducerSequenceWithWrapAroundBatchRecord": (
        [plain(2000, MAX_SEQUENCE - 10, records=21)],
        {plain(2021, 10): None},
    ),
    "testNoValidationOnFirstEntryWhenLoadingLog": ([plain(735, 16)], {plain(736, 17): None}),
    "testControlRecordBumpsProducerEpoch": (FENCED, {plain(3, 0, epoch=1): None}),
    "testOutOfSequenceAfterControlRecordEpochBump": (
        FENCED,
        {data(3, 2, epoch=1): "bump_not_zero", data(3, 2, epoch=2): "bump_not_zero"},
    ),
    "testAcceptAppendWithSequenceGapsOnReplica": (NINE[:1], {plain(1, 3): "gap"}),
    "testUpdateProducerIdMapWithCompactedData": (
        [plain(3, records=4, kept=2)],
        {plain(7, 4): None},
    ),
    "testRebuildProducerStateWithEmptyCompactedBatch": ([plain(3, kept=0)], {plain(4, 1): None}),
    "testDuplicateAppends": (
        NINE,
        {plain(9, 6, records=3): "exact", plain(9, 7, records=2): "overlap", plain(9, 9): None},
    ),
    "testDuplicateAppendToFollower": ([plain(0, 0, records=2)], {plain(2, 0, records=2): "exact"}),
    "testMultipleProducersWithDuplicatesInSingleAppend": (
        [plain(offset, offset // 2, producer_id=1 + offset % 2) for offset in range(4)],
        {plain(4, 1): "exact"},
    ),
}


@shared_fixture
def steps_before_and_after(log, kinds):
    """The steps of the log, and then those of the log with each of the next batches."""
    histories = [History(log), *(History([*log, batch]) for batch in kinds)]
    return map_together(History.list_steps, histories)


@pytest.mark.parametrize(("log", "kinds"), NEXT_BATCHES.values(), ids=NEXT_BATCHES)
def test_what_a_leader_refuses_is_an_irregular_step(steps_before_and_after, kinds):
    earlier, *later = steps_before_and_after
    assert {kind for kind, _ in earlier} <= {"first"}
    for (batch, kind), steps in zip(kinds.items(), later, strict=True):
        step = [(kind, batch.base_offset)] if kind else []
        assert steps == earlier + step


def test_a_marker_is_compared_with_the_highest_epochs_before_it():
    """`testOldEpochForControlRecord`, `testCoordinatorFencing` and `testZombieCoordinatorFencedEmptyTransaction`."""
    markers = [marker(offset, epoch=5, coordinator_epoch=offset) for offset in (1, 2)]
    last = History([data(0, epoch=5), *markers, marker(3, epoch=3, coordinator_epoch=1)]).runs[-1]
    assert (last.marker_epoch, last.max_epoch_before) == (3, 5)
    assert (last.marker_coordinator_epoch, last.coordinator_epoch_before) == (1, 2)


def build_log(*transactions):
    """Builds the log of transactions, each given as producer id, data offsets, marker offset and outcome."""
    batches = []
    for producer_id, offsets, marker_offset, outcome in transactions:
        batches += (data(offset, producer_id=producer_id) for offset in offsets)
        if marker_offset is not None:
            batches.append(marker(marker_offset, outcome, producer_id=producer_id))
    return sorted(batches, key=lambda batch: batch.base_offset)


TRANSACTIONS = {
    # A log; high watermark -> last stable offset; the entries of its transaction index.
    "testFirstUnstableOffset": (
        build_log((1, [99], 109, COMMIT), (2, [105], 112, ABORT)),
        {100: 99, 106: 99, 109: 99, 110: 105, 112: 105, 113: 113},
        [(2, 105, 112, 113)],
    ),
    "testFirstUnstableOffsetNoTransactionalData": ([plain(0, records=3)], {3: 3}, []),
    "testFirstUnstableOffsetWithTransactionalData": (
        build_log((1, [0, 3], 4, COMMIT)),
        {3: 0, 4: 0, 5: 5},
        [],
    ),
    "testLastStableOffsetCompletedTxn": (
        build_log((1, [42], 114, ABORT), (2, [67], 212, ABORT), (3, [99], 134, ABORT)),
        {115: 67, 135: 67, 213: 213},
        [(1, 42, 114, 67), (3, 99, 134, 67), (2, 67, 212, 213)],
    ),
    "testSkipEmptyTransactions": (
        [
            data(16),
            marker(21),
            marker(23, ABORT),
            data(24),
            marker(28, ABORT),
            marker(29),
            data(30),
        ],
        {21: 16, 32: 30},
        [(1, 24, 28, 29)],
    ),
    "plain and emptied batches are not aborted": (
        [plain(1), marker(2, ABORT), data(3, kept=0), marker(4, ABORT), data(5), marker(6, None)],
        {7: 7},
        [],
    ),
    "testFetchUpToLastStableOffset": (
        build_log((1, [0, 10, 16], 26, COMMIT), (2, [8], 27, ABORT)),
        {0: 0, 26: 0, 27: 8, 28: 28},
        [(2, 8, 27, 28)],
    ),
    "testLastStableOffsetWithMixedProducerData": (
        build_log((137, [0], 9, ABORT), (983, [6], 10, COMMIT)),
        {9: 0, 10: 6, 11: 11},
        [(137, 0, 9, 6)],
    ),
    "testTransactionIndexUpdated testFullTransactionIndexRecovery": (
        build_log(
            (1, [0, 10, 19], 29, ABORT),
            (2, [8, 30, 67], 74, ABORT),
            (3, [14, 49], 58, COMMIT),
            (4, [36, 59, 85], 89, COMMIT),
        ),
        {30: 8, 75: 36, 90: 90},
        [(1, 0, 29, 8), (2, 8, 74, 36)],
    ),
    "testAbortedTransactionSpanningMultipleSegments": (
        build_log((137, [0, 3], 6, ABORT)),
        {3: 0, 6: 0, 7: 7},
        [(137, 0, 6, 7)],
    ),
    "testRecoverTransactionIndex": (
        build_log((5, [100], 107, COMMIT), (10, [75, 102], 106, ABORT)),
        {108: 108},
        [(10, 75, 106, 100)],
    ),
    "testTruncate": (
        build_log((12, [18], 35, ABORT), (13, [32], None, None)),
        {50: 32},
        [(12, 18, 35, 32)],
    ),
}


@pytest.mark.parametrize(
    ("log", "stable_offsets", "index"), TRANSACTIONS.values(), ids=TRANSACTIONS
)
def test_last_stable_offsets_and_aborted_transactions(log, stable_offsets, index):
    assert History(log).list_aborted() == index
    for high_watermark, stable_offset in stable_offsets.items():
        replicated = History(batch for batch in log if batch.base_offset < high_watermark)
        assert replicated.find_last_stable_offset(high_watermark) == stable_offset


@pytest.mark.parametrize(
    ("sequence", "increment", "expected"),
    [(5, 5, 10), (MAX_SEQUENCE, 1, 0), (MAX_SEQUENCE - 5, 10, 4)],
)
def test_sequences_count_up_across_the_wrap(sequence, increment, expected):
    """`DefaultRecordBatchTest.testIncrementSequence`."""
    assert increment_sequence(sequence, increment) == expected
