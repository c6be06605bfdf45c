"""Names Spark's jobs after their stage and their subject, as in `detecting: writing gold.metric`.

Spark keeps a job's description with the thread that starts the job, so the name is kept for each thread too.
Names reach Spark's UI and its event log. They must hold no text from the logs or the settings.
Outside of `name_jobs` and `share_class_loader`, nothing here touches Spark.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from contextvars import ContextVar, copy_context
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from pyspark import SparkContext
    from pyspark.sql import SparkSession


DESCRIPTION = "spark.job.description"


class _JobName(NamedTuple):
    """`show` gives a text to the later jobs of the thread, in place of an earlier text."""

    spark: SparkSession
    show: Callable[[str, str], None]
    stage: str
    subjects: tuple[str, ...] = ()

    @property
    def text(self) -> str:
        return ": ".join((self.stage, *self.subjects))


_current: ContextVar[_JobName | None] = ContextVar("job_name", default=None)
_class_loader: ContextVar[tuple[SparkContext, object] | None] = ContextVar("loader", default=None)


@contextmanager
def name_jobs(spark: SparkSession, stage: str) -> Iterator[None]:
    """Names the jobs of the block. They stay in the user's job group, and the user's description comes back."""
    from pyspark.sql import SparkSession

    if isinstance(spark, SparkSession):
        own_description = spark.sparkContext.getLocalProperty(DESCRIPTION)
        show = partial(_replace_description, spark, own_description)
    else:
        show = partial(_replace_tag, spark)
    first = _JobName(spark, show, stage)
    show("", first.text)
    token = _current.set(first)
    try:
        yield
    finally:
        last = _current.get() or first
        _current.reset(token)
        show(last.text, "")


def name_stage(stage: str) -> None:
    """Begins another stage. Work that other threads already have keeps the name of its own stage."""
    if name := _current.get():
        _rename(name, name._replace(stage=stage))


@contextmanager
def name_subject(subject: str) -> Iterator[None]:
    """Adds a query, a table or a pipeline to the names of the block's jobs."""
    if name := _current.get():
        _rename(name, name._replace(subjects=(*name.subjects, subject)))
    try:
        yield
    finally:
        if name := _current.get():
            _rename(name, name._replace(subjects=name.subjects[:-1]))


def name_code(code: Callable[..., object]) -> str:
    """Returns `module.name` of a function or class. A local function has the name of the one around it."""
    while isinstance(code, partial):
        code = code.func
    named = code if hasattr(code, "__qualname__") else type(code)
    return f"{named.__module__.rpartition('.')[2]}.{named.__qualname__.partition('.<')[0]}"


def share_class_loader(context: SparkContext) -> None:
    """Lets later `JobThreads` find the classes of `ADD JAR`. Spark gives them only to the thread that ran it."""
    _class_loader.set((context, _find_java_thread(context).getContextClassLoader()))


def _find_java_thread(context: Any) -> Any:
    return context._jvm.java.lang.Thread.currentThread()


def _run_with_class_loader[Result](work: Callable[[], Result]) -> Result:
    context, loader = _class_loader.get() or (None, None)
    if context and context._jsc:  # It has not been stopped.
        _find_java_thread(context).setContextClassLoader(loader)
    return work()


class JobThreads(ThreadPoolExecutor):
    """Threads whose Spark jobs have the name, the job group and the tags of the thread that submits the work."""

    def submit[**Parameters, Result](
        self,
        function: Callable[Parameters, Result],
        /,
        *arguments: Parameters.args,
        **keywords: Parameters.kwargs,
    ) -> Future[Result]:
        work: Callable[[], Result] = partial(function, *arguments, **keywords)
        work = partial(_run_with_class_loader, work)
        if name := _current.get():
            from pyspark import inheritable_thread_target

            # The jobs of that thread get this thread's group, description, pool and tags.
            work = inheritable_thread_target(name.spark)(work)
        return super().submit(copy_context().run, work)


def _rename(old: _JobName, new: _JobName) -> None:
    _current.set(new)
    new.show(old.text, new.text)


def _replace_description(
    spark: SparkSession, own_description: str | None, old: str, new: str
) -> None:
    spark.sparkContext.setLocalProperty(DESCRIPTION, new or own_description)  # type: ignore[arg-type]  # None unsets it


def _replace_tag(spark: SparkSession, old: str, new: str) -> None:
    """A server of Spark Connect sets each description itself, so the name becomes a tag. A tag has no commas."""
    if old:
        spark.removeTag(old.replace(",", ""))
    if new:
        spark.addTag(new.replace(",", ""))
