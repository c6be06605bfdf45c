"""Runs only the detectors about services, which needs far fewer queries than a whole audit."""

from dataclasses import replace
from typing import NamedTuple

from pipeline.applications.by_count import application_offsets, declared_application
from pipeline.applications.by_count.counting.profiles import Profile, read_profiles
from pipeline.applications.by_count.declared_application import CountObstacle, list_obstacles
from pipeline.bronze.coverage.doubts import Doubt
from pipeline.gate.policy import is_failing
from pipeline.gold.finding_ids import compute_finding_id
from pipeline.gold.findings import run_detector
from pipeline.gold.registry.doubt_rules import apply_doubt_rules
from pipeline.settings.config import Config

DETECTORS = (application_offsets.DETECTOR, declared_application.DETECTOR)


class Judged(NamedTuple):
    """The findings of both detectors, their doubts, and what `application_offsets` left out."""

    findings: list
    doubts: list[Doubt]
    obstacles: set[CountObstacle]
    exceptions: list[str]
    profiles: list[Profile]

    def sum_profiles(self, field):
        return sum(getattr(profile, field) or 0 for profile in self.profiles)

    def list_alarms(self, group=None):
        return [
            row for row in self.findings if row.severity != "info" and group in (None, row.group_id)
        ]

    def summarise_alarms(self, group=None):
        return sorted(
            (row.label, row.certainty, row.record_count) for row in self.list_alarms(group)
        )

    def decide_exit_code(self, group):
        """Returns what the default gate gives for this group alone."""
        if any(is_failing(row, Config().gate) for row in self.list_alarms(group)):
            return 1
        return 3 if any(doubt.group_id == group for doubt in self.doubts) else 0


def judge(audit, applications=()):
    """Judges an audit of `tests.support.harness` with these declarations."""
    facts = replace(audit, config=Config(applications=applications))
    findings = [
        replace(finding, status="new", finding_id=compute_finding_id(finding))
        for detector in DETECTORS
        for finding in run_detector(detector, facts)
    ]
    doubts = [doubt for detector in DETECTORS for doubt in detector.coverage.list_doubts(facts)]
    declarations = [entry.model_dump(mode="json") for entry in facts.config.applications]
    doubts += apply_doubt_rules(findings, declarations)
    obstacles = {obstacle for _, obstacle, _ in list_obstacles(facts)}
    exceptions = list(DETECTORS[0].coverage.list_exceptions(facts))
    return Judged(findings, doubts, obstacles, exceptions, list(read_profiles(facts).values()))
