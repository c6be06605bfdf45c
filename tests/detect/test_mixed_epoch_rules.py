"""Each condition of `mixed_epochs`. Epoch 4 wrote offsets 10 and 11, epoch 5 offset 12, and one marker follows."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from pipeline.detect import mixed_epochs
from pipeline.detect.common.epoch_records import _EPOCH_RECORDS, EpochRecords
from pipeline.detect.common.unbroken_spans import UNBROKEN_SPANS, UnbrokenSpan
from pipeline.detect.markers.classes import MISSING, TORN
from pipeline.detect.markers.remedies import REMEDIES
from pipeline.detect.mixed_epochs import _MIXED, SHARED_MARKER
from pipeline.detect.zombie_write import AFTER_FENCE, EPOCH_REGRESSED, STALE_COORDINATOR
from pipeline.model.affected_range import Writer
from pipeline.model.assumptions import Assumption
from pipeline.replay.markers.labels import TxnJudgement
from pipeline.replay.markers.reasons import Reason
from pipeline.silver.totals import PARTITION_TOTALS
from schemas.codes import ControlType
from schemas.gold import Effect
from tests.detect.given_facts import (
    for_cases,
    give_results,
    list_bounds,
    make_facts,
    make_finding,
    make_log,
    make_range,
)
from tests.detect.test_zombie_rules import HEALTHY
from tests.support.texts import has_facts

MIXED = HEALTHY._replace(max_epoch=5, marker_epoch=5)
OPEN = MIXED._replace(is_open=True, marker_offset=None, marker_type=None)
ABORTED = MIXED._replace(marker_type=ControlType.ABORT)
EPOCHS = [
    EpochRecords(1, 10, producer_epoch=4, first_offset=10, last_offset=11, record_count=2),
    EpochRecords(1, 10, producer_epoch=5, first_offset=12, last_offset=12, record_count=1),
]
CLEANED = {"history_start_offset": 11}


def find(txn=MIXED, unbroken_until=None, **log):
    results = {
        PARTITION_TOTALS: [SimpleNamespace(has_mixed_epochs=True, may_lack_own_marker=False)],
        _MIXED: [txn],
        _EPOCH_RECORDS: lambda txns: EPOCHS if txns else [],
        UNBROKEN_SPANS: [UnbrokenSpan(1, 10, unbroken_until)],
    }
    facts = make_facts(give_results(results), [make_log(1, "orders", **log)])
    return list(mixed_epochs.find(facts))


@for_cases(
    ("given", "bounds"),
    {
        "two epochs": ({}, [(10, 11)]),
        "the marker of a third epoch": (
            {"txn": MIXED._replace(reason_code=Reason.LATER_EPOCH)},
            [(10, 11), (12, 12)],
        ),
        "open": ({"txn": OPEN}, [(10, 11)]),
        "hanging": ({"txn": OPEN._replace(judgement=TxnJudgement.EPOCH_MISMATCH)}, None),
        "first in the history": ({"history_start_offset": 10}, [(10, 11)]),
        "the cleaner may have removed a marker": (CLEANED, None),
        "cleaned, but whole up to the marker": (CLEANED | {"unbroken_until": 13}, [(10, 11)]),
        "cleaned, and whole only before the marker": (CLEANED | {"unbroken_until": 12}, None),
        "the same while open": (CLEANED | {"unbroken_until": 12, "txn": OPEN}, [(10, 11)]),
        "one older record is left": ({"deleted_below": 11}, [(10, 11)]),
        "all older records are deleted": ({"deleted_below": 12}, None),
        "all rows are kept": ({"kept_offset": 10}, [(10, 11)]),
        "the first row has expired": ({"kept_offset": 11}, [(10, 12)]),
    },
)
def test_which_records_lack_their_own_marker(given, bounds):
    assert list(map(list_bounds, find(**given))) == ([bounds] if bounds else [])


@for_cases(
    ("txn", "remedies", "outcomes"),
    {
        "committed": (MIXED, [REMEDIES[True]], ["committed"]),
        "aborted": (ABORTED, [REMEDIES[False]], ["aborted"]),
        "open": (OPEN, [], []),
    },
)
def test_the_repair_follows_the_marker(txn, remedies, outcomes):
    (finding,) = find(txn)
    assert [row for row in REMEDIES.values() if row.after_end in str(finding.advice)] == remedies
    assert [word for word in ("committed", "aborted") if has_facts(finding.title, word)] == outcomes


@pytest.mark.parametrize(
    ("txn", "harmless", "harmful"),
    [
        (MIXED, mixed_epochs.IF_COMMITTED, mixed_epochs.IF_NOT_COMMITTED),
        (ABORTED, mixed_epochs.IF_NOT_COMMITTED, mixed_epochs.IF_COMMITTED),
    ],
    ids=["committed", "aborted"],
)
def test_records_need_a_repair_only_if_the_application_chose_otherwise(txn, harmless, harmful):
    (finding,) = find(txn)
    repair = REMEDIES[txn.marker_type == ControlType.COMMIT].after_end
    texts = [paragraph.text for paragraph in finding.advice.paragraphs]
    assert [repair in text for text in texts if text.startswith(harmless)] == [False]
    assert [repair in text for text in texts if text.startswith(harmful)] == [True]


OLDER = make_range(10, 11, Effect.UNCERTAIN, writer=Writer(7, 4))
SHARED = make_finding(SHARED_MARKER, ranges=[OLDER], first_timestamp_ms=5_000)


def prove(finding_class=AFTER_FENCE, **changes):
    return make_finding(finding_class, ranges=[OLDER._replace(**changes)])


def miss_marker(finding_class=MISSING, **changes):
    usual = {"producer_epoch": 4, "last_timestamp_ms": 5_000}
    return make_finding(finding_class, **usual | changes)


@for_cases(
    ("others", "is_dropped"),
    {
        "a zombie": ([prove()], True),
        "a regressed epoch": ([prove(EPOCH_REGRESSED)], True),
        "a torn transaction": ([prove(TORN)], True),
        "an assumed one": ([replace(prove(TORN), assumes=[Assumption.PARTITION_WAS_ADDED])], False),
        "another class": ([prove(STALE_COORDINATOR)], False),
        "a zombie in another topic": ([prove(topic="refunds")], False),
        "a zombie in another partition": ([prove(partition=1)], False),
        "a zombie at the next offset": ([prove(first_offset=11)], False),
        "a missing marker": ([miss_marker()], True),
        "another fault of a marker": ([miss_marker(STALE_COORDINATOR)], False),
        "a marker of the epoch before": ([miss_marker(producer_epoch=3)], False),
        "a marker of the next epoch": ([miss_marker(producer_epoch=5)], True),
        "a marker two epochs later": ([miss_marker(producer_epoch=6)], False),
        "a marker of another producer": ([miss_marker(producer_id=8)], False),
        "a marker of another topic": ([miss_marker(topic="refunds")], False),
        "a marker of another partition": ([miss_marker(partition=1)], False),
        "a marker earlier by the clock skew": ([miss_marker(last_timestamp_ms=4_000)], True),
        "a marker 1 ms before that": ([miss_marker(last_timestamp_ms=3_999)], False),
        "a marker without a time": ([miss_marker(last_timestamp_ms=None)], False),
        "the newer of two markers": ([miss_marker(), miss_marker(last_timestamp_ms=None)], True),
    },
)
def test_a_proof_about_the_same_records_replaces_the_finding(others, is_dropped):
    kept = [] if is_dropped else [SHARED]
    facts = make_facts(give_results({}))
    assert mixed_epochs.drop_explained(facts, [SHARED, *others]) == [*kept, *others]
    assert mixed_epochs.drop_explained(replace(facts, earlier_findings=others), [SHARED]) == kept


@for_cases(
    ("changes", "is_dropped"),
    {
        "no time": ({"first_timestamp_ms": None}, True),
        "no range": ({"ranges": []}, False),
        "no writer": ({"ranges": [OLDER._replace(writer=None)]}, False),
        "no epoch": ({"ranges": [OLDER._replace(writer=Writer(7, None))]}, False),
        "a second epoch": ({"ranges": [OLDER, OLDER._replace(writer=Writer(7, 5))]}, False),
    },
)
def test_missing_markers_must_explain_every_range(changes, is_dropped):
    facts = make_facts(give_results({}), earlier_findings=[miss_marker()])
    kept = mixed_epochs.drop_explained(facts, [replace(SHARED, **changes)])
    assert (not kept) == is_dropped
