"""Reads the manual's pages of the tables."""

import re
from pathlib import Path

REFERENCE = Path(__file__).parents[2] / "docs" / "reference"


def read_documented_columns(table):
    """Returns the row that describes each column of a table, by name. Follows the link to shared columns."""
    page = (REFERENCE / f"{table.layer}-tables.md").read_text(encoding="utf-8")
    sections = {_make_anchor(text.partition("\n")[0]): text for text in page.split("\n## ")}
    section = sections[_make_anchor(table.full_name)]
    rows = _find_rows(section)
    for anchor, names in re.findall(r"\]\(#([\w-]+)\): (`.*`)$", section, re.MULTILINE):
        shared_rows = _find_rows(sections[anchor])
        rows |= {name: shared_rows[name] for name in re.findall(r"\w+", names)}
    return rows


def _make_anchor(heading):
    return heading.lower().replace(".", "").replace(" ", "-")


def _find_rows(section):
    return dict(re.findall(r"^\| `(\w+)` \| (.*)", section, re.MULTILINE))
