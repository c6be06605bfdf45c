"""Gives the rules about applications the ledger of the kept nights, as it was before the cleaner ran.

A night writes the last rows of the night before it again, and a full read writes all rows again. If the cleaner has
compacted an internal topic meanwhile, the new row knows less than the old one, or it is missing:

    commit   Monday's row    Tuesday's row              the kept ledger takes
    A        counted         none                       Monday's
    B        counted         previous commit unknown    Monday's
    C        undecided       counted                    Tuesday's

A rule cannot take the compacted part for a fault, because the first commit after it has no count.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import cache
from typing import Any, NamedTuple

from pipeline.model.query import Argument, Query, Select, Span, format_list
from pipeline.silver.facts import Facts
from schemas.applications import (
    INPUT_SUMMARY,
    TRANSACTION_INPUT,
    TRANSACTION_LEDGER,
    TRANSACTION_OUTPUT,
    InputReason,
)
from schemas.codes import OFFSETS_TOPIC
from schemas.table import Table

LACKS_COMMITS = (InputReason.COMMITS_COMPACTED, InputReason.COMMITS_MISSING)
_LACKS_COMMITS = f"(input_reason IN {format_list(LACKS_COMMITS)}) IS TRUE"
_BY_LINK = "transaction_key IS NULL, transaction_key < 0, transaction_key"


def _define_source(table: Table, sql: str, **sources: Query[Any]) -> Query[Any]:
    """Returns a query that has the columns of a table, and so can stand for it."""
    define_row: Callable[..., Any] = NamedTuple
    row_type = define_row(table.name, [(name, object) for name in table.names])
    return Query(row_type, sql, needs=(), sources=sources, span=Span.VERSIONS)


_INPUTS = _define_source(
    TRANSACTION_INPUT,
    f"""
    SELECT {", ".join(name for name in TRANSACTION_INPUT.names if name != "is_carried")},
        is_carried OR choice > 1 AS is_carried
    FROM (
        SELECT *, row_number() OVER (
            PARTITION BY copy, offsets_partition, record_offset
            ORDER BY is_carried IS TRUE, outcome = 'undecided', (count_reason IN {format_list(LACKS_COMMITS)}) IS TRUE,
                coalesce(record_count, rewound_count) IS NULL, {_BY_LINK}, retained_count DESC,
                group_member_count IS NULL, is_latest DESC
        ) AS choice
        FROM {{transaction_input}}
    )
    WHERE choice = 1 OR is_latest""",
)
"""Only the newest night knows the lag, so its latest commits stay, if need be as carried rows."""

_INPUT_SUMMARY = _define_source(
    INPUT_SUMMARY, "SELECT *, 1L AS row_count FROM {transaction_input}", transaction_input=_INPUTS
)

_TRANSACTIONS = _define_source(
    TRANSACTION_LEDGER,
    f"""
    SELECT * FROM (
        SELECT ledger.*,
            rank() OVER (
                PARTITION BY ledger.copy, producer_id, transaction_key, if(transaction_key IS NULL, record_offset, 0)
                ORDER BY outcome = 'undecided', group_id IS NULL
            ) AS standing,
            row_number() OVER (
                PARTITION BY ledger.copy, producer_id, transaction_key, if(transaction_key IS NULL, record_offset, 0),
                    group_id
                ORDER BY outcome = 'undecided',
                    -- Up to release 1.4, a night could forget that a transaction had held offsets.
                    (group_id IS NULL AND input_reason <=> '{InputReason.COMMITS_COMPACTED}') DESC,
                    {_LACKS_COMMITS}, output_records IS NULL, input_records IS NULL,
                    found_output_records DESC, retained_input_records DESC
            ) AS choice
        FROM {{transaction_ledger}} AS ledger LEFT JOIN (
            SELECT copy, group_id, record_offset, transaction_key AS chosen_key
            FROM {{transaction_input}} WHERE is_transactional AND is_carried IS NOT TRUE
        ) USING (copy, group_id, record_offset)
        WHERE group_id IS NULL OR transaction_key <=> chosen_key
    )
    WHERE standing = 1 AND choice = 1""",
    transaction_input=_INPUTS,
)

_OUTPUTS = _define_source(
    TRANSACTION_OUTPUT,
    f"""
    SELECT * FROM (
        SELECT *, bool_or(is_exact) OVER (PARTITION BY copy, topic, partition, producer_id, transaction_key) AS was_read
        FROM (
            SELECT *, row_number() OVER (
                PARTITION BY copy, topic, partition, producer_id, marker_offset, marker_ms,
                    if(marker_offset IS NULL, transaction_key, 0)
                ORDER BY is_exact DESC, {_BY_LINK}, record_count DESC, count_reason
            ) AS choice
            FROM {{transaction_output}}
        )
        WHERE choice = 1
    ) LEFT JOIN (
        SELECT copy, producer_id, transaction_key, bool_or({_LACKS_COMMITS}) AS lacks_commits,
            bool_or(output_records IS NULL) AS lacks_output
        FROM {{transaction_ledger}} GROUP BY copy, producer_id, transaction_key
    ) USING (copy, producer_id, transaction_key)
    WHERE CASE
        WHEN topic = '{OFFSETS_TOPIC}' THEN lacks_commits
        WHEN marker_offset IS NULL OR record_count IS NULL THEN lacks_output AND NOT was_read
        ELSE true
    END""",
    transaction_ledger=_TRANSACTIONS,
)
"""A row that stands for something unread is left out if another night has read it."""

_SOURCES = {
    TRANSACTION_INPUT.name: _INPUTS,
    INPUT_SUMMARY.name: _INPUT_SUMMARY,
    TRANSACTION_LEDGER.name: _TRANSACTIONS,
    TRANSACTION_OUTPUT.name: _OUTPUTS,
}


def recall_ledger(facts: Facts, *, needs_purged: bool = False) -> Facts:
    """Returns facts whose queries with `Span.LEDGER` read the kept ledger.

    Without a compaction, nothing changes, unless the caller needs the rows of records that were purged since.
    """
    if facts.night is None or isinstance(facts.select, _SelectFromKept):
        return facts
    history = facts.get_history()
    if not (needs_purged and history.summaries) and not history.has_compaction_between_nights():
        return facts
    return replace(facts, select=_SelectFromKept(facts.select))


@dataclass(frozen=True)
class _SelectFromKept:
    select: Select

    def __call__[RowT: tuple[Any, ...]](
        self, query: Query[RowT], /, **arguments: Argument
    ) -> Iterator[RowT]:
        return self.select(_redirect(query), **arguments)


@cache
def _redirect(query: Query[Any]) -> Query[Any]:
    if query.span is not Span.LEDGER:
        return query
    sources = {name: _redirect(source) for name, source in query.sources.items()}
    sources |= {name: source for name, source in _SOURCES.items() if name in query.table_names}
    return replace(query, sources=sources, span=Span.COUNTS)
