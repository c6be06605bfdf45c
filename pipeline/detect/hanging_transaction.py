"""`hanging_transaction`: an open transaction that nobody will end.

Promise: A marker ends every transaction within its timeout (KIP-98). Until then, read_committed consumers stop at its
first offset, and the partition is not compacted (KIP-664).

Rule: Transactional batches have no marker, and the coordinator's log shows that none will come. That log has to
continue past the time at which the batches were written. This time is known from a later marker, the timestamp of an
offset commit, LogAppendTime, or an earlier copy that holds the batches. In a quiet partition, a checkpoint that names
both logs shows the order too. The owner is the transactional id that holds the producer id.
* `orphan_producer`: The producer id has no owner.
* `not_in_transaction`: The owner's transaction does not list the partition, or it is complete.
* `epoch_mismatch`: The owner has moved to a later epoch.
* `prepare_stuck`: The coordinator decided, but it sent no marker.
* `past_deadline`: The coordinator let the deadline pass.
* `snapshot_only`: No batch is left, no coordinator owns the transaction, and only the producer snapshot holds it open.
  This is info unless all coordinators were read.

Normal: A transaction may be open while its owner lists the partition and its deadline has not passed. A two-phase
commit may be open for any time. Nothing is reported that may have been in flight while running brokers were copied.

Refuted by: The marker, or a record of `__transaction_state` that lists the partition at that time, in a file that was
not copied or was copied too early.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from operator import itemgetter
from typing import Any

from pipeline.detect.common.detector import Detector, Need
from pipeline.detect.common.finding import Finding, cite, describe, fill, pick, pick_transaction
from pipeline.detect.common.open_transactions import (
    ENDS_WITH_MARKER,
    LATE,
    SKIPPED_PARTITION,
    add_deadlines,
    rate_open_transaction,
)
from pipeline.replay.coverage import NO_COORDINATOR, is_behind
from pipeline.replay.markers.txn_judgement import (
    LAST_EPOCH,
    LOST_ABORT,
    LOST_COMMIT,
    MAYBE_COMMITTED,
    SUCCEEDED,
)
from pipeline.silver import broker_versions
from pipeline.silver.facts import Facts, Row, group_rows, select_details
from pipeline.wire.sidecars.producer_snapshot import SnapshotEntry
from schemas import bronze, silver
from schemas.codes import OFFSETS_TOPIC

CODE = "hanging_transaction"
CLASSES = {
    ("critical", "proven"): {
        "orphan_producer": "no transactional id holds the producer id",
        "not_in_transaction": "the owner lists other partitions, or its transaction is complete",
        "epoch_mismatch": "the owner moved on to a later epoch",
        "prepare_stuck": "the coordinator decided, its marker never came",
        "past_deadline": "the coordinator was alive long past the deadline and did not abort",
    },
    ("critical, or info", "proven"): {
        "snapshot_only": "no batch is left, no coordinator owns it; only the producer snapshot holds it open; info "
        "where not every coordinator partition was read"
    },
    ("info, or major", "consistent_with"): {
        "owner_not_copied": "a partition of `__transaction_state` that may name its owner is not in the copy, or was "
        "copied too early; major once it is open for longer than any transaction may be"
    },
}
FIXED_IN = {
    "orphan_producer": "KIP-890: verification in 3.6, of offsets in 3.7; transaction.version 2 in 4.0",
    "not_in_transaction": "KIP-890: verification in 3.6, of offsets in 3.7; transaction.version 2 in 4.0; by a "
    "coordinator that skips partitions without a leader: KAFKA-20734, from 4.3.0 on, open in 4.4.0",
    "epoch_mismatch": "KIP-890: verification in 3.6, of offsets in 3.7; transaction.version 2 in 4.0",
    "prepare_stuck": "KAFKA-6052 in 1.0.2, 1.1.1, 2.0.0 (brokers on Windows); KAFKA-9749 in 2.5.0 (a failed disk); "
    "KAFKA-9777 in 2.6.0; KAFKA-16352 in 3.8.0; KAFKA-17877 in 4.0.0 (the new group coordinator)",
    "*": "no single defect",
}
_WHY = {
    "orphan_producer": "no transactional id holds this producer id",
    "owner_not_copied": "the coordinator partition of its owner is not in the copy, or was copied too early",
    "not_in_transaction": "its transactional id has no transaction that lists this partition",
    "epoch_mismatch": "its transactional id has moved on to a later epoch",
    "prepare_stuck": "the coordinator decided, but its marker never came",
    "past_deadline": "the coordinator was alive long past the transaction's deadline",
    "snapshot_only": "no batch of it is left, only the producer snapshot holds it open",
}
_ABORT = (
    "kafka-transactions.sh --bootstrap-server <host:port> abort --topic {topic:shell} --partition {partition} "
    "--start-offset {first_offset}"
)
_OLD_ABORT = (
    "kafka-transactions.sh --bootstrap-server <host:port> abort "
    "--topic {topic:shell} --partition {partition} --producer-id {producer_id} --producer-epoch {producer_epoch} "
    "--coordinator-epoch {coordinator_epoch}"
)
_CURRENT_EPOCH = "; if the broker refuses coordinator epoch 0, its log names the current one)"
"""The broker takes no epoch below that of the producer's last marker in the partition, which may not be in the copy."""
_ON_OLD_BROKERS = " (on brokers older than 3.0 instead, with the tools of Kafka 3.9: "
"""Brokers before 3.0 came without the tool, those before 2.8 refuse the one of Kafka 4."""
_CHECK_ON_OLD_BROKERS = (
    " (brokers older than 3.0 cannot describe it: there stop the producer of {transactional_id} first, wait until its "
    "transaction timeout is over, then, with the tools of Kafka 3.9: "
)
_COST = (
    "An abort hides its {record_count:record|records} from read_committed consumers for good: have them sent again "
    "where they matter. "
)
_COST_OF_COMMITS = (
    "An abort drops its offset commits, no record is lost: consumer group {groups} goes on from its last commit and "
    "reads again what follows, {places}. "
)
_COST_OF_UNNAMED_COMMITS = (
    "An abort drops its offset commits, no record is lost: the consumer group goes on from its last commit and reads "
    "again what follows. "
)
_COMMITS_NAMED = 3
"""The advice names at most this many pending commits."""
_PLAIN_NAME = re.compile(r"[A-Za-z0-9._-]+")
_COORDINATOR = (
    "CoordinatorId in the output of this command is that broker: kafka-transactions.sh --bootstrap-server "
    "<host:port> describe --transactional-id {transactional_id:shell}"
)
_DO_NOT_ABORT = (
    "Do not abort: it could tear a live transaction. Copy every partition of __transaction_state "
    "and audit again."
)
_NEXT_MARKER_DECIDES = (
    "The next marker of {transactional_id} in {topic}-{partition} decides them as well: a COMMIT shows them, an ABORT "
    "hides them for good. "
)
_SAVE = "First save the records at offsets {first_offset}..{last_offset} with a read_uncommitted consumer. "
_MAYBE_COMMITTED = (
    "These records may have been committed: the copy does not show that every commit of {transactional_id} got its "
    "marker here. Before anything else, save offsets {first_offset}..{last_offset} with a read_uncommitted consumer. "
)
_MAYBE_APPLIED = (
    "These offsets may have been committed: the copy does not show that every commit of {transactional_id} got its "
    "marker here. If they were, the group processes records twice after an abort. "
)
_KEEP_COMMITTED = (
    "Do not abort by hand: these records were committed, an abort hides them for good. "
    + _NEXT_MARKER_DECIDES
)
_KEEP_RUNNING = (
    "Do not stop or restart the application before it has committed a transaction with a record to "
    "{topic}-{partition}. " + SKIPPED_PARTITION
)
_NEVER_SHOWN = (
    "These records were committed, and no marker will ever show them: {transactional_id} has another producer id now. "
    + _SAVE
    + "Then end the transaction and have them sent again: "
)
_NEVER_APPLIED = (
    "These offsets were committed, and no marker will ever apply them: {transactional_id} has another producer id now. "
    "Set the group's offsets to the later ones before it starts, or it processes records twice. Run: "
)
_NEVER_ABORTED = (
    "These records were aborted, and no marker will come: "
    "{transactional_id} has another producer id now. Run: "
)
_LOST_ABORT = (
    "These records were aborted. "
    + _NEXT_MARKER_DECIDES
    + "Stop its application before it commits there, and end them first: "
)
_EPOCH_EXHAUSTED = (
    "Restarting the coordinator does not help: brokers from 4.0.0 to 4.2.2 can neither end nor abort a transaction of "
    "epoch 32767 (KAFKA-20090), and may leave others open that are over their timeout. Upgrade all brokers to 4.3.0 or "
    "later: the coordinator then aborts it, and its {record_count:record|records} have to be sent again. Where "
    "consumers cannot wait for that, stop the application, give it another transactional.id, and run: "
)
DESCRIBE_PRODUCERS = (3, 0)
"""First release whose brokers all answer DescribeProducers (KIP-664), with which an abort by offset begins."""
_OWNED_STATUSES = ("ongoing", "in_flight", "ambiguous")
"""Statuses of expected markers whose transaction may be open legally."""
_DESCRIBE = (
    "kafka-transactions.sh --bootstrap-server <host:port> describe --transactional-id "
    "{transactional_id:shell}; only when it does not list {topic}-{partition}: "
)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields partition transactions that were judged to hang, and those that only a snapshot still holds open."""
    hanging = [row for row in facts.unusual_transactions if row["judgement"] in (*_WHY, LATE)]
    new_copies = broker_versions.find_copies_at_least(facts, DESCRIBE_PRODUCERS)
    committers = {row["producer_id"] for row in hanging if row["topic"] == OFFSETS_TOPIC}
    commits = facts.read_rows(silver.COMMITTED_OFFSET, outcome=["pending"], producer_id=committers)
    pending = group_rows(commits, "copy", "offsets_partition", "producer_id")
    for row in add_deadlines(facts, hanging):
        cost = _explain_cost(row, pending[row["copy"], row["partition"], row["producer_id"]])
        yield _describe_hanging(row | {"cost": cost, "finds_offset": row["copy"] in new_copies})
    for row in _find_snapshot_only(facts):
        yield _describe_snapshot_only(row | {"finds_offset": row["copy"] in new_copies})


def _explain_cost(row: Row, commits: list[Row]) -> str:
    """Says what an abort costs: records, or in `__consumer_offsets` what the groups read again."""
    if row["topic"] != OFFSETS_TOPIC:
        return fill(_COST, row)
    names = [commit[column] for commit in commits for column in ("group_id", "topic")]
    if not names or not all(map(_PLAIN_NAME.fullmatch, names)):
        return _COST_OF_UNNAMED_COMMITS
    places = set()
    for commit in commits:
        template = (
            "{topic}-{partition} from {previous_committed_offset} instead of {committed_offset}"
        )
        if commit["previous_committed_offset"] is None:
            template = "{topic}-{partition} as auto.offset.reset says"
        places.add((commit["topic"], commit["partition"], fill(template, commit)))
    more = f" and {len(places) - _COMMITS_NAMED} more" if len(places) > _COMMITS_NAMED else ""
    return _COST_OF_COMMITS.format(
        groups=", ".join(sorted({commit["group_id"] for commit in commits})),
        places=", ".join(words for *_, words in sorted(places)[:_COMMITS_NAMED]) + more,
    )


def _describe_hanging(row: Row) -> Finding:
    label = "owner_not_copied" if row["judgement"] == LATE else row["judgement"]
    row = row | pick(row, producer_epoch="max_epoch", coordinator_epoch="coordinator_epoch_before")
    return describe(
        row | {"why": _WHY[label]},
        label=label,
        severity=rate_open_transaction(row["judgement"])[0],
        title="open transaction pins {topic}-{partition} at offset {first_offset}: {why}",
        explanation="Producer {producer_id} epoch {max_epoch} (transactional id {transactional_id}) wrote "
        "{batch_count:batch|batches}, {record_count:record|records}, from offset {first_offset} on, and no marker "
        "ends them: {why} ({reason}). read_committed consumers get nothing from "
        "offset {first_offset} on. {deadline}",
        advice=("{rescue} " if row["rescue"] else "") + _choose_advice(row, label),
        refuted_by="a __transaction_state record that lists the partition at that time, or the marker itself, in a "
        "file that was not copied or was copied earlier",
        places=[cite(row, "first_offset", "first batch of the open transaction")],
        producer_epoch=row["max_epoch"],
        last_timestamp_ms=row["after_ms"],
        **pick_transaction(row),
    )


def _choose_abort(row: Row, otherwise: str = _ON_OLD_BROKERS) -> str:
    """Chooses the template of the command. Unless all brokers are new, `otherwise` and the old command follow it."""
    if row["finds_offset"]:
        return _ABORT
    if row["coordinator_epoch"] is not None and row["coordinator_epoch"] >= 0:
        return _ABORT + otherwise + _OLD_ABORT + ")"
    return _ABORT + otherwise + _OLD_ABORT.replace("{coordinator_epoch}", "0") + _CURRENT_EPOCH


def _choose_advice(row: Row, label: str) -> str:
    """Chooses the template of the advice, by the reason of the judgement or else by the class."""
    is_offsets = row["topic"] == OFFSETS_TOPIC
    abort, checked_abort = _choose_abort(row), _DESCRIBE + _choose_abort(row, _CHECK_ON_OLD_BROKERS)
    never_ended = "{cost}" + _NEVER_APPLIED if is_offsets else _NEVER_SHOWN
    by_reason = {
        LOST_COMMIT: _KEEP_COMMITTED + ("" if is_offsets else _SAVE) + _KEEP_RUNNING,
        LOST_COMMIT + SUCCEEDED: never_ended + abort,
        LOST_ABORT: _LOST_ABORT + checked_abort,
        LOST_ABORT + SUCCEEDED: _NEVER_ABORTED + abort,
        LAST_EPOCH: _EPOCH_EXHAUSTED + _ABORT,
    }
    by_class = {
        "orphan_producer": "{cost}Run: " + abort,
        "not_in_transaction": "{cost}First: " + checked_abort,
        "owner_not_copied": _DO_NOT_ABORT,
        "epoch_mismatch": "{cost}End the old client first: it is a zombie, and find-hanging misses it while the id "
        "lists this partition. Then: " + checked_abort,
        "prepare_stuck": "Do not abort by hand: the outcome is decided. Bring the partition's leader back, then "
        "restart the broker that leads the coordinator's partition: it resends the markers on loading. "
        + _COORDINATOR,
        "past_deadline": "Look at the coordinator: its abort scan does not run or its appends fail. Restart the "
        "leader of its __transaction_state partition. " + _COORDINATOR,
    }
    if (row["reason"] or "").endswith(MAYBE_COMMITTED):
        return (_MAYBE_APPLIED if is_offsets else _MAYBE_COMMITTED) + by_class[label]
    return by_reason.get(row["reason"]) or by_class[label]


def _find_snapshot_only(facts: Facts) -> list[Row]:
    """Finds transactions that the snapshot at the log end holds open below the log start, and that nobody owns."""
    segments, coverage = group_rows(facts.segments, "replica_id"), facts.coverage
    log_ranges = {}
    for replica in facts.replicas:
        starts = {segment["first_offset"] for segment in segments[replica.replica_id]} - {None}
        log_start = max(min(starts, default=replica.log_end_offset), replica.log_start_offset or 0)
        if replica.is_replayed and log_start > 0:
            log_ranges[replica.replica_id] = log_start, replica.log_end_offset

    def is_open_below_start(entry: Row) -> bool:
        start, end = log_ranges[entry["replica_id"]]
        first_offset = entry["current_txn_first_offset"]
        return first_offset is not None and first_offset < start and entry["end_offset"] == end

    columns = ("replica_id", "end_offset", *SnapshotEntry._fields)
    candidates = select_details(
        bronze.SIDECAR, columns, log_ranges, is_open_below_start, entry_kind="producer_snapshot"
    )
    entries = facts.read_table(candidates).to_pylist()
    for entry in entries:
        replica = facts.replica_by_id[entry["replica_id"]]
        entry |= replica._asdict() | pick(entry, first_offset="current_txn_first_offset")
        # A coordinator that was not read beyond the end of the replica may own the transaction.
        entry["is_judged"] = is_behind(
            replica.read_until_ms,
            coverage.partitions[replica.copy, replica.topic, replica.partition],
            coverage.everything.get(replica.copy, NO_COORDINATOR),
            coverage.tolerances,
        )
    key = ("copy", "topic", "partition", "producer_id")
    producer_ids = {entry["producer_id"] for entry in entries}
    owned = facts.read_rows(
        silver.TRANSACTION_PARTITION, key, status=_OWNED_STATUSES, producer_id=producer_ids
    )
    explained = group_rows(
        [*owned, *(row for row in facts.unusual_transactions if row["is_open"])], *key
    )
    return [entry for entry in entries if itemgetter(*key)(entry) not in explained]


def _describe_snapshot_only(row: Row) -> Finding:
    return describe(
        row,
        label="snapshot_only",
        severity="critical" if row["is_judged"] else "info",
        certainty="proven" if row["is_judged"] else "consistent_with",
        title="only a producer snapshot holds a transaction of {topic}-{partition} open",
        explanation="The snapshot at offset {end_offset} holds a transaction of producer {producer_id} open "
        "since offset {current_txn_first_offset}, which the log no longer has. The LSO is clamped to the "
        "log start; consumers see nothing newer.",
        advice=_choose_abort(row) if row["is_judged"] else _DO_NOT_ABORT,
        refuted_by="a transaction of its owner that lists the partition; a batch or marker of this "
        "producer at or above the log start",
        **pick(row, "topic", "partition", "producer_id", "producer_epoch", "first_offset"),
    )


def _get_cause_key(finding: Row) -> tuple[Any, ...] | None:
    """A transaction that its coordinator has to end is one cause in all of its partitions."""
    key = itemgetter("class", "transactional_id", "producer_id", "producer_epoch")(finding)
    is_coordinators_job = finding["class"] in ("prepare_stuck", "past_deadline")
    return key if is_coordinators_job and finding["transactional_id"] is not None else None


DETECTOR = Detector(
    CODE,
    (Need.BATCHES,),
    find,
    classes=CLASSES,
    ending=ENDS_WITH_MARKER,
    not_in_id=("class", "transactional_id"),
    cause_rank=0,
    get_cause_key=_get_cause_key,
    kafka_issues={"prepare_stuck": (6052, 9749, 9777, 16352, 17877)},
)
