"""The driver reads no more rows for a long history than for a short one. Only tasks may."""

from dataclasses import replace

import pytest

from tests.detect.small import TOPIC
from tests.detect.two_clocks import write_history
from tests.support import harness, log_layout
from tests.support.shared_fixtures import shared_fixture
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.spark, pytest.mark.slow]


def count_rows_read(root, ahead_ms, transactions):
    write_history(root, lambda now: ahead_ms, count=transactions)
    aborts = [row for row in harness.read(root).runs if row["marker_type"] == 0]
    log = log_layout.LogDir(root)
    entries = [(1, row["first_offset"], row["marker_offset"], 0) for row in aborts]
    log.sidecar(TOPIC, 0, 0, "txnindex", log_layout.txn_index(entries))
    log.sidecar(TOPIC, 0, 2, "snapshot", log_layout.snapshot([(1, 0, 0, 0, 0, -1, -1, -1)]))
    audit, rows = harness.read(root), []

    def select(query, **arguments):
        selected = list(audit.select(query, **arguments))
        rows.extend(selected)
        return iter(selected)

    assert {row["severity"] for row in replace(audit, select=select).findings} == {"info"}
    return len(rows)


@shared_fixture
def row_counts(root, ahead_ms):
    return map_together(
        lambda count: count_rows_read(root / str(count), ahead_ms, count), (60, 180)
    )


@pytest.mark.parametrize("ahead_ms", [0, 3_000], ids=["healthy", "wrong clock"])
def test_the_rows_do_not_grow_with_the_history(row_counts):
    short, long = row_counts
    assert short == long > 0
