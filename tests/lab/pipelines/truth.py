"""What the pipelines really delivered, according to consumers and the tables' rows. It uses no code of the audit."""

import json
import re
from typing import NamedTuple

import pyarrow.parquet as pq
from confluent_kafka import Message
from deltalake import DeltaTable

from tests.lab.clients import consume_records
from tests.lab.pipelines.scenario import (
    COUNTS,
    ORDERS,
    PARTITIONS,
    RELAYS,
    SINKS,
    STREAMS,
    WORDS,
    Scenario,
)
from tests.lab.pipelines.spark_jobs import JOBS

Place = tuple[str, int, int]
"""A topic, a partition and an offset."""


class Truth(NamedTuple):
    """What one pipeline did.

    Attributes:
        input_count: The number of its readable input records.
        readable: Those records, and the readable records of its output topic.
        faults: The input records that went wrong, by their effect. In a topic, the surplus outputs count as repeated.
    """

    input_count: int
    readable: set[Place]
    faults: dict[str, set[Place]]


def read_truth(scenario: Scenario) -> dict[str, Truth]:
    """Returns the truth of each pipeline. All of them must have processed their input."""

    def consume(topic: str) -> dict[Place, Message]:
        return {
            (topic, partition, record.offset() or 0): record
            for partition in PARTITIONS
            for record in consume_records(scenario.lab, topic, partition)
        }

    rows = {}
    for job in JOBS:
        files = DeltaTable(scenario.spark.folder / "tables" / job).file_uris()
        rows[job] = pq.read_table(files).to_pylist()
    for group in SINKS:
        lines = (scenario.connect.folder / f"{group}.txt").read_text().splitlines()
        rows[group] = [dict(re.findall(r"(\w+)=(\w+)", line)) for line in lines]
    orders = set(consume(ORDERS))
    truth = {}
    for pipeline, table in rows.items():
        truth[pipeline] = _compare(
            orders, [(origin, origin) for origin in map(_read_origin, table)]
        )
    for group in RELAYS:
        values = {
            place: json.loads(record.value() or b"") for place, record in consume(group).items()
        }
        truth[group] = _compare(
            orders, [(_read_origin(row), place) for place, row in values.items()]
        )
    words = {record.value(): place for place, record in consume(WORDS).items()}
    counts = [(words[record.key()], place) for place, record in consume(COUNTS).items()]
    return truth | {STREAMS: _compare(set(words.values()), counts)}


def _read_origin(row: dict[str, str]) -> Place:
    return ORDERS, int(row["partition"]), int(row["offset"])


def _compare(inputs: set[Place], outputs: list[tuple[Place, Place]]) -> Truth:
    """Each output has the place of its input, and its own. A row of a table has only the former, twice."""
    delivered, repeated = set(), set()
    for origin, place in outputs:
        if origin in delivered:
            repeated.add(place)
        delivered.add(origin)
    faults = {"lost": inputs - delivered, "repeated": repeated, "aborted": delivered - inputs}
    readable = inputs | {place for origin, place in outputs if place != origin}
    return Truth(
        len(inputs), readable, {effect: places for effect, places in faults.items() if places}
    )
