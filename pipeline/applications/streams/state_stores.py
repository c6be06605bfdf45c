"""Makes the rows of `silver.state_store`: judges each store by its offset, and by the counts of the comparison.

A store can differ from its changelog for innocent reasons: it may belong to another cluster, or be newer than the copy
of the logs. So a difference counts only after both are excluded.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from pipeline.applications.streams.changelog_clues import PROCESS_ID
from pipeline.applications.streams.changelog_owners import ChangelogOwners
from pipeline.applications.streams.changelog_settings import CLEANUP_POLICY
from pipeline.applications.streams.changelogs import Changelog
from pipeline.bronze.inputs.store_folder import StoreFolder
from pipeline.model.query import Query
from pipeline.replay.log_coverage import ALWAYS, NEVER
from pipeline.settings.patterns import fits
from pipeline.silver.facts import Facts
from schemas.codes import ControlType
from schemas.streams import NOT_CHECKED, StoreStatus

_ROUNDING_MS = 1_000
"""RocksDB notes times in whole seconds."""
_WITHOUT_OFFSET = (StoreStatus.WILL_BE_RESTORED, StoreStatus.SOURCE_TOPIC)


class StoreRow(NamedTuple):
    """A row of `silver.state_store`."""

    copy: int
    group_id: str
    instance: str
    folder: str
    process_id: str | None
    task: str
    store: str | None
    store_kind: str
    topic: str | None
    partition: int | None
    stored_offset: int | None
    written_ms: int | None
    restore_bytes: int | None
    status: str
    abort_offset: int | None = None
    abort_ms: int | None = None
    key_count: int | None = None
    equal_key_count: int | None = None
    aborted_key_count: int | None = None
    overwritten_aborted_key_count: int | None = None
    undecided_key_count: int | None = None
    extra_key_count: int | None = None
    missing_key_count: int | None = None
    different_key_count: int | None = None
    can_rebuild: bool = False


class KeyCounts(NamedTuple):
    """The result of comparing a store with its changelog. `silver.state_store` explains the fields."""

    key_count: int
    equal_key_count: int
    aborted_key_count: int
    overwritten_aborted_key_count: int
    undecided_key_count: int
    extra_key_count: int
    missing_key_count: int
    different_key_count: int


class Comparison(NamedTuple):
    """The counts for one store, or why there are none. `is_timestamped` proves that it is a plain key-value store."""

    counts: KeyCounts | None
    failure: StoreStatus | None = None
    is_timestamped: bool = False


CompareStores = Callable[[Mapping[int, tuple[StoreFolder, Changelog]]], Mapping[int, Comparison]]
"""Takes stores by a number, each with its changelog."""


class _Abort(NamedTuple):
    replica_id: int
    number: int
    first_offset: int
    marker_ms: int


_OWN_ABORTS = Query(
    _Abort,
    f"""SELECT /*+ BROADCAST(stores) */ replica_id, number, min(first_offset) AS first_offset,
        min_by(marker_ms, first_offset) AS marker_ms
    FROM {{partition_txn}} JOIN {{stores}} AS stores USING (replica_id)
    WHERE :stores AND marker_type = {ControlType.ABORT:d} AND record_count > 0 AND first_offset > stored_offset
        AND marker_ms >= existed_ms AND {PROCESS_ID} = process_id
    GROUP BY replica_id, number""",
    needs=("stores", "partition_txn"),
    inputs={
        "stores": "replica_id bigint, number int, process_id string, stored_offset bigint, existed_ms bigint"
    },
)
"""The first abort of a store's own process after its checkpoint. A store that was wiped since has only newer files."""


class StoreJudge:
    """Judges the stores of a run against the newest copy of each changelog.

    Args:
        count_bytes: See `Changelogs.count_bytes`.
    """

    def __init__(
        self,
        facts: Facts,
        changelogs: Iterable[Changelog],
        owners: ChangelogOwners,
        count_bytes: Callable[[int, int], int],
    ) -> None:
        self._facts = facts
        self._owners = owners
        self._count_bytes = count_bytes
        self._margin_ms = _ROUNDING_MS + facts.config.clock_skew_ms
        self._newest_ms: dict[int, int] = {}
        for log in facts.replicas:
            newest_ms = self._newest_ms.get(log.copy, NEVER)
            self._newest_ms[log.copy] = max(newest_ms, log.read_until_ms or NEVER)
        oldest_first = sorted(changelogs, key=lambda log: self._newest_ms[log.row.copy])
        self._changelogs: dict[tuple[str | None, int | None], Changelog] = {
            (log.row.topic, log.row.partition): log for log in oldest_first
        }

    def list_rows(self, compare: CompareStores | None) -> list[StoreRow]:
        """Returns a row for each store of the plan. Without `compare`, no contents are read."""
        stores = dict(enumerate(self._owners.stores))
        obstacles = {number: self._find_obstacle(store) for number, store in stores.items()}
        judged = {
            number: (store, self._changelogs[store.topic, store.partition])
            for number, store in stores.items()
            if obstacles[number] is None
        }
        aborts = self._find_own_aborts(judged)
        comparable = {number: pair for number, pair in judged.items() if pair[0].status is None}
        comparisons = compare(comparable) if compare else {}
        return [
            self._start_row(store, obstacle)
            if (obstacle := obstacles[number])
            else self._judge(*judged[number], aborts.get(number), comparisons.get(number))
            for number, store in stores.items()
        ]

    def _find_obstacle(self, store: StoreFolder) -> StoreStatus | None:
        """Says why not even the offset of a store can be checked."""
        has_changelog = (store.topic, store.partition) in self._changelogs
        if store.status in (StoreStatus.GLOBAL_STORE, StoreStatus.NO_CHANGELOG):
            return store.status
        topics = self._facts.config.selection.topics
        if topics is not None and store.topic and not fits(store.topic, topics):
            return StoreStatus.NOT_SELECTED
        if store.status in NOT_CHECKED:
            return store.status
        if store.process_id not in self._owners.clues.processes:
            return StoreStatus.UNKNOWN_INSTANCE
        if store.status in _WITHOUT_OFFSET:
            if has_changelog:
                return StoreStatus.WILL_BE_RESTORED
            if store.status is StoreStatus.SOURCE_TOPIC:
                return store.status
            if store.offset is None:
                return StoreStatus.NO_CHANGELOG
        return None if has_changelog else StoreStatus.CHANGELOG_NOT_COPIED

    def _find_own_aborts(
        self, stores: Mapping[int, tuple[StoreFolder, Changelog]]
    ) -> dict[int, _Abort]:
        candidates = [
            (
                log.replica.replica_id,
                number,
                store.process_id,
                -1 if store.offset is None else store.offset,
                store.first_written_ms + self._margin_ms,
            )
            for number, (store, log) in stores.items()
            if store.has_checkpoint and store.first_written_ms is not None
        ]
        return {row.number: row for row in self._facts.select(_OWN_ABORTS, stores=candidates)}

    def _start_row(self, store: StoreFolder, status: StoreStatus) -> StoreRow:
        log = self._changelogs.get((store.topic, store.partition))
        is_logged = status not in (StoreStatus.SOURCE_TOPIC, StoreStatus.NO_CHANGELOG)
        return StoreRow(
            copy=log.row.copy if log else max(self._newest_ms, default=0),
            group_id=self._owners.clues.get_group(store),
            instance=store.instance,
            folder=store.application,
            process_id=store.process_id,
            task=store.task,
            store=store.store,
            store_kind=store.kind,
            topic=store.topic if is_logged else None,
            partition=store.partition,
            stored_offset=store.offset,
            written_ms=store.written_ms,
            restore_bytes=log and self._count_restore_bytes(store, log, status),
            status=status,
        )

    def _count_restore_bytes(
        self, store: StoreFolder, log: Changelog, status: StoreStatus
    ) -> int | None:
        if status in NOT_CHECKED or not log.is_read_whole:
            return None
        start = log.row.log_start_offset
        end = log.row.log_end_offset
        if status is StoreStatus.WILL_BE_RESTORED or store.offset is None:
            return log.row.restore_bytes
        if not start <= store.offset + 1 <= end:
            return log.row.restore_bytes  # Kafka Streams wipes such a store.
        return self._count_bytes(log.replica.replica_id, store.offset + 1)

    def _judge(
        self, store: StoreFolder, log: Changelog, abort: _Abort | None, compared: Comparison | None
    ) -> StoreRow:
        status = self._judge_offset(store, log)
        if status is None and compared is not None:
            status = self._judge_contents(store, log, compared, has_own_abort=abort is not None)
        if status in (None, StoreStatus.AGREES) and abort:
            status = StoreStatus.OUTLIVED_CRASH
        row = self._start_row(store, status or store.status or StoreStatus.OFFSET_VALID)
        if abort:
            row = row._replace(abort_offset=abort.first_offset, abort_ms=abort.marker_ms)
        counts = compared.counts if compared else None
        if counts is None or status in NOT_CHECKED or status is StoreStatus.UNKNOWN_FORMAT:
            return row
        can_rebuild = (
            status in (StoreStatus.AGREES, StoreStatus.OUTLIVED_CRASH, StoreStatus.ABORTED_WRITES)
            and not (counts.extra_key_count or counts.different_key_count)
            and not log.row.log_start_offset
            and log.row.recreated_ms is None
            and CLEANUP_POLICY not in log.row.unsafe_settings
        )
        return row._replace(**counts._asdict(), can_rebuild=can_rebuild)

    def _judge_offset(self, store: StoreFolder, log: Changelog) -> StoreStatus | None:
        if store.offset is None or store.offset < log.row.log_end_offset:
            return None
        if log.replica.is_damaged or log.replica.may_end_early or not log.is_read_whole:
            return StoreStatus.CHANGELOG_INCOMPLETE
        is_older = self._is_older_than_log(store, log)
        return StoreStatus.BEYOND_END if is_older else StoreStatus.NEWER_THAN_LOGS

    def _judge_contents(
        self, store: StoreFolder, log: Changelog, compared: Comparison, *, has_own_abort: bool
    ) -> StoreStatus | None:
        counts = compared.counts
        if counts is None:
            return compared.failure
        wrong_count = counts.extra_key_count + counts.missing_key_count + counts.different_key_count
        if not (wrong_count or counts.aborted_key_count or counts.undecided_key_count):
            return StoreStatus.AGREES
        # A versioned store lies in the same place, but changes keys and values.
        if not (compared.is_timestamped or counts.equal_key_count):
            return StoreStatus.UNKNOWN_FORMAT
        if not self._is_older_than_log(store, log):
            return StoreStatus.NEWER_THAN_LOGS
        if counts.aborted_key_count and has_own_abort:
            return StoreStatus.ABORTED_WRITES
        if counts.undecided_key_count:
            return StoreStatus.OPEN_TRANSACTION
        if not self._is_exactly_once(store, log):
            return StoreStatus.AT_LEAST_ONCE
        # The cleaner removes tombstones, with which a restore would have deleted keys. Each has a marker after it.
        next_offset = 0 if store.offset is None else store.offset + 1
        cleaned_until = max(log.replica.cleaner_offset or 0, log.replica.history_start_offset)
        if log.row.log_start_offset <= next_offset < cleaned_until - 1:
            return StoreStatus.BEHIND_COMPACTION
        return StoreStatus.ABORTED_WRITES if counts.aborted_key_count else StoreStatus.DIFFERS

    def _is_exactly_once(self, store: StoreFolder, log: Changelog) -> bool:
        """An application may have turned exactly-once off, so the newest evidence counts."""
        by_commits = self._owners.clues.commits_in_transactions(
            log.row.copy, self._owners.clues.get_group(store)
        )
        by_id = self._owners.clues.processes[store.process_id or ""].is_transactional
        return log.is_transactional or (by_id if by_commits is None else by_commits)

    def _is_older_than_log(self, store: StoreFolder, log: Changelog) -> bool:
        """Whether the copy of the changelog reaches beyond the last write of the store."""
        copy = log.row.copy
        replica = log.replica
        coverage = self._facts.coverage.partitions[copy, replica.topic, replica.partition]
        read_ms = coverage.read_until_ms
        until_ms = max(self._newest_ms[copy] if read_ms == ALWAYS else read_ms, coverage.copied_ms)
        return store.written_ms is not None and store.written_ms + self._margin_ms <= until_ms
