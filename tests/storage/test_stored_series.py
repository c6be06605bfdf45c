"""Every declared table, in a series of nights that release 1.2.0 stored."""

import shutil
from pathlib import Path

import pytest

import schemas
from jobs import cli
from pipeline.run import handover
from pipeline.storage import stored
from pipeline.storage.lost_tables import find_lost_tables
from pipeline.storage.nights import History
from schemas import silver
from tests.storage.released import RELEASES, RUNS, SERIES, unpack

NEWEST = RUNS[-1]


@pytest.fixture(scope="module")
def series(tmp_path_factory):
    return unpack(tmp_path_factory.mktemp("series"), SERIES)


@pytest.fixture
def remove(series, tmp_path):
    """Takes the folder of a table away until the test ends."""
    moved = {}

    def move(table):
        folder = Path(stored.locate(table, series))
        moved[folder] = folder.rename(tmp_path / folder.name)

    yield move
    for folder, kept in moved.items():
        shutil.rmtree(folder, ignore_errors=True)
        kept.rename(folder)


def ask(output, capsys, *words):
    exit_code = cli.run([*words, "--output", output])
    return exit_code, " ".join(" ".join(capsys.readouterr()).split())


@pytest.mark.parametrize("release", [*RELEASES, SERIES])
def test_a_released_output_has_lost_nothing(release, tmp_path):
    assert find_lost_tables(unpack(tmp_path, release), NEWEST) == {}


def test_one_more_table_costs_no_night(series, monkeypatch):
    added = silver.PARTITION_TXN._replace(name="added", since=(1, 3))
    monkeypatch.setattr(schemas, "TABLES", (*schemas.TABLES, added))
    assert History(series, NEWEST).list_nights() == RUNS[::-1]
    assert find_lost_tables(series, NEWEST) == {}


def test_a_lost_ledger_is_not_a_transaction_without_output(series, remove, capsys):
    question = "show", "orders-0@30"
    assert "invoices-" in ask(series, capsys, *question)[1]
    remove(schemas.applications.TRANSACTION_OUTPUT)
    assert "silver/transaction_output" in ask(series, capsys, *question)[1]


def test_the_reports_do_without_the_applications(tmp_path, capsys):
    output = unpack(tmp_path, SERIES)
    assert ask(output, capsys, "gate")[0] == 1
    shutil.rmtree(Path(output, "silver", "group_topic"))
    exit_code, text = ask(output, capsys, "gate")
    assert (exit_code, "silver/group_topic" in text) == (1, True)


def test_the_state_of_its_steps_opens(series):
    state = handover.read_state(series, NEWEST)
    assert (state.night.previous_run_id, len(state.replicas)) == ("tuesday", 15)
