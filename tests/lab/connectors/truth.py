"""What each sink had really done in a recorded night. It uses no code of the audit, no header and no version."""

import json
from collections import Counter
from pathlib import Path
from typing import Any, NamedTuple

from tests.lab.connectors.guide import Pipeline

Place = tuple[int, int]
"""A partition and an offset."""
Row = dict[str, Any]


class Truth(NamedTuple):
    """One sink in one night.

    Attributes:
        records: Its input, as a `read_committed` consumer gets it.
        fates: What became of each of these records, in the words of the audit's counts.
        faults: The records that went wrong, by their effect.
        without_row: The lost records whose key has no row in an upserted table.
    """

    records: dict[Place, Row]
    fates: dict[Place, str]
    faults: dict[str, set[Place]]
    row_count: int
    without_row: set[Place]


def read_truth(night: Path, pipeline: Pipeline) -> Truth:
    seen = json.loads((night / f"seen/{pipeline.name}.json").read_text())
    lines = (night / f"tables/{pipeline.name}.json").read_text().splitlines()
    rows = [json.loads(line) for line in lines]
    records = {(record["partition"], record["offset"]): record for record in seen["records"]}
    if pipeline.primary_key:
        return _compare_with_source(records, rows, seen["source_rows"], pipeline.primary_key)
    return _compare_with_topic(records, rows, seen["dead_letters"], seen["positions"])


def _compare_with_topic(
    records: dict[Place, Row], rows: list[Row], dead_letters: list[Row], positions: list[int]
) -> Truth:
    copies = Counter((row["kafka_partition"], row["kafka_offset"]) for row in rows)
    dead_keys = {letter["key"] for letter in dead_letters}
    fates = {}
    for place, record in records.items():
        if place in copies:
            fates[place] = "arrived"
        elif record["key"] in dead_keys:
            fates[place] = "dead_letter"
        elif record["offset"] >= positions[record["partition"]]:
            fates[place] = "pending"
        else:
            fates[place] = "missing" if record["value"] else "excluded"
    effects = {
        "lost": {place for place, fate in fates.items() if fate == "missing"},
        "repeated": {place for place, count in copies.items() if count > 1},
        "aborted": copies.keys() - records.keys(),
    }
    faults = {effect: places for effect, places in effects.items() if places}
    return Truth(records, fates, faults, len(rows), set())


def _compare_with_source(
    records: dict[Place, Row], rows: list[Row], source_rows: list[Row], columns: tuple[str, ...]
) -> Truth:
    """The last record of a key is lost if the copy differs from the source table in that key."""

    def get_key(row: Row) -> tuple[int, ...]:
        return tuple(row[name] for name in columns)

    source = {get_key(row): row["amount"] for row in source_rows}
    copy = {get_key(row): row["amount"] for row in rows}
    last = {get_key(json.loads(row["key"])["payload"]): place for place, row in records.items()}
    wrong_keys = {key for key in source | copy if source.get(key) != copy.get(key)}
    lost = {last[key] for key in wrong_keys}
    fates = dict.fromkeys(records, "replaced")
    fates |= dict.fromkeys(last.values(), "arrived") | dict.fromkeys(lost, "missing")
    without_row = {last[key] for key in wrong_keys - copy.keys()}
    return Truth(records, fates, {"lost": lost} if lost else {}, len(rows), without_row)
