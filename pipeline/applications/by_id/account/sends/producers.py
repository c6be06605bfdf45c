"""Takes all declared producers through the steps of their comparison. Each step is one plan for all of them."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple, Protocol

from pyspark.sql import DataFrame

from pipeline.applications.by_id.account.sends import settled_sends
from pipeline.applications.by_id.account.sends.cases import Case
from pipeline.applications.by_id.account.sends.changed_sends import compare_fields, select_changed
from pipeline.applications.by_id.account.sends.check import SendCheck, SendResult
from pipeline.applications.by_id.account.sends.follow_missing import follow_missing
from pipeline.applications.by_id.account.sends.moments import find_moments
from pipeline.applications.by_id.account.sends.surplus import find_surplus
from pipeline.applications.by_id.match.decoding import Reader, decode_logs
from pipeline.applications.by_id.match.matching import count_tasks
from pipeline.applications.by_id.match.sends.join import match_sends, sift_parcels
from pipeline.applications.by_id.match.sends.joined_rows import JoinedRows, select_readers
from pipeline.applications.by_id.match.sends.matching import SendMatch
from pipeline.applications.by_id.match.sends.sieve import RECORD
from pipeline.applications.by_id.match.sends.topic_records import TopicReadings, list_readings
from pipeline.applications.by_id.read.declared_logs import (
    list_outputs,
    require_one_copy,
    require_payloads,
)
from pipeline.applications.by_id.read.earlier import EarlierRun, OutputState, find_earlier_run
from pipeline.applications.by_id.read.sends.packed_sends import (
    NoteObstacle,
    PackedSends,
    pack_files,
    pack_table,
)
from pipeline.applications.by_id.read.topics.logs import Log, PipelineLogs
from pipeline.bronze.ingest.shares import count_cores
from pipeline.model.delivery import Delivery
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.run import ActiveRun
from pipeline.spark.tuning import tune_for_comparison, tune_for_few_rows, tune_for_tables
from pipeline.spark.unions import unite

_MANY_ROWS = 100_000
"""From so many rows on, generating code pays off."""


class MapDeclarations(Protocol):
    """Does some work for each of many items, so that they share their small queries."""

    def __call__[Item, Result](
        self, work: Callable[[Item], Result], items: Iterable[Item], /
    ) -> list[Result]: ...


@dataclass(frozen=True)
class SendResults:
    """The rows of all producers for the tables of `delivery`.

    Attributes:
        ranges: They have `ranges.COLUMNS`.
        missing: For `silver.missing_send`.
        repeats: The producers that have repeated records, each with ranges that include its own.
    """

    rows: list[Delivery] = field(default_factory=list)
    outputs: list[OutputState] = field(default_factory=list)
    ranges: list[DataFrame] = field(default_factory=list)
    missing: list[DataFrame] = field(default_factory=list)
    repeats: list[tuple[DeclaredApplication, DataFrame]] = field(default_factory=list)


class _Producer(NamedTuple):
    entry: DeclaredApplication
    logs: list[Log]
    earlier: EarlierRun


class Producers:
    """The producers of one run. Call `open`, `read_sources`, `list_readers` and `compare`, in this order.

    A producer has a number, which marks its parcels. One that cannot be compared is left out of the later steps.
    """

    def __init__(
        self,
        run: ActiveRun,
        logs: PipelineLogs,
        hash_key: bytes,
        *,
        note_obstacle: NoteObstacle,
        map_declarations: MapDeclarations,
    ) -> None:
        self._run = run
        self._logs = logs
        self._hash_key = hash_key
        self._note_obstacle = note_obstacle
        self._map = map_declarations
        self._producers: dict[int, _Producer] = {}
        self._task_count = 1
        self._sends: PackedSends | None = None
        self._readings: dict[int, TopicReadings] = {}
        self._results = SendResults()

    def list_unpinned(self) -> list[DeclaredApplication]:
        """Returns those whose sends Spark may be unable to read again."""
        sources = self._sends.sources if self._sends else {}
        return [
            own.entry
            for number, own in self._producers.items()
            if number not in sources or not sources[number].is_pinned
        ]

    def open(self, entries: Sequence[DeclaredApplication]) -> None:
        self._producers = dict(enumerate(filter(None, map(self._open, entries))))

    def _open(self, entry: DeclaredApplication) -> _Producer | None:
        with self._note_obstacle(entry):
            earlier = find_earlier_run(self._run, self._logs, entry)
            require_one_copy(self._logs)
            logs = list_outputs(self._logs, entry.output_topics)
            require_payloads(logs)
            return _Producer(entry, logs, earlier)
        return None

    def _count_offsets(self) -> int:
        logs = (log for own in self._producers.values() for log in own.logs)
        return sum(log.end - log.readable_start for log in logs)

    def read_sources(self) -> None:
        if not self._producers:
            return
        # The sizes of the sources are not known yet. Most have a row for each record.
        self._task_count = count_tasks(self._run, [], 2 * self._count_offsets())
        entries = {number: own.entry for number, own in self._producers.items()}
        files = {number: own for number, own in entries.items() if own.sent and own.sent.file}
        tables = [number for number in entries if number not in files]
        with tune_for_comparison(self._run.spark, is_large=self._count_offsets() > _MANY_ROWS):
            parts = list(filter(None, self._map(self._read_table, tables)))
        if files:
            pack = partial(pack_files, hash_key=self._hash_key, task_count=self._task_count)
            parts.append(pack(self._run.spark, files, self._note_obstacle))
        sources = {number: own for part in parts for number, own in part.sources.items()}
        self._producers = {number: self._producers[number] for number in sorted(sources)}
        if sources:
            # A large file comes in many small pieces, and each task of Python has a fixed cost.
            parcels = unite([part.parcels for part in parts]).coalesce(count_cores(self._run.spark))
            self._sends = PackedSends(parcels, sources)

    def _read_table(self, number: int) -> PackedSends | None:
        entry = self._producers[number].entry
        with self._note_obstacle(entry):
            return pack_table(
                self._run.spark, number, entry, hash_key=self._hash_key, task_count=self._task_count
            )
        return None

    def list_readers(self) -> dict[int, Reader]:
        """Chooses the offsets that are read."""
        if self._sends is None:
            return {}
        stored = {
            number: settled
            for number, own in self._producers.items()
            if (settled := settled_sends.find_settled(own.entry, self._logs, own.logs, own.earlier))
        }
        times = {number: own.times for number, own in stored.items()}
        counts = settled_sends.count_rows(self._sends.parcels, times)
        unchanged = [number for number, own in stored.items() if own.counts == counts[number]]
        self._readings = {number: self._cover_logs(number) for number in self._producers}
        new_parts = self._map(lambda number: self._cover_new(number, times[number]), unchanged)
        self._readings.update(zip(unchanged, new_parts, strict=True))
        return self._to_readers(self._readings)

    def _cover_logs(self, number: int) -> TopicReadings:
        return list_readings(*self._producers[number])

    def _cover_new(self, number: int, settled_times: range) -> TopicReadings:
        assert self._sends
        entry, logs, earlier = self._producers[number]
        source = self._sends.sources[number]
        starts = settled_sends.find_starts(
            entry, source, self._logs, logs, earlier, settled_end_ms=settled_times.stop
        )
        return list_readings(entry, logs, earlier, starts=starts, settled_times=settled_times)

    def _to_readers(self, readings: Mapping[int, TopicReadings]) -> dict[int, Reader]:
        return {
            number: Reader(own.readings, self._task_count, RECORD.names)
            for number, own in readings.items()
        }

    def compare(self, parcels: DataFrame) -> SendResults:
        """Takes the result of `decode_logs` for its readers."""
        results = self._compare(self._readings, parcels)
        if whole := {own: self._cover_logs(own) for own in self._readings if own not in results}:
            parcels = decode_logs(self._run, self._to_readers(whole), self._hash_key)
            results |= self._compare(whole, parcels)
        completed = self._add_settled(dict(sorted(results.items())))
        self._results.rows.extend(own.row for own in completed)
        self._results.outputs.extend(state for own in completed for state in own.outputs)
        return self._results

    def _compare(
        self, readings: Mapping[int, TopicReadings], parcels: DataFrame
    ) -> dict[int, SendResult]:
        """Leaves out the producers that need their whole topics."""
        assert self._sends
        sifted = sift_parcels(readings, self._sends.parcels, parcels, self._task_count)
        tune = tune_for_tables if sifted.count() > _MANY_ROWS else tune_for_few_rows
        with tune(self._run.spark):
            matches, joined = match_sends(self._run, readings, self._sends, parcels, sifted)
        # This reads the headers of the logs, so it needs the session's own settings.
        usual = [item for item in matches.items() if not settled_sends.is_unusual(item[1])]
        cases = self._map(lambda item: self._make_case(*item), usual)
        with tune(self._run.spark):
            return self._judge(joined, cases)

    def _make_case(self, reader: int, match: SendMatch) -> Case:
        earlier = self._producers[reader].earlier
        return Case(reader, match, earlier, find_moments(match, self._logs, earlier))

    def _judge(self, joined: JoinedRows, cases: Sequence[Case]) -> dict[int, SendResult]:
        missing = follow_missing(self._run, self._logs, joined, cases)
        checks = [SendCheck(self._logs, case, missing.summaries[case.reader]) for case in cases]
        fields = compare_fields(joined, cases)
        changed = [
            own for check in checks for own in check.judge_fields(fields.counts[check.reader])
        ]
        surplus = find_surplus(self._run, joined, cases, select_changed(joined, fields, changed))
        concluded = self._map(lambda own: own.conclude(joined, surplus.counts[own.reader]), checks)
        results = {check.reader: own for check, own in zip(checks, concluded, strict=True) if own}
        if results and missing.rows is not None:
            self._results.missing.append(select_readers(missing.rows, results).drop("reader"))
        if results and surplus.ranges is not None:
            names = select_readers(joined.names, results)
            ranges = surplus.ranges.join(names, ["group_id", "output"], "left_semi")
            self._results.ranges.append(ranges)
            self._results.repeats.extend(
                (self._producers[reader].entry, ranges)
                for reader, own in results.items()
                if own.row.repeated_count
            )
        return results

    def _add_settled(self, results: Mapping[int, SendResult]) -> list[SendResult]:
        assert self._sends
        times = {number: own.settled_times for number, own in results.items() if own.settled_times}
        counts = settled_sends.count_rows(self._sends.parcels, times)
        completed = dict(results)
        for number, (row_count, acknowledged_count) in counts.items():
            row = results[number].row._replace(
                settled_start_ms=times[number].start,
                settled_row_count=row_count,
                settled_acknowledged_count=acknowledged_count,
            )
            completed[number] = results[number]._replace(row=row)
        return list(completed.values())
