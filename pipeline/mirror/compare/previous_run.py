"""Adds to a comparison what only the previous run's rows of `gold.mirror_partition` can show."""

from collections.abc import Sequence

from pipeline.mirror.compare.comparison import MirrorComparison
from pipeline.mirror.compare.partitions import PairResult
from pipeline.report.words import Row
from schemas.mirror import PairStatus


def note_changes(comparison: MirrorComparison, earlier: Sequence[Row], prefix: str | None) -> None:
    """`prefix` is the one that the user gave. A topic with another one has not vanished."""
    rows = {(row["target_topic"], row["partition"]): row for row in earlier}
    for result in comparison.results:
        if result.status is PairStatus.COMPARED:
            row = rows.get((result.pair.target.topic, result.pair.target.partition))
            result.is_overtaken = row is not None and _is_overtaken(result, row)
            if row and row["source_end_offset"] is not None:
                result.has_source_grown = result.source_offsets.stop > row["source_end_offset"]
            _date_lag(result, row, comparison.source.read_by_ms)
    mirrored = {
        row["topic"]
        for row in earlier
        if row["mirrored_count"]
        and row["target_topic"] not in comparison.topics.on_target
        and prefix in (None, row["target_topic"].removesuffix(row["topic"]))
    }
    comparison.vanished_topics.update(mirrored.intersection(comparison.topics.unmirrored))


def _is_overtaken(result: PairResult, row: Row) -> bool:
    """Copies of the deleted lag would lie between the target's earlier end and its first match."""
    start = result.source_offsets.start
    if (
        result.is_by_key
        or result.is_guessed
        or result.pair.source.has_unread_start
        or result.pair.target.has_unread_start
        or row["waiting_offset"] is None
        or row["waiting_offset"] >= start
    ):
        return False
    fewest_deleted = max(row["lag_count"] - max(row["source_end_offset"] - start, 0), 1)
    return bool(0 <= result.first_copy_offset - row["target_end_offset"] < fewest_deleted)


def _date_lag(result: PairResult, row: Row | None, read_by_ms: int | None) -> None:
    if result.waiting_offset is None:
        return
    times_ms = [result.waiting_since_ms]
    if row and row["target_end_offset"] == result.target_offsets.stop:
        times_ms.append(row["waiting_since_ms"])
    elif row:
        result.has_advanced = result.waiting_offset < (row["source_end_offset"] or 0)
    result.is_lag_undated = not (
        any(times_ms) or result.has_advanced or result.pair.target.has_grown
    )
    result.waiting_since_ms = min(filter(None, [*times_ms, read_by_ms]), default=None)
