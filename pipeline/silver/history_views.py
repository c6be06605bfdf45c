"""Generates the SQL of the history views, which give other engines the rows of `views.view` for the newest run.

`gold.history_part` says which stored rows count, and the SQL applies that as `scan` and `spark_reader` do. The same
text is valid in Spark and in DuckDB. Every column is qualified, because some names are keywords, and the two engines
quote them differently.
"""

from collections.abc import Callable, Iterable, Iterator
from textwrap import fill, indent
from typing import NamedTuple

from pipeline.storage.tables.history_parts import name_log_column
from pipeline.storage.tables.run_ranges import HIGHEST
from schemas import DOCUMENTED, get_physical_table, gold, silver
from schemas.history import HISTORY_PART
from schemas.table import IS_CARRIED, IS_PROVISIONAL, ByLog, DerivedFrom, Position, Table

_PARTS_VIEW = "newest_history_part"
_REPLICA = "t.copy, t.topic, t.partition, t.replica_id"
_DERIVED = {
    silver.LSO: f"""\
WITH ordered AS (
  SELECT t.*, greatest(t.first_offset, max(coalesce(t.marker_offset, {HIGHEST})) OVER (
    PARTITION BY t.replica_id ORDER BY t.first_offset ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING
  )) AS pinned_from_offset
  FROM {{source}} t
  WHERE t.is_transactional
)
SELECT {_REPLICA}, t.producer_id, t.run_number,
  t.first_offset AS last_stable_offset, t.pinned_from_offset, t.marker_offset AS pinned_to_offset
FROM ordered t
WHERE t.marker_offset IS NULL OR t.pinned_from_offset < t.marker_offset""",
    silver.PRODUCER_EPOCH: f"""\
SELECT {_REPLICA}, t.producer_id,
  coalesce(t.max_epoch, t.marker_epoch) AS producer_epoch,
  min(t.first_offset) AS first_offset, max(t.last_offset) AS last_offset,
  CAST(sum(t.record_count) AS BIGINT) AS record_count, count(*) AS run_count,
  max(t.marker_offset) AS last_marker_offset
FROM {{source}} t
GROUP BY {_REPLICA}, t.producer_id, coalesce(t.max_epoch, t.marker_epoch)""",
}
"""What the functions of `producer_state.DERIVED` compute."""


class View(NamedTuple):
    """A view. `name` is without its schema."""

    name: str
    doc: str
    query: str


def list_views(name_table: Callable[[Table], str], prefix: str = "") -> list[View]:
    """Returns the views, each after those that it reads.

    Args:
        name_table: Returns what stands after FROM for a physical table.
        prefix: What stands before the name of a view, such as a schema and its dot.
    """
    parts = View(
        _PARTS_VIEW,
        "Says which stored rows the history views take.",
        _select_newest_parts(name_table),
    )
    stored, derived = [], []
    for table in DOCUMENTED.values():
        doc = f"The rows of {table.full_name} in the newest completed run and its earlier nights, each once."
        if isinstance(table.history, ByLog):
            query = _select_history(table, table.history, name_table, prefix + _PARTS_VIEW)
            stored.append(View(table.history_view_name, doc, query))
        elif isinstance(table.history, DerivedFrom):
            query = _DERIVED[table].format(source=prefix + table.history.source.history_view_name)
            derived.append(View(table.history_view_name, doc, query))
    return [parts, *stored, *derived]


def _select_newest_parts(name_table: Callable[[Table], str]) -> str:
    """A run that is about to expire has already left `gold.run`, so its rows no longer count."""
    return f"""\
WITH completed AS (
  SELECT r.run_id, r.sequence
  FROM {name_table(gold.RUN)} r
  WHERE r.is_completed
)
SELECT p.*, p.stored_by <> p.run_id AS is_earlier
FROM {name_table(HISTORY_PART)} p
JOIN completed newest ON newest.run_id = p.run_id AND newest.sequence = (SELECT max(c.sequence) FROM completed c)
JOIN completed night ON night.run_id = p.stored_by"""


def _select_history(
    table: Table, by_log: ByLog, name_table: Callable[[Table], str], parts: str
) -> str:
    names = table.add_code_names().names
    steps = {
        "parts": f"SELECT p.* FROM {parts} p WHERE array_contains(p.table_names, '{table.view_name}')",
        "kept": _select_kept(table, by_log, name_table(get_physical_table(table))),
    }
    if _list_repeat_marks(by_log):
        steps |= _merge_repeats(table, by_log)
    columns = [f"t.{name}" for name in (*names, "stored_by")]
    source = f"{list(steps)[-1]} t"
    if table.layer == "bronze" and "topic" not in names:
        columns += ["r.topic", "r.partition"]
        steps["replicas"] = (
            f"SELECT r.* FROM {name_table(silver.REPLICA)} r WHERE r.run_id IN (SELECT p.run_id FROM parts p)"
        )
        source += " LEFT JOIN replicas r ON r.replica_id = t.replica_id"
    named_steps = (f"{name} AS (\n{indent(query, '  ')}\n)" for name, query in steps.items())
    return f"WITH {', '.join(named_steps)}\n{_format_select(columns)}\nFROM {source}"


def _select_kept(table: Table, by_log: ByLog, source: str) -> str:
    """Selects the rows that the rule of their night `n`, or that of their log `l`, keeps."""
    values = {name: f"t.{name}" for name in table.add_code_names().names}
    if "replica_id" in by_log.columns:
        values["replica_id"] = "coalesce(l.new_replica_id, t.replica_id) AS replica_id"
    for name, value in by_log.reset_in_earlier_runs:
        values[name] = f"if(n.is_earlier, {_format_value(value)}, t.{name}) AS {name}"

    log_columns = by_log.columns or (("topic", "partition") if by_log.position else ())
    is_same_log = [f"l.{name_log_column(name)} = t.{name}" for name in log_columns]
    is_own_rule = ["l.is_log", "l.stored_by = t.run_id", "l.repeat_mark = n.repeat_mark"]
    lines = [
        _format_select([*values.values(), "n.stored_by", "n.repeat_mark"]),
        f"FROM {source} t",
        "JOIN parts n ON NOT n.is_log AND n.stored_by = t.run_id",
        f"LEFT JOIN parts l ON {' AND '.join([*is_own_rule, *is_same_log])}",
        "WHERE " + "\n  AND ".join(_list_conditions(table, by_log)),
    ]
    return "\n".join(lines)


def _list_conditions(table: Table, by_log: ByLog) -> Iterator[str]:
    if get_physical_table(table) is not table:
        yield f"t.kind = '{table.name}'"
    yield "(n.has_all_logs OR l.is_log)"
    if by_log.has_repeats:
        yield f"(n.has_carried_rows OR t.{IS_CARRIED.name} IS NOT TRUE)"
    if marks := _list_repeat_marks(by_log):
        cases = " ".join(
            f"WHEN '{name}' THEN t.{name} = {_format_value(value)}" for name, value in marks
        )
        yield f"CASE n.repeat_mark {cases} ELSE true END"
    places = _list_places(by_log.position) if by_log.position else {}
    if IS_PROVISIONAL in table.columns:
        choices = ["NOT n.is_earlier", f"t.{IS_PROVISIONAL.name} IS NOT TRUE"]
        if places:
            choices.append(
                f"({_get_bound('is_last')} AND coalesce({', '.join(places.values())}) >= 0)"
            )
        yield f"({' OR '.join(choices)})"
    if places:
        cases = "".join(
            f"\n    WHEN {place} >= 0 THEN {_format_is_inside(place, unit)}"
            for unit, place in places.items()
        )
        yield f"CASE{cases}\n    ELSE {_get_bound('end_offset')} = {HIGHEST} END"


def _list_places(position: Position) -> dict[str, str]:
    """Returns where a row ends in its log, by the unit of the bounds that apply. The first known place counts."""
    places = {"offset": f"t.{position.offset}"}
    if position.plain_offset:
        places["offset"] = f"if(t.is_transactional, t.{position.offset}, t.{position.plain_offset})"
    if position.time:
        places["ms"] = f"t.{position.time}"
    if position.timed_status:
        places["ms"] = f"if(t.status = '{position.timed_status}', t.{position.time}, NULL)"
    return places


def _format_is_inside(place: str, unit: str) -> str:
    start, end, expired = (_get_bound(f"{name}_{unit}") for name in ("start", "end", "expired"))
    return f"{place} < {expired}\n      OR ({place} >= {start}\n        AND {place} < {end})"


def _get_bound(name: str) -> str:
    return f"coalesce(l.{name}, n.{name})"


def _list_repeat_marks(by_log: ByLog) -> list[tuple[str, str | bool]]:
    """Returns each `Part.repeat_mark` that a plan of the table can have."""
    if by_log.lasting_kind:
        return [by_log.lasting_kind]
    names = [IS_CARRIED.name, *dict(by_log.reset_in_earlier_runs[:1])]
    return [(name, True) for name in names if by_log.has_repeats]


def _merge_repeats(table: Table, by_log: ByLog) -> dict[str, str]:
    """Returns the steps that do what `Repeats` describes."""
    key = by_log.lasting_key or table.key
    names = (*table.add_code_names().names, "stored_by")
    values = {name: f"t.{name}" for name in names}
    updates = {
        name: f"coalesce(other.{name}, t.{name}) AS {name}"
        for name, _ in by_log.reset_in_earlier_runs
    }
    is_same = " AND ".join(f"other.{name} = t.{name}" for name in key)
    partition = ", ".join(f"t.{name}" for name in key)
    order = ", ".join(f"t.{name} NULLS FIRST" for name in ("stored_by", *table.key))
    merged = [
        _format_select((values | updates).values()),
        "FROM originals t" + (f" LEFT JOIN repeats other ON {is_same}" if updates else ""),
        "UNION ALL",
        _format_select(values.values()),
        f"FROM repeats t ANTI JOIN originals other ON {is_same}",
        "WHERE t.repeat_number = 1",
    ]
    return {
        "originals": "SELECT t.* FROM kept t WHERE t.repeat_mark = ''",
        "repeats": f"SELECT t.*, row_number() OVER (\n  PARTITION BY {partition}\n  ORDER BY {order}\n"
        ") AS repeat_number\nFROM kept t WHERE t.repeat_mark <> ''",
        "merged": "\n".join(merged),
    }


def _format_select(columns: Iterable[str]) -> str:
    return fill(f"SELECT {', '.join(columns)}", 110, subsequent_indent="  ")


def _format_value(value: str | bool | None) -> str:
    if isinstance(value, str):
        return f"'{value}'"
    return "NULL" if value is None else str(value).lower()
