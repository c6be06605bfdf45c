"""The producer of a system's orders, with its outbox or its file of acknowledgements."""

import json
from collections import Counter
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pyarrow as pa

from tests.property.accounting.duties import Application, Duty, write_table
from tests.property.accounting.plans import Hardship, Style
from tests.property.accounting.topics import Entry, Event, Remover, Topic, Transactions
from tests.support.builders import ABORT, COMMIT

_ZONE_MS = 5 * 3_600_000
_COLUMNS = {
    Style.OUTBOX: ("time",),
    Style.ACKNOWLEDGEMENTS: ("time", "outcome"),
    Style.ACKNOWLEDGED_OFFSETS: ("time", "outcome", "partition", "offset"),
}


class Producer(Application):
    """Its duties are the rows of its source.

    Attributes:
        export_end_ms: Later rows do not reach the file that the audit reads.
    """

    def __init__(
        self,
        name: str,
        style: Style,
        hardships: frozenset[Hardship],
        orders: Topic,
        *,
        folder: Path,
        is_transactional: bool,
    ) -> None:
        super().__init__(name, style, hardships, orders)
        self.export_end_ms: int | None = None
        self.is_at_least_once = False
        self._broker, self._folder, self._orders = orders.broker, folder, orders
        self._transactions = Transactions(orders, "writer") if is_transactional else None

    @property
    def topics(self) -> list[Topic]:
        return [self._orders]

    def take(self, events: list[Event]) -> None:
        for event in events:
            self.duties.append(Duty(event, [self._make_row(event)], self._broker.now_ms))

    def take_old(self, event: Event, time_ms: int) -> None:
        """Adds a row that was sent to a former topic."""
        self.duties.append(Duty(event, [Entry(event, time_ms)], time_ms, is_owed=False))

    def _make_row(self, event: Event) -> Entry:
        self._broker.now_ms += 1
        is_exported = self.export_end_ms is None
        return Entry(event, self._broker.now_ms, removed_by=None if is_exported else Remover.SOURCE)

    def work(self) -> None:
        if self.is_stopped:
            return
        waiting = [duty for duty in self.duties if duty.is_owed and duty.passed_ms is None]
        if self.style is Style.OUTBOX and self.export_end_ms is None:
            waiting = [duty for duty in waiting if duty.has_input]
        lost, sent = waiting[: self.loses], waiting[self.loses :]
        self._lose(lost)
        self._send(sent)
        for record in self._write([duty.event for duty in sent[: self.repeats]]):
            next(duty for duty in sent if duty.event == record.event).outputs.append(record)
        for duty in waiting:
            duty.passed_ms = self._broker.now_ms
        self.loses = self.repeats = 0

    def _lose(self, duties: list[Duty]) -> None:
        """Their transaction is aborted, or the log loses its tail, so that later sends get the same offsets."""
        if self._transactions:
            records = self._write([duty.event for duty in duties], ABORT)
            for duty, record in zip(duties, records, strict=True):
                duty.inputs[-1].place = record.place
            return
        tail_lengths: Counter[tuple[str, int]] = Counter()
        for number, duty in enumerate(duties):
            partition = self._orders.name, number % 2
            offset = self._broker.get_end(partition) + tail_lengths[partition]
            duty.inputs[-1].place = (*partition, offset)
            tail_lengths[partition] += 1

    def _send(self, duties: list[Duty]) -> None:
        for duty, record in zip(duties, self._write([duty.event for duty in duties]), strict=True):
            duty.outputs.append(record)
            duty.inputs[-1].place = record.place

    def _write(self, events: list[Event], outcome: int = COMMIT) -> list[Entry]:
        if not (self._transactions and events):
            return [self._orders.append(event) for event in events]
        records = self._transactions.begin(events)
        cleaned = []
        if Hardship.UNLISTED_CLEANING in self.hardships and outcome == COMMIT:
            other = Event(-1, "other", "other", kind="other")
            cleaned.append(self._orders.append(other, records[-1].place[:2]))
        self._transactions.end(outcome)
        for entry in cleaned:
            self._orders.cut_out(entry)
        return records

    def repair(self) -> None:
        lost = [duty for duty in self.duties if duty.is_lost]
        for duty in lost if self.style is not Style.OUTBOX else ():
            duty.inputs.append(self._make_row(duty.event))
        self._send(lost)

    def purge(self, before_ms: int, *, spares_unsent: bool = True) -> None:
        for duty in self.duties:
            is_spared = spares_unsent and duty.is_waiting
            for row in duty.inputs:
                if row.time_ms < before_ms and not is_spared:
                    row.removed_by = Remover.SOURCE

    def declare(self, night: int) -> dict[str, Any]:
        rows = [row for duty in self.duties for row in duty.inputs if row.is_present]
        rows.sort(key=lambda row: row.time_ms)
        if Hardship.PACKED_TIMES in self.hardships:
            source = {"table": str(self._write_table(rows))}
        else:
            suffix = f"-{night}" * (Hardship.RENAMED_FILE in self.hardships)
            path = self._folder / f"{self.name}{suffix}.jsonl"
            path.write_text("".join(map(self._format_line, rows)))
            source = {"file": str(path)}
        entry = {"producer": self.name, "outputs": self._orders.name, "by": "value.id"}
        entry["sent"] = source | {column: column for column in _COLUMNS[self.style]}
        return entry | ({"delivery": "at_least_once"} if self.is_at_least_once else {})

    def _read_clock(self, row: Entry) -> datetime:
        zones = (Hardship.TIMES_AHEAD in self.hardships) - (Hardship.TIMES_BEHIND in self.hardships)
        return datetime.fromtimestamp((row.time_ms + zones * _ZONE_MS) / 1000, UTC)

    def _format_line(self, row: Entry) -> str:
        _, partition, offset = row.place or (None, None, None)
        time = self._read_clock(row).isoformat(timespec="milliseconds")
        values = {"time": time, "outcome": "acknowledged", "partition": partition, "offset": offset}
        columns = json.dumps({column: values[column] for column in _COLUMNS[self.style]})
        return f'{{"id": {self.spell(row.event).json_id}, {columns[1:]}\n'

    def _write_table(self, rows: list[Entry]) -> Path:
        ids = pa.array([self.spell(row.event).id for row in rows], pa.string())
        times = pa.array([int(f"{self._read_clock(row):%Y%m%d%H%M%S}") for row in rows], pa.int64())
        path = self._folder / self.name
        written_ms = self.export_end_ms or self._broker.now_ms
        write_table(path, pa.table({"id": ids, "time": times}), written_ms, "overwrite")
        return path
