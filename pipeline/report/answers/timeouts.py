"""Totals the transactions that timed out, and the records that were aborted with them. Tasks do the counting."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field
from functools import partial
from itertools import product

import pyarrow as pa
import pyarrow.compute as pc

from pipeline.model.text import format_count
from pipeline.replay.application import FLINK, Application
from pipeline.report.answers.copy_tables import EMPTY_FINDING, CopyTables
from pipeline.report.answers.mentions import Writer
from pipeline.report.answers.transactions import describe_timeout_effect, name_offsets
from pipeline.report.words import Line, Row, join_some, name_partition
from pipeline.silver.joins import Query
from pipeline.storage.grouping import Grouping
from schemas import silver
from schemas.codes import INTERNAL_TOPICS, TXN_TOPIC, ControlType

IsSelected = Callable[[Row], bool]
_FILTER_MASK = 0xFFFF
"""These bits of the timeouts' offsets are a filter of fixed size, which keeps most other aborts out of the join."""
_GROUP_MASK = 0xFF
"""Transactions whose offsets are equal in these bits are totalled together, so the driver gets at most 256 totals."""
_WRITER = ("transactional_id", "producer_id")
_PLACE = ("topic", "partition", "first_offset", "last_offset")


@dataclass
class _Totals:
    """The timeouts of each application. `places` has the range of aborted offsets by the name of the partition."""

    transactions: Counter[Application] = field(default_factory=Counter)
    records: Counter[Application] = field(default_factory=Counter)
    places: dict[Application, dict[str, Row]] = field(default_factory=lambda: defaultdict(dict))

    def add_place(self, application: Application, row: Row) -> None:
        places = self.places[application]
        place = places.setdefault(name_partition(row), {name: row[name] for name in _PLACE})
        place["first_offset"] = min(place["first_offset"], row["first_offset"])
        place["last_offset"] = max(place["last_offset"], row["last_offset"])

    def merge(self, other: _Totals) -> None:
        self.transactions.update(other.transactions)
        self.records.update(other.records)
        for application, places in other.places.items():
            for place in places.values():
                self.add_place(application, place)


def total_timeouts(copy: CopyTables, writers: Collection[Writer]) -> Iterator[Line]:
    """Totals what timeouts aborted of these transactional ids, if anything."""
    wanted = set(writers)

    def is_selected(row: Row) -> bool:
        fitting = product(
            [row["transactional_id"]], (None, row["producer_id"]), (None, row["producer_epoch"])
        )
        return not wanted.isdisjoint(fitting)

    if wanted and (text := describe_timeouts(copy, is_selected)):
        yield Line("Timeouts", text)


def describe_timeouts(copy: CopyTables, is_selected: IsSelected) -> str:
    """Begins with the application that is most at risk: a Flink job does not send aborted records again."""
    totals = _Totals()
    for group_totals in _join_timeouts(copy, is_selected):
        totals.merge(group_totals)
    counts, records = totals.transactions, totals.records
    if not counts:
        return ""
    first, *others = sorted(
        counts, key=lambda app: (not records[app], app.framework != FLINK, -records[app], app)
    )
    text = f"{format_count(counts[first], 'transaction')} of {first} ended by timeout"
    if records[first]:
        ranges = join_some(sorted(map(name_offsets, totals.places[first].values())))
        text += f", {format_count(records[first], 'record')} aborted (within {ranges})."
        text += describe_timeout_effect(first)
    else:
        text += "; the copy shows no records aborted by that."
    if others:
        text += (
            f" Also timed out: {format_count(counts.total() - counts[first], 'transaction')} of "
            f"{join_some(list(map(str, others)))}, with {format_count(records.total() - records[first], 'record')}."
        )
    return text


def _join_timeouts(copy: CopyTables, is_selected: IsSelected) -> list[_Totals]:
    masked = {"first_step_offset": pc.bit_wise_and(pc.field("first_step_offset"), _FILTER_MASK)}
    offsets = copy.group(
        silver.TRANSACTION, Grouping(list(masked), computed=masked), cause=["timeout"]
    )
    if not offsets:
        return []
    masked_offset = pc.bit_wise_and(pc.field("transaction_offset"), _FILTER_MASK)
    may_match = masked_offset.isin(offsets["first_step_offset"].combine_chunks())
    timeouts = Query(
        silver.TRANSACTION,
        (*_WRITER, "producer_epoch", "first_step_offset", "prepare_ms"),
        only={"cause": ["timeout"]},
        prepare=partial(_add_group, "first_step_offset"),
    )
    aborts = Query(
        silver.PARTITION_TXN,
        (*_WRITER, *_PLACE, "transaction_epoch", "transaction_offset", "record_count", "marker_ms"),
        where=may_match & ~pc.field("topic").isin(INTERNAL_TOPICS),
        only={"marker_type": [ControlType.ABORT], "is_transactional": [True]},
        prepare=partial(_add_group, "transaction_offset"),
    )
    total_group = partial(_total_group, copy.find_application, is_selected)
    return copy.join(total_group, ["group"], timeouts, aborts)


def _add_group(offset_column: str, rows: pa.Table) -> pa.Table:
    return rows.append_column("group", pc.bit_wise_and(rows[offset_column], _GROUP_MASK))


def _total_group(
    find_application: Callable[[str], Application],
    is_selected: IsSelected,
    timeouts: list[Row],
    aborts: list[Row],
) -> Iterator[_Totals]:
    """Counts a transaction if the selection includes it or any of its records."""
    totals = _Totals()
    is_counted = {
        (row["transactional_id"], row["first_step_offset"]): is_selected(
            EMPTY_FINDING | row | {"topic": TXN_TOPIC, "last_timestamp_ms": row["prepare_ms"]}
        )
        for row in timeouts
    }
    for row in aborts:
        key = row["transactional_id"], row["transaction_offset"]
        as_finding = (
            EMPTY_FINDING
            | row
            | {"last_timestamp_ms": row["marker_ms"], "producer_epoch": row["transaction_epoch"]}
        )
        if key in is_counted and is_selected(as_finding):
            is_counted[key] = True
            application = find_application(row["transactional_id"])
            totals.records[application] += row["record_count"]
            totals.add_place(application, row)
    totals.transactions.update(find_application(key[0]) for key in is_counted if is_counted[key])
    yield totals
