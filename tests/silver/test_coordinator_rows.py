"""The tables of a coordinator's log hold what `IdReplay` alone gives, whichever records the arrays settle."""

import random
from dataclasses import asdict, replace

import pyarrow as pa
import pytest
from pydantic import TypeAdapter

from pipeline.replay.coordinator.state_machine import IdReplay
from pipeline.replay.log_coverage import CoordinatorLog
from pipeline.silver.coordinators.coordinator_rows import CoordinatorReplay
from pipeline.storage.arrow import build_arrow_schema
from schemas import bronze
from tests.replay.histories import (
    COMPLETE_ABORT,
    COMPLETE_COMMIT,
    EMPTY,
    INIT,
    ONGOING,
    PREPARE_ABORT,
    PREPARE_COMMIT,
    TIMEOUT_MS,
    build_records,
    row,
)
from tests.support.counts import choose_count

CHANGES = {
    "state": [None, *range(8)],
    "producer_id": [2],
    "producer_epoch": [0, 1, 32767],
    "txn_timeout_ms": [5],
    "value_version": [0, 1],
    "client_transaction_version": [None, 0, 2],
    "start_ms": [None, 0],
    "append_ms": [None],
    "leader_epoch": [None, 1],
    "partitions": ["", "a\x000", "z\x000", "a\x000\x01a\x000", "b\x000\x01a\x000"],
}


def generate_id(rng, fault_rate):
    """Returns legal transactions of one id, in which some records are changed, lost or repeated."""
    version, epoch, rows = rng.randrange(3), 0, [INIT]
    for _ in range(12):
        listed = "+".join(rng.sample("abc", 3))
        lists = [listed[:end] for end in sorted(rng.sample([1, 3, 5], rng.randint(1, 3)))]
        rows += [row(ONGOING, epoch, partitions=names) for names in lists]
        is_commit, is_fence = rng.random() < 0.6, rng.random() < fault_rate
        epoch += version == 2 or is_fence
        wait_ms = rng.choice([10, 10, 10, 2_000, TIMEOUT_MS if fault_rate else 10])
        decision = PREPARE_COMMIT if is_commit else PREPARE_ABORT
        rows.append(row(decision, epoch, partitions=lists[-1], wait_ms=wait_ms))
        rows.append(row(COMPLETE_COMMIT if is_commit else COMPLETE_ABORT, epoch))
        if rng.random() < fault_rate:
            epoch += 1
            rows.append(row(EMPTY, epoch))
    records = []
    for record in build_records(rows, version):
        name = rng.choice(list(CHANGES))
        changed = replace(record, **{name: rng.choice(CHANGES[name])})
        faults = [[], [record, replace(record)], [changed], [changed], [changed], [changed, record]]
        records += rng.choice(faults) if rng.random() < fault_rate else [record]
    return records


def generate_log(seed, fault_rate):
    """Returns the interleaved records of many ids, each with its id."""
    rng = random.Random(seed)
    histories = {f"id-{number}": generate_id(rng, fault_rate) for number in range(60)}
    names = [name for name, records in histories.items() for _ in records]
    rng.shuffle(names)
    return [
        (name, replace(histories[name].pop(0), offset=offset)) for offset, name in enumerate(names)
    ]


def replay_tables(log, records, step_rows, *, is_stored=False):
    rows = pa.Table.from_pylist(
        [
            asdict(record)
            | {"transactional_id": name, "base_offset": record.offset}
            | {"max_timestamp_ms": record.append_ms, "partition_leader_epoch": record.leader_epoch}
            for name, record in records
        ],
        build_arrow_schema(bronze.TXN_STATE),
    )
    replay, made, adapter = CoordinatorReplay(log), [], TypeAdapter(IdReplay)
    for start in range(0, len(rows), step_rows):
        made += replay.apply(rows.slice(start, step_rows))
        if is_stored:
            state, replay = list(map(adapter.dump_json, replay.save())), CoordinatorReplay(log)
            replay.restore(map(adapter.validate_json, state))
    tables = {"coordinator_step": [], "transaction": [], "owner": []}
    for table, batch in [*made, *replay.finish()]:
        tables[table.name] += batch.to_pylist()
    for transaction in tables["transaction"]:
        assert transaction["partition_count"] == len(transaction["partitions"])
        transaction["partitions"] = {
            f"{listed['topic']}\x00{listed['partition']}": listed["added_ms"]
            for listed in transaction["partitions"]
        }
    return tables


def replay_objects(log, records):
    tables = {"coordinator_step": [], "transaction": [], "owner": []}
    for name in dict(records):
        own, replay = [record for other, record in records if other == name], IdReplay(name, log)
        steps, transactions = replay.replay(own)
        last, owners = replay.finish()
        tables["coordinator_step"] += [
            asdict(step) | {"offset": record.offset} for step, record in zip(steps, own)
        ]
        for table, objects in (("transaction", transactions + last), ("owner", owners)):
            tables[table] += [asdict(item) | {"transactional_id": name} for item in objects]
    return tables


@pytest.mark.slow
@pytest.mark.parametrize(
    ("step_rows", "is_stored"), [(10_000, False), (1_500, False), (1_500, True), (97, True)]
)
@pytest.mark.parametrize("seed", range(choose_count(usual=2, large=6)))
def test_the_tables_hold_what_the_state_machine_gives(seed, step_rows, is_stored):
    log = CoordinatorLog(0, 0, None, seed % 2 * 700, is_complete=not seed % 2)
    records = generate_log(seed, fault_rate=0.03 * (1 + seed % 3))
    tables = replay_tables(log, records, step_rows, is_stored=is_stored)
    for name, expected in replay_objects(log, records).items():
        rows = [{column: row[column] for column in expected[0]} for row in tables[name]]
        assert sorted(map(repr, rows)) == sorted(map(repr, expected))


def test_few_records_of_a_healthy_log_reach_the_state_machine(monkeypatch):
    replayed, replay = [], IdReplay.replay

    def count(self, records):
        records = list(records)
        replayed.extend(records)
        return replay(self, records)

    monkeypatch.setattr(IdReplay, "replay", count)
    records = generate_log(0, fault_rate=0)
    replay_tables(CoordinatorLog(0, 0, None, 0, is_complete=True), records, 10_000)
    assert 0 < len(replayed) < len(records) / 5
