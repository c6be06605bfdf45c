"""Turns an unforeseen error into one line for the terminal, and keeps its trace in Spark's log."""

from __future__ import annotations

import re
import tempfile
import traceback
from pathlib import Path

from pipeline.model.credentials import redact_message
from pipeline.model.text import sanitise
from pipeline.storage import store

LOG = "spark.log"
_CAUSE = re.compile(
    r"(?:Caused by: |: )?(?:[\w$]+\.)*([\w$]*(?:Error|Exception|Invalid)): (?!Traceback)(.+)"
)
"""Matches the line of a Java or Python trace that names an exception. Py4J puts a colon before the first."""


def place_log(output: str) -> Path:
    """Returns where the log grows during a run: in the output, or in a new temporary folder for an object store."""
    if store.is_remote(output):
        return Path(tempfile.mkdtemp(prefix="audit-log-"), LOG)
    return Path(store.join(output, LOG))


def describe(error: Exception, log: Path) -> str:
    """Appends the trace to the log if possible, and returns one line for the terminal."""
    where = f"The details are in {sanitise(str(log))}"
    try:
        with log.open("a", encoding="utf-8", errors="backslashreplace") as sink:
            sink.write(redact_message("".join(traceback.format_exception(error))))
    except OSError as log_error:
        reason = log_error.strerror or log_error
        where = f"The details could not be written to {sanitise(str(log))}: {reason}"
    return f"{_find_root_cause(error).rstrip('.: ')}. {where}"


def _find_root_cause(error: Exception) -> str:
    """Returns the innermost cause. Spark's errors carry the traces of its JVM and workers in their text."""
    lines = redact_message(str(error)).strip().splitlines() or [""]
    causes = [match for line in lines[1:] if (match := _CAUSE.match(line))]
    if causes:
        return sanitise(f"{causes[-1][1]}: {causes[-1][2]}"[:300])
    return sanitise(f"{type(error).__name__}: {lines[0]}"[:300])
