"""A visit says which topics the cluster may hide from it, and blames only what really hides them."""

from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pipeline.bronze.cluster.connection import Address
from pipeline.bronze.cluster.login.sasl import MSK_IAM, Sasl
from pipeline.bronze.cluster.messages import (
    ALL_NAMES,
    AclPattern,
    EpochOffset,
    Metadata,
    PartitionInfo,
    Refusal,
    UnsupportedRequest,
)
from pipeline.bronze.cluster.visit.cluster import visit_cluster
from pipeline.bronze.cluster.visit.hidden import (
    GRANT_IT,
    choose_probes,
    explain_hidden_prefix,
    explain_hiding_acls,
    explain_refused_topic,
)
from pipeline.bronze.ingest.redaction import redact_visit
from pipeline.model.advice import ACL_WARNING
from pipeline.replay.pseudonyms import Pseudonyms
from pipeline.wire.sidecars.visit_file import read_visit
from schemas.codes import OFFSETS_TOPIC

REFUSED = Refusal("TOPIC_AUTHORIZATION_FAILED", False)
UNKNOWN = Refusal("UNKNOWN_TOPIC_OR_PARTITION", True)
NO_ACLS = Refusal("CLUSTER_AUTHORIZATION_FAILED", False)
TOPICS = ("orders", "payments", OFFSETS_TOPIC)


def _explain_prefix_acl(name, error):
    return explain_hiding_acls([AclPattern(name, is_prefix=True)], error)


class GuardedClient:
    """One idle broker. `allowed` and `denied` are this user's prefixes; `rules` is the answer about all users."""

    def __init__(
        self, allowed=("",), denied=(), rules=(), topics=TOPICS, unlisted=(), groups=(), sasl=None
    ):  # fmt: skip
        self.allowed, self.denied, self.rules = allowed, denied, rules
        self.topics, self.unlisted, self.groups = topics, unlisted, groups
        self.connection = SimpleNamespace(sasl=sasl)

    def read_metadata(self, topics=None):
        partitions, refused = {}, {}
        for name in set(self.topics) - set(self.unlisted) if topics is None else topics:
            if not name.startswith(self.allowed) or name.startswith(self.denied):
                refused[name] = REFUSED
            elif name in self.topics:
                partition = PartitionInfo(name, 0, None, 1, 0, (1,), (1,))
                partitions[partition.key] = partition
            else:
                refused[name] = UNKNOWN
        brokers = {1: Address("kafka", 9092)}
        return Metadata("id", brokers, partitions, {} if topics is None else refused)

    def list_acl_patterns(self, resource):
        if self.rules is None:
            raise UnsupportedRequest("no DescribeAcls")
        if isinstance(self.rules, Refusal):
            return self.rules
        return [AclPattern(name, is_prefix=True) for name in (*self.rules, *self.denied)]

    def list_groups(self, broker):
        return list(self.groups)

    def fetch_group_offsets(self, broker, groups):
        return {group: {} for group in groups}

    def read_features(self):
        return {}

    def describe_producers(self, broker, partitions):
        return {partition.key: [] for partition in partitions}

    def list_offsets(self, broker, partitions, timestamp_ms):
        return {partition.key: EpochOffset(0, 0) for partition in partitions}


@pytest.mark.parametrize(
    ("script", "topics", "explain", "name"),
    [
        ({"rules": ["pay"]}, None, None, None),
        ({"allowed": TOPICS, "rules": ["pay"]}, None, explain_hidden_prefix, ""),
        ({"allowed": TOPICS, "rules": ["pay"]}, "orders,payments", None, None),
        ({"allowed": TOPICS, "rules": ["pay"]}, "ord*,payments", explain_hidden_prefix, "ord"),
        ({"allowed": TOPICS, "rules": ["pay"]}, "orders*,p*", explain_hidden_prefix, "p"),
        ({"denied": ("pay",)}, None, _explain_prefix_acl, "pay"),
        ({"denied": ("pay",)}, "p*", _explain_prefix_acl, "pay"),
        ({"denied": ("pay",)}, "paym*", explain_hidden_prefix, "paym"),
        ({"denied": ("pay",)}, "o*", None, None),
        ({"denied": ("pay",), "rules": NO_ACLS}, "payments", explain_refused_topic, "payments"),
        ({"allowed": ("orders",)}, "orders", explain_refused_topic, OFFSETS_TOPIC),
    ],
)
def test_only_the_real_cause_is_named(script, topics, explain, name):
    result = visit_cluster(GuardedClient(**script), topics)
    assert result.doubts == ((explain(name, REFUSED),) if explain else ())
    assert all(name in doubt and REFUSED.name in doubt for doubt in result.doubts)
    assert (result.notes, result.may_miss_denied_topics) == ((), False)


@pytest.mark.parametrize(
    ("script", "cause"),
    [
        ({"rules": NO_ACLS}, NO_ACLS.name),
        ({"rules": None}, "ACLs"),
        ({"sasl": Sasl(MSK_IAM, {})}, "IAM"),
    ],
)
@pytest.mark.parametrize("topics", [None, "orders,p*", "order[s]"])
def test_invisible_deny_rules_matter_unless_each_topic_is_named(script, cause, topics):
    result = visit_cluster(GuardedClient(**script), topics)
    (note,) = result.notes
    assert (result.may_miss_denied_topics, result.doubts) == (True, ())
    assert cause in note
    assert "--topics" in note
    assert (GRANT_IT in note) == (ACL_WARNING in note) == (cause == NO_ACLS.name)
    named = visit_cluster(GuardedClient(**script), "orders,payments")
    assert (named.may_miss_denied_topics, named.notes, named.doubts) == (False, (), ())


def test_groups_show_that_an_unknown_offsets_topic_is_hidden():
    hidden = visit_cluster(GuardedClient(topics=["orders"], groups=["billing"]))
    assert ([OFFSETS_TOPIC in doubt for doubt in hidden.doubts], hidden.notes) == ([True], ())
    fresh = visit_cluster(GuardedClient(topics=["orders"]))
    assert fresh.doubts == ()
    assert OFFSETS_TOPIC in fresh.notes[0]


def test_a_first_group_that_appears_during_the_visit_is_no_sign_of_hiding():
    class StartingClient(GuardedClient):
        def list_groups(self, broker):
            self.topics = TOPICS
            return ["billing"]

    assert visit_cluster(StartingClient(topics=["orders"])).doubts == ()


def test_a_topic_that_is_shown_only_by_name_is_examined():
    result = visit_cluster(GuardedClient(unlisted=[OFFSETS_TOPIC], groups=["billing"]))
    assert (result.examined.keys(), result.doubts) == (set(TOPICS), ())


def test_redaction_keeps_the_error_code():
    result = visit_cluster(GuardedClient(denied=("payments",)))
    (doubt,) = redact_visit(result, Pseudonyms(b"k" * 16, None, [])).doubts
    assert REFUSED.name in doubt
    assert "payments" not in doubt


def test_a_visit_of_an_earlier_release_loads():
    stored = read_visit(b'{"cluster_id": "id", "brokers": [1], "notes": [], "version": 1}')
    assert (stored.may_miss_denied_topics, stored.follower_transactions) == (False, ())


@pytest.mark.parametrize("explain", [explain_hidden_prefix, explain_refused_topic])
def test_the_advice_to_grant_has_the_warning(explain):
    assert ACL_WARNING in explain("pay", REFUSED)


NAMES = st.text("01-", min_size=1, max_size=3)


@given(st.sets(st.builds(AclPattern, NAMES, st.booleans())), NAMES)
def test_every_name_has_a_probe_that_matches_the_same_acls(patterns, name):
    def match(text):
        return {
            pattern
            for pattern in patterns
            if text == pattern.name or (pattern.is_prefix and text.startswith(pattern.name))
        }

    assert match(name) in map(match, choose_probes({ALL_NAMES, *patterns}))


@pytest.mark.parametrize("is_prefix", [False, True])
@pytest.mark.parametrize(("name", "doubt_count"), [("orders.*", 0), ("orders.eu", 1)])
def test_an_acl_that_no_topic_can_match_hides_nothing(name, is_prefix, doubt_count):
    client = GuardedClient(denied=(name,))
    client.list_acl_patterns = lambda resource: [AclPattern(name, is_prefix)]
    assert len(visit_cluster(client, None).doubts) == doubt_count
