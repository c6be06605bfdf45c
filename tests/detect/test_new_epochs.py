"""Records that a producer sends again in a new epoch: the sign in the headers, and the proof in the records."""

import json
from typing import NamedTuple

import pytest

from jobs import cli
from pipeline.bronze.cluster.fetch import audit_input
from pipeline.bronze.inputs.plan import build_plan
from pipeline.gold.registry.limits import count_limits
from pipeline.model.errors import AuditError
from pipeline.model.limits import Limit
from pipeline.settings.config import Config
from pipeline.wire.header import read_header
from tests.fetch.served import Log, Served
from tests.spark.audits import list_findings, run_audit
from tests.support import builders, harness
from tests.support.builders import NOW_MS, Rec
from tests.support.log_layout import LogDir
from tests.support.score import read_findings
from tests.support.shared_fixtures import shared_fixture

pytestmark = pytest.mark.spark
PROOF = "new_epoch"
SIGN = "epoch_overlap"


class Sent(NamedTuple):
    epoch: int
    records: list[Rec]
    producer_id: int = 1
    has_append_time: bool = False


def send(epoch, *seconds, **fields):
    """One batch. Records of the same second are equal, unless the fields differ."""
    records = [
        Rec(b"k%d" % second, b"payload %d" % second, NOW_MS + 1000 * second)._replace(**fields)
        for second in seconds
    ]
    return Sent(epoch, records)


def encode(history):
    offset = 0
    sequences = {}
    for epoch, records, producer_id, has_append_time in history:
        sequence = sequences.get((producer_id, epoch), 0)
        yield builders.batch(
            offset,
            records,
            producer_id=producer_id,
            producer_epoch=epoch,
            base_sequence=sequence,
            codec=builders.GZIP if offset % 2 else builders.NONE,
            log_append_time=has_append_time,
            max_timestamp_ms=NOW_MS + 60_000 + offset if has_append_time else None,
        )
        sequences[producer_id, epoch] = sequence + len(records)
        offset += len(records)


def write_logs(root, histories):
    """The last batch of each log is in a segment of its own."""
    log = LogDir(root, 1)
    for topic, history in histories.items():
        *earlier, last = encode(history)
        log.segment(topic, 0, earlier)
        log.segment(topic, 0, [last], base_offset=read_header(last).base_offset)
    log.finish()
    return root


def list_ranges(audit):
    """Returns the class and the offsets of the alarms, by topic."""
    found = {}
    for finding in audit.detect():
        if finding.severity != "info":
            offsets = [(span.first_offset, span.last_offset) for span in finding.ranges]
            found.setdefault(finding.topic, []).append((finding.label, offsets))
    return {topic: sorted(findings) for topic, findings in found.items()}


START = [send(0, 0), send(0, 1), send(0, 2, 3, 4)]
RESENT = [*START, send(2, 3, 4, 5)]
CLOCK_SET_BACK = [*START, send(2, 3, 4, 5, value=b"others")]
UNORDERED = [send(0, 9), send(0, 1), send(0, 8, 2, 7, 3)]
ONE_LATE = [send(0, 0 if second == 20 else second) for second in range(1, 31)]
HEALTHY = {
    "one-epoch": START,
    "goes-on": [*START, send(1, 5, 6)],
    "other-producer": [*START, send(1, 3, 4)._replace(producer_id=2)],
    "event-times": [*UNORDERED, send(1, 4, 6)],
    "whole-seconds": [send(0, 1), send(0, 1, key=b"b"), send(0, 2), send(1, 2)],
    "append-time": [sent._replace(has_append_time=True) for sent in (*START, send(1, 5))],
}
OVERLAPPING = {
    "resent": RESENT,
    "one-record": [send(0, 0), send(0, 1), send(1, 1, 2)],
    "three-times": [*RESENT, send(4, 4, 5, 6)],
    "interleaved": [*START, send(1, 3), send(0, 9)._replace(producer_id=2), send(1, 4, 5)],
    "tombstones": [send(0, 0), send(0, 1, 2, value=None), send(1, 1, 2, value=None)],
    "threads": [send(0, 1), send(0, 0), send(0, 2, 9), send(1, 2, 9)],
    "late-event": [*ONE_LATE, send(1, 28, 29, 30)],
    "late-event-too-few": [*ONE_LATE, send(1, 29, 30)],
    "other-values": CLOCK_SET_BACK,
    "other-keys": [*START, send(1, 3, 4, key=b"other")],
    "other-headers": [*START, send(1, 3, 4, headers=(("attempt", b"2"),))],
    "other-times": [*START, send(1, 3, 4, timestamp_ms=NOW_MS + 2500)],
    "repeats-anyway": [send(0, 0), send(0, 1, 1), send(1, 1, 2)],
    "resent-events": [*UNORDERED, send(1, 2, 7, 3, 5)],
    "resent-append-time": [s._replace(has_append_time=True) for s in (*START, send(1, 2, 3, 4))],
}
PROVEN = {
    "resent": [(PROOF, [(5, 6)])],
    "one-record": [(PROOF, [(2, 2)])],
    "three-times": [(PROOF, [(5, 6)]), (PROOF, [(8, 9)])],
    "interleaved": [(PROOF, [(5, 5), (7, 7)])],
    "tombstones": [(PROOF, [(3, 4)])],
    "threads": [(PROOF, [(4, 5)])],
    "late-event": [(PROOF, [(30, 32)])],
}


@shared_fixture
def of_copy(root):
    audit = harness.read(write_logs(root, HEALTHY | OVERLAPPING))
    return list_ranges(audit), count_limits(audit)


def test_a_copy_proves_the_exact_offsets(of_copy):
    found, limits = of_copy
    assert found == PROVEN
    assert limits[Limit.UNORDERED_EPOCHS] == 5


@shared_fixture
def with_deep(root):
    healthy = {topic: HEALTHY[topic] for topic in ("event-times", "append-time")}
    audit = harness.read(write_logs(root, healthy | OVERLAPPING), Config(deep=True))
    return list_ranges(audit), count_limits(audit)


def test_deep_also_compares_without_a_sign_and_reports_each_repeat_once(with_deep):
    found, limits = with_deep
    for topic in ("repeats-anyway", "late-event-too-few"):  # `content_duplicate` needs no proof.
        assert {label for label, _ in found.pop(topic)} == {"resent"}
    assert found == PROVEN | {
        "resent-events": [(PROOF, [(6, 8)])],
        "resent-append-time": [(PROOF, [(5, 7)])],
    }
    assert Limit.UNORDERED_EPOCHS not in limits


class Cluster(Served):
    """Notes from which offsets it is asked for records."""

    def __init__(self, histories):
        super().__init__({(topic, 0): Log() for topic in histories})
        self.asked = []
        for topic, history in histories.items():
            for batch in encode(history):
                self[topic, 0].append(batch)

    def before_fetch(self, key, offset):
        self.asked.append((key[0], offset))


def fetch_and_audit(cluster, root, monkeypatch):
    fetched = cluster.fetch_into(root)
    cluster.asked.clear()
    plan = audit_input.offer_payloads(build_plan([str(root)]), fetched, fetched.source)
    monkeypatch.setattr(harness, "build_plan", lambda _: plan)
    return list_ranges(harness.read(root))


@pytest.mark.slow
def test_a_running_cluster_is_asked_only_for_the_batches_of_a_sign(tmp_path, monkeypatch):
    cluster = Cluster(HEALTHY | {"resent": RESENT})
    monkeypatch.setattr(audit_input, "Client", lambda *_: cluster)
    assert fetch_and_audit(cluster, tmp_path, monkeypatch) == {"resent": PROVEN["resent"]}
    assert cluster.asked[0] == ("resent", 2)
    assert {topic for topic, _ in cluster.asked} == {"resent"}


@pytest.mark.slow
def test_a_sign_stays_if_the_cluster_does_not_answer(tmp_path, monkeypatch):
    def refuse(*_):
        raise AuditError("no broker answers")

    monkeypatch.setattr(audit_input, "Client", refuse)
    found = fetch_and_audit(Cluster({"resent": RESENT}), tmp_path, monkeypatch)
    assert found == {"resent": [(SIGN, [(5, 7)])]}


def print_dump(topic, history, *, has_payloads=True):
    """Returns what `kafka-dump-log.sh --print-data-log` prints, or else `--deep-iteration`."""
    text = f"Dumping /data/{topic}-0/{0:020d}.log\nLog starting offset: 0\n"
    position = 0
    for (_, records, _, _), batch in zip(history, encode(history), strict=True):
        head = read_header(batch)
        text += (
            f"baseOffset: {head.base_offset} lastOffset: {head.base_offset + len(records) - 1} "
            f"count: {len(records)} baseSequence: {head.base_sequence} "
            f"lastSequence: {head.base_sequence + len(records) - 1} producerId: {head.producer_id} "
            f"producerEpoch: {head.producer_epoch} partitionLeaderEpoch: 0 isTransactional: false isControl: false "
            f"deleteHorizonMs: OptionalLong.empty position: {position} CreateTime: {head.max_timestamp_ms} "
            f"size: {len(batch)} magic: 2 compresscodec: none crc: {head.crc} isvalid: true\n"
        )
        position += len(batch)
        for number, record in enumerate(records):
            content = (
                f" key: {record.key.decode()} payload: {record.value.decode(errors='replace')}"
            )
            text += (
                f"| offset: {head.base_offset + number} CreateTime: {record.timestamp_ms} "
                f"keySize: {len(record.key)} valueSize: {len(record.value)} sequence: {head.base_sequence + number} "
                f"headerKeys: [{','.join(key for key, _ in record.headers)}]{content if has_payloads else ''}\n"
            )
    return text


def resend(first, second):
    return [send(0, 0), send(0, 1, 2, **first), send(1, 1, 2, **second)]


@shared_fixture
def of_dump(root):
    lines = {"value": b"two\nlines"}
    histories = {
        "resent": RESENT,
        "lines": resend(lines, lines),
        "other-lines": resend(lines, {"value": b"two\nwords"}),
        "other-values": CLOCK_SET_BACK,
        "binary": resend({"value": b"\x00\xfe"}, {"value": b"\x00\xff"}),
        "headers": resend({"headers": (("id", b"1"),)}, {"headers": (("id", b"2"),)}),
    }
    root.mkdir(exist_ok=True)
    for topic, history in histories.items():
        (root / f"{topic}.txt").write_text(print_dump(topic, history), "utf-8")
    (root / "windows.txt").write_text(print_dump("windows", resend(lines, lines)), newline="\r\n")
    (root / "sizes.txt").write_text(print_dump("sizes", RESENT, has_payloads=False))
    return list_ranges(harness.read(root))


def test_a_dump_proves_only_what_it_prints(of_dump):
    assert of_dump == {
        "resent": [(PROOF, [(5, 6)])],
        "lines": [(PROOF, [(3, 4)])],
        "windows": [(PROOF, [(3, 4)])],
        "binary": [(SIGN, [(3, 4)])],
        "headers": [(SIGN, [(3, 4)])],
        "sizes": [(SIGN, [(5, 6)])],
    }


def audit_fetched(spark, cluster, folder, output, *, has_payloads, **settings):
    """Returns the exit code and the findings that have not ended, for a copy that `fetch` has made."""
    cluster.fetch_into(folder, cluster__payloads=has_payloads)
    result = run_audit(spark, folder, output, **settings)
    return result.exit_code, {
        (row["topic"], row["class"])
        for row in list_findings(result)
        if row["severity"] != "info" and row["status"] != "ended"
    }


@pytest.mark.slow
def test_one_audit_with_payloads_or_accept_settles_a_sign(spark, tmp_path):
    cluster = Cluster({"resent": RESENT, "clock": CLOCK_SET_BACK, "late": [*ONE_LATE, send(1, 0)]})
    output = tmp_path / "output"

    def audit(has_payloads):
        folder = tmp_path / str(has_payloads)
        return audit_fetched(spark, cluster, folder, output, has_payloads=has_payloads)

    assert audit(has_payloads=False) == (3, {("resent", SIGN), ("clock", SIGN)})
    options = [f"--output={output}", f"--suppressions={tmp_path / 'accepted.yaml'}"]
    terms = ["--reason=r", "--owner=o", "--expires=2099-01-01"]
    (run,) = output.glob("runs/run-*")
    signs = [row["finding_id"] for row in read_findings(run) if row["class"] == SIGN]
    assert cli.run(["accept", *signs, *terms, *options]) == 0
    assert cli.run(["gate", *options]) == 0
    assert audit(has_payloads=True) == (1, {("resent", PROOF)})
    assert audit(has_payloads=False) == (1, {("resent", PROOF)})
    stored = b"".join(file.read_bytes() for file in output.rglob("*") if file.is_file())
    assert b"payload 3" not in stored


@pytest.mark.slow
def test_the_two_epochs_may_be_in_two_nights(spark, tmp_path):
    output = tmp_path / "output"

    def audit(night, history):
        logs = LogDir(tmp_path / night, 1)
        logs.segment("orders", 0, list(encode(history)))
        logs.finish()
        result = run_audit(spark, tmp_path / night, output, incremental=True, run_id=night)
        summary = json.loads((output / "runs" / night / "summary.json").read_text())
        assert (summary["night"]["continued_from"] is None) == (night == "monday")
        return [
            (row["class"], row["first_offset"], row["last_offset"], row["status"])
            for row in list_findings(result)
            if row["severity"] != "info"
        ]

    assert audit("monday", START) == []
    assert audit("tuesday", [*START, send(2, 3)]) == [(PROOF, 5, 5, "new")]
    assert audit("wednesday", [*START, send(2, 3), send(2, 4, 5)]) == [(PROOF, 5, 6, "open")]
