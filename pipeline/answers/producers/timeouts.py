"""Totals the transactions that timed out, and the records that were aborted with them."""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field
from functools import partial
from itertools import islice, product

import pyarrow as pa

from pipeline.answers.answer import Aside, Fact
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.gaps import qualify_records
from pipeline.answers.producers.endings import describe_timeout_effect
from pipeline.answers.producers.transactions import name_offsets
from pipeline.answers.texts.mentions import Writer
from pipeline.model.finding import Coordinates
from pipeline.model.text import format_count
from pipeline.replay.application import Framework, IdentifiedApplication
from pipeline.report.words import Row, join_some, name_partition
from schemas import silver
from schemas.codes import INTERNAL_TOPICS, TXN_TOPIC, ControlType

IsSelected = Callable[[Coordinates], bool]
_Key = tuple[str, int]
"""The transactional id of a transaction, and the offset of its first record in the coordinator's log."""
_ROUND_TIMEOUTS = 200_000
"""So many timeouts are held at a time. Each round searches the partition transactions once."""
_WRITER = ("transactional_id", "producer_id")
_PLACE = ("topic", "partition", "first_offset", "last_offset", "unknown_below_offset")
_ABORT = (*_WRITER, *_PLACE, "transaction_epoch", "transaction_offset", "record_count", "marker_ms")


@dataclass
class _Totals:
    """The timeouts of each application. `places` has the range of aborted offsets by the name of the partition."""

    transactions: Counter[IdentifiedApplication] = field(default_factory=Counter)
    records: Counter[IdentifiedApplication] = field(default_factory=Counter)
    places: dict[IdentifiedApplication, dict[str, Row]] = field(
        default_factory=lambda: defaultdict(dict)
    )

    def add_place(self, application: IdentifiedApplication, row: Row) -> None:
        places = self.places[application]
        place = places.setdefault(name_partition(row), {name: row[name] for name in _PLACE})
        place["first_offset"] = min(place["first_offset"], row["first_offset"])
        place["last_offset"] = max(place["last_offset"], row["last_offset"])
        place["unknown_below_offset"] = place["unknown_below_offset"] or row["unknown_below_offset"]

    def merge(self, other: _Totals) -> None:
        self.records.update(other.records)
        for application, places in other.places.items():
            for place in places.values():
                self.add_place(application, place)


def total_timeouts(copy: CopyTables, writers: Collection[Writer]) -> Iterator[Fact]:
    """Totals what timeouts aborted of these transactional ids, if anything."""
    wanted = set(writers)

    def is_selected(txn: Coordinates) -> bool:
        fitting = product(
            [txn.transactional_id], (None, txn.producer_id), (None, txn.producer_epoch)
        )
        return not wanted.isdisjoint(fitting)

    if wanted and (text := describe_timeouts(copy, is_selected)):
        yield Fact(Aside.TIMEOUTS, text)


def describe_timeouts(copy: CopyTables, is_selected: IsSelected) -> str:
    return _describe_totals(copy, _count_timeouts(copy, is_selected))


def summarise_timeouts(copy: CopyTables, is_selected: IsSelected) -> dict[str, str]:
    """Returns the entries of `overview`. The timeouts of a Flink job get no brief form, which would omit the loss."""
    totals = _count_timeouts(copy, is_selected)
    counts = totals.transactions
    texts = {"timeouts": _describe_totals(copy, totals)}
    if counts and not any(application.framework is Framework.FLINK for application in counts):
        texts["timeouts_brief"] = (
            f"{format_count(counts.total(), 'transaction')} ended by timeout, with "
            f"{format_count(totals.records.total(), 'record')} in what was read."
        )
    return texts


def _describe_totals(copy: CopyTables, totals: _Totals) -> str:
    """Begins with the application that is most at risk: a Flink job does not send aborted records again."""
    counts = totals.transactions
    records = totals.records
    if not counts:
        return ""
    first, *others = sorted(
        counts,
        key=lambda app: (
            not records[app],
            app.framework is not Framework.FLINK,
            -records[app],
            app,
        ),
    )
    text = f"{format_count(counts[first], 'transaction')} of {first} ended by timeout"
    if records[first]:
        ranges = join_some(sorted(map(name_offsets, totals.places[first].values())))
        text += f". That aborted {format_count(records[first], 'record')} within {ranges}."
        text = " ".join([text, *qualify_records(copy, totals.places[first].values())])
        text += "".join(f" {fact.text}" for fact in describe_timeout_effect(first))
    else:
        text += ". The partitions that were read hold no records that were aborted with it."
    if others:
        text += (
            f" Timeouts also ended {format_count(counts.total() - counts[first], 'transaction')} of "
            f"{join_some(list(map(str, others)))}. The partitions that were read hold "
            f"{format_count(records.total() - records[first], 'record')} of these."
        )
    return text


def _count_timeouts(copy: CopyTables, is_selected: IsSelected) -> _Totals:
    """Counts a transaction if the selection includes it or any of its records."""
    totals = _Totals()
    timeouts = copy.read(silver.TRANSACTION, cause=["timeout"])
    while is_counted := {
        (row["transactional_id"], row["first_step_offset"]): is_selected(
            Coordinates(
                topic=TXN_TOPIC,
                producer_id=row["producer_id"],
                producer_epoch=row["producer_epoch"],
                transactional_id=row["transactional_id"],
                last_timestamp_ms=row["prepare_ms"],
            )
        )
        for row in islice(timeouts, _ROUND_TIMEOUTS)
    }:
        scan = copy.plan(
            silver.PARTITION_TXN,
            _ABORT,
            marker_type=[ControlType.ABORT],
            is_transactional=[True],
            transaction_offset={offset for _, offset in is_counted},
        )
        applications = copy.ids.find_applications({name for name, _ in is_counted})
        for share_totals, keys in scan.aggregate(
            partial(_total_aborts, applications, is_selected, set(is_counted))
        ):
            totals.merge(share_totals)
            is_counted |= dict.fromkeys(keys, True)
        for name, count in Counter(key[0] for key in is_counted if is_counted[key]).items():
            totals.transactions[applications[name]] += count
    return totals


def _total_aborts(
    applications: dict[str, IdentifiedApplication],
    is_selected: IsSelected,
    timeouts: set[_Key],
    pieces: Iterator[pa.Table],
) -> tuple[_Totals, set[_Key]]:
    """Totals the selected records that these timeouts aborted, and returns the timeouts that have any."""
    totals = _Totals()
    keys = set()
    for row in (row for piece in pieces for row in piece.to_pylist()):
        key = row["transactional_id"], row["transaction_offset"]
        if key not in timeouts or row["topic"] in INTERNAL_TOPICS:
            continue
        coordinates = Coordinates(
            topic=row["topic"],
            partition=row["partition"],
            producer_id=row["producer_id"],
            producer_epoch=row["transaction_epoch"],
            transactional_id=row["transactional_id"],
            first_offset=row["first_offset"],
            last_timestamp_ms=row["marker_ms"],
        )
        if is_selected(coordinates):
            keys.add(key)
            application = applications[row["transactional_id"]]
            totals.records[application] += row["record_count"]
            totals.add_place(application, row)
    return totals, keys
