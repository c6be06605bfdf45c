"""Each finding that names a place has a picture that marks it. CI draws only three planted faults."""

from functools import partial
from unittest import mock

import pytest

from kafka_transaction_audit.pictures import partition, style
from kafka_transaction_audit.pictures.drawer import draw_first
from kafka_transaction_audit.pictures.marks import mark_records
from pipeline.settings.config import Config
from pipeline.silver import views
from pipeline.transforms.logs import Logs
from pipeline.transforms.stored_logs import StoredRunLogs
from schemas import silver
from tests.support import harness
from tests.support.plant import PLANTS, plant
from tests.support.recordings import all_recordings, recording
from tests.support.score import read_expectation
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]
IN_CI = ("broker_version", "illegal_transition", "regressed")
WITHOUT_BATCHES = ("version_inferred",)
"""The detectors whose place may have no batch that could be drawn. Their picture then has only that offset."""


def audit_for_pictures(logs, *, deep=False):
    audit = harness.read(logs, Config(deep=deep))
    findings = audit.detect()
    audit.read_rows(silver.PARTITION_TXN)
    return audit, findings


def list_unmarked(spark, audit, findings, wanted):
    """Draws the first wanted finding of each class that names a place, and returns the classes without their mark."""
    tables = audit.tables.stored
    logs = Logs(StoredRunLogs(spark, tables))
    read_stored = partial(views.view, spark, tables=tables)
    first_of_class = {}
    for finding in wanted:
        if finding.first_offset is not None or mark_records(finding) is not None:
            first_of_class.setdefault(f"{finding.code}/{finding.label}", finding)
    unmarked = []
    for name, finding in first_of_class.items():
        with mock.patch.object(partition, "draw_place", wraps=partition.draw_place) as draw_place:
            figure = draw_first(logs, findings, [finding], read_stored)
        is_bare = draw_place.called and finding.code not in WITHOUT_BATCHES
        if figure is None or is_bare or not style.is_marked(figure, finding.finding_id):
            unmarked.append(name)
    return unmarked


@shared_fixture
def audited_plant(root, name):
    planted = plant(name, recording(PLANTS[name].recording) / "logs", root / "logs")
    deep = planted.must["code"] in ("content_duplicate", "duplicate_batch", "damaged_log")
    return planted.must, *audit_for_pictures(root / "logs", deep=deep)


@pytest.mark.parametrize(
    "name",
    [
        pytest.param(name, marks=() if name in IN_CI else pytest.mark.full)
        for name in sorted(PLANTS)
    ],
)
def test_a_planted_fault_is_marked(spark, audited_plant):
    must, audit, findings = audited_plant
    wanted = [finding for finding in findings if finding.code == must["code"]]
    assert wanted
    assert list_unmarked(spark, audit, findings, wanted) == []


@shared_fixture
def audited_recording(folder):
    return audit_for_pictures(folder / read_expectation(folder).get("input", "logs"))


@pytest.mark.full
@pytest.mark.parametrize("folder", all_recordings(), ids=lambda folder: folder.name)
def test_each_class_of_a_recording_is_marked(spark, audited_recording):
    audit, findings = audited_recording
    assert list_unmarked(spark, audit, findings, findings) == []
