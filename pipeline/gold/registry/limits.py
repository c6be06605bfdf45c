"""Counts where the limits of the detectors apply. Where it can, it uses queries that they run anyway.

Tests: `tests/gold/registry/test_limits.py`.
"""

from collections.abc import Iterable
from typing import NamedTuple

from pipeline.applications.by_position.consumers.classes import POSSIBLE_SKIP
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.inputs.inventory import TEXT
from pipeline.detect.common.declarations import must_read
from pipeline.detect.common.rows import SEQUENCE_EVENTS
from pipeline.detect.duplicates import new_epochs
from pipeline.detect.files.broker_files import find_log_places
from pipeline.detect.files.txn_index_check import list_judged_replicas
from pipeline.detect.served_aborts import extent as served_extent
from pipeline.detect.served_offsets.comparison import count_uncompared_offsets
from pipeline.detect.served_offsets.coordinators import count_unasked_logs
from pipeline.model.finding import Finding
from pipeline.model.limits import Limit
from pipeline.model.query import Query
from pipeline.settings.patterns import fits
from pipeline.silver.facts import Facts
from pipeline.silver.plain_batches import count_plain_batches
from pipeline.silver.totals import PARTITION_TOTALS
from pipeline.wire.dump_text.section import NOT_UNDERSTOOD
from schemas import gold
from schemas.codes import METADATA_TOPIC


class _BatchCount(NamedTuple):
    batch_count: int


# A marker that the cleaner has emptied has no type in any dump.
_UNTYPED_MARKERS = Query(
    _BatchCount,
    """SELECT /*+ BROADCAST(logs) */ count(*) AS batch_count
    FROM {batch} LEFT SEMI JOIN {logs} AS logs USING (replica_id)
    WHERE :logs AND is_control AND control_type IS NULL AND records_count IS DISTINCT FROM 0""",
    needs=("batch", "logs"),
    inputs={"logs": "replica_id bigint"},
)


class _LineCount(NamedTuple):
    line_count: int


_FOREIGN_LINES = Query(
    _LineCount,
    f"SELECT count(*) AS line_count FROM {{unreadable}} WHERE reason = '{NOT_UNDERSTOOD}'",
    needs=("unreadable",),
)


def count_limits(facts: Facts, findings: Iterable[Finding] = ()) -> dict[str, int]:
    """Returns the count of each `Limit` that applies."""
    logs = [log for log in facts.replayed_logs.values() if log.topic != METADATA_TOPIC]
    totals = list(facts.select(PARTITION_TOTALS))
    without_unique = _select_without_unique(facts, logs)
    counts = {
        # Earlier nights have checked what lies below the offset at which this one began.
        Limit.REMOVED_HISTORY: sum(
            log.history_start_offset > facts.get_night_log(log.replica_id).start_offset
            for log in logs
        ),
        Limit.OLD_MARKERS: sum(row.old_markers for row in totals),
        Limit.UNTYPED_MARKERS: _count_untyped_markers(facts, logs),
        Limit.FOREIGN_LINES: _count_foreign_lines(facts),
        Limit.NEW_MARKERS: sum(row.new_markers for row in totals),
        Limit.MARKERS_WITHOUT_COORDINATOR: sum(row.markers_without_coordinator for row in totals),
        Limit.LOG_ENDS: sum(not log.is_one_instant for log in logs),
        Limit.STALE_REPLICAS: sum(not log.is_current for log in logs),
        Limit.ASSUMED_IN_SYNC: sum(_is_assumed_in_sync(facts, log) for log in logs),
        Limit.UNASKED_COORDINATORS: count_unasked_logs(facts),
        Limit.UNCOMPARED_OFFSETS: count_uncompared_offsets(facts),
        Limit.POSSIBLE_SKIPS: _count_groups_with_possible_skip(facts, findings),
        Limit.WITHOUT_IDEMPOTENCE: count_plain_batches(facts.select, without_unique),
        Limit.OTHER_REPEATS: len(without_unique) if facts.config.deep else 0,
        Limit.LATE_WRITES: sum(row.undated_commits for row in totals),
        Limit.SEQUENCE_RESTARTS: sum(
            event.kind == "reset" and event.first_sequence == 0
            for event in facts.select(SEQUENCE_EVENTS)
        ),
        Limit.UNORDERED_EPOCHS: new_epochs.count_uncompared(facts),
        Limit.TRANSACTION_INDEXES: _count_unchecked_indexes(facts),
        **served_extent.count_unchecked(facts),
        Limit.EARLIER_BATCHES: sum(
            facts.get_night_log(log.replica_id).start_offset > log.history_start_offset
            for log in logs
        ),
        Limit.EARLIER_NIGHTS: facts.get_history().count_nights_beyond_ledger()
        if facts.is_continued
        else 0,
    }
    return {limit.value: count for limit, count in counts.items() if count}


def _count_groups_with_possible_skip(facts: Facts, findings: Iterable[Finding]) -> int:
    """Counts only declared groups. A healthy restart looks the same once retention has passed it, so it is no doubt."""
    skips = (row for row in findings if row.is_of(POSSIBLE_SKIP) and row.status in gold.CURRENT)
    return len({row.group_id for row in skips if must_read(facts.config, row.group_id, row.topic)})


def _select_without_unique(facts: Facts, logs: Iterable[ReplicaFacts]) -> list[ReplicaFacts]:
    """Returns the logs of users' topics whose records the rule `unique` does not check."""
    checked = ",".join(rule.topic for rule in facts.config.gate.records.unique)
    return [log for log in logs if not log.topic.startswith("__") and not fits(log.topic, checked)]


def _count_untyped_markers(facts: Facts, logs: Iterable[ReplicaFacts]) -> int:
    """Counts the markers of dump texts that are not known to be a COMMIT or an ABORT."""
    dumped = {replica.replica_id for replica in facts.plan.replicas if replica.source == TEXT}
    replica_ids = [(log.replica_id,) for log in logs if log.replica_id in dumped]
    return sum(row.batch_count for row in facts.select(_UNTYPED_MARKERS, logs=replica_ids))


def _count_foreign_lines(facts: Facts) -> int:
    """Counts the lines in and after the dump of a file that are neither the tool's nor a known error."""
    if all(replica.source != TEXT for replica in facts.plan.replicas):
        return 0
    return sum(row.line_count for row in facts.select(_FOREIGN_LINES))


def _is_assumed_in_sync(facts: Facts, log: ReplicaFacts) -> bool:
    """Whether a running broker's replica counts as current only because nothing suggests a missing broker."""
    has_witness = log.copy in facts.plan.histories or _is_fetched(facts, log)
    return bool(log.is_current) and not log.is_one_instant and not has_witness


def _is_fetched(facts: Facts, log: ReplicaFacts) -> bool:
    return facts.plan.log_dir_by_path[log.log_dir].fetch is not None


def _count_unchecked_indexes(facts: Facts) -> int:
    """Counts the copied replicas with an abort that `visibility` does not look up in their `.txnindex`."""
    last_aborts = {
        (row.copy, row.topic, row.partition): row.last_abort_offset
        for row in facts.select(PARTITION_TOTALS)
    }
    judged = list_judged_replicas(facts)
    count = 0
    for replica_id, place in find_log_places(facts).items():
        log = facts.replica_by_id[replica_id]
        offset = last_aborts.get((log.copy, log.topic, log.partition))
        if offset is not None and not _is_fetched(facts, log):
            is_compared = log.is_replayed or replica_id in judged
            count += not (is_compared and place.is_settled(offset))
    return count
