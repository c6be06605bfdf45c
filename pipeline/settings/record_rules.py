"""The section `gate.records`: what the committed records of topics have to fulfil."""

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Annotated, Any, ClassVar, Literal, NamedTuple, Self

from pydantic import (
    AfterValidator,
    BeforeValidator,
    ConfigDict,
    Field,
    PlainSerializer,
    PlainValidator,
    model_validator,
)

from pipeline.settings.locations import Location, SqlCondition
from pipeline.settings.patterns import split
from pipeline.settings.validation import WithoutBlanks
from pipeline.settings.values import (
    ANY_CASE,
    AS_LIST,
    FilePath,
    Patterns,
    Text,
    Whole,
    require_format,
)
from schemas.codes import INTERNAL_TOPICS

Matches = Mapping[str, Sequence[str]]
"""The topics of a copy that each pattern matches."""
_PART = re.compile(r"record|(key|value)(\.[^.]+)*|header\..+")
_PARTS = "key, value, record, value.FIELD, key.FIELD or header.NAME"


def is_pattern(topic: str) -> bool:
    return any(sign in topic for sign in "*?[")


def _check_topic(topic: object) -> str:
    if not isinstance(topic, str) or not re.fullmatch(r"[A-Za-z0-9._*?!\[\]-]{1,249}", topic):
        raise ValueError(f"the name of a topic, or a pattern, is expected, not {topic!r}")
    if topic in INTERNAL_TOPICS:
        raise ValueError(f"{topic} is an internal topic of Kafka. Name a topic of an application.")
    return topic


def read_identity(value: object) -> str:
    """Returns the parts of a record that identify an event, with commas between them."""
    texts = value if isinstance(value, list | tuple) else [value]
    if not all(isinstance(text, str) for text in texts):
        raise ValueError(
            f"{_PARTS} is expected. To identify the events of one topic "
            f"differently, write to: {{topic: NAME, by: PART}}"
        )
    parts = []
    for text in ",".join(map(str, texts)).split(","):
        place, dot, name = text.strip().partition(".")
        parts.append(place.lower().replace("headers", "header") + dot + name)
        if not _PART.fullmatch(parts[-1]):
            raise ValueError(f"{_PARTS} is expected, not {text!r}")
    return ",".join(parts)


class Side(NamedTuple):
    """A topic or pattern in `from` or `to`. `by` is empty if that of the rule applies."""

    topic: str
    by: str = ""


def _read_side(value: object) -> Side:
    if not isinstance(value, dict):
        return Side(_check_topic(value))
    if not {"topic"} <= value.keys() <= {"topic", "by"}:
        raise ValueError("a topic is expected, or {topic: NAME, by: PART}")
    return Side(_check_topic(value["topic"]), read_identity(value["by"]) if "by" in value else "")


def _dump_sides(sides: Sequence[Side]) -> object:
    dumped = [side._asdict() if side.by else side.topic for side in sides]
    return dumped if dumped[1:] else dumped[0]


def default_to(default: object, **constraints: Any) -> Any:
    """Declares a setting that is stored, and changes the name of a run, only where it is used."""
    return Field(default=default, exclude_if=lambda value: value == default, **constraints)


Topic = Annotated[Text, AfterValidator(_check_topic)]
Identity = Annotated[str, BeforeValidator(read_identity)]
Sides = Annotated[
    tuple[Annotated[Side, PlainValidator(_read_side)], ...],
    Field(min_length=1),
    AS_LIST,
    PlainSerializer(_dump_sides),
]


class _Rule(WithoutBlanks):
    kind: ClassVar[str]

    @model_validator(mode="before")
    @classmethod
    def _refuse_other_spellings(cls, values: Any) -> Any:
        if isinstance(values, dict) and values.keys() & {"field", "fields", "header", "id"}:
            raise ValueError(
                f"use the setting by to say what identifies an event. Its value can be {_PARTS}."
            )
        return values

    def _build_name(self, topics: str) -> str:
        """The name holds every setting that changes what is measured."""
        options = self.model_dump(exclude={"topic", "sources", "targets"}, exclude_defaults=True)
        if "where" in options:
            options["where"] = options["where"].removeprefix("(where ").removesuffix(")")
        words = [name if value is True else f"{name}_{value}" for name, value in options.items()]
        return ":".join([f"records.{self.kind}.{topics}", *words])


class _OfOneTopic(_Rule):
    topic: Topic

    @property
    def name(self) -> str:
        return self._build_name(self.topic)

    @property
    def topics(self) -> tuple[str, ...]:
        return (self.topic,)

    def expand(self, matches: Matches) -> list[Self]:
        """Returns a rule for each topic that is judged by itself."""
        topics = matches.get(self.topic) or [self.topic]
        return [self.model_copy(update={"topic": topic}) for topic in topics]

    def rename_topics(self, rename: Callable[[str], str]) -> Self:
        return self.model_copy(update={"topic": rename(self.topic)})


class Unique(_OfOneTopic):
    """No event occurs twice in a topic. The short form is the name of the topic.

    Attributes:
        topic: the topic, or a pattern.
        by: what identifies an event.
    """

    kind = "unique"
    by: Identity = "key"

    @model_validator(mode="before")
    @classmethod
    def _read_topic(cls, values: Any) -> Any:
        return {"topic": values} if isinstance(values, str) else values


class Ordered(_OfOneTopic):
    """A number or time never falls from one record of a key to the next.

    Attributes:
        topic: the topic, or a pattern.
        by: the field or header that holds it.
        per: what the records that have an order share.
    """

    kind = "ordered"
    by: Annotated[Identity, require_format("[^,]+", "one field or header is expected")]
    per: Identity = default_to("key")


class Flow(_Rule):
    """Compares what an application read with what it wrote.

    Attributes:
        sources: the topics that the application reads.
        targets: the topics that it writes.
        by: what identifies an event.
        tombstones: `ignore` if the application drops or adds tombstones on purpose.
        deduplicates: the application writes an event only once, however often it reads it.
        where: the application drops the records for which this condition is not true. It is Spark SQL on the columns
            of Spark's Kafka source.
    """

    model_config = ConfigDict(serialize_by_alias=True)

    sources: Sides = Field(alias="from")
    targets: Sides = Field(alias="to")
    by: Identity = "key"
    tombstones: Annotated[Literal["compare", "ignore"], ANY_CASE] = default_to("compare")
    deduplicates: bool = default_to(False)
    where: SqlCondition | None = default_to(None)

    @model_validator(mode="after")
    def _check_sides(self) -> Self:
        if len(set(self.topics)) < len(self.topics):
            raise ValueError(
                "a topic occurs more than once in from and to. To check a single "
                "topic for duplicates, use the rule unique."
            )
        if len({identity.count(",") for identity in self.identities}) > 1:
            raise ValueError("by needs the same number of parts for every topic")
        return self

    @property
    def name(self) -> str:
        source, target = (
            "+".join(f"{topic}({by})" if by else topic for topic, by in sides)
            for sides in (self.sources, self.targets)
        )
        return self._build_name(f"{source}:{target}")

    @property
    def topics(self) -> tuple[str, ...]:
        return tuple(side.topic for side in (*self.sources, *self.targets))

    @property
    def identities(self) -> set[str]:
        return {side.by or self.by for side in (*self.sources, *self.targets)}

    @property
    def bounds(self) -> tuple[int, int | None]:
        """The least and the most records that the application writes for one that it reads."""
        return 1, 1

    def expand(self, matches: Matches) -> list[Self]:
        """Returns this rule alone, because the topics of a side count together."""
        return [self]

    def rename_topics(self, rename: Callable[[str], str]) -> Self:
        sources, targets = (
            tuple(Side(rename(topic), by) for topic, by in sides)
            for sides in (self.sources, self.targets)
        )
        return self.model_copy(update={"sources": sources, "targets": targets})


class SameKeys(Flow):
    """Each event of the input is in the output exactly once, and no other is."""

    kind = "same_keys"


class Subset(Flow):
    """Each event of the output is in the input, and none was duplicated."""

    kind = "subset"

    @property
    def bounds(self) -> tuple[int, int | None]:
        return 0, 1


class FanOut(Flow):
    """Each event of the input is in every topic of the output, and no other is.

    Attributes:
        times: how many records of each topic an event becomes: `3`, `1..5` or `1..`.
    """

    kind = "fan_out"
    times: Annotated[
        str,
        BeforeValidator(str),
        require_format(r"\d{1,9}(\.\.\d{0,9})?", "a number or a range is expected: 3, 1..5 or 1.."),
    ] = default_to("1")

    @model_validator(mode="after")
    def _check_times(self) -> Self:
        least, most = self.bounds
        if most is not None and most < max(least, 1):
            raise ValueError(
                f"times: {self.times} would allow no output record. The upper limit "
                "must be at least 1, and not below the lower limit."
            )
        return self

    @property
    def bounds(self) -> tuple[int, int | None]:
        numbers = self.times.split("..")
        return int(numbers[0]), int(numbers[-1]) if numbers[-1] else None

    def expand(self, matches: Matches) -> list[Self]:
        """Returns a rule for each topic of the output."""
        return [
            self.model_copy(update={"targets": (Side(topic, by),)})
            for pattern, by in self.targets
            for topic in matches.get(pattern) or [pattern]
        ]


class SameOrder(Flow):
    """The events of a key are in the output in the order of the input.

    Attributes:
        per: what the events that have an order share in the input.
    """

    kind = "same_order"
    by: Identity = "value"
    per: Identity = default_to("key")

    @model_validator(mode="after")
    def _refuse_single_events(self) -> Self:
        if any((side.by or self.by) == self.per for side in self.sources):
            raise ValueError(
                f"by and per are both {self.per}, so the events of one {self.per} cannot be told "
                "apart. Set by to a unique event id, such as value.FIELD."
            )
        return self


class Count(_OfOneTopic):
    """How many records a topic holds. Short forms: `invoices: 40`, `invoices: {min: 1}`.

    Attributes:
        topic: the topic, or a pattern.
        min: the lowest number that passes.
        max: the highest number that passes.
    """

    kind = "counts"
    min: Whole | None = Field(default=None, ge=0)
    max: Whole | None = Field(default=None, ge=0)

    @model_validator(mode="after")
    def _check_bounds(self) -> Self:
        if self.min is None and self.max is None:
            raise ValueError("a number, min or max is expected, such as invoices: 40")
        if self.max is not None and (self.min or 0) > self.max:
            raise ValueError("min is greater than max")
        return self

    @property
    def name(self) -> str:
        return f"records.counts.{self.topic}"


def _read_counts(value: Any) -> list[Any]:
    """Expands the short forms of `Count`, alone or in a list."""
    rules: list[Any] = []
    for entry in value if isinstance(value, list | tuple) else [value]:
        if not isinstance(entry, dict):
            raise ValueError("topics with their numbers are expected, such as {invoices: 40}")
        if "topic" in entry and entry.keys() & {"min", "max"}:
            rules.append(entry)
        else:
            for topic, number in entry.items():
                bounds = number if isinstance(number, dict) else {"min": number, "max": number}
                rules.append({**bounds, "topic": topic})
    return rules


class Format(WithoutBlanks):
    """Where the schemas of Avro or Protobuf records are. The first entry that matches applies; without one, JSON.

    Attributes:
        topic: the topics that it applies to.
        part: whether it describes keys or values. None: both.
        path: an `.avsc`, `.proto` or `.desc` file, or a folder of such files that are named by schema id.
        registry: the address of a schema registry. The variable AUDIT_REGISTRY_AUTH may hold `USER:PASSWORD`.
        message: the type of plain Protobuf records, if the file has several.
        framing: whether Avro records with one schema file begin with a schema id (`confluent`).
    """

    topic: Patterns = "*"
    part: Annotated[Literal["key", "value"] | None, ANY_CASE] = None
    path: FilePath | None = Field(default=None, alias="schema")
    registry: (
        Annotated[
            str,
            require_format(
                r"https?://[^@\s]+",
                "an address of the form https://HOST:PORT is expected. If the registry needs a login, "
                "put USER:PASSWORD in the environment variable AUDIT_REGISTRY_AUTH",
            ),
        ]
        | None
    ) = None
    message: Text | None = None
    framing: Annotated[Literal["plain", "confluent"], ANY_CASE] = "plain"

    @model_validator(mode="after")
    def _require_one_source(self) -> Self:
        if (self.path is None) == (self.registry is None):
            raise ValueError(
                "set either schema or registry, but not both. Topics with "
                "JSON records need no entry in formats."
            )
        return self


Comparison = Unique | Ordered | Flow
RecordRule = Comparison | Count
"""Each rule has the `name` of its expectation, and the `topics` or patterns that it reads."""


def list_sides(rule: Comparison, matches: Matches) -> tuple[list[Side], list[Side]]:
    """Returns the topics of a rule's input and output, each with its `by`. A rule on one topic has no input."""
    if not isinstance(rule, Flow):
        return [], [Side(rule.topic, rule.by)]

    def resolve(sides: Sequence[Side]) -> list[Side]:
        identities: dict[str, str] = {}
        for pattern, by in sides:
            for topic in matches.get(pattern) or [pattern]:
                identities.setdefault(topic, by or rule.by)
        return [Side(*pair) for pair in identities.items()]

    return resolve(rule.sources), resolve(rule.targets)


class RecordRules(WithoutBlanks):
    """[Rules](../reference/record-rules.md) for the records that read_committed consumers get.

    Attributes:
        unique: topics in which each event occurs once.
        same_keys: inputs and outputs that hold the same events.
        subset: outputs that hold some events of their input.
        fan_out: inputs whose events go to several topics, or become several records.
        same_order: outputs that keep the order of their input.
        ordered: topics in which a field never falls.
        counts: topics with their numbers of records.
        formats: the schemas of Avro and Protobuf topics. They are not stored, and do not change the name of a run.
    """

    unique: Annotated[tuple[Unique, ...], AS_LIST] = ()
    same_keys: Annotated[tuple[SameKeys, ...], AS_LIST] = ()
    subset: Annotated[tuple[Subset, ...], AS_LIST] = default_to(())
    fan_out: Annotated[tuple[FanOut, ...], AS_LIST] = default_to(())
    same_order: Annotated[tuple[SameOrder, ...], AS_LIST] = default_to(())
    ordered: Annotated[tuple[Ordered, ...], AS_LIST] = default_to(())
    counts: Annotated[tuple[Count, ...], BeforeValidator(_read_counts)] = ()
    formats: Annotated[tuple[Format, ...], AS_LIST] = Field(default=(), exclude=True)

    @model_validator(mode="after")
    def _refuse_repeated_rules(self) -> Self:
        names = [rule.name for rule in self.rules]
        for name in names:
            if names.count(name) > 1:
                raise ValueError(f"the rule {name} is written twice")
        return self

    @property
    def rules(self) -> tuple[RecordRule, ...]:
        return tuple(rule for kind, rules in self if kind != "formats" for rule in rules)

    @property
    def conditions(self) -> dict[str, Location]:
        """Each `where`, by the place of its rule in the settings."""
        return {
            f"gate.records.{kind}.{number}": rule.where
            for kind, rules in self
            for number, rule in enumerate(rules)
            if isinstance(rule, Flow) and rule.where
        }

    @property
    def topics(self) -> list[str]:
        """The topics and patterns that any rule reads, sorted."""
        return sorted({topic for rule in self.rules for topic in rule.topics})

    def expand(self, matches: Matches) -> list[RecordRule]:
        """Returns the rules as they are judged. A rule that names a topic replaces the same rule for a pattern."""
        expanded: dict[str, RecordRule] = {}
        for written in self.rules:
            for rule in written.expand(matches):
                if rule == written or rule.name not in expanded:
                    expanded[rule.name] = rule
        return list(expanded.values())

    def rename_topics(self, rename: Callable[[str], str]) -> RecordRules:
        """Returns the same rules with other names for the topics. Patterns stay."""

        def rename_exact(topics: str) -> str:
            if all(is_pattern(name) or rename(name) == name for name in split(topics)):
                return topics
            return ",".join(name if is_pattern(name) else rename(name) for name in split(topics))

        def rename_in(entry: RecordRule | Format) -> RecordRule | Format:
            if isinstance(entry, Format):
                return entry.model_copy(update={"topic": rename_exact(entry.topic)})
            return entry.rename_topics(rename_exact)

        return self.model_copy(update={kind: tuple(map(rename_in, rules)) for kind, rules in self})
