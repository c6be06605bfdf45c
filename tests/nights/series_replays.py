"""Runs the stages from the ingest to the replay of the producers, in full or as one of several nights.

Series share their Spark jobs (`tests.support.shared_frames`). `test_series_audits.py` has whole audits.
"""

import json
import math
from contextlib import ExitStack
from pathlib import Path

import pyarrow as pa

from pipeline.applications.by_count.declared_application import list_new_results
from pipeline.bronze.inputs.plan import build_plan
from pipeline.run.stages.coverage import find_coverage
from pipeline.run.stages.ingest import ingest_input
from pipeline.run.start import StartedRun
from pipeline.run.steps.handover import Origin
from pipeline.run.steps.step import AuditStep, ignore_progress
from pipeline.run.verdict import describe
from pipeline.settings.config import Config
from schemas import gold, nights
from tests.support import stored_output
from tests.support.harness_tables import Tables
from tests.support.shared_frames import share_jobs
from tests.support.shared_spark import get_spark


class Replayed(Tables):
    """The bronze and silver tables of one audit.

    Attributes:
        earlier: The nights from which it continues, oldest first.
        state_size: The number of single items and packed rows in the states of a night.
    """

    def __init__(self, root: Path, config: Config, previous: Replayed | None = None) -> None:
        super().__init__(previous and previous.output)
        # All series audit the same night together. The full audits come last, all at once.
        self.turn = previous.turn + 1 if previous else 0 if config.incremental else math.inf
        config = config.model_copy(update={"output": self.output.path})
        origin = Origin(self.stored.run_id, "", "", None)
        started = StartedRun(origin, config, build_plan([str(root)]), None)
        with ExitStack() as cleanup:
            with share_jobs(self) as session:
                step = AuditStep(session, config, ignore_progress, cleanup)
                ingested, reader = ingest_input(step, started)
            step.spark, step.open_queries = get_spark(), lambda _: self.select
            self.run = find_coverage(step, started, ingested, reader)
        self.earlier = [*previous.earlier, previous] if self.run.to_facts().is_continued else []
        if self.run.night:
            self.state_size = self._count_state_items()
            self._complete_night(len(step.history) + 1)

    def _count_state_items(self) -> int:
        states = (self[table.name] for table in nights.STATE_TABLES)
        packed = (item for rows in states for item in rows["packed"].to_pylist())
        return sum(len(pa.ipc.open_stream(item).read_all()) if item else 1 for item in packed)

    def _describe_night(self) -> dict:
        return describe._describe_night(self.run, self.run.night)

    def _complete_night(self, sequence: int) -> None:
        """Writes the row of `gold.run` by which the next night finds this one."""
        run = self.run
        summary = stored_output.summary(run_id=run.run_id, night=self._describe_night())
        row = stored_output.row(
            gold.RUN,
            run_id=run.run_id,
            sequence=sequence,
            is_completed=True,
            summary=json.dumps(summary),
        )
        stored_output.write_table(run.output, gold.RUN, [row], run.run_id)


class CountedNight(Replayed):
    """A night that also leaves its ledger and its counts to the next one."""

    def _describe_night(self) -> dict:
        self["group_topic"]
        results = list_new_results(self.run.to_facts())
        return super()._describe_night() | {"counted_stretches": results}
