"""Checks that the offsets of a file ascend, because no checksum covers a base offset.

If a batch begins at or below the end of its predecessor, one of the two has a wrong offset. The predecessor is blamed
when it would exactly fill the gap before this batch, or when the next batch contradicts it too.
"""

from collections.abc import Sequence

from pipeline.wire.batch import Damage
from pipeline.wire.examine import Verified


def split_regressions(
    batches: Sequence[Verified], previous_last: int, upcoming: Sequence[int]
) -> tuple[list[Verified], list[Verified]]:
    """Returns the batches whose offsets ascend, and the others.

    Args:
        batches: In file order.
        previous_last: The last offset before them.
        upcoming: The base offsets of up to two batches after them.
    """
    kept: list[Verified] = []
    regressed: list[Verified] = []
    bases = [batch.header.base_offset for batch in batches] + list(upcoming)
    for index, batch in enumerate(batches):
        last = kept[-1].last_offset if kept else previous_last
        if batch.header.base_offset > last:
            kept.append(batch)
        elif kept and _is_last_misplaced(kept, previous_last, bases[index : index + 2]):
            regressed.append(kept.pop())
            kept.append(batch)
        else:
            regressed.append(batch)
    following = bases[len(batches) : len(batches) + 2]
    is_contradicted = kept and following and following[0] <= kept[-1].last_offset
    if is_contradicted and _is_last_misplaced(kept, previous_last, following):
        regressed.append(kept.pop())
    return kept, regressed


def describe_regression(batch: Verified) -> Damage:
    offset = batch.header.base_offset
    detail = f"the base offset {offset} is out of order"
    return Damage(
        batch.position, batch.size_bytes, "offset_regression", detail, batch_offset=offset
    )


def _is_last_misplaced(kept: list[Verified], previous_last: int, following: Sequence[int]) -> bool:
    """Whether the last kept batch, not the first of `following`, is out of place."""
    suspect = kept[-1]
    before = kept[-2].last_offset if len(kept) > 1 else previous_last
    if following[0] <= before:
        return False
    width = suspect.header.last_offset_delta + 1
    if following[0] == before + 1 + width:
        return True
    return len(following) > 1 and before < following[1] <= suspect.last_offset
