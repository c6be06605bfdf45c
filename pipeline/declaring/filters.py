"""Finds the field that says which kinds of events get an output, and writes it as a `where`."""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pipeline.declaring.groups import Group
from pipeline.declaring.links import MIN_EVENTS, OutputCounts, count_outputs, find_id
from pipeline.declaring.samples import UNNAMED_KIND, Event, Sample
from pipeline.settings.applications import EventId

_MAX_KINDS = 8
"""A field with more values is not known to name kinds of events, so none of its values may be printed."""
_EXPLAINED_SHARE = 0.8
"""Of the input without an output. The rest may be lost."""


class Filter(NamedTuple):
    """The values of a part that are kept. None stands for records without it."""

    part: str
    kinds: frozenset[str | None]

    def apply(self, sample: Sample) -> Sample:
        return sample.select(
            event for event in sample.events if event.kinds.get(self.part) in self.kinds
        )

    def format_condition(self) -> str:
        """Names and kinds hold no quotes, because `samples.py` keeps no others."""
        place, _, name = self.part.partition(".")
        if place == "header":
            value = f"string(try_element_at(filter(headers, h -> h.key = '{name}'), -1).value)"
        else:
            value = f"get_json_object(string(value), '$.{name}')"
        words = [f"'{kind}'" for kind in sorted(filter(None, self.kinds))]
        conditions = [f"{value} IS NULL"] if None in self.kinds else []
        if words:
            test = f"IN ({', '.join(words)})" if words[1:] else f"= {words[0]}"
            conditions.append(f"{value} {test}")
        return " OR ".join(conditions)


class Link(NamedTuple):
    """An input and an output with their id. `counts` is of the input that `filter` keeps.

    The ids fit the events of `rival_kinds` just as well.
    """

    inputs: Sample
    outputs: Sample
    by: EventId
    filter: Filter | None
    counts: OutputCounts
    rival_kinds: Sequence[str] = ()

    @property
    def is_by_counter(self) -> bool:
        return self.by.input in self.inputs.counters


def find_link(group: Group, inputs: Sample, outputs: Sample) -> Link | None:
    """Returns None unless the two share an id."""

    def link(by: EventId, kept: Filter | None) -> Link:
        selected = kept.apply(inputs) if kept else inputs
        return Link(
            inputs, outputs, by, kept, count_outputs(selected, outputs, by, group.first_commits)
        )

    if by := find_id(inputs, outputs):
        whole = link(by, None)
        if len(whole.counts.missing) <= group.suspected_loss_count:
            return whole  # The records on which it fails may be of one kind, and a `where` would hide them.
        kept = _separate(inputs, whole.counts)
        return link(by, kept) if kept else whole
    # An order may have several events, so that its id is unique only among those of one kind.
    links = [
        link(by, kept)
        for kept in _list_single_kinds(inputs)
        if (by := find_id(kept.apply(inputs), outputs))
    ]
    return _choose_kind(links) if links else None


def _choose_kind(links: Sequence[Link]) -> Link:
    """If each order has two kinds of events, both fit. The last one before the output is more likely."""

    def rank(link: Link) -> tuple[bool, int]:
        return link.counts.delay_ms < 0, len(link.counts.missing) + link.counts.stray_count

    def find_distance(link: Link) -> tuple[float, int]:
        return abs(link.counts.delay_ms), -sum(event.offset for event in link.counts.decided)

    best = min(links, key=lambda link: (rank(link), find_distance(link)))
    assert best.filter
    rivals = [
        kind
        for link in links
        if link.filter and link.filter.part == best.filter.part and rank(link) == rank(best)
        for kind in link.filter.kinds - best.filter.kinds
        if kind
    ]
    return best._replace(rival_kinds=rivals)


def _list_kind_fields(sample: Sample) -> Iterator[tuple[str, Counter[str | None]]]:
    """Yields the parts that `where` can read and that have only a few values, fields before headers."""
    parts = {part for event in sample.events for part in event.kinds}
    for part in sorted(parts, reverse=True):
        if part.startswith("header.") or (part.startswith("value.") and sample.is_plain_json):
            counts = Counter(event.kinds.get(part) for event in sample.events)
            if 1 < len(counts) <= _MAX_KINDS:
                yield part, counts


def _list_single_kinds(sample: Sample) -> Iterator[Filter]:
    for part, counts in _list_kind_fields(sample):
        for kind, count in counts.most_common():
            if kind and count >= MIN_EVENTS:
                yield Filter(part, frozenset([kind]))


def _separate(inputs: Sample, counts: OutputCounts) -> Filter | None:
    """A kind is dropped only if not one of its events has an output."""
    missing = {(event.key, event.offset) for event in counts.missing}
    delivered = [event for event in counts.decided if (event.key, event.offset) not in missing]
    filters = [
        Filter(part, frozenset(event.kinds.get(part) for event in delivered))
        for part, _ in _list_kind_fields(inputs)
    ]
    best = max(filters, key=lambda kept: _count_dropped(kept, counts.missing), default=None)
    needed_count = max(MIN_EVENTS, _EXPLAINED_SHARE * len(missing))
    can_be_written = best and best.kinds and UNNAMED_KIND not in best.kinds
    if best and can_be_written and _count_dropped(best, counts.missing) >= needed_count:
        return best
    return None


def _count_dropped(kept: Filter, events: Sequence[Event]) -> int:
    return sum(event.kinds.get(kept.part) not in kept.kinds for event in events)
