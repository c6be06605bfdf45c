"""Has Spark count the rows that repeat a key. The counts are exact, and stored in the summary for `gate`."""

from __future__ import annotations

from typing import NamedTuple

from pipeline.gate.profile import ENTRIES, TABLES
from pipeline.model.query import Query, Select
from schemas import silver
from schemas.table import Table


class _Repeats(NamedTuple):
    repeat_count: int


def _list_key(table: Table) -> list[str]:
    # Overlapping segments hold an offset twice, so an entry is identified by its position.
    key = ("segment_id", "position", "base_offset") if table in ENTRIES else table.key
    return [name for name in key if name != "run_id"]


def _select_bits(number: int, table: Table) -> str:
    """Maps each key to one bit of a word. Neighbouring offsets share a word, so that few rows are shuffled."""
    *others, last = key = [
        f"`{name}`"
        for name in _list_key(table)
        if name != "position" and (table, name) != (silver.TRANSACTION, "transactional_id")
    ]
    is_number = any(
        f"`{column.name}`" == last and column.type == "long" for column in table.columns
    )
    word, bit = (
        ([*others, f"shiftright({last}, 6)"], f"int(coalesce({last}, 0) & 63)")
        if is_number
        else (key, "0")
    )
    return f"SELECT {number} AS number, xxhash64({', '.join(word)}) AS word, {bit} AS bit FROM {{{table.name}}}"


class _Suspect(NamedTuple):
    number: int


_BITS = " UNION ALL ".join(_select_bits(*numbered) for numbered in enumerate(TABLES))
_SUSPECTS = Query(
    _Suspect,
    f"""SELECT DISTINCT number FROM ({_BITS})
    GROUP BY number, word HAVING count(*) > bit_count(bit_or(shiftleft(1L, bit)))""",
    needs=(),
)
"""The tables in which two rows have the same bit. Equal keys always do, and different ones rarely."""


def count_duplicate_keys(select: Select) -> dict[str, int]:
    """Returns for each checked table, by `layer.name`, how many of its rows repeat the key of another."""
    suspects = {row.number for row in select(_SUSPECTS)}
    return {
        f"{table.layer}.{table.name}": _count_repeats(select, table) if number in suspects else 0
        for number, table in enumerate(TABLES)
    }


def _count_repeats(select: Select, table: Table) -> int:
    key = ", ".join(f"`{name}`" for name in _list_key(table))
    sql = f"SELECT count(*) - count(DISTINCT struct({key})) AS repeat_count FROM {{{table.name}}}"
    return next(select(Query(_Repeats, sql, needs=()))).repeat_count
