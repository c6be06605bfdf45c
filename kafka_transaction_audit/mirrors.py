"""Compares a cluster with its mirror, as the command `mirror` does."""

from __future__ import annotations

import io
from collections.abc import Mapping
from typing import TYPE_CHECKING

import pyarrow as pa

from jobs import mirror as mirror_job
from kafka_transaction_audit.results import Answer, Rows, convert_rows, render
from kafka_transaction_audit.runs import Place, build_config, resolve_place
from pipeline.mirror.report import terminal
from pipeline.mirror.results import resume_files
from pipeline.mirror.stored_runs import StoredMirrorRun
from pipeline.model.errors import UsageError
from pipeline.model.verdict import Verdict
from pipeline.report.screen import make_console
from pipeline.storage import store
from pipeline.storage.arrow import build_arrow_schema
from schemas import gold
from schemas.mirror import MIRROR_OFFSET, MIRROR_PARTITION
from schemas.table import Table

if TYPE_CHECKING:
    from pyspark.sql import SparkSession


class MirrorRun:
    """A completed comparison.

    Attributes:
        summary: The content of `summary.json`.
        findings, affected_ranges, partitions, offsets: This run's rows of `gold.finding`, `gold.affected_range`,
            `gold.mirror_partition` and `gold.mirror_offset`.
        resume_files: The file of each group that has one.
    """

    def __init__(self, stored: StoredMirrorRun) -> None:
        self._stored = stored
        self.output = stored.output
        self.run_id = stored.run_id
        self.summary = stored.summary
        self.verdict = Verdict(stored.summary["verdict"])
        self.exit_code = self.verdict.exit_code
        self.report = store.join(stored.folder, "report.html")
        self.findings = self._read(gold.FINDING)
        self.findings.attrs["verdict"] = self.verdict.value
        self.affected_ranges = self._read(gold.AFFECTED_RANGE)
        self.partitions = self._read(MIRROR_PARTITION)
        self.offsets = self._read(MIRROR_OFFSET)
        self.resume_files = {
            group["group_id"]: store.join(stored.folder, resume_files.FOLDER, group["file"])
            for group in stored.summary["groups"]
            if group["file"]
        }

    def _read(self, table: Table) -> Rows:
        return convert_rows(
            pa.Table.from_pylist(self._stored.read(table), build_arrow_schema(table))
        )

    def show(self, what: str) -> Answer:
        """Answers as the command `show` does, for a finding, a group, a topic or a partition."""
        text = io.StringIO()
        terminal.print_answer(make_console(text), self._stored, what)
        return Answer(text.getvalue(), ())

    def assert_passed(self) -> None:
        """Raises `AssertionError` with the terminal's summary if the verdict is failed or unknown."""
        __tracebackhide__ = True  # pytest then shows the line of the test.
        if self.verdict != Verdict.PASSED:
            raise AssertionError(repr(self))

    def __repr__(self) -> str:
        text = io.StringIO()
        terminal.print_run(make_console(text), self._stored)
        return text.getvalue()

    def _repr_html_(self) -> str:
        return render(text=repr(self))


def mirror(
    source: Place | None = None,
    target: Place | None = None,
    *,
    bootstrap_servers: str | list[str] | None = None,
    command_config: Place | None = None,
    target_bootstrap_servers: str | list[str] | None = None,
    target_command_config: Place | None = None,
    target_prefix: str | None = None,
    exactly_once: bool | None = None,
    output: Place | None = None,
    conf: Place | None = None,
    settings: Mapping[str, object] | None = None,
    spark: SparkSession | None = None,
) -> MirrorRun:
    """Compares a source with its mirror. Findings raise no error: look at `MirrorRun.verdict`.

    Args:
        source, target: A copy with payloads, instead of that side's `bootstrap_servers`.
        target_prefix: What the mirror puts before the names of topics. By default it is recognised.
        exactly_once: Whether repeated records fail the run.
        output, conf, settings, spark: As for `audit`.

    Raises:
        AuditError: The run could not finish. For wrong arguments or settings it is a `UsageError`.
    """
    if bool(source) == bool(bootstrap_servers):
        raise UsageError(
            "mirror needs either source or bootstrap_servers. Pass exactly one of them."
        )
    if isinstance(target_bootstrap_servers, list):
        target_bootstrap_servers = ",".join(target_bootstrap_servers)
    arguments = {
        "target_inputs": target and resolve_place(target),
        "target_bootstrap_server": target_bootstrap_servers,
        "target_command_config": target_command_config and resolve_place(target_command_config),
        "target_prefix": target_prefix,
        "exactly_once": exactly_once,
    }
    mirror_settings = {
        f"mirror.{name}": value for name, value in arguments.items() if value is not None
    }
    config = build_config(
        *([source] if source else []),
        bootstrap_servers=bootstrap_servers,
        command_config=command_config,
        output=output,
        conf=conf,
        settings={**(settings or {}), **mirror_settings},
        is_audit=False,
    )
    return MirrorRun(mirror_job.execute(config, 0, spark or ()))
