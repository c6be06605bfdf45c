"""Says what the pictures need of a `Run`. They do not import that class, because it calls them."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyspark.sql import DataFrame

    from pipeline.model.finding import Finding
    from pipeline.transforms.logs import Logs
    from schemas.table import Table


class AuditedLogs(ABC):
    """Logs together with the findings of their audit. Each `Run` is one."""

    @property
    @abstractmethod
    def logs(self) -> Logs:
        """The logs that the audit has read."""

    @abstractmethod
    def _read_drawn_findings(self) -> list[Finding]:
        """Returns all findings. Those about a group have their ranges, which its picture shows."""

    @abstractmethod
    def _read_replayed(self, table: Table) -> DataFrame:
        """Returns a silver table that the audit's replay has stored."""
