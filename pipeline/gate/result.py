"""The outcome of each expectation, and the verdict that follows from all of them."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from pipeline.model.summary import Check
from pipeline.model.summary import Outcome as Outcome
from pipeline.model.verdict import BROKEN_TABLES, Verdict

EVIDENCE_SHOWN = 20
Validation = Mapping[str, Any]
"""A result as Great Expectations writes it in JSON."""


class Checked(NamedTuple):
    """The result of one expectation.

    Attributes:
        promise: What is expected, in one sentence.
        outcome: `unknown` means that it could not be judged, or that it crashed.
        offences: How many rows or records do not meet it.
        evidence: The first of them, in words.
        validation: The result of an expectation of the team's own suite.
        first_place: The first record that a rule of `gate.records` names, as `topic-partition@offset`.
        source_topics: The `from` of such a rule. A pattern stays a pattern if the audit found no topic for it.
        target_topics: Its `to`, or its only topic.
    """

    name: str
    promise: str
    outcome: Outcome
    offences: int = 0
    evidence: tuple[str, ...] = ()
    validation: Validation | None = None
    first_place: str | None = None
    source_topics: tuple[str, ...] = ()
    target_topics: tuple[str, ...] = ()

    @property
    def is_of_own_tables(self) -> bool:
        """Whether it checks the audit's work, as `silver.keys` does, and not Kafka or a rule of the user."""
        return self.name.partition(".")[0] in ("bronze", "silver", "gold")

    def to_dict(self) -> Check:
        """Returns its entry in `summary.json`."""
        check = Check(
            name=self.name,
            promise=self.promise,
            outcome=self.outcome,
            offences=self.offences,
            evidence=list(self.evidence),
        )
        if self.first_place:
            check["first_place"] = self.first_place
        if self.target_topics:
            check["source_topics"] = list(self.source_topics)
            check["target_topics"] = list(self.target_topics)
        return check


def combine_outcomes(outcomes: Iterable[str]) -> Verdict:
    """Returns the verdict. It is unknown if nothing failed, but something did not pass or nothing was judged."""
    judged = set(outcomes) - {"not_asked"}
    if "failed" in judged:
        return Verdict.FAILED
    return Verdict.PASSED if judged == {"passed"} else Verdict.UNKNOWN


def decide(checks: Sequence[Checked]) -> tuple[Verdict, int]:
    """Returns the verdict and the exit code.

    If the audit's own tables fail their checks, that says nothing about Kafka, and no finding can be trusted.
    """
    if any(check.is_of_own_tables and check.outcome == "failed" for check in checks):
        return Verdict.UNKNOWN, BROKEN_TABLES
    verdict = combine_outcomes(check.outcome for check in checks)
    return verdict, verdict.exit_code
