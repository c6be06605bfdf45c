"""The times of a table mean the same on every machine, and a number means the same as in a file."""

import shlex
from contextlib import contextmanager

import pyarrow as pa
import pytest

from pipeline.applications.by_id.read.sends import file_values
from pipeline.applications.by_id.read.sends.sources import open_sends
from pipeline.applications.by_id.read.tables.tables import WrongTable
from pipeline.settings.applications import DeclaredApplication
from pipeline.spark import session

TIME_MS = 1_741_064_767_123
TIME = "2025-03-04 05:06:07.123"


def read_source(spark, query):
    sent = {"query": query, "time": "created_at"}
    entry = {"producer": "shop", "sent": sent, "outputs": "orders", "by": "value.id"}
    source = open_sends(spark, DeclaredApplication.model_validate(entry))
    return [row.sent_ms for row in source.rows.collect()], source.facts.has_time_zone


def select_numbers(numbers):
    rows = ", ".join(f"('a', bigint({number}))" for number in numbers)
    return f"SELECT * FROM VALUES {rows} AS outbox(id, created_at)"


def test_a_number_is_the_same_time_in_a_table_and_in_a_file(spark):
    numbers = [TIME_MS // 1000, TIME_MS, TIME_MS * 1000 + 456, TIME_MS * 10**6 + 456_789, 0, -1]
    times = [TIME_MS - 123, TIME_MS, TIME_MS, TIME_MS, None, None]
    assert read_source(spark, select_numbers(numbers)) == (times, True)
    assert file_values.read_times(pa.array(numbers)).epoch_ms.to_pylist() == times


@pytest.mark.parametrize("number", [20261118130640, 20261118, 2**63 - 1])
def test_a_number_that_is_no_time_is_refused_in_both(spark, number):
    with pytest.raises(WrongTable, match="created_at") as error:
        read_source(spark, select_numbers([TIME_MS, number]))
    assert str(number) not in str(error.value)
    with pytest.raises(file_values.BadValue):
        file_values.read_times(pa.array([TIME_MS, number]))


@contextmanager
def set_zone_of_jvm(spark, name):
    zones = spark._jvm.java.util.TimeZone
    before = zones.getDefault()
    zones.setDefault(zones.getTimeZone(name))
    try:
        yield
    finally:
        zones.setDefault(before)


@pytest.fixture(scope="module")
def outbox(spark, tmp_path_factory):
    """A table of Derby, which comes with Spark. Its `timestamp` has no zone."""
    log = tmp_path_factory.mktemp("derby") / "derby.log"
    spark._jvm.System.setProperty("derby.stream.error.file", str(log))
    address = "jdbc:derby:memory:outboxes"
    connection = spark._jvm.java.sql.DriverManager.getConnection(f"{address};create=true")
    statement = connection.createStatement()
    statement.execute("CREATE TABLE outbox (id varchar(9), created_at timestamp)")
    statement.execute(f"INSERT INTO outbox VALUES ('a', '{TIME}')")
    connection.close()
    own = spark.newSession()
    catalog = "org.apache.spark.sql.execution.datasources.v2.jdbc.JDBCTableCatalog"
    own.conf.set("spark.sql.catalog.db", catalog)
    own.conf.set("spark.sql.catalog.db.url", address)
    own.read.jdbc(address, "outbox").createTempView("frame")
    return own


@pytest.mark.parametrize("zone", ["Etc/UTC", "America/New_York"])
@pytest.mark.parametrize(
    "query",
    [
        "SELECT * FROM db.APP.OUTBOX",
        "SELECT id, to_utc_timestamp(created_at, 'UTC') AS created_at FROM db.APP.OUTBOX",
        "SELECT id, to_utc_timestamp(created_at, 'UTC') AS created_at FROM frame",
    ],
)
def test_a_time_of_a_database_is_exact_only_if_the_jvm_is_in_utc(outbox, zone, query):
    with set_zone_of_jvm(outbox, zone):
        assert read_source(outbox, query) == ([TIME_MS], zone == "Etc/UTC")


def test_a_time_with_a_zone_is_exact_in_any_jvm(outbox):
    # This is how Spark describes such a column of PostgreSQL.
    rows = outbox.table("frame").withMetadata("created_at", {"jdbcClientType": "timestamptz"})
    rows.createTempView("with_zone")
    with set_zone_of_jvm(outbox, "America/New_York"):
        assert read_source(outbox, "SELECT * FROM with_zone")[1]
        query = f"SELECT 'a' AS id, timestamp_millis({TIME_MS}) AS created_at"
        assert read_source(outbox, query) == ([TIME_MS], True)


def test_the_audit_starts_its_jvm_in_utc():
    flags = session._build_start_settings((), 0, ())["spark.driver.extraJavaOptions"]
    assert "-Duser.timezone=UTC" in shlex.split(flags)
