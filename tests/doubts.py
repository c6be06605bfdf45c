"""The doubts of an audit as the sentences that a user reads."""

from pipeline.coverage.doubts import list_messages
from pipeline.detect import extents
from pipeline.silver.facts import Facts


def list_doubts(facts: Facts) -> list[str]:
    return list_messages(extents.list_doubts(facts))
