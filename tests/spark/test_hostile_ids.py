"""Whatever an id holds, a shell reads it as one word."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from pipeline.model.advice import format_option
from tests.report.hostile import corpus

pytestmark = pytest.mark.spark
NESTED = [
    ("t $(x) u", "$(x)"),
    ("a'b", "'"),
    ("$(x)", "t $(x) u"),
    (" ", "e"),
    ("plain", "plain\n"),
]


def test_each_id_is_one_word(tmp_path: Path) -> None:
    """A restricted bash without any programs reads the words. No argument can hold a NUL."""
    hostile = [
        text for text in corpus() if (text.isprintable() or text.isascii()) and "\0" not in text
    ]
    pairs = [*NESTED, *zip(hostile, reversed(hostile), strict=True)]
    for topic, name in pairs:
        command = f"run {format_option('--id', name)} {format_option('--topic', topic)}"
        words = ["run"]
        for option, value in (("--id", name), ("--topic", topic)):
            words += [f"{option}={value}"] if value.startswith("-") else [option, value]
        printed = subprocess.check_output(
            [shutil.which("bash"), "--restricted"],
            input=f"printf '%s\\0' {command}".encode(),
            env={"PATH": str(tmp_path)},
            cwd=tmp_path,
        )
        assert printed.decode().split("\0") == [*words, ""]


def test_notebooks_print_through_the_run() -> None:
    for file in (Path(__file__).resolve().parents[2] / "notebooks").glob("*.py"):
        assert not re.search(r"(?<!\brun)\.show\(", file.read_text(encoding="utf-8")), file.name
