"""The JSON files of a run."""

from __future__ import annotations

import json
import os
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from pipeline.storage import store
from schemas.gold import FINDING


def format_finding_lines(findings: Iterable[dict[str, Any]]) -> Iterator[str]:
    """Returns a line for each finding, with the columns of `gold.finding` in their order."""
    return (
        json.dumps({name: finding.get(name) for name in FINDING.names}, ensure_ascii=False) + "\n"
        for finding in findings
    )


def write_json(path: str | Path, value: dict[str, Any]) -> None:
    """Writes a JSON object with sorted keys, whole or not at all."""
    text = json.dumps(value, indent=1, sort_keys=True, ensure_ascii=False) + "\n"
    store.write_files(store.parent(str(path)), {os.path.basename(path): [text]})
