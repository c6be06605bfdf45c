"""`visibility`: aborted records that are shown to read_committed consumers, or committed ones that are hidden.

Promise: A consumer with isolation.level=read_committed gets all that was committed and nothing that was aborted
(KIP-98; Kafka: `TransactionIndex`).

Rule: The `.txnindex` files are compared with the markers. A transaction is judged if it begins in the retained log,
above the cleaner's offset, and if it ends below the recovery point or the broker stopped cleanly. A broker with a log
that is cut short is not judged, and the detector's state says so.
* `aborted_exposed`: An ABORT marker ends data, and the segment's `.txnindex` has other entries but none for it.
* `committed_hidden`: An entry covers a transaction that ends with COMMIT.
* `index_wrong`: The log does not have the first offset or the marker of an entry. It is minor if the entry is right but
  ends before its file's segment, because a broker rebuilds such a file when it starts (`TransactionIndex.sanityCheck`).
  It is info if its producer has no transaction in the log: it hides nothing, and may be left of a deleted topic.
* A missing or empty `.txnindex` beside an aborted transaction is no finding, because it may not have been copied. The
  detector's state names it. If the segment's indexes were copied and the marker was flushed, the verdict is unknown.

Normal: Brokers up to 2.7 write entries for empty transactions. An entry may remain after the cleaner removed its
transaction. In a copy of a running broker, the file may be older or newer than its log.

Refuted by: Another copy of the same `.txnindex` that is correct.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping
from functools import partial
from operator import itemgetter

from pyarrow.compute import field

from pipeline.coverage.fetched_copies import is_fetched
from pipeline.coverage.missing_pieces import find_cut_txn_indexes
from pipeline.detect.common.broker_files import (
    PRODUCER_KEY,
    REBUILD_TXN_INDEXES,
    LogPlace,
    explain_distrust,
    find_log_places,
)
from pipeline.detect.common.detector import Detector, Need
from pipeline.detect.common.finding import Finding, cite, describe, pick
from pipeline.detect.common.txn_index_gaps import find_index_gaps
from pipeline.model.text import format_count
from pipeline.silver.facts import Facts, Row, select_details
from pipeline.silver.joins import Query
from pipeline.wire.batch import CONTROL_ABORT, CONTROL_COMMIT
from schemas import bronze, silver

CODE = "visibility"
CLASSES = {
    ("critical", "proven"): {
        "aborted_exposed": "an aborted transaction that .txnindex does not list",
        "committed_hidden": "a committed transaction that .txnindex lists as aborted",
    },
    ("critical, or minor, or info", "proven"): {
        "index_wrong": "an entry of .txnindex with another beginning or without its marker; minor in the file of "
        "another segment, info if its producer is not in the log"
    },
}
FIXED_IN = {
    "aborted_exposed": "by the cleaner: KAFKA-13727 in 2.8.2, 3.0.2, 3.1.1, 3.2.0; where the index could not be "
    "written: KAFKA-7866 in 2.2.1, 2.3.0",
    "*": "no single cause: a lost or restored .txnindex, a segment copied without it",
}
_ADVICE = {
    "aborted_exposed": "Consumers may have processed aborted records: check downstream. "
    + REBUILD_TXN_INDEXES,
    "committed_hidden": "Consumers have skipped committed records: read them again after the repair. "
    + REBUILD_TXN_INDEXES,
    "index_wrong": REBUILD_TXN_INDEXES,
}
_LISTED = ".txnindex lists offsets {first_offset} to {last_offset} of producer {producer_id} as aborted, but "
_TRANSACTION = ("first_offset", "marker_offset", "marker_type", "marker_epoch", "is_transactional")
_ENTRY = (*PRODUCER_KEY, "first_offset", "last_offset", "end_offset")
"""`last_offset` is the offset of the ABORT marker, and `end_offset` the base offset of the file's segment."""
Segments = list[tuple[int, bool]]
"""The base offset of each segment of a replica, in order, and whether its `.txnindex` has entries."""


def find(facts: Facts) -> list[Finding]:
    """Returns one finding for each transaction. A replica with an unreadable `.txnindex` is not judged."""
    files = facts.plan.files
    broken = {row["replica_id"] for row in facts.unreadable if ".txnindex" in row["file"]}
    # If the swap of a segment was interrupted, the broker rebuilds its index when it starts.
    broken |= {file.replica_id for file in files if file.name.endswith(".log.swap")}
    broken |= {replica.replica_id for replica, _ in find_cut_txn_indexes(facts.plan)}
    base_offsets = defaultdict(set)
    for file in files:
        if file.size and file.kind in ("log", "txnindex"):
            base_offsets[file.replica_id, file.kind].add(file.base_offset)
    replicas = {}
    for replica_id, place in find_log_places(facts).items():
        logs, indexes = base_offsets[replica_id, "log"], base_offsets[replica_id, "txnindex"]
        if indexes and facts.replica_by_id[replica_id].is_replayed and replica_id not in broken:
            replicas[replica_id] = place, [(base, base in indexes) for base in sorted(logs)]
    entries = select_details(bronze.SIDECAR, _ENTRY, replicas, entry_kind="aborted_txn")
    is_abort = field("marker_type") == CONTROL_ABORT
    aborts = Query(silver.PARTITION_TXN, PRODUCER_KEY + _TRANSACTION, is_abort, entries.only)
    compare = partial(facts.join, partial(_judge_producer, replicas), PRODUCER_KEY, entries)
    findings = compare(aborts)
    # Most transactions commit. They are read only to see whether a wrong entry hides one of them.
    if suspects := {finding.producer_id for finding in findings if finding.label == "index_wrong"}:
        return compare(aborts._replace(where=is_abort | field("producer_id").isin(suspects)))
    return findings


def _judge_producer(
    replicas: Mapping[int, tuple[LogPlace, Segments]], entries: list[Row], transactions: list[Row]
) -> Iterator[Finding]:
    place, segments = replicas[(entries or transactions)[0]["replica_id"]]
    return judge(place, segments, entries, transactions)


def judge(
    place: LogPlace, segments: Segments, entries: list[Row], transactions: list[Row]
) -> Iterator[Finding]:
    """Compares the `.txnindex` entries of one producer with its rows of `silver.partition_txn`."""
    start = place.history_start_offset
    aborts = {txn["marker_offset"] for txn in transactions if txn["marker_type"] == CONTROL_ABORT}
    with_data = [
        txn for txn in transactions if txn["is_transactional"] and txn["first_offset"] is not None
    ]
    entry_by_marker = {entry["last_offset"]: entry for entry in entries}
    for txn in with_data:
        first, marker = txn["first_offset"], txn["marker_offset"]
        if marker not in aborts or first < start or not place.is_settled(marker):
            continue
        entry = entry_by_marker.get(marker)
        if entry is None:
            # A .txnindex without any entry may not have been copied.
            begun = bisect_right(segments, marker, key=itemgetter(0))
            if begun and segments[begun - 1][1]:
                yield _describe_exposed(place, txn)
        elif entry["first_offset"] != first and entry["first_offset"] >= start:
            yield _describe_wrong(place, entry, f"the transaction begins at offset {first}")
    for entry in entries:
        marker = entry["last_offset"]
        if (
            entry["first_offset"] < start
            or marker >= place.log_end_offset
            or not place.is_settled(marker)
        ):
            continue
        if not transactions:
            yield _describe_foreign(place, entry)
        elif marker not in aborts:
            yield _describe_unmatched(place, entry, with_data)
        elif marker < entry["end_offset"]:
            yield _describe_misplaced(place, entry)


def _describe_exposed(place: LogPlace, txn: Row) -> Finding:
    return _describe(
        place,
        txn | pick(txn, last_offset="marker_offset"),
        label="aborted_exposed",
        title="aborted records of {topic}-{partition} from offset {first_offset} are shown to read_committed consumers",
        explanation="The ABORT marker at offset {marker_offset} ends a transaction of producer {producer_id} that "
        "began at {first_offset}, and no .txnindex lists it.",
        producer_epoch=txn["marker_epoch"],
    )


def _describe_unmatched(place: LogPlace, entry: Row, transactions: list[Row]) -> Finding:
    hidden = [
        txn
        for txn in transactions
        if txn["marker_type"] == CONTROL_COMMIT
        and entry["first_offset"] <= txn["marker_offset"]
        and txn["first_offset"] <= entry["last_offset"]
    ]
    if not hidden:
        return _describe_wrong(place, entry, "there is no ABORT marker at offset {last_offset}")
    txn = min(hidden, key=itemgetter("first_offset"))
    return _describe(
        place,
        entry | pick(txn, "marker_offset", hidden_offset="first_offset"),
        label="committed_hidden",
        title="committed records of {topic}-{partition} from offset {hidden_offset} are hidden",
        explanation=_LISTED + "the marker at {marker_offset} is a COMMIT.",
    )


def _describe_wrong(place: LogPlace, entry: Row, contradiction: str) -> Finding:
    return _describe(
        place,
        entry,
        label="index_wrong",
        severity="critical",
        title="an entry of .txnindex of {topic}-{partition} does not fit its log",
        explanation=f"{_LISTED}{contradiction}. read_committed consumers skip too much or too little.",
    )


def _describe_foreign(place: LogPlace, entry: Row) -> Finding:
    return _describe(
        place,
        entry,
        label="index_wrong",
        severity="info",
        title="an entry of .txnindex of {topic}-{partition} is of a producer that is not in its log",
        explanation=_LISTED + "that producer has no transaction in the log, so nothing is hidden.",
        advice="The file may be left over from an earlier copy of a deleted topic: copy into an empty folder.",
    )


def _describe_misplaced(place: LogPlace, entry: Row) -> Finding:
    return _describe(
        place,
        entry,
        label="index_wrong",
        severity="minor",
        title="an entry of .txnindex of {topic}-{partition} is in the file of another segment",
        explanation=_LISTED
        + "the file belongs to the segment that begins at {end_offset}. Until the broker restarts, "
        "its fetch responses may lack this entry.",
    )


def _describe(place: LogPlace, row: Row, **columns: object) -> Finding:
    row = row | place._asdict()
    return describe(
        row,
        places=[cite(row, "first_offset", "first batch"), cite(row, "last_offset", "marker")],
        **pick(row, "topic", "partition", "producer_id", "first_offset", "last_offset"),
        **columns,
    )


def _describe_index_gaps(facts: Facts) -> Iterator[str]:
    for gap in find_index_gaps(facts):
        if gap.is_due:
            yield (
                f"{gap.file} aborts a transaction at offset {gap.marker_offset}, but its .txnindex is missing or "
                "empty: copy it again; if the broker lacks it too, read_committed consumers get aborted records"
            )


def _explain_unjudged(facts: Facts) -> str | None:
    distrust = explain_distrust(facts)
    if not (gaps := find_index_gaps(facts)):
        return distrust
    start = f"{distrust}; and" if distrust else "judged"
    return (
        f"{start} except for {format_count(len(gaps), 'segment')} with aborted transactions and a missing or empty "
        f".txnindex, such as {gaps[0].file}"
    )


DETECTOR = Detector(
    CODE,
    (Need.SEGMENTS,),
    find,
    classes=CLASSES,
    advice=_ADVICE,
    refuted_by="the .txnindex of the same segment in another copy that lists it right",
    explain_skip=lambda facts: (
        "needs the brokers' .txnindex files" if is_fetched(facts.plan) else None
    ),
    explain_unjudged=_explain_unjudged,
    doubts={"missing transaction indexes": _describe_index_gaps},
    affects_reads=True,
    kafka_issues={"aborted_exposed": (7866, 13727)},
)
