"""A fetch tells the retention that a changelog inherits from the same value on the topic."""

import uuid

import pytest

from pipeline.applications.streams import streams_state
from pipeline.gold.findings import run_detector
from pipeline.model.assumptions import Assumption
from tests.broker.conftest import VERSION_PARAMS, run_lab
from tests.lab.fetching import run_fetch
from tests.lab.raw import RawProducer
from tests.support import harness

pytestmark = [pytest.mark.broker, pytest.mark.slow]

BY_STREAMS = {"cleanup_policy": "compact,delete", "message_timestamp_type": "CreateTime"}
STORES = {"manual": {}, "counts": BY_STREAMS, "windows": BY_STREAMS | {"retention_ms": "259200000"}}


@pytest.fixture(params=VERSION_PARAMS)
def lab(request, tmp_path):
    yield from run_lab(request.param, tmp_path / "lab", {"log.retention.hours": 72})


def test_an_inherited_retention_does_not_hide_a_trimmed_changelog(lab, tmp_path):
    producer = RawProducer(lab.routed, f"ledger-{uuid.uuid4()}-1")
    for store, settings in STORES.items():
        topic = lab.create_topic(f"ledger-{store}-changelog", 1, **settings)
        producer.add_and_produce(topic, 0)
        lab.commit(producer)
        lab.ask.delete_records(topic, 0)
        producer.add_and_produce(topic, 0)
        lab.commit(producer)
    run_fetch(tmp_path / "copy", "--bootstrap-server", lab.cluster.bootstrap)
    findings = run_detector(streams_state.DETECTOR, harness.read(tmp_path / "copy"))
    assert {
        (row.topic, row.label, Assumption.STORE_HAS_NO_WINDOWS in row.assumes) for row in findings
    } == {
        ("ledger-manual-changelog", "changelog_trimmed", True),
        ("ledger-counts-changelog", "changelog_trimmed", False),
    }
