"""Proofs that only a clock supports, in a first audit and after an upgrade from 1.9.0."""

import gzip
import json
from dataclasses import replace
from pathlib import Path
from shutil import unpack_archive

import pytest

from pipeline.detect.markers.classes import MISSING, TORN, UNEXPECTED
from pipeline.gate.policy import is_failing
from pipeline.gold.lifecycle import Memory
from pipeline.gold.proofs.proof import RULE_VERSION, Proof
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import PROVEN
from schemas.gold import CURRENT
from tests.detect.small import TOPIC, start
from tests.support import harness
from tests.support.builders import ABORT
from tests.support.doubts import list_unpassed_topics
from tests.support.following import PRODUCER_RULES, follow
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]
FOLDER = Path(__file__).parents[1] / "faults/wrong-clocks"
RULES_OF_1_9 = 5


def audit_after(proofs, audit):
    memory = Memory(proofs, {proof.finding_id: "new" for proof in proofs})
    return follow(audit, memory=memory, codes=PRODUCER_RULES)[0].findings


@shared_fixture
def upgraded(root, name):
    unpack_archive(FOLDER / f"{name}.tar.gz", root)
    stored = json.loads(gzip.decompress((FOLDER / "proofs-1.9.0.json.gz").read_bytes()))
    proofs = list(map(Proof.from_row, stored[name]))
    audit = harness.read(root / "logs")
    return audit, audit_after(proofs, audit), {row.finding_id for row in proofs if row.is_serious}


@pytest.mark.parametrize(
    ("name", "end_reason", "assumes"),
    [("step", "rule_corrected", []), ("periodic", None, [Assumption.MARKERS_ARE_OF_OTHERS])],
    ids=["it ends", "it becomes unproven"],
)
def test_a_false_proof_leaves_only_a_doubt(upgraded, end_reason, assumes):
    audit, findings, false_ids = upgraded
    (finding,) = (row for row in findings if row.finding_id in false_ids)
    assert (finding.end_reason, list(finding.assumes)) == (end_reason, assumes)
    assert not any(is_failing(row, audit.config.gate) for row in findings)
    assert list_unpassed_topics(audit, findings)


def write_fault(fault):
    logs = start(1).commit_regularly(0, 60_000)
    if fault == "lost":
        logs.transaction(60_000, has_marker=False)
    if fault == "surplus":
        logs.write(57_000)
        logs.mark(57_500)
    if fault == "torn":
        logs.transaction(58_000, has_marker=False)
        logs.transaction(62_000, kind=ABORT, epoch=1)
    return logs.commit_regularly(65_000, 200_000) if fault != "torn" else logs


@shared_fixture
def in_running_copy(root, fault, finding_class, rule_version):
    """The finding about a real fault in a copy of running brokers, after a copy of stopped ones has proven it."""
    logs = write_fault(fault)
    logs.write_to(root / "stopped")
    logs.write_to(root / "running", is_clean=False)
    (first,) = follow(harness.read(root / "stopped"), codes=PRODUCER_RULES)
    (proof,) = (row for row in first.proofs if row.finding.is_of(finding_class))
    assert proof.is_proven
    audit = harness.read(root / "running")
    findings = audit_after([replace(proof, rule_version=rule_version)], audit)
    (finding,) = (row for row in findings if row.is_of(finding_class))
    return finding, list_unpassed_topics(audit, [finding])


@pytest.mark.parametrize(
    ("fault", "finding_class", "rule_version", "assumes"),
    [
        ("lost", MISSING, RULES_OF_1_9, [Assumption.MARKERS_ARE_OF_OTHERS]),
        ("lost", MISSING, RULE_VERSION, []),
        ("surplus", UNEXPECTED, RULES_OF_1_9, [Assumption.TIMES_MATCH_MARKERS]),
        ("surplus", UNEXPECTED, RULE_VERSION, []),
        ("torn", TORN, RULES_OF_1_9, []),
    ],
    ids=["old loss", "new loss", "old surplus", "new surplus", "old tear that an epoch shows"],
)
def test_only_an_old_proof_that_the_order_does_not_confirm_becomes_a_doubt(
    in_running_copy, assumes
):
    finding, unpassed = in_running_copy
    assert (list(finding.assumes), finding.certainty == PROVEN) == (assumes, not assumes)
    assert finding.status in CURRENT
    assert TOPIC in unpassed
