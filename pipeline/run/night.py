"""Reads what is new since the previous incremental audit, and reads a partition in full if its state no longer fits."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from pipeline.coverage.clean_stops import group_into_logs
from pipeline.coverage.continuation import Past, find_log_start, find_misfits
from pipeline.coverage.night import FullRead, Night, NightLog
from pipeline.coverage.replica_facts import ReplicaFacts, describe_replicas
from pipeline.coverage.segments import Segment
from pipeline.ingest.bronze import Ingested
from pipeline.ingest.resume import Resume, find_changed_segments, read_scans
from pipeline.inputs.inventory import Plan
from pipeline.model.replica_ids import drop_sign
from pipeline.model.summary import parse_summary
from pipeline.replay.log_coverage import NEVER
from pipeline.run.previous_night import PreviousNight, find_previous_night, hash_state_settings
from pipeline.settings.config import Config
from pipeline.tables.history import Progress, TopicPartition
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

OVERLAP_RECORDS, MIN_OVERLAP_MS = 4_000, 60_000
"""The next run judges the end of this night again: about so many records of the two coordinators' topics, which are
some 1,000 transactions, and at least so much time."""


class NightReader:
    """Decides what one incremental audit reads.

    Args:
        earlier_runs: The rows of `gold.run` of the other runs, oldest first.
    """

    def __init__(
        self, config: Config, plan: Plan, run_id: str, earlier_runs: list[dict[str, Any]]
    ) -> None:
        self._config, self._plan, self._earlier_runs = config, plan, earlier_runs
        previous = find_previous_night(config, plan, run_id, earlier_runs)
        self._previous = previous if isinstance(previous, PreviousNight) else None
        self._default_reason = FullRead.NEW if isinstance(previous, PreviousNight) else previous
        self._reasons = dict(self._previous.full_reads) if self._previous else {}
        self._progress = self._previous.history.progress if self._previous else {}
        self._scans = (
            read_scans(config.output, self._previous.history.run_id) if self._previous else {}
        )
        self._replicas: list[ReplicaFacts] = []
        self._logs: Mapping[int, list[Segment]] = {}

    def read(self, ingest: Callable[[Mapping[int, Resume]], Ingested]) -> Ingested:
        """Ingests what is new. If that shows that some partitions do not fit their state, it ingests once more."""
        while True:
            self._follow_coordinators()
            ingested = ingest(self._list_resumes())
            self._replicas = describe_replicas(self._plan, ingested.segments, ingested.unreadable)
            self._logs = group_into_logs(ingested.segments)
            is_fetched = any(log_dir.fetch for log_dir in self._plan.log_dirs)
            changed_ids = find_changed_segments(
                ingested.segments, self._scans, is_fetched=is_fetched
            )
            continued = self._list_continued()
            misfits = dict(find_misfits(self._replicas, self._logs, continued, changed_ids))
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
        replayed = [replica for replica in self._replicas if replica.is_replayed]
        continued = self._list_continued()
        logs = {
            replica.replica_id: self._describe_log(
                replica, continued.get((replica.topic, replica.partition))
            )
            for replica in replayed
        }
        previous = self._previous if any(log.reason is None for log in logs.values()) else None
        as_of_ms = max((replica.read_until_ms or 0 for replica in replayed), default=0)
        return Night(
            previous_run_id=previous.history.run_id if previous else None,
            logs=logs,
            settings_hash=hash_state_settings(self._config),
            as_of_ms=as_of_ms,
            horizon_ms=self._choose_horizon_ms(replayed, as_of_ms, copy_started_ms, previous),
            kept_since_ms=self._find_kept_since_ms(previous) if previous else NEVER,
        )

    def _list_continued(self) -> dict[TopicPartition, Progress]:
        return {key: row for key, row in self._progress.items() if key not in self._reasons}

    def _follow_coordinators(self) -> None:
        """The states of all partitions rest on those of the coordinators."""
        if any(topic == TXN_TOPIC for topic, _ in self._reasons):
            self._restart()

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
            for replica in self._replicas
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
        key, log_dir = (
            (replica.topic, replica.partition),
            self._plan.log_dir_by_path[replica.log_dir],
        )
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
        if earlier is None or self._previous is None:
            before = self._progress.get(key)
            has_gap = (
                before
                and reason is not FullRead.RECREATED
                and before.end_offset < log.log_start_offset
            )
            return log._replace(gap_offset=before.end_offset) if before and has_gap else log
        return log._replace(
            earlier_id=earlier.replica_id,
            start_offset=earlier.end_offset,
            kept_offset=self._previous.history.get_kept_offset(key),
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
        coordinators = [log for log in replayed if log.topic in (TXN_TOPIC, OFFSETS_TOPIC)]
        record_count = sum(
            segment.record_count - segment.earlier_record_count
            for log in coordinators
            for segment in self._logs[log.replica_id]
        )
        if previous:
            since_ms, earliest_ms = previous.facts["as_of_ms"], previous.facts["horizon_ms"]
        else:
            since_ms = min(
                (log.first_broker_ms or as_of_ms for log in coordinators), default=as_of_ms
            )
            earliest_ms = 0
        share = record_count / OVERLAP_RECORDS
        if share >= 1:
            horizon_ms = as_of_ms - int((as_of_ms - since_ms) / share)
        elif previous:
            # The horizon moves on by the share of the overlap that the new records fill.
            horizon_ms = earliest_ms + int((since_ms - earliest_ms) * share)
        else:
            horizon_ms = since_ms
        copied_ms = min(as_of_ms, copy_started_ms or as_of_ms)
        return max(min(horizon_ms, copied_ms - MIN_OVERLAP_MS), earliest_ms)

    def _find_kept_since_ms(self, previous: PreviousNight) -> int:
        """Returns the end of the oldest kept night, if the coordinators' history goes back further than that night."""
        history = previous.history
        oldest = {
            logs[-1].run_id if logs else history.run_id
            for key, logs in history.logs.items()
            if key[0] == TXN_TOPIC and history.get_kept_offset(key)
        }
        summaries = (
            parse_summary(run["summary"]) for run in self._earlier_runs if run["run_id"] in oldest
        )
        return max((summary["night"]["as_of_ms"] for summary in summaries), default=NEVER)
