"""An id belongs to the group whose offsets it commits, whatever its name suggests."""

import pytest

from pipeline.model.group_tool import GroupTool
from pipeline.replay.application import ApplicationIndex, Committer, Framework

UUID = "0a1b2c3d-0000-4000-8000-0123456789ab"


def commit(transactional_id, group, ownership="owned", process_id=None, protocol="classic"):
    return Committer(transactional_id, group, ownership, process_id, protocol)


@pytest.mark.parametrize(
    "name", [UUID, f"shop-{UUID}-1", "shop-0-1", "shop-0_1", "billing-7", "connect-cluster-x"]
)
def test_the_group_overrules_each_form_of_id(name):
    application = ApplicationIndex([commit(name, "shop")]).find(name)
    assert (str(application), application.group_ids) == ("shop", ("shop",))


@pytest.mark.parametrize(
    ("members", "is_guess"),
    [
        ({"process_id": UUID}, False),
        ({"protocol": "streams"}, False),
        ({"ownership": "unknown"}, True),
    ],
)
def test_only_the_members_prove_kafka_streams(members, is_guess):
    name = f"shop-{UUID}-1"
    application = ApplicationIndex([commit(name, "shop", **members)]).find(name)
    assert application[:3] == ("shop", Framework.STREAMS_V2, is_guess)


def test_an_id_without_commits_gets_no_group_from_similar_ids():
    index = ApplicationIndex([commit("pod-0-0", "shop")])
    similar = index.find("pod-0-1")
    assert (similar.framework, similar.group_ids) == (Framework.NONE, ())
    assert index.find("sink-0-1").framework is Framework.FLINK


def test_the_configured_pattern_decides_the_name():
    index = ApplicationIndex(
        [commit("eu.pay.1", "b"), commit("eu.pay.1", "a")], r"\w+\.(?P<application>\w+)\.\d+"
    )
    application = index.find("eu.pay.1")
    assert (application.name, application.group_ids) == ("pay", ("a", "b"))


@pytest.mark.parametrize(
    ("protocol", "tool", "option"),
    [
        ("streams", "kafka-streams-groups.sh", "--input-topic"),
        ("consumer", "kafka-consumer-groups.sh", "--topic"),
    ],
)
def test_each_kind_of_group_has_its_tool(protocol, tool, option):
    words = GroupTool("shop", protocol).delete_offsets("orders").command.split()
    assert (words[0], words[words.index("orders") - 1]) == (tool, option)
