"""The section `gate.records`: what the committed records of topics have to fulfil."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Annotated, Any, Literal, Self

from pydantic import AfterValidator, BeforeValidator, ConfigDict, Field, model_validator

from pipeline.settings.validation import Strict, WithoutBlanks
from pipeline.settings.values import ANY_CASE, AS_LIST, Text, Whole
from schemas.codes import INTERNAL_TOPICS


def _check_topic(topic: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9._-]{1,249}", topic):
        raise ValueError(f"the full name of one topic is expected, not {topic!r}")
    if topic in INTERNAL_TOPICS:
        raise ValueError(f"{topic} is Kafka's own topic; name a topic of an application")
    return topic


Topic = Annotated[Text, AfterValidator(_check_topic)]
Part = Annotated[Literal["key", "value", "record"], ANY_CASE]


class _Comparison(WithoutBlanks):
    by: Part = "key"

    @model_validator(mode="before")
    @classmethod
    def _refuse_fields(cls, values: Any) -> Any:
        if isinstance(values, dict) and ("field" in values or "." in str(values.get("by"))):
            raise ValueError(
                "fields of JSON, Avro or Protobuf cannot be compared yet; write by: key, value or record"
            )
        return values

    @property
    def _suffix(self) -> str:
        return "" if self.by == "key" else f":by_{self.by}"


class Unique(_Comparison):
    """Nothing occurs twice in a topic. The short form is the name of the topic.

    Attributes:
        by: what is compared, byte by byte; `record` is key, value and headers.
        topic: the topic, with all its partitions.
    """

    topic: Topic

    @model_validator(mode="before")
    @classmethod
    def _read_topic(cls, values: Any) -> Any:
        return {"topic": values} if isinstance(values, str) else values

    @property
    def name(self) -> str:
        return f"records.unique.{self.topic}{self._suffix}"

    @property
    def topics(self) -> tuple[str, ...]:
        return (self.topic,)


class SameKeys(_Comparison):
    """Each key of one topic is in another exactly once, and no other key is.

    Attributes:
        by: what is compared, byte by byte; `record` is key, value and headers.
        source: the topic that the application reads.
        topic: the topic that it writes.
    """

    model_config = ConfigDict(serialize_by_alias=True)

    source: Topic = Field(alias="from")
    topic: Topic = Field(alias="to")

    @model_validator(mode="after")
    def _refuse_one_topic(self) -> Self:
        if self.source == self.topic:
            raise ValueError("from and to are the same topic; for one topic write unique")
        return self

    @property
    def name(self) -> str:
        return f"records.same_keys.{self.source}:{self.topic}{self._suffix}"

    @property
    def topics(self) -> tuple[str, ...]:
        return (self.source, self.topic)


class Count(WithoutBlanks):
    """How many records a topic holds. Short forms: `invoices: 40`, `invoices: {min: 1}`.

    Attributes:
        topic: the topic, with all its partitions.
        min: the lowest number that passes.
        max: the highest number that passes.
    """

    topic: Topic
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

    @property
    def topics(self) -> tuple[str, ...]:
        return (self.topic,)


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


RecordRule = Unique | SameKeys | Count
"""Each rule has the `name` of its expectation, and the `topics` that it reads."""


class RecordRules(WithoutBlanks):
    """Rules for the records that a read_committed consumer receives. See [lost or doubled records](records.md).

    Attributes:
        unique: topics in which each key occurs once.
        same_keys: pairs of topics that hold the same keys.
        counts: topics with their numbers of records.
    """

    unique: Annotated[tuple[Unique, ...], AS_LIST] = ()
    same_keys: Annotated[tuple[SameKeys, ...], AS_LIST] = ()
    counts: Annotated[tuple[Count, ...], BeforeValidator(_read_counts)] = ()

    @model_validator(mode="after")
    def _refuse_repeated_rules(self) -> Self:
        names = [rule.name for rule in self.rules]
        for name in names:
            if names.count(name) > 1:
                raise ValueError(f"the rule {name} is written twice")
        return self

    @property
    def rules(self) -> tuple[RecordRule, ...]:
        return (*self.unique, *self.same_keys, *self.counts)

    @property
    def topics(self) -> list[str]:
        """The topics that any rule reads, sorted."""
        return sorted({topic for rule in self.rules for topic in rule.topics})

    def rename_topics(self, rename: Callable[[str], str]) -> RecordRules:
        """Returns the same rules with other names for the topics."""

        def rename_in(rule: Strict) -> Strict:
            topics = {field: rename(name) for field, name in rule if field in ("source", "topic")}
            return rule.model_copy(update=topics)

        return self.model_copy(update={kind: tuple(map(rename_in, rules)) for kind, rules in self})
