"""Flags the data batches whose sequence numbers do not simply continue those of their producer.

Each batch is compared with the highest epoch and sequence that the data of its producer had *reached* before it:

    epoch   sequences   reached before it   irregular
    0       0 to 4      nothing             no
    0       5 to 6      epoch 0, 4          no
    0       5 to 6      epoch 0, 6          yes, it goes back. This is how a duplicate looks.
    0       9           epoch 0, 6          yes, it leaves a gap
    1       0 to 2      epoch 0, 9          no
    2       3           epoch 1, 2          yes, a new epoch must begin at 0

A producer's first batch is irregular unless it begins at 0. A gap is not flagged if the batch before it lies below the
complete history, because the missing numbers may be those of removed batches.

A flag is not a finding yet. `pipeline.silver.producers.sequence_windows` reads the batches of the flagged producers
again, and writes to `silver.sequence_event` what happened. The detectors read that table.

Tests: `tests/replay/test_producer.py`.
"""

from typing import NamedTuple

import numpy as np

from pipeline.replay.columns import LOW, Longs, Mask
from pipeline.replay.producer.look_back import LookBack
from schemas.codes import MAX_SEQUENCE

_WRAP = MAX_SEQUENCE + 1
_SEQUENCE_BITS = 47
_SEQUENCE_ZERO = 1 << (_SEQUENCE_BITS - 1)
"""An epoch and an unwrapped sequence share one number. A step back over the wrap can make the sequence negative."""


class _Sequences(NamedTuple):
    """The epoch of each batch, and the sequence numbers of its first and last record. Null is `LOW`."""

    is_data: Mask
    epoch: Longs
    first: Longs
    last: Longs

    def pack_ends(self) -> Longs:
        """Packs the epoch and the last sequence of each data batch into one number that grows with both."""
        low_bits = np.where(self.last == LOW, 0, self.last + _SEQUENCE_ZERO)
        ends: Longs = np.where(self.is_data, (self.epoch << _SEQUENCE_BITS) + low_bits, LOW)
        return ends


class _Ends(NamedTuple):
    """For each batch, where an earlier data batch of its producer ended."""

    exists: Mask
    has_sequence: Mask
    epoch: Longs
    sequence: Longs

    @classmethod
    def unpack(cls, packed: Longs) -> _Ends:
        """Takes numbers that each hold an epoch and a sequence, and returns the two apart."""
        low_bits = packed & ((1 << _SEQUENCE_BITS) - 1)
        return cls(
            exists=packed != LOW,
            has_sequence=low_bits > 0,
            epoch=packed >> _SEQUENCE_BITS,
            sequence=low_bits - _SEQUENCE_ZERO,
        )

    def is_comparable_with(self, own: _Sequences) -> Mask:
        """Sequence numbers can be compared only within one epoch."""
        return np.asarray(self.has_sequence & (self.epoch == own.epoch))


def find_irregular_sequences(
    batches: dict[str, Longs], is_data: Mask, look_back: LookBack, history_start_offset: int
) -> Mask:
    """Takes the batches of one step, sorted by producer and offset."""
    own = _read_sequences(batches, is_data)
    unwrapped = _unwrap(own, look_back)
    reached = _Ends.unpack(look_back.find_highest_before(unwrapped.pack_ends(), "reached"))

    is_same_epoch = reached.is_comparable_with(own)
    goes_back = is_same_epoch & (unwrapped.first <= reached.sequence)
    leaves_gap = is_same_epoch & (unwrapped.first > reached.sequence + 1)
    begins_epoch_late = reached.exists & (own.epoch > reached.epoch) & (own.first > 0)
    begins_producer_late = ~reached.exists & (own.first > 0)

    # If the previous batch is older than the history, the missing numbers may be those of removed batches.
    previous_offset = look_back.find_in_previous_data(batches["last_offset"], "previous")
    lacks_numbers = (leaves_gap | begins_epoch_late) & (previous_offset >= history_start_offset)
    return np.asarray((own.first >= 0) & (goes_back | lacks_numbers | begins_producer_late))


def _read_sequences(batches: dict[str, Longs], is_data: Mask) -> _Sequences:
    """A batch stores only its first sequence (Kafka: `DefaultRecordBatch.lastSequence`)."""
    first = np.where(is_data, batches["base_sequence"], LOW)
    last = (first + batches["last_offset"] - batches["base_offset"]) & MAX_SEQUENCE
    has_last = (first >= 0) & (batches["last_offset"] != LOW)
    return _Sequences(is_data, batches["producer_epoch"], first, np.where(has_last, last, LOW))


def _unwrap(own: _Sequences, look_back: LookBack) -> _Sequences:
    """Returns sequences that go on growing where Kafka's begin at 0 again.

    If `MAX_SEQUENCE` were 99:

        sequences   wraps                       unwrapped
        96 to 99                                96 to 99
        0 to 1      before the batch            100 to 101
        98 to 1     back, and inside it again   98 to 101

    So the third batch is seen to repeat the others.
    """
    previous = _Ends.unpack(look_back.find_in_previous_data(own.pack_ends(), "end"))
    is_comparable = previous.is_comparable_with(own) & (own.first >= 0)
    distance = own.first - previous.sequence

    wraps_inside = (own.last != LOW) & (own.last < own.first)
    # A batch at 0 is a restart of the producer, unless it exactly follows the highest number.
    wraps_before = is_comparable & np.where(
        own.first == 0, previous.sequence == MAX_SEQUENCE, distance < -_WRAP // 2
    )
    own_wraps = wraps_inside.astype(np.int64) + wraps_before
    has_wrapped_earlier = look_back.add_up(own_wraps, "wraps_forward") > own_wraps
    wraps_back = is_comparable & has_wrapped_earlier & (distance > _WRAP // 2)

    wrap_count = look_back.add_up(own_wraps - wraps_back, "wraps")
    return own._replace(
        first=own.first + (wrap_count - wraps_inside) * _WRAP,
        last=np.where(own.last == LOW, LOW, own.last + wrap_count * _WRAP),
    )
