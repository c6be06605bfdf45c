"""`hanging_transaction`: an open transaction that nobody will end.

Promise: A marker ends every transaction within its timeout (KIP-98). Until then, read_committed consumers stop at its
first offset, and the partition is not compacted (KIP-664).

Rule: Transactional batches have no marker, and the coordinator's log shows that none will come. That log has to
continue past the time at which the batches were written. This time is known from a later marker, the timestamp of an
offset commit, LogAppendTime, or an earlier copy that holds the batches. In a quiet partition, a checkpoint that names
both logs shows the order too. The owner is the transactional id that holds the producer id. The time of
the copy counts only for a replica that is shown to have been in sync. Where the first batch is deleted, the newest
producer snapshot and the batches after it decide, as they do for a broker.
The advice depends on whether the records were committed, which `record_outcome` states. They are `not_committed` only
if the coordinator's history is unbroken since before the first batch, and each commit that lists the partition has its
marker. They are `committed` only if every batch belongs to a commit whose marker was lost. Otherwise that is `unknown`.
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

from collections import defaultdict
from collections.abc import Hashable, Iterator
from dataclasses import replace
from operator import attrgetter

from pipeline.coverage.doubts import Doubt, make_hang_doubt
from pipeline.coverage.visits import find_visits
from pipeline.detect.common.detector import Detector, Need
from pipeline.detect.common.hanging_advice import Hang, join_instructions
from pipeline.detect.common.open_transactions import (
    ENDS_WITH_MARKER,
    LATE,
    UNDECIDED,
    choose_deciding_step,
    list_outlooks,
    rate_open_transaction,
)
from pipeline.detect.common.rows import (
    UNUSUAL_COMMITS,
    UNUSUAL_TXNS,
)
from pipeline.detect.common.visited import list_unreplayed, list_visit_doubts
from pipeline.model.advice import Advice
from pipeline.model.finding import (
    CONSISTENT_WITH,
    CRITICAL,
    INFO,
    MAJOR,
    PROVEN,
    Finding,
    FindingClass,
)
from pipeline.model.text import (
    format_count,
    format_value,
    plural,
)
from pipeline.silver import broker_versions
from pipeline.silver.facts import Facts, group_rows

CODE = "hanging_transaction"
CLASSES = (
    FindingClass(
        "orphan_producer", (CRITICAL,), PROVEN, "no transactional id holds the producer id"
    ),
    FindingClass(
        "not_in_transaction",
        (CRITICAL,),
        PROVEN,
        "the owner lists other partitions, or its transaction is complete",
    ),
    FindingClass("epoch_mismatch", (CRITICAL,), PROVEN, "the owner moved on to a later epoch"),
    FindingClass(
        "prepare_stuck", (CRITICAL,), PROVEN, "the coordinator decided, its marker never came"
    ),
    FindingClass(
        "past_deadline",
        (CRITICAL,),
        PROVEN,
        "the coordinator was alive long past the deadline and did not abort",
    ),
    FindingClass(
        "snapshot_only",
        (CRITICAL, INFO),
        PROVEN,
        "no batch is left, no coordinator owns it; only the producer snapshot holds it open; info "
        "where not every coordinator partition was read",
    ),
    FindingClass(
        "owner_not_copied",
        (INFO, MAJOR),
        CONSISTENT_WITH,
        "a partition of `__transaction_state` that may name its owner is not in the copy, or was "
        "copied too early; major once it is open for longer than any transaction may be",
    ),
)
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
DESCRIBE_TRANSACTIONS = (3, 0)
"""The first release that can list and describe transactions (KIP-664), which the check before an abort needs."""
_WITHOUT_OWNER = ("orphan_producer", "not_in_transaction", "epoch_mismatch", "owner_not_copied")


def find(facts: Facts) -> Iterator[Finding]:
    """Yields partition transactions that were judged to hang."""
    hanging = [txn for txn in facts.select(UNUSUAL_TXNS) if txn.judgement in (*_WHY, LATE)]
    new_copies = broker_versions.find_copies_at_least(facts, DESCRIBE_TRANSACTIONS)
    pending = group_rows(
        (commit for commit in facts.select(UNUSUAL_COMMITS) if commit.outcome == "pending"),
        attrgetter("copy", "offsets_partition", "producer_id"),
    )
    visits = find_visits(facts.plan)
    unreplayed = [outlook for outlook in list_unreplayed(facts) if outlook.txn.judgement in _WHY]
    for outlook in [*list_outlooks(facts, hanging), *unreplayed]:
        txn, seen, visit = outlook.txn, outlook.seen, visits.get(outlook.txn.copy)
        # Kafka 2.8 answers the leaders' part of a visit, but not that of the coordinators.
        was_described = seen is not None and seen.doubt is None
        yield describe_hanging(
            Hang(
                outlook,
                commits=pending[txn.copy, txn.partition, txn.producer_id],
                has_new_brokers=was_described or txn.copy in new_copies,
                is_redacted=facts.config.redact,
                has_config=bool(facts.config.cluster.command_config),
                sasl_mechanism=visit.sasl_mechanism if visit else None,
            )
        )


def _list_undecided(facts: Facts) -> Iterator[Doubt]:
    """Names the open transactions that may hang, with one doubt for each step that decides some.

    Of several copies of a partition the newest counts, because it shows what became of the others' transactions.
    """
    newest_ms: dict[int, int] = defaultdict(int)
    for replica in facts.replicas:
        newest_ms[replica.copy] = max(newest_ms[replica.copy], replica.read_until_ms or 0)
    replayed = [replica for replica in facts.replicas if replica.is_replayed]
    replayed.sort(key=lambda replica: (newest_ms[replica.copy], replica.copy))
    newest = {(replica.topic, replica.partition): replica for replica in replayed}
    by_step = defaultdict(set)
    for txn in facts.select(UNUSUAL_TXNS):
        if txn.judgement in UNDECIDED:
            log = newest[txn.topic, txn.partition]
            if log.copy == txn.copy or log.log_end_offset <= txn.open_offset:
                by_step[choose_deciding_step(facts, txn)].add(
                    (txn.topic, txn.partition, txn.open_offset)
                )
    for step, places in sorted(by_step.items()):
        count = format_count(len(places), "open transaction")
        yield make_hang_doubt(
            places, f" ({count} that no copied coordinator accounts for). To decide, {step}"
        )


def describe_hanging(hang: Hang) -> Finding:
    """Makes the finding about a hanging transaction."""
    outlook, txn = hang.outlook, hang.outlook.txn
    judgement = "owner_not_copied" if txn.judgement == LATE else str(txn.judgement)
    label = (
        "snapshot_only" if txn.batch_count == 0 and txn.judgement in _WITHOUT_OWNER else judgement
    )
    size = "records"
    if batches := txn.batch_count:
        records = txn.record_count or 0
        size = f"{batches} {plural(batches, 'batch', 'batches')}, {records} {plural(records, 'record')},"
    advice = join_instructions(hang.list_instructions())
    finding = txn.describe_data(
        label=label,
        severity=rate_open_transaction(txn.judgement)[0],
        certainty=CONSISTENT_WITH if judgement == "owner_not_copied" else PROVEN,
        title=f"open transaction pins {txn.name} at offset {txn.first_offset}: {_WHY[label]}",
        explanation=f"Producer {txn.producer_id} epoch {txn.max_epoch} (transactional id "
        f"{format_value(txn.transactional_id)}) wrote {size} from offset {txn.first_offset} on, and no marker ends "
        f"them: {_WHY[label]} ({format_value(txn.reason)}). read_committed consumers get nothing from offset "
        f"{txn.first_offset} on. {outlook.deadline}",
        advice=Advice(outlook.rescue and f"{outlook.rescue} ", advice),
        refuted_by="a __transaction_state record that lists the partition at that time, or the marker itself, in a "
        "file that was not copied or was copied earlier",
        places=[txn.cite(txn.first_offset, "first batch of the open transaction")],
        producer_epoch=txn.max_epoch,
        until_ms=txn.after_ms,
    )
    return replace(finding, record_outcome=txn.outcome and txn.outcome.value)


def _get_cause_key(finding: Finding) -> Hashable | None:
    """A transaction that its coordinator has to end is one cause in all of its partitions."""
    if finding.label in ("prepare_stuck", "past_deadline") and finding.transactional_id is not None:
        return finding.label, finding.transactional_id, finding.producer_id, finding.producer_epoch
    return None


DETECTOR = Detector(
    CODE,
    (Need.BATCHES,),
    find,
    page=__doc__,
    fixed_in=FIXED_IN,
    classes=CLASSES,
    ending=ENDS_WITH_MARKER,
    not_in_id=("label", "transactional_id"),
    cause_rank=0,
    list_doubts=lambda facts: [*_list_undecided(facts), *list_visit_doubts(facts)],
    get_cause_key=_get_cause_key,
    kafka_issues={"prepare_stuck": (6052, 9749, 9777, 16352, 17877)},
)
