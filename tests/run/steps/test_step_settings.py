"""The settings that one step stores are those of the next, except for what that one may change."""

import json
from pathlib import Path

import pytest

from pipeline.model.errors import ConfigError
from pipeline.model.installation import CONF
from pipeline.run.steps import step_settings
from pipeline.settings.config import Config, load

SETTINGS = """
kafka_version: 3.9.1
deep: true
selection: {topics: "orders*", since_ms: 2026-11-26T02:10:00Z}
health: {application_pattern: "(?P<application>[a-z]+)-.*", storm_fences: 4}
cluster: {bootstrap_server: "broker-7:9092", command_config: login.properties, map_address: ["a:1=b:2"]}
suppressions: accepted.yaml
gate:
  severity: minor
  data_docs: true
  rules: [{code: zombie_write, severity: none}]
  suites: [{table: silver.transaction, file: suite.json}]
  records:
    unique: {topic: orders, by: value.id}
    fan_out: {from: orders, to: [mail, archive]}
    counts: {orders: {min: 1}}
    formats: [{topic: orders, schema: order.avsc}, {registry: "https://registry-host:8081"}]
"""
SUPPRESSIONS = """
suppressions:
  - {code: zombie_write, scope: {topic: shop-store-changelog, class: x}, reason: r, owner: o, expires: 2027-01-31}
"""


@pytest.fixture
def settings_file(tmp_path):
    (tmp_path / "accepted.yaml").write_text(SUPPRESSIONS)
    (tmp_path / "audit.yaml").write_text(SETTINGS)
    return str(tmp_path / "audit.yaml")


def continue_with(first, step, file=None, **options):
    """Returns the settings of a later step as the command line makes them, and the names of the changed ones."""
    overrides = {name.replace("__", "."): value for name, value in options.items()}
    own = load(file or str(CONF / "audit.yaml"), overrides | {"stage": step})
    values = json.loads(json.dumps(step_settings.dump_settings(first)))
    given, names = step_settings.select_given(own, None if file else overrides)
    return step_settings.apply_changes(step_settings.load_settings(values, own), given, names)


@pytest.mark.parametrize("has_file", [False, True])
def test_nothing_is_lost_between_steps(settings_file, has_file):
    first = load(settings_file, {"stage": "detect"})
    later, changed = continue_with(first, "detect", settings_file if has_file else None)
    assert changed == []
    assert later == first.model_copy(update={"cluster": later.cluster})
    assert later.cluster.model_dump(exclude_defaults=True) == {
        "bootstrap_server": "broker-7:9092",
        "command_config": "login.properties",
    }


def test_a_step_may_run_in_another_folder(settings_file, monkeypatch):
    monkeypatch.chdir(Path(settings_file).parent)
    later, changed = continue_with(load("audit.yaml", {}), "detect", "audit.yaml")
    assert changed == []
    assert later.gate.suites[0].file == str(Path.cwd() / "suite.json")


def test_an_option_changes_one_setting_even_to_its_default(settings_file):
    later, changed = continue_with(load(settings_file, {}), "detect", gate__severity="major")
    assert (later.gate.severity, changed) == ("major", ["gate.severity"])
    assert later.gate.rules


def test_a_file_replaces_the_policy_and_keeps_what_the_tables_depend_on(settings_file, tmp_path):
    (tmp_path / "other.yaml").write_text("kafka_version: null\n")
    later, _ = continue_with(load(settings_file, {}), "detect", str(tmp_path / "other.yaml"))
    assert (later.gate, later.suppressions) == (Config().gate, ())
    assert (later.kafka_version, later.deep, later.selection.topics) == ("3.9.1", True, "orders*")


@pytest.mark.parametrize(
    ("step", "option", "maker"),
    [
        ("replay", {"kafka_version": "4.0"}, "ingest"),
        ("detect", {"selection__topics": "orders"}, "ingest"),
        ("detect", {"redact": True}, "ingest"),
        ("detect", {"deep": True}, "replay"),
    ],
)
def test_a_setting_that_tables_depend_on_cannot_change(step, option, maker):
    with pytest.raises(ConfigError, match=rf"\b{maker} "):
        continue_with(Config(), step, **option)


def test_replay_may_turn_on_deep():
    assert continue_with(Config(), "replay", deep=True)[0].deep


def test_a_redacted_run_stores_no_folder_host_or_streams_topic(settings_file, tmp_path):
    config = load(settings_file, {"redact": True})
    text = json.dumps(step_settings.dump_settings(config))
    names = (tmp_path.name, "broker-7", "login.properties", "registry-host", "shop-store")
    assert [name for name in names if name in text] == []
    assert step_settings.list_withheld(config) == ["gate.suites", "suppressions"]
