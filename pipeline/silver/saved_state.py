"""Helps the replays of a night to save and restore their states."""

from collections.abc import Iterable, Sequence
from typing import Any

import pyarrow as pa

from pipeline.silver.stateful import SavedRows


def split_state(state: Iterable[Any]) -> tuple[list[Any], dict[str, pa.Table]]:
    """Returns the single items of a state, and its `SavedRows` by name."""
    items = list(state)
    rows = {item.name: item.rows for item in items if isinstance(item, SavedRows)}
    return [item for item in items if not isinstance(item, SavedRows)], rows


def save_batches(name: str, batches: Sequence[pa.RecordBatch]) -> list[SavedRows]:
    """Returns the item of a state that holds some rows, or none if there are no rows."""
    filled = [batch for batch in batches if len(batch)]
    return [SavedRows(name, pa.Table.from_batches(filled))] if filled else []


def set_column(rows: pa.RecordBatch, name: str, values: Any) -> pa.RecordBatch:
    """Returns rows with other values in one column."""
    index = rows.schema.get_field_index(name)
    field = rows.schema.field(index)
    return rows.set_column(index, field, pa.array(values, field.type))
