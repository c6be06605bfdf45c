"""Publishing with Delta. Each merge takes seconds, so a test follows one target through several events."""

import json
import shlex
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import pyarrow as pa
import pytest
from deltalake import DeltaTable, write_deltalake

from jobs import cli
from jobs.publish import NotPublished, publish_stored
from pipeline.model.installation import SAMPLES
from pipeline.publishing import merge, target
from pipeline.publishing.receipts import list_outdated_targets
from pipeline.settings import secret
from schemas import published
from tests.publishing.nights import store_night
from tests.run.stages.test_audit_redacted import KEY

pytestmark = [pytest.mark.spark, pytest.mark.slow, pytest.mark.usefixtures("spark")]


def read(lake, table, *columns):
    rows = DeltaTable(lake / table).to_pyarrow_dataset().to_table(columns=list(columns) or None)
    return sorted((tuple(row.values()) for row in rows.to_pylist()), key=str)


def list_commits(folder):
    return set(folder.rglob("_delta_log/*.json"))


def test_a_series_of_nights(spark, tmp_path):
    lake, output = tmp_path / "lake", tmp_path / "output"

    def publish(run_id=None):
        publish_stored(str(output), run_id, str(lake), spark)

    store_night(output, 1, {"a": "new", "b": "new", "c": "new"})
    publish()
    store_night(output, 2, {"a": "not_seen", "b": "resolved", "c": "open"})
    store_night(output, 3, {"a": "open"}, columns={"title": "other words"})
    real_merge = merge._ClusterRows.merge

    def fail_at_findings(self, rows, **options):
        if "finding_id" in rows[0]:
            raise OSError
        real_merge(self, rows, **options)

    with (
        mock.patch.object(merge._ClusterRows, "merge", fail_at_findings),
        pytest.raises(NotPublished),
    ):
        publish()
    publish("n2")
    assert read(lake, "finding", "status") == [("open",)] * 3
    publish()
    assert read(lake, "finding", "topic", "status", "run_id", "first_seen_ms", "ended_ms") == [
        ("a", "open", "n1", 1, None),
        ("b", "resolved", "n2", 1, 2),
        ("c", "not_seen", "n3", 1, None),
    ]
    assert read(lake, "run", "run_id", "is_latest") == [("n1", False), ("n2", False), ("n3", True)]
    assert read(lake, "affected_range", "topic", "first_offset") == [("a", 3), ("b", 2), ("c", 2)]
    assert read(lake, "metric", "run_id") == [("n1",), ("n2",), ("n3",)]
    commits = list_commits(lake)
    publish()
    assert list_commits(lake) == commits
    assert not list_outdated_targets(str(output), "n3")
    store_night(output, 3, {"a": "suppressed"})
    assert list_outdated_targets(str(output), "n3") == [str(lake)]


@pytest.mark.full
def test_two_clusters_at_once_and_a_new_output(spark, tmp_path):
    lake, statuses = tmp_path / "lake", {"a": "new", "b": "new"}

    def publish_both(outputs):
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(lambda output: publish_stored(output, None, str(lake), spark), outputs))

    publish_both([store_night(tmp_path / name, 1, statuses, cluster_id=name) for name in "xy"])
    outputs = [
        store_night(tmp_path / "x2", 1, {}, cluster_id="x", as_of_ms=2000, metrics=["other"]),
        store_night(tmp_path / "y2", 2, statuses, cluster_id="y", columns={"extent": 2}),
    ]
    with mock.patch.object(merge, "_PAUSES_S", ()):
        publish_both(outputs)
    assert read(lake, "finding", "cluster_id", "status", "extent", "first_seen_ms") == [
        *[("x", "not_seen", None, 1)] * 2,
        *[("y", "open", 2, 1)] * 2,
    ]
    assert read(lake, "metric", "application") == [("other",), ("shop",), ("shop",)]
    commits = list_commits(lake)
    publish_stored(str(tmp_path / "x"), None, str(lake), spark)
    assert list_commits(lake) == commits


@pytest.mark.full
def test_a_later_release_adds_tables_and_columns(spark, tmp_path):
    earlier = published.FINDING._replace(columns=published.FINDING.columns[:-1])
    with mock.patch.object(published, "TABLES", [earlier]):
        target.open_tables(spark, str(tmp_path))
    for table, stored in target.open_tables(spark, str(tmp_path)).items():
        assert stored.read().columns == [column.name for column in table.columns]


@pytest.mark.full
def test_a_foreign_table_fails_the_command_but_not_the_audit(tmp_path, capsys, monkeypatch):
    lake, settings = tmp_path / "our lake", tmp_path / "audit.yaml"
    write_deltalake(lake / "metric", pa.table({"cluster_id": ["theirs"]}))
    commits = list_commits(lake)
    settings.write_text(f"redact: true\npublish: {lake}\n")
    monkeypatch.setenv(secret.VARIABLE, KEY)
    options = ["--input", SAMPLES["hanging"], "--output", tmp_path / "out", "--conf", settings]
    assert cli.run([*map(str, options), "--format", "json"]) == 4
    printed = capsys.readouterr()
    assert json.loads(printed.out)["verdict"] == "failed"
    assert list_commits(lake) == commits

    (lake / "metric").rename(tmp_path / "theirs")
    assert cli.run(shlex.split(printed.err[printed.err.rindex("publish --output") :])) == 0
    text = str([read(lake, table.name) for table in published.TABLES])
    assert "hanging_transaction" in text
    assert "h-notlisted" not in text
    assert str(tmp_path) not in text


def test_a_folder_without_a_table_is_named_before_any_row_is_written(spark, tmp_path, monkeypatch):
    """A kill can leave an empty `_delta_log`. Alone, that does not stop the next publication."""
    monkeypatch.setattr(merge, "_PAUSES_S", ())
    lake, output = tmp_path / "lake", store_night(tmp_path / "out", 1, {})
    (lake / "metric" / "_delta_log" / "_staged_commits").mkdir(parents=True)
    (lake / "metric" / "notes.txt").write_text("ours")
    with pytest.raises(NotPublished, match="folder metric"):
        publish_stored(output, None, str(lake), spark)
    assert not list(lake.rglob("*.parquet"))
    assert (lake / "metric" / "_delta_log" / "_staged_commits").is_dir()
    (lake / "metric" / "notes.txt").unlink()
    publish_stored(output, None, str(lake), spark)
    assert len(read(lake, "run")) == 1


def test_what_is_refused_before_the_logs_are_read(tmp_path, capsys):
    partition = next(SAMPLES["hanging"].rglob("h-topic-0"))
    (tmp_path / "logs" / partition.name).mkdir(parents=True)
    for file in partition.glob("*.log"):
        (tmp_path / "logs" / partition.name / file.name).write_bytes(file.read_bytes())
    options = ["--input", str(tmp_path / "logs"), "--output", str(tmp_path / "out"), "--publish"]
    for place, advice in (("lake", "./lake"), (str(tmp_path / "lake"), "--cluster-id")):
        assert cli.run([*options, place]) == 2
        assert advice in capsys.readouterr().err
    assert not (tmp_path / "out" / "bronze").exists()
