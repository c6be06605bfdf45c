"""Takes the offsets out of the progress reports of Spark's streaming queries (`StreamingQueryProgress`).

A report may be JSON, a Python dict, or a string within a JSON record. Each of its lines may have the prefix of a log.
So this looks for its parts, and does not parse the whole.
"""

import re
from collections.abc import Iterator, Sequence
from itertools import accumulate
from typing import NamedTuple

_QUOTE = r"""\\{0,7}["']"""
_BLANKS = r"(?:\s|\\{1,4}n){0,200}"
_IS = rf"{_QUOTE}{_BLANKS}:{_BLANKS}"
_OBJECT = r"\{(?:[^{}]++|\{[^{}]*+\})*+\}"

# `"startOffset" : {"orders" : {"0" : 12}}`. Other kinds of sources have a number or a flat object.
_FIELD = re.compile(
    rf"(?P<label>\b(?P<name>startOffset|endOffset|latestOffset|durationMs){_IS}(?:{_QUOTE})?)"
    rf"(?P<value>{_OBJECT}|-?\d+|null|None)",
    re.ASCII,
)
_TOPIC = re.compile(rf"{_QUOTE}([\w.-]{{1,249}}){_IS}\{{([^{{}}]*)\}}", re.ASCII)
_ENTRY = re.compile(rf"{_QUOTE}(\d{{1,9}}){_IS}(\d{{1,18}})\b", re.ASCII)
_PARTITION = re.compile(rf"{_QUOTE}\d{{1,9}}{_IS}", re.ASCII)
_RANGE = ("startOffset", "endOffset")
_OPEN_RANGE = re.compile(rf"\b(?:startOffset|endOffset){_IS}(?:{_QUOTE})?\{{", re.ASCII)
_SIGN = re.compile(rf"\b(?:numInputRows|triggerExecution){_IS}|\bendOffset{_IS}\{{", re.ASCII)
"""Other programs log fields of the same names, but with plain numbers."""


class ReportedBatch(NamedTuple):
    """One partition of a micro-batch. The first batch of a query, and of a new partition, has no start."""

    topic: str
    partition: int
    start_offset: int | None
    end_offset: int

    @property
    def first_offset(self) -> int:
        """The first offset that the report names."""
        return self.end_offset if self.start_offset is None else self.start_offset


class Progress(NamedTuple):
    """What the reports of a text say.

    Attributes:
        batches: Those of the last report come first.
        is_incomplete: An offset is cut off or is no valid number, or a partition has a start and no end.
    """

    batches: Sequence[ReportedBatch] = ()
    is_incomplete: bool = False


def take_progress(text: str) -> tuple[str, Progress]:
    """Returns the text without the offsets and durations of its reports, and what these reports say.

    The durations go too, because their names, such as `latestOffset`, make them look like offsets.
    """
    if "Offset" not in text or not _SIGN.search(text):
        return text, Progress()
    sources: list[list[ReportedBatch]] = []
    is_incomplete = False
    for fields in _list_sources(text):
        starts, ends = (_read_offsets(fields.get(name, "")) for name in _RANGE)
        batches = [ReportedBatch(*key, starts.get(key), end) for key, end in ends.items()]
        sources.append(sorted(batches, key=lambda own: own.start_offset == own.end_offset))
        entry_count = sum(map(_count_entries, fields.values()))
        is_incomplete |= entry_count != len(starts) + len(ends) or not starts.keys() <= ends.keys()
    batches = list(dict.fromkeys(batch for source in reversed(sources) for batch in source))
    is_cut = bool(_OPEN_RANGE.search(_FIELD.sub("", text)))
    return _FIELD.sub(r"\g<label>{}", text), Progress(batches, is_incomplete or is_cut)


def _list_sources(text: str) -> Iterator[dict[str, str]]:
    """Yields the start and the end of each source, by the name of their field. They may come in either order."""
    fields: dict[str, str] = {}
    position = 0
    for field in _FIELD.finditer(text):
        if field["name"] not in _RANGE:
            continue
        if field["name"] in fields or _leaves_object(text[position : field.start()]):
            yield fields
            fields = {}
        fields[field["name"]] = field["value"]
        position = field.end()
    yield fields


def _leaves_object(text: str) -> bool:
    depths = accumulate(1 if brace == "{" else -1 for brace in re.findall("[{}]", text))
    return any(depth < 0 for depth in depths)


def _count_entries(value: str) -> int:
    """Counts the partitions in a field, also those whose offset is no valid number."""
    return sum(len(_PARTITION.findall(entries)) for _, entries in _TOPIC.findall(value))


def _read_offsets(value: str) -> dict[tuple[str, int], int]:
    return {
        (topic, int(partition)): int(offset)
        for topic, entries in _TOPIC.findall(value)
        for partition, offset in _ENTRY.findall(entries)
    }
