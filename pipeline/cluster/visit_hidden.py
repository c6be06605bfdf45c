"""Finds out whether the cluster hides topics from a visit.

Metadata silently omits a topic that the user may not describe, but refuses one that is asked for by name, whether or
not it exists. So a pattern is tested with an unused name that begins as the pattern does.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import NamedTuple

from pipeline.cluster.client import Client
from pipeline.cluster.messages import (
    Metadata,
    Partition,
    Refusal,
    Resource,
    TopicPartition,
    UnsupportedRequest,
)
from pipeline.cluster.sasl import MSK_IAM
from pipeline.cluster.visit_requests import Obstacle, Requests, explain_refusal
from pipeline.settings.patterns import fits, split
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

_UNUSED_TOPIC = "0-0-audit-probe"
_FROM_WILDCARD = re.compile(r"[*?\[].*")
GRANT_IT = "grant that permission, or "
_NAME_THE_TOPICS = "list the topics by name in --topics, without wildcards"


class HiddenTopics(NamedTuple):
    """What asking by name has shown. `Visit` explains the fields of the same names.

    Attributes:
        partitions: Those of the topics that were asked for by name. A service may leave them out of its full list.
    """

    partitions: Mapping[TopicPartition, Partition]
    doubts: list[str]
    notes: list[str]
    may_miss_denied_topics: bool


def find_hidden_topics(requests: Requests, listing: Metadata, patterns: str) -> HiddenTopics:
    """Checks whether the list of all topics can lack `__consumer_offsets`, or a topic that fits the patterns."""
    prefixes = {pattern: _FROM_WILDCARD.sub("", pattern) for pattern in split(patterns)}
    literals = {pattern for pattern, prefix in prefixes.items() if pattern == prefix}
    probes = {
        prefix + _UNUSED_TOPIC: prefix
        for pattern, prefix in prefixes.items()
        if pattern not in literals
    }
    rules = list_denied_names(requests.client, Resource.TOPIC) if probes else []
    denied = set() if isinstance(rules, Obstacle) else set(rules) - {TXN_TOPIC, OFFSETS_TOPIC}
    denied = {name for name in denied - literals if name.startswith(tuple(probes.values()))}
    named = requests.client.read_metadata(sorted({OFFSETS_TOPIC, *literals, *probes, *denied}))

    refused = {
        name: error for name, error in named.refused_topics.items() if error.is_missing_right
    }
    # A refusal shows a DENY rule of this user only where the user may describe the names around it.
    allowed = tuple(prefix for probe, prefix in probes.items() if probe not in refused)
    doubts, notes = [], []
    for name, error in sorted(refused.items()):
        if name in probes:
            doubts.append(explain_hidden_prefix(probes[name], error))
        elif name == OFFSETS_TOPIC or name in literals:
            doubts.append(explain_refused_topic(name, error))
        elif name.startswith(allowed):
            doubts.append(explain_deny_rule(name, error))
    doubts += [
        f"the topic {name} was not checked, because the broker answered with the error {error.name}"
        for name, error in listing.refused_topics.items()
        if fits(name, patterns)
    ]
    if OFFSETS_TOPIC in named.refused_topics.keys() - refused.keys():
        if _is_offsets_topic_hidden(requests, listing):
            doubts.append(
                "offset commits were not checked: the cluster has consumer groups, but does not show "
                f"{OFFSETS_TOPIC}. Some managed services hide that topic; only their operator can check it."
            )
        else:
            notes.append(
                f"no offset commits were checked, because the cluster shows neither {OFFSETS_TOPIC} nor a "
                "consumer group. That is normal until the first group is used."
            )
    if isinstance(rules, Obstacle):
        grant = GRANT_IT if rules.refusal and rules.refusal.is_missing_right else ""
        notes.append(
            f"a topic that a DENY rule hides from this user would be missed, because {rules.cause}. "
            f"To rule that out, {grant}{_NAME_THE_TOPICS}."
        )
    return HiddenTopics(named.partitions, doubts, notes, isinstance(rules, Obstacle))


def list_denied_names(client: Client, resource: Resource) -> list[str] | Obstacle:
    """Returns the names and prefixes that a DENY rule hides from any user, or why the rules cannot be read."""
    if client.connection.sasl and client.connection.sasl.mechanism == MSK_IAM:
        return Obstacle("IAM policies cannot be read", may_pass=False)
    try:
        names = client.list_denied_names(resource)
    except UnsupportedRequest:
        return Obstacle("the cluster does not show its ACLs", may_pass=False)
    return (
        explain_refusal(names, "Describe on the cluster") if isinstance(names, Refusal) else names
    )


def explain_refused_topic(name: str, error: Refusal) -> str:
    subject = "offset commits were" if name == OFFSETS_TOPIC else f"the topic {name} was"
    return (
        f"{subject} not checked, because this user is not allowed to describe {name} ({error.name}). "
        "Grant Read on that topic, and remove any DENY rule that hides it from this user."
    )


def explain_deny_rule(name: str, error: Refusal) -> str:
    return (
        f"a DENY rule hides the topic or prefix {name} from this user ({error.name}), so it was "
        f"not checked. Use a login that is allowed to read it, or {_NAME_THE_TOPICS}."
    )


def explain_hidden_prefix(prefix: str, error: Refusal) -> str:
    topics = f"topics that begin with {prefix}" if prefix else "topics"
    resource = f"the topic prefix {prefix} or on " if prefix else ""
    return (
        f"{topics} may be hidden, because this user is not allowed to describe all of them ({error.name}). "
        f"Grant Read on {resource}the topic resource `*`, with no DENY rule against it, or {_NAME_THE_TOPICS}."
    )


def _is_offsets_topic_hidden(requests: Requests, listing: Metadata) -> bool:
    """Whether a broker shows a group, which cannot exist without the topic, and the topic is still unknown afterwards.

    Unlike a search for a coordinator, listing the groups does not create the topic.
    """
    answers = requests.ask_brokers(listing.brokers, requests.client.list_groups)
    has_groups = any(isinstance(groups, list) and groups for groups in answers.values())
    return has_groups and not requests.client.read_metadata([OFFSETS_TOPIC]).partitions
