"""Reads the manual's pages of the tables."""

import re
from pathlib import Path

REFERENCE = Path(__file__).parents[2] / "docs" / "reference"


def read_documented_columns(table):
    """Returns the row that describes each column of a table, by name. It is None if the page only names the column."""
    page = (REFERENCE / f"{table.layer}-tables.md").read_text(encoding="utf-8")
    sections = {text.partition("\n")[0]: text for text in page.split("\n## ")}
    section = sections[table.full_name]
    rows = _find_rows(section)
    for name in _find_names(section, "[Shared columns]"):
        rows[name] = _find_rows(sections["Shared columns"])[name]
    return rows | dict.fromkeys(_find_names(section, "Columns:"))


def _find_names(section, label):
    lines = [line for line in section.splitlines() if line.startswith(label)]
    return re.findall(r"`(\w+)`", " ".join(lines))


def _find_rows(section):
    return dict(re.findall(r"^\| `(\w+)` \| (.*)", section, re.MULTILINE))
