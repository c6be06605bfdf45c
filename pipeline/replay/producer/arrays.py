"""Builds the partition transactions of one replica from arrays of batches, keeping little between steps.

A partition transaction is the data of one producer between two of its control batches, with the one that ends them.
Its `run_number` is the number of control batches that the producer had before. For example, this log

    offsets   producer   batch              run_number
    0 to 1    7          sequences 0 to 1   0
    2         8          sequence 0         0
    3 to 4    7          sequences 0 to 1   0
    5         7          COMMIT             0
    6         7          sequence 2         1

has three partition transactions, of which the last two are open:

    producer_id   run_number   txn_first_offset   record_count   irregular_count   marker_offset
    7             0            0                  4              1                 5
    7             1            6                  1              0                 null
    8             0            2                  1              0                 null

These batches are transactional. Other producers get rows too, which are never open.

The batch at offset 3 is *irregular*, because it repeats sequence numbers (`sequences.py`). Such batches are only
counted and located here, so that `pipeline.silver.producers.sequence_windows` has to look at few producers.

The batches arrive in steps. If a step ends after offset 2, the first row is built from two *pieces*, one of each step.

The result differs from the broker's view in two places. A batch that the cleaner emptied opens no transaction. A
control batch whose record the cleaner removed ends one with a marker of unknown type: the cleaner removes a marker only
after its data.

Next, `pipeline/silver/producers/partitions.py` has these rows matched to the coordinators' transactions and judged.

Tests: `tests/replay/test_producer.py`, `tests/differential/test_producer_arrays.py`.
"""

from typing import NamedTuple

import numpy as np

from pipeline.replay.columns import HIGH, LOW, Longs, Mask
from pipeline.replay.combined import sort_rows
from pipeline.replay.producer.look_back import LookBack, ProducerStates
from pipeline.replay.producer.sequences import find_irregular_sequences
from pipeline.wire.batch import LOG_APPEND_TIME

INPUT = (
    "base_offset",
    "last_offset",
    "producer_id",
    "producer_epoch",
    "base_sequence",
    "is_control",
    "is_transactional",
    "records_count",
    "size_bytes",
    "timestamp_type",
    "max_timestamp_ms",
    "control_type",
    "coordinator_epoch",
    "partition_leader_epoch",
)
"""Columns of `bronze.batch` that a partition transaction is made of."""

_MIN = np.minimum
_MAX = np.maximum
_SUM = np.add
_OF_NO_ROWS: dict[np.ufunc, int] = {_MIN: HIGH, _MAX: LOW, _SUM: 0}
AGGREGATES: dict[str, np.ufunc] = {
    "is_transactional": _MAX,
    "has_marker": _MAX,
    "txn_first_offset": _MIN,
    "data_first_offset": _MIN,
    "last_offset": _MAX,
    "batch_count": _SUM,
    "record_count": _SUM,
    "size_bytes": _SUM,
    "min_epoch": _MIN,
    "max_epoch": _MAX,
    "max_epoch_before": _MIN,
    "first_sequence": _MIN,
    "first_append_ms": _MIN,
    "first_timestamp_ms": _MIN,
    "first_leader_epoch": _MIN,
    "irregular_count": _SUM,
    "last_irregular_offset": _MAX,
    "marker_offset": _MAX,
    "marker_type": _MAX,
    "marker_epoch": _MAX,
    "marker_coordinator_epoch": _MAX,
    "marker_leader_epoch": _MAX,
    "marker_ms": _MAX,
    "coordinator_epoch_before": _MAX,
}
"""The columns of a partition transaction, and how the values of its pieces are combined."""
_KEYS = ("producer_id", "run_number")


class _Before(NamedTuple):
    """For each batch, what its producer had written before: how many control batches, and which highest epochs."""

    control_count: Longs
    epoch: Longs
    coordinator_epoch: Longs


class PartitionTransactionBuilder:
    """Takes the batches of one replica in steps.

    Args:
        history_start_offset: History was cut below this offset, so no batch there is irregular.
        is_offsets: The partition belongs to `__consumer_offsets`, whose batches carry no sequence.
    """

    def __init__(self, history_start_offset: int, is_offsets: bool) -> None:
        self._history_start_offset = history_start_offset
        self._is_offsets = is_offsets
        self._states = ProducerStates()
        self._pieces: list[dict[str, Longs]] = []

    def add(self, batches: dict[str, Longs]) -> None:
        """Takes the `INPUT` columns of the next batches, in offset order; null is `LOW`."""
        if not len(batches["producer_id"]):
            return
        batches = _sort_by_producer(batches)
        is_data = batches["is_control"] <= 0
        look_back = LookBack(batches["producer_id"], is_data, self._states)
        before = _describe_before(batches, is_data, look_back)
        is_irregular = self._find_irregular(batches, is_data, before, look_back)
        self._pieces.append(self._build_pieces(batches, is_data, before, is_irregular))

    def finish(self) -> dict[str, Longs]:
        """Returns `AGGREGATES` and their keys, by producer and number; null is `LOW` or `HIGH`. Call it only once."""
        if not self._pieces:
            return {name: np.empty(0, np.int64) for name in (*_KEYS, *AGGREGATES)}
        if len(self._pieces) == 1:
            return self._pieces.pop()
        return _combine_pieces(self._pieces)

    def save(self, producer_ids: Longs) -> dict[str, Longs]:
        """Returns the epochs, sequences and counts of some producers."""
        return self._states.save(producer_ids)

    def restore(self, producers: dict[str, Longs], txns: dict[str, Longs]) -> None:
        """Takes the result of `save` and some rows of `finish`, before the first batches.

        The rows have to include the last one of each of these producers. They become the first pieces, so new batches
        continue a transaction that was open.
        """
        if producers:
            self._states.restore(producers)
        self._pieces = [txns]

    def _find_irregular(
        self, batches: dict[str, Longs], is_data: Mask, before: _Before, look_back: LookBack
    ) -> Mask:
        """Flags the data batches that do not simply continue the epoch and the sequence of their producer."""
        start = self._history_start_offset
        has_old_epoch = is_data & (batches["producer_epoch"] < before.epoch)
        has_wrong_sequence = find_irregular_sequences(batches, is_data, look_back, start)
        is_irregular = has_old_epoch if self._is_offsets else has_old_epoch | has_wrong_sequence
        return is_irregular & (batches["base_offset"] >= start)

    def _build_pieces(
        self, batches: dict[str, Longs], is_data: Mask, before: _Before, is_irregular: Mask
    ) -> dict[str, Longs]:
        """Sums up the partition transactions of one step. Each column looks only at the batches that count for it."""
        offsets = batches["base_offset"]
        epochs = batches["producer_epoch"]
        has_records = is_data & (batches["records_count"] > 0)
        has_broker_time = self._is_offsets | (batches["timestamp_type"] == LOG_APPEND_TIME)

        txns = _GroupedBatches(batches["producer_id"], before.control_count)
        filled = txns.select(has_records)
        transactional = txns.select(has_records & (batches["is_transactional"] > 0))
        stamped = txns.select(has_records & has_broker_time)
        irregular = txns.select(is_irregular)
        markers = txns.select(~is_data)
        columns = {
            "producer_id": batches["producer_id"][txns.first_rows],
            "run_number": before.control_count[txns.first_rows],
            # These two never decrease, so the first batch has the lowest value and the last one the highest.
            "max_epoch_before": np.maximum(before.epoch[txns.first_rows], -1),
            "coordinator_epoch_before": before.coordinator_epoch[txns.last_rows],
            "batch_count": filled.count(),
            "is_transactional": np.sign(transactional.count()),
            "irregular_count": irregular.count(),
            "has_marker": markers.count(),
        }
        columns |= filled.aggregate(
            data_first_offset=offsets,
            last_offset=batches["last_offset"],
            record_count=batches["records_count"],
            size_bytes=np.maximum(batches["size_bytes"], 0),
            min_epoch=epochs,
            max_epoch=epochs,
        )
        columns |= transactional.aggregate(
            txn_first_offset=offsets,
            first_timestamp_ms=batches["max_timestamp_ms"],
            first_leader_epoch=batches["partition_leader_epoch"],
        )
        columns |= stamped.aggregate(first_append_ms=batches["max_timestamp_ms"])
        columns |= txns.select(is_data).aggregate(first_sequence=batches["base_sequence"])
        columns |= irregular.aggregate(last_irregular_offset=offsets)
        columns |= markers.aggregate(
            marker_offset=offsets,
            marker_type=batches["control_type"],
            marker_epoch=epochs,
            marker_coordinator_epoch=batches["coordinator_epoch"],
            marker_leader_epoch=batches["partition_leader_epoch"],
            marker_ms=batches["max_timestamp_ms"],
        )
        return {name: columns[name] for name in (*_KEYS, *AGGREGATES)}


def _sort_by_producer(batches: dict[str, Longs]) -> dict[str, Longs]:
    """The batches of each producer keep their order."""
    order = sort_rows(batches["producer_id"])
    return {name: values[order] for name, values in batches.items()}


def _describe_before(batches: dict[str, Longs], is_data: Mask, look_back: LookBack) -> _Before:
    is_control = ~is_data
    coordinator_epochs = np.where(is_control, batches["coordinator_epoch"], LOW)
    return _Before(
        control_count=look_back.add_up(is_control, "controls") - is_control,
        epoch=look_back.find_highest_before(batches["producer_epoch"], "epoch"),
        coordinator_epoch=look_back.find_highest_before(coordinator_epochs, "coordinator_epoch"),
    )


class _GroupedBatches:
    """Sorted batches, grouped by partition transaction."""

    def __init__(self, producer_ids: Longs, run_numbers: Longs) -> None:
        is_first = _flag_first_rows(producer_ids, run_numbers)
        self.first_rows = np.flatnonzero(is_first)
        self.last_rows = np.append(self.first_rows[1:], len(is_first)) - 1
        self._txn_of_batch = np.cumsum(is_first) - 1

    def select(self, is_selected: Mask) -> _SelectedBatches:
        """Returns the batches for which the mask holds, so that they can be counted or aggregated."""
        rows = np.flatnonzero(is_selected)
        return _SelectedBatches(rows, self._txn_of_batch[rows], len(self.first_rows))


class _SelectedBatches:
    """The batches that count for some columns. Each result has one value for every partition transaction."""

    def __init__(self, rows: Longs, txn_of_row: Longs, txn_count: int) -> None:
        self._rows = rows
        self._txn_of_row = txn_of_row
        self._txn_count = txn_count

    def count(self) -> Longs:
        return np.bincount(self._txn_of_row, minlength=self._txn_count)

    def aggregate(self, **columns: Longs) -> dict[str, Longs]:
        """Applies to each column the function that `AGGREGATES` has for its name."""
        results = {}
        for name, column in columns.items():
            function = AGGREGATES[name]
            values = column[self._rows]
            if function is _MIN:
                values[values == LOW] = HIGH
            results[name] = np.full(self._txn_count, _OF_NO_ROWS[function])
            function.at(results[name], self._txn_of_row, values)
        return results


def _combine_pieces(steps: list[dict[str, Longs]]) -> dict[str, Longs]:
    """Makes one row of the pieces of each partition transaction. The steps are in the order of their offsets."""

    def take_column(name: str) -> Longs:
        """Frees the column in the steps, because a busy partition has millions of partition transactions."""
        return np.concatenate([step.pop(name) for step in steps])

    producer_ids = take_column("producer_id")
    run_numbers = take_column("run_number")
    order = sort_rows(producer_ids)
    is_first = _flag_first_rows(producer_ids[order], run_numbers[order])
    first_pieces = order[is_first]
    later_pieces = order[~is_first]
    txn_of_later_piece = np.cumsum(is_first)[~is_first] - 1

    txns = {"producer_id": producer_ids[first_pieces], "run_number": run_numbers[first_pieces]}
    for name, function in AGGREGATES.items():
        values = take_column(name)
        txns[name] = values[first_pieces]
        # `reduceat` is slow on short groups.
        function.at(txns[name], txn_of_later_piece, values[later_pieces])
    return txns


def _flag_first_rows(ids: Longs, numbers: Longs) -> Mask:
    """Flags the first row of each partition transaction, in rows sorted by producer and number."""
    return np.append(True, (ids[1:] != ids[:-1]) | (numbers[1:] != numbers[:-1]))
