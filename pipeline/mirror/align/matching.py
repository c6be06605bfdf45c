"""What the comparison by order and the comparison by key both say about the records of a partition."""

from abc import ABC, abstractmethod
from enum import IntEnum
from functools import cached_property
from typing import NamedTuple

import numpy as np

from pipeline.mirror.records.logs import HashedLog
from pipeline.mirror.records.sequences import ABSENT, find_first, find_last
from pipeline.model.assumptions import Assumption
from pipeline.wire.arrays import Array
from schemas.mirror import Placement

_MIN_MATCHED = 4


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
        if self.reached or self.has_target_expired:
            return False
        has_had_records = len(self.target) or self.target.start_offset
        return bool(len(self.source.unaborted.hashes) and has_had_records)

    @property
    def has_target_expired(self) -> bool:
        """Whether the target is empty, and has deleted as many records as the source can ever have had."""
        most_records = self.source.start_offset + len(self.source.unaborted.hashes)
        return self.target.is_emptied and self.target.start_offset >= most_records

    @cached_property
    def copied(self) -> range:
        """The target positions from the first to the last record that the source has too."""

        def has_origin(block: slice) -> Array:
            return np.asarray(self.origins[block] != ABSENT)

        count = len(self.target)
        return range(find_first(has_origin, count), find_last(has_origin, count) + 1)

    @cached_property
    def first_foreign(self) -> int:
        """The position of the first record that only the target has, or else the end."""
        states = self.target_states
        return find_first(lambda block: states[block] == CopyState.FOREIGN, len(states))

    @property
    def may_match_by_chance(self) -> bool:
        """Whether so few records match that they may be copies of identical ones before the start of the source."""
        return self.source.start_offset > 0 and len(self.copied) < _MIN_MATCHED

    @property
    def has_foreign_among_copies(self) -> bool:
        return self.first_foreign < self.copied.stop

    @abstractmethod
    def translate(self, source_position: int) -> tuple[int, Placement]:
        """Returns where a consumer of the target gets each copied record from a source position on."""


class ForwardMatching(Matching):
    """The mirror has copied the source to the target, so a difference can be its fault."""

    @abstractmethod
    def weigh(self, state: CopyState, first: int, last: int) -> Weighed:
        """Takes consecutive source records that are lost, or target records that are repeated or aborted."""

    @abstractmethod
    def translate_back(self, target_position: int) -> tuple[int, Placement]:
        """Returns where a consumer of the source gets each record that has no copy before a target position."""

    @abstractmethod
    def find_first_copies(self) -> Array:
        """Returns for each source record its first copy, or `ABSENT`."""
