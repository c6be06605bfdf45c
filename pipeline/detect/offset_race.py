"""`offset_race`: offset commits that were exposed to the race of KAFKA-17507, and signs that it happened.

Promise: A transactional offset commit takes effect with the marker of its own transaction (KIP-98). The old group
coordinator applied a marker asynchronously, so it could mix up two consecutive transactions of one producer
(KAFKA-17507).

Rule: The log cannot prove the race: only the broker's memory was wrong, until it read the log again. Each class is one
kind of sign.
* `window`: The producer's next transactional commit followed its marker within `race_window_ms`, under the same leader
  epoch. One finding sums this up for each group and producer.
* `bypass`: A commit has an earlier timestamp than that marker.
* `early_completion`: A marker came after its transaction's Complete*, so the next transaction could begin before the
  group coordinator had read the end of this one.
* `regression`: A commit was in a window, the group got a new generation, and its next transactional commit is lower. A
  consumer that received the stale offset leaves these records.
* `healed`: The same happened under a later leader, which had read the log again.

Normal: Every busy group has windows of a few milliseconds, also on brokers with the fix. A client that seeks back
leaves the same records as a stale offset does. Administrators and the reset tool of Kafka Streams go back with a plain
commit, which is not reported here.

Refuted by: Brokers at 3.9.1, 4.0.0 or later (`--kafka-version`), or the new group coordinator.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from operator import itemgetter

import numpy as np
import pyarrow as pa
from pyarrow.compute import field

from pipeline.detect.common.detector import Detector, Need
from pipeline.detect.common.finding import (
    Finding,
    cite,
    cite_coordinator,
    cite_offsets,
    describe,
    pick,
    pick_commit,
    pick_marker,
)
from pipeline.model.text import format_count
from pipeline.replay.columns import group_row_numbers
from pipeline.replay.coverage import NEVER
from pipeline.replay.known_defects import DEFECTS, find_fixed_leaders, is_fixed
from pipeline.replay.version_bounds import parse_version
from pipeline.silver import broker_versions
from pipeline.silver.facts import Facts, Row, group_rows, select_details, to_arrays
from pipeline.silver.joins import Query
from schemas import bronze, silver
from schemas.codes import GROUP_RECORDS, OFFSETS_TOPIC

CODE = "offset_race"
CLASSES = {
    ("info", "proven"): {"window": "how soon commits followed the previous marker"},
    ("major", "consistent_with"): {
        "bypass": "a commit stamped before that marker",
        "early_completion": "offsets whose marker came after the transaction was declared complete",
    },
    ("info", "consistent_with"): {
        "regression": "a lower commit and a new generation after a commit that was in a window"
    },
    ("info", "suspicion"): {"healed": "the same, under a leader that had read the log again"},
}
FIXED_IN = {
    "early_completion": "KAFKA-17877 in 4.0.0 (the new group coordinator)",
    "*": "KAFKA-17507 in 3.9.1, 4.0.0",
}
_ADVICE = (
    "If the brokers are older, upgrade to 3.9.1 or 4.0.0. If a group seems to have resumed too early or too late, "
    "compare its position with the committed offsets of this audit. The log is correct, and a restart of the group's "
    "coordinator makes the broker read it again."
)
_RACE, _EARLY_ANSWER = 17507, 17877
"""The numbers of the two defects in Kafka's tracker."""
_COMMIT = ("copy", "offsets_partition", "leader_epoch", "record_offset", "append_ms")
_MARKER = ("copy", "partition", "marker_leader_epoch", "marker_offset", "marker_ms")
_FIGURES = [
    ("race_ms", "count"),
    ("append_ms", "min"),
    ("append_ms", "max"),
    ("producer_epoch", "max"),
]
_WINDOW = ("copy", "offsets_partition", "group_id", "producer_id")


def find(facts: Facts) -> Iterator[Finding]:
    """Yields the windows of each group and producer, and each record or marker that shows more than a window."""
    table, keep_exposed = silver.COMMITTED_OFFSET, _make_version_filter(facts, _RACE, _COMMIT)
    is_window = (field("race_ms") >= 0) & (field("race_ms") < facts.config.race_window_ms)
    in_window = Query(table, table.names, is_window, {"is_transactional": [True]}, keep_exposed)

    def count_by_gap(piece: pa.Table) -> pa.Table:
        return keep_exposed(piece).group_by([*_WINDOW, "race_ms"]).aggregate(_FIGURES)

    yield from facts.join(_describe_window, _WINDOW, in_window._replace(prepare=count_by_gap))
    before_marker = in_window._replace(where=field("is_before_marker"))
    yield from map(_describe_bypass, facts.read_table(before_marker).to_pylist())
    yield from _find_regressions(facts, _read_rewinds(facts, in_window))
    early = [
        row
        for row in facts.unusual_transactions
        if row["topic"] == OFFSETS_TOPIC and row["alignment"] == "early_completion"
    ]
    if early:
        keep_markers = _make_version_filter(facts, _EARLY_ANSWER, _MARKER)
        yield from map(_describe_early, keep_markers(pa.Table.from_pylist(early)).to_pylist())


def _make_version_filter(
    facts: Facts, issue: int, columns: Sequence[str]
) -> Callable[[pa.Table], pa.Table]:
    """Makes a filter that drops rows whose broker is proven to have the fix, or for which the proof may be gone.

    A proof covers all brokers for some time, or one leader for its leader epoch. An exported topic has no leader
    epochs: there a proof covers the offsets after it.
    """
    if is_fixed(issue, parse_version(facts.config.kafka_version)):
        return lambda piece: piece[:0]
    versions = broker_versions.find_known(facts)
    fixed_leaders = find_fixed_leaders(broker_versions.find_formats(facts), OFFSETS_TOPIC, issue)

    def keep_exposed(piece: pa.Table) -> pa.Table:
        copies, partitions, leader_epochs, offsets, times = to_arrays(
            piece.select(columns)
        ).values()
        has_epoch, has_time = (piece[columns[at]].is_valid().to_numpy() for at in (2, 4))
        is_covered = np.zeros(len(piece), np.bool_)
        for rows in group_row_numbers(copies, partitions, leader_epochs):
            first = rows[0]
            brokers = versions[copies[first]]
            fixed_spans = brokers.spans(DEFECTS[issue].since)
            for from_ms, until_ms in [(NEVER, brokers.unknown_until_ms), *fixed_spans]:
                is_covered[rows] |= (
                    has_time[rows] & (times[rows] >= from_ms) & (times[rows] < until_ms)
                )
            leader = (copies[first], OFFSETS_TOPIC, partitions[first], leader_epochs[first])
            if leader in fixed_leaders:
                is_covered[rows] |= has_epoch[rows] | (offsets[rows] >= fixed_leaders[leader])
        return piece.filter(~is_covered)

    return keep_exposed


def _describe_window(subtotals: list[Row]) -> Iterator[Finding]:
    """Describes the windows of one group and producer, given how often each length occurred."""
    subtotals.sort(key=itemgetter("race_ms"))
    running_counts = np.cumsum([part["race_ms_count"] for part in subtotals])
    row = subtotals[0] | {
        "count": int(running_counts[-1]),
        "shortest": subtotals[0]["race_ms"],
        "median": subtotals[int(running_counts.searchsorted(running_counts[-1] / 2))]["race_ms"],
        "longest": subtotals[-1]["race_ms"],
        "within_10": sum(part["race_ms_count"] for part in subtotals if part["race_ms"] <= 10),
    }
    yield describe(
        row,
        label="window",
        title="{count:commit|commits} of group {group_id} came within {longest} ms of the previous marker",
        explanation="Producer {producer_id} sent {count:offset record|offset records} for group {group_id} "
        "shortly after its previous marker: shortest {shortest} ms, median {median} ms, longest {longest} ms, "
        "{within_10} within 10 ms. On brokers before 3.9.1 this is when KAFKA-17507 can happen; it does "
        "not say that it did.",
        advice=_ADVICE,
        refuted_by="brokers at 3.9.1, 4.0.0 or later, or the new group coordinator",
        topic=OFFSETS_TOPIC,
        producer_epoch=max(part["producer_epoch_max"] for part in subtotals),
        first_timestamp_ms=min(part["append_ms_min"] for part in subtotals),
        last_timestamp_ms=max(part["append_ms_max"] for part in subtotals),
        **pick(row, "producer_id", "group_id", partition="offsets_partition"),
    )


def _describe_bypass(row: Row) -> Finding:
    return describe(
        row,
        label="bypass",
        title="offset of {group_id} on {topic}-{partition} was committed before the previous marker",
        explanation="Record at offset {record_offset} commits {committed_offset} (before: "
        "{previous_committed_offset}), {race_ms} ms after the producer's previous marker.",
        advice=_ADVICE,
        refuted_by="brokers at 3.9.1, 4.0.0 or later",
        places=[cite_offsets(row, "record_offset", "commit")],
        **pick_commit(row),
    )


def _describe_early(row: Row) -> Finding:
    return describe(
        row,
        label="early_completion",
        title="offsets of {transactional_id} were declared complete before their marker (offset "
        "{marker_offset} of __consumer_offsets-{partition})",
        explanation="The coordinator wrote Complete* of the transaction begun at offset {transaction_offset} "
        "of __transaction_state-{coordinator_partition} before the marker at offset {marker_offset} was "
        "appended: the producer could commit the next offsets while these were still pending. The two "
        "times come from different brokers.",
        advice="Compare the clocks of the two brokers. If they agree and brokers from 3.7 to 3.9 run the new "
        "group coordinator, upgrade to 4.0.0 (KAFKA-17877: it could answer a marker too early).",
        refuted_by="clocks that differ by more than clock_skew_ms",
        places=[
            cite(row, "marker_offset", "marker"),
            cite_coordinator(row, "transaction_offset", "first record of the transaction"),
        ],
        **pick_marker(row),
    )


def _read_rewinds(facts: Facts, in_window: Query) -> list[Row]:
    """Reads the transactional commits that went back after a commit in a window. Reset tools use no transaction."""
    is_lower = field("committed_offset") < field("previous_committed_offset")
    is_rewind = is_lower & field("is_transactional") & field("previous_is_transactional")
    rows = facts.read_rows(silver.COMMITTED_OFFSET, where=is_rewind, outcome=["materialised"])
    rewinds = group_rows(rows, "copy", "offsets_partition", "previous_record_offset")
    only = {**in_window.only, "record_offset": {offset for *_, offset in rewinds}}
    return [
        lower | pick(higher, window_ms="race_ms", window_leader_epoch="leader_epoch")
        for higher in facts.read_table(in_window._replace(only=only)).to_pylist()
        for lower in rewinds[higher["copy"], higher["offsets_partition"], higher["record_offset"]]
    ]


def _find_regressions(facts: Facts, rewinds: list[Row]) -> list[Finding]:
    """Only a consumer of a new generation fetches its offset, so only it can have received a stale one."""
    partitions = facts.offsets_partitions if rewinds else {}
    by_group = group_rows(rewinds, "copy", "offsets_partition", "group_id")

    def is_generation(record: Row) -> bool:
        return record["record_type"] in GROUP_RECORDS and record["generation_or_epoch"] is not None

    def judge_group(generations: list[Row]) -> Iterator[Finding]:
        offsets = [generation["base_offset"] for generation in generations]
        for row in by_group[*partitions[generations[0]["replica_id"]], generations[0]["group_id"]]:
            first, last = row["previous_record_offset"], row["record_offset"]
            if between := [offset for offset in offsets if first <= offset <= last]:
                yield _describe_regression(row | {"generation_offset": max(between)})

    key = ("replica_id", "group_id")
    records = select_details(
        bronze.GROUP_METADATA, (*key, "base_offset"), partitions, is_generation
    )
    return facts.join(judge_group, key, records)


def _describe_regression(row: Row) -> Finding:
    now, before = row["leader_epoch"], row["window_leader_epoch"]
    is_reloaded = None not in (now, before) and now > before
    return describe(
        row,
        label="healed" if is_reloaded else "regression",
        title="{group_id} went back on {topic}-{partition} after a race window: "
        "{previous_committed_offset} -> {committed_offset}",
        explanation="The commit of {previous_committed_offset} (offset {previous_record_offset} of "
        "__consumer_offsets-{offsets_partition}) came {window_ms} ms after its producer's previous marker, under "
        "leader epoch {window_leader_epoch}. Then the group had a new generation (offset {generation_offset}), and the "
        "next commit, at offset {record_offset} under leader epoch {leader_epoch}, is {committed_offset}. A consumer "
        "that received a stale offset leaves these records, and so does a client that seeks back. A later leader "
        "has read the log again and answers correctly.",
        advice=_ADVICE,
        refuted_by="brokers at 3.9.1, 4.0.0 or later, the new group coordinator, or a client that sought back",
        places=[
            cite_offsets(row, "previous_record_offset", "higher commit, in the window"),
            cite_offsets(row, "generation_offset", "new generation of the group"),
            cite_offsets(row, "record_offset", "lower commit"),
        ],
        **pick_commit(row),
    )


def _explain_skip(facts: Facts) -> str | None:
    version = facts.config.kafka_version
    if all(is_fixed(issue, parse_version(version)) for issue in (_RACE, _EARLY_ANSWER)):
        return f"Kafka {version} has the fixes of KAFKA-17507 and KAFKA-17877"
    return None


def _explain_unjudged(facts: Facts) -> str | None:
    """Counts the commits in a window, of a time at which the brokers may have been old or new."""
    columns = ("copy", "append_ms", "race_ms", "is_before_marker")
    is_near = (field("race_ms") < facts.config.race_window_ms) | field("is_before_marker")
    count = 0
    for copy, brokers in broker_versions.find_known(facts).items():
        if brokers.unknown_until_ms > NEVER:
            is_unjudged = is_near & (field("append_ms") < brokers.unknown_until_ms)
            commits = Query(silver.COMMITTED_OFFSET, columns, is_unjudged, {"copy": [copy]})
            count += sum(row["count"] for row in facts.summarise(commits, ["copy"]))
    if not count:
        return None
    return (
        f"not judged for {format_count(count, 'older commit')}: the records are gone that would tell whether the "
        "brokers had the fix by then; give --kafka-version if they had"
    )


DETECTOR = Detector(
    CODE,
    (Need.CONSUMER_OFFSETS,),
    find,
    classes=CLASSES,
    explain_skip=_explain_skip,
    explain_unjudged=_explain_unjudged,
)
