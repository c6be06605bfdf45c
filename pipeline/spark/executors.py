"""Prepares the executors of a cluster, which read the input and write the tables themselves."""

from __future__ import annotations

import logging
import os
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from typing import TypeVar

from pyarrow import ArrowException, fs
from pyspark import SparkContext
from pyspark.sql import SparkSession

from pipeline.ingest.shares import count_cores
from pipeline.inputs.input_check import resolve_local_path
from pipeline.model.address import Store, parse_address
from pipeline.model.credentials import redact
from pipeline.model.errors import StorageError, UsageError
from pipeline.model.manual import cite_page
from pipeline.model.text import sanitise
from pipeline.spark import session
from pipeline.spark.tasks import SparkTasks
from pipeline.storage import files, store, workers
from pipeline.tables.job_names import name_jobs

Result = TypeVar("Result")

STAGE = "waiting for an executor"
INPUT_UNREADABLE = "it is missing or unreadable there"
INPUT_REFUSED = "the storage refuses access or does not answer"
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
    """Raises `StorageError` unless an executor sees the same inputs, output and fetched copy as the driver.

    Without this check, it would report every file as unreadable, or write the tables to its own disk.

    Executors get the driver's S3 region and endpoint if they have none. They get its keys only if they have no
    credentials and fail without them. The variables travel with the tasks, because Spark's settings are written to
    logs and to the definitions of pods. A shared session gets nothing, because its Python workers outlive the audit.
    """
    folders = {"--output": output}
    if copy:
        folders["--copy"] = make_absolute(copy)
    keys = {}
    can_send = not is_shared and not session.is_connect(spark)
    if can_send and _should_send_variables(spark.sparkContext, [*inputs, *folders.values()]):
        missing = _call_on_executor(spark, _list_missing_variables)
        variables = {name: os.environ[name] for name in missing if os.environ.get(name)}
        keys = {name: variables.pop(name) for name in _KEYS if name in variables}
        spark.sparkContext.environment |= variables
    with ExitStack() as stack:
        problem = _probe_access(spark, inputs, folders)
        if problem and keys:
            stack.enter_context(_send_keys(spark, keys))
            problem = _probe_access(spark, inputs, folders)
        if problem:
            raise StorageError(
                f"{sanitise(problem).rstrip('.')}. Executors need the same folders as the driver, "
                f"or their own access to the object store. See {cite_page('guides/cluster.md')}."
            )
        yield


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


def _probe_access(
    spark: SparkSession, inputs: Sequence[str], folders: Mapping[str, str]
) -> str | None:
    """Returns what an executor cannot reach. An input that the driver cannot see either is left to the planning."""
    inputs = [make_absolute(path) for path in inputs if _find_obstacle(path) is None]
    # The caller holds the locks of these folders.
    probes = {option: store.join(folder, ".executor-probe") for option, folder in folders.items()}
    with ExitStack() as stack:
        for probe in probes.values():
            store.write_bytes(probe, b"")
            stack.callback(store.remove, probe)
        return _call_on_executor(spark, partial(_find_problem, inputs, probes))


def _call_on_executor(spark: SparkSession, function: Callable[[], Result]) -> Result:
    with name_jobs(spark, STAGE):
        return next(SparkTasks(spark).map(lambda _: function(), [0]))


def make_absolute(address: str) -> str:
    """Returns an address that means the same to executors, which have working folders of their own."""
    return address if store.is_remote(address) else resolve_local_path(store.normalise(address))


def _find_problem(inputs: Sequence[str], probes: Mapping[str, str]) -> str | None:
    """Runs on an executor. A probe is a file that the driver has just written into the folder of an option."""
    for option, probe in probes.items():
        folder = store.parent(probe)
        try:
            if not store.exists(probe):
                return f"an executor does not see the driver's files in {option} {folder}"
            if store.is_remote(probe):
                store.write_bytes(probe, b"")  # The executor's credentials may only allow reading.
        except UsageError as error:
            return f"an executor cannot reach {option} {folder}: {error}"
        except StorageError as error:
            return f"an executor cannot reach {option} {str(error).replace(probe, folder)}"
    for path in inputs:
        if obstacle := _find_obstacle(path):
            return f"an executor cannot reach --input {redact(path)}: {obstacle}"
    return None


def _find_obstacle(path: str) -> str | None:
    """Returns why this process cannot see an input, or None if it can."""
    if not store.is_remote(path):
        is_readable = os.access(resolve_local_path(path), os.R_OK)
        return None if is_readable else INPUT_UNREADABLE
    try:
        system, key = files.open_file_system(path)
        is_missing = system.get_file_info(key).type == fs.FileType.NotFound
    except UsageError as error:
        return str(error)
    except (ArrowException, OSError, ValueError):
        # The library's message may repeat a secret of the address.
        return INPUT_REFUSED
    return "it is missing there" if is_missing else None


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
