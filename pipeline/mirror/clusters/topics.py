"""Decides which topic of the target mirrors each topic of the source."""

from collections.abc import Callable, Collection, Iterable
from typing import NamedTuple

from pipeline.model.errors import UsageError
from pipeline.model.text import format_suggestion, sanitise
from pipeline.report.words import join_some
from pipeline.settings.config import Config
from pipeline.settings.patterns import find_unmatched, fits, split, suggest
from schemas.codes import INTERNAL_TOPICS

_INTERNAL = "__*,mm2-*.internal,*.checkpoints.internal,heartbeats"
"""Each cluster has its own topics of these names (Kafka: `ReplicationPolicy`)."""
_HEARTBEATS = ".heartbeats"
_SIGNS = ("{}.checkpoints.internal", "mm2-offsets.{}.internal")

ListTopics = Callable[[Iterable[str]], set[str]]
"""Returns the topics of a side, and those of the given names that an ACL may hide."""


class TopicPairs(NamedTuple):
    """The topics of the source.

    Attributes:
        targets: The name on the target. A topic that `--topics` names has one, even if the target lacks it.
        internal: Left out, because each cluster has its own.
        reversed_topics: They are copies, and the target has the original.
        guesses: Only their name suggests that they are reversed. `dlq.orders` is no copy of `orders`.
        on_source, on_target: All topics of each side.
    """

    targets: dict[str, str]
    unmirrored: list[str]
    internal: list[str]
    reversed_topics: set[str]
    guesses: set[str]
    on_source: set[str]
    on_target: set[str]

    @property
    def namesakes(self) -> list[str]:
        """The topics without a mirror whose name the target has too."""
        return [topic for topic in self.unmirrored if topic in self.on_target]

    def drop_guesses(self, confirmed: Collection[str]) -> TopicPairs:
        wrong = self.guesses.difference(confirmed)
        targets = {topic: name for topic, name in self.targets.items() if topic not in wrong}
        return self._replace(targets=targets, unmirrored=sorted({*self.unmirrored, *wrong}))


class _Listing(NamedTuple):
    """The topics of both sides, and the prefix with which a missing mirror is expected."""

    on_source: set[str]
    on_target: set[str]
    expected_prefix: str


def pair_topics(config: Config, list_source: ListTopics, list_target: ListTopics) -> TopicPairs:
    """Raises `UsageError` if nothing can be compared, or if the names allow several pairs."""
    patterns = config.selection.topics or "*"
    explicit_topics = set(split(patterns))
    prefix = config.mirror.given_prefix
    on_source, on_target, expected_prefix = _list_sides(list_source, list_target, patterns, prefix)
    topics = _select(on_source, patterns)
    if config.selection.topics and (unmatched := find_unmatched(patterns, topics)):
        problem = (
            f"--topics {unmatched} matches no topic of the source{suggest(unmatched, on_source)}"
        )
        raise UsageError(sanitise(problem))
    expected = {topic: expected_prefix + topic for topic in topics if topic in explicit_topics}
    mirrors = _match_names(topics, on_source, on_target, prefix, explicit_topics)
    originals = _find_originals(set(topics) - mirrors.keys(), on_source, on_target, prefix)
    targets = _choose_targets(expected, mirrors, originals)
    if not targets:
        raise UsageError(_explain_no_mirror(topics, on_target, prefix))
    return TopicPairs(
        targets=targets,
        unmirrored=[topic for topic in topics if topic not in targets],
        internal=sorted(
            name for name in on_source - {*topics, *INTERNAL_TOPICS} if fits(name, patterns)
        ),
        reversed_topics=set(originals),
        guesses=_find_guesses(originals, on_source) - explicit_topics,
        on_source=on_source,
        on_target=on_target,
    )


def _list_sides(
    list_source: ListTopics, list_target: ListTopics, patterns: str, chosen_prefix: str | None
) -> _Listing:
    """Asks each side also for the names that the other side suggests.

    A cluster does not list a topic that is denied. It would look like one without a mirror.
    """
    explicit_topics = set(split(patterns))
    on_source = list_source(explicit_topics)
    on_target = list_target(())
    visible = _match_names(
        _select(on_source, patterns), on_source, on_target, chosen_prefix, explicit_topics
    )
    prefixes = {
        name.removesuffix(topic)
        for topic, name in visible.items()
        if not topic.endswith(_HEARTBEATS)
    } or {chosen_prefix or ""}
    on_source |= list_source(
        name.removeprefix(prefix)
        for name in on_target - set(visible.values())
        for prefix in prefixes
        if name.startswith(prefix)
    )
    expected_prefix = max(prefixes)
    on_target |= list_target(
        expected_prefix + topic for topic in _select(on_source, patterns) if topic not in visible
    )
    return _Listing(on_source, on_target, expected_prefix)


def _select(on_source: set[str], patterns: str) -> list[str]:
    explicit_topics = set(split(patterns))
    return sorted(
        topic
        for topic in on_source.difference(INTERNAL_TOPICS)
        if fits(topic, patterns)
        and (topic in explicit_topics or not _is_internal(topic, on_source))
    )


def _choose_targets(
    expected: dict[str, str], mirrors: dict[str, str], originals: dict[str, str]
) -> dict[str, str]:
    """If the source has a copy of a topic, its own topic of that name is another one."""
    local_topics = {name for name in originals.values() if mirrors.get(name) == name}
    pairs = expected | mirrors | originals
    return {topic: name for topic, name in pairs.items() if topic not in local_topics}


def _find_guesses(reversed_topics: Collection[str], on_source: set[str]) -> set[str]:
    """Reversed topics are certain only if all have the same alias, and MirrorMaker's topics confirm it."""
    aliases = {topic.partition(".")[0] for topic in reversed_topics}
    is_certain = len(aliases) == 1 and _is_alias(aliases.pop(), on_source)
    return set() if is_certain else set(reversed_topics)


def _explain_no_mirror(topics: list[str], on_target: set[str], prefix: str | None) -> str:
    lacks_dot = any(f"{prefix}.{topic}" in on_target for topic in topics)
    hint = format_suggestion(f"{prefix}." if lacks_dot else None)
    target_topics = sorted(name for name in on_target if not fits(name, _INTERNAL))
    return (
        f"no topic of the source has a mirror on the target{hint}. Check --target-prefix, which side is the "
        "source, and whether both users may describe the topics. "
        f"The source has: {join_some(topics) or 'none'}. The target has: {join_some(target_topics) or 'none'}."
    )


def _is_internal(topic: str, topics: Collection[str]) -> bool:
    """`device.heartbeats` is a user's topic, unless MirrorMaker's other topics show that `device` is an alias."""
    *aliases, _ = topic.split(".")
    if topic.endswith(_HEARTBEATS) and all(_has_sign(alias, topics) for alias in aliases):
        return True
    return fits(topic, _INTERNAL)


def _has_sign(alias: str, topics: Collection[str]) -> bool:
    return any(sign.format(alias) in topics for sign in _SIGNS)


def _is_alias(alias: str, topics: Collection[str]) -> bool:
    """Whether MirrorMaker's own topics show that it copies from a cluster of this name."""
    return _has_sign(alias, topics) or alias + _HEARTBEATS in topics


def _find_originals(
    topics: Iterable[str], on_source: set[str], on_target: set[str], prefix: str | None
) -> dict[str, str]:
    """Returns `orders` for `west.orders`, unless the target's `orders` may be the mirror of the source's."""
    if prefix == "":
        return {}
    mirrored_with_alias = {name.partition(".")[2] for name in on_target - on_source}
    originals = {}
    for topic in topics:
        alias, _, name = topic.partition(".")
        if name not in on_target or topic in on_target or _is_internal(name, on_target):
            continue
        if (
            prefix
            or name not in on_source
            or name in mirrored_with_alias
            or _is_alias(alias, on_source)
        ):
            originals[topic] = name
    return originals


def _match_names(
    topics: Iterable[str],
    on_source: set[str],
    on_target: Collection[str],
    prefix: str | None,
    explicit_topics: Collection[str],
) -> dict[str, str]:
    """Returns the mirror of each topic that has one.

    A topic such as `dlq.orders` looks like a mirror too. So if several prefixes fit, each alias needs a sign of
    MirrorMaker. Then an equal name is that of a local topic, such as `_schemas`, unless `--topics` names it.
    """
    if prefix is not None:
        return {topic: prefix + topic for topic in topics if prefix + topic in on_target}
    selected_topics = set(topics)
    equal = {topic: topic for topic in selected_topics if topic in on_target}
    names = sorted(
        name for name in set(on_target) - on_source if name.partition(".")[2] in selected_topics
    )
    with_alias = {name.partition(".")[2]: name for name in names}
    # MirrorMaker gives a topic of heartbeats an alias even if it keeps all other names.
    aliases = {name.partition(".")[0] for name in names if not name.endswith(_HEARTBEATS)}
    are_confirmed = all(_is_alias(alias, on_target) for alias in aliases)
    if len(with_alias) < len(names) or (len(aliases) + bool(equal) > 1 and not are_confirmed):
        options = [f"--target-prefix {alias}." for alias in sorted(aliases)]
        options += ["--equal-names"] if equal else []
        raise UsageError(
            f"the names on the target, such as {join_some(names)}, do not show which topics are mirrors. "
            f"Choose one of: {', '.join(options)}"
        )
    if aliases:
        equal = {topic: topic for topic in equal if topic in explicit_topics}
    return equal | with_alias
