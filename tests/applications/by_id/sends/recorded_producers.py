"""Compares an audit with the difference between what real producers were told and what a consumer got."""

import csv
import json
from collections import defaultdict
from pathlib import Path
from typing import NamedTuple

from kafka_transaction_audit.runs import Run
from pipeline.model.finding import INFO
from tests.lab.producers.life import CORRECT, DESIGNS, MAX_DELAY_S, OUTBOXES


class Answer(NamedTuple):
    """What became of the sends of one producer.

    Attributes:
        arrived: The number of acknowledged sends that a consumer gets.
        lost: The ids of the other acknowledged sends.
        repeated: The partition and offset of each record whose id an earlier one has.
    """

    arrived: int
    lost: list[str]
    repeated: list[tuple[int, int]]


def declare_producer(folder: Path, name: str) -> dict[str, object]:
    columns = {name: name for name in ("time", "partition", "offset", "outcome")}
    sent = {"time": "created_at"} if name in OUTBOXES else columns
    return {
        "producer": name,
        "sent": {"file": str(folder / f"{name}.csv"), **sent},
        "outputs": [name],
        "by": {"input": "id", "output": "value.id"},
        "max_delay": f"{MAX_DELAY_S}s",
    }


def read_truth(folder: Path, name: str) -> Answer:
    with (folder / f"{name}.csv").open(newline="") as file:
        rows = list(csv.DictReader(file))
    acknowledged = {
        row["id"] for row in rows if name in OUTBOXES or row["outcome"] == "acknowledged"
    }
    places = defaultdict(list)
    for send_id, partition, offset in json.loads((folder / "received.json").read_text())[name]:
        places[send_id].append((partition, offset))
    return Answer(
        arrived=len(acknowledged & places.keys()),
        lost=sorted(acknowledged - places.keys()),
        repeated=sorted(place for own in places.values() for place in own[1:]),
    )


def read_answer(run: Run, name: str) -> Answer:
    """Also checks that the audit has decided each send, and has no other finding about the producer."""
    (row,) = run.table("silver.delivery", group_id=name).to_dict("records")
    assert (row["pending_count"], row["unchecked_count"], row["aborted_count"]) == (0, 0, 0), row
    findings = run.findings.query("code == 'delivery' and group_id == @name")
    lost, repeated = [], []
    for finding in findings.to_dict("records"):
        assert finding["certainty"] == "proven", finding
        assert finding["severity"] != INFO, finding
        rows = run.affected_records(finding["finding_id"]).collect()
        if finding["class"] == "lost":
            lost += [row.id for row in rows]
        else:
            assert finding["class"] == "repeated", finding
            repeated += [(row.partition, row.offset) for row in rows]
    assert (row["lost_count"], row["repeated_count"]) == (len(lost), len(repeated))
    return Answer(row["arrived_count"], sorted(lost), sorted(repeated))


def check_damage(folder: Path) -> None:
    """A life shows nothing unless its faults have harmed the careless producers, and only those."""
    truths = {name: read_truth(folder, name) for name in DESIGNS}
    losers = {name for name, truth in truths.items() if truth.lost}
    repeaters = {name for name, truth in truths.items() if truth.repeated}
    assert losers == {"acks_one", "one_in_sync", "transactions_one_in_sync", "polled_outbox"}
    assert repeaters >= {"acks_one", "not_idempotent", "polled_outbox"}
    assert repeaters.isdisjoint(CORRECT)
