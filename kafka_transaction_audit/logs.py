"""Reads Kafka's logs as DataFrames, without an audit."""

import inspect
import warnings
from collections.abc import Iterator, Mapping
from itertools import takewhile
from traceback import walk_stack

from pyspark.sql import SparkSession

from jobs import run as audit_job
from jobs import sql as sql_job
from kafka_transaction_audit.runs import Place, resolve_place
from pipeline.model.errors import UsageError
from pipeline.model.installation import qualify_module
from pipeline.model.text import sanitise
from pipeline.transforms.log_files import LogFiles
from pipeline.transforms.logs import Logs

__all__ = ["Logs", "read_logs"]

_SETTINGS = (
    "selection.topics",
    "audit_scope",
    "cluster_id",
    "as_of_ms",
    "copy_started_ms",
    "kafka_version",
    "marker_grace_ms",
    "clock_skew_ms",
    "race_window_ms",
    "transaction_max_timeout_ms",
    "late_buffer_ms",
    "abort_scan_ms",
    "transaction_state_partitions",
)
"""The settings that have an effect."""
_OWN_MODULES = ("kafka_transaction_audit.", qualify_module("pipeline."), "functools")


def read_logs(
    *inputs: Place,
    spark: SparkSession | None = None,
    conf: Place | None = None,
    settings: Mapping[str, object] | None = None,
) -> Logs:
    """Returns the content of Kafka's logs as lazy DataFrames. Nothing is written.

    This call lists the files, fixes their lengths, and reads only the smallest log. All DataFrames show that moment.
    What a broker appends later is left out. If a file is cut, replaced or removed, the DataFrames that need it fail.

    The first use of a DataFrame reads the logs of its topics, to choose a replica of each partition. It warns if they
    have a gap. `gaps`, `unreadable`, `replicas` and `extent` read the whole input. Each Spark action then reads the
    files that it needs again, so `cache` a DataFrame that you use often.

    The settings `selection.topics`, `audit_scope` and `cluster_id` say what is read. These settings reach the functions
    through `extent`: `as_of_ms`, `copy_started_ms`, `kafka_version`, `marker_grace_ms`, `clock_skew_ms`,
    `race_window_ms`, `transaction_max_timeout_ms`, `late_buffer_ms`, `abort_scan_ms` and
    `transaction_state_partitions`. No other setting has an effect.

    Args:
        inputs: What `--input` takes: log directories, archives, dump texts, copies or exports.
        spark: By default the running session, or a local one that is started once.
        conf: A file of settings. It may also hold settings without an effect, so that your audits can share it.
        settings: Values that replace those of the file, such as `{"selection.topics": ["orders"]}`.

    Raises:
        UsageError: The input or a setting cannot be used, `settings` has one without an effect, or the input has no
            readable log.
    """
    if not inputs:
        raise UsageError("read_logs needs the path of a copy.")
    overrides = {**(settings or {}), "inputs": tuple(map(resolve_place, inputs))}
    config = audit_job.load_config(
        overrides, resolve_place(conf) if conf else None, are_options=False
    )
    if config.redact:
        raise UsageError(
            "read_logs cannot replace names. Run an audit with redact, and use the attribute logs of its run."
        )
    if names := ", ".join(_list_without_effect(settings or {})):
        raise UsageError(
            f"read_logs does not use {sanitise(names)}. To select rows, filter the result of a function. "
            f"These settings have an effect: {', '.join(_SETTINGS)}."
        )
    if names := ", ".join(_list_without_effect({"selection": config.selection.model_dump()})):
        _warn(f"read_logs does not use {names} of the settings file, and also returns other rows.")
    return Logs(LogFiles(spark or sql_job.start_spark(), config, _warn))


def _list_without_effect(settings: Mapping[str, object], section: str = "") -> Iterator[str]:
    """Yields the dotted names of the settings that ask for something in vain. None and False ask for nothing."""
    for name, value in settings.items():
        if isinstance(value, Mapping):
            yield from _list_without_effect(value, f"{section}{name}.")
        elif section + name not in _SETTINGS and value is not None and value is not False:
            yield section + name


def _warn(message: str) -> None:
    """Warns at the line of the user's code, however deep the first use of a DataFrame has led into this package."""
    modules = (
        frame.f_globals.get("__name__", "") for frame, _ in walk_stack(inspect.currentframe())
    )
    depth = len(list(takewhile(lambda name: name.startswith(_OWN_MODULES), modules)))
    warnings.warn(message, stacklevel=depth + 1)
