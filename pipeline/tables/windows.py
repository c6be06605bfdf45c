"""Divides a log among the runs that have read it more than once, so that each row of the history comes once.

A *stretch* is a full read of a partition with the nights that continued from it. If the logs have lost nothing that an
older stretch had read, the newer one replaces it. Otherwise the older one keeps the offsets up to its end, and the
newer one adds the rest. A cut at any lower offset would go through transactions that the cleaner has partly removed.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from itertools import pairwise
from typing import Any, NamedTuple

from pipeline.settings.patterns import fits
from pipeline.tables.history import History, Reading
from schemas.codes import INTERNAL_TOPICS, TXN_TOPIC
from schemas.table import IS_PROVISIONAL, ByLog, Position, RestsOn, Table

LOWEST, HIGHEST = -(1 << 63), (1 << 63) - 1
Stretch = list[Reading]
"""Newest first."""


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
    by_log: Mapping[tuple[Any, ...], Window]
    default: Window
    is_earlier: bool

    def list_columns(self, table: Table) -> list[str]:
        """Names the columns that decide whether a row counts."""
        flags = [IS_PROVISIONAL.name] if IS_PROVISIONAL in table.columns else []
        return [*self.columns, *self.position.columns, *flags]


class Division:
    """Which runs add rows to a table.

    Attributes:
        readings: The logs that count of each run, the newest run first.
        is_needed: Some rows are from before a full read. Otherwise `History.list_logs` says everything.
    """

    def __init__(self, history: History, by_log: ByLog, position: Position) -> None:
        self._history, self._by_log, self._position = history, by_log, position
        self._is_ledger = position.rests_on is RestsOn.ALL_LOGS
        self._columns = by_log.columns or ("topic", "partition")
        self._series = history.list_series()
        self._restarts = {series[-1] for series in self._series[:-1]}
        self._forgetful = {
            newer[-1]
            for newer, older in pairwise(self._series)
            if TXN_TOPIC in self._list_shrunk_topics(newer[-1], older)
        }
        self._defaults = dict(self._list_defaults())
        self._windows: dict[str, dict[tuple[Any, ...], Window]] = defaultdict(dict)
        self.readings: dict[str, list[Reading]] = {run_id: [] for run_id in self._defaults}
        for chain in history.chains:
            is_wanted = chain[0].run_id == history.run_id or not by_log.columns
            if is_wanted and by_log.topic in (None, chain[0].progress.topic):
                self._add(*self._choose_stretches(chain))
        self.is_needed = bool(self._windows)

    def get_windows(self, run_id: str) -> Windows:
        by_log, is_earlier = self._windows.get(run_id, {}), run_id != self._history.run_id
        return Windows(self._position, self._columns, by_log, self._defaults[run_id], is_earlier)

    def _list_shrunk_topics(self, restart_id: str, older: list[str]) -> set[str]:
        """Returns the topics of which a full read lacks something that the series before it had read."""
        progress = self._history.progress_by_run
        return {
            row.topic
            for run_id in older
            for key, row in progress[run_id].items()
            if progress[restart_id].get(key, row).unbroken_offset > row.unbroken_offset
        }

    def _list_defaults(self) -> Iterator[tuple[str, Window]]:
        """The ledger keeps or replaces a series as a whole, so that the inputs and outputs of a transaction fit."""
        history = self._history
        if not self._is_ledger:
            yield from ((run_id, Window()) for run_id in history.list_nights())
            return
        kept = self._series[:1]
        for series in self._series[1:]:
            whole = self._drop_partial_nights(kept[-1][-1], series)
            if self._list_shrunk_topics(kept[-1][-1], whole) and not self._may_lack_outputs(whole):
                kept.append(whole)
        ends_ms = [HIGHEST, *(history.get_end_ms(series[0]) + 1 for series in kept[1:]), LOWEST]
        for series, (end_ms, start_ms) in zip(kept, pairwise(ends_ms), strict=True):
            for run_id in series:
                yield run_id, Window(start_ms=start_ms, end_ms=end_ms, is_last=run_id == series[0])

    def _drop_partial_nights(self, restart_id: str, series: list[str]) -> list[str]:
        """Leaves the last nights of a series to the full read, if they lacked partitions and so could not count."""
        progress = self._history.progress_by_run
        for number, run_id in enumerate(series):
            patterns = self._history.summaries[run_id]["input"].get("topics") or "*"
            if not any(
                any(key in progress[older_id] for older_id in series[number:])
                or not (key[0] in INTERNAL_TOPICS or fits(key[0], patterns))
                for key in progress[restart_id].keys() - progress[run_id].keys()
            ):
                return series[number:]
        return []

    def _may_lack_outputs(self, series: list[str]) -> bool:
        """Release 1.2.0, which stored no `end_ms`, lost outputs whose transaction the cleaner had removed."""
        return any(
            row.end_ms is None and row.topic == TXN_TOPIC and row.unbroken_offset
            for run_id in series
            for row in self._history.progress_by_run[run_id].values()
        )

    def _choose_stretches(self, chain: list[Reading]) -> tuple[list[Stretch], list[int]]:
        """Returns the stretches that count, newest first, and the offset at which each one ends."""
        chosen: list[Stretch] = []
        ends: list[int] = []
        end_offset = HIGHEST
        for whole in _split(chain):
            if stretch := [reading for reading in whole if reading.run_id in self._defaults]:
                own_end = stretch[0].progress.end_offset
                if chosen and end_offset < own_end and self._counts_only_new(chosen[-1]):
                    chosen[-1] += stretch
                    end_offset = ends[-1]
                elif not chosen or self._is_ledger or self._knows_more(stretch, chosen[-1]):
                    ends.append(min(end_offset, own_end) if chosen else HIGHEST)
                    chosen.append(stretch)
            end_offset = min(end_offset, whole[-1].progress.earlier_offset or 0)
        return chosen, ends

    def _counts_only_new(self, stretch: Stretch) -> bool:
        """Within a series, the outputs of a truncated log are not written again. So the older rows have to stay."""
        return not self._by_log.columns and stretch[-1].run_id not in self._restarts

    def _knows_more(self, older: Stretch, newer: Stretch) -> bool:
        old_offset, new_offset = (each[-1].progress.unbroken_offset for each in (older, newer))
        if old_offset == new_offset and self._position.rests_on is RestsOn.COORDINATORS_TOO:
            nights = self._history.list_nights()
            between = nights[nights.index(newer[-1].run_id) : nights.index(older[0].run_id)]
            return not self._forgetful.isdisjoint(between)
        return old_offset < new_offset

    def _add(self, stretches: list[Stretch], ends: list[int]) -> None:
        for stretch in stretches:
            for reading in stretch:
                self.readings[reading.run_id].append(reading)
        if len(stretches) < 2:
            return
        bounds: list[dict[str, Any]] = [{} for _ in stretches]
        for (newer, older), stretch, offset in zip(pairwise(bounds), stretches[1:], ends[1:]):
            time_ms = self._find_end_ms(stretch[0])
            newer.update(start_offset=offset, start_ms=time_ms)
            older.update(end_offset=offset, end_ms=time_ms)
        oldest = stretches[-1][-1]
        heirs = [
            own
            for own, stretch in zip(bounds, stretches[:-1])
            if not self._is_ledger or stretch[-1].run_id in self._restarts
        ]
        if heirs and (offset := min(oldest.progress.start_offset, ends[-1])):
            heirs[-1].update(expired_offset=offset, expired_ms=self._find_end_ms(oldest))
            bounds[-1].update(start_offset=offset)
        for own, stretch in zip(bounds, stretches, strict=True):
            for run_id, row in stretch:
                window = self._defaults[run_id]._replace(**own)
                if "end_offset" in own:
                    window = window._replace(is_last=run_id == stretch[0].run_id)
                values = (getattr(row, name, row.partition) for name in self._columns)
                self._windows[run_id][tuple(values)] = window

    def _find_end_ms(self, reading: Reading) -> int:
        return (reading.progress.end_ms or self._history.get_end_ms(reading.run_id)) + 1


def _split(chain: list[Reading]) -> Iterator[Stretch]:
    start = 0
    for end, reading in enumerate(chain, 1):
        if reading.progress.previous_run_id is None or end == len(chain):
            yield chain[start:end]
            start = end
