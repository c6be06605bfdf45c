"""What all tests share: their order, one Spark session, an audited output, and the values of shared fixtures."""

import gc
import os
import sys
from contextlib import nullcontext

import pytest
from hypothesis import HealthCheck, settings

from tests.support.counts import IS_LARGE
from tests.support.no_jvm import forbid_jvm, is_fast
from tests.support.parts import PARTS, find_part, may_hold
from tests.support.recordings import recording
from tests.support.shared_audits import build_once
from tests.support.shared_fixtures import build_values, find_group
from tests.support.shared_spark import get_spark
from tests.support.slowest_modules import print_slowest_modules

pytest_plugins = ["kafka_transaction_audit.pytest_plugin"]
pytest.register_assert_rewrite(
    "tests.lab.lab", "tests.applications.by_id.pipelines.connector_checks"
)
os.environ["PYSPARK_PYTHON"] = sys.executable
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"  # No test may use the role of its machine.
# A busy machine must not fail a test, and only `make reliability` draws new examples.
settings.register_profile(
    "untimed",
    settings(),
    deadline=None,
    derandomize=not IS_LARGE,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("untimed")


def pytest_addoption(parser):
    parser.addoption("--part", choices=list(PARTS), help="run one part of `make test-full`")
    parser.addoption("--slowest-modules", type=int, metavar="N", help="list the N slowest modules")


def pytest_terminal_summary(terminalreporter, config):
    if count := config.getoption("slowest_modules"):
        print_slowest_modules(terminalreporter, count)


def pytest_sessionfinish(session):
    """A part whose tests were all skipped has shown nothing."""
    config = session.config
    if config.getoption("part") and not (
        hasattr(config, "workerinput") or config.option.collectonly
    ):
        has_passed = config.pluginmanager.get_plugin("terminalreporter").stats.get("passed")
        if session.exitstatus == pytest.ExitCode.OK and not has_passed:
            session.exitstatus = pytest.ExitCode.NO_TESTS_COLLECTED


def pytest_ignore_collect(collection_path, config):
    """A part does not import the modules of the other parts. None leaves the decision to pytest."""
    part = config.getoption("part")
    if not part or not collection_path.match("test_*.py"):
        return None
    return None if may_hold(part, str(collection_path.relative_to(config.rootpath))) else True


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """The modules and tests live to the end, so the garbage collector need not look at them again and again."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(100_000)
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config, items):
    """Marks the tests whose fixtures need Spark, selects the part, and orders the modules.

    The groups that share queries come first, and the quick modules without a JVM last, so that the workers end
    together. The order by name mixes the folders, so one worker usually computes while the other waits for brokers.
    """
    for test in items:
        if {"spark", "shared_values"} & {*test.fixturenames}:
            test.add_marker("spark")
        test.add_marker(pytest.mark.xdist_group(find_group(test) or test.path.stem))
    yield
    if part := config.getoption("part"):
        full = [test for test in items if test.get_closest_marker("full")]
        items[:] = [test for test in full if find_part(test.nodeid) == part]
    with_jvm, slow = (
        {test.path for test in items if any(map(test.get_closest_marker, marks))}
        for marks in (["spark", "broker"], ["spark", "broker", "slow"])
    )
    items.sort(
        key=lambda test: (
            find_group(test) is None,
            find_group(test),
            test.path not in with_jvm,
            test.path not in slow,
            test.path.name,
            test.path,
        )
    )


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup(item):
    with forbid_jvm() if is_fast(item) else nullcontext():
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    with forbid_jvm() if is_fast(item) else nullcontext():
        return (yield)


@pytest.fixture(scope="session")
def spark():
    return get_spark()


@pytest.fixture(scope="session")
def hanging_output(spark, tmp_path_factory):
    """The output of a whole audit of recording 06, which has hanging transactions. Copy it before you change it."""
    from tests.reliability.stored import RUN
    from tests.spark.audits import run_audit

    logs = recording("06") / "logs"
    return build_once(
        tmp_path_factory, "hanging", lambda output: run_audit(spark, logs, output, run_id=RUN)
    )


@pytest.fixture(scope="module")
def shared_values(request, tmp_path_factory):
    """The values of a module's shared fixtures, for all of its tests that were selected."""
    return build_values(request, tmp_path_factory)


@pytest.fixture
def scanned_by_spark(monkeypatch):
    """Has Spark read even a small table from its files, as it does a large one."""
    monkeypatch.setattr("pipeline.storage.tables.spark_reader._MAX_SENT_ROWS", 0)
