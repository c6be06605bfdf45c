"""Queries over one copy of the cluster in a run's tables. Large tables are read piece by piece."""

import json
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from functools import cached_property
from itertools import pairwise, takewhile
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from pipeline.answers.copy_ids import CopyIds
from pipeline.bronze.coverage.copied_log import find_deleted_below
from pipeline.bronze.coverage.doubts import read_doubts
from pipeline.detect import fencing_storm
from pipeline.detect.common.rows import OngoingTransaction, PartitionTxnRow
from pipeline.detect.hangs.early_end import EarlyEnd, find_early_end
from pipeline.detect.hangs.left_behind import SUBTASK_END, LastCommit, LeftBehind, find_left_behind
from pipeline.detect.hangs.open_transactions import Timing
from pipeline.gold.affected_ranges import list_possible_losses, load_ranges
from pipeline.model.delivery import Delivery
from pipeline.model.finding import INFO, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.query import Span, build_row
from pipeline.model.summary import PartialSummary, parse_summary
from pipeline.replay.application import IdentifiedApplication
from pipeline.replay.coordinator.transaction_state import ONGOING
from pipeline.replay.markers.labels import MarkerAlignment, TxnJudgement
from pipeline.report.applications.surplus import count_surplus
from pipeline.report.suspicions import is_suspicion
from pipeline.report.unmet_rules import UnmetRules
from pipeline.report.words import Row
from pipeline.storage.tables.history import TopicPartition
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.scan import Scan
from pipeline.storage.tables.stored import read_completed_runs
from schemas import bronze, silver
from schemas.applications import GROUP_TOPIC
from schemas.codes import OFFSETS_TOPIC, ControlType
from schemas.delivery import DELIVERY
from schemas.gold import ENDED
from schemas.spark_jobs import SPARK_JOB
from schemas.table import Table

_COLUMNS = {
    bronze.BATCH: (
        "segment_id", "replica_id", "base_offset", "last_offset", "records_count", "producer_id",
        "is_transactional", "is_control", "control_type", "producer_epoch", "base_sequence", "max_timestamp_ms",
    ),
    bronze.SEGMENT: ("segment_id", "replica_id", "base_offset", "first_offset", "last_offset"),
    silver.PARTITION_TXN: (
        "replica_id", "topic", "partition", "producer_id", "max_epoch", "transactional_id", "is_transactional",
        "is_open", "first_offset", "last_offset", "record_count", "marker_offset", "marker_type", "marker_ms",
        "coordinator_partition", "transaction_offset", "alignment", "judgement", "reason", "after_ms",
        "min_epoch", "reason_code", "unknown_below_offset",
    ),
    silver.TRANSACTION: (
        "coordinator_partition", "first_step_offset", "transactional_id", "producer_id", "producer_epoch",
        "outcome", "cause", "prepare_epoch", "transaction_version", "txn_timeout_ms",
        "start_ms", "prepare_ms", "complete_ms", "is_ended",
    ),
    bronze.SIDECAR: ("replica_id", "entry_kind", "topic", "partition", "producer_id", "last_offset"),
    silver.COORDINATOR_STEP: (
        "transactional_id", "offset", "append_ms", "state", "producer_id", "producer_epoch",
        "previous_producer_epoch", "cause",
    ),
    silver.OWNER: ("transactional_id", "producer_id", "state", "is_current", "coordinator_partition"),
    silver.COMMITTED_OFFSET: (
        "group_id", "topic", "partition", "offsets_partition", "record_offset", "committed_offset", "outcome",
        "producer_id", "append_ms", "previous_committed_offset", "previous_record_offset", "is_transactional",
        "group_member_count", "group_protocol",
    ),
}  # fmt: skip


class CopyTables:
    """The rows of one copy. A query takes a condition, and the wanted values of columns as keywords.

    The queries of an incremental audit include its earlier nights.
    """

    def __init__(
        self,
        tables: RunTables,
        summary: PartialSummary,
        findings: Sequence[Finding],
        replicas: Sequence[Row],
    ) -> None:
        self._tables = tables
        self._superseded_ids: dict[str, pa.Array] = {}
        self.ids = CopyIds(self.plan, summary.get("application_pattern"))
        self._applications: dict[str, IdentifiedApplication] = {}
        self.is_redacted = "redaction" in summary
        self._has_fetch = "coverage" in summary and "fetched" in summary["coverage"]
        self._copy = replicas[0]["copy"]
        self.all_findings = findings
        self.findings = [row for row in findings if row.status not in (*ENDED, "not_seen")]
        self.declarations = summary.get("declared_applications", ())
        self._steady_ratios = summary.get("steady_ratios", {})
        # A rule is named records.KIND.TOPICS, with its options after colons.
        names = (check["name"].partition(":")[0] for check in summary.get("expectations", ()))
        self.record_rules = {name for name in names if name.startswith("records.")}
        self.unmet_rules = UnmetRules(tables, summary)
        self.doubts = read_doubts(summary)
        self.replicas = replicas
        self.partitions = {
            (row["topic"], row["partition"]): row for row in replicas if row["is_replayed"]
        }
        self.end_ms: int = max(row["read_until_ms"] or 0 for row in replicas)
        self._fetch_started_ms = (
            summary["coverage"].get("fetch_started_ms", 0) if self._has_fetch else 0
        )
        self.log_dir: str = min(row["log_dir"] for row in replicas)

    @cached_property
    def doubtful_notes(self) -> list[Finding]:
        """The findings that are only info, but suggest a loss or wrong results. No answer about them is CLEAR."""
        losses = list_possible_losses(self._tables, self.findings)
        return [*losses, *filter(is_suspicion, self.findings)]

    def has_surplus(self, group: str) -> bool:
        """Whether an undeclared group wrote more than its input and its usual ratio give."""
        if group not in self._steady_ratios or any(
            row.get("group") == group for row in self.declarations
        ):
            return False
        topics = self._tables.read(GROUP_TOPIC, only={"group_id": [group], "copy": [self._copy]})
        return count_surplus(topics.to_pylist(), self._steady_ratios[group]) > 0

    @cached_property
    def fencing_findings(self) -> list[Finding]:
        """The findings above info about fenced producers, with their ranges, which can lie in several topics."""
        findings = [
            row for row in self.findings if row.code == fencing_storm.CODE and row.severity != INFO
        ]
        return load_ranges(self._tables.allow_lost(), findings) if findings else []

    @cached_property
    def expired_partitions(self) -> list[TopicPartition]:
        """The partitions whose oldest rows have expired with earlier runs of an incremental audit."""
        return self._tables.history.list_expired()

    @property
    def has_earlier_nights(self) -> bool:
        """Whether the run is an incremental audit that builds on earlier ones."""
        is_continued = any(row.previous_run_id for row in self._tables.history.progress.values())
        return is_continued or bool(self._tables.list_earlier_nights(bronze.BATCH))

    def open_earlier_copies(self) -> Iterator[CopyTables]:
        """Yields the copies that the kept runs before this one have read, the newest first."""
        runs = read_completed_runs(self._tables.output)
        earlier = list(takewhile(lambda row: row["run_id"] != self._tables.run_id, runs))
        for row in reversed(earlier):
            tables = self._tables.open_other(row["run_id"])
            yield from open_copies(tables, parse_summary(row["summary"]), ())

    def get_kept_offset(self, key: TopicPartition) -> int:
        """Returns the offset below which the rows of a partition have expired, or 0."""
        history = self._tables.history
        return history.get_kept_offset(key) if key in history.progress else 0

    def has_expired(self, topic: str) -> bool:
        """Whether rows of any partition of a topic have expired."""
        return any(name == topic for name, _ in self.expired_partitions)

    def has_all_rows(self, key: TopicPartition) -> bool:
        """Whether the tables hold everything that was ever written to a partition, so that an absence is proof."""
        replica = self.partitions.get(key)
        return bool(replica and replica["is_complete"] and not self.get_kept_offset(key))

    def is_from_earlier_night(self, key: TopicPartition, offset: int) -> bool:
        """Whether the rows of an offset are those of an earlier run."""
        return offset < self._tables.find_own_offset(key)

    def may_be_cleaned(self, key: TopicPartition, offset: int) -> bool:
        """Whether compaction may have removed a record after an earlier run had stored its batch."""
        replica = self.partitions[key]
        cleaned_offset = max(replica["cleaner_offset"] or 0, replica["history_start_offset"])
        return self.is_from_earlier_night(key, offset) and offset < cleaned_offset

    def scan(
        self, table: Table, where: pc.Expression | None = None, **only: Collection[Any]
    ) -> Iterator[pa.Table]:
        """Yields the matching rows, a piece at a time."""
        if not all(only.values()):
            return
        if "copy" in table.names:
            only["copy"] = [self._copy]
        # The checkpoints of earlier nights may list partitions that the last copy lacks.
        span = Span.NIGHTS if table is bronze.SIDECAR else Span.HISTORY
        scan = self._tables.scan(table, span, _COLUMNS.get(table, ()), only, where)
        if table is not bronze.BATCH:
            yield from scan.pieces()
            return
        for part in scan.parts:
            superseded_ids = self._list_superseded(part.run_id)
            for piece in scan.pieces([part.run_id]):
                if current := piece.filter(
                    pc.invert(pc.is_in(piece["segment_id"], superseded_ids))
                ):
                    yield current

    def _list_superseded(self, run_id: str) -> pa.Array:
        """Returns the segments that were superseded in the night that stored their batches."""
        if run_id not in self._superseded_ids:
            night = self._tables.open_other(run_id)
            rows = night.read(bronze.SEGMENT, ["segment_id"], {"is_superseded": [True]})
            self._superseded_ids[run_id] = rows["segment_id"].combine_chunks()
        return self._superseded_ids[run_id]

    def read(
        self, table: Table, where: pc.Expression | None = None, **only: Collection[Any]
    ) -> Iterator[Row]:
        """Yields the matching rows one by one."""
        for piece in self.scan(table, where, **only):
            yield from piece.to_pylist()

    def read_last(
        self, table: Table, order: Sequence[str], limit: int, **only: Collection[Any]
    ) -> list[Row]:
        """Returns the `limit` matching rows with the highest values in the columns `order`, highest first."""
        keys = [(column, "descending") for column in order]
        last: list[pa.Table] = []
        for piece in self.scan(table, **only):
            last = [pa.concat_tables([*last, piece]).sort_by(keys).slice(0, limit)]
        return list(last[0].to_pylist()) if last else []

    def read_next(
        self, table: Table, column: str, after: int, **only: Collection[Any]
    ) -> Row | None:
        """Returns the matching row with the lowest value above `after` in a column."""
        pieces = self.scan(table, pc.field(column) > after, **only)
        firsts = (piece.sort_by(column).slice(0, 1).to_pylist()[0] for piece in pieces)
        return min(firsts, key=lambda row: row[column], default=None)

    def plan(self, table: Table, columns: Sequence[str], **only: Collection[Any]) -> Scan:
        """Plans to read this copy's rows of a silver table."""
        return self._tables.scan(table, Span.HISTORY, columns, only | {"copy": [self._copy]})

    def count_values(self, table: Table, /, *columns: str, **only: Collection[Any]) -> Counter[Any]:
        """Counts the matching rows of a silver table by their value in a column, or by a tuple for several."""
        return self.plan(table, columns, **only).count_values() if all(only.values()) else Counter()

    def count_records(self, producer_id: int) -> Counter[tuple[str, int]]:
        """Counts the records of a producer by topic and partition."""
        columns = "topic", "partition", "record_count"
        scan = self.plan(silver.PARTITION_TXN, columns, producer_id=[producer_id])
        return scan.count_values("record_count")

    def read_group_records(self, columns: Sequence[str], group_id: str) -> Iterator[Row]:
        """Yields a group's rows of `bronze.group_metadata`."""
        logs = [
            row["replica_id"] for key, row in self.partitions.items() if key[0] == OFFSETS_TOPIC
        ]
        # Parsing is slow, so rows without the name are dropped before it.
        has_name = pc.match_substring(pc.field("detail"), json.dumps(group_id))
        only = {"replica_id": logs}
        scan = self._tables.scan(bronze.GROUP_METADATA, Span.HISTORY, ["detail"], only, has_name)
        for piece in scan.pieces():
            for row in map(json.loads, piece["detail"].to_pylist()):
                if row.get("group_id") == group_id:
                    yield {name: row.get(name) for name in columns}

    @cached_property
    def segments(self) -> dict[int, list[Row]]:
        """The segments of each replica, by its id."""
        segments: dict[int, list[Row]] = {row["replica_id"]: [] for row in self.replicas}
        for row in self.read(bronze.SEGMENT, replica_id=list(segments)):
            segments[row["replica_id"]].append(row)
        return segments

    def find_start(self, replica: Row) -> int:
        """Returns `CopiedLog.copied_from`, which is computed for a run from before release 1.4."""
        if replica["copied_from_offset"] is not None:
            return int(replica["copied_from_offset"])
        bases = (row["base_offset"] for row in self.segments[replica["replica_id"]])
        return int(max(replica["log_start_offset"] or 0, min(bases, default=0)))

    def find_deleted_below(self, replica: Row) -> int:
        """Does the same for `CopiedLog.deleted_below`."""
        if replica["deleted_below_offset"] is not None:
            return int(replica["deleted_below_offset"])
        start = self.find_start(replica)
        if start == (replica["log_start_offset"] or 0):
            return start  # This saves reading the leader epochs.
        return find_deleted_below(
            listed_start=replica["log_start_offset"],
            first_base_offset=start,
            first_epoch_offset=self._first_epoch_offsets.get(replica["replica_id"]),
            is_fetched_or_tiered=self._has_fetch or replica["local_log_start_offset"] is not None,
            is_whole_folder=replica["high_watermark"] is not None,
        )

    def shows_log_start(self, replica: Row) -> bool:
        """Whether the log starts exactly at `find_deleted_below`. Otherwise more of it may be deleted."""
        is_listed = replica["log_start_offset"] is not None
        is_tiered = replica["local_log_start_offset"] is not None
        return (
            is_listed or is_tiered or self.find_deleted_below(replica) == self.find_start(replica)
        )

    @cached_property
    def _first_epoch_offsets(self) -> dict[int, int]:
        """Where `leader-epoch-checkpoint` begins, by replica id."""
        is_epoch = pc.match_substring(pc.field("detail"), json.dumps("leader_epoch"))
        scan = self._tables.scan(bronze.SIDECAR, columns=["replica_id", "detail"], where=is_epoch)
        offsets: dict[int, int] = {}
        for row in scan.read().to_pylist():
            entry = json.loads(row["detail"])
            if entry["entry_kind"] == "leader_epoch":
                lowest = offsets.get(row["replica_id"], entry["first_offset"])
                offsets[row["replica_id"]] = min(lowest, entry["first_offset"])
        return offsets

    def is_fetched_whole(self, replica: Row) -> bool:
        """Whether a log was fetched and has lost no file, so that the broker's log has the same gaps.

        A fetch names each segment after the offset at which the previous one ended, even if a gap follows.
        """
        if not self._has_fetch or replica["is_damaged"] or replica["high_watermark"] is None:
            return False
        log = sorted(self.segments[replica["replica_id"]], key=lambda row: row["base_offset"])
        return all(
            before["last_offset"] == after["base_offset"] - 1 for before, after in pairwise(log)
        )

    def find_cleaned_end(self, replica: Row) -> int:
        """Returns the offset below which compaction explains gaps. A fetched copy has no checkpoint of the cleaner."""
        if self.is_fetched_whole(replica):
            return int(replica["history_start_offset"])
        return int(replica["cleaner_offset"] or 0)

    def _read_unsettled(self, table: Table, **only: Collection[Any]) -> Iterator[Row]:
        """Each night repeats what is still open, so the earlier nights need not be read."""
        only["copy"] = [self._copy]
        for piece in self._tables.scan(table, columns=_COLUMNS[table], only=only).pieces():
            yield from piece.to_pylist()

    @cached_property
    def pending_commits(self) -> list[Row]:
        """The offset commits that wait for a marker."""
        return list(self._read_unsettled(silver.COMMITTED_OFFSET, outcome=["pending"]))

    @cached_property
    def left_behind(self) -> dict[str, LeftBehind]:
        """The open transactions that later ones of the same Flink subtask have overtaken, by transactional id."""
        left_behind = find_left_behind(
            self._read_typed(PartitionTxnRow, silver.PARTITION_TXN, judgement=[TxnJudgement.OPEN]),
            lambda: self._read_typed(
                OngoingTransaction, silver.TRANSACTION, state=[ONGOING], is_ended=[False]
            ),
            self._read_last_commits,
            lambda _, name: self.find_application(name),
        )
        return {name: txn for (_, name), txn in left_behind.items()}

    @cached_property
    def early_ends(self) -> dict[int, EarlyEnd]:
        """The open transactions that can be ended if their producer is gone, by producer id."""
        timings = {
            row["producer_id"]: Timing(row["start_ms"], row["txn_timeout_ms"])
            for row in self.unfinished_transactions.values()
            if row["outcome"] is None
        }
        if not timings:
            return {}
        open_txns = self._read_typed(
            PartitionTxnRow, silver.PARTITION_TXN, is_open=[True], producer_id=list(timings)
        )
        ends = {}
        for producer_id, txns in group_rows(open_txns, lambda txn: txn.producer_id).items():
            if end := find_early_end(txns, timings[producer_id], is_redacted=self.is_redacted):
                ends[producer_id] = end
        return ends

    def find_open_until(self, partition_txn: Row) -> int:
        """Returns the last time at which an open transaction is known to have been open."""
        replica = self.partitions.get((partition_txn["topic"], partition_txn["partition"]), {})
        return max(replica.get("read_until_ms") or 0, self._fetch_started_ms)

    def _read_typed[RowT: tuple[Any, ...]](
        self, row_type: type[RowT], table: Table, **only: Collection[Any]
    ) -> Iterator[RowT]:
        for piece in self._tables.scan(table, only=only | {"copy": [self._copy]}).pieces():
            yield from (build_row(row_type, row) for row in piece.to_pylist())

    def _read_last_commits(self, replica_ids: set[int]) -> list[LastCommit]:
        key = ["replica_id", "subtask"]
        figures = ["first_offset", "marker_ms"]
        last: list[pa.Table] = []
        for piece in self.scan(
            silver.PARTITION_TXN,
            replica_id=replica_ids,
            marker_type=[ControlType.COMMIT],
            is_transactional=[True],
        ):
            subtasks = pc.replace_substring_regex(piece["transactional_id"], SUBTASK_END, "")
            rows = pa.concat_tables(
                [*last, piece.append_column("subtask", subtasks).select(key + figures)]
            )
            last = [
                rows.group_by(key)
                .aggregate([(name, "max") for name in figures])
                .rename_columns(key + figures)
            ]
        return [LastCommit(**row) for rows in last for row in rows.to_pylist()]

    @cached_property
    def first_offsets(self) -> dict[int, int]:
        """The offset at which each copied log begins, by replica id."""
        offsets = {row["replica_id"]: row["log_end_offset"] for row in self.replicas}
        for row in self.read(
            bronze.SEGMENT, pc.field("first_offset").is_valid(), replica_id=list(offsets)
        ):
            offsets[row["replica_id"]] = min(offsets[row["replica_id"]], row["first_offset"])
        return offsets

    def iterate_open_transactions(self) -> Iterator[Row]:
        """Yields the rows of `open_transactions` in any order, without holding them all."""
        return self._read_unsettled(silver.PARTITION_TXN, is_open=[True])

    @cached_property
    def open_transactions(self) -> list[Row]:
        """Partition transactions without a marker, by partition and offset."""
        rows = self.iterate_open_transactions()
        return sorted(rows, key=lambda row: (row["topic"], row["partition"], row["first_offset"]))

    @cached_property
    def blockers(self) -> dict[tuple[str, int], Row]:
        """The oldest open transaction of each partition, with the `last_stable_offset` that it holds."""
        blockers: dict[tuple[str, int], Row] = {}
        for row in self.iterate_open_transactions():
            key = row["topic"], row["partition"]
            is_oldest = row["first_offset"] <= blockers.get(key, row)["first_offset"]
            if key in self.partitions and is_oldest:
                log_start = self.find_start(self.partitions[key])
                blockers[key] = row | {"last_stable_offset": max(row["first_offset"], log_start)}
        return dict(sorted(blockers.items()))

    @cached_property
    def unfinished_transactions(self) -> dict[int, Row]:
        """The transactions that their coordinators have not completed, by producer id."""
        rows = self._read_unsettled(silver.TRANSACTION, is_ended=[False])
        return {row["producer_id"]: row for row in rows}

    @cached_property
    def groups(self) -> set[str]:
        """All groups that committed offsets."""
        return set(self.count_values(silver.COMMITTED_OFFSET, "group_id"))

    @cached_property
    def job_positions(self) -> list[Row]:
        """The rows of `silver.spark_job`. If that table is lost, the view of a job says so."""
        rows = self._tables.allow_lost().read(SPARK_JOB, only={"copy": [self._copy]})
        return list(rows.to_pylist())

    @cached_property
    def deliveries(self) -> list[Delivery]:
        """If their table is lost, the view of a pipeline says so."""
        return [Delivery(**row) for row in self._tables.allow_lost().read(DELIVERY).to_pylist()]

    def list_groups(self, topic: str, role: str) -> list[str]:
        """Returns the groups for which a topic is an `input` or an `output`."""
        only: dict[str, list[Any]] = {"copy": [self._copy], "topic": [topic], "role": [role]}
        rows = self._tables.allow_lost().read(GROUP_TOPIC, ["group_id"], only)
        return sorted(rows["group_id"].to_pylist())

    @cached_property
    def accused_applications(self) -> dict[str, IdentifiedApplication]:
        """The application of each transactional id that has a finding above info."""
        ids = (row.transactional_id for row in self.all_findings if row.severity != INFO)
        return self.ids.find_applications(set(filter(None, ids)))

    def find_application(self, transactional_id: str) -> IdentifiedApplication:
        """Returns the application of an id. Those of all open transactions are looked up with the first one."""
        if transactional_id not in self._applications:
            rows = () if self._applications else self.iterate_open_transactions()
            names = {transactional_id, *(row["transactional_id"] or "" for row in rows)}
            self._applications |= self.ids.find_applications(names)
        return self._applications[transactional_id]

    def find_transaction(self, partition_txn: Row) -> Row | None:
        """Returns the coordinator's transaction that a marker was matched with."""
        if (
            partition_txn["transaction_offset"] is None
            or partition_txn["alignment"] == MarkerAlignment.AMBIGUOUS
        ):
            return None
        transactions = self.read(
            silver.TRANSACTION,
            transactional_id=[partition_txn["transactional_id"]],
            first_step_offset=[partition_txn["transaction_offset"]],
        )
        return next(transactions, None)


def open_copies(
    tables: RunTables, summary: PartialSummary, findings: Sequence[Finding]
) -> list[CopyTables]:
    """Opens each copy of the cluster that a run read, the newest first."""
    replicas = group_rows(tables.read(silver.REPLICA).to_pylist(), lambda row: row["copy"])
    copies = [CopyTables(tables, summary, findings, rows) for rows in replicas.values()]
    return sorted(copies, key=lambda copy: (copy.end_ms, copy.log_dir), reverse=True)
