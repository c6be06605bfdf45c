"""The manual has a row for each kind of limit and of doubt."""

import pytest

from pipeline.bronze.coverage.doubts import DoubtKind
from pipeline.model.limits import Limit
from tools import generate, limits


def test_each_kind_has_one_row():
    page = (generate.DOCS / "concepts/limits.md").read_text(encoding="utf-8")
    assert [kind for kind in (*Limit, *DoubtKind) if page.count(f"\n| `{kind}` |") != 1] == []


def test_a_missing_and_an_unknown_kind_are_named():
    rows = {kind: {} for kind in Limit if kind is not Limit.LOG_ENDS} | {"misspelt": {}}
    with pytest.raises(ValueError, match="log_ends, misspelt"):
        limits.render_table(Limit, rows)
