"""The scripts of `docs/guides/nightly.md`, on local folders and with a chat on the loopback interface."""

import json
import os
import runpy
import shutil
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from jobs import progress
from tests.support import stored_output
from tests.support.texts import find_numbers

ROOT = Path(__file__).resolve().parents[2]
SCRIPTS = ROOT / "docs" / "examples" / "nightly"
BROKER = ROOT / "tests" / "recordings" / "06-hanging-transaction-3.9" / "logs" / "broker-1"


@pytest.fixture
def chat():
    messages: list[str] = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            messages.append(body.get("text", body))
            self.send_response(200 if self.path == "/hook" else 403)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield f"http://127.0.0.1:{server.server_port}/hook", messages
        server.shutdown()


def run_script(folder, name, *arguments):
    environment = {**os.environ, "PATH": f"{folder}:{os.environ['PATH']}", "no_proxy": "127.0.0.1"}
    command = [SCRIPTS / name, *map(str, arguments)]
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


def write_program(file, text):
    file.write_text(f"#!/bin/sh\n{text}\n")
    file.chmod(0o755)


def run_night(folder, url, audit, source=BROKER):
    settings = (SCRIPTS / "nightly.conf").read_text() + (
        f"LOG_DIRS=('{source}')\nCOPIES='{folder}/copies'\nOUTPUT='{folder}/out'\n"
        f"SETTINGS='{ROOT}/conf/audit.yaml'\nWEBHOOK_URL={url}\n"
        f"COLLECT_INTO='{folder}/collected'\nPUBLISH='{folder}/our lake'\n"
    )
    if audit is not None:
        write_program(folder / "audit", audit)
        settings += f"AUDIT_COMMAND='{folder}/audit'\n"
    (folder / "nightly.conf").write_text(settings)
    return run_script(folder, "nightly.sh", folder / "nightly.conf")


def test_each_step_is_done_on_all_brokers_before_the_next(tmp_path):
    names = [
        ".kafka_cleanshutdown",
        "meta.properties",
        "a-checkpoint",
        "a-0/x.log",
        "__transaction_state-0/x.log",
    ]
    source = tmp_path / "it's $HOME & more"
    for name in names:
        (source / name).parent.mkdir(exist_ok=True)
        (source / name).write_text(name)
    write_program(tmp_path / "ssh", 'test "$5" = broker.invalid && exec sh -c "$6"')
    tar = shutil.which("tar")
    write_program(
        tmp_path / "tar", f'test "$1" = -c && exec {tar} "$@"\n{tar} "$@" -v >>"{tmp_path}/order"'
    )
    arguments = (tmp_path / "copy", source, f"broker.invalid:{source}")
    process = run_script(tmp_path, "take-copies.sh", *arguments)
    assert process.returncode == 0, process.stderr
    order = [line[2:] for line in (tmp_path / "order").read_text().split() if line[-1] != "/"]
    assert sorted(order[:6]) == sorted(names[:3] * 2)
    assert order[6:] == [names[3], names[3], names[4], names[4]]
    for folder in ("log-dir-1", "log-dir-2"):
        assert [(tmp_path / "copy" / folder / name).read_text() for name in names] == names
    (tmp_path / "order").unlink()
    assert run_script(tmp_path, "take-copies.sh", *arguments).returncode == 2
    assert not (tmp_path / "order").exists(), "nothing may be copied into a used folder"


@pytest.mark.parametrize(
    ("change", "exit_code"), [("mv a-0 a-0.1f-delete", 0), ("rm -r a-0; ln -s a-0 a-0", 4)]
)
def test_a_partition_may_vanish_but_not_be_unreadable(tmp_path, change, exit_code):
    """The change comes between `find` and `tar`. With -h, not even root can read a link to itself."""
    for name in ("meta.properties", "a-0/x.log", "b-0/x.log"):
        (tmp_path / "data" / name).parent.mkdir(exist_ok=True)
        (tmp_path / "data" / name).write_text(name)
    tar = shutil.which("tar")
    write_program(
        tmp_path / "tar",
        f'test "$1" = -x && exec {tar} "$@"\ncat >../names\n'
        f'if grep -q a-0 ../names; then {change}; fi\nexec {tar} -h "$@" <../names',
    )
    process = run_script(tmp_path, "take-copies.sh", tmp_path / "copy", tmp_path / "data")
    assert (process.returncode, "a-0" in process.stderr) == (exit_code, bool(exit_code))
    assert (tmp_path / "copy/log-dir-1/b-0/x.log").exists() == (not exit_code)


def test_a_night_that_passes_is_silent_and_keeps_no_copy(tmp_path, chat):
    audit = f'echo "{progress.LABEL}judging" >&2; test -f "$2/broker-1/copy.json"'
    process = run_night(tmp_path, chat[0], audit)
    assert (process.returncode, process.stdout, process.stderr, chat[1]) == (0, "", "", [])
    assert not list((tmp_path / "copies").iterdir())


def run_by_address(folder, url, audit, *options, extra=""):
    write_program(folder / "audit", audit)
    (folder / "nightly.conf").write_text(
        (SCRIPTS / "nightly.conf").read_text()
        + f"BOOTSTRAP_SERVER=broker.invalid:9093\nCOMMAND_CONFIG='my login'\nWEBHOOK_URL={url}\n"
        + f"AUDIT_COMMAND='{folder}/audit'\nCOPIES='{folder}/copies'\nPUBLISH=\n{extra}"
    )
    return run_script(folder, "nightly.sh", folder / "nightly.conf", *options)


def test_an_audit_by_address_copies_nothing(tmp_path, chat):
    audit = f"printf '%s\\n' \"$@\" >'{tmp_path}/arguments'"
    process = run_by_address(tmp_path, chat[0], audit, "--read-all")
    assert (process.returncode, process.stdout, process.stderr, chat[1]) == (0, "", "", [])
    arguments = (tmp_path / "arguments").read_text().splitlines()
    assert arguments[:4] == [
        "--bootstrap-server",
        "broker.invalid:9093",
        "--command-config",
        "my login",
    ]
    assert arguments[-1] == "--read-all"
    assert "--input" not in arguments
    assert not (tmp_path / "copies").exists()


@pytest.mark.parametrize("extra", ["LOG_DIRS=(/data)", "BOOTSTRAP_SERVER="])
def test_the_settings_name_exactly_one_input(tmp_path, chat, extra):
    process = run_by_address(tmp_path, chat[0], "exit 0", extra=extra)
    assert process.returncode == 2
    assert "BOOTSTRAP_SERVER" in process.stderr


def test_the_message_says_what_is_new_and_keeps_names_plain(tmp_path, chat):
    name = "@channel <!here> [x](https://x.invalid)\n`"
    problem = {
        "finding_id": "a" * 64,
        "change": "new",
        "severity": "major",
        "certainty": "suspicion",
        "title": f"Group {name} is missing records",
        "where": name,
        "records": "1,020 lost",
    }
    summary = stored_output.summary(verdict="failed") | {
        "problems": [problem, {**problem, "change": "unchanged", "where": "orders-0 offset 7"}],
        "problem_count": 14,
        "could_not_judge": ["orders-1 is damaged"],
    }
    (tmp_path / "summary").write_text(json.dumps(summary))
    assert run_by_address(tmp_path, chat[0], f"cat '{tmp_path}/summary'; exit 1").returncode == 1
    _, new, place, old, old_place, rest, doubt, _ = chat[1][0].splitlines()
    assert new.startswith("New (major, unproven): Group %40channel ")
    assert "1,020 lost" in place
    assert old.startswith("Still open")
    assert "orders-0 offset 7" in old_place
    assert find_numbers(rest) == ["12"]
    assert doubt.endswith("orders-1 is damaged")
    assert not any(mark in new + place for mark in ("@", "<", "&", "[", "://", "`"))


def test_a_failure_to_publish_does_not_hide_the_verdict(tmp_path, chat):
    (tmp_path / "summary").write_text(json.dumps(stored_output.summary(verdict="failed")))
    audit = f"""for last; do :; done; test "$last" = '{tmp_path}/our lake' && cat '{tmp_path}/summary'; exit 4"""
    assert run_night(tmp_path, chat[0], audit).returncode == 4
    assert "FAILED" in chat[1][0]
    assert find_numbers(chat[1][0].splitlines()[-1]) == ["4"]


def test_teams_gets_an_adaptive_card(tmp_path, chat):
    process = run_night(tmp_path, f"{chat[0]}\nWEBHOOK_FORMAT=teams", "exit 2")
    (attachment,) = chat[1][0]["attachments"]
    assert attachment["contentType"] == "application/vnd.microsoft.card.adaptive"
    assert attachment["content"]["type"] == "AdaptiveCard"
    lines = [block["inlines"][0]["text"] for block in attachment["content"]["body"]]
    assert lines == process.stdout.splitlines()
    assert find_numbers(lines[-1]) == ["2"]
    build_body = runpy.run_path(SCRIPTS / "notify.py")["build_body"]
    for host in ("x.westeurope.logic.azure.com:443", "x.environment.api.powerplatform.com"):
        assert build_body("text", f"https://{host}/workflows")["type"] == "message"


def test_settings_without_a_folder_to_collect_into_copy_whole_logs(tmp_path, chat):
    assert run_night(tmp_path, chat[0], 'test -d "$2/log-dir-1"').returncode == 1
    with (tmp_path / "nightly.conf").open("a") as settings:
        settings.write(f"unset COLLECT_INTO\nCOPIES='{tmp_path}/whole'\n")
    assert run_script(tmp_path, "nightly.sh", tmp_path / "nightly.conf").returncode == 0


def test_a_copy_that_fails_is_reported_and_not_audited(tmp_path, chat):
    audit = f"touch '{tmp_path}/audited'"
    assert run_night(tmp_path, chat[0], audit, tmp_path / "absent").returncode == 4
    assert "NO RESULT" in chat[1][0]
    assert not (tmp_path / "audited").exists()
    assert not list((tmp_path / "copies").iterdir())


def test_an_undelivered_message_is_printed_without_the_address_of_the_chat(tmp_path, chat):
    process = run_night(tmp_path, chat[0] + "-secret", "exit 2")
    assert process.returncode == 2
    assert find_numbers(process.stdout.splitlines()[-1]) == ["2"]
    assert "403" in find_numbers(process.stderr)
    assert "secret" not in process.stdout + process.stderr


@pytest.mark.full
@pytest.mark.spark
def test_a_whole_night(tmp_path, chat):
    process = run_night(tmp_path, chat[0], None)
    assert process.returncode == 1, process.stderr
    (message,) = chat[1]
    assert message.splitlines()[0].endswith(" FAILED")
    assert message.splitlines()[1].startswith("New (critical): ")
    assert "Where: " in message
    assert "version" not in message
    assert Path(message.splitlines()[-1]).is_file()
    assert list((tmp_path / "copies").glob("*/broker-1"))
