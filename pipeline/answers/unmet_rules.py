"""Finds the rules of `gate.records` that did not pass, by the topics that they read."""

from __future__ import annotations

from typing import NamedTuple

from pipeline.answers.answer import Fact, Word
from pipeline.model.summary import Check, PartialSummary
from pipeline.report.run_text import select_rules
from pipeline.settings.record_rules import Flow, RecordRules


class UnmetRule(NamedTuple):
    """A rule that did not pass, and one of its topics.

    Attributes:
        is_input: The rule compares other topics with this one, so it says nothing about this one's writer.
    """

    check: Check
    topic: str
    is_input: bool


def list_unmet_rules(summary: PartialSummary) -> list[UnmetRule]:
    """Returns the failed rules first, and then those that could not be checked."""
    measured = summary.get("records", {})
    if "settings" not in measured:
        return []
    matches = measured.get("patterns", {})
    rules = RecordRules.model_validate(measured["settings"]).expand(matches)
    rules_by_name = {rule.name: rule for rule in rules}
    unmet = []
    for check in select_rules(summary, "failed", "unknown"):
        if (rule := rules_by_name.get(check["name"])) is None:
            continue
        inputs = [side.topic for side in rule.sources] if isinstance(rule, Flow) else []
        for name in rule.topics:
            for topic in matches.get(name) or [name]:
                unmet.append(UnmetRule(check, topic, is_input=name in inputs))
    return unmet


def cite_rule(rule: UnmetRule) -> Fact:
    check, topic = rule.check, rule.topic
    if check["outcome"] == "failed":
        text = f"The rule {check['name']} failed. It covers the records of {topic}."
        return Fact(Word.WARNING, text, "unmet_rule")
    text = f"The rule {check['name']} could not be checked. It covers the records of {topic}."
    return Fact(Word.UNKNOWN, text, "unmet_rule")
