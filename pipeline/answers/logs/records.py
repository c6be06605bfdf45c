"""Explains what happened to the record at one offset."""

from collections.abc import Iterator

import pyarrow.compute as pc

from pipeline.answers.answer import Cause, Fact, Part, Word, decide, weigh
from pipeline.answers.consumers.offset_causes import BELOW_START_CAUSES
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.expired_rows import EXPIRED, READ_AGAIN
from pipeline.answers.gaps import count_missing, get_unknown_below
from pipeline.answers.logs.contents import Content, Contents, count_contents
from pipeline.answers.logs.partitions import (
    describe_high_watermark,
    find_contradiction,
    find_replicated_end,
    find_stable_range,
    list_replica_hangs,
    name_marker,
)
from pipeline.answers.logs.record_ledger import describe_consumers, describe_inputs
from pipeline.answers.logs.record_replicas import compare_record, find_batch
from pipeline.answers.producers.endings import (
    describe_end,
    describe_timeout_effect,
    explain_marker,
    name_outcome,
)
from pipeline.answers.producers.transactions import (
    advise_on_open,
    describe_open,
    may_have_unread_marker,
    name_offsets,
    name_owner,
)
from pipeline.detect.replicas.classes import TRUNCATED_LOG
from pipeline.model.advice import CONSOLE_CONSUMER, Step, format_option, make_command
from pipeline.model.text import format_count
from pipeline.report.words import Row, name_partition
from schemas import bronze, silver
from schemas.codes import INTERNAL_TOPICS, ControlType

_GAP_CAUSES: tuple[Cause[bool], ...] = (
    Cause(
        "compaction",
        "Compaction removed it. It removes aborted records, markers and the older values of a key.",
        condition=lambda is_cleaned: decide(proven=is_cleaned),
    ),
    Cause(
        "not_copied",
        "Its segment was not copied.",
        "Copy the whole directory of the partition, and audit again.",
    ),
)
"""The evidence is whether the offset lies below the cleaner's checkpoint."""


def answer_record(copy: CopyTables, replica: Row, offset: int) -> Iterator[Part]:
    """Says what happened to the record at an offset. The label of the first fact is the outcome."""
    if compared := list(compare_record(copy, replica, offset)):
        yield from compared
        return
    place = f"{name_partition(replica)}@{offset}"
    log_start = copy.find_deleted_below(replica)
    key = (replica["topic"], replica["partition"])
    batch = find_batch(copy, replica, offset)
    if offset < log_start:
        text = f"{place} is no longer in the log, which starts at offset {log_start}."
        yield Fact(Word.REMOVED, text, "below_start")
        yield from _describe_earlier_night(copy, replica, batch)
        yield from describe_consumers(copy, replica, offset)
        yield weigh("the offset was removed", BELOW_START_CAUSES, evidence=True)
    elif copy.find_start(replica) <= offset < copy.get_kept_offset(key):
        yield from _describe_expired(copy, replica, offset)
    elif batch is None or offset < copy.find_start(replica):
        yield from _describe_absence(copy, replica, offset)
        yield from _describe_earlier_night(copy, replica, batch)
    elif batch["is_control"]:
        yield from _describe_marker(copy, replica, batch)
    elif batch["records_count"] == 0:
        text = f"{place} was removed by compaction. Only the header of its batch is left."
        yield Fact(Word.REMOVED, text, "compacted")
    else:
        if batch["is_transactional"]:
            yield from _describe_transactional(copy, replica, batch, offset)
        else:
            producer_id = batch["producer_id"]
            writer = "" if producer_id in (None, -1) else f" by producer {producer_id}"
            yield Fact(Word.WRITTEN, f"{place} was written{writer} without a transaction.")
            yield from _describe_readers(copy, replica, batch, offset)
            yield from describe_consumers(copy, replica, offset)
        if _is_compacted(batch):
            yield Fact(
                "Note",
                f"Compaction left {format_count(batch['records_count'], 'record')} of offsets {batch['base_offset']} "
                f"to {batch['last_offset']}. The batch header does not show whether this is one of them.",
            )
    yield from find_contradiction(copy, replica)


def _describe_expired(copy: CopyTables, replica: Row, offset: int) -> Iterator[Part]:
    name = name_partition(replica)
    key = (replica["topic"], replica["partition"])
    text = (
        f"This output no longer shows what {name}@{offset} holds. The runs that stored {name} before offset "
        f"{copy.get_kept_offset(key)} have expired."
    )
    yield Fact(Word.UNKNOWN, text, EXPIRED)
    if (blocker := copy.blockers.get(key)) and blocker["last_stable_offset"] <= offset:
        yield from _describe_wait(copy, blocker)
    yield Step(
        f"{READ_AGAIN} To keep more runs in the future, raise the setting keep_runs.",
        kind="read_again",
    )


def _describe_earlier_night(copy: CopyTables, replica: Row, batch: Row | None) -> Iterator[Fact]:
    """Says what an earlier run stored of a batch that the copied log no longer has."""
    key = replica["topic"], replica["partition"]
    if batch is None or not copy.is_from_earlier_night(key, batch["base_offset"]):
        return
    text = "An earlier run read this offset."
    if batch["is_control"]:
        text += f" It was {name_marker(batch)}."
    elif not batch["is_transactional"]:
        text += " Its batch was written without a transaction."
    elif txn := find_partition_txn(copy, batch):
        end = "is still open." if txn["is_open"] else f"was {describe_end(txn)}"
        text += f" Its batch belonged to a transaction of {name_owner(copy, txn)}, which {end}"
    yield Fact("Earlier", text, "earlier_night")


def _is_compacted(batch: Row) -> bool:
    count = batch["records_count"]
    return count is not None and 0 <= count <= batch["last_offset"] - batch["base_offset"]


def _describe_absence(copy: CopyTables, replica: Row, offset: int) -> Iterator[Part]:
    """Answers for an offset that no batch holds."""
    place = f"{name_partition(replica)}@{offset}"
    first = copy.first_offsets[replica["replica_id"]]
    if offset >= replica["log_end_offset"]:
        yield _describe_beyond_end(copy, replica, offset)
    elif offset < (replica["local_log_start_offset"] or 0):
        text = f"{place} is older than the local log, and tiered storage was not read."
        yield Fact(Word.UNKNOWN, text, "tiered")
    elif replica["topic"] in INTERNAL_TOPICS:
        yield Fact(
            Word.INTERNAL,
            f"{place} is in a log of Kafka itself. Ask for a transactional id or group.",
        )
    elif replica["is_damaged"]:
        yield Fact(
            Word.UNKNOWN,
            f"{place} is in no batch that could be read, and the log is damaged.",
            "damaged",
        )
    elif copy.is_fetched_whole(replica) and (
        copy.find_start(replica) <= offset < replica["history_start_offset"]
    ):
        text = (
            f"{place} is in a gap of the broker's own log, such as compaction leaves. No consumer can read it "
            "from this broker, and its outcome is unknown."
        )
        yield Fact(Word.REMOVED, text, "not_served")
    elif offset < first and offset >= (replica["cleaner_offset"] or 0):
        text = f"{place} is before the copied log, which begins at offset {first}."
        yield Fact(Word.UNKNOWN, text, "before_copy")
        yield weigh("the offset is missing", BELOW_START_CAUSES, evidence=False)
    else:
        is_cleaned = offset < (replica["cleaner_offset"] or 0)
        text = f"{place} is in a gap of the log, so its outcome is unknown."
        if is_cleaned:
            text += f" The log was compacted up to offset {replica['cleaner_offset']}."
            yield Fact(Word.REMOVED, text, "compacted")
        else:
            yield Fact(Word.UNKNOWN, text, "gap")
        yield weigh("the offset is missing", _GAP_CAUSES, is_cleaned)


def _describe_beyond_end(copy: CopyTables, replica: Row, offset: int) -> Fact:
    name = name_partition(replica)
    end = replica["log_end_offset"]
    beyond = f"{name}@{offset} is not in the copied log, whose log end offset is {end}."
    for finding in copy.findings:
        is_here = finding.is_of(TRUNCATED_LOG) and finding.partition_name == name
        if is_here and (finding.first_offset or 0) <= offset <= (finding.last_offset or 0):
            text = f"{beyond} The log had this offset before it was truncated."
            return Fact(Word.TRUNCATED, text, "truncated", finding.finding_id)
    if offset < (replica["high_watermark"] or 0):
        text = (
            f"{beyond} It was written, because the high watermark is {replica['high_watermark']}. Copy {name} "
            "again to see it."
        )
        return Fact(Word.UNKNOWN, text, "not_copied")
    for other in copy.replicas:
        if name_partition(other) == name and offset < other["log_end_offset"]:
            text = f"{beyond} An outdated replica in {other['log_dir']} is longer."
            return Fact(Word.UNKNOWN, text, "in_outdated_replica")
    if replica["is_damaged"]:
        return Fact(
            Word.UNKNOWN, f"{beyond} The log is damaged and may have been longer.", "damaged"
        )
    if replica["is_one_instant"]:
        text = f"{beyond} The brokers did not have this offset when they stopped or when their logs were fetched."
        return Fact(Word.UNWRITTEN, text, "beyond_end" if offset > end else "at_end")
    return Fact(
        Word.UNKNOWN, f"{beyond} It may have been written after the logs were copied.", "after_copy"
    )


def _describe_marker(copy: CopyTables, replica: Row, batch: Row) -> Iterator[Part]:
    offset = batch["base_offset"]
    text = (
        f"{name_partition(replica)}@{offset} is {name_marker(batch)}, not a record. It takes up an offset, but a "
        "client library does not hand it to the application."
    )
    yield Fact(Word.MARKER, text, "marker")
    if ended := find_partition_txn(copy, batch):
        yield Fact(
            "Ended", f"The transaction of {name_owner(copy, ended)} was {describe_end(ended)}"
        )
        yield from explain_marker(copy, ended)
    yield from _describe_stretch(copy, replica, offset)
    yield Step(
        "If a consumer received this offset as an empty or unreadable message, its client library does not "
        "filter out markers. Update or replace the library.",
        kind="check_library",
    )


def describe_next_data(replica: Row, offset: int, contents: Contents) -> str:
    """Says how far the markers and aborted records reach that begin at an offset, and what follows them."""
    stop, content = contents.next_data or (replica["log_end_offset"], None)
    text = ""
    if stop - offset > 1:
        text = f"Offsets {offset} to {stop - 1} hold nothing for a read_committed consumer. "
    if content is None:
        return f"{text}No record follows up to the log end offset, {stop}."
    if content is Content.READABLE:
        return f"{text}The next readable record is at offset {stop}."
    return f"{text}At offset {stop} follows a {content.value[0]}."


def _describe_stretch(copy: CopyTables, replica: Row, offset: int) -> Iterator[Part]:
    """Tells a reader that stands on a marker or an aborted record where it can continue."""
    stable = find_stable_range(copy, replica, offset)
    replica_id = replica["replica_id"]
    if offset not in stable:
        if blocker := copy.blockers.get((replica["topic"], replica["partition"])):
            yield from _describe_wait(copy, blocker)
        return
    contents = count_contents(copy, {replica_id: stable})[replica_id]
    stop = contents.next_data[0] if contents.next_data else replica["log_end_offset"]
    if count_missing(copy, replica, offset, stop):
        text = "A later part of the log is missing or unreadable, so the next readable record is not known."
        yield Fact("Following", text, "unknown_stretch")
        return
    yield Fact("Following", describe_next_data(replica, offset, contents), "stretch")
    text = (
        "If a consumer does not get past this offset, check that it keeps polling after an empty poll. It must "
        "not seek back, or expect a record at every offset."
    )
    if stop in stable or stop == stable.stop:
        text += f" You can also move it to offset {stop}, which skips no readable record."
    yield Step(text, kind="pass_stretch")


def _describe_aborted(copy: CopyTables, replica: Row, txn: Row, offset: int) -> Iterator[Part]:
    text = (
        "The broker sends aborted records to every consumer. With read_committed, the client library must filter "
        "them out. With read_uncommitted, the application receives them."
    )
    is_indexed = any(
        copy.scan(
            bronze.SIDECAR,
            replica_id=[replica["replica_id"]],
            entry_kind=["aborted_txn"],
            producer_id=[txn["producer_id"]],
            last_offset=[txn["marker_offset"]],
        )
    )
    if is_indexed:
        text += " The broker's transaction index lists this abort, so the broker tells clients about it."
    yield Fact("Readers", text, "aborted")
    transaction = copy.find_transaction(txn)
    if transaction and transaction["cause"] == "timeout":
        yield from describe_timeout_effect(copy.find_application(transaction["transactional_id"]))
    yield from explain_marker(copy, txn)
    application = copy.find_application(txn["transactional_id"] or "")
    if application.is_guess or not application.framework.is_streams:
        text = "If you need this record, check whether the application sent it again. Kafka does not do that."
        yield Step(text, kind="send_again")
    yield Step(
        "If a consumer received this record, check that it sets isolation.level=read_committed. The default of "
        "the Java client is read_uncommitted. Before you change a Spark job, read `explain aborted records "
        "received`. If the consumer has that setting, compare with Kafka's own consumer. If that one skips "
        "the record, your client library is at fault:",
        make_command(
            CONSOLE_CONSUMER,
            format_option("--topic", replica["topic"]),
            f"--partition {replica['partition']} --offset {offset} --isolation-level read_committed",
            "--property print.offset=true --max-messages 1 --timeout-ms 10000",
        ).command,
        kind="check_library",
    )
    if not any(find_contradiction(copy, replica)):  # Otherwise consumers may get these offsets.
        yield from _describe_stretch(copy, replica, offset)


def find_partition_txn(copy: CopyTables, batch: Row) -> Row | None:
    """Returns the partition transaction that a data batch belongs to, or that a marker ends."""
    offset = batch["base_offset"]
    marker = pc.field("marker_offset")
    includes = (pc.field("first_offset") <= offset) & (marker.is_null() | (marker > offset))
    rows = copy.read(
        silver.PARTITION_TXN,
        marker == offset if batch["is_control"] else includes,
        replica_id=[batch["replica_id"]],
        producer_id=[batch["producer_id"]],
    )
    return next(rows, None)


def _describe_transactional(
    copy: CopyTables, replica: Row, batch: Row, offset: int
) -> Iterator[Part]:
    place = f"{name_partition(replica)}@{offset}"
    partition_txn = find_partition_txn(copy, batch)
    if (
        partition_txn is None
        or (partition_txn["is_open"] and may_have_unread_marker(copy, partition_txn))
        or offset < get_unknown_below(copy, partition_txn)
    ):
        text = (
            f"{place} was written in a transaction of producer {batch['producer_id']}. A later part of the log is "
            "missing or unreadable, and the marker of the transaction may be in that part."
        )
        yield Fact(Word.UNKNOWN, text, "marker_not_read")
        return
    marker_type = partition_txn["marker_type"]
    if partition_txn["is_open"]:
        yield Fact(Word.OPEN, f"{place} belongs to {describe_open(copy, partition_txn)}")
        text = "read_committed consumers do not receive the record while its transaction is open."
        yield Fact("Readers", text, "held_back")
        yield from advise_on_open(copy, [partition_txn])
    else:
        yield Fact(
            name_outcome(partition_txn, "marker_type"),
            f"{place} belongs to a transaction of {name_owner(copy, partition_txn)}. "
            f"It was {describe_end(partition_txn)}",
            partition_txn["alignment"],
        )
        if marker_type == ControlType.COMMIT:
            yield from _describe_readers(copy, replica, batch, offset)
        elif marker_type == ControlType.ABORT:
            yield from _describe_aborted(copy, replica, partition_txn, offset)
    lowest = partition_txn["min_epoch"]
    highest = partition_txn["max_epoch"]
    epochs = f"epoch {highest})."
    if lowest not in (highest, None):
        epochs = f"epochs {lowest} to {highest}). This record has epoch {batch['producer_epoch']}."
    yield Fact(
        "Records",
        f"In this partition, the transaction has {format_count(partition_txn['record_count'], 'record')} "
        f"within {name_offsets(partition_txn)} "
        f"(producer {partition_txn['producer_id']}, {epochs}",
    )
    yield from describe_inputs(copy, partition_txn)
    if marker_type == ControlType.COMMIT:
        yield from describe_consumers(copy, replica, offset)


def _describe_wait(copy: CopyTables, blocker: Row) -> Iterator[Part]:
    wait = "cannot read this far yet. They wait"
    if may_have_unread_marker(copy, blocker):
        wait = "may wait"
    text = (
        f"read_committed consumers {wait} at offset {blocker['last_stable_offset']} "
        f"for {describe_open(copy, blocker)}"
    )
    yield Fact("Readers", text, "held_back")
    yield from advise_on_open(copy, [blocker])


def _describe_readers(copy: CopyTables, replica: Row, batch: Row, offset: int) -> Iterator[Part]:
    """Says whether consumers can read a record that is committed or needs no commit."""
    blocker = copy.blockers.get((replica["topic"], replica["partition"]))
    hangs = [
        row
        for row in list_replica_hangs(copy)
        if row.partition_name == name_partition(replica) and (row.first_offset or 0) <= offset
    ]
    if hangs:
        text = (
            f"Whether read_committed consumers can read it depends on the broker. {hangs[0].title}."
        )
        yield Fact("Readers", text, "open_on_replica", hangs[0].finding_id)
    elif blocker is not None and blocker["last_stable_offset"] <= offset:
        yield from _describe_wait(copy, blocker)
    elif offset >= find_replicated_end(copy, replica):
        text = f"It may not be readable yet. {describe_high_watermark(replica)}"
        yield Fact("Readers", text, "not_replicated")
    elif _is_compacted(batch) or copy.may_be_cleaned(
        (replica["topic"], replica["partition"]), offset
    ):
        text = "read_committed consumers can read it if compaction kept it."
        yield Fact("Readers", text, "readable_if_kept")
    else:
        yield Fact("Readers", "read_committed consumers can read it.", "readable")
