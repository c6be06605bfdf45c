"""Looks up the applications of some transactional ids in the ledger."""

from collections.abc import Iterable
from typing import NamedTuple, Protocol

from pipeline.model.query import Query, Span
from pipeline.replay.application import (
    COMMITTER_AGGREGATES,
    ApplicationIndex,
    Committer,
    IdentifiedApplication,
)
from pipeline.silver.facts import Facts

IDS = {"ids": "copy int, transactional_id string"}
"""The input of a query that is about some transactional ids only."""


class _HasId(Protocol):
    @property
    def copy(self) -> int: ...
    @property
    def transactional_id(self) -> str | None: ...


class _CommitterOfCopy(NamedTuple):
    copy: int
    committer: Committer


_COMMITTERS = Query(
    _CommitterOfCopy,
    f"""SELECT copy, struct(group_id, {COMMITTER_AGGREGATES}) AS committer
    FROM {{transaction_input}} LEFT JOIN (SELECT *, transactional_id AS wanted_id FROM {{ids}})
        USING (copy, transactional_id)
    WHERE is_transactional GROUP BY copy, group_id, wanted_id""",
    needs=("ids", "transaction_ledger"),
    inputs=IDS,
    span=Span.LEDGER,
)
"""The wanted ids, and one other id of each group."""


def select_applications(
    facts: Facts, rows: Iterable[_HasId]
) -> dict[tuple[int, str | None], IdentifiedApplication]:
    """Returns the application of each row that has a transactional id, by copy and id."""
    ids = sorted({(row.copy, name) for row in rows if (name := row.transactional_id) is not None})
    committers = list(facts.select(_COMMITTERS, ids=ids))
    indexes = {
        copy: ApplicationIndex(
            (row.committer for row in committers if row.copy == copy),
            facts.config.health.application_pattern,
        )
        for copy in {copy for copy, _ in ids}
    }
    return {(copy, name): indexes[copy].find(name) for copy, name in ids}
