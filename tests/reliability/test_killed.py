"""A killed run can be repeated with the same result.

One test uses a real `kill -9`. The others copy the output before and after each commit, which is what a kill there
would leave. `python -m tests.reliability.kills FOLDER` uses real kills throughout.
`make test-full` takes every fifth of these copies, and `make reliability` all.
"""

from __future__ import annotations

import shutil
import signal
from pathlib import Path

import pytest
from pyspark.sql import SparkSession

from pipeline.storage import commits
from tests.reliability.kills import POINTS, assert_undisturbed, start_audit
from tests.reliability.stored import EARLIER, RUN, assert_same_run, read_files
from tests.spark.audits import run_audit
from tests.support.counts import IS_LARGE
from tests.support.recordings import recording

pytestmark = [pytest.mark.spark, pytest.mark.slow]


@pytest.mark.full
def test_a_real_kill(spark: SparkSession, tmp_path: Path) -> None:
    source, killed, whole = recording("06") / "logs", tmp_path / "killed", tmp_path / "whole"
    run_audit(spark, source, whole, run_id=EARLIER)
    shutil.copytree(whole, killed)
    run_audit(spark, source, whole, run_id=RUN)
    earlier = read_files(killed, EARLIER)
    process = start_audit(killed, RUN, "before gold.finding")
    stderr = process.communicate()[1]
    assert process.returncode == -signal.SIGKILL, stderr
    assert read_files(killed, EARLIER) == earlier
    assert not (killed / "runs" / RUN / "summary.json").exists()
    run_audit(spark, source, killed, run_id=RUN)
    assert_undisturbed(killed, whole, earlier)


@pytest.fixture(scope="module")
def copies(spark: SparkSession, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with the output `whole` of one run, and a copy of it for each commit point."""
    folder = tmp_path_factory.mktemp("copies")
    whole = folder / "whole"
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(commits, "COMMIT_HOOK", lambda point: shutil.copytree(whole, folder / point))
        run_audit(spark, recording("06") / "logs", whole, run_id=RUN)
    return folder


@pytest.mark.full
@pytest.mark.parametrize("point", POINTS if IS_LARGE else POINTS[::5])
def test_a_kill_at_any_commit(spark: SparkSession, copies: Path, point: str) -> None:
    run_audit(spark, recording("06") / "logs", copies / point, run_id=RUN)
    assert_same_run(copies / point, copies / "whole")
