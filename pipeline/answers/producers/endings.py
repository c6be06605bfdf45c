"""How a transaction ended, and why it was aborted."""

from collections.abc import Iterator

from pipeline.answers.answer import Cause, Explanation, Fact, Word, decide, weigh
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.gaps import qualify_records
from pipeline.answers.producers.transactions import format_at
from pipeline.detect.markers.classes import TORN
from pipeline.detect.markers.split_transactions import advise_against_late_end
from pipeline.model.text import format_span
from pipeline.replay.application import Framework, IdentifiedApplication
from pipeline.replay.markers.abort_causes import (
    BY_COORDINATOR,
    AbortCause,
    list_decision_causes,
    list_marker_causes,
    may_end_two_transactions,
)
from pipeline.replay.markers.labels import MarkerAlignment
from pipeline.replay.markers.reasons import Reason
from pipeline.report.words import Row
from schemas import silver
from schemas.codes import TXN_TOPIC, ControlType

OUTCOMES = {ControlType.ABORT: "aborted", ControlType.COMMIT: "committed"}
DUMP_DEEPLY = "If the input is a dump, make it again with --deep-iteration."
_SUBJECT = "the transaction"
_WITHOUT_DECISION = {
    MarkerAlignment.NOT_COPIED: f"The copy lacks all or part of its partition of {TXN_TOPIC}.",
    MarkerAlignment.CONTEXT: "The logs are not complete that far back.",
    MarkerAlignment.IN_FLIGHT: "The copy of the coordinator's log ends before that marker.",
}
_AGAINST_DECISION = {
    MarkerAlignment.TORN: "Its coordinator decided the opposite.",
    MarkerAlignment.WRONG_OUTCOME: "Its coordinator decided the opposite.",
    MarkerAlignment.UNEXPECTED: "No coordinator decided that.",
    MarkerAlignment.MANUAL_ABORT: "No coordinator decided that.",
}
_MAYBE_MERGED = "That marker may have ended two transactions. Then the records of the first can have the wrong outcome."
_MERGED = (
    "An earlier marker was lost, so this one may have ended two transactions. The coordinator decided the opposite "
    "for the first of them, but the later records may have the right outcome."
)


def _define(name: AbortCause, text: str, remedy: str = "") -> Cause[frozenset[str]]:
    """The evidence is the names of the causes that fit the rows of an abort."""
    return Cause(
        name.value,
        text,
        remedy,
        lambda fitting: decide(proven=fitting == {name}, refuted=name not in fitting),
    )


_ABORT_CAUSES = (
    _define(
        AbortCause.FENCE,
        "A producer asked for a new epoch of the transactional id. That fenced the old epoch and aborted its open "
        "transaction. A new instance does this in initTransactions, and a running one may do it after a failed send.",
        "A fence is normal at a restart. If there was none, look for a second instance with the same "
        "transactional.id, and for an epoch bump in the producer's own log.",
    ),
    _define(
        AbortCause.ABORT_BEFORE_RESTART,
        "The application aborted the transaction and started a new producer at once. With transaction version 2, "
        "that leaves the same records as a fence.",
    ),
    _define(
        AbortCause.TIMEOUT,
        "The transaction was open for longer than {timeout}, so its coordinator aborted it.",
        "Find out why the producer stopped or was slow. A longer transaction.timeout.ms helps only a producer that "
        "would still have committed this transaction.",
    ),
    _define(
        AbortCause.CLIENT,
        "The application aborted the transaction itself.",
        "Look in the application's log for an error just before the abort.",
    ),
    _define(
        AbortCause.LATE_REQUEST,
        "The request to abort an earlier transaction arrived late, and ended this one. That is rare, and possible "
        "only before transaction version 2 (KAFKA-17754).",
        "If the application's log shows no abort at that time, the application may take these records for "
        f"committed. {advise_against_late_end()}",
    ),
    _define(
        AbortCause.OPERATOR,
        "An operator aborted the transaction by hand, for example with kafka-transactions.sh.",
    ),
    _define(
        AbortCause.LOST_MARKER,
        "A COMMIT marker was lost, so the producer's next ABORT marker ended the committed records together with any "
        "later ones.",
    ),
    _define(
        AbortCause.STRAY_MARKER,
        "The partition got an ABORT marker that does not belong to this transaction.",
    ),
)


def name_outcome(row: Row, column: str) -> Word:
    """Returns the label COMMITTED, ABORTED or UNKNOWN for a column that holds the type of a marker."""
    words = {ControlType.COMMIT: Word.COMMITTED, ControlType.ABORT: Word.ABORTED}
    return words.get(row[column], Word.UNKNOWN)


def _weigh_abort(
    fitting: frozenset[str], timeout_ms: int | None = None, subject: str = _SUBJECT
) -> Explanation:
    timeout = "its timeout" if timeout_ms is None else f"its timeout of {format_span(timeout_ms)}"
    return weigh(f"{subject} was aborted", _ABORT_CAUSES, fitting, timeout=timeout)


def explain_decision(transaction: Row, subject: str = _SUBJECT) -> list[Explanation]:
    """Explains why the coordinator aborted a transaction. A commit needs no explanation."""
    if transaction["outcome"] != ControlType.ABORT:
        return []
    return [_weigh_abort(list_decision_causes(transaction), transaction["txn_timeout_ms"], subject)]


def explain_marker(copy: CopyTables, partition_txn: Row) -> list[Explanation]:
    """Explains why a partition transaction got an ABORT marker."""
    alignment = partition_txn["alignment"]
    if partition_txn["marker_type"] != ControlType.ABORT:
        return []
    transaction = copy.find_transaction(partition_txn)
    is_torn = _has_torn_finding(copy, partition_txn)
    if causes := list_marker_causes(partition_txn, transaction, is_torn=is_torn):
        if transaction is None or AbortCause.OPERATOR in causes:
            return [_weigh_abort(causes)]
        return [_weigh_abort(causes, transaction["txn_timeout_ms"])]
    fitting: set[str] = set()
    # An ambiguous marker belongs to one of this producer's aborts. So all of them must be known.
    if alignment == MarkerAlignment.AMBIGUOUS and not copy.has_expired(TXN_TOPIC):
        for row in copy.read(
            silver.TRANSACTION,
            producer_id=[partition_txn["producer_id"]],
            outcome=[ControlType.ABORT],
        ):
            fitting |= list_decision_causes(row)
    return [_weigh_abort(frozenset(fitting) or BY_COORDINATOR | {AbortCause.OPERATOR})]


def _has_torn_finding(copy: CopyTables, partition_txn: Row) -> bool:
    """A finding can know more than the row, from an earlier run or from the transaction's other markers."""
    marker = partition_txn["topic"], partition_txn["partition"], partition_txn["marker_offset"]
    return any(
        finding.is_of(TORN)
        and (finding.topic, finding.partition, finding.first_offset) == marker
        and not finding.assumes
        for finding in copy.findings
    )


def describe_end(partition_txn: Row) -> str:
    """Says how and when a marker ended a partition transaction. The text follows "It was"."""
    marker_type = partition_txn["marker_type"]
    alignment = partition_txn["alignment"]
    when = f"{format_at(partition_txn['marker_ms'])} (marker at offset {partition_txn['marker_offset']})."
    if marker_type not in OUTCOMES:
        return (
            f"ended{when} The input does not show whether that marker is a COMMIT or an ABORT. "
            + DUMP_DEEPLY
        )
    if partition_txn["reason_code"] == Reason.SKIPPED:
        return f"{OUTCOMES[marker_type]}{when} {_MERGED}"
    if partition_txn["reason_code"] == Reason.SURPLUS_ABORT:
        return f"{OUTCOMES[marker_type]}{when} Its coordinator seems to have decided the opposite."
    if partition_txn["reason_code"] == Reason.ONLY_BY_TIME:
        return f"{OUTCOMES[marker_type]}{when} Its coordinator did not decide that, unless a clock was wrong."
    if may_end_two_transactions(partition_txn) and alignment not in _AGAINST_DECISION:
        return f"{OUTCOMES[marker_type]}{when} {_MAYBE_MERGED}"
    remarks = _AGAINST_DECISION | (_WITHOUT_DECISION if marker_type == ControlType.ABORT else {})
    return f"{OUTCOMES[marker_type]}{when} {remarks.get(alignment, '')}".rstrip()


def summarise_end(copy: CopyTables, partition_txn: Row) -> str:
    """Works like `describe_end` and adds the proven cause, for an entry of a list."""
    causes = map(Explanation.summarise, explain_marker(copy, partition_txn))
    return " ".join([describe_end(partition_txn), *causes, *qualify_records(copy, [partition_txn])])


def describe_timeout_effect(application: IdentifiedApplication) -> Iterator[Fact]:
    """Says what an application does about records that a timeout aborted, if that is known."""
    if application.framework is Framework.FLINK:
        text = (
            "If the application commits with checkpoints, and was later restored from one that includes these "
            "records, they are lost."
        )
        yield Fact("Effect", text, "lost_by_flink")
    elif application.framework.is_streams and not application.is_guess:
        text = "Kafka Streams processes their input again when it continues from its committed offsets."
        yield Fact("Effect", text, "processed_again")
    elif application.group_ids:
        text = "The application processes their input again if it continues from its committed offsets."
        yield Fact("Effect", text, "processed_again")
    elif application.framework.is_streams:
        text = (
            "The logs show no offset commits in the transactions of this id. So nothing shows that the input is "
            "read again, and the records may be lost."
        )
        yield Fact("Effect", text, "may_be_lost")
