"""Someone who has only an address is led to a command that runs."""

import shlex

from jobs import cli, fetch
from pipeline.model.installation import LAUNCHER_VARIABLE
from tests.fetch.served import Log, Served


def test_an_address_is_offered_before_the_first_audit(tmp_path, capsys):
    assert cli.run(["explain", "ProducerFencedException"]) == 0
    assert "--bootstrap-server HOST:PORT" in capsys.readouterr().out
    assert cli.run(["show", "orders-3@1200", "--output", str(tmp_path)]) == 2
    assert "--bootstrap-server" in capsys.readouterr().err


def test_fetch_names_the_command_as_it_was_typed(tmp_path, capsys, monkeypatch):
    result = Served({("orders", 0): Log()}).fetch_into(tmp_path)
    monkeypatch.setattr(fetch, "fetch_cluster", lambda *_: result)
    monkeypatch.setenv(LAUNCHER_VARIABLE, launcher := "../my tool/spark-submit.sh")
    assert cli.run(["fetch", "--bootstrap-server", "served:9092", "--output", str(tmp_path)]) == 0
    last_line = capsys.readouterr().out.splitlines()[-1]
    assert shlex.split(last_line) == ["Next", launcher, "--input", str(tmp_path)]
