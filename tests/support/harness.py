"""Runs the product's stages and detectors so that many small audits share each Spark job.

`shared_frames` and `shared_spark` say how. There is no Delta log, no verdict and no report.
`tests/run/stages/test_audit_recordings.py` checks that the tables and findings are those of a whole audit.
"""

from dataclasses import dataclass
from functools import cached_property

from pipeline.bronze.ingest.redaction import redact_plan
from pipeline.bronze.inputs.plan import build_plan
from pipeline.gold.registry.detectors import DETECTORS
from pipeline.gold.registry.extents import find_unmet_needs
from pipeline.run.stages.coverage import measure_coverage
from pipeline.run.stages.finding_passes import advise, detect
from pipeline.run.stages.ingest import ingest_logs
from pipeline.settings.config import Config
from pipeline.silver.facts import Facts
from schemas import bronze, silver
from tests.support.harness_tables import Tables
from tests.support.safe_advice import check_advice
from tests.support.shared_frames import share_jobs
from tests.support.shared_spark import get_spark, map_together


def find(root, config=None):
    """Returns the findings of a first audit of a tree of log directories, as rows of `gold.finding`."""
    return read(root, config).findings


def find_faults(root, config=None):
    """Returns the findings without the notes on versions, markers and replicas that healthy logs have too."""
    notes = ("version_inferred", "marker_audit", "replica_divergence")
    return [
        row for row in find(root, config) if row["severity"] != "info" or row["code"] not in notes
    ]


def find_with(code, root, config=None):
    """Returns the findings of one detector. Stages and queries that only the others need do not run."""
    audit = read(root, config)
    others = {detector.code: "left out" for detector in DETECTORS if detector.code != code}
    findings, _ = advise(audit, detect(audit, find_unmet_needs(audit) | others))
    return [finding.to_row() for finding in check_advice(findings)]


def detect_together(*audits):
    """Returns the findings of each audit. One after the other, they would need each query once more."""
    return map_together(lambda audit: audit.findings, audits)


def read(root, config=None):
    """Decodes a tree of log directories. It is replayed when a silver table is first asked for."""
    return prepare(*decode(root), config)


def decode(root, names=None, output=None):
    """The part of `read` that opens files. It needs no Spark, so a test may patch something around it."""
    planned, tables = build_plan([str(root)]), Tables(output)
    if names:
        planned = redact_plan(planned, names)
    with share_jobs(tables) as session:
        ingested = ingest_logs(
            session, planned, tables.stored.output, tables.stored.run_id, names=names
        )
    return planned, ingested, tables


def prepare(planned, ingested, tables, config=None):
    tables.run = measure_coverage(
        get_spark(),
        planned,
        ingested,
        config or Config(),
        tables=tables.stored,
        select=tables.select,
    )
    return Audit(**vars(tables.run.to_facts()), tables=tables)


def _rows_of(table):
    return property(lambda audit: audit.read_rows(table))


@dataclass(frozen=True)
class Audit(Facts):
    """The facts of a run, with its findings, and with whole tables as lists of rows."""

    tables: Tables

    states = _rows_of(bronze.TXN_STATE)
    commits = _rows_of(bronze.OFFSET_COMMIT)
    steps = _rows_of(silver.COORDINATOR_STEP)
    transactions = _rows_of(silver.TRANSACTION)
    runs = _rows_of(silver.PARTITION_TXN)
    expected_markers = _rows_of(silver.TRANSACTION_PARTITION)
    offsets = _rows_of(silver.COMMITTED_OFFSET)

    @cached_property
    def findings(self):
        return [finding.to_row() | {"status": "new"} for finding in self.detect()]

    def detect(self):
        """Returns the findings as objects, which have their ranges."""
        findings, _ = advise(self, detect(self, find_unmet_needs(self), self.tables.map_detectors))
        return check_advice(findings)

    def read_rows(self, table, columns=(), **only):
        """Returns the rows with some values, in the order in which they were made."""
        return self.tables.read(table, columns or table.names, only).to_pylist()

    def list_replayed(self, topic):
        return [
            replica for replica in self.replicas if replica.is_replayed and replica.topic == topic
        ]
