"""The audit of a copy with `visit.json`, usually without `__transaction_state`."""

from dataclasses import replace

import pytest

from pipeline.bronze.coverage.doubts import MAY_HANG
from pipeline.bronze.ingest.redaction import redact_plan
from pipeline.detect import hanging_transaction
from pipeline.detect.hangs.open_transactions import FETCH_AGAIN
from pipeline.replay.pseudonyms import Pseudonyms
from pipeline.wire.sidecars.visit_file import VISIT_FILE, OpenTransaction, Owner, Visit
from tests.lab.blocked import select_hangs
from tests.support import builders, harness
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]

START_MS = 1_800_000_000_000
ORPHAN = OpenTransaction("orders", 0, 10, 7, 0, 1, START_MS, -1, 10, 11)
OWNER = Owner("payments", 0, "Ongoing", START_MS, 60_000, lists_partition=True)
UNLISTED = replace(ORPHAN, owner=replace(OWNER, lists_partition=False))


def _audit(root, *seen, end=11, has_batch=True, doubts=()):
    """The log begins at offset 10, with an open batch of producer 7."""
    batch = builders.batch(
        10, [builders.Rec(b"k", b"v")], producer_id=7, producer_epoch=0, base_sequence=0,
        transactional=True, timestamp_ms=START_MS,
    )  # fmt: skip
    (root / "orders-0").mkdir(exist_ok=True)
    (root / "orders-0" / f"{10:020}.log").write_bytes(batch if has_batch else b"")
    visit = Visit("id", (1,), 0, {"orders": {0: end}}, seen, doubts)
    (root / VISIT_FILE).write_bytes(visit.encode())
    return harness.read(root)


def _join_doubts(audit):
    return " ".join(map(str, hanging_transaction.DETECTOR.coverage.list_doubts(audit)))


@shared_fixture
def audit_of_hang(root, seen, has_batch):
    audit = _audit(root, seen, has_batch=has_batch)
    return audit.findings, _join_doubts(audit)


@pytest.mark.parametrize(
    ("seen", "label", "has_batch"),
    [
        (ORPHAN, "orphan_producer", True),
        (UNLISTED, "not_in_transaction", True),
        (replace(UNLISTED, first_offset=3), "not_in_transaction", True),
        (replace(UNLISTED, first_offset=3, producer_id=8), "snapshot_only", True),
        (replace(UNLISTED, first_offset=3, high_watermark=10), "snapshot_only", False),
        (replace(UNLISTED, first_offset=12), "not_in_transaction", True),
    ],
)
def test_a_hang_of_the_visit_is_proven(audit_of_hang, seen, label):
    findings, doubts = audit_of_hang
    (hang,) = select_hangs(findings).values()
    assert (hang["class"], hang["certainty"], doubts) == (label, "proven", "")
    assert hang["transactional_id"] == (seen.owner and "payments")
    assert hang["advice"].endswith(f"--start-offset {seen.first_offset}")


@shared_fixture
def audit_of_legal_transaction(root):
    audit = _audit(root, replace(ORPHAN, owner=OWNER))
    return audit.findings, _join_doubts(audit)


def test_a_legal_transaction_has_its_owner_and_deadline(audit_of_legal_transaction):
    findings, doubts = audit_of_legal_transaction
    (pin,) = (row for row in findings if row["first_offset"] == 10)
    assert (pin["severity"], pin["transactional_id"], doubts) == (
        "info",
        "payments",
        "",
    )
    assert "2027-01-15 08:01:00Z" in pin["explanation"]


@shared_fixture
def doubts_by_end(root):
    return _join_doubts(_audit(root)), _join_doubts(_audit(root, end=10))


def test_only_what_was_written_before_the_visit_has_ended(doubts_by_end):
    after, before = doubts_by_end
    assert after == ""
    assert MAY_HANG in before


@shared_fixture
def audit_with_doubts(root, has_batch):
    seen = replace(ORPHAN, doubt="a right is missing")
    audit = _audit(root, seen, has_batch=has_batch, doubts=("a topic is hidden",))
    return audit.findings, _join_doubts(audit)


@pytest.mark.parametrize("has_batch", [True, False])
def test_a_doubt_stays_a_doubt(audit_with_doubts):
    findings, doubts = audit_with_doubts
    assert select_hangs(findings) == {}
    assert f"{MAY_HANG}: orders-0@10" in doubts
    assert f"{FETCH_AGAIN}: a right is missing" in doubts
    assert "a topic is hidden" in doubts


def test_redaction_covers_the_visit(tmp_path):
    plan = _audit(tmp_path, replace(UNLISTED, doubt="payments-host"), doubts=("payments",)).plan
    assert "payments" not in repr(redact_plan(plan, Pseudonyms(b"k" * 16, None, [])))


@shared_fixture
def audit_of_unreadable_visit(root, text):
    _audit(root)
    (root / VISIT_FILE).write_text(text)
    audit = harness.read(root)
    return audit, _join_doubts(audit)


@pytest.mark.parametrize("text", ['{"cluster', "[]", '{"cluster_id": "id", "version": 2}'])
def test_an_unreadable_visit_proves_nothing(audit_of_unreadable_visit):
    audit, doubts = audit_of_unreadable_visit
    assert [file.name for file in audit.plan.unread] == [VISIT_FILE]
    assert MAY_HANG in doubts


@shared_fixture
def audit_with_hidden_owner(root, has_batch):
    value = builders.txn_value(
        builders.ONGOING,
        producer_id=7,
        partitions=[("orders", 0)],
        last_update_ms=START_MS,
        start_ms=START_MS,
    )
    (root / "__transaction_state-0").mkdir()
    (root / "__transaction_state-0" / f"{0:020}.log").write_bytes(
        builders.txn_entry(0, "payments", value, timestamp_ms=START_MS)
    )
    audit = _audit(root, ORPHAN, end=10 + has_batch, has_batch=has_batch)
    return audit.findings, _join_doubts(audit)


@pytest.mark.parametrize("has_batch", [True, False])
def test_an_owner_in_the_log_overrules_a_visit_that_saw_none(audit_with_hidden_owner, has_batch):
    findings, doubts = audit_with_hidden_owner
    assert select_hangs(findings) == {}
    assert (MAY_HANG in doubts) == (not has_batch)
