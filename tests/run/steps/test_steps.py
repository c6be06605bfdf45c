"""`ingest`, `replay` and `detect` as separate steps give what one audit gives, and never use stale tables."""

import gzip
import json
import os
import re
import shutil
import signal
import uuid
from pathlib import Path
from unittest import mock

import pytest
from deltalake import DeltaTable

from jobs import cli, lock
from pipeline import audit
from pipeline.bronze.cluster.fetch import audit_input as fetch_input
from pipeline.bronze.inputs.inventory import Plan, SourceFile
from pipeline.bronze.inputs.plan import build_plan
from pipeline.model.errors import AuditError
from pipeline.model.installation import DEFAULT_SAMPLE
from pipeline.run.expiry import expire_runs
from pipeline.run.run_folders import STEPS
from pipeline.run.steps import handover, run_state
from pipeline.run.steps.second_read import KEEP_INPUT
from pipeline.settings import secret
from pipeline.settings.config import Config
from pipeline.storage import unfinished
from pipeline.storage.places import RemotePlace
from pipeline.storage.tables import stored
from schemas import bronze, gold, silver
from tests.e2e.processes import run_module
from tests.fetch.served import Log, Served
from tests.reliability.stored import RUN, assert_same_run
from tests.run.stages.test_audit_redacted import KEY, read_everything, read_ids
from tests.spark.audits import kill_at, run_audit
from tests.storage import released
from tests.storage.servers import make_bucket, use_server
from tests.support import builders, s3_server
from tests.support.log_layout import LogDir
from tests.support.recordings import recording
from tests.support.texts import has_parts

pytestmark = [pytest.mark.spark, pytest.mark.usefixtures("spark")]
NOW = ("--now", "2026-12-01T00:00:00Z")
DUPLICATES = "deep: true\ngate: {records: {unique: orders}}\n"


def run_step(step, output, *options):
    """Runs a command in the shared session, and returns its exit code."""
    return cli.run([step, "--output", str(output), "--run-id", RUN, *NOW, *map(str, options)])


def read_summary(output):
    return json.loads(Path(output, "runs", RUN, "summary.json").read_text())


def read_message(capsys):
    printed = capsys.readouterr()
    return " ".join((printed.out + printed.err).split())


def write_settings(folder, text):
    (folder / "audit.yaml").write_text(text)
    return "--conf", folder / "audit.yaml"


def make_resent_batches():
    records = [builders.Rec(b"%d" % key, b"value") for key in range(20)]
    writer = {"producer_epoch": 0, "base_sequence": 0}
    return [builders.batch(20 * at, records, producer_id=at, **writer) for at in range(2)]


def write_duplicates(folder):
    broker = LogDir(folder)
    broker.segment("orders", 0, make_resent_batches())
    broker.finish()
    return folder


def list_unread_checks(output):
    doubts = read_summary(output)["doubts"]
    return [doubt["message"].split()[0] for doubt in doubts if doubt["kind"] == "not_read_again"]


@pytest.fixture(scope="module")
def outputs(spark, tmp_path_factory):
    """The output of one audit in `whole`, and those after `ingest` and `replay`. Their input is gone."""
    folder = tmp_path_factory.mktemp("steps")
    logs = shutil.copytree(recording("06") / "logs", folder / "logs")
    options = ("--input", logs, "--fail-on", "minor")
    assert run_step("audit", folder / "whole", *options) == 1
    assert run_step("ingest", folder / "ingested", *options) == 0
    shutil.rmtree(logs)
    assert run_step("replay", shutil.copytree(folder / "ingested", folder / "replayed")) == 0
    return folder


@pytest.fixture
def replayed(outputs, tmp_path):
    return shutil.copytree(outputs / "replayed", tmp_path / "output")


def test_three_steps_give_what_one_audit_gives(outputs, replayed):
    assert run_step("detect", replayed) == 1
    assert_same_run(replayed, outputs / "whole")


def test_a_step_says_what_it_wrote_and_what_comes_next(tmp_path, capsys):
    assert cli.run(["ingest", "--output", str(tmp_path)]) == 0
    message = read_message(capsys)
    assert "bronze.batch: 398 " in message
    assert f"replay --output {tmp_path}/self-check --run-id 2026" in message
    assert "UNKNOWN" not in message


def test_only_a_bare_step_reads_the_sample(outputs, tmp_path, monkeypatch):
    def list_inputs(*arguments):
        with mock.patch("jobs.run._audit", side_effect=AuditError("stop")) as start:
            cli.run(arguments)
        return [call.args[0].inputs for call in start.call_args_list]

    monkeypatch.chdir(tmp_path)
    assert list_inputs("replay") == [(str(DEFAULT_SAMPLE / "logs"),)]
    assert list_inputs("replay", "--run-id", RUN) == []
    shutil.copytree(outputs / "ingested", "audit-output", dirs_exist_ok=True)
    assert list_inputs("replay") == [()]


def test_a_missing_step_is_named(outputs, tmp_path, capsys):
    assert run_step("detect", outputs / "ingested") == 2
    assert re.search(r"replay .*--run-id", read_message(capsys))
    assert run_step("replay", outputs / "ingested", "--run-id", "nigth") == 2
    assert re.search(f"nigth.*'{RUN}'", read_message(capsys))
    assert cli.run(["detect", "--output", str(tmp_path)]) == 2
    assert re.search(f"{re.escape(str(tmp_path))} .*--output", read_message(capsys))
    assert run_step("replay", released.unpack(tmp_path), "--run-id", released.RUNS[-1]) == 2
    assert has_parts(read_message(capsys), f"{released.RUNS[-1]} ... /steps ... --input")


def test_between_steps_the_next_one_is_named(outputs, capsys):
    output = outputs / "ingested"
    for job in (["gate"], ["report", "--run-id", RUN], ["show"]):
        assert cli.run([*job, "--output", str(output)]) == 2
        assert f"replay --output {output} --run-id {RUN}" in read_message(capsys)


def test_the_gate_does_not_repeat_an_older_verdict_between_steps(spark, outputs, tmp_path):
    output, logs = shutil.copytree(outputs / "whole", tmp_path / "output"), recording("06") / "logs"
    run_audit(spark, logs, output, stage="ingest", run_id="later")
    assert unfinished.list_runs(str(output)) == ["later"]
    assert cli.run(["gate", "--output", str(output)]) != 0
    assert "unfinished_audit" in [doubt["kind"] for doubt in read_summary(output)["doubts"]]


def test_a_killed_ingest_withdraws_the_result_of_another_input(spark, outputs, tmp_path, capsys):
    output = shutil.copytree(outputs / "whole", tmp_path / "output")
    logs = shutil.copytree(recording("06") / "logs", tmp_path / "logs")
    next(logs.glob("**/*.log")).unlink()
    with kill_at("before bronze.entry"):
        run_audit(spark, logs, output, stage="ingest", run_id=RUN)
    for table in (*silver.TABLES, *gold.TABLES):
        # A proof belongs to the output, and not to the run that made it.
        assert stored.list_runs(table, str(output)) == ({RUN} if table is gold.PROOF else set())
    assert not (output / "runs" / RUN).exists()
    assert not (output / "runs" / "latest").exists()
    for step in ("replay", "detect"):
        assert cli.run([step, "--output", str(output)]) == 2
        assert has_parts(read_message(capsys), f"ingest ... {RUN} ... ingest")
    assert run_step("gate", output) == 2


def test_a_killed_replay_is_not_continued(spark, replayed, capsys):
    own = Config(stage="replay", output=str(replayed))
    config, earlier, _ = handover.take_over(own, ())
    with kill_at("after silver.replica"):
        audit.run(spark, config, earlier=earlier)
    assert run_step("detect", replayed) == 2
    assert re.search(r"replay .*--run-id", read_message(capsys))


def test_deleted_rows_are_noticed(replayed, capsys):
    DeltaTable(stored.locate(silver.PARTITION_TXN, str(replayed))).delete("marker_offset IS NULL")
    assert run_step("detect", replayed) == 4
    assert "silver.partition_txn " in read_message(capsys)
    shutil.rmtree(replayed / "bronze" / "entry")
    assert run_step("replay", replayed) == 4
    assert has_parts(read_message(capsys), "bronze ... ingest")


def test_the_summary_of_another_attempt_is_not_used(outputs, replayed):
    """Such a summary often has the same number of rows."""
    rows = stored.read_small_table(silver.PARTITION_SUMMARY, str(replayed))
    others = [tuple((row | {"is_open": False, "record_count": 0}).values()) for row in rows]
    stored.replace_rows(others, silver.PARTITION_SUMMARY, str(replayed), RUN)
    assert run_step("detect", replayed) == 1
    assert_same_run(replayed, outputs / "whole")


def test_a_moved_summary_is_kept_and_a_removed_one_is_not_needed(replayed):
    own = Config(stage="detect", output=str(replayed))
    handover.take_over(own, ())
    assert stored.list_runs(silver.PARTITION_SUMMARY, own.output) == {RUN}
    shutil.rmtree(stored.locate(silver.PARTITION_SUMMARY, own.output))
    assert handover.take_over(own, ()).record.origin.run_id == RUN


@pytest.mark.parametrize(
    ("file", "content", "code", "words"),
    [
        ("replay.json", b'{"format": 2}', 2, f"replay ... {RUN} ... ingest"),
        ("replay.json", b"[]", 4, "replay.json"),
        ("state.json.gz", b"{}", 4, "state.json.gz"),
        ("state.json.gz", gzip.compress(b'{"plan": 1}', mtime=0), 4, "state.json.gz"),
    ],
    ids=["format", "record", "not gzip", "state"],
)
def test_other_content_is_refused(replayed, capsys, file, content, code, words):
    (replayed / "steps" / RUN / file).write_bytes(content)
    assert run_step("detect", replayed) == code
    assert has_parts(read_message(capsys), words)


def assert_is_refused(step, output, capsys, file):
    with mock.patch("jobs.run._audit", side_effect=AssertionError("the step began")):
        assert run_step(step, output) == 4
    assert f"{file} " in read_message(capsys)


@pytest.mark.parametrize("step", ["replay", "detect"])
def test_the_state_of_another_input_is_refused(replayed, capsys, step):
    state = handover.read_state(str(replayed), RUN)._replace(replicas=[])
    content = run_state.encode_state(state, is_redacted=False)
    (replayed / "steps" / RUN / "state.json.gz").write_bytes(content)
    assert_is_refused(step, replayed, capsys, "state.json.gz")


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ('"redaction": null', '"redaction": {}'),
        ('"bronze.batch"', '"bronze.other"'),
        ('"severity": "minor"', '"severity": "critical"'),
        ('"withheld": []', '"withheld": ["suppressions"]'),
    ],
)
def test_an_edited_record_is_refused(replayed, capsys, old, new):
    record = replayed / "steps" / RUN / "replay.json"
    assert old in record.read_text()
    record.write_text(record.read_text().replace(old, new))
    assert_is_refused("detect", replayed, capsys, "replay.json")


def test_the_record_of_another_step_or_run_is_refused(replayed, capsys):
    folder = replayed / "steps" / RUN
    shutil.copytree(folder, folder.with_name("other"))
    assert run_step("replay", replayed, "--run-id", "other") == 4
    assert "ingest.json " in read_message(capsys)
    shutil.copy(folder / "ingest.json", folder / "replay.json")
    assert_is_refused("detect", replayed, capsys, "replay.json")


def test_a_step_with_a_wrong_output_writes_nothing(tmp_path):
    assert run_step("replay", tmp_path / "misspelt") == 2
    assert run_step("detect", tmp_path) == 2
    assert list(tmp_path.iterdir()) == []


def test_a_step_waits_for_an_ingest_that_has_written_nothing_yet(tmp_path, capsys):
    with lock.hold(str(tmp_path)):
        assert run_step("replay", tmp_path) == 4
    assert "--wait" in read_message(capsys)


def test_a_step_takes_the_lock(replayed, capsys):
    with lock.hold(str(replayed)):
        assert run_step("detect", replayed) == 4
    assert "--wait" in read_message(capsys)


def test_what_is_stored_expires_with_its_run(replayed):
    os.utime(replayed / "runs" / RUN / "summary.json", (1, 1))
    row = ("later", 1, "cluster", "passed", 0, 0, True, "{}", None, None)
    stored.replace_rows([row], gold.RUN, str(replayed), "later")
    shutil.copytree(replayed / "runs" / RUN, replayed / "runs" / "later", copy_function=shutil.copy)
    expire_runs(str(replayed), 2)
    assert STEPS.list_runs(str(replayed)) == {RUN}
    expire_runs(str(replayed), 1)
    assert STEPS.list_runs(str(replayed)) == set()


def test_the_state_keeps_any_path_but_no_credentials(outputs, tmp_path):
    def store(plan):
        state = handover.read_state(str(outputs / "ingested"), RUN)._replace(plan=plan)
        content = run_state.encode_state(state, is_redacted=False)
        assert b"hunter2" not in gzip.decompress(content)
        return run_state.decode_state(content).plan

    Served({("orders", 0): Log().append(b"".join(make_resent_batches()))}).fetch_into(tmp_path)
    for source in (tmp_path, recording("14a") / "logs"):
        plan = build_plan([str(source)])
        assert store(plan) == run_state.hide_private_parts(plan, is_redacted=False)
        assert store(plan).files == plan.files
    remote = [
        RemotePlace("1-1", f"s3://{login}b/k", "b/k").encode() for login in ("", "u:hunter2@")
    ]
    paths = ["/not-utf-8-\udcff", *remote]
    files = tuple(SourceFile(path, "name", "log", 0, 1, 1, 1, "orders") for path in paths)
    kept = store(Plan((), "cluster", (), (), files, (), ())).files
    assert [file.path for file in kept] == [*paths[:2], ""]


@pytest.mark.full
def test_maintenance_and_repeated_steps_change_nothing(outputs, replayed):
    def maintain(tables):
        for table in tables:
            delta = DeltaTable(stored.locate(table, str(replayed)))
            if "producer_id" in table.names:
                delta.optimize.z_order(["producer_id"])
            delta.vacuum(0, dry_run=False, enforce_retention_duration=False)

    maintain([bronze.ENTRY])
    assert run_step("replay", replayed) == 0
    maintain(silver.TABLES)
    for _ in range(2):
        assert run_step("detect", replayed) == 1
        assert_same_run(replayed, outputs / "whole")
    assert len(stored.read_completed_runs(str(replayed))) == 1


@pytest.mark.full
def test_logs_that_cannot_be_read_again_are_not_checked(tmp_path, capsys):
    logs, output = write_duplicates(tmp_path / "logs"), tmp_path / "output"
    assert run_step("ingest", output, "--input", logs, *write_settings(tmp_path, DUPLICATES)) == 0
    assert KEEP_INPUT.format(step="detect") in read_message(capsys)
    assert (run_step("replay", output), run_step("detect", output)) == (0, 1)
    assert list_unread_checks(output) == []
    (segment,) = logs.glob("**/*.log")
    segment.write_bytes(b"".join(reversed(make_resent_batches())))
    run_step("detect", output)
    assert list_unread_checks(output) == ["gate.records"]
    assert "content_duplicate" in (output / "runs" / RUN / "findings.jsonl").read_text()
    shutil.rmtree(logs)
    assert (run_step("replay", output), run_step("detect", output)) == (0, 3)
    assert list_unread_checks(output) == ["deep:", "gate.records"]


@pytest.mark.full
def test_later_steps_need_no_cluster(tmp_path, monkeypatch, capsys):
    served = Served({("orders", 0): Log().append(b"".join(make_resent_batches()))})
    output, deep = tmp_path / "output", write_settings(tmp_path, "deep: true\n")
    fetched = served.fetch_into(output / fetch_input.FOLDER)
    with monkeypatch.context() as patch:
        patch.setattr(fetch_input, "check_cluster", lambda _: served.cluster_id)
        patch.setattr(fetch_input, "fetch_cluster", lambda *_: fetched)
        address = served.connection.bootstrap_server
        assert run_step("ingest", output, "--bootstrap-server", address, *deep) == 0
    assert "--payloads" in read_message(capsys)
    monkeypatch.setattr(fetch_input, "connect", lambda _: pytest.fail("the cluster was asked"))
    assert (run_step("replay", output), run_step("detect", output)) == (0, 3)
    assert list_unread_checks(output) == ["deep:"]


@pytest.mark.full
def test_later_steps_of_a_redacted_run_need_no_key(outputs, tmp_path, monkeypatch, capsys):
    logs = shutil.copytree(recording("06") / "logs", tmp_path / "host-7")
    output, whole = tmp_path / "output", tmp_path / "whole"
    options = ("--input", logs, *write_settings(tmp_path, "redact: true\n"))
    monkeypatch.setenv(secret.VARIABLE, KEY)
    assert (run_step("audit", whole, *options), run_step("ingest", output, *options)) == (1, 0)
    monkeypatch.delenv(secret.VARIABLE)
    assert (run_step("replay", output), run_step("detect", output)) == (0, 1)
    assert_same_run(output, whole)
    ids, text = read_ids(outputs / "whole", RUN), read_everything(output)
    assert [name for name in (*ids, "host-7", KEY) if name in text] == []
    assert run_step("detect", output, "--transactional-id", min(ids)) == 2
    assert secret.VARIABLE in read_message(capsys)


@pytest.mark.full
def test_killed_processes_are_repeated_alone(outputs, tmp_path):
    logs = shutil.copytree(recording("06") / "logs", outputs / "logs")
    run = ("--output", tmp_path, "--run-id", RUN, *NOW)
    for step, point, code in (
        (("ingest", "--input", logs, "--fail-on", "minor"), "after bronze.entry", 0),
        (("replay",), "after silver.transaction", 0),
        (("detect",), "after gold.finding", 1),
    ):
        killed = run_module("tests.reliability.one_run", point, *step, *run)
        assert killed.returncode == -signal.SIGKILL, killed.stderr
        repeated = run_module("tests.reliability.one_run", "", *step, *run)
        assert repeated.returncode == code, repeated.stderr
        shutil.rmtree(logs, ignore_errors=True)
    assert_same_run(tmp_path, outputs / "whole")


@pytest.mark.full
def test_steps_meet_in_a_bucket(outputs, monkeypatch):
    with s3_server.start_moto() as endpoint:
        use_server(make_bucket(endpoint), monkeypatch)
        output = f"s3://audits/{uuid.uuid4().hex}"
        for step, code in (
            (("ingest", "--input", recording("06") / "logs"), 0),
            (("replay",), 0),
            (("detect",), 1),
        ):
            process = run_module("jobs", *step, "--output", output, "--run-id", RUN)
            assert process.returncode == code, process.stderr
        expected = released.read_statuses(str(outputs / "whole"), RUN)
        assert released.read_statuses(output, RUN) == expected
