"""The pictures and the health checklist, from tables that are small enough to verify each number."""

import re
from contextlib import closing
from itertools import product
from pathlib import Path
from unittest import mock
from xml.etree import ElementTree

import pytest

from pipeline.gold import partition_figures
from pipeline.gold.figure_queries import compute_figures
from pipeline.gold.figures import (
    Epoch,
    Figures,
    Point,
    Transactions,
    Writes,
    read_figures,
    thin_points,
)
from pipeline.gold.partition_figures import LagSpan, trace_lag
from pipeline.gold.transaction_figures import choose_bucket_ms, measure_transactions
from pipeline.model.text import format_span
from pipeline.report import charts, health
from pipeline.report.charts import FAR_ABOVE, FAR_BEYOND, Alert
from pipeline.report.examples import pick_examples
from pipeline.report.figures.facts import ReportTables
from pipeline.report.figures.pictures import draw_pictures
from pipeline.report.figures.svg import TimeScale, choose_value_ticks, clip_apart, clip_name
from pipeline.report.figures.transactions import AT_LEAST
from pipeline.report.markdown import render_markdown
from pipeline.report.words import format_instant, format_utc
from pipeline.settings.config import Config
from pipeline.settings.sections import Report
from pipeline.storage.tables.queries import RunQueries
from pipeline.storage.tables.run_tables import RunTables
from schemas.codes import OFFSETS_TOPIC
from tests.report.rendered import list_numbers
from tests.support import stored_output
from tests.support.stored_output import FIGURES, RUN_ID, START_MS, Tables, make_finding, summary

pytestmark = pytest.mark.slow

CHARTS = ("lag", "outcomes", "latency", "open", "backlog", "epochs", "ids", "producers")


def _store(root: Path, rows: Tables | None = None, figures: Figures = FIGURES) -> ReportTables:
    stored_output.write(root, rows or stored_output.tables(), summary())
    tables = ReportTables(RunTables(str(root), RUN_ID))
    tables.figures = figures
    return tables


def _draw(tables: ReportTables, clock_skew_ms=1000, **limits):
    pictures = draw_pictures(tables, Report(**limits), START_MS + 5000, clock_skew_ms)
    return dict(zip(CHARTS, pictures, strict=True))


def _compute(spark, root: Path, rows: Tables) -> ReportTables:
    tables = _store(root, rows)
    with closing(RunQueries(spark, RunTables(str(root), RUN_ID))) as queries:
        tables.figures = compute_figures(queries.select, RunTables(str(root), RUN_ID))
    return tables


def _shift(plain, number: int, **changed):
    """Returns the small run's transaction, so many seconds later."""
    names = ("ongoing_ms", "prepare_ms", "complete_ms", "start_ms")
    times = {name: plain[name] + 1000 * number for name in names}
    return plain | times | {"first_step_offset": number * 3} | changed


@pytest.fixture(scope="module")
def troubled(spark, tmp_path_factory) -> ReportTables:
    """A run with one of each trouble. Its transactions begin a second apart and take two."""
    rows = stored_output.tables()
    plain, owner = rows["coordinator"][3:]
    changes = [
        *[{"cause": "timeout", "outcome": 0, "txn_timeout_ms": 10**7}] * 4,
        *[{"cause": "fence", "outcome": 0, "transactional_id": "twice"}] * 3,
        {"transaction_version": 0, "producer_epoch": 80},
        {"is_ended": False, "complete_ms": None, "transactional_id": "stuck"},
        {"complete_ms": START_MS + 11_000 + 11_847, "complete_leader_epoch": 2, "transactional_id": "moved"},
        {"complete_ms": START_MS + 12_000 + 1231, "transactional_id": "slow"},
        {"complete_ms": START_MS + 13_000 + 1239, "transactional_id": "slow"},
    ]  # fmt: skip
    rows["coordinator"] += [_shift(plain, at, **row) for at, row in enumerate(changes, 1)]
    owner["producer_epoch"] = 80
    rows["replica"][2]["read_until_ms"] = START_MS + 10_000 + 90_000
    written = rows["partition_history"][0]
    hanging = {"first_offset": 1, "is_open": True, "marker_offset": None, "marker_ms": None}
    aborted = {"marker_type": 0, "record_count": 5}
    rows["partition_history"] += [
        written | hanging,
        written | aborted | {"first_offset": 50, "marker_offset": 60, "transactional_id": None},
        written | aborted | {"topic": OFFSETS_TOPIC, "replica_id": 8},
        written | hanging | {"topic": "unmarked", "replica_id": 9},
        *(
            written | {"partition": 1, "replica_id": 2}
            | {"first_offset": end - (67 if end == 430 else 3), "marker_offset": end}
            for end in range(10, 1000, 10)
        ),
    ]  # fmt: skip
    rows["replica"][0]["log_end_offset"] = 71
    rows["replica"].append(
        rows["replica"][0] | {"topic": "unmarked", "replica_id": 9, "log_end_offset": 3}
    )
    rows["entry"].append(rows["entry"][0] | {"producer_id": -1, "records_count": 4})
    with mock.patch.object(partition_figures, "_MAX_TRANSACTIONS", 5):
        return _compute(spark, tmp_path_factory.mktemp("troubled"), rows)


@pytest.mark.spark
def test_the_figures_of_the_small_run_are_stored_as_computed(spark, tmp_path: Path) -> None:
    computed = _compute(spark, tmp_path, stored_output.tables()).figures
    assert computed == FIGURES == read_figures(RunTables(str(tmp_path), RUN_ID))


def test_the_small_run(tmp_path: Path) -> None:
    charts = _draw(_store(tmp_path))
    expected = {
        "outcomes": "1 0 1",
        "latency": "1 1 1 1 1 0 5",
        "open": "1 10,000 0",
        "ids": "1 1",
        "producers": "1 2",
        "backlog": "0 1,000",
    }
    assert {name: list_numbers(charts[name].words) for name in expected} == expected
    assert re.search(f" 1,000 [^<]*{re.escape(FAR_BEYOND)}", str(charts["backlog"].svg))


@pytest.mark.spark
@pytest.mark.parametrize(
    ("chart", "pattern"),
    [
        ("outcomes", "5 4 3 1 1 1"),  # Commits, timeouts, fences, not completed; the rate and its limit.
        # Transactions, p50, p95, p99 and the longest; one is above 5 s, one not completed, one has two clocks.
        ("latency", r"12 1 \S+ \S+ 90 1 5 1 1 11\.8"),
        ("open", "4 10,000 1"),
        ("lag", r"0 70 2 \d+"),
        # 10 epochs a second: (32,767 - 80) / 10 seconds are left.
        ("epochs", f"32,767 {list_numbers(format_span(3268.7 * 1000))}"),
        ("ids", "13 5"),
        ("producers", "2 4 2"),
    ],
)  # fmt: skip
def test_the_numbers_of_captions(troubled: ReportTables, chart: str, pattern: str) -> None:
    assert re.fullmatch(pattern, list_numbers(_draw(troubled)[chart].words))


@pytest.mark.spark
@pytest.mark.parametrize(
    ("limit_ms", "slow"), [(999, "12"), (1000, "3"), (1235, f"{AT_LEAST} 2"), (1240, "1")]
)
def test_the_limit_of_latency_may_change_after_the_audit(troubled, limit_ms, slow) -> None:
    words = _draw(troubled, commit_latency_ms=limit_ms)["latency"].words
    assert list_numbers(words).split()[5] == slow.split()[-1]
    assert (AT_LEAST in words) == (AT_LEAST in slow)


@pytest.mark.spark
def test_alerts_and_clocks(troubled: ReportTables) -> None:
    charts = _draw(troubled, clock_skew_ms=20_000, timed_out_per_s=0.5)
    assert list_numbers(charts["latency"].words).endswith(" 5 1 1"), "11.8 s are within the skew"
    # A line across all transactions would be crossed by commits.
    assert 'class="alert"' not in str(charts["outcomes"].svg)
    assert 'class="alert"' in str(charts["latency"].svg)
    assert "<circle" in str(charts["lag"].svg)  # The partition without a marker.


@pytest.mark.spark
def test_the_sampled_lag_of_a_long_history_keeps_its_peak(troubled: ReportTables) -> None:
    (points,) = (line.points for line in troubled.figures.lag.lines if line.name == "orders-1")
    assert len(points) <= 12
    assert max(point.value for point in points) == 67


@pytest.mark.spark
def test_times_that_are_garbage_do_not_overflow(spark, tmp_path: Path) -> None:
    rows = stored_output.tables()
    names = ("start_ms", "ongoing_ms", "prepare_ms", "complete_ms")
    for times in product((-(2**63), 2**63 - 1), repeat=4):
        rows["coordinator"].append(rows["coordinator"][3] | dict(zip(names, times)))
    tables = _store(tmp_path, rows)
    with closing(RunQueries(spark, RunTables(str(tmp_path), RUN_ID))) as queries:
        tables.figures = FIGURES._replace(transactions=measure_transactions(queries.select))
    assert list_numbers(_draw(tables)["outcomes"].words).startswith("9 ")


def test_lag_rises_until_the_marker_and_falls_with_it() -> None:
    times, behind = zip(
        *trace_lag([LagSpan(0, 0, 3, 10), LagSpan(0, 4, 9, 30), LagSpan(0, 2, 6, 20)])
    )
    assert times == (10, 10, 20, 20, 30, 30)
    # Before the marker at 6 the oldest open transaction began at 2, after it at 4; the last one leaves nothing open.
    assert behind == (3, 2, 4, 3, 5, 0)


def test_long_names_keep_their_end() -> None:
    assert clip_name("short", 5) == "short"
    assert clip_name("orders-by-customer-changelog-17", 15) == "orders-…elog-17"


@pytest.mark.parametrize("epoch", [2, 16_384, 32_767])
def test_a_bar_of_epochs_is_their_share(tmp_path: Path, epoch: int) -> None:
    tables = _store(tmp_path, figures=FIGURES._replace(epochs=[Epoch("payments-1", epoch, None)]))
    svg = ElementTree.fromstring(str(_draw(tables)["epochs"].svg))
    bar, scale = next(svg.iter("rect")), next(svg.iter("line"))
    whole = float(scale.get("x2", 0)) - float(scale.get("x1", 0))
    assert float(bar.get("width", 0)) / whole == pytest.approx(epoch / 32_767, abs=0.01)


@pytest.mark.spark
def test_nothing_to_draw_says_so(spark, tmp_path: Path) -> None:
    rows = stored_output.tables()
    rows["coordinator"], rows["partition_history"] = [], []
    rows["replica"] = [row for row in rows["replica"] if row["topic"] == "orders"]
    for picture in _draw(_compute(spark, tmp_path, rows)).values():
        assert picture.svg is None
        assert picture.words
        assert not list_numbers(picture.words)


def test_health_distinguishes_good_from_unknown(tmp_path: Path) -> None:
    states = [answer.state for answer in health.check_health(_store(tmp_path), [], Config())]
    assert states == ["good", "good", "good", "good", "good", "unknown", "good", *["unknown"] * 3]


@pytest.mark.spark
@pytest.mark.parametrize(
    ("number", "numbers"), [(0, "1 0 12 2"), (1, "4 2.78"), (2, "3"), (4, "5 1"), (6, "2 4")]
)
def test_health_says_where_to_look(troubled: ReportTables, number: int, numbers: str) -> None:
    answer = health.check_health(troubled, [], Config())[number]
    assert answer.state == "look"
    assert list_numbers(answer.words).startswith(numbers)


@pytest.mark.parametrize(("broker_id", "state"), [(1, "look"), (2, "good")])
def test_a_second_copy_of_one_broker_is_no_replica(tmp_path, broker_id, state):
    rows = stored_output.tables()
    data, _, coordinator = rows["replica"]
    data["broker_id"] = 2
    rows["replica"].append(coordinator | {"replica_id": 9, "copy": 1, "broker_id": broker_id})
    assert health.check_health(_store(tmp_path, rows), [], Config())[5].state == state


def test_offset_commits_are_no_data_of_a_user_topic(tmp_path: Path) -> None:
    for topic, state in ((OFFSETS_TOPIC, "unknown"), ("orders", "good")):
        figures = FIGURES._replace(writes=Writes(transactional_topics=[topic]))
        tables = _store(tmp_path / topic, figures=figures)
        assert health.check_health(tables, [], Config())[4].state == state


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
    zombie = make_finding(**{"code": "zombie_write"} | changed)
    assert health.check_health(_store(tmp_path), [zombie], Config())[2].state == state


@pytest.mark.parametrize(("status", "state"), [("new", "look"), ("resolved", "good")])
def test_a_hanging_transaction_does_not_end_in_time(tmp_path, status, state):
    figures = FIGURES._replace(transactions=Transactions(longest_timeout_ms=60_000))
    hang = make_finding(code="hanging_transaction", status=status)
    assert (
        health.check_health(_store(tmp_path, figures=figures), [hang], Config())[1].state == state
    )


@pytest.mark.parametrize("time_ms", [2**53, 2**63 - 1, -(2**63)])
def test_an_axis_of_one_extreme_time(time_ms):
    scale = TimeScale(time_ms, time_ms, 10, 20)
    assert (scale.at(time_ms), scale.choose_ticks()) == (10, [])


def test_examples_prefer_what_is_current() -> None:
    findings = [
        make_finding(first_offset=n, status="resolved" if n < 3 else "new") for n in range(5)
    ]
    chosen = pick_examples(findings, 2)
    assert [finding.first_offset for finding in chosen.shown] == [3, 4]
    assert chosen.left_out == {("hanging_transaction", "orphan_producer"): 3}


def test_markdown_stays_below_a_megabyte() -> None:
    findings = [make_finding(first_offset=n, title="t" * 100_000) for n in range(50)]
    text = render_markdown(summary(verdict="failed"), findings, 1000, "out")
    assert len(text.encode()) < 1_000_000
    assert "findings.jsonl" in text.splitlines()[-1]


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
    assert FAR_ABOVE in str(drawn[0])
    assert charts.lines("a", "ms", {}) is None


@pytest.mark.parametrize("span", [0, 1, 999, 10**5, 10**9, 10**12, 2**62])
def test_axes_have_ticks_and_never_too_many(span: int) -> None:
    ticks = TimeScale(START_MS, START_MS + span, 0, 100).choose_ticks()
    assert len(ticks) <= 18
    assert choose_value_ticks(span)[-1] >= span
    assert len(choose_value_ticks(span)) <= 7
    assert span / choose_bucket_ms(span) <= 60


@pytest.mark.parametrize("extreme", [-1, 0, 2**63 - 1, -(2**63)])
def test_times_that_no_calendar_has(extreme: int) -> None:
    assert format_utc(extreme)
    assert format_instant(extreme)
    TimeScale(float(min(extreme, 0)), float(max(extreme, 1)), 0, 1).choose_ticks()


def test_thinning_keeps_the_peaks() -> None:
    points = [Point(time, 1000 if time == 777 else 1) for time in reversed(range(5000))]
    kept = thin_points(points, 100)
    assert len(kept) <= 100
    assert (777.0, 1000.0) in kept
    assert kept == sorted(kept)
    assert thin_points(points[:3]) == [(4997.0, 1.0), (4998.0, 1.0), (4999.0, 1.0)]


def test_names_that_differ_only_in_their_middle_get_different_labels():
    names = [f"payments-service-{number:04}-eu-west-consumer" for number in (17, 18, 1018)]
    labels = clip_apart([*names, "short"], 22)
    assert len(set(labels.values())) == 4
    assert max(map(len, labels.values())) == 22
    assert labels["short"] == "short"
