"""What a run says about one declaration. It is what the gate would decide if the run had no other."""

from collections import Counter
from typing import NamedTuple

import kafka_transaction_audit as kta
from pipeline.bronze.coverage.doubts import Doubt, DoubtKind, read_doubts
from pipeline.gate.policy import is_failing
from pipeline.gold.affected_ranges import load_ranges
from pipeline.model.finding import INFO, PROVEN, Finding
from pipeline.run.verdict.main_judgement import read_findings
from pipeline.settings.sections import Gate
from pipeline.storage.tables.run_tables import RunTables
from schemas import gold
from schemas.delivery import DELIVERY
from tests.property.accounting.duties import Application

LOSSES = ("lost", "removed", "missing_output", "skipped_deleted_input")
REPEATS = ("repeated", "extra_output")


class Verdict(NamedTuple):
    """`counts` has the sums of the columns of `silver.delivery`, without the ending `_count`."""

    findings: list[Finding]
    doubts: list[Doubt]
    counts: Counter[str]

    @property
    def has_passed(self) -> bool:
        return not self.doubts and not any(is_failing(row, Gate()) for row in self.findings)

    @property
    def problems(self) -> list[Finding]:
        return [row for row in self.findings if row.status in gold.CURRENT and row.severity != INFO]

    def list_proven(self, *labels: str) -> list[Finding]:
        """Returns the proven findings of some classes that have not ended."""
        return [
            row
            for row in self.findings
            if row.label in labels and row.certainty == PROVEN and row.status not in gold.ENDED
        ]

    def count_proven(self, *labels: str) -> int:
        """Two detectors may report the same records."""
        by_detector: Counter[str] = Counter()
        for row in self.list_proven(*labels):
            by_detector[row.code] += row.record_count or 0
        return max(by_detector.values(), default=0)

    def describe(self) -> list[str]:
        counts = ", ".join(f"{count} {name}" for name, count in self.counts.items() if count)
        lines = [f"{'passed' if self.has_passed else 'did not pass'}: {counts}"]
        lines += [
            f"{row.status}{f' ({row.end_reason})' if row.end_reason else ''} {row.certainty} {row.severity} "
            f"{row.code}/{row.label} of {row.record_count}: {row.title}"
            for row in self.findings
            if row.severity != INFO or row.group_id
        ]
        return lines + [f"doubt {doubt.kind}: {doubt.message}" for doubt in self.doubts]


def read_verdicts(run: kta.Run, applications: list[Application]) -> list[Verdict]:
    tables = RunTables(run.output, run.run_id)
    findings = load_ranges(tables, read_findings(tables))
    # The stored doubt about a proof that the run could not check does not name its application.
    doubts = [doubt for doubt in read_doubts(run.summary) if doubt.kind is not DoubtKind.LOST_PROOF]
    lost_proofs = run.summary.get("lost_proofs", {})
    rows = tables.read(DELIVERY).to_pylist()
    verdicts = []
    for application in applications:
        own = [
            row
            for row in findings
            if _concerns(application, row.group_id, {row.topic, row.transactional_id})
        ]
        own_doubts = [
            doubt
            for doubt in doubts
            if _concerns(application, doubt.group_id, {topic for topic, _ in doubt.partitions})
        ]
        own_doubts += [
            Doubt(DoubtKind.LOST_PROOF, lost_proofs[row.finding_id])
            for row in own
            if row.finding_id in lost_proofs and row.severity != INFO
        ]
        counts: Counter[str] = Counter()
        for row in filter(lambda row: row["group_id"] == application.name, rows):
            names = (name for name in row if name.endswith("_count") and "partition" not in name)
            counts.update({name.removesuffix("_count"): row[name] or 0 for name in names})
        verdicts.append(Verdict(own, own_doubts, counts))
    return verdicts


def _concerns(application: Application, group_id: str | None, names: set[str | None]) -> bool:
    """`names` are topics, or transactional ids, which begin with their topic. What names nothing concerns all."""
    if group_id:
        return group_id == application.name
    named = {name.partition(".")[0] for name in names if name and not name.startswith("__")}
    return not named or any(topic.name in named for topic in application.topics)
