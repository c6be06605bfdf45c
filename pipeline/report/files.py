"""The JSON files of a run."""

import json
import os
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from pipeline.model.finding import Finding
from pipeline.storage import store


def format_finding_lines(findings: Iterable[Finding], run_id: str) -> Iterator[str]:
    """Returns a line for each finding, with the columns of `gold.finding` in their order."""
    return (json.dumps(finding.to_row(run_id), ensure_ascii=False) + "\n" for finding in findings)


def write_json(path: str | Path, value: Mapping[str, object]) -> None:
    """Writes a JSON object with sorted keys, whole or not at all."""
    text = json.dumps(value, indent=1, sort_keys=True, ensure_ascii=False) + "\n"
    store.write_files(store.parent(str(path)), {os.path.basename(path): [text]})
