"""Services of librdkafka on three running brokers, before and after `__consumer_offsets` is compacted.

One run of the cluster gives four audits: by address and from collected copies, at both times.
"""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count

import pytest
from confluent_kafka import Consumer, TopicPartition

from kafka_transaction_audit import audit
from pipeline.storage.tables.run_tables import RunTables
from pipeline.wire.log_dir import partition_for
from schemas import silver
from schemas.codes import OFFSETS_TOPIC
from tests.broker.conftest import VERSIONS, run_lab
from tests.collect import collecting
from tests.lab import services
from tests.lab.lab import AUDIT_SETTINGS, COORDINATORS, SETTLED_S, wait_until

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.full, pytest.mark.spark]

PROTOCOLS = ("classic", "consumer")
SCENARIOS = {
    "scaled": services.scale_out,
    "reset": services.reset_by_tool,
    "fenced": services.fence_former_owner,
    "stale": services.commit_as_former_owner,
    "outside": services.commit_outside_transaction,
    "short": services.commit_without_adding_one,
    "late": services.keep_working,
}
"""The service `late` becomes a stale owner after the compaction. Its first member is known only from before it."""
FAULTS = {"stale": "stale_owner", "outside": "outside_transaction", "short": "without_plus_one"}
SETTINGS = services.BROKER_SETTINGS | {"log.cleaner.backoff.ms": 500}


def run_each(function, values):
    with ThreadPoolExecutor(len(values)) as pool:
        return list(pool.map(function, values))


def compact_offsets(lab):
    """Lets the cleaner of each broker process all that `__consumer_offsets` holds, and nothing that follows."""

    def commit_to_each_partition():
        for partition in range(COORDINATORS):
            names = (f"filler-{number}" for number in count())
            group = next(name for name in names if partition_for(name, COORDINATORS) == partition)
            consumer = Consumer({"bootstrap.servers": lab.cluster.bootstrap, "group.id": group})
            consumer.commit(offsets=[TopicPartition("filler", 0, 0)], asynchronous=False)
            consumer.close()

    def is_cleaned():
        commit_to_each_partition()  # A segment is closed only by the next record.
        for broker in lab.cluster.brokers:
            lines = (broker.folder / "data/cleaner-offset-checkpoint").read_text().splitlines()[2:]
            offsets = {(topic, int(at)): int(offset) for topic, at, offset in map(str.split, lines)}
            if any(offsets.get((OFFSETS_TOPIC, at), 0) < end for at, end in enumerate(ends)):
                return False
        return True

    lab.create_topic("filler", 1)
    ends = [lab.ask.fetch_ends(OFFSETS_TOPIC, at)[1] for at in range(COORDINATORS)]
    lab.ask.configure_topic(OFFSETS_TOPIC, segment_ms="1000", min_cleanable_dirty_ratio="0")
    wait_until(is_cleaned, lab.cluster.brokers)
    lab.ask.configure_topic(OFFSETS_TOPIC, segment_ms="86400000", min_compaction_lag_ms="86400000")


def continue_after_compaction(name, service):
    if name == "late":
        services.commit_as_former_owner(service)
    elif service.instances:
        service.work(6)


def list_alarms(run):
    rows = run.findings[run.findings["severity"] != "info"]
    return set(rows[["group_id", "class", "record_count"]].itertuples(index=False, name=None))


def predict_alarms(running, faults):
    """Each faulty service is named with its duplicates. If it is declared, its wrong count is a finding too."""
    return {
        (service.group, class_, surplus)
        for (name, _), service in running.items()
        if name in faults and (surplus := service.count_surplus())
        for class_ in (faults[name], *["extra_output"] * (name != "outside"))
    }


def read_owners(run):
    rows = RunTables(run.output, run.run_id).read(silver.COMMITTED_OFFSET).to_pylist()
    return {(row["offsets_partition"], row["record_offset"]): row for row in rows}


def test_services_before_and_after_compaction(spark, tmp_path):
    with contextmanager(run_lab)(VERSIONS[0], tmp_path / "lab", SETTINGS, nodes=3) as lab:
        running = {
            (name, protocol): services.Service(lab, f"{name}-{protocol}", protocol)
            for name in SCENARIOS
            for protocol in PROTOCOLS
        }
        declared = [
            {"group": service.group, "outputs": [service.output], "outputs_per_input": 1}
            for (name, _), service in running.items()
            if name != "outside"
        ]

        def run_audit(name, *inputs, **source):
            settings = AUDIT_SETTINGS | {"applications": declared}
            return audit(*inputs, **source, output=tmp_path / name, settings=settings, spark=spark)

        def collect_and_audit_address(name):
            # Transactions in the last moments of a collected copy may stay uncounted.
            time.sleep(SETTLED_S)
            active = [service for service in running.values() if service.instances]
            run_each(lambda service: service.work(2), active)
            for options in ((), ("--only-coordinators",)):
                for broker in lab.cluster.brokers:
                    collecting.run(broker.folder / "data", tmp_path / f"{name}-copy", *options)
            return run_audit(f"{name}-address", bootstrap_servers=lab.cluster.bootstrap)

        try:
            run_each(lambda key: SCENARIOS[key[0]](running[key]), running)
            alarms = predict_alarms(running, FAULTS)
            whole = [collect_and_audit_address("whole")]
            compact_offsets(lab)
            run_each(lambda key: continue_after_compaction(key[0], running[key]), running)
            late_alarms = predict_alarms(running, {"late": "stale_owner"})
            compacted = [collect_and_audit_address("compacted")]
        finally:
            run_each(services.Service.stop, running.values())
    whole.append(run_audit("whole-collected", tmp_path / "whole-copy"))
    compacted.append(run_audit("compacted-collected", tmp_path / "compacted-copy"))

    assert (len(alarms), len(late_alarms)) == (10, 4)
    for before, after in zip(whole, compacted, strict=True):
        assert list_alarms(before) == alarms
        assert before.summary["detector_extents"]["application_offsets"] == "whole"
        assert list_alarms(after) == late_alarms
        assert "compacted" in after.summary["detectors"]["application_offsets"]
        # These two declared services have stopped, so none of their transactions can be counted any more.
        assert before.summary["could_not_judge"] == []
        for protocol, doubt in zip(PROTOCOLS, after.summary["could_not_judge"], strict=True):
            assert f"short-{protocol} " in doubt

        known, left = read_owners(before), read_owners(after)
        assert {row["ownership"] for row in known.values()} == {"owned", "unowned"}
        assert {row["group_protocol"] for row in known.values()} == set(PROTOCOLS)
        kept = known.keys() & left.keys()
        assert 0 < len(kept) < len(known) / 4
        for place in kept:
            is_same = left[place]["owner_member_id"] == known[place]["owner_member_id"]
            assert is_same or left[place]["ownership"] == "unknown"
