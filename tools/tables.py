"""The pages of the gold, silver and bronze tables, from their declarations in `schemas`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from schemas import DOCUMENTED, applications, cluster, gold, mirror, silver
from schemas.table import Column, Table


class SharedColumns(NamedTuple):
    """Columns that one section describes for several tables. The other sections only name them, after `label`."""

    label: str
    columns: tuple[Column, ...]

    def describes(self, column: Column) -> bool:
        """Whether a shared column says all that this one says. Columns of the same name can differ in meaning."""
        return any(
            (shared.name, shared.type, shared.nullable)
            == (column.name, column.type, column.nullable)
            and shared.doc.startswith(column.doc)
            for shared in self.columns
        )


def _get_columns(table: Table, *names: str) -> tuple[Column, ...]:
    by_name = {column.name: column for column in table.add_code_names().columns}
    return tuple(by_name[name] for name in names)


_PURPOSES = {
    "gold": "The gold tables hold the results: findings, metrics and runs.",
    "silver": "The silver tables hold what brokers, coordinators and log compaction did, as the audit has replayed it.",
    "bronze": "The bronze tables hold the content of the files, decoded but not interpreted.",
}
_SHARED_BY_LAYER = {
    "gold": (),
    "silver": (
        *_get_columns(
            silver.PARTITION_TXN, "copy", "is_provisional", "is_carried", "is_counted_again"
        ),
        *_get_columns(silver.TRANSACTION, "state_name"),
        *_get_columns(
            applications.TRANSACTION_LEDGER, "link", "transaction_offset", "transaction_key"
        ),
        *_get_columns(cluster.TOPIC, "offset", "timestamp_ms", "is_snapshot"),
    ),
    "bronze": _get_columns(
        DOCUMENTED["bronze.batch"],
        "segment_id",
        "replica_id",
        "position",
        "base_offset",
        "partition_leader_epoch",
        "max_timestamp_ms",
        "producer_id",
        "producer_epoch",
    ),
}
_AS_IN_FINDING = SharedColumns("Columns as in [`gold.finding`](#goldfinding)", gold.FINDING.columns)


def render_page(layer: str) -> str:
    """Returns the page of a layer: a list of its tables, the columns that they share, and a section for each."""
    tables = [table for table in (*DOCUMENTED.values(), *mirror.OWN_TABLES) if table.layer == layer]
    shared = SharedColumns("[Shared columns](#shared-columns)", _SHARED_BY_LAYER[layer])
    paragraphs = [
        f"# {layer.capitalize()} tables",
        f"{_PURPOSES[layer]}\n[Tables](tables.md) helps you to choose one, and shows how to query it.",
        ", ".join(f"[`{table.name}`](#{layer}{table.name})" for table in tables),
    ]
    if shared.columns:
        paragraphs += [
            "## Shared columns",
            'These descriptions apply wherever a table lists the column under "Shared columns".',
            _render_columns(shared.columns),
        ]
    for table in tables:
        paragraphs += _list_paragraphs(table, _AS_IN_FINDING if table is gold.PROOF else shared)
    return "\n\n".join(paragraphs) + "\n"


def _list_paragraphs(table: Table, shared: SharedColumns) -> list[str]:
    columns = table.add_code_names().columns
    shared_names = [column.name for column in columns if shared.describes(column)]
    paragraphs = [f"## {table.full_name}", table.doc, f"Key: {_join_names(table.key)}"]
    if shared_names:
        paragraphs.append(f"{shared.label}: {_join_names(shared_names)}")
    own_columns = [column for column in columns if column.name not in shared_names]
    return [*paragraphs, _render_columns(own_columns)]


def _render_columns(columns: Iterable[Column]) -> str:
    lines = ["| Column | Type | Null | Meaning |", "|---|---|---|---|"]
    for column in columns:
        null = "yes" if column.nullable else ""
        lines.append(f"| `{column.name}` | `{column.type}` | {null} | {column.doc} |")
    return "\n".join(lines)


def _join_names(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)
