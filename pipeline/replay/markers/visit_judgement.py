"""Decides whether open records hang by what a running cluster said about them (`bronze/cluster/visit/cluster.py`).

`judge_visited` judges by that visit alone, as `blocked` does. The first row that fits gives the result.

| Row | What the coordinators answered                   | And                                | Result                 |
|-----|--------------------------------------------------|------------------------------------|------------------------|
|   1 | An ACL may hide the owner (`--scope topics`)     | It is older than any timeout       | unaccounted            |
|   2 | An ACL may hide the owner                        |                                    | open                   |
|   3 | The answers leave a doubt                        |                                    | unaccounted            |
|   4 | No owner                                         | The coordinator's log has one      | unaccounted            |
|   5 | No owner                                         |                                    | orphan_producer !      |
|   6 | The owner lists the partition                    | It has a later epoch               | epoch_mismatch         |
|   7 | The owner lists the partition                    | The records have the last epoch    | unaccounted !          |
|   8 | The owner lists the partition                    | Its deadline passed long ago       | unaccounted            |
|   9 | The owner lists the partition                    |                                    | open                   |
|  10 | The owner does not list the partition            | It fenced the epoch of the records | epoch_mismatch !       |
|  11 | The owner does not list the partition            |                                    | not_in_transaction !   |

`!` The records get an outcome (`outcome.py`). As in `txn_judgement.py`, **no abort is advised without one.**

A fetched copy has a visit and logs, and the logs were read after the visit. `judge_with_visit` chooses between the
result above and that of `txn_judgement.py`. Again, the first row that fits decides.

| Row | What the visit says                      | What the logs say                  | Whose result counts            |
|-----|------------------------------------------|------------------------------------|--------------------------------|
|  12 | No visit, or it did not cover the offset | Anything                           | logs                           |
|  13 | Anything                                 | A marker has ended the records     | logs                           |
|  14 | The leader did not hold them open        | `context`                          | logs                           |
|  15 | The leader did not hold them open        | Anything else                      | neither: `in_flight`           |
|  16 | May be listed (rows 1, 2, 7, 8, 9)       | `past_deadline`                    | logs                           |
|  17 | `open` (rows 2, 9)                       | `open`                             | logs                           |
|  18 | May be listed                            | Anything else                      | visit                          |
|  19 | Could not tell (rows 3, 4)               | `in_flight` while in Prepare*      | visit                          |
|  20 | Could not tell                           | Anything else                      | logs                           |
|  21 | A hang (rows 5, 6, 10, 11)               | Listed since; or it is row 6       | visit, without an outcome      |
|  22 | A hang                                   | They hang, and are not listed      | logs, with the visit's outcome |
|  23 | A hang                                   | Anything else                      | visit                          |

For example, the visit finds that the owner does not list the partition (row 11). Before the logs are read, the owner
begins a transaction there. Its marker will end the records, and an abort could discard a part of it. So the records
keep the label of the visit, but get no outcome (row 21).

The next step is `detect/hanging_transaction.py`, and for `blocked` it is `answers/live/blocked.py`.

Tests: `tests/replay/test_judgement_tables.py` has a case for each row. Beside it, `test_visit_judgement.py` tests the
conditions.
"""

from pipeline.replay.coordinator.transaction_state import MAX_EPOCH, ONGOING, PREPARE
from pipeline.replay.log_coverage import ALWAYS, NEVER, PartitionVisit, Tolerances
from pipeline.replay.markers.labels import TxnJudgement
from pipeline.replay.markers.outcome import Records, decide_outcome
from pipeline.replay.markers.reasons import Reason
from pipeline.replay.markers.txn_evidence import OwnerState, TxnEvidence
from pipeline.replay.markers.txn_judgement import UNLISTED, Judgement, judge_txn
from pipeline.wire.sidecars.visit_file import OpenTransaction
from schemas.codes import STATE_NAMES, TWO_PHASE_TIMEOUT_MS

HIDDEN_OWNER = "__transaction_state has a transactional id for its producer, but no coordinator shows it to this user"
"""An authorizer can have rules that it does not show as ACLs. It cannot filter the records of a log."""
_SUSPECT_BUT_LISTED = (Reason.OLD_WITHOUT_OWNER, Reason.LAST_EPOCH, Reason.OVERDUE)
"""The reasons of rows 1, 7 and 8. A coordinator lists the transaction, or may list it unseen by this user."""
_STATES = {name: state for state, name in STATE_NAMES.items()}


def find_deadline(seen: OpenTransaction) -> int | None:
    """Returns when the coordinator has to abort a transaction that it lists, by its own clock."""
    owner = seen.owner
    if owner is None or not owner.lists_partition or owner.timeout_ms == TWO_PHASE_TIMEOUT_MS:
        return None
    return owner.start_ms + owner.timeout_ms


def was_overdue(seen: OpenTransaction, tolerances: Tolerances, written_ms: int = NEVER) -> bool:
    """Whether the visit came long after the deadline. `written_ms` is a broker's time from before the visit."""
    deadline_ms = find_deadline(seen)
    asked_ms = max(tolerances.copy_started_ms or NEVER, written_ms)
    if seen.hidden_since_ms is not None:
        age_ms = asked_ms - seen.hidden_since_ms
        return age_ms > tolerances.transaction_max_timeout_ms + tolerances.clock_skew_ms
    return deadline_ms is not None and tolerances.is_overdue(deadline_ms, asked_ms)


def judge_visited(
    seen: OpenTransaction,
    transaction_version: int,
    records: Records | None = None,
    *,
    is_overdue: bool = False,
) -> Judgement:
    """Takes what a visit saw of an open transaction, and returns the result of the first table.

    Args:
        transaction_version: That of the cluster.
        records: What the logs add about the outcome, if they were read.
        is_overdue: The result of `was_overdue`.
    """
    owner = seen.owner
    if seen.hidden_since_ms is not None:
        if is_overdue:  # Row 1
            return Judgement(TxnJudgement.UNACCOUNTED).with_reason(Reason.OLD_WITHOUT_OWNER)
        return Judgement(TxnJudgement.OPEN, "this user sees no transactional id for it")  # Row 2
    if seen.doubt is not None:  # Row 3
        return Judgement(TxnJudgement.UNACCOUNTED, seen.doubt)

    if owner is None:
        if records is not None and records.has_owner:  # Row 4
            return Judgement(TxnJudgement.UNACCOUNTED, HIDDEN_OWNER)
        return Judgement(  # Row 5
            TxnJudgement.ORPHAN_PRODUCER,
            "every coordinator was asked",
            outcome_basis=decide_outcome(records),
            can_commit=False,
        )

    if owner.lists_partition:
        if owner.producer_epoch > seen.producer_epoch:  # Row 6
            return Judgement(TxnJudgement.EPOCH_MISMATCH).with_reason(Reason.LISTED_LATER)
        if seen.producer_epoch == MAX_EPOCH:  # Row 7
            stuck = Judgement(
                TxnJudgement.UNACCOUNTED, outcome_basis=decide_outcome(records), can_commit=False
            )
            return stuck.with_reason(Reason.LAST_EPOCH)
        if is_overdue:  # Row 8
            return Judgement(TxnJudgement.UNACCOUNTED).with_reason(Reason.OVERDUE)
        return Judgement(TxnJudgement.OPEN, "its coordinator lists it")  # Row 9

    state = OwnerState(
        is_current=True,
        state=_STATES.get(owner.state),
        producer_epoch=owner.producer_epoch,
        transaction_version=transaction_version,
        append_ms=None,
    )
    if state.has_fenced(seen.producer_epoch):  # Row 10
        label = TxnJudgement.EPOCH_MISMATCH
    else:  # Row 11
        label = TxnJudgement.NOT_IN_TRANSACTION
    basis = decide_outcome(
        records,
        has_just_committed=state.has_just_committed(seen.producer_epoch),
        last_batch_ms=seen.last_timestamp_ms,
    )
    reason = f"the transactional id is in state {owner.state} with epoch {owner.producer_epoch}"
    return Judgement(label, reason, outcome_basis=basis, can_commit=True)


def judge_with_visit(txn: TxnEvidence, producer_id: int) -> Judgement:
    """Takes the evidence about a producer's partition transaction, and returns the result of the second table.

    The audit judges every input through this function. Without a visit, it returns the result of `judge_txn`.
    """
    by_logs = judge_txn(txn)
    visit = txn.partition.visit
    seen = visit.find_open(producer_id, txn.first_offset) if visit else None
    if visit is None or (seen is None and txn.first_offset >= visit.end_offset):  # Row 12
        return by_logs
    if txn.marker is not None:  # Row 13
        return by_logs
    if seen is None:
        if by_logs.judgement == TxnJudgement.CONTEXT:  # Row 14
            return by_logs
        return Judgement(TxnJudgement.IN_FLIGHT, "it ended while the cluster was fetched")  # Row 15

    by_visit = _judge_visited_in_copy(txn, seen, visit)
    if by_visit.judgement == TxnJudgement.OPEN or by_visit.reason_code in _SUSPECT_BUT_LISTED:
        if by_logs.judgement == TxnJudgement.PAST_DEADLINE:  # Row 16
            return by_logs
        if by_visit.judgement == by_logs.judgement == TxnJudgement.OPEN:  # Row 17
            return by_logs
        return by_visit  # Row 18

    if by_visit.judgement == TxnJudgement.UNACCOUNTED:
        is_prepared = any(expected.state in PREPARE for expected in txn.transactions)
        if by_logs.judgement == TxnJudgement.IN_FLIGHT and is_prepared:  # Row 19
            return by_visit
        return by_logs  # Row 20

    return _combine_hang(by_visit, judge_txn(_as_one_instant(txn)))


def _combine_hang(by_visit: Judgement, by_logs: Judgement) -> Judgement:
    """Takes a hang that the visit has proven and the result of the logs, and returns one result.

    The visit saw both sides at one instant, so `by_logs` is judged as if the logs showed one instant too.
    """
    # The owner may have added the partition after the visit, with the epoch of the records or with a later one.
    is_listed_since = (
        by_logs.judgement == TxnJudgement.OPEN or by_logs.reason_code is Reason.LISTED_LATER
    )
    if is_listed_since or by_visit.reason_code is Reason.LISTED_LATER:  # Row 21
        return Judgement(by_visit.judgement, zombie=by_logs.zombie).with_reason(Reason.LISTED_LATER)
    if by_logs.judgement in UNLISTED:  # Row 22
        # The logs know how it came to hang. The visit's outcome also covers the batches that were not fetched.
        return by_logs._replace(
            outcome_basis=by_visit.outcome_basis, can_commit=by_visit.can_commit
        )
    return by_visit  # Row 23


def _judge_visited_in_copy(
    txn: TxnEvidence, seen: OpenTransaction, visit: PartitionVisit
) -> Judgement:
    """Returns the result of `judge_visited`, with what the fetched logs add about the age and the outcome."""
    seen = seen.with_open_time(txn.after_ms)
    records = describe_visited(txn, seen, visit.end_offset)
    seems_overdue = was_overdue(seen, txn.tolerances, txn.last_ms or NEVER)
    is_overdue = seems_overdue and not _has_ended_since(txn, seen)
    return judge_visited(seen, visit.transaction_version, records, is_overdue=is_overdue)


def find_listed_start(txn: TxnEvidence, producer_id: int) -> int | None:
    """Returns when the transaction of open records began, if the visit saw it list the partition with their epoch.

    That is the column `listed_start_ms` of `silver.partition_txn`.
    """
    visit = txn.partition.visit
    if visit is None or txn.marker is not None or txn.first_offset >= visit.end_offset:
        return None
    seen = visit.find_open(producer_id, txn.first_offset)
    if seen is None or seen.owner is None or seen.first_offset != txn.first_offset:
        return None
    is_listed = seen.owner.lists_partition and seen.owner.producer_epoch == txn.min_epoch
    return seen.owner.start_ms if is_listed else None


def _has_ended_since(txn: TxnEvidence, seen: OpenTransaction) -> bool:
    """Whether the coordinator's log, which is read after the visit, has a decision for the transaction."""
    return seen.owner is not None and any(
        expected.start_ms == seen.owner.start_ms and expected.state != ONGOING
        for expected in txn.transactions
    )


def describe_visited(txn: TxnEvidence, seen: OpenTransaction, end_offset: int) -> Records | None:
    """Describes the records of a transaction that a visit saw open, from logs that were read after the visit.

    The partition was read up to `end_offset`, and the producer may have written more behind that.
    """
    return (
        _as_one_instant(txn)
        ._replace(
            max_epoch=max(txn.max_epoch, seen.producer_epoch),
            # These two can only weaken the proof, so a client's timestamp may count.
            after_ms=min(txn.after_ms or ALWAYS, seen.last_timestamp_ms),
            max_epoch_before=0 if seen.coordinator_epoch >= 0 else txn.max_epoch_before,
            batch_count=txn.batch_count if seen.high_watermark <= end_offset else None,
        )
        .describe_records()
    )


def _as_one_instant(txn: TxnEvidence) -> TxnEvidence:
    """Returns the evidence as if both logs had been copied at one instant, from the current leaders.

    That is how the visit saw them.
    """
    return txn._replace(
        partition=txn.partition._replace(is_one_instant=True, may_be_former_leader=False),
        coordinator=txn.coordinator._replace(read_until_ms=ALWAYS, may_be_former_leader=False),
    )
