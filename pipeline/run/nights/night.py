"""Reads what is new since the previous incremental audit, and reads a partition in full if its state no longer fits."""

from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from pipeline.bronze.coverage.files.clean_stops import group_into_logs
from pipeline.bronze.coverage.files.segments import Segment
from pipeline.bronze.coverage.nights.continuation import Past, find_misfits, find_unread_holes
from pipeline.bronze.coverage.nights.night import FullRead, Night, NightLog
from pipeline.bronze.coverage.replicas.replica_facts import (
    ReplicaFacts,
    describe_replicas,
    find_log_start,
)
from pipeline.bronze.ingest.bronze import Ingested
from pipeline.bronze.ingest.entry import Row
from pipeline.bronze.ingest.resume import Resume, find_changed_segments, read_scans
from pipeline.bronze.inputs.inventory import Plan, Replica
from pipeline.model.grouping import group_rows
from pipeline.model.query import Span
from pipeline.model.replica_ids import drop_sign
from pipeline.replay.log_coverage import NEVER
from pipeline.run.nights.last_reads import find_gaps, find_last_reads
from pipeline.run.nights.previous_night import (
    PreviousNight,
    can_continue,
    find_previous_night,
    has_sound_history,
    hash_state_settings,
    open_night,
)
from pipeline.run.nights.replaced_reads import recall_replaced_reads
from pipeline.settings.config import Config
from pipeline.storage.tables.history import Progress, TopicPartition, read_progress
from pipeline.storage.tables.run_tables import RunTables
from schemas import silver
from schemas.applications import GROUP_TOPIC, TRANSACTION_INPUT, TRANSACTION_OUTPUT
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

OVERLAP_RECORDS, MIN_OVERLAP_MS = 4_000, 60_000
"""The next run judges the end of this night again: about so many records of the two coordinators' topics, which are
some 1,000 transactions, and at least so much time."""
MAX_WAITING_NIGHTS, _MAX_WAITING_TRANSACTIONS = 3, 2_000_000
"""The limits of `Night.waiting_nights`. Each such night writes the transactions of the nights before it again."""


class NightReader:
    """Decides what one incremental audit reads.

    Args:
        earlier_runs: The rows of `gold.run` of the other runs, oldest first.

    Attributes:
        replicas: After `read`, the result of `describe_replicas` for what it has ingested.
    """

    def __init__(
        self, config: Config, plan: Plan, run_id: str, earlier_runs: list[dict[str, Any]]
    ) -> None:
        self._config = config
        self._plan = plan
        self._earlier_runs = earlier_runs
        previous = find_previous_night(config, plan, run_id, earlier_runs)
        self._previous = previous if isinstance(previous, PreviousNight) else None
        self._default_reason = FullRead.NEW if isinstance(previous, PreviousNight) else previous
        self._last_reads = (
            find_last_reads(config.output, earlier_runs) if can_continue(plan) else {}
        )
        self._replaced_reads = (
            recall_replaced_reads(config.output, run_id) if can_continue(plan) else {}
        )
        self._sources = self._find_sources(self._previous, run_id) if self._previous else {}
        self._progress = {key: night.history.progress[key] for key, night in self._sources.items()}
        self._reasons = {
            key: night.full_reads[key]
            for key, night in self._sources.items()
            if key in night.full_reads
        }
        if self._previous and self._must_count_again(self._previous):
            self._reasons = dict.fromkeys(self._progress, FullRead.CHECKED_AGAIN)
        self._scans = self._read_scans()
        self.replicas: list[ReplicaFacts] = []
        self._logs: Mapping[int, list[Segment]] = {}

    def read(self, ingest: Callable[[Mapping[int, Resume]], Ingested]) -> Ingested:
        """Ingests what is new. If that shows that some partitions do not fit their state, it ingests once more."""
        while True:
            # The states of all partitions rest on those of the coordinators.
            if any(topic == TXN_TOPIC for topic, _ in self._reasons):
                self._restart()
            ingested = ingest(self._list_resumes())
            self.replicas = describe_replicas(self._plan, ingested.segments, ingested.unreadable)
            self._logs = group_into_logs(ingested.segments)
            is_fetched = any(log_dir.fetch for log_dir in self._plan.log_dirs)
            changed_ids = find_changed_segments(
                ingested.segments, self._scans, is_fetched=is_fetched
            )
            continued = self._list_continued()
            misfits = dict(find_misfits(self.replicas, self._logs, continued, changed_ids))
            for key in find_unread_holes(self.replicas, self._logs, self._find_read_ends()):
                misfits.setdefault(key, FullRead.HOLE)
            self._reasons |= misfits
            if continued and self._has_unseen_coordinator():
                self._restart()
            elif not misfits:
                return ingested

    def describe_past(self) -> Past:
        """Returns what the earlier runs know of the partitions that are continued."""
        if self._previous is None or not (continued := self._list_continued()):
            return Past()
        facts = self._previous.facts
        return Past(
            continued, facts["as_of_ms"], facts["longest_timeout_ms"], facts["lacks_coordinator"]
        )

    def describe_night(self, copy_started_ms: int | None) -> Night:
        """Returns where this run begins in each partition."""
        replayed = [replica for replica in self.replicas if replica.is_replayed]
        continued = self._list_continued()
        logs = {
            replica.replica_id: self._describe_log(
                replica, continued.get((replica.topic, replica.partition))
            )
            for replica in replayed
        }
        previous = self._previous if any(log.reason is None for log in logs.values()) else None
        logs |= self._link_full_reads(replayed, logs, is_same_series=previous is not None)
        starts = {replica: logs[replica.replica_id].log_start_offset for replica in replayed}
        gaps = find_gaps(
            self._config.output, self._earlier_runs, self._last_reads, starts, self._replaced_reads
        )
        for replica_id, (start, end) in gaps.items():
            logs[replica_id] = logs[replica_id]._replace(gap_offset=start, gap_end_offset=end)
        as_of_ms = max((replica.read_until_ms or 0 for replica in replayed), default=0)
        waiting_nights = self._count_waiting_nights(previous, replayed) if previous else 0
        return Night(
            previous_run_id=previous.history.run_id if previous else None,
            logs=logs,
            settings_hash=hash_state_settings(self._config),
            as_of_ms=as_of_ms,
            horizon_ms=previous.facts["horizon_ms"]
            if previous and waiting_nights
            else self._choose_horizon_ms(replayed, as_of_ms, copy_started_ms, previous),
            kept_since_ms=_find_kept_since_ms(previous) if previous else NEVER,
            waiting_nights=waiting_nights,
        )

    def _find_sources(
        self, previous: PreviousNight, run_id: str
    ) -> dict[TopicPartition, PreviousNight]:
        """Returns the night from which each partition could continue.

        One that returns needs the transactions of all nights that it missed, so its night has to be of the same series.
        A coordinator cannot return, because the other partitions have forgotten the markers of its transactions.
        """
        sources = dict.fromkeys(previous.history.progress, previous)
        returned = defaultdict(list)
        for key in self._list_added(previous) & self._last_reads.keys():
            if key[0] != TXN_TOPIC:
                returned[self._last_reads[key].run_id].append(key)
        series = previous.history.list_series()[0]
        for run in self._earlier_runs:
            if run["run_id"] in returned and run["run_id"] in series:
                night = open_night(self._config, self._plan, run_id, run)
                if isinstance(night, PreviousNight):
                    keys = night.history.progress.keys() & returned[run["run_id"]]
                    sources |= dict.fromkeys(keys, night)
        return sources

    def _list_added(self, previous: PreviousNight) -> set[TopicPartition]:
        with_logs = {file.replica_id for file in self._plan.files if file.kind == "log"}
        replicas = (
            log for log in self._plan.replicas if log.replica_id in with_logs and not log.suffix
        )
        return {(log.topic, log.partition) for log in replicas} - previous.history.progress.keys()

    def _read_scans(self) -> dict[int, dict[int, Row]]:
        """Takes the scan rows of each replica from the night of its partition."""
        ids = defaultdict(set)
        logs: list[Replica | Progress] = [*self._plan.replicas, *self._progress.values()]
        for log in logs:
            if night := self._sources.get((log.topic, log.partition)):
                ids[night.history.run_id].add(drop_sign(log.replica_id))
        return {
            replica_id: scans
            for run_id, wanted in ids.items()
            for replica_id, scans in read_scans(self._config.output, run_id).items()
            if replica_id in wanted
        }

    def _list_awaited(self, previous: PreviousNight) -> set[TopicPartition]:
        """Returns the partitions without which no night has counted a transaction for the last time."""
        run_ids = previous.history.list_nights()[: previous.facts.get("waiting_nights", 0) + 1]
        return {key for key, read in self._last_reads.items() if read.run_id in run_ids}

    def _count_waiting_nights(
        self, previous: PreviousNight, replayed: Sequence[ReplicaFacts]
    ) -> int:
        count = previous.facts.get("waiting_nights", 0)
        missing = self._list_awaited(previous) - {(log.topic, log.partition) for log in replayed}
        if not missing or count >= MAX_WAITING_NIGHTS:
            return 0
        # A transaction has at least three records in the coordinators' topics.
        txn_count = self._count_new_records(replayed) // 3
        txn_count += previous.facts["rows"][silver.TRANSACTION.full_name] if count else 0
        topics = {OFFSETS_TOPIC, *_read_group_topics(previous)}
        is_needed = any(topic in topics for topic, _ in missing)
        return count + 1 if is_needed and txn_count <= _MAX_WAITING_TRANSACTIONS else 0

    def _must_count_again(self, previous: PreviousNight) -> bool:
        """Whether a declared application gets a partition for which the nights have not waited.

        Without a new series, the transactions of those nights would stay unchecked, and no later night could pass.
        A partition that was created since the previous night has no such transactions.
        """
        groups = [application.group for application in self._config.counted_applications]
        if not groups or not (added := self._list_added(previous) - self._list_awaited(previous)):
            return False
        if any(topic == OFFSETS_TOPIC for topic, _ in added):
            return True
        topics = set(_read_group_topics(previous, group_id=groups, is_exact=[False]))
        own = {key for key in added if key[0] in topics}
        return bool(own) and (not own.isdisjoint(self._last_reads) or _was_in_use(previous, own))

    def _link_full_reads(
        self,
        replayed: Sequence[ReplicaFacts],
        logs: Mapping[int, NightLog],
        *,
        is_same_series: bool,
    ) -> dict[int, NightLog]:
        """Returns the logs that are read in full although a kept night has read them, with the name of that night."""
        output = self._config.output
        kept_ids = {run["run_id"] for run in self._earlier_runs}
        by_run = defaultdict(list)
        for replica in replayed:
            read = self._last_reads.get((replica.topic, replica.partition))
            if read and read.run_id in kept_ids and logs[replica.replica_id].reason:
                by_run[read.run_id].append(replica)
        history = self._previous.history if self._previous else None
        series = history.list_series()[0] if history and is_same_series else []
        linked = {}
        for run_id, replicas in by_run.items():
            is_in_use = history is not None and run_id in history.progress_by_run
            if not is_in_use and not has_sound_history(output, run_id):
                continue
            progress = read_progress(output, run_id)
            misfits = dict(find_misfits(replicas, self._logs, progress, ()))
            for replica in replicas:
                key = (replica.topic, replica.partition)
                log = logs[replica.replica_id]
                if key not in progress or misfits.get(key) is FullRead.RECREATED:
                    continue
                is_changed = FullRead.CHANGED in (log.reason, misfits.get(key))
                linked[replica.replica_id] = log._replace(
                    earlier_run_id=run_id,
                    earlier_offset=_find_common_end(replica, progress[key], is_changed=is_changed),
                    counted_offset=progress[key].end_offset if run_id in series else 0,
                )
        return linked

    def _list_continued(self) -> dict[TopicPartition, Progress]:
        return {key: row for key, row in self._progress.items() if key not in self._reasons}

    def _find_read_ends(self) -> dict[int, int]:
        """Returns how far the previous run has read each replica of the continued partitions."""
        continued = self._list_continued()
        ends = {}
        for replica in self.replicas:
            if (replica.topic, replica.partition) in continued:
                scans = self._scans.get(drop_sign(replica.replica_id), {}).values()
                ends[replica.replica_id] = max(
                    (scan["last_offset"] + 1 for scan in scans), default=0
                )
        return ends

    def _restart(self) -> None:
        self._reasons = (
            dict.fromkeys(self._progress, FullRead.COORDINATOR_RESTARTED) | self._reasons
        )

    def _has_unseen_coordinator(self) -> bool:
        """Whether a coordinator that the previous run lacked has records from before that run."""
        as_of_ms = self._previous.facts["as_of_ms"] if self._previous else 0
        return any(
            replica.log_end_offset
            and not (replica.is_complete and (replica.first_broker_ms or 0) > as_of_ms)
            for replica in self.replicas
            if replica.is_replayed and replica.topic == TXN_TOPIC
            if (replica.topic, replica.partition) not in self._progress
        )

    def _list_resumes(self) -> dict[int, Resume]:
        """A replica without scan rows tries those of the replayed one. `fetch` moves its files to each new leader."""
        continued = self._list_continued()
        return {
            replica.replica_id: Resume(
                earlier.end_offset,
                earlier.flushed_offset,
                self._scans.get(
                    drop_sign(replica.replica_id),
                    self._scans.get(drop_sign(earlier.replica_id), {}),
                ),
            )
            for replica in self._plan.replicas
            if (earlier := continued.get((replica.topic, replica.partition)))
        }

    def _describe_log(self, replica: ReplicaFacts, earlier: Progress | None) -> NightLog:
        key = (replica.topic, replica.partition)
        log_dir = self._plan.log_dir_by_path[replica.log_dir]
        flushed_offset = replica.log_end_offset
        if not log_dir.is_clean_shutdown:
            flushed_offset = min(flushed_offset, log_dir.recovery_points.get(key, flushed_offset))
        reason = None if earlier else self._reasons.get(key, self._default_reason)
        log = NightLog(
            reason,
            log_start_offset=find_log_start(replica, self._logs[replica.replica_id]),
            cleaned_offset=replica.history_start_offset,
            flushed_offset=flushed_offset,
        )
        if earlier is None:
            return log
        history = self._sources[key].history
        return log._replace(
            earlier_id=earlier.replica_id,
            earlier_run_id=history.run_id,
            counted_offset=earlier.end_offset,
            start_offset=earlier.end_offset,
            kept_offset=history.get_kept_offset(key),
            indexed_offset=earlier.flushed_offset,
            flushed_offset=max(flushed_offset, earlier.flushed_offset),
        )

    def _choose_horizon_ms(
        self,
        replayed: Sequence[ReplicaFacts],
        as_of_ms: int,
        copy_started_ms: int | None,
        previous: PreviousNight | None,
    ) -> int:
        """Returns the time after which the next night checks all transactions again.

        While the nights wait for a missing partition of an application, the caller keeps the previous horizon instead.
        """
        coordinators = [log for log in replayed if log.topic in (TXN_TOPIC, OFFSETS_TOPIC)]
        if previous:
            since_ms = previous.facts["as_of_ms"]
            earliest_ms = previous.facts["horizon_ms"]
        else:
            since_ms = min(
                (log.first_broker_ms or as_of_ms for log in coordinators), default=as_of_ms
            )
            earliest_ms = 0
        share = self._count_new_records(replayed) / OVERLAP_RECORDS
        if share >= 1:
            horizon_ms = as_of_ms - int((as_of_ms - since_ms) / share)
        elif previous:
            # The horizon moves on by the share of the overlap that the new records fill.
            horizon_ms = earliest_ms + int((since_ms - earliest_ms) * share)
        else:
            horizon_ms = since_ms
        copied_ms = min(as_of_ms, copy_started_ms or as_of_ms)
        return max(min(horizon_ms, copied_ms - MIN_OVERLAP_MS), earliest_ms)

    def _count_new_records(self, replayed: Sequence[ReplicaFacts]) -> int:
        return sum(
            segment.record_count - segment.earlier_record_count
            for log in replayed
            if log.topic in (TXN_TOPIC, OFFSETS_TOPIC)
            for segment in self._logs[log.replica_id]
        )


def _find_common_end(replica: ReplicaFacts, earlier: Progress, *, is_changed: bool) -> int:
    """Returns the offset below which a log does not contradict what an earlier night has read of it."""
    if replica.log_end_offset < earlier.end_offset:
        has_new_leader = (replica.max_leader_epoch or 0) > (earlier.leader_epoch or 0)
        is_changed = has_new_leader or replica.topic_id is None
    return min(
        earlier.end_offset, replica.unbroken_offset if is_changed else replica.log_end_offset
    )


def _read_group_topics(night: PreviousNight, **only: Collection[Any]) -> list[str]:
    tables = RunTables(night.history.output, night.history.run_id).allow_lost()
    return list(tables.read(GROUP_TOPIC, ["topic"], only)["topic"].to_pylist())


def _was_in_use(night: PreviousNight, partitions: set[TopicPartition]) -> bool:
    """Whether a commit or a transaction in the ledger of a night names one of some partitions."""
    tables = RunTables(night.history.output, night.history.run_id).allow_lost()
    for topic, keys in group_rows(partitions, lambda key: key[0]).items():
        only: dict[str, Collection[Any]] = {"topic": [topic], "partition": [key[1] for key in keys]}
        for table in (TRANSACTION_INPUT, TRANSACTION_OUTPUT):
            if any(map(len, tables.scan(table, Span.LEDGER, ["partition"], only).pieces())):
                return True
    return False


def _find_kept_since_ms(previous: PreviousNight) -> int:
    """Returns the end of the oldest kept night, if the coordinators' history goes back further than that night."""
    history = previous.history
    ends_ms = (
        history.get_end_ms(logs[-1].run_id) if logs else previous.facts["as_of_ms"]
        for key, logs in history.logs.items()
        if key[0] == TXN_TOPIC and history.get_kept_offset(key)
    )
    return max(ends_ms, default=NEVER)
