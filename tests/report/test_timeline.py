"""The timeline of a finding is the whole transaction, in every partition, and it is bounded."""

import json
import re
from dataclasses import replace
from pathlib import Path

import pyarrow as pa
import pytest
from pyspark import cloudpickle

from jobs import show
from pipeline.model.finding import Evidence, Finding
from pipeline.replay.cluster_history import PartitionState
from pipeline.report.page import MAX_TIMELINES
from pipeline.report.timeline import nearby_rows
from pipeline.report.timeline.build import (
    CONTEXT,
    CONTEXT_LANES,
    MAX_EVENTS,
    MAX_LANES,
    Timeline,
    build_timelines,
)
from pipeline.report.timeline.plot import plot, spread_out
from pipeline.report.words import format_instant
from pipeline.storage import workers
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from schemas import bronze, cluster, silver
from tests.support import stored_output
from tests.support.doubts import extract_facts
from tests.support.stored_output import (
    COORDINATOR,
    PARTITION_HISTORY,
    RUN_ID,
    START_MS,
    Row,
    Tables,
    finding,
    row,
    summary,
)
from tests.support.texts import has_facts

NO_PRODUCER = {"producer_id": None, "transactional_id": None}
BEFORE, DURING, AFTER = 0, 40, 80
"""When the producer's transactions begin, in seconds; the finding is about the second one."""


def _build_tables(partitions: int, batch_count: int) -> Tables:
    """Returns three transactions of one producer, each with `batch_count` batches and a marker in all partitions.

    The clients' clocks are hours wrong: brokers' times and the coordinator's records have to order them.
    """
    rows = stored_output.tables()
    replica = rows["replica"][0] | {"topic": "t"}
    for name in ("replica", "entry", "coordinator", "partition_history"):
        rows[name].clear()
    for partition in range(partitions):
        rows["replica"].append(replica | {"replica_id": partition, "partition": partition})
        for number, second in enumerate((BEFORE, DURING, AFTER)):
            begin, end_ms = number * (batch_count + 1), START_MS + 1000 * second + 500
            for offset in range(begin, begin + batch_count):
                batch = row(
                    bronze.ENTRY, kind="batch", replica_id=partition, producer_id=7, producer_epoch=0,
                    base_offset=offset, last_offset=offset, timestamp_type=0, is_control=False,
                    max_timestamp_ms=START_MS - 9_000_000 - offset,
                )  # fmt: skip
                rows["entry"].append(batch)
            partition_txn = row(
                PARTITION_HISTORY, kind="partition_txn", replica_id=partition, topic="t",
                partition=partition, producer_id=7, run_number=number, is_open=False,
                first_offset=begin, last_offset=begin + batch_count - 1, marker_offset=begin + batch_count,
                marker_type=1, marker_epoch=0, marker_ms=end_ms, transactional_id="payments-1",
                coordinator_partition=0, transaction_offset=3 * number, batch_count=batch_count,
            )  # fmt: skip
            rows["partition_history"].append(partition_txn)
    for number, second in enumerate((BEFORE, DURING, AFTER)):
        for place, state in enumerate((1, 2, 4)):
            step = row(
                COORDINATOR, kind="coordinator_step", coordinator_partition=0, state=state,
                offset=3 * number + place, transactional_id="payments-1", producer_id=7,
                producer_epoch=0, append_ms=START_MS + 1000 * second + 250 * place, cause="x",
            )  # fmt: skip
            rows["coordinator"].append(step)
    return rows


def _build_finding(offset: int | None) -> Row:
    times = dict.fromkeys(("first_timestamp_ms", "last_timestamp_ms"), START_MS + 1000 * DURING)
    return finding(topic="t", first_offset=offset, **times)


def _build_timeline(root: Path, subject: Row, rows: Tables | None = None) -> Timeline:
    output = stored_output.write(root, rows or stored_output.tables(), summary())
    return next(build_timelines(RunTables(output, RUN_ID), [Finding.from_row(subject)]))


@pytest.mark.parametrize("client_ms", [START_MS + 499, START_MS + 9_000_000])
def test_a_batch_stands_before_its_own_marker(tmp_path: Path, client_ms: int) -> None:
    rows = _build_tables(partitions=1, batch_count=2)
    for batch in rows["entry"]:
        batch["max_timestamp_ms"] = client_ms
    events = _build_timeline(tmp_path, _build_finding(3), rows).events
    assert [event.offset for event in events if event.lane == "t-0"] == list(range(9))
    assert {event.time_ms for event in events if event.kind == "data"} == {client_ms}


def test_a_timeline_holds_data_markers_and_coordinator_records(tmp_path: Path) -> None:
    events, left_out, *_ = _build_timeline(tmp_path, finding())
    assert [event.kind for event in events] == [
        "data", "data", "state", "state", "commit", "commit", "state",
    ]  # fmt: skip
    assert [event.lane for event in events if event.kind == "commit"] == ["orders-0", "orders-1"]
    assert [event.offset for event in events if event.is_subject] == [0]
    assert left_out == 0
    assert events[0].is_client_time
    assert [event.time_ms for event in events] == sorted(event.time_ms for event in events)


def test_the_events_that_prove_a_fault_are_labelled_in_a_crowd(tmp_path: Path) -> None:
    rows = _build_tables(partitions=1, batch_count=12)
    rows["coordinator"][5]["cause"] = "fence"
    rows["coordinator"][6]["cause"] = "init_again"
    original = Evidence(1, "logs/t-0/00000000000000000000.log", 0, 15, "original")
    of_other_log = original._replace(file="logs/t-1/00000000000000000000.log", offset=16)
    subject = replace(Finding.from_row(_build_finding(14)), evidence=[original, of_other_log])
    output = stored_output.write(tmp_path, rows, summary())
    events = next(build_timelines(RunTables(output, RUN_ID), [subject])).events
    assert [event.offset for event in events if event.is_cited] == [15]
    assert {"14", "15", "fence", "new epoch"} <= set(
        re.findall(">([^<]+)</text>", plot(events, "code"))
    )


def test_elections_near_a_finding_are_on_its_timeline(tmp_path: Path) -> None:
    state = PartitionState(
        5, START_MS, False, "orders", "id", 0, 3, 1, (2, 3), (3,), election="unclean"
    )
    others = ({"timestamp_ms": START_MS - 3_600_000}, {"partition": 9}, {"election": None})
    states = [state, *(state._replace(**other) for other in others)]
    output = stored_output.write(tmp_path, stored_output.tables(), summary())
    rows = [(copy, *state) for copy in (0, 1) for state in states]
    stored.replace_rows(rows, cluster.PARTITION, output, RUN_ID)
    events, *_ = next(build_timelines(RunTables(output, RUN_ID), [Finding.from_row(finding())]))
    (election,) = (event for event in events if event.kind == "election")
    assert has_facts(election.text, 3, "orders-0", "ISR", 1)


def test_the_whole_transaction_is_shown_whatever_the_clients_clocks(tmp_path: Path) -> None:
    events, left_out, *_ = _build_timeline(tmp_path, _build_finding(3), _build_tables(4, 2))
    for partition in range(4):
        for offsets in ("offset 3,", "offset 4,", "offset 5"):
            assert any(f"t-{partition} {offsets}" in event.text for event in events)
    assert [event.offset for event in events if event.kind == "state"] == list(range(9))
    assert [event.lane for event in events if event.is_subject] == ["t-0"]
    assert (len(events), left_out) == (4 * 9 + 9, 0)


def test_a_large_transaction_is_cut_to_fit_the_page(tmp_path: Path) -> None:
    events, left_out, *_ = _build_timeline(tmp_path, _build_finding(41), _build_tables(20, 40))
    assert (len(events), len({event.lane for event in events})) == (MAX_EVENTS, MAX_LANES)
    assert len(events) + left_out == 20 * 3 * 41 + 9
    assert all(41 <= event.offset <= 81 for event in events if event.kind != "state")
    events = [event._replace(text=event.text.replace("t-", "t" * 41)) for event in events]
    text_bytes = sum(len(format_instant(event.time_ms)) + len(event.text) + 25 for event in events)
    assert (len(plot(events, "lso_pinned")) + text_bytes) * MAX_TIMELINES < 4_500_000


def test_events_of_one_moment_are_drawn_apart_and_a_pause_stays_longer() -> None:
    first, second, third, late = spread_out([5, 5, 6, 3_600_000])
    assert min(second - first, third - second) > 18, "the red ring covers no neighbour"
    assert late - third > 5 * (third - second)


def test_a_missing_marker_points_at_the_decision(tmp_path: Path) -> None:
    missing = finding(code="marker_audit", first_offset=1, **{"class": "missing"})
    (subject,) = [event for event in _build_timeline(tmp_path, missing).events if event.is_subject]
    assert "PrepareCommit" in subject.text


def test_other_partitions_get_few_lanes_and_no_data_without_its_marker(tmp_path: Path) -> None:
    subject = _build_finding(2) | {"transactional_id": None}
    events, *_ = _build_timeline(tmp_path, subject, _build_tables(70, 1))
    assert len({event.lane for event in events}) == 1 + CONTEXT_LANES
    kinds = [event.kind for event in events]
    assert kinds.count("data") == kinds.count("commit")


def test_context_is_limited_in_each_lane(tmp_path: Path) -> None:
    subject = _build_finding(None) | {"transactional_id": None}
    events, left_out, *_ = _build_timeline(tmp_path, subject, _build_tables(1, 30))
    assert [event.lane for event in events].count("t-0") == CONTEXT
    assert left_out == 3 * 31 - CONTEXT


@pytest.mark.parametrize("last_offset", [0, None])
def test_only_an_unknown_end_includes_later_batches(
    tmp_path: Path, last_offset: int | None
) -> None:
    rows = _build_tables(1, 30)
    rows["partition_history"][0]["last_offset"] = last_offset
    events, *_ = _build_timeline(tmp_path, _build_finding(0), rows)
    assert ([event.kind for event in events].count("data") == 1 + CONTEXT) == (last_offset == 0)


def test_tasks_send_only_the_nearest_rows(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    subject, rows, row_counts = _build_finding(3000), _build_tables(1, 2000), []
    expected = _build_timeline(tmp_path / "whole", subject, rows)

    def run_tasks(function, shares):
        for result in map(cloudpickle.loads(cloudpickle.dumps(function)), shares):
            row_counts.extend(len(piece) for piece in result if isinstance(piece, pa.Table))
            yield result

    monkeypatch.setattr(workers, "run_tasks", run_tasks)
    monkeypatch.setattr("pipeline.storage.tables.search.PIECE_ROWS", 500)
    monkeypatch.setattr(nearby_rows, "_MAX_PENDING_ROWS", 700)
    rows["entry"].reverse()
    assert _build_timeline(tmp_path / "pieces", subject, rows) == expected
    assert 0 < max(row_counts) < 200


def test_show_says_how_many_are_left_out(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    output, subject = (
        stored_output.write(tmp_path, _build_tables(60, 3), summary()),
        _build_finding(4),
    )
    directory = tmp_path / "runs" / RUN_ID
    directory.mkdir(parents=True)
    (directory / "findings.jsonl").write_text(json.dumps(subject))
    assert show.run(subject["finding_id"], output) == 0
    printed = " ".join(capsys.readouterr().out.split())
    assert re.search(rf"\.\.\. \D*{60 * 3 * 4 + 9 - 200} ", printed)


@pytest.mark.parametrize(
    "place",
    [
        {"first_offset": 1},
        {"first_offset": None, "evidence": [Evidence(1, "0.log", 0, 1, "damage")._asdict()]},
    ],
)
def test_damage_is_shown_between_the_batches_around_it(tmp_path: Path, place: Row) -> None:
    events, *_ = _build_timeline(tmp_path, finding(**NO_PRODUCER) | place)
    assert [(event.offset, event.is_subject) for event in events] == [(0, False), (1, True)]
    assert extract_facts(events[0].text)[:4] == ["orders-0", "0", "7", "0"]
    assert events[0].kind == "data"
    assert "leader epoch" in events[0].text
    assert events[0].lane == "orders-0"


def test_two_replicas_have_a_lane_each(tmp_path: Path) -> None:
    rows = stored_output.tables()
    rows["replica"][1].update(partition=0, broker_id=2, is_replayed=False)
    events, *_ = _build_timeline(tmp_path, finding(**NO_PRODUCER), rows)
    assert {event.lane for event in events} == {"orders-0, broker 1", "orders-0, broker 2"}
    assert sum(event.is_subject for event in events) == 2


def test_a_finding_about_the_whole_cluster_has_no_timeline(tmp_path: Path) -> None:
    subject = finding(**NO_PRODUCER, topic=None, partition=None, first_offset=None)
    assert _build_timeline(tmp_path, subject).events == []


@pytest.fixture
def commits() -> Tables:
    """A group that rebalanced between two commits, and a commit of another group."""
    rows = stored_output.tables()
    commit = row(silver.COMMITTED_OFFSET, topic="t", outcome="materialised", producer_id=7)
    for group, offset, committed in (("g", 4, 30), ("other", 5, 1), ("g", 8, 12)):
        commit = commit | {"record_offset": offset, "append_ms": START_MS + offset}
        rows["committed_offset"].append(commit | {"group_id": group, "committed_offset": committed})
    entry = row(bronze.ENTRY, kind="group_metadata", replica_id=1, segment_id=10)
    for offset, generation in ((2, 5), (6, 6)):
        detail = {"group_id": "g", "generation_or_epoch": generation, "member_count": 2}
        detail |= {"base_offset": offset, "max_timestamp_ms": START_MS + offset, "record_type": 2}
        rows["entry"].append(entry | {"detail": json.dumps(detail)})
    return rows


def test_a_commit_is_shown_with_the_generation_in_force(tmp_path: Path, commits: Tables) -> None:
    subject = finding(**NO_PRODUCER, group_id="g", topic="t", first_offset=8)
    events, left_out, *_ = _build_timeline(tmp_path, subject, commits)
    assert [(extract_facts(event.text), event.is_subject) for event in events] == [
        (["5", "2", "2"], False),  # The generation, its members, and the offset of its record.
        (["t-0", "30", "4", "5"], False),  # The committed offset, its record, and the generation.
        (["6", "2", "6"], False),
        (["t-0", "12", "8", "6"], True),
    ]
    assert left_out == 0


def test_the_commits_of_a_producer_are_in_its_timeline(tmp_path: Path, commits: Tables) -> None:
    events, *_ = _build_timeline(tmp_path, finding(), commits)
    shown = [event for event in events if event.kind == "offset"]
    expected = [("g", 30, 4), ("other", 1, 5), ("g", 12, 8)]
    for event, (group, committed, offset) in zip(shown, expected, strict=True):
        assert event.lane == "__consumer_offsets-0"
        assert has_facts(event.text, group, "t-0", committed, "materialised", offset)
