"""What the driver knows of a stopped broker grows no faster than its partitions, and is worked out once."""

import gzip
import json
import random
from dataclasses import replace

import numpy as np

from pipeline.bronze.coverage.read_ranges import compute_coverage
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.ingest.bronze import Ingested
from pipeline.bronze.inputs.inventory import LogDir, Plan, Replica
from pipeline.replay.coordinator_activity import PULSES
from pipeline.replay.log_coverage import compute_certain_until
from pipeline.run.steps.run_state import RunState, decode_state, encode_state
from pipeline.settings.config import Config
from pipeline.silver.facts import once_per_input
from tests.detect.given_facts import make_log

START_MS = 1_700_000_000_000


def describe_stopped_broker(last_times_ms: list[int]) -> RunState:
    """Returns the state for one partition with each of these times as its last one."""
    replicas: list[ReplicaFacts] = []
    for number, time_ms in enumerate(last_times_ms):
        log = make_log(number, "orders", number, broker_id=1, read_until_ms=time_ms).replica
        replicas.append(log._replace(is_one_instant=False, is_damaged=False, **log._field_defaults))
    folders = [
        Replica(log.replica_id, 0, "cluster", 1, "broker", log.topic, None, log.partition, "")
        for log in replicas
    ]
    log_dir = LogDir("broker", broker_id=1, is_clean_shutdown=True)
    plan = Plan((), "cluster", (log_dir,), tuple(folders), (), (), ())
    coverage = compute_coverage(plan, replicas, {}, {}, Config())
    assert all(log.stamps for log in coverage.partitions.values())
    return RunState(plan, Ingested([], [], {}), replicas, coverage, {}, {}, None)


def write_each_second(count: int) -> RunState:
    return describe_stopped_broker([START_MS + 1000 * number for number in range(count)])


def test_the_stored_state_of_twice_the_partitions_is_twice_as_large():
    small, large = (
        len(gzip.decompress(encode_state(write_each_second(count), is_redacted=False)))
        for count in (200, 400)
    )
    assert large < 2.1 * small


def test_each_partition_gets_its_stamps_back():
    state = write_each_second(3)
    assert decode_state(encode_state(state, is_redacted=False)) == state


def test_a_state_with_the_stamps_in_each_partition_still_opens():
    state = write_each_second(3)
    parts = json.loads(gzip.decompress(encode_state(state, is_redacted=False)))
    del parts["stamps"]
    parts["coverage"]["partitions"] = {"key-value pairs": list(state.coverage.partitions.items())}
    content = json.dumps(parts, default=sorted).encode()
    assert decode_state(gzip.compress(content)) == state


def test_a_bounded_number_of_stamps_proves_as_much_as_all():
    rng = random.Random(0)
    all_stamps = sorted({START_MS + rng.randrange(2_000_000) for _ in range(3 * PULSES)})
    stamps = describe_stopped_broker(all_stamps).coverage.partitions[0, "orders", 0].stamps
    assert len(stamps) == PULSES
    for margin_ms in (0, 500, 5_000, 60_000, 1_200_000, 3_000_000):
        own = np.array(sorted(START_MS + rng.randrange(2_000_000) for _ in range(50)))
        assert compute_certain_until(all_stamps[-1], own, stamps, margin_ms) == (
            compute_certain_until(all_stamps[-1], own, tuple(all_stamps), margin_ms)
        )


def test_facts_share_a_result_only_if_they_have_the_same_input():
    list_partitions = once_per_input(lambda facts: [log.partition for log in facts.replicas])
    facts = write_each_second(3).to_facts(Config(), select=None)
    first = list_partitions(facts)
    assert list_partitions(replace(facts, earlier_findings=[])) is first
    assert list_partitions(replace(facts, replicas=facts.replicas[:1])) == [0]
