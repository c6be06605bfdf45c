"""Reads and writes `gold.proof`.

Each run writes all proofs of the output in one commit, so the expiry of earlier runs removes none. The newest rows
count, even if their run was killed afterwards or has the id of the present run.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.ingest.redaction import ONE_RUN_KEY, get_key_name
from pipeline.bronze.inputs.plan import UNKNOWN_CLUSTER
from pipeline.detect import visibility
from pipeline.detect.served_aborts.findings import is_served
from pipeline.earlier_releases.recovered_proofs import recover_proofs
from pipeline.gold.lifecycle import Memory
from pipeline.gold.proofs.proof import LogRange, Proof
from pipeline.model.summary import ProofFacts, parse_summary
from pipeline.model.text import format_count
from pipeline.run.nights.last_reads import read_replayed_rows
from pipeline.run.steps.handover import Origin
from pipeline.storage import commits, data_files
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.unfinished import list_runs as list_unfinished
from schemas import gold


class _Rows(NamedTuple):
    sequence: int
    proofs: list[Proof]


class StoredProofs:
    """The proofs of an output, as one run finds them.

    Attributes:
        doubts: Why the run cannot know everything that was proven.
    """

    def __init__(self, tables: RunTables, origin: Origin, cluster_id: str) -> None:
        self._tables = tables
        self._output = tables.output
        self._run_id = tables.run_id
        self._runs = stored.read_completed_runs(self._output)
        self._key_name = get_key_name(origin.redaction)
        self.doubts: list[Doubt] = []
        self._usable: list[Proof] = []
        self._other_keys: list[Proof] = []
        self._other_clusters: list[Proof] = []
        for proof in self._read_newest():
            if len({proof.cluster_id, cluster_id} - {UNKNOWN_CLUSTER}) > 1:
                self._other_clusters.append(proof)
            elif proof.key_name != self._key_name or proof.key_name == ONE_RUN_KEY:
                self._other_keys.append(proof)
            else:
                self._usable.append(proof)
        self.doubts += self._doubt_key()

    def recall(self, earlier_runs: Sequence[dict[str, Any]]) -> Memory:
        statuses = read_unended(self._tables, earlier_runs)
        return Memory(self._usable, statuses, self._other_keys, self._read_logs)

    def _read_logs(self, run_id: str) -> list[ReplicaFacts]:
        """A night that continued others may have known each log from its first record."""
        run = next((row for row in self._runs if row["run_id"] == run_id), None)
        if run is None or run_id == self._run_id:
            return []
        rows = read_replayed_rows(self._output, run_id)
        night = parse_summary(run["summary"]).get("night")
        if night and night["continued_from"]:
            rows = [row | {"history_start_offset": 0} for row in rows]
        return list(map(ReplicaFacts.from_row, rows))

    def write(self, proofs: Sequence[Proof]) -> ProofFacts:
        """Stores the run's proofs with those that it could not use, and returns their counts for the summary."""
        kept = [replace(proof, key_name=self._key_name) for proof in proofs]
        kept += (
            proof
            for proof in (*self._other_keys, *self._other_clusters)
            if proof.key_name != ONE_RUN_KEY and (proof.is_serious or proof.points_to_commit)
        )
        others = [row for row in self._runs if row["run_id"] != self._run_id]
        sequence = others[-1]["sequence"] + 1 if others else 1
        kept.sort(key=lambda proof: proof.finding_id)
        rows = [proof.to_row(self._run_id, sequence) for proof in kept]
        stored.replace_rows(rows, gold.PROOF, self._output, self._run_id)
        listed = {self._run_id, *(row["run_id"] for row in others)}
        unfinished = stored.list_runs(gold.PROOF, self._output) - listed
        commits.remove_runs(stored.locate(gold.PROOF, self._output), unfinished)
        return ProofFacts(
            rows=sum(not proof.finding.end_reason for proof in proofs),
            serious=_count_serious(proofs),
            other_key=_count_serious(self._other_keys),
            other_cluster=_count_serious(self._other_clusters),
        )

    def _read_newest(self) -> list[Proof]:
        """If the newest runs have no intact rows, their findings stand in for them."""
        last_sequence = self._runs[-1]["sequence"] if self._runs else 0
        completed = {row["run_id"] for row in self._runs}
        run_ids = stored.list_runs(gold.PROOF, self._output)
        # A repeated run keeps its old row in `gold.run` until it is complete.
        begun = (run_ids - completed) | (run_ids & set(list_unfinished(self._output)))
        written = [rows for run_id in sorted(begun) if (rows := self._read(run_id))]
        if newer := [rows for rows in written if rows.sequence > last_sequence]:
            return max(newer, key=lambda rows: rows.sequence).proofs
        without_rows: list[dict[str, Any]] = []
        for run in reversed(self._runs):
            if counts := parse_summary(run["summary"]).get("proofs"):
                rows = self._read(run["run_id"])
                if rows and len(rows.proofs) >= counts["rows"]:
                    return recover_proofs(rows.proofs, without_rows, self._tables)
                if counts["serious"] and not without_rows:
                    self.doubts.append(_describe_loss(run["run_id"]))
            without_rows.insert(0, run)
        return recover_proofs([], without_rows, self._tables)

    def _read(self, run_id: str) -> _Rows | None:
        """Returns None if a file is missing or damaged."""
        files = stored.list_files(gold.PROOF, self._output, run_id)
        if not data_files.are_readable(files):
            return None
        rows = stored.read_small_table(gold.PROOF, self._output, run_id)
        return _Rows(rows[0]["sequence"] if rows else 0, list(map(Proof.from_row, rows)))

    def _doubt_key(self) -> Iterator[Doubt]:
        """A key that was changed on purpose prevents a pass only until the runs of the old key have expired."""
        summaries = (parse_summary(row["summary"]) for row in self._runs if self._other_keys)
        key_names = {get_key_name(summary.get("redaction")) for summary in summaries}
        key_names.discard(ONE_RUN_KEY)
        of_kept_runs = [proof for proof in self._other_keys if proof.key_name in key_names]
        if count := _count_serious(of_kept_runs):
            yield Doubt(
                DoubtKind.UNUSABLE_PROOFS,
                f"this run cannot use the proofs of {format_count(count, 'earlier finding')}, because they were made "
                "with another redaction key. Give the earlier AUDIT_REDACT_KEY or redact_key_file",
            )


def read_unended(tables: RunTables, earlier_runs: Sequence[dict[str, Any]]) -> dict[str, str]:
    """Returns by id the statuses of the findings that had not ended in the last of some runs."""
    if not earlier_runs:
        return {}
    previous = tables.open_other(earlier_runs[-1]["run_id"])
    rows = previous.read(gold.FINDING, ("finding_id", "status")).to_pylist()
    return {row["finding_id"]: row["status"] for row in rows if row["status"] not in gold.ENDED}


def list_wrongly_served(output: str, runs: Sequence[dict[str, Any]]) -> list[LogRange]:
    """Returns the records that a broker served wrongly according to the last run, unless that is suppressed."""
    if not runs:
        return []
    run_id = runs[-1]["run_id"]
    for table in (gold.FINDING, gold.PROOF):
        files = stored.list_files(table, output, run_id)
        if not data_files.are_readable(files):
            return []  # `StoredProofs` reports the loss.
    tables = RunTables(output, run_id).allow_lost()
    wanted = {"code": [visibility.DETECTOR.code], "status": [*gold.CURRENT, "not_seen"]}
    ids = tables.read(gold.FINDING, ("finding_id",), wanted)["finding_id"].to_pylist()
    rows = tables.read(gold.PROOF, only={"finding_id": ids}).to_pylist() if ids else []
    return [
        records
        for proof in map(Proof.from_row, rows)
        if is_served(proof.finding)
        for records in proof.records
    ]


def _count_serious(proofs: Sequence[Proof]) -> int:
    return sum(proof.is_serious and not proof.finding.end_reason for proof in proofs)


def _describe_loss(run_id: str) -> Doubt:
    return Doubt(
        DoubtKind.UNUSABLE_PROOFS,
        f"the rows of run {run_id} in the table gold/proof are missing or damaged. This run has rebuilt the proofs "
        "from the findings of the kept runs, so it may know less than they did",
    )
