"""What to do about an application that has read aborted records."""

from pipeline.applications.by_position.spark_jobs.spark_advice import CHANGE_TO_READ_COMMITTED
from pipeline.model.advice import Step
from pipeline.settings.applications import DeclaredApplication

SET_FOR_CONSUMER = Step(
    "Set isolation.level=read_committed for the consumer. In a Connect sink, the setting is "
    "consumer.override.isolation.level."
)
"""A consumer that is beyond the last stable offset just waits, so it can be changed at any time."""
UNDO_ABORTED = Step(
    "Audit again, because transactions that were still open may have been aborted since. Then undo what the "
    "aborted records have caused in the output. Their producer may have sent the same events again in a committed "
    "transaction, and those must stay."
)


def repair_aborted(entry: DeclaredApplication) -> list[Step]:
    """Takes the declaration of a Spark job or of a group, and returns the steps for `delivery/aborted`."""
    change = CHANGE_TO_READ_COMMITTED if entry.checkpoint else (SET_FOR_CONSUMER,)
    return [*change, UNDO_ABORTED]
