"""Old files and versions stay for as long as a table's properties ask, however they are spelt."""

import json
import os
import time
from pathlib import Path

import pytest

from pipeline.run.expiry import expire_runs
from pipeline.storage import commits
from pipeline.storage.tables import stored
from tests.storage.test_expiry import THING, write_run

FILES, VERSIONS = "delta.deletedFileRetentionDuration", "delta.logRetentionDuration"
DAY_S = 86_400


def write_old_table(output: Path, properties: dict[str, str]) -> Path:
    """The run `old` was written 200 days ago, and removed 40 days ago. Each later commit writes a checkpoint."""
    folder, removed_s = Path(stored.locate(THING, str(output))), int(time.time()) - 40 * DAY_S
    stored.replace_rows([("a",)], THING, str(output), "old")
    commits.remove_runs(str(folder), ["old"])
    for log in folder.glob("_delta_log/*.json"):
        actions = list(map(json.loads, log.read_text().splitlines()))
        for action in actions:
            if "metaData" in action:
                action["metaData"]["configuration"] |= {
                    "delta.checkpointInterval": "1",
                    **properties,
                }
            if "remove" in action:
                action["remove"]["deletionTimestamp"] = removed_s * 1000
        log.write_text("\n".join(map(json.dumps, actions)))
    with commits.open_table(str(folder)) as delta:
        if FILES not in properties:
            delta.create_checkpoint()  # Versions are removed only below an old checkpoint.
    for file in folder.glob("*/*"):
        time_s = removed_s if file.parent.name == commits.LOG else removed_s - 160 * DAY_S
        os.utime(file, (time_s, time_s))
    return folder


@pytest.mark.parametrize(
    ("name", "pattern", "commit_count"),
    [(FILES, "run_id=old/*", 0), (FILES, "run_id=old/*", 2), (VERSIONS, "_delta_log/*00.json", 2)],
)
@pytest.mark.parametrize(
    ("value", "is_kept", "is_readable"),
    [
        ("interval 90 days", True, True),
        ("90 days", True, True),
        (" INTERVAL  90 DAYS", True, True),
        ("interval 1 week 83 days 1.5 seconds", True, True),
        ("36500 days", True, True),
        ("35 days", False, True),
        ("interval 3 months", True, False),
        ("", True, False),
    ],
)
def test_nothing_is_deleted_early(
    tmp_path, name, pattern, commit_count, value, is_kept, is_readable
):
    folder = write_old_table(tmp_path, {name: value})
    for _ in range(commit_count):
        stored.replace_rows([("b",)], THING, str(tmp_path), "new")
    warning = commits.vacuum(str(folder))
    assert any(folder.glob(pattern)) is is_kept
    assert (warning is None) is is_readable
    if name == FILES and commit_count:
        assert any(folder.glob("_delta_log/*.parquet")) is is_readable


def test_an_expiry_names_the_property_that_it_cannot_read(tmp_path):
    write_old_table(tmp_path, {FILES: "3 months"})
    write_run(tmp_path, 1)
    write_run(tmp_path, 2)
    with pytest.warns(UserWarning, match=f"silver/owner.*{FILES}.*3 months"):
        assert expire_runs(str(tmp_path), 1) == {"n1"}
