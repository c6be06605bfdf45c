"""Decides whether records that never got their own marker were committed. `blocked` and the audit both ask here.

A coordinator can commit a transaction although one partition gets no marker (KAFKA-20734). Those records hang like a
late write does, and an abort would hide them although their producer was told that they are committed. So the answer
is "not known" unless the logs prove another one for every batch.

`decide_outcome` returns the basis of the first row that fits.

| Row | Who may have written the records   | And                                                | Basis                |
|-----|------------------------------------|----------------------------------------------------|----------------------|
|   1 | Not known                          | The coordinator's log was not read                 | history_not_read ?   |
|   2 | A commit without a marker          | Such commits own every batch                       | lost_commit          |
|   3 | A commit without a marker          | Such a commit owns at least one batch              | partly_lost_commit   |
|   4 | A commit that may have its marker  | The partition's log does not show whether it has   | markers_unknown ?    |
|   5 | No commit in the log               | The coordinator's log does not cover every batch   | history_cut ?        |
|   6 | No commit, by the clocks           | The last batch's timestamp lies in the last commit | signs_of_lost_commit |
|   7 | No commit, by the clocks           | No marker shows that these clocks agree            | clocks_unknown ?     |
|   8 | Only transactions without a commit |                                                    | no_commit            |
|   9 | No transaction                     |                                                    | no_transaction       |

`?` The basis is `signs_of_lost_commit` if the owner's last step, or the last batch's timestamp, suggests a commit.

The timestamp is known only if a running cluster was asked, because a broker reports it for each open transaction. So
row 6 never applies to a copy of the disks. Rows 1, 5 and 7 look only at the owner's last step.

Row 2 means "committed", rows 8 and 9 mean "not committed", and all others mean "not known" (`Basis.outcome`).
`txn_judgement.py` and `visit_judgement.py` say which records get an outcome. The next step is
`detect/hangs/advice.py`, which chooses between an abort and a commit.

Tests: `tests/replay/test_outcome_conditions.py`, `tests/replay/test_combined_outcomes.py`.
"""

from collections.abc import Collection, Sequence
from enum import StrEnum
from typing import NamedTuple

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
    CLOCKS_UNKNOWN = "clocks_unknown"
    """Only the times of two brokers exclude a commit, and nothing shows that their clocks agree."""
    CONTRADICTED = "contradicted"
    """Two runs have proven opposite outcomes. Only `gold.proof` has this value and the next two."""
    COMMITTED_ELSEWHERE = "committed_elsewhere"
    """The epoch of every batch has a COMMIT marker in another partition. That commit is assumed to include this one."""
    PARTLY_COMMITTED_ELSEWHERE = "partly_committed_elsewhere"
    """The same holds only for the first batches."""

    @property
    def is_assumed(self) -> bool:
        """Whether it rests on a marker in another partition, and not on the decision of the coordinator."""
        return self in (Basis.COMMITTED_ELSEWHERE, Basis.PARTLY_COMMITTED_ELSEWHERE)

    @property
    def outcome(self) -> RecordOutcome:
        """Whether the records were committed, as far as this basis says."""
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
        with_any_clocks: The same with the largest difference between the clocks, if the logs do not bound it.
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
    with_any_clocks: Records | None = None

    def may_belong_to(self, txn: ExpectedMarker) -> bool:
        """Whether a transaction that lists the partition may have written one of the batches.

        Times exclude only a transaction whose marker may exist, never a commit that is known to have lost it.
        """
        if (epoch := _identify_by_epoch(txn)) is not None:
            return self.min_epoch <= epoch <= self.max_epoch
        if not txn.may_have_epoch(self.min_epoch, self.max_epoch):
            return False
        if txn.added_ms is not None and txn.added_ms > self.ended_ms + self.skew_ms:
            return False
        is_lost = not txn.has_marker and (
            self.is_log_whole or txn.status in (MarkerStatus.MISSING, MarkerStatus.IN_FLIGHT)
        )
        if not self.begin_after(txn):
            return True
        return is_lost and (txn.outcome == COMMIT or txn in self.unended)

    def may_end_with(self, transactions: Sequence[ExpectedMarker], last_batch_ms: int) -> bool:
        """Whether a commit among some transactions has the epoch of the last batch, and holds its timestamp."""
        return any(
            txn.outcome == COMMIT
            and txn.may_have_epoch(self.max_epoch, self.max_epoch)
            and (txn.start_ms or ALWAYS) - _BATCH_AGE_MS < last_batch_ms < (txn.prepare_ms or NEVER)
            for txn in transactions
        )

    def begin_after(self, txn: ExpectedMarker) -> bool:
        """Whether the first batch was certainly written after a transaction was complete."""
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
    if records is None:  # Row 1
        return Basis.SIGNS_OF_LOST_COMMIT if has_just_committed else Basis.HISTORY_NOT_READ

    writers = [txn for txn in records.transactions if records.may_belong_to(txn)]
    commits = [txn for txn in writers if txn.is_commit]
    if commits:  # Rows 2 to 4
        basis = _weigh_commits(records, commits, has_other_writers=len(writers) > len(commits))
        has_signs = has_just_committed or records.may_end_with(commits, last_batch_ms)
        if basis is Basis.MARKERS_UNKNOWN and has_signs:
            return Basis.SIGNS_OF_LOST_COMMIT
        return basis

    if not records.is_history_whole:  # Row 5
        return Basis.SIGNS_OF_LOST_COMMIT if has_just_committed else Basis.HISTORY_CUT
    if records.may_end_with(records.transactions[-1:], last_batch_ms):  # Row 6
        return Basis.SIGNS_OF_LOST_COMMIT  # A clock may be wrong, and no later marker shows it.
    any_clocks = records.with_any_clocks
    # Row 7
    if any_clocks and decide_outcome(any_clocks).outcome is not RecordOutcome.NOT_COMMITTED:
        return Basis.SIGNS_OF_LOST_COMMIT if has_just_committed else Basis.CLOCKS_UNKNOWN
    if writers:  # Row 8
        return Basis.NO_COMMIT
    return Basis.NO_TRANSACTION  # Row 9


def combine_outcomes(
    earlier: Basis, present: Basis | None, *, has_same_batches: bool
) -> Basis | None:
    """Takes the basis that an earlier run stored and that of this run, and returns what both know together.

    It returns "not committed" only if one of the runs proved that for these batches, and the other has no proof against
    it. For example, the cleaner removes a commit's records between two runs. The second run alone says `history_cut`,
    and together they still say `lost_commit`.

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
    """Takes records and the commits that may have written them, and returns the basis of row 2, 3 or 4.

    A client adds a partition when it sends to it, and commits only when all its records are acknowledged. So each
    commit that no marker has ended owns at least one of the batches. Before transaction version 2, nothing tells a
    further batch of that commit from a late write with the same epoch.

    For example, one commit of version 1 has lost its marker. If one batch is open, it is committed. If two are open,
    the second may be a late write, so they are only partly proven. Under version 2 the epoch names the commit, and all
    batches of that epoch are committed.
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
        # Under version 2: every epoch of the batches names a commit.
        if len(named_epochs) > records.max_epoch - records.min_epoch:
            return Basis.LOST_COMMIT
        # Before it: there are as many lost commits as batches, so each batch has one.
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
