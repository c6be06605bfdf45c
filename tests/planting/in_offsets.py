"""Plants faults in `__consumer_offsets` (`committed_offset`, `offset_race`)."""

import io
import struct
from itertools import pairwise

from pipeline.settings.config import Config
from tests.planting.expected import expect
from tests.planting.transactions import hash_partition, keep_coordinators_running, list_txns
from tests.support import builders
from tests.support.builders import COMMIT, Rec

OFFSETS = "__consumer_offsets"
REGRESSED = "committed_offset/regressed"
WITHOUT_PRODUCER = {"producer_id": -1, "epoch": -1, "sequence": -1, "attributes": 0}


def _list_committed_txns(logs):
    txns = [
        txn for name in logs.names() if name[0] == OFFSETS for txn in list_txns(logs.rows(*name))
    ]
    return [txn for txn in txns if txn.log[txn.marker].outcome == COMMIT]


def find_commits(logs):
    """Returns an offsets log, and the indexes of its committed transactional batches with one offset each."""
    txns = _list_committed_txns(logs)
    log = txns[-1].log
    return log, [txn.data[0] for txn in txns if txn.log is log and log[txn.data[0]].records == 1]


def _read_key(commit):
    stream = io.BytesIO(commit.record()[0][2:])
    group, topic = (stream.read(int.from_bytes(stream.read(2))).decode() for _ in range(2))
    return {"group_id": group, "topic": topic, "partition": int.from_bytes(stream.read(4))}


def _set_offset(log, index, offset):
    """Changes a committed offset and returns its key."""
    key, value = log[index].record()
    log[index] = log[index].with_record(key, value[:2] + offset.to_bytes(8) + value[10:])
    return _read_key(log.save()[index])


def regressed(logs):
    """A committed transaction moves a group's offset back."""
    log, commits = find_commits(logs)
    keys = [_read_key(log[index]) for index in commits]
    last = max(index for index, key in zip(commits, keys) if keys.count(key) > 2)
    key = _set_offset(log, last, 1)
    return expect(REGRESSED, "offset_race/regression", severity=["minor", "major"], **key)


def blocked(logs):
    """The marker of a group's last transactional offset is lost."""
    log, commits = find_commits(logs)
    del log[max(index for index, row in enumerate(log) if row.is_marker)]
    key = _read_key(log.save()[commits[-1]])
    return expect("committed_offset/blocked", "hanging_transaction", "marker_audit/missing", **key)


def mixed(logs):
    """A plain commit lies between transactional ones."""
    log, commits = find_commits(logs)
    index = commits[len(commits) // 2]
    log.insert(index + 2, log[index].set(**WITHOUT_PRODUCER).at(log[index + 1].time_ms))
    return expect("committed_offset/mixed", severity="info", **_read_key(log.save()[index]))


def deleted_at_join(
    logs, *, commit_age_ms=8 * 86_400_000, empty_ms=0, join_ms=0, members=(0, 1), next_generation=3
):
    """An old offset is deleted between a group's empty generation and its next one."""
    log, commits = find_commits(logs)
    key, last = _read_key(log[commits[-1]]) | {"group_id": "idle"}, log[-1]

    def encode_generation(generation, member_count):
        member = builders.string("member") * 3 + bytes(12)
        value = struct.pack(">hh8sihhi", 0, 8, b"consumer", generation, -1, -1, member_count)
        return Rec(builders.group_key("idle"), value + member * member_count)

    old_offset = builders.offset_value(1, commit_ms=last.time_ms - commit_age_ms)
    log += [
        last.make_next([Rec(builders.offset_key(**key), old_offset)]),
        last.make_next([encode_generation(2, members[0])], -empty_ms),
        last.make_next([Rec(builders.offset_key(**key), None)]),
        last.make_next([encode_generation(next_generation, members[1])], join_ms),
    ]
    log.save()
    return expect("committed_offset/deleted_at_join", severity="info", **key)


def no_group(logs):
    """A group is deleted between its last commit and that commit's marker, and its members never return."""
    log, (*_, last) = find_commits(logs)
    key = _read_key(log[last])
    tombstone = log[last].make_next([Rec(builders.group_key(key["group_id"]), None)])
    log[last + 1 :] = [tombstone, *(row for row in log[last + 1 :] if row.producer_id >= 0)]
    log.save()
    return expect("committed_offset/no_group", severity="major", **key)


def beyond_end(logs):
    """A committed offset lies beyond the end of its partition."""
    log, commits = find_commits(logs)
    key = _set_offset(log, commits[-1], 1_000_000)
    return expect("committed_offset/beyond_end", severity="minor", **key)


def bypass(logs):
    """An offset commit was requested before the producer's previous transaction had its first marker."""
    log, (*_, previous, last) = find_commits(logs)
    key, value = log[last].record()  # Version 3 ends with the time of the request.
    log[last] = log[last].with_record(key, value[:-8] + (log[previous].time_ms - 500).to_bytes(8))
    return expect("offset_race/bypass", producer_id=log.save()[last].producer_id)


def _find_race_window(logs):
    """Returns a log, the last commit that closely follows its producer's marker, and the next commit of its key."""
    log, commits = find_commits(logs)
    for first, second in reversed(list(pairwise(commits))):
        commit = log[first]
        markers = [
            row for row in log[:first] if row.is_marker and row.producer_id == commit.producer_id
        ]
        is_close = 0 <= commit.time_ms - markers[-1].time_ms < Config().race_window_ms
        if is_close and _read_key(commit) == _read_key(log[second]):
            return log, first, second
    raise LookupError("no such commits in this recording")


def window(logs):
    """An offset of a second group also closely follows the previous marker of its producer."""
    log, first, _ = _find_race_window(logs)
    commit, key = log[first], _read_key(log[first])
    count = len(list(logs.brokers[0].glob(f"{OFFSETS}-*")))
    names = (f"{key['group_id']}-{number}" for number in range(999))
    group = next(name for name in names if hash_partition(name, count) == log.name[1])
    other_key = builders.offset_key(group, key["topic"], key["partition"])
    log.insert(first + 1, commit.with_record(other_key, commit.record()[1]))
    for index, row in enumerate(log):
        if index > first and row.is_data and row.producer_id == commit.producer_id:
            log[index] = row.set(sequence=row.sequence + 1)
    log.save()
    return expect(
        "offset_race/window", severity="info", group_id=group, producer_id=commit.producer_id
    )


def _regress_after_window(logs, new_leaders=0, **header):
    """Starts a new generation of the group (`GroupMetadataValue` version 3), which commits a lower offset."""
    log, _, index = _find_race_window(logs)
    key, commit = _set_offset(log, index, 1), log[index]
    value = struct.pack(">hh8sihhqi", 3, 8, b"consumer", 7, -1, -1, commit.time_ms, 0)
    generation = commit.make_next([Rec(builders.group_key(key["group_id"]), value)])
    rows = [generation, commit.set(**header), *log[index + 1 :]]
    log[index:] = [row.set(leader_epoch=row.leader_epoch + new_leaders) for row in rows]
    log.save()
    return key


def race_regression(logs):
    """A group goes back directly after a commit in the race window."""
    key = _regress_after_window(logs)
    return expect("offset_race/regression", REGRESSED, severity="info", **key)


def healed(logs):
    """The group goes back under a new leader, which has read the log again."""
    key = _regress_after_window(logs, new_leaders=1)
    return expect("offset_race/healed", REGRESSED, severity="info", **key)


def set_back(logs):
    """A tool resets the offset of the stopped group, which is no fault."""
    _regress_after_window(logs, **WITHOUT_PRODUCER)


def early_answer(logs):
    """The last marker of a group's offsets comes five seconds after Complete*."""
    keep_coordinators_running(logs)
    txn = next(txn for txn in _list_committed_txns(logs) if txn.is_last())
    marker = txn.log.pop(txn.marker)
    txn.log.append(marker.at(txn.log[-1].time_ms + 5_000))
    return txn.save().expect("offset_race/early_completion", "marker_audit/early_completion")
