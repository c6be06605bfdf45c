"""Whose a transaction is, until when it stays open, and what to do about an open one."""

from collections.abc import Iterator, Sequence

from pipeline.answers.answer import Cause, Fact, Part, Word, decide, weigh
from pipeline.answers.copy_tables import CopyTables
from pipeline.bronze.coverage.doubts import DoubtKind
from pipeline.detect import hanging_transaction
from pipeline.detect.hangs.early_end import EarlyEnd
from pipeline.detect.hangs.left_behind import LEFT_BEHIND
from pipeline.detect.hangs.open_transactions import HANGING
from pipeline.model.advice import ANY_CLUSTER, Step
from pipeline.model.finding import PROVEN, Finding
from pipeline.model.installation import get_launcher
from pipeline.replay.application import Framework
from pipeline.replay.coordinator.transaction_state import MAX_EPOCH
from pipeline.replay.markers.labels import TxnJudgement
from pipeline.replay.markers.reasons import SENTENCES, Reason
from pipeline.report.words import Row, format_utc, name_partition
from schemas import bronze
from schemas.codes import TWO_PHASE_TIMEOUT_MS, TXN_TOPIC, ControlType

_UNDECIDED_CAUSES: tuple[Cause[bool], ...] = (
    Cause(
        "running",
        "The transaction was still running when the logs were copied, or it ended during the copy.",
    ),
    Cause("hanging", "The transaction hangs: no coordinator will ever end it."),
    Cause(
        "marker_unreadable",
        "Its marker is in a part of the log that is damaged or missing.",
        condition=lambda is_broken: decide(refuted=not is_broken),
    ),
)
"""The evidence is whether the log has such a part."""


def name_offsets(row: Row) -> str:
    """Returns the partition and the range of offsets of a partition transaction."""
    first = row["first_offset"]
    last = row["last_offset"]
    offsets = f"offset {first}" if first == last else f"offsets {first} to {last}"
    return f"{name_partition(row)} {offsets}"


def name_owner(copy: CopyTables, row: Row) -> str:
    """Names the transactional id of a row, or else its producer id. It adds the framework that the id points to."""
    transactional_id = row["transactional_id"]
    if transactional_id is None:
        return f"producer {row['producer_id']}"
    name, framework, is_guess, group_ids, _ = copy.find_application(transactional_id)
    if not framework:
        is_unclear = group_ids and not transactional_id.startswith(name)
        return f"{transactional_id} (application {name})" if is_unclear else str(transactional_id)
    if is_guess:
        return f"{transactional_id} (the id looks like {framework}, which is a guess)"
    return f"{transactional_id} ({framework} application {name})"


def is_flink(copy: CopyTables, row: Row) -> bool:
    """Whether the transactional id of a row has the form that Flink's sinks use, and commits no offsets."""
    return copy.find_application(row["transactional_id"] or "").framework is Framework.FLINK


def format_at(time_ms: int | None) -> str:
    """Returns " at TIME", or nothing when the time is unknown."""
    return "" if time_ms is None else f" at {format_utc(time_ms)}"


def describe_unfinished(copy: CopyTables, transaction: Row) -> str:
    """Says what the coordinator will do with a transaction that it has not completed."""
    if transaction["outcome"] is not None:
        decision = ControlType(transaction["outcome"]).name
        return (
            f"The coordinator decided {decision}{format_at(transaction['prepare_ms'])} but has not written all "
            "markers. "
            "The timeout does not apply to a transaction that is decided."
        )
    if transaction["txn_timeout_ms"] == TWO_PHASE_TIMEOUT_MS:
        return "It is a two-phase commit and has no deadline."
    if transaction["start_ms"] is None:
        return "Its deadline is unknown."
    deadline_ms = transaction["start_ms"] + transaction["txn_timeout_ms"]
    if transaction["producer_epoch"] == MAX_EPOCH:
        return f"Its deadline is {format_utc(deadline_ms)}, but {SENTENCES[Reason.LAST_EPOCH]}."
    if deadline_ms < copy.end_ms:
        return f"Its deadline was {format_utc(deadline_ms)}, but the logs show no abort yet."
    text = f"Its deadline is {format_utc(deadline_ms)}. If it is still open then, its coordinator aborts it."
    if transaction["transactional_id"] in copy.left_behind:
        text += f" {LEFT_BEHIND}"
    elif is_flink(copy, transaction):
        text += (
            " If the application commits with checkpoints and is down, restore it from its checkpoint before the "
            "deadline. An abort loses the records that the checkpoint includes."
        )
    return text


def advise_on_open(copy: CopyTables, open_rows: Sequence[Row]) -> Iterator[Part]:
    """Says what to do about open partition transactions. Each kind of step is given for the first that needs it."""
    hanging = index_hanging(copy)
    advised = set()
    for row in open_rows:
        finding = hanging.get((name_partition(row), row["first_offset"]))
        parts = _advise(copy, row, finding)
        kinds = tuple(part.kind for part in parts if isinstance(part, Step))
        if kinds not in advised:
            advised.add(kinds)
            if end := copy.early_ends.get(row["producer_id"]):
                yield from _describe_silence(copy, row, end)
            yield from parts


def _advise(copy: CopyTables, row: Row, finding: Finding | None) -> list[Part]:
    subject = f"the transaction at {name_partition(row)}@{row['first_offset']}"
    if row["judgement"] == TxnJudgement.OPEN and row["reason_code"] != Reason.LOST_COMMIT:
        if left_behind := copy.left_behind.get(row["transactional_id"]):
            return [step._replace(kind="end_left_behind") for step in left_behind.list_steps()]
        if is_flink(copy, row):
            text = (
                f"Do not abort {subject} by hand. If its application commits with checkpoints, it ends with the "
                "next one. Check that the application runs and completes its checkpoints."
            )
            return [Step(text, kind="restore_job")]
        if end := copy.early_ends.get(row["producer_id"]):
            text = f"Do not abort {subject} by hand, because its producer can still commit it if it is running."
            return [
                Step(text, kind="wait"),
                *(step._replace(kind="end_early") for step in end.list_steps()),
            ]
        text = (
            f"Do not abort {subject} by hand, because its producer can still commit it. Check that the producer "
            "is running."
        )
        return [Step(text, kind="wait")]
    if finding is not None and row["judgement"] != TxnJudgement.IN_FLIGHT:
        text = f"Read the finding about {subject} before you act. It says whether an abort is safe:"
        return [Step(text, question=finding.finding_id[:12], kind="read_finding")]
    is_cut = any(doubt.kind is DoubtKind.FINDING_LIMIT for doubt in copy.doubts)
    if is_cut and row["judgement"] in HANGING:
        return [advise_blocked()]
    causes = weigh(f"{subject} has no marker", _UNDECIDED_CAUSES, _is_log_broken(copy, row))
    return [causes, advise_blocked()]


def may_have_unread_marker(copy: CopyTables, row: Row) -> bool:
    """Whether a transaction may only seem open, because a part of its log is damaged or missing."""
    return row["judgement"] not in (*HANGING, TxnJudgement.OPEN) and _is_log_broken(copy, row)


def name_open(copy: CopyTables, row: Row) -> Word:
    """Returns the first word for records whose marker is not in the copy."""
    return Word.UNKNOWN if may_have_unread_marker(copy, row) else Word.OPEN


def _is_log_broken(copy: CopyTables, row: Row) -> bool:
    replica = copy.partitions[row["topic"], row["partition"]]
    return replica["is_damaged"] or lacks_end(replica) or row["reason_code"] == Reason.BROKEN_LOG


def lacks_end(replica: Row) -> bool:
    """Whether a copied log ends below its high watermark."""
    return bool((replica["high_watermark"] or 0) > replica["log_end_offset"])


def _describe_silence(copy: CopyTables, row: Row, end: EarlyEnd) -> Iterator[Fact]:
    batches = copy.read(
        bronze.BATCH, replica_id=[row["replica_id"]], last_offset=[row["last_offset"]]
    )
    timestamp_ms = next(batches, {}).get("max_timestamp_ms") or 0
    until_ms = copy.find_open_until(row)
    if end.is_old(until_ms) and (text := end.describe_silence(timestamp_ms, until_ms)):
        yield Fact("Producer", f"{name_partition(row)}: {text}")


def advise_blocked() -> Step:
    """Returns the step that decides whether an open transaction hangs."""
    text = "Ask the running cluster whether a transaction hangs. Do not abort one before that is proven:"
    return Step(text, f"{get_launcher()} blocked {ANY_CLUSTER}", kind="run_blocked")


def index_hanging(copy: CopyTables) -> dict[tuple[str, int | None], Finding]:
    """Returns the findings of hanging transactions by partition name and first offset."""
    return {
        (finding.partition_name, finding.first_offset): finding
        for finding in copy.findings
        if finding.code == hanging_transaction.CODE and finding.severity != "info"
    }


def _is_listed(partition_txn: Row) -> bool:
    """If it is not, the producer's unfinished transaction may be a different one."""
    is_suspect = partition_txn["reason_code"] in (Reason.OVERDUE, Reason.LAST_EPOCH)
    return is_suspect or partition_txn["judgement"] in (
        TxnJudgement.OPEN,
        TxnJudgement.PAST_DEADLINE,
        TxnJudgement.PREPARE_STUCK,
    )


def _find_unfinished(copy: CopyTables, partition_txn: Row) -> Row | None:
    is_listed = _is_listed(partition_txn)
    return copy.unfinished_transactions.get(partition_txn["producer_id"]) if is_listed else None


def find_open_since(copy: CopyTables, partition_txn: Row) -> int | None:
    """Returns the earliest time at which a transaction is known to have been open."""
    transaction = _find_unfinished(copy, partition_txn) or {}
    since_ms: int | None = transaction.get("start_ms") or partition_txn["after_ms"]
    return since_ms


def describe_open(copy: CopyTables, partition_txn: Row) -> str:
    """Describes the owner, start and deadline of an open transaction. The text begins with "a transaction"."""
    judgement = partition_txn["judgement"]
    is_listed = _is_listed(partition_txn)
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
    if finding is not None and judgement not in (TxnJudgement.OPEN, TxnJudgement.IN_FLIGHT):
        hangs = "hangs" if finding.certainty == PROVEN else "may hang"
        deadline = " and has no deadline" if hangs == "hangs" and not is_listed else ""
        sentences.append(f"It {hangs}{deadline} (finding {finding.finding_id[:12]}).")
    elif judgement == TxnJudgement.UNACCOUNTED:
        reason = partition_txn["reason"] or "no transaction of its coordinator accounts for it"
        sentences.append(f"It may hang ({reason}).")
    elif judgement == TxnJudgement.IN_FLIGHT:
        sentences.append("Its deadline is unknown.")
    elif transaction is None:
        reason = f" ({partition_txn['reason']})" if partition_txn["reason"] else ""
        is_missing = judgement == TxnJudgement.OWNER_NOT_COPIED
        lack = f", because the copy lacks all or part of its partition of {TXN_TOPIC}"
        sentences.append(f"No deadline is known{lack if is_missing else reason}.")
    return " ".join([*sentences, *_describe_unread_part(copy, partition_txn)])


def _describe_unread_part(copy: CopyTables, row: Row) -> Iterator[str]:
    replica = copy.partitions[row["topic"], row["partition"]]
    if replica["is_damaged"]:
        yield "The log is damaged, so its marker may be among the unreadable bytes."
    elif lacks_end(replica) and row["judgement"] not in HANGING:
        yield (
            f"The copy of the log ends at offset {replica['log_end_offset']}, below its high watermark "
            f"{replica['high_watermark']}, so its marker may be in the missing part."
        )


def describe_blocked_reader(
    copy: CopyTables, reader: str, blocker: Row, *, is_unusual: bool
) -> tuple[Word, str]:
    """Returns the first word and the text for a group or a job that has an open transaction before it."""
    place = f"offset {blocker['last_stable_offset']} of {name_partition(blocker)}"
    cause = f"because of {describe_open(copy, blocker)}"
    if may_have_unread_marker(copy, blocker):
        return Word.UNKNOWN, f"With read_committed, {reader} may wait at {place} {cause}"
    word = Word.BLOCKED if is_unusual else Word.WAITING
    return word, f"With read_committed, {reader} cannot pass {place} {cause}"
