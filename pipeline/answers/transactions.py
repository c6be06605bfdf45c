"""Sentences about one transaction: whose it is, how it ended, or until when it stays open."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pipeline.answers.copy_tables import CopyTables
from pipeline.detect import hanging_transaction
from pipeline.detect.common.left_behind import LEFT_BEHIND
from pipeline.model.finding import Finding
from pipeline.model.text import format_span
from pipeline.replay.application import Application, Framework
from pipeline.report.words import COMMAND, Line, Row, format_utc, name_partition
from schemas import silver
from schemas.codes import TWO_PHASE_TIMEOUT_MS, TXN_TOPIC, ControlType

OUTCOMES = {ControlType.ABORT: "aborted", ControlType.COMMIT: "committed"}
_CAUSES = {
    "client_commit": "by the client",
    "client_abort": "by the client",
    "timeout": "by the coordinator after its timeout of {timeout}",
    "fence": "by a fence: a newer producer took over the transactional id",
}
_NO_COORDINATOR = f"its partition of {TXN_TOPIC} is not in the copy"
_WHY_NO_CAUSE = {
    "not_copied": _NO_COORDINATOR,
    "context": "the logs are not complete that far back",
    "in_flight": "the copy of the coordinator's log ends earlier",
}
_LISTED = ("open", "past_deadline", "prepare_stuck")
"""With any other judgement, the producer's unfinished transaction may be a different one."""


def name_offsets(row: Row) -> str:
    """Returns the partition and the range of offsets of a partition transaction."""
    first, last = row["first_offset"], row["last_offset"]
    offsets = f"offset {first}" if first == last else f"offsets {first} to {last}"
    return f"{name_partition(row)} {offsets}"


def name_owner(copy: CopyTables, row: Row) -> str:
    """Names the transactional id of a row and its application, or else its producer id."""
    transactional_id = row["transactional_id"]
    if transactional_id is None:
        return f"producer {row['producer_id']}"
    application = copy.find_application(transactional_id)
    if application.name == transactional_id:
        return str(transactional_id)
    return f"{transactional_id} of application {application}"


def is_flink(copy: CopyTables, row: Row) -> bool:
    """Whether the transactional id of a row has the form that Flink's sinks use."""
    return copy.find_application(row["transactional_id"] or "").framework is Framework.FLINK


def describe_timeout_effect(application: Application) -> str:
    """Says what a framework does about records that a timeout aborted; the text begins with a space or is empty."""
    if application.framework is Framework.FLINK:
        return " If this is a Flink job that was restored later from a checkpoint that includes them, they are lost."
    if application.framework.is_streams:
        if application.is_guess:
            return " The copy shows no offsets of its group in its transactions, so the records may be lost."
        return " Kafka Streams processes their input again when it continues from its committed offsets."
    return ""


def format_at(time_ms: int | None) -> str:
    """Returns " at TIME", or nothing when the time is unknown."""
    return "" if time_ms is None else f" at {format_utc(time_ms)}"


def describe_cause(transaction: Row) -> str:
    """Says who ended a transaction of the coordinator, as the end of a sentence."""
    cause = _CAUSES.get(transaction["cause"], "for a reason that the logs no longer show")
    return cause.format(timeout=format_span(transaction["txn_timeout_ms"]))


def describe_end(copy: CopyTables, partition_txn: Row) -> str:
    """Says how, when and why a marker ended a partition transaction; the text follows "It was"."""
    marker_type, alignment = partition_txn["marker_type"], partition_txn["alignment"]
    when = f"{format_at(partition_txn['marker_ms'])} (marker at offset {partition_txn['marker_offset']})"
    if marker_type not in OUTCOMES:
        return f"ended{when}. The input does not show whether that marker is a COMMIT or an ABORT."
    ended = OUTCOMES[marker_type] + when
    if alignment in ("torn", "wrong_outcome"):
        return f"{ended}, although its coordinator decided the opposite."
    if alignment == "unexpected":
        return f"{ended}, although no coordinator decided that."
    if alignment == "manual_abort":
        return f"{ended} by an operator: no coordinator decided it."
    transaction = copy.find_transaction(partition_txn)
    if transaction is not None and transaction["outcome"] == marker_type:
        return f"{ended} {describe_cause(transaction)}."
    if marker_type == ControlType.COMMIT:
        return f"{ended}."
    if alignment == "ambiguous":
        columns = ("cause", "txn_timeout_ms")
        aborts = copy.count_values(
            silver.TRANSACTION,
            *columns,
            producer_id=[partition_txn["producer_id"]],
            outcome=[ControlType.ABORT],
        )
        if len(causes := {describe_cause(dict(zip(columns, key))) for key in aborts}) == 1:
            return f"{ended}. Every abort of this producer in the coordinator's log was {causes.pop()}."
    why = _WHY_NO_CAUSE.get(alignment, "the marker could not be matched with one transaction")
    return f"{ended}. The reason is unknown, because {why}."


def describe_unfinished(copy: CopyTables, transaction: Row) -> str:
    """Says what the coordinator will do with a transaction that it has not completed."""
    if transaction["outcome"] is not None:
        decision = ControlType(transaction["outcome"]).name
        return (
            f"The coordinator decided {decision}{format_at(transaction['prepare_ms'])} and has not completed it. "
            "No timeout applies any more."
        )
    if transaction["txn_timeout_ms"] == TWO_PHASE_TIMEOUT_MS:
        return "It is a two-phase commit and has no deadline."
    if transaction["start_ms"] is None:
        return "Its deadline is unknown."
    deadline_ms = transaction["start_ms"] + transaction["txn_timeout_ms"]
    if deadline_ms < copy.end_ms:
        return f"Its deadline was {format_utc(deadline_ms)}; the copy shows no abort yet."
    text = f"Its deadline is {format_utc(deadline_ms)}; then the coordinator aborts it."
    if transaction["transactional_id"] in copy.left_behind:
        text += f" {LEFT_BEHIND}"
    elif is_flink(copy, transaction):
        text += (
            " If this is a Flink job and it is down, restore it from its checkpoint before then: an abort loses the "
            "records that the checkpoint includes."
        )
    return text


def list_ways_out(copy: CopyTables, open_rows: Sequence[Row]) -> Iterator[Line]:
    """Says how to end the first of these open partition transactions that its job has left behind."""
    for row in open_rows:
        if row["judgement"] == "open" and row["transactional_id"] in copy.left_behind:
            for text, command in copy.left_behind[row["transactional_id"]].list_steps():
                yield from (
                    Line("To end it", text[0].upper() + text[1:]),
                    Line(COMMAND, command or ""),
                )
            return


def index_hanging(copy: CopyTables) -> dict[tuple[str, int | None], Finding]:
    """Returns the findings of hanging transactions by partition name and first offset."""
    return {
        (finding.partition_name, finding.first_offset): finding
        for finding in copy.findings
        if finding.code == hanging_transaction.CODE and finding.severity != "info"
    }


def _find_unfinished(copy: CopyTables, partition_txn: Row) -> Row | None:
    is_listed = partition_txn["judgement"] in _LISTED
    return copy.unfinished_transactions.get(partition_txn["producer_id"]) if is_listed else None


def find_open_since(copy: CopyTables, partition_txn: Row) -> int | None:
    """Returns the earliest time at which a transaction is known to have been open."""
    transaction = _find_unfinished(copy, partition_txn) or {}
    since_ms: int | None = transaction.get("start_ms") or partition_txn["after_ms"]
    return since_ms


def describe_open(copy: CopyTables, partition_txn: Row) -> str:
    """Describes the owner, start and deadline of an open transaction. The text begins with "a transaction"."""
    judgement = partition_txn["judgement"]
    is_listed = judgement in _LISTED
    transaction = _find_unfinished(copy, partition_txn)
    since = "open since an unknown time"
    if transaction is not None and transaction["start_ms"] is not None:
        since = f"open since {format_utc(transaction['start_ms'])}"
    elif partition_txn["after_ms"] is not None:
        since = f"open since {format_utc(partition_txn['after_ms'])} or earlier"
    sentences = [f"a transaction of {name_owner(copy, partition_txn)}, {since}."]
    finding = index_hanging(copy).get(
        (name_partition(partition_txn), partition_txn["first_offset"])
    )
    if transaction is not None:
        sentences.append(describe_unfinished(copy, transaction))
    if finding is not None and judgement not in ("open", "in_flight"):
        hangs = "hangs" if finding.certainty == "proven" else "may hang"
        deadline = " and has no deadline" if hangs == "hangs" and not is_listed else ""
        sentences.append(f"It {hangs}{deadline} (finding {finding.finding_id[:12]}).")
    elif judgement == "unaccounted":
        reason = partition_txn["reason"] or "no transaction of its coordinator accounts for it"
        sentences.append(f"It may hang ({reason}). A later copy will show whether it ended.")
    elif judgement == "in_flight":
        sentences.append("Its deadline is unknown; a later copy will show whether it ended.")
    elif transaction is None:
        reason = f" ({partition_txn['reason']})" if partition_txn["reason"] else ""
        why = f", because {_NO_COORDINATOR}" if judgement == "owner_not_copied" else reason
        sentences.append(f"No deadline is known{why}.")
    if copy.partitions[partition_txn["topic"], partition_txn["partition"]]["is_damaged"]:
        sentences.append("The log is damaged, so its marker may be among the unreadable bytes.")
    return " ".join(sentences)
