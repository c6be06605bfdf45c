"""The Spark session of the tests, and a way for many small audits to share each query.

Spark takes longer to plan a query than to run it on a small history. So `run_together` gives each function a thread.
The threads take turns, and a thread pauses when it needs Spark. When all have paused, one query runs over the rows of
all audits that wait for it. Their copies and replicas get different numbers, as in one large run.
A function must not hold a lock while it waits for Spark, because the next thread would wait for that lock for ever.
"""

import atexit
import itertools
import os
import shutil
import tempfile
import threading
from collections import Counter
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass, field
from functools import cache, partial
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from pipeline.storage.arrow import parse_ddl, to_arrow
from tests.lab.program import NO_VERIFICATION
from tests.support.no_jvm import check_jvm_is_allowed

_COPIES = 1_000
"""The numbers of copies that one audit has for itself."""
_IDS = ("replica_id", "replayed_id", "other_id", "new_id", "segment_id")
_VIEWS_LOCK = threading.RLock()
"""The audit opens its pipelines in several threads, and one must not replace a view that another reads."""
_SERIALS = 1 << 20
MAX_THREADS = 400

_serials = itertools.count()
_ranks = Counter()
"""Query or function -> how late in an audit it is asked, as far as the audits so far have shown."""
_views = {}
"""Table name -> the rows that its view holds by the serial of their audit, and its file."""


def get_spark():
    """The session of all tests: that of a small audit, with one shuffle partition."""
    check_jvm_is_allowed()
    return _start_spark()


@cache
def _start_spark():
    from pipeline.spark import session

    options, is_long = [], bool(os.environ.get("AUDIT_LONG"))
    for setting in (
        f"spark.driver.memory={3 if is_long else 2}g",
        "spark.buffer.pageSize=1m",
        "spark.sql.shuffle.partitions=1",
        "spark.databricks.delta.snapshotPartitions=1",
        "spark.sql.lightweightPlanChangeValidation=false",
        "spark.sql.ui.retainedExecutions=20",
        "spark.ui.retainedJobs=50",
        "spark.ui.retainedStages=50",
    ):
        options += ["--conf", setting]
    # Two test processes share the cores, so parallel collection would only spin.
    # Spark takes a stack trace for each RDD, so traces are kept short. Raise the depth to debug a Java error.
    flags = ["-XX:ParallelGCThreads=1", "-XX:MaxJavaStackTraceDepth=20", *NO_VERIFICATION]
    flags += [
        "-XX:MetaspaceSize=256m",
        "-XX:InitialRAMPercentage=100",
    ]  # No full collections to grow.
    if is_long:  # The optimising compiler pays off only after some minutes.
        flags += [
            "-XX:TieredStopAtLevel=4",
            "-XX:ReservedCodeCacheSize=600m",
            *session.LIGHT_OPTIMISATION,
            # Only the hottest methods are optimised, and code that a later module needs again is kept.
            "-XX:Tier4InvocationThreshold=30000",
            "-XX:Tier4MinInvocationThreshold=4000",
            "-XX:Tier4CompileThreshold=80000",
            "-XX:-UseCodeCacheFlushing",
            "-XX:SweeperThreshold=20",
            "-XX:NewRatio=1",
        ]
    spark = session.build(
        options=options, input_bytes=0, log=_make_folder() / "spark.log", java_flags=flags
    )
    # Each scan compresses and broadcasts all of Hadoop's defaults, one by one. Most are for services that no test has.
    hadoop = spark.sparkContext._jsc.hadoopConfiguration()
    unused = (
        r"^(yarn|mapreduce|ipc|ha|ftp|tfile|fs\.(azure|adl|viewfs|s3a|ftp)"
        r"|hadoop\.(http|ssl|registry|zk|security\.(kms|crypto|group\.mapping)))\."
    )
    for name in hadoop.getValByRegex(unused):
        hadoop.unset(name)
    return spark


@cache
def _make_folder():
    folder = tempfile.mkdtemp(prefix="audit-tests-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return Path(folder)


class Asker:
    """One audit.

    Attributes:
        progress: It is answered only when no audit with a lower value waits.
        asked: The questions that it has had answered.
    """

    progress = ()

    def __init__(self):
        self.serial, self._rank = next(_serials), 0
        self._shifted_ids, self._own_ids, self.asked = {}, {}, set()

    def number_ids(self, ids):
        """Returns values for ids that no other audit has, and that tell the serial. New ones ascend."""
        ids = list(ids)
        for own in ids:
            shifted = self._shifted_ids.setdefault(own, len(self._own_ids) * _SERIALS + self.serial)
            self._own_ids[shifted] = own
        return [self._shifted_ids[own] for own in ids]

    def shift(self, rows):
        """Gives the copies and ids the values that they have in a shared query."""
        return _convert(rows, self.serial * _COPIES, self.number_ids)

    def unshift(self, rows):
        """Undoes `shift`. An id that the query has made up stays as it is."""
        return _convert(
            rows, -self.serial * _COPIES, lambda ids: list(map(self._own_ids.get, ids, ids))
        )

    def ask(self, question, tables, inputs, run, *, is_shared=True, is_sorted=False):
        """Returns this audit's rows of `run(views, inputs)`. Audits with an equal question share the call.

        Args:
            question: A tuple that begins with the query or function.
            tables: Name -> the Arrow table that it reads.
            inputs: Name -> rows and DDL.
            run: Gets the view of each table, and the rows of each input.
            is_shared: Each row of the result names its copy or replica.
            is_sorted: The order of the result counts.
        """
        inputs = {name: to_arrow(rows, parse_ddl(ddl)) for name, (rows, ddl) in inputs.items()}
        request = _Request((*question, is_shared or self.serial), self, tables, inputs, run)
        self._rank = _ranks[question[0]] = max(_ranks[question[0]], self._rank + 1)
        _wait_for([request])
        rows = request.answer.result()
        self.asked.add(question)
        # Stored rows have no order, so every test also checks that none is relied on.
        return rows if is_sorted else _reverse(rows)


def _reverse(rows):
    return rows.take(np.arange(len(rows))[::-1])


@dataclass
class _Request:
    question: tuple
    asker: Asker
    tables: dict[str, pa.Table]
    inputs: dict[str, pa.Table]
    run: Callable
    answer: Future = field(default_factory=Future)


class _Worker(threading.Thread):
    """Calls a function, but only while its caller waits in `take_turn`.

    Because no two functions run at the same moment, each may patch the product between two queries.
    """

    def __init__(self, function):
        super().__init__(daemon=True)
        self.function, self.outcome, self.requests = function, Future(), []
        self._resumed, self._paused = threading.Semaphore(0), threading.Semaphore(0)
        self.start()

    def run(self):
        self._resumed.acquire()
        try:
            self.outcome.set_result(self.function())
        except BaseException as error:  # `pytest.skip` and `pytest.fail` raise no `Exception`.
            self.outcome.set_exception(error)
        self._paused.release()

    def take_turn(self):
        """Lets the function continue, if it can, until it needs Spark or ends."""
        if not self.requests or any(request.answer.done() for request in self.requests):
            self._resumed.release()
            self._paused.acquire()

    def pause(self, requests):
        self.requests = requests
        self._paused.release()
        self._resumed.acquire()


def collect_outcomes(functions):
    """Calls functions so that they share their queries. Returns a finished `Future` for each."""
    get_spark()  # The session must not belong to a thread that ends.
    functions, outcomes = iter(functions), []
    while workers := list(map(_Worker, itertools.islice(functions, MAX_THREADS))):
        outcomes += [worker.outcome for worker in workers]
        while workers:
            for worker in workers:
                worker.take_turn()
            if workers := [worker for worker in workers if not worker.outcome.done()]:
                _wait_for([request for worker in workers for request in worker.requests])
    return outcomes


def run_together(functions):
    """Calls functions so that they share their queries. Returns their results, or raises the first error."""
    return [outcome.result() for outcome in collect_outcomes(functions)]


def map_together(function, items):
    """Calls a function for each item, as `run_together` does."""
    return run_together(partial(function, item) for item in items)


def _wait_for(requests):
    """Returns when some of the requests are answered."""
    if isinstance(thread := threading.current_thread(), _Worker):
        thread.pause(requests)
        return
    # The audits that are furthest behind are answered first, so that they catch up with the others.
    passed = set().union(*(request.asker.asked for request in requests))
    question = min(
        requests,
        key=lambda request: (
            request.asker.progress,
            request.question[:-1] not in passed,
            _ranks[request.question[0]],
        ),
    ).question
    # The rows of two requests of one audit could not be told apart.
    chosen = list(
        {request.asker: request for request in requests if request.question == question}.values()
    )
    try:
        with _VIEWS_LOCK:
            answers = _answer(chosen)
    except Exception as error:
        for request in chosen:
            request.answer.set_exception(error)
    else:
        for request, rows in zip(chosen, answers, strict=True):
            request.answer.set_result(rows)


def _answer(requests):
    first = requests[0]
    views = {name: _open_view(name, requests) for name in first.tables}
    inputs = {}
    for name in first.inputs:
        rows = pa.concat_tables(request.asker.shift(request.inputs[name]) for request in requests)
        inputs[name] = list(zip(*rows.to_pydict().values()))
    rows = first.run(views, inputs)
    serials = np.full(len(rows), first.asker.serial)
    if "replica_id" in rows.column_names:
        serials = rows["replica_id"].fill_null(-1).to_numpy() % _SERIALS
    if "copy" in rows.column_names:
        copies = rows["copy"].fill_null(-1).to_numpy()
        serials = np.where(copies < 0, serials, copies // _COPIES)
    assert len(requests) == 1 or {"copy", "replica_id"} & {*rows.column_names}, first.question
    rows, askers = rows.combine_chunks(), [request.asker for request in requests]
    return [asker.unshift(rows.take(np.flatnonzero(serials == asker.serial))) for asker in askers]


def _convert(rows, copy_distance, change_ids):
    for index, name in enumerate(rows.column_names) if len(rows) else ():
        if name == "copy":
            changed = pc.add(rows[index], pa.scalar(copy_distance, rows[index].type))
        elif name in _IDS:
            ids = rows[index].unique().drop_null()
            changed = pa.array(change_ids(ids.to_pylist()), ids.type).take(
                pc.index_in(rows[index], ids)
            )
        else:
            continue
        rows = rows.set_column(index, rows.field(index), changed)
    return rows


def _open_view(name, requests):
    """Stores the rows of a table as Parquet. Its view serves later questions of the same audits, or of fewer."""
    from pyspark.sql.pandas.types import from_arrow_schema

    view = f"shared_{name}"
    wanted = {request.asker.serial: request.tables[name] for request in requests}
    stored, old_path = _views.get(name, ({}, None))
    # Spark computes the rows of the other audits too, so these must be few.
    allowed_count = 2 * len(wanted) if requests[0].question[-1] is True else 1
    if len(stored) <= allowed_count and all(
        stored.get(key) is rows for key, rows in wanted.items()
    ):
        return view
    rows = pa.concat_tables(request.asker.shift(request.tables[name]) for request in requests)
    path = _make_folder() / f"{name}-{next(_serials)}.parquet"
    pq.write_table(rows, path)
    frame = get_spark().read.schema(from_arrow_schema(rows.schema)).parquet(path.as_uri())
    frame.coalesce(1).createOrReplaceTempView(view)
    _views[name] = wanted, path
    if old_path:
        old_path.unlink()
    return view
