"""The rate limit holds even if so many executors are added that all tasks of a job run at once."""

from types import SimpleNamespace
from unittest import mock

import pytest

from pipeline.bronze.cluster.fetch import audit_input
from pipeline.bronze.cluster.fetch import cluster as fetch
from pipeline.bronze.cluster.fetch.batches import BatchReader
from pipeline.bronze.ingest.tasks import BIN_BYTES, list_tasks
from pipeline.bronze.inputs.plan import build_plan
from pipeline.mirror.tasks import run_balanced
from pipeline.settings.config import Config
from pipeline.silver.record_reader import read_chunks, share_rate
from pipeline.storage import workers
from tests.fetch.served import Log, Served
from tests.support import builders

RATE = 60_000_000


@pytest.fixture
def served():
    return Served({("orders", number): Log().append(builders.batch()) for number in range(12)})


def test_the_tasks_for_headers_share_the_rate(served, tmp_path):
    with mock.patch.object(fetch, "BatchReader", wraps=BatchReader) as readers:
        served.fetch_into(tmp_path, cluster__max_bytes_per_second=RATE)
    assert [call.args[1] for call in readers.call_args_list] == [RATE / 2] * 2


@pytest.mark.parametrize("attempt_count", [1, 2])
def test_the_tasks_for_payloads_share_the_rate(served, tmp_path, attempt_count):
    fetched = served.fetch_into(tmp_path, cluster__max_bytes_per_second=RATE)
    plan = audit_input.offer_payloads(build_plan([str(tmp_path)]), fetched, fetched.source)
    shares = [
        [task._replace(fetch_payloads=plan.payload_readers[task.path])] for task in list_tasks(plan)
    ]
    with workers.use_engine(SimpleNamespace(), with_speculation=attempt_count > 1):
        shares = share_rate(shares, Config(cluster={"max_bytes_per_second": RATE}), core_count=3)
    readers = mock.Mock(wraps=BatchReader)
    with mock.patch.multiple(audit_input, Client=lambda *_: served, BatchReader=readers):
        chunks = [chunk for share in shares for task in share for chunk in read_chunks(task)]
    assert (len(shares), len(chunks)) == (3, 12)
    assert {call.args[1] for call in readers.call_args_list} == {RATE / 3 / attempt_count}


@pytest.mark.parametrize(
    ("size", "max_tasks", "task_count"), [(1, None, 6), (BIN_BYTES, None, 40), (BIN_BYTES, 2, 2)]
)
def test_mirror_divides_by_size_unless_the_rate_is_limited(size, max_tasks, task_count):
    engine = SimpleNamespace(map=mock.Mock(wraps=map))
    with workers.use_engine(engine):
        assert len(run_balanced(str, range(40), [size] * 40, 2, max_tasks)) == 40
    assert len(engine.map.call_args.args[1]) == task_count
