"""Log directories, collected copies, bare `.log` files and dumps of the same logs give the same result."""

import re
from dataclasses import replace
from typing import NamedTuple

import pytest

from pipeline.bronze.coverage.doubts import DoubtKind
from pipeline.gate.policy import is_failing
from pipeline.gate.unproven import list_unproven_doubts
from pipeline.gold.proofs.proof import InputKind
from pipeline.gold.proofs.reassessment import weaken_outcome
from pipeline.gold.registry.extents import list_doubts
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import CRITICAL, INFO, MAJOR, PROVEN, PROVEN_IF_COMPLETE, Finding
from pipeline.model.installation import ROOT
from pipeline.model.verdict import Verdict
from pipeline.replay.markers.outcome import Basis
from tests.bronze.inputs.forms import make_input, read_dumps, write_dumps
from tests.support import harness
from tests.support.following import PRODUCER_RULES, follow
from tests.support.recordings import recording
from tests.support.shared_fixtures import shared_fixture
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.slow, pytest.mark.spark]
FORMS = ("logs", "collected", "bare", "dump")
PASSED, FAILED, UNKNOWN = Verdict.PASSED, Verdict.FAILED, Verdict.UNKNOWN
VERDICTS = {
    "54a": FAILED, "19": FAILED, "15a": PASSED, "05a": PASSED, "23": FAILED,
    "01": PASSED, "05c": FAILED, "06": FAILED, "07": FAILED, "08a": FAILED, "09a": FAILED, "10a": PASSED,
    "11a": PASSED, "16a": PASSED, "20a": FAILED, "30": PASSED, "45a": PASSED,
}  # fmt: skip
IN_CI = ("54a", "15a")
WITHOUT_CLEAN_STOP = {"54a": FAILED, "06": UNKNOWN, "07": PASSED, "20a": PASSED}
"""These recordings end right after a fault, so that only the clean stop proves it."""


class Result(NamedTuple):
    findings: list[Finding]
    doubts: set[DoubtKind]
    verdict: Verdict

    @property
    def certainties(self):
        """Includes the window of an offset race, which is info."""
        return {
            (row.code, row.label, row.partition_name, row.first_offset, row.severity): row.certainty
            for row in self.findings
            if row.severity != INFO or row.code == "offset_race"
        }


def judge(path):
    audit = harness.read(path)
    findings = [replace(finding, status="new") for finding in audit.detect()]
    doubts = [*list_doubts(audit), *list_unproven_doubts(findings, audit.config.gate)]
    verdict = UNKNOWN if doubts else PASSED
    if any(is_failing(finding, audit.config.gate) for finding in findings):
        verdict = FAILED
    return Result(findings, {doubt.kind for doubt in doubts}, verdict)


def read_excepted_codes(evidence):
    manual = (ROOT / "docs/reference/inputs.md").read_text()
    (cell,) = re.findall(rf"(?m)^\| {evidence}[^|]*\|[^|]*\|([^|]*)", manual)
    return set(re.findall(r"`([\w/]+)`", cell))


@shared_fixture
def results(root, name):
    return map_together(judge, [make_input(name, form, root / form) for form in FORMS])


@pytest.mark.parametrize(
    "name",
    [pytest.param(name, marks=() if name in IN_CI else pytest.mark.full) for name in VERDICTS],
)
def test_all_forms_agree_except_as_the_manual_says(results, name):
    logs, collected, bare, dump = results
    assert logs.verdict is collected.verdict is VERDICTS[name]
    assert collected.certainties == logs.certainties

    assert bare.verdict is dump.verdict is WITHOUT_CLEAN_STOP.get(name, logs.verdict)
    assert bare.certainties.items() <= logs.certainties.items()
    lost = {key[0] for key in logs.certainties.keys() - bare.certainties.keys()}
    assert lost <= (read_excepted_codes("A clean stop") if name in WITHOUT_CLEAN_STOP else set())

    at_end = read_excepted_codes("The end of the log")
    assert dump.certainties == {
        key: PROVEN_IF_COMPLETE if at_end & {key[0], "/".join(key[:2])} else certainty
        for key, certainty in bare.certainties.items()
    }
    assert dump.doubts - {DoubtKind.UNPROVEN_FAULT} == bare.doubts
    for finding in dump.findings:
        assert "--start-offset" not in str(finding.advice)
        if finding.code == "replica_divergence":
            assert len(set(re.findall(r"broker-\d", finding.title))) == 2


@shared_fixture
def filtered(root, removed):
    dumps = [[line for line in lines if not re.match(removed, line)] for lines in read_dumps("05a")]
    return judge(write_dumps(dumps, root))


@pytest.mark.parametrize("removed", [r"(baseOffset|\| offset): 2 ", r"\| offset"])
def test_a_hole_in_a_healthy_dump_is_a_doubt_and_no_fault(filtered):
    assert filtered.verdict is UNKNOWN
    assert DoubtKind.NEEDS_DUMP in filtered.doubts
    assert not any(row.severity in (CRITICAL, MAJOR) for row in filtered.findings)


@shared_fixture
def stored():
    audit = harness.read(recording("19") / "dump")
    return audit, follow(audit, codes=PRODUCER_RULES)[0].proofs


def test_the_stored_hang_of_a_text_never_speaks_for_an_abort(stored):
    _, proofs = stored
    (hang,) = (proof for proof in proofs if proof.finding.code == "hanging_transaction")
    assert hang.finding.assumes == (Assumption.TEXT_REACHES_END,)
    assert "--start-offset" not in str(hang.finding.advice)
    assert hang.input_kind == InputKind.DUMP
    assert not hang.is_lasting
    assert weaken_outcome(hang).outcome is None
    earlier = replace(
        hang, input_kind=InputKind.TEXT, outcome=hang.outcome._replace(basis=Basis.LOST_COMMIT)
    )
    assert weaken_outcome(earlier).outcome.basis is Basis.SIGNS_OF_LOST_COMMIT
    zombies = [proof for proof in proofs if proof.finding.code == "zombie_write"]
    assert [(proof.finding.certainty, proof.is_lasting) for proof in zombies] == [
        (PROVEN, True)
    ] * 2
