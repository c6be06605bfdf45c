"""The ready-made questions and the notebooks' queries give what the clients and brokers of the recordings saw.

The right values are from each recording's `truth.json`, `README.md` and `dump`.
"""

import json
import re
from collections import Counter

import pandas as pd
import pytest

from jobs import sql
from pipeline.model.installation import ROOT
from pipeline.silver.views import list_expressions
from schemas import DOCUMENTED
from tests.support import harness
from tests.support.recordings import recording
from tests.support.shared_spark import map_together

pytestmark = [pytest.mark.spark, pytest.mark.slow]
VERSION_0 = ("04a", "06", "10a", "16a", "20a", "26a", "51a")
VERSION_2 = ("01", "05c", "54a", "64a")


def read_truth(name):
    return json.loads((recording(name) / "truth.json").read_text())


def read_cell(notebook, variable):
    """Returns the query whose result a notebook assigns to a variable."""
    text = (ROOT / "notebooks" / f"{notebook}.py").read_text(encoding="utf-8")
    return re.search(rf'^{variable} = run\.sql\(\s*"""(.*?)"""', text, re.S | re.M)[1]


def replay(name):
    tables = harness.read(recording(name) / "logs").tables
    assert tables["transaction_ledger"] is not None  # This runs all stages up to the ledger.
    return tables


@pytest.fixture(scope="module")
def ask(spark):
    """A function that takes a recording, a question or query, and the columns to return as tuples."""
    names = (*VERSION_0, *VERSION_2)
    audits = dict(zip(names, map_together(replay, names)))
    session = spark.newSession()
    session.sql("create temporary function application(id string) returns string return id")

    def ask(name, question, columns, added_rows=None, **values):
        query = sql.resolve_question(str(question))
        for table in DOCUMENTED.values():
            if re.search(rf"\b{table.view_name}\b", query):
                rows = session.createDataFrame(audits[name][table.name], table.ddl())
                if added := (added_rows or {}).get(table.view_name):
                    rows = rows.unionByName(session.sql(added), allowMissingColumns=True)
                shown = (
                    list_expressions(table) if table.layer == "silver" else ["*", "'run' AS run_id"]
                )
                rows.selectExpr(*shown).createOrReplaceTempView(table.view_name)
        values = sql.get_defaults(str(question)) | {"run_id": "run"} | values
        with sql.open_query(session, query, values) as rows:
            return [tuple(row[column] for column in columns.split()) for row in rows.collect()]

    return ask


@pytest.mark.parametrize("name", ["06", "16a", "54a"])
def test_open_transactions_and_lags_are_those_of_the_broker(ask, name):
    blocked = sorted(
        (log["topic"], log["partition"], log["lso"], log["hw"] - log["lso"])
        for log in read_truth(name)["serverFacts"]["partitions"]
        if log["lso"] < log["hw"]
    )
    assert ask(name, 3, "topic partition first_offset") == [log[:3] for log in blocked]
    assert sorted(ask(name, 4, "topic partition last_stable_offset lag")) == blocked
    topic, partition, offset, lag = blocked[0]
    place = {"topic": topic, "partition": partition}
    pins, still_open = (read_cell("hanging_transaction", cell) for cell in ("pins", "still_open"))
    assert ask(name, pins, "last_stable_offset lag", **place) == [(offset, lag)]
    assert ask(name, still_open, "first_offset", **place) == [(offset,)]


def test_the_longest_block_reaches_from_the_zombies_batch_to_its_successors_marker(ask):
    assert ask("54a", 5, "topic last_stable_offset pinned_over")[0] == ("zombie", 4, 6)


def test_commits_and_aborts_are_those_of_the_clients(ask):
    truth = read_truth("01")
    events = truth["client"]["events"] + truth["librdkafka"]["events"]
    calls = Counter((event["actor"], event["action"].split("-")[-1]) for event in events)
    ids = [row["transactionalId"] for row in truth["serverFacts"]["transactions"]]
    counts = {(name, calls[name, "commit"], calls[name, "abort"]) for name in ids}
    assert set(ask("01", 17, "application committed aborted")) == counts
    totals = {(name, commits + aborts) for name, commits, aborts in counts}
    assert set(ask("01", 7, "transactional_id transactions")) == totals
    for question in (6, read_cell("coordinator_log", "endings")):
        assert ask("01", question, "cause transactions") == [
            ("client_commit", 269),
            ("client_abort", 72),
        ]


def test_a_clients_abort_before_a_restart_is_only_an_inferred_fence(ask):
    assert ask("05c", 6, "cause transactions inferred") == [
        ("fence", 4, 1),
        ("client_commit", 3, 0),
    ]
    assert ask("05c", 9, "transactional_id fences inferred") == [("f-1", 4, 1)]


def test_a_commit_that_ended_with_an_abort_counts_as_aborted(ask):
    endings = ask("26a", read_cell("coordinator_log", "endings"), "outcome transactions")
    aborted = sum(count for (count,) in ask("26a", 17, "aborted"))
    assert sum(count for outcome, count in endings if outcome == "ABORT") == aborted >= 3


@pytest.mark.parametrize(
    ("name", "ids", "timeout_ms"),
    [
        ("04a", {"to-1", "to-2", "to-3"}, 3_000),
        ("64a", {"orders-sink-0-6", "orders-sink-1-6"}, 8_000),
    ],
)
def test_a_timeout_comes_with_the_coordinators_next_scan(ask, name, ids, timeout_ms):
    durations_ms = dict(ask(name, 8, "transactional_id lasted_ms"))
    assert durations_ms.keys() == ids
    assert all(timeout_ms < lasted_ms < timeout_ms + 1_000 for lasted_ms in durations_ms.values())


@pytest.mark.parametrize("name", ["04a", "05c"])
def test_the_last_step_of_an_id_is_what_its_coordinator_said(ask, name):
    state = read_truth(name)["serverFacts"]["transactions"][0]
    steps = ask(
        name, 10, "state_name producer_id producer_epoch", transactional_id=state["transactionalId"]
    )
    assert steps[-1] == (state["state"], state["producerId"], state["producerEpoch"])


def test_each_open_producer_is_listed_with_or_without_an_owner(ask):
    owners = dict(ask("06", 11, "producer_id transactional_id"))
    assert owners == {1: "h-notlisted", 2: "h-late", 4: "h-open-legal", 424242: None}
    cell = read_cell("hanging_transaction", "owners")
    assert ask("06", cell, "transactional_id state", topic="h-topic", partition=3) == [
        ("h-late", "CompleteAbort")
    ]


def test_markers_are_missing_only_where_the_leader_was_down(ask):
    missing = set(ask("20a", 12, "topic partition transactional_id"))
    assert missing == {("s-topic", 1, "s-commit"), ("s-topic", 1, "s-abort")}
    assert ask("01", 12, "topic") == []


@pytest.mark.parametrize("name", ["01", "10a", "16a", "54a"])
def test_committed_offsets_are_those_of_the_broker(ask, name):
    rows = ask(name, 13, "group_id topic partition committed_offset")
    groups = read_truth(name)["serverFacts"]["groups"]
    assert {(group, f"{topic}-{number}", offset) for group, topic, number, offset in rows} == {
        (group["group"], *offset) for group in groups for offset in group["offsets"].items()
    }


def test_a_moment_inside_a_transaction(ask):
    """o-1 has sent offset 2 for o-in-3, but has not committed it yet."""
    at = pd.Timestamp(1795823774977, unit="ms", tz="UTC").isoformat()
    assert dict(ask("16a", 13, "partition committed_offset", at=at)) == {0: 3, 1: 9, 2: 7, 3: 8}
    assert ask("16a", 18, "cause", transactional_id="o-1", since=at, until=at) == [
        ("client_commit",)
    ]


def test_only_offsets_that_took_effect_count(ask):
    assert ask("16a", 14, "partition previous_committed_offset committed_offset") == [(3, 8, 2)]
    assert ask("01", 14, "partition") == []
    in_force = ask(
        "16a", read_cell("offset_history", "in_force"), "committed_offset", group="g-simple"
    )
    assert [offset for (offset,) in reversed(in_force)] == [3, 9, 7, 8, 2, 8]
    history = ask(
        "54a",
        read_cell("offset_history", "history"),
        "committed_offset outcome",
        group="clean-group",
    )
    assert history == [(4, "aborted"), (3, "materialised"), (2, "aborted"), (1, "materialised")]


def test_compacted_logs_absent_partitions_and_unusable_files_were_not_checked(ask):
    assert ask("01", 15, "topic") == []
    assert ("c-compact", False) in ask("10a", 15, "topic is_complete")
    assert ask("51a", 15, "topic log_end_offset") == [("re-gone", None)]
    file = "select 1L segment_id, 0L replica_id, 'orders.tar' file, 512L size_bytes"
    assert ask("01", 15, "file unreadable_bytes", {"bronze_unreadable": file}) == [
        ("orders.tar", 512)
    ]


def test_a_commit_has_the_generation_of_its_group(ask):
    generations = set(ask("16a", 16, "group_id generation members"))
    assert {row for row in generations if row[1] is not None} == {("g-classic", 2, 2)}


def test_a_deleted_group_has_no_generation(ask):
    query = (
        "select replica_id from silver_replica where topic = '__consumer_offsets' and partition = 0"
    )
    ((replica_id,),) = ask("16a", query, "replica_id")
    records = f"""select {replica_id}L replica_id, 'g-simple' group_id, 2 record_type, *
        from values (1L, 5), (3L, null) as t(base_offset, generation_or_epoch)"""
    rows = ask("16a", 16, "group_id record_offset generation", {"bronze_group_metadata": records})
    assert [row for row in rows if row[2] == 5] == [("g-simple", 2, 5)]


def test_an_application_that_copies_each_record_is_even(ask):
    uneven = ask("01", read_cell("application", "uneven"), "input_reason", group="g-ctp")
    assert uneven == [("first_commit",)] * 2
    assert set(ask("01", read_cell("application", "balance"), "records", group="g-ctp")) == {(0,)}


@pytest.mark.parametrize(
    ("name", "transactional_id", "log", "expected"),
    [
        ("54a", "torn-id", "torn-0", [0, 1, 2, "PrepareCommit", 3]),
        ("16a", "o-1", "o-out-0", [0, "PrepareCommit", 1, 2, "PrepareAbort", 3]),
        ("20a", "s-commit", "s-topic-1", [2, "PrepareCommit"]),
        ("06", "h-late", "h-topic-3", [6, "PrepareAbort", 7, 8]),
    ],
    ids=["aborted by hand", "ambiguous marker", "marker is due", "late write"],
)
def test_the_timeline_has_offsets_and_decisions_in_their_order(
    ask, name, transactional_id, log, expected
):
    query = read_cell("producer_timeline", "timeline")
    rows = ask(name, query, "log offset what", id=transactional_id, producer=None)
    order = [
        offset if place == log else what.split()[-1]
        for place, offset, what in rows
        if place == log or "Prepare" in what
    ]
    assert order[: len(expected)] == expected
