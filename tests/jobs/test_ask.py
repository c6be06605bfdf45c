"""Answers in SQL on a terminal: a table where it fits, else row by row."""

import pytest

from jobs.sql import format_table, format_to_width

CELLS = [["topic", "why"], ["orders", "two producers wrote"], ["payments", ""]]


def test_a_table_that_fits_stays_one() -> None:
    lines = format_table(CELLS)
    assert lines == ["topic     why", "orders    two producers wrote", "payments"]
    assert format_to_width(CELLS, 29) == lines


def test_a_wide_table_is_printed_row_by_row() -> None:
    assert format_to_width(CELLS, 20) == [
        "topic  orders",
        "why    two producers",
        "       wrote",
        "",
        "topic  payments",
        "why",
    ]
    assert format_to_width([["topic"], ["o" * 30]], 20) == ["topic  " + "o" * 30], "for copying"


@pytest.mark.parametrize(
    ("width", "expected"), [(20, ["topic  why", "(no row)"]), (5, ["(no row)"])]
)
def test_no_row(width: int, expected: list[str]) -> None:
    assert format_to_width(CELLS[:1], width) == expected
