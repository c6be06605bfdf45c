"""The example in `pipeline.applications.by_id.match.due.timeline`. Times are in minutes after 11:00."""

import pytest

from pipeline.applications.by_id.match.due.timeline import choose_moments
from pipeline.applications.by_id.read.positions.progress import _COMMITS
from pipeline.replay.log_coverage import ALWAYS, NEVER
from tests.support.query_steps import run_steps

TIMES = {
    "copied_ms": 60,
    "reached_ms": ALWAYS,
    "open_since_ms": ALWAYS,
    "cut_ms": NEVER,
    "delay_ms": 5,
    "skew_ms": 0,
    "is_exact": False,
}
COMMITS = """(
    SELECT 'g' AS group_id, 't' AS topic, 0 AS partition, true AS is_transactional, string(NULL) AS count_reason,
        append_ms AS marker_ms, append_ms AS record_offset, bigint(NULL) AS previous_append_ms, 'owned' AS ownership, *
    FROM VALUES (40, NULL, 40, 'committed'), (50, 40, 70, 'committed'), (52, 70, 80, 'aborted'),
        (58, 70, 90, 'committed') AS commits(append_ms, first_offset, committed_offset, outcome))"""
WANTED = "(SELECT 'g' AS group_id, 't' AS topic, 0 AS partition, 0 AS start, {times})"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "view", "column", "expected"),
    [
        ({}, "effective", "position", [90, 90, 90]),
        ({}, "aged", "is_due", [False, True, True]),
        ({}, None, "due_offset", [70]),
        ({"is_exact": True}, None, "due_offset", [90]),
        ({"open_since_ms": 50}, None, "due_offset", [40]),
        ({"reached_ms": 50}, None, "proven_offset", [40]),
        ({"cut_ms": 30}, None, "uncut_offset", [40]),
        ({"cut_ms": 36}, None, "uncut_offset", [70]),
    ],
)
def test_the_commits_show_what_is_due(spark, changes, view, column, expected):
    moments = choose_moments(**TIMES | changes)
    values = moments._asdict() | {"whole_since_ms": NEVER}
    wanted = WANTED.format(times=", ".join(f"{ms}L AS {name}" for name, ms in values.items()))
    rows = run_steps(spark, _COMMITS, view, {}, transaction_input=COMMITS, wanted=wanted)
    assert sorted((row if view else row.progress)[column] for row in rows) == expected


@pytest.mark.parametrize(("reached_ms", "due_ms", "proven_ms"), [(ALWAYS, 55, 55), (50, 54, 44)])
def test_the_clock_skew_counts_unless_the_output_is_final(reached_ms, due_ms, proven_ms):
    moments = choose_moments(**TIMES | {"skew_ms": 1, "reached_ms": reached_ms})
    assert (moments.due_ms, moments.proven_ms) == (due_ms, proven_ms)
