"""Runs the commands of `docs/faq.md` and puts what they print below them: `python -m tools.answers`.

A block that begins with `$ ` holds commands and their output. A comment `<!-- lines 1-12, 20 -->` above it says
which lines of the output the page shows; left-out ones are `...`. Tests compare the page with what it would be.
"""

from __future__ import annotations

import io
import re
import shlex
import tempfile
from contextlib import redirect_stdout
from itertools import pairwise
from pathlib import Path

from pyspark.sql import SparkSession

from jobs import show, sql
from pipeline import audit, catalog
from pipeline.settings.config import Config
from pipeline.spark import session

ROOT = Path(__file__).resolve().parents[1]
PAGE = ROOT / "docs" / "faq.md"
BLOCK = re.compile(
    r"(?P<head>(?:<!-- lines (?P<lines>[\d, -]+) -->\n)?```console\n)"
    r"\$ (?P<command>[^\"\n]*(?:\"[^\"]*\")?[^\"\n]*)\n(?P<said>[\s\S]*?)```"
)

PREPARED = re.compile(r"^for each in (.*); do$", re.MULTILINE)
"""Numbers of the recordings that the page audits first."""


class Answers:
    """Runs commands of the page within one session; each audit once.

    Args:
        spark: The session.
        root: Where outputs go in place of the page's `audits`.
    """

    def __init__(self, spark: SparkSession, root: Path) -> None:
        self._spark, self._root = spark, root
        self._opened = self._run_id = ""

    def page(self, text: str) -> str:
        """The page with the output of now."""
        commands = {match["command"] for match in BLOCK.finditer(text)}
        # Those of one output one after the other: its tables are opened once.
        outputs = {command: self.run(command) for command in sorted(commands)}

        def render_block(match: re.Match[str]) -> str:
            lines = _select_lines(outputs[match["command"]], match["lines"])
            shown = "".join(f"{line}\n" for line in lines)
            return f"{match['head']}$ {match['command']}\n{shown}```"

        return BLOCK.sub(render_block, text)

    def run(self, command: str) -> list[str]:
        """What a command prints.

        Raises:
            ValueError: a command of a kind that the page does not use.
        """
        words = [
            str(self._root / word.removeprefix("audits/")) if word.startswith("audits/") else word
            for word in shlex.split(command)
        ]
        options = dict(pairwise(words))
        if words[:2] == ["./spark-submit.sh", "--input"]:
            audit.run(
                self._spark, Config(inputs=(str(ROOT / words[2]),), output=options["--output"])
            )
            return []
        if words[:2] == ["./spark-submit.sh", "show"]:
            printed = io.StringIO()
            with redirect_stdout(printed):
                show.run(words[2], options["--output"])
            return printed.getvalue().splitlines()
        if words[:3] == ["./spark-submit.sh", "sql", "--output"]:
            if words[3] != self._opened:
                self._run_id = catalog.open_tables(self._spark, words[3]) or ""
                self._opened = words[3]
            query = sql.resolve_question(words[4])
            return sql.format_table(sql.collect_cells(self._spark, query, run_id=self._run_id))
        raise ValueError(f"the page may not use this command: {command}")


def _select_lines(lines: list[str], wanted: str | None) -> list[str]:
    """The lines that a page shows: all, or ranges counted from 1 with `...` between them."""
    if wanted is None:
        return lines
    shown: list[str] = []
    last = 0
    for part in wanted.split(","):
        first, _, end = part.strip().partition("-")
        if int(first) > last + 1:
            shown.append("...")
        shown += lines[int(first) - 1 : int(end or first)]
        last = int(end or first)
    return [*shown, "..."] if last < len(lines) else shown


def main() -> None:
    """Write the page."""
    text = PAGE.read_text(encoding="utf-8")
    named = PREPARED.search(text)
    if named is None:
        raise ValueError(f"{PAGE} does not say which recordings are audited first")
    with tempfile.TemporaryDirectory() as folder:
        answers = Answers(session.build(input_bytes=0), Path(folder))
        for name in named[1].split():
            (logs,) = (ROOT / "tests" / "recordings").glob(f"{name}-*/logs")
            answers.run(f"./spark-submit.sh --input {logs} --output audits/{name}")
        text = answers.page(text)
    PAGE.write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main()
