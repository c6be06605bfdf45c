"""The history of a cluster, from the segments and snapshots of several nodes."""

import shutil
from unittest import mock

import pytest

from pipeline.bronze.ingest.redaction import redact_plan
from pipeline.bronze.inputs.plan import build_plan
from pipeline.model.installation import ROOT
from pipeline.replay import cluster_history
from pipeline.replay.pseudonyms import Pseudonyms
from pipeline.silver.cluster_tables import list_rows
from pipeline.wire.errors import WireError
from pipeline.wire.internal_topics import metadata_records as decoder
from schemas import cluster
from tests.support import metadata_records as records
from tests.support.builders import NOW_MS
from tests.support.metadata_records import (
    NO_OP,
    OTHER_ID,
    change,
    setting,
    write_segment,
    write_snapshot,
)
from tests.support.recordings import all_recordings, recording

CREATED = [records.topic("orders"), records.partition()]
LOG = [*CREATED, change(leader=2), change(leader=1), change(leader=2), NO_OP]
MIN_ISR = "min.insync.replicas"


def read_history(root, values=None):
    if values:
        write_segment(root, values)
    return build_plan([str(root)]).histories[0]


def list_epochs(root):
    return [(state.offset, state.leader_epoch) for state in read_history(root).partitions]


@pytest.mark.parametrize(
    ("changes", "election"),
    [
        ([change(leader=2, isr=[2])], "clean"),
        ([change(leader=1, isr=[1])], None),
        ([change(leader=-1)], None),
        ([change(isr=[1]), change(leader=2, isr=[2], is_recovering=True)], "unclean"),
        ([change(leader=-1, isr=[1]), change(leader=2, isr=[2])], "unclean"),
        ([change(replicas=[3, 1, 2]), change(leader=3, isr=[3], replicas=[3])], "clean"),
        ([change(leader=-1, isr=[], elr=[2]), change(leader=2, isr=[2], elr=[])], "eligible"),
        ([change(leader=-1, isr=[], elr=[2]), records.clear_elr(), change(leader=2)], "unclean"),
        ([change(leader=-1, isr=[]), change(leader=1, is_recovering=True)], "last_leader"),
    ],
)
def test_only_a_leader_that_may_lack_records_is_unclean(changes, election, tmp_path):
    assert (
        read_history(tmp_path, CREATED + changes).list_states("orders", 0)[-1].election == election
    )


@pytest.mark.parametrize(("last", "leader"), [(records.END, 2), (records.ABORT, 1), (NO_OP, 1)])
def test_a_metadata_transaction_counts_once_it_has_ended(last, leader, tmp_path):
    history = read_history(tmp_path, [*CREATED, records.BEGIN, change(leader=2), last])
    assert history.list_states("orders", 0)[-1].leader == leader


def test_a_topic_that_is_created_again_inherits_nothing(tmp_path):
    old = [*CREATED, records.partition(1), setting("orders", MIN_ISR, "2"), records.remove_topic()]
    new = [records.topic("orders", OTHER_ID), records.partition(0, [3], OTHER_ID)]
    history = read_history(tmp_path, old + new)
    assert history.count_partitions("orders") == 1
    assert [state.leader for state in history.list_last_states()] == [3]
    assert history.resolve_setting(MIN_ISR) == {}


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ([], "2"),
        ([("orders", "3")], "3"),
        ([("orders", "3"), ("orders", None)], "2"),
        ([("1", "1")], None),
    ],
)
def test_a_topic_has_its_own_setting_or_that_of_all_brokers(changes, expected, tmp_path):
    settings = [setting(resource, MIN_ISR, value) for resource, value in [("", "2"), *changes]]
    history = read_history(tmp_path, CREATED + settings)
    assert history.resolve_setting(MIN_ISR).get(records.TOPIC_ID) == expected


def test_the_newest_replica_is_completed_by_one_that_begins_earlier(tmp_path):
    write_snapshot(tmp_path, [CREATED[0], records.partition(0, [2, 1], leader_epoch=1)], 3, node=2)
    write_segment(tmp_path, LOG[3:], 3, node=2)
    assert list_epochs(tmp_path) == [(2, 1), (3, 2), (4, 3)]
    assert read_history(tmp_path).complete_since_ms == NOW_MS + 2
    write_segment(
        tmp_path, [*LOG[:3], records.remove_topic()]
    )  # Its last record was never committed.
    history = read_history(tmp_path)
    assert list_epochs(tmp_path) == [(1, 0), (2, 1), (3, 2), (4, 3)]
    assert (history.complete_since_ms, history.read_until_ms) == (0, NOW_MS + 5)
    assert history.count_partitions("orders") == 1


def test_a_higher_epoch_outranks_a_longer_log(tmp_path):
    for node, values, epochs in ((1, LOG, "1\n1 0"), (2, [*CREATED, NO_OP], "2\n1 0\n2 2")):
        file = write_segment(tmp_path, values, node=node)
        file.with_name("leader-epoch-checkpoint").write_text(f"0\n{epochs}\n")
    assert list_epochs(tmp_path) == [(1, 0)]


def test_a_snapshot_bridges_a_missing_segment(tmp_path):
    write_segment(tmp_path, [*CREATED, records.fence(7, False), setting("", MIN_ISR, "2")])
    write_segment(tmp_path, [NO_OP], 20)
    assert read_history(tmp_path).read_until_ms == NOW_MS + 3
    write_snapshot(tmp_path, [records.topic("payments", OTHER_ID)], 20)
    history = read_history(tmp_path)
    assert (list(history.live_topics), history.read_until_ms) == (["payments"], NOW_MS + 20)
    assert history.resolve_setting(MIN_ISR) == {}
    states = [state for state in history.brokers if state.broker_id == 7]
    before_gap = [state for state in states if state.timestamp_ms <= NOW_MS + 3]
    assert (before_gap[-1].is_fenced, states[-1].is_fenced) == (False, True)


def test_a_log_without_its_beginning_needs_a_whole_snapshot(tmp_path):
    write_segment(tmp_path, [records.topic("payments", OTHER_ID)], 3)
    file = write_snapshot(tmp_path, CREATED, 3)
    file.write_bytes(file.read_bytes()[:-75])
    plan = build_plan([str(tmp_path)])
    assert plan.histories == {}
    assert (tmp_path / plan.skipped[0].name, plan.skipped[0].reason) == (file, "not_replayed")


@pytest.mark.parametrize("flaw", ["crc", "version"])
def test_history_ends_before_what_no_replica_can_read(flaw, tmp_path):
    file = write_segment(tmp_path, [*LOG[:3], records.frame(5, b"new", version=9), *LOG[4:]])
    if flaw == "crc":
        file.write_bytes(file.read_bytes().replace(b"new", b"old"))
    assert read_history(tmp_path).read_until_ms == NOW_MS + 2
    skipped = build_plan([str(tmp_path)]).skipped[0]
    assert (tmp_path / skipped.name, skipped.reason) == (file, "not_replayed")
    write_segment(tmp_path, LOG[:5], node=2)
    assert list_epochs(tmp_path) == [(1, 0), (2, 1), (3, 2), (4, 3)]


def test_no_op_records_and_further_replicas_are_not_decoded(tmp_path):
    for node in (1, 2, 3):
        write_segment(tmp_path, [*CREATED, *[NO_OP] * 100], node=node)
    with mock.patch.object(decoder, "decode", wraps=decoder.decode) as decode:
        assert read_history(tmp_path).read_until_ms == NOW_MS + 101
    assert decode.call_count == len(CREATED)


@pytest.mark.parametrize("kind", ["zip", "gztar"])
def test_an_archive_has_the_same_history(kind, tmp_path):
    logs = recording("23") / "logs"
    archive = shutil.make_archive(tmp_path / "copy", kind, logs.parent, "logs")
    assert read_history(archive) == read_history(logs)


def test_secrets_and_redacted_names_are_not_kept(tmp_path):
    secrets = [
        setting("1", "listener.name.ssl.ssl.key.password", "314159265"),
        setting("1", "retention.ms", "hunter2"),
        records.frame(11, b"hunter2"),
    ]
    name = "hidden-store-changelog"
    write_segment(
        tmp_path, [records.topic(name), records.partition(), setting(name, MIN_ISR, "2"), *secrets]
    )
    plan = build_plan([str(tmp_path)])
    assert [row.name for row in plan.histories[0].settings] == [MIN_ISR]
    assert "hidden" not in repr(redact_plan(plan, Pseudonyms(b"key")).histories)


@pytest.mark.parametrize(
    "value", [*LOG[:3], setting("t", MIN_ISR, "2"), records.producer_ids(1000)], ids=len
)
def test_a_cut_record_is_an_error(value):
    for size in range(len(value)):
        with pytest.raises(WireError):
            decoder.decode(None, value[:size])


def test_the_manual_lists_every_stored_setting():
    page = (ROOT / "docs" / "concepts/privacy.md").read_text()
    assert [name for name in decoder.HARMLESS_SETTINGS if f"`{name}`" not in page] == []


def test_the_tables_have_the_fields_of_the_history():
    names = ("Topic", "PartitionState", "BrokerState", "ProducerIdBlock", "Setting")
    plan = build_plan([str(recording("23") / "logs")])
    for table, name in zip(cluster.TABLES, names, strict=True):
        fields = getattr(cluster_history, name)._fields
        assert table.names[1 : len(fields) + 1] == fields
        assert set(map(len, list_rows(plan, table))) == {len(table.names)}


def test_real_brokers_wrote_only_in_epochs_that_had_a_leader():
    checked = 0
    for folder in all_recordings():
        plan = build_plan([str(folder / "logs")])
        for replica in plan.replicas:
            history = plan.histories.get(replica.copy)
            if history and replica.topic_id and replica.topic != "__cluster_metadata":
                states = history.list_states(replica.topic, replica.partition, replica.topic_id)
                led = {state.leader_epoch for state in states if state.leader is not None}
                assert dict(replica.leader_epochs).keys() <= led, replica.name
                checked += 1
    assert checked > 100
