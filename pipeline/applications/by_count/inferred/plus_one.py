"""Finds groups that commit the offset of their last record instead of the next one."""

from collections.abc import Iterator, Sequence

from pipeline.applications.by_count import classes
from pipeline.applications.by_count.counting.balance import Balance
from pipeline.applications.by_count.counting.imbalance_ranges import ImbalanceRanges
from pipeline.applications.by_count.counting.imbalances import (
    Imbalance,
    Occasion,
    leaves_out_transactions,
)
from pipeline.applications.by_count.counting.occasions import WITHOUT_PLUS_ONE
from pipeline.applications.by_count.counting.profiles import Profile
from pipeline.model.finding import MAJOR, MINOR, Finding
from pipeline.model.text import format_bound, format_count

_MIN_COMMITS = 10
_MIN_LONG_BATCHES = 5
"""So many commits have to point at the last record of a batch, and so many of those batches have to hold several."""


def may_lack_plus_one(profile: Profile, balance: Balance) -> bool:
    """Such a group never reaches the end of a log. One start is enough only if it stays just before that end."""
    return profile.min_lag != 0 and (profile.max_lag == 1 or balance.start_count > 1)


def find_missing_plus_one(
    profile: Profile, imbalances: Sequence[Imbalance], ranges: ImbalanceRanges
) -> Iterator[Finding]:
    """Yields a finding if the group repeats output at every start, or if its commits show the mistake.

    If exactly one record is left in each partition, two starts or rebalances with such repeats are enough.
    """
    starts = next(
        (imbalance for imbalance in imbalances if imbalance.occasion is Occasion.EVERY_START), None
    )
    if starts or (profile.min_lag != 0 and _points_at_batch_ends(profile)):
        yield _describe_plus_one(profile, starts, ranges)


def _points_at_batch_ends(profile: Profile) -> bool:
    """A correct commit points there if the batch has one record, or if polls and batches have one fixed size."""
    return (
        profile.batch_end_count == profile.located_count >= _MIN_COMMITS
        and profile.long_batch_end_count >= _MIN_LONG_BATCHES
        and profile.have_batch_sizes_varied
    )


def _describe_plus_one(
    profile: Profile, starts: Imbalance | None, ranges: ImbalanceRanges
) -> Finding:
    signs = []
    is_lower_bound = starts is not None and leaves_out_transactions(profile, [starts])
    if starts:
        signs.append(
            f"After starts or rebalances, group {profile.group_id} repeated up to one record of each partition: "
            f"{format_bound(format_count(starts.record_count, 'duplicate'), is_lower_bound)} in all."
        )
    if _points_at_batch_ends(profile):
        signs.append(
            f"All {profile.located_count:,} commits of the group point at the last record of a batch, and not past it."
        )
    if profile.max_lag == 1:
        signs.append("The committed offset is one record before the end of the input.")
    return profile.describe(
        starts.record_count if starts else None,
        is_lower_bound=is_lower_bound,
        label=classes.WITHOUT_PLUS_ONE.name,
        severity=MAJOR if starts else MINOR,
        title=f"Group {profile.group_id} seems to commit the offset of its last record without adding one",
        explanation=" ".join(signs),
        advice=WITHOUT_PLUS_ONE.advice,
        assumes=WITHOUT_PLUS_ONE.assumes,
        ranges=ranges.list_ranges(starts) if starts else (),
        places=[
            profile.cite(
                starts.transactions[-1].record_offset if starts else None,
                "first commit after a start",
            ),
            profile.cite(profile.last_record_offset, "last commit"),
        ],
    )
