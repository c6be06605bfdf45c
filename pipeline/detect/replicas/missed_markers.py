"""Decides which replicas have missed a marker, and what became of the records before it.

The cleaner keeps a marker for as long as its own replica has a batch of that transaction, and then for
`delete.retention.ms` (Kafka: `CleanedTransactionMetadata`). It does not wait for other replicas.

A transaction hangs on one replica if no marker follows its batches there, although another replica shows its end: by a
marker, by a producer snapshot, or by having removed the batches. A batch has the wrong outcome if a hole follows it,
and the next marker contradicts the real outcome. One of these proves the real outcome:

* Another replica still has the batch and its marker.
* The coordinator's log shows that all transactions of the batch's epoch ended alike.
* The batch's timestamp lies within a transaction. A broker must have set it, or no hole may lie between the producer's
  previous marker and the batch, or the cleaners' checkpoints must show that the replicas differ. A timestamp within
  `clock_skew_ms` of the decision needs another sign, such as a later leader epoch.
"""

from collections.abc import Collection, Iterator, Sequence
from enum import Enum, auto
from operator import attrgetter
from typing import NamedTuple

from pipeline.bronze.coverage.fetches.visits import find_visits
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.detect.replicas.lone_records import LoneBatch
from pipeline.detect.replicas.pairs import LOGS, PAIRS, LogPair, list_log_ids
from pipeline.detect.replicas.stretches import Decision, MarkerAt, ReplicaStretch, select_stretches
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query
from pipeline.replay.log_coverage import ALWAYS
from pipeline.silver.facts import Facts
from schemas.codes import TXN_TOPIC


class Support(Enum):
    """How far the copy shows that a consumer gets the wrong outcome from a replica."""

    PROVEN = auto()
    SIGN = auto()
    FILE_GAP = auto()
    """The marker may be in a file that only the copy lacks."""


class Miss(NamedTuple):
    """Batches that have ended on other replicas, but are open on this one or were ended by a later `marker`.

    Attributes:
        sources: Those of the `others` from which a new replica would get the right outcome.
        record_count: None if only producer snapshots show the transaction.
        outcome: How the transaction really ended, if that is proven.
        missed: The marker that the replica should have, if something of it is left.
    """

    replica: ReplicaFacts
    others: frozenset[ReplicaFacts]
    sources: frozenset[ReplicaFacts]
    support: Support
    producer_id: int
    producer_epoch: int
    first_offset: int
    last_offset: int
    record_count: int | None = None
    marker: MarkerAt | None = None
    outcome: int | None = None
    missed: MarkerAt | None = None
    decision: Decision | None = None


class _BrokerView(NamedTuple):
    """Whether a broker itself held a stretch open, at the last offset before its marker for which a file says so."""

    replica_id: int
    stretch_offset: int
    seen_offset: int
    is_open: bool


_BROKER_VIEWS = Query(
    _BrokerView,
    """SELECT replica_id, stretch_offset, max(seen_offset) AS seen_offset,
        max_by((open_offset <= stretch_offset) IS TRUE, seen_offset) AS is_open
    FROM (
        SELECT replica_id, producer_id, if(entry_kind = 'aborted_txn', last_offset, end_offset) AS seen_offset,
            if(entry_kind = 'aborted_txn', first_offset, current_txn_first_offset) AS open_offset
        FROM {sidecar} WHERE :stretches AND entry_kind IN ('aborted_txn', 'producer_snapshot')
    ) JOIN {stretches} USING (replica_id, producer_id)
    WHERE seen_offset > stretch_offset AND seen_offset <= until_offset GROUP BY ALL""",
    needs=("stretches",),
    inputs={
        "stretches": "replica_id bigint, producer_id bigint, stretch_offset bigint, until_offset bigint"
    },
)


class _OpenInSnapshot(NamedTuple):
    replica_id: int
    other_id: int
    producer_id: int
    producer_epoch: int
    first_offset: int
    last_offset: int


_OPEN_IN_ONE_SNAPSHOT = Query(
    _OpenInSnapshot,
    "SELECT * FROM {disputed}",
    needs=("pairs",),
    inputs={"logs": LOGS, "pairs": f"{PAIRS}, unbroken_offset bigint"},
    views={
        "producers": """SELECT replica_id, producer_id, producer_epoch, end_offset AS snapshot_offset,
            current_txn_first_offset AS first_offset, last_offset,
            end_offset = max(end_offset) OVER (PARTITION BY replica_id) AS is_newest
        FROM {sidecar} WHERE :logs AND entry_kind = 'producer_snapshot'""",
        "snapshots": """SELECT replica_id AS other_id, snapshot_offset AS other_offset,
            collect_set(if(first_offset IS NULL, NULL, producer_id)) AS open_ids
        FROM {producers} GROUP BY ALL""",
        "disputed": """SELECT /*+ BROADCAST(pair) */ DISTINCT replica_id, other_id, producer_id, producer_epoch,
            first_offset, greatest(first_offset, last_offset) AS last_offset
        FROM {producers} JOIN {pairs} AS pair USING (replica_id) JOIN {snapshots} USING (other_id)
        WHERE is_newest AND first_offset < unbroken_offset AND snapshot_offset >= unbroken_offset
            AND other_offset > first_offset AND other_offset <= end_offset
            AND NOT array_contains(open_ids, producer_id)""",
    },
)
"""The transactions that are open on one broker and not on another. The logs may be equal, or lack the batches."""


class _LastMarker(NamedTuple):
    replica_id: int
    producer_id: int
    marker_offset: int


_LAST_MARKERS = Query(
    _LastMarker,
    """SELECT replica_id, producer_id, max(base_offset) AS marker_offset
    FROM {batch} LEFT SEMI JOIN {writers} USING (replica_id, producer_id)
    WHERE :writers AND control_type IS NOT NULL GROUP BY ALL""",
    needs=("writers",),
    inputs={"writers": "replica_id bigint, producer_id bigint"},
)


class _Active(NamedTuple):
    copy: int
    producer_id: int


_ACTIVE_PRODUCERS = Query(
    _Active,
    "SELECT * FROM {transaction} LEFT SEMI JOIN {producers} USING (copy, producer_id) WHERE NOT is_ended",
    needs=("producers", "transaction"),
    inputs={"producers": "copy int, producer_id bigint"},
)


def find_misses(
    facts: Facts, pairs: Sequence[LogPair], lone_batches: Collection[LoneBatch]
) -> list[Miss]:
    """Leaves out the batches that got the right outcome from a later marker."""
    misses = list(_judge_stretches(facts, pairs, lone_batches))
    hanging = {(miss.replica, miss.producer_id) for miss in misses if miss.marker is None}
    return misses + [
        miss
        for miss in _compare_snapshots(facts, pairs)
        if (miss.replica, miss.producer_id) not in hanging
    ]


def _judge_stretches(
    facts: Facts, pairs: Sequence[LogPair], lone_batches: Collection[LoneBatch]
) -> Iterator[Miss]:
    by_ids = {pair.ids: pair for pair in pairs}
    lone_by_replica = group_rows(lone_batches, attrgetter("replica_id"))
    stretches = list(select_stretches(facts, pairs))
    places = {
        (row.replica_id, row.producer_id, row.first_offset, _get_end(row)) for row in stretches
    }
    views = {
        (view.replica_id, view.stretch_offset): view
        for view in facts.select(_BROKER_VIEWS, stretches=sorted(places))
    }
    for key, rows in group_rows(stretches, attrgetter("replica_id", "first_offset")).items():
        view = views.get(key)
        if view and not view.is_open:
            continue  # The broker had the marker.
        compared = {row: by_ids[row.replica_id, row.other_id] for row in rows}
        ended = {row: pair for row, pair in compared.items() if _has_ended(facts, row, pair, view)}
        if ended and (miss := _judge(ended, view, lone_by_replica[rows[0].replica_id])):
            yield miss


def _get_end(stretch: ReplicaStretch) -> int:
    return stretch.marker.offset if stretch.marker else ALWAYS


def _has_ended(
    facts: Facts, stretch: ReplicaStretch, pair: LogPair, view: _BrokerView | None
) -> bool:
    """Whether the transaction ended at an offset that this replica has passed.

    No cleaner touches an open transaction. So one whose batches the other replica has removed has ended there.
    """
    if stretch.marker or stretch.skips_marker or stretch.skips_epoch:
        return True
    if stretch.missed or pair.is_behind:
        return False
    if view and view.seen_offset >= pair.other.replica.unbroken_offset:
        return True
    return pair.other.is_still or _was_seen_hanging(facts, stretch, pair.own.replica)


def _was_seen_hanging(facts: Facts, stretch: ReplicaStretch, replica: ReplicaFacts) -> bool:
    if (visit := find_visits(facts.plan).get(replica.copy)) is None:
        return False
    unlisted = (
        txn
        for txn in visit.open_transactions
        if not txn.doubt and not (txn.owner and txn.owner.lists_partition)
    )
    get_key = attrgetter("topic", "partition", "producer_id")
    hanging = map(get_key, [*unlisted, *visit.follower_transactions])
    return (replica.topic, replica.partition, stretch.producer_id) in hanging


def _judge(
    compared: dict[ReplicaStretch, LogPair],
    view: _BrokerView | None,
    lone_batches: Sequence[LoneBatch],
) -> Miss | None:
    """Combines what each other replica shows about one stretch."""
    stretch = max(compared, key=lambda row: (row.skips_marker, row.is_shared, row.other_id))
    is_lone = any(
        stretch.first_offset <= batch.first_offset and batch.last_offset <= stretch.last_offset
        for batch in lone_batches
    )
    outcome = next(
        (row.missed.type for row in compared if row.missed and _is_own_marker(row)), None
    )
    decision = stretch.decision
    if outcome is None and decision and (decision.is_proven or is_lone):
        outcome = decision.outcome
    if stretch.marker and stretch.marker.type == outcome:
        return None
    if _may_lack_file(compared, stretch, view):
        support = Support.FILE_GAP
    elif stretch.marker and outcome is None:
        support = Support.SIGN
    else:
        support = Support.PROVEN
    others = frozenset(pair.other.replica for pair in compared.values())
    return Miss(
        replica=compared[stretch].own.replica,
        others=others,
        sources=others,
        support=support,
        producer_id=stretch.producer_id,
        producer_epoch=stretch.producer_epoch,
        first_offset=stretch.first_offset,
        last_offset=stretch.last_offset,
        record_count=stretch.record_count,
        marker=stretch.marker,
        outcome=outcome,
        missed=stretch.missed if stretch.skips_marker else None,
        decision=decision if decision and outcome in (None, decision.outcome) else None,
    )


def _is_own_marker(stretch: ReplicaStretch) -> bool:
    """Whether `missed` shows the outcome, because no earlier marker can have left the other replica too."""
    if not stretch.skips_marker or stretch.missed is None or stretch.missed.type is None:
        return False
    return stretch.is_shared or stretch.missed.offset == stretch.last_offset + 1


def _may_lack_file(
    compared: dict[ReplicaStretch, LogPair], stretch: ReplicaStretch, view: _BrokerView | None
) -> bool:
    """A gap between files is the broker's own if no cleaner ran during the copy, and a peer has removed the batches."""
    log = compared[stretch].own
    if log.is_stopped and not all(row.is_shared for row in compared):
        return False
    return log.may_lack_file(view.seen_offset if view else stretch.last_offset, _get_end(stretch))


def _compare_snapshots(facts: Facts, pairs: Sequence[LogPair]) -> Iterator[Miss]:
    last_snapshots = {folder.replica_id: folder.snapshot_offset for folder in facts.plan.replicas}
    chosen = {}
    for pair in pairs:
        replica = pair.own.replica
        has_snapshot = 0 < (last_snapshots[replica.replica_id] or 0) <= replica.log_end_offset
        if has_snapshot and replica.topic != TXN_TOPIC and not pair.is_behind:
            chosen[pair.ids] = pair
    rows = list(
        facts.select(
            _OPEN_IN_ONE_SNAPSHOT,
            logs=list_log_ids(chosen.values()),
            pairs=[(*pair.to_row(), pair.own.replica.unbroken_offset) for pair in chosen.values()],
        )
    )
    writers = {(key, row.producer_id) for row in rows for key in (row.replica_id, row.other_id)}
    last_markers = {
        (row.replica_id, row.producer_id): row.marker_offset
        for row in facts.select(_LAST_MARKERS, writers=sorted(writers))
    }
    producers = {(facts.replica_by_id[row.replica_id].copy, row.producer_id) for row in rows}
    active = set(facts.select(_ACTIVE_PRODUCERS, producers=sorted(producers)))
    for row in rows:
        pair = chosen[row.replica_id, row.other_id]
        replica = pair.own.replica
        has_marker = last_markers.get((row.replica_id, row.producer_id), -1) > row.first_offset
        may_get_marker = last_markers.get((row.other_id, row.producer_id), -1) >= pair.end_offset
        if has_marker or may_get_marker:
            continue
        is_deleted = row.first_offset < pair.start_offset
        # A new replica never learns of a transaction whose batches were deleted, even if it is still active.
        # `hanging_transaction` judges those of the replayed replica.
        if is_deleted and (replica.is_replayed or (replica.copy, row.producer_id) in active):
            continue
        others = frozenset({pair.other.replica})
        yield Miss(
            replica=replica,
            others=others,
            sources=others if row.last_offset < pair.start_offset else frozenset(),
            support=Support.PROVEN,
            producer_id=row.producer_id,
            producer_epoch=row.producer_epoch,
            first_offset=row.first_offset,
            last_offset=row.last_offset,
        )
