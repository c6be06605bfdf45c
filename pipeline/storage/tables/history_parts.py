"""Stores the plans of `Span.HISTORY` as rows of `gold.history_part`, so that plain SQL can execute them.

The SQL (`pipeline/silver/history_views.py`) then depends only on the declarations, and stays right after later runs.
"""

from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from pipeline.model.query import Span
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_ranges import LogValues, Window
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.scan import Part
from schemas import DOCUMENTED
from schemas.history import HISTORY_PART
from schemas.table import IS_CARRIED, ByLog


class _Rule(NamedTuple):
    """A row of `gold.history_part` without its run and its tables."""

    stored_by: str
    repeat_mark: str
    has_all_logs: bool
    has_carried_rows: bool
    is_log: bool = False
    topic: str | None = None
    partition: int | None = None
    replica_id: int | None = None
    new_replica_id: int | None = None
    window: Window = Window()


def write_history_parts(tables: RunTables) -> None:
    """Replaces the run's rows. Tables with the same rule share its row."""
    names_by_rule: dict[_Rule, list[str]] = defaultdict(list)
    for table in DOCUMENTED.values():
        if isinstance(table.history, ByLog):
            for part in tables.allow_lost().scan(table, Span.HISTORY).parts:
                for rule in _list_rules(part):
                    names_by_rule[rule].append(table.view_name)
    rows = [
        (tables.run_id, names, *fields, *window)
        for (*fields, window), names in names_by_rule.items()
    ]
    stored.replace_rows(rows, HISTORY_PART, tables.output, tables.run_id)


def name_log_column(column: str) -> str:
    """Returns the column of `gold.history_part` that holds one of `ByLog.columns`, such as `offsets_partition`."""
    return column if column in ("topic", "replica_id") else "partition"


def _list_rules(part: Part) -> Iterator[_Rule]:
    """Yields the rule of the night, and then those of its logs."""
    night = _Rule(
        stored_by=part.run_id,
        repeat_mark=part.repeat_mark[0] if part.repeat_mark else "",
        has_all_logs=not part.log_columns,
        has_carried_rows=IS_CARRIED.name not in part.excluding_flags,
        window=part.windows.default if part.windows else Window(),
    )
    yield night

    windows = part.windows.by_log if part.windows else {}
    columns = part.windows.columns if part.windows else part.log_columns
    names = list(map(name_log_column, columns))
    new_ids: dict[LogValues, int | None] = dict.fromkeys(windows)
    if part.log_columns:
        new_ids = {
            tuple(getattr(log, name) for name in names): new_id if "replica_id" in names else None
            for new_id, log in part.logs.items()
        }
    for log, new_id in new_ids.items():
        yield night._replace(
            is_log=True,
            new_replica_id=new_id,
            window=windows.get(log, night.window),
            **dict(zip(names, log, strict=True)),
        )
