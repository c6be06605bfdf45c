"""Copies of real brokers that lost markers, in a first audit and after an upgrade from 1.5.0."""

import gzip
import json
from pathlib import Path
from shutil import unpack_archive

import pytest

from pipeline.gold.lifecycle import Memory
from pipeline.gold.proofs.proof import Proof
from pipeline.model.assumptions import Assumption
from pipeline.model.text import format_span
from pipeline.report.causes import find_effects
from tests.support import harness
from tests.support.doubts import list_unpassed_topics
from tests.support.following import PRODUCER_RULES, follow
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.spark, pytest.mark.slow]
FOLDER = Path(__file__).parents[1] / "faults/lost-markers"
NAMES = ("quiet", "compacted", "first", "aborted", "undated")
HEALTHY = {"carts", "digests", "exports", "gauges", "meters", "prices", "reports", "stocks"}


class Copy:
    def __init__(self, name, root):
        unpack_archive(FOLDER / f"{name}.tar.gz", root / name)
        audit = harness.read(root / name)
        self.findings = follow(audit, codes=PRODUCER_RULES)[0].findings
        self.unpassed = list_unpassed_topics(audit, self.findings)
        stored = json.loads(gzip.decompress((FOLDER / "proofs-1.5.0.json.gz").read_bytes()))
        if proofs := list(map(Proof.from_row, stored.get(name, ()))):
            memory = Memory(proofs, {proof.finding_id: "new" for proof in proofs})
            self.upgraded = follow(audit, memory=memory, codes=PRODUCER_RULES)[0].findings


def get_only(findings, topic, label):
    (finding,) = (row for row in findings if (row.topic, row.label) == (topic, label))
    return finding


@pytest.fixture(scope="module")
def copies(tmp_path_factory):
    root = tmp_path_factory.mktemp("copies")
    return dict(zip(NAMES, map_together(lambda name: Copy(name, root), NAMES)))


@pytest.mark.parametrize(
    ("name", "damaged", "healthy"),
    [
        ("quiet", {"fees", "refunds", "payouts", "invoices"}, HEALTHY),
        ("compacted", {"orders", "shipments", "credits", "offers", "debits"}, HEALTHY),
        ("first", {"claims"}, {"claim-log"}),
        ("aborted", {"unwritten"}, {"ok-refused-unverified", "ok-refused-old"}),
    ],
)
def test_only_healthy_topics_pass(copies, name, damaged, healthy):
    assert copies[name].unpassed & (damaged | healthy) == damaged


@pytest.mark.parametrize(
    ("name", "topic", "label", "expected"),
    [
        ("compacted", "orders", "shared_marker", (4, 7, "uncertain")),
        ("compacted", "shipments", "shared_marker", (4, 7, "uncertain")),
        ("compacted", "credits", "shared_marker", (4, 7, "uncertain")),
        ("compacted", "offers", "shared_marker", (4, 5, "uncertain")),
        ("aborted", "l-new-commit", "torn", (4, 6, "lost")),
        ("aborted", "l-new-abort", "torn", (4, 6, "aborted")),
    ],
)
def test_epochs_give_exactly_the_damaged_records(copies, name, topic, label, expected):
    finding = get_only(copies[name].findings, topic, label)
    (span,) = finding.ranges
    assert (span.first_offset, span.last_offset, span.effect) == expected
    assert span.is_exact
    assert finding.certainty == "proven"


def test_counting_proves_that_an_abort_has_no_marker(copies):
    assert get_only(copies["quiet"].findings, "invoices", "missing").certainty == "proven"


def test_an_operator_is_no_zombie(copies):
    assert "stale_coordinator" not in {row.label for row in copies["undated"].findings}


def test_the_advice_for_a_backfill_has_the_age_and_the_setting(copies):
    advice = str(get_only(copies["quiet"].findings, "history", "exact").advice)
    assert format_span(86_400_000) in advice
    assert format_span(3 * 86_400_000) in advice


@pytest.mark.parametrize(
    ("name", "topic", "label", "certainty", "assumes"),
    [
        ("aborted", "unwritten", "torn", "consistent_with", [Assumption.TRANSACTION_WROTE_HERE]),
        ("aborted", "unwritten", "missing", "proven", []),
        ("aborted", "l-new-commit", "torn", "proven", []),
        ("aborted", "dup-backfill", "exact", "proven", []),
        ("compacted", "debits", "torn", "consistent_with", [Assumption.PARTITION_WAS_ADDED]),
        ("compacted", "tags", "epoch_mismatch", "proven", [Assumption.OUTCOME_AS_ELSEWHERE]),
    ],
)
def test_new_and_stored_findings_have_the_same_assumptions(
    copies, name, topic, label, certainty, assumes
):
    for findings in (copies[name].findings, copies[name].upgraded):
        finding = get_only(findings, topic, label)
        assert (finding.certainty, list(finding.assumes), finding.end_reason) == (
            certainty,
            assumes,
            None,
        )


@pytest.mark.parametrize(
    ("name", "topic", "label"),
    [
        ("aborted", "ok-refused-unverified", "lost"),
        ("undated", "l-old-hand", "stale_coordinator"),
        ("undated", "l-new-hand", "stale_coordinator"),
    ],
)
def test_a_stored_false_proof_ends(copies, name, topic, label):
    assert get_only(copies[name].upgraded, topic, label).end_reason == "rule_corrected"


@pytest.mark.parametrize(("name", "topic"), [("compacted", "debits"), ("quiet", "payouts")])
def test_the_same_records_are_one_problem(copies, name, topic):
    findings = copies[name].findings
    torn, mixed = (get_only(findings, topic, label) for label in ("torn", "shared_marker"))
    assert find_effects(findings)[torn.finding_id] == mixed.finding_id
