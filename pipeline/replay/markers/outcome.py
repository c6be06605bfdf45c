"""Decides whether records that never got their own marker were committed. `blocked` and the audit both ask here.

A coordinator can commit a transaction although one partition gets no marker (KAFKA-20734). Those records hang like a
late write does, and an abort would hide them although their producer was told that they are committed. So the answer
is "not known" unless the logs prove another one for every batch.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from enum import StrEnum
from typing import NamedTuple

from pipeline.replay.coordinator.transaction_state import COMPLETE_COMMIT
from pipeline.replay.log_coverage import ALWAYS, NEVER
from pipeline.replay.markers.alignment import COMMIT
from pipeline.replay.markers.expected_markers import ExpectedMarker
from pipeline.replay.markers.labels import MarkerStatus

_BATCH_AGE_MS = 1_000
"""A client stamps a record before it adds the partition, which begins the transaction."""


class RecordOutcome(StrEnum):
    """The values of `gold.finding.record_outcome`."""

    NOT_COMMITTED = "not_committed"
    COMMITTED = "committed"
    UNKNOWN = "unknown"


class Basis(StrEnum):
    """What the outcome rests on. These are the values of `silver.partition_txn.outcome_basis`."""

    NO_TRANSACTION = "no_transaction"
    """No transaction of the coordinator can have written the records."""
    NO_COMMIT = "no_commit"
    """Transactions without a marker may have written them, but none of those was committed."""
    LOST_COMMIT = "lost_commit"
    """Every batch belongs to a commit whose marker was lost."""
    PARTLY_LOST_COMMIT = "partly_lost_commit"
    """A commit lost its marker here, but some of the batches may not belong to it."""
    SIGNS_OF_LOST_COMMIT = "signs_of_lost_commit"
    """Nothing is proven, but the owner shows what a lost commit leaves behind."""
    MARKERS_UNKNOWN = "markers_unknown"
    """A commit lists the partition, and the partition's log does not show whether it got its marker."""
    HISTORY_CUT = "history_cut"
    """The coordinator's log does not cover the time of every batch."""
    HISTORY_NOT_READ = "history_not_read"
    CONTRADICTED = "contradicted"
    """Two runs have proven opposite outcomes. Only `gold.proof` has this value and the next two."""
    COMMITTED_ELSEWHERE = "committed_elsewhere"
    """The epoch of every batch has a COMMIT marker in another partition. That commit is assumed to include this one."""
    PARTLY_COMMITTED_ELSEWHERE = "partly_committed_elsewhere"
    """The same holds only for the first batches."""

    @property
    def is_assumed(self) -> bool:
        return self in (Basis.COMMITTED_ELSEWHERE, Basis.PARTLY_COMMITTED_ELSEWHERE)

    @property
    def outcome(self) -> RecordOutcome:
        if self in (Basis.NO_TRANSACTION, Basis.NO_COMMIT):
            return RecordOutcome.NOT_COMMITTED
        is_committed = self in (Basis.LOST_COMMIT, Basis.COMMITTED_ELSEWHERE)
        return RecordOutcome.COMMITTED if is_committed else RecordOutcome.UNKNOWN

    @property
    def points_to_commit(self) -> bool:
        """Whether an abort would certainly or probably hide committed records."""
        return self.is_assumed or self in (
            Basis.LOST_COMMIT,
            Basis.PARTLY_LOST_COMMIT,
            Basis.SIGNS_OF_LOST_COMMIT,
            Basis.CONTRADICTED,
        )


class Records(NamedTuple):
    """The batches of one producer between two of its markers, and what the coordinator's log says about them.

    Attributes:
        min_epoch: The lowest epoch of the batches, or 0 if the first batches were not read.
        batch_count: None if not all batches were read.
        before_ms: The first batch was not written before this time; `NEVER` if that is not known.
        ended_ms: The time of the marker that ended the batches; `ALWAYS` while they are open.
        transactions: The producer's transactions that list the partition and may lack their marker in it.
        unended: Those of them that no later marker of the producer can have ended either.
        is_history_whole: The coordinator's log is unbroken from before the first batch until after the last one.
        is_log_whole: The partition was read from offset 0, so no marker can have been cut away.
        skew_ms: The largest tolerated difference between two brokers' clocks.
        has_owner: At the end of the coordinator's log, a transactional id holds the producer id.
    """

    min_epoch: int
    max_epoch: int
    batch_count: int | None
    before_ms: int
    ended_ms: int
    transactions: Sequence[ExpectedMarker]
    unended: Collection[ExpectedMarker]
    is_history_whole: bool
    is_log_whole: bool
    skew_ms: int
    has_owner: bool = False

    def may_belong_to(self, txn: ExpectedMarker) -> bool:
        """Times exclude only a transaction whose marker may exist, never a commit that is known to have lost it."""
        if (epoch := _identify_by_epoch(txn)) is not None:
            return self.min_epoch <= epoch <= self.max_epoch
        if not txn.may_have_epoch(self.min_epoch, self.max_epoch):
            return False
        if txn.added_ms is not None and txn.added_ms > self.ended_ms + self.skew_ms:
            return False
        is_lost = not txn.has_marker and (
            self.is_log_whole or txn.status in (MarkerStatus.MISSING, MarkerStatus.IN_FLIGHT)
        )
        return not self.begin_after(txn) or (
            is_lost and (txn.outcome == COMMIT or txn in self.unended)
        )

    def may_end_with(self, transactions: Sequence[ExpectedMarker], last_batch_ms: int) -> bool:
        """Whether a commit among some transactions has the epoch of the last batch, and holds its timestamp."""
        return any(
            txn.outcome == COMMIT
            and txn.may_have_epoch(self.max_epoch, self.max_epoch)
            and (txn.start_ms or ALWAYS) - _BATCH_AGE_MS < last_batch_ms < (txn.prepare_ms or NEVER)
            for txn in transactions
        )

    def begin_after(self, txn: ExpectedMarker) -> bool:
        return self.before_ms > (txn.complete_ms or ALWAYS) + self.skew_ms


def decide_outcome(
    records: Records | None, *, has_just_committed: bool = False, last_batch_ms: int = NEVER
) -> Basis:
    """Says whether the records were committed, and what that rests on.

    Args:
        records: None if the log of their coordinator was not read.
        has_just_committed: The last thing that their owner did was a commit that ended the epoch of the last batch.
        last_batch_ms: The timestamp of that batch, which is usually the client's. Both can only hold an abort back.
    """
    writers = list(filter(records.may_belong_to, records.transactions)) if records else []
    commits = [txn for txn in writers if txn.outcome == COMMIT or txn.state == COMPLETE_COMMIT]
    if records is None:
        basis = Basis.HISTORY_NOT_READ
    elif commits:
        basis = _weigh_commits(records, commits, has_other_writers=len(writers) > len(commits))
    elif not records.is_history_whole:
        basis = Basis.HISTORY_CUT
    elif records.may_end_with(records.transactions[-1:], last_batch_ms):
        return Basis.SIGNS_OF_LOST_COMMIT  # A clock may be wrong, and no later marker shows it.
    else:
        return Basis.NO_COMMIT if writers else Basis.NO_TRANSACTION
    is_within_commit = records is not None and records.may_end_with(commits, last_batch_ms)
    if (has_just_committed or is_within_commit) and not basis.points_to_commit:
        return Basis.SIGNS_OF_LOST_COMMIT
    return basis


def combine_outcomes(
    earlier: Basis, present: Basis | None, *, has_same_batches: bool
) -> Basis | None:
    """Adds what an earlier run knew about the records. This allows an abort only where that run allowed the same one.

    Args:
        present: None if this run leaves the outcome to a coordinator.
        has_same_batches: Otherwise the earlier run knew only some of them.
    """
    outcome = present.outcome if present else RecordOutcome.UNKNOWN
    if earlier.outcome is RecordOutcome.NOT_COMMITTED:
        if outcome is RecordOutcome.COMMITTED:
            return Basis.CONTRADICTED
        is_forgotten = outcome is RecordOutcome.UNKNOWN and not (
            present and present.points_to_commit
        )
        return earlier if is_forgotten and has_same_batches else present
    if earlier is Basis.SIGNS_OF_LOST_COMMIT:
        knows_more = outcome is not RecordOutcome.UNKNOWN or present is Basis.PARTLY_LOST_COMMIT
        return present if knows_more else earlier
    if earlier is Basis.CONTRADICTED or outcome is RecordOutcome.NOT_COMMITTED:
        return Basis.CONTRADICTED
    if earlier is Basis.LOST_COMMIT and has_same_batches:
        return earlier
    if outcome is RecordOutcome.COMMITTED:
        return present
    if has_same_batches:
        return earlier
    return Basis.PARTLY_COMMITTED_ELSEWHERE if earlier.is_assumed else Basis.PARTLY_LOST_COMMIT


def _weigh_commits(
    records: Records, commits: Sequence[ExpectedMarker], *, has_other_writers: bool
) -> Basis:
    """Decides for records that commits without a marker may have written.

    A client adds a partition when it sends to it, and commits only when all its records are acknowledged. So each
    commit that no marker has ended owns at least one of the batches. Before transaction version 2, nothing tells a
    further batch of that commit from a late write with the same epoch.
    """
    named_epochs = {_identify_by_epoch(txn) for txn in commits} - {None}
    # A commit long before the batches, with the status `context`, may have written to an earlier topic of that name.
    lost = [
        txn
        for txn in commits
        if txn in records.unended
        and not (txn.status == MarkerStatus.CONTEXT and records.begin_after(txn))
    ]
    if not has_other_writers:
        if len(named_epochs) > records.max_epoch - records.min_epoch:
            return Basis.LOST_COMMIT
        owners = [txn for txn in lost if not records.begin_after(txn)]
        epochs = {txn.producer_epoch for txn in owners}
        is_covered = 0 < (records.batch_count or 0) <= len(owners)
        if (
            is_covered
            and records.is_history_whole
            and {records.min_epoch, records.max_epoch} <= epochs
        ):
            return Basis.LOST_COMMIT
    is_first_epoch_named = records.batch_count is not None and records.min_epoch in named_epochs
    if lost or records.max_epoch in named_epochs or is_first_epoch_named:
        return Basis.PARTLY_LOST_COMMIT
    return Basis.MARKERS_UNKNOWN


def _identify_by_epoch(txn: ExpectedMarker) -> int | None:
    """Returns the epoch of a commit's records, if no other transaction of its producer has that epoch (KIP-890).

    An abort identifies nothing. A coordinator writes the abort after a timeout with the cluster's version, although
    an older client may have committed many transactions with the same epoch.
    """
    if txn.outcome != COMMIT or txn.transaction_version != 2 or txn.prepare_epoch is None:
        return None
    epoch = txn.prepare_epoch - 1
    return epoch if txn.added_ms is None or txn.producer_epoch == epoch else None
