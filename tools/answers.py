"""Runs the commands that the manual quotes, and puts what they print below them: `python -m tools.answers`.

A `console` block holds a command and its output. A comment `<!-- lines 1-12, 20 -->` above it says which lines of the
output the page shows; left-out ones are `...`. Tests compare each page with what it would be.
"""

import io
import re
import shlex
import tempfile
from contextlib import redirect_stdout
from itertools import pairwise
from pathlib import Path

from jobs import cli
from pipeline.spark import session

ROOT = Path(__file__).resolve().parents[1]
PAGES = tuple(
    ROOT / "docs" / name
    for name in (
        "guides/tutorial.md",
        "guides/my-data.md",
        "guides/offset-race.md",
        "guides/applications.md",
    )
)
BLOCK = re.compile(
    r"(?P<head>(?:<!-- lines (?P<lines>[\d, -]+) -->\n)?```console\n)"
    r"\$ (?P<command>[^\"\n]*(?:\"[^\"]*\")?[^\"\n]*)\n(?P<said>[\s\S]*?)```"
)
_PREPARED = re.compile(r"^for each in (.*); do$", re.MULTILINE)
"""Numbers of the recordings that a page audits first."""
_SETTINGS = re.compile(r"`([\w-]+\.yaml)`:\n\n```yaml\n(.*?)```", re.DOTALL)
"""The name and the content of a file that the reader is told to write."""


def refresh_page(text: str, folder: Path) -> str:
    """Runs the commands of a page in their order, and returns the page with their output.

    The commands use the running Spark session, and write only into `folder`.
    """
    for name, content in _SETTINGS.findall(text):
        (folder / name).write_text(content, encoding="utf-8")
    for number in " ".join(_PREPARED.findall(text)).split():
        (logs,) = (ROOT / "tests" / "recordings").glob(f"{number}-*/logs")
        run_command(f"./spark-submit.sh --input {logs} --output audits/{number}", folder)

    def render_block(match: re.Match[str]) -> str:
        lines = _select_lines(run_command(match["command"], folder), match["lines"])
        shown = "".join(f"{line}\n" for line in lines)
        return f"{match['head']}$ {match['command']}\n{shown}```"

    return BLOCK.sub(render_block, text)


def run_command(command: str, folder: Path) -> list[str]:
    """Returns what a command prints, as if `folder` were the clone.

    Raises:
        ValueError: The command did not reach a verdict or an answer.
    """
    words = shlex.split(command)
    if "--output" not in words:
        words += ["--output", "audit-output"]
    bases = {"--input": ROOT, "--output": folder, "--conf": folder}
    arguments = [
        str(bases[option] / word) if option in bases else word for option, word in pairwise(words)
    ]
    with redirect_stdout(io.StringIO()) as printed:
        exit_code = cli.run(arguments)
    if exit_code not in (0, 1):
        raise ValueError(f"exit code {exit_code} from: {command}")
    return printed.getvalue().replace(f"{folder}/", "").splitlines()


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
    """Writes the pages."""
    session.build(input_bytes=0)
    for page in PAGES:
        with tempfile.TemporaryDirectory() as folder:
            text = refresh_page(page.read_text(encoding="utf-8"), Path(folder))
        page.write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main()
