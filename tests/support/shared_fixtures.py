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

_functions = defaultdict(dict)
"""Module name -> fixture name -> the function that makes its value."""
_values = {}
"""Module -> the values that were built together with those of an earlier module."""


def shared_fixture(function):
    """Declares a fixture. As with `pytest.fixture`, each test gets its own value, or its own error.

    The function may take `root`, which is a new empty folder, parameters of the test, and fixtures with the scope of a
    module or session. It should return everything that needs Spark, and leave the assertions to the test.
    Unless it takes a fixture, it may run together with the functions of other modules.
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


def build_values(request, tmp_path_factory):
    """Calls the shared fixtures of a module. Returns a finished `Future` for each test id and fixture name.

    Planning the queries takes the same time for any number of audits, so those of the next modules run with them.
    """
    if request.module not in _values:
        uses, calls = _choose_uses(request), []
        for test, function in uses:
            given = _get_parameters(test)
            arguments = {
                key: given[key] if key in given else request.getfixturevalue(key)
                for key in _list_arguments(function)
            }
            if "root" in signature(function).parameters:
                arguments["root"] = tmp_path_factory.mktemp(function.__name__)
            calls.append(partial(function, **arguments))
        for (test, function), outcome in zip(uses, collect_outcomes(calls), strict=True):
            _values.setdefault(test.module, {})[test.nodeid, function.__name__] = outcome
    return _values.pop(request.module)


def find_sharing_modules(tests):
    """Returns the modules whose shared fixtures take no other fixture, which might patch the product."""
    return [
        module
        for module, uses in _group_uses(tests).items()
        if all({*_list_arguments(function)} <= {*_get_parameters(test)} for test, function in uses)
    ]


def _choose_uses(request):
    tests = request.session.items
    by_module, sharing = _group_uses(tests), find_sharing_modules(tests)
    uses = by_module[request.module]
    if request.module in sharing:
        for module in sharing[sharing.index(request.module) + 1 :]:
            if len(uses) + len(by_module[module]) > MAX_THREADS:
                break
            uses += by_module[module]
    return uses


def _group_uses(tests):
    """Returns for each module the pairs of a test and a shared fixture's function."""
    uses = defaultdict(list)
    for test in tests:
        for name, function in _functions[test.module.__name__].items():
            if name in test.fixturenames:
                uses[test.module].append((test, function))
    return uses


def _get_parameters(test):
    return test.callspec.params if hasattr(test, "callspec") else {}


def _list_arguments(function):
    return [name for name in signature(function).parameters if name != "root"]
