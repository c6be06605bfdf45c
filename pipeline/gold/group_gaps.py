"""What the summary says of each group. It reuses the queries of the detectors about services, so Spark is not asked."""

from collections.abc import Mapping

from pipeline.applications.by_count import application_offsets
from pipeline.applications.by_count.assessment import Assessment, assess_applications
from pipeline.applications.by_count.counting.accounts import UNDECLARED
from pipeline.applications.by_count.counting.profiles import read_profiles
from pipeline.model.summary import GroupGaps
from pipeline.model.text import sanitise
from pipeline.silver.facts import Facts

_STEADY_SHARE = 0.9
"""A few transactions may differ, because those can be the very faults that a declaration would prove."""


def count_group_gaps(facts: Facts, unmet_needs: Mapping[str, str | None]) -> dict[str, GroupGaps]:
    """Returns `group_gaps` of the summary, which leaves out the groups without any. Copies are added up."""
    gaps: dict[str, GroupGaps] = {}
    if unmet_needs.get(application_offsets.DETECTOR.code):
        return gaps
    for profile in read_profiles(facts).values():
        if profile.unknown_owner_count or profile.uncounted_count:
            counts = gaps.setdefault(sanitise(profile.group_id), {"commits": 0, "transactions": 0})
            counts["commits"] += profile.unknown_owner_count
            counts["transactions"] += profile.uncounted_count
    return gaps


def find_steady_ratios(facts: Facts, unmet_needs: Mapping[str, str | None]) -> dict[str, int]:
    """Returns `steady_ratios` of the summary: the output records that each input of a group gives."""
    if unmet_needs.get(application_offsets.DETECTOR.code):
        return {}
    return {
        sanitise(assessment.profile.group_id): ratio
        for assessment in assess_applications(facts)
        if (ratio := _find_steady_ratio(assessment))
    }


def _find_steady_ratio(assessment: Assessment) -> int | None:
    """If the totals show no ratio, the transactions between the restarts and aborts may still keep one."""
    profile = assessment.profile
    is_steady = (
        profile.steady_ratio == profile.usual_ratio
        or profile.balanced_count >= _STEADY_SHARE * profile.consuming_count
    )
    if profile.usual_ratio and is_steady and not profile.idle_count:
        return profile.usual_ratio
    return next((row.ratio for row in assessment.balances if row.number == UNDECLARED), None)
