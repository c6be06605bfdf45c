"""The offsets of the records that a finding is about."""

from __future__ import annotations

from typing import NamedTuple

from schemas.gold import Effect


class AffectedRange(NamedTuple):
    """A row of `gold.affected_range`, which explains the fields. A detector leaves out the last two.

    Attributes:
        topic_id: Only `gold.proof` stores it, so that a later run can tell a new topic of the same name.
    """

    topic: str
    partition: int
    first_offset: int
    last_offset: int
    effect: Effect
    record_count: int | None
    is_exact: bool
    is_readable: bool | None = None
    topic_id: str | None = None
