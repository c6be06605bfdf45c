"""The wait for a lock ends before YARN gives the driver up. `tests/e2e/test_yarn.py` reads the real setting."""

import time

import pytest

from pipeline.spark import yarn


@pytest.mark.parametrize(
    ("limit_s", "wait_s", "allowed_s"),
    [(None, 330, 330), (100, 330, 60), (100, 20, 20), (390, 330, 330), (10, 330, 0)],
)
def test_the_wait_leaves_time_to_start_spark(monkeypatch, limit_s, wait_s, allowed_s):
    monkeypatch.setattr(yarn, "is_submitted", lambda: True)
    monkeypatch.setattr(yarn, "_read_limit_s", lambda: limit_s)
    monkeypatch.setattr(time, "monotonic", lambda: yarn._BEGAN)
    assert yarn.limit_wait(wait_s) == allowed_s
