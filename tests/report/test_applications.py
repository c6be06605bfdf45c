"""The view of an application on the page, in `show`, in a notebook's cell and in `metrics.prom`."""

import html
import json
import re
import shutil

import pytest

import kafka_transaction_audit as kta
from jobs import cli
from pipeline.model.finding import Finding
from pipeline.report import page
from pipeline.report.applications.read import (
    EARLIER_VERSION,
    NO_MAXIMUM,
    NO_MINIMUM,
    NO_TRANSACTIONAL_OUTPUT,
    read_applications,
)
from pipeline.report.applications.view import STATE_TEXTS, Precision, State
from pipeline.report.run_text import describe_unproven
from pipeline.report.timeline.build import build_timelines
from pipeline.run.verdict.open_metrics import format_metrics
from pipeline.storage.tables.run_tables import RunTables
from schemas import silver
from schemas.applications import GROUP_TOPIC, INPUT_REASONS, InputReason
from schemas.streams import CHANGELOG, STATE_STORE, STATUS_TEXTS, ChangelogStatus, StoreStatus
from tests.report.hostile import corpus
from tests.report.rendered import list_numbers, render_page
from tests.run.test_latest import parse_metrics
from tests.storage.released import unpack
from tests.support import stored_output
from tests.support.stored_output import RUN_ID, START_MS, row, summary
from tests.support.texts import has_facts, has_parts

pytestmark = pytest.mark.slow


def make_topic(group, role, topic, count, **changed):
    values = {"partition_count": 2, "transaction_count": 9, "first_ms": START_MS, "is_exact": True}
    if role == "input":
        values |= {"initial_count": 0, "lag_count": 0}
    values |= {"group_id": group, "role": role, "topic": topic, "record_count": count}
    return row(GROUP_TOPIC, **values | changed)


def make_service(group, **changed):
    return [make_topic(group, role, f"{role}s", 50, **changed) for role in ("input", "output")]


def make_changelog(partition, **changed):
    values = {"group_id": "counter", "store": "sums", "topic": "counter-sums-changelog"}
    values |= {
        "partition": partition,
        "restore_bytes": 1500 * (partition + 1),
        "status": "whole",
        "cleanup_policy": "compact",
    }
    return row(CHANGELOG, **values | changed)


def make_store(task, status):
    values = {"group_id": "counter", "instance": "host-a", "store": "sums"}
    return row(STATE_STORE, task=task, status=status, **values)


def accuse(group, **changed):
    values = {
        "code": "application_offsets", "class": "stale_owner", "severity": "major",
        "certainty": "consistent_with", "group_id": group, "topic": "inputs", "partition": None,
        "first_offset": None, "record_count": 14, "title": "a former owner committed",
        "advice": "Pass the group's metadata.",
    }  # fmt: skip
    return stored_output.finding(**values | changed)


def declare(least, most):
    return {
        "group": "tidy",
        "outputs": ["tidy-out"],
        "outputs_per_input": {"min": least, "max": most},
    }


def write_run(folder, findings=(), about=None, **rows):
    return stored_output.write(
        folder, stored_output.tables(list(findings)) | rows, about or summary()
    )


def read_views(output, findings=(), about=None):
    views, _ = read_applications(
        RunTables(output, RUN_ID), about or summary(), list(map(Finding.from_row, findings))
    )
    return {view.group_id: view for view in views}


def to_text(markup):
    return " ".join(html.unescape(re.sub(r"<[^>]*>", " ", markup)).split())


def cut_section(text):
    return text.partition('<h2 id="applications">')[2].partition("</section>")[0]


def run_job(capsys, output, *words, code=0):
    assert cli.run([*words, "--output", output]) == code
    return capsys.readouterr().out


def read_file(output, name):
    with open(f"{output}/runs/{RUN_ID}/{name}", encoding="utf-8") as file:
        return file.read()


@pytest.fixture(scope="module")
def output(tmp_path_factory):
    """`counter` has an unproven finding, counts of every precision, and stores. `tidy` has nothing."""
    root = write_run(
        tmp_path_factory.mktemp("applications"),
        [accuse("counter")],
        group_topic=[
            make_topic("counter", "input", "clicks", 1200, lag_count=7),
            make_topic("counter", "input", "views", 84, initial_count=7),
            make_topic(
                "counter", "input", "gone", None, is_exact=False, count_reason="not_copied", lag_count=None
            ),
            make_topic("counter", "output", "sums", 33, is_exact=False, count_reason="history_cut"),
            make_topic("counter", "output", "log", 21, is_exact=False, count_reason="shared_producer"),
            *make_service("tidy"),
            make_topic("reader", "input", "sums", 5, transaction_count=0, plain_commit_count=3),
        ],
        changelog=[make_changelog(0), make_changelog(1, status="trimmed")],
        state_store=[make_store("0_0", "agrees"), make_store("0_1", "locked")],
    )  # fmt: skip
    assert cli.run(["gate", "--output", root]) == 0
    return root


def test_page_terminal_and_notebook_say_the_same(output, capsys):
    shown = run_job(capsys, output, "show", "counter")
    application = kta.open_run(output).application("counter")
    section = cut_section(read_file(output, "report.html"))
    view = read_views(output, [accuse("counter")])["counter"]
    flows = view.inputs + view.outputs
    for text in map(to_text, (section, application._repr_html_(), html.escape(shown))):
        for statement in (
            STATE_TEXTS[State.UNPROVEN],
            "clicks",
            *(flow.format_records() for flow in flows),
            *(flow.format_details() for flow in flows),
            "a former owner committed",
            f"gone ... {INPUT_REASONS[InputReason.NOT_COPIED]}",
            *(remark.text for remark in view.stores[0].remarks),
            "4.5 kB ... 3 kB",
            f"host-a ... 0_1) ... {STATUS_TEXTS[StoreStatus.LOCKED]}",
            f"host-a ... 0_0): {STATUS_TEXTS[StoreStatus.AGREES]}",
        ):
            assert has_parts(text, statement), statement
        assert has_facts(text, 14)
        assert "None" not in text
    assert application._repr_html_().count("stroke-dasharray") == 3
    # The command that drafts a declaration stays on one line, so that it can be copied.
    lines = shown.replace(view.declaration.command, "").splitlines()
    assert max(len(line) for line in lines if not line.startswith("Next")) <= 80
    assert has_facts(str(application), "1,200")


def test_a_count_says_how_precise_it_is(output):
    view = read_views(output)["counter"]
    flows = {flow.topic: flow for flow in view.inputs + view.outputs}
    assert {name: list_numbers(flow.format_records()) for name, flow in flows.items()} == {
        "clicks": "1,200",
        "views": "84 91",
        "gone": "",
        "sums": "33",
        "log": "21",
    }
    assert flows["sums"].format_records().startswith(Precision.AT_LEAST.value)
    assert flows["log"].format_records().startswith(Precision.ABOUT.value)
    assert list_numbers(flows["clicks"].format_details()) == "2 7"
    assert list_numbers(flows["gone"].format_details()) == "2"
    assert flows["gone"].format_details() != flows["sums"].format_details()
    assert any(has_facts(remark.text, 1, 2) for remark in view.stores[0].remarks)


def test_the_states_and_their_order(output):
    rows = kta.open_run(output).applications
    assert list(zip(rows.group_id, rows.state)) == [
        ("counter", "unproven"),
        ("tidy", "no_finding"),
        ("reader", "unchecked"),
    ]
    assert list(map(list_numbers, rows.input)) == ["1,284", "50", "5"]
    assert [text.startswith(Precision.AT_LEAST.value) for text in rows.input] == [
        True,
        False,
        False,
    ]
    with pytest.raises(kta.UsageError, match="'counter'"):
        kta.open_run(output).application("countre")


def test_the_metrics_have_no_sample_for_what_is_unknown(output):
    metrics = parse_metrics(read_file(output, "metrics.prom"))
    expected = {
        "state counter unproven": 1,
        "state counter no_finding": 0,
        "findings counter major consistent_with": 1,
        "unchecked tidy": 0,
        "unchecked reader": 1,
        "records counter input clicks": 1200,
        "records counter input gone": None,
        "records_exact counter input clicks": 1,
        "records_exact counter input views": 0,  # It has records before its first commit.
        "records_exact counter output sums": 0,
        "lag_records counter clicks": 7,
        "lag_records counter views": 0,
        "lag_records counter gone": None,
        "restore_bytes counter sums": 4500,
        "local_stores counter sums locked": 1,
    }
    assert {name: metrics.get(f"application_{name}") for name in expected} == expected
    assert (metrics["unproven_findings"], metrics["verdict passed"]) == (1, 1)


def test_the_first_line_names_unproven_findings(tmp_path, capsys):
    findings = [
        accuse("a"),
        accuse("a", topic="other", severity="minor", certainty="suspicion"),
        accuse("b"),
        accuse("c", severity="info"),
        accuse("d", severity="minor", certainty="proven"),
        stored_output.finding(certainty="suspicion", severity="major"),
    ]
    output = write_run(tmp_path, findings, group_topic=make_service("a"))
    statement = describe_unproven({"gate": {"unproven": 3, "unproven_applications": 2}})
    assert list_numbers(statement) == "2"
    for words in (["gate"], ["report"], ["report", "--group", "d"]):
        assert re.match(f"PASSED: .*{statement}", run_job(capsys, output, *words))
        assert re.search(r"PASSED\W+\w", read_file(output, "summary.md").splitlines()[0])
        heading = re.search('<h2 id="verdict">.*', read_file(output, "report.html"))[0]
        assert re.match(f"PASSED .*{statement}", to_text(heading))
    assert "tidy" not in cut_section(read_file(output, "report.html"))
    assert parse_metrics(read_file(output, "metrics.prom"))["application_state a unproven"] == 1
    assert re.match(r"PASSED: [^\d\n]*\n", run_job(capsys, output, "gate", "--group", "d"))
    assert read_file(output, "summary.md").splitlines()[0].endswith("PASSED")
    assert "group d" not in run_job(capsys, output, "show", "a")
    assert parse_metrics(read_file(output, "metrics.prom"))["application_state a unproven"] == 1
    assert run_job(capsys, output, "gate", "--certainty", "consistent_with", code=1)[:6] == "FAILED"
    assert json.loads(read_file(output, "summary.json"))["gate"]["unproven"] == 1


def test_the_most_severe_finding_decides_the_state(tmp_path):
    findings = [
        accuse("mixed", severity="minor", certainty="proven", topic="other"),
        accuse("mixed"),
        accuse("sure", certainty="proven"),
        accuse("earlier", status="not_seen"),
        accuse("mended", status="resolved"),
        accuse("accepted", status="suppressed"),
        stored_output.finding(topic="outputs"),
    ]
    groups = ("accepted", "earlier", "mended", "mixed", "sure")
    topics = [topic for group in groups for topic in make_service(group)]
    views = read_views(write_run(tmp_path, group_topic=topics), findings)
    assert [(name, view.state) for name, view in views.items()] == [
        ("sure", "proven"),
        ("mixed", "unproven"),
        ("earlier", "unchecked"),
        ("accepted", "no_finding"),
        ("mended", "no_finding"),
    ]
    accepted, mended = views["accepted"], views["mended"]
    assert (accepted.state_text, mended.state_text) == ("only accepted findings", "no finding")
    assert [finding.status for finding in accepted.findings] == ["suppressed"]
    assert (mended.findings, len(mended.topic_findings)) == ([], 1)
    assert list_numbers(accepted.describe_state()) == list_numbers(mended.describe_state()) == "1"


def test_transactions_without_output_leave_an_application_unchecked(tmp_path):
    output = write_run(tmp_path, group_topic=[make_topic("relay", "input", "inputs", 50)])
    view = read_views(output)["relay"]
    assert (view.state, view.unchecked) == ("unchecked", [NO_TRANSACTIONAL_OUTPUT])


def test_what_the_run_could_not_check_is_never_no_finding(tmp_path):
    output = write_run(tmp_path, group_topic=make_service("tidy"))
    assert read_views(output)["tidy"].state == "no_finding"
    doubt = {"kind": "damage", "message": "outputs-1 is damaged", "partitions": {"outputs": [1]}}
    skipped = {"application_offsets": "not attempted: needs a partition"}
    uncounted = {"kind": "uncounted_application", "message": "tidy is uncounted", "partitions": {}}
    for text, about in {
        "outputs-1 is damaged": summary(doubts=[doubt]),
        "needs a partition": summary(detectors=summary()["detectors"] | skipped),
        "3": summary(group_gaps={"tidy": {"commits": 3, "transactions": 0}}),
        "2": summary(group_gaps={"tidy": {"commits": 0, "transactions": 2}}),
        "is uncounted": summary(doubts=[uncounted | {"group_id": "tidy"}]),
        "x*": summary(selection={"topics": "x*"}),
    }.items():
        view = read_views(output, about=about)["tidy"]
        assert view.state == "unchecked"
        assert has_facts(" ".join(view.unchecked), text)
    of_another = summary(
        doubts=[uncounted | {"group_id": "other"}], declared_applications=[declare(1, 1)]
    )
    assert read_views(output, about=of_another)["tidy"].unchecked == []
    shutil.rmtree(tmp_path / "silver" / "group_topic")
    assert "silver/group_topic" in cut_section(render_page(summary(), [], output))


@pytest.mark.parametrize(
    ("limits", "caveat"),
    [((0, 1), NO_MINIMUM), ((1, None), NO_MAXIMUM), ((1, 1), "")],
    ids=["no minimum", "no maximum", "exact"],
)
def test_a_declaration_says_what_it_cannot_show(tmp_path, limits, caveat):
    output = write_run(tmp_path, group_topic=make_service("tidy"))
    view = read_views(output, about=summary(declared_applications=[declare(*limits)]))["tidy"]
    assert view.caveat == caveat


@pytest.mark.parametrize(("changelog", "level"), [("whole", "good"), ("recreated", "look")])
def test_agreeing_with_a_damaged_changelog_is_not_good(tmp_path, changelog, level):
    logs, stores = [make_changelog(0, status=changelog)], [make_store("0_0", "agrees")]
    (store,) = read_views(write_run(tmp_path, changelog=logs, state_store=stores))["counter"].stores
    assert store.remarks[-1].level == level


def test_every_status_of_a_store_has_words(tmp_path):
    statuses = set(ChangelogStatus) - {ChangelogStatus.UNKNOWN_APPLICATION}
    output = write_run(
        tmp_path,
        changelog=[make_changelog(number, status=name) for number, name in enumerate(statuses)],
        state_store=[make_store(f"0_{number}", name) for number, name in enumerate(StoreStatus)],
    )
    (store,) = read_views(output)["counter"].stores
    assert len(store.remarks) == len(statuses) + 1 + len(StoreStatus)
    assert sum(remark.level == "good" for remark in store.remarks) == 1


def test_the_newest_copy_of_a_group_is_shown(tmp_path):
    replicas = [
        row(silver.REPLICA, replica_id=copy, copy=copy, read_until_ms=end_ms)
        for copy, end_ms in enumerate([5, 9, 7])
    ]
    topics = [make_topic("a", "input", "in", 100 + copy, copy=copy) for copy in range(3)]
    topics.append(make_topic("old", "input", "in", 1))
    views = read_views(write_run(tmp_path, replica=replicas, group_topic=topics))
    assert [view.inputs[0].record_count for view in views.values()] == [101, 1]
    assert has_facts(views["a"].notes[0], 3)


def test_the_page_is_bounded_and_begins_with_findings(tmp_path):
    topics = [topic for number in range(3000) for topic in make_service(f"group-{number}")]
    topics += [make_topic("zebra", "output", f"topic-{number}", 2) for number in range(500)]
    findings = [Finding.from_row(accuse("zebra"))]
    section = cut_section(render_page(summary(), findings, write_run(tmp_path, group_topic=topics)))
    names = re.findall('<span class="where">(.*?)<', section)
    assert (names[0], len(names)) == ("zebra", page.MAX_APPLICATIONS)
    assert names[1:12] == [f"group-{number}" for number in range(11)]
    assert has_facts(to_text(section), 100, "3,001")
    assert re.search(r"\b495\D+990\b", to_text(section))
    assert len(section) < 800_000


def test_names_stay_text(tmp_path, capsys):
    names = [text.encode("utf-8", "backslashreplace").decode() for text in corpus()[:78]]

    def render(folder, names):
        output = write_run(
            folder,
            group_topic=[make_topic(name, "input", name, 1) for name in names],
            changelog=[make_changelog(0, group_id=name, store=name) for name in names],
        )
        section = re.sub("<pre.*</pre>", "", cut_section(render_page(summary(), [], output)))
        return output, re.findall(r"<(/?\w+)", section)

    output, tags = render(tmp_path / "hostile", names)
    assert tags == render(tmp_path / "plain", [f"n{number}" for number in range(len(names))])[1]
    metrics = parse_metrics(format_metrics(RunTables(output, RUN_ID), summary()))
    assert sum(name.startswith("application_lag_records") for name in metrics) == len(names)
    run_job(capsys, output, "gate")
    for name in ("\x1b[2J\x1b[31mred", '"><img src=x onerror=alert(1)>'):
        shown = run_job(capsys, output, "show", name)
        assert re.search(r"\b1 \D+\(2 ", " ".join(shown.split()))
        cell = kta.open_run(output).application(name)._repr_html_()
        assert "\x1b" not in shown + cell
        assert "<img" not in cell


def test_a_run_of_an_earlier_release_does_not_look_free_of_applications(tmp_path):
    run = kta.open_run(unpack(tmp_path, "afb2346"))
    with pytest.warns(UserWarning, match=re.escape(EARLIER_VERSION)):
        assert run.applications.empty
    assert EARLIER_VERSION in cut_section(render_page(run.summary, [], run.output))


def test_the_timeline_of_a_finding_marks_the_commit_that_it_cites(tmp_path):
    """Its `first_offset` is one of the input, which must not be taken for one of `__consumer_offsets`."""
    commits = [
        row(
            silver.COMMITTED_OFFSET, group_id="a", topic="inputs", partition=1, record_offset=offset,
            committed_offset=5, append_ms=START_MS + offset, outcome="materialised",
        )
        for offset in (5, 40)
    ]  # fmt: skip
    evidence = [{"broker": 1, "file": "f", "position": 0, "offset": 40, "what": "commit"}]
    findings = [
        Finding.from_row(accuse("a", evidence=evidence, **place))
        for place in ({}, {"partition": 1, "first_offset": 5})
    ]
    output = write_run(tmp_path, committed_offset=commits)
    for timeline in build_timelines(RunTables(output, RUN_ID), findings):
        assert [event.offset for event in timeline.events if event.is_subject] == [40]


def test_a_timeout_of_its_transactions_is_named_in_its_result(tmp_path):
    timeout = stored_output.finding(
        code="slow_transaction",
        topic="__transaction_state",
        application="slow",
        **{"class": "timed_out"},
    )
    views = read_views(write_run(tmp_path, group_topic=make_service("slow")), [timeout])
    assert timeout["finding_id"][:12] in views["slow"].describe_state()
