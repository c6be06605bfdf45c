"""The ledger of random histories, compared with a count of single offsets."""

import re
from collections import Counter
from dataclasses import replace
from typing import NamedTuple

import pyarrow.compute as pc
import pytest

from pipeline.answers.copy_tables import open_copies
from pipeline.answers.logs import record_ledger
from pipeline.answers.questions import answer
from pipeline.replay.cluster_history import ClusterHistory, Topic
from pipeline.run.stages.applications import write_ledger
from pipeline.storage import parquet
from pipeline.storage.tables import stored
from pipeline.storage.tables.queries import RunQueries
from pipeline.storage.tables.run_tables import RunTables
from schemas import applications, bronze, silver
from tests.applications.by_count.ledger_history import (
    COORDINATOR,
    INPUTS,
    MEMBER,
    OFFSETS,
    OUTPUTS,
    PRODUCERS,
    READER,
    SERVICE,
    History,
)
from tests.support import harness, log_layout, stored_output
from tests.support.shared_spark import map_together
from tests.support.stored_output import RUN_ID
from tests.support.texts import has_facts

pytestmark = [pytest.mark.spark, pytest.mark.slow]
INPUT, OUTPUT = INPUTS[0], OUTPUTS[0]
INPUT_REASONS = {
    "delete_records": "below_log_start",
    "input_retention": "below_log_start",
    "first_segment_not_copied": "not_read",
    "input_compacted": "compacted",
    "input_not_copied": "not_copied",
    "offset_deleted": "offset_deleted",
    "offsets_compacted": "commits_compacted",
    "offsets_cut": "commits_missing",
}
HARDSHIPS = ("none", *INPUT_REASONS, "no_coordinator", "output_retention", "output_not_copied")
CASES = [(hardship, version) for hardship in HARDSHIPS for version in (0, 2)]


class Ledger(NamedTuple):
    """`cut` is the offset below which the hardship has changed its log."""

    hardship: str
    version: int
    history: History
    cut: int
    inputs: list[dict]
    outputs: list[dict]
    transactions: list[dict]
    topics: list[dict]
    audit: harness.Audit

    def pair_commits(self):
        commits = {commit.record_offset: commit for commit in self.history.commits}
        return [(commits[row["record_offset"]], row) for row in self.inputs]

    def pair_transactions(self):
        by_time = {txn.marker_ms: txn for txn in self.history.transactions}
        rows = (row for row in self.transactions if row["producer_id"] in PRODUCERS)
        return [(by_time[row["marker_ms"]], row) for row in rows if row["marker_ms"]]

    def count_consumed(self, commit):
        return self.history.count_readable(commit.partition, commit.first, commit.end)


def _write(history, hardship, root):
    cut, options = 0, {}
    if hardship == "delete_records":
        cut = next(row.offsets[1] for row in history.logs[INPUT][30:] if len(row.offsets) > 1)
        options["log_starts"] = {INPUT: cut}
    elif hardship in ("input_retention", "output_retention"):
        cut = history.drop_start(INPUT if hardship == "input_retention" else OUTPUT)
    elif hardship in ("first_segment_not_copied", "offsets_cut"):
        options["uncopied_starts"] = [OFFSETS if hardship == "offsets_cut" else INPUT]
        cut = history.drop_start(*options["uncopied_starts"])
    elif hardship == "input_compacted":
        batches = history.logs[INPUT]
        checkpoint = history.compact(INPUT, lambda batch, _: len(batch.offsets) == 2)
        options["cleaner_offsets"] = {INPUT: checkpoint}
        cut = max(batch.offsets.stop for batch in set(batches) - set(history.logs[INPUT]))
    elif hardship == "offsets_compacted":
        cut = history.compact(OFFSETS, history.is_replaced)
        options["cleaner_offsets"] = {OFFSETS: cut}
    elif hardship == "offset_deleted":
        history.delete_offset(SERVICE, INPUT)
    elif hardship == "end_not_copied":
        options["uncopied_ends"] = {OFFSETS: history.get_end(OFFSETS)}
        del history.logs[OFFSETS][-20:]
    elif hardship == "unusual_ends":
        history.add_transaction([SERVICE, "second"])
        history.add_transaction([SERVICE], is_overtaken=True)
        history.add_transaction([SERVICE], is_ended=False)
    elif hardship not in ("none", "topic_recreated"):
        absent = {"input_not_copied": INPUT, "output_not_copied": OUTPUT}
        del history.logs[absent.get(hardship, COORDINATOR)]
    history.write(root, **options)
    return cut


def _recreate_input(history):
    """Returns a metadata log in which the topic was created again just after the tenth transaction."""
    topic, created_ms = INPUT[0], history.transactions[9].marker_ms + 1_000
    old = Topic(1, 1, False, topic, log_layout.topic_id(topic, 1), 2, deleted_ms=created_ms - 1)
    return ClusterHistory(
        topics=[old, Topic(2, created_ms, False, topic, log_layout.topic_id(topic), 2)]
    )


@pytest.fixture(scope="module")
def ledgers(tmp_path_factory):
    cases = [*CASES, ("unusual_ends", 2), ("topic_recreated", 2), ("end_not_copied", 2)]

    def read(case):
        hardship, version = case
        history, root = History(cases.index(case), version), tmp_path_factory.mktemp(hardship)
        cut = _write(history, hardship, root)
        planned, *decoded = harness.decode(root)
        if hardship == "topic_recreated":
            planned = replace(planned, histories={0: _recreate_input(history)})
        audit = harness.prepare(planned, *decoded)
        return Ledger(
            hardship, version, history, cut, *map(audit.read_rows, applications.TABLES), audit
        )

    return dict(zip(cases, map_together(read, cases), strict=True))


@pytest.fixture(params=CASES, ids=lambda case: f"{case[0]}-tv{case[1]}")
def ledger(request, ledgers):
    return ledgers[request.param]


def _predict_reason(ledger, commit):
    """Returns the `count_reason` of a commit whose predecessor is known."""
    hardship, is_hit = ledger.hardship, commit.partition == INPUT
    if not commit.is_effective:
        return "aborted"
    if is_hit and hardship == "input_not_copied":
        return "not_copied"
    if is_hit and hardship == "offset_deleted" and commit.group_id == SERVICE:
        return "offset_deleted"
    if commit.first is None:
        return "first_commit"
    if commit.end < commit.first:
        return "rewind"
    is_input_cut = hardship in INPUT_REASONS and not hardship.startswith("offsets")
    if is_hit and is_input_cut and commit.first < min(ledger.cut, commit.end):
        return INPUT_REASONS[hardship]
    undecided = ledger.history.undecided[commit.partition]
    return "input_undecided" if set(undecided) & set(range(commit.first, commit.end)) else None


def test_each_range_is_counted_exactly_or_has_its_reason(ledger):
    is_history_cut = ledger.hardship.startswith("offsets")
    for commit, row in ledger.pair_commits():
        if is_history_cut and row["count_reason"] == INPUT_REASONS[ledger.hardship]:
            earlier = [other for other in ledger.history.commits if other[:2] == commit[:2]]
            earlier = [other for other in earlier[: earlier.index(commit)] if other.is_effective]
            assert not earlier or earlier[-1].record_offset < ledger.cut
            assert ledger.hardship == "offsets_cut" or commit.record_offset < ledger.cut
            assert (row["first_offset"], row["record_count"]) == (None, None)
            continue
        reason = _predict_reason(ledger, commit)
        assert row["count_reason"] == reason, commit
        assert row["record_count"] == (None if reason else ledger.count_consumed(commit))
        assert row["first_offset"] == (commit.first if commit.is_effective else None)
    assert is_history_cut or len(ledger.inputs) == len(ledger.history.commits)
    reasons = Counter(row["count_reason"] for row in ledger.inputs)
    assert reasons[None] > 10
    assert reasons[INPUT_REASONS.get(ledger.hardship)]


def test_the_histories_hold_every_ordinary_reason(ledgers):
    reasons = {row["count_reason"] for ledger in ledgers.values() for row in ledger.inputs}
    assert reasons >= {"aborted", "first_commit", "rewind", "input_undecided"}


@pytest.mark.parametrize("hardship", ["none", "delete_records", "input_retention"])
def test_what_is_left_of_a_range_and_after_it(ledgers, hardship):
    ledger = ledgers[hardship, 2]
    history = ledger.history
    for commit, row in ledger.pair_commits():
        partition, first, end = commit.partition, commit.first, commit.end
        start = ledger.cut if partition == INPUT else 0
        assert row["log_start_offset"] == start
        if row["count_reason"] in ("below_log_start", "first_commit"):
            retained = history.count_readable(partition, max(start, first or 0), end)
            assert row["retained_count"] == retained
            deleted = None if first is None else min(start, end) - first
            assert row["deleted_offset_count"] == deleted
        elif (
            row["count_reason"] == "rewind"
            and start <= end
            and first <= min(history.undecided[partition], default=first)
        ):
            assert row["rewound_count"] == history.count_readable(partition, end, first)
        ending = [
            len(batch.offsets) for batch in history.logs[partition] if batch.offsets[-1] == end
        ]
        size = ending[0] if ending and end in history.readable[partition] else 0
        assert row["ending_batch_size"] == (size if end >= start else None)
    lags = {
        (row["group_id"], (row["topic"], row["partition"])): row["lag_count"]
        for row in ledger.inputs
        if row["is_latest"]
    }
    assert lags == {
        (group, partition): history.count_readable(
            partition, max(end, ledger.cut * (partition == INPUT)), history.get_end(partition)
        )
        for (group, partition), end in history.positions.items()
    }


def test_a_deleted_offset_is_not_in_force(ledgers):
    rows = ledgers["offset_deleted", 2].inputs
    in_force = {
        (row["group_id"], row["topic"], row["partition"]) for row in rows if row["is_latest"]
    }
    assert (READER, *INPUT) in in_force
    assert (SERVICE, *INPUT) not in in_force


def test_a_commit_names_its_transaction_and_its_owner(ledgers):
    for commit, row in ledgers["none", 0].pair_commits():
        txn = commit.transaction
        assert row["transactional_id"] == (txn and PRODUCERS[txn.producer_id])
        assert row["marker_ms"] == (txn and txn.marker_ms)
        assert row["owner_member_id"] == (MEMBER if txn and row["topic"] == "in" else None)


def test_a_transaction_has_exact_totals_or_none(ledger):
    for txn, row in ledger.pair_transactions():
        commits = [commit for commit in ledger.history.commits if commit.transaction is txn]
        assert row["outcome"] == ("committed" if txn.is_committed else "aborted")
        assert (row["input_records"] is None) == (row["input_reason"] is not None)
        assert (row["output_records"] is None) == (row["output_reason"] is not None)
        assert row["is_exact"] == (not row["input_reason"] and not row["output_reason"])
        if row["input_records"] is not None:
            assert row["input_records"] == sum(map(ledger.count_consumed, commits))
        if row["output_records"] is not None:
            assert row["output_records"] == sum(map(len, txn.written.values()))


@pytest.mark.parametrize("version", [0, 2])
def test_a_whole_copy_has_every_transaction_with_its_output(ledgers, version):
    ledger = ledgers["none", version]
    pairs = sorted(ledger.pair_transactions(), key=lambda pair: pair[0].marker_ms)
    assert [txn for txn, _ in pairs] == ledger.history.transactions
    assert {(row["link"], row["output_reason"]) for _, row in pairs} == {("coordinator", None)}
    assert {row["input_records"] for _, row in pairs if row["group_id"] is None} == {0}
    assert all(row["transactional_id"] == PRODUCERS[txn.producer_id] for txn, row in pairs)
    written = {
        (row["marker_ms"], (row["topic"], row["partition"])): (
            row["first_offset"], row["last_offset"], row["record_count"]
        )
        for row in ledger.outputs
        if row["producer_id"] in PRODUCERS
    }  # fmt: skip
    assert written == {
        (txn.marker_ms, partition): (offsets[0], offsets[-1], len(offsets))
        for txn in ledger.history.transactions
        for partition, offsets in txn.written.items()
    }


def test_without_the_coordinator_only_a_raised_epoch_links_a_transaction(ledgers):
    pairs = ledgers["no_coordinator", 2].pair_transactions()
    assert len(pairs) == len(ledgers["no_coordinator", 2].history.transactions)
    for txn, row in pairs:
        assert (row["link"], row["output_reason"]) == ("epoch", "partitions_unknown")
        assert row["found_output_records"] == sum(map(len, txn.written.values()))
    pairs = ledgers["no_coordinator", 0].pair_transactions()
    assert {(row["link"], row["output_reason"], row["group_count"]) for _, row in pairs} == {
        ("unknown", "not_linked", 1)
    }


@pytest.mark.parametrize("version", [0, 2])
@pytest.mark.parametrize(
    ("hardship", "reason"),
    [("output_retention", "history_cut"), ("output_not_copied", "not_copied")],
)
def test_output_that_was_not_read_is_named(ledgers, hardship, reason, version):
    ledger = ledgers[hardship, version]
    assert {row["output_reason"] for _, row in ledger.pair_transactions()} == {None, reason}
    (topic,) = (row for row in ledger.topics if row["role"] == "output")
    assert (topic["is_exact"], topic["count_reason"]) == (False, reason)


def test_the_totals_of_a_group(ledgers):
    ledger = ledgers["none", 2]
    history = ledger.history
    totals = Counter()
    for commit in history.commits:
        if _predict_reason(ledger, commit) is None:
            totals[commit.group_id, "input", commit.partition[0]] += ledger.count_consumed(commit)
    for txn in history.transactions:
        totals[SERVICE, "output", "out"] += txn.is_committed * sum(map(len, txn.written.values()))
    rows = {(row["group_id"], row["role"], row["topic"]): row for row in ledger.topics}
    assert {key: row["record_count"] for key, row in rows.items()} == totals
    assert rows[SERVICE, "output", "out"]["is_exact"]
    lags = [row["lag_count"] for row in ledger.inputs if row["is_latest"]]
    assert sum(row["lag_count"] or 0 for row in ledger.topics) == sum(lags)


def test_commits_for_an_earlier_topic_of_the_name_are_not_counted(ledgers):
    ledger = ledgers["topic_recreated", 2]
    created_ms = ledger.audit.plan.histories[0].topics[-1].timestamp_ms
    rows = [row for row in ledger.inputs if row["outcome"] == "committed"]
    for row in rows:
        is_old = (row["previous_append_ms"] or row["append_ms"]) < created_ms
        assert (row["count_reason"] == "topic_recreated") == (is_old and row["topic"] == INPUT[0])
        assert row["count_reason"] is None or row["record_count"] is None
    assert {row["count_reason"] for row in rows if row["topic"] == INPUT[0]} >= {
        None,
        "topic_recreated",
    }


def test_two_groups_an_overtaken_commit_and_an_open_transaction(ledgers):
    ledger = ledgers["unusual_ends", 2]
    with_offsets = (row for row in ledger.transactions if row["group_id"])
    first, second, overtaken, pending = sorted(with_offsets, key=lambda row: row["record_offset"])[
        -4:
    ]
    written = len(ledger.history.transactions[-2].written[OUTPUT])
    assert [
        (row["group_id"], row["group_count"], row["output_records"]) for row in (first, second)
    ] == [
        (SERVICE, 2, written),
        ("second", 2, written),
    ]
    assert (overtaken["outcome"], overtaken["input_reason"]) == ("committed", "superseded")
    assert {pending[name] for name in ("outcome", "input_reason", "output_reason")} == {"undecided"}
    outputs = {
        row["group_id"]: row["count_reason"] for row in ledger.topics if row["role"] == "output"
    }
    assert outputs == {SERVICE: "shared_producer", "second": "shared_producer"}


def test_commits_that_were_not_copied_give_no_lag_and_no_empty_input(ledgers):
    ledger = ledgers["end_not_copied", 2]
    assert {row["lag_count"] for row in ledger.inputs} == {None}
    copied = {row["record_offset"] for row in ledger.inputs}
    lost = [
        commit.transaction
        for commit in ledger.history.commits
        if commit.record_offset not in copied
    ]
    rows = [row for txn, row in ledger.pair_transactions() if txn in lost]
    assert {(row["input_records"], row["input_reason"]) for row in rows} == {
        (None, "commits_missing")
    }


def test_an_input_without_commits_needs_no_spark(ledgers, tmp_path):
    tables = RunTables(str(tmp_path), "r")
    run = ledgers["none", 0].audit.tables.run._replace(
        spark=None, tables=tables, select=RunQueries(None, tables).select
    )
    write_ledger(run, pytest.fail)
    assert all(stored.exists(table, str(tmp_path)) for table in applications.TABLES)


def _open_answers(ledger, root, ledger_tables=applications.TABLES[:2]):
    """Stores the tables that `show` reads, and returns a function that asks about a record."""
    others = (bronze.ENTRY, silver.REPLICA, silver.PARTITION_TXN, silver.TRANSACTION, silver.OWNER)
    for table in (*others, *ledger_tables):
        rows, folder = ledger.audit.tables.stored.read(table), stored.locate(table, str(root))
        if table is bronze.ENTRY:
            rows = rows.filter(pc.equal(rows["kind"], "batch"))
        files = parquet.write(
            ((table, batch) for batch in rows.to_batches()),
            {table.name: folder},
            f"run_id={stored_output.RUN_ID}",
        )
        stored.commit_files(files, table, str(root), stored_output.RUN_ID)
    copies = open_copies(RunTables(str(root), RUN_ID), stored_output.summary(), [])

    def ask(partition, offset, *labels):
        (result,) = answer(copies, f"{partition[0]}-{partition[1]}@{offset}")
        return [fact.text for fact in result.facts if fact.label in labels]

    return ask


def _pick_commit(ledger):
    """Returns a counted commit of an owned partition, whose transaction wrote records, and an offset in its range."""
    for commit in ledger.history.commits:
        is_owned = commit.transaction and commit.partition[0] == INPUT[0]
        if is_owned and commit.transaction.written and not _predict_reason(ledger, commit):
            readable = set(ledger.history.readable[commit.partition])
            if len(inside := readable & set(range(commit.first, commit.end))) > 1:
                return commit, min(inside)
    raise AssertionError("the history has no such commit")


def test_show_names_the_input_of_an_output_and_the_output_of_an_input(ledgers, tmp_path):
    ledger = ledgers["none", 2]
    ask, (commit, offset) = _open_answers(ledger, tmp_path), _pick_commit(ledger)
    output, offsets = next(iter(commit.transaction.written.items()))
    consumed = (
        "billing",
        f"in-{commit.partition[1]}",
        commit.first,
        commit.end - 1,
        ledger.count_consumed(commit),
    )
    written = (len(offsets), f"out-{output[1]}", offsets[0], offsets[-1])
    inputs = ask(output, offsets[-1], "Input")
    assert any(has_facts(text, *consumed, MEMBER) for text in inputs)
    assert any(has_facts(text, *consumed) for text in ask(commit.partition, offset, "Group"))
    assert any(has_facts(text, *written) for text in ask(commit.partition, offset, "Output"))


def test_show_says_that_a_group_has_not_come_so_far(ledgers, tmp_path):
    ledger = ledgers["none", 0]
    history, ask = ledger.history, _open_answers(ledger, tmp_path)
    (group, partition), position = min(history.positions.items(), key=lambda entry: entry[1])
    texts = ask(partition, max(history.readable[partition]), "Group")
    assert any(re.fullmatch(rf"\D*{group}\D+{position}\D*", text) for text in texts)


def test_show_does_not_guess_without_the_coordinator(ledgers, tmp_path):
    ledger = ledgers["no_coordinator", 0]
    ask, (commit, offset) = _open_answers(ledger, tmp_path), _pick_commit(ledger)
    output, offsets = next(iter(commit.transaction.written.items()))
    (text,) = ask(output, offsets[0], "Input")
    assert text.endswith(record_ledger._NOT_LINKED)
    assert ask(commit.partition, offset, "Output")[0].endswith(record_ledger._NOT_LINKED)


def test_show_answers_from_a_run_without_a_ledger(ledgers, tmp_path):
    ledger = ledgers["none", 2]
    ask, (commit, offset) = _open_answers(ledger, tmp_path, ()), _pick_commit(ledger)
    output, offsets = next(iter(commit.transaction.written.items()))
    assert ask(output, offsets[0], "COMMITTED")
    assert ask(output, offsets[0], "Input") + ask(commit.partition, offset, "Group", "Output") == []
