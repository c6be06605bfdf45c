"""Narrows logs to one copy of the cluster, because the offsets of two copies do not belong on one axis."""

from typing import NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from kafka_transaction_audit.pictures.rows import NothingToDraw
from pipeline.model.text import format_count, sanitise
from pipeline.transforms.extent import Extent
from pipeline.transforms.logs import Logs


class OneCopy(NamedTuple):
    """The DataFrames of `Logs` for one copy. The notes name the copy if there was a choice, and what is unreadable."""

    number: int
    batches: DataFrame
    transaction_state: DataFrame
    offset_commits: DataFrame
    group_records: DataFrame
    whole: Logs
    notes: list[str]
    has_unreadable: bool

    @property
    def extent(self) -> Extent | None:
        """It takes Spark jobs, so it is measured only for the pictures that need it."""
        return self.whole.extent


def keep_copy(logs: Logs, rows: DataFrame, name: str, copy: int | None) -> OneCopy:
    """Returns the copy that has a subject.

    Args:
        rows: The rows of the subject.
        name: The subject in words.
        copy: By default it is the last one that has such rows.

    Raises:
        NothingToDraw: There is no such copy.
    """
    copies = sorted(row["copy"] for row in rows.select("copy").distinct().collect())
    if not copies or copy not in (None, *copies):
        place = "the logs have" if copy is None else f"copy {copy} has"
        raise NothingToDraw(sanitise(f"{place} no {name}."))
    chosen = copies[-1] if copy is None else copy
    is_chosen = F.col("copy") == chosen
    notes = []
    if copies[1:]:
        notes.append(f"This is copy {chosen} of the copies {', '.join(map(str, copies))}.")
    if unreadable_count := logs.unreadable.where(is_chosen | F.col("copy").isNull()).count():
        notes.append(
            f"{format_count(unreadable_count, 'place')} of the input could not be read. So a batch or a marker that "
            "is missing here may exist. See logs.unreadable."
        )
    return OneCopy(
        number=chosen,
        batches=logs.batches.where(is_chosen),
        transaction_state=logs.transaction_state.where(is_chosen),
        offset_commits=logs.offset_commits.where(is_chosen),
        group_records=logs.group_records.where(is_chosen),
        whole=logs,
        notes=notes,
        has_unreadable=unreadable_count > 0,
    )
