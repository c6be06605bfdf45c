"""More faults than become findings: exact counts, no false finding, and no run that passes."""

import re
import sys
from collections import Counter
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from unittest import mock

import pytest

from pipeline.model import row_limit
from pipeline.model.query import Query
from pipeline.model.verdict import Verdict
from pipeline.run.verdict import rejudge
from pipeline.settings.config import Config
from pipeline.settings.sections import Selection
from pipeline.storage.tables.queries import RunQueries
from pipeline.storage.tables.run_tables import RunTables
from tests.report.rendered import render_screen
from tests.spark.audits import run_audit
from tests.support import builders
from tests.support.builders import NOW_MS, Rec, batch, marker
from tests.support.log_layout import meta_properties, segment_name

pytestmark = [pytest.mark.spark, pytest.mark.slow]
LIMIT, COUNT = 12, 20


def write(offset, producer_id, sequence=0, *, epoch=0, records=1, transactional=False):
    return batch(
        offset, records, producer_id=producer_id, producer_epoch=epoch, base_sequence=sequence,
        transactional=transactional,
    )  # fmt: skip


def commit(offset):
    """The second commit of each producer replaces its first."""
    record = Rec(builders.offset_key("billing", "quiet", 0), builders.offset_value(offset))
    return write(offset, 200 + offset % COUNT, records=[record], transactional=True)


def write_logs(folder):
    times_ms = range(NOW_MS - 100_000, NOW_MS + 3_000_000, 100_000)
    logs = {
        "quiet": [batch(0, 100)],
        "repeats": [*(write(n, 1) for n in range(COUNT + 1)), write(COUNT + 1, 1, 5)],
        "zombies": [write(n, 2, n, epoch=int(n == 0)) for n in range(COUNT + 1)],
        "hangs": [
            *(write(n, 100 + n, transactional=True) for n in range(COUNT)),
            marker(COUNT, producer_id=3),
        ],
        "damage": [batch(n)[:-2] + b"x\0" if n % 2 else batch(n) for n in range(2 * COUNT + 1)],
        "__consumer_offsets": [*map(commit, range(2 * COUNT)), marker(2 * COUNT, producer_id=3)],
        "__transaction_state": [
            builders.txn_entry(
                n,
                f"id{n}",
                builders.txn_value(producer_id=900 + n, last_update_ms=ms),
                timestamp_ms=ms,
            )
            for n, ms in enumerate(times_ms)
        ],
    }
    for topic, batches in logs.items():
        (folder / f"{topic}-0").mkdir(parents=True)
        (folder / f"{topic}-0" / segment_name(0)).write_bytes(b"".join(batches))
    (folder / "meta.properties").write_bytes(meta_properties(1))
    (folder / ".kafka_cleanshutdown").touch()


@pytest.fixture(scope="module")
def runs(spark, tmp_path_factory):
    """Two nights over the same logs. Only the second has the low limit."""
    root = tmp_path_factory.mktemp("flood")
    write_logs(root / "logs" / "broker-1")
    settings = {"transaction_state_partitions": 1, "incremental": True}
    whole = run_audit(spark, root / "logs", root / "out", run_id="whole", **settings)
    with mock.patch.object(row_limit, "MAX_ROWS", LIMIT):
        return whole, run_audit(spark, root / "logs", root / "out", run_id="cut", **settings)


def list_open(result, code):
    return [
        finding
        for finding in result.findings
        if (finding.code, finding.status, finding.proven_by) == (code, "open", None)
    ]


def test_counts_are_exact(runs):
    whole, cut = runs
    totals = Counter()
    for counts in cut.summary["finding_limit"].values():
        for count in counts:
            totals[count["topic"], count["kinds"][0]] += count["total"]
    assert totals.items() >= {
        ("repeats", "exact"): COUNT, ("repeats", "gap"): 1, ("zombies", "epoch_regressed"): COUNT,
        ("hangs", "no_marker"): COUNT, ("damage", "crc"): COUNT, ("quiet", "pending"): COUNT,
    }.items()  # fmt: skip
    assert cut.summary["coverage"]["damaged_places"] == COUNT
    assert "finding_limit" not in whole.summary


def test_the_first_of_each_kind_are_kept(runs):
    _, cut = runs
    assert [finding.first_offset for finding in list_open(cut, "duplicate_batch")] == [
        1,
        2,
        3,
        4,
        5,
    ]
    assert len(list_open(cut, "sequence_gap")) == 1
    assert len(list_open(cut, "damaged_log")) == LIMIT + 1
    assert cut.verdict is Verdict.FAILED


def test_a_cut_neither_adds_nor_changes_nor_resolves_a_finding(runs):
    whole, cut = runs
    assert {finding.status for finding in cut.findings} == {"open", "not_seen"}
    before, after = (
        {finding.finding_id: (finding.severity, finding.explanation) for finding in run.findings}
        for run in (whole, cut)
    )
    assert after == before


def test_abort_advice_does_not_use_a_cut_list_of_commits(runs):
    whole, cut = runs
    hangs = {finding.finding_id: finding for finding in list_open(cut, "hanging_transaction")}
    assert any(
        "billing" in str(finding.advice)
        for finding in whole.findings
        if finding.finding_id in hangs
    )
    assert not any("billing" in str(finding.advice) for finding in hangs.values())


def test_every_report_says_so_and_no_selection_passes(runs):
    folder = Path(runs[1].output_dir)
    config = Config(output=str(folder.parents[1]), selection=Selection(transactional_id="id1"))
    result = rejudge.gate(config, [])
    assert result.verdict is Verdict.UNKNOWN
    doubt = result.summary["doubts"][0]
    assert doubt["kind"] == "finding_limit"
    pages = [(folder / name).read_text() for name in ("report.html", "summary.md")]
    for text in (render_screen(result.summary, result.findings), *pages):
        assert doubt["message"][1:].partition(".")[0] in " ".join(text.split())


def test_spark_can_cut_every_query_that_has_a_limit(spark, runs):
    packages = ("pipeline.detect", "pipeline.applications", "pipeline.gold.registry")
    modules = [module for name, module in sys.modules.items() if name.startswith(packages)]
    values = [value for module in modules for value in vars(module).values()]
    limited = {value for value in values if isinstance(value, Query) and value.limit}
    assert len({query.limit.subject for query in limited}) == len(limited) > 0
    tables = RunTables(str(Path(runs[0].output_dir).parents[1]), "whole")
    # With this limit, even an empty result is too long.
    with (
        closing(RunQueries(spark, tables)) as queries,
        mock.patch.object(row_limit, "MAX_ROWS", -1),
    ):
        for query in limited:
            numbers = dict.fromkeys(re.findall(r" :(\w+)", query.full_sql), 1)
            queries.select(replace(query, needs=()), **numbers | dict.fromkeys(query.inputs, ()))
