"""Writes the Data Docs of Great Expectations for everything that the gate checked."""

import tempfile
from collections import defaultdict
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from pipeline.gate.library import gx

# isort: split
from great_expectations.core import (
    ExpectationSuiteValidationResult,
    ExpectationValidationResult,
    RunIdentifier,
)
from great_expectations.data_context.types.resource_identifiers import (
    ExpectationSuiteIdentifier,
    ValidationResultIdentifier,
)
from great_expectations.expectations.expectation_configuration import ExpectationConfiguration

from pipeline.gate.checkpoint import create_context
from pipeline.gate.result import Checked
from pipeline.model.errors import AuditError
from pipeline.model.text import sanitise
from pipeline.storage import store, threads
from pipeline.storage.ownership import DATA_DOCS_FILES

_FOLDER = "data_docs"
_AS_TEXT = str.maketrans({sign: f"&#{ord(sign)};" for sign in "&<>\"'`$[]{}*\\"})
"""The library puts descriptions and unexpected values into HTML, Markdown and templates as they are."""


def write_data_docs(checks: Sequence[Checked], run_folder: str, run_id: str, as_of_ms: int) -> str:
    """Writes a page for each layer, the record rules and each suite. Returns the index's path in the run's folder."""
    pages: dict[str, list[ExpectationValidationResult]] = defaultdict(list)
    for check in checks:
        if check.outcome != "not_asked":
            words = check.name.split(".")
            pages[".".join(words[: 4 if words[0] == "suites" else 1])].append(_to_result(check))
    run = RunIdentifier(run_id, datetime.fromtimestamp(as_of_ms // 1000, UTC))
    with tempfile.TemporaryDirectory() as site:
        context = create_context()
        backend = {"class_name": "TupleFilesystemStoreBackend", "base_directory": site}
        settings: Any = {
            "class_name": "SiteBuilder",
            "show_how_to_buttons": False,
            "store_backend": backend,
            "site_index_builder": {"class_name": "DefaultSiteIndexBuilder"},
        }
        context.add_data_docs_site("audit", settings)
        for name, results in pages.items():
            configurations = filter(None, (result.expectation_config for result in results))
            expectations = [configuration.to_domain_obj() for configuration in configurations]
            context.suites.add(gx.ExpectationSuite(name, expectations))
            key = ValidationResultIdentifier(ExpectationSuiteIdentifier(name), run, "audit")
            context.validation_results_store.set(key, _combine(name, results, run))
        context.build_data_docs()
        # The library only logs a page that it cannot render.
        if len(list(Path(site, "validations").rglob("*.html"))) != len(pages):
            raise AuditError(
                "Great Expectations could not render the Data Docs. Run the command without --data-docs."
            )
        folder = store.join(run_folder, _FOLDER)
        store.remove_files(folder, DATA_DOCS_FILES)

        def upload(file: Path) -> None:
            store.write_bytes(store.join(folder, *file.relative_to(site).parts), file.read_bytes())

        threads.map_requests(upload, filter(Path.is_file, Path(site).rglob("*")), folder)
    return f"{_FOLDER}/index.html"


def _to_result(check: Checked) -> ExpectationValidationResult:
    """A team's expectation keeps its own result. Any other check is shown as its number of violations."""
    if check.validation is not None and check.outcome != "unknown":
        configuration = dict(check.validation["expectation_config"])
        configuration["description"] = _escape(configuration["description"])
        result = _escape(check.validation["result"])
    else:
        evidence = list(check.evidence[:3])
        if check.outcome == "unknown":
            evidence.insert(0, "could not be checked")
        configuration = {
            "type": "expect_table_row_count_to_equal",
            "kwargs": {"value": 0},
            "description": _escape(f"{check.name}: {check.promise}"),
        }
        result = {"observed_value": _escape("; ".join(evidence) or "no violation")}
    return ExpectationValidationResult(
        check.outcome == "passed", ExpectationConfiguration(**configuration), result
    )


def _escape(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {key: _escape(member) for key, member in value.items()}
    if isinstance(value, list):
        return list(map(_escape, value))
    return sanitise(value).translate(_AS_TEXT) if isinstance(value, str) else value


def _combine(
    name: str, results: list[ExpectationValidationResult], run: RunIdentifier
) -> ExpectationSuiteValidationResult:
    passed = sum(bool(result.success) for result in results)
    return ExpectationSuiteValidationResult(
        success=passed == len(results),
        results=results,
        suite_name=name,
        statistics={
            "evaluated_expectations": len(results),
            "successful_expectations": passed,
            "unsuccessful_expectations": len(results) - passed,
            "success_percent": 100 * passed / len(results),
        },
        meta={
            "run_id": run,
            "great_expectations_version": gx.__version__,
            "active_batch_definition": {"data_asset_name": name},
        },
    )
