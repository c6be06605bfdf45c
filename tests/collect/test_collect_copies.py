"""The nightly example's script, with an `ssh` that runs its command in a local folder for each host."""

import shutil

import pytest

from pipeline.bronze.inputs.plan import build_plan
from tests.gate.test_nightly import run_script, write_program
from tests.support.recordings import recording


@pytest.mark.slow
def test_coordinators_are_collected_after_the_data_of_all_hosts(tmp_path):
    hosts, log_dir = ("broker-1", "broker-2"), "it's $HOME & more"
    for host in hosts:
        shutil.copytree(recording("14a") / "logs" / host, tmp_path / host / log_dir)
    ssh = f'cd "{tmp_path}/$5" && echo "$6" >>../commands && exec sh -c "$6"'
    write_program(tmp_path / "ssh", ssh)
    sources = [f"{host}:{log_dir}" for host in hosts]
    process = run_script(tmp_path, "collect-copies.sh", tmp_path / "copy", "kept here", *sources)
    assert (process.returncode, process.stderr) == (0, "")
    commands = (tmp_path / "commands").read_text().splitlines()
    assert ["--only-coordinators" in line for line in commands[:4]] == [False, False, True, True]
    plan = build_plan([str(tmp_path / "copy")])
    assert ([log_dir.broker_id for log_dir in plan.log_dirs], plan.unread) == ([1, 2], ())
    assert not list((tmp_path / "copy").rglob("*.log"))
