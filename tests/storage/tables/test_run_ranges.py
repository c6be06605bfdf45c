"""The example at the top of `pipeline/storage/tables/run_ranges.py`."""

import json

import pytest

from pipeline.storage.tables import history
from pipeline.storage.tables.history import History, Progress
from pipeline.storage.tables.run_ranges import Division, Window
from schemas import bronze

MONDAY = Progress(
    topic="orders",
    partition=0,
    topic_id=None,
    replica_id=7,
    previous_run_id=None,
    full_read_reason=None,
    start_offset=0,
    end_offset=100,
    leader_epoch=0,
    unbroken_offset=0,
    flushed_offset=0,
    coordinator=None,
    end_ms=999,
)
TUESDAY = MONDAY._replace(previous_run_id="monday", start_offset=100, end_offset=150, end_ms=1999)
WEDNESDAY = MONDAY._replace(
    unbroken_offset=80, end_offset=200, end_ms=2999, earlier_run_id="tuesday", earlier_offset=150
)


@pytest.fixture
def divide(monkeypatch):
    """Divides `bronze.batch` among runs that have stored nothing but their progress."""

    def divide(**runs):
        completed = [{"run_id": run_id, "summary": "{}"} for run_id in runs]
        monkeypatch.setattr(history.stored, "read_completed_runs", lambda _: completed)
        monkeypatch.setattr(
            history, "read_progress", lambda _, run_id: {("orders", 0): runs[run_id]}
        )
        monkeypatch.setattr(history, "count_rows", lambda _: {})
        monkeypatch.setattr(history, "is_intact", lambda *_: True)
        monkeypatch.setattr(history, "parse_summary", json.loads)
        by_log = bronze.BATCH.history
        return Division(History("output", "wednesday"), by_log, by_log.position)

    return divide


def get_window(division, run_id):
    return division.get_windows(run_id).by_log[(MONDAY.replica_id,)]


def test_the_older_stretch_keeps_its_offsets_after_retention(divide):
    division = divide(monday=MONDAY, tuesday=TUESDAY, wednesday=WEDNESDAY)
    assert get_window(division, "monday") == Window(end_offset=150, end_ms=2000)
    assert get_window(division, "tuesday") == Window(end_offset=150, end_ms=2000, is_last=True)
    assert get_window(division, "wednesday") == Window(start_offset=150, start_ms=2000)


def test_a_full_read_that_lacks_nothing_replaces_the_older_stretch(divide):
    division = divide(
        monday=MONDAY, tuesday=TUESDAY, wednesday=WEDNESDAY._replace(unbroken_offset=0)
    )
    assert not division.is_needed
    assert [run_id for run_id, readings in division.readings.items() if readings] == ["wednesday"]


def test_a_full_read_stands_in_for_an_expired_run(divide):
    division = divide(tuesday=TUESDAY, wednesday=WEDNESDAY)
    assert get_window(division, "tuesday").start_offset == 100
    assert get_window(division, "wednesday") == Window(
        start_offset=150, start_ms=2000, expired_offset=100, expired_ms=2000
    )
