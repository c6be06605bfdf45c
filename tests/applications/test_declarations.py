"""The setting `applications`: its mistakes, its way through the steps, and the exit codes of whole audits."""

import json
import random
import re
from pathlib import Path
from shutil import unpack_archive

import pytest

from jobs import show
from pipeline.answers.paste.files import read_text_file
from pipeline.model.errors import ConfigError
from pipeline.run.steps import step_settings
from pipeline.run.verdict import rejudge
from pipeline.settings.applications import is_continued_by, read_stored_application
from pipeline.settings.config import Config, load
from pipeline.settings.values import EMPTY
from tests.applications.simulated import Broker, Service
from tests.spark.audits import list_findings, run_audit

BILLING = {"group": "billing", "outputs": "invoices", "outputs_per_input": 1}
REWINDS = Path(__file__).parents[1] / "faults" / "stale-member-commits"


def load_text(tmp_path, text):
    (tmp_path / "own.yaml").write_text(text)
    return load(str(tmp_path / "own.yaml"), {})


@pytest.mark.parametrize(
    ("entry", "message"),
    [
        ("outputs: b, outputs_per_input: 1", "group or checkpoint"),
        ("group: a, outputs_per_input: 1", "outputs is missing"),
        ("group: a, by: key", "outputs is missing"),
        ("group: a, outputs: b", "outputs_per_input"),
        ("group: , outputs: b, outputs_per_input: 1", f"group: {EMPTY}"),
        ("group: a, outputs: b, outputs_per_input: 1, output: c", "'outputs'"),
        ("group: a, outputs: [], outputs_per_input: 1", "applications.0.outputs: "),
        ("group: a, outputs: b*, outputs_per_input: 1", "'b*'"),
        ("group: a, outputs: __consumer_offsets, outputs_per_input: 1", "outputs: __consumer_offsets"),
        ("group: a, outputs: [b, b], outputs_per_input: 1", "applications: "),
        ("group: a, outputs: b, outputs_per_input: 0.5", "{min: 0, max: 1}"),
        ("group: a, outputs: b, outputs_per_input: -1", "applications.0.outputs_per_input: "),
        ("group: a, outputs: b, outputs_per_input: [1, 3]", "applications.0.outputs_per_input: "),
        ("group: a, outputs: b, outputs_per_input: {min: 2, max: 1}", "applications.0.outputs_per_input: "),
        ("group: a, outputs: b, outputs_per_input: {min: 0}", "applications.0.outputs_per_input: "),
        ("group: a, outputs: b, outputs_per_input: {mx: 1}", "'max'"),
        ("group: a, checkpoint: /c, outputs: b, outputs_per_input: 1", "group or checkpoint"),
        ("checkpoint: /c, outputs: b, outputs_per_input: 1", " by"),
        ("group: a, outputs: {table: t}, outputs_per_input: 1", "partition and offset"),
        ("group: a, outputs: {table: t, partition: p, ofset: o}, outputs_per_input: 1", "'offset'"),
        ("group: a, outputs: b, outputs_per_input: 1, by: id", "value.FIELD"),
        ("group: a, outputs: b, outputs_per_input: 1, by: {input: [key, value], output: key}", "applications.0.by: "),
        ("group: a, outputs: b, outputs_per_input: 1, by: key, max_delay: soon", "applications.0.max_delay: "),
        (f"group: a, outputs: b, outputs_per_input: 1, by: key, max_delay: {2**63}", "applications.0.max_delay: "),
        ("group: a, outputs: {table: 'jdbc:x://h?password=p'}, outputs_per_input: 1, by: key", "JDBC"),
        ("group: a, outputs: b, outputs_per_input: 1, delivery: at_least_once", "delivery"),
        ("group: a, outputs: b, outputs_per_input: 1, by: key, max_pause: 600", "600s"),
        ("group: a, outputs: {path: /t}, outputs_per_input: 1, by: key", "table, query"),
        ("group: a, outputs: b, outputs_per_input: 1, topic: c", "inputs, outputs"),
        ("group: a, outputs: [b, {table: t}], outputs_per_input: 1, by: key", "where"),
        ("group: a, outputs: [{table: t}, {table: t}], outputs_per_input: 1, by: key", "applications: "),
        ("group: a, outputs: {table: t, query: SELECT 1}, outputs_per_input: 1, by: key", "table or query"),
        ("group: a, outputs: {table: t, partition: p, offset: o}, upserts: true", "key"),
        ("group: a, outputs: {table: t, key: k, partition: p, offset: o}, outputs_per_input: 1", "upserts"),
        ("group: a, outputs: {table: t, key: O, partition: p, offset: o}, upserts: true", "key and offset"),
        ("group: a, query: SELECT 1, outputs_per_input: 1, by: key", "outputs: "),
        ("group: a, outputs: {table: t, where: offset > 1}, by: key", "beside outputs"),
        ("group: a, outputs: {table: a.b, options: {user: u}}, by: key", "Spark"),
        ("group: a, outputs: {table: t}, by: key, deduplicates: true, version: value.v", "upserts"),
        ("group: a, outputs: {table: t}, by: key, upserts: true, version: {input: key, output: [a, b]}", "number"),
        ("group: a, outputs: [{table: t}, {table: u, partition: p, offset: o}], by: key, upserts: true", "all tables"),
        ("group: a, outputs: b, by: key, outputs_per_input: 1, dead_letters: b", "dead_letters"),
        ("group: a, outputs: b, outputs_per_input: 1, dead_letters: c", "dead_letters needs by"),
        ("group: a, starts: earliest", "starts needs by"),
        ("group: a, outputs: b, by: key, outputs_per_input: 1, starts: latest", "earliest"),
        ("group: a, outputs: b, deduplicates: true", " by"),
        ("group: a, outputs: b, where: offset > 1", " by"),
        ("group: a, outputs: b, by: key, where: timestamp < now()", "applications.0.where: "),
        ("group: a, outputs: b, by: key, outputs_per_input: 1, deletes: allowed", "deletes"),
    ],
)  # fmt: skip
def test_a_mistake_is_refused_with_its_line(tmp_path, entry, message):
    with pytest.raises(ConfigError, match=rf"own\.yaml:[12]: .*{re.escape(message)}"):
        load_text(tmp_path, f"applications:\n  - {{{entry}}}\n")


def declare_query(query):
    return {"group": "a", "outputs": {"query": query}, "by": "key", "where": "key != 'secret'"}


@pytest.mark.parametrize(
    "query",
    [
        "DROP TABLE secret",
        "/* SELECT */ DELETE FROM secret",
        "SELECT 1; VACUUM secret",
        "WITH a AS (SELECT 1) INSERT INTO secret SELECT * FROM a",
        "FROM a INSERT OVERWRITE secret SELECT *",
        "SELECT reflect('secret', 'method')",
        "SELECT TRANSFORM(id) USING 'secret' FROM a",
    ],
)
def test_a_query_that_could_change_something_is_refused_without_its_text(tmp_path, query):
    with pytest.raises(ConfigError, match=r"outputs\.query") as error:
        load_text(tmp_path, json.dumps({"applications": [declare_query(query)]}))
    assert "secret" not in str(error.value)


@pytest.mark.parametrize(
    "table",
    [
        "(SELECT * FROM t WHERE token = 'planted')",
        "(select a / 2, 'planted' from t) AS rows",
        "SELECT planted FROM delta.`/lake/t`",
        "WITH a AS (SELECT planted FROM t) TABLE a",
        "t WHERE token = 'a/planted'",
        "(planted)",
        "sqlserver://host;password=planted",
        "host=db password=a/planted",
    ],
)
def test_sql_or_a_connection_is_refused_as_a_table_without_its_text(tmp_path, table):
    entry = BILLING | {"outputs": {"table": table}, "by": "key"}
    with pytest.raises(ConfigError, match=r"outputs\.table: .*query") as error:
        load_text(tmp_path, json.dumps({"applications": [entry]}))
    assert "planted" not in str(error.value)
    assert "planted" not in read_stored_application(entry).output_name


@pytest.mark.parametrize("table", ["db.order lines", "db.`a=b`", "select/day=1", "./(old) lake"])
def test_an_odd_name_of_a_table_is_accepted(tmp_path, table):
    entry = BILLING | {"outputs": {"table": table}, "by": "key"}
    (loaded,) = load_text(tmp_path, json.dumps({"applications": [entry]})).applications
    assert loaded.output_name.endswith(table.removeprefix("."))


def test_sql_is_stored_only_as_a_hash():
    query = (
        "-- it's new\nSELECT `insert into` FROM a JOIN b USING (id) WHERE c = 'secret; MERGE INTO';"
    )
    config = Config(applications=[declare_query(query)])
    stored = step_settings.dump_settings(config)
    assert "secret" not in f"{stored} {config!r}"
    assert step_settings.list_withheld(config) == ["applications"]
    assert step_settings.load_settings(stored, Config()).fingerprint() == config.fingerprint()


def test_a_declaration_keeps_its_fingerprint_of_release_1_3():
    output = {"table": "/lake/orders", "partition": "partition", "offset": "offset"}
    job = {"checkpoint": "/checkpoints/orders", "outputs": output, "outputs_per_input": 1}

    def compute(entry):
        return Config(applications=[entry]).applications[0].fingerprint

    same = [{}, {"deletes": "allowed"}, {"upserts": False}, {"outputs": [output]}]
    assert {compute(job | change) for change in same} == {"34052119150c163e"}
    assert compute(BILLING | {"by": "key"}) == "ca1acb6a1b518504"
    assert len({compute(job | {"where": where}) for where in (None, "true", "offset > 1")}) == 3


def test_an_addition_continues_a_declaration_of_release_1_4_but_its_removal_does_not():
    output = {"table": "t", "partition": "p", "offset": "o"}

    def describe(**changes):
        entry = {"group": "a", "upserts": True, "outputs": output | {"key": "id"}} | changes
        return Config(applications=[entry]).applications[0].format_declaration()

    assert describe() == describe(outputs=output, by="key.id") == "94fd72b52bee240d"
    for addition in ({"starts": "earliest"}, {"dead_letters": "d"}, {"version": "value.lsn"}):
        assert is_continued_by(describe(), describe(**addition))
        assert not is_continued_by(describe(**addition), describe())
    assert is_continued_by(describe(dead_letters="d"), describe(dead_letters=["c", "d"]))
    assert not is_continued_by(describe(version="value.a"), describe(version="value.b"))


def test_each_table_of_a_list_is_anchored_and_redacted(tmp_path):
    outputs = [{"table": "delta.`s3a://lake/secret`"}, {"table": "./secret"}]
    text = json.dumps({"applications": [BILLING | {"outputs": outputs, "by": "key"}]})
    (entry,) = load_text(tmp_path, text).applications
    assert [table.location.target for table in entry.tables] == [
        "s3a://lake/secret",
        f"{tmp_path}/secret",
    ]
    assert "secret" not in entry.redact(str.upper, str).model_dump_json()


def test_thousands_of_applications_are_accepted():
    entries = [{"group": f"group-{number}"} for number in range(6_000)]
    assert len(Config(applications=entries).applications) == 6_000


def test_the_example_of_the_manual_loads(tmp_path):
    page = (Path(__file__).parents[2] / "docs" / "guides/declared-applications.md").read_text()
    section = page.split("## Count instead of comparing\n")[1]
    config = load_text(tmp_path, section.split("```yaml\n")[1].split("```")[0])
    assert [
        (entry.outputs, entry.outputs_per_input.min, entry.outputs_per_input.max)
        for entry in config.applications
    ] == [
        (("invoices",), 1, 1),
        (("accepted", "refused"), 0, 1),
    ]


def test_a_declaration_reaches_later_steps_and_detect_may_change_it():
    declared = Config(
        applications=[BILLING | {"outputs_per_input": {"min": 1}}, {"group": "reader"}]
    )
    assert step_settings.load_settings(step_settings.dump_settings(declared), Config()) == declared
    requested = declared.model_copy(update={"stage": "detect"})
    changed, names = step_settings.apply_changes(Config(), requested, ["applications"])
    assert (changed.applications, names) == (declared.applications, ["applications"])


@pytest.mark.parametrize(
    ("options", "withheld"), [("", []), ("?endpoint_override=localhost:9", ["applications"])]
)
def test_detect_needs_an_address_again_that_was_stored_without_its_options(options, withheld):
    config = Config(applications=[{"checkpoint": f"s3://bucket/job{options}"}])
    assert step_settings.list_withheld(config) == withheld


def test_only_a_declaration_changes_the_fingerprint():
    assert "applications" not in Config().model_dump()
    assert Config(applications=[BILLING]).fingerprint() != Config().fingerprint()


@pytest.mark.full
@pytest.mark.spark
def test_exit_codes_of_a_redacted_audit_and_of_gate(spark, tmp_path, monkeypatch):
    monkeypatch.setenv("AUDIT_REDACT_KEY", "a key of sixteen characters")
    broker, output = Broker(random.Random(1)), tmp_path / "out"
    for name in ("secret-right", "secret-wrong"):
        service = Service(broker, name, count_outputs=lambda name=name: 1 + name.endswith("wrong"))
        service.output = (name.removeprefix("secret-"), 0)
        service.run(5)
    right, wrong = (
        {"group": f"secret-{name}", "outputs": name, "outputs_per_input": 1}
        for name in ("right", "wrong")
    )
    result = run_audit(
        spark, broker.write(tmp_path / "in"), output, applications=[right, wrong], redact=True
    )
    findings = [row for row in list_findings(result) if row["code"] == "declared_application"]
    assert (result.exit_code, [row["class"] for row in findings]) == (
        1,
        ["extra_output", "counted"],
    )
    # Topics keep their names, and those of the simulated inputs begin with that of the group.
    texts = (file.read_text() for file in output.glob("runs/*/*.*") if file.suffix != ".log")
    assert not any(re.search(r"secret-(right|wrong)(?!-(in|out))", text) for text in texts)

    def judge_again(*applications):
        config = Config(
            output=str(output), applications=applications, selection={"group": "secret-right"}
        )
        return rejudge.gate(config, [])

    assert judge_again(right).exit_code == 0
    changed = judge_again(right | {"outputs_per_input": 2})
    assert changed.exit_code == 3
    assert changed.summary["doubts"][0]["kind"] == "unmet_requirement"
    assert judge_again().exit_code == 0


@pytest.mark.full
@pytest.mark.spark
def test_show_warns_of_a_member_that_rewinds(spark, tmp_path, capsys):
    unpack_archive(REWINDS / "logs.tar.gz", tmp_path)
    result = run_audit(
        spark, tmp_path / "logs", tmp_path / "out", selection={"topics": "control-lake"}
    )
    assert {row["class"] for row in list_findings(result)} == {"repeated_rewind", "possible_skip"}
    for step in json.loads((REWINDS / "check.json").read_text())["steps"]:
        question = step["args"][1]
        if question == "--from":
            question = read_text_file(step["args"][2].format(here=REWINDS))
        capsys.readouterr()
        assert show.run(question, str(tmp_path / "out")) in step["exit"]
        answer = capsys.readouterr().out
        assert [pattern for pattern in step["says"] if not re.search(pattern, answer)] == []
        assert [pattern for pattern in step["never"] if re.search(pattern, answer)] == []


def test_a_bare_name_is_the_delta_table_beside_the_settings_if_there_is_one(tmp_path):
    text = "applications: [{group: sink, outputs: {table: ledger}, by: key, outputs_per_input: 1}]"
    assert load_text(tmp_path, text).applications[0].output_name == "ledger"
    (tmp_path / "ledger/_delta_log").mkdir(parents=True)
    assert load_text(tmp_path, text).applications[0].output_name == str(tmp_path / "ledger")
