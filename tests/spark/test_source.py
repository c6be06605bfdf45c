"""The data source for notebooks."""

import pytest
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession

from pipeline.spark import source
from tests.bronze.inputs.reading import read_input
from tests.support import builders
from tests.support.log_layout import LogDir
from tests.support.recordings import recording

pytestmark = [pytest.mark.spark, pytest.mark.slow]


@pytest.fixture
def load(spark: SparkSession):
    source.register(spark)

    def read(root, **options):
        return spark.read.format(source.FORMAT).options(**options).load(str(root))

    return read


def test_every_view_has_its_columns_and_rows(load):
    root = recording("06") / "logs"
    counts = {}
    for name, view in source.VIEWS.items():
        rows = load(root, view=name)
        assert rows.columns[: len(view.table.names)] == list(view.table.names)
        assert {"topic", "partition"} <= set(rows.columns)
        counts[name] = len(rows.collect())
    expected = {kind: len(rows) for kind, rows in read_input(root, headers_only=True).items()}
    assert counts["batches"] == expected["batch"]
    assert counts["segments"] == expected["scan"]
    assert counts["txn_state"] == 66
    assert counts["producer_snapshots"] + counts["aborted_txns"] == expected["sidecar"]
    assert counts["checkpoints"] > 0
    assert counts["unreadable"] == 0


def test_a_partition_can_be_selected_by_its_name(load, tmp_path):
    broker = LogDir(tmp_path)
    broker.segment("orders", 3, [builders.batch(0, 1), builders.marker(1)])
    broker.segment("orders", 4, [builders.batch(0, 1)])
    rows = load(tmp_path).where("topic = 'orders' AND partition = 3").collect()
    assert [(row.base_offset, row.control_type_name) for row in rows] == [(0, None), (1, "COMMIT")]


def test_filters_of_one_query_do_not_reach_the_next(load):
    rows = load(recording("06") / "logs")
    everything = rows.count()
    assert 0 < rows.filter("is_control").count() < everything
    assert rows.count() == everything


def test_an_empty_folder_has_no_rows(load, tmp_path):
    for name in source.VIEWS:
        assert load(tmp_path, view=name).collect() == []


def test_damage_is_a_view(load, tmp_path):
    LogDir(tmp_path).segment("orders", 0, [builders.batch(0, 1), builders.batch(1, 1)[:-1]])
    (damage,) = load(tmp_path, view="unreadable").collect()
    assert (damage["reason"], damage["after_offset"]) == ("torn_tail", 0)
    (segment,) = load(tmp_path, view="segments").collect()
    assert (segment["last_offset"], segment["is_superseded"]) == (0, False)


def test_wrong_use_names_what_is_wrong(load, tmp_path):
    with pytest.raises(PySparkException, match="'batches'"):
        load(tmp_path, view="batchs").collect()
    with pytest.raises(PySparkException, match=str(tmp_path / "none")):
        load(tmp_path / "none").collect()
