"""Settings, commands and CI steps as people copy them."""

import re
import shlex
import subprocess

import pytest
import yaml

from jobs import cli, doctor
from jobs.run import load_config
from pipeline.model.advice import format_option
from pipeline.model.errors import ConfigError
from pipeline.model.installation import ROOT
from tests.support.recordings import recording


def _read_yaml_blocks(page):
    return re.findall(r"(?ms)^```yaml\n(.*?)^```", (ROOT / "docs" / page).read_text())


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (
            "gate: {records: {counts: {a:48}}}",
            ":1: .*a: 48",
        ),
        ("gate:\n  records:\n    counts:\n      a:48", "a: 48"),
        ("gate:\n  severity:minor", "severity: minor"),
        ("deep:\xa0true", ":1: column 6 .*00A0"),
        ("deep\xa0: true", ":1: column 5 .*00A0"),
        ("gate:\xa0\n  severity: minor", ":1: column 6 .*00A0"),
        ("gate:\n  severity:\xa0minor", ":2: column 12 .*00A0"),
        ("gate:\n\xa0\xa0severity: minor", ":2: column 1 .*00A0"),
        ("gate: {severity:\u202fminor}", "202F"),
        ("output: my\xa0audits  # note:\xa0x\ndep: true", r":2: .*\bdep\b"),
    ],
)
def test_a_wrong_space_is_named(text, message, tmp_path):
    (tmp_path / "audit.yaml").write_text(text)
    with pytest.raises(ConfigError, match=message):
        load_config({}, str(tmp_path / "audit.yaml"))


def test_the_sample_suppressions_name_a_class_that_exists(tmp_path, capsys):
    commented = re.findall(r"(?m)^#(   .*\n)", (ROOT / "conf" / "suppressions.yaml").read_text())
    (documented,) = [
        block for block in _read_yaml_blocks("reference/gate.md") if "after_fence" in block
    ]
    file = tmp_path / "suppressions.yaml"
    for text in ("suppressions:\n" + "".join(commented), documented):
        file.write_text(text)
        assert load_config({"suppressions": str(file)}, None).suppressions
        assert capsys.readouterr().err == ""
    file.write_text(documented.replace("after_fence", "late"))
    load_config({"suppressions": str(file)}, None)
    assert re.match("warning: .* zombie_write .*'late'", capsys.readouterr().err)


def test_doctor_checks_what_the_settings_name(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(doctor, "_check_java", lambda: "Java is not started here")
    file, logs = tmp_path / "audit.yaml", recording("06") / "logs"
    file.write_text(f"inputs: ['{logs}']\noutput: '{tmp_path}/out'")
    assert cli.run(["doctor", "--conf", str(file)]) == 0
    printed = capsys.readouterr().out
    assert f"ok     copy {logs}" in printed
    assert f" {tmp_path}/out" in printed
    file.write_text("dep: true")
    assert cli.run(["doctor", "--conf", str(file)]) == 2


@pytest.mark.parametrize(
    ("name", "words"),
    [("a b", ["--group", "a b"]), ("-a", ["--group=-a"]), ("--a b", ["--group=--a b"])],
)
def test_a_name_in_a_command_is_no_option(name, words):
    assert shlex.split(format_option("--group", name)) == words


def test_the_gitlab_job_gets_the_audit_beside_its_cache(tmp_path):
    file = ROOT / "docs/examples/ci-jobs/gitlab-ci.yml"
    job = yaml.safe_load(file.read_text())["exactly-once"]
    cache = tmp_path / job["cache"]["paths"][0]
    cache.mkdir(parents=True)
    origin = (
        "git init -q origin; touch origin/spark-submit.sh; git -C origin add .; AUDIT_REPOSITORY=file://$PWD/origin; "
        "git -C origin -c user.name=test -c user.email=test@example.org -c commit.gpgsign=false commit -qm test"
    )
    steps = [step for step in job["before_script"] if "audit-tool" in step]
    subprocess.run(["bash", "-ec", "\n".join([origin, *steps, *steps])], cwd=tmp_path, check=True)
    assert cache.is_dir()
    assert cache.with_name("spark-submit.sh").is_file()


def test_a_mistyped_recording_fails():
    with pytest.raises((pytest.fail.Exception, pytest.skip.Exception)) as outcome:
        recording("06-hanging")
    assert outcome.type is pytest.fail.Exception


def test_a_delay_without_a_unit_stays_milliseconds_and_gets_a_warning(tmp_path, capsys):
    file = tmp_path / "audit.yaml"
    file.write_text(
        "applications: [{group: a, outputs: b, outputs_per_input: 1, by: key, max_delay: 600}]"
    )
    assert load_config({}, str(file)).applications[0].max_delay == 600
    assert "600s" in capsys.readouterr().err
