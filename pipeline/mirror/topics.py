"""Decides which topic of the target mirrors each topic of the source."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable
from typing import NamedTuple

from pipeline.model.errors import UsageError
from pipeline.model.text import sanitise
from pipeline.report.words import join_some
from pipeline.settings.config import Config
from pipeline.settings.patterns import find_unmatched, fits, split, suggest
from schemas.codes import INTERNAL_TOPICS

_INTERNAL = "__*,mm2-*.internal,*.checkpoints.internal,heartbeats,*.heartbeats"
"""Each cluster has its own topics of these names (Kafka: `ReplicationPolicy`)."""

ListTopics = Callable[[Iterable[str]], set[str]]
"""Returns the topics of a side, and those of the given names that an ACL may hide."""


class TopicPairs(NamedTuple):
    """`targets` also has the name that the mirror of a named topic should have, even if the target lacks it."""

    targets: dict[str, str]
    unmirrored: list[str]


def pair_topics(config: Config, list_source: ListTopics, list_target: ListTopics) -> TopicPairs:
    """Raises `UsageError` if nothing can be compared, or if the names allow several pairs."""
    patterns = config.selection.topics or "*"
    named = set(split(patterns))
    given_prefix = "" if config.mirror.equal_names else config.mirror.target_prefix

    def select(topics: Iterable[str]) -> list[str]:
        wanted = (topic for topic in topics if topic in named or not fits(topic, _INTERNAL))
        return sorted(
            name for name in wanted if fits(name, patterns) and name not in INTERNAL_TOPICS
        )

    on_source = list_source(named)
    on_target = list_target(())
    visible = _match_names(select(on_source), on_source, on_target, given_prefix)
    prefixes = {name.removesuffix(topic) for topic, name in visible.items()} or {given_prefix or ""}
    # A cluster does not list a topic that is denied. It would look like one without a mirror.
    on_source |= list_source(
        name.removeprefix(prefix)
        for name in on_target - set(visible.values())
        for prefix in prefixes
        if name.startswith(prefix)
    )
    topics = select(on_source)
    on_target |= list_target(max(prefixes) + topic for topic in topics if topic not in visible)
    if config.selection.topics and (unmatched := find_unmatched(patterns, topics)):
        problem = (
            f"--topics {unmatched} matches no topic of the source{suggest(unmatched, on_source)}"
        )
        raise UsageError(sanitise(problem))
    expected = {topic: max(prefixes) + topic for topic in topics if topic in named}
    targets = expected | _match_names(topics, on_source, on_target, given_prefix)
    if not targets:
        raise UsageError(
            "no topic of the source has a mirror on the target. Check --target-prefix, which side is the source, and "
            f"whether both users may describe the topics. The source has: {join_some(topics) or 'none'}. The "
            f"target has: {join_some(sorted(name for name in on_target if not fits(name, _INTERNAL))) or 'none'}."
        )
    return TopicPairs(targets, [topic for topic in topics if topic not in targets])


def _match_names(
    topics: Iterable[str], on_source: set[str], on_target: Collection[str], prefix: str | None
) -> dict[str, str]:
    """Without a prefix, `ALIAS.TOPIC` comes first: if both clusters are active, the equal name is a local topic."""
    if prefix is not None:
        return {topic: prefix + topic for topic in topics if prefix + topic in on_target}
    with_alias = defaultdict(list)
    for name in sorted(set(on_target) - on_source):
        with_alias[name.partition(".")[2]].append(name)
    targets = {}
    for topic in topics:
        if len(names := with_alias[topic]) > 1:
            raise UsageError(
                f"several topics of the target can be the mirror of {topic}: {join_some(names)}. Choose with "
                "--target-prefix or --equal-names."
            )
        if names or topic in on_target:
            targets[topic] = names[0] if names else topic
    return targets
