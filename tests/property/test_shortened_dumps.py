"""A dump that was cut or filtered proves nothing false. AUDIT_DUMPS sets the number of seeds."""

from random import Random

import pytest

from pipeline.model.finding import INFO, PROVEN
from pipeline.settings.config import Config
from tests.bronze.inputs.forms import FILTERS, read_dumps, shorten, write_dumps
from tests.support import harness
from tests.support.counts import choose_count
from tests.support.recordings import recording
from tests.support.shared_fixtures import shared_fixture
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.slow, pytest.mark.spark]
SEEDS = choose_count(usual=2, large=10, variable="AUDIT_DUMPS")
FURTHER = ("04a", "05c", "07", "09a", "10a", "13a", "15c", "16a", "19", "37b")
STRAY_WRITES = ("zombie_write", "write_outside_transaction", "mixed_epochs")
MUCH_LATER = Config(copy_started_ms=2_000_000_000_000)


def identify(finding):
    """A text may lack the name of its partition, and the coordinator's records that classify a stray write."""
    code = STRAY_WRITES if finding.code in STRAY_WRITES else finding.code
    return code, finding.producer_id, finding.first_offset


@shared_fixture
def audited(root, name):
    audits = {"whole": (recording(name) / "logs", None)}
    for seed in range(SEEDS):
        for command in FILTERS:
            folder = root / f"{command} {seed}"
            folder.mkdir()
            dumps = shorten(read_dumps(name), command, Random(f"{name} {folder.name}"))
            audits[folder.name] = write_dumps(dumps, folder), MUCH_LATER if seed % 2 else None
    return dict(
        zip(audits, map_together(lambda audit: harness.read(*audit).detect(), audits.values()))
    )


@pytest.mark.parametrize(
    "name", ["54a", *(pytest.param(name, marks=pytest.mark.full) for name in FURTHER)]
)
def test_a_shortened_dump_proves_nothing_false_and_advises_no_abort(audited):
    true = set(map(identify, audited.pop("whole")))
    wrong = [
        f"{case}: {finding.code}/{finding.label}: {finding.title}"
        for case, findings in audited.items()
        for finding in findings
        if (
            finding.certainty == PROVEN
            and finding.severity != INFO
            and identify(finding) not in true
        )
        or "--start-offset" in str(finding.advice)
    ]
    assert not wrong, "\n".join(wrong)
