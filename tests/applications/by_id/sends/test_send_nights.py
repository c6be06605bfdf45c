"""Neither retention nor an outbox that deletes its rows gives a false loss, or ends a true one."""

import random

import pytest

from tests.applications.by_id.sends.simulated_producers import OUTBOX, Audit, Sender
from tests.applications.simulated import Broker

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def nights(spark, tmp_path_factory):
    root = tmp_path_factory.mktemp("send-nights")
    broker = Broker(random.Random(2))
    purged = Sender(broker, "purged", OUTBOX).send("a").drop("x", "y").send("b")
    purged.write("b")
    expired = Sender(broker, "expired", OUTBOX).send("a").drop("x").send("b")
    repaired = Sender(broker, "repaired", ("partition", "offset"))
    repaired.send(*"abcdefghijk").lose_tail("x").send("l")
    unread = Sender(broker, "unread", OUTBOX).send("a").drop("x").send("b")
    senders = [purged, expired, repaired, unread]

    def audit():
        return Audit(spark, root, senders, incremental=True)

    purged.wait()
    first = audit()
    purged.delete_rows("a", "b", "x").send("c").drop("z").send("d")
    expired.expire().send("c")
    purged.wait()
    unread.expire().send("c").is_readable = False
    second = audit()
    unread.is_readable = True
    purged.write("y")
    expired.write("x")
    repaired.send("x")
    purged.wait()
    return first, second, audit()


def test_a_loss_outlives_its_row_and_a_later_one_is_another_finding(nights):
    assert [night.list_faults("purged") for night in nights] == [
        [("lost", 2), ("repeated", 1)],
        [("lost", 1), ("lost", 2), ("repeated", 1)],
        [("lost", 1), ("lost", 1), ("repeated", 1)],
    ]
    first_ids = {row["finding_id"] for row in nights[0].findings["purged"]}
    assert first_ids <= {row["finding_id"] for row in nights[2].findings["purged"]}


def test_retention_neither_ends_a_loss_nor_takes_back_an_arrival(nights):
    assert nights[1].list_faults("expired") == [("lost", 1)]
    assert nights[1].count("expired") == {"arrived": 3, "missing": 1}


@pytest.mark.parametrize("name", ["expired", "repaired"])
def test_a_loss_ends_when_its_record_arrives(nights, name):
    statuses = [[row["status"] for row in night.findings[name]] for night in nights]
    assert statuses == [["new"], ["open"], ["resolved"]]


def test_a_loss_outlives_a_night_without_its_source(nights):
    assert [night.rows["unread"]["obstacle"] for night in nights] == [None, "no_table", None]
    assert [night.list_faults("unread") for night in nights] == [[("lost", 1)]] * 3
