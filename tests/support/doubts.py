"""The doubts of an audit as the sentences that a user reads."""

from pipeline.coverage.doubts import list_messages
from pipeline.detect import extents
from pipeline.silver.facts import Facts


def list_doubts(facts: Facts) -> list[str]:
    return list_messages(extents.list_doubts(facts))


def extract_facts(message: str) -> list[str]:
    """Returns the words of a message that hold a digit: its partitions, files, offsets and counts."""
    return [word.strip(".,:;()") for word in message.split() if any(map(str.isdigit, word))]
