"""A read that goes on behind the previous night gives the same segments as a whole read, without the old bytes."""

import json
import shutil
import struct
from collections import Counter
from contextlib import contextmanager
from typing import NamedTuple
from unittest import mock

import pytest

from pipeline.bronze.ingest import resume
from pipeline.bronze.ingest.bronze import Ingested, read_segments
from pipeline.bronze.ingest.entry import get_row_kind, parse_details
from pipeline.bronze.ingest.equal_parts import EqualParts
from pipeline.bronze.ingest.read_file import read_task
from pipeline.bronze.ingest.resume import Resume, make_resumer
from pipeline.bronze.ingest.tasks import PART_BYTES, balance_tasks, list_tasks
from pipeline.model.replica_ids import drop_sign
from pipeline.storage import files
from pipeline.wire.header import HEADER
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.bronze.inputs.reading import group_by_kind, list_reasons, plan_inputs
from tests.collect import collecting
from tests.support import builders, log_layout
from tests.support.log_layout import LogDir

TOPIC = "orders"
_CONTENTS = ("batch", "txn_state", "offset_commit")


def make_batches(start, stop, *, epoch=0, topic=TOPIC, producer_id=7):
    """Returns one batch for each offset. Every fifth batch of a user's topic is a marker."""

    def make(offset):
        common = {"timestamp_ms": builders.NOW_MS + offset, "partition_leader_epoch": epoch}
        if topic == TXN_TOPIC:
            return builders.txn_entry(offset, "writer", builders.txn_value(), **common)
        if topic == OFFSETS_TOPIC:
            key, value = builders.offset_key("readers", TOPIC, 0), builders.offset_value(offset)
            return builders.batch(offset, [builders.Rec(key, value)], **common)
        if offset % 5 == 4:
            return builders.marker(offset, producer_id=producer_id, **common)
        return builders.batch(offset, producer_id=producer_id, transactional=True, **common)

    return list(map(make, range(start, stop)))


def count_bytes(batches):
    return sum(map(len, batches))


class Read(NamedTuple):
    """`bytes_read` counts by the path of each log."""

    ingested: Ingested
    rows: dict
    tasks: list
    bytes_read: Counter

    @property
    def kept_bytes(self):
        return sum(segment.kept_bytes for segment in self.ingested.segments)


class _Counting:
    def __init__(self, file, count):
        self._file, self._count = file, count

    def __getattr__(self, name):
        return getattr(self._file, name)

    def read_at(self, position, length):
        data = self._file.read_at(position, length)
        self._count(len(data))
        return data


class Nights:
    """Reads the logs night after night, as the stage `ingest` does.

    Attributes:
        pack: Turns the folder of the logs into the input.
    """

    def __init__(self, folder):
        self.logs, self._details = folder / "logs", {"scan": [], "unreadable": []}
        self.pack, self.part_bytes = lambda logs: logs, PART_BYTES
        self.count, self.scans = 0, {}

    def write(self, *segments, topic=TOPIC, node_id=1):
        """Writes segments over those of the same names. Every third batch has an entry in the index."""
        broker = LogDir(self.logs, node_id)
        for batches in segments:
            offsets = [struct.unpack_from(">q", batch)[0] for batch in batches]
            file = broker.partition(topic, 0) / log_layout.segment_name(offsets[0])
            file.write_bytes(b"".join(batches))
            entries = [(offsets[at], count_bytes(batches[:at])) for at in range(3, len(batches), 3)]
            broker.sidecar(
                topic, 0, offsets[0], "index", log_layout.offset_index(entries, offsets[0])
            )
        return broker

    def read(self, offset=0, indexed_offset=None):
        """Goes on at an offset, and checks the result against a whole read."""
        plan = plan_inputs(self.pack(self.logs))
        with mock.patch.object(resume, "read_details", lambda _, __, kind: self._details[kind]):
            self.scans = scans = resume.read_scans("output", "previous")
        indexed_offset = offset if indexed_offset is None else indexed_offset
        resumes = {
            log.replica_id: Resume(offset, indexed_offset, scans.get(drop_sign(log.replica_id), {}))
            for log in (plan.replicas if self.count else ())
        }
        self.count += 1
        whole = self._ingest(plan, {})
        night = self._ingest(plan, resumes)
        assert _describe_segments(night) == _describe_segments(whole)
        assert night.ingested.unreadable == whole.ingested.unreadable
        for kind in _CONTENTS:
            new = [row for row in whole.rows[kind] if row["base_offset"] >= offset]
            assert night.rows[kind] == new
        if not whole.rows["txn_state"] and not whole.rows["offset_commit"]:
            _check_new_counts(night)
        return night

    def _ingest(self, plan, resumes):
        bytes_read, open_input = Counter(), files.open_input
        logs = {file.path for file in plan.files if file.kind == "log"}
        tasks, batches = [], []

        @contextmanager
        def open_counting(path):
            with open_input(path) as file:
                is_log = path in logs
                yield (
                    _Counting(file, lambda size: bytes_read.update({path: size}))
                    if is_log
                    else file
                )

        def decode(whole):
            adjust = make_resumer(plan, resumes)
            listed = list_tasks(plan, whole=whole, part_bytes=self.part_bytes, adjust=adjust)
            (tasks[:],) = balance_tasks(listed, 1)
            equal = EqualParts(tasks)
            with mock.patch.object(files, "open_input", open_counting):
                batches[:] = [batch for task in tasks for batch in read_task(task, equal=equal)]
            for kind in self._details:
                of_kind = (batch for batch in batches if get_row_kind(batch) == kind)
                self._details[kind] = [row for batch in of_kind for row in parse_details(batch)]
            return self._details["scan"], self._details["unreadable"]

        ingested = read_segments(plan, decode)
        rows = group_by_kind(batches)
        for kind in _CONTENTS:
            rows[kind].sort(key=lambda row: (row["replica_id"], row["base_offset"]))
        return Read(ingested, rows, tasks, bytes_read)


def _describe_segments(read):
    """Leaves out how a segment was read. Each part notes its own first leader epoch and formats."""
    how = ("kept_bytes", "earlier_batch_count", "earlier_record_count", "earlier_marker_count")
    return [
        segment._replace(
            **dict.fromkeys(how, 0),
            epoch_starts=dict(reversed(segment.epoch_starts)),
            formats={tuple(first[:2]): first for first in reversed(segment.formats)},
        )
        for segment in read.ingested.segments
    ]


def _check_new_counts(night):
    """The gate compares these counts with the stored rows."""
    for segment in night.ingested.segments:
        rows = [row for row in night.rows["batch"] if row["segment_id"] == segment.segment_id]
        assert segment.batch_count - segment.earlier_batch_count == len(rows)
        assert segment.record_count - segment.earlier_record_count == sum(
            row["records_count"] for row in rows
        )
        assert segment.marker_count - segment.earlier_marker_count == sum(
            row["control_type"] is not None for row in rows
        )


@pytest.fixture
def nights(tmp_path):
    return Nights(tmp_path)


@pytest.mark.parametrize("topic", [TOPIC, TXN_TOPIC, OFFSETS_TOPIC])
def test_a_segment_that_grew(nights, topic):
    old, new = make_batches(0, 40, topic=topic), make_batches(40, 50, epoch=2, topic=topic)
    nights.write(old, topic=topic)
    assert nights.read().kept_bytes == 0
    nights.write(old + new, topic=topic)
    night = nights.read(40)
    assert night.kept_bytes == count_bytes(old)
    assert night.bytes_read.total() == 2 * HEADER.size + count_bytes(new)
    assert sum(len(night.rows[kind]) for kind in _CONTENTS) == len(new)
    assert nights.read(50).bytes_read.total() == HEADER.size


@pytest.mark.parametrize("torn_bytes", [8, 30, HEADER.size + 2])
def test_a_torn_batch_is_read_when_it_is_complete(nights, torn_bytes):
    old, new = make_batches(0, 40), make_batches(40, 50)
    nights.write([*old, new[0][:torn_bytes]])
    assert nights.read().ingested.unreadable[0].is_tail
    assert nights.read(40).ingested.unreadable[0].is_tail
    nights.write(old + new)
    night = nights.read(40)
    assert (night.ingested.unreadable, len(night.rows["batch"])) == ([], 10)
    assert night.bytes_read.total() == 2 * HEADER.size + count_bytes(new)


def test_a_segment_that_grew_and_rolled(nights):
    nights.write(make_batches(0, 20), make_batches(20, 40))
    nights.read()
    nights.write(make_batches(20, 45), make_batches(45, 60))
    night = nights.read(40)
    assert night.bytes_read.total() == 3 * HEADER.size + count_bytes(make_batches(40, 60))


def test_a_replica_that_was_ahead_is_read_again(nights):
    """A follower that was not replayed may have been ahead of the offset that the previous run reached."""
    nights.write(make_batches(0, 20), make_batches(20, 40))
    nights.read()
    nights.write(make_batches(20, 50))
    night = nights.read(30)
    assert night.kept_bytes == count_bytes(make_batches(0, 20))


def test_a_follower_that_was_behind_stores_only_the_new_offsets(nights):
    nights.write(make_batches(0, 30))
    nights.read()
    nights.write(make_batches(0, 50))
    assert len(nights.read(40).rows["batch"]) == 10


@pytest.mark.parametrize(
    "rewritten",
    [
        pytest.param(make_batches(0, 5) + make_batches(15, 40), id="cleaned"),
        pytest.param(make_batches(0, 5) + make_batches(15, 70), id="cleaned and merged"),
        pytest.param(make_batches(0, 25), id="truncated"),
        pytest.param(make_batches(0, 25) + make_batches(25, 50, epoch=1), id="another epoch"),
        pytest.param(make_batches(0, 25) + make_batches(25, 50, producer_id=8), id="other batches"),
    ],
)
def test_a_rewritten_segment_is_read_from_its_beginning(nights, rewritten):
    nights.write(make_batches(0, 40))
    nights.read()
    nights.write(rewritten)
    assert nights.read(40).kept_bytes == 0
    assert nights.read(70).kept_bytes == count_bytes(rewritten)


@pytest.mark.parametrize(
    ("segments", "is_fetched", "is_changed"),
    [
        ([make_batches(0, 50)], False, False),
        ([make_batches(0, 25), make_batches(25, 50)], False, True),
        ([make_batches(0, 25), make_batches(25, 50)], True, False),
        ([make_batches(0, 50, producer_id=8)], True, True),
    ],
)
def test_a_new_fetch_may_divide_a_log_in_another_way(nights, segments, is_fetched, is_changed):
    nights.write(make_batches(0, 40))
    nights.read()
    nights.write(*segments)
    found = nights.read(40).ingested.segments
    changed = resume.find_changed_segments(found, nights.scans, is_fetched=is_fetched)
    assert changed == ({found[0].segment_id} if is_changed else set())


def test_a_hole_between_two_nights_is_noticed(nights):
    nights.write(make_batches(0, 40))
    nights.read()
    nights.write(make_batches(0, 40) + make_batches(45, 50))
    (segment,) = nights.read(40).ingested.segments
    assert (segment.hole_end_offset, bool(segment.kept_bytes)) == (45, True)


@pytest.mark.parametrize("is_collected", [False, True])
@pytest.mark.parametrize(("damaged", "offset"), [(40, 8), (39, 1000)])
def test_offsets_that_go_back_between_two_nights(nights, tmp_path, is_collected, damaged, offset):
    if is_collected:
        nights.pack = lambda logs: collecting.run(logs, tmp_path / "copy")
    batches = make_batches(0, 50)
    batches[damaged] = struct.pack(">q", offset) + batches[damaged][8:]
    nights.write(batches[:40])
    end_offset = nights.read().ingested.segments[0].last_offset + 1
    nights.write(batches)
    night = nights.read(end_offset)
    assert (list_reasons(night.rows), night.kept_bytes) == (["offset_regression"], 0)


@pytest.mark.parametrize(("damaged", "is_kept"), [(10, False), (39, True)])
def test_known_damage_is_reported_every_night(nights, damaged, is_kept):
    batches = make_batches(0, 50)
    batches[damaged] = batches[damaged][:-1] + b"\xff"
    nights.write(batches[:40])
    end_offset = nights.read().ingested.segments[0].last_offset + 1
    nights.write(batches)
    night = nights.read(end_offset)
    assert (list_reasons(night.rows), bool(night.kept_bytes)) == (["crc"], is_kept)


def test_a_wrong_index_is_reported_every_night(nights):
    broker = nights.write(make_batches(0, 40))
    broker.sidecar(TOPIC, 0, 0, "index", log_layout.offset_index([(5, 100)]))
    for offset in (0, 40):
        assert nights.read(offset).ingested.segments[0].index_problems


@pytest.mark.parametrize("is_rewritten", [False, True])
def test_large_segments_are_split_behind_the_old_bytes(nights, is_rewritten):
    nights.part_bytes = count_bytes(make_batches(0, 10))
    old = make_batches(0, 40)
    nights.write(old)
    assert len(nights.read().tasks) > 2
    nights.write((old[:5] + old[10:] if is_rewritten else old) + make_batches(40, 100))
    night = nights.read(40)
    assert len(night.tasks) > 2
    assert night.ingested.whole == ()
    assert night.kept_bytes == (0 if is_rewritten else count_bytes(old))
    assert nights.read(100).bytes_read.total() == HEADER.size


@pytest.mark.parametrize("follower_end", [40, 33])
def test_equal_replicas(nights, follower_end):
    for node_id, end in enumerate((40, 40, follower_end), 1):
        nights.write(make_batches(0, end), node_id=node_id)
    nights.read()
    for node_id in (1, 2, 3):
        nights.write(make_batches(0, 50), node_id=node_id)
    night = nights.read(40)
    assert len(night.rows["batch"]) == 3 * 10
    assert max(night.bytes_read.values()) < count_bytes(make_batches(0, 40))


@pytest.mark.parametrize("archive_format", ["tar", "gztar", "zip"])
def test_a_new_archive_each_night(nights, tmp_path, archive_format):
    nights.pack = lambda logs: shutil.make_archive(
        str(tmp_path / f"night-{nights.count}"), archive_format, logs
    )
    nights.write(make_batches(0, 20), make_batches(20, 40))
    nights.read()
    nights.write(make_batches(20, 50))
    night = nights.read(40)
    assert night.bytes_read.total() == 3 * HEADER.size + count_bytes(make_batches(40, 50))


@pytest.mark.parametrize("topic", [TOPIC, TXN_TOPIC, OFFSETS_TOPIC])
@pytest.mark.parametrize("is_appended", [True, False], ids=["appended", "collected anew"])
def test_a_collected_copy(nights, tmp_path, topic, is_appended):
    nights.pack = lambda logs: collecting.run(
        logs, tmp_path / f"copy-{0 if is_appended else nights.count}"
    )
    for start, stop in ((0, 40), (40, 50), (50, 50), (50, 51)):
        nights.write(make_batches(0, stop, topic=topic), topic=topic)
        assert nights.read(start).kept_bytes == count_bytes(make_batches(0, start, topic=topic))
    nights.write(make_batches(0, 5, topic=topic) + make_batches(9, 60, topic=topic), topic=topic)
    assert nights.read(51).kept_bytes == 0


def test_a_torn_batch_in_a_collected_copy(nights, tmp_path):
    nights.pack = lambda logs: collecting.run(logs, tmp_path / "copy")
    batches = make_batches(0, 50)
    nights.write([*batches[:40], batches[40][:30]])
    nights.read()
    nights.read(40)
    nights.write(batches)
    assert nights.read(40).kept_bytes == count_bytes(batches[:40])


def test_the_old_blocks_of_collected_replicas_are_not_read(nights, tmp_path):
    """The same blocks in two folders stand for a copy that was fetched from all replicas."""

    def collect_twice(logs):
        copy = collecting.run(logs, tmp_path / "copy")
        other = copy / "broker-2"
        shutil.copytree(copy / "broker-1", other, dirs_exist_ok=True)
        (other / "meta.properties").write_bytes(log_layout.meta_properties(2))
        (other / "copy.json").unlink()
        return copy

    nights.pack = collect_twice
    for start, stop in ((0, 1000), (1000, 1010), (1010, 1020)):
        nights.write(make_batches(0, stop))
        night = nights.read(start)
    assert len(night.rows["batch"]) == 2 * 10
    assert all(night.bytes_read[task.path] < task.size / 4 for task in night.tasks)


@pytest.mark.parametrize(
    ("indexed_offset", "indexes", "aborts"),
    [(45, [40, 60], [49, 69]), (25, [20, 40, 60], [29, 49, 69]), (30, [20, 40, 60], [49, 69])],
)
def test_which_sidecars_are_read(nights, indexed_offset, indexes, aborts):
    """The replay needs the newest snapshot before the new batches, and the aborts that no run has compared."""
    starts = (0, 20, 40, 60)
    broker = nights.write(*(make_batches(start, start + 20) for start in starts[:2]))
    nights.write(make_batches(40, 45))
    nights.read()
    nights.write(*(make_batches(start, start + 20) for start in starts))
    for start in starts:
        entry = (7, start + 5, start + 9, start + 10)
        broker.sidecar(TOPIC, 0, start, "txnindex", log_layout.txn_index([entry]))
        producer = (7, 0, 0, start + 18, 0, builders.NOW_MS, 0, -1)
        broker.sidecar(TOPIC, 0, start + 20, "snapshot", log_layout.snapshot([producer]))
    night = nights.read(45, indexed_offset)
    for kind, offsets in (("snapshot", [40, 60, 80]), ("txnindex", indexes)):
        assert [task.base_offset for task in night.tasks if task.kind == kind] == offsets
    entries = [row for row in night.rows["sidecar"] if row["entry_kind"] == "aborted_txn"]
    assert [row["last_offset"] for row in entries] == aborts


def test_the_scan_rows_do_not_grow(nights):
    sizes = []
    for stop in range(100, 400, 10):
        nights.write(make_batches(0, stop, topic=TXN_TOPIC), topic=TXN_TOPIC)
        scans = nights.read(stop - 10 if sizes else 0).rows["scan"]
        lists = [value for scan in scans for value in scan.values() if isinstance(value, list)]
        sizes.append((len(scans), len(json.dumps(lists))))
    assert (len(sizes), set(sizes[2:])) == (30, {sizes[1]})
