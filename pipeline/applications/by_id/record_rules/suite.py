"""Turns a record rule into bounds on the measured numbers, with a message for each outcome.

A record that is present proves a fault in any copy. An absent record proves one only if its topic is complete and the
brokers were stopped, or if the transaction that consumed its input is complete.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from pipeline.earlier_releases.summaries import has_only_sets, may_hide_differences
from pipeline.model.text import format_count, plural
from pipeline.settings.record_rules import (
    Comparison,
    Count,
    Flow,
    Ordered,
    RecordRule,
    RecordRules,
    SameOrder,
    Side,
    Unique,
    list_sides,
)

Measured = Mapping[str, Any]
NOT_MEASURED = (
    "this rule was not measured in this run. To check it, audit the logs again with these settings"
)
SETTLED = "settled_"
"""Begins the kind of an offence if the missing output cannot be on its way."""
TOMBSTONES_REPEAT = (
    "Some keys have several tombstones, and an example stands for any tombstone of its key"
)
_BY_ID = "`by: value.FIELD`, `by: header.NAME`, or `by: value` if the values do not change"
_ONLY_EQUAL_BYTES = (
    ". This finds only identical bytes. To find duplicates that differ in a "
    "timestamp or trace id, set `by: value.FIELD` or `by: header.NAME`"
)


class Example(NamedTuple):
    """A line about records that break a rule, and the first of them as `topic-partition@offset`."""

    text: str
    place: str


class NumberExpectation(NamedTuple):
    """A measured number and its inclusive bounds.

    Attributes:
        failure: The message if it is out of bounds.
        examples: The places of the first records that break the rule.
        doubts: Why a number out of bounds would prove nothing.
    """

    value: int
    failure: str
    examples: Sequence[Example] = ()
    doubts: Sequence[str] = ()
    min_value: int = 0
    max_value: int | None = 0


class RecordSuite(NamedTuple):
    """The expectations of one rule.

    Attributes:
        doubts: Why the rule does not pass even when all numbers are within bounds.
        success: What to say when it passes.
        examples: The places of the first records that the doubts are about.
    """

    bounds: Sequence[NumberExpectation]
    doubts: Sequence[str]
    success: str = ""
    examples: Sequence[Example] = ()


def describe_promise(rule: RecordRule) -> str:
    """Describes what a rule expects. The name of the rule holds its topics."""
    if isinstance(rule, Count):
        return f"the number of committed records is {_describe_range(rule)}"
    noun = _name_identity(rule)
    if isinstance(rule, Unique):
        return f"each committed {noun} occurs once"
    if isinstance(rule, Ordered):
        return f"{rule.by} never falls within one {rule.per}"
    if isinstance(rule, SameOrder):
        return f"the events of one {rule.per} are in the order of the input"
    selected = " that where selects" if rule.where else ""
    return f"each committed {noun} of the input{selected} is in the output {_describe_times(rule)}, and no other is"


def _name_identity(rule: Comparison) -> str:
    identity, *others = rule.identities if isinstance(rule, Flow) else [rule.by]
    return identity if identity.isalpha() and not others else "id"


def _describe_times(rule: Flow) -> str:
    least, most = rule.bounds
    number = least if most is None else most
    times = "once" if number == 1 else f"{number:,} times"
    if most is None:
        return f"at least {times}"
    return times if least == most else f"{least:,} to {times}" if least else f"at most {times}"


def build_suite(rule: RecordRule, measured: Measured) -> RecordSuite:
    """Builds the suite of a rule from `records` in the run's summary."""
    if isinstance(rule, Count):
        if rule.topic in measured.get("topics", ()):
            return _build_count(rule, measured["topics"][rule.topic])
    elif doubt := measured.get("conditions", {}).get(rule.name):
        return RecordSuite([], [doubt])
    elif rule.name in measured.get("comparisons", ()):
        return _Compared(rule, measured).build_suite()
    return RecordSuite([], [NOT_MEASURED])


def describe_open_parts(
    doubted: Sequence[NumberExpectation], doubts: Sequence[str]
) -> dict[str, str]:
    """Says what a rule could not decide, by its reason: the first doubt of its suite, and every doubted number."""
    parts = {doubt: doubt for doubt in doubts[:1]}
    for reason in dict.fromkeys(bound.doubts[0] for bound in doubted):
        failures = " and ".join(bound.failure for bound in doubted if bound.doubts[0] == reason)
        parts[reason] = f"{failures}, but {reason}"
    return parts


def find_dropped_rules(rules: RecordRules, measured: Measured) -> list[str]:
    """Describes the rules that the audit had, but the present settings lack."""
    names = {rule.name for rule in rules.rules}
    return [
        f"rule {name} was not checked, because the audit had this rule but the current settings do not"
        for name in measured.get("rules", ())
        if name not in names
    ]


def _build_count(rule: Count, topic: Measured) -> RecordSuite:
    count = topic["records"]
    gaps = topic["gaps"]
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


class _Compared:
    """Puts into words what was measured for a rule that compares records."""

    def __init__(self, rule: Comparison, measured: Measured) -> None:
        self.rule = rule
        self.noun = _name_identity(rule)
        self.measured = measured
        self.topics = measured["topics"]
        self.offences = measured["comparisons"][rule.name]
        self.sources, self.targets = list_sides(rule, measured.get("patterns", {}))
        self.source, self.target = (
            " + ".join(side.topic for side in sides)
            for sides in (
                (rule.sources, rule.targets) if isinstance(rule, Flow) else ((), self.targets)
            )
        )

    def build_suite(self) -> RecordSuite:
        if both := {side.topic for side in self.sources} & {side.topic for side in self.targets}:
            return RecordSuite(
                [], [f"{min(both)} matches both `from` and `to`. Use a narrower pattern"]
            )
        doubts = [*self._list_gaps([*self.sources, *self.targets]), *self._list_blind_spots()]
        needs_output = (
            isinstance(self.rule, Flow)
            and not isinstance(self.rule, SameOrder)
            and self.rule.bounds[0]
        )
        sides = [*self.sources, *self.targets] if needs_output else self.targets
        if not doubts and not self._count_values(sides):
            topics = " or ".join(side.topic for side in sides)
            doubts = [f"no committed record with a value is in {topics}, so nothing was compared"]
        examples = [
            Example(
                f"no id: {_describe_place(row['place'])}: {row['remark']}",
                _name_place(row["place"]),
            )
            for _, undecoded in sorted(self.offences.get("undecoded", {}).items())
            for row in undecoded["examples"]
        ]
        examples += self._list_examples("spread", "in two partitions")
        examples += self._list_examples("unmatched", f"not in {self.source}")
        return RecordSuite(list(self._list_bounds()), doubts, self._describe_success(), examples)

    def _count(self, kind: str, unit: str = "records") -> int:
        return int(self.offences[kind][unit]) if kind in self.offences else 0

    def _sum(self, sides: Sequence[Side], name: str) -> int:
        return sum(self.topics[side.topic][name] for side in sides)

    def _count_values(self, sides: Sequence[Side]) -> int:
        return self._sum(sides, "records") - self._sum(sides, "tombstones")

    def _list_examples(self, kind: str, label: str) -> list[Example]:
        return [
            Example(
                f"{label}: {' and '.join(map(_describe_place, filter(None, (row['other'], row['place']))))}",
                _name_place(row["other"] or row["place"]),
            )
            for row in self.offences.get(kind, {}).get("examples", ())
        ]

    def _list_gaps(self, sides: Sequence[Side]) -> Iterator[str]:
        """Yields what was not compared. Only the first is shown, so a record comes before a gap of the copy."""
        for name, by in sides:
            if by == "key" and (count := self.topics[name]["without_key"]):
                records = format_count(count, "committed record")
                yield (
                    f"{name} has {records} without a key, so the key cannot identify them. Set {_BY_ID}"
                )
            elif undecoded := self.offences.get("undecoded", {}).get(name):
                first = undecoded["examples"][0]
                yield (
                    f"{format_count(undecoded['records'], 'record')} of {name} could not be decoded, "
                    f"the first at {_name_place(first['place'])}: {first['remark']}"
                )
            yield from self.topics[name]["gaps"]

    def _doubt_absence(self, sides: Sequence[Side]) -> list[str]:
        """Returns the reasons why a record that is missing from these topics may still have been written."""
        moving = [why for side in sides for why in _doubt_finality(self.topics[side.topic])]
        return list(self._list_gaps(sides)) or moving

    def _list_blind_spots(self) -> Iterator[str]:
        """Yields what this rule cannot see in these records, with the rule that can."""
        rule = self.rule
        if keys := self._count("fewer", "keys") + self._count("ambiguous", "keys"):
            text = f"{format_count(keys, self.noun)} {plural(keys, 'repeats', 'repeat')} in {self.source}"
            if fewer := self._count("fewer"):
                text += f", and {self.target} lacks {fewer:,} of the records with {plural(keys, 'it', 'them')}"
            else:
                text += ", so this rule cannot tell those events apart"
            by_id = _BY_ID if self.noun == "key" else "`by: value.FIELD` or `by: header.NAME`"
            yield (
                f"{text}. Give {rule.kind} a unique event id ({by_id}). If the application drops "
                "duplicates on purpose, set `deduplicates: true` instead"
            )
        if isinstance(rule, Ordered | SameOrder) and self._count("spread"):
            yield f"records of one {rule.per} are in several partitions of {self.target}, so they have no order"
        if count := self._count("unmatched"):
            records = format_count(count, "record")
            yield f"the order of {records} of {self.target} is not known: {self.source} has no such {self.noun}"
        sources, targets = (
            [side.topic for side in sides] for sides in (self.sources, self.targets)
        )
        if sources and not self.offences and may_hide_differences(self.measured, sources, targets):
            yield f"the topics differ in their numbers of records or tombstones, and {NOT_MEASURED}"

    def _list_bounds(self) -> Iterator[NumberExpectation]:
        rule = self.rule
        source = self.source
        target = self.target
        if isinstance(rule, Ordered | SameOrder):
            count = self._count("reordered")
            records = f"{format_count(count, 'record')} {plural(count, 'is', 'are')}"
            failure = f"{target}: {records} out of order within one {rule.per}"
            yield NumberExpectation(
                count, failure, self._list_examples("reordered", "out of order")
            )
            return
        yield self._bound_repeats()
        if not isinstance(rule, Flow):
            return
        for kind, topic, state, sides in (
            ("missing", source, f"not in {target}", self.targets),
            ("too_few", source, f"too rare in {target}", self.targets),
            ("extra", target, f"not in {source}", self.sources),
            ("missing_tombstone", source, f"not in {target}", self.targets),
            ("extra_tombstone", target, f"not in {source}", self.sources),
        ):
            doubts = self._doubt_absence(sides)
            if SETTLED + kind in self.offences:
                bound = self._bound_absence(rule, SETTLED + kind, topic, state)
                yield bound._replace(
                    failure=f"{bound.failure}, although the application has committed that input in a transaction",
                    doubts=doubts if self._has_holes(sides) else (),
                )
            if kind in self.offences:
                yield self._bound_absence(rule, kind, topic, state)._replace(doubts=doubts)

    def _has_holes(self, sides: Sequence[Side]) -> bool:
        undecoded = self.offences.get("undecoded", ())
        return any(self.topics[name]["has_holes"] or name in undecoded for name, _ in sides)

    def _bound_absence(self, rule: Flow, kind: str, topic: str, state: str) -> NumberExpectation:
        is_tombstone = kind.endswith("tombstone")
        count = self._count(kind, "records" if is_tombstone else "keys")
        noun = "tombstone" if is_tombstone else self.noun
        subject = format_count(count, f"other {noun}" if SETTLED + kind in self.offences else noun)
        failure = f"{subject} of {topic} {plural(count, 'is', 'are')} {state}"
        if is_tombstone:
            failure += " (if that is intended, set `tombstones: ignore`)"
            if self.offences[kind].get("repeated_in_source"):
                failure += f". {TOMBSTONES_REPEAT}"
        elif kind.endswith("too_few"):
            failure += f" (expected {_describe_times(rule)} for each record)"
        examples = self._list_examples(kind, f"tombstone {state}" if is_tombstone else state)
        return NumberExpectation(count, failure, examples)

    def _bound_repeats(self) -> NumberExpectation:
        rule = self.rule
        offence = self.offences.get("repeated")
        if offence is None:
            return NumberExpectation(0, "")
        keys = offence["keys"]
        repeats = offence["records"]
        how_often, which = ("twice", "second") if keys == repeats else ("more than once", "later")
        doubts = []
        if isinstance(rule, Flow):
            if rule.bounds[1] != 1:
                how_often = f"more than {rule.bounds[1]} times for each record of {self.source}"
                which = "later"
            elif offence["repeated_in_source"] and not (
                rule.deduplicates or has_only_sets(self.measured)
            ):
                how_often = f"more often than in {self.source}"
                which = "later"
            if not rule.deduplicates and (
                offence["repeated_in_source"] or self._count("ambiguous")
            ):
                doubts = self._doubt_absence(self.sources)

        def describe_share(count: int) -> str:
            share = "" if count == repeats else f"{count:,} of "
            return f"; {share}the {which} {plural(repeats, 'one')} {plural(count, 'was', 'were')}"

        text = f"{self.target}: {format_count(keys, self.noun)} {plural(keys, 'occurs', 'occur')} {how_often}"
        if offence["after_restart"]:
            writer = "their producers" if offence["has_other_restarts"] else offence["restarted_id"]
            text += f"{describe_share(offence['after_restart'])} written after {writer} restarted"
        elif offence["by_other_producer"]:
            text += (
                f"{describe_share(offence['by_other_producer'])} written under another producer id"
            )
        return NumberExpectation(
            keys, text, self._list_examples("repeated", f"the same {self.noun}"), doubts
        )

    def _describe_success(self) -> str:
        rule = self.rule
        records = format_count(self._count_values(self.targets), "committed record")
        if isinstance(rule, Unique):
            limit = "" if rule.by not in ("value", "record") else _ONLY_EQUAL_BYTES
            return f"{self.target}: no {self.noun} occurs twice in {records}{limit}"
        if isinstance(rule, Ordered | SameOrder):
            return f"{self.target}: {describe_promise(rule)}, in {records}"
        selected = " that where selects" if rule.where else ""
        subject = f"each {self.noun} of {self.source}{selected}"
        return f"{self.target}: {subject} occurs {_describe_times(rule)}, and no other"


def _doubt_finality(topic: Measured) -> list[str]:
    if topic["is_final"]:
        return []
    if name := topic.get("growing_topic"):
        return [
            f"records may still have been on their way, because {name} may have grown during the fetch. "
            "Let the application finish before you fetch"
        ]
    return [
        "records may still have been on their way. Let the application finish before you fetch, or "
        "stop all brokers cleanly and at the same time before you copy their disks"
    ]


def _name_place(place: Measured) -> str:
    return f"{place['topic']}-{place['partition']}@{place['offset']}"


def _describe_place(place: Measured) -> str:
    writer = "no producer id"
    if place["producer_id"] >= 0:
        writer = f"producer {place['producer_id']} epoch {place['producer_epoch']}"
    transaction = "no transaction"
    if place["marker_offset"] is not None:
        owner = "" if place["transactional_id"] is None else f" of {place['transactional_id']}"
        transaction = f"transaction{owner} committed at offset {place['marker_offset']}"
    return f"{_name_place(place)} ({writer}, {transaction})"


def _describe_range(rule: Count) -> str:
    if rule.max is None:
        return f"at least {rule.min:,}"
    if rule.min is None:
        return f"at most {rule.max:,}"
    return f"{rule.max:,}" if rule.min == rule.max else f"{rule.min:,} to {rule.max:,}"
