"""Divides a log among the runs that have read it more than once, so that each row of the history comes once.

A *stretch* is a full read of a partition with the nights that continued from it. If the logs have lost nothing that an
older stretch had read, the newer one replaces it. Otherwise the older one keeps the offsets up to its end, and the
newer one adds the rest. A cut at any lower offset would go through transactions that the cleaner has partly removed.

For example, three runs read one partition. Before the third, retention deletes the offsets below 80:

    run        read                       window
    Monday     0 to 99, in full           below 150
    Tuesday    100 to 149, continuing     below 150, with its provisional rows
    Wednesday  80 to 199, in full         from 150

Monday and Tuesday are one stretch, and Wednesday is another. Both have the offsets 80 to 149, and the history takes
them from the older one. If Wednesday had read from offset 0, only its rows would count, and it would need no window.
If Monday's run has expired, Wednesday also adds what it has below offset 100.

A *series* is to all partitions what a stretch is to one. It begins with a *restart*, a run that read every partition
in full. `Division` first chooses the runs that count, then the stretches of each log, and then their windows.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, NamedTuple

from pipeline.settings.patterns import fits
from pipeline.storage.tables.history import History, Reading
from schemas.codes import INTERNAL_TOPICS, TXN_TOPIC
from schemas.table import IS_PROVISIONAL, ByLog, Position, RestsOn, Table

LOWEST = -(1 << 63)
HIGHEST = (1 << 63) - 1
LogValues = tuple[Any, ...]
"""The values by which a table names a log, such as a replica id, or a topic and a partition."""


class Window(NamedTuple):
    """The rows that one run adds to the history of one log. `Position` says how a row is compared with the bounds.

    Attributes:
        start_offset: The rows from here up to `end_offset` count, which is exclusive.
        expired_offset: The rows below it count too, because the older runs that had them have expired.
        start_ms: With `end_ms` and `expired_ms`, the same for rows that have only a time.
        is_last: No run has continued from this one, so its provisional rows count.
    """

    start_offset: int = LOWEST
    end_offset: int = HIGHEST
    expired_offset: int = LOWEST
    start_ms: int = LOWEST
    end_ms: int = HIGHEST
    expired_ms: int = LOWEST
    is_last: bool = False


class Windows(NamedTuple):
    """The windows of one run. The keys are the stored values of `columns`, and all other logs have the `default`."""

    position: Position
    columns: tuple[str, ...]
    by_log: Mapping[LogValues, Window]
    default: Window
    is_earlier: bool

    def list_columns(self, table: Table) -> list[str]:
        """Names the columns that decide whether a row counts."""
        flags = [IS_PROVISIONAL.name] if IS_PROVISIONAL in table.columns else []
        return [*self.columns, *self.position.columns, *flags]


class _Series(NamedTuple):
    """A restart and the nights that continued from it, newest first."""

    run_ids: list[str]

    @property
    def newest_id(self) -> str:
        return self.run_ids[0]

    @property
    def restart_id(self) -> str:
        return self.run_ids[-1]


@dataclass
class _Stretch:
    """The readings of a stretch, newest first, and the offset from which a newer stretch takes over."""

    readings: list[Reading]
    end_offset: int = HIGHEST

    @property
    def newest(self) -> Reading:
        return self.readings[0]

    @property
    def oldest(self) -> Reading:
        """The full read, unless its run has expired."""
        return self.readings[-1]


class Division:
    """Which runs add rows to a table.

    Attributes:
        readings: The logs that count of each run, the newest run first.
        is_needed: Some rows are from before a full read. Otherwise `History.list_logs` says everything.
    """

    def __init__(self, history: History, by_log: ByLog, position: Position) -> None:
        self._history = history
        self._by_log = by_log
        self._position = position
        self._is_ledger = position.rests_on is RestsOn.ALL_LOGS
        self._columns = by_log.columns or ("topic", "partition")

        series = [_Series(run_ids) for run_ids in history.list_series()]
        self._restarts = {newer.restart_id for newer, _ in pairwise(series)}
        self._restarts_lacking_transactions = {
            newer.restart_id
            for newer, older in pairwise(series)
            if TXN_TOPIC in _list_shrunk_topics(history, newer.restart_id, older)
        }
        # Only the runs that count get a default window.
        if self._is_ledger:
            self._defaults = _divide_by_time(history, _choose_ledger_series(history, series))
        else:
            self._defaults = {run_id: Window() for run_id in history.list_nights()}

        self._windows: dict[str, dict[LogValues, Window]] = defaultdict(dict)
        self.readings: dict[str, list[Reading]] = {run_id: [] for run_id in self._defaults}
        for chain in filter(self._is_log_wanted, history.chains):
            self._add_log(self._choose_stretches(chain))
        self.is_needed = bool(self._windows)

    def get_windows(self, run_id: str) -> Windows:
        return Windows(
            position=self._position,
            columns=self._columns,
            by_log=self._windows.get(run_id, {}),
            default=self._defaults[run_id],
            is_earlier=run_id != self._history.run_id,
        )

    def _is_log_wanted(self, chain: list[Reading]) -> bool:
        """A log that the newest run lacks counts only in a table that takes all rows of a night."""
        newest = chain[0]
        if self._by_log.topic not in (None, newest.progress.topic):
            return False
        return newest.run_id == self._history.run_id or not self._by_log.columns

    def _choose_stretches(self, chain: list[Reading]) -> list[_Stretch]:
        """Returns the stretches of one log that count, newest first."""
        chosen: list[_Stretch] = []
        valid_below = HIGHEST  # A full read that finds the log truncated makes the older rows above that invalid.
        for whole in _split_at_full_reads(chain):
            stretch = _Stretch([row for row in whole.readings if row.run_id in self._defaults])
            if stretch.readings and not chosen:
                chosen.append(stretch)
            elif stretch.readings:
                newer = chosen[-1]
                read_end = stretch.newest.progress.end_offset
                was_truncated = valid_below < read_end
                if was_truncated and self._counts_only_new(newer):
                    newer.readings += stretch.readings
                    valid_below = newer.end_offset
                elif self._is_ledger or self._knows_more(stretch, newer):
                    stretch.end_offset = min(valid_below, read_end)
                    chosen.append(stretch)
            valid_below = min(valid_below, whole.oldest.progress.earlier_offset or 0)
        return chosen

    def _counts_only_new(self, stretch: _Stretch) -> bool:
        """Within a series, the outputs of a truncated log are not written again. So the older rows have to stay."""
        return not self._by_log.columns and stretch.oldest.run_id not in self._restarts

    def _knows_more(self, older: _Stretch, newer: _Stretch) -> bool:
        """Whether the logs from which the rows are made have lost something between two stretches."""
        old_start = older.oldest.progress.unbroken_offset
        new_start = newer.oldest.progress.unbroken_offset
        if old_start == new_start and self._position.rests_on is RestsOn.COORDINATORS_TOO:
            nights = self._history.list_nights()
            between = nights[nights.index(newer.oldest.run_id) : nights.index(older.newest.run_id)]
            return not self._restarts_lacking_transactions.isdisjoint(between)
        return old_start < new_start

    def _add_log(self, stretches: list[_Stretch]) -> None:
        for stretch in stretches:
            for reading in stretch.readings:
                self.readings[reading.run_id].append(reading)
        if len(stretches) > 1:
            for (run_id, progress), window in self._list_windows(stretches):
                # A column such as `offsets_partition` is the partition under another name.
                log = tuple(getattr(progress, name, progress.partition) for name in self._columns)
                self._windows[run_id][log] = window

    def _list_windows(self, stretches: list[_Stretch]) -> Iterator[tuple[Reading, Window]]:
        """Lets each stretch begin where the next older one ends."""
        earliest = stretches[-1]
        expired_offset = min(earliest.oldest.progress.start_offset, earliest.end_offset)
        heir = self._find_heir(stretches) if expired_offset else None
        for stretch, older in zip(stretches, [*stretches[1:], None], strict=True):
            for reading in stretch.readings:
                window = self._defaults[reading.run_id]
                if stretch is not stretches[0]:
                    window = window._replace(
                        end_offset=stretch.end_offset,
                        end_ms=self._find_end_ms(stretch.newest),
                        is_last=reading.run_id == stretch.newest.run_id,
                    )
                if older is not None:
                    start_ms = self._find_end_ms(older.newest)
                    window = window._replace(start_offset=older.end_offset, start_ms=start_ms)
                elif heir is not None:
                    window = window._replace(start_offset=expired_offset)
                if stretch is heir:
                    expired_ms = self._find_end_ms(earliest.oldest)
                    window = window._replace(expired_offset=expired_offset, expired_ms=expired_ms)
                yield reading, window

    def _find_heir(self, stretches: list[_Stretch]) -> _Stretch | None:
        """Returns the stretch that stands in for the expired runs of the earliest one."""
        for stretch in reversed(stretches[:-1]):
            if not self._is_ledger or stretch.oldest.run_id in self._restarts:
                return stretch
        return None

    def _find_end_ms(self, reading: Reading) -> int:
        return (reading.progress.end_ms or self._history.get_end_ms(reading.run_id)) + 1


def _split_at_full_reads(chain: list[Reading]) -> Iterator[_Stretch]:
    start = 0
    for end, reading in enumerate(chain, 1):
        if reading.progress.previous_run_id is None or end == len(chain):
            yield _Stretch(chain[start:end])
            start = end


def _list_shrunk_topics(history: History, restart_id: str, older: _Series) -> set[str]:
    """Returns the topics of which a restart lacks something that the series before it had read."""
    restart = history.progress_by_run[restart_id]
    return {
        row.topic
        for run_id in older.run_ids
        for key, row in history.progress_by_run[run_id].items()
        if restart.get(key, row).unbroken_offset > row.unbroken_offset
    }


def _choose_ledger_series(history: History, series: list[_Series]) -> list[_Series]:
    """The ledger keeps or replaces a series as a whole, so that the inputs and outputs of a transaction fit."""
    chosen = series[:1]
    for older in series[1:]:
        restart_id = chosen[-1].restart_id
        complete = _drop_partial_nights(history, restart_id, older)
        knows_more = bool(_list_shrunk_topics(history, restart_id, complete))
        if knows_more and not _may_lack_outputs(history, complete):
            chosen.append(complete)
    return chosen


def _drop_partial_nights(history: History, restart_id: str, series: _Series) -> _Series:
    """Leaves the last nights of a series to the restart, if they lacked partitions and so could not count."""
    while series.run_ids and _is_newest_night_partial(history, restart_id, series):
        series = _Series(series.run_ids[1:])
    return series


def _is_newest_night_partial(history: History, restart_id: str, series: _Series) -> bool:
    """Whether that night lacks a partition of the restart, other than one that may have been created since."""
    progress = history.progress_by_run
    patterns = history.summaries[series.newest_id]["input"].get("topics") or "*"
    for topic, partition in progress[restart_id].keys() - progress[series.newest_id].keys():
        was_read_before = any((topic, partition) in progress[run_id] for run_id in series.run_ids)
        was_selected = topic in INTERNAL_TOPICS or fits(topic, patterns)
        if was_read_before or not was_selected:
            return True
    return False


def _may_lack_outputs(history: History, series: _Series) -> bool:
    """Release 1.2.0, which stored no `end_ms`, lost outputs whose transaction the cleaner had removed."""
    return any(
        row.end_ms is None and row.topic == TXN_TOPIC and row.unbroken_offset
        for run_id in series.run_ids
        for row in history.progress_by_run[run_id].values()
    )


def _divide_by_time(history: History, chosen: list[_Series]) -> dict[str, Window]:
    """Returns a window for each run, in which a series begins at the time at which the next older one ends."""
    borders_ms = [history.get_end_ms(older.newest_id) + 1 for older in chosen[1:]]
    periods = pairwise([HIGHEST, *borders_ms, LOWEST])
    return {
        run_id: Window(start_ms=start_ms, end_ms=end_ms, is_last=run_id == series.newest_id)
        for series, (end_ms, start_ms) in zip(chosen, periods, strict=True)
        for run_id in series.run_ids
    }
