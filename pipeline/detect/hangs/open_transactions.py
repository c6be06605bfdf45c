"""Says what can become of an open transaction: its deadline, its severity, and how to find out whether it hangs.

All findings about an open transaction share this. Whether it hangs was decided before, in
`replay/markers/txn_judgement.py`. `list_outlooks` adds the rest to those rows, and the next step is `advice.py`.

Tests: `tests/detect/test_hang_outlook.py`, `tests/detect/test_open_transactions.py`.
"""

from collections.abc import Hashable, Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

import numpy as np

from pipeline.detect.common.applications import select_applications
from pipeline.detect.common.detector import CausedBy, Ending
from pipeline.detect.common.rows import ONGOING_TRANSACTIONS, PartitionTxnRow
from pipeline.model.advice import Advice, Role, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import CRITICAL, INFO, MAJOR, PROVEN, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.text import format_span
from pipeline.replay.application import Framework, IdentifiedApplication, identify_application
from pipeline.replay.known_defects import get_defect
from pipeline.replay.log_coverage import NO_COORDINATOR, NOT_COPIED
from pipeline.replay.markers.labels import TxnJudgement
from pipeline.replay.markers.reasons import Reason
from pipeline.replay.version_bounds import parse_version
from pipeline.silver.facts import Facts
from pipeline.wire.sidecars.visit_file import OpenTransaction
from schemas import silver
from schemas.codes import OFFSETS_TOPIC, TWO_PHASE_TIMEOUT_MS

HANGING = (
    TxnJudgement.ORPHAN_PRODUCER,
    TxnJudgement.NOT_IN_TRANSACTION,
    TxnJudgement.EPOCH_MISMATCH,
    TxnJudgement.PREPARE_STUCK,
    TxnJudgement.PAST_DEADLINE,
)
"""Judgements of `hanging_transaction` that are critical and proven."""
UNDECIDED = (
    TxnJudgement.UNACCOUNTED,
    TxnJudgement.OWNER_NOT_COPIED,
    TxnJudgement.OWNER_NOT_COPIED_LATE,
)
"""Judgements of a transaction that may hang. No run passes with one."""
ENDS_WITH_MARKER = Ending(
    silver.PARTITION_TXN,
    "marker_offset IS NOT NULL",
    key=("topic", "partition", "producer_id"),
    offset="marker_offset",
    is_later=True,
)
WHY_MARKERS_GET_LOST = Step.for_release(
    lambda version: (
        "The logs do not prove why the marker was lost. An unclean leader election can remove it, and then records "
        "can be gone too. So look for such an election in the controller's log, and for truncated logs in an audit. "
        "A coordinator can also skip a partition that has no leader, which is "
        f"{get_defect(20734).cite(at_least=version)}. To prevent both, keep replicas in sync on several brokers."
    ),
    Role.NOTE,
)
STEPS_FOR_LISTED: dict[str | None, str] = {
    Reason.OVERDUE: "compare the clock of the machine that read the cluster with the brokers' clocks. If they agree "
    "and none has jumped, look for errors in the log of the transaction's coordinator",
    Reason.LAST_EPOCH: "check the release of the brokers. It hangs if they have "
    + get_defect(20090).cite(at_least=(4, 0)),  # No earlier broker gives out that epoch.
    Reason.OLD_WITHOUT_OWNER: "ask an administrator to run `blocked` for the whole cluster",
}
"""For a transaction that may hang although its coordinator lists it, or may list it unseen by the user."""
FETCH_AGAIN = "fetch again after this problem is solved"
SECOND_COPY = "take a second copy at least a minute later, and audit it with the same --output"
ASK_CLUSTER = "ask the running cluster with the command `blocked`"
ALL_BROKERS = (
    "copy all brokers, including __cluster_metadata, and audit again, because a copied replica may be "
    f"out of sync. If the copy already has all brokers and they use ZooKeeper, {ASK_CLUSTER}"
)
"""Without the metadata log, the checkpoint of a broker that gave a partition away looks like a missing replica."""
FOLLOW_HANG = Step("Follow the steps of the hanging_transaction finding for the same offset.")
NO_TIMEOUT = "No timeout will end this transaction."
TWO_PHASE = "The transaction is part of a two-phase commit, so it has no deadline."
DEADLINE_IS = "The deadline of the transaction is"
DEADLINE_WAS = "The deadline of the transaction was"
UNKNOWN_DEADLINE = "The deadline of the transaction is not known."
GIVE_COPY_TIME = "audit this copy again with --copy-started and the time at which copying began"
COPY_COORDINATORS = "copy every partition of __transaction_state, from all brokers, and audit again"
COPY_WHOLE_PARTITION = f"copy the whole folder of the partition and audit again, or {ASK_CLUSTER}"
GO_BEYOND_DUMP = f"{ASK_CLUSTER}, or audit the log directories of all brokers"
AWAIT_TIMEOUT = "audit again after its timeout. Kafka {release} does not have that defect"
ENDS_WITH_LATER = "The marker of the later transaction will end it."
MAY_HAVE_ENDED = "have ended in a part of the log that is damaged or missing"
MAY_BE_ACTIVE = "still be active"
RESTORE = (
    "If the application commits with checkpoints and is down, first restore it from its checkpoint. "
    "If the checkpoint includes these records, an abort loses them."
)


_get_producer = attrgetter("topic", "partition", "producer_id")


class Timing(NamedTuple):
    """When a transaction began by its coordinator's clock, and its timeout."""

    start_ms: int | None
    timeout_ms: int


class Outlook(NamedTuple):
    """An open partition transaction, and what can become of it.

    Attributes:
        deadline: A sentence for the explanation.
        rescue: Advice that saves the records of a Flink job, which does not send them again. It is empty unless a
            restored job could still commit them.
        step: What decides whether the transaction hangs. It is empty if the copy does.
        seen: What the running cluster said about it, if that was asked.
        is_from_text: It is open at the end of a dump text, which never justifies an abort.
    """

    txn: PartitionTxnRow
    deadline: str
    rescue: str
    step: str = ""
    seen: OpenTransaction | None = None
    is_from_text: bool = False

    @property
    def are_records_deleted(self) -> bool:
        """Only the cluster can prove that. A copy without the batches may just lack their segment."""
        return self.seen is not None and is_deleted(self.seen)

    @property
    def last_offset(self) -> int | None:
        """An offset that its last batch does not exceed."""
        if self.seen is None or self.txn.batch_count:
            return self.txn.last_offset
        return self.seen.high_watermark - 1

    def advise_deciding(self) -> Advice:
        """Returns the advice if the transaction may hang. Otherwise the advice is empty."""
        if is_at_risk(self.txn):
            return Advice(FOLLOW_HANG)
        if not self.step:
            return Advice()
        is_broken = self.txn.reason_code == Reason.BROKEN_LOG
        harmless = MAY_HAVE_ENDED if is_broken else MAY_BE_ACTIVE
        return Advice(
            f"Do not abort yet. The transaction may hang, but it may also {harmless}.",
            Step(f"To find out, {self.step}."),
        )


class ProvenHangs:
    """The hangs that are proven although the rows of a copy may not show it: by another copy, or by an earlier run."""

    def __init__(self, facts: Facts) -> None:
        hangs = (
            finding
            for finding in facts.earlier_findings
            if finding.code == "hanging_transaction" and finding.certainty == PROVEN
        )
        self._by_producer = group_rows(hangs, _get_producer)

    def includes(self, txn: PartitionTxnRow) -> bool:
        """Retention may have removed the first batches of a hang, so that it now seems to begin later."""
        return any(
            hang.first_offset is not None
            and hang.first_offset
            <= txn.open_offset
            <= max(hang.first_offset, hang.last_offset or 0)
            for hang in self._by_producer[_get_producer(txn)]
        )


def is_ongoing(txn: PartitionTxnRow) -> bool:
    """Whether its coordinator holds it open, so that it has a deadline."""
    return (
        txn.judgement in (TxnJudgement.OPEN, TxnJudgement.PAST_DEADLINE)
        or txn.reason_code in STEPS_FOR_LISTED
    )


def advise_on_listed(txn: PartitionTxnRow, release: str | None = None) -> str | None:
    """Returns the step that decides whether it hangs, if it is suspect although its coordinator lists it."""
    version = parse_version(release)
    if txn.reason_code != Reason.LAST_EPOCH or version is None:
        return STEPS_FOR_LISTED.get(txn.reason_code)
    if get_defect(20090).affects(version):
        return (
            f"{ASK_CLUSTER}. If it is still open, it hangs, because Kafka {release} has that defect"
        )
    return AWAIT_TIMEOUT.format(release=release)


def hangs_in_given_release(facts: Facts, txn: PartitionTxnRow) -> bool:
    """Whether it is still open at the last epoch, and `kafka_version` names brokers that cannot end it."""
    version = parse_version(facts.config.kafka_version)
    if txn.reason_code != Reason.LAST_EPOCH or version is None or not is_at_risk(txn):
        return False
    log = facts.coverage.partitions.get((txn.copy, txn.topic, txn.partition), NOT_COPIED)
    is_still_open = log.is_current or find_visited(facts, txn) is not None
    return is_still_open and get_defect(20090).affects(version)


def is_at_risk(txn: PartitionTxnRow) -> bool:
    """Whether the logs show a fault of an open transaction, but do not prove that it hangs."""
    has_fault = txn.reason_code in (Reason.LAST_EPOCH, Reason.LOST_COMMIT)
    return has_fault and txn.basis is not None and txn.judgement not in HANGING


def is_deleted(seen: OpenTransaction) -> bool:
    """Whether retention has left no record in the partition of an open transaction."""
    return seen.first_offset < seen.log_start_offset == seen.high_watermark


def contains_offset(transaction: Finding, finding: Finding) -> bool:
    """Whether the first offset of a finding lies among the offsets of a finding about a transaction."""
    return spans_offset(transaction, finding.first_offset)


def spans_offset(transaction: Finding | PartitionTxnRow, offset: int | None) -> bool:
    """Whether an offset lies between the first and the last record of a transaction."""
    first = transaction.first_offset
    last = transaction.last_offset
    return first is not None and last is not None and offset is not None and first <= offset <= last


def identify_stray_write(finding: Finding) -> Hashable:
    """Returns the batch that a finding says no transaction wrote.

    Whether such a batch counts as a zombie's or as outside a transaction depends on what its owner did last. An abort
    or a restart changes that, but it is still the same fault.
    """
    return finding.topic, finding.partition, finding.producer_id, finding.first_offset


def is_same_partition(finding: Finding, other: Finding) -> bool:
    """Whether two findings are about the same partition."""
    return (finding.topic, finding.partition) == (other.topic, other.partition)


INSIDE_HANGING_TRANSACTION = CausedBy(
    "hanging_transaction",
    lambda hanging, write: is_same_partition(hanging, write) and contains_offset(hanging, write),
)


def list_outlooks(facts: Facts, txns: Sequence[PartitionTxnRow]) -> Iterator[Outlook]:
    """Yields the outlook of each open partition transaction. A visit to the cluster knows its owner best."""
    has_deadlines = any(is_ongoing(txn) for txn in txns)
    ongoing = facts.select(ONGOING_TRANSACTIONS) if has_deadlines else iter(())
    timings: dict[tuple[int, str | None, int], Timing] = {
        (row.copy, row.transactional_id, row.producer_id): Timing(row.start_ms, row.txn_timeout_ms)
        for row in sorted(ongoing, key=attrgetter("first_step_offset"))
    }
    applications = select_applications(facts, txns if has_deadlines else ())
    for txn in txns:
        seen = find_visited(facts, txn)
        timing = None
        if is_ongoing(txn):
            timing = get_timing(seen) or timings.get(
                (txn.copy, txn.transactional_id, txn.producer_id)
            )
        step = choose_deciding_step(facts, txn) if txn.judgement in UNDECIDED else ""
        if seen and seen.owner:
            txn = txn._replace(transactional_id=seen.owner.transactional_id)
        application = applications.get((txn.copy, txn.transactional_id))
        rescue = advise_rescue(txn, facts.config.health.application_pattern, application)
        log = facts.coverage.partitions.get((txn.copy, txn.topic, txn.partition), NOT_COPIED)
        yield Outlook(
            txn, explain_deadline(txn, timing), rescue, step, seen, is_from_text=log.is_text
        )


def find_visited(facts: Facts, txn: PartitionTxnRow) -> OpenTransaction | None:
    """Returns what the running cluster said about an open partition transaction, if a visit saw it open."""
    log = facts.coverage.partitions.get((txn.copy, txn.topic, txn.partition), NOT_COPIED)
    return log.visit.find_open(txn.producer_id, txn.open_offset) if log.visit else None


def get_timing(seen: OpenTransaction | None) -> Timing | None:
    """Returns the times of a transaction that was seen on the running cluster."""
    return Timing(seen.owner.start_ms, seen.owner.timeout_ms) if seen and seen.owner else None


def advise_rescue(
    txn: PartitionTxnRow,
    application_pattern: str | None,
    owner: IdentifiedApplication | None = None,
) -> str:
    """Returns `Outlook.rescue`. Without the owner from the ledger, the form of the id has to do."""
    owner = owner or identify_application(txn.transactional_id or "", application_pattern)
    can_commit = (
        is_ongoing(txn) and txn.reason_code != Reason.LAST_EPOCH and txn.topic != OFFSETS_TOPIC
    )
    return RESTORE if can_commit and owner.framework is Framework.FLINK else ""


def choose_deciding_step(facts: Facts, txn: PartitionTxnRow) -> str:
    """Takes an open partition transaction that may hang, and returns the one step that decides whether it does.

    It asks for the first thing that is lacking: an answer of the cluster, a whole log, a current replica, and at last
    the proof that enough time has passed. For example, a single copy of quiet brokers needs a second copy.
    """
    coverage = facts.coverage
    copy = txn.copy
    log = coverage.partitions.get((copy, txn.topic, txn.partition), NOT_COPIED)
    coordinator = coverage.everything.get(copy, NO_COORDINATOR)
    if txn.coordinator_partition is not None:
        coordinator = coverage.coordinators.get((copy, txn.coordinator_partition), coordinator)
    seen = find_visited(facts, txn)
    if seen and seen.doubt and txn.reason_code != Reason.OLD_WITHOUT_OWNER:
        return f"{FETCH_AGAIN}: {seen.doubt}"
    if txn.reason_code == Reason.FORMER_LEADER:
        return f"{FETCH_AGAIN}: {txn.reason}"
    if step := advise_on_listed(txn, facts.config.kafka_version):
        return step
    if log.is_text:
        return GO_BEYOND_DUMP
    if txn.reason_code == Reason.BROKEN_LOG:
        return COPY_WHOLE_PARTITION
    if not coordinator.is_read or coordinator.lacks_segment:
        return COPY_COORDINATORS
    if not (coordinator.is_current and log.is_current):
        return ALL_BROKERS
    earlier = log.earlier
    was_read_beyond = coverage.tolerances.was_read_beyond
    was_seen_twice = (
        earlier is not None
        and txn.open_offset < earlier.offset
        and was_read_beyond(earlier.copied_ms, min(coordinator.copied_ms, log.copied_ms))
    )
    if was_seen_twice or txn.reason_code == Reason.DISPUTED:
        return ASK_CLUSTER
    if facts.config.copy_started_ms is not None:
        return SECOND_COPY
    is_old = txn.after_ms is not None and was_read_beyond(txn.after_ms, log.seen_ms)
    if is_old and txn.reason_code != Reason.TWO_CLOCKS:
        return GIVE_COPY_TIME
    return SECOND_COPY + (" with --copy-started" if earlier else "")


def explain_deadline(txn: PartitionTxnRow, timing: Timing | None) -> str:
    """Takes an open partition transaction and its times, and returns a sentence about when it will end."""
    if txn.reason_code == Reason.LISTED_LATER:
        return ENDS_WITH_LATER
    if txn.judgement in HANGING and not is_ongoing(txn):
        return NO_TIMEOUT
    start_ms, timeout_ms = timing or Timing(None, 0)
    if timeout_ms == TWO_PHASE_TIMEOUT_MS:
        return TWO_PHASE
    if start_ms is None or start_ms <= 0 or not timeout_ms:
        return UNKNOWN_DEADLINE
    day, time = str(np.datetime64((start_ms + timeout_ms) // 1000, "s")).split("T")
    has_passed = txn.judgement == TxnJudgement.PAST_DEADLINE or txn.reason_code == Reason.OVERDUE
    opening = DEADLINE_WAS if has_passed else DEADLINE_IS
    return f"{opening} {day} {time}Z, {format_span(timeout_ms)} after it began."


def rate_open_transaction(
    judgement: str | None, reason_code: str | None = None
) -> tuple[str, tuple[Assumption, ...]]:
    """Gives the severity and the open assumptions of whatever an open transaction holds up."""
    if judgement == TxnJudgement.OWNER_NOT_COPIED_LATE:
        return MAJOR, (Assumption.TRANSACTION_HANGS,)
    if reason_code == Reason.BROKEN_LOG:
        return INFO, (Assumption.NO_UNREAD_MARKER,)
    return CRITICAL if judgement in HANGING else INFO, ()
