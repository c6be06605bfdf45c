"""Opens the tables of an output as SQL views."""

import warnings
from collections.abc import Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from weakref import WeakKeyDictionary

from pyspark.sql import SparkSession

from pipeline.model.errors import UsageError
from pipeline.model.summary import parse_summary
from pipeline.model.text import sanitise
from pipeline.replay.application import application_name
from pipeline.silver import views
from pipeline.silver.history_views import list_views
from pipeline.storage import commits, mirror_output
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.spark_reader import to_hadoop_address
from schemas import DOCUMENTED, bronze, get_physical_table, gold
from schemas.bronze import SEGMENT
from schemas.history import HISTORY_PART
from schemas.table import Table as Declaration

_VIEW_MARK = "kafka_transaction_audit.view"
"""This property tells a history view from something else of the same name."""
_opened: WeakKeyDictionary[SparkSession, tuple[str, str | None]] = WeakKeyDictionary()
"""The output and the run whose views each session has."""


@commits.remember_listings()
def open_tables(spark: SparkSession, output: str, run_id: str | None = None) -> str | None:
    """Registers `bronze_*`, `silver_*` and `gold_*` as temporary views, and the function `application` for SQL.

    The bronze and gold views contain all runs, which the column `run_id` tells apart. The silver views contain one
    run. The views show the tables as they are now, so call this function again to see a later run.
    If that run is incremental, its rows include those of its earlier nights, and `stored_by` tells the nights apart.
    `application(transactional_id)` returns the application and framework that the id suggests, according to the
    settings of that run. It returns null if the id suggests none.
    A table that the run has lost gets no view, and a warning names it.

    Args:
        spark: Any session, for instance that of `pipeline.spark.session.build`.
        output: Output root of an audit.
        run_id: The run of the silver views; the newest completed one when not given.

    Returns:
        The run of the silver views; None when no run was completed.

    Raises:
        UsageError: The output or the run does not exist. Empty views would look like a clean result.
    """
    chosen = register_views(spark, output, run_id)
    if chosen is None:
        return None
    tables = RunTables(output, chosen)
    if lost := [table.view_name for table in DOCUMENTED.values() if tables.find_loss(table)]:
        names = ", ".join(lost)
        warnings.warn(
            f"The output has lost tables, so these views do not exist: {names}", stacklevel=2
        )
    return chosen


def has_views(spark: SparkSession, output: str, run_id: str) -> bool:
    """Whether the views of a session are those of this run."""
    return _opened.get(spark) == (output, run_id)


@commits.remember_listings()
def register_views(
    spark: SparkSession,
    output: str,
    run_id: str | None,
    only: Collection[Declaration] | None = None,
) -> str | None:
    """Does what `open_tables` does, without the warning. A single query can ask for `only` the views that it needs."""
    mirror_output.refuse(output)
    if not any(stored.exists(table, output) for table in (SEGMENT, *gold.TABLES)):
        raise UsageError(
            sanitise(
                f"there is no completed run in {output}, because it contains no audit "
                "tables. Check the path, or run an audit first."
            )
        )
    if run_id is not None:
        completed_runs(output, run_id)
    chosen = run_id or newest_run(output)
    tables = RunTables(output, chosen) if chosen else None
    _opened.pop(spark, None)

    def register_view(table: Declaration) -> None:
        is_lost = tables is not None and tables.find_loss(table)
        if is_lost or (table.layer == "silver" and chosen is None):
            spark.catalog.dropTempView(table.view_name)  # It may show another run.
            return
        if tables and table.layer == "silver":
            rows = views.view(spark, table, tables)
        else:
            rows = views.view_all_runs(spark, table, output, tables)
        rows.createOrReplaceTempView(table.view_name)

    wanted = [table for table in DOCUMENTED.values() if only is None or table in only]
    with ThreadPoolExecutor(4) as pool:  # Most of the time is spent waiting for the JVM.
        list(pool.map(register_view, wanted))
    pattern = _read_application_pattern(output, chosen)
    spark.udf.register(
        "application",
        lambda transactional_id: application_name(transactional_id or "", pattern) or None,
        "string",
    )
    if only is None:
        _opened[spark] = output, chosen
    return chosen


def register_only(spark: SparkSession, output: str, tables: Sequence[Declaration]) -> None:
    """Registers some gold tables with all their runs, and removes the views of any other output."""
    if _opened.pop(spark, None):
        for table in DOCUMENTED.values():
            spark.catalog.dropTempView(table.view_name)
    for table in tables:
        views.view_all_runs(spark, table, output, None).createOrReplaceTempView(table.view_name)


@commits.remember_listings()
def register_tables(spark: SparkSession, output: str, schema: str) -> list[str]:
    """Registers the tables of an output in the session's catalog, where they show all runs, later ones too.

    No data is copied, and a second call changes nothing. The bronze tables are views of `bronze_entry`.
    A history view, such as `silver_transaction_history`, has each row of the newest run and its earlier nights once.
    If only releases up to 1.9.0 have written the output, a warning says that it has no such views yet.

    Args:
        spark: A session with Delta that can read the output.
        output: Output root of an audit.
        schema: `name` or `catalog.name`. It is created if need be.

    Returns:
        The names within the schema, such as `gold_finding`.

    Raises:
        UsageError: The output lacks a table, or the schema has one of these names for other data.
    """
    prefix = ".".join(f"`{part.replace('`', '``')}`" for part in schema.split("."))
    folders = {
        get_physical_table(table): stored.locate(table, output)
        for table in (*DOCUMENTED.values(), HISTORY_PART)
    }
    for table, folder in list(folders.items()):
        if commits.is_table(folder):
            continue
        if table.since <= (1, 1) and table is not gold.FIGURE:
            raise UsageError(
                sanitise(
                    f"the table {folder} does not exist yet. Run an audit with --output {output} first."
                )
            )
        del folders[table]
    spark.sql(f"CREATE SCHEMA IF NOT EXISTS {prefix}")
    for table, folder in folders.items():
        name = f"{prefix}.{table.view_name}"
        if not spark.catalog.tableExists(name):
            spark.catalog.createTable(name, to_hadoop_address(folder), "delta")
            continue
        (detail,) = spark.sql(f"DESCRIBE DETAIL {name}").collect()
        with commits.open_table(folder) as delta:
            if detail["id"] != delta.metadata().id:
                raise UsageError(
                    sanitise(
                        f"the table {name} already exists, and it is not the "
                        f"table in {folder}. Use another schema."
                    )
                )
    kinds = [table for table in bronze.TABLES if table.is_documented and table not in folders]
    for table in kinds:
        columns = ", ".join(
            f"`{column.name}` COMMENT {_quote(column.doc)}"
            for column in table.add_code_names().columns
        )
        spark.sql(
            f"CREATE VIEW IF NOT EXISTS {prefix}.{table.view_name} (run_id, {columns}) AS "
            f"SELECT run_id, {', '.join(views.list_expressions(table))} "
            f"FROM {prefix}.{bronze.ENTRY.view_name} WHERE kind = '{table.name}'"
        )
    names = [table.view_name for table in (*kinds, *folders)]
    if HISTORY_PART in folders:
        names += _register_history_views(spark, prefix)
    else:
        warnings.warn(
            "The output has no history views yet. Call register_tables again after its next audit.",
            stacklevel=3,
        )
    return sorted(names)


def _register_history_views(spark: SparkSession, prefix: str) -> list[str]:
    """Replaces those of an earlier call, because a later release may need other SQL. Returns their names."""
    history_views = list_views(lambda table: f"{prefix}.{table.view_name}", f"{prefix}.")
    for view in history_views:
        name = f"{prefix}.{view.name}"
        if spark.catalog.tableExists(name):
            properties = spark.sql(f"SHOW TBLPROPERTIES {name}").collect()
            if (_VIEW_MARK, view.name) not in map(tuple, properties):
                raise UsageError(
                    sanitise(
                        f"{name} already exists, and it is not a view of the audit. Use another schema."
                    )
                )
        spark.sql(
            f"CREATE OR REPLACE VIEW {name} COMMENT {_quote(view.doc)} "
            f"TBLPROPERTIES ('{_VIEW_MARK}' = '{view.name}') AS {view.query}"
        )
    return [view.name for view in history_views]


def _quote(text: str) -> str:
    return "'" + text.replace("\\", "\\\\").replace("'", "\\'") + "'"


def _read_application_pattern(output: str, run_id: str | None) -> str | None:
    """`health.application_pattern` of a completed run."""
    for row in stored.read_completed_runs(output):
        if row["run_id"] == run_id:
            return parse_summary(row["summary"]).get("application_pattern")
    return None


def newest_run(output: str) -> str | None:
    """Id of the newest completed run."""
    return next(reversed(completed_runs(output)), None)


def completed_runs(output: str, *wanted: str) -> list[str]:
    """Ids of the completed runs, oldest first.

    Args:
        output: Output root.
        wanted: Runs that must exist in the output, whether or not they were completed.

    Raises:
        UsageError: One of these runs does not exist.
    """
    runs = [row["run_id"] for row in stored.read_completed_runs(output)]
    begun = stored.list_runs(SEGMENT, output)
    for run_id in wanted:
        if run_id not in runs and run_id not in begun:
            newest_ids = ", ".join(runs[-5:]) or "none"
            raise UsageError(
                sanitise(
                    f"there is no run {run_id} in {output}. Its newest completed runs are: {newest_ids}"
                )
            )
    return runs
