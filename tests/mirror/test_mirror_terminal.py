"""The tables that `mirror` prints in 80 columns."""

import io

from pipeline.mirror.report.terminal import _print_grid
from pipeline.mirror.report.texts import Grid
from pipeline.report.screen import make_console


def print_rows(*rows):
    stream = io.StringIO()
    _print_grid(make_console(stream), Grid(["Topic", "Target", "Lost"], list(rows), range(2, 3)))
    return stream.getvalue().splitlines()[2:]


def test_a_cell_that_does_not_fit_breaks_between_its_words():
    name = "n" * 33
    first, second = print_rows([f"{name} (by key)", "t" * 36, "1,000"])
    assert first.split() == [name, "t" * 36, "1,000"]
    assert second == "(by key)"


def test_a_long_name_goes_on_in_the_next_line_and_stays_text():
    name = "[bold]" + "n" * 100
    lines = print_rows([name, "t", "7"])
    assert "".join(line.split()[0] for line in lines) == name
    assert max(map(len, lines)) == 80
