"""Lets many declarations share their small queries, so that the number of queries does not grow with them.

Each declaration is worked on in a thread of its own. A thread that needs a query waits. When all threads wait or have
ended, each query runs once for all of them:

    billing     asks for its commits    |            | asks for the times of its output |            | ends
    packing     asks for its commits    | one query  | ends                             | one query  |
    shipping    asks for its commits    |            | asks for the times of its output |            | ends

Tests: `tests/applications/by_id/records/test_shared_queries.py`.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import CancelledError
from itertools import batched, chain
from operator import attrgetter
from threading import Condition, Lock, Semaphore, get_ident
from typing import Any, NamedTuple

from pipeline.model.grouping import group_rows
from pipeline.model.query import Query, Select
from pipeline.storage.arrow import parse_ddl
from pipeline.storage.tables.job_names import JobThreads

_MAX_THREADS = 256
_Row = tuple[Any, ...]


class _Kind(NamedTuple):
    """Questions that agree in this differ only in their input rows."""

    query: Query[Any]
    numbers: tuple[tuple[str, Any], ...]


class _Question(NamedTuple):
    kind: _Kind
    rows: set[_Row]


class SharedQueries:
    """Answers queries that have one input, and whose result rows have the columns of that input.

    The result for one input row must not depend on the other input rows.
    """

    def __init__(self, select: Select) -> None:
        self._select = select
        self._answers: dict[_Kind, dict[_Row, list[Any]]] = defaultdict(dict)
        self._rounds: _Rounds | None = None

    def select[RowT: _Row](self, query: Query[RowT], /, **arguments: Any) -> Iterator[RowT]:
        """See `Select`."""
        (input_name,) = query.inputs
        rows = dict.fromkeys(map(tuple, arguments.pop(input_name)))
        kind = _Kind(query, tuple(sorted(arguments.items())))
        answers = self._answers[kind]
        if unanswered := {row for row in rows if row not in answers}:
            question = _Question(kind, unanswered)
            if self._rounds and self._rounds.has_current_thread():
                self._rounds.wait_for_answer(question)
            else:
                self._answer([question])
        return chain.from_iterable(answers[row] for row in rows)

    def map[Item, Result](
        self, work: Callable[[Item], Result], items: Iterable[Item], *, at_once: int
    ) -> list[Result]:
        """Returns the results in the order of the items. At most `at_once` threads work at a time."""
        results = []
        for some in batched(items, _MAX_THREADS, strict=False):
            self._rounds = rounds = _Rounds(len(some), at_once)
            with JobThreads(len(some)) as pool:
                try:
                    futures = [pool.submit(rounds.run, work, item) for item in some]
                    rounds.serve(self._answer)
                finally:
                    rounds.cancel()
            results += [future.result() for future in futures]
        return results

    def _answer(self, questions: Sequence[_Question]) -> None:
        for kind, alike in group_rows(questions, attrgetter("kind")).items():
            ((input_name, ddl),) = kind.query.inputs.items()
            rows = sorted({row for question in alike for row in question.rows})
            arguments: dict[str, Any] = {input_name: rows, **dict(kind.numbers)}
            found = group_rows(
                self._select(kind.query, **arguments), attrgetter(*parse_ddl(ddl).names)
            )
            self._answers[kind].update((row, found.get(row, [])) for row in rows)


class _Rounds:
    """The threads of one `SharedQueries.map`, and their open questions."""

    def __init__(self, thread_count: int, at_once: int) -> None:
        self._unfinished_count = thread_count
        self._turns = Semaphore(at_once)
        self._threads: set[int] = set()
        self._questions: list[_Question] = []
        self._is_cancelled = False
        lock = Lock()
        self._has_stopped = Condition(lock)
        self._is_answered = Condition(lock)

    def has_current_thread(self) -> bool:
        return get_ident() in self._threads

    def run[Item, Result](self, work: Callable[[Item], Result], item: Item) -> Result:
        self._threads.add(get_ident())
        try:
            with self._turns:
                if self._is_cancelled:
                    raise CancelledError
                return work(item)
        finally:
            self._threads.remove(get_ident())
            with self._has_stopped:
                self._unfinished_count -= 1
                self._has_stopped.notify()

    def wait_for_answer(self, question: _Question) -> None:
        self._turns.release()
        with self._is_answered:
            questions = self._questions
            questions.append(question)
            self._has_stopped.notify()
            self._is_answered.wait_for(
                lambda: self._questions is not questions or self._is_cancelled
            )
        self._turns.acquire()
        if self._is_cancelled:
            raise CancelledError

    def serve(self, answer: Callable[[Sequence[_Question]], None]) -> None:
        """Returns when all threads have ended."""
        with self._has_stopped:
            while self._unfinished_count:
                self._has_stopped.wait_for(lambda: len(self._questions) == self._unfinished_count)
                answer(self._questions)
                self._questions = []
                self._is_answered.notify_all()

    def cancel(self) -> None:
        """Ends the threads that still wait, as after a failed query."""
        with self._is_answered:
            self._is_cancelled = True
            self._is_answered.notify_all()
