"""Finds partitions, offsets and ids in pasted text: logs of clients and brokers, and the tables of Kafka's tools."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

MAX_DIRECTORIES = 10
_PARTITION = r"(?<![\w.-])([\w.-]{1,249})-(\d{1,9})(?![\w-]|\.\w)"
_NUMBER = r"(\d{1,3}(?:[,._'\u00a0\u202f]\d{3}){1,5}|\d{1,18})\b(?![,.']\d)"
"""An offset, with or without thousands separators. It never matches only a part of a number."""
_AT_OFFSET = r"(?: ?@ ?|[,:]? (?i:(?:at )?offset)[ =:]{1,3})"
_PLACE = re.compile(rf"{_PARTITION}(?:{_AT_OFFSET}{_NUMBER})?", re.ASCII)
_BRACKETED_PARTITION = re.compile(rf"(?<=\w) ?\[(\d{{1,9}})\](?={_AT_OFFSET}\d)", re.ASCII)
"""librdkafka and kcat write `orders [3] at offset 12`."""
_COLOUR = re.compile(r"\x1b\[[0-9;:]*[mK]")
_CONNECT_TASK = re.compile(r"\[([^\[\]|]+)\|task(-\d+)[\]|]|SourceTask\{id=([^{}]+)\}")
_NAMED_PARTITION = re.compile(
    rf"(?i:partitions?|record\(s\) for|offset [\d,._]{{1,23}} (?:in|of))[ =:\['\"]{{1,3}}{_PARTITION}",
    re.ASCII,
)
_TOPIC_AND_PARTITION = re.compile(
    r"(?i)\btopic[ =:'\"]{1,4}([\w.-]{1,249})[ ,'\"-]{1,4}partition[ =:\"]{1,3}(\d{1,9})\b",
    re.ASCII,
)
_OFFSET = re.compile(rf"(?i)offset[ =:\"]{{1,3}}{_NUMBER}", re.ASCII)
_PRODUCER = re.compile(r"(?i)\bproducer(?:[ _-]?id)?(?: set to)?[ =:]{1,3}(\d{1,18})\b", re.ASCII)
_PRODUCER_REFUSED = re.compile(r"(?i)producer(?:Id)? \d+ at offset")
_TRANSACTIONAL_ID = re.compile(r"(?i)\btransactional[._-]?id ?[=:] ?['\"]?([^\s,\]})'\"]+)")
_GROUP = re.compile(r"(?i)\bgroup[._-]?id ?[=:] ?['\"]?([^\s,\]})'\"]+)")
_FAILURE = re.compile(r"ERROR|FATAL|Exception")
_COLUMNS = {
    "Topic": "topic", "TOPIC": "topic", "Partition": "partition", "PARTITION": "partition",
    "StartOffset": "offset", "ProducerId": "producerId", "TransactionalId": "transactionalId",
    "GROUP": "groupId", "TopicPartitions": "partitions", "ProducerEpoch": "epoch",
}  # fmt: skip
"""Headings of kafka-transactions.sh and kafka-consumer-groups.sh, and what a log calls the same value."""


class MentionedPlace(NamedTuple):
    """A partition, or an offset in it."""

    topic: str
    partition: int
    offset: int | None


def strip_colours(text: str) -> str:
    """Removes the codes with which loggers and grep colour their output."""
    return _COLOUR.sub("", text)


def _normalise(text: str) -> str:
    return _BRACKETED_PARTITION.sub(r"-\1", strip_colours(text))


def _parse_offset(number: str) -> int:
    return int(re.sub(r"\D", "", number))


def parse_place(text: str) -> MentionedPlace | None:
    """Reads `orders-3`, `orders-3@1200`, `orders-3 offset 1,200` or `orders [3] at offset 1200`."""
    match = _PLACE.fullmatch(_normalise(text))
    if match is None:
        return None
    return MentionedPlace(match[1], int(match[2]), _parse_offset(match[3]) if match[3] else None)


@dataclass
class Mentions:
    """What a text names, in its order and in the form that `show` takes.

    Attributes:
        places: Partitions, with `@offset` where the same line has one partition and one offset.
        transactional_ids: Values that the text calls transactional ids.
        groups: Values that it calls groups.
        producers: Producer ids of lines that name no record and no transactional id.
        connect_tasks: Tasks of Kafka Connect, as `CONNECTOR-NUMBER`.
        failed: The places, tasks and transactional ids that are in a line with an error.
        words: All its words. Some of them may be names that occur in the tables.
    """

    places: list[str] = field(default_factory=list)
    transactional_ids: list[str] = field(default_factory=list)
    groups: list[str] = field(default_factory=list)
    producers: list[str] = field(default_factory=list)
    connect_tasks: list[str] = field(default_factory=list)
    failed: set[str] = field(default_factory=set)
    words: list[str] = field(default_factory=list)

    def list_subjects(self) -> list[str]:
        """Returns all that the text clearly names, each once, beginning with what its errors name."""
        subjects = dict.fromkeys(
            self.places + self.transactional_ids + self.groups + self.producers
        )
        return sorted(subjects, key=lambda subject: subject not in self.failed)

    def advise_copy(self, answered: Collection[str] = ()) -> str:
        """Names the directories that hold the missing answers. The text is empty if none is missing."""
        missing = set(self.list_subjects()).difference(answered)
        if not missing:
            return ""
        partitions = list(
            dict.fromkeys(place.partition("@")[0] for place in self.places if place in missing)
        )
        names = (
            partitions[:MAX_DIRECTORIES]
            if self.places
            else ["those of the topics that the client uses"]
        )
        if partitions[MAX_DIRECTORIES:]:
            names.append(f"{len(partitions) - MAX_DIRECTORIES:,} more that the text names")
        if missing.intersection(self.groups):
            names.append(f"{OFFSETS_TOPIC}-*")
        names.append(f"then {TXN_TOPIC}-*" if names else f"{TXN_TOPIC}-*")
        return f"Copy these directories from the brokers' log.dirs: {', '.join(names)}."


def find_mentions(text: str) -> Mentions:
    """Reads a pasted text line by line."""
    mentions, text = Mentions(), _normalise(text)
    for line in _label_cells(text):
        places = [
            f"{topic}-{number}@{_parse_offset(offset)}"
            for topic, number, offset in _PLACE.findall(line)
            if offset
        ]
        if not places:
            pairs = _NAMED_PARTITION.findall(line) + _TOPIC_AND_PARTITION.findall(line)
            places = list(dict.fromkeys(f"{topic}-{number}" for topic, number in pairs))
            offsets = set(map(_parse_offset, _OFFSET.findall(line)))
            # A broker that refuses a batch logs the offset it would have had. Another record is there now.
            if len(places) == len(offsets) == 1 and not _PRODUCER_REFUSED.search(line):
                places = [f"{places[0]}@{offsets.pop()}"]
        ids = [name for name in _TRANSACTIONAL_ID.findall(line) if name != "null"]
        tasks = ["".join(parts) for parts in _CONNECT_TASK.findall(line)]
        if _FAILURE.search(line):
            mentions.failed.update(places, ids, tasks)
        mentions.connect_tasks += tasks
        mentions.places += places
        mentions.transactional_ids += ids
        mentions.groups += [name for name in _GROUP.findall(line) if name != "null"]
        if not ids and not any("@" in place for place in places):
            mentions.producers += [f"producer {number}" for number in _PRODUCER.findall(line)]
    mentions.words = list(dict.fromkeys(word.rstrip(".") for word in re.findall(r"[\w.-]+", text)))
    return mentions


def _label_cells(text: str) -> Iterator[str]:
    """Yields the lines; a row of a tool's table becomes `topic=orders partition=3 ...`."""
    headings: list[str] = []
    for line in text.splitlines():
        cells = line.lstrip("> ").replace("|", " ").split()
        if len(_COLUMNS.keys() & cells) > 1 and not any(map(str.isdecimal, cells)):
            headings = cells
        elif 0 <= len(headings) - len(cells) <= 1 and sum(map(str.isdecimal, cells)) > 1:
            pairs = zip(headings, cells, strict=False)
            yield " ".join(f"{_COLUMNS[name]}={cell}" for name, cell in pairs if name in _COLUMNS)
        else:
            if any(map(str.isalnum, line)):
                headings = []
            yield line
