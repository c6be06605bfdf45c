"""What all tests share: one Spark session, made when the first test asks for it."""

import os
import sys

import pytest
from xdist.scheduler import LoadFileScheduling

from tests import together

os.environ["PYSPARK_PYTHON"] = sys.executable
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"  # No test may use the role of its machine.

_LONGEST = ("tests/spark/", "tests/storage/", "tests/unit/")
_USE_SPARK = (
    "tests.harness",
    "tests.producer_history",
    "tests.unit.detect.handmade",
    "tests.unit.detect.small",
)


@pytest.fixture(scope="session")
def spark():
    return together.get_spark()


class _Scheduling(LoadFileScheduling):
    def _split_scope(self, nodeid):
        return together.get_scope(nodeid)


def pytest_xdist_make_scheduler(config, log):
    return _Scheduling(config, log)


def pytest_sessionfinish():
    together.close_views()


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    """Marks the tests of each module that imports the harness or something built on it."""
    # The largest scopes start first, so that no process ends long after the other.
    items.sort(key=lambda item: not item.nodeid.startswith(_LONGEST))
    for item in items:
        imported = (
            getattr(value, "__module__", None) or getattr(value, "__name__", None)
            for value in vars(item.module).values()
        )
        if any(name in _USE_SPARK for name in imported):
            item.add_marker("spark")
            item.add_marker("together")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    """A test that runs together with others gets its own fixtures then."""
    if together.can_run_together(item):
        item.fixturenames = []


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem):
    if not together.can_run_together(pyfuncitem):
        return None
    together.run_test(pyfuncitem)
    return True
