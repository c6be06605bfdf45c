"""Finds where a group resumes in one partition of the target, and what it skips and repeats there.

The numbers have two units, and each belongs to one side. An *offset* is Kafka's. A *position* counts the records that
were read of a log, from 0 and without gaps, and is the index into the arrays of `Matching`.

In this example, x was aborted, and the mirror has copied b and c twice:

    source   record     a   x   b   c   d          target   record     a   b   c   b   c   d
             offset    10  11  12  13  14                   offset    20  21  22  23  24  25
             position   0   1   2   3   4                   position   0   1   2   3   4   5

A group has processed a and b, so it needs c next:

    source_offset       13   what it has committed on the source
    source_position      3   source.locate(13)
    target_position      4   matching.translate(3), the last copy of c
    translated_offset   24   target.get_offset(4)
    resume_offset       24   for its file; earlier if records of another writer may lie before it

Without that file, it continues at the offset that it has on the target now:

    present_offset   gets      repeats   skips
    22               c b c d   2         0
    24               c d       0         0
    25               d         0         1
"""

from dataclasses import dataclass, field
from typing import NamedTuple

import numpy as np

from pipeline.mirror.align.by_order import OrderMatching
from pipeline.mirror.align.matching import CopyState, ForwardMatching, Matching
from pipeline.mirror.align.ranges import RangesByAssumptions, to_ranges
from pipeline.mirror.records.logs import Outcome
from pipeline.mirror.records.sequences import ABSENT, count_wanted, find_first, number, select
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
        skipped: The source offsets of the unprocessed records whose copies all lie before its offset on the target.
        older: The source offsets of the unprocessed records that are older than the first record that both sides have.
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
    """Translates the source offset of a group, and counts what the group gets from an offset of the target on."""

    def __init__(self, matching: Matching, offsets: GroupOffsets, source_offset: int) -> None:
        self._matching = matching
        self._offsets = offsets
        self._source_offset = source_offset
        self._source_position = matching.source.locate(source_offset)
        states = matching.source_states
        self._older_positions = select(
            lambda at: states[at] == CopyState.OLDER, start=self._source_position, stop=len(states)
        )
        self._are_older_processed = (
            source_offset >= matching.source.start_offset
            and (matching.reached > 0 or self._is_purged())
            and not matching.has_foreign_among_copies
        )
        # The group has processed these records, and their copies may still come.
        self._awaited_count = max(source_offset - matching.source.end_offset, 0) + count_wanted(
            lambda at: np.isin(states[at], [CopyState.LAG, CopyState.UNCHECKED]),
            start=matching.reached,
            stop=self._source_position,
        )
        self._translated_offset, self._placement = self._translate()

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
        if self._source_offset < source.start_offset or len(self._older_positions):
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
        target_position, placement = matching.translate(self._source_position)
        may_be_earlier = target_position == 0 and placement is not Placement.EXACT
        if may_be_earlier and target.log.has_unread_start:
            return start_offset, placement
        return target.get_offset(target_position), placement

    def _find_foreign_offset(self) -> int:
        """Returns from where the target may have records of other writers. The group has processed none of them."""
        matching = self._matching
        if matching.has_foreign_among_copies and matching.source.start_offset:
            # Some may be among the records that look older than the source.
            return matching.target.log.deleted_below
        return matching.target.get_offset(matching.first_foreign)

    def describe_file(self) -> Resume:
        """Chooses the offset for the resume file. The placement names the first cause of repeats that applies."""
        resume_offset = min(self._translated_offset, self._find_foreign_offset())
        repeats = self._count_repeats(resume_offset)
        most_after_run = self._count_repeats_after_run(resume_offset)
        placement = self._placement
        if most_after_run > repeats.most:
            placement = Placement.RAN_ON_TARGET
            repeats = repeats._replace(most=most_after_run)
        elif resume_offset < self._translated_offset and repeats.most:
            placement = Placement.FOREIGN_RECORDS
        elif self._awaited_count and not (self._matching.is_guessed or self._matching.is_unmatched):
            placement = Placement.NOT_REACHED
        elif repeats.least and placement is Placement.EXACT:
            placement = Placement.REPEATED_RECORDS
        return Resume(
            placement, resume_offset, repeats, unavailable_count=self._count_unavailable()
        )

    def _count_unavailable(self) -> int:
        target = self._matching.target
        states = self._matching.source_states
        unavailable = [CopyState.LOST, CopyState.LAG]
        if not target.log.has_unread_start:
            unavailable.append(CopyState.OLDER)
        if target.is_emptied:
            unavailable.append(CopyState.UNCHECKED)
        return count_wanted(
            lambda at: np.isin(states[at], unavailable),
            start=self._source_position,
            stop=len(states),
        )

    def _count_repeats_after_run(self, resume_offset: int) -> int:
        """A group that has run on the target may have processed all records before its offset there."""
        present_offset = self._offsets.target
        if (
            self._offsets.has_run_on_target is False
            or present_offset is None
            or present_offset <= resume_offset
        ):
            return 0
        passed_count = self._count_following(resume_offset) - self._count_following(present_offset)
        return passed_count + self._count_repeats(present_offset).most

    def _count_unread(self, target_offset: int) -> int:
        return max(self._matching.target.start_offset - target_offset, 0)

    def _count_following(self, target_offset: int) -> int:
        target = self._matching.target
        view = target.unaborted
        earlier_count = view.locate(target.locate(target_offset))
        return self._count_unread(target_offset) + len(view.hashes) - earlier_count

    def _count_repeats(self, target_offset: int) -> Repeats:
        """Counts the target records from an offset on that the group has processed, or gets once more later."""
        target = self._matching.target
        target_position = target.locate(target_offset)
        least = count_wanted(self._is_repeated, start=target_position, stop=len(target))
        if self._placement is Placement.IDENTICAL_RECORDS:
            least = 0
        is_uncertain = self._placement in (Placement.IDENTICAL_RECORDS, Placement.COMPACTED)
        if not isinstance(self._matching, ForwardMatching):
            # The group may have processed further copies of these originals, which were deleted or not read.
            is_uncertain |= least > 0 or self._placement is Placement.BEFORE_START
        # Since an older copy of the source, the group may have processed any record.
        if is_uncertain or not self._matching.is_source_current:
            most = self._count_following(target_offset)
        else:
            most = self._count_unread(target_offset) + count_wanted(
                self._may_be_repeated, start=target_position, stop=len(target)
            )
        return Repeats(least, most + self._awaited_count)

    def _is_repeated(self, block: slice) -> Array:
        """Takes target positions, and says which of them count for `Repeats.least`."""
        matching = self._matching
        repeats: Array = (
            matching.target_states[block] == CopyState.OLDER
        ) & self._are_older_processed
        has_origin = matching.origins[block] != ABSENT
        origins = matching.origins[block][has_origin]
        is_again = origins < self._source_position
        if isinstance(matching, OrderMatching):
            is_again |= matching.last_copies[origins] != number(block)[has_origin]
        repeats[has_origin] = is_again & (matching.source.outcomes[origins] == Outcome.COMMITTED)
        return np.asarray(repeats & (matching.target.outcomes[block] == Outcome.COMMITTED))

    def _may_be_repeated(self, block: slice) -> Array:
        """Takes target positions, and says which of them count for `Repeats.most`."""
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
        present_offset = self._offsets.target
        if not target.log.has_unread_start:
            resume.older = to_ranges(
                matching.source, self._older_positions, Effect.AT_RISK, max_ranges
            )
        if present_offset is None or present_offset < target.log.deleted_below:
            return
        target_position = target.locate(present_offset)
        skipped_positions = self._list_skipped(target_position)
        is_in_range = present_offset <= (target.log.fetched_end or target.end_offset)
        if not (is_in_range or len(skipped_positions)):
            return
        resume.present_repeats = self._count_repeats(present_offset)
        resume.skipped_count = self._count_skipped(present_offset, len(skipped_positions))
        if len(skipped_positions):
            is_proven = self._is_skip_proven(skipped_positions, target_position)
            assumes = (
                *Assumption.COPIES_ARE_TOLD_APART.unless(is_proven),
                *Assumption.RESETS_TO_LATEST.unless(is_in_range),
            )
            resume.skipped = {
                assumes: to_ranges(matching.source, skipped_positions, Effect.AT_RISK, max_ranges)
            }

    def _count_skipped(self, present_offset: int, mirrored_count: int) -> int | None:
        """Adds the skipped records of other writers to the mirrored ones. Returns None if a skip may be unseen."""
        matching = self._matching
        count = mirrored_count
        if not self._offsets.has_run_on_target:
            count += count_wanted(
                lambda at: matching.target_states[at] == CopyState.FOREIGN,
                start=matching.first_foreign,
                stop=matching.target.locate(present_offset),
            )
        is_unmatched = (
            not self._are_older_processed or self._placement is Placement.IDENTICAL_RECORDS
        )
        if is_unmatched and present_offset > self._translated_offset and not count:
            return None
        return count

    def _list_skipped(self, target_position: int) -> Array:
        """Returns the source positions of the unprocessed records whose copies all lie before a target position."""
        matching = self._matching

        def is_skipped(block: slice) -> Array:
            copies = matching.last_copies[block]
            is_mirrored = matching.source_states[block] == CopyState.MIRRORED
            return np.asarray(is_mirrored & (copies != ABSENT) & (copies < target_position))

        return select(is_skipped, start=self._source_position, stop=matching.reached)

    def _is_skip_proven(self, skipped_positions: Array, target_position: int) -> bool:
        source = self._matching.source
        target = self._matching.target
        is_exact = (
            self._placement is Placement.EXACT
            and not self._count_repeats(self._translated_offset).least
        )

        def is_certain(block: slice) -> Array:
            """What looks like the copy of a retry can be that of its aborted attempt."""
            hashes = source.hashes.values[skipped_positions[block]]
            is_missed = is_exact | ~target.hashes.contains(hashes, target_position)
            return np.asarray(is_missed & ~source.aborted.contains(hashes))

        count = len(skipped_positions)
        return not self._matching.is_guessed and find_first(is_certain, count) < count
