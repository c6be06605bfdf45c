"""`fetch` and the audit of an address, on one broker with TLS, SASL and ACLs."""

import os
import pty
import re
import subprocess
import sys
import time
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition
from kafka.protocol.admin import AlterClientQuotasRequest

import kafka_transaction_audit as kta
from jobs import cli
from kafka_transaction_audit.testing import KafkaAudit, UncheckedAuditWarning
from pipeline.bronze.cluster.fetch import cluster as fetch
from pipeline.bronze.coverage.fetches import fetched_copies
from pipeline.bronze.coverage.fetches.fetched_copies import THROTTLED
from pipeline.bronze.coverage.report import summarise_coverage
from pipeline.detect.damaged_log import ONLY_ON_DISKS
from pipeline.gold.registry.extents import describe_detectors, find_unmet_needs
from pipeline.model.detector_state import Extent
from pipeline.run.verdict import selection
from pipeline.settings.sections import Selection
from pipeline.storage.tables.run_tables import RunTables
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.broker.conftest import FAULTS, VERSION_PARAMS, VERSIONS
from tests.e2e.processes import ROOT, run_module
from tests.lab.clients import start_producer
from tests.lab.fetching import SECRET, list_alarms, run_fetch, write_batches
from tests.lab.lab import wait_until
from tests.lab.raw import RawProducer, check
from tests.lab.secured import PASSWORD, run_secured
from tests.support import harness
from tests.support.counts import IS_LARGE
from tests.support.doubts import list_doubts
from tests.support.texts import has_facts, list_messages

pytestmark = [pytest.mark.broker, pytest.mark.slow]
BULK_BATCHES = 200
STARTED_MS = time.time_ns() // 1_000_000
HANGS = {
    ("late", "not_in_transaction"),
    ("orphan", "orphan_producer"),
    ("zombie", "epoch_mismatch"),
}
usually_one_version = pytest.mark.parametrize(
    "lab", VERSIONS if IS_LARGE else VERSIONS[:1], indirect=True
)


@pytest.fixture(scope="module", params=VERSION_PARAMS)
def lab(request, tmp_path_factory):
    settings = FAULTS | {"quota.window.num": 2, "auto.create.topics.enable": "true"}
    folder = tmp_path_factory.mktemp("fetch")
    with run_secured(request.param, folder / "lab", settings) as lab:
        for _ in range(2):  # The second would fetch what the first had created.
            assert run_fetch(folder / "empty", *_log_in(lab))["partitions"] == 0
        write_batches(lab, lab.create_topic("bulk", 1), BULK_BATCHES)
        lab.write_orphan(lab.create_topic("orphan", 1))
        for topic in ("late", "zombie", "legal"):
            producer = RawProducer(lab.routed, lab.create_topic(topic, 1), timeout_ms=900_000)
            producer.add_and_produce(topic, 0)
            lab.commit(producer)
            if topic == "zombie":
                RawProducer(lab.routed, topic)
            (producer.add_and_produce if topic == "legal" else producer.produce)(topic, 0)
        yield lab


def _log_in(lab, listener="SASL_SSL", **login):
    return lab.build_options(listener, lab.build_login(**login))


def _list_hangs(findings):
    return {(row[2], row[1]) for row in list_alarms(findings) if row[0] == "hanging_transaction"}


def _find_files(folder, *texts):
    files = (file for file in Path(folder).rglob("*") if file.is_file())
    return [file.name for file in files if any(text in file.read_bytes() for text in texts)]


def _commit(lab, topic, keys, writer=0):
    producer = start_producer(lab, f"writer-of-{topic}-{writer}")
    producer.begin_transaction()
    for key in keys:
        producer.produce(topic, SECRET, str(key), timestamp=STARTED_MS + key)
    producer.commit_transaction()


def test_one_fetch_decides_every_hang_and_stores_no_payload(lab, tmp_path):
    answer = run_fetch(tmp_path, *_log_in(lab))
    assert answer["stored_bytes"] < answer["fetched_bytes"] / 100
    assert _find_files(tmp_path, SECRET, PASSWORD.encode()) == []
    audit = harness.read(tmp_path)
    assert (_list_hangs(audit.findings), list_doubts(audit)) == (HANGS, [])
    notes = audit.plan.log_dirs[0].fetch
    assert notes.topic_settings["bulk"]["min.insync.replicas"] == "1"
    assert notes.broker_settings["transaction.partition.verification.enable"] == "false"
    states = describe_detectors(audit, find_unmet_needs(audit))
    assert states["visibility"].extent is Extent.WITH_EXCEPTIONS
    assert ONLY_ON_DISKS in states["damaged_log"].text
    assert run_fetch(tmp_path, *_log_in(lab))["fetched_bytes"] == 0


def test_since_reaches_back_to_open_transactions(lab, tmp_path):
    since_ms = time.time_ns() // 1_000_000
    answer = run_fetch(tmp_path, *_log_in(lab), "--since", str(since_ms))
    assert has_facts(answer["notes"][1], "bulk-0", 16 * BULK_BATCHES)
    audit = harness.read(tmp_path)
    assert (_list_hangs(audit.findings), list_doubts(audit)) == (HANGS, [])
    coverage = summarise_coverage(audit)
    selection.check(Selection(since_ms=since_ms), RunTables("", ""), coverage)
    with pytest.raises(kta.UsageError, match="--since "):
        selection.check(Selection(since_ms=since_ms + 3_600_000), RunTables("", ""), coverage)


def test_deleted_and_recreated_topics_are_noticed(lab, tmp_path):
    for topic in ("gone", "again"):
        write_batches(lab, lab.create_topic(topic), 2)
    run_fetch(tmp_path, *_log_in(lab))
    for topic in ("gone", "again"):
        lab.ask.delete(topic)
    write_batches(lab, lab.create_topic("again", 1), 3)
    note = run_fetch(tmp_path, *_log_in(lab))["notes"][1]
    assert note.startswith(f"again-0: {fetched_copies._CHANGES['re-created']}")
    assert [folder.name for folder in tmp_path.glob("*/[ag]*-?")] == ["again-0"]


@pytest.mark.parametrize("denied", ["Read", "Describe"])
def test_missing_rights_are_named_and_the_rest_is_judged(lab, tmp_path, denied):
    rules = ["allow Read topic *", "allow Describe id *", "allow Describe cluster kafka-cluster"]
    run_fetch(tmp_path, *lab.create_user(*rules))
    options = lab.create_user(*rules, *{"deny Read topic __*", f"deny {denied} topic __*"})
    reason = run_fetch(tmp_path, *options, exit_code=3)["missing"][0]
    assert all(name in reason for name in (TXN_TOPIC, "TOPIC_AUTHORIZATION_FAILED"))
    assert denied == "Read" or OFFSETS_TOPIC in reason
    audit = harness.read(tmp_path)
    assert reason in list_doubts(audit)
    assert _list_hangs(audit.findings) == HANGS
    assert find_unmet_needs(audit)["marker_audit"]


@pytest.mark.full
def test_a_denied_topic_is_noticed_without_describe_on_the_cluster(lab, tmp_path):
    rules = ["allow Read topic *", "allow Describe id *"]
    _commit(lab, lab.create_topic("deleted", 1), [1])
    lab.ask.delete("deleted")
    notes = " ".join(run_fetch(tmp_path / "whole", *lab.create_user(*rules))["limits"])
    assert "ACL" in notes
    assert "DescribeConfigs" in notes
    options = lab.create_user(*rules, "deny Read topic late", "deny Describe topic late")
    (reason,) = run_fetch(tmp_path / "denied", *options, exit_code=3)["missing"]
    assert reason.startswith("late ")
    assert reason in list_doubts(harness.read(tmp_path / "denied"))


@pytest.mark.parametrize("job", ["fetch", "audit"])
def test_mistakes_are_one_line(lab, tmp_path, capsys, job):
    def fail(*options):
        code = cli.run([job, "--output", str(tmp_path), *options])
        (line,) = list_messages(capsys.readouterr().err)
        return f"{code} {line}"

    assert "password" in fail(*_log_in(lab, password="wrong"))
    assert lab.closed_address in fail(*lab.build_options("HIDDEN", {}))
    assert "--bootstrap-server" in fail("--payloads")
    assert "'bulk'" in fail(*_log_in(lab), "--topics", "bulg")
    assert "50M" in fail(*_log_in(lab), "--max-bytes-per-second", "fast")
    assert fail(*_log_in(lab), "--input", str(ROOT / "conf")).startswith("2 ")


def test_a_killed_fetch_showed_its_progress_and_is_continued(lab, tmp_path):
    options = [*_log_in(lab), "--topics", "bulk"]
    command = [sys.executable, "-m", "jobs", "fetch", "--output", tmp_path, *options]
    screen, terminal = pty.openpty()
    with subprocess.Popen(
        [*command, "--max-bytes-per-second", "100K"], cwd=ROOT, stderr=terminal
    ) as process:
        try:
            wait_until(lambda: any(tmp_path.glob("*/bulk-0/*.headers")))
            (file,) = tmp_path.glob("*/bulk-0/*.headers")
            first_bytes = file.stat().st_size
            wait_until(lambda: file.stat().st_size > first_bytes)
        finally:
            process.kill()
    shown = os.read(screen, 1 << 16).decode()
    os.close(screen)
    os.close(terminal)
    assert re.search(r"\b3\.\d+ [kMG]B", shown)
    assert re.search(r"\d%.*\d s\b", shown)
    assert "copy.json" in " ".join(list_doubts(harness.read(tmp_path)))
    assert 2_000_000 < run_fetch(tmp_path, *options)["fetched_bytes"] < 16_000 * BULK_BATCHES
    (bulk,) = harness.read(tmp_path).list_replayed("bulk")
    assert (bulk.history_start_offset, bulk.log_end_offset) == (0, 16 * BULK_BATCHES)


@pytest.mark.full
def test_a_quota_slows_the_fetch_down_and_loses_nothing(lab, tmp_path):
    quota = ([("client-id", "limited")], [("consumer_byte_rate", 400_000.0, False)])
    check(lab.raw.ask(AlterClientQuotasRequest[0]([quota], False)).entries[0].error_code)
    whole = run_fetch(tmp_path / "free", *_log_in(lab), "--payloads")
    assert _find_files(tmp_path / "free", SECRET)
    started = time.monotonic()
    options = lab.build_options("SASL_SSL", lab.build_login() | {"client.id": "limited"})
    limited = run_fetch(tmp_path / "limited", *options)
    assert limited["fetched_bytes"] == whole["fetched_bytes"]
    assert (THROTTLED in whole["notes"], THROTTLED in limited["notes"]) == (False, True)
    assert time.monotonic() - started > 4


@pytest.mark.spark
@pytest.mark.full
@usually_one_version
def test_the_command_judges_contents_and_leaves_no_secret(lab, tmp_path):
    lab.create_topic("doubled", 1)
    for writer in range(2):
        _commit(lab, "doubled", range(20), writer)
    (tmp_path / "audit.yaml").write_text("{deep: true, gate: {records: {unique: doubled}}}")
    output = tmp_path / "output"
    options = [*_log_in(lab), "--output", output, "--conf", tmp_path / "audit.yaml"]
    options += ["--spark", "--conf", "spark.eventLog.enabled=true"]
    options += ["--conf", f"spark.eventLog.dir={output}", "--conf", "spark.eventLog.compress=false"]
    process = run_module("jobs", *options)
    print(process.stdout)
    assert process.returncode == 1, process.stderr
    assert re.search(r"\d [kMG]B", process.stderr)
    assert "doubled: 20 " in process.stdout
    details = run_module("jobs", "report", "--details", "--output", output).stdout
    assert f"kafka-transactions.sh --bootstrap-server {options[1]} --command-config" in details
    findings = kta.open_run(output).findings.to_dict("records")
    assert _list_hangs(findings) == HANGS
    assert "doubled" in {row["topic"] for row in findings if row["code"] == "content_duplicate"}
    assert _find_files(output, b"SparkListenerTaskEnd")
    assert _find_files(output, SECRET, PASSWORD.encode()) == []
    assert run_fetch(output / "fetched", *_log_in(lab))["fetched_bytes"] == 0


@pytest.mark.spark
@pytest.mark.full
@pytest.mark.parametrize("is_growing", [False, True])
def test_the_fixture_finds_a_loss_unless_records_still_arrive(
    lab, tmp_path, spark, monkeypatch, is_growing
):
    source, target = (lab.create_topic(f"{name}-{is_growing}") for name in ("orders", "invoices"))
    _commit(lab, source, range(10))
    _commit(lab, target, range(7))
    if is_growing:
        announce = fetch._announce_size
        monkeypatch.setattr(
            fetch, "_announce_size", lambda *values: _commit(lab, source, [10]) or announce(*values)
        )
    monkeypatch.setattr(fetch, "fetch_log", None)  # Only Spark's tasks still have it.
    run = KafkaAudit(tmp_path)(
        lab.cluster.bootstrap,
        topics=[source, target],
        same_keys={"from": source, "to": target},
        settings={"redact": True},
    )
    assert run.verdict == ("unknown" if is_growing else "failed"), run
    with pytest.raises(AssertionError, match=r"on\s+their\s+way" if is_growing else "3 keys"):
        run.assert_passed()
    assert _find_files(tmp_path, SECRET, b"writer-of", lab.cluster.bootstrap.encode()) == []
    assert not list(tmp_path.rglob("*.headers"))


@pytest.mark.spark
@pytest.mark.full
@usually_one_version
def test_the_fixture_warns_of_pending_records_and_finds_a_loss_among_due_ones(lab, tmp_path, spark):
    source, target = (lab.create_topic(name, 1) for name in ("relay-in", "relay-out"))
    _commit(lab, source, range(10))
    _commit(lab, target, range(7))
    with closing(
        Consumer({"bootstrap.servers": lab.cluster.bootstrap, "group.id": "relay"})
    ) as consumer:
        consumer.commit(offsets=[TopicPartition(source, 0, 11)], asynchronous=False)
    audit = partial(KafkaAudit(tmp_path), lab.cluster.bootstrap, topics=[source, target])
    entry = {"group": "relay", "outputs": target, "outputs_per_input": 1, "by": "key"}
    with pytest.warns(UncheckedAuditWarning, match="10 pending"):
        audit(settings={"applications": [entry]}).assert_passed()
    with pytest.raises(AssertionError, match="7 arrived, 0 pending, 3 lost"):
        audit(settings={"applications": [entry | {"max_delay": "1s"}]}).assert_passed()


@pytest.mark.full
def test_a_log_without_its_last_batches_is_complete_if_it_is_compacted(lab, tmp_path):
    """The files are as the cleaner leaves them if it removes all that precedes an empty active segment."""
    for policy in ("compact", "delete"):
        lab.create_topic(f"tail-{policy}", 1, cleanup_policy=policy)
        _commit(lab, f"tail-{policy}", range(3))
    lab.stop()
    for folder in lab.cluster.brokers[0].folder.glob("data/tail-*"):
        (folder / f"{10:020d}.log").touch()
    lab.start()
    answer = run_fetch(tmp_path, *_log_in(lab), "--topics", "tail-*", exit_code=3)
    (reason,) = answer["missing"]
    assert all(name in reason for name in ("tail-delete-0", "remote.fetch.max.wait.ms"))
    (log,) = harness.read(tmp_path).list_replayed("tail-compact")
    assert (log.log_end_offset, log.history_start_offset) == (4, 10)
    for policy in ("compact", "delete"):
        lab.ask.delete(f"tail-{policy}")


def test_findings_equal_those_of_the_stopped_disk(lab, tmp_path):
    run_fetch(tmp_path, *_log_in(lab))
    lab.stop()
    disk = harness.find(lab.cluster.brokers[0].folder / "data")
    assert list_alarms(harness.find(tmp_path)) == list_alarms(disk)
