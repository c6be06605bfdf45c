"""Remembers whether hanging records were committed, after the cleaner has removed the history that showed it."""

from collections.abc import Iterable
from functools import cache
from operator import attrgetter

from pipeline.detect import hanging_transaction
from pipeline.detect.common.rows import (
    UNUSUAL_MARKERS,
    UNUSUAL_TXNS,
    ExpectedMarkerRow,
    PartitionTxnRow,
)
from pipeline.detect.hangs.open_transactions import find_visited
from pipeline.detect.hangs.visited import list_unreplayed
from pipeline.detect.markers.sibling_markers import find_committed_hangs
from pipeline.gold.proofs.batches import BatchTotals, sum_batches
from pipeline.gold.proofs.logs import PresentLogs
from pipeline.gold.proofs.proof import Proof, ProvenOutcome
from pipeline.model.finding import Finding
from pipeline.model.grouping import group_rows
from pipeline.replay.markers.labels import MarkerStatus, TxnJudgement
from pipeline.replay.markers.outcome import Basis, RecordOutcome, combine_outcomes
from pipeline.replay.markers.reasons import Reason
from schemas.codes import ControlType

_get_producer = attrgetter("topic", "partition", "producer_id")


def _adds_nothing(basis: Basis, earlier: Basis, txn: PartitionTxnRow) -> bool:
    """Whether the stored outcome has to stay as it is."""
    if basis is Basis.CONTRADICTED:
        return False
    is_weaker = (earlier is Basis.LOST_COMMIT and basis is not earlier) or (
        earlier is Basis.COMMITTED_ELSEWHERE and basis.is_assumed
    )
    is_only_recalled = basis is earlier and basis is not txn.basis
    return is_weaker or is_only_recalled


class OpenRecords:
    """The open transactions of a run, together with what earlier runs have proven about them.

    Args:
        proofs: Those whose offsets still mean the same records.
        unusable: Proofs under another redaction key. They prove nothing, but a commit among them prevents an abort.
    """

    def __init__(
        self, logs: PresentLogs, proofs: Iterable[Proof], unusable: Iterable[Proof]
    ) -> None:
        self._logs = logs
        self._facts = logs.facts
        self._get_open = cache(self._read_open)
        self._get_commits = cache(self._read_commits)
        self._get_totals = cache(self._read_totals)
        self._committed_elsewhere = find_committed_hangs(self._facts)
        self._proofs = {
            txn: proof
            for proof in proofs
            if proof.outcome
            for txn in self._list_open(proof.finding)
        }
        self._held_back = {
            txn: proof.outcome.basis
            for proof in unusable
            if proof.outcome and proof.points_to_commit
            for txn in self._list_open(proof.finding)
        }

    def find_open(self, finding: Finding) -> PartitionTxnRow | None:
        """Returns the transaction of a finding, if this run shows that it is still open."""
        txns = [
            txn
            for txn in self._list_open(finding)
            if txn.judgement != TxnJudgement.CONTEXT and txn.reason_code != Reason.BROKEN_LOG
        ]
        return min(txns, key=lambda txn: txn.copy != finding.copy, default=None)

    def list_recalled(self) -> dict[tuple[int, str, int, int], Basis]:
        """Returns `Facts.recalled_outcomes`."""
        txns = {*self._proofs, *self._held_back}
        return {
            (txn.copy, txn.topic, txn.partition, txn.producer_id): basis
            for txn in txns
            if (basis := self.recall(txn))
        }

    def recall(self, txn: PartitionTxnRow) -> Basis | None:
        """Returns what this run and the earlier ones together know about the records."""
        present = self._committed_elsewhere.get(txn, txn.basis)
        if (proof := self._proofs.get(txn)) and proof.outcome:
            is_same = self._has_same_batches(txn, proof.outcome, proof.as_of_ms)
            return combine_outcomes(proof.outcome.basis, present, has_same_batches=is_same)
        if txn in self._held_back:
            # Such a proof counts in full only against this run's "not committed", which would overrule a mere sign.
            allows_abort = present is not None and present.outcome is RecordOutcome.NOT_COMMITTED
            earlier = self._held_back[txn] if allows_abort else Basis.SIGNS_OF_LOST_COMMIT
            return combine_outcomes(earlier, present, has_same_batches=False)
        return present

    def remember(self, finding: Finding) -> ProvenOutcome | None:
        """Returns what the proof of a finding has to store. What was proven about the first batches stays true."""
        if finding.code != hanging_transaction.CODE or (txn := self.find_open(finding)) is None:
            return None
        log = self._facts.replica_by_id.get(txn.replica_id)
        end = log.log_end_offset if log else 0
        earlier = self._proofs[txn].outcome if txn in self._proofs else None
        if earlier:
            earlier = earlier._replace(log_end_offset=max(end, earlier.log_end_offset or 0))
        basis = self._find_lasting_basis(txn)
        if basis is None or (earlier and _adds_nothing(basis, earlier.basis, txn)):
            return earlier
        totals = self._sum_batches(txn)
        checksum = totals.checksum if totals else None
        return ProvenOutcome(basis, txn.last_offset, txn.max_epoch, txn.batch_count, checksum, end)

    def _find_lasting_basis(self, txn: PartitionTxnRow) -> Basis | None:
        """Returns what is known about the records, if it decides their outcome or speaks against an abort."""
        basis = self.recall(txn)
        if basis is None and self._awaits_commit(txn):
            basis = Basis.PARTLY_LOST_COMMIT
        if basis is None or (basis.outcome is RecordOutcome.UNKNOWN and not basis.points_to_commit):
            return None
        return basis

    def _awaits_commit(self, txn: PartitionTxnRow) -> bool:
        """Whether the coordinator has decided to commit, but has not delivered the marker."""
        is_stuck = txn.judgement == TxnJudgement.PREPARE_STUCK
        if not is_stuck and txn.reason_code != Reason.LISTED_LATER:
            return False
        commits = self._get_commits().get(_get_producer(txn), [])
        if is_stuck:
            return any(marker.status == MarkerStatus.PREPARE_STUCK for marker in commits)
        return any(
            marker.status == MarkerStatus.MISSING
            and (marker.complete_ms or 0) >= (txn.before_ms or 0)
            for marker in commits
        )

    def _has_same_batches(
        self, txn: PartitionTxnRow, earlier: ProvenOutcome, as_of_ms: int
    ) -> bool:
        """A commit stays true of what retention has left. Any other outcome needs exactly the same batches."""
        seen = find_visited(self._facts, txn)
        if txn.max_epoch != earlier.epoch or (seen and seen.producer_epoch != earlier.epoch):
            return False
        if earlier.basis.points_to_commit:
            return txn.batch_count == 0 or (txn.last_offset or 0) <= (earlier.last_offset or 0)
        log = self._facts.replica_by_id.get(txn.replica_id)
        if log is None or not log.is_current or not self._logs.get_copied(log).is_intact:
            return False
        if (txn.last_offset, txn.batch_count) != (earlier.last_offset, earlier.batch_count):
            return False
        totals = self._sum_batches(txn)
        last_ms = totals and totals.last_timestamp_ms
        if seen and seen.high_watermark > log.log_end_offset and seen.last_timestamp_ms != last_ms:
            return False  # The producer may have written again behind the end of the fetched log.
        if totals and earlier.checksum is not None:
            is_same = totals.checksum == earlier.checksum
        else:  # Their rows have expired, but each night has checked that the log only grew.
            is_same = txn.open_offset < self._facts.get_night_log(log.replica_id).kept_offset
        return is_same and self._logs.as_of_ms >= as_of_ms

    def _list_open(self, finding: Finding) -> list[PartitionTxnRow]:
        """Retention may have removed the first batches of a hang, so that it now seems to begin later."""
        first = finding.first_offset or 0
        last = (finding.last_offset or 0) if finding.code == hanging_transaction.CODE else 0
        txns = self._get_open().get(_get_producer(finding), ())
        return [txn for txn in txns if first <= txn.open_offset <= max(first, last)]

    def _read_open(self) -> dict[tuple[str, int, int], list[PartitionTxnRow]]:
        replayed = (txn for txn in self._facts.select(UNUSUAL_TXNS) if txn.is_open)
        visited = (outlook.txn for outlook in list_unreplayed(self._facts))
        return group_rows([*replayed, *visited], _get_producer)

    def _read_commits(self) -> dict[tuple[str, int, int], list[ExpectedMarkerRow]]:
        markers = self._facts.select(UNUSUAL_MARKERS)
        return group_rows(
            (row for row in markers if row.outcome == ControlType.COMMIT), _get_producer
        )

    def _sum_batches(self, txn: PartitionTxnRow) -> BatchTotals | None:
        """Returns None unless the tables have all batches of the transaction."""
        totals = self._get_totals().get((txn.replica_id, txn.open_offset))
        return totals if totals and totals.batch_count == txn.batch_count else None

    def _read_totals(self) -> dict[tuple[int, int], BatchTotals]:
        ranges = (
            (txn.replica_id, txn.open_offset, txn.last_offset or 0, txn.producer_id)
            for txns in self._get_open().values()
            for txn in txns
            if txn.batch_count and (txn.basis or txn in self._proofs)
        )
        return sum_batches(self._facts, ranges)
