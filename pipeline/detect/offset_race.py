"""`offset_race`: offset commits that the race KAFKA-17507 could have affected, and signs that it did.

Promise: A transactional offset commit takes effect with the marker of its own transaction (KIP-98). The old group
coordinator applied markers asynchronously. If a producer's next commit arrived quickly, the coordinator could mix up
the two transactions and give consumers a wrong offset (KAFKA-17507).

Rule: The log cannot prove that the race happened. Only the broker's memory was wrong, and only until the broker read
the log again. So each class is one kind of sign. On a running cluster, [`served_offset`](served_offset.md) proves a
wrong offset. If records were lost or repeated, the finding about those records
[names the race](../reference/application-checks.md#when-a-finding-names-kafka-17507).
* `window`: A producer's next transactional commit followed its previous marker within `race_window_ms`, under the same
  leader epoch. The race is most likely in such a window, but a busy broker can be later than that. There is one finding
  for each group and producer.
* `bypass`: A commit has an earlier timestamp than the producer's previous marker.
* `early_completion`: A marker arrived after its transaction was recorded as complete. So the next transaction could
  begin before the group coordinator had seen the end of this one.
* `regression`: A commit followed its producer's marker under the same leader epoch, after any time. Then the group got
  a new generation, and its next transactional commit is lower. For example, the group commits 100, rebalances, and
  commits 95. A consumer that was given an outdated offset can leave such records, but it can also commit 100 or more.
* `healed`: The same happened under a later leader, which had read the log again.

Normal: Every busy group has windows of a few milliseconds, also on brokers that have the fix. A client that seeks back
leaves the same records as a client that was given an outdated offset. Administrators and the reset tool of Kafka
Streams move offsets back outside a transaction, and this detector does not report that.

Refuted by: Brokers of a release that has the fix (`--kafka-version`), or the new group coordinator.
"""

# Tests: `tests/detect/test_offset_race_rules.py`, `tests/detect/test_offset_race_queries.py`,
# `tests/detect/test_plants.py`.

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from pipeline.detect.common.detector import Detector, DetectorCoverage, FindingClass, Need
from pipeline.detect.common.fixed_coordinators import FIX_PROOFS, WITHOUT_FIX, list_fix_proofs
from pipeline.detect.common.rows import COMMIT_ORDER, UNUSUAL_COMMITS, UNUSUAL_TXNS, CommittedOffset
from pipeline.detect.offsets.race_signs import (
    EARLY_ANSWER,
    EXPOSED,
    IS_IN_WINDOW,
    RACE,
    REWINDS,
    Rewind,
    choose_rewind_sign,
    is_transactional_rewind,
)
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import CONSISTENT_WITH, INFO, MAJOR, PROVEN, SUSPICION, Finding, Place
from pipeline.model.premises import Premise
from pipeline.model.query import Query
from pipeline.model.row_limit import RowLimit
from pipeline.model.text import format_count, format_value, plural
from pipeline.replay.known_defects import advise_upgrade, get_defect, is_fixed
from pipeline.replay.log_coverage import NEVER
from pipeline.replay.markers.labels import MarkerAlignment
from pipeline.replay.version_bounds import parse_version
from pipeline.silver import broker_versions
from pipeline.silver.facts import Facts
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

CODE = "offset_race"
WINDOW = FindingClass(
    CODE,
    "window",
    (INFO,),
    PROVEN,
    "Commits followed the previous marker so quickly that the race was possible.",
    rests_on=(Premise.PARTITION_NAME,),
)
BYPASS = FindingClass(
    CODE,
    "bypass",
    (MAJOR,),
    CONSISTENT_WITH,
    "A commit has an earlier timestamp than the previous marker.",
    rests_on=(Premise.PARTITION_NAME,),
)
EARLY_COMPLETION = FindingClass(
    CODE,
    "early_completion",
    (MAJOR,),
    CONSISTENT_WITH,
    "The marker of an offset commit arrived after its transaction was recorded as complete.",
    rests_on=(Premise.PARTITION_NAME,),
)
REGRESSION = FindingClass(
    CODE,
    "regression",
    (INFO,),
    CONSISTENT_WITH,
    "After a commit that the race could affect, the group got a new generation and committed a lower offset.",
    rests_on=(Premise.PARTITION_NAME,),
)
HEALED = FindingClass(
    CODE,
    "healed",
    (INFO,),
    SUSPICION,
    "This is like `regression`, but under a later leader that had read the log again.",
    rests_on=(Premise.PARTITION_NAME,),
)
CLASSES = (WINDOW, BYPASS, EARLY_COMPLETION, REGRESSION, HEALED)

_FIXED_RELEASES = f"{get_defect(RACE).fixed_in} or later"
_ADVICE = Advice(
    "The logs do not prove that anything went wrong. They show only that the race KAFKA-17507 was possible, which "
    "can give a consumer a wrong offset. The race affects only the memory of the group's coordinator, not the log.",
    Step.for_release(
        lambda version: (
            "If the brokers do not have the fix, upgrade them. "
            f"{advise_upgrade(get_defect(RACE), at_least=version)}"
        )
    ),
    Step(
        "To see whether a coordinator serves a wrong offset now, look for findings of served_offset in an audit of "
        "the running cluster."
    ),
)


class _Windows(NamedTuple):
    """The commits of one group and producer that were in a window. `has_bypass` covers all their commits."""

    copy: int
    offsets_partition: int
    group_id: str
    producer_id: int
    producer_epoch: int
    commit_count: int
    shortest_ms: int
    median_ms: int
    longest_ms: int
    within_10_count: int
    first_ms: int | None
    last_ms: int | None
    last_offset: int
    has_bypass: bool


_WINDOWS = Query(
    _Windows,
    f"""SELECT copy, offsets_partition, group_id, producer_id,
        '{OFFSETS_TOPIC}' AS topic, offsets_partition AS partition,
        max(producer_epoch) FILTER (WHERE gap_ms IS NOT NULL) AS producer_epoch,
        count(gap_ms) AS commit_count, min(gap_ms) AS shortest_ms, max(gap_ms) AS longest_ms,
        bigint(percentile_disc(0.5) WITHIN GROUP (ORDER BY gap_ms)) AS median_ms,
        count_if(gap_ms <= 10) AS within_10_count, min(append_ms) FILTER (WHERE gap_ms IS NOT NULL) AS first_ms,
        max(append_ms) FILTER (WHERE gap_ms IS NOT NULL) AS last_ms,
        max(record_offset) FILTER (WHERE gap_ms IS NOT NULL) AS last_offset, any(is_before_marker) AS has_bypass
    FROM (SELECT *, if({IS_IN_WINDOW}, race_ms, NULL) AS gap_ms FROM {EXPOSED})
    WHERE gap_ms IS NOT NULL OR is_before_marker GROUP BY copy, offsets_partition, group_id, producer_id""",
    needs=("committed_offset",),
    inputs=FIX_PROOFS,
    limit=RowLimit(
        "producers that committed offsets soon after a marker",
        kinds="if(commit_count > 0, 'window', NULL), if(has_bypass, 'bypass', NULL)",
        order="producer_id, group_id",
        only_findings=(CODE, INFO),
    ),
)
_BYPASSES = Query(
    CommittedOffset,
    f"SELECT * FROM {EXPOSED} WHERE is_before_marker",
    needs=("committed_offset",),
    limit=RowLimit("offset commits that overtook a marker", kinds="outcome", order=COMMIT_ORDER),
    inputs=FIX_PROOFS,
)


class _Marker(NamedTuple):
    copy: int
    offsets_partition: int
    record_offset: int


_EXPOSED_MARKERS = Query(
    _Marker,
    f"SELECT * FROM {{markers}} AS record {WITHOUT_FIX}",
    needs=("markers",),
    inputs=FIX_PROOFS
    | {
        "markers": "copy int, offsets_partition int, record_offset bigint, leader_epoch int, append_ms bigint"
    },
)


class _Unjudged(NamedTuple):
    copy: int
    commit_count: int


_UNJUDGED = Query(
    _Unjudged,
    """SELECT copy, count(*) AS commit_count FROM {committed_offset} JOIN {unknown} USING (copy)
    WHERE (race_ms < :window_ms OR is_before_marker) AND append_ms < until_ms GROUP BY copy""",
    needs=("unknown", "committed_offset"),
    inputs={"unknown": "copy int, until_ms bigint"},
)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields the windows of each group and producer, and each record or marker that shows more than a window."""
    version = parse_version(facts.config.kafka_version)
    if not is_fixed(RACE, version):
        proofs = list_fix_proofs(facts, RACE, with_unknown=True)
        totals = list(facts.select(_WINDOWS, window_ms=facts.config.race_window_ms, **proofs))
        windows = [row for row in totals if row.commit_count]
        yield from map(_describe_windows, windows)
        if any(row.has_bypass for row in totals):
            yield from map(_describe_bypass, facts.select(_BYPASSES, **proofs))
        yield from _find_regressions(facts, proofs)
    if not is_fixed(EARLY_ANSWER, version):
        yield from _find_early_completions(facts)


def _describe_windows(windows: _Windows) -> Finding:
    count = windows.commit_count
    group = windows.group_id
    longest = windows.longest_ms
    return Finding(
        copy=windows.copy,
        label=WINDOW.name,
        title=f"{count} {plural(count, 'commit')} of group {group} came within {longest} ms of the previous marker",
        explanation=f"Producer {windows.producer_id} sent {count} {plural(count, 'offset record')} for group "
        f"{group} shortly after its previous marker. The shortest gap was {windows.shortest_ms} ms, the median "
        f"{windows.median_ms} ms and the longest {longest} ms. {windows.within_10_count} of them came within 10 "
        "ms. On brokers without its fix, KAFKA-17507 can happen in such a gap. The logs do not show that it did.",
        advice=_ADVICE,
        refuted_by=f"brokers at {_FIXED_RELEASES}, or the new group coordinator",
        topic=OFFSETS_TOPIC,
        partition=windows.offsets_partition,
        producer_id=windows.producer_id,
        producer_epoch=windows.producer_epoch,
        group_id=group,
        first_timestamp_ms=windows.first_ms,
        last_timestamp_ms=windows.last_ms,
        places=[
            Place(
                OFFSETS_TOPIC,
                windows.offsets_partition,
                windows.last_offset,
                "last commit in a window",
            )
        ],
    )


def _describe_bypass(commit: CommittedOffset) -> Finding:
    return commit.describe(
        label=BYPASS.name,
        title=f"A commit of group {commit.group_id} for {commit.name} has an earlier timestamp than the previous "
        "marker",
        explanation=f"The record at offset {commit.record_offset} commits offset "
        f"{format_value(commit.committed_offset)}, and the previous commit was "
        f"{format_value(commit.previous_committed_offset)}. Its timestamp minus that of the producer's previous "
        f"marker is {format_value(commit.race_ms)} ms. KAFKA-17507 can happen in this situation, but the logs do "
        "not show that it did.",
        advice=_ADVICE,
        refuted_by=f"brokers at {_FIXED_RELEASES}",
        places=[commit.cite(commit.record_offset, "commit")],
    )


def _find_early_completions(facts: Facts) -> Iterator[Finding]:
    early = {
        (txn.copy, txn.partition, txn.marker_offset): txn
        for txn in facts.select(UNUSUAL_TXNS)
        if txn.topic == OFFSETS_TOPIC and txn.alignment == MarkerAlignment.EARLY_COMPLETION
    }
    markers = ((*place, txn.marker_leader_epoch, txn.marker_ms) for place, txn in early.items())
    for marker in facts.select(
        _EXPOSED_MARKERS,
        markers=markers,
        **list_fix_proofs(facts, EARLY_ANSWER, with_unknown=True),
    ):
        txn = early[marker]
        yield txn.describe_marker(
            label=EARLY_COMPLETION.name,
            title=f"A transaction of {txn.transactional_id} was recorded as complete before its marker reached "
            f"{txn.name} at offset {txn.marker_offset}",
            explanation=f"The transaction began at offset {txn.transaction_offset} of "
            f"{TXN_TOPIC}-{txn.coordinator_partition}. According to the timestamps, its coordinator completed it "
            f"before the marker at offset {txn.marker_offset} was written. So the producer could commit its next "
            "offsets while these were still pending. The two timestamps come from different brokers.",
            advice=Advice(
                Step(
                    "Compare the clocks of the two brokers. A difference between them can explain this finding."
                ),
                Step.for_release(
                    lambda version: (
                        "If the clocks agree, and the brokers run a preview of the new group coordinator, upgrade "
                        "them. That coordinator could confirm a marker too early. "
                        f"{advise_upgrade(get_defect(EARLY_ANSWER), at_least=version)}"
                    )
                ),
            ),
            refuted_by="clocks that differ by more than clock_skew_ms",
            places=[txn.cite(txn.marker_offset, "marker"), txn.cite_transaction()],
        )


def _find_regressions(
    facts: Facts, proofs: Mapping[str, list[tuple[int, ...]]]
) -> Iterator[Finding]:
    lower = {
        (commit.copy, commit.offsets_partition, commit.record_offset): commit
        for commit in facts.select(UNUSUAL_COMMITS)
        if is_transactional_rewind(commit)
    }
    rewinds = (
        (*place, commit.group_id, commit.previous_record_offset) for place, commit in lower.items()
    )
    for rewind in facts.select(REWINDS, rewinds=rewinds, **proofs):
        commit = lower[rewind.copy, rewind.offsets_partition, rewind.record_offset]
        yield _describe_regression(commit, rewind)


def _describe_regression(commit: CommittedOffset, rewind: Rewind) -> Finding:
    now = commit.leader_epoch
    before = rewind.window_leader_epoch
    higher = commit.previous_committed_offset
    lower = commit.committed_offset
    return commit.describe(
        label=choose_rewind_sign(commit, before),
        title=f"The offset of group {commit.group_id} for {commit.name} went back from {higher} to {lower} after a "
        "rebalance",
        explanation=f"The commit of {higher} (offset {commit.previous_record_offset} of "
        f"{OFFSETS_TOPIC}-{commit.offsets_partition}) came {rewind.window_ms} ms after its producer's previous "
        f"marker, under leader epoch {format_value(before)}. Then the group got a new generation (offset "
        f"{rewind.generation_offset}). Its next commit, at offset {commit.record_offset} under leader epoch "
        f"{format_value(now)}, is {lower}. The consumer may have been given an outdated offset, or the application "
        "may have gone back with seek. The logs look the same in both cases. A later leader has read the log "
        "again, so it gives the correct offset.",
        advice=_ADVICE,
        refuted_by=f"brokers at {_FIXED_RELEASES}, the new group coordinator, or a client that sought back",
        places=[
            commit.cite(commit.previous_record_offset, "higher commit"),
            commit.cite(rewind.generation_offset, "new generation of the group"),
            commit.cite(commit.record_offset, "lower commit"),
        ],
        ranges=[commit.rewound],
    )


def _explain_skip(facts: Facts) -> str | None:
    version = facts.config.kafka_version
    if all(is_fixed(issue, parse_version(version)) for issue in (RACE, EARLY_ANSWER)):
        return f"Kafka {version} has the fixes of KAFKA-17507 and KAFKA-17877"
    return None


def _explain_unjudged(facts: Facts) -> str | None:
    """Counts the commits in a window, of a time at which the brokers may have been old or new."""
    unknown = (
        (copy, brokers.unknown_until_ms)
        for copy, brokers in broker_versions.find_known(facts).items()
        if brokers.unknown_until_ms > NEVER
    )
    rows = facts.select(_UNJUDGED, unknown=unknown, window_ms=facts.config.race_window_ms)
    if not (count := sum(row.commit_count for row in rows)):
        return None
    return (
        f"not judged for {format_count(count, 'older commit')}: the logs no longer show whether the brokers had "
        "the fix at that time. If they had it, pass --kafka-version"
    )


DETECTOR = Detector(
    CODE,
    (Need.CONSUMER_OFFSETS,),
    find,
    classes=CLASSES,
    coverage=DetectorCoverage(explain_skip=_explain_skip, explain_unjudged=_explain_unjudged),
)
