"""Fits the advice of a finding to its certainty, as the last pass in `pipeline/run/stages/finding_passes.py`.

A detector writes its advice for a proven finding, and marks each step that cannot be undone (`Step.is_irreversible`).
These are an abort, a commit by hand, moving offsets, and deleting records or files.

| The finding | Before the step that cannot be undone                              | That step and the later ones |
|-------------|--------------------------------------------------------------------|------------------------------|
| is proven   |                                                                    | stay                         |
| is unproven | a check on the running cluster settles all that is open            | stay                         |
| is unproven | there is no check (`Step.settles`), or it leaves a question open   | give way to what settles it  |

For example, a hang at the last producer epoch keeps its abort, because `describe` shows whether it is still stuck. A
hang that a wrong clock has made unproven loses it. Notes, earlier steps and all that save records stay.

Tests: `tests/gold/certainty/test_fitted_advice.py`. `tests/support/safe_advice.py` checks each finding of the harness.
"""

from collections.abc import Sequence
from dataclasses import replace

from pipeline.detect.common.detector import FindingClass
from pipeline.model.advice import Advice, Role, Step
from pipeline.model.assumptions import Assumption, derive_certainty
from pipeline.model.finding import PROVEN, Finding

AUDIT_LOG_FILES = "Audit the log files or the running cluster."
LEFT_OUT = (
    "The remaining steps cannot be undone, so they are left out while the fault is not proven."
)


def fit_advice(finding: Finding, finding_class: FindingClass) -> Finding:
    """Takes a finding whose certainty is decided, and returns it with the steps that it may show."""
    steps = fit_steps(finding.advice.paragraphs, finding, finding_class)
    if steps == finding.advice.paragraphs:
        return finding
    return replace(finding, advice=Advice(*map(Advice, steps)))


def fit_steps(
    steps: Sequence[Step], finding: Finding, finding_class: FindingClass
) -> tuple[Step, ...]:
    """Takes the notes and steps for a finding, and returns those that its certainty allows."""
    start = None if finding.certainty == PROVEN else _find_unsafe(steps, finding, finding_class)
    if start is None:
        return tuple(steps)
    settling = Step(f"{LEFT_OUT} {advise_settling(finding)}.", stage=steps[start].stage)
    kept = (
        step
        for step in steps[start:]
        if step.saves_records or (step.role is Role.NOTE and not step.command)
    )
    return (*steps[:start], settling, *kept)


def _find_unsafe(
    steps: Sequence[Step], finding: Finding, finding_class: FindingClass
) -> int | None:
    """Returns the index from which an unproven finding may show no step, or None if it may show all.

    The check before a step that is left out would lead nowhere, so that index is the one of the check.
    """
    unsettled = set(_list_open(finding))
    # No check makes up for an input that caps every certainty, such as an edited text.
    is_capped = finding.certainty != derive_certainty(
        finding.assumes, finding_class.certainty or PROVEN
    )
    check = None
    for index, step in enumerate(steps):
        if step.settles is not None:
            check = index
            unsettled -= set(step.settles)
        if step.is_irreversible and check is None:
            return index
        if step.is_irreversible and (unsettled or is_capped):
            return check
    return None


def _list_open(finding: Finding) -> list[Assumption]:
    """Returns the assumptions that keep a finding from being proven."""
    return [item for item in finding.assumes if item.value.certainty != PROVEN]


def advise_settling(finding: Finding) -> str:
    """Says what would prove or refute a finding. Like a doubt, the text has no full stop at its end."""
    steps = dict.fromkeys(assumption.value.how_to_settle for assumption in _list_open(finding))
    return f"To settle it: {' '.join(steps) or AUDIT_LOG_FILES}".removesuffix(".")
