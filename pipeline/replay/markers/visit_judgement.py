"""Judges an open partition transaction by what the running cluster said about it (`pipeline.cluster.visit`)."""

from __future__ import annotations

from pipeline.replay.coordinator.transaction_state import PREPARE
from pipeline.replay.coverage import ALWAYS
from pipeline.replay.markers.txn_judgement import (
    UNACCOUNTED,
    Judgement,
    OwnerState,
    PartitionTransaction,
)
from pipeline.wire.sidecars.visit_file import OpenTransaction
from schemas.codes import STATE_NAMES

OUTCOME_UNKNOWN = "; seen on the running cluster"
"""Ends the reason where no log shows whether the records belong to a commit whose marker was lost."""
LISTED_LATER = "a later transaction of its owner lists the partition"
_STATES = {name: state for state, name in STATE_NAMES.items()}
_UNLISTED = ("orphan_producer", "not_in_transaction", "epoch_mismatch")


def judge_visited(seen: OpenTransaction, transaction_version: int) -> Judgement:
    """Judges by the visit alone."""
    owner = seen.owner
    if seen.doubt is not None:
        return Judgement(UNACCOUNTED, seen.doubt)
    if owner is None:
        return Judgement("orphan_producer", "every coordinator was asked" + OUTCOME_UNKNOWN)
    if owner.lists_partition:
        if owner.producer_epoch > seen.producer_epoch:
            return Judgement("epoch_mismatch", LISTED_LATER)
        return Judgement("open", "listed by its coordinator")
    state = OwnerState(
        True, _STATES.get(owner.state), owner.producer_epoch, transaction_version, None
    )
    return Judgement(
        "epoch_mismatch" if state.has_fenced(seen.producer_epoch) else "not_in_transaction",
        f"owner in {owner.state}, epoch {owner.producer_epoch}{OUTCOME_UNKNOWN}",
    )


def judge_with_visit(txn: PartitionTransaction, producer_id: int) -> Judgement:
    """Judges by the logs and, in a fetched copy, the visit. That decides whether it hangs; the logs add how."""
    visit, logged = txn.partition.visit, txn.judge()
    if visit is None or txn.marker is not None:
        return logged
    seen = visit.find_open(producer_id, txn.first_offset)
    if seen is None:
        if txn.first_offset >= visit.end_offset or logged.judgement == "context":
            return logged
        return Judgement("in_flight", "it ended while the cluster was fetched")
    live = judge_visited(seen, visit.transaction_version)
    if live.judgement == "open":
        return logged if logged.judgement in ("open", "past_deadline") else live
    if live.judgement == UNACCOUNTED:
        is_prepared = any(expected.state in PREPARE for expected in txn.transactions)
        return live if logged.judgement == "in_flight" and is_prepared else logged
    # The visit has seen the partition and the coordinator at one instant.
    logged = txn._replace(
        partition=txn.partition._replace(is_one_instant=True),
        coordinator=txn.coordinator._replace(read_until_ms=ALWAYS),
    ).judge()
    if live.reason == LISTED_LATER or logged.judgement == "open":
        return live._replace(reason=LISTED_LATER, zombie=logged.zombie)
    return logged if logged.judgement in _UNLISTED else live
