"""Correct applications whose stores, names or settings resemble a fault.

Each ran twice against one Kafka 4.3.1 broker: with the prefix `o` on Kafka Streams 4.1.0, and with `n` on 4.3.1. After
a clean close, DeleteRecords removed the first three offsets of every `*-changelog` whose policy allows that.

    zoo        two instances with standbys: plain, timestamped, in-memory, versioned, window, session and global stores,
               a suppress buffer, an outer join, a join with grace, a foreign-key join, a table on its source topic
    ttl        a key-value store with `compact,delete` and a retention of one hour
    hand       a window store whose changelog was created without settings; its state directory is left out
    out        writes to the ordinary topic `out-audit-changelog`; `nout` has `group.protocol=streams`
    shop       at_least_once, with the store `paid-sums`, and the store `paid-orders` without a changelog
    shop-paid  has the store `orders`
    reader     has the tables `orders` on `shop-paid-orders-changelog`, and `customers` on `reader-crm-changelog`
"""

import shutil

import pytest

from pipeline.applications.streams import streams_state
from pipeline.model.assumptions import Assumption
from schemas import streams
from tests.applications.streams import state_recordings
from tests.applications.streams.test_streams_state import find, read_with_state

pytestmark = [pytest.mark.spark, pytest.mark.slow]


@pytest.fixture(scope="module")
def facts(tmp_path_factory):
    folder = state_recordings.unpack(tmp_path_factory.mktemp("correct"), state_recordings.CORRECT)
    shutil.copytree(folder / "state/a/oshop", folder / "state/renamed/backup")
    return read_with_state(folder / "logs", folder / "state", deep=True)


def test_nothing_is_proven_and_nothing_is_left_unchecked(facts):
    findings = find(facts)
    assert {row.certainty for row in findings} == {"consistent_with"}
    assert {row.group_id for row in findings} == {"ottl", "nttl", "ohand", "nhand", "oout"}
    assert not list(streams_state.DETECTOR.coverage.list_doubts(facts))


@pytest.mark.parametrize(
    ("group", "assumption"),
    [
        ("nttl", Assumption.OLD_ENTRIES_ARE_NEEDED),
        ("nhand", Assumption.STORE_HAS_NO_WINDOWS),
        ("oout", Assumption.IS_CHANGELOG),
    ],
)
def test_a_finding_names_the_assumption_that_its_application_breaks(facts, group, assumption):
    assert {assumption in row.assumes for row in find(facts) if row.group_id == group} == {True}


def test_a_topic_that_may_be_no_changelog_is_never_compacted(facts):
    ((command,),) = (row.advice.commands for row in find(facts) if row.group_id == "oout")
    assert command.endswith("--add-config retention.ms=-1,retention.bytes=-1")


def test_each_store_is_compared_only_with_its_own_changelog(facts):
    rows = facts.read_rows(streams.STATE_STORE)
    assert {
        (row["group_id"][1:], row["store"], row["status"])
        for row in rows
        if row["group_id"][1:] in ("shop", "shop-paid", "reader")
    } == {
        ("shop", "paid-orders", "no_changelog"),
        ("shop", "paid-sums", "agrees"),
        ("shop-paid", "orders", "agrees"),
        ("reader", "orders", "source_topic"),
        ("reader", "customers", "source_topic"),
    }
    assert {row["group_id"] for row in rows if row["folder"] == "backup"} == {"oshop"}


def test_inputs_and_topics_outside_the_topology_are_no_changelogs(facts):
    topics = {row["topic"] for row in facts.read_rows(streams.CHANGELOG) if row["group_id"] is None}
    assert topics == {"oreader-crm-changelog", "nreader-crm-changelog", "nout-audit-changelog"}
