"""Each kind of declaration has the same findings and counts with `redact` as without it."""

import random
from collections import Counter

import pytest

from pipeline.storage.tables.run_tables import RunTables
from schemas import gold
from schemas.delivery import DELIVERY
from tests.applications.by_id.pipelines.simulated_connectors import (
    BY_KEY,
    BY_VALUE,
    LSN,
    OFFSETS,
    Sink,
)
from tests.applications.by_id.pipelines.simulated_pipelines import KINDS, MAX_DELAY_MS, Pipeline
from tests.applications.simulated import Broker
from tests.spark.audits import run_audit

pytestmark = pytest.mark.slow

COMPARED_COLUMNS = (
    (gold.FINDING, ["code", "class", "severity", "certainty", "open_assumptions", "record_count"]),
    (gold.AFFECTED_RANGE, ["effect", "partition", "first_offset", "last_offset", "is_exact"]),
    (DELIVERY, ["obstacle", *(name for name in DELIVERY.names if name.endswith("_count"))]),
)
OF_OTHER = {"connector.name": "other"}


def declare_dead_letters(spark, root, broker):
    """Each sink has lost one record, for which only another connector has a letter."""
    sinks = [
        Sink(broker, "dropped", "a1 b? c2", "a1 c2", OFFSETS).reject("b?", **OF_OTHER),
        Sink(broker, "shared", "a1 b? c? d2", "a1 d2", OFFSETS)
        .reject("b?")
        .reject("b? c?", **OF_OTHER),
    ]
    broker.commit("connect-other", {("dropped", 0): 3})
    return [sink.declare(spark, root) for sink in sinks]


def declare_other_kinds(spark, root, broker):
    """Each application has lost or skipped records."""
    renamed = Sink(broker, "renamed", "a1 b? c2 d3", "a1 d3", OFFSETS).reject("b?", **OF_OTHER)
    renamed.name = "own-group"
    sinks = [
        renamed.read(""),
        Sink(broker, "unknown", "a1 b? c2", "a1 c2", OFFSETS).reject("b?", **OF_OTHER),
        Sink(broker, "app-changelog", "a1 b? c2 d3", "a1 d3", OFFSETS).reject("b?"),
        Sink(broker, "bare", "a1 b? c2", "a1", by=BY_VALUE).reject("b?", has_headers=False),
        Sink(broker, "filtered", "a1 b2 c3 d4", "a1 d4", OFFSETS, where="offset != 1"),
        Sink(broker, "unique", "a1 b2 b3 c4", "a1 b2", by=BY_KEY, deduplicates=True),
        Sink(broker, "versions", "a1 b2 b3", "a1 b2", upserts=True, by=BY_KEY, version=LSN),
        Sink(broker, "keys", "a1 b2 b3", "a1 b2", OFFSETS | {"key": "key"}, upserts=True),
        Sink(broker, "earliest", "a1 b2", "b2", OFFSETS, starts="earliest"),
    ]
    pipelines = [Pipeline(broker, kind, kind) for kind in KINDS]
    pipelines.append(Pipeline(broker, "counted", "transactional", by=None))
    for pipeline in pipelines:
        pipeline.run().run(lambda records: records[1:]).run()
    reader = Sink(broker, "read", "a1", "").feed("b2 c3 d4")
    broker.log_starts[reader.log] = 3
    return [*(own.declare(spark, root) for own in (*sinks, *pipelines)), {"group": reader.name}]


def read_results(tables):
    return [
        Counter(map(str, tables.read(table, names).to_pylist()))
        for table, names in COMPARED_COLUMNS
    ]


@pytest.mark.parametrize(
    "declare", [declare_dead_letters, pytest.param(declare_other_kinds, marks=pytest.mark.full)]
)
def test_redaction_changes_no_result(spark, tmp_path, declare):
    broker = Broker(random.Random(0))
    applications = declare(spark, tmp_path, broker)
    logs = broker.write(tmp_path / "logs", is_running=True)

    def audit(name, **settings):
        copied_ms = broker.now_ms + 10 * MAX_DELAY_MS
        output = tmp_path / name
        run_audit(
            spark,
            logs,
            output,
            run_id=name,
            copy_started_ms=copied_ms,
            applications=applications,
            **settings,
        )
        return RunTables(str(output), name)

    plain = audit("plain")
    findings = plain.read(gold.FINDING).to_pylist()
    accused = {row["group_id"] for row in findings if row["severity"] != "info"}
    assert accused >= {entry["group"] for entry in applications if "group" in entry}
    assert read_results(audit("redacted", redact=True)) == read_results(plain)
