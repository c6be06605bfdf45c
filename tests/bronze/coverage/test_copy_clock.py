"""A fetch on a machine whose clock is ahead is dated by the brokers' clocks."""

from types import SimpleNamespace

import pytest

from pipeline.bronze.coverage.copy_clock import date_copy
from pipeline.bronze.inputs.fetch_notes import FetchedLog
from schemas.codes import TXN_TOPIC


@pytest.mark.parametrize(
    ("started_ms", "growing_topic", "expected_ms"),
    [
        pytest.param(99_000, TXN_TOPIC, 99_000, id="the clocks agree"),
        pytest.param(900_000, TXN_TOPIC, 96_000, id="our clock is ahead"),
        pytest.param(900_000, "orders", 900_000, id="the coordinators are idle"),
    ],
)
def test_the_start_of_a_fetch(started_ms, growing_topic, expected_ms):
    manifest = SimpleNamespace(is_live=True, started_ms=started_ms, finished_ms=started_ms + 4_000)
    notes = SimpleNamespace(
        get_log=lambda topic, _: FetchedLog(start_offset=0, has_grown=topic == growing_topic)
    )
    log_dir = SimpleNamespace(manifest=manifest, fetch=notes)
    plan = SimpleNamespace(log_dirs=[log_dir], log_dir_by_path={"1": log_dir})
    replicas = [
        SimpleNamespace(log_dir="1", topic=topic, partition=0, read_until_ms=100_000)
        for topic in (TXN_TOPIC, "orders")
    ]
    assert date_copy(plan, replicas) == expected_ms
