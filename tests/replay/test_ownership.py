"""Who owned a partition when its offset was committed, and when that has to be unknown."""

import json
import random
import shutil

import pyarrow as pa
import pyarrow.compute as pc
import pytest
from pydantic import TypeAdapter

from pipeline.bronze.ingest.read_file import read_task
from pipeline.bronze.ingest.redaction import redact_batch
from pipeline.bronze.ingest.tasks import list_tasks
from pipeline.bronze.inputs.plan import build_plan
from pipeline.replay.pseudonyms import Pseudonyms
from pipeline.silver.offsets.offset_rows import SOURCES, CommittedOffsetReplay
from pipeline.silver.offsets.offsets_logs import describe_offsets_logs
from tests.support import harness
from tests.support.builders import Rec, group_key
from tests.support.counts import choose_count
from tests.support.group_records import (
    PRIVATE,
    Member,
    classic_group,
    consumer_assignment,
    group_epoch,
    streams_assignment,
    streams_topology,
    tombstone,
)
from tests.support.owned_commits import (
    OWNERS_OF_THREE_PROTOCOLS,
    PROCESS,
    THREE_PROTOCOLS,
    commit,
    read_owners,
    write_history,
)

pytestmark = [pytest.mark.spark, pytest.mark.slow]

A_OWNS = classic_group("g", [Member("a", {"in": [0, 1]})])
B_OWNS = classic_group("g", [Member("a", {"in": [1]}), Member("b", {"in": [0]})])
EPOCH, STREAMS_EPOCH = group_epoch("g", 1), group_epoch("g", 1, is_streams=True)
A_CONSUMES = consumer_assignment("g", "a", {"in": [0]})
TOPOLOGY = streams_topology("g", {"0": ["in"]})
ZERO, ONE, GAP = commit("g", 0), commit("g", 1), None

CASES = {
    "rebalance": ([A_OWNS, ZERO, B_OWNS, ZERO, commit("g", 2)], "a/1 b/2 unowned/2"),
    "no group": ([ZERO], "unowned/0"),
    "emptied group": ([A_OWNS, classic_group("g"), ZERO], "unowned/0"),
    "deleted group": ([A_OWNS, ZERO, tombstone(A_OWNS), ZERO], "a/1 unowned/0"),
    "nothing assigned": ([classic_group("g", [Member("a", b"")]), ZERO], "unowned/1"),
    "garbled assignment": (
        [classic_group("g", [Member("a", b"\0\1xyz"), Member("b", {"in": [1]})]), ZERO, ONE],
        "unknown/2 b/2",
    ),
    "Connect": (
        [classic_group("g", [Member("a", {"in": [0]})], protocol_type="connect"), ZERO],
        "unknown/1",
    ),
    "two owners": (
        [classic_group("g", [Member(name, {"in": [0]}) for name in "ab"]), ZERO],
        "unknown/2",
    ),
    "newer group record": ([A_OWNS, Rec(group_key("g"), b"\0\x09"), ZERO], "unknown/None"),
    "owned until it is given up": (
        [
            *(EPOCH, consumer_assignment("g", "a", {"in": [1]}, revoking={"in": [0]}), ZERO),
            *(consumer_assignment("g", "a", {"in": [1]}), ZERO),
            *(consumer_assignment("g", "b", {"in": [0]}), ZERO, tombstone(A_CONSUMES), ONE),
        ],
        "a/1 unowned/1 b/2 unowned/1",
    ),
    "unknown topic id": (
        [consumer_assignment("g", "a", {"gone": [0]}), commit("g", 0, "gone"), ZERO],
        "unknown/1 unknown/1",
    ),
    "upgrade and downgrade": (
        [B_OWNS, tombstone(B_OWNS), A_CONSUMES, EPOCH, ZERO, ONE, B_OWNS, tombstone(EPOCH), ZERO],
        "a/1 unowned/1 b/2",
    ),
    "tasks": (
        [
            *(TOPOLOGY, STREAMS_EPOCH),
            streams_assignment("g", "a", {}, revoking={"0": [0]}, standby={"0": [1]}),
            *(ZERO, ONE, commit("g", 0, "matches-a-pattern")),
        ],
        "a/1 unowned/1 unknown/1",
    ),
    "no topology": ([streams_assignment("g", "a", {"0": [0]}), ZERO], "unknown/1"),
    "an earlier record was compacted away": ([GAP, ZERO, B_OWNS, ONE], "unknown/None a/2"),
    "a later record may have been compacted away": (
        [A_OWNS, GAP, ZERO, ONE, B_OWNS, ONE],
        "unknown/None unknown/None a/2",
    ),
    "the cleaner has not come so far": ([A_OWNS, GAP, ZERO, ZERO, ONE], "unknown/None a/1 a/1"),
    "a repetition before the last gap proves nothing": (
        [A_OWNS, GAP, ZERO, ZERO, GAP, ONE],
        "unknown/None unknown/None unknown/None",
    ),
    "other members may have been compacted away": (
        [GAP, A_CONSUMES, ZERO, ONE, ONE],
        "a/None unknown/None unowned/1",
    ),
    "a record is damaged": (
        [A_OWNS, ZERO, Rec(B_OWNS.key, B_OWNS.value[:-1]), ZERO, ZERO, B_OWNS, ZERO],
        "a/1 unknown/None unknown/None b/2",
    ),
}


def describe(owners):
    return " ".join(
        f"{owner.owner_member_id or owner.ownership}/{owner.group_member_count}" for owner in owners
    )


@pytest.mark.parametrize(("records", "expected"), CASES.values(), ids=CASES)
def test_owners(records, expected, tmp_path):
    assert describe(read_owners(write_history(tmp_path, records))) == expected


def test_protocols_and_processes(tmp_path):
    assert read_owners(write_history(tmp_path, THREE_PROTOCOLS)) == OWNERS_OF_THREE_PROTOCOLS


def test_deleted_records_may_have_been_the_last_of_their_keys(tmp_path):
    logs = write_history(tmp_path, [GAP, ZERO, ZERO, A_OWNS, ZERO], log_start=1)
    assert describe(read_owners(logs)) == "unknown/None unknown/None a/1"


def test_a_topic_without_a_known_id_has_no_known_owner(tmp_path):
    logs = write_history(tmp_path, [A_CONSUMES, ZERO])
    shutil.rmtree(logs / "in-0")
    assert describe(read_owners(logs)) == "unknown/1"


def generate_history(chance):
    """Returns the records of groups of each protocol, whose three partitions move between three members."""
    records = [streams_topology("streams", {"0": ["in"]})]
    owned = {group: {} for group in ("classic", "consumer", "streams")}
    for _ in range(60):
        group, member = chance.choice(list(owned)), chance.choice("abc")
        members = owned[group]
        if chance.random() < 0.6:
            records.append(commit(group, chance.randrange(3)))
            continue
        members.pop(member, None)
        if stays := chance.random() < 0.8:
            free = sorted({0, 1, 2}.difference(*members.values()))
            members[member] = chance.sample(free, chance.randint(0, len(free)))
        if group == "classic":
            listed = [Member(name, {"in": members[name]}) for name in members]
            records.append(classic_group(group, listed))
        else:
            build, name = (
                (consumer_assignment, "in") if group == "consumer" else (streams_assignment, "0")
            )
            record = build(group, member, {name: members.get(member, [])})
            records.append(record if stays else tombstone(record))
    return records


def compact(records, end):
    last = {record.key: at for at, record in enumerate(records[:end])}
    return [record if at >= last.get(record.key, 0) else GAP for at, record in enumerate(records)]


@pytest.mark.parametrize("seed", range(choose_count(usual=4, large=12)))
def test_compaction_never_gives_a_wrong_answer(seed, tmp_path):
    """The beginning of the log is read before the cleaner runs again, and the rest after it."""
    chance = random.Random(seed)
    records = generate_history(chance)
    first_end, second_end = sorted(chance.sample(range(40), 2))
    cut = chance.randrange(second_end)
    copied = compact(records, first_end)[:cut] + compact(records, second_end)[cut:]

    def read(name, history):
        offsets = [at for at, record in enumerate(history) if record and record.key[1] == 1]
        return dict(zip(offsets, read_owners(write_history(tmp_path / name, history)), strict=True))

    truth, owners = read("whole", records), read("copied", copied)
    for offset, owner in owners.items():
        assert owner.ownership == "unknown" or owner[:2] == truth[offset][:2]
        assert owner.group_member_count in (None, truth[offset].group_member_count)
    assert owners[max(owners)] == truth[max(owners)]


@pytest.mark.parametrize("end", [0, 25])
def test_a_replay_continues_from_its_state_after_any_record(end, tmp_path):
    records = compact(generate_history(random.Random(1)), end) + THREE_PROTOCOLS
    tables = harness.read(write_history(tmp_path, records)).tables
    ((replica_id, log),) = describe_offsets_logs(tables.run.to_facts()).items()
    (replica,) = (row for row in tables.run.replicas if row.replica_id == replica_id)
    sources = [tables.stored.plan(search).read() for search in SOURCES]
    rows = pa.concat_tables(sources, promote_options="default").sort_by("base_offset")
    rows = rows.filter(pc.field("replica_id") == replica_id)
    adapter, state, outcomes = TypeAdapter(CommittedOffsetReplay.state_type), [], []
    for at in range(len(rows)):
        replay = CommittedOffsetReplay(replica, log)
        replay.restore(map(adapter.validate_json, state))
        made = (*replay.apply(rows.slice(at, 1)), *replay.finish())
        outcomes += [batch for table, batch in made if table.name == "committed_offset"]
        state = list(map(adapter.dump_json, replay.save()))[::-1]
    assert pa.Table.from_batches(outcomes).to_pylist() == tables["committed_offset"].to_pylist()


def test_redaction_hides_members_processes_and_topologies(tmp_path):
    names, plan = Pseudonyms(b"key"), build_plan([str(write_history(tmp_path, THREE_PROTOCOLS))])
    batches = [redact_batch(rows, names) for task in list_tasks(plan) for rows in read_task(task)]
    (details,) = (rows["detail"] for rows in batches if str(rows["kind"][0]) == "group_metadata")
    text = "".join(details.to_pylist())
    assert not [name for name in (PRIVATE, PROCESS, "streams", '"a"', '"b"', '"c"') if name in text]
    assert names.topic("streams-counts-changelog") in text
    (member,) = json.loads(details[0].as_py())["members"]
    assert member["process_id"] in names.transactional_id(f"classic-{PROCESS}-1")
