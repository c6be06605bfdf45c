"""The finding `delivery/changed`, for a pipeline or a producer. Each field and topic has its own."""

from collections.abc import Iterator, Sequence
from operator import attrgetter

from pipeline.applications.by_id.report.delivery_rows import FaultRange
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import Finding, Place
from pipeline.model.grouping import group_rows
from pipeline.model.text import format_count, sanitise
from pipeline.settings.applications import DeclaredApplication
from schemas.gold import Effect


def find_changes(entry: DeclaredApplication, ranges: Sequence[FaultRange]) -> Iterator[Finding]:
    """Takes the changed ranges of one declaration. Its `instance_names` are the output and the field."""
    for (field, topic), spans in group_rows(ranges, attrgetter("field", "topic")).items():
        first = spans[0]
        count = sum(span.record_count for span in spans)
        records = format_count(count, "record")
        if entry.sent:
            title = f"Producer {entry.name} has sent {records} to {topic} with another {field}"
            partner = f"the row with its id in {entry.sent.location.name}"
        else:
            title = (
                f"{entry.title} has delivered {records} of {topic} to {entry.output_name} with another "
                f"{field}"
            )
            partner = (
                f"the {'row' if entry.tables else 'record'} with its id in {entry.output_name}"
            )
        yield Finding(
            label=Effect.CHANGED.value,
            title=title,
            explanation=f"Each of these records of {topic} differs in {field} from {partner}. Other records have the "
            "same value on both sides. The audit compares hashes, and stores no value.",
            advice=_advise(entry),
            refuted_by="an application that changes this field on purpose, or two events with the same id",
            topic=topic,
            group_id=entry.name,
            application=sanitise(entry.name) if entry.producer else None,
            record_count=count,
            places=[Place(topic, first.partition, first.first_offset, "first changed record")],
            ranges=[span.to_affected_range() for span in spans],
            instance_names=(entry.output_name, field),
        )


def _advise(entry: DeclaredApplication) -> Advice:
    compare = Step(
        "Compare one of the records with its partner. `trace --finding FINDING_ID` prints their ids, and in Python, "
        "run.affected_records(FINDING_ID) returns the records. If the field may change on its way or afterwards, "
        "remove it from `same`, and skip the other steps."
    )
    if entry.tables:
        return Advice(
            compare,
            Step(
                "Fix what has changed the field: the application, or another writer of the table."
            ),
            Step(
                "Update the field in these rows, and do not add further rows. Audit again while Kafka still has the "
                "records. Otherwise accept the finding."
            ),
        )
    return Advice(
        compare,
        Step("Fix the application, and tell the readers of the topic which ids are wrong."),
        Step(
            "Correct the effect with a new event that has a new id, because a second record with the same id is a "
            "duplicate. Then accept the finding."
        ),
    )
