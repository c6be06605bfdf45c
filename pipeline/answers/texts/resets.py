"""Reads from a consumer's log where it lost its position and where it continued. The commits do not show that."""

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from enum import Enum, auto
from itertools import pairwise, zip_longest
from typing import NamedTuple

import pyarrow.compute as pc

from pipeline.answers.answer import Fact, Part, Word
from pipeline.answers.consumers.group_history import find_log_start
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.paste.events import LogEvent, Paste
from pipeline.answers.texts.labelled_names import GROUP, find_names
from pipeline.applications.by_position.consumers.skips import divide_offsets
from pipeline.model.advice import Step
from pipeline.model.text import format_count
from schemas import silver

_PYTHON_PARTITION = re.compile(r"TopicPartition\(topic='([\w.-]+)', partition=(\d+)\)")
_PARTITION = r"(?P<topic>[\w.-]{1,249})-(?P<partition>\d{1,9})\b"
_OFFSET = r"(?:position FetchPosition\{offset=(?!\d+(?:$| \w|\.\.\.|\u2026))|offset )(?P<offset>\d{1,18})\b"
"""It does not match a position that may have been cut inside its number."""
_OUT_OF_RANGE = re.compile(
    rf"Fetch {_OFFSET}(?:(?!Fetch |Resetting ).){{0,500}}? is out of range for "
    rf"(?P<resets>topic-|(?=partition \S+ resetting))?partition {_PARTITION}"
)
"""kafka-python writes "topic-partition", and logs the line only if it resets."""
_OUT_OF_RANGE_START = "Fetch position FetchPosition{"
"""The Java consumer begins no other message with these words."""
_CONTINUED = re.compile(rf"Resetting offset for partition {_PARTITION} to {_OFFSET}")
_LIBRDKAFKA = re.compile(
    r"(?<![\w.-])(?P<topic>[\w.-]{1,249}) \[(?P<partition>\d{1,9})\]: offset reset \(at offset "
    r"(?P<offset>\d{1,18})\b.{0,80}?\) to (?!(?:offset )?INVALID)"
    r"(?:cached BEGINNING (?:offset )+(?P<next_offset>\d{1,18})\b|(?:offset )?(?P<to_start>BEGINNING))?"
    r"(?:(?!offset reset ).){0,300}Offset out of range"
)
"""From `rd_kafka_offset_reset`. The target is INVALID with auto.offset.reset=error, which moves nothing."""
_CLIENT = re.compile(r"\bclientId=([^,\]]+)")
_MAX_RESET_S = 3600
"""A reset takes one request and one poll. A much later line belongs to another reset or to a seek."""


class Order(Enum):
    """What is known about the order of a consumer's lines."""

    KNOWN = auto()
    AS_PASTED = auto()
    """No times show it, but the lines form complete pairs only from top to bottom."""
    UNKNOWN = auto()
    MIXED = auto()
    """A reset begins before another has ended. Consumers in different processes often have the same client id."""


class LoggedReset(NamedTuple):
    """A consumer was out of range at `offset`. The text may not say where it continued, or in which group."""

    group_id: str | None
    topic: str
    partition: int
    offset: int
    next_offset: int | None = None
    is_to_start: bool = False
    order: Order = Order.KNOWN


class _Message(NamedTuple):
    """A match of one of the three patterns."""

    event: LogEvent
    match: re.Match[str]
    group_id: str | None
    client_id: str | None

    @property
    def is_continued(self) -> bool:
        return self.match.re is _CONTINUED

    @property
    def begins_reset(self) -> bool:
        return self.match.re is _OUT_OF_RANGE and self.match["resets"] is not None

    @property
    def position(self) -> LoggedReset:
        match = self.match
        return LoggedReset(
            self.group_id, match["topic"], int(match["partition"]), int(match["offset"])
        )


def find_logged_resets(paste: Paste, groups: Collection[str] = ()) -> list[LoggedReset]:
    """Pairs the lines of each consumer and partition. A seek logs the second line too, so that alone says nothing."""
    resets: list[LoggedReset] = []
    by_reader: dict[object, list[_Message]] = defaultdict(list)
    for event in paste.events:
        for message in _find_messages(event, groups):
            match = message.match
            if match.re is _LIBRDKAFKA:
                end = int(match["next_offset"]) if match["next_offset"] else None
                resets.append(
                    message.position._replace(next_offset=end, is_to_start=bool(match["to_start"]))
                )
                continue
            messages = by_reader[
                event.log, message.group_id, message.client_id, match["topic"], match["partition"]
            ]
            is_repeated = (
                messages
                and messages[-1].match[0] == match[0]
                and messages[-1].event.time == event.time
            )
            if not is_repeated:
                messages.append(message)
    for messages in by_reader.values():
        resets += _pair_messages(messages)
    paired = {
        reset._replace(next_offset=None, order=Order.KNOWN)
        for reset in resets
        if reset.next_offset is not None
    }
    return [reset for reset in dict.fromkeys(resets) if reset not in paired]


def _find_messages(event: LogEvent, groups: Collection[str]) -> Iterator[_Message]:
    """Without times and levels, several messages are one event. Each then has its consumer's name before it."""
    text = event.text
    if "out of range" not in text and "Resetting offset" not in text:
        return
    text = _PYTHON_PARTITION.sub(r"\1-\2", text)
    matches = [
        match
        for pattern in (_OUT_OF_RANGE, _CONTINUED, _LIBRDKAFKA)
        for match in pattern.finditer(text)
    ]
    start = 0
    for match in sorted(matches, key=lambda match: match.start()):
        before = text[start : match.start()]
        names = find_names(GROUP, before, groups)
        if not names and len(matches) == 1:
            names = find_names(GROUP, text, groups)
        clients = _CLIENT.findall(before)
        yield _Message(event, match, names[-1] if names else None, clients[-1] if clients else None)
        start = match.end()


def _pair_messages(messages: Sequence[_Message]) -> Iterator[LoggedReset]:
    order = _decide_order(messages)
    can_pair = order in (Order.KNOWN, Order.AS_PASTED)
    for lost, following in zip_longest(messages, messages[1:]):
        if lost.is_continued:
            continue
        reset = lost.position._replace(order=order)
        is_followed = can_pair and following and following.is_continued
        if is_followed and _is_soon_after(lost.event, following.event):
            yield reset._replace(next_offset=following.position.offset)
        elif lost.begins_reset:
            yield reset


def _decide_order(messages: Sequence[_Message]) -> Order:
    kinds = [message.is_continued for message in messages]
    if not any(kinds):
        return Order.KNOWN
    are_pairs = kinds == [False, True] * (len(kinds) // 2)
    steps = list(pairwise(message.event for message in messages))
    if not all(first.is_before(second) for first, second in steps):
        return Order.AS_PASTED if are_pairs else Order.UNKNOWN
    # A viewer that shows the newest line first may not have reversed the lines of the same time.
    has_reversed_tie = any(
        first.time == second.time and first.sequence < 0 for first, second in steps
    )
    if has_reversed_tie and not are_pairs:
        return Order.UNKNOWN
    is_mixed = any(_are_two_resets(first, second) for first, second in pairwise(messages))
    return Order.MIXED if is_mixed else Order.KNOWN


def _are_two_resets(first: _Message, second: _Message) -> bool:
    """One consumer may be out of range twice in a row, but at the same offset."""
    if not (first.begins_reset and second.begins_reset):
        return False
    return first.position != second.position and _is_soon_after(first.event, second.event)


def _is_soon_after(first: LogEvent, second: LogEvent) -> bool:
    return (
        not (first.time and second.time) or second.time.seconds - first.time.seconds <= _MAX_RESET_S
    )


def find_cut_resets(paste: Paste) -> list[str]:
    """Returns the events in which a consumer is out of range, but whose end a pager or a viewer has cut off."""
    texts = (event.text for event in paste.events)
    return [
        text for text in texts if _OUT_OF_RANGE_START in text and not _OUT_OF_RANGE.search(text)
    ]


def describe_cut_resets() -> Iterator[Part]:
    text = (
        "A line with `Fetch position` is incomplete. A consumer logs such a line when its offset is out of range, so "
        "it may have skipped records."
    )
    yield Fact(Word.UNKNOWN, text, "cut_reset")
    yield Step("Repeat this command with the whole lines.", kind="paste_whole_lines")


def describe_order(resets: Sequence[LoggedReset]) -> Iterator[Part]:
    """Says so if the times of the lines do not show their order."""
    orders = {reset.order for reset in resets}
    if Order.UNKNOWN in orders:
        text = (
            "The text also has lines with `Resetting offset`, but no times that show the order of the lines. So it is "
            "not known which of them belong together."
        )
        yield Fact(Word.UNKNOWN, text, "unknown_order")
        yield Step("Export the log with its times, and repeat this command.", kind="paste_times")
    if Order.MIXED in orders:
        text = (
            "In this text, one reset of a partition begins before another has ended. The lines may come from several "
            "consumers, or some may be missing. So it is not known which of them belong together."
        )
        yield Fact(Word.UNKNOWN, text, "mixed_resets")
        yield Step(
            "Repeat this command with the whole log of each consumer alone.", kind="paste_each_log"
        )
    if Order.AS_PASTED in orders:
        text = "No times show the order of these lines. This answer holds only if the oldest line is the first."
        yield Fact("Note", text, "order_as_pasted")


def describe_reset(copy: CopyTables, reset: LoggedReset) -> Iterator[Part]:
    """Names the offsets that were skipped, as far as the text and the log show them."""
    group, topic, partition, first, end, is_to_start, _ = reset
    replica = copy.partitions.get((topic, partition))
    start = find_log_start(copy, (topic, partition))
    reader = f"group {group}" if group else "a consumer"
    lead = f"The text shows that {reader} was out of range at offset {first} of {topic}-{partition}"
    if end is not None and end < first:
        text = (
            f"{lead}, and continued at {end}. So it was beyond the end of the log. If the topic was created again or "
            "the log was truncated, the same offsets now hold other records."
        )
        if end > 0:
            text += f" The consumer has then skipped any new records below offset {end}."
        text += f" It receives a record twice only if one that it had read is still at offset {end} or later."
        yield Fact(Word.WARNING, text, "logged_beyond_end")
        return
    if end is not None and end > first:
        text = (
            f"{lead}, and continued at {end}. So it skipped {format_count(end - first, 'offset')} ({first} to "
            f"{end - 1})."
        )
    elif is_to_start and start and first < start:
        end = start
        text = f"{lead}, and continued at the start of the log. It skipped up to offset {end - 1} at most."
    elif end is None and replica and start and first < start:
        end = _find_next_commit(copy, reset) or replica["log_end_offset"]
        text = f"{lead}, but not where it continued. It skipped from there up to offset {end - 1} at most."
    else:
        if end is None:
            text = f"{lead}, but not at which offset it continued. It may have skipped records, or read some again."
            yield Fact(Word.UNKNOWN, text, "logged_reset")
        return
    yield Fact(Word.SKIPPED, f"{text} {divide_offsets(first, end, start)}", "logged_skip")
    yield Step(
        "Have the application process the skipped records that can still be read, before retention deletes them. "
        "If you set the group back for that, it also receives all later records again.",
        kind="process_skipped",
    )


def _find_next_commit(copy: CopyTables, reset: LoggedReset) -> int | None:
    commits = copy.read(
        silver.COMMITTED_OFFSET,
        (pc.field("previous_committed_offset") <= reset.offset)
        & (pc.field("committed_offset") > reset.offset),
        group_id=[reset.group_id] if reset.group_id else [],
        topic=[reset.topic],
        partition=[reset.partition],
        outcome=["materialised"],
    )
    return max((row["committed_offset"] for row in commits), default=None)
