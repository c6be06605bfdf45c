"""The collector beside a running broker, twice into the same folder."""

import pytest

from pipeline.settings.config import Config
from tests.broker.conftest import FAULTS, VERSIONS, run_lab
from tests.collect import collecting
from tests.lab.lab import AUDIT_SETTINGS
from tests.support import harness
from tests.support.doubts import list_doubts

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.full]


@pytest.fixture
def lab(tmp_path):
    yield from run_lab(VERSIONS[0], tmp_path / "lab", FAULTS)


def test_a_hang_is_found_by_the_collectors_own_time(lab, tmp_path):
    logs, copy = lab.cluster.folder / "broker-1/data", tmp_path / "copy"
    topic, config = lab.create_topic("orders"), Config(**AUDIT_SETTINGS)
    lab.settle()
    assert harness.find_faults(collecting.run(logs, copy), config) == []
    lab.write_orphan(topic)
    lab.settle()
    audit = harness.read(collecting.run(logs, copy), config)
    assert audit.config.copy_started_ms is not None
    assert ("orphan_producer", "proven") in {
        (row["class"], row["certainty"]) for row in audit.findings
    }
    assert list_doubts(audit) == []
    assert b"127.0.0.1" in collecting.read_everything(logs)
    assert b"127.0.0.1" not in collecting.read_everything(copy)
    lab.stop()
    collected, whole = harness.find(collecting.run(logs, copy), config), harness.find(logs, config)
    assert [row["finding_id"] for row in collected] == [row["finding_id"] for row in whole]
