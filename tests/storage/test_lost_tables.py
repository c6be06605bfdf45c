"""An output that lost a table or a file gives one line that names it, and never an answer from the rest."""

import shutil
from pathlib import Path

import pytest

from jobs import cli
from pipeline import catalog
from pipeline.model.errors import UsageError
from tests.recordings import recording
from tests.spark.audits import run_audit
from tests.storage.released import RELEASES, refuse_spark, unpack

JOBS = (["gate"], ["report"], ["show", "h-topic-1@6"])


@pytest.fixture(scope="module")
def whole(spark, tmp_path_factory):
    root = tmp_path_factory.mktemp("lost") / "output"
    run_audit(spark, recording("06") / "logs", root)
    return root


@pytest.fixture
def output(whole, tmp_path):
    return shutil.copytree(whole, tmp_path / "output")


def assert_refused(output, capsys, exit_code, *words):
    for job in JOBS:
        assert cli.run([*job, "--output", str(output)]) == exit_code, job
        (line,) = capsys.readouterr().err.splitlines()
        assert all(word in line for word in words), line


@pytest.mark.parametrize("table", ["bronze/entry", "silver/partition_txn", "gold/finding"])
def test_a_lost_table_is_not_read_as_empty(table, output, spark, capsys):
    shutil.rmtree(output / table / "_delta_log")
    assert_refused(output, capsys, 2, f"has lost its table {table}")
    with pytest.raises(UsageError, match=table):
        catalog.open_tables(spark, str(output))


@pytest.mark.parametrize("release", RELEASES)
def test_a_released_output_has_lost_a_shared_table(release, tmp_path, monkeypatch, capsys):
    refuse_spark(monkeypatch)
    output = Path(unpack(tmp_path, release))
    shutil.rmtree(output / "silver" / "partition_history")
    assert_refused(output, capsys, 2, "has lost its table silver/partition_history")


@pytest.mark.parametrize("spoil", [Path.unlink, lambda file: file.write_bytes(b"PAR1" * 9)])
def test_a_missing_or_damaged_file_is_named(spoil, output, capsys):
    for file in (output / "silver" / "replica").rglob("*.parquet"):
        spoil(file)
    assert_refused(output, capsys, 4, "silver/replica/", ".parquet cannot be read", "audit again")


def test_a_damaged_commit_is_named(output, capsys):
    commit = max((output / "silver" / "replica" / "_delta_log").glob("*.json"))
    commit.write_bytes(commit.read_bytes()[:40])
    assert_refused(output, capsys, 4, "silver/replica: a file in _delta_log is damaged")
