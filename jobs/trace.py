"""`trace`: follows the id of an event through the declared applications, or prints the ids of a finding."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from numbers import Integral
from typing import TYPE_CHECKING
from uuid import UUID

from py4j.protocol import Py4JJavaError
from pyspark.errors import PythonException

from jobs import show, sql
from jobs.failures import find_root_cause
from jobs.messages import print_message
from pipeline.answers.answer_text import print_answer
from pipeline.answers.copy_tables import open_copies
from pipeline.applications.by_id.delivery import CODE, STALLED
from pipeline.applications.by_id.read.payloads.identity import format_row
from pipeline.gold.affected_ranges import load_ranges
from pipeline.model.errors import AuditError, UsageError
from pipeline.model.finding import MIN_ID_LENGTH, PROVEN, Finding, match_id
from pipeline.model.manual import cite_page
from pipeline.model.summary import Summary
from pipeline.model.text import format_count, sanitise
from pipeline.repair import sends
from pipeline.repair.stored_run import find_source, keep_readable
from pipeline.repair.trace.answer import answer_id
from pipeline.repair.trace.fields import read_field
from pipeline.repair.trace.finding_ids import choose_identity, read_finding_ids
from pipeline.repair.trace.logs import EventKey, format_exact_id
from pipeline.repair.trace.search import DEFAULT_IDENTITY, Sources
from pipeline.repair.trace.trail import Trail, follow
from pipeline.report import screen
from pipeline.report.advice import format_question
from pipeline.settings.config import Config
from pipeline.settings.record_rules import read_identity
from pipeline.spark_compat import silence_query_log
from pipeline.storage import commits

if TYPE_CHECKING:
    from pyspark.sql import SparkSession


@commits.remember_listings()
def run(
    config: Config,
    parts: Sequence[str],
    *,
    finding_id: str | None,
    by: str | None,
    fields: Sequence[str] = (),
    run_id: str | None,
    spark_options: Sequence[str] = (),
) -> int:
    """Takes either the parts of an id or a finding. What can be checked without Spark is checked first."""
    chosen = sql.choose_run(config.output, run_id)
    if chosen.warning:
        print_message("warning", chosen.warning)
    stored = show.StoredRun(chosen.root, chosen.run_id, is_named=run_id is not None)
    sources = open_sources(stored, config, by, "--input PATH")
    start_spark = partial(sql.start_spark, spark_options, with_delta=sources.has_tables)
    if finding_id is not None:
        return _print_finding_ids(start_spark, sources, finding_id)
    print_trace(start_spark, stored, sources, parts, fields)
    return 0


def open_sources(
    stored: show.StoredRun, config: Config, by: str | None, how_to_pass: str
) -> Sources:
    """Takes the copy or the cluster of `config`, or else that of the run. See `find_source` for `how_to_pass`."""
    try:
        identity = read_identity(by or DEFAULT_IDENTITY)
    except ValueError as error:
        raise UsageError(sanitise(f"by: {error}")) from None
    summary, findings = stored.read_results()
    copies = open_copies(stored.tables, summary, findings) if summary else []
    if summary is None or not copies:
        raise UsageError(sanitise(f"run {stored.run_id} has not finished, or has read no log."))
    refuse_redacted(summary)
    if not config.inputs and not config.cluster.bootstrap_server:
        inputs, address = find_source(summary, how_to_pass)
        cluster = config.cluster.model_copy(update={"bootstrap_server": address})
        config = config.model_copy(update={"inputs": inputs, "cluster": cluster})
    return Sources(stored.tables, copies[0], config, summary, identity)


def refuse_redacted(summary: Summary) -> None:
    if "redaction" in summary:
        raise UsageError(
            "a redacted run knows neither its input nor its tables. To trace an id, audit without redact into "
            "another output."
        )


def print_trace(
    start_spark: Callable[[], SparkSession],
    stored: show.StoredRun,
    sources: Sources,
    parts: Sequence[object],
    fields: Sequence[str] = (),
) -> None:
    if not sources.declarations:
        raise UsageError(
            f"run {stored.run_id} has no declared producer or pipeline, so nothing says where an id is in a record. "
            f"Declare one as {cite_page('guides/trace.md')} shows, and audit again."
        )
    wanted = tuple(map(_encode_part, parts))
    _check_parts(sources, wanted, has_fields=bool(fields))
    try:
        fields = list(map(read_field, fields))
    except ValueError as error:
        raise UsageError(sanitise(f"field: {error}")) from None
    with _explain_failed_task():
        found = follow(start_spark(), sources, wanted, fields)
    _check_fields(found, fields)
    of_delivery = [finding for finding in sources.copy.findings if finding.code == CODE]
    findings = load_ranges(stored.tables, of_delivery) if of_delivery else []
    ask = partial(format_question, output=stored.root, run_id=stored.named_id)
    target = screen.make_console()
    for number, answer in enumerate(answer_id(sources, found, findings)):
        if number:
            print()
        print_answer(target, answer, ask)


def _encode_part(part: object) -> bytes:
    if isinstance(part, bytes):
        return part
    if isinstance(part, str | Integral | UUID) and not isinstance(part, bool):
        return str(part).encode(errors="surrogateescape")
    raise UsageError(
        f"an id is a text, a whole number or bytes, but this one is a {type(part).__name__}. Pass it as a text, "
        "in the form that it has in the record."
    )


def _check_fields(trail: Trail, fields: Sequence[str]) -> None:
    """Otherwise a misspelt field would make the id look absent."""
    if fields and not (trail.field_rows.places or any(log.fields for log in trail.start.logs)):
        raise UsageError(
            sanitise(
                f"no record of a declared topic has {' or '.join(fields)}, and no declared table or file has such a "
                "column that can be read. Write the whole path of a field, such as value.order.id. If the records "
                "need a schema, or a table is in a database, give your settings with --conf."
            )
        )


def _check_parts(sources: Sources, parts: EventKey, *, has_fields: bool) -> None:
    """Otherwise an id that no record can have would look absent."""
    if not parts or not all(parts):
        raise UsageError("the id is empty. Give the id of an event, such as ORD-1042.")
    if has_fields:
        if parts[1:]:
            raise UsageError("a field has one value. Put a value with spaces in quotes.")
        return
    identities = sorted({by for own in sources.identities.values() for by in own})
    if identities and not any(len(by.split(",")) == len(parts) for by in identities):
        raise UsageError(
            sanitise(
                f"you gave {format_count(len(parts), 'value')}, but the declared ids are: {'; '.join(identities)}. "
                "Give one value for each part of an id, and put a value with spaces in quotes."
            )
        )


def _print_finding_ids(
    start_spark: Callable[[], SparkSession], sources: Sources, prefix: str
) -> int:
    """Prints one id in each line, and all else to standard error. Returns 3 if the list may not be exact."""
    (finding,) = load_ranges(sources.tables, [_find_finding(sources.copy.all_findings, prefix)])
    is_about_sends = sends.is_about_sends(sources.summary, finding)
    print_ids = _print_send_ids if is_about_sends else _print_record_ids
    with _explain_failed_task():
        warnings = print_ids(start_spark, sources, finding)
    name = f"finding {finding.finding_id[:12]}"
    if finding.status == "resolved":
        warnings.append(f"{name} has been repaired, so do not send these ids again.")
    elif finding.certainty != PROVEN:
        warnings.append(f"{name} is not proven. Read it with show before you send these ids again.")
    elif is_about_sends and finding.is_of(STALLED):
        warnings.append(
            "these rows are not lost. If the relay still sends them, do not send them too."
        )
    for text in warnings:
        print_message("warning", text)
    return 3 if warnings else 0


def _print_send_ids(
    start_spark: Callable[[], SparkSession], sources: Sources, finding: Finding
) -> list[str]:
    """Prints the ids of a producer's sends that are still missing, and returns the warnings."""
    missing = sends.read_missing_rows(
        start_spark(), sources.tables, sources.summary, finding, sources.config
    )
    print_message("note", f"each line is the {missing.by.input} of a send that is still missing.")
    for row in missing.ids.toLocalIterator():
        print(format_exact_id(format_row(row, missing.by.output)))
    return [missing.warning] if missing.warning else []


def _print_record_ids(
    start_spark: Callable[[], SparkSession], sources: Sources, finding: Finding
) -> list[str]:
    """Prints the ids of the records in a finding's ranges, and returns the warnings."""
    finding, warning = keep_readable(finding)
    warnings = [warning] if warning else []
    topics = sorted({span.topic for span in finding.ranges})
    identities = (f"{choose_identity(sources, finding, topic)} in {topic}" for topic in topics)
    print_message("note", f"each line is the {', or '.join(identities)}.")
    without_id_count = 0
    for event_key in read_finding_ids(start_spark(), sources, finding):
        if event_key is None:
            without_id_count += 1
        else:
            print(format_exact_id(event_key))
    if without_id_count:
        warnings.append(
            f"the list lacks {format_count(without_id_count, 'record')} whose id cannot be read. Name the id with "
            "--by, or give the formats of the records with --conf."
        )
    return warnings


def _find_finding(findings: Sequence[Finding], prefix: str) -> Finding:
    if len(matches := match_id(findings, prefix)) != 1:
        raise UsageError(
            f"{sanitise(prefix)!r} does not identify one finding of the run. Give at least the first "
            f"{MIN_ID_LENGTH} characters of an id that show lists."
        )
    return matches[0]


@contextmanager
def _explain_failed_task() -> Iterator[None]:
    """A task fails if a log cannot be read, or no longer has the records."""
    try:
        with silence_query_log():
            yield
    except (PythonException, Py4JJavaError) as error:
        raise AuditError(f"the logs could not be read again: {find_root_cause(error)}") from error
