"""Tells the outcome of records by the marker that their transaction has elsewhere, without the coordinator's log.

The cleaner soon removes a decision from `__transaction_state`, but the markers stay as long as their records.
Two things show without any clock that records belong to one transaction:

* Under transaction version 2, they have the same producer epoch (KIP-890).
* The previous night has fetched them, and the leaders then said that they were still open. So they were open at the
  same moment, and a producer has only one transaction at a time.
"""

from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from pipeline.detect.common.rows import UNUSUAL_TXNS, PartitionTxnRow
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query, Span
from pipeline.replay.markers.labels import MarkerAlignment
from pipeline.replay.markers.outcome import Basis
from pipeline.silver.facts import Facts
from pipeline.silver.totals import (
    HAS_DATA,
    HAS_MIXED_EPOCHS,
    IS_VERSION_2_COMMIT,
    MAY_LACK_OWN_MARKER,
    PARTITION_TOTALS,
)
from schemas.codes import ControlType

_WITHOUT_FAULT = (MarkerAlignment.ALIGNED, MarkerAlignment.CONTEXT, MarkerAlignment.NOT_COPIED)
"""Any other marker has a finding of its own, or can still be compared with its decision."""
_WITHOUT_DECISION = (
    Basis.HISTORY_CUT,
    Basis.HISTORY_NOT_READ,
    Basis.CLOCKS_UNKNOWN,
    Basis.SIGNS_OF_LOST_COMMIT,
)


class Siblings(NamedTuple):
    """The first records of `txn` belong to the transaction that the marker of `witness` has ended.

    Attributes:
        is_listed: That transaction is known to have included the partition of `txn`. Otherwise that is assumed.
    """

    txn: PartitionTxnRow
    witness: PartitionTxnRow
    is_by_epoch: bool
    is_listed: bool = True

    @property
    def may_witness_be_wrong(self) -> bool:
        """Before version 2, only the decision tells the coordinator's ABORT from an operator's."""
        is_confirmed = self.is_by_epoch or self.witness.alignment == MarkerAlignment.ALIGNED
        return self.witness.marker_type == ControlType.ABORT and not is_confirmed


class _FirstCommit(NamedTuple):
    copy: int
    producer_id: int
    producer_epoch: int


class _Listing(NamedTuple):
    """A decision that the coordinator's log still has lists this partition."""

    copy: int
    producer_id: int
    prepare_epoch: int
    topic: str
    partition: int


class _Commit(NamedTuple):
    replica_id: int
    producer_id: int
    marker_epoch: int


class _EpochMarkers(NamedTuple):
    """What the markers around one epoch of a producer show.

    Attributes:
        follows_commit: A commit under version 2 began the epoch, so no other client can have had it.
        is_shared: A marker ended records of the epoch without raising it.
        ended_partitions: Those with a marker of the next epoch. They have not lost it.
    """

    copy: int
    producer_id: int
    epoch: int
    follows_commit: bool
    is_shared: bool
    ended_partitions: list[str]


class _SeenOpen(NamedTuple):
    replica_id: int
    producer_id: int
    first_offset: int
    listed_start_ms: int


_OF_SUSPECT_EPOCHS = Query(
    PartitionTxnRow,
    "SELECT * FROM {written} LEFT SEMI JOIN {epochs} USING (copy, producer_id, min_epoch)",
    views={
        "written": f"SELECT * FROM {{partition_txn}} WHERE {HAS_DATA}",
        "suspects": f"SELECT * FROM {{written}} WHERE ({MAY_LACK_OWN_MARKER}) OR outcome_basis IS NOT NULL",
        # A commit that keeps the epoch shows that several transactions have shared it.
        "epochs": f"""SELECT copy, producer_id, min_epoch
            FROM {{written}} LEFT SEMI JOIN {{suspects}} USING (copy, producer_id, min_epoch)
            GROUP BY copy, producer_id, min_epoch
            HAVING count_if(marker_epoch - 1 = min_epoch AND max_epoch = min_epoch) > 0
                AND count_if(marker_epoch = min_epoch AND marker_type = {ControlType.COMMIT:d}) = 0
                AND (count(DISTINCT coalesce(marker_type, -1)) > 1 OR count_if({HAS_MIXED_EPOCHS}) > 0)""",
    },
    needs=("partition_txn",),
)
_FIRST_VERSION_2_COMMITS = Query(
    _FirstCommit,
    f"""SELECT copy, producer_id, min(max_epoch) AS producer_epoch
    FROM {{partition_txn}} LEFT SEMI JOIN {{producers}} USING (copy, producer_id)
    WHERE {IS_VERSION_2_COMMIT} GROUP BY copy, producer_id""",
    needs=("producers",),
    inputs={"producers": "copy int, producer_id bigint"},
    span=Span.NIGHTS,
)
_LISTINGS = Query(
    _Listing,
    """SELECT copy, producer_id, prepare_epoch, inline(partitions)
    FROM {transaction} LEFT SEMI JOIN {decisions} USING (copy, producer_id, prepare_epoch)""",
    needs=("decisions", "transaction"),
    inputs={"decisions": "copy int, producer_id bigint, prepare_epoch int"},
    span=Span.NIGHTS,
)
_COMMITS_OF_EPOCHS = Query(
    _Commit,
    f"""SELECT DISTINCT replica_id, producer_id, marker_epoch
    FROM {{partition_txn}} LEFT SEMI JOIN {{markers}} USING (replica_id, producer_id, marker_epoch)
    WHERE :markers AND marker_type = {ControlType.COMMIT:d}""",
    needs=("markers",),
    inputs={"markers": "replica_id bigint, producer_id bigint, marker_epoch int"},
)
_EPOCH_MARKERS = Query(
    _EpochMarkers,
    f"""SELECT copy, producer_id, epoch,
        count_if(marker_epoch = epoch AND {IS_VERSION_2_COMMIT}) > 0 AS follows_commit,
        count_if(marker_epoch = epoch AND max_epoch = epoch AND {HAS_DATA}) > 0 AS is_shared,
        collect_set(if(marker_epoch > epoch, concat(topic, '-', partition), NULL)) AS ended_partitions
    FROM {{partition_txn}} JOIN (SELECT *, explode(array(epoch, epoch + 1)) AS marker_epoch FROM {{epochs}})
        USING (copy, producer_id, marker_epoch)
    GROUP BY ALL""",
    needs=("epochs",),
    inputs={"epochs": "copy int, producer_id bigint, epoch int"},
    span=Span.NIGHTS,
)
_SEEN_OPEN = Query(
    _SeenOpen,
    "SELECT * FROM {partition_txn} WHERE listed_start_ms IS NOT NULL",
    needs=("partition_txn",),
    span=Span.PREVIOUS,
)
_BEGINNING_AT = Query(
    PartitionTxnRow,
    "SELECT * FROM {partition_txn} LEFT SEMI JOIN {starts} USING (replica_id, producer_id, first_offset) WHERE :starts",
    needs=("starts", "partition_txn"),
    inputs={"starts": "replica_id bigint, producer_id bigint, first_offset bigint"},
)
_get_start = attrgetter("replica_id", "producer_id", "first_offset")


def list_torn_siblings(facts: Facts) -> list[Siblings]:
    """Returns the records whose marker has the opposite outcome of their sibling's."""
    return [
        pair
        for pair in _list_siblings(facts)
        if pair.txn.alignment in _WITHOUT_FAULT
        and pair.txn.marker_type not in (None, pair.witness.marker_type)
    ]


def find_agreeing_witnesses(facts: Facts) -> dict[tuple[int, int | None], PartitionTxnRow]:
    """Finds the records that got from a later marker the outcome which their epoch has in another partition.

    Returns that other transaction by the replica id and the first offset of the records. The result excuses them, so
    it asks for more signs that their epoch was one transaction than an accusation does.
    """
    pairs = [
        pair
        for pair in _list_siblings(facts)
        if pair.is_by_epoch and pair.txn.marker_type == pair.witness.marker_type
    ]
    get_epoch = attrgetter("copy", "producer_id", "min_epoch")
    rows = facts.select(_EPOCH_MARKERS, epochs=sorted({get_epoch(pair.txn) for pair in pairs}))
    by_epoch = {(row.copy, row.producer_id, row.epoch): row for row in rows}
    witnesses = {}
    for txn, witness, *_ in pairs:
        markers = by_epoch[get_epoch(txn)]
        # The older protocol also raises the epoch when it aborts a transaction of a fenced producer.
        is_version_2 = witness.marker_type == ControlType.COMMIT or markers.follows_commit
        if is_version_2 and not markers.is_shared and txn.name not in markers.ended_partitions:
            witnesses[txn.replica_id, txn.first_offset] = witness
    return witnesses


def find_committed_hangs(facts: Facts) -> dict[PartitionTxnRow, Basis]:
    """Returns the hangs whose decision is gone, but whose transaction has a COMMIT marker elsewhere."""
    if not _has_hang_without_decision(facts):
        return {}
    bases = {}
    for txn, witness, is_by_epoch, is_listed in _list_siblings(facts):
        if _is_hang_without_decision(txn) and witness.marker_type == ControlType.COMMIT:
            # Before version 2, nothing tells a further batch of the commit from a late write.
            is_whole = txn.min_epoch == txn.max_epoch if is_by_epoch else txn.batch_count == 1
            if is_listed:
                bases[txn] = Basis.LOST_COMMIT if is_whole else Basis.PARTLY_LOST_COMMIT
            else:
                bases[txn] = (
                    Basis.COMMITTED_ELSEWHERE if is_whole else Basis.PARTLY_COMMITTED_ELSEWHERE
                )
    return bases


def _is_hang_without_decision(txn: PartitionTxnRow) -> bool:
    return txn.is_open and txn.basis in _WITHOUT_DECISION


def _has_hang_without_decision(facts: Facts) -> bool:
    return any(map(_is_hang_without_decision, facts.select(UNUSUAL_TXNS)))


def _list_siblings(facts: Facts) -> list[Siblings]:
    by_visit = list(_pair_by_visit(facts))
    visited = {txn for pair in by_visit for txn in (pair.txn, pair.witness)}
    by_epoch = list(_check_listings(facts, list(_pair_by_epoch(facts)), visited))
    known = {txn for pair in by_epoch for txn in (pair.txn, pair.witness)}
    pairs = by_epoch + [pair for pair in by_visit if pair.witness not in known]
    return [
        pair
        for pair in pairs
        if pair.witness.alignment in _WITHOUT_FAULT and is_in_history(facts, pair.txn)
    ]


def is_in_history(facts: Facts, txn: PartitionTxnRow) -> bool:
    """Otherwise the cleaner, or a gap in the copy, may have taken its own marker."""
    log = facts.replica_by_id[txn.replica_id]
    return (txn.first_offset or 0) >= log.history_start_offset


def _pair_by_epoch(facts: Facts) -> Iterator[Siblings]:
    """The epoch of a producer's first commit under version 2 is left out, because older transactions may share it."""
    totals = list(facts.select(PARTITION_TOTALS))
    may_lack_marker = any(row.may_lack_own_marker for row in totals)
    has_suspect = may_lack_marker or _has_hang_without_decision(facts)
    if not (has_suspect and any(row.has_version_2_commit for row in totals)):
        return
    rows = sorted(facts.select(_OF_SUSPECT_EPOCHS), key=attrgetter("name", "first_offset"))
    epochs = group_rows(rows, attrgetter("copy", "producer_id", "min_epoch"))
    producers = sorted({(txn.copy, txn.producer_id) for txn in rows})
    first_epochs = {
        (row.copy, row.producer_id): row.producer_epoch
        for row in facts.select(_FIRST_VERSION_2_COMMITS, producers=producers)
    }
    for (copy, producer_id, epoch), txns in epochs.items():
        regular = [txn for txn in txns if (txn.max_epoch, txn.marker_epoch) == (epoch, epoch + 1)]
        outcomes = {txn.marker_type for txn in regular}
        has_one_outcome = outcomes in ({ControlType.COMMIT}, {ControlType.ABORT})
        if has_one_outcome and first_epochs.get((copy, producer_id), epoch) < epoch:
            others = (txn for txn in txns if txn not in regular)
            yield from (Siblings(txn, regular[0], is_by_epoch=True) for txn in others)


def _check_listings(
    facts: Facts, pairs: Sequence[Siblings], visited: set[PartitionTxnRow]
) -> Iterator[Siblings]:
    """If the decision is still there and lacks their partition, the records were no part of that transaction.

    Without the decision, a visit or a marker of that transaction can show that it included the partition.
    """
    get_decision = attrgetter("copy", "producer_id", "marker_epoch")
    rows = facts.select(_LISTINGS, decisions=sorted({get_decision(pair.witness) for pair in pairs}))
    listings = group_rows(rows, attrgetter("copy", "producer_id", "prepare_epoch"))
    wanted = {
        pair: (pair.txn.replica_id, pair.txn.producer_id, pair.witness.marker_epoch)
        for pair in pairs
    }
    marked = set(facts.select(_COMMITS_OF_EPOCHS, markers=set(wanted.values())))
    for pair in pairs:
        listed = {(row.topic, row.partition) for row in listings[get_decision(pair.witness)]}
        if not listed or (pair.txn.topic, pair.txn.partition) in listed:
            yield pair._replace(
                is_listed=bool(listed) or pair.txn in visited or wanted[pair] in marked
            )


def _pair_by_visit(facts: Facts) -> Iterator[Siblings]:
    """The first marker is the witness, because a later one may be that of the producer's next transaction."""
    if not facts.is_continued:
        return
    seen = group_rows(facts.select(_SEEN_OPEN), attrgetter("producer_id", "listed_start_ms"))
    transactions = {
        _get_start(row): key for key, rows in seen.items() if len(rows) > 1 for row in rows
    }
    tonight = facts.select(_BEGINNING_AT, starts=sorted(transactions))
    for txns in group_rows(tonight, lambda txn: transactions[_get_start(txn)]).values():
        ended = [txn for txn in txns if txn.marker_type is not None and is_in_history(facts, txn)]
        if witness := min(ended, key=lambda txn: (txn.marker_ms or 0, txn.name), default=None):
            yield from (Siblings(txn, witness, is_by_epoch=False) for txn in txns if txn != witness)
