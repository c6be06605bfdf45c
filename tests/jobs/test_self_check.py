"""The default sample, and where its audit is written."""

import json
import shutil
from pathlib import Path

import pytest

from jobs import run, self_check, sql
from pipeline.bronze.inputs.plan import build_plan
from pipeline.model.installation import SAMPLES
from pipeline.report.expectation import find_mismatches
from pipeline.storage.tables import stored
from tests.storage import released
from tests.support import harness


def _choose_root(output: Path, **settings: str) -> str:
    return self_check.configure(run.load_config({"output": str(output), **settings}, None)).output


def _read_files(folder: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_the_sample_is_of_the_cluster_that_the_self_check_expects(tmp_path: Path) -> None:
    for name in ("shop", "shop-after-abort"):
        assert build_plan([str(SAMPLES[name])]).cluster_id == self_check.CLUSTER_ID
    assert _choose_root(tmp_path) == str(tmp_path / "self-check")


@pytest.mark.parametrize("release", released.RELEASES)
def test_the_self_check_of_an_earlier_release_stays_as_it_is(tmp_path: Path, release: str) -> None:
    output = tmp_path / "output"
    earlier = Path(shutil.move(released.unpack(tmp_path, release), output / "self-check"))
    files = _read_files(earlier)
    root = _choose_root(output)
    assert root == str(output / "self-check-shop")
    assert _read_files(earlier) == files
    assert sql.choose_run(str(output), None).root == str(earlier)

    shutil.copytree(earlier, root)
    assert sql.choose_run(str(output), None).root == root


def test_a_self_check_of_the_same_cluster_is_continued(tmp_path: Path) -> None:
    root = shutil.move(released.unpack(tmp_path), tmp_path / "self-check")
    cluster_id = stored.read_completed_runs(str(root))[0]["cluster_id"]
    assert _choose_root(tmp_path, cluster_id=cluster_id) == str(root)


@pytest.mark.slow
@pytest.mark.spark
def test_the_sample_holds_the_faults_that_its_readme_names() -> None:
    expected = json.loads((self_check.SAMPLE / "expect.json").read_text(encoding="utf-8"))
    # A user's setting `kafka_version` can hide the window, so the self-check itself only allows it.
    expected["must"] += expected.pop("may")
    assert find_mismatches(harness.find(SAMPLES["shop"]), expected) == []


@pytest.mark.slow
@pytest.mark.spark
def test_the_advised_abort_of_the_sample_is_recognised() -> None:
    findings = harness.find(SAMPLES["shop-after-abort"])
    classes = {row["class"] for row in findings if row["topic"] == "payments"}
    assert {"manual_abort", "after_completion"} <= classes
    assert "other_clock" not in classes
