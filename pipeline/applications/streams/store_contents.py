"""For `deep: true`: compares stores with their changelogs, and aborted records with those that replaced them.

Tasks read changelogs and stores as streams, and pass on only keyed hashes. Spark brings the rows of each key together,
so neither a store nor a changelog has to fit into memory. The driver gets one row of counts for each.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.streams.changelogs import Changelog, ChangelogRow
from pipeline.applications.streams.state_stores import Comparison, KeyCounts
from pipeline.applications.streams.store_hashes import (
    HASHES,
    ChangelogFile,
    HashKind,
    StoreFiles,
    hash_sources,
)
from pipeline.bronze.ingest.shares import count_cores, pickle_share, send_to_shares
from pipeline.bronze.ingest.tasks import balance_tasks
from pipeline.bronze.inputs.store_folder import StoreFolder
from pipeline.model.query import Query
from pipeline.silver.record_reader import list_record_tasks, make_hash_key, share_rate
from pipeline.silver.run import ActiveRun
from pipeline.storage.nodes import watch_task
from pipeline.storage.tables import queries
from pipeline.storage.tables.spark_reader import make_local_frame
from schemas.codes import ControlType
from schemas.streams import StoreStatus

_TASKS_PER_CORE = 3
_SOURCES = "share int, replica_id bigint, packed binary"


class _Compared(NamedTuple):
    number: int
    record_count: int | None
    failure: str | None
    is_timestamped: bool | None
    counts: KeyCounts


_COUNTS = ", ".join(
    f"count_if(result = '{name.removesuffix('_key_count')}') AS {name}"
    for name in KeyCounts._fields
    if name != "key_count"
)
_COMPARED = Query(
    _Compared,
    f"""WITH entries AS (
        SELECT /*+ BROADCAST(stores) */ number, kind, key, value, offset <= stored_offset AS is_applied, offset,
            record_count, failure, is_timestamped
        FROM {{hashes}} JOIN {{stores}} AS stores ON source = wanted AND (kind >= {HashKind.STORED:d}) = is_store
    ), by_value AS (
        SELECT number, key, value, sum(record_count) AS record_count, max(failure) AS failure,
            max(is_timestamped) AS is_timestamped,
            max(kind = {HashKind.STORED:d}) AS is_stored,
            max(kind = {HashKind.ABORTED:d}) AS is_aborted,
            max(kind = {HashKind.UNDECIDED:d}) AS is_undecided,
            max(kind = {HashKind.COMMITTED:d} AND NOT is_applied) AS is_later,
            max(if(kind = {HashKind.COMMITTED:d} AND is_applied, offset, NULL)) AS applied_offset
        FROM entries GROUP BY number, key, value
    ), by_key AS (
        SELECT number, key, sum(record_count) AS record_count, max(failure) AS failure,
            max(is_timestamped) AS is_timestamped, max(is_stored) AS is_stored, max(is_later) AS is_later,
            max(applied_offset) IS NOT NULL AS is_logged,
            max(if(is_stored, value, NULL)) <=> max_by(value, applied_offset) AS is_equal,
            if(max(is_stored), max(is_stored AND is_aborted), max(value IS NULL AND is_aborted)) AS is_aborted,
            if(max(is_stored), max(is_stored AND is_undecided), max(value IS NULL AND is_undecided)) AS is_undecided
        FROM by_value GROUP BY number, key
    ), judged AS (
        SELECT *, CASE
            WHEN is_equal THEN if(is_stored, 'equal', NULL)
            WHEN is_later THEN if(is_aborted AND is_stored, 'overwritten_aborted', NULL)
            WHEN is_undecided THEN 'undecided'
            WHEN is_aborted THEN 'aborted'
            WHEN NOT is_logged THEN 'extra'
            WHEN NOT is_stored THEN 'missing'
            ELSE 'different' END AS result
        FROM by_key
    )
    SELECT number, sum(record_count) AS record_count, max(failure) AS failure, max(is_timestamped) AS is_timestamped,
        struct(count_if(is_stored) AS key_count, {_COUNTS}) AS counts
    FROM judged GROUP BY number""",
    needs=(),
    inputs={"stores": "number int, stored_offset bigint, wanted bigint, is_store boolean"},
)
"""A restore overwrites each key that has a committed record after the stored offset, so such a key is never wrong."""


class _Rewritten(NamedTuple):
    replica_id: int
    record_count: int | None
    abort_offset: int | None
    abort_ms: int | None
    rewritten_key_count: int
    changed_key_count: int
    is_end_repeated: bool | None


_REWRITTEN = Query(
    _Rewritten,
    f"""WITH rounds AS (
        SELECT *, count_if(kind = {HashKind.COMMITTED:d}) OVER (
            PARTITION BY source, key ORDER BY offset ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS round
        FROM {{hashes}} WHERE kind != {HashKind.UNDECIDED:d}
    ), pairs AS (
        SELECT source AS replica_id, sum(record_count) AS record_count,
            min_by(struct(offset, value, time_ms, producer_id, abort_offset), offset)
                FILTER (WHERE kind = {HashKind.ABORTED:d}) AS aborted,
            max(time_ms) FILTER (WHERE kind = {HashKind.ABORTED:d}) AS last_aborted_ms,
            first(struct(offset, value, time_ms, producer_id)) FILTER (WHERE kind = {HashKind.COMMITTED:d}) AS committed
        FROM rounds GROUP BY source, key, round
        HAVING aborted IS NOT NULL AND committed IS NOT NULL OR sum(rounds.record_count) IS NOT NULL
    ), processes AS (
        SELECT replica_id, producer_id, regexp_replace(max(transactional_id), '-[0-9]+$', '') AS process
        FROM {{partition_txn}} WHERE :logs GROUP BY replica_id, producer_id
    ), aborts AS (
        SELECT pairs.replica_id, aborted.abort_offset, sum(record_count) AS record_count,
            count(aborted) AS rewritten_key_count, count_if(is_changed) AS changed_key_count,
            max_by(aborted.value <=> committed.value, aborted.offset) AS is_last_equal,
            max(aborted.offset) - min(aborted.offset) AS aborted_span,
            min(committed.offset) AS first_repeat, max_by(committed.offset, aborted.offset) AS last_repeat
        FROM (
            SELECT *, NOT aborted.value <=> committed.value
                AND committed.time_ms BETWEEN aborted.time_ms AND last_aborted_ms AS is_changed
            FROM pairs
        ) AS pairs
            LEFT JOIN processes AS before
                ON before.replica_id = pairs.replica_id AND before.producer_id = aborted.producer_id
            LEFT JOIN processes AS after
                ON after.replica_id = pairs.replica_id AND after.producer_id = committed.producer_id
        WHERE aborted IS NULL OR aborted.producer_id = committed.producer_id OR before.process = after.process
        GROUP BY pairs.replica_id, aborted.abort_offset
    ), measured AS (
        SELECT aborts.replica_id, abort_offset, rewritten_key_count, changed_key_count,
            max(aborts.record_count) AS record_count,
            max(if(first_offset = abort_offset, marker_ms, NULL)) AS abort_ms,
            max(is_last_equal)
                AND max(last_repeat - first_repeat - aborted_span) = count_if(marker_offset > first_repeat)
                AS is_end_repeated
        FROM aborts LEFT JOIN (SELECT * FROM {{partition_txn}} WHERE :logs) AS txn
            ON txn.replica_id = aborts.replica_id AND changed_key_count > 0
            AND (first_offset = abort_offset OR marker_offset BETWEEN first_repeat AND last_repeat)
        GROUP BY aborts.replica_id, abort_offset, rewritten_key_count, changed_key_count
    )
    SELECT replica_id, record_count, abort.*
    FROM (
        SELECT replica_id, sum(record_count) AS record_count,
            max(struct(is_end_repeated, abort_offset, abort_ms, rewritten_key_count, changed_key_count))
                FILTER (WHERE changed_key_count > 0) AS abort
        FROM measured GROUP BY replica_id
    )""",
    needs=(),
    inputs={"logs": "replica_id bigint"},
)
"""Pairs the first aborted record of a key with the next committed one, if the same process wrote both.

A record cache may flush a key at another point the second time. Its record then has an earlier time than the first
aborted one, or a later time than the last, and does not count as changed. Where times are equal, the number of records
still tells: `is_end_repeated` needs the last new key to come after as many records as before, not counting markers.
"""


class ContentReader:
    """Runs the two comparisons of a run.

    Args:
        read_txns: Gives `silver.partition_txn`.
    """

    def __init__(self, run: ActiveRun, read_txns: Callable[[Collection[int]], DataFrame]) -> None:
        self._run = run
        self._read_txns = read_txns
        self._record_counts: Counter[int] = Counter()
        for segment in run.ingested.segments:
            self._record_counts[segment.replica_id] += segment.record_count

    def compare_stores(
        self, stores: Mapping[int, tuple[StoreFolder, Changelog]]
    ) -> dict[int, Comparison]:
        """See `state_stores.CompareStores`."""
        results = {}
        readable = {}
        for number, (store, log) in stores.items():
            if failure := _find_obstacle(store, log):
                results[number] = Comparison(None, failure)
            else:
                readable[number] = store, log
        if not readable:
            return results
        logs = {log.replica.replica_id: log for _, log in readable.values()}
        hashes = self._hash(
            {replica_id: (log, log.row.log_start_offset) for replica_id, log in logs.items()},
            [
                StoreFiles(number, store.path, store.version)
                for number, (store, _) in readable.items()
            ],
        )
        rows = [
            (number, -1 if store.offset is None else store.offset, *source)
            for number, (store, log) in readable.items()
            for source in ((log.replica.replica_id, False), (number, True))
        ]
        for row in self._fetch(_COMPARED, hashes, logs, stores=rows):
            replica_id = readable[row.number][1].replica.replica_id
            if row.failure is not None:
                results[row.number] = Comparison(None, StoreStatus(row.failure))
            elif not self._is_read_again(replica_id, row.record_count):
                results[row.number] = Comparison(None, StoreStatus.CHANGELOG_INCOMPLETE)
            else:
                results[row.number] = Comparison(row.counts, None, bool(row.is_timestamped))
        return results

    def compare_aborts(self, changelogs: Sequence[Changelog]) -> list[ChangelogRow]:
        """Returns the rows of all changelogs, with the columns about aborted transactions."""
        logs = {
            log.replica.replica_id: (log, max(log.first_abort_offset, log.row.log_start_offset))
            for log in changelogs
            if log.first_abort_offset is not None and log.has_payloads and log.is_read_whole
        }
        rows = {log.replica.replica_id: log.row for log in changelogs}
        ids = [(replica_id,) for replica_id in logs]
        for found in self._fetch(_REWRITTEN, self._hash(logs, []), logs, logs=ids) if logs else ():
            if self._is_read_again(found.replica_id, found.record_count):
                row = rows[found.replica_id]
                rows[found.replica_id] = row._replace(
                    has_unread_aborts=False,
                    abort_offset=found.abort_offset,
                    abort_ms=found.abort_ms,
                    rewritten_key_count=found.rewritten_key_count,
                    changed_key_count=found.changed_key_count,
                    is_end_repeated=found.is_end_repeated,
                )
        return list(rows.values())

    def _is_read_again(self, replica_id: int, record_count: int | None) -> bool:
        """Whether the second pass has decoded every record of the first."""
        return (record_count or 0) == self._record_counts[replica_id]

    def _fetch[RowT: tuple[Any, ...]](
        self, query: Query[RowT], hashes: DataFrame, replica_ids: Collection[int], **arguments: Any
    ) -> list[RowT]:
        frames = {"hashes": hashes, "partition_txn": self._read_txns(replica_ids)}
        return list(queries.select_from_frames(query, self._run.spark, frames, arguments))

    def _hash(
        self, logs: Mapping[int, tuple[Changelog, int]], stores: list[StoreFiles]
    ) -> DataFrame:
        """Returns `HASHES` of some stores, and of some changelogs from an offset on."""
        run = self._run
        replicas = [log.replica for log, _ in logs.values()]
        tasks, starts = list_record_tasks(run.to_facts(), replicas, run.ingested.whole)
        cores = count_cores(run.spark)
        task_count = cores * _TASKS_PER_CORE
        shares: dict[tuple[int, int | None], list[ChangelogFile | StoreFiles]] = defaultdict(list)
        for share, own in enumerate(
            share_rate(balance_tasks(tasks, task_count), run.config, cores)
        ):
            for task in own:
                log, start = logs[task.replica_id]
                file = ChangelogFile(
                    task, max(start, starts[task.segment_id]), log.row.log_end_offset
                )
                shares[share, task.replica_id].append(file)
        for number, store in enumerate(stores):
            shares[task_count - 1 - number % task_count, None].append(store)
        sources = [(*key, pickle_share(own)) for key, own in shares.items()]
        uncommitted = (
            self._read_txns(logs)
            .where(f"is_transactional AND NOT marker_type <=> {ControlType.COMMIT:d}")
            .where("first_offset IS NOT NULL")
            .groupBy("replica_id")
            .agg(
                F.expr(
                    "collect_list(struct(producer_id, first_offset, last_offset, marker_type)) AS uncommitted"
                )
            )
        )
        rows = make_local_frame(run.spark, sources, _SOURCES).join(
            uncommitted, "replica_id", "left"
        )
        return send_to_shares(rows, task_count).mapInArrow(
            watch_task(partial(hash_sources, make_hash_key())), HASHES
        )


def _find_obstacle(store: StoreFolder, log: Changelog) -> StoreStatus | None:
    if not store.path:
        return StoreStatus.NOT_READ_AGAIN
    if not log.is_read_whole:
        return StoreStatus.CHANGELOG_INCOMPLETE
    return None if log.has_payloads else StoreStatus.NO_PAYLOADS
