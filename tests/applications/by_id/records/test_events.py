"""Events as teams write them, and a team's own suite. All cases share one audit."""

import html
import json
import re
import shlex
import shutil
from pathlib import Path

import junitparser
import pytest

from jobs import cli
from pipeline import audit
from pipeline.applications.by_id.match import matching
from pipeline.applications.by_id.read.topics.events import read_events
from pipeline.applications.by_id.record_rules.suite import TOMBSTONES_REPEAT
from pipeline.model.errors import UsageError
from pipeline.report import terminal
from pipeline.report.run_text import select_rules
from pipeline.settings.config import load
from pipeline.settings.sections import TABLES
from tests.applications.by_id.records.test_record_formats import (
    ORDER,
    PROTO,
    encode_avro,
    encode_proto,
    frame,
)
from tests.applications.by_id.records.test_record_gate import (
    APPLICATION,
    assert_answer,
    write_restart,
)
from tests.report.rendered import list_next_commands
from tests.support import builders
from tests.support.builders import ABORT, COMMIT, Rec, batch, marker
from tests.support.log_layout import LogDir
from tests.support.texts import has_facts

pytestmark = [pytest.mark.spark, pytest.mark.slow]
PAGE = Path(__file__).parents[4] / "docs" / "reference/record-rules.md"

# `a1` is the event with the id 1 under the key a, `a-` is a tombstone, and a bar begins the next partition.
TOPICS = {
    "in": "a1 a2 a3 | b4 b5",
    "all": "b4 a1 b5 a2 a3",
    "firsts": "a1 b4",
    "rest": "a2 a3 b5",
    "cancelled": "a1 a1 a3 b4 b5",
    "more": "a1 a2 a3 a3 b4 b5",
    "invented": "a1 c9",
    "swapped": "a1 a3 a2 b4 b5",
    "scattered": "a1 | a2",
    "pairs": "a1 a1 b4 b4",
    "lines": "a1 a1 a1 b4",
    "users": "a1 b4 a-",
    "deleted-twice": "a1 b4 a- a-",
    "mirror": "b4 a1 a-",
    "undeleted": "a- a1 b4",
    "nulls": "a- b-",
    "back": "a1 b4 a- a2",
    "part-eu": "a1 a2 a3",
    "part-us": "b4 b5",
    "cleaned": "a1 b2 c-",
    "none": "",
    "cased": "a1 A2",
    "recased": "A2 a1",
}
ID = "by: value.id"
CASES = [
    ("same_keys: from: in, to: firsts", "unknown", {"fewer": 2}),
    ("same_keys: from: in, to: all", "unknown", {"ambiguous": 2}),
    ("same_keys: from: in, to: cancelled", "unknown", {"ambiguous": 2}),
    ("same_keys: from: in, to: more", "failed", {"ambiguous": 2, "repeated": 1}),
    ("same_keys: from: in, to: firsts, deduplicates: true", "passed", {}),
    ("same_keys: from: in, to: rest, deduplicates: true", "failed", {"repeated": 1}),
    ("same_keys: from: in, to: firsts, by: value", "failed", {"missing": 3}),
    (f"same_keys: from: in, to: all, {ID}", "passed", {}),
    (f"same_keys: from: in, to: cancelled, {ID}", "failed", {"missing": 1, "repeated": 1}),
    ("same_keys: from: in, to: all, by: [key, header.id]", "passed", {}),
    ("same_keys: from: deleted-twice, to: users", "failed", TOMBSTONES_REPEAT),
    ("same_keys: from: users, to: mirror", "passed", {}),
    (f"same_keys: from: users, to: mirror, {ID}", "passed", {}),
    ("same_keys: from: users, to: firsts, by: record", "failed", {"missing_tombstone": 1}),
    (f"same_keys: from: firsts, to: users, {ID}", "failed", {"extra_tombstone": 1}),
    ("same_keys: from: users, to: firsts, tombstones: ignore", "passed", {}),
    (
        "same_keys: from: users, to: nulls",
        "failed",
        {"extra_tombstone": 1, "missing": 2},
    ),
    ("same_keys: from: back, to: users", "failed", {"too_few": 1}),
    (f"same_keys: from: in, to: [firsts, rest], {ID}", "passed", {}),
    (f"same_keys: from: in, to: [all, none], {ID}", "passed", {}),
    (f"same_keys: from: in, to: [all, firsts], {ID}", "failed", {"repeated": 2}),
    (f"same_keys: from: in, to: [firsts, absent], {ID}", "unknown", "absent"),
    (f"same_keys: from: part-*, to: all, {ID}", "passed", {}),
    (f"same_keys: from: part-*, to: part-eu, {ID}", "unknown", "part-eu"),
    (f"same_keys: from: in, to: {{topic: avro, by: value.order.id}}, {ID}", "passed", {}),
    (
        "same_keys: from: {topic: in, by: header.id}, to: proto, by: value.id",
        "failed",
        {"missing": 1},
    ),
    (f"same_keys: from: in, to: retried, {ID}", "failed", {"missing": 1}),
    (
        f"same_keys: from: firsts, to: poisoned, {ID}",
        "unknown",
        "poisoned-0@1",
    ),
    (f"unique: topic: poisoned, {ID}", "unknown", "poisoned-0@1"),
    ("unique: topic: in, by: header.other", "unknown", "header.other"),
    ("unique: topic: cleaned", "passed", " 2 "),
    ("unique: topic: absent-*", "unknown", "absent-*"),
    (f"subset: from: in, to: firsts, {ID}", "passed", {}),
    ("subset: from: users, to: firsts", "passed", {}),
    (f"subset: from: in, to: invented, {ID}", "failed", {"extra": 1}),
    (f"subset: from: in, to: pairs, {ID}", "failed", {"repeated": 2}),
    ("subset: from: in, to: pairs", "unknown", {"ambiguous": 2}),
    (f"subset: from: in, to: none, {ID}", "unknown", "none"),
    ("fan_out: from: firsts, to: pairs, times: 2", "passed", {}),
    (
        "fan_out: from: firsts, to: lines, times: 2",
        "failed",
        {"repeated": 1, "too_few": 1},
    ),
    ("fan_out: from: firsts, to: lines, times: 1..", "passed", {}),
    ("fan_out: from: firsts, to: part-eu, times: 1..", "failed", {"missing": 1}),
    (f"same_order: from: in, to: all, {ID}", "passed", {}),
    (f"same_order: from: in, to: [firsts, rest], {ID}", "passed", {}),
    (f"same_order: from: in, to: swapped, {ID}", "failed", {"reordered": 1}),
    ("same_order: from: users, to: undeleted", "failed", {"reordered": 1}),
    ("same_order: from: in, to: scattered", "unknown", {"spread": 1}),
    ("same_order: from: in, to: invented", "unknown", {"unmatched": 1}),
    ("same_order: from: pairs, to: firsts", "unknown", {"ambiguous": 2}),
    (f"ordered: topic: all, {ID}", "passed", {}),
    (f"ordered: topic: back, {ID}", "passed", {}),
    ("ordered: topic: swapped, by: header.id", "failed", {"reordered": 1}),
    ("ordered: topic: all, by: key", "unknown", "all-0@0"),
    (f"same_keys: from: floats, to: float-texts, {ID}", "passed", {}),
    (f"same_keys: from: floats, to: firsts, {ID}", "passed", {}),
    ("unique: topic: cased", "passed", {}),
    (f"same_order: from: cased, to: recased, {ID}", "passed", {}),
    (f"ordered: topic: recased, {ID}", "passed", {}),
]
SPLIT = [f"fan_out: from: in, to: [all, rest], {ID}", "counts: part-*: 3"]
SUITE = [
    ("expect_table_row_count_to_equal", {"value": 2}),
    ("expect_column_values_to_match_regex", {"column": "transactional_id", "regex": "^pay-.*$"}),
    ("expect_column_values_to_not_be_null", {"column": "absent"}),
    ("expect_column_max_to_be_between", {"column": "producer_id", "max_value": 3}),
]


def make_events(text, encode=lambda number: b'{"id": %d}' % number):
    return [
        Rec(key.encode(), None)
        if number == "-"
        else Rec(key.encode(), encode(int(number)), headers=(("id", number.encode()),))
        for key, number in text.split()
    ]


def write_logs(folder):
    broker = LogDir(folder)
    write_restart(broker)
    for topic, partitions in TOPICS.items():
        horizon = builders.NOW_MS if topic == "cleaned" else None
        for number, text in enumerate(partitions.split("|")):
            batches = [batch(0, make_events(text), delete_horizon_ms=horizon)] if text else []
            broker.segment(topic, number, batches)
    broker.cleaner_offsets["cleaned", 0] = 3
    for topic, records in {
        "avro": make_events(TOPICS["all"], lambda number: frame(1, encode_avro(str(number)))),
        "proto": make_events("a1 a2 a3 b4", lambda number: encode_proto(str(number))),
        "floats": make_events("a1 b4", lambda number: b'{"id": %d.0}' % number),
        "float-texts": make_events("a1 b4", lambda number: b'{"id": "%d.0"}' % number),
        "poisoned": [*make_events("a1"), Rec(b"b", b"{"), Rec(b"b", b"{}")],
    }.items():
        broker.segment(topic, 0, [batch(0, records, codec=builders.GZIP)])
    # The event 5 is only in an aborted transaction, which spans two segments and encloses a committed one.
    aborted, committed = ({"producer_id": number, "producer_epoch": 0} for number in (1, 2))
    for offset, text, writer in (
        (0, "a1", aborted),
        (1, "a1 a2 a3 b4", committed),
        (5, "b5", aborted),
    ):
        records = make_events(text)
        data = batch(offset, records, transactional=True, base_sequence=offset // 5, **writer)
        broker.segment("retried", 0, [data])
    broker.segment("retried", 0, [marker(6, COMMIT, **committed), marker(7, ABORT, **aborted)])
    broker.finish()


def write_settings(file, rules, more=""):
    kinds = {}
    for kind, _, rule in (text.partition(": ") for text in rules):
        kinds.setdefault(kind, []).append(f"{{{rule}}}")
    lines = [f"    {kind}: [{', '.join(entries)}]\n" for kind, entries in kinds.items()]
    file.write_text(f"gate:\n  records:\n{''.join(lines)}{more}")
    return str(file)


def write_suite(file, expectations):
    entries = [{"type": kind, "kwargs": arguments} for kind, arguments in expectations]
    file.write_text(json.dumps({"name": "team", "expectations": entries}))


@pytest.fixture(scope="module")
def run(spark, tmp_path_factory):
    root = tmp_path_factory.mktemp("events")
    write_logs(root / "logs")
    (root / "1.avsc").write_text(json.dumps(ORDER))
    (root / "shop.proto").write_text(PROTO)
    write_suite(root / "suite.json", SUITE)
    formats = [
        "formats: topic: avro, schema: .",
        "formats: topic: pro*, schema: shop.proto, message: Order",
    ]
    more = "  suites: {table: silver.transaction, file: suite.json}\n  data_docs: true"
    file = write_settings(root / "audit.yaml", [case[0] for case in CASES] + SPLIT + formats, more)
    return audit.run(spark, load(file, {"inputs": str(root / "logs"), "output": str(root / "out")}))


@pytest.fixture
def checks(run):
    return {check["name"]: check for check in run.summary["expectations"]}


@pytest.mark.parametrize(("text", "outcome", "expected"), CASES, ids=[case[0] for case in CASES])
def test_rules_on_events(run, tmp_path, text, outcome, expected):
    (rule,) = load(write_settings(tmp_path / "audit.yaml", [text]), {}).gate.records.rules
    assert_answer(run.summary, rule.name.removeprefix("records."), outcome, expected)


@pytest.mark.full
def test_all_rules_read_each_log_once(spark, tmp_path, monkeypatch):
    def read_and_note(*arguments):
        for rows in read_events(*arguments):
            with (tmp_path / "reads").open("a") as file:
                file.write("." * rows["remark"].to_pylist().count("offsets"))
            yield rows

    monkeypatch.setattr(matching, "read_events", read_and_note)
    write_logs(tmp_path / "logs")
    rules = [f"{kind}: from: in, to: all, {ID}" for kind in ("same_keys", "same_order")]
    file = write_settings(tmp_path / "audit.yaml", [*rules, "unique: topic: all", "counts: in: 5"])
    audit.run(
        spark, load(file, {"inputs": str(tmp_path / "logs"), "output": str(tmp_path / "out")})
    )
    assert (tmp_path / "reads").read_text() == "..."


def test_redaction_refuses_a_pattern_that_would_miss_a_topic(spark, tmp_path):
    LogDir(tmp_path / "logs").segment("pay-store-changelog", 0, [batch()])
    places = {"inputs": str(tmp_path / "logs"), "output": str(tmp_path / "out")}
    with pytest.raises(UsageError, match="full names"):
        audit.run(spark, load(None, {**places, "redact": True, "gate.records.unique": "pay-*"}))


def test_each_topic_of_a_fan_out_or_pattern_is_a_case(checks):
    names = [
        "fan_out.in:all:by_value.id",
        "fan_out.in:rest:by_value.id",
        "counts.part-eu",
        "counts.part-us",
    ]
    assert [checks[f"records.{name}"]["outcome"] for name in names] == ["passed", "failed"] * 2


def test_offences_are_located(checks):
    for name, places in {
        "same_keys.in:cancelled": "cancelled-0@0 cancelled-0@1 in-0@1",
        "same_keys.in:retried": "in-1@1",
        "same_order.in:swapped": "swapped-0@1 swapped-0@2",
        "unique.poisoned": "poisoned-0@1 poisoned-0@2",
    }.items():
        examples = " ".join(checks[f"records.{name}:by_value.id"]["evidence"][1:])
        assert re.findall(r"\S+@\d+", examples) == places.split()


def test_reports_lead_with_a_broken_rule(run, capsys):
    folder, broken = Path(run.output_dir), "more: 1 key occurs more often than in in"
    first_case = next(iter(next(iter(junitparser.JUnitXml.fromfile(str(folder / "junit.xml"))))))
    assert first_case.result[0].message.startswith(f"{broken}. Not decided: 2 keys")
    page = (folder / "report.html").read_text()
    assert broken in page.partition("</li>")[0]
    terminal.show(run, "text")
    _, *command = shlex.split(list_next_commands(capsys.readouterr().out)[0])
    output = ["--output", str(folder.parents[1])]
    for arguments in (
        command,
        ["show", *output],
        ["show", "more", *output],
        ["show", "more-0@3", *output],
    ):
        assert cli.run(arguments) == 0
        assert capsys.readouterr().out.startswith(f"FAILED    {broken}")
    assert cli.run(command) == 0
    assert re.search(r"^Next .* show more-0@\d+ ", capsys.readouterr().out, re.M)


def test_a_teams_suite_is_in_junit_and_data_docs(run):
    folder = Path(run.output_dir)
    suites = junitparser.JUnitXml.fromfile(str(folder / "junit.xml"))
    regex, highest, absent, count = (
        case for suite in suites for case in suite if case.name.startswith("suites.team.")
    )
    assert (regex.is_failure, absent.is_error, count.is_passed) == (True, True, True)
    assert has_facts(regex.result[0].message, 2, 2)
    assert regex.result[0].text.count("first_step_offset=") == 2
    assert highest.result[0].message.endswith(" 7")
    pages = "".join(file.read_text() for file in (folder / "data_docs").rglob("*.html"))
    assert "records.unique.cleaned" in pages
    assert APPLICATION not in pages
    assert APPLICATION in html.unescape(pages)


def test_gate_keeps_a_suite_and_does_not_pass_a_changed_one(run, tmp_path, capsys):
    output = shutil.copytree(Path(run.output_dir).parents[1], tmp_path / "out")
    write_suite(tmp_path / "suite.json", SUITE[:1])
    for more, exit_code, unmet in (
        ("  suites: {table: silver.transaction, file: suite.json}", 3, ["unknown"]),
        ("", 1, ["failed", "failed"]),
    ):
        file = write_settings(
            tmp_path / "audit.yaml", ["counts: in: 5"], f"  rules: {{severity: none}}\n{more}"
        )
        arguments = ["gate", "--output", str(output), "--conf", file, "--format", "json"]
        assert cli.run(arguments) == exit_code
        rules = select_rules(json.loads(capsys.readouterr().out), unmet[0])
        assert [rule["outcome"] for rule in rules if rule["name"].startswith("suites.")] == unmet


def test_the_page_explains_only_words_that_are_printed(checks):
    tables = PAGE.read_text().split("## Messages of record rules\n")[1].split("\n##")[0]
    printed = json.dumps(checks) + "".join(
        file.read_text() for file in (PAGE.parents[2] / "pipeline/applications/by_id").rglob("*.py")
    )
    phrases = re.findall("`(.+?)`", " ".join(re.findall(r"^\| (.+?) \|", tables, re.M)))
    assert phrases
    assert [phrase for phrase in phrases if phrase not in printed] == []


@pytest.mark.full
def test_a_suite_runs_on_every_table(spark, tmp_path):
    broker = LogDir(tmp_path / "logs")
    write_restart(broker)
    broker.finish()
    suites = []
    for name, table in TABLES.items():
        columns = (
            "expect_table_columns_to_match_ordered_list",
            {"column_list": table.add_code_names().names},
        )
        least = int(name in ("bronze.batch", "silver.lso", "gold.run", "gold.metric"))
        write_suite(
            tmp_path / name,
            [columns, ("expect_table_row_count_to_be_between", {"min_value": least})],
        )
        suites.append({"table": name, "file": str(tmp_path / name)})
    places = {"inputs": str(tmp_path / "logs"), "output": str(tmp_path / "out")}
    summary = audit.run(spark, load(None, {**places, "gate.suites": suites})).summary
    own = [check for check in summary["expectations"] if check["name"].startswith("suites.")]
    assert [check for check in own if check["outcome"] != "passed"] == []
    assert len(own) == 2 * len(TABLES)
