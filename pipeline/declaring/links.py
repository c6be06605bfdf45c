"""Finds the id that the samples of an input and an output share, and counts the outputs of each input by it."""

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from statistics import median
from typing import NamedTuple

from pipeline.declaring.samples import Event, Sample, is_named_like_id, split_words
from pipeline.model.keys import Partition
from pipeline.settings.applications import EventId

MIN_EVENTS = 3
UNIQUE_SHARE = 0.9
"""An input may have some repeats of its own."""
_SHARED_SHARE = 0.2
"""Of the side with fewer ids. The two samples need not cover the same time."""


class OutputCounts(NamedTuple):
    """What a sample shows of a pipeline.

    Attributes:
        decided: The input that the group has passed, and whose output the sample would have.
        missing: Those of them without an output.
        multiple_count: Those of them with several outputs. The highest number is `most`.
        stray_count: The outputs without an input, of which the sample would have the input.
        delay_ms: The usual time from an input to its output, by their timestamps.
    """

    decided: Sequence[Event]
    missing: Sequence[Event]
    multiple_count: int
    most: int
    stray_count: int
    delay_ms: float


def list_unique_parts(sample: Sample) -> list[str]:
    """Returns what can identify the events of a topic, the most likely first."""
    unique = [
        part
        for part, counts in sample.ids.items()
        if len(counts) >= max(MIN_EVENTS, UNIQUE_SHARE * counts.total())
    ]
    return sorted(
        unique,
        key=lambda part: (is_named_like_id(part), len(sample.ids[part]), *_rank_name(part)),
        reverse=True,
    )


def _rank_name(part: str) -> tuple[object, ...]:
    """A key or a `customer_id` can be unique in a sample only."""
    words = split_words(part.rpartition(".")[2])
    return "." in part, words == ["id"] or "event" in words, part.startswith("value."), -len(part)


def find_id(inputs: Sample, outputs: Sample) -> EventId | None:
    """Returns the part that is unique in the input, and the part of the output that has its values."""
    ranks = {}
    for given in list_unique_parts(inputs):
        own = inputs.ids[given]
        for delivered, other in outputs.ids.items():
            shared_count = len(own.keys() & other.keys())
            if shared_count >= max(MIN_EVENTS, _SHARED_SHARE * min(len(own), len(other))):
                ranks[EventId(given, delivered)] = (
                    is_named_like_id(given),
                    shared_count,
                    own.total() + other.total(),
                    "." in given and given not in inputs.counters,
                    given == delivered,
                    _rank_name(given),
                    _rank_name(delivered),
                )
    return max(ranks, key=ranks.__getitem__, default=None)


def list_shared(inputs: Sample, outputs: Sample, by: EventId) -> set[int]:
    return inputs.ids.get(by.input, {}).keys() & outputs.ids.get(by.output, {}).keys()


def count_outputs(
    inputs: Sample, outputs: Sample, by: EventId, first_commits: Mapping[Partition, int]
) -> OutputCounts:
    by_id: dict[int | None, list[Event]] = defaultdict(list)
    for event in outputs.events:
        if by.output in event.ids:
            by_id[event.ids[by.output]].append(event)
    pairs = [
        (given, delivered)
        for given in inputs.events
        for delivered in by_id.get(given.ids.get(by.input), ())
    ]
    starts = _find_starts(pairs, outputs, first_commits)
    decided = [
        event
        for event in inputs.events
        if event.is_passed and event.offset >= starts.get(event.key, 0)
    ]
    given_counts = inputs.ids.get(by.input, Counter())
    ratios = [
        len(by_id.get(value := event.ids.get(by.input), ())) / given_counts.get(value or 0, 1)
        for event in decided
    ]
    delays = [delivered.timestamp_ms - given.timestamp_ms for given, delivered in pairs]
    return OutputCounts(
        decided=decided,
        missing=[event for event, ratio in zip(decided, ratios, strict=True) if ratio < 1],
        multiple_count=sum(ratio > 1 for ratio in ratios),
        most=round(max(ratios, default=0)),
        stray_count=_count_strays(pairs, inputs, outputs),
        delay_ms=median(delays or [0]),
    )


def _find_starts(
    pairs: Sequence[tuple[Event, Event]], outputs: Sample, first_commits: Mapping[Partition, int]
) -> dict[Partition, int]:
    """Returns for each input partition the offset from which an output cannot lie before the sample, or the group.

    A group works through a partition in order. So the sample of an output partition that begins among these outputs
    has all that follow the first one.
    """
    first_outputs: dict[Partition, int] = {}
    for event in outputs.events:
        first_outputs.setdefault(event.key, event.offset)
    short = {
        delivered.key
        for _, delivered in pairs
        if delivered.key in outputs.cut_before and delivered.offset == first_outputs[delivered.key]
    }
    firsts: dict[Partition, dict[Partition, int]] = defaultdict(dict)
    for given, delivered in pairs:
        firsts[given.key].setdefault(delivered.key, given.offset)
    starts = dict(first_commits)
    for key, offsets in firsts.items():
        # As in the audit, the group may have begun anywhere below its first commit.
        begun = min(first_commits.get(key, 0), *offsets.values())
        starts[key] = max([begun, *(offsets[output] for output in short & offsets.keys())])
    return starts


def _count_strays(pairs: Sequence[tuple[Event, Event]], inputs: Sample, outputs: Sample) -> int:
    """Counts only in the time in which the outputs came from the sampled part of each input partition."""
    times: dict[Partition, list[int]] = defaultdict(list)
    for given, delivered in pairs:
        times[given.key].append(delivered.timestamp_ms)
    after = [min(times[key]) for key in inputs.cut_before & times.keys()]
    before = [max(times[key]) for key in inputs.cut_after & times.keys()]
    after_ms, before_ms = max(after, default=-2), min(before, default=2**63)
    paired = {(delivered.key, delivered.offset) for _, delivered in pairs}
    return sum(
        event.is_passed
        and (event.key, event.offset) not in paired
        and after_ms < event.timestamp_ms < before_ms
        for event in outputs.events
    )
