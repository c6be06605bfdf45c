"""Finds out whether the cluster hides topics or transactional ids from a visit.

A list silently omits what the user may not describe. But a request for such a name is refused, whether or not it
exists. Kafka's authorizer decides by the ACLs that match a name, so names that match the same ACLs get the same answer.
It is therefore enough to ask for each name that has an ACL, for one unused name under each prefix that has one, and for
one name that has none. These names are the *probes*. The broker itself then applies principals, hosts, implied
operations and super users, which a client cannot know.

Every ACL counts. With `allow.everyone.if.no.acl.found=true`, any ACL for another user closes a name that was open
(Kafka: `StandardAuthorizerData.findAclRule`).
"""

import re
from collections.abc import Collection, Mapping, Sequence
from itertools import chain, count
from string import ascii_letters, digits
from typing import NamedTuple

from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.login.sasl import MSK_IAM
from pipeline.bronze.cluster.messages import (
    AclPattern,
    Metadata,
    PartitionInfo,
    Refusal,
    Resource,
    TopicPartition,
    UnsupportedRequest,
)
from pipeline.bronze.cluster.visit.requests import Requests, VisitObstacle, explain_refusal
from pipeline.model.advice import ACL_WARNING, USE_TOPIC_SCOPE
from pipeline.model.text import join_first
from pipeline.settings.patterns import find_unmatched, fits, split, suggest
from pipeline.wire.log_dir import TOPIC_NAME
from schemas.codes import INTERNAL_TOPICS, OFFSETS_TOPIC, TXN_TOPIC

_PROBE_ENDING = "-0-audit-probe"
_NAMED_PATTERNS = 20
_FROM_WILDCARD = re.compile(r"[*?\[].*")
GRANT_IT = "grant that permission, or "
_NAME_THE_TOPICS = "list the topics by name in --topics, without wildcards"


class HiddenTopics(NamedTuple):
    """What asking by name has shown. `Visit` explains the fields of the same names.

    Attributes:
        partitions: Those of the topics that were asked for by name. A service may leave them out of its full list.
    """

    partitions: Mapping[TopicPartition, PartitionInfo]
    doubts: list[str]
    notes: list[str]
    may_miss_denied_topics: bool


def find_hidden_topics(requests: Requests, listing: Metadata, patterns: str) -> HiddenTopics:
    """Checks whether the list of all topics can lack `__consumer_offsets`, or a topic that fits the patterns."""
    prefixes = {pattern: _FROM_WILDCARD.sub("", pattern) for pattern in split(patterns)}
    literals = {pattern for pattern, prefix in prefixes.items() if pattern == prefix}
    wildcards = {AclPattern(prefixes[pattern], True) for pattern in prefixes.keys() - literals}
    rules = list_acl_patterns(requests.client, Resource.TOPIC) if wildcards else []
    settled = {TXN_TOPIC, OFFSETS_TOPIC, *literals, *(key.topic for key in listing.partitions)}
    acls = [] if isinstance(rules, VisitObstacle) else list(filter(_can_match_topic, rules))
    probes = _choose_topic_probes(wildcards, acls, patterns, settled)
    named = requests.client.read_metadata(sorted({OFFSETS_TOPIC, *literals, *probes}))

    refused = {
        name: error for name, error in named.refused_topics.items() if error.is_missing_right
    }
    doubts = _explain_refusals(refused, probes, wildcards)
    doubts += _explain_errors(listing.refused_topics, patterns)
    notes = []
    if OFFSETS_TOPIC in named.refused_topics.keys() - refused.keys():
        if _is_offsets_topic_hidden(requests, listing):
            doubts.insert(
                0,
                "offset commits were not checked: the cluster has consumer groups, but does not show "
                f"{OFFSETS_TOPIC}. Some managed services hide that topic; only their operator can check it. "
                f"{USE_TOPIC_SCOPE}.",
            )
        else:
            notes.append(
                f"no consumer group was checked, because the cluster shows neither a group nor {OFFSETS_TOPIC}. "
                "That is normal until the first group is used. A Spark job needs no group."
            )
    if isinstance(rules, VisitObstacle):
        notes.append(_explain_unread_acls(rules))
    return HiddenTopics(named.partitions, doubts, notes, isinstance(rules, VisitObstacle))


def check_selected_topics(requests: Requests, listing: Metadata, patterns: str) -> HiddenTopics:
    """For `--scope topics`. A wildcard covers what the user can see, but each pattern has to match something."""
    named = requests.client.read_metadata(sorted(filter(TOPIC_NAME.fullmatch, split(patterns))))
    visible = {key.topic for key in (*listing.partitions, *named.partitions)} - {*INTERNAL_TOPICS}
    doubts = _explain_errors(listing.refused_topics, patterns)
    if not split(patterns):
        doubts.append("no topic of the declared applications is known. Name them with --topics")
    for pattern in split(patterns):
        error = named.refused_topics.get(pattern)
        if pattern in INTERNAL_TOPICS:
            doubts.append(f"{pattern} was not checked, because that needs --scope cluster")
        elif error and error.is_missing_right:
            doubts.append(explain_refused_topic(pattern, error))
        elif find_unmatched(pattern, visible):
            doubts.append(
                f"{pattern} matches no topic that this user can see{suggest(pattern, visible)}"
            )
    return HiddenTopics(named.partitions, doubts, notes=[], may_miss_denied_topics=False)


def _explain_errors(refused: Mapping[str, Refusal], patterns: str) -> list[str]:
    return [
        f"the topic {name} was not checked, because the broker answered with the error {error.name}"
        for name, error in refused.items()
        if fits(name, patterns)
    ]


def _can_match_topic(acl: AclPattern) -> bool:
    """Kafka accepts an ACL for `orders.*`, but takes the star literally, and no topic can have that name."""
    return not acl.name or TOPIC_NAME.fullmatch(acl.name) is not None


def _choose_topic_probes(
    wildcards: set[AclPattern], acls: list[AclPattern], patterns: str, settled: set[str]
) -> dict[str, AclPattern]:
    """Returns a name to ask for, for each wildcard and for each ACL that may hide one of its topics."""
    beginnings = tuple(wildcard.name for wildcard in wildcards)
    return {
        name: rule
        for name, rule in choose_probes(wildcards.union(acls)).items()
        if rule.name.startswith(beginnings)
        if rule.is_prefix or (fits(name, patterns) and name not in settled)
    }


def _explain_refusals(
    refused: Mapping[str, Refusal], probes: Mapping[str, AclPattern], wildcards: set[AclPattern]
) -> list[str]:
    """Returns the doubts about the topics and probes that the user may not describe."""
    # An ACL is to blame only where the user may describe the names around it.
    allowed = tuple(
        rule.name for name, rule in probes.items() if rule in wildcards and name not in refused
    )
    doubts = []
    blamed = []
    for name, error in sorted(refused.items(), key=lambda item: (item[0] != OFFSETS_TOPIC, item)):
        if name not in probes:
            doubts.append(explain_refused_topic(name, error))
        elif probes[name] in wildcards:
            doubts.append(explain_hidden_prefix(probes[name].name, error))
        elif name.startswith(allowed):
            blamed.append(name)
    if blamed:
        doubts.append(explain_hiding_acls([probes[name] for name in blamed], refused[blamed[0]]))
    return doubts


def _explain_unread_acls(obstacle: VisitObstacle) -> str:
    text = f"a topic that an ACL hides from this user would be missed, because {obstacle.cause}."
    if obstacle.refusal and obstacle.refusal.is_missing_right:
        return f"{text} To rule that out, {GRANT_IT}{_NAME_THE_TOPICS}. {ACL_WARNING}."
    return f"{text} To rule that out, {_NAME_THE_TOPICS}."


def choose_probes(patterns: Collection[AclPattern]) -> dict[str, AclPattern]:
    """Returns one name for each pattern. No narrower pattern matches that name."""
    beginnings = {name[: end + 1] for name, _ in patterns for end in range(len(name))}

    def extend(prefix: str) -> str:
        # Characters that are valid in a topic name come first.
        characters = chain(digits, ascii_letters, map(chr, count(0x100)))
        unused = next(character for character in characters if prefix + character not in beginnings)
        return prefix + unused + _PROBE_ENDING

    return {
        extend(pattern.name) if pattern.is_prefix else pattern.name: pattern for pattern in patterns
    }


def list_acl_patterns(client: Client, resource: Resource) -> list[AclPattern] | VisitObstacle:
    """Returns the names and prefixes that have an ACL, or why the ACLs cannot be read."""
    if client.connection.sasl and client.connection.sasl.mechanism == MSK_IAM:
        return VisitObstacle("IAM policies cannot be read", may_pass=False)
    try:
        names = client.list_acl_patterns(resource)
    except UnsupportedRequest:
        return VisitObstacle("the cluster does not show its ACLs", may_pass=False)
    return (
        explain_refusal(names, "Describe on the cluster") if isinstance(names, Refusal) else names
    )


def explain_refused_topic(name: str, error: Refusal) -> str:
    subject = "offset commits were" if name == OFFSETS_TOPIC else f"the topic {name} was"
    grant = f"{USE_TOPIC_SCOPE}. To check the commits, grant" if name == OFFSETS_TOPIC else "Grant"
    return (
        f"{subject} not checked, because this user is not allowed to describe {name} ({error.name}). "
        f"{grant} Read on that topic, and remove any DENY rule that hides it from this user. {ACL_WARNING}."
    )


def explain_hiding_acls(patterns: Sequence[AclPattern], error: Refusal) -> str:
    names = join_first(patterns, _NAMED_PATTERNS)
    return (
        f"these topics, if they exist, were not checked, because ACLs hide them from this user ({error.name}): "
        f"{names}. Either a DENY rule applies to this user, or none of their ACLs allows this user to describe "
        f"them. Use a login that is allowed to read them, or {_NAME_THE_TOPICS}."
    )


def explain_hidden_prefix(prefix: str, error: Refusal) -> str:
    topics = f"topics that begin with {prefix}" if prefix else "topics"
    resource = f"the topic prefix {prefix} or on " if prefix else ""
    return (
        f"{topics} may be hidden, because this user is not allowed to describe all of them ({error.name}). "
        f"Grant Read on {resource}the topic resource `*`, with no DENY rule against it, or {_NAME_THE_TOPICS}. "
        f"{ACL_WARNING}."
    )


def _is_offsets_topic_hidden(requests: Requests, listing: Metadata) -> bool:
    """Whether a broker shows a group, which cannot exist without the topic, and the topic is still unknown afterwards.

    Unlike a search for a coordinator, listing the groups does not create the topic.
    """
    answers = requests.ask_brokers(listing.brokers, requests.client.list_groups)
    has_groups = any(
        not isinstance(groups, Refusal | VisitObstacle) and groups for groups in answers.values()
    )
    return has_groups and not requests.client.read_metadata([OFFSETS_TOPIC]).partitions
