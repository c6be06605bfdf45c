"""Runs a team's own suites of Great Expectations on the tables of a run, in Spark.

The results are kept in the summary, so that `gate` needs no Spark to count them again.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections import Counter
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from pipeline.gate.library import gx

# isort: split
from great_expectations.expectations.expectation_configuration import ExpectationConfiguration

from pipeline.gate.checkpoint import RESULT_FORMAT, create_context, describe_crash, find_crash
from pipeline.gate.result import Checked, Outcome, Validation
from pipeline.model.errors import ConfigError
from pipeline.model.grouping import group_rows
from pipeline.model.text import format_count, sanitise
from pipeline.settings.sections import TABLES, Suite
from schemas.table import Table

if TYPE_CHECKING:
    from great_expectations.datasource.fluent.interfaces import Batch
    from pyspark.sql import DataFrame, Row

_COLUMN_ARGUMENTS = ("column", "column_A", "column_B", "column_list")
_TEXT_ARGUMENTS = re.compile(r"regex|pattern|value_(pairs_)?set|query|row_condition")
_PSEUDONYMS = re.compile(
    r"(transactional|group|member|client|instance)_id|host|application", re.IGNORECASE
)
_SELECTED_COLUMNS = re.compile(
    r"\A\s*SELECT\s+\w+(\s*,\s*\w+)*\s+(?=FROM\b)(?!.*\b(INTERSECT|EXCEPT|MINUS)\b)",
    re.IGNORECASE | re.DOTALL,
)
"""The columns that a query only shows."""
_MAX_QUOTED = 200
ROWS_SHOWN = 5
_NAMING_COLUMNS = ("transactional_id", "group_id", "topic", "partition")
_SQL = "unexpected_rows_expectation"
_QUERY = "unexpected_rows_query"


class LoadedSuite(NamedTuple):
    """A suite whose expectations have the name of their test case in `meta`. `digest` changes with file and table."""

    table: str
    digest: str
    suite: gx.ExpectationSuite


def load_suites(settings: Sequence[Suite], *, is_redacted: bool = False) -> list[LoadedSuite]:
    """Reads files as Great Expectations 1 or 0.18 writes them. Raises `ConfigError`."""
    create_context()  # A suite belongs to the current context.
    names: Counter[str] = Counter()
    return [_load_suite(entry, names, is_redacted) for entry in settings]


def _load_suite(entry: Suite, names: Counter[str], is_redacted: bool) -> LoadedSuite:
    place = entry.file
    try:
        content = Path(entry.file).read_bytes()
        document = json.loads(content)
        if not isinstance(document, dict) or not document.get("expectations"):
            raise ValueError(
                "the file must contain a suite with at least one entry in 'expectations'"
            )
        title = document.get("name") or document.get("expectation_suite_name") or "suite"
        title = "suites.{}.{}".format(re.sub(r"[^\w-]+", "_", title)[:80], entry.table)
        expectations = []
        for number, written in enumerate(document["expectations"], 1):
            place = f"{entry.file}: expectation {number}"
            kind, arguments = (
                written.get("type") or written.get("expectation_type"),
                written.get("kwargs", {}),
            )
            if is_redacted and _compares_names(arguments):
                raise ValueError(
                    "with redact: true, ids are pseudonyms and cannot be compared with texts. A query may name "
                    "them only in a plain list of columns after its first SELECT"
                )
            name = ":".join([f"{title}.{kind}", *_list_columns(arguments)])
            names[name] += 1
            meta = {"name": name if names[name] == 1 else f"{name}:{names[name]}"}
            arguments = {key: value for key, value in arguments.items() if key != "result_format"}
            configuration = ExpectationConfiguration(
                kind, arguments, meta=meta, description=written.get("description")
            )
            expectations.append(configuration.to_domain_obj())
        suite = gx.ExpectationSuite(title, expectations, document.get("suite_parameters"))
    except Exception as error:  # The library has no common class for mistakes in a suite.
        reason = getattr(error, "strerror", None) or " ".join(str(error).split())[:300]
        raise ConfigError(sanitise(f"gate.suites: {place}: {reason}")) from None
    return LoadedSuite(
        entry.table, hashlib.sha256(entry.table.encode() + content).hexdigest(), suite
    )


def _list_columns(arguments: Mapping[str, Any]) -> Iterator[str]:
    for value in filter(None, map(arguments.get, _COLUMN_ARGUMENTS)):
        yield from value if isinstance(value, list) else [value]


def _compares_names(arguments: Mapping[str, Any]) -> bool:
    if isinstance(query := arguments.get(_QUERY), str):
        arguments = {**arguments, _QUERY: _SELECTED_COLUMNS.sub("", query)}
    has_texts = any(value and _TEXT_ARGUMENTS.search(name) for name, value in arguments.items())
    return has_texts and bool(_PSEUDONYMS.search(json.dumps(arguments)))


def run_suites(
    suites: Sequence[LoadedSuite], read_table: Callable[[Table], DataFrame]
) -> list[Validation]:
    """Returns `suites` for the summary: the name and digest of each, with its `results` or the reason for none."""
    source = create_context().data_sources.add_spark("audit", persist=False)
    entries: list[Validation] = []
    for number, (table, digest, suite) in enumerate(suites):
        entry: dict[str, object] = {"name": suite.name, "digest": digest}
        rows = read_table(TABLES[table]).select(*TABLES[table].add_code_names().names)
        try:
            whole = source.add_dataframe_asset(str(number)).add_batch_definition_whole_dataframe(
                table
            )
            results = {
                result["expectation_config"]["meta"]["name"]: result
                for result in _validate(whole.get_batch({"dataframe": rows}), suite, TABLES[table])
            }
            entry["results"] = [results[(each.meta or {})["name"]] for each in suite.expectations]
        except Exception as error:
            entry["reason"] = describe_crash(error)
        entries.append(entry)
    return entries


def _validate(batch: Batch, suite: gx.ExpectationSuite, table: Table) -> Iterator[Validation]:
    """The library returns the rows of a query only in a format that would fetch all values of other expectations."""
    by_kind = group_rows(
        suite.expectations, lambda expectation: expectation.expectation_type == _SQL
    )
    for is_sql, expectations in by_kind.items():
        validated = batch.validate(
            gx.ExpectationSuite(suite.name, expectations, suite.suite_parameters),
            result_format="COMPLETE"
            if is_sql
            else {**RESULT_FORMAT, "include_unexpected_rows": True},
            expectation_parameters=suite.suite_parameters,
        )
        for result in validated.results:
            # The rows are taken out first, because they may have values that the library cannot write as JSON.
            details = result.result.get("details", {}) if is_sql else result.result
            rows = (details.pop("unexpected_rows", None) or [])[:ROWS_SHOWN]
            validation = _drop_varying_parts(result.to_json_dict())
            checked = _list_columns(validation["expectation_config"]["kwargs"])
            columns = None if is_sql else {*_NAMING_COLUMNS, *table.key, *checked}
            yield {**validation, "rows": [_format_row(row, columns) for row in rows]}


def _format_row(row: Mapping[str, object] | Row, columns: Container[str] | None) -> str:
    """Without `columns`, the text has all of them."""
    # Older versions of Great Expectations return Spark's own rows.
    cells = row if isinstance(row, Mapping) else row.asDict()
    return ", ".join(
        f"{name}={_quote(value)}"
        for name, value in cells.items()
        if columns is None or name in columns
    )


def _drop_varying_parts(result: Validation) -> Validation:
    """Leaves out stack traces and ids, and cuts the lists that grow with a table."""
    configuration = result["expectation_config"]
    crash = find_crash(result)
    arguments = {key: value for key, value in configuration["kwargs"].items() if key != "batch_id"}
    return {
        "success": result["success"],
        "expectation_config": {
            "type": configuration["type"],
            "kwargs": arguments,
            "meta": configuration["meta"],
            "description": configuration.get("description"),
        },
        "result": {
            key: value[:_MAX_QUOTED] if isinstance(value, list) else value
            for key, value in result["result"].items()
            if key != "details"
        },
        "exception_info": {
            "raised_exception": bool(crash),
            "exception_message": crash and crash.strip().partition("\n")[0][:300],
            "exception_traceback": None,
        },
    }


def judge_suites(settings: Sequence[Suite], stored: Sequence[Validation]) -> list[Checked]:
    """Returns a check for each expectation. Settings without suites keep those of the audit."""
    checks = []
    entries = list(stored)
    if settings:
        unused = list(stored)
        entries = []
        for _, digest, suite in load_suites(settings):
            reason = "the audit did not have this suite file. Audit the logs again with the current settings"
            same = [entry for entry in stored if entry["digest"] == digest]
            entries.append(same[0] if same else {"name": suite.name, "reason": reason})
            unused = [entry for entry in unused if entry["name"] != suite.name]
        promise = "the audit ran this suite, but the current settings do not include it"
        checks += [Checked(entry["name"], promise, "not_asked") for entry in unused]
    for entry in entries:
        if "reason" in entry:
            checks.append(
                Checked(entry["name"], "the suite passes", "unknown", 1, (entry["reason"],))
            )
        checks += map(_judge_result, entry.get("results", ()))
    return checks


def _judge_result(validation: Validation) -> Checked:
    configuration = validation["expectation_config"]
    result = validation["result"]
    name = sanitise(configuration["meta"]["name"])
    arguments = ", ".join(
        f"{key} {_quote(value)}" for key, value in sorted(configuration["kwargs"].items())
    )
    promise = sanitise(
        configuration["description"] or f"{configuration['type'].replace('_', ' ')}: {arguments}"
    )

    def answer(outcome: Outcome, offences: int, *lines: str) -> Checked:
        return Checked(name, promise, outcome, offences, tuple(map(sanitise, lines)), validation)

    if crash := find_crash(validation):
        return answer("unknown", 1, crash)
    if validation["success"] is True:
        return answer("passed", 0)
    count = result.get("unexpected_count")
    values = result.get("partial_unexpected_list")
    if configuration["type"] == _SQL:
        count = result["observed_value"]
        observed = f"not met by {format_count(count, 'row')}"
    elif count and "element_count" in result:
        observed = f"not met by {count:,} of {format_count(result['element_count'], 'row')}"
    elif "observed_value" in result and result["observed_value"] is None and not values:
        return answer("unknown", 1, "the table has no value to check")
    else:
        observed = f"found {_quote(values or result.get('observed_value'))}"
    table = ".".join(name.split(".")[2:4])
    # An aggregate has no rows, and neither has a result that a release up to 1.5 stored.
    examples = validation.get("rows") or dict.fromkeys(
        f"unexpected: {_quote(value)}" for value in values or ()
    )
    return answer("failed", count or 1, f"{table}: {promise}; {observed}", *examples)


def _quote(value: object) -> str:
    try:
        text = json.dumps(value, ensure_ascii=False, sort_keys=True, default=str)
    except TypeError:  # JSON has no form for a map whose keys are dates, for example.
        text = repr(value)
    return text if len(text) <= _MAX_QUOTED else f"{text[:_MAX_QUOTED]}..."
