"""Merges the rows of a run into the published tables.

Delta has no transaction over several tables. `run` is merged first, because it keeps older runs from overwriting the
findings. Each merge writes only what differs, so publishing again completes a publication that was killed.
"""

import threading
from collections.abc import Mapping, Sequence
from functools import reduce
from operator import and_

import pyarrow as pa
from pyspark.sql import Column, DataFrame, SparkSession
from pyspark.sql import functions as F

from pipeline.model.attempts import retry
from pipeline.publishing.rows import PRESENT, Publication, Row
from pipeline.publishing.target import (
    FolderNotEmpty,
    TargetTable,
    format_ddl,
    open_tables,
    remove_empty_log,
)
from pipeline.settings.values import quote_name
from pipeline.storage.arrow import parse_ddl
from pipeline.storage.tables.job_names import name_subject
from schemas.published import AFFECTED_RANGE, FINDING, METRIC, RUN, PublishedTable

_PAUSES_S = (1, 2, 4, 8, 16)
_CONFLICTS = (
    "DELTA_CONCURRENT",
    "DELTA_PROTOCOL_CHANGED",
    "DELTA_METADATA_CHANGED",
    "DELTA_CREATE_TABLE_WITH_NON_EMPTY_LOCATION",
    "_ALREADY_EXISTS",
)
"""Parts of the error classes that another writer can cause. Delta's Python exceptions have them only in their text."""


def publish(spark: SparkSession, target: str, publication: Publication) -> str | None:
    """Publishes a run. If the target has a newer run, the findings stay as they are, and its id is returned.

    The merges of two clusters do not conflict, but the creation of a table and its maintenance can.
    """
    try:
        return retry(
            lambda: _merge_tables(open_tables(spark, target), publication),
            may_pass=_may_be_conflict,
            pauses_s=_PAUSES_S,
        )
    except FolderNotEmpty as error:
        # Another driver would have created the table by now, so that one was killed.
        if not remove_empty_log(error.table):
            raise
    return _merge_tables(open_tables(spark, target), publication)


def _may_be_conflict(error: Exception) -> bool:
    return isinstance(error, FolderNotEmpty) or any(name in str(error) for name in _CONFLICTS)


def _merge_tables(
    tables: Mapping[PublishedTable, TargetTable], publication: Publication
) -> str | None:
    runs, ranges, findings, metrics = (
        _ClusterRows(tables[table], publication.cluster_id)
        for table in (RUN, AFFECTED_RANGE, FINDING, METRIC)
    )
    run_id = publication.run["run_id"]
    is_own = F.col("run_id") == run_id
    is_latest = F.col("is_latest")
    with name_subject(f"reading {RUN.name}"):
        rivals = runs.read().where(is_own | is_latest).drop("summary").collect()
    newer_ids = [str(row.run_id) for row in rivals if publication.is_older_than(row.asDict())]
    if run_id in newer_ids:
        return str(run_id)
    run = publication.run | {"is_latest": not newer_ids}
    if newer_ids:
        runs.merge([run], replaces=is_own)
    else:
        runs.merge([run], replaces=is_latest, if_absent={"is_latest": False})
        # An alert on a finding must find its ranges, so these come first.
        finding_ids = [row["finding_id"] for row in publication.findings]
        ranges.merge(publication.ranges, replaces=F.col("finding_id").isin(finding_ids))
        findings.merge(
            publication.findings,
            replaces=F.col("status").isin(*PRESENT),
            if_absent={"status": "not_seen", "run_id": run_id},
        )
    metrics.merge(publication.metrics, replaces=is_own)
    return next(iter(newer_ids), None)


class _ClusterRows:
    """The rows of one cluster in a published table."""

    def __init__(self, target: TargetTable, cluster_id: str) -> None:
        self._target = target
        self._table = target.declaration
        self._cluster_id = cluster_id
        self._names = [column.name for column in self._table.columns]
        self._updated_names = [name for name in self._names if name not in self._table.fixed]

    def read(self) -> DataFrame:
        return (
            self._target.read().where(F.col("cluster_id") == self._cluster_id).select(self._names)
        )

    def merge(self, rows: Sequence[Row], *, replaces: Column, if_absent: Row | None = None) -> None:
        """Inserts and updates rows in one commit. If nothing differs, there is no commit.

        A stored row that meets `replaces` and is not among `rows` gets the values `if_absent`, or else is deleted.
        `whenNotMatchedBySource` would read all partitions for that, and so conflict with other clusters.
        """
        table = self._table
        old = self.read().alias("old")
        new = self._to_frame(old.sparkSession, rows).alias("new")
        changed = new.join(old, _are_equal(table.key + table.tracked), "left_anti")
        absent = old.where(replaces).join(new, _are_equal(table.key), "left_anti")
        for name, value in (if_absent or {}).items():
            absent = absent.withColumn(name, F.lit(value))
        changes = changed.withColumn("is_deleted", F.lit(False)).unionByName(
            absent.withColumn("is_deleted", F.lit(not if_absent))
        )
        with name_subject(f"merging into {table.name}"):
            if not changes.isEmpty():
                self._commit(changes)

    def _commit(self, changes: DataFrame) -> None:
        """Uses SQL, because a server of Spark Connect may lack the plugin for Delta's API."""
        spark = self._target.spark
        # In hexadecimal, the id stays text whatever the session's settings for escapes and variables are.
        cluster_hex = self._cluster_id.encode().hex()
        keys = [f"old.{name} <=> new.{name}" for name in map(quote_name, self._table.key)]
        updates = [f"{name} = new.{name}" for name in map(quote_name, self._updated_names)]
        names = list(map(quote_name, self._names))
        values = [f"new.{name}" for name in names]
        view = f"audit_changes_{threading.get_ident()}"
        changes.createOrReplaceTempView(view)
        try:
            spark.sql(f"""
                MERGE INTO {self._target.sql_name} AS old
                USING {view} AS new
                ON old.cluster_id = CAST(X'{cluster_hex}' AS STRING) AND {" AND ".join(keys)}
                WHEN MATCHED AND new.is_deleted THEN DELETE
                WHEN MATCHED THEN UPDATE SET {", ".join(updates)}
                WHEN NOT MATCHED THEN INSERT ({", ".join(names)}) VALUES ({", ".join(values)})
            """)
        finally:
            spark.catalog.dropTempView(view)

    def _to_frame(self, spark: SparkSession, rows: Sequence[Row]) -> DataFrame:
        columns = self._table.columns
        schema = parse_ddl(", ".join(f"{column.name} {column.type}" for column in columns))
        own_rows = [row | {"cluster_id": self._cluster_id} for row in rows]
        return spark.createDataFrame(pa.Table.from_pylist(own_rows, schema), format_ddl(columns))


def _are_equal(names: Sequence[str]) -> Column:
    return reduce(and_, (F.col(f"old.{name}").eqNullSafe(F.col(f"new.{name}")) for name in names))
