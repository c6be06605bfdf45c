"""Keeps of each sampled record a hash of all that can be its id, and the words that can name its kind of event."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache, cached_property
from itertools import islice
from typing import NamedTuple
from uuid import UUID

from pipeline.applications.by_id.read.payloads.formats import Decode
from pipeline.applications.by_id.read.payloads.identity import format_row
from pipeline.applications.by_id.read.topics.changes import Payload, list_fields
from pipeline.declaring.records import Record, Stretch
from pipeline.model.keys import Partition

_MAX_FIELDS = 200
_MAX_DEPTH = 6
_NAME = re.compile(r"(?!.*\d{4})[A-Za-z_][A-Za-z0-9_-]{0,63}")
_HEADER = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]{0,63}")
"""Other names would need quoting in `by` and `where`, or are keys of a map, such as the numbers of accounts."""
_ID_WORDS = {"id", "uuid", "guid", "key", "number", "no", "ref", "reference", "seq", "sequence"}
_KIND_WORDS = {"type", "kind", "event", "op", "operation", "action", "status", "state", "category"}
_NO_JSON_NUMBER = re.compile(rb"[:,\[]\s*-?(NaN|Infinity)")
"""Our decoder takes these, but Spark SQL then reads no field of the record."""
_AMOUNT_OR_TIME = re.compile(rb"[-+0-9.,]+|\d{4}-\d\d-\d\d.*")
_KIND = re.compile(r"[A-Za-z][A-Za-z._-]{0,62}([vV][0-9])?")
"""It may be printed, so it has no room for an address, a number or a sentence."""
UNNAMED_KIND = ""
"""Stands for each other value of a field that names kinds."""


class Event(NamedTuple):
    """A record with a value. `ids` and `kinds` are by the name of a part, such as `value.id`.

    `counters` are the parts whose ids are whole numbers. With `is_passed`, it lies before the position of the group,
    or before the end that the audit has seen.
    """

    key: Partition
    offset: int
    timestamp_ms: int
    is_passed: bool
    ids: Mapping[str, int]
    kinds: Mapping[str, str]
    counters: Sequence[str]


@dataclass(frozen=True)
class Sample:
    """The events of some topics, in the order of each partition.

    Attributes:
        is_plain_json: Spark SQL can read the fields of all values.
        problem: Why the records, or most of their values, cannot be read.
    """

    topics: tuple[str, ...]
    events: Sequence[Event] = ()
    cut_before: frozenset[Partition] = frozenset()
    cut_after: frozenset[Partition] = frozenset()
    has_tombstones: bool = False
    is_plain_json: bool = True
    problem: str = ""

    @cached_property
    def ids(self) -> Mapping[str, Counter[int]]:
        """How often each part has each value."""
        counts: dict[str, Counter[int]] = defaultdict(Counter)
        for event in self.events:
            for part, value in event.ids.items():
                counts[part][value] += 1
        return dict(counts)

    @cached_property
    def counters(self) -> set[str]:
        """Two counters can have the same values by chance."""
        return {part for event in self.events for part in event.counters}

    def select(self, events: Iterable[Event]) -> Sample:
        return replace(self, events=list(events))

    def __add__(self, other: Sample) -> Sample:
        return Sample(
            topics=self.topics + other.topics,
            events=[*self.events, *other.events],
            cut_before=self.cut_before | other.cut_before,
            cut_after=self.cut_after | other.cut_after,
            has_tombstones=self.has_tombstones or other.has_tombstones,
            is_plain_json=self.is_plain_json and other.is_plain_json,
        )


def take_sample(topic: str, stretches: Sequence[Stretch], decoders: Mapping[str, Decode]) -> Sample:
    events = []
    problems: Counter[str] = Counter()
    records = [(stretch, record) for stretch in stretches for record in stretch.records]
    values = [(stretch, record) for stretch, record in records if record["value"] is not None]
    for stretch, record in values:
        payload = Payload(record, decoders)
        payload.decode("value")
        if payload.problem:
            problems[payload.problem] += 1
        events.append(_describe(stretch, record, payload))
    return Sample(
        topics=(topic,),
        events=events,
        cut_before=frozenset(stretch.key for stretch in stretches if stretch.is_cut_before),
        cut_after=frozenset(stretch.key for stretch in stretches if stretch.is_cut_after),
        has_tombstones=len(values) < len(records),
        is_plain_json=all(_is_plain_json(record["value"]) for _, record in values),
        problem=problems.most_common(1)[0][0] if 2 * problems.total() > len(events) else "",
    )


def _is_plain_json(value: bytes) -> bool:
    return value.lstrip().startswith(b"{") and not _NO_JSON_NUMBER.search(value)


def split_words(name: str) -> list[str]:
    """`orderId`, `order_id` and `order-id` have the same words."""
    return [word.lower() for word in re.findall(r"[A-Z]+(?![a-z])|[A-Z]?[a-z]+", name)]


@cache
def is_named_like_id(part: str) -> bool:
    return not _ID_WORDS.isdisjoint(split_words(part)[-1:])


@cache
def _is_named_like_kind(part: str) -> bool:
    """Any other field with a few values may hold the names of people, or a secret."""
    words = split_words(part.rpartition(".")[2])
    return not _KIND_WORDS.isdisjoint(words[-1:]) or words[-2:] == ["event", "name"]


def _describe(stretch: Stretch, record: Record, payload: Payload) -> Event:
    ids = {"value": hash(record["value"])}
    kinds = {}
    counters = []
    for part, value in islice(_list_parts(record, payload), _MAX_FIELDS):
        if value is not None and _is_named_like_kind(part):
            word = value.decode("latin-1") if isinstance(value, bytes) else value
            kinds[part] = word if isinstance(word, str) and _KIND.fullmatch(word) else UNNAMED_KIND
        if not isinstance(value, str | bytes | int | UUID):
            continue
        (text,) = format_row([value], part)
        # Amounts and times are often unique in a sample, and small numbers occur on both sides by chance.
        if text and (is_named_like_id(part) or not _AMOUNT_OR_TIME.fullmatch(text)):
            ids[part] = hash(text)
            if text.isdigit():
                counters.append(part)
    offset = record["offset"]
    return Event(
        stretch.key, offset, record["timestamp"], offset < stretch.middle, ids, kinds, counters
    )


def _list_parts(record: Record, payload: Payload) -> Iterator[tuple[str, object]]:
    yield "key", record["key"]
    for name, value in record["headers"] or ():
        if _HEADER.fullmatch(name):
            yield f"header.{name}", value
    for place in ("key", "value"):
        yield from _list_members(place, payload.decode(place))


def _list_members(path: str, document: object) -> Iterator[tuple[str, object]]:
    for name, value in list_fields(document).items():
        if _NAME.fullmatch(name):
            yield f"{path}.{name}", value
            if path.count(".") < _MAX_DEPTH:
                yield from _list_members(f"{path}.{name}", value)
