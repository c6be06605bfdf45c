"""Many declarations get their own answers from few queries."""

from threading import Lock
from typing import NamedTuple

import pytest

from pipeline.applications.by_id.read.shared_queries import SharedQueries
from pipeline.model.query import Query


class Product(NamedTuple):
    low: int
    high: int
    product: int


PRODUCTS = Query(Product, "", needs=(), inputs={"pairs": "low int, high int"})


class Multiplier:
    """Has no answer for a pair that begins with 0."""

    def __init__(self):
        self.query_count = 0

    def __call__(self, query, *, pairs, factor=1):
        self.query_count += 1
        return (Product(low, high, low * high * factor) for low, high in pairs if low)


def multiply(queries, low, high, **numbers):
    return sum(row.product for row in queries.select(PRODUCTS, pairs=[(low, high)], **numbers))


def test_each_step_is_one_query_for_all():
    queries = SharedQueries(select := Multiplier())

    def work(number):
        doubled = multiply(queries, number, 2)
        return multiply(queries, doubled, 3) if number % 2 else doubled

    results = queries.map(work, range(200), at_once=4)
    assert results == [number * (6 if number % 2 else 2) for number in range(200)]
    assert select.query_count == 2


def test_an_answer_is_remembered_only_for_the_same_numbers():
    queries = SharedQueries(select := Multiplier())
    assert [multiply(queries, 2, 3, factor=factor) for factor in (1, 1, 10)] == [6, 6, 60]
    assert select.query_count == 2


def test_only_so_many_threads_work_at_a_time():
    queries, working = SharedQueries(Multiplier()), Lock()

    def work(number):
        product = multiply(queries, number, 2)
        assert working.acquire(blocking=False)
        total = sum(range(300_000))
        working.release()
        return product + total

    assert len(queries.map(work, range(300), at_once=1)) == 300


def test_a_failed_query_ends_all_threads():
    def fail(query, **arguments):
        raise ConnectionError

    queries = SharedQueries(fail)
    with pytest.raises(ConnectionError):
        queries.map(lambda number: multiply(queries, number, 2), range(20), at_once=4)


def test_the_error_of_one_thread_is_raised():
    queries = SharedQueries(Multiplier())
    with pytest.raises(ZeroDivisionError):
        queries.map(lambda number: multiply(queries, 1, 6 // number), range(3), at_once=4)
