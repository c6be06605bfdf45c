"""The pictures and the health checklist, from tables that are small enough to verify each number."""

from __future__ import annotations

from pathlib import Path
from unittest import mock
from xml.etree import ElementTree

import numpy as np
import pyarrow as pa
import pytest

from pipeline.model.text import format_span
from pipeline.report import charts, health
from pipeline.report.charts import Alert
from pipeline.report.examples import pick_examples
from pipeline.report.figures import lag
from pipeline.report.figures.facts import ReportTables, thin_points
from pipeline.report.figures.pictures import draw_pictures
from pipeline.report.figures.svg import TimeScale, choose_value_ticks, clip_name
from pipeline.report.figures.transactions import choose_bucket_ms
from pipeline.report.markdown import render_markdown
from pipeline.report.words import format_instant, format_utc
from pipeline.settings.config import Config
from pipeline.settings.sections import Report
from pipeline.silver import transaction_times
from pipeline.storage.search import Search
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests import stored_output
from tests.stored_output import RUN_ID, START_MS, Tables, finding, summary

LATENCY = "Commit latency (Prepare* to Complete*)"


def _store(root: Path, rows: Tables | None = None) -> ReportTables:
    stored_output.write(root, rows or stored_output.tables(), summary())
    return ReportTables(str(root), RUN_ID)


def _draw(root, rows=None, **limits):
    pictures = draw_pictures(_store(root, rows), Report(**limits), START_MS + 5000)
    return {picture.title: picture for picture in pictures}


def _repeat_transaction(count: int, **changed: object) -> Tables:
    """Returns the small run with its transaction repeated once a second."""
    rows = stored_output.tables()
    plain = next(row for row in rows["coordinator"] if row["kind"] == "transaction")
    for number in range(1, count):
        times = {
            name: plain[name] + 1000 * number
            for name in ("ongoing_ms", "prepare_ms", "complete_ms", "start_ms")
        }
        rows["coordinator"].append(plain | times | {"first_step_offset": number * 3} | changed)
    return rows


def test_the_small_run(tmp_path: Path) -> None:
    by_title = _draw(tmp_path)
    assert "1 commit. Most timeouts: 0/s" in by_title["Transaction outcomes"].words
    latency = by_title[LATENCY].words
    assert "1 transaction: p50 1 s, p95 1 s, p99 1 s, longest 1 s; 0 above 5 s" in latency
    assert (
        "Most at once: 1 (alert at 10,000); 0 not ended"
        in by_title["Transactions open at once"].words
    )
    assert "1 id, 1 transaction " in by_title["Busiest transactional ids"].words
    assert "1 producer wrote to 2 partitions" in by_title["Who writes where"].words
    assert "highest 0 records" in by_title["Coordinator backlog"].words
    assert "alert: 1,000 records (far beyond these bars)" in str(
        by_title["Coordinator backlog"].svg
    )


def test_timeouts_and_latency_are_compared_with_their_alerts(tmp_path: Path) -> None:
    rows = _repeat_transaction(10, cause="timeout", outcome=0)
    by_title = _draw(tmp_path, rows, commit_latency_ms=999, timed_out_per_s=0.5)
    assert "9 timeout" in by_title["Transaction outcomes"].words
    assert "Most timeouts: 1/s (alert at 0.5/s)" in by_title["Transaction outcomes"].words
    assert "10 above" in by_title[LATENCY].words
    # A line across all transactions would be crossed by commits.
    assert 'class="alert"' not in str(by_title["Transaction outcomes"].svg)
    assert 'class="alert"' in str(by_title[LATENCY].svg)


def test_open_transactions_are_counted_in_two_passes_for_any_number_of_windows(
    tmp_path, monkeypatch
):
    rows = _repeat_transaction(600)
    rows["coordinator"][100] |= {"is_ended": False}
    rows["coordinator"][200]["complete_ms"] += 200_000
    rows["coordinator"][300] |= {"ongoing_ms": None, "start_ms": -1}
    arguments = transaction_times.count_open, _store(tmp_path, rows).output, RUN_ID
    (whole,) = transaction_times.sweep_windows(*arguments)
    monkeypatch.setattr(transaction_times, "_WINDOW_TRANSACTIONS", 50)
    with mock.patch.object(Search, "read", autospec=True, side_effect=Search.read) as read:
        windows = transaction_times.sweep_windows(*arguments)
    assert (len(windows), read.call_count) == (10, 2)
    assert np.array_equal(np.hstack(windows), whole)


def test_a_decision_without_complete_has_not_ended(tmp_path: Path) -> None:
    rows = _repeat_transaction(3)
    last = rows["coordinator"][-1]
    last |= {"state": 2, "is_ended": False, "complete_ms": None}
    coordinator = next(row for row in rows["replica"] if row["topic"] == TXN_TOPIC)
    coordinator["read_until_ms"] = last["prepare_ms"] + 90_000
    by_title = _draw(tmp_path, rows)
    assert "2 commit, 1 without Complete*." in by_title["Transaction outcomes"].words
    latency = by_title[LATENCY].words
    assert "longest 90 s; 1 above 5 s; 1 without Complete*" in latency
    assert "1 not ended" in by_title["Transactions open at once"].words


@pytest.mark.parametrize(
    ("took_ms", "ending"),
    [(11_847, "from two clocks; the longest took about 11.8 s. "), (900, "from two clocks. ")],
)
def test_a_latency_from_two_clocks_is_left_out_with_a_note(
    tmp_path: Path, took_ms: int, ending: str
) -> None:
    rows = _repeat_transaction(3)
    last = rows["coordinator"][-1]
    last["complete_ms"] = last["prepare_ms"] + took_ms
    assert "Left out" not in _draw(tmp_path / "same", rows)[LATENCY].words
    last |= {"prepare_leader_epoch": 1, "complete_leader_epoch": 2}
    words = _draw(tmp_path / "changed", rows)[LATENCY].words
    assert words.startswith("2 transactions: ")
    assert "Left out: 1 transaction whose coordinator changed between Prepare* and" in words
    assert ending in words
    rows["coordinator"] = [last]
    alone = _draw(tmp_path / "alone", rows)[LATENCY]
    assert alone.svg is None
    assert ending in alone.words


def test_a_transaction_that_stays_open_is_lag(tmp_path: Path) -> None:
    rows = stored_output.tables()
    plain = next(row for row in rows["partition_history"] if row["kind"] == "partition_txn")
    hanging = {"first_offset": 1, "is_open": True, "marker_offset": None, "marker_ms": None}
    later = {"first_offset": 50, "marker_offset": 60, "marker_ms": START_MS + 9000}
    rows["partition_history"] += [plain | hanging, plain | later]
    rows["replica"][0]["log_end_offset"] = 71
    picture = _draw(tmp_path, rows)["LSO lag by partition"]
    assert "Highest: 70 in orders-0. At the end of the copy 1 partition is behind" in picture.words


def test_lag_rises_until_the_marker_and_falls_with_it() -> None:
    rows = {"first_offset": [0, 2, 4], "marker_offset": [3, 6, 9], "marker_ms": [10, 20, 30]}
    times, behind = lag._compute_sawtooth(pa.table(rows))
    assert times.tolist() == [10, 10, 20, 20, 30, 30]
    # Before the marker at 6 the oldest open transaction began at 2, after it at 4; the last one leaves nothing open.
    assert behind.tolist() == [3, 2, 4, 3, 5, 0]


def test_the_sampled_lag_of_a_long_history_keeps_its_peak(tmp_path, monkeypatch):
    monkeypatch.setattr(lag, "_MAX_TRANSACTIONS", 5)
    monkeypatch.setattr(charts, "lines", lambda title, unit, series: series)
    rows = stored_output.tables()
    plain = rows["partition_history"][0]
    rows["partition_history"] = [
        plain | {"first_offset": end - (77 if end == 430 else 3), "marker_offset": end}
        for end in range(10, 1000, 10)
    ]
    points = lag.draw_lag(_store(tmp_path, rows), None).svg["orders-0"]
    assert len(points) <= 12
    assert max(value for _, value in points) == 77


def test_long_names_keep_their_end() -> None:
    assert clip_name("short", 5) == "short"
    assert clip_name("orders-by-customer-changelog-17", 15) == "orders-…elog-17"


def test_an_epoch_forecast(tmp_path: Path) -> None:
    rows = _repeat_transaction(3)
    for number, row in enumerate(
        row for row in rows["coordinator"] if row["kind"] == "transaction"
    ):
        row["producer_epoch"] = number * 10
    owner = next(row for row in rows["coordinator"] if row["kind"] == "owner")
    owner["producer_epoch"] = 20
    words = _draw(tmp_path, rows)["Producer epochs used up"].words
    # 10 epochs a second: (32,767 - 20) / 10 seconds are left.
    assert f"in {format_span(3274.7 * 1000)}" in words


@pytest.mark.parametrize("epoch", [2, 16_384, 32_767])
def test_a_bar_of_epochs_is_their_share(tmp_path: Path, epoch: int) -> None:
    rows = _repeat_transaction(1)
    owner = next(row for row in rows["coordinator"] if row["kind"] == "owner")
    owner["producer_epoch"] = epoch
    svg = ElementTree.fromstring(str(_draw(tmp_path, rows)["Producer epochs used up"].svg))
    bar, scale = next(svg.iter("rect")), next(svg.iter("line"))
    whole = float(scale.get("x2", 0)) - float(scale.get("x1", 0))
    assert float(bar.get("width", 0)) / whole == pytest.approx(epoch / 32_767, abs=0.01)


def test_nothing_to_draw_says_so(tmp_path: Path) -> None:
    rows = stored_output.tables()
    rows["coordinator"], rows["partition_history"], rows["replica"] = [], [], []
    for picture in _draw(tmp_path, rows).values():
        assert picture.svg is None
        assert picture.words.startswith("No ")


def test_health_distinguishes_good_from_unknown(tmp_path: Path) -> None:
    states = [answer.state for answer in health.check_health(_store(tmp_path), [], Config())]
    assert states == ["good", "good", "good", "good", "good", "unknown", "good", *["unknown"] * 3]


@pytest.mark.parametrize(
    ("changed", "number", "words"),
    [
        ({"transaction_version": 0}, 0, "1 with version 0"),
        ({"txn_timeout_ms": 10**7}, 1, "Longest timeout 2.78 h"),
        ({"cause": "fence"}, 2, "was fenced 3 times"),
    ],
)
def test_health_says_where_to_look(
    tmp_path: Path, changed: dict[str, object], number: int, words: str
) -> None:
    facts = _store(tmp_path, _repeat_transaction(4 if "cause" in changed else 2, **changed))
    answer = health.check_health(facts, [], Config())[number]
    assert answer.state == "look"
    assert words in answer.words


@pytest.mark.parametrize(("broker_id", "state"), [(1, "look"), (2, "good")])
def test_a_second_copy_of_one_broker_is_no_replica(tmp_path, broker_id, state):
    rows = stored_output.tables()
    data, _, coordinator = rows["replica"]
    data["broker_id"] = 2
    rows["replica"].append(coordinator | {"replica_id": 9, "copy": 1, "broker_id": broker_id})
    assert health.check_health(_store(tmp_path, rows), [], Config())[5].state == state


def test_aborted_offset_commits_do_not_count_as_aborted_records(tmp_path: Path) -> None:
    rows = stored_output.tables()
    for table in rows.values():
        for row in table:
            if "topic" in row:
                row["topic"] = OFFSETS_TOPIC
    exposure = health.check_health(_store(tmp_path, rows), [], Config())[4]
    assert (exposure.state, exposure.words) == (
        "unknown", "No transactional data of a user topic was read."
    )  # fmt: skip


@pytest.mark.parametrize(
    ("changed", "state"),
    [
        ({"class": "after_fence"}, "look"),
        ({"class": "after_fence", "status": "resolved"}, "good"),
        ({"class": "stale_coordinator"}, "good"),
        ({"code": "fencing_storm", "class": "storm"}, "look"),
    ],
)
def test_a_zombie_is_a_second_instance(
    tmp_path: Path, changed: dict[str, object], state: str
) -> None:
    zombie = finding(code="zombie_write") | changed
    assert health.check_health(_store(tmp_path), [zombie], Config())[2].state == state


def test_examples_prefer_what_is_current() -> None:
    findings = [finding(first_offset=n, status="resolved" if n < 3 else "new") for n in range(5)]
    chosen = pick_examples(findings, 2)
    assert [row["first_offset"] for row in chosen.shown] == [3, 4]
    assert chosen.left_out == {("hanging_transaction", "orphan_producer"): 3}


def test_markdown_stays_below_a_megabyte() -> None:
    findings = [finding(first_offset=n, title="t" * 100_000) for n in range(50)]
    text = render_markdown(summary(verdict="failed"), findings, 1000, "out")
    assert len(text.encode()) < 1_000_000
    assert "Cut here" in text


def test_drawings_are_xml_with_a_name() -> None:
    drawn = [
        charts.lines("a", "ms", {"x": [(0.0, 1.0), (5.0, 2.0)]}, Alert(1e9, "far"), is_level=True),
        charts.lines("a", "ms", {"x": [(0.0, 0.0)]}),
        charts.stacked("a", "n", 1000, [0.0, 1000.0], {"x": [1, 2], "y": [0, 3]}),
        charts.ranking("a", [("x" * 99, 3.0, "3")], Alert(2, "")),
        charts.dots("a", ["r"], ["c"], {(0, 0): 4.0}),
    ]
    for picture in drawn:
        root = ElementTree.fromstring(str(picture))
        assert root.get("role") == "img"
        assert root.get("aria-label") == "a"
    assert "far above this chart" in str(drawn[0])
    assert charts.lines("a", "ms", {}) is None


@pytest.mark.parametrize("span", [0, 1, 999, 10**5, 10**9, 10**12, 2**62])
def test_axes_have_ticks_and_never_too_many(span: int) -> None:
    ticks = TimeScale(START_MS, START_MS + span, 0, 100).choose_ticks()
    assert len(ticks) <= 18
    assert choose_value_ticks(span)[-1] >= span
    assert len(choose_value_ticks(span)) <= 7
    assert span / choose_bucket_ms(0, span) <= 60


@pytest.mark.parametrize("extreme", [-1, 0, 2**63 - 1, -(2**63)])
def test_times_that_no_calendar_has(extreme: int) -> None:
    assert format_utc(extreme)
    assert format_instant(extreme)
    TimeScale(float(min(extreme, 0)), float(max(extreme, 1)), 0, 1).choose_ticks()


def test_thinning_keeps_the_peaks() -> None:
    times = np.arange(5000)[::-1]
    values = np.where(times == 777, 1000, 1)
    kept = thin_points(times, values, 100)
    assert len(kept) <= 100
    assert (777.0, 1000.0) in kept
    assert kept == sorted(kept)
    assert thin_points(times[:3], values[:3]) == [(4997.0, 1.0), (4998.0, 1.0), (4999.0, 1.0)]


def test_lag_of_a_partition_without_a_single_marker(tmp_path: Path) -> None:
    rows = stored_output.tables()
    for row in rows["partition_history"]:
        row |= {"is_open": True, "marker_offset": None, "marker_ms": None}
    by_title = _draw(tmp_path, rows)
    words = by_title["LSO lag by partition"].words
    assert "At the end of the copy 2 partitions are behind" in words
    assert "<circle" in str(by_title["LSO lag by partition"].svg)
