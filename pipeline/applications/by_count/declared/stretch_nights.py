"""Says what each night of the kept ledger has read, and which stretches it has counted."""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.detect.common.declarations import format_terms
from pipeline.model.grouping import group_rows
from pipeline.model.summary import CountedStretch
from pipeline.settings.applications import CountedApplication
from pipeline.silver.facts import Facts
from schemas.codes import OFFSETS_TOPIC


class _ReadLog(NamedTuple):
    """The fields are those of `silver.progress`."""

    topic_id: str | None
    start_offset: int
    unbroken_offset: int
    end_offset: int
    end_ms: int | None


class _KeptNight(NamedTuple):
    run_id: str
    settled_ms: int
    logs: Mapping[tuple[str, int], _ReadLog]


class NightEnd(NamedTuple):
    """Where a night ended in a partition of `__consumer_offsets`. All its logs are complete until `settled_ms`."""

    night: int
    end_offset: int
    end_ms: int
    settled_ms: int


class KeptNights:
    """The nights of one copy, numbered from the oldest. Any other audit is a single night.

    Attributes:
        is_series: A later night can continue from the newest one.
        lacks_beginning: The oldest one followed a night that the ledger no longer has.
    """

    def __init__(self, facts: Facts, copy: int) -> None:
        self._nights: list[_KeptNight] = []
        self._results: dict[tuple[str, str, str], CountedStretch] = {}
        self.lacks_beginning = False
        self.is_series = bool(facts.night and facts.get_history().progress)
        if self.is_series:
            self._add_history(facts)
        else:
            self._add_whole_copy(facts, copy)
        keys = {key for night in self._nights for key in night.logs}
        self._partitions = group_rows(sorted(keys), lambda key: key[0])
        self.newest = len(self._nights) - 1

    def get_run_id(self, night: int) -> str:
        return self._nights[night].run_id

    def get_settled_ms(self, night: int) -> int:
        return self._nights[night].settled_ms

    def get_result(self, night: int, declaration: CountedApplication) -> CountedStretch | None:
        """Returns the last full count that an earlier run has made of a night's stretch."""
        key = self.get_run_id(night), declaration.group, format_terms(declaration)
        return self._results.get(key)

    def list_ends(self, offsets_partition: int) -> Iterator[NightEnd]:
        for number, night in enumerate(self._nights):
            if log := night.logs.get((OFFSETS_TOPIC, offsets_partition)):
                end_ms = log.end_ms or 0
                yield NightEnd(number, log.end_offset, end_ms, min(night.settled_ms, end_ms))

    def list_read_offsets(self, topic: str) -> Iterator[tuple[int, int, int, int, int]]:
        """Yields each partition and night, with the first offset, the end offset and the last time of what is known."""
        for key in self._partitions[topic]:
            kept_offset = None
            for number, night in enumerate(self._nights):
                if log := night.logs.get(key):
                    if kept_offset is None or not log.start_offset:
                        kept_offset = log.start_offset
                    start_offset = max(log.unbroken_offset, kept_offset)
                    yield key[1], number, start_offset, log.end_offset, log.end_ms or 0

    def has_same_log(self, log: ReplicaFacts, night: int) -> bool:
        """Whether a topic has kept its id since the night before a night."""
        since = self._list_reads((log.topic, log.partition), slice(max(night - 1, 0), None))
        return all(read.topic_id == log.topic_id for read in since)

    def has_read(self, topic: str, night: int) -> bool:
        """Whether the nights hold every batch that a topic got between a night and the one before it."""
        for key in self._partitions[topic]:
            before = self._list_reads(key, slice(night))
            after = self._list_reads(key, slice(night, None))
            if not after or (before and before[-1].topic_id != after[0].topic_id):
                return False
            read_until = before[-1].end_offset if before else 0
            if max(after[0].start_offset, after[0].unbroken_offset) > read_until:
                return False
        return bool(self._partitions[topic])

    def _list_reads(self, key: tuple[str, int], numbers: slice) -> list[_ReadLog]:
        return [night.logs[key] for night in self._nights[numbers] if key in night.logs]

    def _add_history(self, facts: Facts) -> None:
        history = facts.get_history()
        run_ids = history.list_version_nights()[::-1]
        for run_id in run_ids:
            logs = {
                key: _ReadLog._make(getattr(row, name) for name in _ReadLog._fields)
                for key, row in history.progress_by_run[run_id].items()
            }
            is_earlier = run_id != history.run_id
            settled_ms = history.get_settled_ms(run_id) if is_earlier else facts.settled_ms
            self._nights.append(_KeptNight(run_id, settled_ms, logs))
        for run_id in run_ids[:-1]:
            for result in history.summaries[run_id]["night"].get("counted_stretches", ()):
                self._results[result["run_id"], result["group_id"], result["declaration"]] = result
        oldest = history.progress_by_run[run_ids[0]].values()
        self.lacks_beginning = any(row.previous_run_id or row.earlier_run_id for row in oldest)

    def _add_whole_copy(self, facts: Facts, copy: int) -> None:
        logs = {
            (log.topic, log.partition): _ReadLog(
                log.topic_id, 0, log.unbroken_offset, log.log_end_offset, log.read_until_ms
            )
            for log in facts.replayed_logs.values()
            if log.copy == copy
        }
        self._nights.append(_KeptNight("", facts.settled_ms, logs))
