"""What the comparison by order and the comparison by key both say about the records of a partition."""

from __future__ import annotations

from abc import ABC, abstractmethod
from enum import IntEnum
from typing import NamedTuple

from pipeline.mirror.logs import HashedLog
from pipeline.model.assumptions import Assumption
from pipeline.wire.arrays import Array
from schemas.mirror import Placement


class CopyState(IntEnum):
    """Each record of each side has one. The columns of `gold.mirror_partition` explain them."""

    UNCOMMITTED = 0
    MIRRORED = 1
    LOST = 2
    LAG = 3
    OLDER = 4
    SUPERSEDED = 5
    UNCHECKED = 6
    REPEATED = 7
    ABORTED = 8
    FOREIGN = 9


class Weighed(NamedTuple):
    """What a range of faulty records assumes, and whether no other records can be meant instead."""

    assumes: tuple[Assumption, ...]
    is_exact: bool


class Matching(ABC):
    """The records of both sides, by position.

    Attributes:
        is_source_current: The source was read after the target, so it has everything that the mirror has copied.
        origins: For each target record the source record that it copies, or `ABSENT`.
        last_copies: For each source record its last copy, or `ABSENT`.
        reached: The mirror has copied no source record from this one on. It is 0 if nothing matches.
        is_complete: The comparison was not given up.
        is_guessed: The matched records may be copies of identical ones at quite another place.
        is_reordered: The first copies of some records come after those of later ones.
    """

    origins: Array
    last_copies: Array
    source_states: Array
    target_states: Array
    reached: int
    is_guessed: bool
    is_complete = True
    is_reordered = False

    def __init__(self, source: HashedLog, target: HashedLog, *, is_source_current: bool) -> None:
        self.source = source
        self.target = target
        self.is_source_current = is_source_current

    @property
    def is_unmatched(self) -> bool:
        """Whether nothing shows how the two logs relate. A target that never had a record just lags."""
        has_had_records = len(self.target) or self.target.start_offset
        return bool(not self.reached and len(self.source.unaborted.hashes) and has_had_records)

    @abstractmethod
    def weigh(self, state: CopyState, first: int, last: int) -> Weighed:
        """Takes consecutive source records that are lost, or target records that are repeated or aborted."""

    @abstractmethod
    def translate(self, position: int) -> tuple[int, Placement]:
        """Returns where a consumer of the target gets each copied record from a source position on."""
