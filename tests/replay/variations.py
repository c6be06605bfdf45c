"""Builds tables in which each row differs from a named situation in exactly one fact.

A path names a fact, as in `owner.producer_epoch` or `transactions.0.status`.
"""

import dataclasses
import pickle

import pytest


def change(facts, values_by_path):
    """Returns a copy of nested named tuples, data classes and lists with other values at some paths."""
    for path, value in values_by_path.items():
        facts = _replace(facts, path.split("."), value)
    return facts


def _replace(facts, names, value):
    if not names:
        return value
    name, *rest = names
    if name.isdigit():
        items = list(facts)
        items[int(name)] = _replace(items[int(name)], rest, value)
        return type(facts)(items)
    field = {name: _replace(getattr(facts, name), rest, value)}
    if dataclasses.is_dataclass(facts):
        return dataclasses.replace(facts, **field)
    return facts._replace(**field)


def vary(situation, facts, expected, *rows):
    """Returns the test parameters `facts` and `expected` for a situation and for each of its variations.

    Args:
        rows: Each has a reason, the path of the one fact that differs, its value, and the result to expect then.
    """
    cases = [_make_case(situation, facts, expected)]
    for reason, path, value, result in rows:
        changed = change(facts, {path: value})
        assert changed != facts, f"'{reason}' does not differ from '{situation}'"
        cases.append(_make_case(f"{situation}: {reason}", changed, result))
    return cases


def _make_case(name, facts, expected):
    # Facts reach Spark's workers as pickles, so a value such as NEVER is equal to its constant, but not identical.
    return pytest.param(pickle.loads(pickle.dumps(facts)), expected, id=name)
