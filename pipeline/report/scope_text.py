"""What the audit, `show` and `blocked` say about their scope, such as `--scope topics`."""

from collections.abc import Collection

from pipeline.model.text import format_count
from pipeline.report.words import Line

RECORDS_NOT_CHECKED = "lost and repeated records were not checked"
ONLY_IN_CLUSTER = Line(
    "Scope",
    "Only an audit of the cluster finds wrong markers, faulty offset commits such as KAFKA-17507, and undeclared "
    "applications that lose records.",
)
NOT_ON_REDPANDA = Line(
    "Scope",
    "Redpanda's coordinators keep other logs than Kafka's. Not checked: wrong markers, faulty offset commits, and "
    "undeclared applications that lose records.",
)


def name_scope(topics: Collection[str]) -> str:
    return f"{format_count(len(topics), 'topic')}, without the coordinators"
