"""The run without an input. It audits a bundled recording and compares the findings with the expected ones."""

from __future__ import annotations

import json
import os
import sys
from typing import TYPE_CHECKING

from jobs.messages import print_message
from pipeline.model.errors import SelfCheckFailed
from pipeline.model.installation import DEFAULT_SAMPLE, get_launcher
from pipeline.model.text import sanitise
from pipeline.model.verdict import BROKEN_TABLES
from pipeline.report.expectation import find_mismatches
from pipeline.settings.config import Config
from pipeline.storage import store

if TYPE_CHECKING:
    from pipeline.audit import AuditResult


SAMPLE = DEFAULT_SAMPLE
CLUSTER_ID = "sample-shop-cluster-0A"
NOTE = "This is about the bundled sample, not about your cluster."
_FOLDER = "self-check"
_SECOND_FOLDER = "self-check-shop"


def list_roots(output: str) -> list[str]:
    """Returns the folders of an output that can hold a self-check. The one that would be newer comes first."""
    return [store.join(output, name) for name in (_SECOND_FOLDER, _FOLDER)]


def is_root(output: str) -> bool:
    """Whether an output is one of `list_roots`, so that its runs are about the sample."""
    return os.path.basename(os.path.abspath(output)) in (_FOLDER, _SECOND_FOLDER)


def configure(config: Config) -> Config:
    """Sets the sample as input. It gets its own output root, because a root belongs to one cluster.

    Earlier releases audited a sample of another cluster. If the usual root holds such runs, it stays as it is.
    """
    second, root = list_roots(config.output)
    if _holds_other_cluster(root, config.cluster_id or CLUSTER_ID):
        print_message(
            "note",
            f"{root} holds audits of another cluster, such as the sample of an earlier release. "
            f"That folder is not changed, and this audit is written to {second}.",
        )
        root = second
    return config.model_copy(update={"inputs": (str(SAMPLE / "logs"),), "output": root})


def _holds_other_cluster(root: str, cluster_id: str) -> bool:
    from pipeline.storage.tables import (
        stored,  # It imports Arrow, which --help should not wait for.
    )

    return any(row["cluster_id"] != cluster_id for row in stored.read_completed_runs(root))


def compute_exit_code(result: AuditResult) -> int:
    """Returns 0 if the findings are exactly the expected ones, and raises `SelfCheckFailed` otherwise."""
    if result.exit_code == BROKEN_TABLES:
        raise SelfCheckFailed("self-check failed: the audit's own tables fail their checks")
    expected = json.loads((SAMPLE / "expect.json").read_text(encoding="utf-8"))
    wrong = find_mismatches(result.examples, expected)
    if wrong:
        raise SelfCheckFailed("self-check failed: " + "; ".join(sanitise(line) for line in wrong))
    launcher = sanitise(get_launcher())
    print(
        "self-check passed: the audit found exactly the faults that the sample contains.\n"
        "That is why its report says FAILED, while this command exits with 0.\n"
        "On your own logs, FAILED exits with 1. To audit them, run one of these:\n"
        f"  {launcher} --bootstrap-server HOST:PORT\n"
        f"  {launcher} --input PATH",
        file=sys.stderr,
    )
    return 0
