"""Runs the ingest and the three replays of an audit in memory and without Spark, in full or as one of several nights.

The decisions are the product's own: what is read, what is replayed, and how the state is encoded. Only the joins and
the two queries that Spark would run are written again here.
"""

from __future__ import annotations

from collections import defaultdict
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

import pyarrow as pa
import pyarrow.compute as pc

from pipeline.coverage import coordinator_times
from pipeline.coverage.night import FullRead
from pipeline.coverage.read_ranges import list_coordinator_logs
from pipeline.ingest import resume
from pipeline.ingest.bronze import read_segments
from pipeline.ingest.read_file import read_task
from pipeline.ingest.tasks import list_tasks
from pipeline.inputs.plan import build_plan
from pipeline.run import night
from pipeline.run.previous_night import PreviousNight
from pipeline.settings.config import Config
from pipeline.silver import stateful
from pipeline.silver.coordinators import coordinator_rows
from pipeline.silver.coordinators.nightly import NightlyCoordinatorReplay
from pipeline.silver.offsets import offset_rows
from pipeline.silver.offsets.nightly import NightlyOffsetsReplay
from pipeline.silver.producers import expected_markers, open_at_snapshot, partitions
from pipeline.silver.producers.nightly import NightlyPartitionReplay
from pipeline.stages import coverage
from pipeline.storage.arrow import build_arrow_schema, parse_ddl, to_arrow
from pipeline.tables.run_tables import RunTables
from pipeline.wire.sidecars.producer_snapshot import SnapshotEntry
from schemas import bronze, nights, silver
from schemas.codes import TXN_TOPIC
from tests.support.harness_tables import Tables, run_replay

_OWNERS = parse_ddl(
    "producer_id bigint, owner_is_current boolean, owner_append_ms bigint, transactional_id string, "
    "coordinator_partition int, owner_state int, owner_producer_epoch int, owner_transaction_version int"
)


class Replayed(Tables):
    """The bronze and silver tables of one audit.

    Attributes:
        earlier: The nights from which it continues, oldest first.
        states: For each state table and partition, the encoded rows.
    """

    def __init__(self, root: Path, config: Config, previous: Replayed | None = None) -> None:
        super().__init__()
        self.earlier = [*previous.earlier, previous] if previous else []
        self.states: dict[tuple[str, str, int], pa.Table] = {}
        self._ingest(build_plan([str(root)]), config)
        if self.run.night and not self.run.night.previous_run_id:
            self.earlier = []
        self._replay_coordinators()
        self._replay_offsets()
        self._replay_partitions()

    def count_state_items(self) -> int:
        """Counts the single items and the packed rows of all states."""
        packed = (item for rows in self.states.values() for item in rows["packed"].to_pylist())
        return sum(len(pa.ipc.open_stream(item).read_all()) if item else 1 for item in packed)

    def _ingest(self, plan, config):
        def read_files(resumes, whole):
            tasks = list_tasks(plan, whole=whole, adjust=resume.make_resumer(plan, resumes))
            self.put(bronze.ENTRY, (batch for task in tasks for batch in read_task(task)))
            return self.parse("scan"), self.parse("unreadable")

        def ingest(resumes):
            return read_segments(plan, partial(read_files, resumes))

        measure = partial(
            coverage.measure_coverage, None, plan, tables=RunTables("", ""), select=self.select
        )
        if not config.incremental:
            self.run = measure(ingest({}), config)
            return
        previous = self.earlier[-1] if self.earlier else None
        found = previous._describe_for_next_night() if previous else FullRead.NO_STATE
        with (
            patch.object(night, "find_previous_night", return_value=found),
            patch.object(resume, "read_details", lambda _, __, kind: previous.parse(kind)),
        ):
            reader = night.NightReader(config, plan, "", [])
        run = measure(reader.read(ingest), config, past=reader.describe_past())
        self.run = run._replace(night=reader.describe_night(config.copy_started_ms))

    def _describe_for_next_night(self):
        progress = {(row.topic, row.partition): row for row in coverage._list_progress(self.run)}
        history = SimpleNamespace(
            run_id="previous", progress=progress, logs={}, get_kept_offset=lambda _: 0
        )
        facts = {
            "as_of_ms": self.run.night.as_of_ms,
            "horizon_ms": self.run.night.horizon_ms,
            "longest_timeout_ms": self.run.coverage.tolerances.transaction_max_timeout_ms,
            "lacks_coordinator": False,
        }
        return PreviousNight(history, facts, {})

    def select(self, query, /, **arguments):
        if query is coordinator_times._LEADER_EPOCHS:
            return self._select_leader_epochs(**arguments)
        if query is open_at_snapshot._OPEN_BELOW_HISTORY:
            return self._select_open_entries(**arguments)
        assert not any(arguments.values()), "the number of coordinators has to be configured"
        return iter(())

    def _select_leader_epochs(self, starts):
        names = ["base_offset", "max_timestamp_ms", "txn_timeout_ms", "partition_leader_epoch"]
        for replica_id, start in starts:
            by_epoch = defaultdict(list)
            rows = self.read(bronze.TXN_STATE, names, {"replica_id": [replica_id]})
            for *record, epoch in sorted(zip(*rows.to_pydict().values())):
                by_epoch[epoch].append(record)
            for epoch, records in by_epoch.items():
                _, times, timeouts = zip(*records)
                known = (row[:2] for row in records if start is not None and row[0] >= start)
                yield coordinator_times._LeaderEpoch(
                    replica_id,
                    epoch,
                    max(filter(None, timeouts), default=None),
                    *next(known, (None, None)),
                    max(times),
                    times[::-1],
                )

    def _select_open_entries(self, snapshots):
        for replica_id, end_offset, start in snapshots:
            only = {"replica_id": [replica_id], "end_offset": [end_offset]}
            only["entry_kind"] = ["producer_snapshot"]
            for row in self.read(bronze.SIDECAR, SnapshotEntry._fields, only).to_pylist():
                if (first := row["current_txn_first_offset"]) is not None and first < start:
                    yield open_at_snapshot._OpenEntry(replica_id, SnapshotEntry(**row))

    def read_log(self, sources, replica_id):
        """One step is enough here, and faster."""
        steps = list(super().read_log(sources, replica_id))
        return [pa.concat_tables(steps, promote_options="default")] if steps else []

    def _replay(self, replays, sources, state_table, written):
        tonight, made = self.run.night, []
        names = {log.replica_id: (log.topic, log.partition) for log in self.run.replicas}
        for replica_id, replay in replays.items():
            key = state_table.name, *names.get(replica_id, ())
            if tonight and replica_id in tonight.list_continued():
                replay.restore(stateful._decode_state(replay, self.earlier[-1].states[key]))
            made += run_replay(replay, self.read_log(sources, replica_id))
            if tonight:
                items = [(replica_id, *values) for values in stateful._encode_state(replay)]
                self.states[key] = to_arrow(items, build_arrow_schema(state_table))
        for table in written:
            self.put(table, (rows for other, rows in made if other is table))

    def _replay_coordinators(self):
        tonight = self.run.night
        replays = {
            replica_id: NightlyCoordinatorReplay(log, tonight, tonight.logs[replica_id])
            if tonight
            else coordinator_rows.CoordinatorReplay(log)
            for replica_id, log in list_coordinator_logs(self.run.replicas, self.run.counts).items()
        }
        written = silver.COORDINATOR_STEP, silver.TRANSACTION, silver.OWNER
        self._replay(replays, coordinator_rows.SOURCES, nights.COORDINATOR_STATE, written)

    def _replay_offsets(self):
        run, start = self.run, offset_rows.CommittedOffsetReplay
        if run.night:
            patience_ms = run.coverage.tolerances.patience_ms
            start = partial(NightlyOffsetsReplay, night=run.night, patience_ms=patience_ms)
        logs = offset_rows.describe_offsets_logs(run.plan, run.replicas)
        replays = {
            log.replica_id: start(log, logs[log.replica_id])
            for log in run.replicas
            if log.replica_id in logs
        }
        self._replay(replays, offset_rows.SOURCES, nights.GROUP_STATE, [silver.COMMITTED_OFFSET])

    def _replay_partitions(self):
        replayed, tonight = partitions.Partitions(self.run.to_facts()), self.run.night
        start = partial(partitions.PartitionReplay, replayed)
        if tonight:
            start = partial(NightlyPartitionReplay, replayed, tonight)
        owners, expected = self._find_owners(), _combine([self["transaction"]])
        final = [run["transaction"].filter(~pc.field("is_provisional")) for run in self.earlier]
        replays = {}
        for replica_id, (_, topic, partition) in replayed.keys.items():
            parts = [expected]
            if self.earlier and tonight.logs[replica_id].reason and topic != TXN_TOPIC:
                parts.append(_combine(final, is_carried=True))
            is_own = (pc.field("topic") == topic) & (pc.field("partition") == partition)
            attached = [*(rows.filter(is_own) for rows in parts), owners]
            replays[replica_id] = start(
                replica_id, pa.concat_tables(attached, promote_options="default")
            )
        written = silver.PARTITION_TXN, silver.TRANSACTION_PARTITION
        self._replay(replays, partitions.SOURCES, nights.PRODUCER_STATE, written)

    def _find_owners(self):
        """Does what `partitions.find_owners` does, for all producers."""
        rows = self["owner"].select(["producer_id", *partitions._OWNER]).to_pydict().values()
        ranked = sorted(zip(*rows), key=lambda row: row[1:5])
        return to_arrow(list({row[0]: row for row in ranked}.values()), _OWNERS)


def _combine(transactions, **options):
    batches = expected_markers.combine_by_partition(filter(len, transactions), **options)
    return pa.Table.from_batches(batches, parse_ddl(expected_markers.COMBINED))
