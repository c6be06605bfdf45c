"""A copy is complete only if every log reached the end that the fetch noted."""

import json
from pathlib import Path
from shutil import unpack_archive

import pytest

from pipeline.bronze.cluster.fetch import audit_input as fetch_input
from pipeline.bronze.cluster.fetch import batches as fetch_batches
from pipeline.bronze.cluster.messages import Refusal
from pipeline.bronze.coverage.completeness import find_gaps
from pipeline.bronze.coverage.fetches.fetched_copies import list_failures
from pipeline.bronze.inputs.plan import build_plan
from pipeline.earlier_releases.unverified_fetches import STOPPED_EARLY
from pipeline.model.errors import AuditError
from schemas.codes import TXN_TOPIC
from tests.fetch.served import Log, Served
from tests.support import builders, harness
from tests.support.doubts import list_doubts
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]

FAULT = Path(__file__).parents[1] / "faults/slow-tiered-read-ends-log/logs.tar.gz"
ORDERS = ("orders", 0)
BATCH_BYTES = len(builders.batch(0, 2))
NO_RECORDS = "remote.fetch.max.wait.ms"
"""The setting that the failure after empty answers names."""


def _write(log, count, step_ms=1000):
    for _ in range(count):
        log.append(builders.batch(log.end, 2, timestamp_ms=builders.NOW_MS + step_ms * log.end))
    return log


def _remove_tail(log, count):
    log.cleaned_end = log.end
    del log.batches[-count:]


def _list_failures(served, root, **settings):
    return list(map(str, list_failures(served.fetch_into(root, **settings).notes)))


@pytest.fixture
def served():
    cluster = Served({ORDERS: _write(Log(), 10)})
    cluster.answer_bytes = 2 * BATCH_BYTES
    return cluster


def test_an_empty_answer_is_asked_for_again(served, tmp_path):
    delays = [False, True, True, False, True]
    served.is_slow = lambda *_: delays and delays.pop(0)
    result = served.fetch_into(tmp_path)
    assert (result.fetched_bytes, result.notes[0].failures) == (10 * BATCH_BYTES, [])


@pytest.mark.parametrize(
    ("local_start", "policy", "step_ms"),
    [(16, "compact", 0), (0, "delete", 0), (0, "compact", 1000)],
    ids=["not_local", "not_compacted", "found_by_time"],
)
@pytest.mark.parametrize("slow_from", [0, 8])
def test_a_log_that_stays_empty_is_named_and_continued(
    served, tmp_path, local_start, policy, step_ms, slow_from
):
    log = Log(local_start=local_start, settings={"cleanup.policy": policy})
    served[ORDERS] = _write(log, 10, step_ms)
    served.is_slow = lambda _, offset: offset >= slow_from
    (failure,) = _list_failures(served, tmp_path, cluster__tiered_storage=True)
    assert NO_RECORDS in failure
    assert build_plan([str(tmp_path)]).replicas == ()
    del served.is_slow
    assert _list_failures(served, tmp_path, cluster__tiered_storage=True) == []


def test_an_empty_answer_does_not_discard_the_earlier_copy(served, tmp_path):
    served.fetch_into(tmp_path)
    served.is_slow = lambda *_: True
    assert NO_RECORDS in _list_failures(served, tmp_path)[0]
    del served.is_slow
    assert served.fetch_into(tmp_path).fetched_bytes == 0


def test_payloads_are_not_cut_short(served, tmp_path, monkeypatch):
    fetched = served.fetch_into(tmp_path)
    plan = fetch_input.offer_payloads(build_plan([str(tmp_path)]), fetched, fetched.source)
    monkeypatch.setattr(fetch_input, "Client", lambda *_: served)
    monkeypatch.setattr(fetch_batches, "PATIENCE_S", 0)
    monkeypatch.setattr(fetch_batches, "RETRY_PAUSE_S", 0)
    served.is_slow = lambda _, offset: offset >= 8
    (read_payloads,) = plan.payload_readers.values()
    with pytest.raises(AuditError, match=NO_RECORDS):
        list(read_payloads())


@shared_fixture
def fetches_of_cleaned_log(root, removed, refusal, topic):
    log = Log(settings={"cleanup.policy": "compact"})
    for offset in range(10):
        log.append(builders.txn_entry(offset, f"id-{offset}", None))
    _remove_tail(log, removed)
    served = Served({(topic, 0): log})
    served.settings_refusal = refusal
    results = [served.fetch_into(root) for _ in range(2)]
    audit = harness.read(root)
    return results, audit, list_doubts(audit)


@pytest.mark.parametrize("removed", [3, 10])
@pytest.mark.parametrize("refusal", [None, Refusal("TOPIC_AUTHORIZATION_FAILED", False)])
@pytest.mark.parametrize("topic", ["orders", TXN_TOPIC])
def test_a_tail_that_the_cleaner_removed_is_no_failure(fetches_of_cleaned_log):
    results, audit, doubts = fetches_of_cleaned_log
    for result in results:
        assert (result.notes[0].failures, result.logs[0].noticed.change) == ([], None)
    assert doubts == []
    assert (audit.replicas[0].history_start_offset, audit.replicas[0].is_complete) == (10, False)


@pytest.mark.parametrize("removed", [2, 3])
def test_a_tail_that_was_removed_since_the_last_fetch_renews_the_copy(served, tmp_path, removed):
    served.fetch_into(tmp_path)
    _remove_tail(_write(served[ORDERS], 2), removed)
    result = served.fetch_into(tmp_path)
    assert (result.notes[0].failures, result.logs[0].noticed.change) == ([], "compacted")


def test_a_replica_selector_is_followed(served, tmp_path):
    served[ORDERS].followers, served[ORDERS].preferred = (2,), 2
    assert served.fetch_into(tmp_path / "followed").fetched_bytes == 10 * BATCH_BYTES
    (failure,) = _list_failures(served, tmp_path / "compared", cluster__all_replicas=True)
    assert "replica.selector.class" in failure
    served[ORDERS].preferred = 3
    (failure,) = _list_failures(served, tmp_path / "refused")
    assert all(name in failure for name in ("orders-0", "broker 3"))


@pytest.mark.parametrize("is_unpacked", [False, True])
def test_the_short_copy_of_an_earlier_version_accuses_nobody(tmp_path, is_unpacked):
    if is_unpacked:
        unpack_archive(FAULT, tmp_path)
    root = tmp_path if is_unpacked else FAULT
    (gap,) = find_gaps(str(root))
    assert STOPPED_EARLY in gap.what
    assert all(fact in gap.what for fact in ("ledger-0", "offset 12", "offset 27"))
    if is_unpacked:
        audit = harness.read(root)
        assert list_doubts(audit) == [gap.what]
        assert [row for row in audit.findings if row["severity"] != "info"] == []


@pytest.mark.parametrize("topic", ["orders", TXN_TOPIC])
def test_the_next_fetch_repairs_a_short_copy(tmp_path, topic):
    served = Served({(topic, 0): _write(Log(), 4)})
    served.fetch_into(tmp_path)
    manifest, state = tmp_path / "broker-1/copy.json", next(tmp_path.rglob("fetched.json"))
    content = json.loads(manifest.read_text())
    content["fetch"]["logs"][topic]["0"] = {"start_offset": 0}
    manifest.write_text(json.dumps(content))
    state.write_text(json.dumps(json.loads(state.read_text()) | {"end_offset": 20}))
    notes = build_plan([str(tmp_path)]).log_dirs[0].fetch
    assert ([row.topic for row in notes.failures], notes.are_coordinators_idle) == ([topic], False)
    _write(served[topic, 0], 6)
    assert served.fetch_into(tmp_path).fetched_bytes == 6 * BATCH_BYTES
    assert build_plan([str(tmp_path)]).log_dirs[0].fetch.failures == []
