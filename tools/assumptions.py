"""Makes the manual's page of assumptions, with what the proof of each class rests on."""

from collections.abc import Callable, Iterator

from pipeline.detect.common.detector import FindingClass
from pipeline.gold.certainty.decision import CEILINGS, RULES, Rule, is_asked
from pipeline.gold.registry.detectors import DETECTORS
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import CONSISTENT_WITH, PROVEN
from pipeline.model.grouping import group_rows
from pipeline.model.premises import Premise

_PAGE = """\
# Assumptions

This page lists what the rules take for granted, and how you can settle each question.

A correct application can leave the same logs as a faulty one. For example, a group that keeps its position in a
database can look like one that has skipped records. So a finding lists the assumptions that neither the logs nor your
declarations settle. **While one of them is open, the finding is unproven, and does not fail the default gate.** Tables
store its certainty as `consistent_with`, unless [its row](#all-assumptions) says otherwise.
The severity stays the same.

`show` with the id of a finding prints its assumptions. They are also in the HTML report, and in the column
`open_assumptions`. To let unproven findings fail a run, lower the `certainty` in [`gate` or
`gate.rules`](configuration.md).

## What each proof rests on

The kind of input can open an assumption too. A detector's name alone stands for all its classes.

### Clocks and the time of the copy

`clocks_agree` is opened only for a fault that would be proven otherwise. A wrong clock also affects `marker_audit`,
which is not in this table. Its rules compare the [clocks](../concepts/proofs.md#clocks) of a partition and its
coordinator while they match markers, and leave a marker unchecked if these differ.

{clocks}

### Dump texts

{texts}

A finding for information does not need the name of its partition.

### Limits for all classes

| If | The highest certainty |
|---|---|
{ceilings}

## All assumptions

| Name | The rule assumes | That is false for | What to do |
|---|---|---|---|
{assumptions}
"""
_RULES_HEAD = (
    "| The proof rests on this | It is open if | Assumption | Classes |\n|---|---|---|---|"
)


def render_page() -> str:
    for_texts = [rule for rule in RULES if rule.opens.value.certainty != CONSISTENT_WITH]
    return _PAGE.format(
        clocks="\n".join(_list_rules([rule for rule in RULES if rule not in for_texts])),
        texts="\n".join(_list_rules(for_texts)),
        ceilings="\n".join(f"| {sign.value} | `{limit}` |" for sign, limit in CEILINGS.items()),
        assumptions="\n".join(_list_assumptions()),
    )


def _list_rules(rules: list[Rule]) -> Iterator[str]:
    """Yields a table with a row for each premise. Its rules all open the same assumption."""
    yield _RULES_HEAD
    for premise, of_premise in group_rows(rules, lambda rule: rule.premise).items():
        first = of_premise[0]
        conditions = ";<br>or if ".join(
            ", and ".join(sign.value for sign in rule.signs) for rule in of_premise
        )
        classes = _name_classes(first, premise)
        if first.passed_to:
            classes += f".<br>If such a hang causes them: {_name_classes(first, first.passed_to)}"
        yield f"| {premise.value} | {conditions} | `{first.opens.stored_name}` | {classes} |"


def _name_classes(rule: Rule, premise: Premise) -> str:
    """Names the classes with a premise that a rule can weaken. If most have it, this names those without it."""
    classes = [entry for detector in DETECTORS for entry in detector.classes]
    if 2 * sum(premise in entry.rests_on for entry in classes) > len(classes):
        return f"All but {_join_classes(lambda entry: premise not in entry.rests_on)}"
    return _join_classes(
        lambda entry: (
            premise in entry.rests_on
            and any(is_asked(rule, severity, entry.certainty) for severity in entry.severities)
        )
    )


def _join_classes(is_named: Callable[[FindingClass], bool]) -> str:
    names = []
    for detector in DETECTORS:
        named = [f"`{entry.code}/{entry.name}`" for entry in filter(is_named, detector.classes)]
        names += [f"`{detector.code}`"] if len(named) == len(detector.classes) else named
    return ", ".join(names)


def _list_assumptions() -> Iterator[str]:
    for assumption in Assumption:
        terms = assumption.value
        name = f"`{assumption.stored_name}`"
        if terms.certainty == PROVEN:
            name += " (only about the outcome, so the hang stays proven)"
        elif terms.certainty != CONSISTENT_WITH:
            name += f" (at most `{terms.certainty}`)"
        yield f"| {name} | {terms.statement} | {terms.false_for} | {terms.how_to_settle} |"
