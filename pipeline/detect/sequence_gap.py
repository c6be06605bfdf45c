"""`sequence_gap`: sequence numbers that are missing inside one epoch, or that restart.

Promise: A producer's sequence numbers follow one another in a partition (KIP-98; Kafka:
`ProducerAppendInfo.checkSequence`).

Rule: In the complete part of a log, a batch skips sequence numbers of its producer epoch (`lost`), or it restarts them
without repeating a batch (`reset`). The finding names the probable cause: an epoch bump, a leader change, the first
request to a new partition, or the expiry of the producer, which a snapshot between the two batches shows. A gap is
major at a leader change, after an expiry, and if nothing explains it.

Normal: Sequences wrap at 2147483647, and a new epoch begins at 0. If the cleaner, retention or DeleteRecords removed
batches, the producer's next batch may have any sequence.

Refuted by: A batch with the missing numbers in a segment that is not in the copy.
"""

from __future__ import annotations

from collections.abc import Iterator

from pipeline.detect.common.detector import Detector, Need
from pipeline.detect.common.finding import Finding, cite, describe, pick_batch
from pipeline.silver.facts import Facts, Row, group_rows, select_details
from schemas import bronze, silver

CODE = "sequence_gap"
CLASSES = {
    ("major, or info", "proven"): {
        "lost": "sequence numbers are missing; info for the first batch in a partition (consistent_with)"
    },
    ("info", "proven"): {"reset": "sequences restart at another number"},
}
FIXED_IN = (
    "depends on the cause: producer expiry (KIP-854, 3.4), unclean election (configuration), a batch in the wrong "
    "topic (KAFKA-19012 in the Java clients 4.0.2, 4.1.2, 4.2.0)"
)
_ADVICE = {
    "lost": "Look for delivery errors in the producer's log at that time, and send what is missing again. "
    "If the leader changed, set unclean.leader.election.enable=false, min.insync.replicas=2 and acks=all. If the "
    "producer expired, set producer.id.expiration.ms above its longest pause (before 3.4: "
    "transactional.id.expiration.ms).",
    "reset": "Nothing to do, unless the producer's log shows delivery errors at that time.",
}
CAUSES = {
    "epoch bump": "a new producer epoch that does not begin at 0",
    "producer expiry": "a snapshot in between does not list the producer. The broker forgot it and "
    "accepted any sequence",
    "leader change": "the partition's leader changed in between: what was not replicated may be lost",
    "first batch": "the first batch of the producer in a log that is complete from offset 0: earlier requests "
    "were refused, the topic was recreated (KAFKA-15591), or a Java client from 2.8.0 on sent a batch meant for "
    "another topic (KAFKA-19012, fixed in 4.0.2, 4.1.2, 4.2.0)",
    "unexplained": "the log does not show it; a broker accepts this only if it has lost the producer's state",
}
"""The short name of each probable cause, and its explanation."""
_RESET = "sequences of producer {producer_id} restart in {topic}-{partition}: {cause}"
_TITLES = {
    "gap": "sequences {first_missing}..{last_missing} are missing in {topic}-{partition}: {cause}",
    "first": "the first batch of producer {producer_id} in {topic}-{partition} begins at sequence {first_sequence}",
    "reset": _RESET,
    "bump_not_zero": _RESET,
}
"""The kinds of `silver.sequence_event` that are reported here. The others are duplicates and zombie writes."""


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each batch after a gap. A first batch counts only in a log that lacks nothing."""
    complete = [replica.replica_id for replica in facts.replicas if replica.is_complete]
    events = [
        *facts.read_rows(silver.SEQUENCE_EVENT, kind=_TITLES.keys() - {"first"}),
        *facts.read_rows(silver.SEQUENCE_EVENT, kind=["first"], replica_id=complete),
    ]
    gaps = group_rows((row for row in events if row["kind"] in ("gap", "reset")), "replica_id")

    def find_expired(entries: list[Row]) -> Iterator[tuple[int, int]]:
        """Yields the gaps that span this snapshot although it does not list their producer."""
        replica_id, end = entries[0]["replica_id"], entries[0]["end_offset"]
        producer_ids = {entry["producer_id"] for entry in entries}
        for gap in gaps[replica_id]:
            if (
                gap["previous_offset"] < end <= gap["offset"]
                and gap["producer_id"] not in producer_ids
            ):
                yield replica_id, gap["offset"]

    key = ("replica_id", "end_offset")
    entries = select_details(
        bronze.SIDECAR, (*key, "producer_id"), gaps, entry_kind="producer_snapshot"
    )
    expired = set(facts.join(find_expired, key, entries))
    for row in events:
        yield _describe(row, _choose_cause(row, (row["replica_id"], row["offset"]) in expired))


def _choose_cause(row: Row, has_expired: bool) -> str:
    if row["kind"] == "first":
        return "first batch"
    if row["kind"] == "bump_not_zero":
        return "epoch bump"
    if has_expired:
        return "producer expiry"
    return "leader change" if row["leader_epoch"] != row["previous_leader_epoch"] else "unexplained"


def _describe(row: Row, cause: str) -> Finding:
    kind = row["kind"]
    words = {
        "cause": cause,
        "first_missing": 0 if row["previous_sequence"] is None else row["previous_sequence"] + 1,
        "last_missing": row["first_sequence"] - 1,
    }
    before = (
        "Its previous batch, at offset {previous_offset}, ends with sequence {previous_sequence}"
    )
    if row["previous_offset"] is None:
        before = "The log has no earlier batch of this producer"
    return describe(
        row | words,
        label="lost" if kind in ("gap", "first") else "reset",
        severity="major" if kind == "gap" else "info",
        certainty="consistent_with" if kind == "first" else "proven",
        title=_TITLES[kind],
        explanation="Producer {producer_id} epoch {producer_epoch} wrote sequence {first_sequence} at offset {offset}. "
        f"{before}. Probable cause: {CAUSES[cause]}. Only the client can tell whether records were lost.",
        places=[
            cite(row, "previous_offset", "last batch before it"),
            cite(row, "offset", "its first batch" if kind == "first" else "first batch after it"),
        ],
        **pick_batch(row),
    )


DETECTOR = Detector(
    CODE,
    (Need.BATCHES,),
    find,
    classes=CLASSES,
    after_lost_tail=("lost",),
    advice=_ADVICE,
    refuted_by="a batch with the missing numbers in a segment that is not in the copy",
)
