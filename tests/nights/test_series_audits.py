"""A series of incremental audits has the findings of full audits of the same copies.

AUDIT_NIGHTS sets the number of seeds.
"""

import shutil
from pathlib import Path
from typing import NamedTuple

import pytest

from pipeline import audit
from pipeline.bronze.coverage.doubts import DoubtKind, read_doubts
from pipeline.bronze.coverage.nights.night import FullRead
from pipeline.gold.registry.extents import list_doubts
from pipeline.run.nights import night
from pipeline.settings.config import Config
from pipeline.storage.tables import stored
from pipeline.storage.tables.history import read_progress
from pipeline.storage.tables.run_tables import RunTables
from schemas import bronze, gold, nights
from tests.nights.series_fates import NIGHT_COUNT, FatedCluster
from tests.support import harness, log_layout
from tests.support.counts import choose_count
from tests.support.score import format_finding
from tests.support.shared_spark import get_spark, map_together

pytestmark = [pytest.mark.slow, pytest.mark.full, pytest.mark.spark]
SEEDS = range(choose_count(usual=2, large=6, variable="AUDIT_NIGHTS"))
COPIES = (0, 1, 2, 2, 3)
"""The copy that each run reads."""
REPEATED = 3


class Run(NamedTuple):
    """One incremental audit, with what later runs may remove from the output."""

    result: audit.AuditResult
    reasons: dict[str, str]
    batch_count: int

    def list_current(self) -> dict[str, dict]:
        rows = (row for row in self.result.examples if row["status"] in gold.CURRENT)
        return index_alarms(rows)

    def find(self, code: str, topic: str) -> dict:
        """Returns the only such finding, or no values."""
        own = [row for row in self.result.examples if (row["code"], row["topic"]) == (code, topic)]
        assert len(own) <= 1, list(map(format_finding, own))
        return own[0] if own else dict.fromkeys(("status", "record_outcome"))


class Series(NamedTuple):
    """The runs, and for each one the findings of a full audit of its copy.

    Attributes:
        known_ids: The ids of those findings, and of the findings in logs from which nothing was ever removed.
    """

    runs: list[Run]
    full: list[dict[str, dict]]
    known_ids: set[str]
    copies: list[Path]
    output: Path
    cluster: FatedCluster


def index_alarms(rows) -> dict[str, dict]:
    return {row["finding_id"]: row for row in rows if row["severity"] != "info"}


def audit_night(copy: Path, output: Path, run_id: str, **settings) -> Run:
    config = Config(
        inputs=(str(copy),), output=str(output), run_id=run_id, incremental=True, **settings
    )
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(night, "OVERLAP_RECORDS", 20)
        patch.setattr(night, "MIN_OVERLAP_MS", 10_000)
        result = audit.run(get_spark(), config)
    progress = read_progress(str(output), run_id).values()
    reasons = {row.topic: row.full_read_reason for row in progress if row.full_read_reason}
    batches = RunTables(str(output), run_id).read(bronze.BATCH, ["base_offset"])
    return Run(result, reasons, len(batches))


def run_series(seed: int, root: Path, **settings) -> Series:
    cluster, output = FatedCluster(seed), root / "output"
    copies = [cluster.write_night(number, root / str(number)) for number in range(NIGHT_COUNT)]
    inputs = [*copies, cluster.write_whole(root / "whole")]
    full = list(map(index_alarms, map_together(harness.find, inputs)))
    runs = [
        audit_night(copies[copy], output, f"night-{number}", **settings)
        for number, copy in enumerate(COPIES)
    ]
    known_ids = {key for findings in full for key in findings}
    return Series(runs, [full[copy] for copy in COPIES], known_ids, copies, output, cluster)


def list_false_alarms(series: Series) -> list[str]:
    return [
        f"run {number}: {format_finding(row)}"
        for number, run in enumerate(series.runs)
        for key, row in run.list_current().items()
        if key not in series.known_ids
    ]


@pytest.fixture(scope="module", params=SEEDS)
def series(request, tmp_path_factory):
    return run_series(request.param, tmp_path_factory.mktemp("series"))


def test_each_planted_fault_is_found(series):
    found = {
        (row["code"], row["topic"]) for run in series.runs for row in run.list_current().values()
    }
    assert found >= {
        *(("hanging_transaction", topic) for topic in ("hang", "lost-commit", "late", "lonely")),
        ("marker_audit", "torn"),
        ("duplicate_batch", "duplicate"),
        ("sequence_gap", "gap"),
        ("zombie_write", "zombie"),
    }
    assert series.runs[1].find("committed_offset", "torn")["status"] == "new"


def test_each_finding_of_a_full_audit_is_found_with_its_id_and_severity(series):
    assert [
        f"run {number}: {format_finding(row)}"
        for number, (run, full) in enumerate(zip(series.runs, series.full, strict=True))
        for key, row in full.items()
        if run.list_current().get(key, {}).get("severity") != row["severity"]
    ] == []


def test_there_is_no_false_alarm(series):
    assert list_false_alarms(series) == []


def test_only_the_partitions_that_do_not_fit_are_read_in_full(series):
    assert set(series.runs[0].reasons.values()) == {FullRead.NO_STATE}
    assert [run.reasons for run in series.runs[1:]] == [
        {},
        {
            "truncated": FullRead.CHANGED,
            "shorter": FullRead.SHORTER,
            "recreated": FullRead.RECREATED,
            "overtaken": FullRead.RETENTION_GAP,
        },
        {},
        {},
    ]


def test_a_hang_keeps_its_proven_outcome_until_its_abort_resolves_it(series):
    hangs = [run.find("hanging_transaction", "hang") for run in series.runs]
    assert [hang["status"] for hang in hangs] == ["new", "open", "open", "open", "resolved"]
    assert {hang["record_outcome"] for hang in hangs} == {"not_committed"}


def test_after_compaction_a_full_audit_proves_the_hang_only_with_linked_clocks(series):
    finding_id = series.runs[0].find("hanging_transaction", "hang")["finding_id"]
    if series.cluster.links_clocks_of_hang(night=2):
        assert series.full[2][finding_id]["record_outcome"] == "unknown"
    else:
        assert finding_id not in series.full[2]
        assert any(
            doubt.kind is DoubtKind.MAY_HANG and ("hang", 0) in doubt.partitions
            for doubt in list_doubts(harness.read(series.copies[2]))
        )


def test_a_duplicate_across_two_nights_stays_open_until_retention_removes_it(series):
    statuses = [run.find("duplicate_batch", "duplicate")["status"] for run in series.runs]
    assert statuses == [None, "new", "open", "open", "ended"]


def test_a_gap_left_by_retention_is_not_checked(series):
    gaps = [
        [
            doubt.partitions
            for doubt in read_doubts(run.result.summary)
            if doubt.kind is DoubtKind.RETENTION_GAP
        ]
        for run in series.runs
    ]
    assert gaps == [[], [], [{("overtaken", 0)}], [], []]


def test_a_repeated_copy_stores_no_batch_and_has_the_same_findings(series):
    before, again = series.runs[REPEATED - 1 : REPEATED + 1]
    assert before.batch_count > again.batch_count == 0
    assert again.list_current().keys() == before.list_current().keys()


def test_the_tables_pass_every_check(series):
    checks = (check for run in series.runs for check in run.result.summary["expectations"])
    assert {check["name"] for check in checks if check["outcome"] == "failed"} == {"gate.findings"}


def test_a_series_outlives_expired_runs_damage_lost_tables_and_other_settings(tmp_path):
    series = run_series(1, tmp_path, keep_runs=1)
    assert list_false_alarms(series) == []
    assert series.runs[-1].reasons == {}
    assert series.runs[-1].find("hanging_transaction", "late")["status"] == "open"

    def audit_again(run_id, **settings):
        return audit_night(series.copies[-1], series.output, run_id, keep_runs=1, **settings)

    segment = next(series.copies[-1].glob(f"*/late-0/{log_layout.segment_name(0)}"))
    data = bytearray(segment.read_bytes())
    data[30] ^= 1
    segment.write_bytes(data)
    assert audit_again("skipped").find("damaged_log", "late")["status"] is None
    read_all = audit_again("read-all", read_all=True)
    assert read_all.find("damaged_log", "late")["status"] == "new"
    assert set(read_all.reasons.values()) == {FullRead.REQUESTED}

    shutil.rmtree(stored.locate(nights.PRODUCER_STATE, str(series.output)))
    lost = audit_again("lost")
    assert set(lost.reasons.values()) == {FullRead.TABLES_LOST}
    assert lost.list_current().keys() == read_all.list_current().keys()
    changed = audit_again("changed", clock_skew_ms=1_500)
    assert set(changed.reasons.values()) == {FullRead.SETTINGS_CHANGED}
