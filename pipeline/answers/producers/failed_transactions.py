"""Says what became of the transaction in which a pasted failure occurred.

A transaction that never reached a broker leaves no trace. So neither the last transaction of an id nor the one that
is nearest in time has to be the failed one. Times can only rule a transaction out.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence

import pyarrow.compute as pc

from pipeline.answers.answer import Fact, Part, Word
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.errors.resending import Sender, WriteOutcome
from pipeline.answers.logs.partitions import is_partly_read
from pipeline.answers.producers.clients import answer_epoch, describe_ended
from pipeline.answers.producers.endings import explain_decision
from pipeline.answers.producers.id_history import list_epoch_ends, select_writer, trace_writer
from pipeline.answers.texts.failures import Failure
from pipeline.answers.texts.mentions import Writer
from pipeline.model.advice import Step
from pipeline.replay.coordinator.transaction_state import EMPTY
from pipeline.report.words import MAX_NAMED, format_utc, join_some
from schemas import silver
from schemas.codes import TXN_TOPIC

_MAX_COMPARED = 20
EMPTY_TRANSACTION = "empty_transaction"
"""The kind of a fact, and a cause in the catalogue."""
_OUTCOMES = (Word.ABORTED, Word.OPEN, Word.UNKNOWN, Word.IDLE, Word.COMMITTED)
"""The order in which they are printed. COMMITTED is the first word only if it holds for every failure."""
_LOOK_FOR_RECORDS = Step(
    "Before you send records again or count them as written, look for them in the topic with a read_committed "
    "consumer. If a transaction is still open there, wait until it has ended.",
    kind="look_for_records",
)


def answer_failures(copy: CopyTables, failures: Sequence[Failure]) -> Iterator[Part]:
    """Yields the outcome of each failure whose transaction is known, and one UNKNOWN for each other writer."""
    if not failures:
        return
    by_precision = sorted(failures, key=lambda failure: not _has_epoch(failure))
    facts = []
    identified = []
    for failure in by_precision[:_MAX_COMPARED]:
        if (
            fact := _identify_by_epoch(copy, failure)
            or _identify_empty(copy, failure)
            or _identify_by_fence(copy, failure)
            or _read_outcome(failure)
        ):
            facts.append(fact)
            identified.append(failure)

    unidentified = defaultdict(list)
    for failure in failures:
        if not any(_is_same(failure, other) for other in identified):
            unidentified[failure.writer.owner if failure.writer else None].append(failure)
    owners = list(unidentified)
    facts += [
        _describe_unidentified(copy, owner, unidentified[owner]) for owner in owners[:MAX_NAMED]
    ]

    yield from sorted(dict.fromkeys(facts), key=lambda fact: _OUTCOMES.index(fact.label))
    if rest := owners[MAX_NAMED:]:
        yield Fact(
            "More",
            f"This leaves out {len(rest):,} more of the failed producers. Paste their lines alone.",
        )
    yield Fact(
        "Note",
        "The answers below cover all that the text names, so they can be about other transactions.",
    )
    if any(_may_be_write(failure) for own in unidentified.values() for failure in own):
        yield _LOOK_FOR_RECORDS


def _has_epoch(failure: Failure) -> bool:
    return failure.writer is not None and failure.writer.producer_epoch is not None


def _may_be_write(failure: Failure) -> bool:
    return not failure.errors or any(error.is_about_write for error in failure.errors)


def _is_of_flink_commit(failure: Failure) -> bool:
    return any(error.sender is Sender.FLINK_COMMITTER for error in failure.errors)


def _is_same(failure: Failure, identified: Failure) -> bool:
    """The producer logs the error of Flink's commit too, but without the epoch."""
    if failure is identified:
        return True
    if not (failure.writer and identified.writer and _is_of_flink_commit(identified)):
        return False
    has_same_errors = bool(failure.errors) and set(failure.error_names) <= set(
        identified.error_names
    )
    return has_same_errors and failure.writer == identified.writer.owner


def _name_failure(writer: Writer | None, error_names: Sequence[str]) -> str:
    errors = f" ({join_some(error_names, '; ')})" if error_names else ""
    return f"The text shows a failure of {writer or 'a producer'}{errors}."


def _identify_by_epoch(copy: CopyTables, failure: Failure) -> Fact | None:
    """An epoch has only one transaction under transaction version 2, and in Flink's sinks."""
    writer = failure.writer
    if writer is None or writer.producer_epoch is None:
        return None
    rows = copy.read_last(silver.TRANSACTION, ["first_step_offset"], 2, **select_writer(writer))
    is_version_2 = any(row["transaction_version"] >= 2 for row in rows)
    if len(rows) > 1 or not (is_version_2 or _is_of_flink_commit(failure)):
        return None
    outcomes = {
        part.label
        for part in answer_epoch(copy, writer)
        if isinstance(part, Fact) and part.label in _OUTCOMES
    }
    if len(outcomes) != 1 or Word.UNKNOWN in outcomes:
        return None
    (outcome,) = outcomes
    text = f"{_name_failure(writer, failure.error_names)} The transaction of that epoch is {outcome.lower()}."
    if outcome is Word.COMMITTED and not _is_of_flink_commit(failure):
        if any(error.written is WriteOutcome.NO for error in failure.errors):
            return None
        text += " A record whose send failed may still be missing from it."
    return Fact(outcome, text, "failed_transaction")


def _identify_empty(copy: CopyTables, failure: Failure) -> Fact | None:
    """Flink can commit the transaction of a checkpoint without records, which the coordinator refuses (FLINK-31363).

    The id's last record is then still the one that gave out this epoch.
    """
    writer = failure.writer
    if writer is None or not _has_epoch(failure) or not _is_of_flink_commit(failure):
        return None
    if "InvalidTxnStateException" not in failure.error_names:
        return None
    of_id = select_writer(writer.owner)
    steps = copy.read_last(silver.COORDINATOR_STEP, ["offset"], 1, **of_id)
    if not steps or steps[0]["state"] != EMPTY:
        return None
    if any([steps[0][column]] != value for column, value in select_writer(writer).items()):
        return None
    owners = copy.read(silver.OWNER, None, **of_id)
    logs = [copy.partitions.get((TXN_TOPIC, row["coordinator_partition"])) for row in owners]
    if not logs or any(log is None or is_partly_read(copy, log) for log in logs):
        return None
    lead = (
        f"{_name_failure(writer, failure.error_names)} The coordinator's log shows that this epoch began no "
        "transaction"
    )
    if all(time_ms is not None and time_ms <= copy.end_ms for time_ms in failure.times_ms):
        text = f"{lead}. So the transaction was empty, and had no records to lose."
        return Fact(Word.IDLE, text, EMPTY_TRANSACTION)
    text = (
        f"{lead} before the logs were copied. If the failure is older than the copy, the transaction was empty, and "
        "had no records to lose. Otherwise, audit again."
    )
    return Fact(Word.UNKNOWN, text, EMPTY_TRANSACTION)


def _identify_by_fence(copy: CopyTables, failure: Failure) -> Fact | None:
    """A producer that has lost its epoch was in the transaction that the coordinator aborted with that epoch."""
    writer = failure.writer
    is_fenced = any(
        cause.name == "newer_producer" for error in failure.errors for cause in error.causes
    )
    if writer is None or not is_fenced:
        return None
    ends = list_epoch_ends(copy, writer)
    transaction = ends[0].aborted if len(ends) == 1 else None
    if transaction is None or not all(cause.is_proven for cause in explain_decision(transaction)):
        return None
    if writer.producer_epoch is None:
        # The id may have lost other epochs, before the start of the logs or after their end.
        _, is_history_whole = trace_writer(copy, writer)
        abort_ms = transaction["prepare_ms"]
        is_in_logs = abort_ms is not None and all(
            time_ms is not None and abort_ms <= time_ms <= copy.end_ms
            for time_ms in failure.times_ms
        )
        if not (is_history_whole and is_in_logs):
            return None
    text = f"{_name_failure(writer, failure.error_names)} That transaction of {describe_ended(copy, transaction)}"
    return Fact(Word.ABORTED, text, "failed_transaction")


def _read_outcome(failure: Failure) -> Fact | None:
    """Some errors state the outcome themselves, such as the broker's line about a timeout."""
    stated = {(error.sender, error.written) for error in failure.errors}
    for written, outcome in ((WriteOutcome.NO, Word.ABORTED), (WriteOutcome.YES, Word.COMMITTED)):
        if stated == {(Sender.TRANSACTIONAL_PRODUCER, written)}:
            lead = _name_failure(failure.writer, failure.error_names)
            return Fact(
                outcome,
                f"{lead} The text itself says that the transaction was {outcome.lower()}.",
                "stated_outcome",
            )
    return None


def _describe_unidentified(
    copy: CopyTables, owner: Writer | None, failures: Sequence[Failure]
) -> Fact:
    names = list(dict.fromkeys(name for failure in failures for name in failure.error_names))
    sentences = [
        _name_failure(owner, names),
        "No transaction in Kafka's logs can be linked to this failure.",
    ]
    writes = list(filter(_may_be_write, failures))
    if writes:
        sentences.append("Its records may have been written, or may never have arrived.")
    if owner and writes:
        sentences += _describe_time(copy, owner, writes[0])
    return Fact(Word.UNKNOWN, " ".join(sentences), "failure_not_identified")


def _describe_time(copy: CopyTables, owner: Writer, failure: Failure) -> Iterator[str]:
    """Names no outcome, because the clocks of the client and the broker may differ."""
    time_ms = min(filter(None, failure.times_ms), default=None)
    if time_ms is None:
        return
    subject = f'"{failure.error_names[0]}"' if failure.errors else "It"
    logged = f"{subject} was first logged at {format_utc(time_ms)}"
    if time_ms > copy.end_ms:
        yield f"{logged}, after the end of the audited logs. If the audit is older than that, audit again."
        return
    end = pc.field("complete_ms")
    was_open = (pc.field("start_ms") <= time_ms) & (end.is_null() | (end >= time_ms))
    row = next(copy.read(silver.TRANSACTION, was_open, **select_writer(owner)), None)
    if row is None:
        yield f"{logged}. If the clocks agree, the logs hold no transaction of {owner} that was open then."
    else:
        yield (
            f"{logged}. If the clocks agree, a transaction with epoch {row['producer_epoch']} was open then, "
            f"since {format_utc(row['start_ms'])}."
        )
