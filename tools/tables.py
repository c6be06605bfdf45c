"""The pages of the gold, silver and bronze tables, from their declarations in `schemas`."""

from collections.abc import Iterable

from schemas import DOCUMENTED, applications, cluster, delivery, gold, mirror, silver
from schemas.table import Column, Table


def _get_columns(table: Table, *names: str) -> tuple[Column, ...]:
    by_name = {column.name: column for column in table.add_code_names().columns}
    return tuple(by_name[name] for name in names)


_PURPOSES = {
    "gold": "The gold tables hold the results: findings, metrics and runs.",
    "silver": "The silver tables hold what brokers, coordinators and log compaction did, as the audit has replayed it.",
    "bronze": "The bronze tables hold the content of the files, decoded but not interpreted.",
}
_SHARED_BY_LAYER: dict[str, tuple[Column, ...]] = {
    "gold": (),
    "silver": (
        *_get_columns(
            silver.PARTITION_TXN, "copy", "is_provisional", "is_carried", "is_counted_again"
        ),
        *_get_columns(silver.LSO, "replica_id", "topic", "partition"),
        *_get_columns(silver.PARTITION_TXN, "producer_id", "marker_type_name"),
        *_get_columns(silver.COMMITTED_OFFSET, "group_id", "offsets_partition", "is_transactional"),
        *_get_columns(
            silver.TRANSACTION,
            "transactional_id",
            "coordinator_partition",
            "state_name",
            "outcome_name",
            "prepare_leader_epoch",
            "transaction_version",
        ),
        *_get_columns(
            applications.TRANSACTION_LEDGER,
            "link",
            "transaction_offset",
            "transaction_key",
            "producer_epoch",
            "marker_epoch",
        ),
        *_get_columns(delivery.DELIVERY, "output"),
        *_get_columns(cluster.TOPIC, "topic_id", "offset", "timestamp_ms", "is_snapshot"),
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
STATE_TABLES = (gold.PROOF, delivery.DELIVERY_OUTPUT)
"""These only carry state to the next run, so the pages name their columns without describing them."""


def render_page(layer: str) -> str:
    """Returns the page of a layer: a list of its tables, the columns that they share, and a section for each."""
    tables = [table for table in (*DOCUMENTED.values(), *mirror.OWN_TABLES) if table.layer == layer]
    shared = _SHARED_BY_LAYER[layer]
    paragraphs = [
        f"# {layer.capitalize()} tables",
        f"{_PURPOSES[layer]}\n[Tables](tables.md) helps you to choose one, and shows how to query it.",
        ", ".join(f"[`{table.name}`](#{layer}{table.name})" for table in tables),
    ]
    if shared:
        paragraphs += [
            "## Shared columns",
            'These descriptions apply wherever a table lists the column under "Shared columns".',
            _render_columns(shared),
        ]
    for table in tables:
        paragraphs += [
            f"## {table.full_name}",
            f"{table.doc} {table.history_note}".strip(),
            f"Key: {_join_names(table.key)}",
        ]
        paragraphs += (
            _name_columns(table) if table in STATE_TABLES else _describe_columns(table, shared)
        )
    return "\n\n".join(paragraphs) + "\n"


def _name_columns(table: Table) -> list[str]:
    return [
        f"Columns: {_join_names(table.add_code_names().names)}",
        "The audit keeps this table for its own use. For the type and meaning of each column, read its schema "
        "[with `deltalake`](../guides/storage.md#other-engines): "
        f'`DeltaTable("/audits/{table.layer}/{table.name}").schema().to_json()`.',
    ]


def _describe_columns(table: Table, shared: tuple[Column, ...]) -> list[str]:
    columns = table.add_code_names().columns
    shared_names = [column.name for column in columns if _is_shared(column, shared)]
    own_rows = _render_columns(column for column in columns if column.name not in shared_names)
    if not shared_names:
        return [own_rows]
    return [f"[Shared columns](#shared-columns): {_join_names(shared_names)}", own_rows]


def _is_shared(column: Column, shared: tuple[Column, ...]) -> bool:
    """Whether a shared column says all that this one says. Columns of the same name can differ in meaning."""
    return any(
        (other.name, other.type, other.nullable) == (column.name, column.type, column.nullable)
        and other.doc.startswith(column.doc)
        for other in shared
    )


def _render_columns(columns: Iterable[Column]) -> str:
    lines = ["| Column | Type | Null | Meaning |", "|---|---|---|---|"]
    for column in columns:
        null = "yes" if column.nullable else ""
        # Without spaces, a long type cannot wrap and pushes the meaning off the page.
        spaced_type = column.type.replace(",", ", ")
        lines.append(f"| `{column.name}` | `{spaced_type}` | {null} | {column.doc} |")
    return "\n".join(lines)


def _join_names(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)
