"""`committed_offset`: committed offsets of a consumer group that went back, are blocked or were lost.

Promise: A group's committed offset moves forward with what it has processed (KIP-98 for transactional commits; Kafka:
`OffsetMetadataManager`).

Rule: The audit replays `__consumer_offsets` for each group and partition.
* `regressed`: A commit took effect and is lower than the one that it replaces.
* `blocked`: A commit waits for the end of its transaction, so OffsetFetch with requireStable fails. It is as severe as
  that transaction.
* `mixed`: Plain and transactional commits take turns.
* `beyond_end`: The committed offset lies past the log end of every replica, in a copy whose files all show the same
  moment.
* `no_group`: The group was deleted while its transactional commit waited for the marker, and it did not come back. The
  new group coordinator returns offsets only for groups that exist (KAFKA-19163).
* `deleted_at_join`: An offset older than a day was deleted in the five minutes before a briefly empty group got members
  again. Old brokers let offsets expire during that rebalance (KAFKA-13636). It is info, because a deletion by an
  administrator looks the same.

Normal: Reset tools go back with a plain commit, so that is only info. Offsets may begin again after they were removed
together with their topic. A later plain commit may overtake a pending one.

Refuted by: A tombstone between the two commits that is not in the copy.
"""

from __future__ import annotations

from bisect import bisect
from collections import defaultdict
from collections.abc import Iterator
from functools import partial
from operator import itemgetter

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow.compute import field

from pipeline.detect.common.detector import Cause, Detector, Ending, Need
from pipeline.detect.common.finding import Finding, cite_offsets, describe, pick, pick_commit
from pipeline.detect.common.open_transactions import (
    HANGING,
    add_deadlines,
    advise_deciding,
    contains_offset,
    rate_open_transaction,
)
from pipeline.silver.facts import Facts, Row, select_details
from pipeline.silver.joins import Query
from schemas import bronze, silver
from schemas.codes import OFFSETS_TOPIC

CODE = "committed_offset"
CLASSES = {
    ("minor, or info", "proven"): {
        "regressed": "a commit below the one it replaces; info when it is a plain one"
    },
    ("critical, or info", "proven"): {
        "blocked": "offsets wait for the end of a transaction; info while that is legally open"
    },
    ("info", "proven"): {"mixed": "plain and transactional commits take turns"},
    ("minor", "proven"): {"beyond_end": "committed past the end of every replica"},
    ("major", "consistent_with"): {
        "no_group": "the group was deleted while its commit waited for the marker: the broker has no offset"
    },
    ("info", "consistent_with"): {
        "deleted_at_join": "an old offset was deleted just as the group got members again"
    },
}
FIXED_IN = {
    "no_group": "KAFKA-19163 in 4.0.1, 4.1.0 (the new group coordinator)",
    "deleted_at_join": "KAFKA-13636 in 2.8.2, 3.0.1, 3.1.1, 3.2.0 (brokers from 2.4 on)",
    "*": "no defect by itself",
}
_HANGS = "End the transaction as the finding hanging_transaction of this producer in __consumer_offsets says."
_LEGAL = (
    "Nothing yet: the transaction is not known to have passed its timeout. Its coordinator ends it at its timeout "
    "(transaction.timeout.ms); audit a later copy."
)
_KEY = ["copy", "group_id", "topic", "partition"]
_GENERATION = ("base_offset", "member_count", "generation_or_epoch", "max_timestamp_ms")
_RETENTION_MS = 86_400_000
"""The shortest default that `offsets.retention.minutes` ever had."""
_REBALANCE_MS = 300_000
"""The default of `max.poll.interval.ms`, which limits a rebalance."""


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each record; for `mixed`, one for each group and partition."""
    open_rows = [
        row
        for row in facts.unusual_transactions
        if row["topic"] == OFFSETS_TOPIC and row["is_open"]
    ]
    open_transactions = {
        (row["copy"], row["partition"], row["producer_id"]): row
        for row in add_deadlines(facts, open_rows)
    }
    is_lower = field("committed_offset") < field("previous_committed_offset")
    is_unusual = field("outcome").isin(["pending", "no_group"]) | (
        (field("outcome") == "materialised") & is_lower
    )
    for row in facts.read_rows(silver.COMMITTED_OFFSET, where=is_unusual):
        if row["outcome"] == "pending":
            key = (row["copy"], row["offsets_partition"], row["producer_id"])
            yield describe_blocked(row, open_transactions.get(key, {}))
        elif row["outcome"] == "no_group":
            yield _describe_no_group(row)
        else:
            yield _describe_regressed(row)
    yield from _find_deleted_at_join(facts)
    yield from _find_mixed(facts)
    yield from _find_beyond_end(facts)


def _describe_no_group(row: Row) -> Finding:
    return describe(
        row,
        label="no_group",
        title="{group_id} has no committed offset for {topic}-{partition}: the group was deleted too early",
        explanation="Producer {producer_id} committed offset {committed_offset} for group {group_id}. The group was "
        "deleted before the marker came, and nothing shows that it exists again. The new group coordinator then says "
        "that there is no committed offset, also after a restart; the older one does so until it reads the log again.",
        advice="Before a consumer of this group starts, commit the offset again; otherwise it may begin where "
        "auto.offset.reset says: kafka-consumer-groups.sh --bootstrap-server <host:port> --group {group_id:shell} "
        "--topic {topic:shell}:{partition} --reset-offsets --to-offset {committed_offset} --execute",
        refuted_by="a later commit or generation of the group that is not in the copy",
        places=[
            cite_offsets(row, "record_offset", "commit"),
            cite_offsets(row, "marker_offset", "its marker, after the group's deletion"),
        ],
        **pick_commit(row),
    )


def _describe_regressed(row: Row) -> Finding:
    """It is never major: `offset_race` reports the defect of the broker, and one cause would count twice."""
    return describe(
        row,
        label="regressed",
        severity="minor" if row["is_transactional"] else "info",
        title="{group_id} went back on {topic}-{partition}: {previous_committed_offset} -> {committed_offset}",
        explanation="Group {group_id} had committed {previous_committed_offset} for {topic}-{partition}; the "
        "record at offset {record_offset} of __consumer_offsets-{offsets_partition} committed "
        "{committed_offset}.",
        advice="Ask the application whether it meant to go back. If a consumer started from the lower offset, what "
        "lies between the two was processed twice.",
        refuted_by="a tombstone between the two commits that is not in the copy",
        places=[
            cite_offsets(row, "previous_record_offset", "higher commit"),
            cite_offsets(row, "record_offset", "lower commit"),
        ],
        **pick_commit(row),
    )


def describe_blocked(row: Row, transaction: Row) -> Finding:
    """Makes the finding about a pending row of `silver.committed_offset` and its open transaction."""
    judgement = transaction.get("judgement")
    severity, certainty = rate_open_transaction(judgement)
    hangs = f" and will not end by itself ({judgement})" if judgement in HANGING else ""
    return describe(
        row | {"hangs": hangs, "deadline": " " + transaction["deadline"] if transaction else ""},
        label="blocked",
        severity=severity,
        certainty=certainty,
        title="{group_id} cannot fetch {topic}-{partition}: offset {committed_offset} is pending",
        explanation="Producer {producer_id} committed offset {committed_offset} for group {group_id} inside a "
        "transaction that is still open{hangs}.{deadline} OffsetFetch with requireStable answers "
        "UNSTABLE_OFFSET_COMMIT until it ends.",
        advice=(advise_deciding(transaction) or _LEGAL) if severity == "info" else _HANGS,
        refuted_by="the marker, in a file that was copied too early",
        places=[cite_offsets(row, "record_offset", "pending commit")],
        transactional_id=transaction.get("transactional_id"),
        **pick_commit(row),
    )


def _find_deleted_at_join(facts: Facts) -> Iterator[Finding]:
    """While the first member joined, `GroupMetadata.removeExpiredOffsets` took all topics for unsubscribed."""
    tombstones = _read_tombstones_at_join(facts)
    place = ("copy", "offsets_partition", "record_offset")
    commits = facts.read_rows(
        silver.COMMITTED_OFFSET,
        (*place, "commit_timestamp_ms"),
        record_offset={row["previous_record_offset"] for row in tombstones},
    )
    commit_times = {itemgetter(*place)(row): row["commit_timestamp_ms"] for row in commits}
    for row in tombstones:
        commit_ms = commit_times.get(
            (row["copy"], row["offsets_partition"], row["previous_record_offset"])
        )
        if commit_ms is not None and row["append_ms"] - commit_ms >= _RETENTION_MS:
            yield describe(
                row,
                label="deleted_at_join",
                title="the offset of {group_id} for {topic}-{partition} was deleted just before a member joined",
                explanation="Group {group_id} had committed {previous_committed_offset} more than a day earlier. That "
                "offset was deleted although the group had been empty for less than a day, and the group had members "
                "again within five minutes. A consumer without an offset begins where auto.offset.reset says.",
                advice="Nothing to do if somebody deleted the offset or the topic, or if the group no longer reads it. "
                "Otherwise check whether the group skipped records from offset {previous_committed_offset} on, or "
                "processed earlier ones twice.",
                refuted_by="a deletion of the offset or of the topic by an administrator at that time",
                places=[
                    cite_offsets(row, "previous_record_offset", "commit"),
                    cite_offsets(row, "record_offset", "its tombstone"),
                ],
                **pick_commit(row),
            )


def _read_tombstones_at_join(facts: Facts) -> list[Row]:
    """Reads the tombstones of offsets between an empty generation of a classic group and its next one."""
    table = silver.COMMITTED_OFFSET
    deletes_commit = field("previous_record_offset").is_valid() & field("append_ms").is_valid()
    tombstones = Query(table, table.names, deletes_commit, {"outcome": ["deleted"]})
    group_ids = {row["group_id"] for row in facts.summarise(tombstones, ["group_id"])}
    if not group_ids:
        return []
    partitions = facts.offsets_partitions
    generations = select_details(
        bronze.GROUP_METADATA,
        ("replica_id", "group_id", *_GENERATION),
        partitions,
        lambda row: row["group_id"] in group_ids and None not in itemgetter(*_GENERATION)(row),
        protocol_type="consumer",
    )
    return facts.join(partial(_keep_at_join, partitions), ["group_id"], tombstones, generations)


def _keep_at_join(
    partitions: dict[int, tuple[int, int]], tombstones: list[Row], generations: list[Row]
) -> Iterator[Row]:
    histories = defaultdict(list)
    for generation in sorted(generations, key=itemgetter("base_offset")):
        histories[partitions[generation["replica_id"]]].append(generation)
    for row in tombstones:
        history = histories[row["copy"], row["offsets_partition"]]
        index = bisect(history, row["record_offset"], key=itemgetter("base_offset"))
        if 0 < index < len(history):
            before, after = history[index - 1 : index + 1]
            if (
                before["member_count"] == 0 < after["member_count"]
                # A group that was deleted as a whole counts its generations from 1 again.
                and after["generation_or_epoch"] > before["generation_or_epoch"]
                and row["append_ms"] - before["max_timestamp_ms"] < _RETENTION_MS
                and after["max_timestamp_ms"] - row["append_ms"] <= _REBALANCE_MS
            ):
                yield row


def _find_mixed(facts: Facts) -> Iterator[Finding]:
    kinds = ("is_transactional", "previous_is_transactional")
    columns = (*_KEY, *kinds, "record_offset", "offsets_partition")
    is_turn = field(kinds[0]) != field(kinds[1])
    turns = Query(silver.COMMITTED_OFFSET, columns, is_turn, {"outcome": ["materialised"]})
    for row in facts.summarise(turns, _KEY, order=["record_offset"], first=["offsets_partition"]):
        yield describe(
            row,
            label="mixed",
            title="{group_id} commits {topic}-{partition} with and without transactions",
            explanation="Plain and transactional commits took turns {count:time|times}, first at offset "
            "{record_offset}.",
            advice="Commit the offsets of a partition in one way only, inside transactions or without them: a plain "
            "commit overtakes a pending one.",
            refuted_by="nothing: both kinds of record are in the log",
            places=[cite_offsets(row, "record_offset", "first turn")],
            **pick(row, "topic", "partition", "group_id", first_offset="record_offset"),
        )


def _find_beyond_end(facts: Facts) -> list[Finding]:
    log_ends: dict[tuple[int, str, int], int] = defaultdict(int)
    for replica in facts.replicas:
        if replica.is_one_instant:
            key = (replica.copy, replica.topic, replica.partition)
            log_ends[key] = max(log_ends[key], replica.log_end_offset)

    def judge_last_commit(commits: list[Row]) -> Iterator[Finding]:
        row = max(commits, key=itemgetter("record_offset"))
        log_end = log_ends.get((row["copy"], row["topic"], row["partition"]))
        if log_end is not None and (row["committed_offset"] or 0) > log_end:
            yield describe(
                row | {"log_end_offset": log_end},
                label="beyond_end",
                title="{group_id} committed {committed_offset} on {topic}-{partition}, which ends at {log_end_offset}",
                explanation="The committed offset {committed_offset} lies past the log end {log_end_offset} of every "
                "replica: the log lost its tail or was recreated.",
                advice="Look for an unclean leader election or a deleted topic; reset the group before it reads again.",
                refuted_by="a replica with a later end that is not in the copy",
                places=[cite_offsets(row, "record_offset", "commit")],
                **pick(row, "topic", "partition", "group_id", first_offset="record_offset"),
            )

    commits = Query(
        silver.COMMITTED_OFFSET,
        (*_KEY, "committed_offset", "record_offset", "offsets_partition"),
        only={"outcome": ("materialised", "deleted", "no_group")},
        prepare=_keep_last_commits,
    )
    return facts.join(judge_last_commit, _KEY, commits) if log_ends else []


def _keep_last_commits(piece: pa.Table) -> pa.Table:
    newest = piece.group_by(_KEY).aggregate([("record_offset", "max")])["record_offset_max"]
    return piece.filter(pc.is_in(piece["record_offset"], value_set=newest))


def _is_blocking(hanging: Row, finding: Row) -> bool:
    is_candidate = finding["class"] == "blocked" and hanging["topic"] == OFFSETS_TOPIC
    return is_candidate and contains_offset(hanging, finding)


DETECTOR = Detector(
    CODE,
    (Need.CONSUMER_OFFSETS,),
    find,
    classes=CLASSES,
    caused_by=Cause("hanging_transaction", _is_blocking),
    ending=Ending(
        silver.COMMITTED_OFFSET,
        field("outcome") != "pending",
        key=("topic", "partition", "group_id"),
        offset="record_offset",
        label="blocked",
    ),
    kafka_issues={"no_group": (19163,), "deleted_at_join": (13636,)},
)
