"""Finds the rules of `gate.records` that did not pass on a topic, so that its answer cannot begin with CLEAR."""

from __future__ import annotations

from collections import defaultdict

from pipeline.answers.answer import Fact, Word
from pipeline.model.summary import Check, PartialSummary
from pipeline.report.run_text import select_rules
from pipeline.settings.record_rules import RecordRules


def group_unmet_rules(summary: PartialSummary) -> dict[str, list[Check]]:
    """Returns by topic the rules that read it and did not pass, with the failed ones first."""
    measured = summary.get("records", {})
    if "settings" not in measured:
        return {}
    matches = measured.get("patterns", {})
    rules = RecordRules.model_validate(measured["settings"]).expand(matches)
    topics_by_rule = {rule.name: rule.topics for rule in rules}
    by_topic = defaultdict(list)
    for check in select_rules(summary, "failed", "unknown"):
        for name in topics_by_rule.get(check["name"], ()):
            for topic in matches.get(name) or [name]:
                by_topic[topic].append(check)
    return dict(by_topic)


def cite_rule(check: Check, topic: str) -> Fact:
    if check["outcome"] == "failed":
        text = f"The rule {check['name']} failed. It covers the records of {topic}."
        return Fact(Word.WARNING, text, "unmet_rule")
    text = f"The rule {check['name']} could not be checked. It covers the records of {topic}."
    return Fact(Word.UNKNOWN, text, "unmet_rule")
