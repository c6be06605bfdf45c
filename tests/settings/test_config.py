"""Configuration: every mistake is one line with its place."""

import operator
from pathlib import Path

import pytest
import yaml

from pipeline.model.errors import ConfigError
from pipeline.settings.config import Config, load
from pipeline.settings.values import EMPTY, parse_time
from tests.support.texts import has_parts

BUNDLED = Path(__file__).resolve().parents[2] / "conf" / "audit.yaml"


def test_bundled_file_holds_the_defaults():
    assert load(str(BUNDLED), {}) == Config()


def test_the_command_line_overrides_the_file():
    config = load(
        str(BUNDLED), {"keep_runs": 3, "selection.topics": "orders*", "inputs": ("a", "b")}
    )
    assert (config.keep_runs, config.selection.topics, config.inputs) == (3, "orders*", ("a", "b"))


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("keep_run: 3\n", ":1: ... keep_run ... 'keep_runs'"),
        (
            "\ngate:\n  severty: major\n",
            ":3: ... gate.severty ... 'severity'",
        ),
        ("clock_skew_ms: lots\n", ":1: clock_skew_ms: "),
        ("keep_runs: true\n", ":1: keep_runs: "),
        ("accept_gaps: true\n", ":1: accept_gaps: ... topics"),
        ("keep_runs: 0\n", ":1: keep_runs: "),
        ("keep_runs: 1\nkeep_runs: 2\n", ":2: keep_runs "),
        ("as_of_ms: 2026-11-26 02:10:00\n", "2026-11-26T02:10:00Z"),
        ("as_of_ms: yesterday\n", ":1: as_of_ms: "),
        ("gate: &a\n  severity: major\nselection: *a\n", ":3: "),
        ("- a\n- b\n", "NAME: VALUE"),
        ("a: [\n", ":2: "),
        ("? [1, 2]\n: 3\n", ""),
        ("gate: 7\n", ":1: gate: "),
        (
            "redact: !!python/object/apply:os.system ['true']\n",
            ":1: ... python/object",
        ),
        ("as_of_ms: 20261126", "2026-11-26T00:00:00Z"),
        ("as_of_ms: 26.11.2026 02:10", "2026-11-26T02:10:00Z"),
        ("as_of_ms: 12:30", "'12:30'"),
        ("marker_grace_ms: 1.000", ":1: marker_grace_ms: "),
        ("marker_grace_ms: 10:00", ":1: marker_grace_ms: "),
        ("marker_grace_ms: 99999999999999999999999", ":1: marker_grace_ms: "),
        ("kafka_version: 7.5.0-ce", "Confluent Platform"),
        ("kafka_version: 2.13-3.9.1", ":1: kafka_version: "),
        ("gate: {severity: warn}", "'minor' ... 'info' ... 'warn'"),
        ("gate: {severity: [critical, major]}", ":1: gate.severity: "),
        ("gate: {rules: [{topic: , severity: none}]}", f"topic: {EMPTY}"),
        ("gate.severity: critical", "'severity' ... 'gate'"),
        ("gate: {rules: [{topics: a}]}", "topics ... 'topic'"),
        ("gate: {keep_runs: 3}", "gate.keep_runs ... 'keep_runs'"),
        ("selection: {topics: ''}", f"selection.topics: {EMPTY}"),
        ("selection: {topics: *}", ":1: ... *"),
        ("selection: {since_ms: 2026-11-26T02:10Z, until_ms: 2026-11-25T02:10Z}", "since ... until"),
        ("health: {near_timeout_share: 80%}", ":1: health.near_timeout_share: "),
        ("output: ''", f"output: {EMPTY}"),
        ("keep_runs=3", "NAME: VALUE"),
        ("suppressions: absent.yaml", ":1: suppressions: ... absent.yaml"),
        ("suppressions: .", ":1: suppressions: "),
        ("keep_runs: 1.000", ":1: keep_runs: "),
        ("deep: maybe", ":1: deep: "),
        ("gate:\n  require: [zombie]", ":2: gate.require.0: "),
        ("gate:\n  require: [zombie]", "'zombie_write'"),
        ("gate:\n  rules:\n    - {code: x*}", ":3: gate.rules.0.code: "),
        ("gate:\n  rules:\n    - {codes: x}", ":3: ... gate.rules.0.codes"),
        ("gate:\n  rules:\n    - {severity: all}", ":3: gate.rules.0.severity"),
        ("mirror: {max_delay: 15}", "mirror.max_delay ... 1000 ... milliseconds"),
        ('mirror: {target_prefix: ""}', "mirror.target_prefix ... equal_names: true"),
        ("suppressions: [a]", ":1: suppressions: "),
        pytest.param("# " + "x" * (1 << 20), "1,048,576", id="large"),
        pytest.param("[" * 20_000, ":1: ", id="deep"),
    ],
)  # fmt: skip
def test_names_the_mistake_and_its_place(tmp_path, text, message):
    file = tmp_path / "audit.yaml"
    file.write_text(text)
    with pytest.raises(ConfigError) as error:
        load(str(file), {"gate.certainty": "proven"}, ["zombie_write"])
    assert str(error.value).startswith(str(file))
    assert has_parts(str(error.value), message)
    assert "\n" not in str(error.value)
    assert error.value.exit_code == 2


@pytest.mark.parametrize(
    ("text", "name", "value"),
    [
        ("marker_grace_ms: 0100", "marker_grace_ms", 100),
        ("marker_grace_ms: '30000'", "marker_grace_ms", 30_000),
        ("marker_grace_ms: 30s", "marker_grace_ms", 30_000),
        ("marker_grace_ms: 5 min", "marker_grace_ms", 300_000),
        ("marker_grace_ms:", "marker_grace_ms", 30_000),
        ("gate:\n  # all of it in comments", "gate.severity", "major"),
        ("gate: {max_copy_age_ms: 24h}", "gate.max_copy_age_ms", 86_400_000),
        ("gate: {severity: Critical}", "gate.severity", "critical"),
        ("gate: {certainty: consistent with}", "gate.certainty", "consistent_with"),
        ("gate: {require: visibility}", "gate.require", ("visibility",)),
        ("gate: {require: 'visibility, lso_pinned'}", "gate.require", ("visibility", "lso_pinned")),
        ("selection: {topics: [orders, payments]}", "selection.topics", "orders,payments"),
        ("selection: {group: 0815}", "selection.group", "0815"),
        ("selection: {producer_id: 007}", "selection.producer_id", 7),
        ("kafka_version: 3.10", "kafka_version", "3.10"),
        ("kafka_version: v3.9.1", "kafka_version", "3.9.1"),
        ("kafka_version: 0.45.0-kafka-3.9.0", "kafka_version", "3.9.0"),
        ("kafka_version: kafka_2.13-3.9.1", "kafka_version", "3.9.1"),
        ("cluster_id: 12345", "cluster_id", "12345"),
        ("deep: Yes", "deep", True),
        ("deep: 'false'", "deep", False),
        ("as_of_ms: 1795659000", "as_of_ms", 1_795_659_000_000),
        ("as_of_ms: 2026-11-26 02:10:00 UTC", "as_of_ms", 1_795_659_000_000),
        ("inputs: /copies/a", "inputs", ("/copies/a",)),
        ("inputs: '/copies/a, /copies/b'", "inputs", ("/copies/a", "/copies/b")),
        ("report: {docs_url: 'https://git.example/docs/'}", "report.docs_url", "https://git.example/docs"),
    ],
)  # fmt: skip
def test_reads_a_value_as_the_setting_means_it(tmp_path, text, name, value):
    file = tmp_path / "audit.yaml"
    file.write_text(text)
    assert operator.attrgetter(name)(load(str(file), {})) == value


def test_a_copy_of_the_bundled_file_works_in_any_folder(tmp_path):
    copied = tmp_path / "my.yaml"
    copied.write_text(BUNDLED.read_text())
    assert load(str(copied), {}) == Config()
    with pytest.raises(ConfigError, match=r"--suppressions: .*suppressions\.yaml"):
        load(str(copied), {"suppressions": str(tmp_path / "suppressions.yaml")})


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("keep_runs", 0, "--keep-runs: "),
        ("kafka_version", "abc", "--kafka-version: "),
        ("run_id", "../x", "--run-id: "),
    ],
)
def test_a_wrong_option_is_named_without_a_line(name, value, message):
    with pytest.raises(ConfigError) as error:
        load(str(BUNDLED), {name: value})
    assert str(error.value).startswith(message)


def test_a_missing_file_is_refused(tmp_path):
    with pytest.raises(ConfigError, match=r"none\.yaml"):
        load(str(tmp_path / "none.yaml"), {})


def test_an_empty_file_is_the_defaults(tmp_path):
    (tmp_path / "empty.yaml").write_text("# nothing\n")
    assert load(str(tmp_path / "empty.yaml"), {}) == Config()


@pytest.mark.parametrize(
    ("text", "milliseconds"),
    [
        ("1970-01-01T00:00:01Z", 1000),
        ("1970-01-01T01:00:00.250+01:00", 250),
        ("1969-12-31T23:59:59Z", -1000),
        ("2026-11-26 02:10:00 +01:00", 1_795_655_400_000),
        ("2026-11-26T02:10:00,250 UTC", 1_795_659_000_250),
        ("26.11.2026 02:10 Z", 1_795_659_000_000),
        ("Thu Nov 26 02:10:00 UTC 2026", 1_795_659_000_000),
        ("Thu, 26 Nov 2026 03:10:00 +0100", 1_795_659_000_000),
        ("1795659000", 1_795_659_000_000),
        ("1795659000000", 1_795_659_000_000),
        ("1795659000000000000", 1_795_659_000_000),
    ],
)
def test_reads_times(text, milliseconds):
    assert parse_time(text) == milliseconds


@pytest.mark.parametrize("run_id", ["../x", "a/b", "", "x\n", "a" * 81])
def test_a_run_id_names_a_folder_and_nothing_else(run_id):
    with pytest.raises(ConfigError):
        load(None, {"run_id": run_id})


@pytest.mark.parametrize(
    ("changed", "is_same"),
    [
        ({"inputs": ("elsewhere",)}, True),
        ({"output": "elsewhere", "run_id": "a", "keep_runs": 7, "now_ms": 5}, True),
        ({"clock_skew_ms": 7}, False),
        ({"as_of_ms": 7}, False),
        ({"gate.severity": "minor"}, False),
        ({"selection.topics": "a*"}, False),
    ],
)
def test_the_fingerprint_covers_what_influences_results(changed, is_same):
    assert (load(None, changed).fingerprint() == Config().fingerprint()) is is_same


def test_the_bundled_file_holds_all_settings_but_those_of_one_run():
    missing = Config.model_fields.keys() - yaml.safe_load(BUNDLED.read_text()).keys()
    assert missing == {"inputs", "output", "run_id", "now_ms", "stage"}


def test_time_zero_and_hexadecimal_numbers_are_accepted():
    settings = Config(as_of_ms="0", keep_runs="0x10", marker_grace_ms="0x20")
    assert (settings.as_of_ms, settings.keep_runs, settings.marker_grace_ms) == (0, 16, 32)
