"""Decides which assumptions of a finding are open, and how certain the finding is.

The audit, `blocked`, `mirror` and the DataFrame functions all ask `decide`. A finding has the lowest certainty that
one of these allows:

* Its class (`FindingClass.certainty`), and the assumptions that its detector has left open (`Finding.assumes`).
* The assumptions that `RULES` opens. A row applies if the class rests on its premise (`FindingClass.rests_on`), and
  the input shows all its signs. For example, a hang rests on `LOG_END`. A dump is a `TEXT`, which may have been cut
  just before the marker. So the hang gets the assumption `TEXT_REACHES_END`, and is not proven.
* `CEILINGS`, whatever it rests on.

The log files of cleanly stopped brokers have none of the signs of a text, and need no clock to date their ends.
An answer of the running cluster has no sign at all.

The last functions say what the findings of earlier runs count for. `pipeline/gold/lifecycle.py` applies them.

Tests: `tests/gold/certainty`.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Container, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from pipeline.detect.common.detector import Detector, FindingClass
from pipeline.gold.certainty.signs import CopySigns, FindingSigns, Sign
from pipeline.model.advice import Advice
from pipeline.model.assumptions import Assumption, derive_certainty
from pipeline.model.finding import INFO, PROVEN, PROVEN_IF_COMPLETE, SUSPICION, Finding
from pipeline.model.premises import Premise
from schemas.gold import CERTAINTIES


class Rule(NamedTuple):
    """A row of `RULES`. If it applies to a finding, it also applies to its effects that rest on `passed_to`."""

    premise: Premise
    signs: tuple[Sign, ...]
    opens: Assumption
    passed_to: Premise | None = None


# fmt: off
RULES = (
    #    If the proof rests on      and the input shows all of these,
    #                               this assumption is open,            also for an effect that rests on
    Rule(Premise.OVERDUE_MARKER,    (Sign.MARKER_DUE_BY_COPY_TIME,),
                                    Assumption.COPY_FOLLOWED_MARKER,    Premise.CAUSE_HANGS),

    Rule(Premise.AGE_OF_RECORDS,    (Sign.RUNNING_BROKERS, Sign.LEADER_NOT_ASKED, Sign.WRONG_CLOCK),
                                    Assumption.CLOCKS_AGREE,            Premise.CAUSE_HANGS),
    Rule(Premise.AGE_OF_RECORDS,    (Sign.RUNNING_BROKERS, Sign.LEADER_NOT_ASKED, Sign.UNCHECKED_CLOCKS),
                                    Assumption.CLOCKS_AGREE,            Premise.CAUSE_HANGS),
    Rule(Premise.COPY_AFTER_EVENT,  (Sign.RUNNING_BROKERS, Sign.WRONG_CLOCK),
                                    Assumption.CLOCKS_AGREE),
    Rule(Premise.COPY_AFTER_COMMIT, (Sign.RUNNING_BROKERS, Sign.WRONG_CLOCK),
                                    Assumption.CLOCKS_AGREE),
    Rule(Premise.COPY_AFTER_COMMIT, (Sign.UNLINKED_RUNNING_LEADER,),
                                    Assumption.CLOCKS_AGREE),
    Rule(Premise.ORDER_OF_EVENTS,   (Sign.WRONG_CLOCK,),
                                    Assumption.CLOCKS_AGREE),
    Rule(Premise.ORDER_OF_EVENTS,   (Sign.UNLINKED_LEADER,),
                                    Assumption.CLOCKS_AGREE),

    Rule(Premise.LOG_END,           (Sign.TEXT,),
                                    Assumption.TEXT_REACHES_END,        Premise.CAUSE_IS_OPEN),
    Rule(Premise.COUNTED_LOGS,      (Sign.TEXT, Sign.ENDS_BEFORE_COUNT),
                                    Assumption.TEXT_REACHES_END),
    Rule(Premise.WHOLE_FILES,       (Sign.TEXT,),
                                    Assumption.TEXT_HAS_WHOLE_FILES),
    Rule(Premise.BATCH_HEADERS,     (Sign.TEXT, Sign.NO_HEADERS),
                                    Assumption.TEXT_NEEDS_NO_HEADERS),
    Rule(Premise.PARTITION_NAME,    (Sign.TEXT, Sign.GUESSED_NAME),
                                    Assumption.TEXT_IS_OF_PARTITION),
)
# fmt: on
"""`is_asked` has the two exceptions to this table."""

CEILINGS = {
    Sign.EXPORT: PROVEN_IF_COMPLETE,
    Sign.DOUBTFUL_ROWS: PROVEN_IF_COMPLETE,
    Sign.EDITED_TEXT: SUSPICION,
}
"""The highest certainty of any finding from such an input."""


def is_asked(rule: Rule, severity: str, certainty: str) -> bool:
    """Takes a rule and what a finding is without it, and says whether the rule has to be checked.

    `CLOCKS_AGREE` keeps a run from passing. So a finding gets it only if it is above info, and proven otherwise.
    A finding for information accuses no partition, so it does not need the name of one.
    """
    if rule.opens is Assumption.CLOCKS_AGREE:
        return severity != INFO and certainty == PROVEN
    return severity != INFO or rule.premise is not Premise.PARTITION_NAME


class Decision(NamedTuple):
    """The certainty of a finding, and the rows of `RULES` that apply to it."""

    certainty: str
    rules: tuple[Rule, ...]

    @property
    def is_proven(self) -> bool:
        return self.certainty == PROVEN


def decide(
    finding_class: FindingClass,
    signs: Container[Sign],
    *,
    assumes: Sequence[Assumption] = (),
    severity: str = "",
    of_causes: Collection[Rule] = (),
) -> Decision:
    """Takes the class of a finding or row and what its input shows, and returns how certain it is.

    Args:
        assumes: What its detector has left open.
        severity: The default is the usual one of the class.
        of_causes: The rules that apply to the findings that cause it.
    """
    rests_on = finding_class.rests_on
    severity = severity or finding_class.severities[0]
    certainty = derive_certainty(assumes, finding_class.certainty)
    applied = []
    for rule in RULES:
        if not is_asked(rule, severity, certainty):
            continue
        is_passed_on = rule.passed_to in rests_on and rule in of_causes
        if is_passed_on or (rule.premise in rests_on and all(sign in signs for sign in rule.signs)):
            applied.append(rule)
            certainty = derive_certainty([rule.opens], certainty)
    return Decision(_apply_ceilings(certainty, signs), tuple(applied))


def _apply_ceilings(certainty: str, signs: Container[Sign]) -> str:
    ceilings = [ceiling for sign, ceiling in CEILINGS.items() if sign in signs]
    return max([certainty, *ceilings], key=CERTAINTIES.index)


def decide_findings(
    findings: Sequence[Finding], detectors: Mapping[str, Detector], copy: CopySigns | None
) -> list[Finding]:
    """Takes the findings of a run, and returns them in the same order, with their assumptions and certainties.

    Args:
        detectors: By their code.
        copy: What the input shows. It is None if the findings are not made of an audit's tables.
    """
    decided = list(findings)
    doubted: dict[tuple[str, int, int | None], list[tuple[Finding, Decision]]] = defaultdict(list)
    # A cause has a lower rank than its effects, so it is decided first.
    ranks = [detectors[finding.code].report.cause_rank for finding in findings]
    for index in sorted(range(len(findings)), key=ranks.__getitem__):
        finding = findings[index]
        detector = detectors[finding.code]
        finding_class = detector.get_class(finding.label)
        signs = FindingSigns(copy, finding, finding_class) if copy else None
        if finding.finding_id:  # It rests on an earlier run, which has checked its premises.
            decided[index] = replace(
                finding, certainty=_apply_ceilings(finding.certainty, signs or ())
            )
            continue
        of_causes: list[Rule] = []
        if caused_by := detector.report.caused_by:
            for cause, about_cause in doubted[caused_by.code, finding.copy, finding.producer_id]:
                if caused_by.explains(cause, finding):
                    of_causes += about_cause.rules
        decision = decide(
            finding_class,
            signs or (),
            assumes=finding.assumes,
            severity=finding.severity,
            of_causes=of_causes,
        )
        if any(rule.passed_to for rule in decision.rules):
            doubted[finding.code, finding.copy, finding.producer_id].append((finding, decision))
        decided[index] = _adopt(finding, decision, signs.warn if signs else lambda _: "")
    return decided


def _adopt(finding: Finding, decision: Decision, warn: Callable[[Sequence[Sign]], str]) -> Finding:
    """Returns the finding with what was decided, and with the warning that belongs to the signs."""
    rules = [rule for rule in decision.rules if rule.opens not in finding.assumes]
    if not rules and decision.certainty == finding.certainty:
        return finding
    return replace(
        finding.add_assumptions(*(rule.opens for rule in rules)),
        certainty=decision.certainty,
        advice=Advice(warn([sign for rule in rules for sign in rule.signs]), finding.advice),
    )


def decide_stored(
    finding: Finding, detector: Detector, assumes: Sequence[Assumption], signs: Container[Sign]
) -> Finding:
    """Takes a lasting finding of an earlier run, and returns it with exactly these assumptions open.

    Its own run has applied `RULES`, and would not have let it last if one of them had applied.
    """
    finding = replace(finding, assumes=assumes, refuted_by="")
    return finding.apply_assumptions(_apply_ceilings(PROVEN, signs), detector.refuted_by)


def is_lasting(finding: Finding, finding_class: FindingClass) -> bool:
    """Whether no later copy can refute it: it is proven, or would be but for assumptions that no log settles."""
    if not finding.assumes:
        return finding.certainty == PROVEN
    can_be_proven = finding_class.certainty == PROVEN and finding.certainty != SUSPICION
    return can_be_proven and not any(item.value.is_temporary for item in finding.assumes)


def is_outweighed(
    new: Finding, earlier: Finding, finding_class: FindingClass, *, is_proven: bool
) -> bool:
    """Takes a finding and a lasting one about the same fault, and says whether the earlier one is more certain.

    The earlier one then takes its place. So a hang that was proven stays proven in a dump, or under a wrong clock.

    Args:
        is_proven: `new` counts as a proof. One that was recovered from an old run may not, whatever its certainty.
    """
    if not new.assumes:
        return not is_proven
    assumes_more = not is_proven and set(new.assumes) > set(earlier.assumes)
    return assumes_more or not is_lasting(new, finding_class)
