"""Applies what the findings of one detector mean for those of another."""

from __future__ import annotations

from pipeline.applications.race_damage import name_offset_race
from pipeline.detect import (
    mixed_epochs,
    replica_divergence,
    visibility,
)
from pipeline.model.finding import Finding
from pipeline.registry.application_clocks import assume_unlinked_clocks
from pipeline.registry.assumed_hangs import share_assumption
from pipeline.registry.clock_assumptions import add_clock_assumptions
from pipeline.registry.text_assumptions import add_text_assumptions
from pipeline.silver.facts import Facts


def link_findings(facts: Facts, findings: list[Finding]) -> list[Finding]:
    """Takes the findings of all detectors. Each step sees the changes of the steps before it."""
    findings = mixed_epochs.drop_explained(facts, findings)
    findings = share_assumption(facts, findings)
    findings = add_clock_assumptions(facts, findings)
    findings = assume_unlinked_clocks(facts, findings)
    findings = add_text_assumptions(facts, findings)
    findings = name_offset_race(facts, findings)
    findings = replica_divergence.share_advice(findings)
    return visibility.name_as_cause(findings)
