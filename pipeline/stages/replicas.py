"""Compares each replica with the replayed one."""

from __future__ import annotations

from pipeline.silver.replica_comparison import write_comparison
from pipeline.silver.run import Run


def compare_replicas(run: Run) -> None:
    """Compares each replica with the replayed one."""
    write_comparison(run)
