"""The undisturbed runs that the tests of failures compare with."""

import shutil

import pytest

from tests.reliability.kills import run_in_session
from tests.reliability.stored import EARLIER, RUN
from tests.support.shared_audits import build_once


@pytest.fixture(scope="session")
def outputs(spark, tmp_path_factory):
    """A folder with the output `EARLIER`, which holds that run, and `RUN`, which also holds the next run."""

    def audit_twice(folder):
        run_in_session(spark, folder / EARLIER, EARLIER)
        run_in_session(spark, shutil.copytree(folder / EARLIER, folder / RUN), RUN)

    return build_once(tmp_path_factory, "undisturbed", audit_twice)
