"""Makes the tables of limits and of doubts in `concepts/limits.md`. Their words are in `limits.yaml`."""

import re
from collections.abc import Mapping
from enum import StrEnum
from pathlib import Path

import yaml

from pipeline.bronze.coverage.doubts import DoubtKind
from pipeline.model.limits import Limit

_WORDS = Path(__file__).with_suffix(".yaml")
_COLUMNS: dict[type[StrEnum], dict[str, str]] = {
    Limit: {"counts": "It counts", "unnoticed": "What can go unnoticed", "remedy": "What helps"},
    DoubtKind: {"meaning": "Meaning", "remedy": "What to do"},
}


def update_page(text: str) -> str:
    """Replaces the two tables, and keeps the rest of the page."""
    words = yaml.safe_load(_WORDS.read_text(encoding="utf-8"))
    for enum in _COLUMNS:
        comment = f"<!-- Generated from {enum.__name__} and tools/limits.yaml. -->"
        table = re.search(rf"{re.escape(comment)}\n\n((?:\|.*\n)+)", text)
        if table is None:
            raise ValueError(f"concepts/limits.md must have a table below {comment}")
        text = text.replace(table[1], render_table(enum, words[enum.__name__]))
    return text


def render_table(enum: type[StrEnum], rows: Mapping[str, Mapping[str, str]]) -> str:
    """Returns one row for each member of the enum, in the order of `rows`."""
    if names := rows.keys() ^ {member.value for member in enum}:
        raise ValueError(
            f"tools/limits.yaml and {enum.__name__} differ in {', '.join(sorted(names))}"
        )
    columns = _COLUMNS[enum]
    lines = [f"| Kind | {' | '.join(columns.values())} |", "|---|" + "---|" * len(columns)]
    for name, cells in rows.items():
        lines.append(f"| `{name}` | {' | '.join(cells[column] for column in columns)} |")
    return "\n".join([*lines, ""])
