"""What a run says if only the count of markers shows that an ABORT is lost."""

import pytest

from pipeline.gate.unproven import list_unproven_doubts
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import PROVEN
from schemas.gold import Effect
from tests.detect.small import start
from tests.support import harness
from tests.support.builders import ABORT, COMMIT
from tests.support.following import follow
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]


def write_lost_abort(root):
    """The second of three quick transactions loses its ABORT. So the COMMIT at offset 4 ends its record at offset 2."""
    logs = start(1)
    for number, kind in enumerate((COMMIT, ABORT, COMMIT)):
        logs.transaction(100 * number, kind=kind, has_marker=number != 1)
    logs.write_to(root)


@shared_fixture
def run(root):
    write_lost_abort(root)
    audit = harness.read(root)
    findings = follow(audit, codes={"marker_audit"})[0].findings
    return findings, list_unproven_doubts(findings, audit.config.gate)


def test_the_doubt_leads_to_the_records_that_may_have_become_readable(run):
    findings, (doubt,) = run
    (torn,) = (row for row in findings if row.label == "torn")
    assert torn.certainty != PROVEN
    assert Assumption.MARKERS_ARE_OF_OTHERS in torn.assumes
    assert [
        (row.first_offset, row.last_offset, row.effect, row.is_exact) for row in torn.ranges
    ] == [(2, 3, Effect.ABORTED, False)]
    assert torn.finding_id[:12] in doubt.message
