"""Prepares the executors of a cluster, which read the input and write the tables themselves."""

import logging
import os
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import Any

from py4j.protocol import Py4JJavaError
from pyspark import SparkContext
from pyspark.accumulators import Accumulator, AddingAccumulatorParam
from pyspark.errors.exceptions.captured import CapturedException
from pyspark.sql import SparkSession

from pipeline.bronze.ingest.shares import count_cores
from pipeline.bronze.inputs.input_check import resolve_local_path
from pipeline.model.address import Store, parse_address
from pipeline.model.errors import AuditError, NodeError, StorageError
from pipeline.model.manual import cite_page
from pipeline.model.text import sanitise
from pipeline.spark import session
from pipeline.spark.tasks import SparkTasks
from pipeline.storage import nodes, store, workers
from pipeline.storage.tables.cluster_failures import find_failed_host, find_node_error, quote_error
from pipeline.storage.tables.job_names import name_jobs

STAGE = "waiting for an executor"
_SPARKS_PYTHON = "python3"
_NO_PYTHON = re.compile(r'Cannot run program "([^"\n]+)"')
_NO_MODULE = re.compile(r"(?m)^\s*ModuleNotFoundError: No module named '([\w.]+)'")
_LOST_FILE = re.compile("FileNotFoundException|FILE_NOT_EXIST|Mkdirs failed|Permission denied")
_KEYS = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")
_REGION = ("AWS_REGION", "AWS_DEFAULT_REGION")
_ENDPOINT = ("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3")
_OTHER_CREDENTIALS = (
    "AWS_PROFILE",
    "AWS_DEFAULT_PROFILE",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
)
_TRAFFIC_LOGGER = "org.apache.spark.network.util.NettyLogger"
_USERS_VARIABLE = re.compile(r"spark\.(executorEnv|kubernetes\.executor\.secretKeyRef)\.AWS_")


@contextmanager
def ensure_access(
    spark: SparkSession,
    inputs: Sequence[str],
    output: str,
    *,
    is_shared: bool,
    copy: str | None = None,
) -> Iterator[None]:
    """Raises `StorageError` if an executor does not see the same inputs, output and fetched copy as the driver.

    That is checked before the block, and by each of its tasks (`storage.nodes`).

    Executors get the driver's S3 region and endpoint if they have none. They get its keys only if they have no
    credentials and fail without them. The variables travel with the tasks, because Spark's settings are written to
    logs and to the definitions of pods. A shared session gets nothing, because its Python workers outlive the audit.
    """
    folders = {"--output": output}
    if copy:
        folders["--copy"] = make_absolute(copy)
    with ExitStack() as stack:
        stack.enter_context(_explain_failed_task())
        keys = {}
        can_send = not is_shared and not session.is_connect(spark)
        if can_send:
            _choose_python(spark)
        if can_send and _should_send_variables(spark.sparkContext, [*inputs, *folders.values()]):
            missing = _call_on_executor(spark, _list_missing_variables)
            variables = {name: os.environ[name] for name in missing if os.environ.get(name)}
            keys = {name: variables.pop(name) for name in _KEYS if name in variables}
            spark.sparkContext.environment |= variables
        expected = nodes.Watch(
            nodes.share_inputs(map(make_absolute, inputs)),
            tuple(stack.enter_context(nodes.share_folder(*pair)) for pair in folders.items()),
        )
        try:
            _probe_executors(spark, expected)
        except NodeError:
            if not keys:
                raise
            stack.enter_context(_send_keys(spark, keys))
            _probe_executors(spark, expected)
        with _watch_tasks(spark, expected):
            yield


@contextmanager
def ensure_target_access(spark: SparkSession, target: str) -> Iterator[None]:
    """Raises `NodeError` if the target of publishing is a folder on a disk, and an executor cannot write to it.

    Delta's own tasks write there, and they check nothing. So the executors are checked again after the block.
    """
    folder = _find_local_folder(spark, target)
    if folder is None:
        yield
        return
    # Several drivers may publish at once.
    marker_name = f"{nodes.MARKER}-{spark.sparkContext.applicationId}"
    with _explain_failed_task(), nodes.share_folder("the target", folder, marker_name) as shared:
        _choose_python(spark)
        expected = nodes.Watch(folders=(shared,))
        _probe_executors(spark, expected)
        with _probe_after_lost_file(spark, expected):
            yield
        _probe_executors(spark, expected)


def _find_local_folder(spark: SparkSession, target: str) -> str | None:
    """With Spark Connect, the folder is the server's. A path without a scheme is in Hadoop's default file system."""
    if "/" not in target or session.is_local(spark) or session.is_connect(spark):
        return None
    default = spark._jsc.hadoopConfiguration().get("fs.defaultFS")
    is_local = (default if target.startswith("/") else target).startswith("file:")
    return make_absolute(target) if is_local else None


def _choose_python(spark: SparkSession) -> None:
    """Unless the user has named a Python, executors run the driver's. If they lack it, Spark's default applies."""
    context = spark.sparkContext
    if not session.has_default_python(spark) or context.pythonExec == _SPARKS_PYTHON:
        return
    try:
        _call_on_executor(spark, nodes.identify_node)
    except Exception as error:
        if not _NO_PYTHON.search(str(error)):
            raise
        context.pythonExec = _SPARKS_PYTHON


@contextmanager
def _explain_failed_task() -> Iterator[None]:
    """Makes one line of an error of Spark, if the cause is a node."""
    try:
        yield
    except AuditError:
        raise
    except Exception as error:
        if message := find_node_error(error):
            raise NodeError(message) from error
        if problem := _find_python_problem(str(error)):
            host = find_failed_host(error)
            executor = (
                f"the executor on {host}" if host else "an executor, whose host is in Spark's log,"
            )
            raise NodeError(
                f"{sanitise(f'{executor} {problem}')}. Install the audit on every node, and name its Python "
                f"after --spark with --conf spark.pyspark.python=PATH. See {cite_page('guides/cluster.md')}."
            ) from error
        raise


def _find_python_problem(text: str) -> str | None:
    if match := _NO_PYTHON.search(text):
        return f"cannot start the Python {match[1]}"
    if match := _NO_MODULE.search(text):
        return f"runs a Python that lacks the module {match[1]}"
    if "PYTHON_VERSION_MISMATCH" in text:
        return "runs another minor version of Python than the driver"
    return None


@contextmanager
def _watch_tasks(spark: SparkSession, expected: nodes.Watch) -> Iterator[None]:
    with ExitStack() as stack:
        stack.enter_context(_probe_after_lost_file(spark, expected))
        if not session.is_connect(spark):  # It has no accumulators.
            reads: Accumulator[Any] = spark.sparkContext.accumulator([], AddingAccumulatorParam([]))
            stack.enter_context(nodes.repeat_failed_reads(lambda: reads.value))
            expected = expected._replace(report=reads.add)
        with nodes.watch(expected):
            yield


@contextmanager
def _probe_after_lost_file(spark: SparkSession, expected: nodes.Watch) -> Iterator[None]:
    """Spark's own readers and the driver do not know why they miss a file. A late executor may explain it."""
    try:
        yield
    except Exception as error:
        is_explained = isinstance(error, AuditError) or find_node_error(error)
        if not is_explained and _LOST_FILE.search(str(error)):
            _probe_executors(spark, expected)
        raise


def _should_send_variables(context: SparkContext, addresses: Sequence[str]) -> bool:
    uses_s3 = any(parse_address(address).store is Store.S3 for address in addresses)
    return uses_s3 and not any(
        _USERS_VARIABLE.match(name) for name, _ in context.getConf().getAll()
    )


def _list_missing_variables() -> list[str]:
    """Runs on an executor. A group of variables is sent whole or not at all, so that two sets never mix."""
    groups: list[Sequence[str]] = [_REGION, _ENDPOINT]
    file = os.path.expanduser(os.environ.get("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials"))
    if not os.path.isfile(file) and not any(map(os.environ.get, _OTHER_CREDENTIALS)):
        groups.append(_KEYS)
    return [name for group in groups if not any(map(os.environ.get, group)) for name in group]


@contextmanager
def _send_keys(spark: SparkSession, keys: dict[str, str]) -> Iterator[None]:
    """Sends keys with the tasks of the block. Then it stops Spark, because idle Python workers would keep them."""
    if _logs_network_traffic(spark):
        raise StorageError(
            "the executors need the driver's S3 keys, but Spark would write the keys to its logs, "
            f"because the log level is TRACE. Set the logger {_TRAFFIC_LOGGER} to DEBUG, or give "
            f"the executors their own access. See {cite_page('guides/cluster.md')}."
        )
    # At DEBUG, Py4J logs every value that is passed to the JVM.
    logger = logging.getLogger("py4j")
    level = logger.level
    logger.setLevel(max(logger.getEffectiveLevel(), logging.INFO))
    spark.sparkContext.environment |= keys
    try:
        yield
    except (Py4JJavaError, CapturedException) as error:
        raise RuntimeError(quote_error(error)) from error  # Only a running JVM can give its text.
    finally:
        session.end(spark)
        logger.setLevel(level)


def _logs_network_traffic(spark: SparkSession) -> bool:
    """Whether the driver or an executor logs the bytes of tasks. Log4j prints a logger as `name:LEVEL in context`."""
    manager = "org.apache.logging.log4j.LogManager"
    on_driver = getattr(spark._jvm, manager).getLogger(_TRAFFIC_LOGGER).toString()
    call = f"reflect('{manager}', 'getLogger', '{_TRAFFIC_LOGGER}')"
    with name_jobs(spark, STAGE):
        ((on_executor,),) = spark.range(1).selectExpr(call).collect()
    return any(re.search(r":(TRACE|ALL)\b", logger) for logger in (on_driver, on_executor))


def _probe_executors(spark: SparkSession, expected: nodes.Watch) -> None:
    """Runs a short task for each core that the cluster has now. Raises `NodeError`."""

    def try_access(number: int) -> None:
        nodes.try_access(expected, with_stores=number == 0)

    with ExitStack() as stack, name_jobs(spark, STAGE):
        for folder in expected.folders:
            stack.callback(nodes.check_trial_folders, folder)
        list(SparkTasks(spark).map(try_access, range(count_cores(spark))))


def _call_on_executor[Result](spark: SparkSession, function: Callable[[], Result]) -> Result:
    with name_jobs(spark, STAGE):
        return next(SparkTasks(spark).map(lambda _: function(), [0]))


def make_absolute(address: str) -> str:
    """Returns an address that means the same to executors, which have working folders of their own."""
    return address if store.is_remote(address) else resolve_local_path(store.normalise(address))


def use_for_tasks(spark: SparkSession) -> AbstractContextManager[None]:
    """Inside the block, `workers.run_tasks` sends its work to this session."""
    # The scheduler goes by the settings of the context, which those of a session can hide.
    settings = spark.conf if session.is_connect(spark) else spark.sparkContext.getConf()
    speculation = str(settings.get("spark.speculation", "false")).strip().lower()
    return workers.use_engine(
        SparkTasks(spark),
        count_cores=lambda: count_cores(spark),
        with_speculation=speculation == "true",
    )
