"""Which findings a dump text leaves unproven."""

from types import SimpleNamespace

import pytest

from pipeline.bronze.inputs.inventory import LOG, TEXT, Replica
from pipeline.gold.findings import weigh_findings
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import MAJOR, PROVEN, PROVEN_IF_COMPLETE, Finding
from pipeline.replay.log_coverage import Coverage, Tolerances

END_MS = 100_000
AT_END = (Assumption.TEXT_REACHES_END,)


def make_finding(name, **fields):
    code, label = name.split("/")
    place = {"topic": "orders", "partition": 0, "producer_id": 7}
    return Finding(
        code=code,
        label=label,
        title="",
        explanation="",
        severity=MAJOR,
        certainty=PROVEN,
        **place | fields,
    )


def list_open(*findings, source=TEXT, is_name_guessed=False, leader_epoch=0):
    replica = Replica(
        1, 0, "", None, "", "orders", None, 0, "", source=source, is_name_guessed=is_name_guessed
    )
    application = SimpleNamespace(group="billing", outputs=("orders",))
    facts = SimpleNamespace(
        plan=SimpleNamespace(replicas=[replica], unread=()),
        coverage=Coverage({}, {}, {}, Tolerances()),
        config=SimpleNamespace(
            counted_applications=[application], applications=[], clock_skew_ms=1_000
        ),
        replayed_logs={
            (0, "orders", 0): SimpleNamespace(
                is_one_instant=True,
                topic="orders",
                partition=0,
                read_until_ms=END_MS,
                max_leader_epoch=leader_epoch,
            )
        },
    )
    first = weigh_findings(facts, findings)[0]
    assert first.certainty == (PROVEN_IF_COMPLETE if first.assumes else PROVEN)
    return first.assumes


@pytest.mark.parametrize(
    ("name", "assumes"),
    [
        ("duplicate_batch/exact", ()),
        ("zombie_write/after_fence", ()),
        ("marker_audit/missing", ()),
        ("hanging_transaction/epoch_mismatch", AT_END),
        ("fencing_storm/epoch_burn", AT_END),
        ("committed_offset/blocked", AT_END),
        ("coordinator_state/prepare_with_all_markers", AT_END),
        ("visibility/outcome_removed", (Assumption.TEXT_HAS_WHOLE_FILES,)),
    ],
)
def test_only_a_text_opens_them(name, assumes):
    assert list_open(make_finding(name)) == assumes
    assert list_open(make_finding(name), source=LOG) == ()


def test_without_checksums_a_duplicate_may_be_a_restart():
    duplicate = make_finding("duplicate_batch/exact")
    assert list_open(duplicate, leader_epoch=None) == (Assumption.TEXT_NEEDS_NO_HEADERS,)


def test_the_missing_marker_of_a_hang_may_follow_the_end():
    hang = make_finding("hanging_transaction/not_in_transaction")
    assert list_open(make_finding("marker_audit/missing"), hang) == AT_END
    assert list_open(make_finding("marker_audit/missing", producer_id=8), hang) == ()


def test_an_unnamed_partition_proves_only_what_its_own_batches_show():
    unexpected = make_finding("marker_audit/unexpected")
    assert list_open(unexpected, is_name_guessed=True) == (Assumption.TEXT_IS_OF_PARTITION,)
    assert list_open(make_finding("duplicate_batch/exact"), is_name_guessed=True) == ()


@pytest.mark.parametrize(
    ("until_ms", "assumes"), [(END_MS - 1_001, ()), (END_MS, AT_END), (None, AT_END)]
)
def test_a_wrong_count_needs_a_text_that_goes_on(until_ms, assumes):
    finding = make_finding(
        "declared_application/missing_output", group_id="billing", last_timestamp_ms=until_ms
    )
    assert list_open(finding) == assumes
