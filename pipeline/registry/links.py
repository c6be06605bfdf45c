"""Applies what the findings of one detector mean for those of another."""

from __future__ import annotations

from pipeline.applications.race_damage import name_offset_race
from pipeline.detect import (
    mixed_epochs,
    replica_divergence,
    visibility,
)
from pipeline.model.finding import Finding
from pipeline.silver.facts import Facts


def drop_explained(facts: Facts, findings: list[Finding]) -> list[Finding]:
    """Takes the findings of all detectors, and returns those about which no other finding says more."""
    return mixed_epochs.drop_explained(facts, findings)


def name_causes(facts: Facts, findings: list[Finding]) -> list[Finding]:
    """Returns the findings with the words and the advice of those that may have caused them. No certainty changes."""
    findings = name_offset_race(facts, findings)
    findings = replica_divergence.share_advice(findings)
    return visibility.name_as_cause(findings)
