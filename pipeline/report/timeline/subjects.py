"""Reads what the timelines of many findings need. Each step reads one table for all findings together.

A finding lies in a partition transaction. That row names the coordinator's transaction, which leads to the other
partitions and to their batches. The number of rows that a finding gets does not depend on the size of the logs.
"""

import json
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import product
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from pipeline.applications.by_count import application_offsets, declared_application
from pipeline.applications.by_position import consumer_history
from pipeline.gold.registry.detectors import get_detector, get_offset_topic
from pipeline.model.finding import Coordinates, Evidence, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.query import Span
from pipeline.report.timeline.nearby_rows import Axis, RowWindow, read_nearby
from pipeline.report.words import Row
from pipeline.storage.tables.run_tables import RunTables
from schemas import bronze, silver
from schemas.codes import GROUP_RECORDS, METADATA_TOPIC, OFFSETS_TOPIC, TXN_TOPIC, TransactionState
from schemas.table import Table

NEIGHBOURS = 8
"""How many batches of each replica a finding gets that names no producer, transactional id or group."""
_MAX_PARTITION_TXNS, _MAX_CONTEXT_TXNS = 64, 24
"""How many partition transactions a finding gets in other partitions: of its transaction, and of others."""
_NEWEST = 2**62
_COMPLETE = (TransactionState.COMPLETE_COMMIT, TransactionState.COMPLETE_ABORT)
_COLUMNS = {
    silver.PARTITION_TXN: (
        "replica_id", "topic", "partition", "producer_id", "is_open", "first_offset", "last_offset",
        "marker_offset", "marker_type", "marker_ms", "marker_epoch", "before_ms", "after_ms",
        "coordinator_partition", "transaction_offset",
    ),
    bronze.BATCH: (
        "replica_id", "producer_id", "producer_epoch", "base_offset", "last_offset", "max_timestamp_ms",
        "timestamp_type", "is_control", "control_type", "partition_leader_epoch",
    ),
    silver.COORDINATOR_STEP: (
        "transactional_id", "producer_id", "producer_epoch", "coordinator_partition", "offset",
        "append_ms", "state", "cause",
    ),
    silver.TRANSACTION: ("transactional_id", "prepare_offset", "cause"),
    silver.COMMITTED_OFFSET: (
        "group_id", "topic", "partition", "offsets_partition", "record_offset", "committed_offset",
        "append_ms", "outcome", "producer_id",
    ),
}  # fmt: skip
_COUNTED = (silver.PARTITION_TXN, silver.COORDINATOR_STEP, silver.COMMITTED_OFFSET)
_SERVICE_CODES = (
    application_offsets.DETECTOR.code,
    declared_application.CODE,
    consumer_history.DETECTOR.code,
)
_WRITER = ("replica_id", "producer_id")
_GROUP_PARTITION = ("group_id", "topic", "partition")


@dataclass
class Subject:
    """What a finding is about, and where the rows of its timeline are.

    Attributes:
        focus: The finding's coordinates. If its offset is that of a decision, the partition is the coordinator's.
        producer_ids: The finding's producer id, or else all those of its transactional id.
        transactional_ids: Its transactional id, or else those that held its producer id.
        replicas: The replicas of its partition.
        partition_txn: The partition transaction that it lies in.
        steps: The coordinator's records of that transaction.
        nearby_txns: The partition transactions of that transaction, and the nearest others of the producers.
    """

    focus: Coordinates
    evidence: Sequence[Evidence]
    producer_ids: Collection[int]
    transactional_ids: Collection[str]
    replicas: list[Row]
    partition_txn: Row | None = None
    steps: list[Row] = field(default_factory=list)
    nearby_txns: list[Row] = field(default_factory=list)

    @property
    def lone_offset(self) -> int | None:
        """The offset of a finding that names only a partition. It is None for any other finding."""
        focus = self.focus
        names = {focus.producer_id, focus.transactional_id, focus.group_id}
        if names != {None} or focus.topic is None:
            return None
        here = (
            item for item in self.evidence if item.file and f"{METADATA_TOPIC}-0/" not in item.file
        )
        offsets = [focus.first_offset, *(item.offset for item in here)]
        return next((offset for offset in offsets if offset is not None), None)

    @property
    def group_partition(self) -> tuple[str | None, str | None, int | None]:
        return self.focus.group_id, self.focus.topic, self.focus.partition

    @property
    def coordinator_place(self) -> tuple[int | None, int] | None:
        """The partition and offset of a coordinator's record that belongs to the transaction."""
        if self.focus.topic == TXN_TOPIC and self.focus.first_offset is not None:
            return self.focus.partition, self.focus.first_offset
        if (row := self.partition_txn) and row["transaction_offset"] is not None:
            return row["coordinator_partition"], row["transaction_offset"]
        return None

    def list_times(self) -> set[int]:
        """Returns the finding's times, and the brokers' times around its partition transaction once that is known."""
        times = [self.focus.first_timestamp_ms, self.focus.last_timestamp_ms]
        if row := self.partition_txn:
            times += [row["marker_ms"], row["before_ms"], row["after_ms"]]
        return {time_ms for time_ms in times if time_ms is not None}

    def includes(self, partition_txn: Row) -> bool:
        """Whether a partition transaction belongs to the finding's transaction."""
        offset = partition_txn["transaction_offset"]
        steps = self.steps
        return partition_txn == self.partition_txn or bool(
            steps
            and offset is not None
            and partition_txn["coordinator_partition"] == steps[0]["coordinator_partition"]
            and steps[0]["offset"] <= offset <= steps[-1]["offset"]
        )


class TimelineRows:
    """The subjects of some findings. Each `list_*` attribute returns the rows of one table for a subject."""

    def __init__(self, tables: RunTables, findings: Sequence[Finding | Coordinates]) -> None:
        self._tables = tables
        self._read_nights: dict[Table, set[str]] = defaultdict(lambda: {tables.run_id})
        columns = ("replica_id", "topic", "partition", "broker_id", "is_replayed")
        replicas = tables.read(silver.REPLICA, columns).to_pylist()
        self.replicas = {row["replica_id"]: row for row in replicas}
        self.subjects = list(self._read_subjects(findings))
        list_txns = self._read(silver.PARTITION_TXN, _locate_partition_txns)
        for subject in self.subjects:
            subject.partition_txn = _find_partition_txn(subject.focus, list_txns(subject))
        self.list_steps = self._read_steps()
        for subject in self.subjects:
            subject.steps = _select_transaction_steps(subject, self.list_steps(subject))
            subject.nearby_txns = _select_nearby_txns(subject, list_txns(subject))
        is_data = pc.field("is_control").is_null() | ~pc.field("is_control")
        self.list_batches = self._read(bronze.BATCH, _locate_batches, is_data)
        self.list_neighbours = self._read(bronze.BATCH, _locate_neighbours)
        self.list_producer_commits = self._read(silver.COMMITTED_OFFSET, _locate_producer_commits)
        self.list_group_commits = self._read(silver.COMMITTED_OFFSET, _locate_group_commits)
        self._group_ids = {finding.group_id for finding in findings if finding.group_id is not None}

    def _read_steps(self) -> Callable[[Subject], list[Row]]:
        """Works like `_read`, and gives an abort the cause that its transaction has.

        With transaction version 2, only later records show that an abort may have been a fence.
        """
        list_steps = self._read(silver.COORDINATOR_STEP, _locate_steps)
        list_aborted = self._read(
            silver.TRANSACTION, lambda subject: _locate_aborts(list_steps(subject))
        )
        fences = {
            (row["transactional_id"], row["prepare_offset"])
            for subject in self.subjects
            for row in list_aborted(subject)
            if row["cause"] == "fence"
        }
        return lambda subject: [
            row | {"cause": "fence, or an abort just before a restart"}
            if row["cause"] == "client_abort" and (row["transactional_id"], row["offset"]) in fences
            else row
            for row in list_steps(subject)
        ]

    def count_events(self) -> Iterator[int]:
        """Yields for each subject how many events the tables hold of its producers, ids and group, near or far.

        Nights that no timeline has needed are not counted; see `has_unread_nights`.
        """

        def count(table: Table, /, *keys: str, **only: Any) -> Counter[Any]:
            scan = self._tables.scan(table, Span.HISTORY, keys, only)
            return scan.count_values(nights=self._read_nights[table])

        producer_ids = {id_ for subject in self.subjects for id_ in subject.producer_ids}
        ids = {id_ for subject in self.subjects for id_ in subject.transactional_ids}
        count_commits = partial(count, silver.COMMITTED_OFFSET)
        by_producer = count_commits("producer_id", producer_id=producer_ids)
        if producer_ids:
            columns = ("producer_id", "topic", "batch_count", "marker_ms")
            table = silver.PARTITION_TXN
            only = {"producer_id": producer_ids}
            scan = self._tables.scan(table, Span.HISTORY, columns, only)
            for counts in scan.aggregate(_count_partition_events, self._read_nights[table]):
                by_producer.update(counts)
        by_id = count(silver.COORDINATOR_STEP, "transactional_id", transactional_id=ids)
        by_group = count_commits(*_GROUP_PARTITION, group_id=self._group_ids)
        by_both = count_commits(
            "producer_id", *_GROUP_PARTITION, group_id=self._group_ids, producer_id=producer_ids
        )
        for subject in self.subjects:
            key = subject.group_partition
            yield (
                by_group[key]
                + sum(by_producer[id_] - by_both[id_, *key] for id_ in subject.producer_ids)
                + sum(by_id[id_] for id_ in subject.transactional_ids)
            )

    def has_unread_nights(self) -> bool:
        """Whether `count_events` leaves out some older nights."""
        return any(
            self._tables.list_earlier_nights(table) - self._read_nights[table] for table in _COUNTED
        )

    def may_lack_events(self, subject: Subject, times_ms: Iterable[int]) -> bool:
        """Whether expired runs may have stored events near a subject, or near the times of its other events."""
        history = self._tables.history
        focus = subject.focus
        offset = subject.lone_offset or focus.first_offset
        is_below = any(
            offset is not None and offset < history.get_kept_offset(key)
            for row in subject.replicas
            if (key := (row["topic"], row["partition"])) in history.progress
            and focus.group_id is None  # The offset of such a finding is in another partition.
        )
        earliest_ms = min([*times_ms, *subject.list_times()], default=None)
        return is_below or history.may_have_expired(earliest_ms)

    def _count(self, table: Table, /, *keys: str, **only: Any) -> Counter[Any]:
        """Counts the matching rows by key: a value for one column, and a tuple for several."""
        return self._tables.scan(table, Span.HISTORY, keys, only).count_values()

    def read_generations(self) -> dict[str | None, list[Row]]:
        """Returns the generations (in newer protocols, the epochs) of the findings' groups, in log order."""
        records: dict[tuple[str, int], Row] = {}
        if self._group_ids:
            only = {"replica_id": [id_ for id_, row in self.replicas.items() if row["is_replayed"]]}
            parse = partial(_parse_generations, self._group_ids)
            scan = self._tables.scan(bronze.GROUP_METADATA, Span.HISTORY, ["detail"], only)
            for rows in scan.aggregate(parse):
                records |= {(row["group_id"], row["base_offset"]): row for row in rows}
        return group_rows((records[key] for key in sorted(records)), lambda row: row["group_id"])

    def _list_focuses(self, findings: Sequence[Finding | Coordinates]) -> Iterator[Coordinates]:
        """Places each finding whose offset is that of a coordinator's decision in the coordinator's partition.

        A finding about a service is placed at the newest commit that it cites, and any other about an application
        in its own partition.
        """
        cited = {(finding.group_id, _find_cited_commit(finding)) for finding in findings}
        commits = self._count(
            silver.COMMITTED_OFFSET,
            "record_offset",
            *_GROUP_PARTITION,
            group_id={group for group, offset in cited if offset is not None},
            record_offset={offset for _, offset in cited} - {None},
        )
        committed = {(group, offset): place for offset, group, *place in sorted(commits)}
        keys = ("transactional_id", "coordinator_partition")
        ids = {finding.transactional_id for finding in findings if _is_at_decision(finding)}
        partitions = dict(sorted(self._count(silver.OWNER, *keys, transactional_id=ids)))
        for finding in findings:
            focus = finding.coordinates if isinstance(finding, Finding) else finding
            if _is_at_decision(finding):
                partition = partitions.get(focus.transactional_id)
                focus = focus._replace(topic=TXN_TOPIC, partition=partition)
            elif (offset := _find_cited_commit(finding)) is not None:
                topic, partition = committed.get((focus.group_id, offset), (focus.topic, None))
                focus = focus._replace(topic=topic, partition=partition, first_offset=offset)
            elif isinstance(finding, Finding) and get_detector(finding.code).is_about_applications:
                focus = focus._replace(group_id=None)
            yield focus

    def _read_subjects(self, findings: Sequence[Finding | Coordinates]) -> Iterator[Subject]:
        producer_ids = defaultdict(set)
        ids = defaultdict(set)
        keys = ("producer_id", "transactional_id")
        pairs = {(finding.producer_id, finding.transactional_id) for finding in findings}
        for column, values in (
            ("producer_id", {producer_id for producer_id, id_ in pairs if id_ is None}),
            ("transactional_id", {id_ for producer_id, id_ in pairs if producer_id is None}),
        ):
            for producer_id, id_ in self._count(silver.OWNER, *keys, **{column: values - {None}}):
                producer_ids[id_].add(producer_id)
                ids[producer_id].add(id_)
        replicas = group_rows(self.replicas.values(), lambda row: (row["topic"], row["partition"]))
        for finding, focus in zip(findings, self._list_focuses(findings)):
            producer_id = focus.producer_id
            id_ = focus.transactional_id
            yield Subject(
                focus,
                finding.evidence if isinstance(finding, Finding) else (),
                (producer_ids[id_] if producer_id is None else {producer_id}) - {-1},
                ids[producer_id] if id_ is None else {id_},
                replicas[focus.topic, focus.partition],
            )

    def _read(
        self,
        table: Table,
        locate: Callable[[Subject], Iterable[RowWindow]],
        where: pc.Expression | None = None,
    ) -> Callable[[Subject], list[Row]]:
        windows = (window for subject in self.subjects for window in locate(subject))
        rows, run_ids = read_nearby(self._tables, table, _COLUMNS[table], windows, where)
        self._read_nights[table].update(run_ids)
        return lambda subject: rows.list_rows(locate(subject))


def _is_at_decision(finding: Finding | Coordinates) -> bool:
    return isinstance(finding, Finding) and get_offset_topic(finding) == TXN_TOPIC != finding.topic


def _find_cited_commit(finding: Finding | Coordinates) -> int | None:
    """The evidence of a finding about a service consists of its group's records in `__consumer_offsets`."""
    if not isinstance(finding, Finding) or finding.code not in _SERVICE_CODES:
        return None
    return max((row.offset for row in finding.evidence if row.offset is not None), default=None)


def _locate_offset(subject: Subject, column: str) -> Iterator[RowWindow]:
    """Yields the windows around the finding's offset, for its producers in its partition."""
    if (offset := subject.focus.first_offset) is not None:
        replica_ids = [row["replica_id"] for row in subject.replicas if row["is_replayed"]]
        for writer in product(replica_ids, subject.producer_ids):
            yield RowWindow(Axis(_WRITER, column), writer, offset)


def _locate_partition_txns(subject: Subject) -> Iterator[RowWindow]:
    yield from _locate_offset(subject, "first_offset")
    yield from _locate_offset(subject, "marker_offset")
    ended = Axis(("producer_id",), "marker_ms", _MAX_PARTITION_TXNS)
    still_open = Axis(
        ("producer_id", "is_open"), "first_offset", _MAX_PARTITION_TXNS, spans_nights=False
    )
    for producer_id in subject.producer_ids:
        yield RowWindow(still_open, (producer_id, True), _NEWEST)
        for time_ms in (subject.focus.first_timestamp_ms, subject.focus.last_timestamp_ms):
            if time_ms is not None:
                yield RowWindow(ended, (producer_id,), time_ms)


def _locate_steps(subject: Subject) -> Iterator[RowWindow]:
    for id_ in subject.transactional_ids:
        for time_ms in subject.list_times():
            yield RowWindow(Axis(("transactional_id",), "append_ms"), (id_,), time_ms)
        if place := subject.coordinator_place:
            yield RowWindow(Axis(("transactional_id",), "offset"), (id_,), place[1])


def _locate_aborts(steps: Iterable[Row]) -> Iterator[RowWindow]:
    """Yields the windows that end with the transaction of each abort that a client seems to have asked for."""
    axis = Axis(("transactional_id",), "prepare_offset", reach=1)
    for row in steps:
        if row["cause"] == "client_abort":
            yield RowWindow(axis, (row["transactional_id"],), row["offset"] + 1)


def _locate_batches(subject: Subject) -> Iterator[RowWindow]:
    """Leaves out `__consumer_offsets`, whose batches appear as offset commits."""
    if subject.focus.topic != OFFSETS_TOPIC:
        yield from _locate_offset(subject, "base_offset")
    axis = Axis(_WRITER, "base_offset")
    for row in subject.nearby_txns:
        if row["topic"] != OFFSETS_TOPIC:
            for offset in {row["first_offset"], row["last_offset"]} - {None}:
                yield RowWindow(axis, (row["replica_id"], row["producer_id"]), offset)


def _locate_neighbours(subject: Subject) -> Iterator[RowWindow]:
    if (offset := subject.lone_offset) is not None:
        axis = Axis(("replica_id",), "base_offset", NEIGHBOURS)
        yield from (RowWindow(axis, (row["replica_id"],), offset) for row in subject.replicas)


def _locate_producer_commits(subject: Subject) -> Iterator[RowWindow]:
    for producer_id, time_ms in product(subject.producer_ids, subject.list_times()):
        yield RowWindow(Axis(("producer_id",), "append_ms"), (producer_id,), time_ms)


def _locate_group_commits(subject: Subject) -> Iterator[RowWindow]:
    if subject.focus.group_id is not None:
        offset = subject.focus.first_offset or 0
        yield RowWindow(Axis(_GROUP_PARTITION, "record_offset"), subject.group_partition, offset)


def _is_same_partition(row: Row, focus: Coordinates) -> bool:
    return (row["topic"], row["partition"]) == (focus.topic, focus.partition)


def _find_partition_txn(focus: Coordinates, partition_txns: Iterable[Row]) -> Row | None:
    if (offset := focus.first_offset) is None:
        return None
    for row in partition_txns:
        bounds = {row["first_offset"], row["last_offset"], row["marker_offset"]} - {None}
        if bounds and _is_same_partition(row, focus) and min(bounds) <= offset <= max(bounds):
            return row
    return None


def _select_transaction_steps(subject: Subject, steps: Iterable[Row]) -> list[Row]:
    """Returns the records from the one after a CompleteCommit or CompleteAbort up to the next of these."""
    if subject.coordinator_place is None:
        return []
    partition, offset = subject.coordinator_place
    records: list[Row] = []
    for record in sorted(steps, key=lambda row: row["offset"]):
        if record["coordinator_partition"] != partition:
            continue
        records.append(record)
        if record["state"] in _COMPLETE:
            if record["offset"] >= offset:
                break
            records = []
    return records if records and records[-1]["offset"] >= offset else []


def _select_nearby_txns(subject: Subject, partition_txns: Sequence[Row]) -> list[Row]:
    times = subject.list_times()

    def rank(row: Row) -> tuple[bool, int, int]:
        distances = (abs((row["marker_ms"] or time_ms) - time_ms) for time_ms in times)
        return not subject.includes(row), min(distances, default=0), row["replica_id"]

    here = [row for row in partition_txns if _is_same_partition(row, subject.focus)]
    elsewhere = [row for row in partition_txns if not _is_same_partition(row, subject.focus)]
    limit = min(sum(map(subject.includes, elsewhere)), _MAX_PARTITION_TXNS) + _MAX_CONTEXT_TXNS
    return here + sorted(elsewhere, key=rank)[:limit]


def _count_partition_events(pieces: Iterator[pa.Table]) -> Counter[int]:
    """Counts batches and markers by producer id. The batches of `__consumer_offsets` count as offset commits."""
    counts: Counter[int] = Counter()
    for piece in pieces:
        groups = piece.group_by(["producer_id", "topic"], use_threads=False)
        for row in groups.aggregate([("batch_count", "sum"), ("marker_ms", "count")]).to_pylist():
            batches = 0 if row["topic"] == OFFSETS_TOPIC else row["batch_count_sum"]
            counts[row["producer_id"]] += batches + row["marker_ms_count"]
    return counts


def _parse_generations(groups: Collection[str], pieces: Iterator[pa.Table]) -> list[Row]:
    return [
        row | {"members": None}  # A timeline needs only their number.
        for piece in pieces
        for row in map(json.loads, piece["detail"].to_pylist())
        if row["record_type"] in GROUP_RECORDS
        and row.get("group_id") in groups
        and row["generation_or_epoch"] is not None
    ]
