"""What all findings about an open transaction have in common."""

from __future__ import annotations

from collections.abc import Sequence
from operator import itemgetter

import numpy as np
from pyarrow.compute import field

from pipeline.detect.common.detector import Cause, Ending
from pipeline.replay.application import FLINK, identify_application
from pipeline.replay.coordinator.transaction_state import ONGOING
from pipeline.replay.markers.txn_judgement import LAST_EPOCH
from pipeline.silver.facts import Facts, Row
from pipeline.text import format_span
from schemas import silver
from schemas.codes import OFFSETS_TOPIC, TWO_PHASE_TIMEOUT_MS

HANGING = (
    "orphan_producer",
    "not_in_transaction",
    "epoch_mismatch",
    "prepare_stuck",
    "past_deadline",
)
"""Judgements of `hanging_transaction` that are critical and proven."""
LATE = "owner_not_copied_late"
"""Judgement of a transaction whose owner is not in the copy, and that is older than any timeout allows."""
ENDS_WITH_MARKER = Ending(
    silver.PARTITION_TXN,
    field("marker_offset").is_valid(),
    key=("topic", "partition", "producer_id"),
    offset="first_offset",
)
SKIPPED_PARTITION = (
    "From 4.3.0 on (open in 4.4.0) a coordinator skips a partition that has no leader at that moment (KAFKA-20734): "
    "keep replicas in sync on several brokers."
)
_ONGOING = ("open", "past_deadline")
"""Judgements of a transaction that its coordinator holds open, so that its producer can still commit it."""
_RESTORE = (
    "The transactional id looks like Flink's. If the job is down, first restore the job from its checkpoint; an abort "
    "loses these records if the checkpoint includes them."
)


def contains_offset(transaction: Row, finding: Row) -> bool:
    """Whether the first offset of a finding lies among the offsets of a finding about a transaction."""
    offset, last_offset = finding["first_offset"], transaction["last_offset"]
    return (
        None not in (offset, last_offset) and transaction["first_offset"] <= offset <= last_offset
    )


def is_same_partition(finding: Row, other: Row) -> bool:
    return all(finding[name] == other[name] for name in ("topic", "partition"))


INSIDE_HANGING_TRANSACTION = Cause(
    "hanging_transaction",
    lambda hanging, write: is_same_partition(hanging, write) and contains_offset(hanging, write),
)


def add_deadlines(facts: Facts, rows: Sequence[Row]) -> list[Row]:
    """Adds two texts to open rows of `silver.partition_txn`.

    `deadline` is a sentence for the explanation. `rescue` is advice that saves the records of a Flink job, which does
    not send them again; it is empty unless a restored job could still commit them.
    """
    key = ("copy", "transactional_id", "producer_id")
    ongoing = facts.read_rows(
        silver.TRANSACTION,
        (*key, "first_step_offset", "start_ms", "txn_timeout_ms"),
        state=[ONGOING],
        is_ended=[False],
        producer_id={row["producer_id"] for row in rows if row["judgement"] in _ONGOING},
    )
    newest = {
        itemgetter(*key)(row): row for row in sorted(ongoing, key=itemgetter("first_step_offset"))
    }
    extended = []
    for row in rows:
        is_ongoing = row["judgement"] in _ONGOING
        owner = identify_application(
            row["transactional_id"] or "", facts.config.health.application_pattern
        )
        can_commit = is_ongoing and row["reason"] != LAST_EPOCH and row["topic"] != OFFSETS_TOPIC
        deadline = _explain_deadline(
            row["judgement"], newest.get(itemgetter(*key)(row)) if is_ongoing else None
        )
        rescue = _RESTORE if can_commit and owner.framework == FLINK else ""
        extended.append(row | {"deadline": deadline, "rescue": rescue})
    return extended


def _explain_deadline(judgement: str | None, transaction: Row | None) -> str:
    if judgement in HANGING and judgement not in _ONGOING:
        return "It has no deadline: no timeout will end it."
    if transaction is not None and transaction["txn_timeout_ms"] == TWO_PHASE_TIMEOUT_MS:
        return "It is a two-phase commit and has no deadline."
    if (
        transaction is None
        or (transaction["start_ms"] or 0) <= 0
        or not transaction["txn_timeout_ms"]
    ):
        return "No deadline is known for it."
    timeout_ms = transaction["txn_timeout_ms"]
    day, time = str(np.datetime64((transaction["start_ms"] + timeout_ms) // 1000, "s")).split("T")
    verb = "was" if judgement == "past_deadline" else "is"
    return f"Its deadline {verb} {day} {time}Z, {format_span(timeout_ms)} after it began."


def rate_open_transaction(judgement: str | None) -> tuple[str, str]:
    """Gives the severity and the certainty of whatever an open transaction holds up."""
    if judgement == LATE:
        return "major", "consistent_with"
    return "critical" if judgement in HANGING else "info", "proven"
