"""The command `fetch`: keeps a copy of a running cluster for a later audit. It needs no JVM."""

import json

from jobs import lock
from jobs.progress import show_progress
from pipeline.bronze.cluster.fetch.cluster import FetchProgress, FetchResult, fetch_cluster
from pipeline.bronze.cluster.fetch.folder import CopyFolder
from pipeline.bronze.cluster.topic_scope import fit_scope
from pipeline.bronze.coverage.fetches.fetched_copies import (
    describe_fetch,
    list_failures,
    list_limits,
)
from pipeline.bronze.coverage.fetches.topic_scope import list_unknown_positions
from pipeline.model.errors import AuditError, UsageError
from pipeline.model.escaping import quote_words
from pipeline.model.installation import get_launcher
from pipeline.model.text import format_count, format_size, sanitise
from pipeline.report.scope_text import NOT_ON_REDPANDA, name_scope
from pipeline.settings.config import Config
from pipeline.storage import store

INCOMPLETE = 3
_LACKS_PAYLOADS = (
    "the settings compare the contents of records, but this copy has only batch headers. To run those checks, "
    "fetch again with --payloads"
)


def run(config: Config, style: str, wait_s: float, conf: str | None = None) -> int:
    """Returns 0 for a complete copy, and 3 if a partition or a part of the visit is missing."""
    if config.cluster.bootstrap_server is None:
        raise UsageError("fetch needs --bootstrap-server HOST:PORT")
    root = config.output
    progress = FetchProgress()
    try:
        CopyFolder(root)  # It refuses a foreign folder before the lock writes into it.
        with (
            lock.hold(root, wait_s),
            show_progress(lambda: (progress.done_offsets, progress.total_offsets)) as begin_stage,
        ):
            progress.begin_stage = begin_stage
            result = fetch_cluster(config, store.normalise(root), progress)
    except OSError as error:
        raise AuditError(f"{root} cannot be written: {error.strerror or error}") from None
    missing = [*map(str, list_failures(result.notes)), *result.visit.doubts]
    for notes in result.notes[:1]:
        missing += map(str, list_unknown_positions(notes.positions))
    _show(result, fit_scope(config, result.visit.cluster_id), missing, style, conf)
    return INCOMPLETE if missing else 0


def _show(
    result: FetchResult, config: Config, missing: list[str], style: str, conf: str | None
) -> None:
    root = config.output
    partitions = len({log.task.partition.key for log in result.logs})
    stored_bytes = sum(file.size_bytes for log in result.logs for file in log.state.segments)
    notes = list(describe_fetch(result.notes))
    limits = list_limits(result.notes, [result.visit])
    if (config.deep or config.compares_payloads) and not config.cluster.payloads:
        limits.append(_LACKS_PAYLOADS)
    if result.visit.is_redpanda:
        limits.append(NOT_ON_REDPANDA.text)
    if config.is_topic_scope:
        topics = sorted({log.task.partition.topic for log in result.logs})
        notes.insert(0, f"{name_scope(topics)}: {', '.join(topics) or 'none'}")
    if style == "json":
        sizes = {"fetched_bytes": result.fetched_bytes, "stored_bytes": stored_bytes}
        fields = {
            "output": root,
            "audit_scope": config.scope,
            "partitions": partitions,
            **sizes,
        }
        print(json.dumps(fields | {"notes": notes, "limits": limits, "missing": missing}, indent=2))
        return
    settings = f" --conf {quote_words(conf)}" if conf else ""
    lines = [
        f"{'INCOMPLETE' if missing else 'COMPLETE'}: The command fetched {format_size(result.fetched_bytes)}. "
        f"The copy now has {format_count(partitions, 'partition')} and takes {format_size(stored_bytes)}.",
        *(f"Missing   {text}" for text in missing),
        *(f"Note      {text}" for text in limits),
        *(f"Fetched   {text}" for text in notes),
        f"Next      {get_launcher()} --input {quote_words(root)}{settings}",
    ]
    print("\n".join(map(sanitise, lines)))
