"""The doubts of an audit as the sentences that a user reads."""

from pipeline.bronze.coverage.doubts import list_messages
from pipeline.gate.policy import is_failing
from pipeline.gate.unproven import list_unproven_doubts
from pipeline.gold.registry import extents
from pipeline.model.finding import Finding
from pipeline.silver.facts import Facts


def list_doubts(facts: Facts) -> list[str]:
    return list_messages(extents.list_doubts(facts))


def extract_facts(message: str) -> list[str]:
    """Returns the words of a message that hold a digit: its partitions, files, offsets and counts."""
    return [word.strip(".,:;()") for word in message.split() if any(map(str.isdigit, word))]


def list_unpassed_topics(facts: Facts, findings: list[Finding]) -> set[str]:
    """Returns the topics that have a failing finding or a doubt. The findings need their statuses."""
    doubts = [*extents.list_doubts(facts), *list_unproven_doubts(findings, facts.config.gate)]
    failing = {finding.topic for finding in findings if is_failing(finding, facts.config.gate)}
    return failing | {topic for doubt in doubts for topic, _ in doubt.partitions}
