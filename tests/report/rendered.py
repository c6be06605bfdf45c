"""Renders the reports of a made-up run."""

import io
import re
from collections.abc import Sequence
from types import SimpleNamespace

from pipeline.model.finding import Finding
from pipeline.report import screen, terminal
from pipeline.report.page import render_page_files
from pipeline.settings.config import Config
from pipeline.storage.tables.run_tables import RunTables
from tests.support.stored_output import Row, summary

KAFKA_TOOL = "kafka-transactions.sh --bootstrap-server <host:port>"


def change_summary(**changes: object) -> Row:
    """Returns the standard summary with other values. A dictionary is merged into the one of the same name."""
    run = summary(could_not_judge=changes.get("could_not_judge", []))
    for name, value in changes.items():
        run[name] = run.get(name, {}) | value if isinstance(value, dict) else value
    return run


def render_screen(
    run: Row, findings: Sequence[Finding] = (), output: str = "out", *, with_details: bool = False
) -> str:
    result = SimpleNamespace(summary=run, findings=findings, output_dir=f"{output}/runs/r1")
    terminal.render(result, screen.make_console(stream := io.StringIO()), with_details=with_details)
    return stream.getvalue()


def render_page(run: Row, findings: list[Finding], output: str) -> str:
    return render_page_files(
        RunTables(output, run["run_id"]), run, findings, Config(max_examples=1000)
    )["report.html"]


def list_numbers(text: str) -> str:
    """Returns the numbers in a text, so that a test can check them without the wording."""
    return " ".join(re.findall(r"(?<![\w-])\d+(?:[.,]\d+)*", text))


def list_labels(screen_text: str) -> list[str]:
    """Returns the labels in the left column of the screen, after the verdict."""
    return re.findall(r"(?m)^([A-Z][A-Za-z ]{0,8}?) +(?<=^.{10})\S", screen_text)


def list_next_commands(screen_text: str) -> list[str]:
    """Returns the commands at the end of the screen."""
    return re.findall(r"(?m)^ {12}(\S.*)", screen_text.rpartition("\nNext ")[2])
