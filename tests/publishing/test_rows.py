"""What is published of a stored run, and what is refused before Spark starts."""

import sys
from pathlib import Path

import pytest

from jobs import cli
from pipeline.model.errors import UnknownCluster
from pipeline.model.installation import SAMPLES
from pipeline.publishing.rows import read_publication
from pipeline.run.nights.previous_night import hash_state_settings
from pipeline.run.steps import step_settings
from pipeline.settings.config import Config
from pipeline.settings.values import parse_target, split_schema_name
from tests.publishing.nights import store_night
from tests.storage.released import RELEASES, SERIES, read_statuses, unpack


@pytest.mark.parametrize("release", [*RELEASES, SERIES])
def test_runs_of_earlier_releases(tmp_path, release):
    output = unpack(tmp_path, release)
    publication = read_publication(output, None)
    statuses = {row["finding_id"]: row["status"] for row in publication.findings}
    notes = {row["finding_id"] for row in publication.findings if row["severity"] == "info"}
    for finding_id, status in read_statuses(output, "wednesday").items():
        is_note = status in ("new", "open") and finding_id in notes
        assert statuses[finding_id] == ("note" if is_note else status.replace("new", "open"))
    assert all(row["first_seen_ms"] for row in publication.findings)


def test_unpublished_nights_give_the_times(tmp_path):
    store_night(tmp_path, 1, {"a": "new", "b": "new", "c": "new"})
    store_night(tmp_path, 2, {"a": "resolved", "b": "resolved", "d": "new"})
    store_night(tmp_path, 3, {"b": "new", "d": "suppressed"})
    store_night(tmp_path, 4, {"e": "new"})
    assert {
        row["topic"]: (row["status"], row["first_seen_ms"], row["ended_ms"])
        for row in read_publication(str(tmp_path), "n3").findings
    } == {
        "a": ("resolved", 1, 2),
        "b": ("open", 1, None),
        "c": ("not_seen", 1, None),
        "d": ("suppressed", 2, None),
    }


def test_a_note_is_not_published_as_open(tmp_path):
    notes = {"severity": "info"}
    store_night(tmp_path, 1, {"a": "new", "b": "new", "c": "new"}, columns=notes)
    store_night(tmp_path, 2, {"a": "open", "b": "resolved"}, columns=notes)
    statuses = {
        row["topic"]: row["status"] for row in read_publication(str(tmp_path), None).findings
    }
    assert statuses == {"a": "note", "b": "resolved", "c": "not_seen"}


def test_only_an_empty_night_takes_the_cluster_of_its_output(tmp_path):
    store_night(tmp_path, 1, {"a": "new"}, cluster_id="unknown")
    store_night(tmp_path, 2, {})
    store_night(tmp_path, 3, {}, cluster_id="unknown")
    with pytest.raises(UnknownCluster):
        read_publication(str(tmp_path), "n1")
    publication = read_publication(str(tmp_path), "n3")
    assert (publication.cluster_id, publication.findings) == ("c1", [])


def test_the_order_of_runs(tmp_path):
    def read(output, night, as_of_ms):
        return read_publication(store_night(tmp_path / output, night, {}, as_of_ms=as_of_ms), None)

    first, of_fewer_topics = read("a", 2, 500), read("a", 3, 400)
    assert read_publication(str(tmp_path / "a"), "n2").is_older_than(of_fewer_topics.run)
    assert not of_fewer_topics.is_older_than(first.run)
    assert not first.is_older_than(first.run)
    assert read("old-copy", 9, 100).is_older_than(first.run)
    assert read("same-name-and-time", 2, 100).is_older_than(first.run)
    assert not read("new-output", 1, 600).is_older_than(first.run)
    assert not read("empty", 4, None).is_older_than(first.run)


def test_the_verdict_of_one_team_is_not_published(tmp_path):
    main = {"summary": {"verdict": "failed", "exit_code": 1}, "statuses": {"a": "open"}}
    output = store_night(tmp_path, 1, {"a": "suppressed"}, main_judgement=main)
    publication = read_publication(output, None)
    assert (publication.run["verdict"], publication.findings[0]["status"]) == ("failed", "open")


def test_targets():
    assert parse_target("lake/") == str(Path("lake").absolute())
    assert parse_target("dbfs:/lake/") == "dbfs:/lake"
    assert split_schema_name("my-catalog.`a.``b`") == ["my-catalog", "a.`b"]
    for target in (".", "a..b", "a`; DROP TABLE b"):
        assert cli.run(["publish", target]) == 2


def test_the_setting_does_not_make_a_night_read_in_full():
    assert hash_state_settings(Config(publish="lake")) == hash_state_settings(Config())


def test_steps_carry_the_target_unless_they_are_redacted():
    config, detect = Config(publish="/lake"), Config(stage="detect", publish="/other")
    carried = step_settings.load_settings(step_settings.dump_settings(config), detect)
    assert carried.publish == "/lake"
    assert step_settings.apply_changes(carried, detect, ["publish"])[0].publish == "/other"
    redacted = Config(publish="/lake", redact=True)
    assert "/lake" not in str(step_settings.dump_settings(redacted))
    assert step_settings.list_withheld(redacted) == ["publish"]


@pytest.mark.spark
def test_a_missing_package_is_reported_before_the_audit(tmp_path, monkeypatch, capsys):
    monkeypatch.setitem(sys.modules, "delta.tables", None)
    options = ["--input", str(SAMPLES["hanging"]), "--output", str(tmp_path)]
    assert cli.run([*options, "--publish", "lake"]) == 2
    assert "pip install delta-spark==" in capsys.readouterr().err
    assert not (tmp_path / "bronze").exists()


@pytest.mark.parametrize(
    ("target", "is_stored"),
    [
        ("s3a://key:secret@lake/kafka", False),
        ("abfss://lake@shop.dfs.core.windows.net/kafka?sig=secret", False),
        ("abfss://lake@shop.dfs.core.windows.net/kafka", True),
        ("dbfs:/Users/audit@example.com/kafka", True),
    ],
)
def test_a_target_with_credentials_is_not_stored(target, is_stored):
    config = Config(publish=target)
    assert (target in str(step_settings.dump_settings(config))) == is_stored
    assert step_settings.list_withheld(config) == ([] if is_stored else ["publish"])
