"""Who owns a changelog, and what its settings show, without Spark."""

from types import SimpleNamespace

import pytest

from pipeline.applications.streams.changelog_clues import (
    WritingGroup,
    _Consumption,
    _Membership,
    _Process,
)
from pipeline.applications.streams.changelog_owners import OwnerEvidence, find_changelog_owners
from pipeline.applications.streams.changelog_settings import (
    TopicHistory,
    decide_kind,
    list_inherited,
)
from pipeline.bronze.inputs.fetch_notes import FetchNotes
from pipeline.bronze.inputs.store_folder import StoreFolder
from pipeline.replay.cluster_history import ClusterHistory, Setting, Topic
from pipeline.settings.config import Config
from schemas.codes import OFFSETS_TOPIC

TOPIC, PROCESS = "shop-paid-orders-changelog", "00000000-0000-0000-0000-000000000001"
SHOP, PAID = (_Membership(0, group, True, None) for group in ("shop", "shop-paid"))
WRITER = WritingGroup(0, TOPIC, "shop", f"shop-{PROCESS}-1")
BY_STREAMS = {"cleanup.policy": "compact", "message.timestamp.type": "CreateTime"}
THREE_DAYS = {"retention.ms": "259200000"}
WINDOWED = BY_STREAMS | THREE_DAYS | {"cleanup.policy": "compact,delete"}


def find_owners(rows, stores=()):
    facts = SimpleNamespace(
        config=Config(),
        plan=SimpleNamespace(stores=stores),
        segments=[SimpleNamespace(replica_id=1, record_count=1, marker_count=0)],
        select=lambda query, **_: [row for row in rows if isinstance(row, query.row_type)],
    )
    return find_changelog_owners(facts, [SimpleNamespace(replica_id=1, copy=0, topic=TOPIC)])


OF_SHOP = "shop", OwnerEvidence.ONLY_CANDIDATE
OWNERS = {
    "two names fit": ([SHOP, PAID], ("shop-paid", OwnerEvidence.LONGEST_NAME)),
    "one writes it": ([SHOP, PAID, WRITER], OF_SHOP),
    "the other uses transactions": ([SHOP, PAID, _Consumption(0, "shop-paid", True, [])], OF_SHOP),
    "topology": ([SHOP._replace(changelog_topics=[TOPIC]), PAID], ("shop", OwnerEvidence.LISTED)),
    "members are compacted away": ([WRITER], OF_SHOP),
    "ordinary members": ([SHOP._replace(is_streams=False), WRITER], None),
    "the id commits for another group": ([SHOP, WRITER._replace(group_id="relay")], None),
    "a tool wrote too": ([SHOP, WRITER, WritingGroup(0, TOPIC, None, "repair")], OF_SHOP),
    "only an ordinary group writes it": (
        [SHOP, PAID, WritingGroup(0, TOPIC, "relay", "relay-1")],
        None,
    ),
    "input": ([SHOP, _Consumption(0, "shop", True, [TOPIC])], None),
}


@pytest.mark.parametrize("case", OWNERS)
def test_the_logs_overrule_the_name(case):
    rows, owner = OWNERS[case]
    assert find_owners(rows).by_topic == {(0, TOPIC): owner}


def test_a_renamed_copy_does_not_give_the_changelog_of_a_missing_store_to_another():
    store = StoreFolder("backup", "a", PROCESS, "0_0", "orders")
    store = store._replace(topic=TOPIC, offset=3, topic_prefix="shop-paid")
    owners = find_owners([SHOP, WRITER, _Process(PROCESS, "shop", True)], [store])
    assert [row.status for row in owners.stores] == ["half_copied"]


def build_history(*changes, inherited=()):
    settings = [
        Setting(moment, moment, False, TOPIC, None, *pair)
        for moment, change in enumerate(changes)
        for pair in change.items()
    ]
    history = ClusterHistory(topics=[Topic(0, 0, False, TOPIC, "id")])
    return TopicHistory(history, TOPIC, settings, inherited)


@pytest.mark.parametrize(
    ("changes", "deletion"),
    [
        ([], "not_shown"),
        ([{"cleanup.policy": None}], "allowed"),
        ([{"cleanup.policy": "compact,delete"}, {"cleanup.policy": "compact"}], "allowed"),
        ([WINDOWED], "time_to_live"),
    ],
)
def test_neither_later_settings_nor_a_name_make_a_window_store(changes, deletion):
    history = build_history(BY_STREAMS, *changes)
    assert decide_kind(history, "totals-this-join", []) == "key_value"
    assert history.classify_deletion(6) == deletion


@pytest.mark.parametrize(
    ("noted", "internal", "kind"),
    [
        ({TOPIC: []}, THREE_DAYS, "segmented"),
        ({TOPIC: ["retention.ms"]}, THREE_DAYS, "key_value"),
        ({}, THREE_DAYS, "probably_key_value"),
        ({}, {}, "unknown"),
    ],
)
def test_a_fetch_proves_a_kind_only_if_it_noted_what_is_inherited(noted, internal, kind):
    fetches = [
        FetchNotes(topic_settings={OFFSETS_TOPIC: internal}),
        FetchNotes(topic_settings={TOPIC: WINDOWED}, inherited_settings=noted),
    ]
    assert build_history(WINDOWED, inherited=list_inherited(TOPIC, fetches)).infer_kind() == kind


def test_a_fetch_without_the_permission_shows_nothing():
    history = build_history(inherited=list_inherited(TOPIC, [FetchNotes()]))
    assert (history.infer_kind(), history.classify_deletion(6)) == ("unknown", "not_shown")
