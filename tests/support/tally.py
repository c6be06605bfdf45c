"""Recall and precision of each detector over planted faults."""

from collections import Counter
from dataclasses import dataclass, field

from tests.support.score import Finding, is_alarm, matches


@dataclass
class Tally:
    """Counts by detector, to which each planted history is added.

    Attributes:
        planted: Faults planted.
        detected: Planted faults that were found.
        true: Findings that a planted fault explains.
        false: Findings that none explains.
    """

    planted: Counter[str] = field(default_factory=Counter)
    detected: Counter[str] = field(default_factory=Counter)
    true: Counter[str] = field(default_factory=Counter)
    false: Counter[str] = field(default_factory=Counter)

    def add(
        self,
        code: str,
        wanted: list[dict[str, object]],
        findings: list[Finding],
        allowed: list[dict[str, object]],
    ) -> None:
        """Counts one history. A finding that matches `wanted` detects it. Alarms outside `allowed` are false."""
        is_found = any(matches(finding, wanted) for finding in findings)
        self.planted[code] += 1
        self.detected[code] += is_found
        for finding in findings:
            if is_alarm(finding):
                is_true = any(matches(finding, other) for other in allowed)
                (self.true if is_true else self.false)[finding["code"]] += 1

    def lines(self) -> list[str]:
        """Returns a line with recall and precision for each detector."""
        lines = []
        for code in sorted(self.planted | self.true | self.false):
            reported = self.true[code] + self.false[code]
            recall = f"{self.detected[code]} of {self.planted[code]} faults found"
            lines.append(f"{code:26} {recall:24} {self.true[code]} of {reported} findings true")
        return lines
