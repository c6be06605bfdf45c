"""Finds where a group resumes in one partition of the target, and what it skips and repeats there."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

import numpy as np

from pipeline.mirror.by_order import OrderMatching
from pipeline.mirror.logs import Outcome
from pipeline.mirror.matching import CopyState, ForwardMatching, Matching
from pipeline.mirror.ranges import RangesByAssumptions, to_ranges
from pipeline.mirror.sequences import ABSENT, count_wanted, find_first, number, select
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.wire.arrays import Array
from schemas.gold import Effect
from schemas.mirror import Placement


class GroupOffsets(NamedTuple):
    """A group in one partition.

    Attributes:
        source: None if it could not be read, and 0 if the group has committed nothing there.
        has_moved: It has members on the target, so its offset there is no translation.
        has_run_on_target: It has had members there. None if that is not known.
        is_repartition: The group is a Streams application, and this is one of its repartition topics.
    """

    source: int | None
    target: int | None
    is_committed: bool
    has_moved: bool
    has_run_on_target: bool | None
    is_repartition: bool


class Repeats(NamedTuple):
    """The bounds for the number of records that a group gets again."""

    least: int
    most: int

    @property
    def exact(self) -> int | None:
        return self.least if self.least == self.most else None


@dataclass
class Resume:
    """Where one group continues in one partition.

    Attributes:
        offset, repeats: For its resume file. None if no offset is safe.
        present_repeats: From its offset on the target. None if that is not valid, or if the group has moved.
        skipped_count, unavailable_count: See `gold.mirror_offset`.
    """

    placement: Placement = Placement.UNKNOWN
    offset: int | None = None
    repeats: Repeats | None = None
    present_repeats: Repeats | None = None
    unavailable_count: int | None = None
    skipped_count: int | None = None
    skipped: RangesByAssumptions = field(default_factory=dict)
    older: list[AffectedRange] = field(default_factory=list)


def find_resume(matching: Matching, offsets: GroupOffsets, max_ranges: int) -> Resume:
    source = matching.source
    if offsets.source is None:
        return Resume()
    if offsets.source > source.end_offset and source.log.fetched_end is not None:
        return Resume()  # The offset belongs to an earlier topic, or to a log that was truncated.
    place = _GroupPlace(matching, offsets, offsets.source)
    resume = place.describe_file()
    if offsets.is_committed and not offsets.has_moved:
        place.add_present_offset(resume, max_ranges)
    is_exact = resume.placement is Placement.EXACT and resume.repeats == Repeats(0, 0)
    if offsets.is_repartition and not is_exact:
        resume.offset = resume.repeats = None  # A repeat would be added to the restored state.
    return resume


class _GroupPlace:
    def __init__(self, matching: Matching, offsets: GroupOffsets, source_offset: int) -> None:
        self._matching = matching
        self._offsets = offsets
        self._source_offset = source_offset
        self._position = matching.source.locate(source_offset)
        states = matching.source_states
        self._older = select(lambda at: states[at] == CopyState.OLDER, len(states), self._position)
        self._are_older_processed = (
            source_offset >= matching.source.start_offset
            and (matching.reached > 0 or self._is_purged())
            and not matching.has_foreign_among_copies
        )
        # The group has processed these records, and their copies may still come.
        self._awaited_count = max(source_offset - matching.source.end_offset, 0) + count_wanted(
            lambda at: np.isin(states[at], [CopyState.LAG, CopyState.UNCHECKED]),
            self._position,
            matching.reached,
        )
        self._offset, self._placement = self._translate()

    def _is_purged(self) -> bool:
        """Whether the target can only have records that the application has processed and purged on the source.

        Nothing but the application and the mirror writes to a repartition topic.
        """
        matching = self._matching
        target = matching.target
        return (
            self._offsets.is_repartition
            and self._offsets.has_run_on_target is False
            and matching.is_source_current
            and self._source_offset >= matching.source.start_offset > 0
            and target.log.fetched_end == target.end_offset
            and not target.log.has_grown
        )

    def _translate(self) -> tuple[int, Placement]:
        """Returns an offset of the target before which no copy of an unprocessed record lies."""
        matching = self._matching
        source = matching.source
        target = matching.target
        start_offset = target.log.deleted_below
        if self._source_offset < source.start_offset or len(self._older):
            return start_offset, Placement.BEFORE_START
        if target.is_emptied:
            return (
                start_offset,
                Placement.TARGET_EMPTY if matching.is_unmatched else Placement.EXACT,
            )
        if target.may_have_records and not matching.reached:
            if self._is_purged():
                return target.end_offset, Placement.EXACT
            return start_offset, Placement.SOURCE_EMPTY if source.end_offset else Placement.EXACT
        place, placement = matching.translate(self._position)
        if not place and placement is not Placement.EXACT and target.log.has_unread_start:
            return start_offset, placement
        return target.get_offset(place), placement

    def _find_foreign_offset(self) -> int:
        """Returns from where the target may have records of other writers. The group has processed none of them."""
        matching = self._matching
        if matching.has_foreign_among_copies and matching.source.start_offset:
            return (
                matching.target.log.deleted_below
            )  # Some may be among the records that look older than the source.
        return matching.target.get_offset(matching.first_foreign)

    def describe_file(self) -> Resume:
        offset = min(self._offset, self._find_foreign_offset())
        repeats = self._count_repeats(offset)
        most_after_run = self._count_repeats_after_run(offset)
        placement = self._placement
        if most_after_run > repeats.most:
            placement = Placement.RAN_ON_TARGET
            repeats = repeats._replace(most=most_after_run)
        elif offset < self._offset and repeats.most:
            placement = Placement.FOREIGN_RECORDS
        elif self._awaited_count and not (self._matching.is_guessed or self._matching.is_unmatched):
            placement = Placement.NOT_REACHED
        elif repeats.least and placement is Placement.EXACT:
            placement = Placement.REPEATED_RECORDS
        return Resume(placement, offset, repeats, unavailable_count=self._count_unavailable())

    def _count_unavailable(self) -> int:
        target = self._matching.target
        states = self._matching.source_states
        unavailable = [CopyState.LOST, CopyState.LAG]
        if not target.log.has_unread_start:
            unavailable.append(CopyState.OLDER)
        if target.is_emptied:
            unavailable.append(CopyState.UNCHECKED)
        return count_wanted(
            lambda at: np.isin(states[at], unavailable), len(states), self._position
        )

    def _count_repeats_after_run(self, offset: int) -> int:
        """A group that has run on the target may have processed all records before its offset there."""
        present_offset = self._offsets.target
        if (
            self._offsets.has_run_on_target is False
            or present_offset is None
            or present_offset <= offset
        ):
            return 0
        passed_count = self._count_following(offset) - self._count_following(present_offset)
        return passed_count + self._count_repeats(present_offset).most

    def _count_unread(self, offset: int) -> int:
        return max(self._matching.target.start_offset - offset, 0)

    def _count_following(self, offset: int) -> int:
        target = self._matching.target
        view = target.unaborted
        return self._count_unread(offset) + len(view.hashes) - view.locate(target.locate(offset))

    def _count_repeats(self, offset: int) -> Repeats:
        """Counts the target records from an offset on that the group has processed, or gets once more later."""
        target = self._matching.target
        place = target.locate(offset)
        least = count_wanted(self._is_repeated, len(target), place)
        if self._placement is Placement.IDENTICAL_RECORDS:
            least = 0
        is_uncertain = self._placement in (Placement.IDENTICAL_RECORDS, Placement.COMPACTED)
        if not isinstance(self._matching, ForwardMatching):
            # The group may have processed further copies of these originals, which were deleted or not read.
            is_uncertain |= least > 0 or self._placement is Placement.BEFORE_START
        # Since an older copy of the source, the group may have processed any record.
        if is_uncertain or not self._matching.is_source_current:
            most = self._count_following(offset)
        else:
            most = self._count_unread(offset) + count_wanted(
                self._may_be_repeated, len(target), place
            )
        return Repeats(least, most + self._awaited_count)

    def _is_repeated(self, block: slice) -> Array:
        matching = self._matching
        repeats: Array = (
            matching.target_states[block] == CopyState.OLDER
        ) & self._are_older_processed
        has_origin = matching.origins[block] != ABSENT
        origins = matching.origins[block][has_origin]
        is_again = origins < self._position
        if isinstance(matching, OrderMatching):
            is_again |= matching.last_copies[origins] != number(block)[has_origin]
        repeats[has_origin] = is_again & (matching.source.outcomes[origins] == Outcome.COMMITTED)
        return np.asarray(repeats & (matching.target.outcomes[block] == Outcome.COMMITTED))

    def _may_be_repeated(self, block: slice) -> Array:
        matching = self._matching
        source = matching.source
        is_uncertain = ~self._is_new(block)
        has_origin = matching.origins[block] != ABSENT
        origins = matching.origins[block][has_origin]
        is_again = matching.last_copies[origins] != number(block)[has_origin]
        is_again &= source.outcomes[origins] == Outcome.COMMITTED
        if (is_aborted := source.outcomes[origins] == Outcome.ABORTED).any():
            # What looks like the copy of an aborted attempt can be that of its retry.
            is_again |= is_aborted & source.unaborted.hashes.contains(source.hashes.values[origins])
        is_uncertain[has_origin] = is_again
        is_uncertain &= matching.target.outcomes[block] == Outcome.COMMITTED
        return np.asarray(is_uncertain | self._is_repeated(block))

    def _is_new(self, block: slice) -> Array:
        """Whether records without an origin can be neither changed copies, nor those of removed records."""
        matching = self._matching
        may_be_new = not (self._offsets.is_repartition or matching.may_match_by_chance)
        is_foreign = matching.target_states[block] == CopyState.FOREIGN
        return np.asarray(is_foreign & (number(block) >= matching.copied.stop) & may_be_new)

    def add_present_offset(self, resume: Resume, max_ranges: int) -> None:
        """Adds what the group would skip and repeat without its file."""
        matching = self._matching
        target = matching.target
        offset = self._offsets.target
        if not target.log.has_unread_start:
            resume.older = to_ranges(matching.source, self._older, Effect.AT_RISK, max_ranges)
        if offset is None or offset < target.log.deleted_below:
            return
        place = target.locate(offset)
        skipped = self._list_skipped(place)
        is_in_range = offset <= (target.log.fetched_end or target.end_offset)
        if not (is_in_range or len(skipped)):
            return
        resume.present_repeats = self._count_repeats(offset)
        states = matching.target_states
        foreign_count = count_wanted(
            lambda at: states[at] == CopyState.FOREIGN, place, matching.first_foreign
        )
        resume.skipped_count = len(skipped) + (
            0 if self._offsets.has_run_on_target else foreign_count
        )
        is_unmatched = (
            not self._are_older_processed or self._placement is Placement.IDENTICAL_RECORDS
        )
        if is_unmatched and offset > self._offset and not resume.skipped_count:
            resume.skipped_count = None
        if len(skipped):
            is_proven = self._is_skip_proven(skipped, place)
            assumes = (
                *Assumption.COPIES_ARE_TOLD_APART.unless(is_proven),
                *Assumption.RESETS_TO_LATEST.unless(is_in_range),
            )
            resume.skipped = {
                assumes: to_ranges(matching.source, skipped, Effect.AT_RISK, max_ranges)
            }

    def _list_skipped(self, place: int) -> Array:
        """Returns the unprocessed records whose copies all lie before a place."""
        matching = self._matching

        def is_skipped(block: slice) -> Array:
            copies = matching.last_copies[block]
            is_mirrored = matching.source_states[block] == CopyState.MIRRORED
            return np.asarray(is_mirrored & (copies != ABSENT) & (copies < place))

        return select(is_skipped, matching.reached, self._position)

    def _is_skip_proven(self, skipped: Array, place: int) -> bool:
        source = self._matching.source
        target = self._matching.target
        is_exact = (
            self._placement is Placement.EXACT and not self._count_repeats(self._offset).least
        )

        def is_certain(block: slice) -> Array:
            """What looks like the copy of a retry can be that of its aborted attempt."""
            hashes = source.hashes.values[skipped[block]]
            is_missed = is_exact | ~target.hashes.contains(hashes, place)
            return np.asarray(is_missed & ~source.aborted.contains(hashes))

        return not self._matching.is_guessed and find_first(is_certain, len(skipped)) < len(skipped)
