"""Rows of `__consumer_offsets` and answers of its coordinators, for `given_facts`.

Unless a case says otherwise, producer 7 commits for group `billing` and partition `orders-0`. The records are in
`__consumer_offsets-0` under leader epoch 3.
"""

from types import SimpleNamespace

from pipeline.bronze.inputs.fetch_notes import FetchedLog, FetchNotes
from pipeline.bronze.inputs.served_offsets import CoordinatorAnswers, OffsetAnswers
from schemas.codes import OFFSETS_TOPIC
from tests.detect.given_facts import make_log

NOW_MS = 1_000_000
KEY = {"copy": 0, "offsets_partition": 0, "group_id": "billing", "topic": "orders", "partition": 0}
OTHER_GROUP_KEYS = {"copy": 1, "offsets_partition": 1, "group_id": "stock"}
OTHER_KEYS = OTHER_GROUP_KEYS | {"topic": "refunds", "partition": 1}

ORDERS_ID, OFFSETS_ID, OTHER_PARTITION_ID, OTHER_COPY_ID, FOLLOWER_ID = range(1, 6)
ORDERS = make_log(ORDERS_ID, "orders")
OFFSETS = make_log(OFFSETS_ID, OFFSETS_TOPIC)
OTHER_PARTITION = make_log(OTHER_PARTITION_ID, OFFSETS_TOPIC, 1)
OTHER_COPY = make_log(OTHER_COPY_ID, OFFSETS_TOPIC, copy=1)
FOLLOWER = make_log(FOLLOWER_ID, OFFSETS_TOPIC, is_replayed=False)
LOGS = (ORDERS, OFFSETS, OTHER_PARTITION, OTHER_COPY, FOLLOWER)
_REPLICA_COLUMNS = ("replica_id", "copy", "topic", "partition", "is_replayed")
REPLICAS = [{name: getattr(log.replica, name) for name in _REPLICA_COLUMNS} for log in LOGS]


def commit(record_offset, committed_offset, outcome="materialised", **changes):
    """Returns a transactional row of `silver.committed_offset`."""
    return {
        **KEY,
        "record_offset": record_offset,
        "committed_offset": committed_offset,
        "outcome": outcome,
        "marker_offset": record_offset + 1,
        "is_transactional": True,
        "producer_id": 7,
        "producer_epoch": 0,
        "leader_epoch": 3,
        "append_ms": NOW_MS,
        "is_before_marker": False,
        **changes,
    }


def generation(offset, **changes):
    """Returns a row of `bronze.group_metadata`: the record of a classic group with one member."""
    return {
        "replica_id": OFFSETS_ID,
        "base_offset": offset,
        "partition_leader_epoch": 3,
        "group_id": "billing",
        "record_type": 2,
        "value_version": 3,
        "generation_or_epoch": 5,
        "member_count": 1,
        **changes,
    }


def period(**changes):
    """Returns a row of `silver.group_period`. Without an end, the group still has members."""
    return {"copy": 0, "offsets_partition": 0, "group_id": "billing", **changes}


def serve(offset, **changes):
    """Returns the groups of a coordinator that has answered three times with this offset."""
    answers = OffsetAnswers(offset, offset, offset)._replace(**changes)
    return {"billing": {"orders": {0: answers}}}


def make_fetch(
    groups, *, copy=0, partition=0, asked_ms=NOW_MS, fetched_epoch=3, has_grown=False, **changes
):
    """Makes the log directory of a broker that coordinates these groups. `changes` apply to its answers."""
    usual = {"leader_epoch": 3, "end_before": 100, "end_after": 100, "has_all_groups": True}
    log = FetchedLog(start_offset=0, leader_epoch=fetched_epoch, has_grown=has_grown)
    notes = FetchNotes(
        logs={OFFSETS_TOPIC: {partition: log}},
        served_offsets={partition: CoordinatorAnswers(groups=groups, **usual | changes)},
    )
    manifest = SimpleNamespace(started_ms=asked_ms)
    return SimpleNamespace(
        path="broker", copy=copy, broker_id=1, manifest=manifest, fetch=notes, visit=None
    )
