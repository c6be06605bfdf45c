"""A task unpacks only its own part of what the driver knows about all partitions."""

import pickle

from pipeline.silver.stateful import pack_by_replica


class Counted:
    unpacked_count = 0

    def __init__(self, replica_id):
        self.replica_id = replica_id

    def __setstate__(self, state):
        Counted.unpacked_count += 1
        self.__dict__ = state


def test_a_range_of_replicas_costs_as_much_in_a_wide_cluster(monkeypatch):
    monkeypatch.setattr(Counted, "unpacked_count", 0)
    logs = {("orders", number): Counted(number * 7919 % 10_000) for number in range(10_000)}
    packed = pickle.loads(pickle.dumps(pack_by_replica(logs, lambda key: logs[key].replica_id)))
    own = [key for key, log in logs.items() if 500 <= log.replica_id < 600]
    assert [packed[key].replica_id for key in own] == [logs[key].replica_id for key in own]
    assert packed.get(("orders", -1)) is None
    assert len(packed) == len(logs)
    assert Counted.unpacked_count <= 200
