"""Opens the tables of pipelines, and says what is wrong with one."""

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from deltalake import write_deltalake

from kafka_transaction_audit.frames import name_frames
from pipeline.applications.by_id.read.payloads.identity import hash_columns
from pipeline.applications.by_id.read.tables.tables import (
    WrongTable,
    hash_rows,
    open_table,
    read_offsets,
)
from pipeline.model.errors import UsageError
from pipeline.settings.applications import EventId, TableOutput
from pipeline.settings.locations import Location
from pipeline.spark.tuning import override_settings
from pipeline.storage.tables.queries import register_view

pytestmark = pytest.mark.slow

ORDERS = {"orders": "orders"}


def declare(table, **columns):
    return TableOutput(table=str(table), **{"partition": "partition", "offset": "offset"} | columns)


def make_rows(*offsets):
    return pa.table({"partition": [0] * len(offsets), "offset": offsets})


@pytest.fixture
def view(spark):
    rows = spark.sql(
        """SELECT *, struct(offset) AS kafka, decimal(partition) AS `kafka.partition`, 'secret' AS note,
            struct(offset AS id) AS value, timestamp_millis(0) AS time,
            if(offset > 0, raise_error('secret'), 0) AS broken
        FROM VALUES ('orders', 0, 5), ('orders', 0, 70), ('orders', 0, NULL), ('orders', -1, 3), (NULL, 0, 6),
            ('other', 0, 1), ('other', 0, NULL) AS (topic, partition, offset), range(0, 1, 1, 1) AS once(zero)"""
    )
    with register_view(rows) as name:
        yield name


def test_a_delta_table_is_read_at_the_version_that_was_opened(spark, tmp_path):
    folder = tmp_path / "it's a {table}"
    write_deltalake(tmp_path / "table", make_rows(3, 4, 4))
    write_deltalake(tmp_path / "table", make_rows(5), mode="append")
    (tmp_path / "table").rename(folder)
    commit = folder / "_delta_log" / f"{1:020}.json"
    commit.rename(tmp_path / "later")
    table = open_table(spark, declare(folder))
    (tmp_path / "later").rename(commit)
    assert table.version == 0
    assert read_offsets([table], ORDERS).extents == {("orders", 0): (3, 4, 3)}


@pytest.mark.full
def test_a_catalog_table_may_have_deletion_vectors_and_mapped_columns(spark):
    spark.sql(
        """CREATE TABLE mapped USING delta
        TBLPROPERTIES (delta.enableDeletionVectors = true, delta.columnMapping.mode = 'name')
        AS SELECT 0 AS partition, id AS `the offset` FROM range(0, 9, 1, 1)"""
    )
    try:
        spark.sql("DELETE FROM mapped WHERE `the offset` = 8")
        table = open_table(spark, declare("default.mapped", offset="the offset"))
        assert table.version == 1
        assert read_offsets([table], ORDERS).extents == {("orders", 0): (0, 7, 8)}
        with register_view(spark.table("mapped").toDF("partition", "offset")) as name:
            assert open_table(spark, declare(name)).version is None
    finally:
        spark.sql("DROP TABLE mapped")


def test_nested_columns_other_topics_and_nulls(spark, view):
    output = declare(view, topic="TOPIC", partition="kafka.partition", offset="kafka.offset")
    offsets = read_offsets([open_table(spark, output)], {"orders": "pseudonym"})
    assert offsets.extents == {("pseudonym", 0): (5, 70, 2)}
    assert offsets.rows_without_offset == 3


@pytest.mark.parametrize(
    ("columns", "names"),
    [
        ({"offset": "ofset"}, ["ofset", "broken"]),
        ({"offset": "offset + `1"}, ["offset + `1"]),
        ({"offset": "note"}, ["note", "string"]),
        ({"topic": "time"}, ["timestamp"]),
        ({"topic": "note"}, ["note", "orders"]),
        ({"topic": "topic", "offset": "broken"}, ["USER_RAISED_EXCEPTION"]),
        ({}, ["orders, refunds"]),
    ],
)
def test_a_wrong_column_is_named_without_its_values(spark, view, columns, names):
    with pytest.raises(WrongTable) as error:
        read_offsets([open_table(spark, declare(view, **columns))], ORDERS | {"refunds": "refunds"})
    assert all(name in str(error.value) for name in [view, *names])
    assert "secret" not in str(error.value)


def test_ids_that_cannot_be_read_are_a_problem_of_their_table(spark, view):
    table = open_table(spark, TableOutput(table=view), EventId("key", "broken"))
    with pytest.raises(WrongTable) as error:
        hash_rows([table], bytes(32))
    assert "secret" not in str(error.value)


def test_a_wrong_table_is_named(spark, tmp_path):
    pq.write_table(make_rows(1), tmp_path / "rows.parquet")
    hints = dict.fromkeys([tmp_path, tmp_path / "missing"], "_delta_log")
    hints |= dict.fromkeys(["missing", "no.such", "no.such.table", "a`; --"], "catalog")
    hints["nosuch://localhost/orders"] = "connector"
    for table, hint in hints.items():
        with pytest.raises(WrongTable, match=hint) as error:
            open_table(spark, declare(table))
        assert str(table) in str(error.value)
    assert [file.name for file in tmp_path.iterdir()] == ["rows.parquet"]


def test_columns_have_the_hashes_of_the_same_texts_in_a_record(spark, view):
    by, key = EventId("key,value.id", "note,id"), bytes(32)
    rows = hash_rows([open_table(spark, TableOutput(table=view), by)], key).collect()
    assert list(rows[0][:3]) == hash_columns([[b"secret"], ["5"]], by.input, key)[0][0].tolist()
    assert [number for number, row in enumerate(rows) if row.remark] == [2, 6]


def test_a_dataframe_is_a_view_with_its_newest_files_during_the_audit(spark, tmp_path):
    pq.write_table(make_rows(1), tmp_path / "1.parquet")
    entry = {"group": "sink", "outputs": {"table": spark.read.parquet(str(tmp_path))}}
    pq.write_table(make_rows(2), tmp_path / "2.parquet")
    with name_frames({"applications": entry}, None) as (settings, session):
        name = settings["applications"][0]["outputs"]["table"]
        table = open_table(session, declare(name))
        assert read_offsets([table], ORDERS).extents == {("orders", 0): (1, 2, 2)}
    assert not spark.catalog.tableExists(name)
    with name_frames({"applications": [entry | {"group": "new"}, entry]}, spark) as (settings, _):
        assert settings["applications"][1]["outputs"]["table"] == name
    with pytest.raises(UsageError), name_frames({"applications": entry}, spark.newSession()):
        pytest.fail("the other session has no such view")


def declare_query(sql):
    """Passes over the check of the settings, so that only Spark's grammar protects the table."""
    return TableOutput(query=Location("(query)", sql), partition="partition", offset="offset")


def test_a_query_reads_the_newest_files_and_cannot_write(spark, tmp_path):
    pq.write_table(make_rows(1), tmp_path / "1.parquet")
    with register_view(spark.read.parquet(str(tmp_path))) as name:
        pq.write_table(make_rows(2), tmp_path / "2.parquet")
        for sql in (
            f"DROP VIEW {name}",
            f"WITH secret AS (SELECT 0, 3) INSERT INTO {name} TABLE secret",
        ):
            with pytest.raises(WrongTable, match="SELECT") as error:
                open_table(spark, declare_query(sql))
            assert "secret" not in str(error.value)
        table = open_table(spark, declare_query(f"WITH a AS (TABLE {name}) SELECT * FROM a -- all"))
        assert read_offsets([table], ORDERS).extents == {("orders", 0): (1, 2, 2)}


@pytest.mark.full
def test_the_folder_of_a_partition_is_not_a_table(spark, tmp_path):
    write_deltalake(tmp_path, make_rows(1, 2), partition_by="offset")
    with pytest.raises(WrongTable, match="_delta_log"):
        open_table(spark, declare(tmp_path / "offset=1"))


@pytest.mark.full
def test_a_named_delta_table_is_current_without_a_refresh(spark, tmp_path, monkeypatch):
    write_deltalake(tmp_path, make_rows(1))
    spark.sql(f"CREATE TABLE unrefreshed USING delta LOCATION '{tmp_path}'")
    try:
        assert spark.table("unrefreshed").count() == 1
        write_deltalake(tmp_path, make_rows(2), mode="append")
        monkeypatch.setattr(spark.catalog, "refreshTable", pytest.fail)
        assert open_table(spark, declare("unrefreshed")).rows.count() == 2
    finally:
        spark.sql("DROP TABLE unrefreshed")


def test_the_first_row_of_a_csv_file_without_a_header_is_not_quoted(spark, tmp_path):
    (tmp_path / "rows.csv").write_text("Erika Muster,Lindenweg\nMax Muster,Ahornweg\n")
    query = f"SELECT * FROM csv.`{tmp_path}/rows.csv` WITH (header=true)"
    with pytest.raises(WrongTable) as error:
        open_table(spark, declare_query(query))
    assert "Muster" not in str(error.value)


def test_the_hint_for_a_csv_file_works(spark, tmp_path):
    (tmp_path / "rows.csv").write_text("partition,offset\n0,7\n")
    query = f"SELECT * FROM csv.`{tmp_path}`"
    options = "WITH (header=true, inferSchema=true)"
    with pytest.raises(WrongTable) as error:
        open_table(spark, declare_query(query))
    assert options in str(error.value)
    table = open_table(spark, declare_query(f"{query} {options}"))
    assert read_offsets([table], ORDERS).extents == {("orders", 0): (7, 7, 1)}


@pytest.mark.parametrize(
    ("content", "cause", "options"),
    [
        (b"partition;offset\n0;7\n", "partition;offset", "sep=';'"),
        (
            b"note, partition, offset\na, 0, 7\n",
            " partition",
            "ignoreLeadingWhiteSpace=true, ignoreTrailingWhiteSpace=true",
        ),
        (b"Orders export\npartition,offset\n0,7\n", "title", ""),
        ("partition,offset\n0,7\n".encode("utf-16"), "UTF-16", ""),
    ],
)
def test_a_csv_file_without_a_column_shows_the_cause(spark, tmp_path, content, cause, options):
    (tmp_path / "rows.csv").write_bytes(content)
    query = f"SELECT * FROM csv.`{tmp_path}/rows.csv` WITH (header=true, inferSchema=true"
    with pytest.raises(WrongTable) as error:
        open_table(spark, declare_query(f"{query})"))
    assert all(name in str(error.value) for name in ("rows.csv", cause, options))
    with pytest.raises(WrongTable) as error:
        open_table(spark, declare_query(f"{query})").redact(str))
    assert not any(name in str(error.value) for name in ("rows.csv", "Orders", "note"))
    if options:
        table = open_table(spark, declare_query(f"{query}, {options})"))
        assert read_offsets([table], ORDERS).extents == {("orders", 0): (7, 7, 1)}


@pytest.mark.parametrize(
    ("file_system", "jar"),
    [("s3a.S3AFileSystem", "hadoop-aws"), ("azurebfs.SecureAzureBlobFileSystem", "hadoop-azure")],
)
def test_a_missing_connector_is_named(spark, file_system, jar):
    """The tests' Spark lacks Hadoop's defaults for the clouds, so a setting names the class."""
    with (
        override_settings(spark, {"fs.lake.impl": f"org.apache.hadoop.fs.{file_system}"}),
        pytest.raises(WrongTable, match=jar),
    ):
        open_table(spark, declare("lake://localhost/orders"))
