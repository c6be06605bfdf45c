"""What the page, `summary.md`, `junit.xml` and the screen say: where to begin, what changed, and what is unknown."""

import re
import shlex
from xml.etree import ElementTree

import pytest
from markupsafe import escape
from rich.cells import cell_len

from pipeline.model.limits import Limit
from pipeline.replay.application import Framework, IdentifiedApplication
from pipeline.report import finding_text, screen
from pipeline.report.advice import EARLIER_ADVICE
from pipeline.report.junit import MAX_CHANGES, render_junit
from pipeline.report.markdown import MAX_ITEMS, render_markdown
from pipeline.report.words import mention_rest
from tests.report.rendered import change_summary, render_page, render_screen
from tests.support import stored_output
from tests.support.stored_output import RUN_ID, Row, make_finding, summary

FAILED_CHECK = {"promise": "all rows", "outcome": "failed", "offences": 1, "evidence": ["2 rows"]}
LOST_ROWS, OLD_COPY = FAILED_CHECK | {"name": "rows"}, FAILED_CHECK | {"name": "gate.freshness"}
REMOTE = {"remote_partitions": 1, "remote_history": ["pay-0 before offset 9"]}
STATEMENTS = {
    "1 problem fails the run": {
        "verdict": "failed",
        "gate": {"failing": 2, "effects": 1},
    },
    "tables do not match the logs": {"verdict": "failed", "expectations": [LOST_ROWS]},
    "do not match": {"verdict": "failed", "expectations": [LOST_ROWS, OLD_COPY]},
    "setting gate.max_copy_age_ms": {
        "verdict": "failed",
        "expectations": [OLD_COPY],
    },
    "UNKNOWN": {"verdict": "unknown"},
    "gate.rules lets 2 findings pass": {"gate": {"excused": 2}},
    "Not checked: 1,234 old markers": {"not_checked": {"old_markers": 1234}},
    "2 copies": {"coverage": {"copies": 2}},
    "12,345 bytes": {"coverage": {"bytes": 12345}},
    "brokers 1 to 17, 19, 20.": {"coverage": {"brokers": [*range(1, 18), 19, 20]}},
    "tiered storage: pay-0 before offset 9": {"coverage": REMOTE},
    "offset 9 and 1,497 more": {"coverage": REMOTE | {"remote_partitions": 1500}},
}
"""The subject of these tests is the text: every kind of report has to have it."""


@pytest.fixture(scope="module")
def output(tmp_path_factory: pytest.TempPathFactory) -> str:
    root = tmp_path_factory.mktemp("customer") / "the night's"
    return stored_output.write(root, stored_output.tables(), summary())


def _render_all(run: Row, output: str) -> list[str]:
    terminal_text = " ".join(render_screen(run, with_details=True).split())
    return [terminal_text, render_markdown(run, [], 10, output), render_page(run, [], output)]


def _cut(text: str, start: str, end: str = "</section>") -> str:
    return text.partition(start)[2].partition(end)[0]


@pytest.mark.parametrize("statement", STATEMENTS)
def test_all_reports_say_the_same(output: str, statement: str) -> None:
    for text in _render_all(change_summary(**STATEMENTS[statement]), output):
        assert statement in text


def test_a_clean_run_has_none_of_these_statements(output: str) -> None:
    for text in _render_all(summary(), output):
        assert RUN_ID in text
        assert not [statement for statement in [*STATEMENTS, "Not read"] if statement in text]


def test_a_doubt_about_each_of_15_000_replicas_leaves_the_reports_small(output: str) -> None:
    doubts = [f"orders-{number} is absent" for number in range(15_000)]
    texts = _render_all(summary(verdict="unknown", could_not_judge=doubts), output)
    for text, limit in zip(texts, (1_000, 2_000, 100_000)):
        assert len(text) < limit
        assert (
            mention_rest(15_000 - len(set(re.findall(r"\d+ is absent", text))), "")[0].strip()
            in text
        )


@pytest.mark.parametrize(
    ("topic", "shown"),
    [("orders", "Set <code>by</code> to &lt;id&gt;."), ("a`b", "Set `by` to &lt;id&gt;.")],
)
def test_the_page_shows_a_setting_in_advice_as_code(output: str, topic: str, shown: str) -> None:
    finding = make_finding(topic=topic, advice="Set `by` to <id>.")
    assert f"<p>{shown.removesuffix('.')}" in render_page(change_summary(), [finding], output)


def test_the_line_about_waiting_links_to_its_finding(output: str) -> None:
    finding = make_finding()
    short_id = finding.finding_id[:12]
    run = change_summary(overview={"waiting": f"See {short_id}, and not 0123456789ab."})
    line = f'See <a href="#f-{short_id}">{short_id}</a>, and not 0123456789ab.'
    assert line in render_page(run, [finding], output)


def test_the_page_begins_with_the_problems_and_folds_the_advice(output: str) -> None:
    causes = [make_finding(partition=number, advice=f"do {number}") for number in range(12)]
    findings = [make_finding(code="lso_pinned", advice="do 9"), *causes]
    assert 'id="first"' not in render_page(summary(verdict="unknown"), findings, output)
    page = render_page(summary(verdict="failed"), findings, output)
    begin = _cut(page, 'id="verdict"')
    assert re.findall(r'href="#f-(\w+)', begin) == [cause.finding_id[:12] for cause in causes]
    assert re.findall(r"do \d", begin) == ["do 0"]
    assert "do 0" in _cut(begin, '<details id="first">', "</details>")


@pytest.mark.parametrize("has_news", [False, True])
def test_the_navigation_lists_the_sections_that_have_content(output: str, has_news: bool) -> None:
    run = summary(previous_run="r0" if has_news else None)
    page = render_page(run, [make_finding()] * has_news, output)
    sections = re.findall(r'<h2 id="(\w+)', page)
    assert re.findall(r'href="#(\w+)', _cut(page, "<nav", "</nav>")) == sections
    assert ("findings" in sections) == ("changes" in sections) == has_news


def test_no_finding_is_green_only_where_everything_was_judged(output: str) -> None:
    page = render_page(summary(verdict="unknown", could_not_judge=["a cut log"]), [], output)
    assert 'class="fine"' not in page
    assert '<a href="#coverage">1 ' in _cut(page, 'id="verdict"')
    assert "a cut log" in _cut(page, 'id="verdict"')
    assert 'class="fine"' in _cut(render_page(summary(), [], output), 'id="coverage"')


def test_a_detector_that_checked_a_part_is_not_listed_with_those_that_did_not_run(
    output: str,
) -> None:
    extents = {"half": "part", "most": "with_exceptions", "idle": "not_attempted"}
    run = summary() | {"detectors": dict.fromkeys(extents, "why"), "detector_extents": extents}
    page = render_page(run, [], output)
    assert re.findall("<li>(.*):", _cut(page, 'id="partial"', "</ul>")) == ["half, most"]
    assert re.findall("<li>(.*):", _cut(page, 'id="not-run"', "</ul>")) == ["idle"]
    markdown = render_markdown(run, [], 10, output)
    assert re.findall(r"### .*\n\n- `(.*):", markdown) == ["half, most", "idle"]


def test_a_failed_check_is_named_beside_the_verdict(output: str) -> None:
    page = render_page(summary(verdict="failed", expectations=[LOST_ROWS]), [], output)
    assert "<code>rows</code>" in _cut(page, 'id="verdict"')


def test_ended_findings_and_unused_proofs_are_named(output: str) -> None:
    findings = [make_finding(status="ended", end_reason="topic_deleted", title="it is gone")]
    run = change_summary(previous_run="r0", proofs={"other_key": 77, "other_cluster": 0})
    page = _cut(render_page(run, findings, output), 'id="changes"')
    for text in (render_markdown(run, findings, 10, output), page):
        assert "it is gone" in text
        assert "77 proofs" in text


def test_changes_are_named_everywhere_and_fail_nothing(output: str) -> None:
    statuses = ("new", "open", "resolved", "not_seen")
    findings = [
        make_finding(first_offset=number, status=status, title=f"it is {status}")
        for number, status in enumerate(statuses)
    ]
    run = change_summary(counts={"by_status": dict.fromkeys(statuses, 1)}, previous_run="r0")
    markdown = render_markdown(run, findings, 10, output)
    for text in (markdown, _cut(render_page(run, findings, output), 'id="changes"')):
        assert tuple(re.findall(r"it is (new|open|resolved|not_seen)", text)) == statuses
        assert "r0" in text
    sections = [re.findall(r"it is (new|open|resolved)", part) for part in markdown.split("###")]
    assert ["resolved"] in sections
    root = ElementTree.fromstring(render_junit(run, [], 10, findings))
    changes = root.findtext(".//testcase[@name='hanging_transaction']/system-out")
    assert re.findall("(?m)^[^:]+", changes) == ["new", "resolved", "not seen"]
    assert "it is resolved" in changes
    assert root.find(".//failure") is None
    properties = {(element.get("name"), element.get("value")) for element in root.iter("property")}
    assert properties >= {("previous_run", "r0"), ("resolved", "1"), ("suppressed", "0")}
    assert "system-out" not in render_junit(summary(), [], 10, findings)


def test_markdown_counts_problems_as_the_terminal_does() -> None:
    findings = [
        make_finding(status="new"),
        make_finding(first_offset=99, severity="info", status="new"),
    ]
    run = change_summary(counts={"by_status": {"new": 2, "suppressed": 7}}, previous_run="r0")
    top = render_markdown(run, findings, 10, "out").partition("###")[0]
    assert re.findall(r"\d+ (?:problem|finding)", top) == ["1 problem", "7 finding"]


def test_a_wide_and_endless_name_keeps_the_table_on_the_screen() -> None:
    lines = render_screen(summary(), [make_finding(group_id="漢字" * 5000)]).splitlines()
    cells = [line for line in lines if "漢" in line and " show " not in line]
    assert 0 < len(cells) < 20
    assert max(map(cell_len, cells)) <= 80


def test_markdown_names_a_lost_table() -> None:
    assert "silver/lso" in render_markdown(summary(lost_tables=["silver/lso"]), [], 10, "out")


def test_many_changes_are_cut_and_counted() -> None:
    findings = [make_finding(first_offset=n, status="resolved") for n in range(MAX_CHANGES + 5)]
    run = summary(previous_run="r0")
    assert mention_rest(5)[0] in render_junit(run, [], 10, findings)
    markdown = render_markdown(run, findings[: MAX_ITEMS + 5], 10, "out")
    assert mention_rest(5, "`findings.jsonl`")[0] in markdown


@pytest.mark.parametrize("status", ["open", "resolved"])
def test_only_a_current_finding_has_a_command_to_copy(
    output: str, capsys: pytest.CaptureFixture[str], status: str
) -> None:
    page = render_page(summary(), [make_finding(status=status)], output)
    heading = EARLIER_ADVICE["resolved"]
    assert (f"<h3>{heading}</h3>" in page) == (status == "resolved")
    assert ('<pre class="command"><code>kafka' in page) == (status == "open")
    finding_text.print_list_entry(screen.make_console(), make_finding(status=status))
    words = capsys.readouterr().out.split()
    assert (f"{heading}:" in " ".join(words)) == (status == "resolved")
    assert words[0] == ("RESOLVED" if status == "resolved" else "CRITICAL")


@pytest.mark.parametrize("redacted", [{}, {"redaction": {"text": "ids are pseudonyms"}}])
def test_the_show_command_names_the_output_unless_it_is_redacted(
    output: str, redacted: Row
) -> None:
    root = "DIR" if redacted else shlex.quote(output)
    command = (
        f"./spark-submit.sh show {make_finding().finding_id[:12]} --output {root} --run-id {RUN_ID}"
    )
    page = render_page(summary(**redacted), [make_finding()], output)
    markdown = render_markdown(summary(**redacted), [make_finding()], 10, output)
    assert f"<code>{escape(command)}</code>" in page
    assert f"  ```\n  {command}\n  ```" in markdown
    assert ("customer" in page + markdown) != bool(redacted)


@pytest.mark.parametrize(("verdict", "step"), [("unknown", 1), ("failed", -1)])
def test_markdown_begins_with_what_decided_the_verdict(verdict: str, step: int) -> None:
    run = summary(verdict=verdict, could_not_judge=["no owner"])
    text = render_markdown(run, [make_finding(topic=None, first_offset=None)], 10, "out")
    assert re.findall("no owner|CRITICAL", text) == ["no owner", "CRITICAL"][::step]
    assert "`hanging_transaction/orphan_producer` (proven" in text


@pytest.mark.parametrize(
    ("transactional_id", "pattern", "names"),
    [
        ("pay-0_1", None, [str(IdentifiedApplication("pay", Framework.STREAMS_V1))]),
        ("pay/eu/3", r"(?P<application>[^/]+)/.*", ["pay"]),
        ("pay", None, []),
        (None, None, []),
    ],
)
def test_the_application_is_named_beside_the_id(
    output: str,
    capsys: pytest.CaptureFixture[str],
    transactional_id: str | None,
    pattern: str | None,
    names: list[str],
) -> None:
    run, row = summary(application_pattern=pattern), make_finding(transactional_id=transactional_id)
    page = render_page(run, [row], output)
    finding_text.print_details(screen.make_console(), row, output, None, pattern)
    assert re.findall("<dt>application</dt><dd>(.*?)</dd>", page) == names
    assert (
        re.findall("(?m)^  [^`\\n]+: `(pay.*)`$", render_markdown(run, [row], 10, output)) == names
    )
    assert re.findall("  [^:\\n]+: (pay(?: .*)?)\\n", render_junit(run, [row], 10)) == names
    assert re.findall("  application: (.*)", capsys.readouterr().out) == names


def test_the_first_screen_shortens_the_limits_and_the_reports_have_all(output: str) -> None:
    counts = {limit.value: 700 + number for number, limit in enumerate(Limit)}
    run = summary(not_checked=counts)
    assert 0 < render_screen(run).count("\n") - render_screen(summary()).count("\n") <= 3
    for text in _render_all(run, output):
        assert all(f" {count} " in text for count in counts.values())
