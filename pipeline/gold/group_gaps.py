"""What the detectors about services could not check, for each group. It reuses their query, so Spark is not asked."""

from __future__ import annotations

from collections.abc import Mapping

from pipeline.detect import application_offsets
from pipeline.detect.services.profiles import read_profiles
from pipeline.model.summary import GroupGaps
from pipeline.model.text import sanitise
from pipeline.silver.facts import Facts


def count_group_gaps(facts: Facts, unmet_needs: Mapping[str, str | None]) -> dict[str, GroupGaps]:
    """Returns `group_gaps` of the summary, which leaves out the groups without any. Copies are added up."""
    gaps: dict[str, GroupGaps] = {}
    if unmet_needs.get(application_offsets.CODE):
        return gaps
    for profile in read_profiles(facts).values():
        if profile.unknown_owner_count or profile.uncounted_count:
            counts = gaps.setdefault(sanitise(profile.group_id), {"commits": 0, "transactions": 0})
            counts["commits"] += profile.unknown_owner_count
            counts["transactions"] += profile.uncounted_count
    return gaps
