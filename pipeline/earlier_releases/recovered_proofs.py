"""Makes proofs of the findings of runs that have no rows in `gold.proof`: those of 1.2.0, or after a loss of the table.

Such proofs have no checksums. So they never say that records were not committed, which would allow an abort.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.ingest.redaction import get_key_name
from pipeline.detect import hanging_transaction
from pipeline.gold.affected_ranges import load_ranges
from pipeline.gold.findings import measure_extent
from pipeline.gold.proofs.proof import RULE_VERSION, InputKind, Proof, ProvenOutcome
from pipeline.gold.proofs.records import has_own_offsets, locate_records
from pipeline.gold.proofs.renewal import knows_less, note_count
from pipeline.gold.registry.detectors import get_detector
from pipeline.model.finding import PROVEN, Finding
from pipeline.model.summary import parse_summary
from pipeline.replay.markers.outcome import Basis, RecordOutcome
from pipeline.run.verdict.main_judgement import read_findings
from pipeline.settings.applications import read_stored_application
from pipeline.settings.config import Config
from pipeline.storage.tables.run_tables import RunTables
from schemas import gold, silver

_FIRST_TRUSTED = (1, 2)
"""Later releases have corrected too many of the rules before this one."""
_RULE_VERSIONS: dict[tuple[int, ...], int] = {
    (1, 3): 1,
    (1, 4): 2,
    (1, 5): 3,
    (1, 6): 4,
    (1, 7): 4,
    (1, 8): 5,
    (1, 9): 5,
}
"""The `RULE_VERSION` of each earlier release that stored proofs."""
_PLACE = ("topic", "partition", "producer_id", "first_offset")


def recover_proofs(
    proofs: Sequence[Proof], runs: Sequence[dict[str, Any]], tables: RunTables
) -> list[Proof]:
    """Adds what some later runs have found, oldest first. A run of 1.2.0 may have forgotten what others knew."""
    by_id = {(proof.cluster_id, proof.key_name, proof.finding_id): proof for proof in proofs}
    cluster_ids = {proof.finding_id: proof.cluster_id for proof in proofs}
    for run in runs:
        for proof in _convert_findings(run, tables.open_other(run["run_id"])):
            status = proof.finding.status
            # A run with an empty input does not know its cluster.
            cluster_id = cluster_ids.setdefault(proof.finding_id, proof.cluster_id)
            key = cluster_id, proof.key_name, proof.finding_id
            earlier = by_id.get(key)
            if status in gold.ENDED:
                # 1.2.0 called a hang resolved whichever marker had ended it, so that is checked again.
                if not proof.rule_version and (earlier or proof).points_to_commit:
                    by_id[key] = earlier or proof
                else:
                    by_id.pop(key, None)
            elif earlier is None or earlier.finding.end_reason or _is_other_topic(proof, earlier):
                by_id[key] = proof
            elif status != "not_seen" and not knows_less(proof, earlier):
                was_committed = earlier.outcome and earlier.outcome.basis is Basis.LOST_COMMIT
                outcome = earlier.outcome if was_committed else proof.outcome or earlier.outcome
                by_id[key] = replace(proof, outcome=outcome)
    return list(by_id.values())


def _is_other_topic(proof: Proof, earlier: Proof) -> bool:
    topic_ids = {
        (row.topic, row.topic_id) for row in (*proof.records, *earlier.records) if row.topic_id
    }
    return proof.finding.status != "not_seen" and len(dict(topic_ids)) < len(topic_ids)


def _convert_findings(run: dict[str, Any], tables: RunTables) -> Iterator[Proof]:
    summary = parse_summary(run["summary"])
    findings = load_ranges(tables.allow_lost(), read_findings(tables))
    release = tuple(map(int, summary["version"].split(".")[:2]))
    is_trusted = release >= _FIRST_TRUSTED
    rule_version = _RULE_VERSIONS.get(release, RULE_VERSION) if "proofs" in summary else 0
    entries = summary.get("declared_applications", ())
    declared = Config(applications=tuple(map(read_stored_application, entries)))
    logs: dict[str, dict[int, ReplicaFacts]] = defaultdict(dict)
    for row in tables.read(silver.REPLICA, only={"is_replayed": [True]}).to_pylist():
        logs[row["topic"]][row["partition"]] = ReplicaFacts.from_row(row)
    has_hangs = any(finding.code == hanging_transaction.CODE for finding in findings)
    bases = _read_commits(tables) if has_hangs else {}
    for finding in findings:
        detector = get_detector(finding.code)
        # Nothing tells whether 1.2.0 had forgotten a finding or seen its repair, unless a batch shows the fault.
        is_lasting = (
            finding.status != "not_seen"
            or "proofs" in summary
            or (finding.producer_id is not None and has_own_offsets(finding))
        )
        is_uncommitted = finding.record_outcome == RecordOutcome.NOT_COMMITTED
        yield Proof(
            finding=replace(
                finding,
                proven_by=finding.proven_by or run["run_id"],
                extent=finding.extent or measure_extent(finding),
                record_outcome=RecordOutcome.UNKNOWN.value
                if is_uncommitted
                else finding.record_outcome,
            ),
            is_proven=is_trusted and is_lasting and finding.certainty == PROVEN,
            cluster_id=run["cluster_id"],
            key_name=get_key_name(summary.get("redaction")),
            rule_version=rule_version,
            as_of_ms=run["as_of_ms"] or 0,
            input_kind=InputKind.FETCHED if "fetched" in summary["coverage"] else InputKind.FILES,
            records=locate_records(finding, logs),
            declaration=detector.lifecycle.get_declaration(declared, finding)
            if detector.is_about_applications
            else None,
            outcome=_recover_outcome(finding, bases),
            counted=note_count(finding),
        )


def _read_commits(tables: RunTables) -> dict[tuple[object, ...], Basis]:
    """Returns the hangs that were or may have been committed. `record_outcome` calls the latter unknown."""
    only = {"outcome_basis": [basis.value for basis in Basis if basis.points_to_commit]}
    rows = tables.read(silver.PARTITION_TXN, (*_PLACE, *only), only).to_pylist()
    return {tuple(map(row.get, _PLACE)): Basis(row["outcome_basis"]) for row in rows}


def _recover_outcome(
    finding: Finding, bases: dict[tuple[object, ...], Basis]
) -> ProvenOutcome | None:
    basis = bases.get(tuple(map(finding.get_column, _PLACE)))
    if finding.record_outcome == RecordOutcome.COMMITTED:
        basis = Basis.LOST_COMMIT
    if basis is None or finding.code != hanging_transaction.CODE:
        return None
    return ProvenOutcome(basis, finding.last_offset, finding.producer_epoch)
