"""Lets several systems live on one broker, and audits it each night. They share the audits, and nothing else."""

import json
import random
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from pyspark.sql import SparkSession

import kafka_transaction_audit as kta
from pipeline.model.verdict import BROKEN_TABLES
from pipeline.report.acceptance import draft_entries
from pipeline.settings.suppression_text import Terms
from tests.applications import simulated
from tests.property.accounting.answers import Answers, ask
from tests.property.accounting.duties import Application
from tests.property.accounting.plans import EVENING, MINUTES_BEFORE_COPY, Hardship, Plan
from tests.property.accounting.system import MINUTE_MS, System, find_copy_ms, find_step_ms
from tests.property.accounting.truth import Truth, take_stock
from tests.property.accounting.verdicts import Verdict, read_verdicts

MAX_ASKED_SYSTEMS = 3
"""Each `trace` reads all declared topics, tables and files. So only a small cluster is asked about single records."""
_ONLY_THE_USER_KNOWS = {Hardship.OLD_ROWS, Hardship.STOPPED_EXPORT}
_TERMS = Terms("nothing is lost", "shop", "2099-12-31")


class Night(NamedTuple):
    """`is_accepted` says that the user has accepted the findings of this night, after the verdict."""

    truth: Truth
    verdict: Verdict
    is_accepted: bool = False
    answers: Answers | None = None


class Trial(NamedTuple):
    """The nights of one declaration."""

    plan: Plan
    application: Application
    nights: list[Night]

    def describe(self) -> str:
        lines = [str(self.plan), f"  {self.application.name} ({self.application.style}):"]
        for number, night in enumerate(self.nights, 1):
            first, *others = night.verdict.describe()
            lines += [f"    night {number}, truth: {night.truth}", f"      the audit {first}"]
            others += [str(night.answers)] * bool(night.answers) + ["accepted"] * night.is_accepted
            lines += [f"      {line}" for line in others]
        return "\n".join(lines)


class Cluster:
    """All plans must have the same mode."""

    def __init__(self, plans: Sequence[Plan], root: Path) -> None:
        (self._mode,) = {plan.mode for plan in plans}
        self._root, self._suppressions = root, []
        self._broker = simulated.Broker(random.Random(0), self._mode.transaction_version)
        self._broker.has_metadata_log = self._mode.has_metadata_log
        self._clock = simulated.Producer(self._broker, "clock")
        self._broker.logs["clock", 0] = []
        self._systems = [System(plan, self._broker, root) for plan in plans]
        self.trials = [
            Trial(system.plan, application, [])
            for system in self._systems
            for application in system.applications
        ]

    def live(self, day: int) -> list[Truth]:
        """Plays one day up to its copy, and returns the truth of each trial."""
        for step in range(len(MINUTES_BEFORE_COPY)):
            self._wait_until(find_step_ms(day, step))
            for system in self._systems:
                system.take_step(day, step)
            if step == EVENING:
                self._wait_until(find_copy_ms(day) - 11 * MINUTE_MS)
                for system in self._systems:
                    system.open_foreign_transaction()
        self._wait_until(find_copy_ms(day))
        self._clock.transact({("clock", 0): 1})  # The copy of a stopped broker has no other time.
        for system in self._systems:
            system.end_day(day)
        return [truth for system in self._systems for truth in take_stock(system, day)]

    def _wait_until(self, time_ms: int) -> None:
        assert self._broker.now_ms <= time_ms, "so many systems take longer than a step"
        self._broker.now_ms = time_ms

    def audit_nights(self, spark: SparkSession, night_count: int) -> None:
        """Adds the nights to the trials."""
        for night in range(night_count):
            truths = self.live(night)
            run = self._audit(spark, night)
            assert run.exit_code != BROKEN_TABLES, run
            verdicts = read_verdicts(run, [trial.application for trial in self.trials])
            assert (run.exit_code == 0) == all(verdict.has_passed for verdict in verdicts), run
            for trial, truth, verdict in zip(self.trials, truths, verdicts, strict=True):
                is_asked = len(self._systems) <= MAX_ASKED_SYSTEMS and len(trial.plan.styles) == 1
                answers = ask(run, trial.application, night) if is_asked else None
                is_accepted = self._accept(trial, truth, verdict)
                trial.nights.append(Night(truth, verdict, is_accepted, answers))

    def _audit(self, spark: SparkSession, night: int) -> kta.Run:
        mode, suppressions = self._mode, self._root / "suppressions.yaml"
        suppressions.write_text(json.dumps({"suppressions": self._suppressions}))
        settings = {
            "run_id": "nightly" if mode.repeats_run_id else f"night-{night + 1}",
            "applications": [trial.application.declare(night) for trial in self.trials],
            "suppressions": str(suppressions),
        }
        if mode.is_running:
            settings["copy_started_ms"] = self._broker.now_ms
        logs = self._broker.write(self._root / f"night-{night + 1}", is_running=mode.is_running)
        return kta.audit(
            logs,
            output=self._root / "output",
            incremental=mode.is_incremental,
            settings=settings,
            spark=spark,
        )

    def _accept(self, trial: Trial, truth: Truth, verdict: Verdict) -> bool:
        """The user accepts once, and only if the audit cannot know that the application is healthy."""
        may_accept = truth.is_healthy and trial.application.hardships & _ONLY_THE_USER_KNOWS
        has_accepted = any(night.is_accepted for night in trial.nights)
        if not may_accept or has_accepted or verdict.has_passed or not verdict.problems:
            return False
        self._suppressions += [entry.to_values(_TERMS) for entry in draft_entries(verdict.problems)]
        return True
