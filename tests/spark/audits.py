"""Runs audits in the shared session."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from pyspark.sql import SparkSession

from pipeline import audit
from pipeline.audit import AuditResult
from pipeline.settings.config import Config
from pipeline.storage import commits
from tests.support.score import Finding, read_findings


def run_audit(spark: SparkSession, source: Path, output: Path, **settings: Any) -> AuditResult:
    """Audits a tree of log directories. The settings are fields of `Config`."""
    return audit.run(spark, Config(inputs=(str(source),), output=str(output), **settings))


def list_findings(result: AuditResult) -> list[Finding]:
    """Returns the lines of `findings.jsonl`."""
    return read_findings(Path(result.output_dir))


class _Killed(Exception):
    pass


@contextmanager
def kill_at(commit_point: str) -> Iterator[None]:
    """Ends the block at a commit point, such as `before gold.finding`. Fails if the block does not reach it."""

    def kill(point: str) -> None:
        if point == commit_point:
            raise _Killed

    with mock.patch.object(commits, "COMMIT_HOOK", kill), pytest.raises(_Killed):
        yield


def copy_side_by_side(folders: dict[str, Path], root: Path) -> Path:
    """Copies `logs` folders side by side, as named copies of one cluster, so that one audit takes them all."""
    for name, folder in folders.items():
        shutil.copytree(folder, root / name)
    for file in root.glob("*/*/meta.properties"):
        lines = file.read_text().splitlines()
        kept = [line for line in lines if not line.startswith(("cluster.id=", "directory.id="))]
        # Copies of one disk bear one id; two ids would be two disks of one copy.
        same = ["cluster.id=side-by-side", f"directory.id={file.parent.name}"]
        file.write_text("\n".join([*kept, *same, ""]))
    return root
