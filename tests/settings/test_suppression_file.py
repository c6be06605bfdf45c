"""Adding entries keeps the rest of a suppression file, whatever its form, and never leaves half a file."""

import json
import os
import re
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from pipeline.model.errors import ConfigError
from pipeline.model.installation import CONF
from pipeline.settings import suppressions, yaml_file
from pipeline.settings.suppression_file import open_file
from pipeline.settings.suppression_text import ListedFinding, NewEntry, Terms

VALUES = {
    "code": "c",
    "scope": {"topic": ["a"]},
    "reason": "ü😀",
    "owner": "o",
    "expires": "2027-01-31",
}
FLOW = json.dumps(VALUES, ensure_ascii=False)
BLOCK = "- code: c # c1\n  scope:\n    topic:\n    - a\n  owner: o\n  expires: 2027-01-31\n  reason: |\n    ü😀"
TERMS = Terms("r", "o", "2027-02-01")


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "file.yaml"
    path.write_text("# c1\n")
    return path


def add(path, terms=TERMS):
    listed = [ListedFinding("0" * 12, 2, "a\n- b"), ListedFinding("123456789e12", None, "c")]
    with open_file(str(path), ()) as opened:
        opened.add([NewEntry("c", listed)], terms)
    return suppressions.load(str(path))


@pytest.mark.parametrize(
    ("encoding", "newline"), [("utf-8", "\n"), ("utf-8-sig", "\r\n"), ("utf-16", "\r\n")]
)
@pytest.mark.parametrize(
    "text",
    [
        "",
        "# c1",
        "---\n# c1\n...\n",
        "--- {} # c1",
        "null",
        pytest.param((CONF / "suppressions.yaml").read_text(), id="bundled"),
        "suppressions: [] # c1\n",
        "suppressions: [ # c1\n]\n",
        "  'suppressions': ~ # c1",
        "{suppressions: null} # c1",
        '{"suppressions": []}',
        f"suppressions:\n{BLOCK}",
        f"%YAML 1.1\n---\nsuppressions: &all\n{BLOCK}\n# c2\n...\n# c3\n",
        f"suppressions:\n      - {FLOW}\n\n# c1\n",
        f"suppressions: [{FLOW}] # c1",
        f"suppressions: [\n  {FLOW} # c1\n]",
        f"suppressions: [\n  {FLOW}, # c1\n]",
    ],
)
def test_each_style_keeps_its_entries_and_comments(file, text, encoding, newline):
    file.write_text(text, encoding, newline=newline)
    before = suppressions.load(str(file))
    add(file)
    after = add(file)
    assert after[:-2] == before
    assert after[-1].scope.findings == {"0" * 12: 2, "123456789e12": None}
    written = file.read_bytes().decode(encoding)
    assert all(comment in written for comment in re.findall("#.*", text))
    assert set(re.findall("\r?\n", written)) == {newline if "\n" in text else "\n"}
    assert list(file.parent.iterdir()) == [file]


@pytest.mark.parametrize("count", [0, 1])
def test_json_stays_json(file, count):
    file.write_text(json.dumps({"suppressions": [VALUES | {"reason": "r"}] * count}, indent=2))
    add(file)
    assert len(json.loads(file.read_text())["suppressions"]) == count + 1


@pytest.mark.parametrize(
    "text",
    ["null", "*a", '"\n- code: x', "a: b # c", "\\n'", "a\x1b[2J\x7f\x85\u2028\ufffe\ufeff😀"],
)
def test_text_stays_text(file, text):
    (entry,) = add(file, Terms(text, text, TERMS.expires))
    assert (entry.reason, entry.owner) == (text, text)


def test_a_link_and_the_permissions_stay(file):
    file.chmod(0o640)
    (link := file.with_name("link.yaml")).symlink_to(file.name)
    add(link)
    assert link.is_symlink()
    assert (len(suppressions.load(str(file))), file.stat().st_mode & 0o777) == (1, 0o640)


@pytest.mark.parametrize("name", ["missing/file.yaml", "file.yaml/file.yaml", ".", "pipe", "loop"])
def test_what_cannot_be_a_file_is_refused(file, name):
    os.mkfifo(file.with_name("pipe"))
    file.with_name("loop").symlink_to("loop")
    with pytest.raises(ConfigError):
        add(file.parent / name)


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("os.access", lambda *_: False),
        ("os.fsync", lambda _: os.close(-1)),
        ("pipeline.settings.suppressions.MAX_BYTES", 100),
        ("pipeline.settings.suppression_file.insert_entries", lambda text, *_: text),
    ],
)
def test_a_failure_leaves_the_file_as_it_was(file, monkeypatch, name, value):
    with monkeypatch.context() as patch:
        patch.setattr(name, value)
        with pytest.raises(ConfigError):
            add(file)
    assert (file.read_text(), list(file.parent.iterdir())) == ("# c1\n", [file])


def test_writers_at_the_same_time_lose_no_entry(file):
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(add, [file] * 8))
    assert len(suppressions.load(str(file))) == 8


def test_a_killed_writer_leaves_the_file_and_no_lock(file):
    program = (
        "import os, sys; from tests.settings.test_suppression_file import add; "
        "os.fsync = lambda _: os.kill(os.getpid(), 9); add(sys.argv[1])"
    )
    killed = subprocess.run([sys.executable, "-c", program, file], cwd=CONF.parent, check=False)
    assert (killed.returncode, file.read_text()) == (-signal.SIGKILL, "# c1\n")
    assert len(add(file)) == 1
    assert list(file.parent.iterdir()) == [file]


@pytest.mark.parametrize("mode", [0o644, 0o600, 0o640, 0o664])
def test_a_foreign_group_is_given_up_only_if_it_makes_no_difference(file, monkeypatch, mode):
    def refuse(*_):
        raise PermissionError

    monkeypatch.setattr(os, "chown", refuse)
    file.chmod(mode)
    if mode in (0o644, 0o600):
        assert len(add(file)) == 1
    else:
        with pytest.raises(ConfigError, match="chgrp"):
            add(file)
        assert file.read_text() == "# c1\n"
    assert (file.stat().st_mode & 0o777, list(file.parent.iterdir())) == (mode, [file])


@pytest.mark.parametrize("mark", ["<<<<<<< HEAD", "=======\r", ">>>>>>> main"])
def test_an_unfinished_merge_is_named(file, mark):
    file.write_text(f"suppressions:\n{BLOCK}\n    {mark}\n")
    assert suppressions.load(str(file))
    file.write_text(f"suppressions:\n{mark}\n- {FLOW}\n")
    with pytest.raises(ConfigError, match=f":2: {mark[:7]} .*merge"):
        add(file)


def test_reading_stops_at_the_limit_of_values(file, monkeypatch):
    monkeypatch.setattr(yaml_file, "MAX_VALUES", 10)
    file.write_text("suppressions:\n" + "- 1\n" * 100)
    with pytest.raises(ConfigError, match=r":9: .* 10 "):
        add(file)


def test_a_long_key_is_not_copied_for_each_value(file):
    file.write_text(f"? {'k' * 10_000}\n: [1, 2, 3]\n")
    assert len(yaml_file.read(str(file)).lines) == 1
