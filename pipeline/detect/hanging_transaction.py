"""`hanging_transaction`: an open transaction that nothing will ever end.

Promise: Every transaction ends with a COMMIT or ABORT marker within its timeout (KIP-98). Until the marker is written,
read_committed consumers stop at the transaction's first offset, and compaction stops there too (KIP-664).

Rule: A partition has transactional batches without a marker, and the coordinator's log, `__transaction_state`, shows
that no marker will come. For example, producer 7 wrote to `orders-0` at 10:00. Its coordinator's log continues until
10:30, and it has no open transaction that includes `orders-0`. The transactional id that holds the producer id is
called the owner. The class says what the coordinator knows:
* `orphan_producer`: No transactional id holds the producer id.
* `not_in_transaction`: The owner's transaction does not include the partition, or it is already complete.
* `epoch_mismatch`: The owner has moved on to a later producer epoch.
* `prepare_stuck`: The coordinator decided to commit or abort, but its marker never arrived.
* `past_deadline`: The timeout passed long ago, and the coordinator did not abort the transaction.
* `last_epoch`: The transaction began at producer epoch 32767, at which brokers with KAFKA-20090 cannot end it. If the
  coordinator's log also shows that its timeout has passed, the class is `past_deadline`. Otherwise it is proven only
  if `kafka_version` names a release with that defect.
* `lost_commit`: A commit got no marker in the partition, but the owner may have begun another transaction there. The
  marker of that transaction will also end these records, and an ABORT would hide them.
* `snapshot_only`: All batches were deleted and no coordinator knows the transaction, but the producer snapshot still
  holds it open. This is info unless all partitions of `__transaction_state` were read.
* `owner_not_copied`: The copy lacks the part of `__transaction_state` that would show whether the transaction hangs,
  or that part was copied too early. This is major if the transaction has been open for longer than any timeout
  allows.

A hang is proven only if the coordinator's log was copied after the batches were written. Otherwise their transaction
may just be too new for the copy. A client can set any timestamp, so the audit dates a batch in another way: by a later
marker, the timestamp of an offset commit, LogAppendTime, or an earlier copy that holds the batch. For example, if
another producer's marker follows the batch at 10:00:00, the coordinator's log and the logs of the partition's broker
must reach 10:00:31. The time of the copy counts only for a replica that is known to have been in sync. In a quiet
partition, a broker's checkpoint file can also show that the coordinator's log is the newer one. If all brokers were
stopped cleanly together, no times are needed.

If retention has deleted the first batch, the audit uses the newest producer snapshot and the batches after it, as a
broker does.

For `past_deadline`, the coordinator's own records must show that time went on. Suppose that a transaction should have
timed out at 10:01, and a copy of the running cluster at 10:30 still lists it:
* The coordinator wrote a record every minute until 10:30. The hang is proven.
* It wrote only one more record, at 10:30. Its clock may have jumped just before that, so the verdict is unknown.
* It wrote nothing more. The copy was made over two minutes after the deadline, but the clock of the copying machine
  may be wrong. So the verdict is unknown.

A damaged or missing part of the log may hold the marker. For example, the transaction begins at offset 100, and the
segment with offsets 200 to 299 is missing. The verdict is then unknown, unless a producer snapshot from offset 300 or
later still has the transaction open. If the missing part is the end of the log, that snapshot must come from a clean
stop of the whole cluster. In the copy of a running broker, a high watermark beyond the last batch is normal, and does
not count as a missing end.

A [dump text](../reference/inputs.md#dump-text) may be cut or out of date. So a hang in it is not proven, and its
advice has no abort.

The advice depends on [whether the records were committed](../reference/hangs.md#whether-the-records-were-committed),
which the column `record_outcome` says. An abort would hide committed records. Compaction may have removed
the coordinator's decision. If the same transaction has a COMMIT marker in another partition, the audit then takes the
records as committed, under the conditions of [`marker_audit/torn`](marker_audit.md). That outcome is not proven,
because the hanging partition may never have been added to the transaction. The hang itself is still proven.

An outcome [stays proven](../concepts/proofs.md#the-outcome-of-hanging-records) in later runs with the same output.

Normal: A transaction may stay open while its coordinator lists the partition and its timeout has not passed. A
two-phase commit may stay open for any time. If running brokers were copied, a transaction that may have been in
progress is not reported. But if the coordinator's log has no transaction for its batches, the verdict is unknown, and
the report tells you how to find out.

Refuted by: A file that was not copied, or was copied too early, and that holds the marker or a record of
`__transaction_state` that lists the partition at that time.
"""

# The text above is this detector's page in the manual and in `explain`. This module does not apply that rule itself:
#
# * `pipeline/replay/markers/txn_judgement.py` decides whether open records hang, and `visit_judgement.py` beside it
#   adds what a running cluster said. The replay stores the result in `silver.partition_txn.judgement`.
# * `find` selects those rows, and makes a finding of each.
# * `pipeline/detect/hangs/advice.py` decides whether the advice of that finding has an abort.
# * `pipeline/gold/certainty` then checks what each class `rests_on`. If the hang is not proven, it takes the abort
# away.
#
# The next step is `pipeline/gold/findings.py`, which collects the findings of all detectors.
# Tests: `tests/detect/test_hang_findings.py`, `tests/detect/test_hanging_transaction.py`.

from collections import defaultdict
from collections.abc import Hashable, Iterator
from dataclasses import replace
from operator import attrgetter

from pipeline.bronze.coverage.doubts import Doubt, make_hang_doubt
from pipeline.bronze.coverage.fetches.visits import find_visits
from pipeline.detect.common.detector import (
    ClassLifecycle,
    Detector,
    DetectorCoverage,
    DetectorIdentity,
    DetectorLifecycle,
    DetectorReport,
    FindingClass,
    Need,
)
from pipeline.detect.common.rows import UNUSUAL_COMMITS, UNUSUAL_TXNS, PartitionTxnRow
from pipeline.detect.hangs.advice import Hang
from pipeline.detect.hangs.open_transactions import (
    ENDS_WITH_MARKER,
    HANGING,
    UNDECIDED,
    Outlook,
    ProvenHangs,
    choose_deciding_step,
    hangs_in_given_release,
    is_at_risk,
    is_ongoing,
    list_outlooks,
    rate_open_transaction,
)
from pipeline.detect.hangs.visited import list_unreplayed, list_visit_doubts
from pipeline.detect.markers.clock_differences import find_obstructing_difference
from pipeline.detect.markers.sibling_markers import find_committed_hangs
from pipeline.model.advice import Advice
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import CONSISTENT_WITH, CRITICAL, INFO, MAJOR, PROVEN, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.premises import Premise
from pipeline.model.text import format_count, format_value
from pipeline.replay.log_coverage import NEVER, NO_COORDINATOR, NOT_COPIED
from pipeline.replay.markers.labels import TxnJudgement
from pipeline.replay.markers.outcome import Basis, RecordOutcome
from pipeline.replay.markers.reasons import Reason
from pipeline.replay.markers.txn_judgement import UNLISTED
from pipeline.silver import broker_versions
from pipeline.silver.facts import Facts
from schemas.gold import Effect

CODE = "hanging_transaction"
_OF_A_HANG = (
    Premise.LOG_END,
    Premise.PARTITION_NAME,
    Premise.OVERDUE_MARKER,
    Premise.AGE_OF_RECORDS,
)
ORPHAN_PRODUCER = FindingClass(
    CODE,
    "orphan_producer",
    (CRITICAL,),
    PROVEN,
    "No transactional id holds the producer id.",
    rests_on=_OF_A_HANG,
    # ACLs can hide the owner of a healthy transaction from a fetch.
    lifecycle=ClassLifecycle(corrected_for_fetches_in=1),
)
NOT_IN_TRANSACTION = FindingClass(
    CODE,
    "not_in_transaction",
    (CRITICAL,),
    PROVEN,
    "The coordinator's transaction does not include the partition, or it is already complete.",
    rests_on=_OF_A_HANG,
)
EPOCH_MISMATCH = FindingClass(
    CODE,
    "epoch_mismatch",
    (CRITICAL,),
    PROVEN,
    "The transactional id has moved on to a later producer epoch.",
    rests_on=_OF_A_HANG,
)
PREPARE_STUCK = FindingClass(
    CODE,
    "prepare_stuck",
    (CRITICAL,),
    PROVEN,
    "The coordinator decided the outcome, but its marker never arrived.",
    rests_on=_OF_A_HANG,
)
PAST_DEADLINE = FindingClass(
    CODE,
    "past_deadline",
    (CRITICAL,),
    PROVEN,
    "The coordinator kept running long after the timeout, but it did not abort the transaction.",
    # A deadline needs only the coordinator's own clock.
    rests_on=(Premise.LOG_END, Premise.PARTITION_NAME, Premise.OVERDUE_MARKER),
)
LAST_EPOCH = FindingClass(
    CODE,
    "last_epoch",
    (MAJOR,),
    PROVEN,
    "The transaction began at the last producer epoch, at which some brokers cannot end it.",
    rests_on=_OF_A_HANG,
)
LOST_COMMIT = FindingClass(
    CODE,
    "lost_commit",
    (MAJOR,),
    CONSISTENT_WITH,
    "A COMMIT marker is missing, and the records wait for the next marker of their producer.",
    rests_on=_OF_A_HANG,
)
SNAPSHOT_ONLY = FindingClass(
    CODE,
    "snapshot_only",
    (CRITICAL, INFO),
    PROVEN,
    "All batches were deleted, and only the producer snapshot holds the transaction open. This is info if some "
    "partitions of `__transaction_state` were not read.",
    rests_on=_OF_A_HANG,
)
OWNER_NOT_COPIED = FindingClass(
    CODE,
    "owner_not_copied",
    (INFO, MAJOR),
    CONSISTENT_WITH,
    "The partition of `__transaction_state` that may know the transaction is not in the copy, or was copied "
    "too early. This is major if the transaction has been open for longer than any timeout allows.",
    rests_on=_OF_A_HANG,
)
CLASSES = (
    ORPHAN_PRODUCER,
    NOT_IN_TRANSACTION,
    EPOCH_MISMATCH,
    PREPARE_STUCK,
    PAST_DEADLINE,
    LAST_EPOCH,
    LOST_COMMIT,
    SNAPSHOT_ONLY,
    OWNER_NOT_COPIED,
)
_WHY: dict[str, str] = {
    TxnJudgement.ORPHAN_PRODUCER: "no transactional id holds its producer id",
    TxnJudgement.OWNER_NOT_COPIED: "its coordinator's log is not in the copy, or was copied too early",
    TxnJudgement.NOT_IN_TRANSACTION: "its coordinator has no transaction for this partition",
    TxnJudgement.EPOCH_MISMATCH: "its transactional id has moved on to a later epoch",
    TxnJudgement.PREPARE_STUCK: "its coordinator decided the outcome, but the marker never arrived",
    TxnJudgement.PAST_DEADLINE: "its timeout passed long ago, but its coordinator did not abort it",
    "last_epoch": "its producer id has no epoch left",
    "lost_commit": "a COMMIT marker of its producer is missing",
    "snapshot_only": "its batches were deleted, but the producer snapshot still holds it open",
}
PROVEN_SUBJECT = "A hanging"
MARKER_MAY_BE_UNREAD = "a damaged or missing part of the log may hold the marker of {count}"
NOT_EXPLAINED = "the copied coordinator logs do not explain {count}"
TRUSTS_TIME_OF_COPY = (
    "This rests on the time at which the copy began (--copy-started). The logs fit that time, but cannot prove it. If "
    "the copy began much earlier, the records may belong to a long transaction that began during the copy."
)
AT_LEAST = "at least "
DESCRIBE_TRANSACTIONS = (3, 0)
"""The first release that can list and describe transactions (KIP-664), which the check before an abort needs."""
_WITHOUT_OWNER = (
    TxnJudgement.ORPHAN_PRODUCER,
    TxnJudgement.NOT_IN_TRANSACTION,
    TxnJudgement.EPOCH_MISMATCH,
    TxnJudgement.OWNER_NOT_COPIED,
)
_get_writer = attrgetter("copy", "topic", "partition", "producer_id")


def find(facts: Facts) -> Iterator[Finding]:
    """Yields a finding for each open partition transaction that the replay or a visit has judged to hang."""
    hanging = [txn for txn in facts.select(UNUSUAL_TXNS) if is_reported(txn)]
    new_copies = broker_versions.find_copies_at_least(facts, DESCRIBE_TRANSACTIONS)
    pending = group_rows(
        (commit for commit in facts.select(UNUSUAL_COMMITS) if commit.outcome == "pending"),
        attrgetter("copy", "offsets_partition", "producer_id"),
    )
    if facts.count_omitted(UNUSUAL_COMMITS, "pending"):
        pending.clear()  # The advice would name only some groups, and outdated offsets.
    visits = find_visits(facts.plan)
    by_marker = {_get_writer(txn): basis for txn, basis in find_committed_hangs(facts).items()}
    outcomes = {**by_marker, **facts.recalled_outcomes}
    unreplayed = [outlook for outlook in list_unreplayed(facts) if is_reported(outlook.txn)]

    for outlook in [*list_outlooks(facts, hanging), *unreplayed]:
        txn = outlook.txn
        visit = visits.get(txn.copy)
        recalled = outcomes.get(_get_writer(txn))
        # Kafka 2.8 answers the leaders' part of a visit, but not that of the coordinators.
        was_described = outlook.seen is not None and outlook.seen.doubt is None
        hang = Hang(
            _recall_outcome(outlook, recalled),
            commits=pending[txn.copy, txn.partition, txn.producer_id],
            has_new_brokers=was_described or txn.copy in new_copies,
            is_redacted=facts.config.redact,
            has_config=bool(facts.config.cluster.command_config),
            sasl_mechanism=visit.sasl_mechanism if visit else None,
        )
        finding = describe_hanging(hang, is_proven_by_release=hangs_in_given_release(facts, txn))
        if _rests_on_time_of_copy(facts, txn):
            explanation = f"{finding.explanation.rstrip()} {TRUSTS_TIME_OF_COPY}"
            finding = replace(finding, explanation=explanation)
        if recalled and recalled.is_assumed:
            finding = replace(finding, assumes=(*finding.assumes, Assumption.OUTCOME_AS_ELSEWHERE))
        if recalled and recalled.outcome is RecordOutcome.COMMITTED:
            finding = replace(finding, record_outcome="committed")
        yield finding


def _rests_on_time_of_copy(facts: Facts, txn: PartitionTxnRow) -> bool:
    """Whether only the time of the copy shows that the coordinator's log would have a transaction for the records.

    The replay accepts that time only where the logs support it (`TxnEvidence.distrust_time_of_copy`).
    """
    coverage = facts.coverage
    if coverage.tolerances.copy_started_ms is None or txn.after_ms is None:
        return False
    if txn.judgement not in UNLISTED or txn.reason_code in (Reason.LOST_COMMIT, Reason.LOST_ABORT):
        return False
    log = coverage.partitions.get((txn.copy, txn.topic, txn.partition), NOT_COPIED)
    if log.visit is not None or log.is_one_instant:
        return False
    if txn.coordinator_partition is None:
        return True
    coordinator = coverage.coordinators.get((txn.copy, txn.coordinator_partition), NO_COORDINATOR)
    written_ms = (activity.newest_ms for activity in coordinator.alive.values())
    return not coverage.tolerances.was_read_beyond(txn.after_ms, NEVER, *written_ms)


def _recall_outcome(outlook: Outlook, recalled: Basis | None) -> Outlook:
    """Returns the outlook with the outcome that a marker in another partition, or an earlier run, has shown.

    Records without an outcome of their own get none. A coordinator may still end them, so no abort may be advised.
    """
    if recalled is None or outlook.txn.basis is None:
        return outlook
    return outlook._replace(txn=outlook.txn._replace(outcome_basis=recalled))


def is_reported(txn: PartitionTxnRow) -> bool:
    """Whether an open transaction gets a finding of this detector."""
    return txn.judgement in (*_WHY, TxnJudgement.OWNER_NOT_COPIED_LATE) or is_at_risk(txn)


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
    proven = ProvenHangs(facts)
    by_step = defaultdict(set)
    for txn in facts.select(UNUSUAL_TXNS):
        if txn.judgement not in UNDECIDED or hangs_in_given_release(facts, txn):
            continue
        if proven.includes(txn):
            continue
        log = newest[txn.topic, txn.partition]
        is_in_newer_copy = log.copy != txn.copy and txn.open_offset < log.log_end_offset
        if not is_in_newer_copy:
            step = _choose_first_step(facts, txn)
            by_step[step, _explain_undecided(txn)].add((txn.topic, txn.partition, txn.open_offset))
    is_cut = any(facts.count_omitted(UNUSUAL_TXNS, judgement) for judgement in UNDECIDED)
    for (step, why), places in sorted(by_step.items()):
        count = (AT_LEAST if is_cut else "") + format_count(len(places), "open transaction")
        yield make_hang_doubt(places, f" ({why.format(count=count)}). To find out, {step}")


def _choose_first_step(facts: Facts, txn: PartitionTxnRow) -> str:
    """If a wrong clock keeps the markers of a partition from being matched, they may explain its open records."""
    if difference := find_obstructing_difference(facts, txn.copy, txn.name):
        return f"set clock_skew_ms to {difference.sufficient_skew_ms}, because the brokers' clocks differ"
    return choose_deciding_step(facts, txn)


def _explain_undecided(txn: PartitionTxnRow) -> str:
    """Returns why transactions like this one may hang. `{count}` stands for their number."""
    if txn.reason_code == Reason.BROKEN_LOG:
        return MARKER_MAY_BE_UNREAD
    if is_ongoing(txn) or txn.reason_code == Reason.TIME_OF_COPY:
        return str(txn.reason)
    return NOT_EXPLAINED


def choose_class(txn: PartitionTxnRow) -> str:
    """Returns the class of the finding. That is the row's judgement, with three exceptions."""
    if is_at_risk(txn):
        return "last_epoch" if txn.reason_code == Reason.LAST_EPOCH else "lost_commit"
    if txn.batch_count == 0 and txn.judgement in _WITHOUT_OWNER:
        return "snapshot_only"
    if txn.judgement == TxnJudgement.OWNER_NOT_COPIED_LATE:
        return OWNER_NOT_COPIED.name
    return str(txn.judgement)


def describe_hanging(hang: Hang, *, is_proven_by_release: bool = False) -> Finding:
    """Takes a hanging transaction, and returns its finding with the advice.

    Args:
        is_proven_by_release: The logs alone do not prove the hang, but `kafka_version` does (`last_epoch`).
    """
    outlook = hang.outlook
    txn = hang.outlook.txn
    label = choose_class(txn)
    is_proven = txn.judgement in HANGING or is_proven_by_release
    size = "records"
    if batches := txn.batch_count:
        records = txn.record_count or 0
        size = f"{format_count(records, 'record')} in {format_count(batches, 'batch', 'batches')}"
    subject = PROVEN_SUBJECT if is_proven and not outlook.is_from_text else "An open"
    blocked = txn.name if hang.is_offsets else f"read_committed consumers of {txn.name}"
    effect = (
        "Groups cannot fetch the offsets that are pending in it."
        if hang.is_offsets
        else f"read_committed consumers get no records from offset {txn.first_offset} on."
    )
    detail = f" ({txn.reason})" if txn.reason else ""
    finding = txn.describe_data(
        label=label,
        severity=MAJOR if is_at_risk(txn) else rate_open_transaction(txn.judgement)[0],
        assumes=Assumption.TRANSACTION_HANGS.unless(is_proven),
        title=f"{subject} transaction blocks {blocked} at offset {txn.first_offset}: {_WHY[label]}",
        explanation=f"Producer {txn.producer_id} (epoch {txn.max_epoch}, transactional id "
        f"{format_value(txn.transactional_id)}) wrote {size}, starting at offset {txn.first_offset}. No marker has "
        f"ended this transaction, and {_WHY[label]}{detail}. {effect} {outlook.deadline}",
        advice=Advice(outlook.rescue, *hang.list_steps()),
        refuted_by="a file that was not copied, or was copied too early, and that holds the marker or a "
        "__transaction_state record that lists the partition at that time",
        places=[txn.cite(txn.first_offset, "first batch of the open transaction")],
        ranges=txn.name_records(Effect.BLOCKED),
        producer_epoch=txn.max_epoch,
        until_ms=txn.after_ms,
    )
    return replace(finding, record_outcome=txn.outcome and txn.outcome.value)


def _get_cause_key(finding: Finding) -> Hashable | None:
    """Returns a key that the findings of one cause share, or None if the finding is its own cause.

    A transaction that its coordinator has to end is one cause in all of its partitions.
    """
    if (
        finding.is_of(PREPARE_STUCK, PAST_DEADLINE, LAST_EPOCH)
        and finding.transactional_id is not None
    ):
        return finding.label, finding.transactional_id, finding.producer_id, finding.producer_epoch
    return None


DETECTOR = Detector(
    CODE,
    (Need.BATCHES,),
    find,
    classes=CLASSES,
    identity=DetectorIdentity(not_in_id=("label", "transactional_id")),
    lifecycle=DetectorLifecycle(lifetime=ENDS_WITH_MARKER),
    coverage=DetectorCoverage(
        list_doubts=lambda facts: [*_list_undecided(facts), *list_visit_doubts(facts)]
    ),
    report=DetectorReport(cause_rank=0, get_cause_key=_get_cause_key),
)
