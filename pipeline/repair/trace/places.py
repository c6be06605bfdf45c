"""Says where an id is in each topic, how its transactions ended, and which groups have passed it."""

from collections.abc import Iterable, Iterator, Sequence

from pipeline.answers.answer import Fact, Word
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.logs.partitions import is_partly_read, list_absent_partitions
from pipeline.answers.logs.record_findings import name_findings
from pipeline.answers.logs.record_replicas import find_batch
from pipeline.answers.logs.records import find_partition_txn
from pipeline.answers.producers.endings import OUTCOMES, summarise_end
from pipeline.answers.producers.transactions import name_owner
from pipeline.model.text import format_count, format_utc
from pipeline.repair.trace.logs import FoundRecord, SearchedLog
from pipeline.repair.trace.search import Sightings, Sources
from pipeline.replay.next_marker import OPEN
from pipeline.report.words import join_some, name_partition
from schemas.applications import TRANSACTION_INPUT, InputReason
from schemas.codes import ControlType

_MAX_RECORDS = 10
"""How many records of a topic get their own lines."""


def describe_topic(sources: Sources, sightings: Sightings, topic: str) -> Iterator[Fact]:
    records = sightings.list_records([topic])
    for record in records[:_MAX_RECORDS]:
        yield from _describe_record(sources.copy, record)
    if rest := records[_MAX_RECORDS:]:
        yield Fact("Topic", f"{topic} has {format_count(len(rest), 'more record')} with this id.")
    gaps = list_gaps(sources, sightings, topic)
    if not records:
        identities = " or ".join(sources.identities[topic])
        text = f"No record of {topic} that was read has this id as its {identities}."
        yield Fact("Topic", " ".join([text, *gaps]), "not_in_topic")


def list_gaps(sources: Sources, sightings: Sightings, topic: str) -> list[str]:
    """Returns a sentence for each reason why a topic may have had a record that the search did not find."""
    logs = [log for log in sightings.logs if log.topic == topic]
    if not logs:
        return [f"The audit has not read {topic}."]
    gaps = []
    replicas = (sources.copy.partitions[log.topic, log.partition] for log in logs)
    partly_read = [name_partition(row) for row in replicas if is_partly_read(sources.copy, row)]
    if unread := [*list_absent_partitions(sources.copy, topic), *partly_read]:
        gaps.append(f"The audit may not have read all of {join_some(unread)}.")
    if gone_count := sum(_count_gone(sources.copy, log) for log in logs):
        gaps.append(
            f"{format_count(gone_count, 'offset')} of {topic} cannot be read. Retention, compaction or a damaged "
            "file can cause that, and an audit of the same logs names each damaged file."
        )
    if unreadable := [log for log in logs if log.unreadable_count]:
        count = format_count(sum(log.unreadable_count for log in unreadable), "record")
        gaps.append(
            f"The id of {count} of {topic} cannot be read, for example because {unreadable[0].unreadable_reason}."
        )
    return gaps


def has_gaps(sources: Sources, sightings: Sightings, topics: Iterable[str]) -> bool:
    return any(list_gaps(sources, sightings, topic) for topic in topics)


def _count_gone(copy: CopyTables, log: SearchedLog) -> int:
    audited_end: int = copy.partitions[log.topic, log.partition]["log_end_offset"]
    return max(log.end_offset, audited_end) - log.present_count


def _describe_record(copy: CopyTables, record: FoundRecord) -> Iterator[Fact]:
    replica = copy.partitions[record.topic, record.partition]
    text = f"{record} has this id, with the timestamp {format_utc(record.timestamp_ms)}. {_describe_end(copy, record)}"
    if record.offset >= replica["log_end_offset"]:
        yield Fact("Topic", f"{text} It is newer than the audit.", "in_topic")
        return
    is_deleted = record.offset < copy.find_deleted_below(replica)
    if is_deleted:
        text += " It is below the start of the log, so consumers can no longer read it."
    yield Fact("Topic", text, "in_topic")
    if record.outcome == ControlType.COMMIT:
        yield from _describe_readers(copy, record)
    yield from name_findings(copy, replica, record.offset, is_present_record=not is_deleted)


def _describe_end(copy: CopyTables, record: FoundRecord) -> str:
    """The run knows who ended a transaction and why, unless it has ended since."""
    if not record.is_transactional:
        return "It was written without a transaction."
    if record.outcome == OPEN:
        return "Its transaction is still open."
    if record.outcome not in OUTCOMES:
        return "It is not known how its transaction ended, because its marker may be missing or unreadable."
    batch = find_batch(copy, copy.partitions[record.topic, record.partition], record.offset)
    txn = batch and find_partition_txn(copy, batch)
    if txn and txn["marker_type"] == record.outcome:
        return f"Its transaction of {name_owner(copy, txn)} was {summarise_end(copy, txn)}"
    return f"Its transaction was {OUTCOMES[ControlType(record.outcome)]}."


def _describe_readers(copy: CopyTables, record: FoundRecord) -> Iterator[Fact]:
    """A pipeline has a position even without commits in the logs, such as that of its checkpoint."""
    commits = copy.read(
        TRANSACTION_INPUT, topic=[record.topic], partition=[record.partition], is_latest=[True]
    )
    positions = {
        row.group_id: row.position
        for row in copy.deliveries
        if (row.topic, row.partition) == (record.topic, record.partition)
        and row.position is not None
    } | {
        row["group_id"]: row["committed_offset"]
        for row in commits
        if row["count_reason"] != InputReason.TOPIC_RECREATED
    }
    passed = sorted(name for name, offset in positions.items() if offset > record.offset)
    behind = [
        f"{name} (at offset {offset})"
        for name, offset in sorted(positions.items())
        if offset <= record.offset
    ]
    yield from _name_readers("When the audit ran, it was passed by", passed, "passed")
    yield from _name_readers("When the audit ran, it was not yet passed by", behind, "not_passed")


def _name_readers(lead: str, names: Sequence[str], kind: str) -> Iterator[Fact]:
    if names:
        yield Fact("Groups", f"{lead} {join_some(names)}.", kind)


def describe_uncommitted(records: Sequence[FoundRecord]) -> Fact:
    if waiting := [record for record in records if record.outcome == OPEN]:
        text = f"{waiting[0]} is in an open transaction, so read_committed consumers cannot read it yet."
        return Fact(Word.OPEN, text)
    places = join_some(list(map(str, records)))
    if all(record.outcome == ControlType.ABORT for record in records):
        text = f"It is only in aborted transactions, at {places}. read_committed consumers never get it."
        return Fact(Word.ABORTED, text)
    text = f"It is not known whether {places} was committed, because a marker may be missing or unreadable."
    return Fact(Word.UNKNOWN, text)
