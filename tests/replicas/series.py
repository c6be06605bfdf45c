"""Audits of the harness that share one output, and by default run only `replica_divergence`."""

import json
from typing import NamedTuple

from pipeline.bronze.coverage.fetches.fetched_copies import summarise_fetch
from pipeline.detect.replica_divergence import CODE, DETECTOR
from pipeline.detect.replicas.classes import TRUNCATED_LOG
from pipeline.gold.lifecycle import Memory
from pipeline.gold.registry.detectors import BY_CODE
from pipeline.gold.registry.extents import find_unmet_needs
from pipeline.run.nights.earlier_logs import list_unseen_truncations
from pipeline.storage.tables import stored
from tests.support import harness
from tests.support.following import follow_findings
from tests.support.scratch_output import ScratchOutput


class Night(NamedTuple):
    findings: list
    doubts: list

    def select(self, topic):
        return [row for row in self.findings if row.is_of(TRUNCATED_LOG) and row.topic == topic]

    def list_losses(self, topic):
        """Returns the ranges and the open assumptions of each finding."""
        return sorted(
            ([(at.first_offset, at.last_offset, at.record_count) for at in row.ranges], row.assumes)
            for row in self.select(topic)
        )


class Series:
    def __init__(self, codes=(CODE,)):
        self._codes = codes
        self.facts = None
        self.output = ScratchOutput()
        self.runs = []
        self._memory = Memory()

    def audit(self, root):
        audit = self.facts = harness.prepare(*harness.decode(root, output=self.output))
        run = audit.tables.run = audit.tables.run._replace(earlier_runs=list(self.runs))
        needs = find_unmet_needs(audit) | dict.fromkeys(BY_CODE.keys() - self._codes, "not tested")
        result = follow_findings(audit, needs, self._memory, run.run_id)
        statuses = {row.finding_id: row.status for row in result.findings if not row.end_reason}
        self._memory = Memory(result.proofs, statuses)
        doubts = [*DETECTOR.coverage.list_doubts(audit), *list_unseen_truncations(audit, self.runs)]
        summary = json.dumps({"coverage": summarise_fetch(audit.plan)})
        self.runs.append({"run_id": run.run_id, "as_of_ms": None, "summary": summary})
        return Night(result.findings, doubts)

    def remove(self, table):
        del self.output.files[stored.locate(table, self.output.path)]
