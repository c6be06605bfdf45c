"""Which offsets count as unread between two nights, and what shows that Kafka Streams has purged them."""

from types import SimpleNamespace
from typing import NamedTuple
from unittest import mock

import pyarrow as pa
import pytest

from pipeline.applications.by_count.ledger.inputs import InputLog, count_inputs
from pipeline.bronze.coverage.nights.night import NightLog
from pipeline.bronze.inputs.fetch_notes import FetchedLog, FetchNotes
from pipeline.bronze.inputs.group_positions import GroupPosition
from pipeline.run.expiry import list_retained_runs
from pipeline.run.nights import accepted_gaps
from pipeline.run.nights.accepted_gaps import RepartitionSigns
from pipeline.run.nights.last_reads import find_gaps, find_last_reads
from pipeline.silver.ledger_logs import LedgerLog, TopicLifetime
from pipeline.storage.arrow_arrays import to_batch
from pipeline.storage.tables import stored
from pipeline.storage.tables.history import read_progress
from pipeline.storage.tables.run_tables import RunTables
from schemas import gold
from schemas.applications import TRANSACTION_INPUT
from schemas.codes import OFFSETS_TOPIC
from tests.storage.released import SERIES, unpack
from tests.support.stored_output import write_table

OF_STREAMS = {"retention.ms": "-1", "segment.bytes": "52428800"}


@pytest.mark.parametrize(
    ("signs", "are_enough"),
    [
        pytest.param((True, True, False, {"retention.ms": "1000"}), True, id="in the topology"),
        pytest.param((False, True, False, OF_STREAMS), True, id="at least once"),
        pytest.param((False, True, True, {}), True, id="no permission for the settings"),
        pytest.param((False, True, False, {"retention.ms": "-1"}), False, id="a source topic"),
        pytest.param((False, True, True, {"retention.ms": "1000"}), False, id="short retention"),
        pytest.param((False, False, True, {}), False, id="the retry topic of a service"),
        pytest.param((False, False, False, OF_STREAMS), False, id="another reader"),
    ],
)
def test_what_shows_a_repartition_topic(signs, are_enough):
    assert RepartitionSigns(*signs).are_enough == are_enough


@pytest.mark.parametrize(
    ("changes", "is_still", "is_consumed"),
    [
        ({"committed_offset": 40}, True, True),
        ({"committed_offset": 40, "log_start_offset": 0}, True, False),
        ({}, True, False),
        ({}, False, True),
        ({"append_ms": 0}, False, False),
        ({"committed_offset": 10}, False, False),
    ],
)
def test_only_a_running_group_may_lag_behind_its_purge(changes, is_still, is_consumed):
    commit = {"copy": 0, "offsets_partition": 0, "count_reason": None, "append_ms": 500_000}
    commit |= {"log_start_offset": 40, "committed_offset": 35, **changes}
    facts = mock.Mock(replayed_logs={(0, OFFSETS_TOPIC, 0): SimpleNamespace(is_one_instant=False)})
    facts.config.copy_started_ms = 501_000
    with mock.patch.object(accepted_gaps, "has_stood_still", return_value=is_still):
        assert accepted_gaps._has_consumed(facts, None, commit, 10, 40) == is_consumed


@pytest.mark.parametrize(
    ("offsets", "has_grown", "has_passed"),
    [
        pytest.param((40, 40), False, True, id="committed"),
        pytest.param((30, 35), False, True, id="reading"),
        pytest.param((35, 35), True, True, id="writing"),
        pytest.param((35, 35), False, False, id="stopped"),
        pytest.param((10, 10), True, False, id="before the gap"),
    ],
)
def test_only_a_running_pipeline_may_lag_behind_its_purge(offsets, has_grown, has_passed):
    answers = [GroupPosition(asked_ms=0, offsets={"inner": {0: offset}}) for offset in offsets]
    notes = FetchNotes(logs={"inner": {0: FetchedLog(start_offset=40, has_grown=has_grown)}})
    facts = mock.Mock()
    facts.plan.log_dirs = [SimpleNamespace(fetch=notes, copy=0)]
    assert accepted_gaps._has_passed(facts, answers, "inner", 0, 10, 40) == has_passed


class Log(NamedTuple):
    topic_id: str | None
    replica_id: int = 1
    topic: str = "orders"
    partition: int = 0
    max_leader_epoch: int = 99


def test_a_gap_begins_where_any_run_ended_even_one_of_an_earlier_release(tmp_path):
    output = unpack(tmp_path, SERIES)
    runs = stored.read_completed_runs(output)
    first, *_, last = (read_progress(output, run["run_id"])["orders", 0] for run in runs)
    reads, end = find_last_reads(output, runs[:1]), last.end_offset
    log = Log(last.topic_id)
    assert find_gaps(output, runs[:1], reads, {log: end}) == {1: (first.end_offset, end)}
    assert find_gaps(output, runs, reads, {log: end}) == {}
    assert find_gaps(output, runs, reads, {log: end + 5}) == {1: (end, end + 5)}
    assert find_gaps(output, runs, reads, {Log("created again"): 3}) == {1: (0, 3)}


def test_the_last_night_outlives_the_full_audits_after_it(tmp_path):
    output = unpack(tmp_path, SERIES)
    night = stored.read_completed_runs(output)[-1]
    full = night | {"run_id": "full", "sequence": night["sequence"] + 1, "summary": "{}"}
    write_table(output, gold.RUN, [full], "full")
    assert list_retained_runs(output, "next", 2) == [night["run_id"], "full", "next"]


@pytest.mark.parametrize(("kept_offset", "reason"), [(1000, "expired"), (0, "not_read")])
def test_input_whose_rows_have_expired_is_not_called_damaged(tmp_path, kept_offset, reason):
    tables = RunTables(unpack(tmp_path, SERIES), "wednesday")
    commit = tables.read(TRANSACTION_INPUT, only={"record_count": [1]}).slice(0, 1)
    commit = commit.append_column("previous_record_offset", pa.array([0]))
    night = NightLog(None, start_offset=1000, kept_offset=kept_offset)
    log = LedgerLog(1, 0, 1000, 1000, 0, True, False, True, TopicLifetime(), night)
    (row,) = commit.to_pylist()
    keys = (0, row["topic"], row["partition"]), (0, OFFSETS_TOPIC, row["offsets_partition"])
    ((_, rows),) = count_inputs(dict.fromkeys(keys, log), [InputLog(1, 1, list)], to_batch(commit))
    assert rows["count_reason"].to_pylist() == [reason]
