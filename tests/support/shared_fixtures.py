"""Fixtures that audit the histories of all tests of a module at once, with shared Spark queries.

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

from tests.support.shared_spark import collect_outcomes

_functions = defaultdict(dict)
"""Module name -> fixture name -> the function that makes its value."""


def shared_fixture(function):
    """Declares a fixture. As with `pytest.fixture`, each test gets its own value, or its own error.

    The function may take `root`, which is a new empty folder, parameters of the test, and fixtures with the scope of a
    module or session. It should return everything that needs Spark, and leave the assertions to the test.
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
    """Calls the shared fixtures of a module. Returns a finished `Future` for each test id and fixture name."""
    calls = {}
    for test in request.session.items:
        for name, function in _functions[request.module.__name__].items():
            if test.path == request.path and name in test.fixturenames:
                given = test.callspec.params if hasattr(test, "callspec") else {}
                arguments = {
                    key: given[key] if key in given else request.getfixturevalue(key)
                    for key in _list_arguments(function)
                }
                if "root" in signature(function).parameters:
                    arguments["root"] = tmp_path_factory.mktemp(name)
                calls[test.nodeid, name] = partial(function, **arguments)
    return dict(zip(calls, collect_outcomes(calls.values()), strict=True))


def _list_arguments(function):
    return [name for name in signature(function).parameters if name != "root"]
