"""Runs audits in the shared session."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

from pyspark.sql import SparkSession

from pipeline import audit
from pipeline.audit import AuditResult
from pipeline.settings.config import Config
from tests.score import Finding, read_findings


def run_audit(spark: SparkSession, source: Path, output: Path, **settings: Any) -> AuditResult:
    """Audits a tree of log directories. The settings are fields of `Config`."""
    return audit.run(spark, Config(inputs=(str(source),), output=str(output), **settings))


def list_findings(result: AuditResult) -> list[Finding]:
    """Returns the lines of `findings.jsonl`."""
    return read_findings(Path(result.output_dir))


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
