"""Stores the gold tables of made-up nights."""

import json

from pipeline.storage.tables import stored
from schemas import gold
from tests.support import stored_output


def store_night(output, night, statuses, *, as_of_ms=1000, columns=(), metrics=("shop",), **facts):
    """Stores the run `n<night>`, audited at the time `night`. A key of `statuses` is a finding's id and its topic."""
    run_id = f"n{night}"
    summary = stored_output.summary(run_id=run_id, timing={"now_ms": night}, **facts)
    findings = [
        stored_output.finding(finding_id=name, topic=name, status=status, **dict(columns))
        for name, status in statuses.items()
    ]
    stored_output.write_table(output, gold.FINDING, findings, run_id)
    ranges = [(run_id, name, name, 0, night, 9, None, "lost", True, True) for name in statuses]
    stored.replace_rows(ranges, gold.AFFECTED_RANGE, str(output), run_id)
    rows = [(run_id, 0, "transactions_begun", name, None, 0, 1, 1.0, "ms") for name in metrics]
    stored.replace_rows(rows, gold.METRIC, str(output), run_id)
    run = (
        run_id,
        night,
        summary["cluster_id"],
        "passed",
        0,
        as_of_ms,
        True,
        json.dumps(summary),
        None,
        night,
    )
    stored.replace_rows([run], gold.RUN, str(output), run_id)
    return str(output)
