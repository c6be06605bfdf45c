"""Fits the advice of a finding to its certainty, after `decision.py` has decided that."""

from __future__ import annotations

from dataclasses import replace

from pipeline.model.advice import Advice
from pipeline.model.finding import Finding


def fit_advice(finding: Finding) -> Finding:
    """Returns the finding with its warning before its advice."""
    if not finding.warning:
        return finding
    return replace(finding, advice=Advice(finding.warning, finding.advice), warning="")
