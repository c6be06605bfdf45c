"""Says what the comparison of a pipeline has left out, although nothing kept it from running."""

from collections.abc import Iterator, Sequence

from pipeline.model.delivery import Delivery
from pipeline.model.text import format_count, plural
from pipeline.report.uncompared import HOW_TO_COMPARE, is_uncompared

UPDATES_NOT_CHECKED = (
    "Updates were not checked, because only the keys could be compared. Declare version, or the columns partition "
    "and offset."
)


def list_gaps(rows: Sequence[Delivery]) -> Iterator[str]:
    """Takes the partitions of one pipeline. With any of these sentences, it counts as not fully checked."""

    def add_up(column: str) -> int:
        return sum(getattr(row, column) or 0 for row in rows)

    output = rows[0].output
    # A checkpoint says where its job began.
    early_count = 0 if any(row.query_id for row in rows) else add_up("input_before_start_count")
    has_not_begun = not early_count and not any(row.has_result for row in rows)
    if early_count:
        yield (
            f"{format_count(early_count, 'record')} before its first output {plural(early_count, 'was', 'were')} not "
            "checked. If it began at the start of its input, as a Connect sink does by default, "
            "declare starts: earliest."
        )
    if is_uncompared(rows):
        remedy = "" if any(row.obstacle for row in rows) else f" {HOW_TO_COMPARE}"
        yield f"None of its due records could be compared with {output}.{remedy}"
    elif has_not_begun and rows[0].is_producer and rows[0].readable_count is not None:
        yield f"Nothing was compared with {output} yet, because its source has no acknowledged send that is due."
    elif has_not_begun and (count := add_up("input_pending_count")):
        records = format_count(count, "record")
        yield f"Nothing was compared with {output} yet. It has {records} left to read, or read within max_delay."
    elif has_not_begun and (count := add_up("input_excluded_count")):
        records = format_count(count, "record")
        yield f"Nothing was compared with {output}, because the setting where or tombstones excluded all {records}."
    if any(row.are_updates_checked is False for row in rows):
        yield UPDATES_NOT_CHECKED
    if count := add_up("unexplained_row_count"):
        yield (
            f"{format_count(count, 'row')} of {output} {plural(count, 'has', 'have')} no record in the copy. Such "
            "records may be newer than the copy, may have left Kafka, or may never have reached it."
        )
    if count := add_up("unmatched_dead_letter_count"):
        yield (
            f"{format_count(count, 'dead letter')} could not be matched with the input. Connect names the record only "
            "with errors.deadletterqueue.context.headers.enable=true."
        )
