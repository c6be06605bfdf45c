"""The finding of the detector `delivery` about a table that is no longer the one that earlier runs have compared."""

from collections.abc import Iterator

from pipeline.model.advice import Advice, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.delivery import Delivery
from pipeline.model.finding import MAJOR, Finding
from pipeline.model.text import format_count
from pipeline.settings.applications import DeclaredApplication
from schemas.gold import Effect

_REPLACED_TABLE = "replaced table"


def is_about_one(finding: Finding) -> bool:
    return _REPLACED_TABLE in finding.instance_names[1:]


def find_replacement(entry: DeclaredApplication, row: Delivery) -> Iterator[Finding]:
    """Each replacement has its own id, so accepting one does not cover the next."""
    if not row.table_generation:
        return
    count = row.former_table_record_count
    records = format_count(count, "older record") if count else "older records"
    yield Finding(
        label=Effect.REMOVED.value,
        severity=MAJOR,
        title=f"{entry.output_name} was replaced by another table, which may lack the rows of {records}",
        explanation=f"Earlier runs have compared the output of {entry.name} with a table that had another id or a "
        "higher version. Kafka no longer has all records that had arrived there, so the audit cannot look for their "
        "rows in the new table.",
        advice=Advice(
            Step(
                "Ask the owner of the table whether the older rows were copied, or were meant to go."
            ),
            Step("If they are missing by mistake, copy them from a backup of the former table."),
            Step("Accept the finding. The audit cannot check these rows."),
        ),
        assumes=[Assumption.OLDER_ROWS_NOT_COPIED],
        topic=row.topic,
        group_id=entry.name,
        record_count=count,
        instance_names=(entry.output_name, _REPLACED_TABLE, str(row.table_generation)),
    )
