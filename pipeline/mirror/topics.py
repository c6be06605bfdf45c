"""Decides which topic of the target mirrors each topic of the source."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import NamedTuple

from pipeline.model.errors import UsageError
from pipeline.model.text import format_suggestion, sanitise
from pipeline.report.words import join_some
from pipeline.settings.config import Config
from pipeline.settings.patterns import find_unmatched, fits, split, suggest
from schemas.codes import INTERNAL_TOPICS

_INTERNAL = "__*,mm2-*.internal,*.checkpoints.internal,heartbeats,*.heartbeats"
"""Each cluster has its own topics of these names (Kafka: `ReplicationPolicy`)."""
_SIGNS = ("{}.checkpoints.internal", "{}.heartbeats", "mm2-offsets.{}.internal")

ListTopics = Callable[[Iterable[str]], set[str]]
"""Returns the topics of a side, and those of the given names that an ACL may hide."""


class TopicPairs(NamedTuple):
    """`targets` also has the name that the mirror of a named topic should have, even if the target lacks it."""

    targets: dict[str, str]
    unmirrored: list[str]


def pair_topics(config: Config, list_source: ListTopics, list_target: ListTopics) -> TopicPairs:
    """Raises `UsageError` if nothing can be compared, or if the names allow several pairs."""
    patterns = config.selection.topics or "*"
    explicit_topics = set(split(patterns))
    given_prefix = config.mirror.given_prefix

    def select(topics: Iterable[str]) -> list[str]:
        candidates = (
            topic for topic in topics if topic in explicit_topics or not fits(topic, _INTERNAL)
        )
        return sorted(
            name for name in candidates if fits(name, patterns) and name not in INTERNAL_TOPICS
        )

    on_source = list_source(explicit_topics)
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
    expected = {topic: max(prefixes) + topic for topic in topics if topic in explicit_topics}
    targets = expected | _match_names(topics, on_source, on_target, given_prefix)
    if not targets:
        lacks_dot = any(f"{given_prefix}.{topic}" in on_target for topic in topics)
        hint = format_suggestion(f"{given_prefix}." if lacks_dot else None)
        raise UsageError(
            f"no topic of the source has a mirror on the target{hint}. Check --target-prefix, which side is the "
            "source, and whether both users may describe the topics. "
            f"The source has: {join_some(topics) or 'none'}. The "
            f"target has: {join_some(sorted(name for name in on_target if not fits(name, _INTERNAL))) or 'none'}."
        )
    return TopicPairs(targets, [topic for topic in topics if topic not in targets])


def _match_names(
    topics: Iterable[str], on_source: set[str], on_target: Collection[str], prefix: str | None
) -> dict[str, str]:
    """Returns the mirror of each topic that has one.

    A topic such as `dlq.orders` looks like a mirror too. So if several prefixes fit, each alias needs a sign of
    MirrorMaker. Then it comes before the equal name, which is a local topic if both clusters are active.
    """
    if prefix is not None:
        return {topic: prefix + topic for topic in topics if prefix + topic in on_target}
    selected_topics = set(topics)
    equal = {topic: topic for topic in selected_topics if topic in on_target}
    names = sorted(
        name for name in set(on_target) - on_source if name.partition(".")[2] in selected_topics
    )
    with_alias = {name.partition(".")[2]: name for name in names}
    aliases = {name.partition(".")[0] for name in names}
    are_confirmed = all(
        any(sign.format(alias) in on_target for sign in _SIGNS) for alias in aliases
    )
    if len(with_alias) < len(names) or (len(aliases) + bool(equal) > 1 and not are_confirmed):
        options = [f"--target-prefix {alias}." for alias in sorted(aliases)]
        options += ["--equal-names"] if equal else []
        raise UsageError(
            f"the names on the target, such as {join_some(names)}, do not show which topics are mirrors. "
            f"Choose one of: {', '.join(options)}"
        )
    return equal | with_alias
