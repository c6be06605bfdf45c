"""What all findings about an open transaction have in common."""

from __future__ import annotations

from collections.abc import Sequence
from operator import itemgetter

import numpy as np
from pyarrow.compute import field

from pipeline.detect.common.detector import Cause, Ending
from pipeline.model.text import format_span
from pipeline.replay.application import FLINK, identify_application
from pipeline.replay.coordinator.transaction_state import ONGOING
from pipeline.replay.coverage import NO_COORDINATOR, NOT_COPIED
from pipeline.replay.markers.txn_judgement import BROKEN_LOG, DISPUTED, LAST_EPOCH, UNACCOUNTED
from pipeline.replay.markers.visit_judgement import LISTED_LATER
from pipeline.silver.facts import Facts, Row
from pipeline.wire.sidecars.visit_file import OpenTransaction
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
UNDECIDED = (UNACCOUNTED, "owner_not_copied", LATE)
"""Judgements of a transaction that may hang. No run passes with one."""
MAY_HANG = "may hang"
"""Each doubt about an open transaction begins with these words."""
ENDS_WITH_MARKER = Ending(
    silver.PARTITION_TXN,
    field("marker_offset").is_valid(),
    key=("topic", "partition", "producer_id"),
    offset="marker_offset",
    is_later=True,
)
SKIPPED_PARTITION = (
    "From 4.3.0 on (open in 4.4.0) a coordinator skips a partition that has no leader at that moment (KAFKA-20734): "
    "keep replicas in sync on several brokers."
)
_ONGOING = ("open", "past_deadline")
"""Judgements of a transaction that its coordinator holds open, so that its producer can still commit it."""
_PLACES_NAMED = 20
FETCH_AGAIN = "fetch again when this is resolved"
_SECOND_COPY = "take a second copy at least a minute later and audit it into the same --output"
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
    """Adds three texts to open rows of `silver.partition_txn`.

    `deadline` is a sentence for the explanation. `rescue` is advice that saves the records of a Flink job, which does
    not send them again; it is empty unless a restored job could still commit them. `step` decides whether the
    transaction hangs, and is empty if the copy does.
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
        seen, times = _find_visited(facts, row), None
        if row["judgement"] in _ONGOING:
            times = get_times(seen) or newest.get(itemgetter(*key)(row))
        named = row
        if seen and seen.owner:
            named = row | {"transactional_id": seen.owner.transactional_id}
        deadline = explain_deadline(row["judgement"], times, row["reason"])
        rescue = advise_rescue(named, facts.config.health.application_pattern)
        step = choose_deciding_step(facts, row) if row["judgement"] in UNDECIDED else ""
        extended.append(named | {"deadline": deadline, "rescue": rescue, "step": step})
    return extended


def _find_visited(facts: Facts, row: Row) -> OpenTransaction | None:
    log = facts.coverage.partitions.get((row["copy"], row["topic"], row["partition"]), NOT_COPIED)
    return log.visit.find_open(row["producer_id"], row["first_offset"]) if log.visit else None


def get_times(seen: OpenTransaction | None) -> Row | None:
    """Returns what `explain_deadline` needs of a transaction that was seen on the running cluster."""
    owner = seen.owner if seen else None
    return {"start_ms": owner.start_ms, "txn_timeout_ms": owner.timeout_ms} if owner else None


def advise_rescue(row: Row, application_pattern: str | None) -> str:
    """Returns `rescue` of `add_deadlines`."""
    owner = identify_application(row["transactional_id"] or "", application_pattern)
    is_ongoing = row["judgement"] in _ONGOING
    can_commit = is_ongoing and row["reason"] != LAST_EPOCH and row["topic"] != OFFSETS_TOPIC
    return _RESTORE if can_commit and owner.framework == FLINK else ""


def name_possible_hangs(places: set[tuple[str, int, int]]) -> str:
    """Returns the beginning of a doubt about the open transactions at these topics, partitions and offsets."""
    names = ", ".join("{}-{}@{}".format(*place) for place in sorted(places)[:_PLACES_NAMED])
    more = f" and {len(places) - _PLACES_NAMED:,} more" if len(places) > _PLACES_NAMED else ""
    return f"{MAY_HANG}: {names}{more}"


def advise_deciding(row: Row) -> str:
    """Returns the advice for a row of `add_deadlines` that may hang, or else an empty text."""
    return f"Do not abort yet. It may hang; to decide, {row['step']}." if row.get("step") else ""


def choose_deciding_step(facts: Facts, row: Row) -> str:
    """Returns the one step that decides whether an open row of `silver.partition_txn` hangs."""
    coverage, copy = facts.coverage, row["copy"]
    log = coverage.partitions.get((copy, row["topic"], row["partition"]), NOT_COPIED)
    everything = coverage.everything.get(copy, NO_COORDINATOR)
    coordinator = coverage.coordinators.get((copy, row["coordinator_partition"]), everything)
    if (seen := _find_visited(facts, row)) and seen.doubt:
        return f"{FETCH_AGAIN}: {seen.doubt}"
    if row["reason"] == BROKEN_LOG:
        return "copy the whole folder of the partition and audit again"
    if not coordinator.is_read or coordinator.lacks_segment:
        return "copy every partition of __transaction_state, from all brokers, and audit again"
    if not (coordinator.is_current and log.is_current):
        return "copy all brokers, with __cluster_metadata, and audit again, because a copied replica may be out of sync"
    earlier, was_read_beyond = log.earlier, coverage.tolerances.was_read_beyond
    was_seen_twice = (
        earlier is not None
        and row["first_offset"] < earlier.offset
        and was_read_beyond(earlier.copied_ms, min(coordinator.copied_ms, log.copied_ms))
    )
    if was_seen_twice or row["reason"] == DISPUTED:
        return "ask the running cluster with the command `blocked`"
    if facts.config.copy_started_ms is not None:
        return _SECOND_COPY
    if row["after_ms"] is not None and was_read_beyond(row["after_ms"], log.seen_ms):
        return "audit this copy again with --copy-started and the time at which copying began"
    return _SECOND_COPY + (" with --copy-started" if earlier else "")


def explain_deadline(judgement: str | None, transaction: Row | None, reason: str | None) -> str:
    if reason == LISTED_LATER:
        return "The marker of that later transaction will end it."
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
