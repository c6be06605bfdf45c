"""Matches a topic of the source with its original on the target, for a failback or a two-way mirror.

The mirror of that topic runs from the target to the source. Its faults belong to a run with the sides swapped.
"""

from collections.abc import Mapping

import numpy as np

from pipeline.mirror.align.matching import CopyState, ForwardMatching, Matching
from pipeline.mirror.records.sequences import spill, split
from pipeline.wire.arrays import Array
from schemas.mirror import Placement

_STATES_OF_COPIES = {
    CopyState.REPEATED: CopyState.SUPERSEDED,
    CopyState.ABORTED: CopyState.SUPERSEDED,
    CopyState.UNCOMMITTED: CopyState.SUPERSEDED,
    CopyState.FOREIGN: CopyState.LOST,
}
_STATES_OF_ORIGINALS = {CopyState.LOST: CopyState.FOREIGN, CopyState.LAG: CopyState.FOREIGN}


class BackwardMatching(Matching):
    """`forward` has the target as its source."""

    def __init__(self, forward: ForwardMatching, *, is_source_current: bool) -> None:
        super().__init__(forward.target, forward.source, is_source_current=is_source_current)
        self._forward = forward
        self.origins = forward.find_first_copies()
        self.last_copies = forward.origins
        self.source_states = _rename(forward.target_states, _STATES_OF_COPIES)
        self.target_states = _rename(forward.source_states, _STATES_OF_ORIGINALS)
        self.reached = forward.copied.stop
        self.is_guessed = forward.is_guessed
        self.is_complete = forward.is_complete

    def translate(self, source_position: int) -> tuple[int, Placement]:
        return self._forward.translate_back(source_position)


def _rename(states: Array, changes: Mapping[CopyState, CopyState]) -> Array:
    new_states = np.array([changes.get(state, state) for state in CopyState])
    return spill((new_states[states[block]] for block in split(len(states))), np.int8)
