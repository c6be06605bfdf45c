"""Writes histories of groups into log directories, and replays who owned each commit. It needs no Spark."""

from pipeline.replay.ownership import PartitionOwner
from schemas.codes import OFFSETS_TOPIC
from tests.support import builders, group_records, harness
from tests.support.group_records import Member
from tests.support.log_layout import LogDir

PROCESS = "0f8fad5b-d9cb-469f-a165-70867728950e"


def commit(group_id, partition, topic="in"):
    return builders.Rec(builders.offset_key(group_id, topic, partition), builders.offset_value(1))


THREE_PROTOCOLS = [
    group_records.classic_group("classic", [Member("a", {"in": [0]}, PROCESS)]),
    commit("classic", 0),
    group_records.group_epoch("consumer", 1),
    group_records.consumer_assignment("consumer", "b", {"in": [0]}),
    commit("consumer", 0),
    group_records.streams_member("streams", "c", PROCESS),
    group_records.streams_topology(
        "streams",
        {"0": ["in"], "1": []},
        changelogs={"1": ["streams-counts-changelog"]},
        repartitions={"1": ["streams-by-key-repartition"]},
    ),
    group_records.group_epoch("streams", 1, is_streams=True),
    group_records.streams_assignment("streams", "c", {"0": [0], "1": [0]}),
    commit("streams", 0),
]
OWNERS_OF_THREE_PROTOCOLS = [
    ("owned", "a", PROCESS, "classic", 1),
    ("owned", "b", None, "consumer", 1),
    ("owned", "c", PROCESS, "streams", 1),
]


def write_history(root, records, log_start=0):
    """Writes each record as a batch, with a gap for None, beside the topic `in`. Returns the log directory."""
    log_dir = LogDir(root)
    batches = [builders.batch(at, [record]) for at, record in enumerate(records) if record]
    log_dir.segment(OFFSETS_TOPIC, 0, batches, base_offset=log_start)
    log_dir.log_starts[OFFSETS_TOPIC, 0] = log_start
    log_dir.segment("in", 0, [builders.batch(0)])
    return log_dir.finish()


def read_owners(root):
    """Returns the owner columns of each commit, in the order of the logs."""
    rows = harness.read(root).tables["committed_offset"]
    rows = rows.sort_by([("offsets_partition", "ascending"), ("record_offset", "ascending")])
    return [PartitionOwner(**row) for row in rows.select(PartitionOwner._fields).to_pylist()]
