"""`hanging_transaction`: an open transaction that nobody will end.

Promise: A marker ends every transaction within its timeout (KIP-98). Until then, read_committed consumers stop at its
first offset, and the partition is not compacted (KIP-664).

Rule: Transactional batches have no marker, and the coordinator's log shows that none will come. That log has to
continue past the time at which the batches were written. This time is known from a later marker, the timestamp of an
offset commit, LogAppendTime, or an earlier copy that holds the batches. In a quiet partition, a checkpoint that names
both logs shows the order too. The owner is the transactional id that holds the producer id. The time of
the copy counts only for a replica that is shown to have been in sync. Where the first batch is deleted, the newest
producer snapshot and the batches after it decide, as they do for a broker.
* `orphan_producer`: The producer id has no owner.
* `not_in_transaction`: The owner's transaction does not list the partition, or it is complete.
* `epoch_mismatch`: The owner has moved to a later epoch.
* `prepare_stuck`: The coordinator decided, but it sent no marker.
* `past_deadline`: The coordinator let the deadline pass.
* `snapshot_only`: No batch is left, no coordinator owns the transaction, and only the producer snapshot holds it open.
  This is info unless all coordinators were read.

Normal: A transaction may be open while its owner lists the partition and its deadline has not passed. A two-phase
commit may be open for any time. Nothing is reported that may have been in flight while running brokers were copied.
But if no transaction of the coordinator accounts for it, the verdict is unknown, with the step that decides it.

Refuted by: The marker, or a record of `__transaction_state` that lists the partition at that time, in a file that was
not copied or was copied too early.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import Any

from pipeline.coverage.visits import find_visits
from pipeline.detect.common.detector import Detector, Need
from pipeline.detect.common.finding import Finding, cite, describe, fill, pick, pick_transaction
from pipeline.detect.common.open_transactions import (
    ENDS_WITH_MARKER,
    LATE,
    SKIPPED_PARTITION,
    UNDECIDED,
    add_deadlines,
    choose_deciding_step,
    name_possible_hangs,
    rate_open_transaction,
)
from pipeline.detect.common.visited import list_unreplayed, list_visit_doubts
from pipeline.model.text import format_count, sanitise
from pipeline.replay.markers.txn_judgement import (
    LAST_EPOCH,
    LOST_ABORT,
    LOST_COMMIT,
    MAYBE_COMMITTED,
    SUCCEEDED,
)
from pipeline.replay.markers.visit_judgement import LISTED_LATER, OUTCOME_UNKNOWN
from pipeline.silver import broker_versions
from pipeline.silver.facts import Facts, Row, group_rows
from schemas import silver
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
_ON_OLD_BROKERS = (
    " (brokers older than 3.0 cannot list transactions: there wait for transaction.max.timeout.ms, and only if the "
    "last stable offset has not moved, with the tools of Kafka 3.9: "
)
"""Brokers before 3.0 came without the tool, those before 2.8 refuse the one of Kafka 4."""
_CHECK_ON_OLD_BROKERS = (
    " (brokers older than 3.0 cannot describe it: there stop the producer of {transactional_id} first, wait until its "
    "transaction timeout is over, then, with the tools of Kafka 3.9: "
)
_COST = (
    "An abort hides its {record_count:record|records} from read_committed consumers for good: have them sent again "
    "where they matter. "
)
_COST_OF_UNCOUNTED = _COST.replace("{record_count:record|records}", "records")
_COST_OF_DELETED = "Its records are already deleted, so an abort hides none. "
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
_DO_NOT_ABORT = "Do not abort: it could tear a live transaction. To decide, {step}."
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
_OUTCOME_UNKNOWN = (
    "The cluster's present state cannot show whether these records were committed and only their marker was lost; a "
    "whole audit with the history in __transaction_state can. "
)
_SAVE_IF_WANTED = "If they matter, save them first with a read_uncommitted consumer. "
_LISTED_LATER = (
    "Do not abort: {transactional_id} has a live transaction in this partition, which an abort could tear. "
    + _NEXT_MARKER_DECIDES
    + "End the old client if it still runs."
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
    + "Then end the transaction and have them sent again. Check: "
)
_NEVER_APPLIED = (
    "These offsets were committed, and no marker will ever apply them: {transactional_id} has another producer id now. "
    "Set the group's offsets to the later ones before it starts, or it processes records twice. Check: "
)
_NEVER_ABORTED = (
    "These records were aborted, and no marker will come: "
    "{transactional_id} has another producer id now. Check: "
)
_LOST_ABORT = (
    "These records were aborted. "
    + _NEXT_MARKER_DECIDES
    + "Stop its application before it commits there, and end them first. Check: "
)
_EPOCH_EXHAUSTED = (
    "Restarting the coordinator does not help: brokers from 4.0.0 to 4.2.2 can neither end nor abort a transaction of "
    "epoch 32767 (KAFKA-20090), and may leave others open that are over their timeout. Upgrade all brokers to 4.3.0 or "
    "later: the coordinator then aborts it, and its records have to be sent again. Where "
    "consumers cannot wait for that, stop the application, give it another transactional.id, and check: "
)
DESCRIBE_PRODUCERS = (3, 0)
"""First release whose brokers all answer DescribeProducers (KIP-664), with which an abort by offset begins."""
_LIST = "kafka-transactions.sh --bootstrap-server <host:port> list"
_DESCRIBE = "kafka-transactions.sh --bootstrap-server <host:port> describe --transactional-id {transactional_id:shell}"
_CHECK_OWNER = (
    _DESCRIBE
    + '; if it lists {topic}-{partition}, the transaction is alive: do not abort. "could not be found" means '
    "that the id has expired; any other error proves nothing. Only if it does not list the partition, or has expired: "
)
_CHECK_NO_OWNER = (
    _LIST
    + "; if a row has ProducerId {producer_id}, the transaction may be alive: do not abort. An error, or an "
    "offline partition of __transaction_state, proves nothing. Only if no row has it: "
)
_CHECK_UNNAMED_OWNER = (
    _LIST
    + "; describe the TransactionalId of the row with ProducerId {producer_id}, not the name in this report, "
    'which "could not be found". If that lists the partition, the transaction is alive: do not abort. An error proves '
    "nothing. Only if it does not list the partition, or there is no such row: "
)
"""A pseudonym or an escaped name would look like an id that has expired."""
_CHECK_LAST_EPOCH = (
    _DESCRIBE
    + '; after an error ("could not be found" too), another state or another epoch, do not abort. Only if it '
    "is still Ongoing with ProducerEpoch 32767: "
)
_WITHOUT_OWNER = ("orphan_producer", "not_in_transaction", "epoch_mismatch", "owner_not_copied")


def find(facts: Facts) -> Iterator[Finding]:
    """Yields partition transactions that were judged to hang."""
    hanging = [row for row in facts.unusual_transactions if row["judgement"] in (*_WHY, LATE)]
    new_copies = broker_versions.find_copies_at_least(facts, DESCRIBE_PRODUCERS)
    committers = {row["producer_id"] for row in hanging if row["topic"] == OFFSETS_TOPIC}
    commits = facts.read_rows(silver.COMMITTED_OFFSET, outcome=["pending"], producer_id=committers)
    pending = group_rows(commits, "copy", "offsets_partition", "producer_id")
    # Brokers that have answered a visit know DescribeProducers.
    visited = {copy for copy, visit in find_visits(facts.plan).items() if visit.examined}
    unreplayed = [row for row in list_unreplayed(facts) if row["judgement"] in _WHY]
    for row in add_deadlines(facts, hanging) + unreplayed:
        yield describe_hanging(
            row,
            pending[row["copy"], row["partition"], row["producer_id"]],
            finds_offset=row["copy"] in {*new_copies, *visited},
            is_redacted=facts.config.redact,
        )


def _list_undecided(facts: Facts) -> Iterator[str]:
    """Names the open transactions that may hang, with one sentence for each step that decides some.

    Of several copies of a partition the newest counts, because it shows what became of the others' transactions.
    """
    newest_ms: dict[int, int] = defaultdict(int)
    for replica in facts.replicas:
        newest_ms[replica.copy] = max(newest_ms[replica.copy], replica.read_until_ms or 0)
    replayed = [replica for replica in facts.replicas if replica.is_replayed]
    replayed.sort(key=lambda replica: (newest_ms[replica.copy], replica.copy))
    newest = {(replica.topic, replica.partition): replica for replica in replayed}
    by_step = defaultdict(set)
    for row in facts.unusual_transactions:
        if row["judgement"] in UNDECIDED:
            topic, partition, offset = place = row["topic"], row["partition"], row["first_offset"]
            log = newest[topic, partition]
            if log.copy == row["copy"] or log.log_end_offset <= offset:
                by_step[choose_deciding_step(facts, row)].add(place)
    for step, places in sorted(by_step.items()):
        yield (
            f"{name_possible_hangs(places)} ({format_count(len(places), 'open transaction')} that no copied "
            f"coordinator accounts for). To decide, {step}"
        )


def _explain_cost(row: Row, commits: Sequence[Row]) -> str:
    """Says what an abort costs: records, or in `__consumer_offsets` what the groups read again."""
    if row["topic"] != OFFSETS_TOPIC:
        uncounted = {None: _COST_OF_UNCOUNTED, 0: _COST_OF_DELETED}
        return uncounted.get(row["record_count"]) or fill(_COST, row)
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


def describe_hanging(
    row: Row, commits: Sequence[Row] = (), *, finds_offset: bool = True, is_redacted: bool = False
) -> Finding:
    """Makes the finding about an open row of `silver.partition_txn` with the texts of `add_deadlines`.

    Args:
        row: Its counts are None if they are unknown.
        commits: Its pending rows of `silver.committed_offset`.
        finds_offset: All brokers can find a transaction by its first offset.
        is_redacted: The transactional id is a pseudonym.
    """
    label = "owner_not_copied" if row["judgement"] == LATE else row["judgement"]
    shown = (
        "snapshot_only" if row["batch_count"] == 0 and row["judgement"] in _WITHOUT_OWNER else label
    )
    name = row["transactional_id"] or ""
    row = row | pick(row, producer_epoch="max_epoch", coordinator_epoch="coordinator_epoch_before")
    row |= {"cost": _explain_cost(row, commits), "finds_offset": finds_offset, "why": _WHY[shown]}
    row["has_true_id"] = bool(name) and not is_redacted and sanitise(name) == name
    size = (
        "{batch_count:batch|batches}, {record_count:record|records},"
        if row["batch_count"]
        else "records"
    )
    return describe(
        row,
        label=shown,
        severity=rate_open_transaction(row["judgement"])[0],
        certainty="consistent_with" if label == "owner_not_copied" else "proven",
        title="open transaction pins {topic}-{partition} at offset {first_offset}: {why}",
        explanation="Producer {producer_id} epoch {max_epoch} (transactional id {transactional_id}) wrote "
        + size
        + " from offset {first_offset} on, and no marker ends them: {why} ({reason}). read_committed consumers get "
        "nothing from offset {first_offset} on. {deadline}",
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
    check = _CHECK_OWNER if row["has_true_id"] else _CHECK_UNNAMED_OWNER
    abort_owned = check + _choose_abort(row, _CHECK_ON_OLD_BROKERS)
    abort_unowned = _CHECK_NO_OWNER + _choose_abort(row)
    never_ended = "{cost}" + _NEVER_APPLIED if is_offsets else _NEVER_SHOWN
    by_reason = {
        LOST_COMMIT: _KEEP_COMMITTED + ("" if is_offsets else _SAVE) + _KEEP_RUNNING,
        LOST_COMMIT + SUCCEEDED: never_ended + abort_unowned,
        LOST_ABORT: _LOST_ABORT + abort_owned,
        LOST_ABORT + SUCCEEDED: _NEVER_ABORTED + abort_unowned,
        LISTED_LATER: _LISTED_LATER,
        LAST_EPOCH: _EPOCH_EXHAUSTED + _CHECK_LAST_EPOCH + _ABORT,
    }
    by_class = {
        "orphan_producer": "{cost}First: " + abort_unowned,
        "not_in_transaction": "{cost}First: " + abort_owned,
        "owner_not_copied": _DO_NOT_ABORT,
        "epoch_mismatch": "{cost}End the old client first: it is a zombie, and find-hanging misses it while the id "
        "lists this partition. Then: " + abort_owned,
        "prepare_stuck": "Do not abort by hand: the outcome is decided. Bring the partition's leader back, then "
        "restart the broker that leads the coordinator's partition: it resends the markers on loading. "
        + _COORDINATOR,
        "past_deadline": "Look at the coordinator: its abort scan does not run or its appends fail. Restart the "
        "leader of its __transaction_state partition. " + _COORDINATOR,
    }
    if (row["reason"] or "").endswith(MAYBE_COMMITTED):
        return (_MAYBE_APPLIED if is_offsets else _MAYBE_COMMITTED) + by_class[label]
    if (row["reason"] or "").endswith(OUTCOME_UNKNOWN):
        can_save = not is_offsets and row["batch_count"] != 0
        return _OUTCOME_UNKNOWN + (_SAVE_IF_WANTED if can_save else "") + by_class[label]
    return by_reason.get(row["reason"]) or by_class[label]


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
    doubts={
        "open transactions that may hang": _list_undecided,
        "answers that the cluster did not give": list_visit_doubts,
    },
    get_cause_key=_get_cause_key,
    kafka_issues={"prepare_stuck": (6052, 9749, 9777, 16352, 17877)},
)
