"""Makes the rows of `gold.mirror_partition` and `gold.mirror_offset`. A column that a row leaves out is null."""

from collections.abc import Iterator, Sequence

from pipeline.mirror.align.matching import CopyState
from pipeline.mirror.compare.comparison import MirrorComparison
from pipeline.mirror.compare.partitions import PairResult
from pipeline.report.words import Row
from schemas.mirror import PairStatus

_OF_SOURCE = {
    "mirrored_count": CopyState.MIRRORED,
    "lost_count": CopyState.LOST,
    "lag_count": CopyState.LAG,
    "older_count": CopyState.OLDER,
    "superseded_count": CopyState.SUPERSEDED,
    "unchecked_count": CopyState.UNCHECKED,
}
_OF_TARGET = {
    "target_mirrored_count": CopyState.MIRRORED,
    "repeated_count": CopyState.REPEATED,
    "aborted_count": CopyState.ABORTED,
    "open_count": CopyState.UNCOMMITTED,
    "foreign_count": CopyState.FOREIGN,
    "target_older_count": CopyState.OLDER,
    "target_superseded_count": CopyState.SUPERSEDED,
    "target_unchecked_count": CopyState.UNCHECKED,
}
COUNTS = ("source_count", *_OF_SOURCE, "target_count", *_OF_TARGET)


def _locate(result: PairResult) -> Row:
    source, target, *_ = result.pair
    return {"topic": source.topic, "partition": source.partition, "target_topic": target.topic}


def to_partition_row(result: PairResult) -> Row:
    row = _locate(result) | {
        "status": result.status.value,
        "is_by_key": result.is_by_key,
        "is_reversed": result.pair.is_reversed,
    }
    if result.status is PairStatus.UNREAD:
        return row
    return row | {
        "source_start_offset": result.source_offsets.start,
        "source_end_offset": result.source_offsets.stop,
        "target_start_offset": result.target_offsets.start,
        "target_end_offset": result.target_offsets.stop,
        "source_count": result.source_counts.total() - result.source_counts[CopyState.UNCOMMITTED],
        "target_count": result.target_counts.total(),
        **{name: result.source_counts[state] for name, state in _OF_SOURCE.items()},
        **{name: result.target_counts[state] for name, state in _OF_TARGET.items()},
        "waiting_offset": result.waiting_offset,
        "waiting_since_ms": result.waiting_since_ms,
    }


def list_offset_rows(comparison: MirrorComparison) -> Iterator[Row]:
    for result in comparison.results:
        for group_id, resume in result.resumes.items():
            offsets = result.pair.groups[group_id]
            row = _locate(result) | {
                "group_id": group_id,
                "source_offset": offsets.source if offsets.is_committed else None,
                "target_offset": offsets.target,
                "skipped_count": resume.skipped_count,
                "resume_offset": resume.offset,
                "placement": resume.placement.value,
                "unavailable_count": resume.unavailable_count,
            }
            if present := resume.present_repeats:
                row["repeated_count"] = present.least or present.exact
                row["max_repeated_count"] = present.most
            if resume.repeats:
                row["resume_repeated_count"] = resume.repeats.exact
                row["resume_max_repeated_count"] = resume.repeats.most
            yield row


Counts = dict[str, int | None]
"""The sums of a table's columns. A sum is None if no partition has a value."""


def add_up(rows: Sequence[Row], names: Sequence[str]) -> Counts:
    counts_by_column = {
        name: [row[name] for row in rows if row.get(name) is not None] for name in names
    }
    return {name: sum(values) if values else None for name, values in counts_by_column.items()}
