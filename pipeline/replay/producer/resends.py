"""Decides whether an idempotent producer began a new epoch with records that the log already had.

A client that does not know the fate of its last batches may raise its epoch (KIP-360) and send them again. The broker
cannot recognise them, because sequence numbers restart. Letters stand for timestamp, key, value and headers:

    earlier epoch   new epoch   sent again
    A B C D         C D E       C D
    A B C D         B C         B C, because the new epoch has nothing else
    A B C D         B X         nothing, because a client would also have sent C and D
    A B B           B C         nothing, because this producer repeats B anyway

`pipeline/silver/producers/epoch_overlaps.py` chooses the records. For repeated sequence numbers, see `sequences.py`.

Tests: `tests/replay/test_resends.py`.
"""

from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

from pipeline.wire.content import RecordHash


class Resend(NamedTuple):
    """Records that were sent again.

    Attributes:
        original_offset: The offset of the record that the first of them repeats.
        offsets: Their offsets in the new epoch.
        is_exact: Enough of them were compared byte for byte. A dump does not print all bytes.
    """

    original_offset: int
    offsets: list[int]
    is_exact: bool


def find_resend(
    earlier_epochs: Sequence[Sequence[RecordHash]],
    new_epoch: Sequence[RecordHash],
    *,
    is_whole_epoch: bool,
    min_records: int = 1,
) -> Resend | None:
    """Takes the last records of some epochs and the first ones of the next, and returns the longest repeated run.

    Args:
        is_whole_epoch: The log has no further record of the new epoch.
        min_records: The run needs so many records that do not repeat within an epoch.
    """
    repeating = {
        digest
        for records in (*earlier_epochs, new_epoch)
        for digest, count in Counter(record.digest for record in records).items()
        if count > 1
    }
    resends = []
    for earlier in earlier_epochs:
        positions = {record.digest: position for position, record in enumerate(earlier)}
        # The first record that does not repeat shows where the run has to begin.
        starts = (
            positions.get(record.digest, -1) - position
            for position, record in enumerate(new_epoch)
            if record.digest not in repeating
        )
        if (start := next(starts, -1)) < 0:
            continue
        originals = earlier[start:]
        if len(originals) > len(new_epoch) and not is_whole_epoch:
            continue
        run = new_epoch[: len(originals)]
        if any(new.digest != old.digest for new, old in zip(run, originals, strict=False)):
            continue
        unique = [record for record in run if record.digest not in repeating]
        if len(unique) >= min_records:
            is_exact = sum(record.is_exact for record in unique) >= min_records
            offsets = [record.offset for record in run]
            resends.append(Resend(originals[0].offset, offsets, is_exact))
    return max(resends, key=lambda resend: len(resend.offsets), default=None)
