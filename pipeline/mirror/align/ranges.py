"""Joins the faulty records of a partition into ranges of offsets."""

from collections import defaultdict

import numpy as np

from pipeline.mirror.align.matching import CopyState, ForwardMatching, Weighed
from pipeline.mirror.records.logs import HashedLog
from pipeline.mirror.records.sequences import select
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.wire.arrays import Array
from schemas.gold import Effect

EFFECTS = {
    CopyState.LOST: Effect.LOST,
    CopyState.LAG: Effect.AT_RISK,
    CopyState.OLDER: Effect.AT_RISK,
    CopyState.REPEATED: Effect.REPEATED,
    CopyState.ABORTED: Effect.ABORTED,
    CopyState.FOREIGN: Effect.UNEXPECTED,
}
RangesByAssumptions = dict[tuple[Assumption, ...], list[AffectedRange]]


def list_faults(matching: ForwardMatching, state: CopyState, limit: int) -> RangesByAssumptions:
    is_of_source = state in (CopyState.LOST, CopyState.LAG, CopyState.OLDER)
    log = matching.source if is_of_source else matching.target
    states = matching.source_states if is_of_source else matching.target_states
    positions = select(lambda block: states[block] == state, len(log))
    weighed = Weighed((), is_exact=True)
    if state is CopyState.LAG:
        is_like_end = log.hashes.values[positions[-1]] in matching.target.hashes.values[-1:]
        is_known = not is_like_end and not matching.is_guessed
        weighed = Weighed(Assumption.COPIES_ARE_TOLD_APART.unless(is_known), is_known)
    faults: RangesByAssumptions = defaultdict(list)
    for span in to_ranges(log, positions, EFFECTS[state], limit):
        # The range for all the rest has the assumptions of the one before it.
        if span.is_exact and state in (CopyState.LOST, CopyState.REPEATED, CopyState.ABORTED):
            first = log.locate(span.first_offset)
            weighed = matching.weigh(state, first, log.locate(span.last_offset))
        faults[weighed.assumes].append(span._replace(is_exact=span.is_exact and weighed.is_exact))
    return dict(faults)


def to_ranges(log: HashedLog, positions: Array, effect: Effect, limit: int) -> list[AffectedRange]:
    if not len(positions):
        return []
    breaks = select(lambda at: positions[1:][at] != positions[at] + 1, len(positions) - 1)
    return [
        AffectedRange(
            topic=log.log.topic,
            partition=log.log.partition,
            first_offset=log.get_offset(part[0]),
            last_offset=log.get_offset(part[-1]),
            effect=effect,
            record_count=len(part),
            is_exact=bool(part[-1] - part[0] + 1 == len(part)),
            is_readable=True,
        )
        for part in np.split(positions, breaks[:limit] + 1)
    ]
