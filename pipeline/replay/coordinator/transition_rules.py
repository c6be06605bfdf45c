"""Which records may follow each other for one transactional id, and why the coordinator wrote them.

Sources: `TransactionMetadata.prepareTransition` and `completeTransitionTo`, `TransactionCoordinator`, KIP-98, KIP-360,
KIP-890.

Tests: `tests/replay/test_coordinator.py`, `tests/replay/test_coordinator_facts.py`.
"""

from pipeline.replay.coordinator.transaction_state import (
    COMPLETE,
    COMPLETE_COMMIT,
    EMPTY,
    IN_PROGRESS,
    LEGAL_PREVIOUS,
    MAX_EPOCH,
    ONGOING,
    PREPARE,
    PREPARE_ABORT,
    PREPARE_COMMIT,
    TxnRecord,
    get_state_name,
    list_partitions,
)

FAILED_APPEND_MS = 1000
"""An append fails only after a wait for the followers, so two steps that are closer than this both succeeded."""


def explain_impossible_record(record: TxnRecord) -> str | None:
    """Returns why no coordinator writes this record (Kafka: `TransactionLog.valueToBytes`), or None."""
    if record.state is not None and record.state not in LEGAL_PREVIOUS:
        return f"{get_state_name(record.state)} is never written to the log"
    if record.state == EMPTY and record.partitions:
        return "Empty is never written with partitions"
    return None


def find_violation(last: TxnRecord, record: TxnRecord, version: int) -> tuple[str, str] | None:
    """Returns the class and explanation of the rule that the step from `last` to `record` breaks."""
    state = record.state
    if state is None:
        if last.state in IN_PROGRESS:
            return (
                "illegal_transition",
                f"the id was removed while it was in state {get_state_name(last.state)}",
            )
        return None
    if has_forgotten_producer_id(last, record):
        return "forgotten_producer_id", _describe_epoch_step(last, record)
    if last.state not in LEGAL_PREVIOUS[state]:
        return "illegal_transition", f"{get_state_name(last.state)} -> {get_state_name(state)}"
    if state == PREPARE_ABORT and last.state != ONGOING and version < 2:
        return (
            "illegal_transition",
            f"{get_state_name(last.state)} -> PrepareAbort needs transaction.version 2",
        )
    violation = _find_epoch_violation(last, record, version)
    if violation is not None:
        return violation
    if last.state == ONGOING and record.partitions != last.partitions:
        if state in PREPARE:
            return (
                "partition_set_shrank",
                "the decision must list the same partitions as the Ongoing record before it",
            )
        if not set(list_partitions(record)).issuperset(list_partitions(last)):
            return (
                "partition_set_shrank",
                "an Ongoing record must list all partitions of the Ongoing record before it",
            )
    if state != EMPTY and record.txn_timeout_ms != last.txn_timeout_ms:
        detail = (
            f"the timeout changed from {last.txn_timeout_ms} ms to {record.txn_timeout_ms} ms without "
            "InitProducerId"
        )
        return "timeout_changed", detail
    return None


def has_forgotten_producer_id(last: TxnRecord, record: TxnRecord) -> bool:
    """Whether the coordinator did not know the id's producer id. No failed append explains that.

    InitProducerId takes a new producer id only for an unknown transactional id, or when the epochs are used up. A
    commit of version 2 that takes the last epoch always chooses a new one. An abort by the coordinator may keep it.
    """
    is_same_id = record.producer_id == last.producer_id
    if record.state == EMPTY:
        return not is_same_id and last.state in IN_PROGRESS and last.producer_epoch < MAX_EPOCH - 1
    return (
        is_same_id
        and last.producer_epoch == record.producer_epoch == MAX_EPOCH
        and (last.state, record.state) == (PREPARE_COMMIT, COMPLETE_COMMIT)
        and last.client_transaction_version == 2
    )


def _find_epoch_violation(
    last: TxnRecord, record: TxnRecord, version: int
) -> tuple[str, str] | None:
    state = record.state
    is_same_id = record.producer_id == last.producer_id
    bump = record.producer_epoch - last.producer_epoch
    if state == EMPTY:
        # Only a fence takes the last epoch; InitProducerId takes another producer id instead.
        is_next = bump >= 0 and record.producer_epoch < MAX_EPOCH
        is_legal = is_next if is_same_id else record.producer_epoch == 0
    elif state == ONGOING:
        is_legal = is_same_id and bump == 0
    elif state in PREPARE:
        is_version_2_abort = version == 2 and state == PREPARE_ABORT
        if is_version_2_abort and is_same_id and bump == 2:
            return "double_epoch_bump", _describe_epoch_step(last, record)
        is_legal = is_same_id and _may_prepare_with_bump(last, state, bump, version)
    else:
        is_legal = bump == 0 if is_same_id else _is_rotation(last, record)
    return None if is_legal else ("epoch_rule", _describe_epoch_step(last, record))


def _may_prepare_with_bump(last: TxnRecord, state: int | None, bump: int, version: int) -> bool:
    usual_bump = 1 if version == 2 else 0
    # Under version 0 and 1 a fence may jump: failed attempts burn epochs in memory (KAFKA-9666).
    is_burnt = version < 2 and state == PREPARE_ABORT and bump >= 0
    is_exhausted = last.producer_epoch >= MAX_EPOCH - 1 and bump in (0, 1)
    return bump == usual_bump or is_burnt or is_exhausted


def _is_rotation(last: TxnRecord, record: TxnRecord) -> bool:
    """Whether a new producer id follows one that has used up its epochs."""
    is_announced_id = last.next_producer_id in (record.producer_id, None, -1)
    return last.producer_epoch == MAX_EPOCH and record.producer_epoch == 0 and is_announced_id


def _describe_epoch_step(last: TxnRecord, record: TxnRecord) -> str:
    return (
        f"producer {last.producer_id} epoch {last.producer_epoch} {get_state_name(last.state)} -> "
        f"producer {record.producer_id} epoch {record.producer_epoch} {get_state_name(record.state)}"
    )


def could_have_failed(last: TxnRecord, record: TxnRecord) -> bool:
    """Whether enough time lies between two records for the append of the first to have failed."""
    if last.append_ms is None or record.append_ms is None:
        return False
    return record.append_ms - last.append_ms >= FAILED_APPEND_MS


def is_repeat(last: TxnRecord, record: TxnRecord, violation: str) -> bool:
    """Whether a record that breaks a rule only repeats the last step, or replaces one Prepare* by another."""
    if violation == "partition_set_shrank" and not could_have_failed(last, record):
        return False
    if record.producer_id != last.producer_id:
        return False
    bump = record.producer_epoch - last.producer_epoch
    if record.state in PREPARE and last.state in PREPARE:
        # Only a fence takes another epoch the second time. A client repeats EndTxn with the same epoch.
        return bump == 0 or (bump == 1 and record.state == PREPARE_ABORT)
    return record.state == last.state and bump == 0


def is_of_later_transaction(last: TxnRecord, record: TxnRecord) -> bool:
    """Whether records between the two are missing, and the second belongs to another transaction.

    This happens when a segment is copied just before the cleaner merges the following segments into it. A transaction
    keeps its start time until it is complete (Kafka: `TransactionMetadata.txnStartTimestamp`).
    """
    if last.state not in IN_PROGRESS or record.state in (EMPTY, None):
        return False
    if record.state in COMPLETE and last.state == ONGOING:
        return True
    return None not in (last.start_ms, record.start_ms) and last.start_ms != record.start_ms


def infer_cause(last: TxnRecord, record: TxnRecord, version: int, ongoing_ms: int | None) -> str:
    """Returns why the coordinator wrote a record. `ongoing_ms` stands in for a start time that the record lacks."""
    state = record.state
    if state == ONGOING:
        return "add_partitions"
    if state in COMPLETE:
        return "complete"
    if state == PREPARE_COMMIT:
        return "client_commit"
    if state is None:
        return "expiry"
    bump = record.producer_epoch - last.producer_epoch
    if state == EMPTY:
        if record.producer_id != last.producer_id:
            return "epoch_exhausted" if last.producer_epoch >= MAX_EPOCH - 1 else "init_again"
        return "init_again" if bump else "init_retry"
    if last.state != ONGOING:
        return "empty_abort"
    if bump <= 0:
        return "client_abort"
    start_ms = ongoing_ms if record.start_ms is None else record.start_ms
    if (
        start_ms is not None
        and record.append_ms is not None
        and record.append_ms - start_ms >= record.txn_timeout_ms
    ):
        return "timeout"
    return "fence" if version < 2 or bump == 2 else "client_abort"
