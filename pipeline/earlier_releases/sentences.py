"""Reads values from the doubts and the notes of visits that earlier releases stored only as sentences."""

import re

_PARTITION = re.compile(r"(?<![\w.-])([\w.-]+)-(\d{1,9})(?![\w-])")


def find_named_partitions(text: str) -> tuple[tuple[str, int], ...]:
    """Returns the topic and number of each partition that a sentence names."""
    return tuple((topic, int(number)) for topic, number in _PARTITION.findall(text))


def count_lagging_replicas(note: str) -> int | None:
    """Reads the note of a visit that, up to 1.5.0, named neither its check nor the brokers."""
    match = re.fullmatch(r"the check left out (\d[\d,]{0,12}) replicas? outside the ISR\.", note)
    return int(match[1].replace(",", "")) if match else None
