"""The three-valued verdict of a run: "could not tell" never looks like "clean"."""

from enum import StrEnum
from typing import Literal

AuditScope = Literal["cluster", "topics"]
"""What a verdict covers."""
BROKEN_TABLES = 4
"""The exit code of a run whose own tables fail their checks. Its verdict is unknown."""


class Verdict(StrEnum):
    """What a run concludes about its input."""

    PASSED = "passed"
    FAILED = "failed"
    UNKNOWN = "unknown"

    @property
    def exit_code(self) -> int:
        """The process exit code: 0 passed, 1 failed, 3 unknown."""
        return {Verdict.PASSED: 0, Verdict.FAILED: 1, Verdict.UNKNOWN: 3}[self]
