"""Prepares the executors of a cluster, which read the input and write the tables themselves."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from functools import partial

from pyarrow import ArrowException, fs
from pyspark import SparkContext

from pipeline.errors import StorageError
from pipeline.inputs.input_check import resolve_local_path
from pipeline.storage import files, store
from pipeline.text import redact, sanitise

S3_VARIABLES = (
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_REGION",
    "AWS_DEFAULT_REGION",
    "AWS_ENDPOINT_URL",
    "AWS_ENDPOINT_URL_S3",
)
_USERS_VARIABLE = re.compile(r"spark\.(executorEnv|kubernetes\.executor\.secretKeyRef)\.AWS_")


def send_s3_variables(context: SparkContext, addresses: Sequence[str]) -> None:
    """Gives the driver's S3 variables to the Python workers, if one of the addresses is on S3.

    They travel with each task. As Spark settings they would be written to logs and to the definitions of pods.
    A user who sets any AWS variable for executors has to set them all, so that two sets of credentials never mix.
    """
    uses_s3 = any(store.normalise(address).startswith("s3://") for address in addresses)
    if uses_s3 and not any(_USERS_VARIABLE.match(name) for name, _ in context.getConf().getAll()):
        context.environment |= {
            name: os.environ[name] for name in S3_VARIABLES if name in os.environ
        }


def check_access(context: SparkContext, inputs: Sequence[str], output: str) -> None:
    """Raises `StorageError` unless an executor sees the same inputs and output as the driver.

    Without this check, it would report every file as unreadable, or write the tables to its own disk.
    An input that the driver cannot see either is left to the planning, which explains what is wrong with it.
    """
    inputs = [make_absolute(path) for path in inputs if _find_obstacle(path) is None]
    probe = store.join(output, ".executor-probe")  # The caller holds the lock of the output.
    store.write_bytes(probe, b"")
    try:
        (problem,) = context.parallelize([probe], 1).map(partial(_find_problem, inputs)).collect()
    finally:
        store.remove(probe)
    if problem:
        raise StorageError(
            f"{sanitise(problem)}. Executors need the same folders as the driver, or their own access to the "
            "object store (docs/cluster.md)"
        )


def make_absolute(address: str) -> str:
    """Returns an address that means the same to executors, which have working folders of their own."""
    return address if store.is_remote(address) else resolve_local_path(store.normalise(address))


def _find_problem(inputs: Sequence[str], probe: str) -> str | None:
    """Runs on an executor. The probe is a file that the driver has just written into the output."""
    output = store.parent(probe)
    try:
        if not store.exists(probe):
            return f"an executor does not see the driver's files in --output {output}"
    except StorageError as error:
        return f"an executor cannot reach --output {str(error).replace(probe, output)}"
    for path in inputs:
        if obstacle := _find_obstacle(path):
            return f"an executor cannot reach --input {redact(path)}: {obstacle}"
    return None


def _find_obstacle(path: str) -> str | None:
    """Returns why this process cannot see an input, or None if it can."""
    if not store.is_remote(path):
        is_readable = os.access(resolve_local_path(path), os.R_OK)
        return None if is_readable else "it is missing or unreadable there"
    try:
        system, key = files.open_file_system(path)
        is_missing = system.get_file_info(key).type == fs.FileType.NotFound
    except (ArrowException, OSError, ValueError):
        # The library's message may repeat a secret of the address.
        return "the storage refuses access or does not answer"
    return "it is missing there" if is_missing else None
