"""`show` agrees with a real consumer and with kafka-consumer-groups, for every partition and group."""

import re

import pytest
from confluent_kafka import (
    OFFSET_BEGINNING,
    OFFSET_STORED,
    Consumer,
    KafkaException,
    TopicPartition,
)

from jobs import cli
from pipeline.answers.logs.contents import Content
from pipeline.detect.hangs import left_behind
from pipeline.storage.tables.run_tables import RunTables
from schemas import gold
from tests.broker.conftest import VERSION_PARAMS, run_lab
from tests.broker.test_groups import (
    TOPIC,
    add_offsets,
    commit_offset,
    join_group,
    make_coordinators,
)
from tests.lab.clients import _poll_until_end
from tests.lab.copying import copy
from tests.lab.lab import AUDIT_SETTINGS, wait_until
from tests.lab.raw import RawProducer
from tests.spark.audits import list_findings, run_audit

pytestmark = [pytest.mark.broker, pytest.mark.spark, pytest.mark.slow, pytest.mark.full]

PARTITIONS = {
    (TOPIC, 0): "BLOCKED",
    (TOPIC, 1): "CLEAR",
    ("held", 0): "BLOCKED",
    ("cut", 0): "CLEAR",
}
GROUPS = {
    "classic": (TOPIC, 1, 1, "UNKNOWN"),  # It also had partition 0, and has no commit for it.
    "in-abort": (TOPIC, 1, 5, "CLEAR"),
    "on-marker": (TOPIC, 1, 11, "CLEAR"),
    "at-end": (TOPIC, 1, 12, "CLEAR"),
    "waiting": ("held", 0, 2, "BLOCKED"),
    "pending": (TOPIC, 0, 1, "WAITING"),
    "passed": ("cut", 0, 2, "REMOVED"),
    "deleted": ("cut", 0, 13, "REMOVED"),
}
"""The topic, partition and offset that each group commits, and the first word of its answer."""
TOOL = "kafka-consumer-groups.sh --bootstrap-server <host:port> --describe"


def _connect(lab, group):
    return Consumer(
        {"bootstrap.servers": lab.cluster.bootstrap, "group.id": group, "isolation.level": "read_committed",
         "enable.auto.commit": False, "enable.partition.eof": True, "auto.offset.reset": "earliest",
         "fetch.wait.max.ms": 10}
    )  # fmt: skip


def _count_received(lab, group, *place):
    with _connect(lab, group) as consumer:
        consumer.assign([TopicPartition(*place)])
        return len(list(_poll_until_end(consumer)))


def _play(lab):
    for topic, count in ((TOPIC, 2), ("held", 1), ("cut", 1)):
        lab.create_topic(topic, count)
    make_coordinators(lab)
    writer = RawProducer(lab.raw, "writer", timeout_ms=900_000)
    for commits in (True, False, True):
        for place in PARTITIONS:
            writer.add_and_produce(*place)
        writer.end(commits=commits)
    lab.wait_for_state("writer", "CompleteCommit")
    lab.ask.delete_records("cut", 0)
    RawProducer(lab.raw, "sink-0-1", timeout_ms=900_000).add_and_produce("held", 0)
    later = RawProducer(lab.raw, "sink-0-2")
    later.add_and_produce("held", 0)
    later.add_and_produce("cut", 0)
    lab.commit(later)
    for protocol in ("classic", "classic", "consumer")[: 3 if lab.cluster.bumps else 2]:
        join_group(lab, protocol).close()
    for group, (*place, _) in GROUPS.items():
        with _connect(lab, group) as consumer:
            consumer.commit(offsets=[TopicPartition(*place)], asynchronous=False)
    lab.ask.delete_group("deleted")
    add_offsets(writer, "pending")
    commit_offset(writer, "pending", 3)
    (disk,) = lab.cluster.brokers[0].disks.values()
    wait_until(lambda: "cut 0 12" in (disk / "log-start-offset-checkpoint").read_text())
    wait_until(lambda: "cut 0 16" in (disk / "replication-offset-checkpoint").read_text())


@pytest.fixture(scope="module", params=VERSION_PARAMS)
def lab(request, tmp_path_factory):
    settings = {
        "log.flush.start.offset.checkpoint.interval.ms": 500,
        "replica.high.watermark.checkpoint.interval.ms": 500,
    }
    yield from run_lab(request.param, tmp_path_factory.mktemp("show") / "lab", settings)


def _list_readable_counts(text):
    return list(map(int, re.findall(rf"(\d+) (?:{'|'.join(Content.READABLE.value)})", text)))


def test_show_agrees_with_consumers_and_tools(lab, spark, tmp_path, capsys, monkeypatch):
    def show(question, *, is_joined=True):
        capsys.readouterr()
        assert cli.run(["show", question, "--output", str(output)]) == 0
        printed = capsys.readouterr().out
        return re.sub(r"\n +", " ", printed) if is_joined else printed

    monkeypatch.setattr(left_behind, "_MIN_AGE_MS", 0)
    _play(lab)
    output, started_ms = tmp_path / "output", copy(lab.cluster, tmp_path / "logs")
    result = run_audit(
        spark, tmp_path / "logs", output, copy_started_ms=started_ms, **AUDIT_SETTINGS
    )

    for (topic, partition), label in PARTITIONS.items():
        text, (stable, end) = show(f"{topic}-{partition}"), lab.ask.fetch_ends(topic, partition)
        assert text.startswith(label), text
        assert re.findall(r"\d+", re.search(r"^Offsets .*", text, re.M)[0])[:2] == [
            str(stable),
            str(end),
        ]
        received = _count_received(lab, "reader", topic, partition, OFFSET_BEGINNING)
        assert received in _list_readable_counts(text)

    table = lab.ask.run_line(f"{TOOL} --all-groups")
    rows = {
        row[0]: row[1:6] for row in map(str.split, table.splitlines()) if row and row[0] in GROUPS
    }
    assert rows.keys() == GROUPS.keys() - {"deleted"}
    answers = {group: show(group) for group in GROUPS}
    assert [text.split()[0] for text in answers.values()] == [
        label for *_, label in GROUPS.values()
    ], answers
    for group, (topic, partition, offset, end, lag) in rows.items():
        assert re.search(rf"{topic}-{partition}:\D+{offset}\D+{end}\D+{lag}\b", answers[group])
        if group != "pending":
            left = sum(_list_readable_counts(answers[group]))
            assert left == _count_received(lab, group, topic, int(partition), OFFSET_STORED), group
    with (
        _connect(lab, "pending") as consumer,
        pytest.raises(KafkaException, match=r"UNSTABLE|TIMED_OUT"),
    ):
        consumer.committed([TopicPartition(TOPIC, 0)], timeout=1)
    assert re.search(r"\b11\D+COMMIT", answers["on-marker"])
    assert re.search(r"(?mi)^REMOVED\D+13\b", answers["deleted"])
    assert re.search(r"(?m)^Members\D+4\b", answers["classic"])  # Two members came and went.
    assert re.search(r"\b14\D+cut-0", show(table))

    metrics = RunTables(str(output), result.summary["run_id"]).read(gold.METRIC).to_pylist()
    lags = {row["application"]: row["value"] for row in metrics if row["name"] == "group_lag"}
    assert lags == {group: int(row[4]) for group, row in rows.items()}
    rebalances = [row for row in metrics if row["name"] == "group_rebalances"]
    assert sum(row["value"] for row in rebalances if row["application"] == "classic") == 4

    describe, terminate, confirm = re.findall(
        r"^ +(kafka-transactions.*)", show("held-0", is_joined=False), re.MULTILINE
    )
    assert any(terminate in finding["advice"] for finding in list_findings(result))
    assert re.search(r"\b(\d{13})\b", answers["waiting"])[1] in lab.ask.run_line(describe)
    if lab.cluster.bumps:
        count = sum(row["value"] for row in rebalances if row["application"] == "consumer")
        assert re.search(rf"(?m)^Members\D+{count:.0f}\b", show("consumer"))
        lab.ask.run_line(terminate)
        wait_until(lambda: _count_received(lab, "reader", "held", 0, OFFSET_BEGINNING) == 9)
        assert "Empty" in lab.ask.run_line(confirm).split()
