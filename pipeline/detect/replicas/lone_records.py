"""Selects the records that one replica serves and another does not, where the times of their cleaners explain nothing.

Such a difference is left by a missed tombstone or marker. It does not show which replica is wrong.
"""

from collections.abc import Iterator, Mapping, Sequence
from enum import Enum, auto
from operator import attrgetter
from typing import NamedTuple

from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.detect.replicas.pairs import LOGS, PAIRS, ComparedLog, LogPair, list_log_ids
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query
from pipeline.replay.cluster_history import PartitionState
from pipeline.replay.next_marker import format_next_marker
from pipeline.silver import broker_versions
from pipeline.silver.facts import Facts
from pipeline.wire.batch import CONTROL_COMMIT
from schemas.codes import INTERNAL_TOPICS

MAX_BATCHES = 100
"""So many batches of each pair are listed one by one. One more row spans all others."""
_DELETE_HORIZONS = (3, 1)
"""From this release on, the header of a cleaned batch shows whether it holds a tombstone (KIP-534)."""


class Witness(Enum):
    """What shows that a difference will not go away."""

    CHECKPOINTS = auto()
    KEYS = auto()
    TXN_INDEXES = auto()


class LoneBatch(NamedTuple):
    """Offsets among which a replica serves `record_count` records that the other one does not."""

    replica_id: int
    other_id: int
    first_offset: int
    last_offset: int
    record_count: int


def _build_query(views: Mapping[str, str]) -> Query[LoneBatch]:
    return Query(
        LoneBatch,
        f"""SELECT replica_id, other_id, min(base_offset) AS first_offset, max(last_offset) AS last_offset,
            sum(record_count) AS record_count
        FROM (SELECT *, row_number() OVER (PARTITION BY replica_id, other_id ORDER BY base_offset) AS n FROM {{lone}})
        GROUP BY replica_id, other_id, least(n, {MAX_BATCHES + 1})""",
        needs=("pairs",),
        inputs={"logs": LOGS, "pairs": PAIRS},
        views=views,
    )


_DATA = "SELECT * FROM {batch} WHERE :logs AND NOT is_control AND magic = 2 AND records_count > 0"
_IS_IN_RANGE = "own.base_offset >= pair.start_offset AND own.last_offset < pair.end_offset"
_KEPT_BY_CLEANER = _build_query(
    {
        "data": _DATA,
        "lone": f"""SELECT /*+ BROADCAST(pair), MERGE(other) */ pair.replica_id, other_id, own.base_offset,
            own.last_offset, own.records_count - coalesce(other.records_count, 0) AS record_count
        FROM {{data}} AS own JOIN {{pairs}} AS pair ON pair.replica_id = own.replica_id
            LEFT JOIN {{data}} AS other ON other.replica_id = other_id AND other.base_offset = own.base_offset
        WHERE {_IS_IN_RANGE} AND own.delete_horizon_ms IS NULL
            AND own.records_count > coalesce(other.records_count, 0)""",
    }
)
"""A cleaner that has come at least as far as all others has removed whatever they have, except for tombstones."""

_LAST_OF_KEY = _build_query(
    {
        # This asks what a replica serves, so the markers that a cleaner has emptied are left out.
        "commits": f"""SELECT *,
            {format_next_marker("replica_id", "marker")} AS ending
        FROM (
            SELECT replica_id, producer_id, base_offset, array(group_id, topic, string(partition)) AS key,
                value_version, is_transactional, NULL AS marker
            FROM {{offset_commit}}
            UNION ALL SELECT replica_id, producer_id, base_offset, NULL, NULL, true, struct(base_offset, control_type)
            FROM {{batch}} WHERE control_type IS NOT NULL
        ) WHERE :logs""",
        "newest": f"""SELECT replica_id, key, max(base_offset) AS any_offset,
            max(if(counts, struct(base_offset, base_offset AS last_offset, value_version), NULL)) AS own
        FROM (
            SELECT replica_id, key, base_offset, value_version,
                NOT is_transactional OR ending.control_type = {CONTROL_COMMIT:d} AS counts
            FROM {{commits}} WHERE key IS NOT NULL
            UNION ALL SELECT replica_id, array(transactional_id), base_offset, value_version, true
            FROM {{txn_state}} WHERE :logs
        ) GROUP BY ALL""",
        "lone": f"""SELECT /*+ BROADCAST(pair) */ pair.replica_id, other_id, own.base_offset, own.last_offset,
            1 AS record_count
        FROM {{newest}} AS newest JOIN {{pairs}} AS pair ON pair.replica_id = newest.replica_id
            LEFT ANTI JOIN {{newest}} AS other ON other.replica_id = other_id AND other.key = newest.key
                AND other.any_offset >= newest.own.base_offset
        WHERE {_IS_IN_RANGE} AND own.value_version IS NOT NULL AND any_offset = own.base_offset""",
    }
)
"""The keys of the internal topics are known. No cleaner removes the last value of a key."""

_ABORTED_ON_OTHER = _build_query(
    {
        "data": _DATA,
        "aborts": "SELECT * FROM {sidecar} WHERE :logs AND entry_kind = 'aborted_txn'",
        "disputed": """SELECT /*+ BROADCAST(pair) */ DISTINCT pair.replica_id, other_id, own.producer_id,
            greatest(start_offset, other.first_offset) AS start_offset,
            least(pair.end_offset, own.first_offset) AS end_offset
        FROM {aborts} AS own JOIN {pairs} AS pair ON pair.replica_id = own.replica_id
            JOIN {aborts} AS other ON other.replica_id = other_id AND other.last_offset = own.last_offset
                AND other.producer_id = own.producer_id AND other.first_offset < own.first_offset""",
        "lone": f"""SELECT pair.replica_id, other_id, base_offset, own.last_offset, records_count AS record_count
        FROM {{data}} AS own
            JOIN {{disputed}} AS pair ON pair.replica_id = own.replica_id AND pair.producer_id = own.producer_id
            LEFT ANTI JOIN {{aborts}} AS abort ON abort.replica_id = own.replica_id
                AND abort.producer_id = own.producer_id AND base_offset BETWEEN abort.first_offset AND abort.last_offset
        WHERE {_IS_IN_RANGE}""",
    }
)
"""The same ABORT marker covers more batches in the other replica's `.txnindex`. The logs themselves may be equal."""


def select_lone_batches(facts: Facts, pairs: Sequence[LogPair]) -> dict[LoneBatch, Witness]:
    """Returns the batches that one replica of a pair serves alone, and what shows that."""
    checked = list(select_tombstone_pairs(facts, pairs))
    internal = [pair for pair in checked if pair.own.replica.topic in INTERNAL_TOPICS]
    cleaned = [pair for pair in checked if pair.own.replica.topic not in INTERNAL_TOPICS]
    indexed_ids = {
        row.replica_id for row in facts.plan.files if row.kind == "txnindex" and row.size
    }
    indexed = [pair for pair in pairs if pair.is_compacted and indexed_ids.issuperset(pair.ids)]
    batches = {}
    for witness, query, chosen in (
        (Witness.CHECKPOINTS, _KEPT_BY_CLEANER, cleaned),
        (Witness.KEYS, _LAST_OF_KEY, internal),
        (Witness.TXN_INDEXES, _ABORTED_ON_OTHER, indexed),
    ):
        rows = [
            (*pair.ids, pair.start_offset, min(pair.end_offset, pair.compacted_offset))
            for pair in chosen
        ]
        for batch in facts.select(query, logs=list_log_ids(chosen), pairs=rows):
            batches[batch] = witness
    return batches


def find_uncertain_replicas(
    pairs: Sequence[LogPair], batches: Mapping[LoneBatch, Witness]
) -> set[int]:
    """Returns the replicas whose lone batches can all be explained by a poor copy of one other replica."""
    others = {pair.other.replica.replica_id: pair.other for pair in pairs}
    return {
        replica_id
        for replica_id, own in group_rows(batches, attrgetter("replica_id")).items()
        if len({batch.other_id for batch in own}) == 1
        and all(_may_be_cut_off(batch, batches[batch], others[batch.other_id]) for batch in own)
    }


def _may_be_cut_off(batch: LoneBatch, witness: Witness, other: ComparedLog) -> bool:
    """A segment that was cut short or left out looks like one that the cleaner has shortened or emptied."""
    if witness is Witness.KEYS:
        # The newer value of the key may be what the copy lacks.
        return other.may_lack_file(batch.first_offset, other.replica.log_end_offset)
    return witness is Witness.CHECKPOINTS and other.is_between_files(batch.first_offset)


def select_tombstone_pairs(facts: Facts, pairs: Sequence[LogPair]) -> Iterator[LogPair]:
    """Yields the unequal pairs in which a tombstone that the first replica has missed would be noticed."""
    unequal = [pair for pair in pairs if pair.has_other_batches]
    new_copies = broker_versions.find_copies_at_least(facts, _DELETE_HORIZONS) if unequal else ()
    for of_partition in group_rows(unequal, attrgetter("partition_key")).values():
        reach = _find_reach(facts, of_partition)
        for pair in of_partition:
            replica = pair.own.replica
            if pair.is_behind or not pair.other.is_still or not _have_all_files(pair):
                continue
            # The checkpoint of a running broker may be newer than its copied segments.
            is_cleaned = pair.own.is_stopped and (replica.cleaner_offset or 0) >= reach
            if replica.topic in INTERNAL_TOPICS or (is_cleaned and replica.copy in new_copies):
                yield pair


def _find_reach(facts: Facts, pairs: Sequence[LogPair]) -> int:
    """Returns the offset below which lie all keys that any cleaner of a partition has used.

    A follower inherits the holes of its leader, and nothing shows how far the cleaner of an absent broker had come.
    """
    logs = [pair.other for pair in pairs]
    has_inherited_hole = any(
        log.replica.unbroken_offset > max(log.replica.cleaner_offset or 0, log.start_offset)
        for log in logs
    )
    if has_inherited_hole or _has_absent_leader(facts, logs[0].replica):
        return max(log.replica.log_end_offset for log in logs)
    # A cleaner that was interrupted has used keys beyond its checkpoint, but none of the active segment.
    return max(max(pair.other.segments[-1].base_offset, pair.compacted_offset) for pair in pairs)


def _list_states(facts: Facts, replica: ReplicaFacts) -> list[PartitionState]:
    history = facts.plan.histories.get(replica.copy)
    return (
        history.list_states(replica.topic, replica.partition, replica.topic_id) if history else []
    )


def _has_absent_leader(facts: Facts, replica: ReplicaFacts) -> bool:
    """Whether a broker has led the partition, and its log of that time is not in the copy."""
    kept = {log.broker_id for log in facts.replicas_by_partition[replica.key]}
    for state in reversed(_list_states(facts, replica)):
        kept &= set(state.replicas)
        if state.leader is not None and state.leader not in kept:
            return True
    return False


def are_cleaners_known(facts: Facts, replica: ReplicaFacts) -> bool:
    """Whether `_find_reach` knew every leader of the partition, or no cleaner can be ahead of this replica's."""
    if any(state.leader_epoch == 0 for state in _list_states(facts, replica)):
        return True
    peers = facts.replicas_by_partition[replica.key]
    return all((replica.cleaner_offset or 0) >= log.log_end_offset for log in peers)


def _have_all_files(pair: LogPair) -> bool:
    """A running cleaner can replace files during a copy. On a stopped broker, a checkpoint has to explain each gap."""
    other_cleaned = pair.other.replica.cleaner_offset or 0
    # This replica may have fetched the other's gaps.
    own_cleaned = max(pair.own.replica.cleaner_offset or 0, other_cleaned)
    return not any(
        log.may_lack_file(cleaned if log.is_stopped else 0, log.replica.log_end_offset)
        for log, cleaned in ((pair.own, own_cleaned), (pair.other, other_cleaned))
    )
