"""Says what of a stored run can be read again: where its logs came from, and which ranges they still have."""

import os
import re
from dataclasses import replace
from typing import NamedTuple

from pipeline.bronze.inputs.input_check import is_relative, resolve_local_path
from pipeline.bronze.inputs.remote import is_remote
from pipeline.model.affected_range import RangeKind
from pipeline.model.errors import UsageError
from pipeline.model.finding import Finding
from pipeline.model.manual import cite_page
from pipeline.model.summary import Summary
from pipeline.model.text import sanitise
from pipeline.report.range_text import format_range
from pipeline.report.words import join_some

HOLDS_CANDIDATES = "holds candidates, some of which may not be affected"
_ADDRESSES = re.compile(r"(\w+://)?[^/]+:\d+(,.*)?")


class AuditedSource(NamedTuple):
    """Either the paths of a copy, or the address of a cluster."""

    inputs: tuple[str, ...]
    bootstrap_server: str | None


def find_source(summary: Summary, how_to_pass: str) -> AuditedSource:
    """Takes a run that is not redacted. `how_to_pass` shows how the caller names a copy that has moved."""
    paths = tuple(summary["input"]["paths"])
    is_address = "fetched" in summary["coverage"] and _ADDRESSES.fullmatch(paths[0])
    if is_address and not os.path.exists(paths[0]):
        return AuditedSource((), paths[0])
    folder = summary["input"].get("working_folder") or ""
    paths = tuple(os.path.join(folder, path) if is_relative(path) else path for path in paths)
    for path in paths:
        if not is_remote(path) and not os.path.exists(resolve_local_path(path)):
            raise UsageError(
                sanitise(
                    f"run {summary['run_id']} read its logs from {path}, which does not exist from here. "
                    f"Pass the present path of that copy: {how_to_pass}."
                )
            )
    return AuditedSource(paths, None)


def keep_readable(finding: Finding) -> tuple[Finding, str]:
    """Drops the ranges that are gone. Returns a warning too, because a part must not pass for the whole damage."""
    name = f"finding {finding.finding_id[:12]}"
    if not finding.ranges:
        raise UsageError(
            f"{name} names no records. Either the logs show no offsets for it, or release 1.2.0 or earlier found it."
        )
    kept = [span for span in finding.ranges if span.is_readable is not False]
    doubtful = [span for span in finding.ranges if not (span.is_readable and span.is_exact)]
    limits = [format_range(span) for span in doubtful]
    if not kept:
        raise UsageError(f"the records of {name} cannot be read: {join_some(limits, '; ')}.")
    if not limits:
        return finding, ""
    doubt = f"may lack records of {name}, or hold others too"
    if all(span.is_readable and span.kind is RangeKind.CANDIDATE for span in doubtful):
        doubt = f"for {name} {HOLDS_CANDIDATES}"
    return replace(finding, ranges=kept), (
        f"the result {doubt}: {join_some(limits, '; ')}. "
        f"Read {cite_page('guides/repair.md')} before you send any of them again."
    )
