"""`visibility`: read_committed consumers get aborted records, or do not get committed ones.

Promise: A consumer with isolation.level=read_committed gets every committed record and no aborted record (KIP-98;
Kafka: `TransactionIndex`).

Rule: A broker uses its `.txnindex` files to tell consumers which records were aborted. The audit compares these files
with the markers in the log. It checks a transaction that begins in the retained and uncompacted part of the log. The
transaction must also end below the recovery point, unless the broker was stopped cleanly. If one of a broker's logs is
cut short, that broker is not checked, and the detector's state says so.
* `aborted_exposed`: An ABORT marker ends records, and the segment's `.txnindex` has other entries but none for this
  transaction.
* `committed_hidden`: An entry marks a committed transaction as aborted.
* `index_wrong`: The first offset or the marker of an entry does not match the log. This is minor if the entry is
  correct but ends before the segment of its file, because a broker rebuilds such a file when it starts
  (`TransactionIndex.sanityCheck`). It is info if the entry's producer has no transaction in the log. Such an entry
  hides nothing, and may be left over from a deleted topic.

The compacted part of each replica is checked too. The log cleaner removes aborted records, and keeps a marker for as
long as a record of its transaction remains. So a COMMIT marker must follow each transactional record that it has kept.
* `aborted_exposed`: An ABORT marker follows, no batch is missing in between, and no entry lists the records.
* `outcome_removed`: Batches are missing after the records. Either no marker follows although the broker has ended the
  transaction, or an ABORT marker follows and no entry lists the records. This replica serves them as committed. A
  replica that is built from its log holds them open, or hides them.

If a segment that was not copied, or a compaction during the copy, could explain such records, the verdict is unknown
instead. If the cleaner has removed an ABORT marker and the producer's next marker is a COMMIT, the log looks correct.
An incremental audit checks the compacted part only when it reads a partition in full.

If a segment has an aborted transaction and its `.txnindex` is missing or empty, that is not a finding, because the file
may not have been copied. The detector's state names the segment. If the segment's indexes were copied and the marker
had been flushed to disk, the verdict is unknown.

A running cluster does not show these files. But with read_committed, each Fetch response lists the aborted transactions
that a consumer must skip. The audit applies each list to the batches of its response, as a consumer does, and compares
the result with the markers. It asks the leaders, and with `--all-replicas` also the in-sync followers.
* `aborted_exposed`: A consumer gets records that an ABORT marker ends.
* `committed_hidden`: A consumer skips records that a COMMIT marker ends.
* `outcome_removed`: A consumer gets records whose producer's next marker is an ABORT, and the cleaner has removed
  batches in between.

If batches are missing between the records and the marker, both must be in one response. Otherwise the cleaner may have
removed the records' own marker during the fetch. The run counts such partitions under "Not checked", as it does for
records without a list.

Normal: Brokers up to 2.7 write entries for empty transactions. An entry may remain after compaction has removed its
transaction. In a copy of a running broker, the file may be older or newer than its log. A Fetch response may
list a transaction that has no record in it, or whose marker lies beyond the fetched offsets.

Refuted by: Another copy of the same `.txnindex` that is correct. For a Fetch response, a proxy that has changed it.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from operator import attrgetter, itemgetter
from typing import NamedTuple

from pipeline.coverage.doubts import Doubt, DoubtKind, make_doubt
from pipeline.coverage.fetched_copies import is_fetched
from pipeline.coverage.missing_pieces import find_cut_txn_indexes
from pipeline.detect.common.detector import Detector, FindingClass, Lifetime, Need
from pipeline.detect.files.broker_files import (
    REBUILD_TXN_INDEXES,
    LogPlace,
    describe_distrusted,
    find_log_places,
)
from pipeline.detect.files.compacted_records import Remnant, find_remnants
from pipeline.detect.files.txn_index_gaps import find_index_gaps
from pipeline.detect.served_aborts.advice import (
    advise_asking_again,
    advise_on_exposed,
    advise_on_hidden,
    name_brokers,
)
from pipeline.detect.served_aborts.comparison import (
    Link,
    Mismatch,
    find_mismatches,
    list_logs_with_responses,
)
from pipeline.detect.served_aborts.extent import list_serving_brokers
from pipeline.model.advice import Advice, Step
from pipeline.model.affected_range import AffectedRange, Writer
from pipeline.model.finding import CRITICAL, INFO, MINOR, PROVEN, Finding, Place
from pipeline.model.query import Query, Select, Span
from pipeline.model.row_limit import RowLimit
from pipeline.model.text import format_count, format_utc, format_value, plural
from pipeline.silver.facts import Facts, group_rows
from pipeline.wire.batch import CONTROL_ABORT, CONTROL_COMMIT
from schemas.gold import Effect

CODE = "visibility"
_identify_transaction = attrgetter("label", "topic", "partition", "producer_id", "last_offset")
"""The marker stays the same if another run reads more or less of the transaction's records."""
ABORTED_EXPOSED = FindingClass(
    CODE,
    "aborted_exposed",
    (CRITICAL,),
    PROVEN,
    "The `.txnindex` or a Fetch response does not list an aborted transaction.",
    get_fault_key=_identify_transaction,
    advice=Advice(
        "Consumers may have processed aborted records.",
        REBUILD_TXN_INDEXES,
        Step("Check what downstream systems did with the aborted records."),
    ),
)
COMMITTED_HIDDEN = FindingClass(
    CODE,
    "committed_hidden",
    (CRITICAL,),
    PROVEN,
    "The `.txnindex` or a Fetch response lists a committed transaction as aborted.",
    get_fault_key=_identify_transaction,
    advice=Advice(
        "Consumers that read from this broker have skipped committed records.",
        REBUILD_TXN_INDEXES,
        Step("Let those consumers read the records again."),
    ),
)
OUTCOME_REMOVED = FindingClass(
    CODE,
    "outcome_removed",
    (CRITICAL,),
    PROVEN,
    "A compacted log has kept records of a transaction, but has lost their marker or their entry in `.txnindex`.",
)
INDEX_WRONG = FindingClass(
    CODE,
    "index_wrong",
    (CRITICAL, MINOR, INFO),
    PROVEN,
    "An entry of `.txnindex` has the wrong first offset, or no marker. This is minor if the entry is only in "
    "the file of another segment, and info if its producer is not in the log.",
    advice=REBUILD_TXN_INDEXES,
)
CLASSES = (ABORTED_EXPOSED, COMMITTED_HIDDEN, OUTCOME_REMOVED, INDEX_WRONG)
_EXPOSED = "read_committed consumers get aborted records of {name} from offset {offset}"
_HIDDEN = "read_committed consumers do not get committed records of {name} from offset {offset}"
_REMOVED = (
    "Compacted records of {name} from offset {offset} have lost the outcome of their transaction"
)
BROKER_MAY_BE_CAUSE = (
    "The application may be correct: a broker gives read_committed consumers the wrong records at some of these "
    "offsets. Follow the advice of the visibility finding about this topic first."
)
_REWRITE_KEYS = Advice(
    "Until these records are replaced, do not abort them, rebuild this partition's indexes, or add a replica. In a "
    "log that has lost a marker, each of these can hide committed records.",
    Step(
        "Save the records with a read_uncommitted consumer. Find out from the application which value each of "
        "their keys should have. The cleaner may have removed a committed value in favour of an aborted one."
    ),
    Step(
        "Have the application write the right value, or a tombstone, for each of these keys. The next compaction "
        "then removes the old records."
    ),
    Step(
        "Run blocked. A replica that holds the records open does not compact them. If the leader does, follow the "
        "printed steps, but only after the keys were written again."
    ),
    Step("If the records were aborted, check what downstream systems did with them."),
)
Segments = list[tuple[int, bool]]
"""The base offset of each segment of a replica, in order, and whether its `.txnindex` has entries."""


class Abort(NamedTuple):
    """An ABORT marker of the log, or an entry of `.txnindex` that names one, or both.

    Attributes:
        marker_epoch: None if the log has no such marker.
        data_offset: Where the transactional data that the marker ends begins.
        listed_offset: The entry's first offset; None without an entry.
        segment_offset: The base offset of the segment whose file holds the entry.
    """

    replica_id: int
    producer_id: int
    marker_offset: int
    marker_epoch: int | None
    data_offset: int | None
    listed_offset: int | None
    segment_offset: int | None


_UNEQUAL_ABORTS = Query(
    Abort,
    f"""
    WITH marker AS (
        SELECT /*+ BROADCAST(log) */ replica_id, producer_id, marker_offset, coalesce(marker_epoch, -1) AS marker_epoch,
            if(is_transactional AND first_offset >= start_offset, first_offset, NULL) AS data_offset
        FROM {{partition_txn}} JOIN {{logs}} AS log USING (replica_id)
        WHERE marker_type = {CONTROL_ABORT:d} AND marker_offset >= indexed_offset
    ), entry AS (
        SELECT /*+ BROADCAST(log) */ replica_id, producer_id, last_offset AS marker_offset, start_offset,
            first_offset AS listed_offset, end_offset AS segment_offset
        FROM {{sidecar}} JOIN {{logs}} AS log USING (replica_id) WHERE :logs AND entry_kind = 'aborted_txn'
    )
    SELECT * FROM marker FULL JOIN entry USING (replica_id, producer_id, marker_offset)
    WHERE if(
        listed_offset IS NULL,
        data_offset IS NOT NULL,
        listed_offset >= start_offset
            AND (marker_epoch IS NULL OR listed_offset <> data_offset OR marker_offset < segment_offset)
    )""",
    needs=("logs",),
    inputs={"logs": "replica_id bigint, start_offset bigint, indexed_offset bigint"},
    limit=RowLimit(
        "aborts that differ from their index",
        kinds="if(listed_offset IS NULL, 'not_listed', 'listed')",
        order="marker_offset, producer_id, listed_offset, segment_offset",
    ),
)
"""The aborts that begin in the complete part of their log, and on which log and index do not plainly agree."""


class _Covered(NamedTuple):
    """The first committed transaction among the offsets of an entry without a marker, if there is one."""

    replica_id: int
    producer_id: int
    marker_offset: int
    listed_offset: int
    hidden_offset: int | None
    commit_offset: int | None


_COVERED = Query(
    _Covered,
    f"""SELECT replica_id, producer_id, marker_offset, listed_offset, min(hidden_offset) AS hidden_offset,
        min_by(commit_offset, hidden_offset) AS commit_offset
    FROM (
        SELECT /*+ BROADCAST(entry) */ entry.*, txn.marker_offset AS commit_offset,
            CASE WHEN is_transactional AND marker_type = {CONTROL_COMMIT:d} AND listed_offset <= txn.marker_offset
                AND first_offset <= entry.marker_offset THEN first_offset END AS hidden_offset
        FROM {{partition_txn}} AS txn JOIN {{entries}} AS entry USING (replica_id, producer_id)
    ) GROUP BY ALL""",
    needs=("entries",),
    inputs={
        "entries": "replica_id bigint, producer_id bigint, marker_offset bigint, listed_offset bigint"
    },
    span=Span.NIGHTS,
)
"""It has no row for an entry whose producer is not in the log."""


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each transaction."""
    yield from judge(facts.select, _list_judged_replicas(facts))
    proven = [remnant for remnant in _list_remnants(facts) if remnant.is_proven]
    for replicas in group_rows(proven, _identify_remnant).values():
        yield _describe_remnant(replicas)
    yield from _find_served(facts)


def is_served(finding: Finding) -> bool:
    """Whether a finding rests on Fetch responses. Only new responses can then show a repair."""
    return finding.code == CODE and bool(list_serving_brokers(finding))


def changes_reads(finding: Finding) -> bool:
    """Whether a finding says that consumers get other records than the markers allow."""
    return finding.code == CODE and finding.severity == CRITICAL


def name_as_cause(findings: Sequence[Finding]) -> list[Finding]:
    """Warns in the advice of an application's finding if a broker serves the same records wrongly."""
    get_subject = attrgetter("topic", "partition", "effect")
    wrong_ranges = group_rows(
        (span for finding in filter(changes_reads, findings) for span in finding.ranges),
        get_subject,
    )

    def is_explained(finding: Finding) -> bool:
        return finding.group_id is not None and any(
            span.first_offset <= wrong.last_offset and wrong.first_offset <= span.last_offset
            for span in finding.ranges
            for wrong in wrong_ranges[get_subject(span)]
        )

    return [
        replace(finding, advice=Advice(BROKER_MAY_BE_CAUSE, finding.advice))
        if is_explained(finding)
        else finding
        for finding in findings
    ]


def _find_served(facts: Facts) -> Iterator[Finding]:
    by_marker = defaultdict(list)
    for row, link in find_mismatches(facts):
        if link is not Link.UNKNOWN:
            log = facts.replica_by_id[row.replica_id]
            is_outcome_known = row.is_skipped or link is Link.WHOLE
            by_marker[log.key, row.marker_offset, row.is_skipped, is_outcome_known].append(row)
    # A broker that this run did not ask still has its fault.
    earlier_brokers = {
        _identify_transaction(finding): finding.instance_names
        for finding in filter(is_served, facts.earlier_findings)
    }
    for (*_, is_outcome_known), rows in by_marker.items():
        finding = _describe_served(facts, rows, is_outcome_known=is_outcome_known)
        names = {*finding.instance_names, *earlier_brokers.get(_identify_transaction(finding), ())}
        yield replace(finding, instance_names=tuple(sorted(names)))


def _describe_served(facts: Facts, rows: Sequence[Mismatch], *, is_outcome_known: bool) -> Finding:
    """Makes one finding of a transaction, which can be in several responses of several brokers."""
    first = min(rows, key=attrgetter("first_offset"))
    log = facts.replica_by_id[first.replica_id]
    brokers = sorted({row.broker_id for row in rows})
    by_replica = group_rows(rows, attrgetter("replica_id")).values()
    count = max(sum(row.record_count for row in own) for own in by_replica)
    if first.is_skipped:
        finding_class, title, effects = COMMITTED_HIDDEN, _HIDDEN, [Effect.LOST]
        detail = f"listed them as aborted. But the COMMIT marker at offset {first.marker_offset} ends them."
        advice = advise_on_hidden(facts, log, first, brokers)
    elif is_outcome_known:
        finding_class, title, effects = ABORTED_EXPOSED, _EXPOSED, [Effect.ABORTED]
        detail = f"did not list them as aborted. But the ABORT marker at offset {first.marker_offset} ends them."
        copied = facts.copied_logs[log.replica_id]
        is_compacted = max(first.first_offset, copied.copied_from) < copied.complete_from
        advice = _REWRITE_KEYS if is_compacted else advise_on_exposed(facts, log, first, brokers)
    else:
        finding_class, title, effects = OUTCOME_REMOVED, _REMOVED, [Effect.ABORTED, Effect.LOST]
        detail = (
            f"did not list them as aborted. The producer's next marker is the ABORT at offset {first.marker_offset}. "
            "Either they were aborted, or the log cleaner has removed their own COMMIT marker."
        )
        advice = _REWRITE_KEYS
    return Finding(
        copy=log.copy,
        label=finding_class.name,
        title=title.format(name=f"{log.topic}-{log.partition}", offset=first.first_offset),
        explanation=f"The fetch of {format_utc(first.fetched_ms)} got {format_count(count, 'record')} of producer "
        f"{first.producer_id} with read_committed. The response of {name_brokers(brokers)} {detail}",
        advice=Advice(advice, advise_asking_again(log)),
        refuted_by="a proxy that has changed the Fetch response, and that consumers do not use",
        places=[
            Place(log.topic, log.partition, first.first_offset, "first batch"),
            Place(log.topic, log.partition, first.marker_offset, "marker"),
        ],
        ranges=[
            AffectedRange(
                log.topic,
                log.partition,
                row.first_offset,
                row.last_offset,
                effect,
                record_count=row.record_count if is_outcome_known else None,
                is_exact=is_outcome_known and row.is_dense,
                writer=Writer(row.producer_id) if is_outcome_known else None,
            )
            for row in rows
            for effect in effects
        ],
        topic=log.topic,
        partition=log.partition,
        producer_id=first.producer_id,
        producer_epoch=first.marker_epoch,
        first_offset=first.first_offset,
        last_offset=first.marker_offset,
        record_count=count,
        instance_names=tuple(map(str, brokers)),
    )


def _list_remnants(facts: Facts) -> list[Remnant]:
    if is_fetched(facts.plan):
        return []
    remnants = find_remnants(facts, _list_unusable_indexes(facts))
    return sorted(remnants, key=lambda row: (_identify_remnant(row), row.place.broker_id or 0))


def _identify_remnant(remnant: Remnant) -> tuple[int, str, int]:
    return remnant.place.copy, remnant.place.name, remnant.records.first_offset


def _describe_remnant(replicas: Sequence[Remnant]) -> Finding:
    """Makes one finding of the same records in several replicas."""
    remnant = max(replicas, key=attrgetter("is_aborted"))
    place = remnant.place
    records = remnant.records
    first = records.first_offset
    label = "outcome_removed"
    title = _REMOVED.format(name=place.name, offset=first)
    if remnant.is_aborted:
        label = "aborted_exposed"
        title = _EXPOSED.format(name=place.name, offset=first)
        effects = [Effect.ABORTED]
        detail = f"The ABORT marker at offset {records.marker_offset} ends them, and no .txnindex lists them."
    elif records.marker_offset is None:
        effects = [Effect.BLOCKED]
        detail = (
            "The broker has ended their transaction and serves them as committed, but no marker follows them. On a "
            "replica that is built from this log, they block read_committed consumers until the producer's next "
            "marker, and then take its outcome."
        )
    else:
        effects = [Effect.ABORTED, Effect.LOST]
        detail = (
            f"The producer's next marker is the ABORT at offset {records.marker_offset}, but no .txnindex lists "
            "them, so the broker serves them as committed. A replica that is built from this log hides them. Either "
            "they were aborted, or their own COMMIT marker was removed."
        )
    brokers = ", ".join(format_value(replica.place.broker_id) for replica in replicas)
    is_effect_known = len(effects) == 1
    is_dense = records.record_count == records.last_offset - first + 1
    return Finding(
        copy=place.copy,
        label=label,
        title=title,
        explanation=f"On {plural(len(replicas), 'broker')} {brokers}, the log cleaner has kept "
        f"{format_count(records.record_count, 'record')} of producer {records.producer_id} at offsets {first} to "
        f"{records.last_offset}. {detail}",
        advice=_REWRITE_KEYS,
        refuted_by="another copy of the same replica in which these records are gone or have a COMMIT marker",
        places=[
            Place(place.topic, place.partition, first, "first batch"),
            Place(place.topic, place.partition, records.marker_offset, "marker"),
        ],
        ranges=[
            AffectedRange(
                place.topic,
                place.partition,
                first,
                records.last_offset,
                effect,
                record_count=records.record_count if is_effect_known else None,
                is_exact=is_dense and is_effect_known,
            )
            for effect in effects
        ],
        topic=place.topic,
        partition=place.partition,
        producer_id=records.producer_id,
        first_offset=first,
        last_offset=records.marker_offset or records.last_offset,
    )


def judge(select: Select, replicas: Mapping[int, tuple[LogPlace, Segments]]) -> Iterator[Finding]:
    """Compares the `.txnindex` entries of some replicas with their markers."""
    logs = (
        (replica_id, place.history_start_offset, place.indexed_offset)
        for replica_id, (place, _) in replicas.items()
    )
    unmatched = {}
    for abort in select(_UNEQUAL_ABORTS, logs=logs):
        place, segments = replicas[abort.replica_id]
        if not place.is_settled(abort.marker_offset):
            continue
        if abort.marker_epoch is not None:
            yield from _judge_marker(place, segments, abort)
        elif abort.marker_offset < place.log_end_offset:
            unmatched[
                abort.replica_id, abort.producer_id, abort.marker_offset, abort.listed_offset
            ] = abort
    covered: dict[tuple[int | None, ...], _Covered] = {
        (row.replica_id, row.producer_id, row.marker_offset, row.listed_offset): row
        for row in select(_COVERED, entries=unmatched)
    }
    for key, abort in unmatched.items():
        yield _describe_unmatched(replicas[abort.replica_id][0], abort, covered.get(key))


def _list_unusable_indexes(facts: Facts) -> set[int]:
    """Returns the replicas whose `.txnindex` files do not show what the broker uses."""
    files = facts.plan.files
    broken = {row.replica_id for row in facts.unreadable if ".txnindex" in row.file}
    # If the swap of a segment was interrupted, the broker rebuilds its index when it starts.
    broken |= {file.replica_id for file in files if file.name.endswith(".log.swap")}
    broken |= {replica.replica_id for replica, _ in find_cut_txn_indexes(facts.plan)}
    return broken


def _list_judged_replicas(facts: Facts) -> dict[int, tuple[LogPlace, Segments]]:
    """Leaves out the replicas with an unreadable `.txnindex`, or without any."""
    broken = _list_unusable_indexes(facts)
    base_offsets = defaultdict(set)
    for file in facts.plan.files:
        if file.size and file.kind in ("log", "txnindex"):
            base_offsets[file.replica_id, file.kind].add(file.base_offset)
    replicas = {}
    for replica_id, place in find_log_places(facts).items():
        logs = base_offsets[replica_id, "log"]
        indexes = base_offsets[replica_id, "txnindex"]
        if indexes and facts.replica_by_id[replica_id].is_replayed and replica_id not in broken:
            replicas[replica_id] = place, [(base, base in indexes) for base in sorted(logs)]
    return replicas


def _judge_marker(place: LogPlace, segments: Segments, abort: Abort) -> Iterator[Finding]:
    if abort.listed_offset is None:
        # A .txnindex without any entry may not have been copied.
        begun = bisect_right(segments, abort.marker_offset, key=itemgetter(0))
        if begun and segments[begun - 1][1]:
            yield _describe_exposed(place, abort)
        return
    if abort.data_offset is not None and abort.data_offset != abort.listed_offset:
        wrong = _describe_wrong(
            place, abort, f"the transaction begins at offset {abort.data_offset}"
        )
        start, end = sorted((abort.data_offset, abort.listed_offset))
        effect = Effect.ABORTED if start == abort.data_offset else Effect.LOST
        yield replace(wrong, ranges=[_name_records(place, start, end, effect)])
    if abort.marker_offset < (abort.segment_offset or 0):
        misplaced = _describe_entry(
            place,
            abort,
            f"An entry in the .txnindex of {place.name} is in the file of another segment",
            f"the file belongs to the segment that begins at {abort.segment_offset}. Until the broker restarts, its "
            "fetch responses may lack this entry.",
        )
        yield replace(misplaced, severity=MINOR)


def _describe_exposed(place: LogPlace, abort: Abort) -> Finding:
    first = abort.data_offset
    span = _name_records(place, first or 0, abort.marker_offset, Effect.ABORTED)
    title = _EXPOSED.format(name=place.name, offset=first)
    return replace(
        _describe_entry(place, abort._replace(listed_offset=first), title, ""),
        label=ABORTED_EXPOSED.name,
        explanation=f"The ABORT marker at offset {abort.marker_offset} ends a transaction of producer "
        f"{abort.producer_id} that began at {first}, and no .txnindex lists it.",
        producer_epoch=abort.marker_epoch,
        ranges=[span._replace(writer=Writer(abort.producer_id))],
    )


def _name_records(place: LogPlace, start: int, end: int, effect: Effect) -> AffectedRange:
    return AffectedRange(
        place.topic, place.partition, start, end - 1, effect, record_count=None, is_exact=False
    )


def _describe_unmatched(place: LogPlace, abort: Abort, covered: _Covered | None) -> Finding:
    if covered is None:
        title = f"An entry in the .txnindex of {place.name} names a producer that is not in the log"
        return replace(
            _describe_entry(
                place,
                abort,
                title,
                "that producer has no transaction in the log, so nothing is hidden.",
            ),
            severity=INFO,
            advice=Advice(
                "The file may be left over from an earlier copy of a topic that was deleted since.",
                Step("Copy the broker again into an empty folder."),
            ),
        )
    if covered.hidden_offset is None:
        return _describe_wrong(
            place, abort, f"there is no ABORT marker at offset {abort.marker_offset}"
        )
    title = _HIDDEN.format(name=place.name, offset=covered.hidden_offset)
    hiding = _describe_entry(
        place, abort, title, f"the marker at {covered.commit_offset} is a COMMIT."
    )
    # A consumer skips the producer's batches until it meets an ABORT marker, or its fetch response ends.
    span = _name_records(place, covered.hidden_offset, place.log_end_offset, Effect.LOST)
    return replace(hiding, label=COMMITTED_HIDDEN.name, ranges=[span])


def _describe_wrong(place: LogPlace, abort: Abort, contradiction: str) -> Finding:
    title = f"An entry in the .txnindex of {place.name} does not match the log"
    return _describe_entry(
        place,
        abort,
        title,
        f"{contradiction}. So read_committed consumers may skip committed records or get aborted ones.",
    )


def _describe_entry(place: LogPlace, abort: Abort, title: str, contradiction: str) -> Finding:
    return Finding(
        copy=place.copy,
        label=INDEX_WRONG.name,
        title=title,
        explanation=f"The .txnindex lists offsets {abort.listed_offset} to {abort.marker_offset} of producer "
        f"{abort.producer_id} as aborted, but {contradiction}",
        places=[
            Place(place.topic, place.partition, abort.listed_offset, "first batch"),
            Place(place.topic, place.partition, abort.marker_offset, "marker"),
        ],
        topic=place.topic,
        partition=place.partition,
        producer_id=abort.producer_id,
        first_offset=abort.listed_offset,
        last_offset=abort.marker_offset,
    )


def _describe_index_gaps(facts: Facts) -> Iterator[Doubt]:
    for gap in find_index_gaps(facts):
        if gap.is_due:
            message = (
                f"{gap.file} has an ABORT marker at offset {gap.marker_offset}, but its .txnindex is missing "
                "or empty. Copy that file again. If the broker lacks it too, read_committed consumers get aborted "
                "records"
            )
            yield make_doubt(DoubtKind.MISSING_TXN_INDEX, message, gap.topic, gap.partition)


def _describe_unproven_remnants(facts: Facts) -> Iterator[Doubt]:
    for replicas in group_rows(_list_remnants(facts), _identify_remnant).values():
        if any(remnant.is_proven for remnant in replicas):
            continue
        place = replicas[0].place
        records = replicas[0].records
        message = (
            f"{place.name} on broker {format_value(place.broker_id)} has compacted records of producer "
            f"{records.producer_id} at offsets {records.first_offset} to {records.last_offset} without a COMMIT "
            "marker. The copy may lack a segment, or the log cleaner may have run during the copy. Copy the "
            "partition again into an empty folder. If the records are still there, the log has lost their outcome"
        )
        yield make_doubt(DoubtKind.MISSING_PIECE, message, place.topic, place.partition)


def _explain_skip(facts: Facts) -> str | None:
    has_markers = any(segment.marker_count for segment in facts.segments)
    if is_fetched(facts.plan) and has_markers and not list_logs_with_responses(facts):
        return "needs the aborted transactions that the brokers list, which this copy lacks"
    return None


def _list_exceptions(facts: Facts) -> Iterator[str]:
    if is_fetched(facts.plan):
        yield "the .txnindex files themselves, and any replica that was not fetched (see --all-replicas)"
    yield from describe_distrusted(facts)
    if gaps := find_index_gaps(facts):
        yield (
            f"{format_count(len(gaps), 'segment')} with aborted transactions and a missing or empty .txnindex, such as "
            f"{gaps[0].file}"
        )


DETECTOR = Detector(
    CODE,
    (Need.SEGMENTS,),
    find,
    classes=CLASSES,
    refuted_by="another copy of the same .txnindex that is correct",
    explain_skip=_explain_skip,
    list_exceptions=_list_exceptions,
    list_doubts=lambda facts: [*_describe_index_gaps(facts), *_describe_unproven_remnants(facts)],
    get_cause_key=attrgetter("label", "topic", "partition"),
    affects_reads=True,
    lifetime=Lifetime.FILES,
)
