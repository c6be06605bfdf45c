"""Says where an earlier finding stands in a log, if an incremental audit cannot find it a second time.

Most findings come from unusual rows, which each night judges again. These functions are for the others. Such a finding
stays open for as long as its place is in the log.
"""

from __future__ import annotations

from pipeline.detect.services.profiles import read_profiles
from pipeline.model.finding import Finding, Place
from pipeline.replay.log_coverage import NEVER, NO_COORDINATOR
from pipeline.silver.facts import Facts
from schemas.codes import OFFSETS_TOPIC


def locate_by_evidence(_: Facts, finding: Finding) -> Place | None:
    """For a finding whose first piece of evidence lies in its own partition."""
    if finding.topic is None or not finding.evidence:
        return None
    return Place(finding.topic, finding.partition, finding.evidence[0].offset, "")


def locate_if_proof_is_compacted(facts: Facts, finding: Finding) -> Place | None:
    """For a finding that rests on the coordinator's history, after the cleaner has removed that history."""
    frontier_ms = facts.coverage.everything.get(finding.copy, NO_COORDINATOR).frontier_ms
    time_ms = finding.first_timestamp_ms or NEVER
    if (
        finding.topic is None
        or time_ms > frontier_ms + facts.config.clock_skew_ms
        or frontier_ms == NEVER
    ):
        return None
    return Place(finding.topic, finding.partition, finding.first_offset, "")


def locate_commit(facts: Facts, finding: Finding) -> Place | None:
    """For a finding about an application, if the commits that it cites are older than those which the rules look at."""
    profile = read_profiles(facts).get((finding.copy, finding.group_id or ""))
    offsets = [item.offset for item in finding.evidence if item.offset is not None]
    if profile is None or not offsets:
        return None
    if profile.first_counted_offset is not None and min(offsets) >= profile.first_counted_offset:
        return None
    return Place(OFFSETS_TOPIC, profile.offsets_partition, max(offsets), "")
