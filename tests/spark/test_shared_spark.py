"""Audits that share Spark queries stay apart, and they do share them."""

from functools import partial

import pyarrow as pa
import pytest

from tests.support.shared_spark import Asker, collect_outcomes, map_together

pytestmark = pytest.mark.spark


def ask_all(calls, questions, number):
    """Asks each question about one row. The answer is that row, and `calls` notes the size of each query."""
    asker, answers = Asker(), []
    for question in questions:

        def echo(_, inputs, question=question):
            calls.append((question, len(inputs["rows"])))
            return pa.table(list(zip(*inputs["rows"])), names=["copy", "number"])

        rows = {"rows": ([(0, number)], "copy int, number int")}
        answers += asker.ask((question,), (), rows, echo).to_pylist()
    return answers


def test_one_query_gives_each_audit_its_own_rows():
    calls = []
    ask = partial(ask_all, calls, ["only"])
    answers = map_together(lambda numbers: map_together(ask, numbers), [(1, 2), (3,)])
    assert answers == [[[{"copy": 0, "number": n}] for n in group] for group in [(1, 2), (3,)]]
    assert calls == [("only", 3)]


def test_an_audit_that_skips_a_query_waits_for_the_others():
    calls, questions = [], ["first", "second", "third"]
    ask_all([], questions, 0)  # This shows their order.
    map_together(lambda start: ask_all(calls, questions[start:], start), (2, 0, 1))
    assert calls == [("first", 1), ("second", 2), ("third", 3)]


def test_an_error_belongs_to_the_function_that_raised_it():
    ask = partial(ask_all, [], ["only"], 1)
    failed, skipped, passed = collect_outcomes([lambda: ask()[1], pytest.skip, ask])
    assert isinstance(failed.exception(), IndexError)
    assert isinstance(skipped.exception(), pytest.skip.Exception)
    assert passed.result() == [{"copy": 0, "number": 1}]
