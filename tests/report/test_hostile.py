"""No report interprets text from the logs.

Each report is parsed back. Its structure has to be the same as with harmless names.
"""

import io
import json
import re
from dataclasses import replace
from html.parser import HTMLParser
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from xml.etree import ElementTree

import pytest
from markdown_it import MarkdownIt

from pipeline.model.advice import Role, Step
from pipeline.model.finding import Finding
from pipeline.model.text import sanitise
from pipeline.report import screen, terminal
from pipeline.report.advice import lay_out_advice
from pipeline.report.figures.pictures import BUSIEST_IDS
from pipeline.report.files import format_finding_lines, write_json
from pipeline.report.junit import render_junit
from pipeline.report.markdown import render_markdown
from pipeline.storage.store import write_files
from pipeline.storage.tables.run_tables import RunTables
from schemas import gold
from tests.report.hostile import corpus
from tests.report.rendered import KAFKA_TOOL, render_page
from tests.support import stored_output
from tests.support.stored_output import Row, make_finding, summary
from tests.support.texts import extract_commands

TEXTS = ("topic", "transactional_id", "group_id", "title", "explanation", "advice", "refuted_by")
CORPUS = corpus()
_CONTROL = re.compile(
    r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u200b-\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff]"
)


def _build_findings(texts: list[str]) -> list[Finding]:
    """Returns a finding for each text, with that text in ten of its fields."""
    findings = []
    for number, text in enumerate(texts):
        place = {"broker": 1, "file": text, "position": 0, "offset": number, "what": text}
        fields = dict.fromkeys(TEXTS, text) | {"class": text}
        # No table can hold half a surrogate pair.
        ids = text.encode("utf-8", "backslashreplace").decode()
        fields |= {"topic": ids, "transactional_id": ids, "group_id": ids}
        findings.append(make_finding(finding_id=f"{number:064x}", evidence=[place], **fields))
    return findings


def _build_summary(texts: list[str]) -> Row:
    gate = summary()["gate"] | {"failing": len(texts)}
    expectation = {"outcome": "failed", "offences": 1, "promise": "plain", "evidence": texts}
    return summary(
        cluster_id=texts[0],
        command_line=texts,
        overview={"waiting": " ".join(texts[:40]), "timeouts": texts[0]},
        could_not_judge=texts,
        gate=gate,
        verdict="failed",
        input={"paths": texts, "fingerprint": "f"},
        expectations=[{"name": "bronze.keys", **expectation}],
        detectors=summary()["detectors"] | {"offset_race": texts[1]},
        coverage=summary()["coverage"] | {"skipped": texts, "skipped_files": len(texts)},
        suppressions=[
            {"code": "c", "line": 1, "state": "unused", "count": 0, "reason": text, "owner": text,
             "expires": "2027-01-31"}
            for text in texts
        ],
    )  # fmt: skip


HARMLESS = [f"plain{number}" for number in range(len(CORPUS))]


class _Structure(HTMLParser):
    """Tags with the names of their attributes, in order."""

    def __init__(self, text: str) -> None:
        super().__init__(convert_charrefs=True)
        self.tags: list[tuple[str, ...]] = []
        self.links: list[str] = []
        self.feed(text)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.append((tag, *(name for name, _ in attrs)))
        self.links += [value or "" for name, value in attrs if name in ("href", "src")]

    def handle_endtag(self, tag: str) -> None:
        self.tags.append(("/" + tag,))

    def handle_decl(self, decl: str) -> None:
        self.tags.append(("!" + decl,))

    def handle_comment(self, data: str) -> None:
        self.tags.append(("comment",))


@pytest.mark.slow
def test_the_page_has_the_same_structure_and_no_control_characters(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Otherwise the length of the texts decides where the table of problems is folded.
    monkeypatch.setattr("pipeline.report.page.MAX_PROBLEM_LINES", 0)
    output = stored_output.write(tmp_path, stored_output.tables(), summary())
    pages = [
        render_page(_build_summary(texts), _build_findings(texts), output)
        for texts in (CORPUS, HARMLESS)
    ]
    hostile, plain = map(_Structure, pages)
    assert (hostile.tags, hostile.links) == (plain.tags, plain.links)
    assert not [name for _, *names in hostile.tags for name in names if name.startswith("on")]
    assert not _CONTROL.search(pages[0])


def test_tables_of_hostile_ids_make_harmless_plots(tmp_path: Path) -> None:
    rows = stored_output.tables()
    evil = '"/><script>alert(1)</script>\x1b'
    for row in rows["coordinator"]:
        row["transactional_id"] = evil
    for name in ("replica", "partition_history"):
        for row in rows[name]:
            row["topic"] = evil
    output = stored_output.write(tmp_path, rows, summary())
    stored_rows = RunTables(output, stored_output.RUN_ID).read(gold.FIGURE).to_pylist()
    for row in stored_rows:
        row["detail"] = re.sub("payments|orders", lambda _: json.dumps(evil)[1:-1], row["detail"])
    stored_output.write_table(output, gold.FIGURE, stored_rows, stored_output.RUN_ID)
    text = render_page(summary(), [make_finding(topic=evil, transactional_id=evil)], output)
    assert "<script>alert" not in text
    assert not _CONTROL.search(text)
    assert '<details class="events">' in text
    assert "alert(1)" in text.partition(BUSIEST_IDS)[2]


def test_junit_is_read_back() -> None:
    text = render_junit(_build_summary(CORPUS), _build_findings(CORPUS), 1000)
    root = ElementTree.fromstring(text)
    plain = ElementTree.fromstring(
        render_junit(_build_summary(HARMLESS), _build_findings(HARMLESS), 1000)
    )
    assert [element.tag for element in root.iter()] == [element.tag for element in plain.iter()]
    failure = next(element for element in root.iter("failure"))
    assert failure.text is not None
    assert sanitise(CORPUS[0]) in failure.text
    assert not _CONTROL.search(text)


def test_markdown_holds_nothing_live(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pipeline.report.markdown.MAX_ITEMS", len(CORPUS))

    def list_kinds(texts: list[str]) -> list[str]:
        parser = MarkdownIt("gfm-like", {"linkify": False, "html": True})
        tokens = parser.parse(
            render_markdown(_build_summary(texts), _build_findings(texts), 1000, "out")
        )
        return [part.type for token in tokens for part in (token, *(token.children or ()))]

    short = [text for text in CORPUS if len(text) < 1000]
    token_kinds = list_kinds(short)
    assert token_kinds == list_kinds(HARMLESS[: len(short)])
    assert not {"link_open", "image", "html_inline", "html_block"} & set(token_kinds)


@pytest.mark.parametrize("is_terminal", [True, False])
def test_the_terminal_gets_no_escape(is_terminal: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NO_COLOR", "1")
    stream = io.StringIO()
    stream.isatty = lambda: is_terminal  # type: ignore[method-assign]  # a stream that says it is one
    run, findings = _build_summary(CORPUS[:-1]), _build_findings(CORPUS[:-1])
    result: Any = SimpleNamespace(summary=run, findings=findings, output_dir="out/runs/r1")
    terminal.render(result, screen.make_console(stream))
    assert not _CONTROL.search(stream.getvalue())


def test_json_is_read_back(tmp_path: Path) -> None:
    texts = [sanitise(text) for text in CORPUS]
    write_files(tmp_path, {"findings.jsonl": format_finding_lines(_build_findings(texts), "r1")})
    lines = (tmp_path / "findings.jsonl").read_text(encoding="utf-8").split("\n")[:-1]
    assert [json.loads(line)["title"] for line in lines] == texts
    write_json(tmp_path / "summary.json", _build_summary(CORPUS))
    assert json.loads((tmp_path / "summary.json").read_text(encoding="utf-8"))["command_line"]


@pytest.mark.parametrize("name", ["topic", "transactional_id", "group_id"])
def test_no_command_with_something_for_a_shell(name: str) -> None:
    for text in map(sanitise, CORPUS):
        if re.fullmatch(r"[A-Za-z0-9._-]*", text):
            continue
        advice = f"{KAFKA_TOOL} abort --topic {text} --partition 0"
        assert extract_commands(make_finding(advice=advice, **{name: text})) == []
        steps = [{"instruction": "", "command": advice}]
        assert extract_commands(make_finding(advice_steps=steps, **{name: text})) == []
    plain = f"{KAFKA_TOOL} describe --transactional-id a.b_c-1"
    extracted = extract_commands(make_finding(advice=f"First: {plain}; only then"))
    assert extracted == [plain]


def test_advice_in_pieces_has_each_word_once() -> None:
    first = f"{KAFKA_TOOL} describe --transactional-id a"
    then = f"{KAFKA_TOOL} abort --topic t --partition 0"
    old = f"{then} --producer-id 7"
    advised = make_finding(
        advice=f"First: {first}; only when empty: {then} "
        f"(brokers older than 3.0 cannot: there stop a first, then: {old})"
    )
    assert lay_out_advice(advised) == [
        Step("First:", first, role=Role.NOTE, settles=()),
        Step("only when empty:", then, role=Role.NOTE, is_irreversible=True),
        Step("brokers older than 3.0 cannot: there stop a first, then:", old, role=Role.NOTE, is_irreversible=True),
    ]  # fmt: skip
    assert lay_out_advice(replace(advised, status="resolved")) == [
        Step(str(advised.advice), role=Role.NOTE)
    ]
    cause = make_finding(advice=f"{first}; known cause: KAFKA-9777 (fixed in 2.6.0).")
    assert lay_out_advice(cause)[1:] == [
        Step("known cause: KAFKA-9777 (fixed in 2.6.0).", role=Role.NOTE)
    ]
    hostile = replace(advised, topic="a;rm")
    assert lay_out_advice(hostile) == [Step(str(advised.advice), role=Role.NOTE)]


def test_junit_says_where_its_run_came_from() -> None:
    root = ElementTree.fromstring(render_junit(_build_summary(HARMLESS), [], 1000))
    for suite in root.iter("testsuite"):
        properties = {
            element.get("name"): element.get("value") for element in suite.iter("property")
        }
        assert properties["inputs"] == properties["command_line"] == " ".join(HARMLESS)
        assert properties["input_fingerprint"] == "f"
        assert properties.keys() >= {"run_id", "version", "configuration", "verdict"}
