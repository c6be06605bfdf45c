"""The result of a fetch does not depend on how often Spark runs its tasks."""

import itertools
from types import SimpleNamespace
from unittest import mock
from uuid import UUID

import pytest

from pipeline.bronze.cluster.fetch import cluster as fetch
from pipeline.bronze.cluster.fetch import log as fetch_log
from pipeline.bronze.cluster.fetch import moves
from pipeline.model.errors import StorageError
from pipeline.storage import workers
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.fetch.served import Log, Served
from tests.fetch.test_many_fetches import kill_after, read_offsets
from tests.support import builders

ORDERS = ("orders", 0)


class LosingEngine:
    """The first attempt of each task dies after some changes of files, or else its result is lost."""

    def __init__(self, change_count):
        self.change_count = change_count
        self.death_count = 0

    def map(self, function, shares):
        for share in shares:
            self.death_count += 1
            with kill_after(self.change_count):
                function(share)
                self.death_count -= 1
            yield function(share)


def write(log, count, epoch=0):
    for _ in range(count):
        log.append(builders.batch(log.end, 1, partition_leader_epoch=epoch))


def truncate(served, log):
    del log.batches[1:]


def truncate_and_grow(served, log):
    truncate(served, log)
    write(log, 3, epoch=1)


def create_again(served, log):
    log.topic_id = UUID(int=2)


def compact(served, log):
    write(log, 3)
    del log.batches[3]


def grow_meanwhile(served, log):
    write(log, 1)
    served.before_fetch = lambda *_: write(log, 5 - log.end)


def overtake_commit(served, log):
    def commit_and_clean(*_):
        if log.end == 4:
            write(log, 1)
            del log.batches[2]

    write(log, 2)
    served.before_fetch = commit_and_clean


@pytest.fixture(autouse=True)
def _store_each_batch(monkeypatch):
    monkeypatch.setattr(Served, "answer_bytes", 1)
    monkeypatch.setattr(fetch_log, "_STORED_BYTES", 1)


@pytest.mark.parametrize(
    ("topic", "event", "change", "end"),
    [
        ("orders", truncate, "truncated", 1),
        ("orders", truncate_and_grow, "truncated", 4),
        ("orders", create_again, "re-created", 2),
        ("orders", compact, "compacted", 5),
        (OFFSETS_TOPIC, overtake_commit, "compacted", 5),
        (TXN_TOPIC, grow_meanwhile, None, 5),
    ],
)
def test_a_task_may_die_at_any_step(tmp_path, topic, event, change, end):
    def fetch_after_event(root, engine):
        log = Log(topic_id=UUID(int=1))
        served = Served({(topic, 0): log})
        write(log, 2)
        served.fetch_into(root)
        event(served, log)
        with workers.use_engine(engine):
            (copy,) = served.fetch_into(root).logs
        assert (copy.noticed.change, copy.state.end_offset) == (change, end)
        assert served.fetch_into(root).logs[0].noticed.change is None
        files = {file.name: file.read_bytes() for file in root.rglob("*.headers")}
        return copy.noticed.model_dump(exclude={"plan_id"}), files

    undisturbed = fetch_after_event(tmp_path / "once", SimpleNamespace(map=map))
    for change_count in itertools.count():
        engine = LosingEngine(change_count)
        assert fetch_after_event(tmp_path / str(change_count), engine) == undisturbed
        if not engine.death_count:
            break
    assert change_count > 2


def fetch_change(served, root):
    notes = served.fetch_into(root).notes
    (log,) = filter(None, (of_broker.get_log(*ORDERS) for of_broker in notes))
    return log.change


@pytest.mark.parametrize("event", [truncate, truncate_and_grow])
@pytest.mark.parametrize("kill_count", [1, 2])
def test_a_truncation_is_reported_once_although_fetches_are_killed(tmp_path, event, kill_count):
    for change_count in itertools.count():
        root = tmp_path / str(change_count)
        served = Served({ORDERS: Log(topic_id=UUID(int=1))})
        write(served[ORDERS], 2)
        served.fetch_into(root)
        event(served, served[ORDERS])
        changes = []
        for _ in range(kill_count):
            with kill_after(change_count):
                changes.append(fetch_change(served, root))
        has_survived = len(changes) == kill_count
        changes += [fetch_change(served, root), fetch_change(served, root)]
        assert changes[:2] == ["truncated", None]
        if has_survived:
            break


def test_a_new_leader_does_not_inherit_what_its_lag_as_a_follower_looked_like(tmp_path):
    served = Served({ORDERS: Log(topic_id=UUID(int=1))})
    write(served[ORDERS], 2)
    (copy,) = served.fetch_into(tmp_path).logs
    copy.state.last_task = fetch_log.TaskNotes(plan_id="old", change="truncated", is_leader=False)
    fetch_log.write_state(copy.task.locate(str(tmp_path)), copy.state)
    assert fetch_change(served, tmp_path) is None


def test_with_speculation_the_driver_fetches_and_moves(tmp_path):
    served = Served({ORDERS: Log()})
    write(served[ORDERS], 2)
    stages = []
    progress = fetch.FetchProgress(lambda stage, _: stages.append(stage))
    with (
        workers.use_engine(SimpleNamespace(), with_speculation=True),
        mock.patch.object(fetch, "FetchProgress", return_value=progress),
        mock.patch.object(moves, "_move_partition") as move,
    ):
        served.fetch_into(tmp_path)
        moves.move_partitions("s3://unused/copy", [moves.Move([], None)])
    assert move.call_count == 1
    assert read_offsets(tmp_path) == [[0, 1]]
    assert "spark.speculation=false" in " ".join(stages)


def test_nothing_is_appended_to_a_file_that_another_attempt_has_extended(tmp_path):
    served = Served({ORDERS: Log()})
    write(served[ORDERS], 3)

    def run_other_attempt(key, offset):
        if offset == 1:
            del served.before_fetch
            served.fetch_into(tmp_path)

    served.before_fetch = run_other_attempt
    with pytest.raises(StorageError) as raised:
        served.fetch_into(tmp_path)
    assert raised.value.is_transient
    assert read_offsets(tmp_path) == [[0, 1, 2]]
