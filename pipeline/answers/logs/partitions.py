"""Whether readers of a partition or topic are blocked, and what the last offsets hold."""

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import chain

import pyarrow.compute as pc

from pipeline.answers.answer import OLD_MARKERS, Aside, Fact, Part, Word
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.expired_rows import EXPIRED, describe_counted_logs
from pipeline.answers.logs.contents import Content, count_contents, describe_contents
from pipeline.answers.producers.endings import DUMP_DEEPLY, summarise_end
from pipeline.answers.producers.transactions import (
    advise_on_open,
    describe_open,
    lacks_end,
    may_have_unread_marker,
    name_offsets,
    name_owner,
)
from pipeline.answers.record_checks import CHECK_SENDS, check_idempotence, describe_clear_topic
from pipeline.bronze.coverage.doubts import DoubtKind
from pipeline.detect import hanging_transaction, sequence_gap
from pipeline.detect.markers.classes import TORN
from pipeline.detect.mixed_epochs import SHARED_MARKER
from pipeline.detect.replica_divergence import is_about_outcomes
from pipeline.detect.replicas.classes import TRUNCATED_LOG
from pipeline.gold.declared_outputs import select_by_output
from pipeline.gold.registry.detectors import get_detector
from pipeline.model.advice import Step
from pipeline.model.errors import LostTable
from pipeline.model.finding import INFO, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.text import format_count, format_offsets
from pipeline.replay.markers.labels import MarkerStatus
from pipeline.report.words import MAX_NAMED, Row, join_some, name_partition
from pipeline.silver.totals import OLD_ALIGNMENTS
from schemas import bronze, gold, silver
from schemas.codes import INTERNAL_TOPICS, OFFSETS_TOPIC, ControlType

MAX_PARTITIONS = 40
"""How many partitions of a topic or group get a line."""
_MARKERS = {ControlType.ABORT: "an ABORT marker", ControlType.COMMIT: "a COMMIT marker"}


def answer_partition(copy: CopyTables, replica: Row) -> Iterator[Part]:
    """Says whether a partition is blocked, why lag may remain, and what was aborted last."""
    name = name_partition(replica)
    end = replica["log_end_offset"]
    blocker = copy.blockers.get((replica["topic"], replica["partition"]))
    yield from _describe_state(copy, name, [replica])
    text = f"The last stable offset is {_find_stable_offset(copy, replica)}, and the log end offset is {end}."
    if replica["high_watermark"] is not None and replica["high_watermark"] < end:
        text += f" {describe_high_watermark(replica)}"
    yield Fact("Offsets", text)
    if replica["topic"] not in INTERNAL_TOPICS:
        yield _describe_last_offsets(copy, replica, is_blocked=blocker is not None)
        yield _count_records(copy, [replica])
    yield from _complete_answer(copy, [replica])


def answer_topic(copy: CopyTables, topic: str) -> Iterator[Part]:
    """Describes each copied partition of a topic in one line, beginning with the blocked ones."""
    keys = [key for key in copy.partitions if key[0] == topic]
    keys.sort(key=lambda key: (key not in copy.blockers, key))
    replicas = [copy.partitions[key] for key in keys]
    if not replicas:
        return
    yield from _describe_state(
        copy,
        f"{topic} ({format_count(len(keys), 'partition')} copied)",
        replicas,
        list_absent_partitions(copy, topic),
    )
    if topic not in INTERNAL_TOPICS:
        yield _count_records(copy, replicas)
    data_ends = find_data_ends(copy, replicas[:MAX_PARTITIONS])
    for key, replica in zip(keys[:MAX_PARTITIONS], replicas, strict=False):
        end = replica["log_end_offset"]
        text = f"{name_partition(replica)}: last stable offset {_find_stable_offset(copy, replica)}, log end {end}"
        if key in copy.blockers:
            is_unsure = may_have_unread_marker(copy, copy.blockers[key])
            text += ". It may be blocked." if is_unsure else ". It is blocked."
        elif skipped := end - data_ends.get(replica["replica_id"], end):
            text += (
                f". It ends with {format_count(skipped, 'offset')} of markers or aborted records."
            )
        yield Fact("Partition", text)
    if len(keys) > MAX_PARTITIONS:
        yield Fact(
            "", f"... and {len(keys) - MAX_PARTITIONS:,} more partitions. Ask for them by name."
        )
    yield from _complete_answer(copy, replicas)


def _complete_answer(copy: CopyTables, replicas: Sequence[Row]) -> Iterator[Part]:
    """Yields the history of some partitions, and what to do about the transactions that block their readers."""
    keys = dict.fromkeys((replica["topic"], replica["partition"]) for replica in replicas)
    yield from _list_aborts(copy, replicas)
    yield from describe_counted_logs(copy, dict.fromkeys(keys, 0))
    pending = [row for row in copy.pending_commits if (row["topic"], row["partition"]) in keys]
    blockers = [copy.blockers[key] for key in keys if key in copy.blockers]
    yield from advise_on_open(copy, [*blockers, *find_pending_writers(copy, pending)])
    if _cite_gaps(copy, replicas):
        yield CHECK_SENDS
    yield from _list_groups(copy, replicas)
    yield from check_idempotence(copy, replicas)


def _list_groups(copy: CopyTables, replicas: Sequence[Row]) -> Iterator[Part]:
    only = {column: {row[column] for row in replicas} for column in ("topic", "partition")}
    if groups := sorted(copy.count_values(silver.COMMITTED_OFFSET, "group_id", **only)):
        yield Fact("Groups", f"These groups have committed offsets here: {join_some(groups)}.")
        text = (
            "If a consumer is stuck, lags or reads records twice, ask about its group, for example:"
        )
        yield Step(text, question=groups[0], kind="ask_group")
    elif replicas[0]["topic"] not in INTERNAL_TOPICS and not copy.blockers:
        text = "If a consumer is stuck or misses a record, ask for its offset as TOPIC-PARTITION@OFFSET."
        yield Step(text, kind="ask_record")


def list_absent_partitions(copy: CopyTables, topic: str) -> list[str]:
    """Names the partitions of a topic that the run knows of, and that are not in the copy."""
    if topic in INTERNAL_TOPICS:
        return []
    copied = {partition for name, partition in copy.partitions if name == topic}
    known = {max(number - 1, 0) for number in copied}
    known.update(
        copy.count_values(
            silver.TRANSACTION_PARTITION,
            "partition",
            topic=[topic],
            status=[MarkerStatus.NOT_COPIED],
        )
    )
    known.update(
        number for doubt in copy.doubts for name, number in doubt.partitions if name == topic
    )
    return [f"{topic}-{number}" for number in sorted(known - copied)]


def _count_records(copy: CopyTables, replicas: Sequence[Row]) -> Fact:
    counts = count_contents(
        copy, {row["replica_id"]: find_stable_range(copy, row) for row in replicas}
    )
    contents = describe_contents(sum((log.counts for log in counts.values()), Counter[Content]()))
    return Fact("Records", f"For read_committed consumers, the logs hold {contents}.")


def find_stable_range(copy: CopyTables, replica: Row, start: int = 0) -> range:
    """Returns the offsets from `start` on that a read_committed consumer can fetch."""
    return range(max(start, copy.find_start(replica)), _find_stable_offset(copy, replica))


def find_pending_writers(copy: CopyTables, pending: Sequence[Row]) -> list[Row]:
    """Returns the open transactions that hold these pending commits."""
    writers = {(OFFSETS_TOPIC, row["offsets_partition"], row["producer_id"]) for row in pending}
    return [
        row
        for row in copy.open_transactions
        if (row["topic"], row["partition"], row["producer_id"]) in writers
    ]


def cite_finding(label: str, finding: Finding) -> Fact:
    """Returns the fact that the run has this finding."""
    state = (
        f"{finding.severity}, suppressed" if finding.status == "suppressed" else finding.severity
    )
    text = f"Finding {finding.finding_id[:12]} ({state}): {finding.title.rstrip('.')}."
    return Fact(label, text, "finding", finding.finding_id)


def describe_pending(copy: CopyTables, pending: Sequence[Row]) -> Iterator[Fact]:
    """Says which groups cannot fetch their offsets because of these pending commits."""
    groups = sorted({row["group_id"] for row in pending})
    for group in groups[:MAX_NAMED]:
        commits = [row for row in pending if row["group_id"] == group]
        places = join_some(sorted(set(map(name_partition, commits))))
        text = f"When a consumer of group {group} starts, it cannot fetch its committed offset for {places}."
        for row in find_pending_writers(copy, commits)[:MAX_NAMED]:
            text += f" An offset commit is pending in {describe_open(copy, row)}"
        yield Fact(Word.BLOCKED, text, "pending_offsets")
    if groups[MAX_NAMED:]:
        yield Fact(Word.BLOCKED, f"Offsets are also pending for {join_some(groups[MAX_NAMED:])}.")


def list_warnings(copy: CopyTables, replicas: Sequence[Row]) -> list[Fact]:
    """Returns what else in the run speaks against reading these partitions to their ends."""
    free = {
        name_partition(row): row
        for row in replicas
        if (row["topic"], row["partition"]) not in copy.blockers
    }
    lines = [
        cite_finding(Word.BLOCKED if finding.severity == "critical" else Word.UNKNOWN, finding)
        for finding in copy.findings
        if finding.is_of(hanging_transaction.SNAPSHOT_ONLY) and finding.partition_name in free
    ]
    free_keys = {(row["topic"], row["partition"]) for row in free.values()}
    lines += [
        Fact(
            Word.UNKNOWN,
            f"The audit could not check everything here: {str(doubt).rstrip('.')}.",
            "doubt",
        )
        for doubt in copy.doubts
        # Whether a marker fits its decision does not change how far a consumer can read.
        if doubt.kind is not DoubtKind.CLOCKS_DIFFER and not doubt.partitions.isdisjoint(free_keys)
    ]
    lines += [
        line._replace(label=Word.WARNING)
        for replica in replicas
        for line in find_contradiction(copy, replica)
    ]
    lines += [
        Fact(
            Word.WARNING,
            f"The end of {name} is not replicated. {describe_high_watermark(replica)}",
            "not_replicated",
        )
        for name, replica in free.items()
        if _find_stable_offset(copy, replica) < replica["log_end_offset"]
    ]
    return _shorten_each_kind(lines)


def _shorten_each_kind(facts: Sequence[Fact]) -> list[Fact]:
    """Many facts of one kind must not push out the only one of another."""
    shortened = []
    for (label, _), same in group_rows(facts, lambda fact: (fact.label, fact.kind)).items():
        shortened += same[:MAX_NAMED]
        if rest := same[MAX_NAMED:]:
            shortened.append(
                Fact(label, f"... and {len(rest):,} more. Ask for each partition by name.")
            )
    return shortened


def describe_blockers(copy: CopyTables, blockers: Sequence[Row]) -> str:
    """Says who waits for the first of these open transactions, and names the partitions of the others."""
    first = blockers[0]
    is_offsets = first["topic"] == OFFSETS_TOPIC
    readers = "Groups with pending offsets" if is_offsets else "read_committed consumers"
    verb = "may wait" if may_have_unread_marker(copy, first) else "wait"
    text = (
        f"{readers} {verb} in {name_partition(first)} at offset {first['last_stable_offset']} "
        f"for {describe_open(copy, first)}"
    )
    others = [f"{name_partition(row)}@{row['last_stable_offset']}" for row in blockers[1:]]
    return f"{text} Consumers also wait at {join_some(others)}." if others else text


def is_partly_read(copy: CopyTables, replica: Row) -> bool:
    """Whether a part of the log that could hold an open transaction may be missing from the input."""
    if replica["is_current"] is False:
        return True
    # Retention and compaction explain the offsets that are missing below this one, but no later gap.
    expected_start = max(
        copy.first_offsets[replica["replica_id"]],
        copy.find_deleted_below(replica),
        copy.find_cleaned_end(replica),
    )
    if replica["is_damaged"] or replica["history_start_offset"] > expected_start:
        return True
    if replica["high_watermark"] is None:
        return not replica["is_complete"]
    return lacks_end(replica)


def name_marker(batch: Row) -> str:
    """Names a control batch, with its article."""
    return _MARKERS.get(batch["control_type"], "a marker of unknown type")


def describe_high_watermark(replica: Row) -> str:
    """Says what a high watermark below the log's end means."""
    text = f"The high watermark on disk is {replica['high_watermark']}, and consumers do not read beyond it."
    if not replica["is_one_instant"]:
        text += " A running broker saves it only every few seconds, so it may have been higher."
    return text


def find_replicated_end(copy: CopyTables, replica: Row) -> int:
    """Returns how far the high watermark lets read_committed consumers read.

    A transaction stays unstable until its marker is replicated (Kafka: `ProducerStateManager.unreplicatedTxns`).
    """
    watermark = replica["high_watermark"]
    if watermark is None or watermark >= replica["log_end_offset"]:
        return int(replica["log_end_offset"])
    spans = (pc.field("first_offset") < watermark) & (pc.field("marker_offset") >= watermark)
    rows = copy.read(
        silver.PARTITION_TXN, spans, replica_id=[replica["replica_id"]], is_transactional=[True]
    )
    return int(min((row["first_offset"] for row in rows), default=watermark))


def find_data_ends(copy: CopyTables, replicas: Sequence[Row]) -> dict[int, int]:
    """Returns, by replica id, the offset from which a log holds nothing but markers and aborted records."""
    ends = {
        replica["replica_id"]: max(
            min(replica["history_start_offset"], replica["log_end_offset"]),
            _get_kept_offset(copy, replica),
        )
        for replica in replicas
        if replica["topic"] not in INTERNAL_TOPICS and not replica["is_damaged"]
    }
    marker_type = pc.field("marker_type")
    is_transactional = pc.field("is_transactional")
    is_not_aborted = marker_type.is_null() | (marker_type != ControlType.ABORT.value)
    for piece in chain(
        copy.scan(silver.PARTITION_TXN, is_not_aborted, replica_id=list(ends)),
        copy.scan(
            bronze.BATCH, is_transactional.is_null() | ~is_transactional, replica_id=list(ends)
        ),
    ):
        for row in piece.group_by("replica_id").aggregate([("last_offset", "max")]).to_pylist():
            if row["last_offset_max"] is not None:
                ends[row["replica_id"]] = max(ends[row["replica_id"]], row["last_offset_max"] + 1)
    return ends


def find_contradiction(copy: CopyTables, replica: Row) -> Iterator[Fact]:
    """Warns when a finding says that consumers may get something else than this log holds."""
    for finding in copy.findings:
        is_relevant = get_detector(finding.code).report.affects_reads
        is_here = finding.partition_name == name_partition(replica)
        if is_relevant and is_here and finding.severity != "info":
            verb = "have received" if finding.is_of(TRUNCATED_LOG) else "receive"
            yield Fact(
                Aside.WARNING,
                f"Consumers may {verb} something other than this log holds. {cite_finding('', finding).text}",
                "contradiction",
                finding.finding_id,
            )
            return


def list_replica_hangs(copy: CopyTables) -> list[Finding]:
    """Returns the findings about transactions that are open on only some replicas, perhaps not on the replayed one."""
    by_id = {row.finding_id: row for row in copy.findings if is_about_outcomes(row)}
    try:
        rows = copy.read(
            gold.AFFECTED_RANGE, finding_id=list(by_id), effect=[gold.Effect.BLOCKED.value]
        )
        return [by_id[key] for key in sorted({row["finding_id"] for row in rows})]
    except LostTable:  # Any of them may be a hang, and its title says what it is.
        return list(by_id.values())


def _get_kept_offset(copy: CopyTables, replica: Row) -> int:
    return copy.get_kept_offset((replica["topic"], replica["partition"]))


def _find_stable_offset(copy: CopyTables, replica: Row) -> int:
    # Only a stopped broker's checkpoint holds its true high watermark.
    end = (
        find_replicated_end(copy, replica)
        if replica["is_one_instant"]
        else replica["log_end_offset"]
    )
    blocker = copy.blockers.get((replica["topic"], replica["partition"]))
    return int(end if blocker is None else min(end, blocker["last_stable_offset"]))


def _describe_state(
    copy: CopyTables, name: str, replicas: Sequence[Row], absent: Sequence[str] = ()
) -> list[Fact]:
    """Returns all that speaks against reading these partitions. Only without any are they CLEAR."""
    keys = dict.fromkeys((replica["topic"], replica["partition"]) for replica in replicas)
    blockers = [copy.blockers[key] for key in keys if key in copy.blockers]
    lines = []
    if certain := [row for row in blockers if not may_have_unread_marker(copy, row)]:
        lines.append(Fact(Word.BLOCKED, describe_blockers(copy, certain), "open_transaction"))
    hangs = [row for row in list_replica_hangs(copy) if (row.topic, row.partition) in keys]
    lines += [
        Fact(Word.BLOCKED, f"{row.title}.", "open_on_replica", row.finding_id) for row in hangs
    ]
    lines += describe_pending(
        copy, [row for row in copy.pending_commits if (row["topic"], row["partition"]) in keys]
    )
    if uncertain := [row for row in blockers if may_have_unread_marker(copy, row)]:
        lines.append(Fact(Word.UNKNOWN, describe_blockers(copy, uncertain), "open_transaction"))
    free = [row for row in replicas if (row["topic"], row["partition"]) not in copy.blockers]
    if unread := [*absent, *(name_partition(row) for row in free if is_partly_read(copy, row))]:
        lines.append(_describe_unread(name, unread, is_blocked=bool(blockers or hangs)))
    lines += _cite_damage(copy, replicas)
    lines += _cite_gaps(copy, replicas)
    lines += list_warnings(copy, replicas)
    return [
        *(lines or _describe_without_warnings(copy, name, replicas)),
        *_describe_unchecked(copy, replicas),
    ]


def _cite_damage(copy: CopyTables, replicas: Sequence[Row]) -> list[Fact]:
    """Warns of records with the wrong outcome, and of those that a producer or a pipeline has not delivered here."""
    names = set(map(name_partition, replicas))
    findings = [
        row
        for row in copy.findings
        if row.is_of(TORN, SHARED_MARKER) and row.partition_name in names
    ]
    findings += [
        row
        for row in copy.fencing_findings
        if any(
            span.effect is gold.Effect.LOST and f"{span.topic}-{span.partition}" in names
            for span in row.ranges
        )
    ]
    findings += select_by_output(copy.findings, copy.declarations, replicas[0]["topic"])
    return _shorten_each_kind([cite_finding(Word.WARNING, finding) for finding in findings])


def _cite_gaps(copy: CopyTables, replicas: Sequence[Row]) -> list[Fact]:
    """A first batch that does not begin at sequence 0 is only a note, but the earlier sends may be lost."""
    names = set(map(name_partition, replicas))
    return _shorten_each_kind(
        [
            cite_finding(Word.UNKNOWN if row.severity == INFO else Word.WARNING, row)
            for row in copy.findings
            if row.is_of(sequence_gap.LOST) and row.partition_name in names
        ]
    )


def find_unchecked_offsets(copy: CopyTables, replicas: Sequence[Row]) -> dict[str, range]:
    """Returns by partition where the transactions lie whose marker was too old to be compared with its decision."""
    by_id = {row["replica_id"]: row for row in replicas}
    offsets: dict[str, range] = {}
    for piece in copy.scan(
        silver.PARTITION_TXN,
        replica_id=list(by_id),
        alignment=OLD_ALIGNMENTS,
        is_transactional=[True],
    ):
        bounds = [("first_offset", "min"), ("marker_offset", "max")]
        for row in piece.group_by("replica_id").aggregate(bounds).to_pylist():
            replica = by_id[row["replica_id"]]
            start = max(row["first_offset_min"] or 0, copy.find_start(replica))
            if span := range(start, row["marker_offset_max"] + 1):
                name = name_partition(replica)
                earlier_span = offsets.get(name, span)
                offsets[name] = range(
                    min(earlier_span.start, span.start), max(earlier_span.stop, span.stop)
                )
    return offsets


def _describe_unchecked(copy: CopyTables, replicas: Sequence[Row]) -> Iterator[Fact]:
    """This warns those who consume the records. Of an internal topic, CLEAR says only that it is not blocked."""
    if offsets := find_unchecked_offsets(copy, replicas):
        places = [
            f"{format_offsets([(span[0], span[-1])])} of {name}"
            for name, span in sorted(offsets.items())
        ]
        yield Fact(
            "Unchecked",
            f"Transactions within {join_some(places)} were not compared with their coordinator's decisions, because "
            "the logs no longer held that history. A lost or wrong marker there can go unnoticed.",
            "old_internal_markers" if replicas[0]["topic"] in INTERNAL_TOPICS else OLD_MARKERS,
        )


def _describe_unread(name: str, unread: Sequence[str], *, is_blocked: bool) -> Fact:
    lead = (
        "A transaction may also be open"
        if is_blocked
        else f"No transaction is open in the parts of {name} that were read. But one may be open"
    )
    text = (
        f"{lead} in {join_some(unread)}, because the audit did not get a complete replica that is known to "
        "be in sync."
    )
    return Fact(Word.UNKNOWN, text, "partly_read")


def _describe_without_warnings(copy: CopyTables, name: str, replicas: Sequence[Row]) -> list[Fact]:
    topic = replicas[0]["topic"]
    lead = f"{name} is not blocked"
    partitions = "these partitions" if len(replicas) > 1 else "this partition"
    scope = f"No transaction was open in {partitions} when the logs were copied."
    if topic not in INTERNAL_TOPICS:
        return [describe_clear_topic(copy, topic, lead, scope)]
    text = f"{name} belongs to Kafka itself. Ask for a transactional id or group."
    if topic == OFFSETS_TOPIC:  # Transactions write to no other internal topic.
        return [Fact(Word.CLEAR, f"{lead}. {scope}"), Fact(Word.INTERNAL, text)]
    return [Fact(Word.INTERNAL, text)]


def _describe_last_offsets(copy: CopyTables, replica: Row, *, is_blocked: bool) -> Fact:
    end = replica["log_end_offset"]
    replica_id = replica["replica_id"]
    batches = copy.read_last(bronze.BATCH, ["base_offset"], 1, replica_id=[replica_id])
    if not batches and _get_kept_offset(copy, replica):
        return Fact("End", "Only expired runs have stored the last batch of this log.", EXPIRED)
    if not batches:
        return Fact("End", "No batch of this log was read.")
    content = name_marker(batches[0]) if batches[0]["is_control"] else "a record"
    text = f"The last offset, {batches[0]['last_offset']}, is {content}."
    data_end = end if is_blocked else find_data_ends(copy, [replica]).get(replica_id, end)
    if end - data_end > 1:
        text += f" Offsets {data_end} to {end - 1} hold only markers or aborted records."
    if end > data_end:
        text += (
            f" A read_committed consumer that has committed offset {data_end} shows a lag of {end - data_end:,} "
            "although it has nothing left to read."
        )
    return Fact("End", text, "lag_without_records" if end > data_end else "")


def _list_aborts(copy: CopyTables, replicas: Sequence[Row]) -> Iterator[Fact]:
    only = {"replica_id": [row["replica_id"] for row in replicas], "is_transactional": [True]}
    counts = copy.count_values(silver.PARTITION_TXN, "marker_type", is_open=[False], **only)
    if not counts and any(_get_kept_offset(copy, row) for row in replicas):
        text = "No transaction with records has ended here during the runs that are still kept."
        yield Fact("Aborts", text, EXPIRED)
        return
    if not counts:
        yield Fact("Aborts", "No transaction with records has ended here.", "no_transactions")
        return
    text = (
        f"Aborted: {counts[ControlType.ABORT]:,} of {format_count(counts.total(), 'ended transaction')} with "
        "records."
    )
    text += " A transaction counts once for each of its partitions." if replicas[1:] else ""
    if counts[None]:
        text += f" The outcome of {counts[None]:,} is unknown. {DUMP_DEEPLY}"
    yield Fact("Aborts", text + (" The most recent are:" if counts[ControlType.ABORT] else ""))
    for row in copy.read_last(
        silver.PARTITION_TXN,
        ["marker_ms", "marker_offset"],
        MAX_NAMED,
        marker_type=[ControlType.ABORT],
        **only,
    ):
        end = summarise_end(copy, row)
        yield Fact("", f"- {name_offsets(row)}, written by {name_owner(copy, row)}: {end}")
