"""Makes the manual's page of assumptions."""

from __future__ import annotations

from pipeline.model.assumptions import Assumption
from pipeline.model.finding import CONSISTENT_WITH, PROVEN

_HEAD = """\
# Assumptions

This page lists what the rules take for granted, and how you can settle each question.

A correct application can leave the same logs as a faulty one. For example, a group that keeps its position in a
database can look like one that has skipped records. So a finding lists the assumptions that neither the logs nor your
declarations settle. **While one of them is open, the finding is unproven, and does not fail the default gate.** Tables
store its certainty as `consistent_with`, unless the row below says otherwise. The severity stays the same.

`show` with the id of a finding prints its assumptions. They are also in the HTML report, and in the column
`open_assumptions`. To let unproven findings fail a run, lower the `certainty` in [`gate` or
`gate.rules`](configuration.md).

| Name | The rule assumes | That is false for | What to do |
|---|---|---|---|"""


def render_page() -> str:
    lines = [_HEAD]
    for assumption in Assumption:
        terms = assumption.value
        name = f"`{assumption.stored_name}`"
        if terms.certainty == PROVEN:
            name += " (only about the outcome, so the hang stays proven)"
        elif terms.certainty != CONSISTENT_WITH:
            name += f" (at most `{terms.certainty}`)"
        lines.append(f"| {name} | {terms.statement} | {terms.false_for} | {terms.how_to_settle} |")
    return "\n".join([*lines, ""])
