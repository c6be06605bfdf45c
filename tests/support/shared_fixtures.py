"""Fixtures that audit the histories of many tests at once, with shared Spark queries.

    @shared_fixture
    def alarms_after_pause(root, pause_ms):
        write_history(root, pause_ms)
        return find_alarms(root)

    @pytest.mark.parametrize("pause_ms", [100, 5_000])
    def test_a_pause_causes_no_alarm(alarms_after_pause):
        assert alarms_after_pause == set()

An audit outside such a fixture gives the same result, but it takes several seconds for itself.
"""

from collections import defaultdict
from functools import partial
from inspect import Parameter, Signature, signature

import pytest

from tests.support.shared_spark import MAX_THREADS, collect_outcomes

GROUPS = {
    "faults": (
        "cases",
        "collect",
        "coverage",
        "detect",
        "ingest",
        "inputs",
        "registry",
        "replicas",
        "transforms",
    ),
    "histories": ("applications", "by_count", "by_position", "defects", "property", "streams"),
}
"""Folders whose modules also share queries with each other. One worker of pytest-xdist runs each group.

A fixture in these folders may run during the set-up of another module, so no module there may patch the product for
longer than one test.
"""

_functions = defaultdict(dict)
"""Module name -> fixture name -> the function that makes its value."""
_prepared = {}
"""Module -> the values that were made before its turn."""


def shared_fixture(function):
    """Declares a fixture. As with `pytest.fixture`, each test gets its own value, or its own error.

    The function may take `root`, which is a new empty folder, and parameters of the test. It should return everything
    that needs Spark, and leave the assertions to the test.
    """
    name = function.__name__
    _functions[function.__module__][name] = function

    def get_value(request, shared_values, **_):
        return shared_values[request.node.nodeid, name].result()

    # pytest accepts a parameter only if the test or one of its fixtures names it.
    names = ["request", "shared_values", *_list_arguments(function)]
    get_value.__signature__ = Signature([Parameter(name, Parameter.KEYWORD_ONLY) for name in names])
    get_value.__doc__ = function.__doc__
    return pytest.fixture(get_value, name=name)


def find_group(test):
    """Returns the name of the group in which a test's module shares its queries, or None."""
    if _functions[test.module.__name__]:
        for group, folders in GROUPS.items():
            if test.path.parent.name in folders:
                return group
    return None


def build_values(request, tmp_path_factory):
    """Returns a finished `Future` for each test id and shared fixture of a module."""
    if request.module not in _prepared:
        uses = _choose_uses(request.module, request.session.items)
        calls = [_bind(function, test, tmp_path_factory) for test, function in uses]
        for (test, function), outcome in zip(uses, collect_outcomes(calls), strict=True):
            _prepared.setdefault(test.module, {})[test.nodeid, function.__name__] = outcome
    return _prepared.pop(request.module)


def _choose_uses(module, tests):
    """Returns pairs of a test and a fixture: of this module, and of the next ones in its group while there is room."""
    by_module = defaultdict(list)
    for test in tests:
        for name, function in _functions[test.module.__name__].items():
            if name in test.fixturenames:
                by_module[test.module].append((test, function))
    groups = {test.module: find_group(test) for test in tests}
    modules = list(by_module)
    uses = by_module[module]
    for later in modules[modules.index(module) + 1 :]:
        is_same_group = groups[module] is not None and groups[later] == groups[module]
        if not is_same_group or len(uses) + len(by_module[later]) > MAX_THREADS:
            break
        uses += by_module[later]
    return uses


def _bind(function, test, tmp_path_factory):
    arguments = {name: test.callspec.params[name] for name in _list_arguments(function)}
    if "root" in signature(function).parameters:
        arguments["root"] = tmp_path_factory.mktemp(function.__name__)
    return partial(function, **arguments)


def _list_arguments(function):
    return [name for name in signature(function).parameters if name != "root"]
