"""Finds groups that commit the offset of their last record instead of the next one."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pipeline.detect.services.balance import Balance
from pipeline.detect.services.damage import Damage
from pipeline.detect.services.damage_ranges import DamageRanges
from pipeline.detect.services.occasions import WITHOUT_PLUS_ONE
from pipeline.detect.services.profiles import Profile, Profiles
from pipeline.model.finding import MAJOR, MINOR, Finding
from pipeline.model.text import format_count

_MIN_COMMITS, _MIN_LONG_BATCHES = 10, 5
"""So many commits have to point at the last record of a batch, and so many of those batches have to hold several."""


def may_lack_plus_one(profile: Profile, balance: Balance) -> bool:
    """Such a group never reaches the end of a log. One start is enough only if it stays just before that end."""
    return profile.min_lag != 0 and (profile.max_lag == 1 or balance.start_count > 1)


def find_missing_plus_one(
    profiles: Profiles, damages: Sequence[Damage], ranges: DamageRanges
) -> Iterator[Finding]:
    """Yields a finding for each group that has damage at every start, or whose commits show the mistake."""
    starts = {damage.balance.key: damage for damage in damages}
    for key, profile in profiles.items():
        if key in starts or (profile.min_lag != 0 and _points_at_batch_ends(profile)):
            yield _describe_plus_one(profile, starts.get(key), ranges)


def _points_at_batch_ends(profile: Profile) -> bool:
    """A correct commit points there if the batch has one record, or if polls and batches have one fixed size."""
    return (
        profile.batch_end_count == profile.located_count >= _MIN_COMMITS
        and profile.long_batch_end_count >= _MIN_LONG_BATCHES
        and profile.have_batch_sizes_varied
    )


def _describe_plus_one(profile: Profile, starts: Damage | None, ranges: DamageRanges) -> Finding:
    signs = []
    if starts:
        signs.append(
            f"At each start, group {profile.group_id} repeated one record of each partition that it took over: "
            f"{format_count(starts.record_count, 'duplicate')} in all."
        )
    if _points_at_batch_ends(profile):
        signs.append(
            f"All {profile.located_count:,} commits of the group point at the last record of a batch, and not past it."
        )
    if profile.max_lag == 1:
        signs.append("The committed offset is one record before the end of the input.")
    return profile.describe(
        starts.record_count if starts else None,
        label="without_plus_one",
        severity=MAJOR if starts else MINOR,
        title=f"Group {profile.group_id} seems to commit the offset of its last record without adding one",
        explanation=" ".join(signs),
        advice=WITHOUT_PLUS_ONE.advice,
        refuted_by=WITHOUT_PLUS_ONE.refuted_by,
        ranges=ranges.list_ranges(starts) if starts else (),
        places=[
            profile.cite(
                starts.entries[-1].record_offset if starts else None, "first commit after a start"
            ),
            profile.cite(profile.last_record_offset, "last commit"),
        ],
    )
