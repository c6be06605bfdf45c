"""The first lines of a report claim no more than was checked, and say what a large incident is."""

import json
from dataclasses import replace
from pathlib import Path
from unittest.mock import MagicMock, Mock, patch

import pytest

from pipeline.applications.by_count.counting.accounts import UNDECLARED
from pipeline.bronze.coverage.report import summarise_coverage
from pipeline.bronze.inputs.plan import build_plan
from pipeline.gold.group_gaps import _find_steady_ratio
from pipeline.model.affected_range import AffectedRange
from pipeline.model.delivery import Delivery
from pipeline.report.applications.deliveries import DeliveryCount, count_extra_copies
from pipeline.report.applications.view import State
from pipeline.report.fault_kinds import MAX_FITTING, sum_up_kinds
from pipeline.report.problems import find_problems
from pipeline.report.record_counts import format_records
from pipeline.report.uncompared import is_uncompared
from pipeline.settings.config import Config
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from schemas.delivery import DELIVERY
from schemas.gold import Effect
from tests.report.rendered import (
    change_summary,
    list_labels,
    list_numbers,
    render_page,
    render_screen,
)
from tests.report.test_applications import (
    accuse,
    make_service,
    read_file,
    read_views,
    run_job,
    to_text,
    write_run,
)
from tests.report.test_incident_screen import TRUNCATED, VANISHED, make
from tests.support.stored_output import RUN_ID, START_MS, row, summary
from tests.support.texts import has_facts

CLEANED = "<b>cleaned"


@pytest.mark.parametrize(
    ("partitions", "expected"),
    [
        ([{"input_unchecked_count": 8, "input_pending_count": 1}], True),
        ([{"input_unchecked_count": 8, "arrived_count": 80}], True),
        ([{"unchecked_count": 8}], True),
        ([{"unchecked_count": 8, "arrived_count": 80}], False),
        ([{"input_unchecked_count": 8}, {"input_arrived_count": 1}], False),
        ([{"input_unchecked_count": 8, "input_missing_count": 1}], False),
        ([{"input_pending_count": 8}], False),
    ],
)
def test_when_nothing_was_compared(partitions, expected):
    rows = [Delivery("relay", "copies", "", False, 0, **counts) for counts in partitions]
    assert is_uncompared(rows) == expected


@pytest.fixture
def team(tmp_path):
    counts = {"tidy": {"arrived_count": 8}, CLEANED: {"arrived_count": 0, "unchecked_count": 8}}
    entries = [
        {"group": name, "outputs": "copies", "by": "key", "outputs_per_input": 1} for name in counts
    ]
    about = change_summary(
        audit_scope="topics",
        scope_topics=["orders", "copies"],
        declared_applications=[
            entry.model_dump(mode="json") for entry in Config(applications=entries).applications
        ],
        detector_extents={"application_offsets": "not_attempted"},
        coverage={"unread_settings": ["DescribeConfigs"]},
    )
    output = write_run(tmp_path, about=about)
    rows = [
        row(DELIVERY, group_id=name, output="copies", topic="orders", **counts[name])
        for name in counts
    ]
    stored.replace_rows(
        [[*map(item.get, DELIVERY.names)] for item in rows], DELIVERY, output, RUN_ID
    )
    return output, about


def test_what_is_outside_the_scope_of_a_team_is_no_gap(team):
    output, about = team
    states = {name: view.state for name, view in read_views(output, about=about).items()}
    assert states == {"tidy": State.NO_FINDING, CLEANED: State.UNCHECKED}
    for with_details in (False, True):
        text = render_screen(about, [], output, with_details=with_details)
        assert ("Not run" in list_labels(text)) == ("DescribeConfigs" in text) == with_details


@pytest.mark.slow
def test_the_verdict_names_a_pipeline_of_which_nothing_was_compared(team, capsys):
    output, _ = team
    text = run_job(capsys, output, "gate")
    assert CLEANED in text.partition(".")[0]
    assert "min.compaction.lag.ms" in text
    assert f"`{CLEANED}`" in read_file(output, "summary.md")
    assert CLEANED not in read_file(output, "report.html")
    judged = json.loads(read_file(output, "summary.json"))
    assert CLEANED not in render_screen(judged | {"selection": {"group": "tidy"}}, [], output)


@pytest.mark.slow
def test_an_application_whose_results_may_be_wrong_is_to_be_reviewed(tmp_path, capsys):
    note = accuse(
        "counter",
        code="streams_state",
        severity="info",
        certainty="suspicion",
        **{"class": "changed_after_abort"},
    )
    output = write_run(tmp_path, [note], group_topic=make_service("counter"))
    text = run_job(capsys, output, "gate")
    assert "Review" in list_labels(text)
    assert "show counter" in text
    gate = json.loads(read_file(output, "summary.json"))["gate"]
    assert (gate["unproven"], gate["unproven_applications"]) == (0, 1)
    assert read_views(output, [note])["counter"].state is State.UNPROVEN
    assert (
        read_views(output, [note | {"status": "suppressed"}])["counter"].state is State.NO_FINDING
    )


def make_repeat(name, topic, **columns):
    finding = make(
        name, group_id="relay", severity="major", topic=topic, record_count=10, **columns
    )
    return replace(finding, ranges=[AffectedRange(topic, 0, 0, 9, Effect.REPEATED, 10, True)])


def test_the_totals_give_the_number_that_the_problem_has():
    total = DeliveryCount("night", 0, {"repeated": 5}, True, None)
    copies = count_extra_copies([make_repeat("delivery/repeated", "copies")])
    assert list_numbers(total.describe(copies)) == "10 5"
    assert list_numbers(total.describe(5)) == "5"


@pytest.mark.parametrize("name", ["delivery/repeated", "declared_application/extra_output"])
def test_repeats_and_their_explanation_are_one_problem(name):
    proof = make_repeat(name, "copies")
    cause = make_repeat(
        "application_offsets/without_plus_one", "orders", certainty="consistent_with"
    )
    (problem,) = find_problems(summary(), [cause, proof])
    assert problem.findings == [proof, cause]
    assert list_numbers(format_records(problem.findings)) == "10"
    assert len(find_problems(summary(), [replace(cause, group_id="other"), proof])) == 2


@pytest.fixture
def losses():
    """In each of 20 partitions of 3 topics, 2 records are lost."""
    findings = [
        replace(
            make(TRUNCATED, topic=topic, partition=partition, first_timestamp_ms=START_MS),
            ranges=[AffectedRange(topic, partition, 6, 7, Effect.LOST, 2, True)],
        )
        for topic in (letter * 50 for letter in "abc")
        for partition in range(20)
    ]
    with (
        patch("pipeline.report.problems.load_ranges", lambda _, rows: rows),
        patch("pipeline.report.fault_kinds.load_ranges", lambda _, rows: rows),
    ):
        yield findings


def test_a_large_incident_begins_with_its_kinds(losses, tmp_path):
    findings = [*losses, make(VANISHED, severity="major")]
    text = render_screen(summary(), findings)
    top, _, table = text.partition("PROBLEM")
    page = render_page(summary(), findings, write_run(tmp_path))
    for start in (top, to_text(page.partition("<main>")[2].partition("<table")[0])):
        assert has_facts(start, 60, 3, 120, VANISHED)
    assert all("2 lost" in line for line in table.splitlines()[1:20])
    assert text.count("\n") <= 40
    assert max(map(len, text.splitlines())) <= 80


def test_the_sum_of_a_kind_claims_only_what_is_proven_and_counted(losses):
    def sum_up(findings):
        return sum_up_kinds(RunTables("out", RUN_ID), find_problems(summary(), findings))

    assert not sum_up(losses[:MAX_FITTING])
    suspected = [replace(row, certainty="suspicion") for row in losses[1:12]]
    assert not sum_up([losses[0], *suspected[:MAX_FITTING]])
    uncounted = replace(losses[0], ranges=())
    proven, unproven = sum_up([uncounted, *suspected, *losses[12:]])
    assert "at least 96" in proven.extent
    assert "unproven" in unproven.extent


@pytest.mark.parametrize(("account", "ratio"), [(UNDECLARED, 2), (UNDECLARED + 1, None)])
def test_restarts_do_not_hide_the_ratio_that_the_logs_show(account, ratio):
    profile = Mock(usual_ratio=0, steady_ratio=None, balanced_count=0, consuming_count=42)
    assert (
        _find_steady_ratio(Mock(profile=profile, balances=[Mock(number=account, ratio=2)])) == ratio
    )


@pytest.mark.parametrize(("folder", "assumed"), [("", ["shipments-0"]), ("shipments-1/", [])])
def test_a_partition_that_a_dump_does_not_name_is_assumed(tmp_path, folder, assumed):
    name = f"{0:020}.log"
    dump = Path(__file__).parents[1] / "recordings/01-happy-path-4.1-tv2/dump/broker-1/ctp-in-1"
    lines = (dump / f"{name}.txt").read_text().partition("\n")[2]
    (tmp_path / "shipments.txt").write_text(f"Dumping {folder}{name}\n{lines}")
    facts = MagicMock(plan=build_plan([str(tmp_path)]), config=Config(), segments=[])
    assert summarise_coverage(facts)["assumed_partitions_named"] == assumed
