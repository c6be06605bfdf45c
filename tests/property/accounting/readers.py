"""The applications that read a system's orders, and write a topic or a table."""

import shutil
from abc import abstractmethod
from decimal import Decimal
from pathlib import Path
from typing import Any

import pyarrow as pa

from tests.property.accounting.duties import Application, Duty, write_table
from tests.property.accounting.plans import Hardship, Style
from tests.property.accounting.topics import Entry, Partition, Topic, Transactions
from tests.support.spark_checkpoints import write_checkpoint

_PLACED = "get_json_object(string(value), '$.kind') = 'placed'"
Work = list[tuple[Duty, Entry]]
"""Duties, each with the input record for which an output is written."""


class Reader(Application):
    """A read_committed consumer.

    Attributes:
        has_filter: It is declared with `where`. It drops shipments in any case.
        deduplicates: It writes no output for the second record of an event.
    """

    def __init__(
        self,
        name: str,
        style: Style,
        hardships: frozenset[Hardship],
        orders: Topic,
        output: Topic | None,
    ) -> None:
        super().__init__(name, style, hardships, output)
        self.orders, self.positions = orders, dict.fromkeys(orders.logs, 0)
        self.has_filter = self.deduplicates = False
        self._broker = orders.broker
        self._duties: dict[Entry, Duty] = {}
        self._committed_ms: dict[Partition, int] = {}
        self._buffer: Work = []

    @property
    def topics(self) -> list[Topic]:
        return [self.orders, self.output] if self.output else [self.orders]

    def notice_orders(self) -> None:
        by_event = {duty.event: duty for duty in self.duties}
        for record in sorted(self.orders.entries, key=lambda entry: entry.time_ms):
            is_wanted = record.is_committed and record.event.kind != "shipped"
            if is_wanted and record not in self._duties:
                if record.event not in by_event:
                    committed_ms = self._committed_ms.get(record.place[:2], 0)
                    by_event[record.event] = Duty(record.event, [], committed_ms)
                    self.duties.append(by_event[record.event])
                self._duties[record] = by_event[record.event]
                self._duties[record].inputs.append(record)

    def seek_to_end(self) -> None:
        self.notice_orders()
        for duty in self.duties:
            duty.is_owed = False
        self.positions = {key: self.orders.get_stable_end(key) for key in self.positions}

    def work(self, *, limit: int | None = None, is_buffered: bool = False) -> None:
        """Reads at most `limit` records of each partition, writes their output, and commits."""
        self.notice_orders()
        self._flush()
        if self.is_stopped:
            return
        polled, moved = self._poll(limit)
        work: Work = []
        for record in polled:
            duty = self._duties[record]
            if duty.passed_ms is None or not self.deduplicates:
                work.append((duty, record))
            duty.is_in_first_commit |= record.place[:2] not in self._committed_ms
            duty.passed_ms = self._broker.now_ms
        work = work[self.loses :] + work[: self.repeats]
        self.loses = self.repeats = 0
        if is_buffered:
            self._buffer, work = work, []
            for duty, _ in self._buffer:
                duty.is_buffered = True
        if moved:
            self.positions |= moved
            self._deliver(work, moved)
            self._committed_ms |= dict.fromkeys(moved, self._broker.now_ms)

    def _poll(self, limit: int | None) -> tuple[list[Entry], dict[Partition, int]]:
        polled, moved = [], {}
        for partition, position in self.positions.items():
            end = self.orders.get_stable_end(partition)
            unread = self.orders.logs[partition][position:end]
            records = [entry for entry in unread if entry in self._duties and entry.is_present]
            polled += records[:limit]
            if limit is not None and len(records) > limit:
                end = records[limit].place[2]
            if end > position:
                moved[partition] = end
        return sorted(polled, key=lambda record: record.time_ms), moved

    def _flush(self) -> None:
        self._write(self._buffer)
        for duty, _ in self._buffer:
            duty.is_buffered = False
        self._buffer = []

    def repair(self) -> None:
        self._write([(duty, duty.inputs[0]) for duty in self.duties if duty.is_lost])

    def _deliver(self, work: Work, offsets: dict[Partition, int]) -> None:
        self._write(work)
        self._broker.commit(self.name, offsets)

    @abstractmethod
    def _write(self, work: Work) -> None:
        """Writes output outside any transaction."""

    def _declare_reading(self) -> dict[str, Any]:
        entry: dict[str, Any] = {"group": self.name, "outputs_per_input": 1}
        entry |= {"where": _PLACED} if self.has_filter else {}
        return entry | ({"deduplicates": True} if self.deduplicates else {})


class TopicWriter(Reader):
    """A pipeline into a topic, or a counted application."""

    def __init__(
        self, name: str, style: Style, hardships: frozenset[Hardship], orders: Topic, output: Topic
    ) -> None:
        super().__init__(name, style, hardships, orders, output)
        is_plain = style is Style.PLAIN_COMMITS
        self._transactions = None if is_plain else Transactions(output, "writer")

    def _write(self, work: Work) -> None:
        for duty, _ in work:
            duty.outputs.append(self.output.append(self.spell(duty.event)))

    def _deliver(self, work: Work, offsets: dict[Partition, int]) -> None:
        if self._transactions is None:
            super()._deliver(work, offsets)
            return
        events = [self.spell(duty.event) for duty, _ in work]
        records = self._transactions.begin(events, self.name, offsets)
        self._transactions.end()
        for (duty, _), record in zip(work, records, strict=True):
            duty.outputs.append(record)

    def declare(self, night: int) -> dict[str, Any]:
        entry = self._declare_reading() | {"outputs": self.output.name}
        return entry if self.style is Style.COUNT else entry | {"by": "value.id"}


class TableWriter(Reader):
    """A group or a Spark job that appends to a Delta table. The rows of a day share a commit.

    Attributes:
        is_table_replaced: The table is no longer the one of the first night.
    """

    def __init__(
        self, name: str, style: Style, hardships: frozenset[Hardship], orders: Topic, folder: Path
    ) -> None:
        is_job = style is Style.SPARK_JOB
        super().__init__(str(folder / name) if is_job else name, style, hardships, orders, None)
        self.is_table_replaced = False
        self._path = folder / f"{name}-table"
        self._new_rows: list[Entry] = []
        self._start = self._format_positions()
        self._batches: list[tuple[int, dict[str, dict[int, int]]]] = []
        write_table(self._path, self._tabulate([]), self._broker.now_ms, "append")

    def seek_to_end(self) -> None:
        super().seek_to_end()
        self._start = self._format_positions()

    def drop_table(self) -> None:
        shutil.rmtree(self._path)
        self.is_table_replaced, self._new_rows = True, []
        for duty in self.duties:
            duty.outputs = []

    def repair(self) -> None:
        """A new table that gets the rows of all records is as good as the old one."""
        if self.style is Style.TABLE_BY_ID:
            super().repair()
        else:
            lost = [duty for duty in self.duties if duty.is_lost]
            self._write([(duty, record) for duty in lost for record in duty.inputs])
        self.is_table_replaced = False

    def _format_positions(self) -> dict[str, dict[int, int]]:
        return {self.orders.name: {key[1]: offset for key, offset in self.positions.items()}}

    def _write(self, work: Work) -> None:
        for duty, record in work:
            self._new_rows.append(Entry(self.spell(duty.event), self._broker.now_ms, record.place))
            duty.outputs.append(self._new_rows[-1])

    def _deliver(self, work: Work, offsets: dict[Partition, int]) -> None:
        if self.style is Style.SPARK_JOB:
            self._write(work)
            self._batches.append((self._broker.now_ms, self._format_positions()))
        else:
            super()._deliver(work, offsets)

    def _tabulate(self, rows: list[Entry]) -> pa.Table:
        ids = pa.array([row.event.id for row in rows], pa.string())
        if Hardship.DECIMAL_IDS in self.hardships:
            ids = pa.array([Decimal(row.event.id) for row in rows], pa.decimal128(12, 2))
        types = {"topic": pa.string(), "partition": pa.int32(), "offset": pa.int64()}
        columns = {
            name: pa.array([row.place[index] for row in rows], kind)
            for index, (name, kind) in enumerate(types.items())
        }
        return pa.table({"id": ids, **columns})

    def declare(self, night: int) -> dict[str, Any]:
        if self._new_rows or not self._path.exists():
            time_ms = self._new_rows[-1].time_ms if self._new_rows else self._broker.now_ms
            write_table(self._path, self._tabulate(self._new_rows), time_ms, "append")
            self._new_rows = []
        if Hardship.MOVED_TABLE in self.hardships and night:
            self._path = self._path.rename(f"{self._path}-moved")
        entry = self._declare_reading() | {"outputs": {"table": str(self._path)}}
        if self.style is Style.TABLE_BY_ID:
            return entry | {"by": "value.id"}
        entry["outputs"] |= {name: name for name in ("topic", "partition", "offset")}
        if self.style is Style.SPARK_JOB:
            folder = Path(entry.pop("group"))
            write_checkpoint(folder, self._start, self._batches, query_id=folder.name)
            entry["checkpoint"] = str(folder)
        return entry
