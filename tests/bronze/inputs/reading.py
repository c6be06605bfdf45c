"""Short ways to write, plan and read an input."""

import json
from collections import defaultdict
from pathlib import Path

from pipeline.bronze.ingest.entry import SCHEMA
from pipeline.bronze.ingest.read_file import read_task
from pipeline.bronze.ingest.tasks import list_tasks
from pipeline.bronze.inputs.plan import build_plan
from tests.support.log_layout import segment_name

DUMPS = Path(__file__).parents[2] / "dumps"
LOG = segment_name(0)


def write_files(root, contents):
    for name, data in contents.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(data)
    return root


def plan_inputs(*paths):
    return build_plan(list(map(str, paths)))


def group_by_kind(batches):
    """Returns bronze rows by their kind, with the columns in `detail` unfolded."""
    rows = defaultdict(list)
    for batch in batches:
        assert batch.schema == SCHEMA
        for row in batch.to_pylist():
            details = json.loads(row.pop("detail") or "{}")
            rows[row["kind"]].append(row | details)
    return rows


def read_tasks(*tasks, **options):
    return group_by_kind(batch for task in tasks for batch in read_task(task, **options))


def read_input(path, **options):
    return read_tasks(*list_tasks(plan_inputs(path)), **options)


def list_reasons(rows):
    return [row["reason"] for row in rows["unreadable"]]


def identify_findings(findings):
    """Returns the columns of findings that do not depend on how the input was stored."""
    names = ("code", "class", "topic", "partition", "producer_id", "first_offset")
    return sorted((tuple(map(row.get, names)) for row in findings), key=str)
