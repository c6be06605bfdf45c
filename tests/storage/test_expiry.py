"""Old and unfinished runs leave an output, and a completed run never lacks rows."""

import os
from pathlib import Path
from unittest import mock

import pyarrow as pa
import pytest
from deltalake import DeltaTable, write_deltalake

from pipeline.run.expiry import expire_runs, withdraw_expiring_runs
from pipeline.storage import commits, store
from pipeline.storage.tables import stored
from schemas import gold
from schemas.table import Column, OneRun, Table

THING = Table(
    "silver",
    "owner",  # Only the name of a declared table expires.
    "A thing.",
    (Column("name", "string", "Name."),),
    ("name",),
    (1, 0),
    OneRun.INDEPENDENT,
)


def write_run(output: Path, night: int, end: str = "completed") -> None:
    run_id = f"n{night}"
    stored.replace_rows([("a",)], THING, str(output), run_id)
    if end == "completed":
        row = (run_id, night, "cluster", "passed", 0, 0, True, "{}", None, None)
        stored.replace_rows([row], gold.RUN, str(output), run_id)
    file = output / "runs" / run_id / ("report.html" if end == "killed" else "summary.json")
    store.write_bytes(str(file), b"{}")
    os.utime(file, (night, night))


def list_runs(output: Path) -> set[str]:
    runs = stored.list_runs(THING, str(output))
    assert runs == set(os.listdir(output / "runs"))
    return runs


def test_a_night_has_the_same_earlier_runs_when_it_is_repeated(tmp_path: Path) -> None:
    for night in (1, 2, 3):
        write_run(tmp_path, night)
    for expiring in ({"n1"}, set()):
        assert withdraw_expiring_runs(str(tmp_path), "n4", 3) == expiring
        assert stored.list_runs(gold.RUN, str(tmp_path)) - {"n4"} == {"n2", "n3"}
        write_run(tmp_path, 4)
        assert expire_runs(str(tmp_path), 3) == expiring
        assert list_runs(tmp_path) == {"n2", "n3", "n4"}


def test_a_killed_run_expires_at_once_and_an_ingest_in_its_turn(tmp_path: Path) -> None:
    for night, end in enumerate(["completed", "ingested", "killed", "completed"], 1):
        write_run(tmp_path, night, end)
    assert expire_runs(str(tmp_path), 2) == {"n3"}
    assert list_runs(tmp_path) == {"n1", "n2", "n4"}
    write_run(tmp_path, 5)
    assert expire_runs(str(tmp_path), 2) == {"n1", "n2"}
    assert list_runs(tmp_path) == stored.list_runs(gold.RUN, str(tmp_path)) == {"n4", "n5"}


@pytest.mark.parametrize("step", [(store, "remove_folder"), (commits, "vacuum")])
def test_a_killed_expiry_leaves_whole_runs_and_is_finished_by_the_next(tmp_path, step) -> None:
    write_run(tmp_path, 1)
    write_run(tmp_path, 2)
    with mock.patch.object(*step, side_effect=InterruptedError), pytest.raises(InterruptedError):
        expire_runs(str(tmp_path), 1)
    assert stored.list_runs(gold.RUN, str(tmp_path)) == {"n2"}
    write_run(tmp_path, 3)
    expire_runs(str(tmp_path), 1)
    assert list_runs(tmp_path) == {"n3"}


def test_the_users_own_tables_and_folders_stay(tmp_path: Path) -> None:
    write_run(tmp_path, 1)
    write_run(tmp_path, 2)
    write_deltalake(tmp_path / "gold/notes", pa.table({"run_id": ["n1"]}))
    (tmp_path / "runs/notes").mkdir()
    assert expire_runs(str(tmp_path), 1) == {"n1"}
    assert DeltaTable(tmp_path / "gold/notes").version() == 0
    assert (tmp_path / "runs/notes").is_dir()
