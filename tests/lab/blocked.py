"""Runs `blocked` in this process."""

import io
import json
from contextlib import redirect_stderr, redirect_stdout
from typing import Any, NamedTuple

from jobs import cli


class Printed(NamedTuple):
    exit_code: int
    out: str
    err: str


def run_blocked(*options: str) -> Printed:
    with redirect_stdout(io.StringIO()) as out, redirect_stderr(io.StringIO()) as err:
        exit_code = cli.run(["blocked", *options])
    return Printed(exit_code, out.getvalue(), err.getvalue())


def ask_blocked(*options: str) -> dict[str, Any]:
    """Returns the JSON answer, and checks that the exit code is that of its verdict."""
    printed = run_blocked(*options, "--format", "json")
    assert printed.err == "", printed.err
    answer = json.loads(printed.out)
    assert printed.exit_code == {"passed": 0, "failed": 1, "unknown": 3}[answer["verdict"]]
    return answer


def select_hangs(findings: list[dict[str, Any]]) -> dict[tuple[str, int, int], dict[str, Any]]:
    """Returns the findings about proven hangs by topic, partition and first offset."""
    return {
        (row["topic"], row["partition"], row["first_offset"]): row
        for row in findings
        if (row["code"], row["severity"]) == ("hanging_transaction", "critical")
    }
