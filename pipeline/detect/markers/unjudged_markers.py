"""Reports the markers that could not be matched with a transaction of the coordinator."""

from collections.abc import Iterator
from operator import attrgetter
from typing import NamedTuple

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind
from pipeline.detect.markers.clock_differences import ClockDifference, find_clock_differences
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import Finding, Place
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query, format_list
from pipeline.model.text import format_count, plural
from pipeline.replay.markers.labels import MarkerAlignment
from pipeline.silver.facts import Facts
from pipeline.silver.totals import PARTITION_TOTALS, UNJUDGED_ALIGNMENTS
from schemas.codes import MAX_CLOCK_SKEW_MS

_SYNCHRONISE = Step("Compare the brokers' clocks, and synchronise them if they differ.")
_MEASURE = (
    "The logs do not show by how much. Compare the brokers' clocks, set clock_skew_ms above the difference, up to "
    f"{MAX_CLOCK_SKEW_MS}, and run the audit again"
)


class _Obstacle(NamedTuple):
    """Why markers were not judged."""

    why: str
    detail: str
    advice: Advice
    refuted_by: str


_OBSTACLES: dict[str, _Obstacle] = {
    MarkerAlignment.OTHER_CLOCK: _Obstacle(
        "the brokers' clocks seem to differ",
        "Their times, and the times of the markers next to them, fit no transaction. The clocks of this "
        "partition's leader and of the transaction coordinator may differ by more than clock_skew_ms, or one of "
        "the clocks may have jumped. An operator's abort can look the same",
        Advice(f"{_MEASURE}."),
        "measurements which show that the brokers' clocks agreed within clock_skew_ms and did not jump",
    ),
    MarkerAlignment.AMBIGUOUS: _Obstacle(
        "each fits two transactions",
        "Each marker fits two consecutive transactions of its producer, within the tolerance for the clocks. So "
        "the audit has checked only their number, order and outcomes",
        Advice(
            "If these markers are too few, the partition also has a finding about a missing marker. If the brokers' "
            "clocks agree closely, a smaller clock_skew_ms lets the audit check more of them one by one."
        ),
        "an audit in which each marker fits only one transaction, with a smaller clock_skew_ms that still covers "
        "the real difference between the brokers' clocks",
    ),
}


class _UnjudgedMarkers(NamedTuple):
    copy: int
    topic: str
    partition: int
    alignment: str
    marker_count: int
    first_offset: int
    last_offset: int
    first_ms: int | None
    last_ms: int | None


_UNJUDGED_MARKERS = Query(
    _UnjudgedMarkers,
    f"""SELECT copy, topic, partition, alignment, count(*) AS marker_count, min(marker_offset) AS first_offset,
        max(marker_offset) AS last_offset, min(marker_ms) AS first_ms, max(marker_ms) AS last_ms
    FROM {{partition_txn}} LEFT JOIN (SELECT replica_id, history_start_offset FROM {{replica}}) USING (replica_id)
    WHERE alignment IN {format_list(UNJUDGED_ALIGNMENTS)}
        -- No marker in a compacted part is checked, however many transactions it fits.
        AND (alignment = '{MarkerAlignment.AMBIGUOUS}' AND marker_offset < history_start_offset) IS NOT TRUE
    GROUP BY ALL""",
    needs=("partition_txn",),
)


def select_unjudged(facts: Facts) -> Iterator[_UnjudgedMarkers]:
    if any(totals.has_unjudged_markers for totals in facts.select(PARTITION_TOTALS)):
        yield from facts.select(_UNJUDGED_MARKERS)


def find_unjudged(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each partition and obstacle. What could not be judged must not look clean."""
    differences = find_clock_differences(facts)
    for markers in select_unjudged(facts):
        yield _describe_unjudged(markers, differences.get(markers.copy))


def _describe_unjudged(markers: _UnjudgedMarkers, difference: ClockDifference | None) -> Finding:
    count = markers.marker_count
    obstacle = _OBSTACLES[markers.alignment]
    if difference and markers.alignment == MarkerAlignment.OTHER_CLOCK:
        obstacle = obstacle._replace(
            detail=f"{obstacle.detail}. The markers of this copy show that {difference.describe()}",
            advice=Advice(Step(f"{difference.advise()}."), _SYNCHRONISE),
        )
    subject = f"{count} {plural(count, 'marker')} of {markers.topic}-{markers.partition}"
    return Finding(
        copy=markers.copy,
        label=markers.alignment,
        title=f"{subject} could not be checked, because {obstacle.why}",
        explanation=f"The audit could not check {subject}, at offsets "
        f"{markers.first_offset}..{markers.last_offset}. {obstacle.detail}.",
        advice=Advice(obstacle.advice),
        refuted_by=obstacle.refuted_by,
        places=[
            Place(
                markers.topic,
                markers.partition,
                markers.first_offset,
                "first marker that was not checked",
            )
        ],
        topic=markers.topic,
        partition=markers.partition,
        first_offset=markers.first_offset,
        last_offset=markers.last_offset,
        first_timestamp_ms=markers.first_ms,
        last_timestamp_ms=markers.last_ms,
    )


def _select_untimed(facts: Facts) -> Iterator[_UnjudgedMarkers]:
    return (row for row in select_unjudged(facts) if row.alignment == MarkerAlignment.OTHER_CLOCK)


def find_wrong_clocks(facts: Facts) -> dict[int, ClockDifference | None]:
    """Returns the copies whose markers show a wrong clock, each with the difference if they show that too."""
    untimed = _select_untimed(facts)
    return {**dict.fromkeys(row.copy for row in untimed), **find_clock_differences(facts)}


def list_untimed(facts: Facts) -> Iterator[Doubt]:
    """Names the topics whose markers could not be compared with the coordinator because clocks differ."""
    untimed = _select_untimed(facts)
    differences = find_clock_differences(facts).values()
    largest = max(differences, key=attrgetter("sufficient_skew_ms"), default=None)
    ending = f": {largest.describe()}. {largest.advise()}" if largest else f". {_MEASURE}"
    is_fetched = all(log_dir.fetch for log_dir in facts.plan.log_dirs)
    if facts.config.copy_started_ms is not None and not is_fetched:
        ending += ". If you gave --copy-started, check that first: a time that is too late has the same effect"
    for topic, rows in sorted(group_rows(untimed, attrgetter("topic")).items()):
        count = sum(row.marker_count for row in rows)
        yield Doubt(
            DoubtKind.CLOCKS_DIFFER,
            f"{format_count(count, 'marker')} of {topic} could not be checked, because the brokers' clocks seem to "
            f"differ by more than clock_skew_ms{ending}",
            frozenset((topic, row.partition) for row in rows),
            marker_count=count,
        )
