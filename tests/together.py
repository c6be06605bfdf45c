"""Lets many histories share each Spark query, because planning one takes longer than a small audit.

Functions run as coroutines. One that needs Spark waits until all others wait or have ended. Then the query runs once,
over the rows of all audits that ask it. Their copies and replicas get different numbers, as in one large run.

The tests of a module that imports `tests.harness` run together in this way, and so do all such modules of a folder
of `tests/unit`. A test runs by itself if it is marked `alone`, or if it takes a fixture that has to be torn down,
other than `monkeypatch`.
"""

import atexit
import inspect
import itertools
import re
import shutil
import tempfile
import traceback
from collections import defaultdict
from contextlib import ExitStack, contextmanager, nullcontext
from functools import cache, partial, partialmethod
from pathlib import Path

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
import pytest
from greenlet import getcurrent, greenlet

from pipeline.detect import DETECTORS
from pipeline.storage.arrow import parse_ddl, to_arrow

_COPIES = 1_000
"""The numbers of copies that one audit has for itself."""
_IDS = ("replica_id", "replayed_id", "other_id", "segment_id")
_AT_ONCE = 400
_serials = itertools.count()
_STAGES = ["pipeline.stages.coverage", "pipeline.gold.findings"]
_STAGES += [f"pipeline.detect.{detector.code}" for detector in DETECTORS]


@cache
def get_spark():
    """The session of all tests: that of a small audit, with one shuffle partition."""
    from pipeline.spark import session

    options = []
    for setting in (
        "spark.driver.memory=2g",
        "spark.buffer.pageSize=1m",
        "spark.sql.shuffle.partitions=1",
        "spark.databricks.delta.snapshotPartitions=1",
        "spark.sql.ui.retainedExecutions=20",
        "spark.ui.retainedJobs=50",
        "spark.ui.retainedStages=50",
    ):
        options += ["--conf", setting]
    # Two test processes share the cores, so parallel collection would only spin.
    flags = ["-XX:ParallelGCThreads=1"]
    return session.build(
        options=options, input_bytes=0, log=_make_folder() / "spark.log", java_flags=flags
    )


@cache
def _make_folder():
    folder = tempfile.mkdtemp(prefix="audit-tests-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return Path(folder)


class Asker:
    """One audit. Its subclass gives the Arrow table of each name."""

    def __init__(self):
        self.serial = next(_serials)

    def ask(self, question, names, inputs, run, *, is_shared=True, is_sorted=False):
        """Returns this audit's rows of `run(views, inputs)`. Audits with an equal question share the call.

        Args:
            question: A tuple that begins with the query or function.
            names: The tables that it reads.
            inputs: Name -> rows and DDL.
            run: Gets the view of each table, and the rows of each input.
            is_shared: Each row of the result names its copy or replica.
            is_sorted: The order of the result counts.
        """
        tables = {name: self[name] for name in names}
        inputs = {name: to_arrow(rows, parse_ddl(ddl)) for name, (rows, ddl) in inputs.items()}
        request = _Request((*question, is_shared or self.serial), self.serial, tables, inputs, run)
        _wait_for([request])
        if isinstance(request.result, Exception):
            raise request.result
        # Stored rows have no order, so every test also checks that none is relied on.
        return request.result if is_sorted else _reverse(request.result)


def _reverse(rows):
    return rows.take(pa.array(range(len(rows))[::-1], pa.int64()))


class _Request:
    def __init__(self, question, serial, tables, inputs, run):
        self.question, self.serial, self.tables, self.inputs, self.run = (
            question,
            serial,
            tables,
            inputs,
            run,
        )
        self.result, self.progress = None, _measure_progress()


def _measure_progress():
    """Says how far an audit is. The one that is furthest behind is answered first, so that it catches up."""
    places = [
        (_STAGES.index(module) if module in _STAGES else 0, line)
        for frame, line in traceback.walk_stack(None)
        if (module := frame.f_globals["__name__"]).startswith("pipeline.")
    ]
    return [*reversed(places), (len(_STAGES), 0)]


class _Coroutine(greenlet):
    patches = None


class _Patches:
    """The `monkeypatch` of one test. Its changes are undone while other tests run."""

    def __init__(self):
        self._patch, self._calls = pytest.MonkeyPatch(), []

    def _call(self, name, *arguments, **keywords):
        self._calls.append(partial(getattr(self._patch, name), *arguments, **keywords))
        self._calls[-1]()

    setattr, delattr, setitem, setenv, delenv = (
        partialmethod(_call, "setattr"),
        partialmethod(_call, "delattr"),
        partialmethod(_call, "setitem"),
        partialmethod(_call, "setenv"),
        partialmethod(_call, "delenv"),
    )

    def undo(self):
        self._patch.undo()
        self._calls.clear()

    @contextmanager
    def suspend(self):
        self._patch.undo()
        yield
        for call in self._calls:
            call()


def run_together(functions):
    """Calls functions as coroutines, and returns their results in order."""
    functions, results = list(functions), {}

    def call(number):
        results[number] = functions[number]()
        return ()

    for start in range(0, len(functions), _AT_ONCE):
        numbers = range(start, min(start + _AT_ONCE, len(functions)))
        waiting = {_Coroutine(partial(call, number)): () for number in numbers}
        while waiting:
            for coroutine, requests in list(waiting.items()):
                if not requests or any(request.result is not None for request in requests):
                    waiting[coroutine] = coroutine.switch()
                if coroutine.dead:
                    del waiting[coroutine]
            if waiting:
                _wait_for([request for requests in waiting.values() for request in requests])
    return [results[number] for number in range(len(functions))]


def map_together(function, items):
    """Calls a function for each item, as `run_together` does."""
    return run_together(partial(function, item) for item in items)


def _wait_for(requests):
    """Returns when some of the requests are answered."""
    if isinstance(current := getcurrent(), _Coroutine):
        with current.patches.suspend() if current.patches else nullcontext():
            current.parent.switch(requests)
        return
    question = min(requests, key=lambda request: request.progress).question
    # The rows of two requests of one audit could not be told apart.
    chosen = list(
        {request.serial: request for request in requests if request.question == question}.values()
    )
    try:
        _answer(chosen)
    except Exception as error:
        for request in chosen:
            request.result = error


def _answer(requests):
    first = requests[0]
    views = {name: _open_view(name, requests) for name in first.tables}
    inputs = {}
    for name in first.inputs:
        rows = pa.concat_tables(
            _shift(request.inputs[name], request.serial) for request in requests
        )
        inputs[name] = list(zip(*rows.to_pydict().values()))
    rows = first.run(views, inputs)
    if "copy" in rows.column_names:
        serials = pc.divide(rows["copy"], _COPIES).to_pylist()
    elif "replica_id" in rows.column_names:
        serials = [replica_id % _SERIALS for replica_id in rows["replica_id"].to_pylist()]
    else:
        serials = [first.serial] * len(rows)
    numbers = defaultdict(list)
    for number, serial in enumerate(serials):
        numbers[serial].append(number)
    for request in requests:
        request.result = _unshift(rows.take(pa.array(numbers[request.serial], pa.int64())))


_SERIALS = 1 << 20
_id_numbers, _ids = {}, []


def _shift(rows, serial):
    """Gives the copies and ids of one audit values that no other one has, and that tell its serial."""

    def number_id(value):
        if value not in _id_numbers:
            _id_numbers[value] = len(_ids)
            _ids.append(value)
        return _id_numbers[value] * _SERIALS + serial

    return _convert(rows, lambda copy: copy + serial * _COPIES, number_id)


def _unshift(rows):
    return _convert(rows, lambda copy: copy % _COPIES, lambda value: _ids[value // _SERIALS])


def _convert(rows, change_copy, change_id):
    for index, field in enumerate(rows.schema):
        if change := change_copy if field.name == "copy" else field.name in _IDS and change_id:
            values = rows[index].unique().drop_null()
            changed = pa.array(map(change, values.to_pylist()), field.type)
            rows = rows.set_column(index, field, changed.take(pc.index_in(rows[index], values)))
    return rows


_views = {}


def close_views():
    """Drops the views while the session is still there."""
    while _views:
        _views.popitem()[1][2].close()


def _open_view(name, requests):
    """Stores the rows of a table as Parquet. Its view serves later questions of the same audits, or of fewer."""
    from pipeline.storage.queries import register_view

    serials = {request.serial for request in requests}
    is_shared = requests[0].question[-1] is True
    held, view, cleanup = _views.get(name, (set(), None, ExitStack()))
    if serials == held or (is_shared and serials < held):
        return view
    cleanup.close()
    rows = pa.concat_tables(_shift(request.tables[name], request.serial) for request in requests)
    path = _make_folder() / f"{name}-{next(_serials)}.parquet"
    pq.write_table(rows, path)
    cleanup.callback(path.unlink)
    from pyspark.sql.pandas.types import from_arrow_schema

    frame = get_spark().read.schema(from_arrow_schema(rows.schema)).parquet(path.as_uri())
    _views[name] = serials, cleanup.enter_context(register_view(frame)), cleanup
    return _views[name][1]


_outcomes = {}


def can_run_together(item):
    """Whether this module can provide all fixtures of a test."""
    if not item.get_closest_marker("together") or item.cls or hasattr(item.obj, "hypothesis"):
        return False
    if any(map(item.get_closest_marker, ("alone", "broker", "skip", "skipif", "xfail", "timeout"))):
        return False
    return all(_can_provide(item, name) for name in item._fixtureinfo.initialnames)


def _can_provide(item, name):
    if name in ("tmp_path", "monkeypatch", *_get_parameters(item)):
        return name not in _get_parameters(item) or _is_parameter(item, name)
    (*_, fixture) = item._fixtureinfo.name2fixturedefs.get(name, [None])
    if fixture is None or fixture.params:
        return False
    is_plain = not inspect.isgeneratorfunction(fixture.func)
    return fixture.scope != "function" or (
        is_plain and all(_can_provide(item, other) for other in fixture.argnames)
    )


def _get_parameters(item):
    return item.callspec.params if hasattr(item, "callspec") else {}


def _is_parameter(item, name):
    return (
        item._fixtureinfo.name2fixturedefs[name][-1].func.__name__
        == "get_direct_param_fixture_func"
    )


def get_scope(nodeid):
    """Names the tests that one process takes as a whole."""
    module = nodeid.partition("::")[0]
    folder = module.rpartition("/")[0]
    return folder if folder.startswith("tests/unit/") else module


def _can_join(other, item):
    if get_scope(other.nodeid) != get_scope(item.nodeid) or other.nodeid in _outcomes:
        return False
    fixtures = (every[-1] for every in other._fixtureinfo.name2fixturedefs.values())
    has_module_fixture = any(fixture.scope == "module" for fixture in fixtures)
    return can_run_together(other) and (other.module is item.module or not has_module_fixture)


def run_test(item):
    """Runs a test with the later ones of its scope, and keeps their outcomes until pytest gets to them."""
    if item.nodeid not in _outcomes:
        later = item.session.items[item.session.items.index(item) :]
        items = [other for other in later if _can_join(other, item)][:_AT_ONCE]
        outcomes = map_together(partial(_run_case, item._request.getfixturevalue), items)
        _outcomes.update(zip((other.nodeid for other in items), outcomes, strict=True))
    if error := _outcomes.pop(item.nodeid):
        raise error


def _run_case(get_shared, item):
    """Calls a test with fixtures of its own, and returns what it raises."""
    patches = getcurrent().patches = _Patches()
    folder = get_shared("tmp_path_factory").mktemp(re.sub(r"\W", "_", item.name)[:30])
    values = {"monkeypatch": patches, "tmp_path": folder, **_get_parameters(item)}

    def provide(name):
        if name not in values:
            fixture = item._fixtureinfo.name2fixturedefs[name][-1]
            is_own = fixture.scope == "function"
            values[name] = (
                fixture.func(**provide_all(fixture.argnames)) if is_own else get_shared(name)
            )
        return values[name]

    def provide_all(names):
        return {name: provide(name) for name in names}

    try:
        provide_all(item._fixtureinfo.initialnames)
        item.obj(**provide_all(item._fixtureinfo.argnames))
    except (Exception, pytest.fail.Exception, pytest.skip.Exception) as error:
        return error
    finally:
        patches.undo()
    return None
