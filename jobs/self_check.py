"""The run without an input. It audits a bundled recording and compares the findings with the expected ones."""

from __future__ import annotations

import json
import sys
from typing import TYPE_CHECKING

from pipeline.model.errors import SelfCheckFailed
from pipeline.model.installation import SAMPLE, get_launcher
from pipeline.model.text import sanitise
from pipeline.model.verdict import BROKEN_TABLES
from pipeline.report.expectation import find_mismatches
from pipeline.settings.config import Config
from pipeline.storage import store

if TYPE_CHECKING:
    from pipeline.audit import AuditResult


def configure(config: Config) -> Config:
    """Sets the sample as input. It gets its own output root, because a root belongs to one cluster."""
    output = store.join(config.output, "self-check")
    return config.model_copy(update={"inputs": (str(SAMPLE / "logs"),), "output": output})


def compute_exit_code(result: AuditResult) -> int:
    """Returns 0 if the findings are exactly the expected ones, and raises `SelfCheckFailed` otherwise."""
    if result.exit_code == BROKEN_TABLES:
        raise SelfCheckFailed("self-check failed: the audit's own tables fail their checks")
    expected = json.loads((SAMPLE / "expect.json").read_text(encoding="utf-8"))
    wrong = find_mismatches(result.examples, expected)
    if wrong:
        raise SelfCheckFailed("self-check failed: " + "; ".join(sanitise(line) for line in wrong))
    print(
        "self-check passed: the bundled sample holds exactly these findings. Audit your own: "
        f"{sanitise(get_launcher())} --input PATH",
        file=sys.stderr,
    )
    return 0
