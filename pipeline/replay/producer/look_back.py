"""Tells each batch what its producer had written before it, like a window function over the batches of each producer.

A log is read in steps, so the batches before may be in an earlier step, or in an earlier night. Each function therefore
leaves one number for each producer in `ProducerStates`, and continues from that number in the next step:

    step   producer   value   add_up   find_highest_before   find_in_previous_data
    1      7          5       5        null                  null
    1      7          2       7        5                     5
    1      8          4       4        null                  null
    2      7          6       13       5                     2
"""

import numpy as np

from pipeline.replay.columns import LOW, Longs, Mask
from pipeline.replay.combined import rank_values


class ProducerStates:
    """The values that one step leaves for the next, in arrays with one row for each producer.

    An incremental audit stores the arrays under their names, so these are part of the format of its state.
    """

    def __init__(self) -> None:
        self._row_of: dict[int, int] = {}
        self._columns: dict[str, Longs] = {}

    def assign_rows(self, producer_ids: Longs) -> Longs:
        """Returns the rows of some producers. A new producer gets the next row."""
        row_of = self._row_of
        return np.array(
            [row_of.setdefault(producer, len(row_of)) for producer in producer_ids.tolist()]
        )

    def get_column(self, name: str, default: int) -> Longs:
        """Returns an array to be changed in place. New producers have the default value."""
        column = self._columns.get(name, np.empty(0, np.int64))
        if missing := len(self._row_of) - len(column):
            column = self._columns[name] = np.concatenate((column, np.full(missing, default)))
        return column

    def save(self, producer_ids: Longs) -> dict[str, Longs]:
        """Returns the ids and values of some producers. It leaves out those that have written no batch."""
        saved_ids = [producer for producer in producer_ids.tolist() if producer in self._row_of]
        rows = np.array([self._row_of[producer] for producer in saved_ids], np.int64)
        columns = {name: column[rows] for name, column in self._columns.items()}
        return {"producer_id": np.array(saved_ids, np.int64), **columns}

    def restore(self, saved: dict[str, Longs]) -> None:
        """Takes the result of `save`, before the first step."""
        self.assign_rows(saved["producer_id"])
        self._columns = {name: saved[name].copy() for name in saved if name != "producer_id"}


class LookBack:
    """The window functions for the batches of one step, which are sorted by producer and offset. Null is `LOW`.

    Each call updates the column `state_name` of the states. So each step must use each name exactly once.
    """

    def __init__(self, producer_ids: Longs, is_data: Mask, states: ProducerStates) -> None:
        self._is_first = np.append(True, producer_ids[1:] != producer_ids[:-1])
        self._first_rows = np.flatnonzero(self._is_first)
        self._last_rows = np.append(self._first_rows[1:], len(producer_ids)) - 1
        self._newest_data_rows = _find_newest_rows(is_data)
        self._states = states
        self._state_rows = states.assign_rows(producer_ids[self._first_rows])

    def add_up(self, values: Longs | Mask, state_name: str) -> Longs:
        """Returns the producer's sum up to and including each batch."""
        state = self._states.get_column(state_name, 0)
        of_earlier_steps = state[self._state_rows]
        if not values.any():  # Sequences hardly ever wrap.
            return self._spread(of_earlier_steps)
        sums = np.cumsum(values, dtype=np.int64)
        of_other_producers = sums[self._first_rows] - values[self._first_rows]
        sums += self._spread(of_earlier_steps - of_other_producers)
        state[self._state_rows] = sums[self._last_rows]
        return sums

    def find_highest_before(self, values: Longs, state_name: str) -> Longs:
        """Returns the producer's highest value before each batch."""
        state = self._states.get_column(state_name, LOW)
        of_earlier_steps = self._spread(state[self._state_rows])
        highest = np.maximum(self._find_highest_in_step(values), of_earlier_steps)
        return self._shift(highest, state)

    def find_in_previous_data(self, values: Longs, state_name: str) -> Longs:
        """Returns the value of the producer's last data batch before each batch."""
        state = self._states.get_column(state_name, LOW)
        of_earlier_steps = self._spread(state[self._state_rows])
        has_data_in_step = self._newest_data_rows >= self._spread(self._first_rows)
        newest = np.where(has_data_in_step, values[self._newest_data_rows], of_earlier_steps)
        return self._shift(newest, state)

    def _find_highest_in_step(self, values: Longs) -> Longs:
        """Returns the producer's highest value up to and including each batch. Usually that is its newest value."""
        newest = values[_find_newest_rows((values != LOW) | self._is_first)]
        goes_back = (newest[1:] < newest[:-1]) & ~self._is_first[1:]
        if not goes_back.any():
            return newest
        distinct, ranks = rank_values(values)
        # Each producer's ranks are lifted above those of the producer before, so one running maximum serves all.
        lift = np.cumsum(self._is_first) * len(distinct)
        return np.asarray(distinct[np.maximum.accumulate(ranks + lift) - lift])

    def _spread(self, of_producers: Longs) -> Longs:
        """Repeats the value of each producer for its batches."""
        return np.repeat(of_producers, self._last_rows - self._first_rows + 1)

    def _shift(self, values: Longs, state: Longs) -> Longs:
        """Moves each value to the producer's next batch. The first comes from the state, and the last goes there."""
        shifted = np.concatenate((values[:1], values[:-1]))
        shifted[self._first_rows] = state[self._state_rows]
        state[self._state_rows] = values[self._last_rows]
        return shifted


def _find_newest_rows(is_wanted: Mask) -> Longs:
    """Returns for each row the last wanted row up to and including it, or -1."""
    return np.maximum.accumulate(np.where(is_wanted, np.arange(len(is_wanted)), -1))
