"""Takes the offsets out of the progress reports of Spark's streaming queries (`StreamingQueryProgress`).

A report may be JSON, a Python dict, or a string within a JSON record. Each of its lines may have the prefix of a log.
So this looks for its parts, and does not parse the whole.
"""

from __future__ import annotations

import re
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


def take_progress(text: str) -> tuple[str, list[ReportedBatch]]:
    """Returns the text without the offsets and durations of its reports, and their batches, the last report first.

    The durations go too, because their names, such as `latestOffset`, make them look like offsets.
    """
    if "Offset" not in text or not _SIGN.search(text):
        return text, []
    sources: list[list[ReportedBatch]] = []
    starts: dict[tuple[str, int], int] = {}
    for field in _FIELD.finditer(text):
        if field["name"] == "startOffset":
            starts = _read_offsets(field["value"])
        elif field["name"] == "endOffset":
            ends = _read_offsets(field["value"])
            batches = [ReportedBatch(*key, starts.get(key), end) for key, end in ends.items()]
            sources.append(sorted(batches, key=lambda own: own.start_offset == own.end_offset))
            starts = {}
    batches = list(dict.fromkeys(batch for source in reversed(sources) for batch in source))
    return _FIELD.sub(r"\g<label>{}", text), batches


def _read_offsets(value: str) -> dict[tuple[str, int], int]:
    return {
        (topic, int(partition)): int(offset)
        for topic, entries in _TOPIC.findall(value)
        for partition, offset in _ENTRY.findall(entries)
    }
