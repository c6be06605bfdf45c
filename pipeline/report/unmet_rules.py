"""Decides which topics and applications are concerned by the rules of `gate.records` that did not pass."""

from collections import defaultdict
from collections.abc import Collection, Iterable
from functools import cached_property
from typing import NamedTuple

from pipeline.model.summary import Check, PartialSummary
from pipeline.model.text import sanitise
from pipeline.report.run_text import select_rules
from pipeline.report.words import join_some
from pipeline.settings.applications import read_stored_application
from pipeline.settings.patterns import fits
from pipeline.settings.record_rules import is_pattern
from pipeline.storage.tables.run_tables import RunTables
from schemas.applications import GROUP_TOPIC


class Concern(NamedTuple):
    """Why a rule that did not pass matters for a topic or an application.

    Attributes:
        rule_name: The question with which `show` prints the rule.
        is_failure: The rule has failed, and on records of the subject. Otherwise one of the two is unknown.
    """

    rule_name: str
    is_failure: bool
    text: str


class UnmetRules:
    """The rules of a run that did not pass. Each method returns the failed ones first."""

    def __init__(self, tables: RunTables, summary: PartialSummary) -> None:
        self._tables = tables.allow_lost()
        self._declarations = summary.get("declared_applications", ())
        unmet = select_rules(summary, "failed", "unknown")
        self._checks = [check for check in unmet if "target_topics" in check]

    def __bool__(self) -> bool:
        return bool(self._checks)

    def select_for_topics(self, topics: Collection[str]) -> list[Concern]:
        """Returns the rules that read one of these topics."""
        return [
            _describe_cover(check, covered)
            for check in self._checks
            if (covered := select_topics(check, topics))
        ]

    def select_for_writer(
        self, groups: Collection[str], written_topics: Collection[str] = ()
    ) -> list[Concern]:
        """Returns the rules that check, or may check, the output of an application or a producer.

        Args:
            groups: The sanitised names of its groups or Spark jobs.
            written_topics: Its outputs besides those of the groups.
        """
        if not self._checks:
            return []
        outputs = set(written_topics).union(*(self._topics[name, "output"] for name in groups))
        inputs = set[str]().union(*(self._topics[name, "input"] for name in groups))
        concerns = []
        for check in self._checks:
            if covered := _match(check["target_topics"], outputs):
                concerns.append(_describe_cover(check, covered))
            elif groups and self._lost_folder:
                reason = (
                    f"The output has lost {self._lost_folder}, which says who wrote its topics."
                )
                concerns.append(_describe_doubt(check, reason))
            elif _match(check["source_topics"], inputs) and (names := self._list_unclaimed(check)):
                reason = (
                    f"It compares an input of this application with {join_some(names)}. "
                    "The logs do not show which application writes there."
                )
                concerns.append(_describe_doubt(check, reason))
        return sorted(concerns, key=lambda concern: not concern.is_failure)

    def _list_unclaimed(self, check: Check) -> list[str]:
        """Returns the targets without a known writer. Only transactions link a group to its outputs."""
        return [
            name for name in check["target_topics"] if not _match([name], self._claimed_outputs)
        ]

    @cached_property
    def _lost_folder(self) -> str | None:
        return self._tables.find_loss(GROUP_TOPIC)

    @cached_property
    def _topics(self) -> defaultdict[tuple[str, str], set[str]]:
        """The topics by group and role, as the logs and the declarations give them."""
        topics = defaultdict(set)
        for row in self._tables.read(GROUP_TOPIC, ["group_id", "role", "topic"]).to_pylist():
            topics[sanitise(row["group_id"]), row["role"]].add(row["topic"])
        for entry in map(read_stored_application, self._declarations):
            topics[sanitise(entry.name), "input"].update(entry.inputs)
            topics[sanitise(entry.name), "output"].update(entry.output_topics)
        return topics

    @cached_property
    def _claimed_outputs(self) -> set[str]:
        """The topics that some application is known to write."""
        outputs = (topics for (_, role), topics in self._topics.items() if role == "output")
        return set[str]().union(*outputs)


def select_topics(check: Check, topics: Collection[str]) -> set[str]:
    """Returns those of the topics that a rule reads. An expectation of `gate.suites` reads none."""
    return _match([*check.get("source_topics", ()), *check.get("target_topics", ())], topics)


def _match(names: Iterable[str], topics: Collection[str]) -> set[str]:
    """Returns the topics that have one of these names, which can be patterns."""
    matched: set[str] = set()
    for name in names:
        if is_pattern(name):
            matched.update(topic for topic in topics if fits(topic, name))
        elif name in topics:
            matched.add(name)
    return matched


def _describe_cover(check: Check, topics: set[str]) -> Concern:
    text = f"{_describe_outcome(check)} It covers the records of {join_some(sorted(topics))}."
    return Concern(check["name"], check["outcome"] == "failed", text)


def _describe_doubt(check: Check, reason: str) -> Concern:
    return Concern(check["name"], is_failure=False, text=f"{_describe_outcome(check)} {reason}")


def _describe_outcome(check: Check) -> str:
    outcome = "failed" if check["outcome"] == "failed" else "could not be checked"
    return f"The rule {check['name']} {outcome}."
