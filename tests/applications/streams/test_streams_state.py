"""The detector `streams_state` on real applications, and on copies of them that differ in one point."""

import json
import os
import shutil
import struct
from dataclasses import replace
from functools import partial
from pathlib import Path

import pyarrow.parquet as pq
import pytest

import kafka_transaction_audit as kta
from pipeline import audit
from pipeline.applications.streams import changelog_clues, changelogs, state_stores, streams_state
from pipeline.applications.streams.store_contents import ContentReader
from pipeline.applications.streams.store_findings import DELETE_TASK, RESTORE_LOST_ENTRIES
from pipeline.bronze.inputs.rocksdb import TIMESTAMPED
from pipeline.bronze.inputs.state_dirs import read_state_dirs
from pipeline.gold.findings import run_detector
from pipeline.model.assumptions import Assumption
from pipeline.replay.cluster_history import Setting, Topic
from pipeline.run.stages import streams as stage
from pipeline.run.steps import handover
from pipeline.settings.config import Config
from pipeline.wire.sidecars.checkpoints import read_offset_checkpoint
from schemas import silver, streams
from schemas.streams import NOT_CHECKED
from tests.applications.streams import state_recordings
from tests.applications.streams.state_recordings import copy_instance, write_checkpoint, write_store
from tests.support import builders, harness, log_layout
from tests.support.recordings import all_recordings
from tests.support.shared_spark import map_together

pytestmark = pytest.mark.spark

TRIMMED = "changelog_trimmed", "major", "proven"
RECREATED = "changelog_recreated", "major", "consistent_with"
DIFFERS = "store_differs", "major", "proven"
OUTLIVED = "checkpoint_outlived_crash", "minor", "proven"
MAY_HAVE_OUTLIVED = "checkpoint_outlived_crash", "minor", "consistent_with"
MAY_BE_TRIMMED = "changelog_trimmed", "major", "consistent_with"
CHANGED = "changed_after_abort", "major", "suspicion"
EXPECTED = {
    "streams_changelog_recreated": {RECREATED, ("offset_beyond_end", "major", "proven")},
    "streams_changelog_recreated_restarted": {RECREATED, DIFFERS},
    "streams_changelog_trimmed": {MAY_BE_TRIMMED},
    "streams_changelog_trimmed_partly": {TRIMMED, DIFFERS},
    "streams_changelog_trimmed_restored": {TRIMMED, DIFFERS},
    "streams_flushed_killed": {("aborted_writes", "major", "proven")},
    "streams_flushed_killed_restarted": {CHANGED},
    "streams_flushed_killed_restarted_first_run": {CHANGED},
    "streams_flushed_killed_restarted_elsewhere": {OUTLIVED},
    "streams_killed": {MAY_HAVE_OUTLIVED},
}
"""The findings for each kind of application in `truth.json`, unless its verdict is legal."""

ABORTED = [(b"a", b"1"), (b"b", b"1"), (b"a", b"2"), (b"c", b"1")]
REPEATS = {
    "same": ABORTED,
    "doubled": [(b"a", b"3"), (b"b", b"2"), (b"a", b"4"), (b"c", b"1")],
    "cached": [(b"a", b"2"), (b"b", b"1"), (b"c", b"1")],
    "clock": [(b"a", b"x"), (b"b", b"y"), (b"a", b"z"), (b"c", b"w")],
}
"""What a process commits after `ABORTED`, by the name of a store that is added to the application `refunds`."""


def check_against_truth(findings, applications):
    for application in applications:
        own = [finding for finding in findings if finding.topic == application["changelog"]]
        assert {finding.group_id for finding in own} <= {application["group"]}
        kinds = {(row.label, row.severity, row.certainty) for row in own if row.severity != "info"}
        is_legal, measured = application["verdict"] == "legal", application["measured"]
        assert kinds == (set() if is_legal else EXPECTED[application["kind"]]), application["group"]

        def count(*labels, own=own):
            return sum(finding.record_count for finding in own if finding.label in labels)

        if CHANGED in kinds:
            assert count("changed_after_abort") == measured["keysWithWrongCount"]
        if kinds & {OUTLIVED, MAY_HAVE_OUTLIVED}:
            assert count("checkpoint_outlived_crash") == 0
        if kinds & {RECREATED, DIFFERS} and not measured["tasksWiped"]:
            lost_count = measured["keys"] - measured["keysInCommittedChangelog"]
            assert count("store_differs", "offset_beyond_end") == lost_count
        for finding in (finding for finding in own if finding.label == "changelog_trimmed"):
            start, _ = measured["changelogBounds"][str(finding.partition)]
            assert finding.last_offset == start - 1


def read_with_state(logs, state, **settings):
    plan, ingested, tables = harness.decode(logs)
    plan = replace(plan, stores=read_state_dirs([str(state)]))
    return harness.prepare(plan, ingested, tables, Config(**settings))


def find(facts):
    return list(run_detector(streams_state.DETECTOR, facts))


def add_changelog(logs, topic, batches, base_offset=0):
    folder = logs / "broker-1" / f"{topic}-0"
    folder.mkdir()
    (folder / log_layout.segment_name(base_offset)).write_bytes(b"".join(batches))
    end = struct.unpack_from(">q", batches[-1])[0] + 1
    for name in ("replication", "recovery-point"):
        checkpoint = logs / f"broker-1/{name}-offset-checkpoint"
        offsets = read_offset_checkpoint(checkpoint.read_bytes()) | {(topic, 0): end}
        checkpoint.write_bytes(log_layout.offset_checkpoint(offsets))


def write_transactions(producer_id, *transactions, offset=0):
    """Each transaction is its records and the type of its marker, or None if it is open."""
    batches, sequence = [], 0
    for records, outcome in transactions:
        for key, value in records:
            batches.append(
                builders.batch(
                    offset + len(batches),
                    [builders.Rec(key, value)],
                    producer_id=producer_id,
                    producer_epoch=0,
                    base_sequence=sequence,
                    transactional=True,
                )
            )
            sequence += 1
        if outcome is not None:
            batches.append(builders.marker(offset + len(batches), outcome, producer_id=producer_id))
    return batches


def add_cases(logs, state):
    """Adds instances and changelogs, so that one audit covers all of them."""
    segment = max((logs / "broker-1/refunds-counts-changelog-0").glob("*.log"))
    write = partial(write_transactions, struct.unpack_from(">q", segment.read_bytes(), 43)[0])
    for name, records in REPEATS.items():
        halves = (records[:2], builders.COMMIT), (records[2:], builders.COMMIT)
        add_changelog(logs, f"refunds-{name}-changelog", write((ABORTED, builders.ABORT), *halves))
    committed = [(b"a", b"1"), (b"b", b"1"), (b"c", b"1"), (b"d", b"1"), (b"d", None)]
    starts = {"plain": 0, "cut": 0, "join": 50, "KSTREAM-JOINTHIS-0000000004-store": 50}
    for name, start in starts.items():
        batches = write((committed, builders.COMMIT), offset=start)
        add_changelog(logs, f"refunds-{name}-changelog", batches, start)
    batches = write((committed, builders.COMMIT), ([(b"a", b"2")], None))
    add_changelog(logs, "refunds-open-changelog", batches)
    first, _, *rest = write((committed, builders.COMMIT))
    add_changelog(logs, "refunds-gap-changelog", rest, 2)
    (logs / "broker-1/refunds-gap-changelog-0" / log_layout.segment_name(0)).write_bytes(first)
    add_changelog(logs, "orders-changelog", [builders.batch(50)], 50)

    entries = {b"a": b"1", b"b": b"1", b"c": b"1"}
    for instance, (store, content) in {
        "equal": ("plain", entries),
        "unequal": ("plain", {b"a": b"1", b"b": b"2", b"d": b"1", b"e": b"1"}),
        "versioned": ("plain", {bytes(8) + key: value for key, value in entries.items()}),
        "undecided": ("open", entries | {b"a": b"2"}),
        "no-topic": ("gone", entries),
        "cut-log": ("cut", entries),
        "gap-in-log": ("gap", entries),
        "stale": ("counts", entries),
    }.items():
        application = copy_instance(state, "refunds-a", instance)
        for task in application.glob("0_*"):
            shutil.rmtree(task)
        family = TIMESTAMPED if instance == "stale" else "default"
        write_store(application / "0_0/rocksdb" / store, content, family)
        write_checkpoint(application / "0_0", {(f"refunds-{store}-changelog", 0): 4})
    state_recordings.damage_first_block(
        copy_instance(state, "wallets-a", "damaged") / "0_0/rocksdb/counts"
    )
    foreign = copy_instance(state, "routing-a", "foreign") / "kafka-streams-process-metadata"
    foreign.write_text(json.dumps({"processId": "00000000-0000-0000-0000-000000000001"}))
    copy_instance(state, "routing-a", "newer")
    copy_instance(state, "catalog-a", "newer-contents")
    copy_instance(state, "wallets-a", "wiped")
    copy_instance(state, "wallets-a", "changed")
    write_store(copy_instance(state, "catalog-a", "unlogged") / "0_0/rocksdb/notes", entries)
    renamed = copy_instance(state, "catalog-a", "renamed")
    write_store(renamed / "0_0/rocksdb/notes", entries)
    renamed.rename(renamed.with_name("catalog-copy"))
    (copy_instance(state, "catalog-a", "own-file") / "0_0/precious.db").write_bytes(b"x")
    (copy_instance(state, "catalog-a", "linked") / "0_0/rocksdb/other").symlink_to(state / "absent")


ADDED_TIMES = {"newer": 2 * 10**12, "newer-contents": 2 * 10**12, "wiped": 1798278603000}
"""When some added instances wrote their files. The logs end at 1798278632040, and `wiped` aborted a second before."""


@pytest.fixture(scope="module")
def recording(tmp_path_factory):
    folder = state_recordings.unpack(tmp_path_factory.mktemp("recordings")) / "81a"
    add_cases(folder / "logs", folder / "state")
    return folder


@pytest.fixture(scope="module")
def facts(recording):
    """The recording with all added cases, audited with `deep: true`."""
    plan, ingested, tables = harness.decode(recording / "logs")
    stores = []
    for store in read_state_dirs([str(recording / "state")]):
        # The stores that this test has made carry the time of its machine.
        is_made = store.store in ("plain", "open", "cut", "gap") or store.instance == "stale"
        if time_ms := 1798278600000 if is_made else ADDED_TIMES.get(store.instance):
            store = store._replace(first_written_ms=time_ms, written_ms=time_ms)
        stores.append(store)
    (recording / "state/changed/wallets/0_0/rocksdb/counts/000099.log").write_bytes(b"")
    os.truncate(next(recording.glob("logs/*/refunds-cut-changelog-0/*.log")), 100)
    before = state_recordings.hash_tree(recording / "state")
    facts = harness.prepare(
        replace(plan, stores=tuple(stores)), ingested, tables, Config(deep=True)
    )
    assert facts.read_rows(streams.STATE_STORE)
    assert state_recordings.hash_tree(recording / "state") == before
    return facts


def get_store(facts, instance, store=None):
    (row,) = (
        row
        for row in facts.read_rows(streams.STATE_STORE, instance=[instance], partition=[0])
        if store in (None, row["store"])
    )
    return row


def find_in(facts, *instances):
    """Returns the findings with only some of the stores."""

    def select(query, **arguments):
        rows = facts.select(query, **arguments)
        return (row for row in rows if "instance" not in row._fields or row.instance in instances)

    return find(replace(facts, select=select))


def test_each_application_has_the_findings_and_counts_of_its_truth(facts, recording):
    recorded = [folder.name for folder in (recording / "state").glob("*-[ab]")]
    findings = find_in(facts, *recorded)
    check_against_truth(findings, state_recordings.read_truth(recording))
    aborted = [row.record_count for row in findings if row.label == "aborted_writes"]
    assert sorted(aborted) == [13, 14]
    labels = {finding.label for finding in findings} | {"unsafe_changelog"}
    assert labels == {entry.name for entry in streams_state.CLASSES}


@pytest.mark.parametrize(
    ("instance", "status"),
    [
        ("packing-b", "agrees"),
        ("refunds-a", "agrees"),
        ("equal", "agrees"),
        ("wiped", "agrees"),
        ("versioned", "unknown_format"),
        ("undecided", "open_transaction"),
        ("no-topic", "changelog_not_copied"),
        ("cut-log", "changelog_incomplete"),
        ("gap-in-log", "changelog_incomplete"),
        ("stale", "behind_compaction"),
        ("damaged", "damaged"),
        ("changed", "changed"),
        ("foreign", "unknown_instance"),
        ("newer", "newer_than_logs"),
        ("newer-contents", "newer_than_logs"),
    ],
)
def test_a_store_that_proves_no_fault_gets_no_major_finding(facts, instance, status):
    row = get_store(facts, instance)
    assert row["status"] == status
    assert (row["key_count"] is not None) == row["can_rebuild"] == (status == "agrees")
    assert not [
        finding
        for finding in find_in(facts, instance)
        if f"{instance}/" in finding.title and finding.severity == "major"
    ]
    doubts = " ".join(doubt.message for doubt in streams_state.DETECTOR.coverage.list_doubts(facts))
    assert (f" {instance}/" in doubts) == (status in NOT_CHECKED)


def test_a_checkpoint_without_aborted_writes_may_be_from_an_older_copy(facts):
    findings = [row for row in find_in(facts, "wallets-a") if row.instance_names]
    assert {row.assumes for row in findings} == {(Assumption.STORE_COPY_IS_CURRENT,)}


def test_a_start_that_no_setting_explains_may_only_be_missing_from_the_copy(facts):
    def select(query):
        rows = facts.select(query)
        if "changelog" not in query.needs:
            return rows
        return [row._replace(deletion=streams.Deletion.NOT_SHOWN) for row in rows]

    findings = find(replace(facts, select=select))
    trimmed = [row for row in findings if row.label == "changelog_trimmed"]
    assert {Assumption.COPY_HAS_LOG_START in row.assumes for row in trimmed} == {True}


def test_each_kind_of_difference_is_counted(facts):
    row = get_store(facts, "unequal")
    counts = {name: row[f"{name}_key_count"] for name in ("equal", "extra", "missing", "different")}
    assert (row["status"], row["can_rebuild"]) == ("differs", False)
    assert counts == {"equal": 1, "extra": 1, "missing": 1, "different": 2}


def test_only_an_exact_repetition_with_other_values_is_above_info(facts):
    found = {row.topic: (row.severity, row.record_count) for row in find_in(facts)}
    assert {name: found.get(f"refunds-{name}-changelog") for name in REPEATS} == {
        "same": None,
        "doubled": ("major", 2),
        "cached": ("info", 1),
        "clock": ("info", 3),
    }
    (clock,) = (row for row in find_in(facts) if row.topic == "refunds-clock-changelog")
    assert clock.assumes == (Assumption.RESULTS_ARE_REPEATABLE,)


def test_deleting_is_advised_only_if_every_store_of_the_task_can_be_rebuilt(facts):
    def advises_deleting(instance):
        findings = find_in(facts, instance)
        return {
            row.partition for row in findings if DELETE_TASK.partition("{")[0] in str(row.advice)
        }

    assert advises_deleting("catalog-a") == {0, 1}
    for instance in ("unlogged", "renamed", "own-file", "linked"):
        assert advises_deleting(instance) == {1}, instance
    for instance in ("routing-a", "loyalty-a", "deposits-a", "damaged", "unequal"):
        assert not advises_deleting(instance)


def test_writing_entries_back_is_advised_only_if_the_changelog_has_lost_records(facts):
    for instance, is_advised in (("loyalty-a", True), ("unequal", False)):
        findings = [row for row in find_in(facts, instance) if row.label == "store_differs"]
        assert {
            RESTORE_LOST_ENTRIES.paragraphs[0] in row.advice.paragraphs for row in findings
        } == {is_advised}


def test_a_store_behind_compaction_is_not_blamed_for_a_value_that_another_process_aborted(facts):
    compared = state_stores.Comparison(state_stores.KeyCounts(2, 1, 1, 0, 0, 0, 0, 0))
    rows = judge_again(facts, lambda stores: dict.fromkeys(stores, compared))
    assert rows["stale"].status == "behind_compaction"


def test_a_changelog_that_retention_can_cut_is_not_trusted_to_rebuild_a_store(facts):
    finder = changelogs.Changelogs(facts)
    logs = [
        log._replace(row=log.row._replace(unsafe_settings=["cleanup.policy"]))
        for log in finder.describe()
    ]
    compared = state_stores.Comparison(state_stores.KeyCounts(1, 1, 0, 0, 0, 0, 0, 0))
    judge = state_stores.StoreJudge(facts, logs, finder.owners, finder.count_bytes)
    assert not any(
        row.can_rebuild for row in judge.list_rows(lambda stores: dict.fromkeys(stores, compared))
    )


def test_equal_findings_of_two_instances_name_both(facts):
    (finding,) = (
        row
        for row in find_in(facts, "catalog-a", "unlogged")
        if (row.label, row.partition) == ("aborted_writes", 0)
    )
    assert "catalog-a/" in finding.title
    assert "unlogged/" in finding.explanation


def test_restore_bytes_are_those_of_the_batches_to_read(facts, recording):
    (row,) = facts.read_rows(streams.CHANGELOG, topic=["packing-counts-changelog"], partition=[0])
    files = (recording / "logs/broker-1/packing-counts-changelog-0").glob("*.log")
    assert row["restore_bytes"] == sum(file.stat().st_size for file in files)
    marker_bytes = len(builders.marker())
    assert get_store(facts, "packing-a")["restore_bytes"] == marker_bytes
    assert marker_bytes < get_store(facts, "packing-b")["restore_bytes"] < row["restore_bytes"]


def judge_again(facts, compare=None):
    """Judges the stores with changed facts. Spark is not asked again, because the queries stay the same."""
    finder = changelogs.Changelogs(facts)
    rows = state_stores.StoreJudge(
        facts, finder.describe(), finder.owners, finder.count_bytes
    ).list_rows(compare)
    return {row.instance: row for row in rows if (row.partition, row.store) == (0, "counts")}


def test_without_deep_only_offsets_are_checked(facts):
    rows = judge_again(facts)
    statuses = [rows[name].status for name in ("routing-a", "catalog-a", "loyalty-a")]
    assert statuses == ["beyond_end", "outlived_crash", "offset_valid"]
    assert not any(row.can_rebuild for row in rows.values())


def test_a_copy_without_payloads_leaves_stores_not_checked(facts):
    replicas = tuple(replace(replica, has_payloads=False) for replica in facts.plan.replicas)
    stripped = replace(facts, plan=replace(facts.plan, replicas=replicas))
    rows = judge_again(stripped, ContentReader(facts.tables.run, None).compare_stores)
    assert [rows[name].status for name in ("packing-a", "routing-a")] == [
        "no_payloads",
        "beyond_end",
    ]


def test_after_exactly_once_was_turned_off_a_store_may_differ(facts):
    def select(query, **arguments):
        rows = facts.select(query, **arguments)
        if query is changelog_clues._CONSUMPTION:
            return (row._replace(is_transactional=False) for row in rows)
        return rows

    def compare(stores):
        counts = state_stores.KeyCounts(2, 1, 0, 0, 0, 1, 0, 0)
        return dict.fromkeys(stores, state_stores.Comparison(counts))

    finder = changelogs.Changelogs(replace(facts, select=select))
    logs = finder.describe()
    for is_transactional, status in ((True, "differs"), (False, "at_least_once")):
        changed = [log._replace(is_transactional=is_transactional) for log in logs]
        judge = state_stores.StoreJudge(facts, changed, finder.owners, lambda *_: 0)
        rows = judge.list_rows(compare)
        assert {row.status for row in rows if row.instance == "packing-a"} == {status}


DAY_MS = 86_400_000
CREATE_TIME = {"message.timestamp.type": "CreateTime"}
DELETE = CREATE_TIME | {"cleanup.policy": "delete"}
BOTH = CREATE_TIME | {"cleanup.policy": "compact,delete"}
WINDOWS = {"retention.ms": DAY_MS + 60_000}


@pytest.mark.parametrize(
    ("topic", "settings", "is_snapshot", "status", "found"),
    [
        ("refunds-join", DELETE, False, "trimmed", [MAY_BE_TRIMMED]),
        ("refunds-join", DELETE | {"retention.ms": DAY_MS + 60_000}, False, "start_moved", []),
        ("refunds-join", DELETE | {"retention.ms": 7 * DAY_MS}, False, "start_moved", []),
        ("refunds-join", DELETE | {"retention.ms": 7 * DAY_MS}, True, "start_moved", []),
        ("refunds-join", BOTH, False, "trimmed", [MAY_BE_TRIMMED]),
        ("refunds-join", BOTH | WINDOWS, False, "expiring", []),
        ("refunds-join", BOTH | {"retention.ms": 10_000}, False, "start_moved", []),
        ("refunds-join", {}, False, "trimmed", [MAY_BE_TRIMMED]),
        ("refunds-join", {"cleanup.policy": "delete"}, False, "trimmed", [MAY_BE_TRIMMED]),
        ("refunds-KSTREAM-JOINTHIS-0000000004-store", DELETE | WINDOWS, False, "expiring", []),
        ("orders", DELETE, False, "unknown_application", []),
        (
            "refunds-same",
            DELETE,
            False,
            "whole",
            [("unsafe_changelog", "minor", "consistent_with")],
        ),
        ("refunds-same", BOTH | WINDOWS, False, "whole", []),
        (
            "refunds-same",
            CREATE_TIME | {"cleanup.policy": "compact", "unclean.leader.election.enable": "true"},
            False,
            "whole",
            [("unsafe_changelog", "minor", "proven")],
        ),
    ],
)
def test_settings_tell_window_stores_from_key_value_stores(
    facts, topic, settings, is_snapshot, status, found
):
    topic, history, moment = f"{topic}-changelog", facts.plan.histories[0], (10**6, 1, is_snapshot)
    history = replace(
        history,
        topics=[*history.topics, Topic(*moment, topic, "id")],
        settings=[
            *history.settings,
            *(Setting(*moment, topic, None, name, str(settings[name])) for name in settings),
        ],
    )
    changed = replace(facts, plan=replace(facts.plan, histories={0: history}))
    rows = [log.row for log in changelogs.Changelogs(changed).describe() if log.row.topic == topic]
    assert [row.status for row in rows] == [status]
    findings = find(replace(facts, select=lambda query: rows if "changelog" in query.needs else []))
    assert [(row.label, row.severity, row.certainty) for row in findings] == found


def test_without_changelogs_and_stores_spark_is_not_asked():
    def select(query, **arguments):
        assert not all(arguments.get(name, True) for name in query.needs), query.sql
        return iter(())

    run = harness.read(kta.SAMPLES["hanging"], Config(deep=True)).tables.run
    rows = stage.list_rows(run._replace(select=select, spark=None), None)
    assert rows == {streams.CHANGELOG: [], streams.STATE_STORE: []}


@pytest.mark.full
def test_a_reset_application_may_have_a_new_changelog(facts):
    (deletion,) = {
        row["recreated_ms"] for row in facts.read_rows(streams.CHANGELOG, group_id=["routing"])
    }
    commits = facts.read_rows(silver.COMMITTED_OFFSET, group_id=["routing"])
    reset = commits[-1] | {"append_ms": deletion - 1, "is_transactional": False}

    def has_continued(*more):
        tables = harness.Tables()
        tables.put_rows(silver.COMMITTED_OFFSET, [*commits, *more])
        return any(tables.select(changelogs._CONTINUED, deletions=[(0, "routing", "t", deletion)]))

    assert has_continued()
    assert not has_continued(reset | {"group_member_count": 0})


@pytest.mark.full
@pytest.mark.parametrize(
    "state", state_recordings.WHOLE_RECORDINGS, ids=lambda path: path.parent.name
)
def test_whole_recordings_agree_with_their_truth(state):
    whole = read_with_state(state.parent / "logs", state, deep=True)
    check_against_truth(find(whole), state_recordings.read_truth(state.parent))
    assert not list(streams_state.DETECTOR.coverage.list_doubts(whole))


@pytest.mark.full
def test_healthy_changelogs_get_no_finding_above_info():
    def list_alarms(folder):
        healthy = harness.read(folder / "logs", Config(deep=True))
        assert {row["status"] for row in healthy.read_rows(streams.CHANGELOG)} == {"whole"}
        return [finding.title for finding in find(healthy) if finding.severity != "info"]

    folders = [folder for folder in all_recordings() if any(folder.glob("logs/*/*-changelog-0"))]
    assert map_together(list_alarms, folders) == [[]] * len(folders)


def read_all_text(output):
    """Returns the files of an output, with tables decoded."""
    return "".join(
        str(pq.read_table(path).to_pylist())
        if path.suffix == ".parquet"
        else path.read_bytes().decode(errors="replace")
        for path in Path(output).rglob("*")
        if path.is_file() and path.suffix != ".gz"
    )


@pytest.mark.full
def test_a_redacted_audit_finds_the_same_and_shows_no_name_or_key(spark, tmp_path):
    recording = state_recordings.unpack(tmp_path) / "81a"
    before = state_recordings.hash_tree(recording / "state")
    run = kta.audit(
        recording / "logs",
        state_dirs=recording / "state",
        settings={"deep": True, "redact": True},
        output=tmp_path / "output",
        spark=spark,
    )
    rows = run.findings[run.findings["code"] == "streams_state"]
    applications = state_recordings.read_truth(recording)
    expected = [EXPECTED[row["kind"]] for row in applications if row["verdict"] != "legal"]
    found = [
        set(zip(own["class"], own.severity, own.certainty)) for _, own in rows.groupby("group_id")
    ]
    assert sorted(map(sorted, found)) == sorted(map(sorted, expected))
    assert state_recordings.hash_tree(recording / "state") == before
    text = read_all_text(run.output) + repr(handover.read_state(run.output, run.run_id).plan.stores)
    process_ids = {store.process_id for store in read_state_dirs([str(recording / "state")])}
    secrets = ("wallets-a", "-counts", "commit0", "mark0", str(recording), *process_ids)
    assert [secret for secret in secrets if secret in text] == []


@pytest.mark.full
def test_separate_steps_check_the_stores_that_ingest_was_given(spark, tmp_path):
    recording, output = state_recordings.unpack(tmp_path) / "81a", str(tmp_path / "output")
    folders = {"inputs": (str(recording / "logs"),), "state_dirs": (str(recording / "state"),)}
    audit.run(spark, Config(**folders, output=output, stage="ingest", deep=True))
    shutil.rmtree(recording / "state/packing-b")
    for step in ("replay", "detect"):
        config, record, _ = handover.take_over(Config(output=output, stage=step), ())
        result = audit.run(spark, config, earlier=record)
    findings = [finding for finding in result.findings if finding.code == "streams_state"]
    check_against_truth(findings, state_recordings.read_truth(recording))
    (doubt,) = (row for row in result.summary["doubts"] if row["kind"] == "store_not_checked")
    assert "packing-b/" in doubt["message"]
    assert "commit0" not in read_all_text(output)
