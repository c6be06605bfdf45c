"""An answer says that it is from the sample, and a dump is answered only from its own logs."""

import json
from pathlib import Path

import pytest

from jobs import cli, run, self_check, sql
from pipeline.answers.producers.endings import describe_end
from tests.support import stored_output
from tests.support.stored_output import RUN_ID, START_MS

HEAD = "Dumping /var/lib/kafka/orders-0/00000000000000000000.log\n"
SHORT = "baseOffset: 0 lastOffset: 0 producerId: 7 isTransactional: true isControl: false"
BATCH = f"{SHORT} CreateTime: {START_MS}\n"


def write_run(root):
    rows = stored_output.tables()
    rows["entry"][0] |= {"producer_id": 7, "max_timestamp_ms": START_MS}
    rows["entry"][1] |= {"control_type": 1}
    stored_output.write(root, rows, stored_output.summary())
    folder = root / "runs" / RUN_ID
    folder.mkdir(parents=True)
    (folder / "summary.json").write_text(json.dumps(stored_output.summary()))
    (folder / "findings.jsonl").touch()
    return str(root)


@pytest.fixture(scope="module")
def sample(tmp_path_factory):
    return write_run(tmp_path_factory.mktemp("output") / "self-check")


@pytest.mark.parametrize("question", [[], ["orders-0@0"], ["payments-1", "--run-id", RUN_ID]])
def test_an_answer_from_the_sample_says_so_first(sample, question, capsys):
    for output in (sample, f"{sample}/", str(Path(sample).parent)):
        assert cli.run(["show", *question, "--output", output]) == 0
        assert self_check.NOTE in capsys.readouterr().out.splitlines()[0]


def test_the_other_commands_say_so_too(sample, capsys):
    with run.hold_finished_output(run.load_config({"output": sample}, None), 0):
        assert self_check.NOTE in capsys.readouterr().err
    assert sql.choose_run(sample, None).warning


def test_a_newer_sample_does_not_hide_the_users_audit(tmp_path, capsys):
    write_run(tmp_path)
    write_run(tmp_path / "self-check")
    capsys.readouterr()
    assert cli.run(["show", "orders-0@0", "--output", str(tmp_path)]) == 0
    assert self_check.NOTE not in capsys.readouterr().out


@pytest.mark.parametrize(
    ("text", "exit_code"),
    [
        (HEAD + BATCH, 0),
        (HEAD + SHORT, 0),
        (BATCH, 0),
        (HEAD + BATCH + BATCH.replace("Offset: 0", "Offset: 50"), 0),
        (SHORT, 3),
        (HEAD.replace("orders", "bookings") + BATCH, 3),
        (HEAD + BATCH.replace("Id: 7", "Id: 8"), 3),
        (HEAD + BATCH.replace("Offset: 0", "Offset: 50"), 3),
        (f"{HEAD}{SHORT} CreateTime: 5", 3),
        (f"{SHORT} CreateTime: 5", 3),
        (f"{HEAD}{BATCH}| offset: 1 endTxnMarker: ABORT", 3),
    ],
)
def test_a_dump_is_answered_only_from_its_own_logs(sample, text, exit_code, capsys):
    assert cli.run(["show", text, "--output", sample]) == exit_code
    assert ("payments-1" in capsys.readouterr().out) == (exit_code == 0)


def test_a_marker_without_a_type_names_the_option_that_prints_it():
    txn = {
        "marker_type": None,
        "alignment": "unreadable",
        "marker_ms": START_MS,
        "marker_offset": 1,
    }
    assert "--deep-iteration" in describe_end(txn)
