"""Makes each entry of the setting `databases` a catalog of a running Spark session."""

import os
from collections.abc import Sequence
from pathlib import Path

from pyspark.sql import SparkSession

from pipeline.model.errors import ConfigError
from pipeline.model.text import sanitise
from pipeline.settings.databases import Database
from pipeline.spark.session import is_connect
from pipeline.storage.tables.job_names import share_class_loader

_CATALOG = "org.apache.spark.sql.execution.datasources.v2.jdbc.JDBCTableCatalog"
_FETCH_SIZE = "10000"
"""By default, some drivers hold a whole table in memory."""


def attach_databases(spark: SparkSession, databases: Sequence[Database]) -> None:
    """Opens no connection, so a database that is down concerns only the declarations that name it.

    Raises:
        ConfigError: A password or a JAR is missing, or the session has another catalog of such a name.
    """
    for database in databases:
        settings = _list_settings(database)
        present = {key: spark.conf.get(key, None) for key in settings}
        # Spark reads the settings of a catalog only once. It would go on with the former database.
        if any(present.values()) and present != settings:
            raise _refuse(
                database,
                "this Spark session already has a catalog of that name, with other settings. Choose another name, "
                "or start a new session",
            )
        if database.jar:
            _add_jar(spark, database, Path(database.jar))
        for key, value in settings.items():
            if value is not None:
                spark.conf.set(key, value)


def _list_settings(database: Database) -> dict[str, str | None]:
    password = None
    if variable := database.password_variable:
        password = os.environ.get(variable)
        if not password:
            raise _refuse(
                database,
                f"the environment variable {variable} is not set. Export it with the password",
            )
    prefix = f"spark.sql.catalog.{database.name}"
    return {
        prefix: _CATALOG,
        f"{prefix}.url": database.url,
        f"{prefix}.user": database.user,
        f"{prefix}.password": password,
        f"{prefix}.driver": database.driver,
        f"{prefix}.fetchsize": _FETCH_SIZE,
    }


def _add_jar(spark: SparkSession, database: Database, jar: Path) -> None:
    if not jar.is_file():
        raise _refuse(
            database, f"the file {jar} does not exist. Set jar to the file of its JDBC driver"
        )
    spark.sql(f"ADD JAR {jar.absolute().as_uri()}")
    if not is_connect(spark):
        share_class_loader(spark.sparkContext)


def _refuse(database: Database, problem: str) -> ConfigError:
    return ConfigError(sanitise(f"databases: {database.name}: {problem}."))
