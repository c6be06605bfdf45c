"""Each condition and key of the SQL behind `zombie_write` and `mixed_epochs`. All cases share each query."""

from pipeline.detect import zombie_write
from pipeline.detect.common.epoch_records import read_epoch_records
from pipeline.detect.common.unbroken_spans import UNBROKEN_SPANS
from pipeline.detect.mixed_epochs import _MIXED
from pipeline.replay.markers.labels import MarkerAlignment
from pipeline.replay.markers.reasons import Reason
from schemas.codes import ControlType
from tests.detect.given_facts import for_cases, give_tables, make_facts, make_log
from tests.detect.test_zombie_rules import FENCED, HEALTHY, REGRESSED, STALE_COMMIT
from tests.support.shared_fixtures import shared_fixture


@shared_fixture
def zombie_labels(txn, events):
    select = give_tables(
        partition_txn=[txn._asdict()],
        sequence_event=[event._asdict() for event in events],
        replica=[{"replica_id": 1, "is_complete": False}, {"replica_id": 2, "is_complete": True}],
    )
    return [finding.label for finding in zombie_write.find(make_facts(select))]


@for_cases(
    ("txn", "events", "labels"),
    {
        "healthy": (HEALTHY, [], []),
        "fenced": (FENCED, [], ["after_fence"]),
        "a coordinator epoch that is one lower": (STALE_COMMIT, [], ["stale_coordinator"]),
        "a lower epoch in a log without its start": (HEALTHY, [REGRESSED], ["epoch_regressed"]),
    },
)
def test_a_zombie_is_selected_although_nothing_else_is_unusual(zombie_labels, labels):
    assert zombie_labels == labels


@shared_fixture
def mixed_reasons(changes):
    select = give_tables(partition_txn=[HEALTHY._asdict() | {"is_transactional": True} | changes])
    return [txn.reason_code for txn in select(_MIXED)]


TWO_EPOCHS = {"max_epoch": 5, "marker_epoch": 5}
ABORT = {"marker_type": ControlType.ABORT}
WRONG_EPOCH = {"alignment": MarkerAlignment.WRONG_EPOCH}


@for_cases(
    ("changes", "reasons"),
    {
        "one epoch": ({}, []),
        "two epochs": (TWO_EPOCHS, [None]),
        "two epochs from offset 0": (TWO_EPOCHS | {"first_offset": 0}, [None]),
        "two epochs without records": (TWO_EPOCHS | {"first_offset": None}, []),
        "two epochs of an idempotent producer": (TWO_EPOCHS | {"is_transactional": False}, []),
        "two aborted epochs": (TWO_EPOCHS | ABORT, [None]),
        "two epochs and an emptied marker": (TWO_EPOCHS | {"marker_type": None}, []),
        "two open epochs": (TWO_EPOCHS | {"marker_type": None, "is_open": True}, [None]),
        "two epochs and a wrong marker": (TWO_EPOCHS | WRONG_EPOCH, [None]),
        "two epochs and a commit of version 2": (TWO_EPOCHS | {"marker_epoch": 6}, [None]),
        "two epochs and a later abort": (TWO_EPOCHS | ABORT | {"marker_epoch": 7}, [None]),
        "a commit of version 2": ({"marker_epoch": 5}, []),
        "a commit two epochs later": ({"marker_epoch": 6}, [Reason.LATER_EPOCH]),
        "an abort two epochs later": ({"marker_epoch": 6} | ABORT, []),
        "its own commit with a wrong epoch": ({"marker_epoch": 6} | WRONG_EPOCH, []),
        "a marker known to be later": ({"reason_code": Reason.LATER_EPOCH}, [Reason.LATER_EPOCH]),
    },
)
def test_which_transactions_mix_epochs(mixed_reasons, reasons):
    assert mixed_reasons == reasons


def batch(offset, **changes):
    return {
        "replica_id": 1,
        "producer_id": 7,
        "producer_epoch": 4,
        "base_offset": offset,
        "last_offset": offset,
        "records_count": 1,
        "is_transactional": True,
        "is_control": False,
        **changes,
    }


@shared_fixture
def epochs(second_batch):
    """The transaction has offsets 10 to 12. Another producer and another log each have one that begins at 11."""
    later = HEALTHY._replace(first_offset=11)
    txns = [HEALTHY, later._replace(producer_id=8), later._replace(replica_id=2)]
    logs = [make_log(1, "orders"), make_log(2, "refunds")]
    facts = make_facts(give_tables(batch=[batch(10), second_batch]), logs)
    parts = read_epoch_records(facts, txns)[HEALTHY]
    return {part.producer_epoch: (part.first_offset, part.last_offset) for part in parts}


ONLY_FIRST = {4: (10, 10)}


@for_cases(
    ("second_batch", "expected"),
    {
        "the same epoch": (batch(12), {4: (10, 12)}),
        "the next epoch": (batch(12, producer_epoch=5), {4: (10, 10), 5: (12, 12)}),
        "before the transaction": (batch(9), ONLY_FIRST),
        "after the transaction": (batch(13), ONLY_FIRST),
        "another producer": (batch(12, producer_id=8), ONLY_FIRST),
        "another log": (batch(12, replica_id=2), ONLY_FIRST),
        "not transactional": (batch(12, is_transactional=False), ONLY_FIRST),
        "a marker": (batch(12, is_control=True), ONLY_FIRST),
        "emptied": (batch(12, records_count=0), ONLY_FIRST),
    },
)
def test_the_records_of_each_epoch(epochs, expected):
    assert epochs == expected


@shared_fixture
def is_unbroken(middle):
    select = give_tables(batch=[batch(9), batch(10), *middle, batch(12), batch(13)])
    return (1, 10, 12) in select(UNBROKEN_SPANS, spans=[(1, 10, 12), (2, 10, 12)])


@for_cases(
    ("middle", "expected"),
    {
        "data": ([batch(11)], True),
        "a hole": ([], False),
        "data of another log": ([batch(11, replica_id=2)], False),
        "emptied data": ([batch(11, records_count=0)], True),
        "a marker": ([batch(11, is_control=True)], True),
        "an emptied marker": ([batch(11, is_control=True, records_count=0)], False),
    },
)
def test_where_the_cleaner_cannot_have_removed_a_marker(is_unbroken, expected):
    assert is_unbroken == expected
