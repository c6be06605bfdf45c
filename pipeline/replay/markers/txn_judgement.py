"""Decides whether open records hang, and whether the advice for them may have an abort.

Records are open if they are transactional and no marker of their producer follows them in the partition. Their owner is
the transactional id that holds or held their producer id. `judge_txn` takes three steps.

Step 1 looks the records up in this table. The first row that fits gives the result. "Their transaction" is the newest
one that lists the partition and may have written them.

| Row | What the coordinator knows         | How far the logs were read                       | Result                 |
|-----|------------------------------------|--------------------------------------------------|------------------------|
|     | THE FIRST BATCH IS CUT AWAY        |                                                  |                        |
|   1 | Anything                           | A later producer snapshot does not hold it open  | context                |
|   2 | Anything                           | No later snapshot, and batches are missing       | unaccounted            |
|     | THEIR TRANSACTION IS ONGOING       |                                                  |                        |
|   3 | It has the last epoch, 32767       | The coordinator ran long past the deadline       | past_deadline !        |
|   4 | It has another epoch               | The coordinator ran long past the deadline       | past_deadline          |
|   5 | It has the last epoch              | Any                                              | unaccounted !          |
|   6 | Its deadline                       | Long past the deadline, unless a clock is wrong  | unaccounted            |
|   7 | When it added the partition        | Only the partition shows a later marker          | unaccounted            |
|   8 | Its deadline                       | Probably past the ABORT that the timeout causes  | unaccounted            |
|   9 | Anything else                      | Any                                              | open                   |
|     | THEIR TRANSACTION IS DECIDED       |                                                  |                        |
|  10 | It is in Prepare*                  | The coordinator waited too long for the marker   | prepare_stuck          |
|  11 | It is complete; epoch is fenced    | Far enough to prove that its marker is missing   | epoch_mismatch !       |
|  12 | It is complete                     | Far enough to prove that its marker is missing   | not_in_transaction !   |
|  13 | It is prepared or complete         | Probably past the time when its marker was due   | unaccounted            |
|  14 | It is prepared or complete         | Not as far as that                               | in_flight              |
|     | NO TRANSACTION FITS THEM           |                                                  |                        |
|  15 | Anything                           | A lost segment may hold the owner's last record  | owner_not_copied *     |
|  16 | Anything                           | The coordinator's log was not read               | owner_not_copied *     |
|  17 | No owner                           | The cleaner may have removed the transaction     | owner_not_copied *     |
|  18 | No owner                           | The coordinator's log may end too early          | unaccounted *          |
|  19 | No owner                           | Far enough                                       | orphan_producer !      |
|  20 | The owner has an older epoch       | The coordinator's log ends before the records    | unaccounted            |
|  21 | An owner                           | The coordinator's log may end too early          | unaccounted *          |
|  22 | An owner                           | The cleaner may have removed the transaction     | unaccounted *          |
|  23 | The owner fenced their epoch       | Far enough                                       | epoch_mismatch !       |
|  24 | The owner did not fence it         | Far enough                                       | not_in_transaction !   |

`*` The result is `owner_not_copied_late` if the records have been open for longer than any timeout allows.
`!` Step 3 adds an outcome, unless step 2 changes the result or its reason.

The records hang if the result is `orphan_producer`, `not_in_transaction`, `epoch_mismatch`, `prepare_stuck` or
`past_deadline`. With `unaccounted` and `owner_not_copied` they may hang, so no run passes. `labels.py` explains each.

Step 2 applies the list `CORRECTIONS`, in its order. No correction can turn another result into a hang.

Step 3 adds the outcome, which says whether the records were committed (`outcome.py`). **Without an outcome, no abort
is advised.** Open records get one in three cases only, and never from the log of a former leader (`_needs_outcome`):

* They hang, and no marker of a coordinator will end them (rows 11, 12, 19, 23 and 24).
* They have the last producer epoch, at which some brokers cannot end a transaction (rows 3 and 5).
* A commit of their producer has lost its marker here, and probably wrote them (`_note_lost_commit`).

With an outcome, the table in `detect/hangs/advice.py` decides. In short, it advises an abort if the records were not
committed, or if no commit can end them any more. If nothing points either way, it offers both an abort and a commit.
A dump text never leads to an abort.

For example, producer 7 wrote a batch to `orders-0` at 10:00, after its transaction had ended. Both logs are whole and
go on until 10:30. No transaction fits the batch, and the owner still has the same epoch: that is row 24. No correction
applies. The outcome is "not committed", so the advice is to check the running cluster and then to abort.

The conditions of the rows are methods of `TxnEvidence` (`txn_evidence.py`). If a running cluster was asked too,
`visit_judgement.py` weighs its answer against this one. The next step is `detect/hanging_transaction.py`, which turns
the result into a finding.

Tests: `tests/replay/test_judgement_tables.py` has a case for each row and each correction. Beside it,
`test_txn_judgement.py`, `test_hang_boundaries.py` and `test_hang_resolution.py` test the conditions.
"""

from typing import NamedTuple

from pipeline.replay.coordinator.transaction_state import MAX_EPOCH, ONGOING, PREPARE
from pipeline.replay.log_coverage import NEVER
from pipeline.replay.markers import stray_records
from pipeline.replay.markers.alignment import COMMIT
from pipeline.replay.markers.expected_markers import ExpectedMarker
from pipeline.replay.markers.labels import MarkerAlignment, MarkerStatus, TxnJudgement
from pipeline.replay.markers.outcome import Basis, decide_outcome
from pipeline.replay.markers.reasons import SENTENCES, Reason
from pipeline.replay.markers.txn_evidence import ClosingMarker, OwnerState, TxnEvidence
from schemas.codes import MAX_CLOCK_SKEW_MS, STATE_NAMES, TWO_PHASE_TIMEOUT_MS

UNLISTED = (
    TxnJudgement.ORPHAN_PRODUCER,
    TxnJudgement.NOT_IN_TRANSACTION,
    TxnJudgement.EPOCH_MISMATCH,
)
"""Judgements of a hanging transaction that its coordinator does not list, and so will never end."""
_NEED_THE_END = (
    *UNLISTED,
    TxnJudgement.PREPARE_STUCK,
    TxnJudgement.PAST_DEADLINE,
    TxnJudgement.OWNER_NOT_COPIED_LATE,
    TxnJudgement.UNACCOUNTED,
)
"""Judgements that rest on the absence of a marker up to the end of the partition's log."""
_NOT_FAR_ENOUGH = (
    "no transaction lists it, but it may have begun after the copied coordinator log ends"
)
_CUT = "it begins before the complete part of the partition's log"
_OLDER_FILE = "the coordinator's file is older than the data"


class Judgement(NamedTuple):
    """The columns of `silver.partition_txn` that classify a partition transaction.

    Attributes:
        judgement: A `TxnJudgement`. It is None if a marker has ended the records.
        reason: A sentence for people. No code reads it.
        outside: How the records came to be outside a transaction (`stray_records.py`). `zombie` is decided there too.
        outcome_basis: Whether the records were committed, and what that rests on. If it is None, no abort is advised.
        can_commit: Whether a commit of the owner can still end the records. It is set together with the outcome.
        reason_code: The reason as a value, where findings or advice depend on it.
    """

    judgement: str | None = None
    reason: str | None = None
    outside: str | None = None
    zombie: str | None = None
    outcome_basis: Basis | None = None
    can_commit: bool | None = None
    reason_code: Reason | None = None

    def with_reason(self, code: Reason) -> Judgement:
        """Sets the code of the reason, and its sentence."""
        return self._replace(reason=SENTENCES[code], reason_code=code)


def judge_txn(txn: TxnEvidence) -> Judgement:
    """Takes the evidence about a partition transaction, open or ended, and returns what the logs say about it."""
    if txn.marker is not None:
        return _judge_ended(txn, txn.marker)
    result = _look_up(txn)
    for correct in CORRECTIONS:
        result = correct(txn, result)
    if _needs_outcome(txn, result):
        return _add_outcome(txn, result)
    return result


# Step 1: the table.


def _look_up(txn: TxnEvidence) -> Judgement:
    """Takes open records, and returns the result of the first row that fits them."""
    if txn.is_cut():
        snapshot = txn.partition.state
        if snapshot is not None and txn.first_offset < snapshot.offset:
            if not snapshot.holds_open(txn.first_offset):  # Row 1
                return Judgement(TxnJudgement.CONTEXT, _CUT)
        elif txn.first_offset < txn.partition.unbroken_offset:  # Row 2
            return Judgement(TxnJudgement.UNACCOUNTED).with_reason(Reason.BROKEN_LOG)

    own = txn.find_own_transaction()
    if own is None:
        return _look_up_unlisted(txn)
    if own.state == ONGOING:
        return _look_up_ongoing(txn, own)
    return _look_up_decided(txn, own)


def _look_up_ongoing(txn: TxnEvidence, own: ExpectedMarker) -> Judgement:
    """Takes open records and their Ongoing transaction. They are legally open, unless that should have ended."""
    overdue_ms = txn.measure_overdue_ms(own)
    allowed_ms = txn.tolerances.abort_scan_ms + txn.tolerances.patience_ms
    is_past_deadline = overdue_ms is not None and overdue_ms > allowed_ms
    has_last_epoch = own.producer_epoch == MAX_EPOCH

    if is_past_deadline and has_last_epoch:  # Row 3
        return Judgement(TxnJudgement.PAST_DEADLINE).with_reason(Reason.LAST_EPOCH)
    if is_past_deadline:  # Row 4
        reason = f"the coordinator was still running {overdue_ms} ms after the deadline"
        return Judgement(TxnJudgement.PAST_DEADLINE, reason)
    if has_last_epoch:  # Row 5
        return Judgement(TxnJudgement.UNACCOUNTED).with_reason(Reason.LAST_EPOCH)
    if txn.seems_overdue(own):  # Row 6
        return Judgement(TxnJudgement.UNACCOUNTED).with_reason(Reason.OVERDUE)
    if txn.may_have_ended_before(own):  # Row 7
        return Judgement(TxnJudgement.UNACCOUNTED, _OLDER_FILE)
    if txn.should_have_timed_out(own):  # Row 8
        reason = "the transaction that lists it should have timed out"
        return Judgement(TxnJudgement.UNACCOUNTED, reason)
    # Row 9
    if own.txn_timeout_ms == TWO_PHASE_TIMEOUT_MS:
        reason = "it is part of a two-phase commit, which has no deadline"
    elif overdue_ms is None:
        reason = "its coordinator lists it"
    else:
        reason = "its coordinator lists it, and its deadline has not passed"
    return Judgement(TxnJudgement.OPEN, reason)


def _look_up_decided(txn: TxnEvidence, own: ExpectedMarker) -> Judgement:
    """Takes open records and their prepared or complete transaction. `expected_markers.py` gave that its status."""
    is_prepared = own.state in PREPARE
    if is_prepared:
        progress = f"{own.transactional_id} is in {STATE_NAMES[own.state]}"
    else:
        progress = f"its transaction is complete, and the status of its marker is {own.status}"
    # Under version 2 the epoch names the transaction. Otherwise the producer may have begun another one since.
    is_marker_lost = (
        not is_prepared
        and own.status == MarkerStatus.MISSING
        and (own.transaction_version == 2 or txn.would_show_transaction())
    )
    loss = Reason.LOST_COMMIT if own.outcome == COMMIT else Reason.LOST_ABORT

    if is_prepared and own.status == MarkerStatus.PREPARE_STUCK:  # Row 10
        return Judgement(TxnJudgement.PREPARE_STUCK, progress)
    if is_marker_lost and txn.is_fenced():  # Row 11
        return Judgement(TxnJudgement.EPOCH_MISMATCH).with_reason(loss)
    if is_marker_lost:  # Row 12
        return Judgement(TxnJudgement.NOT_IN_TRANSACTION).with_reason(loss)
    if txn.should_have_marker(own):  # Row 13
        reason = "its transaction was decided long before, but no marker follows"
        return Judgement(TxnJudgement.UNACCOUNTED, reason)
    return Judgement(TxnJudgement.IN_FLIGHT, progress)  # Row 14


def _look_up_unlisted(txn: TxnEvidence) -> Judgement:
    """Takes open records that no transaction fits. They hang only if the coordinator's log would show one."""
    if txn.may_lack_newest_owner_record():  # Row 15
        return _judge_not_copied(txn, "a segment of __transaction_state is missing or damaged")
    if not txn.coordinator.is_read:  # Row 16
        if txn.owner is None:
            return _judge_not_copied(txn, "not every coordinator partition is in the copy")
        return _judge_not_copied(txn, "its coordinator partition is not in the copy")
    if txn.owner is None:
        return _look_up_without_owner(txn)
    return _look_up_with_owner(txn, txn.owner)


def _look_up_without_owner(txn: TxnEvidence) -> Judgement:
    """Goes on with `_look_up_unlisted` if no coordinator's log has a transactional id for the producer id."""
    if txn.may_be_cleaned():  # Row 17
        reason = "a part of the coordinator's history is missing since the transaction began"
        return _judge_not_copied(txn, reason)
    if not txn.would_show_transaction():  # Row 18
        return _judge_undecided(txn, _NOT_FAR_ENOUGH)
    return Judgement(TxnJudgement.ORPHAN_PRODUCER, "every coordinator partition was read")  # Row 19


def _look_up_with_owner(txn: TxnEvidence, owner: OwnerState) -> Judgement:
    """Goes on with `_look_up_unlisted` if a transactional id holds or held the producer id."""
    has_older_epoch = owner.producer_epoch is not None and owner.producer_epoch < txn.max_epoch
    # A log that is complete from offset 0 holds every transaction of a past epoch. That needs no clock.
    holds_whole_epoch = owner.is_past(txn.max_epoch) and txn.coordinator.frontier_ms == NEVER

    if owner.is_current and has_older_epoch:  # Row 20
        return Judgement(TxnJudgement.UNACCOUNTED, _OLDER_FILE)
    if not holds_whole_epoch and not txn.would_show_transaction():  # Row 21
        return _judge_undecided(txn, _NOT_FAR_ENOUGH)
    if not txn.is_one_instant() and txn.may_be_cleaned():  # Row 22
        reason = "compaction may have removed the coordinator's records of the transaction"
        return _judge_undecided(txn, reason)
    reason = _describe_owner(owner)
    if txn.is_fenced():  # Row 23
        return Judgement(TxnJudgement.EPOCH_MISMATCH, reason, zombie=stray_records.AFTER_FENCE)
    outside = stray_records.classify_outside(txn, owner.state)
    return Judgement(TxnJudgement.NOT_IN_TRANSACTION, reason, outside=outside)  # Row 24


def _judge_not_copied(txn: TxnEvidence, reason: str) -> Judgement:
    """Returns the table's `owner_not_copied *`, and adds the age of the records to the reason."""
    reason = f"{reason}; it has been open for at least {txn.measure_age_ms()} ms"
    if _is_older_than_any_timeout(txn):
        return Judgement(TxnJudgement.OWNER_NOT_COPIED_LATE, reason)
    return Judgement(TxnJudgement.OWNER_NOT_COPIED, reason)


def _judge_undecided(txn: TxnEvidence, reason: str) -> Judgement:
    """Returns the table's `unaccounted *`. Young records may belong to a transaction that has just begun."""
    if _is_older_than_any_timeout(txn):
        return _judge_not_copied(txn, reason)
    return Judgement(TxnJudgement.UNACCOUNTED, reason)


def _is_older_than_any_timeout(txn: TxnEvidence) -> bool:
    limit_ms = txn.tolerances.transaction_max_timeout_ms + txn.tolerances.late_buffer_ms
    return txn.measure_age_ms() > limit_ms


def _describe_owner(owner: OwnerState) -> str:
    state = "no known state" if owner.state is None else STATE_NAMES.get(owner.state, owner.state)
    reason = f"the transactional id is in state {state} with epoch {owner.producer_epoch}"
    return f"{reason} of another producer id" if owner.is_replaced else reason


# Step 2: the corrections. Each takes the evidence and the result so far, and returns that result or another one.


def _keep_proven_accusations(txn: TxnEvidence, result: Judgement) -> Judgement:
    """Leaves in `outside` and `zombie` only what is proven. Rows 23 and 24 set them on suspicion."""
    proven = stray_records.keep_proven(
        txn, stray_records.Accusations(result.outside, result.zombie)
    )
    return result._replace(outside=proven.outside, zombie=proven.zombie)


def _doubt_if_replicas_disagree(txn: TxnEvidence, result: Judgement) -> Judgement:
    """Makes suspect records `unaccounted` if their start is cut, and only some replicas' snapshots hold them open."""
    if result.judgement in (TxnJudgement.OPEN, TxnJudgement.IN_FLIGHT, TxnJudgement.CONTEXT):
        return result
    if result.reason_code is Reason.BROKEN_LOG:
        return result
    snapshot = txn.partition.state
    if txn.is_cut() and snapshot is not None and txn.first_offset in snapshot.disputed:
        return Judgement(TxnJudgement.UNACCOUNTED).with_reason(Reason.DISPUTED)
    return result


def _doubt_if_start_is_cut(txn: TxnEvidence, result: Judgement) -> Judgement:
    """Makes records `unaccounted` that look healthy, but whose first batch is cut away.

    Without the markers before them, nothing shows that the listed transaction is their own. Only an Ongoing
    transaction in a current replica of the coordinator's log still counts.
    """
    is_stale = result.judgement == TxnJudgement.OPEN and not txn.coordinator.is_current
    if txn.is_cut() and (is_stale or result.judgement == TxnJudgement.IN_FLIGHT):
        return Judgement(TxnJudgement.UNACCOUNTED, f"its first batch is deleted; {result.reason}")
    return result


def _doubt_if_end_is_lost(txn: TxnEvidence, result: Judgement) -> Judgement:
    """Makes suspect records `unaccounted` if a damaged or missing end of the partition may hold their marker."""
    if result.judgement in _NEED_THE_END and txn.may_end_in_lost_part():
        return result._replace(judgement=TxnJudgement.UNACCOUNTED).with_reason(Reason.BROKEN_LOG)
    return result


def _doubt_if_leader_is_unconfirmed(txn: TxnEvidence, result: Judgement) -> Judgement:
    """Makes hanging records `unaccounted` if a log may come from a former leader, whose successor has more."""
    if result.judgement in UNLISTED and txn.may_be_from_former_leader():
        return Judgement(TxnJudgement.UNACCOUNTED).with_reason(Reason.FORMER_LEADER)
    return result


def _doubt_if_clocks_are_unknown(txn: TxnEvidence, result: Judgement) -> Judgement:
    """Makes hanging records `unaccounted` if only their age proves the hang, and two clocks may differ by any time."""
    if result.judgement not in UNLISTED or txn.are_clocks_bounded:
        return result
    earlier = txn.partition.earlier
    if txn.after_ms is None or (earlier and txn.first_offset < earlier.offset):
        return result  # A checkpoint or an earlier copy shows the order.
    if txn.was_cut_before_copy():
        # This proof uses the given start of the copy, which the next correction checks.
        return result
    any_clocks = txn.tolerances._replace(clock_skew_ms=MAX_CLOCK_SKEW_MS)
    if _look_up(txn._replace(tolerances=any_clocks)).judgement in UNLISTED:
        return result
    return Judgement(TxnJudgement.UNACCOUNTED).with_reason(Reason.TWO_CLOCKS)


def _doubt_if_time_of_copy_is_needed(txn: TxnEvidence, result: Judgement) -> Judgement:
    """Makes hanging records `unaccounted` if they may be healthy in a copy that began earlier than it is said to.

    A visit needs no such time. A hang of row 11 or 12 stays, and shares the assumption of its missing marker
    (`detect/hangs/hang_assumptions.py`).
    """
    if result.judgement not in UNLISTED or txn.partition.visit is not None:
        return result
    if result.reason_code in (Reason.LOST_COMMIT, Reason.LOST_ABORT):
        return result
    undated = txn.distrust_time_of_copy()
    if _doubt_if_clocks_are_unknown(undated, _look_up(undated)).judgement in UNLISTED:
        return result
    return Judgement(TxnJudgement.UNACCOUNTED).with_reason(Reason.TIME_OF_COPY)


def _note_later_transaction(txn: TxnEvidence, result: Judgement) -> Judgement:
    """Gives hanging records the reason `LISTED_LATER` if an active transaction of their owner lists the partition.

    Its marker will end them too, and an abort could discard a part of that transaction. So they get no outcome.
    """
    if result.judgement in UNLISTED and txn.has_active_transaction():
        return result.with_reason(Reason.LISTED_LATER)
    return result


def _note_lost_commit(txn: TxnEvidence, result: Judgement) -> Judgement:
    """Gives records that are not proven to hang the reason `LOST_COMMIT`, if a commit without a marker wrote some.

    For example, a commit gets no marker here, and the producer's next transaction writes to the same partition. The
    records are legally open. But if that transaction aborts, its marker hides the committed records too.
    """
    if result.judgement not in (TxnJudgement.OPEN, TxnJudgement.UNACCOUNTED):
        return result
    if result.reason_code is not None:
        return result
    if txn.lacks_commit_marker() and decide_outcome(txn.describe_records()).points_to_commit:
        return result.with_reason(Reason.LOST_COMMIT)
    return result


def _note_end_of_text(txn: TxnEvidence, result: Judgement) -> Judgement:
    """Gives legally open records the reason `END_OF_TEXT` if they come from a dump text, which may be out of date."""
    is_plainly_open = result.judgement == TxnJudgement.OPEN and result.reason_code is None
    if is_plainly_open and txn.partition.is_text:
        return result.with_reason(Reason.END_OF_TEXT)
    return result


CORRECTIONS = (
    _keep_proven_accusations,  # Changes only `outside` and `zombie`.
    _doubt_if_replicas_disagree,  # A hang becomes `unaccounted`, and so gets no outcome.
    _doubt_if_start_is_cut,  # `open` or `in_flight` becomes `unaccounted`.
    _doubt_if_end_is_lost,  # A hang becomes `unaccounted`, and so gets no outcome.
    _doubt_if_leader_is_unconfirmed,  # A hang becomes `unaccounted`, and so gets no outcome.
    _doubt_if_clocks_are_unknown,  # A hang becomes `unaccounted`, and so gets no outcome.
    _doubt_if_time_of_copy_is_needed,  # A hang becomes `unaccounted`, and so gets no outcome.
    _note_later_transaction,  # A hang stays one, but gets no outcome.
    _note_lost_commit,  # `open` or `unaccounted` stays, but gets an outcome.
    _note_end_of_text,  # Changes only the reason.
)
"""All that changes the result of the table. Each correction gets the result of the one before it."""


# Step 3: the outcome.


def _needs_outcome(txn: TxnEvidence, result: Judgement) -> bool:
    """Takes open records and their corrected result, and says whether the advice needs to know their outcome."""
    if txn.may_be_from_former_leader():
        return False
    if result.judgement in UNLISTED:
        return result.reason_code is not Reason.LISTED_LATER
    return _is_stuck_at_last_epoch(txn, result) or result.reason_code is Reason.LOST_COMMIT


def _is_stuck_at_last_epoch(txn: TxnEvidence, result: Judgement) -> bool:
    """Whether row 3 or 5 applied, and the records themselves have the last epoch, not only their transaction."""
    return result.reason_code is Reason.LAST_EPOCH and txn.max_epoch == MAX_EPOCH


def _add_outcome(txn: TxnEvidence, result: Judgement) -> Judgement:
    """Returns the result with whether the records were committed, and whether a commit can still end them."""
    has_just_committed = txn.owner is not None and txn.owner.has_just_committed(txn.max_epoch)
    return result._replace(
        outcome_basis=decide_outcome(txn.describe_records(), has_just_committed=has_just_committed),
        can_commit=txn.has_current_owner() and not _is_stuck_at_last_epoch(txn, result),
    )


# Records that a marker has ended.


def _judge_ended(txn: TxnEvidence, marker: ClosingMarker) -> Judgement:
    """Takes records and their marker, and returns what they are accused of. They cannot hang, so they get no label.

    If an operator aborted them, they get an outcome, by which the detector `manual_abort` says what that has cost.
    """
    proven = stray_records.keep_proven(txn, stray_records.suspect_ended_records(txn, marker))
    result = Judgement(outside=proven.outside, zombie=proven.zombie)
    if txn.is_cut():
        result = Judgement(reason=_CUT)
    elif proven.zombie is None and stray_records.is_surely_ended_by_later_epoch(txn):
        result = result.with_reason(Reason.LATER_EPOCH)
    if marker.alignment == MarkerAlignment.MANUAL_ABORT:
        return _add_outcome(txn, result)
    return result
