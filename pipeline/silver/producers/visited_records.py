"""Replays what `blocked` has read about hanging transactions. It uses the audit's own code, but no Spark.

The running cluster has already said that these transactions hang. This module collects the evidence for a second
question: were their records committed? It treats each hang as a small copy, made of the producer's history in
`__transaction_state` and of some batches around the first offset.

The next step is `judge_visited` in `replay/markers/visit_judgement.py`, which `jobs/blocked.py` calls with the result.

Tests: `tests/bronze/cluster/visit/test_visit_evidence.py`.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence

import numpy as np
import pyarrow as pa

from pipeline.bronze.cluster.visit.hang_logs import HangHistory, HangLogs, LogPart
from pipeline.bronze.coverage.fetches.visits import build_snapshot_entry
from pipeline.replay.coordinator.state_machine import IdOwner, IdReplay
from pipeline.replay.coordinator.transaction import Transaction
from pipeline.replay.coordinator.transaction_state import PARTITION_SEPARATOR, TxnRecord
from pipeline.replay.log_coverage import (
    ALWAYS,
    CoordinatorCoverage,
    CoordinatorLog,
    Coverage,
    PartitionCoverage,
    ProducerState,
    Tolerances,
)
from pipeline.replay.markers.intervals import ExpectedMarkers
from pipeline.replay.markers.outcome import RecordOutcome, Records, decide_outcome
from pipeline.replay.markers.txn_evidence import OwnerState
from pipeline.replay.markers.visit_judgement import describe_visited
from pipeline.replay.producer.arrays import INPUT
from pipeline.silver.array_rows import take_or_null, to_columns
from pipeline.silver.producers.partition_rows import describe_open_transaction
from pipeline.silver.producers.partition_txns import build_partition_txns
from pipeline.wire.sidecars.visit_file import OpenTransaction
from schemas.codes import OFFSETS_TOPIC

WINDOWS = (100, 10_000)
"""So many offsets are read before and after the first batch of a hang. The second try follows only if it is needed."""
_OPTIONAL = ("control_type", "coordinator_epoch")
_EXPECTED = pa.schema(
    [("transactional_id", pa.string()), *((name, pa.int64()) for name in ExpectedMarkers._fields)]
)
_OWNER = pa.schema(
    [
        *((f"owner_{name}", pa.int64()) for name in OwnerState._fields),
        ("coordinator_partition", pa.int64()),
        ("transactional_id", pa.string()),
    ]
)


def replay_hangs(
    logs: HangLogs, tolerances: Tolerances, *, reads_user_topics: bool
) -> dict[OpenTransaction, Records]:
    """Returns what the logs say about each hang whose coordinator's log could be read.

    It begins with the coordinator's log. While the outcome is unknown, it reads more of the partition (`WINDOWS`).

    Args:
        logs: Reads the logs from the cluster, until its time is used up.
        tolerances: The configured time limits.
        reads_user_topics: If false, the only partitions that it reads batches from are those of `__consumer_offsets`.
    """
    results = {}
    producers: dict[int, _Producer] = {}
    for txn, histories in logs.read_histories().items():
        if not logs.has_time():
            break
        if txn.producer_id not in producers:
            producers[txn.producer_id] = _Producer(txn.producer_id, histories)
        replay = _HangReplay(
            txn, producers[txn.producer_id], tolerances, has_one_clock=logs.has_one_clock
        )
        records = replay.describe_records(LogPart([], txn.high_watermark, txn.high_watermark))
        can_read = reads_user_topics or txn.topic == OFFSETS_TOPIC
        for offset_count in WINDOWS if can_read else ():
            is_known = decide_outcome(records).outcome is not RecordOutcome.UNKNOWN
            if is_known or (part := logs.read_around(txn, offset_count)) is None:
                break
            records = replay.describe_records(part) or records
        if records is not None:
            results[txn] = records
    return results


class _Producer:
    """The history of one producer id, as if it were one coordinator log.

    Attributes:
        transactions: For each partition, those that list it, each with its transactional id.
        owner: The transactional id that holds the producer id, or else the last that did.
    """

    def __init__(self, producer_id: int, histories: Sequence[HangHistory]) -> None:
        self.transactions: dict[str, list[tuple[str, Transaction]]] = defaultdict(list)
        self.owner: tuple[str, IdOwner] | None = None
        self.coverage = CoordinatorCoverage(
            read_until_ms=ALWAYS,
            frontier_ms=max(history.frontier_ms for history in histories),
            alive={},
            is_read=True,
            settled_until_ms=ALWAYS,
            begins_ms=min(history.begins_ms for history in histories),
            frontier_epoch=histories[0].frontier_epoch if len(histories) == 1 else None,
        )
        for history in histories:
            log = CoordinatorLog(0, 0, None, history.frontier_offset, is_complete=False)
            for transactional_id, records in history.records.items():
                if any(record.producer_id == producer_id for record in records):
                    self._replay(producer_id, IdReplay(transactional_id, log), records)

    def _replay(self, producer_id: int, replay: IdReplay, records: list[TxnRecord]) -> None:
        """Replays the records of one transactional id, and notes the producer's transactions and its owner."""
        settled = replay.replay(records)[1]
        last, owners = replay.finish()
        for txn in settled + last:
            for name in txn.partitions if txn.producer_id == producer_id else ():
                self.transactions[name].append((replay.transactional_id, txn))
        for owner in owners:
            if owner.producer_id == producer_id and not (self.owner and self.owner[1].is_current):
                self.owner = replay.transactional_id, owner


class _HangReplay:
    """One hang as a small copy: a part of its partition, and the history of its producer."""

    def __init__(
        self,
        seen: OpenTransaction,
        producer: _Producer,
        tolerances: Tolerances,
        *,
        has_one_clock: bool,
    ) -> None:
        self._has_one_clock = has_one_clock
        self._seen = seen
        self._producer = producer
        self._tolerances = tolerances
        self._expected = to_columns(pa.Table.from_pylist(list(self._list_expected()), _EXPECTED))

    def _list_expected(self) -> Iterator[dict[str, object]]:
        """Yields the producer's transactions that list the partition, as rows of `_EXPECTED`."""
        name = f"{self._seen.topic}{PARTITION_SEPARATOR}{self._seen.partition}"
        for transactional_id, txn in self._producer.transactions[name]:
            leader_epoch = txn.prepare_leader_epoch
            yield {field: getattr(txn, field, None) for field in _EXPECTED.names} | {
                "transactional_id": transactional_id,
                "coordinator_partition": 0,
                "transaction_offset": txn.first_step_offset,
                "partition_count": len(txn.partitions),
                "leader_epoch": txn.ongoing_leader_epoch if leader_epoch is None else leader_epoch,
                "added_ms": txn.partitions[name],
            }

    def describe_records(self, part: LogPart) -> Records | None:
        """Takes a part of the partition, and returns the evidence about the outcome of the hanging records.

        Returns None if the part shows that the transaction has ended since the visit.
        """
        seen = self._seen
        start_offset = part.unbroken_offset
        entries = (build_snapshot_entry(seen),) if seen.first_offset < start_offset else ()
        log = PartitionCoverage(
            history_start_offset=start_offset,
            read_until_ms=ALWAYS,
            is_one_instant=True,
            unbroken_offset=start_offset,
            state=ProducerState(part.end_offset, entries),
            has_one_clock=self._has_one_clock,
        )
        txns = build_partition_txns(
            _list_batches(part), start_offset, seen.topic == OFFSETS_TOPIC, log
        )
        transactional_id, owner = self._producer.owner or (None, None)
        of_owner = {f"owner_{name}": getattr(owner, name, None) for name in OwnerState._fields}
        of_owner |= {"coordinator_partition": 0, "transactional_id": transactional_id}
        owners = to_columns(pa.Table.from_pylist([of_owner]).cast(_OWNER))
        rows = np.where(txns["producer_id"] == seen.producer_id, 0, -1)
        txns |= {name: take_or_null(values, rows) for name, values in owners.items()}
        key = (0, seen.topic, seen.partition)
        coverage = Coverage({key: log}, {(0, 0): self._producer.coverage}, {}, self._tolerances)
        txn = describe_open_transaction(key, txns, self._expected, coverage, seen.producer_id)
        if txn is None or txn.first_offset != seen.first_offset:
            return None
        return describe_visited(txn, seen, part.end_offset)


def _list_batches(part: LogPart) -> Iterator[pa.RecordBatch]:
    """Yields the batches of producers as `bronze.batch` has them."""
    for batches in (chunk.arrays for chunk in part.chunks):
        columns = {name: getattr(batches, name)[batches.producer_id >= 0] for name in INPUT}
        yield pa.record_batch(
            {
                name: pa.array(values, mask=values < 0 if name in _OPTIONAL else None)
                for name, values in columns.items()
            }
        )
