"""What `show` prints about the rules of `gate.records` and `gate.suites`."""

import re
from collections.abc import Callable

from rich.console import Console

from pipeline.model.summary import Check, PartialSummary
from pipeline.report import run_text
from pipeline.report.screen import print_labelled, print_line, print_whole
from pipeline.report.unmet_rules import select_topics
from pipeline.report.words import MAX_NAMED

Ask = Callable[[str], str]
"""Returns the command that asks the same run another question."""
_PARTITION_SUFFIX = re.compile(r"-\d+(@\d+)?$")


def print_named_rule(target: Console, summary: PartialSummary, name: str, ask: Ask) -> bool:
    """Prints a rule with all its examples. Returns whether the run has a rule of that name."""
    for check in run_text.select_rules(summary, "failed", "unknown", "passed"):
        if check["name"] == name:
            _print_rule(target, check, check["evidence"][1:])
            if place := check.get("first_place"):
                print_whole(target, f"Next      {ask(place)}")
            return True
    return False


def print_unmet_rules(target: Console, summary: PartialSummary, question: str, ask: Ask) -> None:
    """Prints the rules that did not pass and name a topic, partition or record; without a question, all."""
    if len(question.split()) > 1:
        return
    subject = re.compile(
        rf"(?<![\w.-]){re.escape(question)}(?:-\d+@\d+)?(?![\w.-])" if question else ""
    )
    topics = {question, _PARTITION_SUFFIX.sub("", question)}
    for check in run_text.select_rules(summary, "failed", "unknown"):
        if question and "target_topics" in check and not select_topics(check, topics):
            continue  # A name such as `key` is also an ordinary word of the messages.
        if not question.isdecimal() and any(map(subject.search, check["evidence"])):
            examples = list(filter(subject.search, check["evidence"][1:]))[:MAX_NAMED]
            _print_rule(target, check, examples)
            if len(examples) < len(check["evidence"]) - 1:
                print_whole(target, f"More      {ask(check['name'])}")
            print_whole(target, "")


def _print_rule(target: Console, check: Check, examples: list[str]) -> None:
    answer = [*check["evidence"], check["promise"]][0]
    print_labelled(target, [(check["outcome"].upper(), answer), ("Rule", check["name"])])
    for example in examples:
        print_line(target, example, prefix="        - ")
