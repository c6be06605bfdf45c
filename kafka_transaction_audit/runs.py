"""Runs an audit or opens a stored one, with the checks, the lock and the answers of the command line."""

from __future__ import annotations

import atexit
import io
import os
import shutil
import tempfile
import warnings
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, redirect_stdout
from dataclasses import replace
from functools import cached_property, partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import quote

import pyarrow as pa

from jobs import publish as publish_job
from jobs import run as audit_job
from jobs import self_check
from jobs import show as show_job
from jobs import sql as sql_job
from kafka_transaction_audit.audited_logs import AuditedLogs
from kafka_transaction_audit.frames import name_frames
from kafka_transaction_audit.results import (
    Answer,
    Application,
    Rows,
    convert_rows,
    render,
    tabulate_applications,
    tabulate_deliveries,
    tabulate_problems,
)
from kafka_transaction_audit.run_session import RunSession
from kafka_transaction_audit.subjects import Subjects, choose_subjects
from pipeline.bronze.inputs.remote import is_remote
from pipeline.gold.affected_ranges import load_ranges
from pipeline.model.address import parse_address
from pipeline.model.errors import UsageError
from pipeline.model.finding import MIN_ID_LENGTH, Finding, match_id
from pipeline.model.text import sanitise, suggest_nearest
from pipeline.model.verdict import AuditScope, Verdict
from pipeline.repair.stored_run import AuditedSource, find_source, keep_readable
from pipeline.report import screen, terminal
from pipeline.report.advice import suggest_python_calls
from pipeline.report.applications.read import Applications, read_applications
from pipeline.report.assertion_text import describe_rules
from pipeline.report.examples import sort_findings
from pipeline.report.page import has_passed_with_remarks
from pipeline.report.problems import build_rows, find_problems
from pipeline.report.timeline.build import Timeline
from pipeline.report.urgency import list_open_transactions
from pipeline.settings.config import Config
from pipeline.settings.record_rules import Format
from pipeline.settings.sections import Cluster
from pipeline.settings.values import parse_target
from pipeline.storage import store
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.small_tables import read_small_table
from schemas import DOCUMENTED, gold
from schemas.bronze import SEGMENT
from schemas.delivery import DELIVERY
from schemas.table import Table

if TYPE_CHECKING:
    from plotly.graph_objects import Figure
    from pyspark.sql import DataFrame, SparkSession

    from pipeline.transforms.logs import Logs

Place = str | os.PathLike[str]
_MAX_TRIED_PROBLEMS = 10


class DeclaredBy(NamedTuple):
    """The arguments of an audit that can hold a query or a DataFrame, which no output stores."""

    conf: Place | None = None
    settings: Mapping[str, object] | None = None


class Run(AuditedLogs):
    """A completed audit. Its findings, its answers and its small tables need no Spark.

    Attributes:
        output: The output that holds it.
        summary: The content of `summary.json`.
    """

    def __init__(
        self,
        output: str,
        run_id: str,
        spark: SparkSession | None = None,
        *,
        cluster: Cluster | None = None,
        declared_by: DeclaredBy | None = None,
        formats: Sequence[Format] = (),
    ) -> None:
        self.output = output
        self.run_id = run_id
        self._spark = spark
        self._session = RunSession(output, run_id, spark)
        self._cluster = cluster
        self._declared_by = declared_by or DeclaredBy()
        self._formats = formats
        self._logs: tuple[SparkSession, Logs] | None = None
        self._stored = show_job.StoredRun(output, run_id)
        summary = self._stored.read_summary()
        if summary is None or "verdict" not in summary:
            raise UsageError(sanitise(f"run {run_id} in {output} has no summary.json"))
        self.summary = summary
        self.verdict = Verdict(self.summary["verdict"])
        self.exit_code = summary.get("exit_code") or self.verdict.exit_code
        self.report = store.join(output, "runs", run_id, "report.html")

    @cached_property
    def findings(self) -> Rows:
        """The rows of `findings.jsonl`, the most severe first. Only `verdict` tells whether none means clean."""
        self._check_is_stored()
        schema = build_arrow_schema(gold.FINDING)
        findings = sort_findings(self._stored.read_findings())
        lines = [finding.to_row(self.run_id) for finding in findings]
        return self._add_verdict(convert_rows(pa.Table.from_pylist(lines, schema)))

    @cached_property
    def problems(self) -> Rows:
        """A row for each problem, the most urgent first. Only `verdict` tells whether none means clean."""
        self._check_is_stored()
        problems = find_problems(self.summary, self._stored.read_findings())
        rows = build_rows(self._stored.tables, self.summary, problems)
        return self._add_verdict(tabulate_problems(rows))

    def _add_verdict(self, rows: Rows) -> Rows:
        rows.attrs["verdict"] = self.verdict.value
        rows.attrs["needs_review"] = has_passed_with_remarks(self.summary)
        return rows

    @property
    def tables(self) -> Rows:
        """The name and the meaning of each table that `table` and `sql` can read."""
        rows = [(name, table.view_name, table.doc) for name, table in DOCUMENTED.items()]
        return Rows(rows, columns=["table", "view", "meaning"])

    @cached_property
    def applications(self) -> Rows:
        """A row for each consumer group, those with findings first. A warning says why none could be checked."""
        views, limits = self._read_applications()
        for limit in () if views else limits:
            warnings.warn(limit, stacklevel=3)
        return tabulate_applications(views)

    @cached_property
    def deliveries(self) -> Rows:
        """How many records of each pipeline arrived, are pending, were lost or repeated, in each run up to this one."""
        views = self._read_applications().views
        if views:
            self._stored.tables.require(DELIVERY)
        return tabulate_deliveries(views)

    def application(self, group_id: str) -> Application:
        """Returns a group's inputs and outputs, its findings, what could not be checked, and its stores."""
        views, limits = self._read_applications(group_id)
        if not views:
            names = [view.group_id for view in self._read_applications().views]
            problem = f"run {self.run_id} has no application {group_id!r}{suggest_nearest(group_id, names)}."
            raise UsageError(sanitise(" ".join([problem, *limits])))
        return Application(views[0])

    def _read_applications(self, group_id: str | None = None) -> Applications:
        self._check_is_stored()
        summary, findings = self._stored.read_results(is_for_list=group_id is None)
        return read_applications(
            RunTables(self.output, self.run_id), summary or self.summary, findings, group_id
        )

    @property
    def spark(self) -> SparkSession:
        """The session, with the views of this run. Use it for results that are too large for pandas.

        If the package has started Spark, each run has a session of its own. Your own session is used as it is. Its
        views are those of the run that used it last, and a warning says when they change.
        """
        return self._session.hand_out()

    @property
    def logs(self) -> Logs:
        """The logs that the run has read, as the DataFrames of `read_logs`. The input need not exist any more."""
        from pipeline.transforms.logs import Logs
        from pipeline.transforms.stored_logs import StoredRunLogs

        self._check_is_stored()
        spark = self._session.start()
        if self._logs is None or self._logs[0] is not spark:
            self._logs = spark, Logs(StoredRunLogs(spark, RunTables(self.output, self.run_id)))
        return self._logs[1]

    def table(self, name: str, /, **equal_to: object) -> Rows:
        """Returns this run's rows of a table such as `silver.transaction`, optionally those with certain values.

        The rows of an incremental audit include those of its earlier nights. `stored_by=run.run_id` leaves these out.
        """
        from pipeline.silver import views

        table = _get_table(name)
        tables = self._open_tables(table.view_name)
        values = {column: _to_plain(value) for column, value in equal_to.items()}
        if (stored_rows := read_small_table(table, tables, values, sql_job.MAX_ROWS)) is not None:
            return convert_rows(stored_rows)
        with sql_job.explain_errors():
            rows = views.view(self._session.start(), table, tables)
            if table.layer == "bronze":
                rows = views.name_partitions(rows, tables)
            for column, value in values.items():
                rows = rows.filter(rows[column].eqNullSafe(value))
            return _collect(rows)

    def sql(self, query: str | int, /, **values: object) -> Rows:
        """Answers a query, or a numbered question, on views such as `silver_transaction`.

        `:name` in the query stands for the keyword of that name, and `:run_id` for this run. Silver views hold this
        run; bronze and gold views hold all runs of the output.

        Raises:
            UsageError: The query is wrong, or it does not use one of the keywords.
        """
        text = sql_job.resolve_question(str(query))
        names = sql_job.list_parameters(text)
        if unused := sorted(values.keys() - names):
            taken = ", ".join(name for name in names if name != "run_id") or "none"
            raise UsageError(
                sanitise(
                    f"the query has no :{unused[0]}, so that keyword would have no effect. Its keywords are: {taken}."
                )
            )
        has_id = "transactional_id" in values
        values = sql_job.get_defaults(str(query)) | values
        self._open_tables(text)
        arguments = {name: _to_plain(value) for name, value in values.items()}
        spark = self._session.open_views()
        with sql_job.open_query(spark, text, {"run_id": self.run_id, **arguments}) as rows:
            answer = _collect(rows)
        if answer.empty and not has_id and (warning := sql_job.warn_of_sample_id(str(query))):
            warnings.warn(f'{warning} Add transactional_id="YOUR-ID" to the call.', stacklevel=2)
        return answer

    def show(self, what: str | int = "") -> Answer:
        """Answers as the command `show` does: for `orders-3@1200`, a partition, an id, a group, a finding or a text."""
        self._check_is_stored()
        timelines: list[Timeline] = []
        with redirect_stdout(io.StringIO()) as text, suggest_python_calls():
            show_job.run(str(what), self.output, replace(self._stored, timelines=timelines))
        return Answer(text.getvalue(), timelines)

    def draw(self, finding_id: str | None = None) -> Figure:
        """Returns the picture of a finding, opened at the fault. It is a figure of Plotly.

        Args:
            finding_id: The id, or at least its first six characters. By default it is the most urgent problem that has
                a picture. Without one, the result shows the coordinators, or else the busiest partition.

        Raises:
            UsageError: The finding names no offset of a partition, and no producer, transactional id, partition or
                group that the logs have.
        """
        from kafka_transaction_audit import pictures
        from kafka_transaction_audit.pictures.drawer import draw_first
        from kafka_transaction_audit.pictures.style import require_plotly

        require_plotly()
        findings = self._read_drawn_findings()
        if finding_id is None:
            problems = find_problems(self.summary, self._stored.read_findings())
            wanted = [problem.first for problem in problems[:_MAX_TRIED_PROBLEMS]]
        else:
            wanted = [self._get_finding(finding_id)]
        wanted = load_ranges(self._stored.tables, wanted) if wanted else []
        if (figure := draw_first(self.logs, findings, wanted, self._read_replayed)) is not None:
            return figure
        if finding_id is not None:
            raise UsageError(
                f"finding {wanted[0].finding_id[:12]} has no picture, because it names no producer id, "
                "transactional id, partition or group of these logs. run.show describes it."
            )
        subjects = self.suggest_subjects()
        if subjects.transactional_id is None and subjects.topic is not None:
            return pictures.draw_partition(self, subjects.topic, subjects.partition)
        return pictures.draw_coordinator(self)

    def suggest_subjects(self, *, topic: str | None = None) -> Subjects:
        """Returns the `topic`, `partition`, `transactional_id`, `producer_id` and `group_id` to look at first.

        Each is that of the most urgent problem that has one, or else the busiest. With `topic`, the partition is one
        of that topic.
        """
        findings = self._read_all_findings()
        problems = find_problems(self.summary, self._stored.read_findings())
        urgent = [finding for problem in problems for finding in problem.findings]
        waited_for = list_open_transactions(findings)
        return choose_subjects(self._stored.tables, [*urgent, *waited_for], topic)

    def _read_all_findings(self) -> list[Finding]:
        """Returns the findings that answers rest on, whatever a team's gate has selected."""
        self._check_is_stored()
        return self._stored.read_results()[1]

    def _read_drawn_findings(self) -> list[Finding]:
        """See `AuditedLogs`."""
        findings = self._read_all_findings()
        of_groups = [finding for finding in findings if finding.group_id is not None]
        loaded = load_ranges(self._stored.tables, of_groups) if of_groups else []
        by_id = {finding.finding_id: finding for finding in loaded}
        return [by_id.get(finding.finding_id, finding) for finding in findings]

    def _read_replayed(self, table: Table) -> DataFrame:
        """See `AuditedLogs`."""
        from pipeline.silver import views

        return views.view(self._session.start(), table, RunTables(self.output, self.run_id))

    def affected_records(
        self,
        finding_id: str,
        *inputs: Place,
        bootstrap_servers: str | list[str] | None = None,
        command_config: Place | None = None,
        conf: Place | None = None,
        settings: Mapping[str, object] | None = None,
    ) -> DataFrame:
        """Returns the records in a finding's ranges. A warning names the ranges that are gone or not exact.

        The columns are `topic`, `partition`, `offset`, `timestamp`, `key`, `value`, `headers`, `effect` and `is_exact`.
        If the settings have a schema for the values, it adds `decoded_value` and `decode_error`.
        For the missing sends of a producer, it returns the rows of its source whose ids are still not in the topic.

        Args:
            finding_id: The id, or at least its first six characters.
            inputs: A copy with payloads. By default, the records come from the copy or cluster that was audited.
            bootstrap_servers: A running cluster, instead of inputs.
            command_config: Its `client.properties`.
            conf: The settings of the audit, if this run was opened later. They have the schemas, and a `query`.
            settings: Further settings for the connection, such as `cluster.map_address`.

        Raises:
            UsageError: The finding has no records that can be read, or the source is not that of the run.
        """
        from pipeline.repair import decoded_values, records, sends

        self._check_is_stored()
        tables = RunTables(self.output, self.run_id)
        (finding,) = load_ranges(tables, [self._get_finding(finding_id)])
        is_about_sends = sends.is_about_sends(self.summary, finding)
        if not is_about_sends:
            finding, warning = keep_readable(finding)
            if warning:
                warnings.warn(warning, stacklevel=2)
        if not inputs and not bootstrap_servers:
            inputs, bootstrap_servers = self._find_source("run.affected_records(finding_id, PATH)")
        with self._open_source(
            inputs,
            bootstrap_servers=bootstrap_servers,
            command_config=command_config,
            given=DeclaredBy(conf, settings),
            with_declarations=is_about_sends,
        ) as (source, frame_session):
            if not is_about_sends:
                shares = records.plan_shares(tables, finding, source, self.summary["cluster_id"])
                return decoded_values.add_decoded_values(
                    records.to_record_frame(self._session.start(), shares),
                    {span.topic for span in finding.ranges},
                    source.gate.records.formats or self._formats,
                )
            producers = sends.list_producers(self.summary, finding)
            has_table = any(entry.sent and entry.sent.file is None for entry in producers)
            spark = frame_session or self._session.start(with_delta=has_table)
            missing = sends.read_missing_rows(spark, tables, self.summary, finding, source)
        if missing.warning:
            warnings.warn(missing.warning, stacklevel=2)
        return missing.rows

    def trace(
        self,
        event_id: str | int | bytes | Sequence[str | int | bytes],
        *inputs: Place,
        by: str | None = None,
        field: str | Sequence[str] = (),
        bootstrap_servers: str | list[str] | None = None,
        command_config: Place | None = None,
        conf: Place | None = None,
        settings: Mapping[str, object] | None = None,
    ) -> Answer:
        """Follows an id through the declared producers and pipelines, as the command `trace` does.

        Args:
            event_id: The id of an event, such as an order. For an id with several parts, pass a tuple.
            inputs: As for `affected_records`, like the arguments after `field`.
            by: Where the id is in a topic for which no declaration says so. By default, it is the key.
            field: Further columns or fields in which to look for the id, such as `order_id`.

        Raises:
            UsageError: The run is redacted or declares nothing, or the source is not that of the run.
        """
        from jobs import trace as trace_job

        self._check_is_stored()
        trace_job.refuse_redacted(self.summary)
        how_to_pass = "run.trace(event_id, PATH)"
        if not inputs and not bootstrap_servers:
            inputs, bootstrap_servers = self._find_source(how_to_pass)
        fields = [field] if isinstance(field, str) else field
        parts = event_id if isinstance(event_id, tuple | list) else [event_id]
        with self._open_source(
            inputs,
            bootstrap_servers=bootstrap_servers,
            command_config=command_config,
            given=DeclaredBy(conf, settings),
            with_declarations=True,
        ) as (source, frame_session):
            sources = trace_job.open_sources(self._stored, source, by, how_to_pass)
            start = partial(self._session.start, with_delta=sources.has_tables)
            with redirect_stdout(io.StringIO()) as text, suggest_python_calls():
                trace_job.print_trace(
                    lambda: frame_session or start(), self._stored, sources, parts, fields
                )
        return Answer(text.getvalue(), [])

    @contextmanager
    def _open_source(
        self,
        inputs: Sequence[Place],
        *,
        bootstrap_servers: str | list[str] | None,
        command_config: Place | None,
        given: DeclaredBy,
        with_declarations: bool,
    ) -> Iterator[tuple[Config, SparkSession | None]]:
        """Yields the settings with which to read the logs again, and the session of the DataFrames in them."""
        conf, settings = given
        is_audited = self._cluster and self._cluster.bootstrap_server == bootstrap_servers
        keeps_connection = is_audited and not command_config and not settings
        if with_declarations:
            conf = conf or self._declared_by.conf
            settings = {**(self._declared_by.settings or {}), **(settings or {})}
        with name_frames(settings, self._spark) as (named, frame_session):
            source = build_config(
                *inputs,
                bootstrap_servers=bootstrap_servers,
                command_config=command_config,
                output=self.output,
                conf=conf,
                settings=named,
            )
            if keeps_connection:
                source = source.model_copy(update={"cluster": self._cluster})
            yield source, frame_session

    def _get_finding(self, prefix: str) -> Finding:
        prefix = str(prefix)
        if len(matches := match_id(self._read_all_findings(), prefix)) != 1:
            raise UsageError(
                f"{sanitise(prefix)!r} does not identify one finding of run {self.run_id}. Pass a finding_id of "
                f"run.findings, or at least its first {MIN_ID_LENGTH} characters."
            )
        return matches[0]

    def _find_source(self, how_to_pass: str) -> AuditedSource:
        """Returns the inputs of the run, or the address of its cluster."""
        if "redaction" in self.summary:
            raise UsageError(
                "a redacted run does not know its input. Pass bootstrap_servers, or the path of a copy with payloads."
            )
        if self._cluster and self._cluster.bootstrap_server:
            return AuditedSource((), self._cluster.bootstrap_server)
        return find_source(self.summary, how_to_pass)

    def publish(self, target: Place) -> None:
        """Merges this run into the Delta tables `finding`, `affected_range`, `run` and `metric`.

        Args:
            target: A schema of the session's catalog. A `Path`, or a text that contains `/`, is a folder.

        Raises:
            AuditError: The run was not published. If Delta or the cluster's id is missing, it is a `UsageError`.
        """
        try:
            target = parse_target(target if isinstance(target, str) else resolve_place(target))
        except ValueError as error:
            raise UsageError(sanitise(f"cannot publish to {target!r}: {error}")) from None
        publish_job.publish_stored(self.output, self.run_id, target, self._spark or ())

    def assert_passed(self) -> None:
        """Raises `AssertionError` if the verdict is failed or unknown.

        If rules decided that, the message is about them. Otherwise it is the terminal's summary.
        """
        __tracebackhide__ = True  # pytest then shows the line of the test.
        if self.verdict == Verdict.PASSED:
            return
        if lines := describe_rules(self.summary, self.output, self._cluster):
            lines.append(f"Report: {sanitise(self.report)}")
        views = self._read_applications().views if "declared_applications" in self.summary else []
        counts = [
            sanitise(f"Pipeline {view.group_id}. {delivery.describe()}")
            for view in views
            for delivery in view.deliveries
        ]
        raise AssertionError("\n".join([*(lines or [repr(self).strip()]), *counts]))

    def _open_tables(self, query: str) -> RunTables:
        """Checks the views that a query names. The output may have changed since the last query."""
        self._check_is_stored()
        tables = RunTables(self.output, self.run_id)
        if warning := sql_job.check_views(query, tables):
            warnings.warn(warning, stacklevel=3)
        return tables

    def _check_is_stored(self) -> None:
        """Later audits remove old runs (`keep_runs`). Their tables would then read as empty."""
        if not store.exists(store.join(store.parent(self.report), "summary.json")):
            raise UsageError(
                sanitise(
                    f"{self.output} no longer holds run {self.run_id}. Audits remove old runs (setting keep_runs)."
                )
            )

    def __repr__(self) -> str:
        text = io.StringIO()
        findings = self._stored.read_findings()
        result = SimpleNamespace(
            summary=self.summary, findings=findings, output_dir=store.parent(self.report)
        )
        terminal.render(result, screen.make_console(text), run_id=self.run_id)
        return text.getvalue()

    def _repr_html_(self) -> str:
        with suggest_python_calls():
            text = repr(self)
        # Jupyter opens only links that are relative to the notebook.
        link = None if is_remote(self.report) else quote(os.path.relpath(self.report))
        return render(text=text, report=link, is_to_review=has_passed_with_remarks(self.summary))


def audit(
    *inputs: Place,
    bootstrap_servers: str | list[str] | None = None,
    command_config: Place | None = None,
    state_dirs: Place | Iterable[Place] = (),
    output: Place | None = None,
    conf: Place | None = None,
    settings: Mapping[str, object] | None = None,
    spark: SparkSession | None = None,
    incremental: bool | None = None,
    scope: AuditScope | None = None,
) -> Run:
    """Audits copies or a running cluster. Findings raise no error: look at `Run.verdict`.

    Args:
        inputs: What `--input` takes.
        bootstrap_servers: `host:port` of a running cluster, instead of inputs.
        command_config: Its `client.properties`.
        state_dirs: What `--state-dir` takes: one folder with Kafka Streams state, or several.
        output: Where to keep the run. By default it is a folder that is removed when Python ends.
        conf: A file of settings.
        settings: Values that replace those of the file, by dotted name: `{"gate.severity": "minor"}`.
        spark: By default the running session, or a local one that is started once.
        incremental: Continue where the previous run in `output` ended. By default the setting of that name decides.
        scope: What `--scope` takes. By default the setting `audit_scope` decides.

    Raises:
        AuditError: The audit could not finish. For wrong arguments or settings it is a `UsageError`.
    """
    if incremental is not None:
        settings = {**(settings or {}), "incremental": incremental}
    if scope is not None:
        settings = {**(settings or {}), "audit_scope": scope}
    declared_by = DeclaredBy(conf, settings)
    with name_frames(settings, spark) as (settings, spark):
        config = build_config(
            *inputs,
            bootstrap_servers=bootstrap_servers,
            command_config=command_config,
            state_dirs=state_dirs,
            output=output,
            conf=conf,
            settings=settings,
        )
        return run_audit(config, spark, Run, declared_by)


def build_config(
    *inputs: Place,
    bootstrap_servers: str | list[str] | None,
    command_config: Place | None,
    output: Place | None,
    conf: Place | None,
    settings: Mapping[str, object] | None,
    state_dirs: Place | Iterable[Place] = (),
    is_audit: bool = True,
) -> Config:
    """Turns the arguments of `audit` into settings. If those of an audit are wrong, its output notes the attempt."""
    if bool(inputs) == bool(bootstrap_servers):
        raise UsageError(
            "audit needs either the path of a copy or bootstrap_servers. Pass exactly one of them."
        )
    if isinstance(bootstrap_servers, list):
        bootstrap_servers = ",".join(bootstrap_servers)
    if isinstance(state_dirs, str | os.PathLike):
        state_dirs = [state_dirs]
    arguments = {
        "inputs": tuple(map(resolve_place, inputs)),
        "state_dirs": tuple(map(resolve_place, state_dirs)),
        "output": output and resolve_place(output),
        "cluster.bootstrap_server": bootstrap_servers,
        "cluster.command_config": command_config and resolve_place(command_config),
    }
    overrides = {**(settings or {}), **{name: value for name, value in arguments.items() if value}}
    if "output" not in overrides:
        overrides["output"] = folder = tempfile.mkdtemp(prefix="audit-output-")
        atexit.register(shutil.rmtree, folder, ignore_errors=True)
    file = resolve_place(conf) if conf else None
    if is_audit:
        overrides["stage"] = "audit"
    return audit_job.load_config(overrides, file, are_options=False)


def run_audit[RunT: "Run"](
    config: Config,
    spark: SparkSession | None,
    kind: type[RunT],
    declared_by: DeclaredBy | None = None,
) -> RunT:
    """Audits, and opens the result as a `Run` or a subclass of it."""
    result = audit_job.execute(config, running=spark)
    cluster = None if config.redact else config.cluster
    return kind(
        resolve_place(config.output),
        result.run_id,
        spark,
        cluster=cluster,
        declared_by=declared_by,
        formats=config.gate.records.formats,
    )


def open_run(output: Place, run_id: str | None = None, *, spark: SparkSession | None = None) -> Run:
    """Opens a run of an output, by default the newest completed one. Raises `UsageError` if there is none."""
    place = resolve_place(output)
    root, chosen, warning = sql_job.choose_run(
        place, run_id, "To audit logs, call kta.audit(PATH)."
    )
    if warning:
        warnings.warn(warning, stacklevel=2)
    return Run(root, chosen, spark)


def open_or_audit(path: Place, run_id: str | None = None) -> Run:
    """Opens a run if the path is the output of an audit. Otherwise it audits the path, into a temporary output."""
    place = resolve_place(path)
    roots = (place, *self_check.list_roots(place))
    is_output = any(stored.exists(table, root) for root in roots for table in (gold.RUN, SEGMENT))
    return open_run(place, run_id) if is_output or run_id is not None else audit(place)


def list_runs(output: Place) -> list[str]:
    """Returns the ids of the completed runs of an output, the oldest first."""
    return [row["run_id"] for row in stored.read_completed_runs(resolve_place(output))]


def _get_table(name: str) -> Table:
    """Takes the name of a table or of its view."""
    for table in DOCUMENTED.values():
        if name in (table.full_name, table.view_name):
            return table
    hint = suggest_nearest(name, list(DOCUMENTED))
    raise UsageError(sanitise(f"there is no table {name!r}{hint}. run.tables lists all tables."))


def resolve_place(place: Place) -> str:
    """Makes a path absolute, because a notebook may change its folder while Spark's workers do not."""
    if not isinstance(place, str | os.PathLike):
        raise UsageError(f"a path must be a text or a Path, but this is a {type(place).__name__}.")
    path = os.fspath(place)
    if not path:
        raise UsageError("a path is empty. Pass the path of a file or folder.")
    return path if parse_address(path).scheme else os.path.abspath(os.path.expanduser(path))


def _to_plain(value: Any) -> Any:
    """Converts a NumPy number, as pandas returns it, to one that Spark takes."""
    return value.item() if hasattr(value, "item") else value


def _collect(rows: DataFrame) -> Rows:
    table = rows.limit(sql_job.MAX_ROWS + 1).toArrow()
    sql_job.check_row_count(len(table))
    return convert_rows(table)
