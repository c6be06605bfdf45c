"""What the fixture `kafka_audit` does."""

from __future__ import annotations

import os
import re
import tempfile
import time
import traceback
import warnings
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from pydantic import ValidationError

from kafka_transaction_audit.frames import name_frames
from kafka_transaction_audit.runs import DeclaredBy, Place, Run, build_config, run_audit
from kafka_transaction_audit.sent_ids import declare_sent, name_missing_ids
from pipeline.bronze.cluster.fetch.cluster import connect
from pipeline.bronze.cluster.fetch.plan import Planner
from pipeline.bronze.cluster.messages import LATEST
from pipeline.model.errors import ConfigError
from pipeline.model.text import format_count, sanitise, suggest_nearest
from pipeline.model.verdict import AuditScope, Verdict
from pipeline.report.applications.deliveries import sum_deliveries
from pipeline.settings.applications import DeclaredApplication
from pipeline.settings.config import Config
from pipeline.settings.patterns import fits
from pipeline.settings.record_rules import RecordRules
from pipeline.storage.tables.run_tables import RunTables

if TYPE_CHECKING:
    from pyspark.sql import SparkSession

_POLL_S = 0.5
_FINISHED = {"max_delay": 0, "starts": "earliest"}
"""The defaults of a declaration in a test, whose application has finished and has had its topics from their start."""
_KEYWORDS = ("topics", "scope", "sent", "wait_s", "command_config", "conf", "settings", "spark")
_RESULTS = {
    "verdict",
    "exit_code",
    "summary",
    "findings",
    "deliveries",
    "show",
    "table",
    "sql",
    "spark",
}
"""The attributes of a run from which a test can learn its result. `assert_passed` reads `verdict`."""


class UncheckedAuditWarning(UserWarning):
    """An audit did not pass and no test looked at its result, or it passed with records that it did not check."""


class _WatchedRun(Run):
    """Notes whether its result was read. Printing it does not count, because that cannot fail a test."""

    was_read = False
    has_sent_ids = False

    def __init__(self, *arguments: Any, **keywords: Any) -> None:
        super().__init__(*arguments, **keywords)
        self.has_passed = self.verdict == Verdict.PASSED
        self.was_read = False

    def __getattribute__(self, name: str) -> Any:
        if name in _RESULTS:
            self.was_read = True
        return super().__getattribute__(name)

    def assert_passed(self) -> None:
        __tracebackhide__ = True  # pytest then shows the line of the test.
        try:
            super().assert_passed()
        except AssertionError as error:
            lines = name_missing_ids(self) if self.has_sent_ids else []
            raise AssertionError("\n".join([*lines, str(error)])) from None
        if pending := _describe_pending(self):
            raise AssertionError(f"{pending} Report: {self.report}")

    def __repr__(self) -> str:
        was_read = self.was_read
        text = super().__repr__()
        self.was_read = was_read
        return text


class _Call(NamedTuple):
    """An audit that did not pass. `stage` is the test and its phase, such as `test_a.py::test_b (call)`."""

    run: _WatchedRun
    stage: str
    caller: traceback.FrameSummary


class KafkaAudit:
    """Audits running brokers, each time into a new folder below `folder`. All audits share one Spark session."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._calls: list[_Call] = []

    def __call__(
        self,
        bootstrap_servers: str | list[str],
        *,
        topics: str | list[str] | None = None,
        scope: AuditScope | None = None,
        sent: Mapping[str, object] | None = None,
        wait_s: float = 10,
        command_config: Place | None = None,
        conf: Place | None = None,
        settings: Mapping[str, object] | None = None,
        spark: SparkSession | None = None,
        **rules: object,
    ) -> Run:
        """Returns the run; only its `assert_passed` fails a test. The other arguments are those of `audit`.

        Args:
            topics: Check only these topics, if tests share a broker.
            sent: The `ids` that must be in a `topic` exactly once, and `by`, which is `key` by default.
            wait_s: How long at most to wait until the compared topics stand still and have no open transaction.
            rules: The settings of `gate.records`, such as `unique="invoices"`.
        """
        __tracebackhide__ = True  # pytest then shows the line of the test.
        for name in rules:
            if name not in RecordRules.model_fields:
                hint = suggest_nearest(name, [*RecordRules.model_fields, *_KEYWORDS])
                raise ConfigError(sanitise(f"kafka_audit has no keyword {name!r}{hint}"))
        stage = os.environ.get("PYTEST_CURRENT_TEST", "")
        test = stage.rpartition(" ")[0].partition("::")[2]
        self._folder.mkdir(parents=True, exist_ok=True)
        output = tempfile.mkdtemp(prefix=re.sub(r"(?a)\W", "_", test)[:60] + "-", dir=self._folder)
        overrides = {**(settings or {}), **{f"gate.records.{name}": rules[name] for name in rules}}
        if topics is not None:
            overrides["selection.topics"] = topics
        if scope is not None:
            overrides["audit_scope"] = scope
        with name_frames(overrides, spark) as (named, spark):
            config = build_config(
                bootstrap_servers=bootstrap_servers,
                command_config=command_config,
                output=output,
                conf=conf,
                settings=named,
            )
            if sent is not None:
                config = _add_producer(config, declare_sent(sent, f"{output}-sent.parquet"))
            config = _expect_finished(config)
            # The libraries' deprecations are not the test's concern. The block also undoes the redirection of all
            # warnings to the log, which Great Expectations sets up when it is imported.
            with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
                _wait_until_quiet(config, wait_s)
                run = run_audit(config, spark, _WatchedRun, DeclaredBy(conf, settings))
        run.has_sent_ids = sent is not None
        if not run.has_passed:
            self._calls.append(_Call(run, stage, traceback.extract_stack(limit=2)[0]))
        elif pending := _describe_pending(run):
            warnings.warn(pending, UncheckedAuditWarning, stacklevel=2)
        return run

    def warn_of_unchecked(self, stage: str | None = None) -> None:
        """Warns once of each audit that did not pass and was not looked at: of one phase of a test, or of all."""
        due = [call for call in self._calls if stage in (None, call.stage)]
        self._calls = [call for call in self._calls if stage not in (None, call.stage)]
        for run, called_in, caller in due:
            if not run.was_read:
                message = (
                    f"The verdict of kafka_audit in {called_in.rpartition(' ')[0]} is {run.verdict.value.upper()}, "
                    "but no test looked at it. Add .assert_passed() to make the test fail. "
                    f"Report: {run.report}"
                )
                warnings.warn_explicit(
                    sanitise(message), UncheckedAuditWarning, caller.filename, caller.lineno or 0
                )


def _add_producer(config: Config, entry: Mapping[str, Any]) -> Config:
    try:
        producer = DeclaredApplication.model_validate(entry)
    except ValidationError as error:
        problem = error.errors()[0]["msg"].removeprefix("Value error, ")
        raise ConfigError(sanitise(f"kafka_audit: sent: {problem}")) from None
    return config.model_copy(update={"applications": (*config.applications, producer)})


def _expect_finished(config: Config) -> Config:
    """Gives the pipelines and producers the values of `_FINISHED` that their declarations leave out."""
    entries = []
    for entry in config.applications:
        unset = {name: _FINISHED[name] for name in _FINISHED.keys() - entry.model_fields_set}
        entries.append(entry.model_copy(update=unset) if entry.is_compared else entry)
    return config.model_copy(update={"applications": tuple(entries)})


def _describe_pending(run: Run) -> str | None:
    """In production, the next night decides pending records. A test has no next night."""
    total = sum_deliveries(RunTables(run.output, run.run_id), run.summary)
    if not (total and (count := total.counts.get("pending"))):
        return None
    return (
        f"The verdict of kafka_audit leaves out {format_count(count, 'pending record')}. Let the application "
        "commit all its input and end its transactions before the audit, and leave max_delay out of its declaration."
    )


def _wait_until_quiet(config: Config, wait_s: float) -> None:
    """A commit returns before its markers are written. What still moves after the wait is left to the audit."""
    deadline = time.monotonic() + wait_s
    declared = [
        topic
        for entry in config.pipelines
        for topic in (*entry.inputs, *entry.output_topics, *entry.dead_letters)
    ]
    patterns = ",".join([*config.gate.records.topics, *declared])
    with connect(config) as client:
        planner = Planner(client, config, ())
        keys = [key for key in planner.metadata.partitions if fits(key.topic, patterns)]
        while keys and time.monotonic() < deadline:
            stable_offsets = planner.list_offsets(keys, LATEST, read_committed=True)
            time.sleep(_POLL_S)
            if planner.list_offsets(keys, LATEST) == stable_offsets:
                break
    if any(not entry.producer for entry in config.pipelines):
        # The records of a commit are due only when it is older than the clocks may differ.
        time.sleep(min(config.clock_skew_ms / 1000, wait_s))
