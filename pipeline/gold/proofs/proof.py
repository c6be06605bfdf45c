"""A row of `gold.proof`: a finding, with what a later run needs to recognise its records."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Any, NamedTuple

from pipeline.detect.common.detector import AnyLifetime
from pipeline.gold.certainty import decision
from pipeline.gold.registry.detectors import get_class, get_detector
from pipeline.model.affected_range import AffectedRange
from pipeline.model.finding import CRITICAL, MAJOR, Finding
from pipeline.replay.markers.outcome import Basis
from schemas import gold

RULE_VERSION = 6
"""Raise it when a release corrects a rule that gave false findings, and set `corrected_in` of their classes."""


class InputKind(StrEnum):
    """The values of `gold.proof.input_kind`."""

    FILES = "files"
    COLLECTED = "collected"
    FETCHED = "fetched"
    DUMP = "dump"
    TEXT = "text"
    """An export, an edited dump, or a dump that an earlier release read without looking for holes."""


WITHOUT_FILES = (InputKind.DUMP, InputKind.TEXT)


class LogRange(NamedTuple):
    """An element of `gold.proof.records`."""

    topic: str
    topic_id: str | None
    partition: int
    first_offset: int
    last_offset: int
    leader_epoch: int | None
    crc: int | None = None


class ProvenOutcome(NamedTuple):
    """What is known about the open batches of a hang, and which batches these were. The columns are `outcome_*`."""

    basis: Basis
    last_offset: int | None
    epoch: int | None
    batch_count: int | None = None
    checksum: int | None = None
    log_end_offset: int | None = None


class LastCount(NamedTuple):
    """The damage that one run counted in the transactions that it could see. The columns are `counted_*`."""

    records: int
    since_ms: int | None
    until_ms: int | None
    offset: int


@dataclass(frozen=True, kw_only=True)
class Proof:
    """`schemas.gold.PROOF` explains the fields."""

    finding: Finding
    is_proven: bool
    cluster_id: str
    as_of_ms: int
    input_kind: str
    records: tuple[LogRange, ...]
    key_name: str | None = None
    rule_version: int = RULE_VERSION
    declaration: str | None = None
    outcome: ProvenOutcome | None = None
    counted: LastCount | None = None

    @property
    def finding_id(self) -> str:
        return self.finding.finding_id

    @property
    def lifetime(self) -> AnyLifetime:
        return get_detector(self.finding.code).get_lifetime(self.finding.label)

    @property
    def is_lasting(self) -> bool:
        """Whether it stays open like a proof when its evidence is gone."""
        finding = self.finding
        return (
            decision.is_lasting(finding, get_class(finding)) if finding.assumes else self.is_proven
        )

    @property
    def is_serious(self) -> bool:
        """Whether it fails the default gate. A healthy cluster has no such proof, so checking it may cost queries."""
        return self.is_proven and self.finding.severity in (CRITICAL, MAJOR)

    @property
    def points_to_commit(self) -> bool:
        return self.outcome is not None and self.outcome.basis.points_to_commit

    @property
    def needs_its_end(self) -> bool:
        """Whether it matters how its state ended. An ABORT harms committed records even if their hang is not proven."""
        return self.is_serious or self.points_to_commit

    @property
    def is_corrected(self) -> bool:
        """Whether it comes from a rule that a later release has corrected."""
        finding_class = get_class(self.finding)
        version = finding_class.lifecycle.corrected_in
        if self.input_kind == InputKind.FETCHED:
            version = max(version, finding_class.lifecycle.corrected_for_fetches_in)
        return self.rule_version < version and not self.points_to_commit

    def with_finding(self, **changes: Any) -> Proof:
        return replace(self, finding=replace(self.finding, **changes))

    def to_row(self, run_id: str, sequence: int) -> tuple[Any, ...]:
        """Returns the columns of `gold.proof`, in their order."""
        row = {
            **vars(self),
            **self.finding.to_row(run_id),
            "sequence": sequence,
            "records": [item._asdict() for item in self.records],
            "ranges": [span.to_row() for span in self.finding.ranges],
            "instance_names": self.finding.instance_names,
        }
        for prefix, part in (("outcome", self.outcome), ("counted", self.counted)):
            if part:
                row |= {f"{prefix}_{name}": value for name, value in part._asdict().items()}
        return tuple(map(row.get, gold.PROOF.names))

    @classmethod
    def from_row(cls, row: Mapping[str, Any]) -> Proof:
        basis, *batches = (row[f"outcome_{name}"] for name in ProvenOutcome._fields)
        counted = LastCount._make(row[f"counted_{name}"] for name in LastCount._fields)
        return cls(
            finding=replace(
                Finding.from_row(row),
                instance_names=tuple(row["instance_names"]),
                ranges=tuple(map(AffectedRange.from_row, row["ranges"] or ())),
            ),
            is_proven=row["is_proven"],
            cluster_id=row["cluster_id"],
            as_of_ms=row["as_of_ms"],
            input_kind=row["input_kind"],
            records=tuple(LogRange(**item) for item in row["records"]),
            key_name=row["key_name"],
            rule_version=row["rule_version"],
            declaration=row["declaration"],
            outcome=ProvenOutcome(Basis(basis), *batches) if basis else None,
            counted=counted if counted.records else None,
        )
