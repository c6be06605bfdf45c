"""The audit of a copy with `visit.json` and without `__transaction_state`."""

from dataclasses import replace

import pytest

from pipeline.detect import hanging_transaction
from pipeline.ingest.redaction import redact_plan
from pipeline.replay.pseudonyms import Pseudonyms
from pipeline.wire.sidecars.visit_file import VISIT_FILE, OpenTransaction, Owner, Visit
from tests import builders, harness
from tests.lab.blocked import select_hangs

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
    return " ".join(map(str, hanging_transaction.DETECTOR.list_doubts(audit)))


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
def test_a_hang_of_the_visit_is_proven(tmp_path, seen, label, has_batch):
    audit = _audit(tmp_path, seen, has_batch=has_batch)
    (hang,) = select_hangs(audit.findings).values()
    assert (hang["class"], hang["certainty"], _join_doubts(audit)) == (label, "proven", "")
    assert hang["transactional_id"] == (seen.owner and "payments")
    assert hang["advice"].endswith(f"--start-offset {seen.first_offset}")


def test_a_legal_transaction_has_its_owner_and_deadline(tmp_path):
    audit = _audit(tmp_path, replace(ORPHAN, owner=OWNER))
    (pin,) = (row for row in audit.findings if row["first_offset"] == 10)
    assert (pin["severity"], pin["transactional_id"], _join_doubts(audit)) == (
        "info",
        "payments",
        "",
    )
    assert "2027-01-15 08:01:00Z" in pin["explanation"]


def test_only_what_was_written_before_the_visit_has_ended(tmp_path):
    assert _join_doubts(_audit(tmp_path)) == ""
    assert "may hang" in _join_doubts(_audit(tmp_path, end=10))


@pytest.mark.parametrize("has_batch", [True, False])
def test_a_doubt_stays_a_doubt(tmp_path, has_batch):
    seen = replace(ORPHAN, doubt="a right is missing")
    audit = _audit(tmp_path, seen, has_batch=has_batch, doubts=("a topic is hidden",))
    assert select_hangs(audit.findings) == {}
    assert "may hang: orders-0@10" in _join_doubts(audit)
    assert "fetch again when this is resolved: a right is missing" in _join_doubts(audit)
    assert "a topic is hidden" in _join_doubts(audit)


def test_redaction_covers_the_visit(tmp_path):
    plan = _audit(tmp_path, replace(UNLISTED, doubt="payments-host"), doubts=("payments",)).plan
    assert "payments" not in repr(redact_plan(plan, Pseudonyms(b"k" * 16, None, [])))


@pytest.mark.parametrize("text", ['{"cluster', "[]", '{"cluster_id": "id", "version": 2}'])
def test_an_unreadable_visit_proves_nothing(tmp_path, text):
    _audit(tmp_path)
    (tmp_path / VISIT_FILE).write_text(text)
    audit = harness.read(tmp_path)
    assert [file.name for file in audit.plan.unread] == [VISIT_FILE]
    assert "may hang" in _join_doubts(audit)
