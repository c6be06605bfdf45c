"""Settles the ordinary transactions of `__transaction_state` with arrays, so that few records become Python objects.

A *plain* transaction follows a Complete* of its transactional id. It consists of Ongoing records that only add
partitions, the client's own Prepare*, and the matching Complete*, all with the expected epoch. Nothing else is decided
here: every other record goes to `IdReplay`, which has the rules. So does the last of several plain transactions in a
row, which leaves `IdReplay` in the state that it would have after all of them.

`tests/silver/test_coordinator_rows.py` checks that the tables are the same with and without this shortcut.
"""

from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from pipeline.replay.columns import Longs, Mask
from pipeline.replay.combined import sort_rows
from pipeline.replay.coordinator.transaction_state import (
    COMPLETE_ABORT,
    COMPLETE_COMMIT,
    LIST_SEPARATOR,
    MAX_EPOCH,
    ONGOING,
    PREPARE_ABORT,
    PREPARE_COMMIT,
)
from pipeline.storage.arrow_arrays import to_longs

_CAUSE_BY_STATE = pa.array(
    [None, "add_partitions", "client_commit", "client_abort", *["complete"] * 2]
)
_NULL = -1
_NUMBERS = (
    "offset",
    "append_ms",
    "value_version",
    "state",
    "producer_id",
    "producer_epoch",
    "txn_timeout_ms",
    "start_ms",
    "client_transaction_version",
)


class PlainTransactions:
    """The plain transactions among some records of one log.

    Args:
        records: The columns of `TxnRecord`, in the order of their offsets.
        id_numbers: For each record, a number that stands for its transactional id.
        frontier_offset: Below this offset, compaction may have removed records.

    Attributes:
        order: The row numbers of the records by id and offset. All other arrays are in this order.
        is_settled: The record belongs to a transaction that needs no `IdReplay`.
    """

    def __init__(self, records: pa.RecordBatch, id_numbers: Longs, frontier_offset: int) -> None:
        self._records = records
        self.order = order = sort_rows(id_numbers)
        self._columns = {name: to_longs(records[name], _NULL)[order] for name in _NUMBERS}
        state = self._columns["state"]
        self._is_complete = (state == COMPLETE_COMMIT) | (state == COMPLETE_ABORT)
        is_same_id = np.append(False, np.diff(id_numbers[order]) == 0)
        # A cycle ends with a Complete* or with the last record of an id.
        is_first = ~is_same_id | np.roll(self._is_complete, 1)
        self._cycle = np.cumsum(is_first) - 1
        starts = np.flatnonzero(is_first)
        ends = np.append(starts[1:], len(order)) - 1
        is_step = is_same_id & (self._get_previous("offset") >= frontier_offset)
        is_step &= self._find_plain_steps() & self._find_plain_lists()
        is_plain = np.logical_and.reduceat(is_step, starts) & self._is_complete[ends]
        self._is_settled_cycle = is_plain & np.append(is_plain[1:], False)
        self._starts, self._ends = starts[self._is_settled_cycle], ends[self._is_settled_cycle]
        self.is_settled: Mask = self._is_settled_cycle[self._cycle]

    def _get_previous(self, name: str) -> Longs:
        return np.roll(self._columns[name], 1)

    def _find_plain_steps(self) -> Mask:
        """Checks the state and the epoch of each record against those of the record before it."""
        now = self._columns
        previous_state = self._get_previous("state")
        state = now["state"]
        bump = now["producer_epoch"] - self._get_previous("producer_epoch")
        is_commit = state == PREPARE_COMMIT
        is_abort = state == PREPARE_ABORT
        is_version_2 = (now["client_transaction_version"] == 2) | (is_commit & (bump == 1))
        self._version = np.where(now["value_version"] > 0, 1 + is_version_2, 0)
        is_in_time = (now["start_ms"] >= 0) & (now["append_ms"] >= 0)
        is_in_time &= now["append_ms"] - now["start_ms"] < now["txn_timeout_ms"]
        is_prepare = is_commit | (is_abort & ((bump == 0) | is_in_time))
        is_plain: Mask = (
            ((state == ONGOING) & np.roll(self._is_complete, 1))
            | (((state == ONGOING) | is_prepare) & (previous_state == ONGOING))
            | ((state == COMPLETE_COMMIT) & (previous_state == PREPARE_COMMIT))
            | ((state == COMPLETE_ABORT) & (previous_state == PREPARE_ABORT))
        )
        is_plain &= bump == (is_prepare & (self._version == 2))
        is_plain &= now["producer_epoch"] < MAX_EPOCH
        for name in ("producer_id", "txn_timeout_ms"):
            is_plain &= now[name] == self._get_previous(name)
        return is_plain

    def _find_plain_lists(self) -> Mask:
        """Checks that each Ongoing lists all partitions so far and more, and that Prepare* lists the same ones."""
        state = self._columns["state"]
        count = len(self.order)
        texts = self._records["partitions"].fill_null("").dictionary_encode()
        text_number = texts.indices.to_numpy()[self.order]
        split = pc.split_pattern(texts.dictionary, LIST_SEPARATOR)
        names = split.values.dictionary_encode()
        self._names = names.dictionary
        ongoing = np.flatnonzero(state == ONGOING)
        lists = pa.ListArray.from_arrays(split.offsets, names.indices).take(text_number[ongoing])

        # One item for each partition in each Ongoing record.
        row = ongoing[lists.value_parent_indices().to_numpy()]
        name = lists.flatten().to_numpy()
        keys = self._cycle[row] * len(self._names) + name
        by_key = np.argsort(keys, kind="stable")
        is_again = np.diff(keys[by_key]) == 0
        is_added = np.ones(len(row), np.bool_)
        is_added[by_key[1:][is_again]] = False
        self._added_row = row[is_added]
        self._added_name = name[is_added]

        listed = np.bincount(row, minlength=count)
        added = np.bincount(self._added_row, minlength=count)
        follows_ongoing = self._get_previous("state") == ONGOING
        is_growing = (added > 0) & (listed == added + np.roll(listed, 1) * follows_ongoing)
        is_growing[row[by_key[1:]][is_again & (np.diff(row[by_key]) == 0)]] = False  # listed twice
        is_growing &= pc.binary_length(texts.dictionary).to_numpy()[text_number] > 0
        is_same = text_number == np.roll(text_number, 1)
        is_plain: Mask = np.where(state == ONGOING, is_growing, is_same | self._is_complete)
        return is_plain

    def build_steps(self) -> tuple[Longs, dict[str, Any]]:
        """Returns the row numbers of the settled records, and their columns of `Step` that are not null."""
        rows = np.flatnonzero(self.is_settled)
        return self.order[rows], {
            "cause": _CAUSE_BY_STATE.take(self._columns["state"][rows]),
            "transaction_version": self._version[rows],
            "previous_state": self._columns["state"][rows - 1],
            "previous_producer_epoch": self._columns["producer_epoch"][rows - 1],
        }

    def build_transactions(self) -> tuple[Longs, dict[str, Any]]:
        """Returns the row number of each settled transaction's first record, and the columns of `Transaction`.

        `partitions` holds the distinct names, the offset of each list, the number of each item's name, and its time.
        """
        first, prepare, complete = (
            pa.array(self.order[rows]) for rows in (self._starts, self._ends - 1, self._ends)
        )
        sources = {
            "first_step_offset": ("offset", first),
            "ongoing_ms": ("append_ms", first),
            "ongoing_leader_epoch": ("leader_epoch", first),
            "prepare_epoch": ("producer_epoch", prepare),
            "prepare_offset": ("offset", prepare),
            "prepare_ms": ("append_ms", prepare),
            "prepare_leader_epoch": ("leader_epoch", prepare),
            "state": ("state", complete),
            "complete_offset": ("offset", complete),
            "complete_ms": ("append_ms", complete),
            "complete_leader_epoch": ("leader_epoch", complete),
        } | {
            name: (name, first)
            for name in ("producer_id", "producer_epoch", "txn_timeout_ms", "start_ms")
        }
        decision = self._columns["state"][self._ends - 1]
        bounds = np.stack((self._starts, self._ends), axis=1).ravel()
        is_kept = self.is_settled[self._added_row]
        added_row = self._added_row[is_kept]
        return first.to_numpy(), {
            **{name: self._records[column].take(rows) for name, (column, rows) in sources.items()},
            "transaction_version": np.maximum.reduceat(self._version, bounds)[::2],
            "outcome": (decision == PREPARE_COMMIT).astype(np.int32),
            "cause": _CAUSE_BY_STATE.take(decision),
            "has_start": np.ones(len(first), np.bool_),
            "is_ended": np.ones(len(first), np.bool_),
            "partitions": (
                self._names,
                np.append(added_row.searchsorted(self._starts), len(added_row)),
                self._added_name[is_kept],
                self._records["append_ms"].take(self.order[added_row]),
            ),
        }
