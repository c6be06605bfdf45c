"""`__cluster_metadata` as Kafka's own decoder reads it, and as real controllers write it."""

import json
import re
import zipfile
from contextlib import contextmanager

import pytest

from pipeline.bronze.inputs.plan import build_plan
from pipeline.wire.internal_topics import metadata_records as records
from pipeline.wire.internal_topics.cluster_metadata import read_segment, read_snapshot
from schemas import bronze, cluster
from tests.broker.conftest import VERSIONS, run_lab
from tests.lab import artifacts
from tests.lab.lab import wait_until
from tests.lab.program import run_tool
from tests.lab.release import NEWEST
from tests.support import harness
from tests.support import metadata_records as written
from tests.support.recordings import all_recordings
from tests.support.segments import scan_bytes
from tests.support.texts import has_parts

pytestmark = [pytest.mark.broker, pytest.mark.slow]
SECRET = "hunter2-of-the-key-store"


def translate(kind, data):
    """Returns the values that the decoder has to give for a record as Kafka prints it."""

    def get(*names):
        return tuple(
            tuple(value) if isinstance(value, list) else value for value in map(data.get, names)
        )

    broker = get("brokerId", "brokerEpoch")
    partition = get("partitionId", "topicId", "replicas", "isr", "leader")
    elr, last_elr = get("eligibleLeaderReplicas", "lastKnownElr")
    match kind.removesuffix("_RECORD"):
        case "REGISTER_BROKER":
            return *broker, "registered", data["fenced"]
        case "UNREGISTER_BROKER":
            return *broker, "unregistered", True
        case "FENCE_BROKER":
            return *get("id", "epoch"), "fenced", True
        case "UNFENCE_BROKER":
            return *get("id", "epoch"), "unfenced", False
        case "BROKER_REGISTRATION_CHANGE" if "fenced" in data:
            return broker + {1: ("fenced", True), -1: ("unfenced", False)}[data["fenced"]]
        case "BROKER_REGISTRATION_CHANGE" if "inControlledShutdown" in data:
            return *broker, "shutting_down", None
        case "TOPIC":
            return get("name", "topicId")
        case "REMOVE_TOPIC":
            return get("topicId")
        case "PARTITION":
            return (
                *partition,
                data["leaderEpoch"],
                data.get("leaderRecoveryState", 0),
                elr or (),
                last_elr or (),
            )
        case "PARTITION_CHANGE":
            return *partition, data.get("leaderRecoveryState"), elr
        case "CLEAR_ELR":
            return get("topicName")
        case "CONFIG" if data["name"] in records.HARMLESS_SETTINGS:
            name = data["resourceName"]
            resource = (
                (name, None) if data["resourceType"] == 2 else (None, int(name) if name else None)
            )
            return resource + get("name", "value")
        case "PRODUCER_IDS":
            return *broker, data["nextProducerId"]
        case "BEGIN_TRANSACTION" | "END_TRANSACTION" | "ABORT_TRANSACTION":
            return records.TransactionRecord[kind.partition("_")[0]]
    return None


def compare_with_dump(files):
    """Checks every record of some segments and snapshots, and returns the types that were decoded."""
    arguments = ["--cluster-metadata-decoder", "--files", ",".join(map(str, files))]
    dump = run_tool(
        artifacts.fetch_broker(NEWEST), "org.apache.kafka.tools.DumpLogSegments", arguments
    )
    kinds = set()
    for file, text in zip(files, re.split("(?m)^Dumping ", dump)[1:], strict=True):
        expected = []
        for offset, time_ms, payload in re.findall(
            r"\| offset: (\d+) \w+: (\d+) .*? payload: (.*)", text
        ):
            printed = json.loads(payload)
            if record := translate(printed["type"], printed["data"]):
                kinds.add(printed["type"])
                expected.append((int(offset), int(time_ms), record))
        read = read_segment if file.suffix == ".log" else read_snapshot
        stretch = read(scan_bytes(file.read_bytes()), int(file.name[:20]))
        if read is read_snapshot:
            contained_ms = int(re.search(r'"lastContainedLogTimestamp":(\d+)', text)[1])
            expected = [(int(file.name[:20]) - 1, contained_ms, record) for *_, record in expected]
        assert (stretch.entries, stretch.damage) == (expected, None), file
    return kinds


def test_every_type_of_record_equals_kafkas_dump(tmp_path):
    """The recordings are of Kafka 3.3 to 4.4. The types that none of them holds are written here."""
    rare = [
        written.fence(1),
        written.fence(1, False),
        written.unregister(1),
        written.clear_elr("t"),
        written.ABORT,
    ]
    files = [
        written.write_segment(tmp_path, rare),
        written.write_snapshot(tmp_path, [written.partition()], 5),
    ]
    for folder in all_recordings():
        files += folder.glob("logs/*/__cluster_metadata-0/*.log")
    assert len(compare_with_dump(files)) == len(records.RECORD_TYPES)


def test_every_version_of_the_newest_kafka_is_known():
    with zipfile.ZipFile(artifacts.fetch_broker(NEWEST) / f"kafka-metadata-{NEWEST}.jar") as jar:
        texts = [jar.read(name).decode() for name in jar.namelist() if name.endswith("Record.json")]
    definitions = [json.loads(re.sub(r"(?m)^\s*//.*", "", text)) for text in texts]
    newest = {
        record["apiKey"]: int(record["validVersions"].split("-")[-1]) for record in definitions
    }
    assert {
        key: version for key, (version, _) in records.RECORD_TYPES.items()
    }.items() <= newest.items()


@pytest.mark.full
@pytest.mark.parametrize("version", VERSIONS)
def test_a_real_snapshot_stands_for_its_log_and_no_secret_is_stored(version, tmp_path):
    settings = {"metadata.log.max.record.bytes.between.snapshots": 500}
    with contextmanager(run_lab)(version, tmp_path / "lab", settings) as lab:
        lab.ask.configure(listener_name_other_ssl_key_password=SECRET)
        scram = f"--alter --user alice --add-config SCRAM-SHA-256=[password={SECRET}] --bootstrap-server"
        run_tool(
            lab.cluster.jars, "kafka.admin.ConfigCommand", [*scram.split(), lab.cluster.bootstrap]
        )
        lab.create_topic("orders", retention_ms="86400000")
        lab.settle()
        lab.kill()
        lab.start()  # With eligible leader replicas, Kafka calls the elections after a crash unclean.
        lab.settle()
        copied = lab.check_stopped()
    (folder,) = copied.folder.glob("logs/*/__cluster_metadata-0")
    (log,), snapshots = folder.glob("*.log"), sorted(folder.glob("*.checkpoint"))
    compare_with_dump([log, *snapshots])
    assert SECRET.encode() in log.read_bytes()
    audit = harness.read(copied.folder)
    entries = audit.tables.stored.read(bronze.ENTRY).to_pylist()
    assert entries
    rows = [entries, *map(audit.read_rows, cluster.TABLES)]
    assert not re.search(f"{SECRET}|alice|password|127.0.0.1", repr([rows, audit.findings]))
    log.unlink()
    whole, from_snapshots = audit.plan.histories[0], build_plan([str(copied.folder)]).histories[0]
    assert list(from_snapshots.resolve_setting("retention.ms").values()) == ["86400000"]
    assert from_snapshots.count_partitions("orders") == 2
    for state in from_snapshots.partitions:
        states = whole.list_states(state.topic, state.partition)
        *_, replayed = (earlier for earlier in states if earlier.offset <= state.offset)
        assert replayed[3:-2] == state[3:-2]


@pytest.mark.full
@pytest.mark.timeout(600)
def test_an_unclean_election_is_named_after_the_old_leader_has_truncated(tmp_path):
    with contextmanager(run_lab)(VERSIONS[0], tmp_path / "lab", {}, nodes=3) as lab:
        first, old, new = lab.cluster.brokers

        def wait_for_isr(*nodes):
            def has_isr():
                states = build_plan([str(first.disks["."])]).histories[0].list_states("orders", 0)
                return states and sorted(states[-1].isr) == list(nodes)

            wait_until(has_isr, lab.cluster.brokers)
            lab.disconnect()

        lab.create_placed_topic("orders", [2])
        lab.ask.configure_topic(
            "orders", unclean_leader_election_enable="true", min_insync_replicas="1"
        )
        lab.ask.reassign({("orders", 0): [2, 3]})
        wait_for_isr(2, 3)
        lab.write_traffic()
        kept = lab.ask.fetch_ends("orders", 0).read_uncommitted
        new.stop()
        wait_for_isr(2)
        lab.write_traffic()
        old.kill()
        new.start()
        wait_for_isr(3)
        old.start()
        wait_for_isr(2, 3)
        lab.write_traffic()
        finding = lab.copy_and_audit(is_live=True).find("replica_divergence", topic="orders")
    assert (finding["class"], finding["first_offset"]) == ("unclean_election", kept)
    assert has_parts(finding["title"], "broker 3 ... ISR")
