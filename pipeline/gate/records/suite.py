"""Turns a record rule into bounds on the measured numbers, with a message for each outcome.

A record that is present proves a fault in any copy. An absent record proves one only if its topic is complete and the
brokers were stopped.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from pipeline.settings.record_rules import Count, RecordRule, RecordRules, SameKeys, Unique
from pipeline.text import format_count, plural

Measured = Mapping[str, Any]
_NOT_MEASURED = "the audit of this run did not measure it; audit the logs again with these settings"


class NumberExpectation(NamedTuple):
    """A measured number and its inclusive bounds.

    Attributes:
        failure: The message if it is out of bounds.
        examples: The places of the first records that break the rule.
        doubts: Why a number out of bounds would prove nothing.
    """

    value: int
    failure: str
    examples: Sequence[str] = ()
    doubts: Sequence[str] = ()
    min_value: int = 0
    max_value: int | None = 0


class RecordSuite(NamedTuple):
    """The expectations of one rule.

    Attributes:
        doubts: Why the rule does not pass even when all numbers are within bounds.
        success: What to say when it passes.
    """

    bounds: Sequence[NumberExpectation]
    doubts: Sequence[str]
    success: str = ""


def describe_promise(rule: RecordRule) -> str:
    """Describes what a rule expects. The name of the rule holds its topics."""
    if isinstance(rule, Count):
        return f"the number of committed records is {_describe_range(rule)}"
    if isinstance(rule, Unique):
        return f"each committed {rule.by} occurs once"
    return f"each committed {rule.by} of the first topic is in the second exactly once, and no other is"


def build_suite(rule: RecordRule, measured: Measured) -> RecordSuite:
    """Builds the suite of a rule from `records` in the run's summary."""
    if isinstance(rule, Count):
        if rule.topic in measured.get("topics", ()):
            return _build_count(rule, measured["topics"][rule.topic])
    elif rule.name in measured.get("comparisons", ()):
        return _build_comparison(rule, measured["topics"], measured["comparisons"][rule.name])
    return RecordSuite([], [_NOT_MEASURED])


def find_dropped_rules(rules: RecordRules, measured: Measured) -> list[str]:
    """Describes the rules that the audit had, but the present settings lack."""
    names = {rule.name for rule in rules.rules}
    return [
        f"rule {name} was not judged: the audit had it, these settings do not"
        for name in measured.get("rules", ())
        if name not in names
    ]


def _build_count(rule: Count, topic: Measured) -> RecordSuite:
    count, gaps = topic["records"], topic["gaps"]
    sentence = (
        f"{rule.topic}: {format_count(count, 'committed record')}, expected {_describe_range(rule)}"
    )
    doubts = gaps or _doubt_finality(topic)
    bounds = [
        NumberExpectation(count, sentence, doubts=doubts, min_value=rule.min or 0, max_value=None),
        NumberExpectation(count, sentence, max_value=rule.max),
    ]
    # Records that the copy lacks cannot undo a minimum that is reached.
    return RecordSuite(bounds, [] if rule.max is None and count else gaps, sentence)


def _build_comparison(rule: Unique | SameKeys, topics: Measured, offences: Measured) -> RecordSuite:
    gaps = {name: _list_gaps(name, topics[name], rule.by) for name in rule.topics}
    doubts = [gap for name in rule.topics for gap in gaps[name]]
    compared = {name: topics[name]["records"] - topics[name]["tombstones"] for name in rule.topics}
    if not doubts and not any(compared.values()):
        doubts = [
            f"no committed record with a value is in {' or '.join(rule.topics)}, so nothing was compared"
        ]
    bounds = [_bound_repeats(rule, offences.get("repeated"))]
    success = f"{rule.topic}: no {rule.by} occurs twice in {format_count(compared[rule.topic], 'committed record')}"
    if isinstance(rule, SameKeys):
        success = f"{rule.topic}: each {rule.by} of {rule.source} occurs once, and no other"
        for kind, topic, other in (("missing", *rule.topics), ("extra", rule.topic, rule.source)):
            offence = offences.get(kind, {"keys": 0, "examples": []})
            count = offence["keys"]
            keys = f"{format_count(count, rule.by)} of {topic} {plural(count, 'is', 'are')}"
            places = [_describe_place(row["place"]) for row in offence["examples"]]
            examples = [f"not in {other}: {place}" for place in places]
            reasons = gaps[other] or _doubt_finality(topics[other])
            bounds.append(NumberExpectation(count, f"{keys} not in {other}", examples, reasons))
    return RecordSuite(bounds, doubts, success)


def _list_gaps(name: str, topic: Measured, part: str) -> list[str]:
    gaps = list(topic["gaps"])
    if part == "key" and topic["without_key"]:
        records = format_count(topic["without_key"], "committed record")
        gaps.append(
            f"{name} has {records} without a key; write by: value or by: record in the rule"
        )
    return gaps


def _doubt_finality(topic: Measured) -> list[str]:
    if topic["is_final"]:
        return []
    return [
        "records may have been on their way: stop all brokers cleanly and together before the copy"
    ]


def _bound_repeats(rule: Unique | SameKeys, offence: Measured | None) -> NumberExpectation:
    if offence is None:
        return NumberExpectation(0, "")
    keys, repeats = offence["keys"], offence["records"]
    how_often, which = ("twice", "second") if keys == repeats else ("more than once", "later")

    def describe_share(count: int) -> str:
        share = "" if count == repeats else f"{count:,} of "
        return f"{share}the {which} {plural(repeats, 'one')} {plural(count, 'was', 'were')}"

    sentence = (
        f"{rule.topic}: {format_count(keys, rule.by)} {plural(keys, 'occurs', 'occur')} {how_often}"
    )
    if isinstance(rule, SameKeys) and offence["repeated_in_source"]:
        sentence += (
            f"; {describe_share(offence['repeated_in_source'])} repeated in {rule.source} too"
        )
    elif offence["after_restart"]:
        writer = "their producers" if offence["has_other_restarts"] else offence["restarted_id"]
        sentence += f"; {describe_share(offence['after_restart'])} written after {writer} restarted"
    elif offence["by_other_producer"]:
        sentence += (
            f"; {describe_share(offence['by_other_producer'])} written under another producer id"
        )
    examples = [
        f"the same {rule.by}: {_describe_place(row['other'])} and {_describe_place(row['place'])}"
        for row in offence["examples"]
    ]
    return NumberExpectation(keys, sentence, examples)


def _describe_place(place: Measured) -> str:
    writer = "no producer id"
    if place["producer_id"] >= 0:
        writer = f"producer {place['producer_id']} epoch {place['producer_epoch']}"
    transaction = "no transaction"
    if place["marker_offset"] is not None:
        owner = "" if place["transactional_id"] is None else f" of {place['transactional_id']}"
        transaction = f"transaction{owner} committed at offset {place['marker_offset']}"
    return f"{place['topic']}-{place['partition']}@{place['offset']} ({writer}, {transaction})"


def _describe_range(rule: Count) -> str:
    if rule.max is None:
        return f"at least {rule.min:,}"
    if rule.min is None:
        return f"at most {rule.max:,}"
    return f"{rule.max:,}" if rule.min == rule.max else f"{rule.min:,} to {rule.max:,}"
