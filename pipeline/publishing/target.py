"""Finds or creates the Delta tables of a target, which is a folder or a schema of Spark's catalog."""

from collections.abc import Iterable
from contextlib import suppress
from typing import Any, NamedTuple

from delta.tables import DeltaTable
from pyspark.errors import AnalysisException, ParseException
from pyspark.sql import DataFrame, SparkSession

from pipeline.model.errors import AuditError, UnsupportedEnvironment, UsageError
from pipeline.model.installation import get_launcher
from pipeline.model.manual import cite_page
from pipeline.settings.values import quote_name, quote_parts, split_schema_name
from pipeline.spark import session
from pipeline.spark_compat import silence_query_log
from pipeline.storage.tables.job_names import name_subject
from schemas import published
from schemas.published import PublishedTable
from schemas.table import Column

MARK = "kafka_transaction_audit.table"
"""This property tells a published table from another table of the same name."""
_NO_TABLE = ("DELTA_TABLE_ONLY_OPERATION", "DELTA_MISSING_DELTA_TABLE", "PATH_NOT_FOUND")
"""The error classes for a folder that holds no Delta table."""


class FolderNotEmpty(AuditError):
    """A table's folder holds something, but no table. That also shows while another driver creates the table."""

    def __init__(self, table: TargetTable) -> None:
        super().__init__(
            f"the folder {table.declaration.name} of the target is not empty, but holds no Delta table. It may hold "
            "other files, or the rest of a first publication that was killed. Move that folder, or choose "
            "another target"
        )
        self.table = table


class TargetTable(NamedTuple):
    """One of the tables of a target."""

    spark: SparkSession
    target: str
    declaration: PublishedTable

    @property
    def path(self) -> str | None:
        return f"{self.target}/{self.declaration.name}" if "/" in self.target else None

    @property
    def sql_name(self) -> str:
        if self.path:
            return f"delta.{quote_name(self.path)}"
        return f"{quote_parts(self.target)}.{self.declaration.name}"

    def read(self) -> DataFrame:
        return self.spark.table(self.sql_name)

    def exists(self) -> bool:
        """A folder with other files is no table."""
        if not self.path:
            return self.spark.catalog.tableExists(self.sql_name)
        if not session.is_connect(self.spark):
            return DeltaTable.isDeltaTable(self.spark, self.path)
        try:
            self.spark.sql(f"DESCRIBE HISTORY {self.sql_name} LIMIT 1").collect()
        except AnalysisException as error:
            if any(error_class in str(error) for error_class in _NO_TABLE):
                return False
            raise
        return True


def check_session(spark: SparkSession, target: str) -> None:
    """Raises `UsageError` if the session cannot publish. It asks no server, whose outage must not prevent an audit."""
    # Only Delta's parser knows this statement. It is expected that the table does not exist.
    with silence_query_log(), suppress(AnalysisException):
        try:
            spark.sql("DESCRIBE HISTORY global_temp.audit_probe LIMIT 1")
        except ParseException:
            raise UnsupportedEnvironment(
                "publishing needs Delta Lake, which this Spark session lacks. If you start Spark yourself, add "
                "Delta's JARs, and set spark.sql.extensions and spark.sql.catalog.spark_catalog as "
                f"{cite_page('guides/publish.md')} shows. Otherwise download the JARs with: {get_launcher()} set-up"
            ) from None
    if "/" not in target and _is_catalog_in_memory(spark):
        _check_is_permanent(spark, target)


@name_subject("opening the tables")
def open_tables(spark: SparkSession, target: str) -> dict[PublishedTable, TargetTable]:
    """Opens all tables, and adds the tables and columns that are missing.

    Raises:
        AuditError: One of the names belongs to another table. Nothing was changed then.
        FolderNotEmpty: A table could not be created. The others may have been created, without rows.
    """
    tables = {table: TargetTable(spark, target, table) for table in published.TABLES}
    existing = [table for table in tables if tables[table].exists()]
    for table in existing:
        _check_mark(tables[table])
    if "/" not in target and len(existing) < len(tables):
        _check_is_permanent(spark, target)
        if not spark.catalog.databaseExists(quote_parts(target)):
            spark.sql(f"CREATE SCHEMA IF NOT EXISTS {quote_parts(target)}")
    for table, stored in tables.items():
        if table not in existing:
            _create(stored)
        else:
            names = stored.read().columns
            if missing := [column for column in table.columns if column.name not in names]:
                spark.sql(f"ALTER TABLE {stored.sql_name} ADD COLUMNS ({format_ddl(missing)})")
    return tables


def _create(stored: TargetTable) -> None:
    table = stored.declaration
    stored.spark.sql(
        f"CREATE TABLE IF NOT EXISTS {stored.sql_name} ({format_ddl(table.columns)}) USING delta "
        "PARTITIONED BY (cluster_id) "
        f"TBLPROPERTIES ('delta.enableChangeDataFeed' = 'true', '{MARK}' = '{table.name}')"
    )
    # For IF NOT EXISTS, Delta takes any folder that is not empty for a table (`SupportsPathIdentifier`).
    if stored.path and not stored.exists():
        raise FolderNotEmpty(stored)


def remove_empty_log(stored: TargetTable) -> bool:
    """Removes the empty folders that Delta makes before a table's first commit, and says whether there were any.

    It removes nothing if the table's folder has any file. Spark Connect gives no access to folders.
    """
    if session.is_connect(stored.spark):
        return False
    jvm: Any = stored.spark._jvm
    to_path = jvm.org.apache.hadoop.fs.Path
    folder = to_path(stored.path)
    files = folder.getFileSystem(stored.spark._jsparkSession.sessionState().newHadoopConf())
    if files.listFiles(folder, True).hasNext():
        return False
    log_folders = [to_path(folder, name) for name in ("_delta_log/_staged_commits", "_delta_log")]
    # Without recursion, Hadoop deletes only an empty folder.
    removed = [files.delete(path, False) for path in log_folders]
    return any(removed)


def format_ddl(columns: Iterable[Column]) -> str:
    return ", ".join(f"{quote_name(column.name)} {column.type}" for column in columns)


def _check_mark(table: TargetTable) -> None:
    name = table.sql_name
    properties = table.spark.sql(f"SHOW TBLPROPERTIES {name}").collect()
    if (MARK, table.declaration.name) not in map(tuple, properties):
        raise AuditError(
            f"the table {name} was not created by publishing, because it lacks the property {MARK}. "
            "Move that table, or choose another target"
        )


def _is_catalog_in_memory(spark: SparkSession) -> bool:
    return spark.conf.get("spark.sql.catalogImplementation", "in-memory") == "in-memory"


def _check_is_permanent(spark: SparkSession, target: str) -> None:
    """Refuses a schema whose tables would be removed when this process ends."""
    *catalogs, _ = split_schema_name(target)
    if (catalogs or [spark.catalog.currentCatalog()]) != ["spark_catalog"]:
        return
    if spark.catalog.databaseExists(name := quote_parts(target)):
        location = spark.catalog.getDatabase(name).locationUri
    else:
        location = spark.conf.get("spark.sql.warehouse.dir") or ""
    if session.is_scratch(location):
        raise UsageError(
            f"the target {target} is the name of a schema, but this Spark would keep its tables in a temporary "
            f"folder. To publish to a folder, write ./{target}. To use your catalog, configure it in Spark, and "
            "create the schema there or set spark.sql.warehouse.dir"
        )
