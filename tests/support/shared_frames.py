"""Lets the stages of many small audits share each Spark job, as `shared_spark` does for queries.

A stage gets a `SharedSession`, whose DataFrames only note which methods the stage calls. When the stage needs rows,
Spark runs these calls once, on the inputs of all audits that made the same calls. So every join, aggregate, window and
sort is the product's, and is computed by Spark. The functions of `mapInArrow` belong to one audit, so they run in this
process, as a single task.

This works as long as a stage joins and groups by `copy` or `replica_id`, and each result has one of these columns.
"""

import pkgutil
import re
from concurrent.futures import Executor, Future
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cache, partial
from importlib import import_module
from typing import NamedTuple

import pyarrow as pa
from pyspark.sql import functions
from pyspark.sql.pandas.types import from_arrow_schema, to_arrow_schema

from pipeline.run import stages
from pipeline.silver import stateful
from pipeline.storage.arrow import parse_ddl
from pipeline.storage.tables import log_reader, spark_reader
from tests.support.shared_spark import get_spark

_REPLICA_FILTER = re.compile(r"true|\(?(replica_id (>= 0|IN \([-\d, L]+\))( OR )?)+\)?")
"""What `format_replica_filter` returns. It differs between audits, and it is allowed to keep all rows."""
_is_sharing = ContextVar("is_sharing", default=False)
_schemas = {}


class SharedSession:
    """The part of a `SparkSession` that stages use."""

    def __init__(self, asker):
        self.asker, self.conf = asker, {"spark.default.parallelism": "1"}

    def createDataFrame(self, rows, _ddl=None):
        return _Frame(self, rows)

    def range(self, start, end, step, _partition_count):
        return _Frame(self, pa.table({"id": pa.array(range(start, end, step), pa.int64())}))

    def sql(self, text, **arguments):
        return _Frame(self, _Call(None, "sql", (text,), arguments))


class _Call(NamedTuple):
    """A call of a method. A `target` of None stands for the session."""

    target: _Frame | None
    method: str
    arguments: tuple
    keywords: dict


class _Frame:
    """A DataFrame. Its `source` is an Arrow table, or the call that returned it."""

    def __init__(self, session, source):
        self.sparkSession, self.source = session, source

    def __getattr__(self, method):
        return partial(self._call, method)

    def _call(self, method, /, *arguments, **keywords):
        return _Frame(self.sparkSession, _Call(self, method, arguments, keywords))

    def where(self, condition):
        is_optional = isinstance(condition, str) and _REPLICA_FILTER.fullmatch(condition)
        return self if is_optional else self._call("where", condition)

    def repartition(self, *_):
        return self

    repartitionById = repartitionByRange = repartition

    def sortWithinPartitions(self, *columns):
        return self.coalesce(1)._call("sortWithinPartitions", *columns)

    def mapInArrow(self, function, schema):
        rows = self.toArrow()
        batches = function(iter(rows.to_batches(_choose_piece_size(rows))))
        schema = parse_ddl(schema) if isinstance(schema, str) else to_arrow_schema(schema)
        return _Frame(self.sparkSession, pa.Table.from_batches(batches, schema))

    def toArrow(self):
        if isinstance(self.source, pa.Table):
            return self.source
        plan = _Plan(self)

        def run(views, _):
            return plan.build(lambda name: get_spark().table(views[name])).toArrow()

        is_sorted = any(step[0] == "sortWithinPartitions" for step in plan.steps)
        return self.sparkSession.asker.ask((plan.key,), plan.inputs, {}, run, is_sorted=is_sorted)

    @property
    def columns(self):
        return self.schema.names

    @property
    def schema(self):
        plan = _Plan(self)
        if plan.key not in _schemas:
            empty = plan.build(lambda name: _make_empty_frame(plan.inputs[name].schema))
            _schemas[plan.key] = empty.schema
        return _schemas[plan.key]


class _Plan:
    """The calls that lead to a frame. Plans with the same `key` differ only in the rows of their `inputs`."""

    def __init__(self, frame):
        self.steps, self.inputs, self._names, self._frame = [], {}, {}, frame
        self._describe(frame)
        self.key = repr(self.steps)

    def _describe(self, value):
        if not isinstance(value, _Frame):
            return value
        if value not in self._names:
            self._names[value] = name = f"frame_{len(self._names)}"
            if isinstance(source := value.source, pa.Table):
                self.inputs[name] = source
                self.steps.append((name, source.column_names))
            else:
                arguments = source.target, *source.arguments, *source.keywords.values()
                self.steps.append(
                    (source.method, *source.keywords, *map(self._describe, arguments))
                )
        return self._names[value]

    def build(self, open_input):
        """Makes the calls on real DataFrames."""
        built = {}

        def resolve(value):
            if not isinstance(value, _Frame):
                return value
            if value not in built:
                is_call = isinstance(value.source, _Call)
                built[value] = call(*value.source) if is_call else open_input(self._names[value])
            return built[value]

        def call(target, method, arguments, keywords):
            function = getattr(get_spark() if target is None else resolve(target), method)
            keywords = {name: resolve(value) for name, value in keywords.items()}
            return function(*map(resolve, arguments), **keywords)

        return resolve(self._frame)


def _make_empty_frame(schema):
    return get_spark().createDataFrame([], from_arrow_schema(schema))


def _choose_piece_size(rows):
    """A task gets its rows in pieces that may end anywhere."""
    return max(len(rows) // 2 + 1, 50)


def _cut_into_steps(pieces):
    for rows in pieces:
        size = _choose_piece_size(rows)
        yield from (rows.slice(start, size) for start in range(0, len(rows), size))


class _SameThread(Executor):
    """Only the thread of an audit can wait for the other audits."""

    def submit(self, function, /, *arguments, **keywords):
        future = Future()
        future.set_result(function(*arguments, **keywords))
        return future


@contextmanager
def share_jobs(asker):
    """Yields the session for the stages that this thread calls inside the block."""
    token = _is_sharing.set(True)
    try:
        yield SharedSession(asker)
    finally:
        _is_sharing.reset(token)


def _replace(module, name, replacement):
    """The replacement counts only inside `share_jobs`. Other threads may run ordinary audits meanwhile."""
    original = getattr(module, name)

    def choose(*arguments, **keywords):
        return (replacement if _is_sharing.get() else original)(*arguments, **keywords)

    setattr(module, name, choose)


_replace(spark_reader, "_read_files", lambda session, scan: _Frame(session, scan.read()))
_replace(functions, "expr", cache(functions.expr))  # Each call would go to the JVM several times.
_replace(stateful, "count_tasks", lambda *_: 1)
_replace(log_reader, "join_into_steps", _cut_into_steps)
for _module in pkgutil.iter_modules(stages.__path__, "pipeline.run.stages."):
    if hasattr(_stage := import_module(_module.name), "JobThreads"):
        _replace(_stage, "JobThreads", lambda _: _SameThread())
