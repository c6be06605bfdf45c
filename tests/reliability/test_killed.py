"""A killed run can be repeated with the same result.

One test uses a real `kill -9`. The others copy the output before and after each commit, which is what a kill there
would leave. `python -m tests.reliability.kills FOLDER` uses real kills throughout.
`make test-full` takes three of these copies, and `make reliability` all.
"""

import shutil
import signal
from pathlib import Path

import pytest
from pyspark.sql import SparkSession

from pipeline.storage import commits
from tests.reliability.kills import POINTS, assert_undisturbed, run_in_session, start_audit
from tests.reliability.stored import EARLIER, RUN, assert_same_run, read_files
from tests.support.counts import IS_LARGE

pytestmark = [pytest.mark.spark, pytest.mark.slow]
USUAL_POINTS = ["after bronze.entry", "after silver.log_outline", "after gold.run"]


@pytest.mark.full
def test_a_real_kill(spark: SparkSession, outputs: Path, tmp_path: Path) -> None:
    killed = shutil.copytree(outputs / EARLIER, tmp_path / "killed")
    earlier = read_files(killed, EARLIER)
    process = start_audit(killed, RUN, "before gold.finding")
    stderr = process.communicate()[1]
    assert process.returncode == -signal.SIGKILL, stderr
    assert read_files(killed, EARLIER) == earlier
    assert not (killed / "runs" / RUN / "summary.json").exists()
    run_in_session(spark, killed, RUN)
    assert_undisturbed(killed, outputs / RUN, earlier)


@pytest.fixture(scope="module")
def copies(spark: SparkSession, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with the output `whole` of one run, and a copy of it for each commit point."""
    folder = tmp_path_factory.mktemp("copies")
    whole = folder / "whole"
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(commits, "COMMIT_HOOK", lambda point: shutil.copytree(whole, folder / point))
        run_in_session(spark, whole, RUN)
    return folder


@pytest.mark.full
@pytest.mark.parametrize("point", POINTS if IS_LARGE else USUAL_POINTS)
def test_a_kill_at_any_commit(spark: SparkSession, copies: Path, point: str) -> None:
    assert (copies / point).is_dir()
    run_in_session(spark, copies / point, RUN)
    assert_same_run(copies / point, copies / "whole")
