"""The one place that starts Spark.

The JVM is started by Spark's own `spark-submit` with what must be known before it runs (memory, JVM
flags, class path); everything else is set afterwards, and only where neither the user's options nor
`spark-defaults.conf` set it. A program that `spark-submit` started joins that JVM, and a session that
runs already is used as it is.
"""

import atexit
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from zipfile import ZipFile

from pyspark import SparkConf, SparkContext
from pyspark.errors import PySparkRuntimeError
from pyspark.java_gateway import launch_gateway
from pyspark.sql import SparkSession

from pipeline.model.errors import AuditError, SparkNotStarted, UnsupportedEnvironment
from pipeline.model.installation import CODE_FOLDERS, CONF, IMPORT_ROOT, IS_WHEEL, qualify_module
from pipeline.model.text import sanitise
from pipeline.spark import java, versions
from pipeline.spark.allocator import choose_worker_settings
from pipeline.spark.options import (
    find_conf_folder,
    find_master,
    find_setting,
    is_submitted,
    names_collector,
)
from pipeline.spark.tuning import PLANNED_ONCE_BYTES, choose_settings
from pipeline.spark_compat import check_pyspark, silence_pandas_warning

JARS_VARIABLE = "AUDIT_JARS"
"""Names the Delta JARs in the form of a class path, if the Python environment does not hold them."""

CLASS_ARCHIVE = Path(sys.prefix, "classes.jsa")
"""The archive for class data sharing, which the set-up makes. A JVM ignores an archive that does not fit."""

FIRST_TIER_BYTES = 2 << 30
"""The optimising compiler does not pay off for a smaller input."""

_HUGE_PAGES = ("-XX:+UseTransparentHugePages",) if sys.platform == "linux" else ()
"""The heap then takes fewer page faults. A JVM on another system refuses this flag."""
_DIRECTIVES = Path(__file__).with_name("compiler_directives.json")
LIGHT_OPTIMISATION = (
    "-XX:MaxInlineLevel=7", "-XX:InlineSmallCode=800", "-XX:LoopOptsCount=5", "-XX:-DoEscapeAnalysis",
)  # fmt: skip
"""Each query has its own code, which runs for seconds. Optimising it further took longer than it saved."""

TEMP_BYTES = 16 << 20
"""Spark unpacks native libraries into the temporary folder. Without room, it fails with a misleading error."""

_JVM_IN_UTC = "-Duser.timezone=UTC"
"""A JDBC driver reads a timestamp without a zone in the zone of the JVM, which by default is that of the machine."""
_SETTINGS = {
    "spark.app.name": "kafka-transaction-audit",
    # Spark's own pattern lets the keys of Azure and Google, and logins in addresses, into its UI and its event log.
    "spark.redaction.regex": (
        r"(?i)secret|password|token|(access|account|private|storage)[._]?key|[._]sas[._]|sig=|connection_string"
        r"|credential\b|://[^/\s:@]+:[^\s@]+@"
    ),
    # On a busy machine, Spark would log the start of a job at INFO, with all settings and their secrets.
    "spark.scheduler.listenerbus.logSlowEvent": "false",
    "spark.speculation": "false",  # With it, only the driver could fetch.
    "spark.sql.ui.explainMode": "simple",
    "spark.python.sql.dataFrameDebugging.enabled": "false",
    "spark.sql.dataFrameQueryContext.enabled": "false",
    "spark.sql.lightweightPlanChangeValidation": "false",
    "spark.sql.session.timeZone": "UTC",
    "spark.executor.extraJavaOptions": _JVM_IN_UTC,
    "spark.sql.maxConcurrentOutputFileWriters": "16",
    "spark.databricks.delta.snapshotPartitions": "2",
    "spark.databricks.delta.writeChecksumFile.enabled": "false",
    "spark.sql.codegen.cache.maxEntries": "500",
    "spark.sql.debug.maxToStringFields": "200",
    "spark.sql.parquet.compression.codec": "snappy",
    "spark.hadoop.parquet.block.size": str(32 << 20),
}
"""Delta writes no checksum files: it would compute each with a Spark job of its own."""
_UI = "spark.ui.enabled"
_PAGE_SIZE = "spark.buffer.pageSize"
_OWN_JVM = "spark.kafkaAudit.ownsJvm"
_DEFAULT_PYTHON = "spark.kafkaAudit.hasDefaultPython"
_DELTA_EXTENSION = "io.delta.sql.DeltaSparkSessionExtension"
_DELTA_CATALOG = "org.apache.spark.sql.delta.catalog.DeltaCatalog"

_LOCAL_SETTINGS = {
    "spark.driver.host": "127.0.0.1",
    "spark.driver.bindAddress": "127.0.0.1",
    # With isolation, tasks ask the driver for each class name that generated code might mean.
    "spark.sql.artifact.isolation.enabled": "false",
    # These hash every shuffled row, in case a stage is repeated after an executor was lost.
    "spark.sql.shuffle.orderIndependentChecksum.enabled": "false",
    "spark.sql.shuffle.orderIndependentChecksum.enableFullRetryOnMismatch": "false",
    "spark.python.daemon.module": qualify_module("pipeline.spark.daemon"),
}
_scratch_names: set[str] = set()


def build(
    *,
    options: Sequence[str] = (),
    log: Path | None = None,
    input_bytes: int = PLANNED_ONCE_BYTES,
    java_flags: Sequence[str] = (),
    with_delta: bool = True,
    with_ui: bool = False,
) -> SparkSession:
    """Start Spark, or return the session that runs.

    Args:
        options: what the user wrote after `--spark`, for spark-submit.
        log: file that takes everything that Spark and its workers print; None leaves it on standard
            error.
        input_bytes: size of the input, if it is known. The JVM compiles with its first tier only below
            `FIRST_TIER_BYTES`, which begins faster and runs slower. See also `tuning.choose_settings`.
        java_flags: more flags for the JVM of the driver.
        with_delta: offer Delta's format and SQL commands where its JARs are installed.
        with_ui: leave the web UI to Spark's default, unless the master is local. See `web_ui`.

    Raises:
        UnsupportedEnvironment: Java or Spark do not fit.
        AuditError: the JVM did not start, and the message names the log; or there is no folder for temporary files.
    """
    running = find_running()
    if running is not None:
        return running
    if os.environ.get("SPARK_REMOTE"):
        return _connect()
    jars = find_delta_jars() if with_delta and not is_submitted() else []
    if SparkContext._gateway is None and not is_submitted():
        _launch(options, log, input_bytes, java_flags)
    SparkContext._ensure_initialized()
    conf = SparkConf()
    has_local_master = not is_submitted() and conf.get("spark.master", "").startswith("local")
    own = _choose_start_settings(conf, jars, input_bytes, has_local_master=has_local_master)
    is_on_cluster = not conf.get("spark.master", "").startswith("local")
    if not (with_ui and is_on_cluster) and not conf.contains(_UI):
        own[_UI] = "false"
    if _PAGE_SIZE in own:
        # A broadcast join on a number sees only the JVM's properties. It would take 32 MiB, even for one row.
        SparkContext.setSystemProperty(_PAGE_SIZE, own[_PAGE_SIZE])
    spark = SparkSession.builder.config(map=own).getOrCreate()
    for name, value in choose_settings(spark, input_bytes).items():
        spark.conf.set(name, value)
    if not has_local_master:
        spark.sparkContext.addPyFile(_build_code_archive())
    return spark


def _choose_start_settings(
    conf: SparkConf, jars: Sequence[str], input_bytes: int, *, has_local_master: bool
) -> dict[str, Any]:
    """Returns what a new session needs besides the user's settings in `conf`."""
    settings = _SETTINGS | {"spark.sql.warehouse.dir": _make_scratch_folder("warehouse").as_uri()}
    for name, value in choose_worker_settings(os.environ).items():
        settings[f"spark.executorEnv.{name}"] = value
    if jars:
        settings["spark.sql.catalog.spark_catalog"] = _DELTA_CATALOG
    if has_local_master:
        settings |= _choose_local_settings(conf, input_bytes)
    # The user's settings are not repeated: at DEBUG, Spark logs the settings of a session, including secrets.
    own: dict[str, Any] = {k: v for k, v in settings.items() if not conf.contains(k)}
    if jars:
        own["spark.sql.extensions"] = _extend(conf.get("spark.sql.extensions"), [_DELTA_EXTENSION])
        if not has_local_master:
            own["spark.jars"] = _extend(conf.get("spark.jars"), jars)
    return own


def _choose_local_settings(conf: SparkConf, input_bytes: int) -> dict[str, str]:
    cores = (
        len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 2
    )
    is_small = input_bytes <= PLANNED_ONCE_BYTES
    settings = _LOCAL_SETTINGS | {
        # Every stage allocates at least one block.
        "spark.broadcast.blockSize": "64k" if is_small else "256k",
        "spark.sql.shuffle.partitions": str(cores),
        "spark.default.parallelism": str(cores),
    }
    if not conf.contains("spark.driver.memory"):
        # Each small join takes a whole page, which burdens a small heap. A task may have only 8,192 pages,
        # but even at 128 KiB that is the whole default heap of 1 GiB.
        settings[_PAGE_SIZE] = "128k" if is_small else "1m"
    return settings


def is_own(spark: SparkSession) -> bool:
    """Whether `build` has started the session's context on this machine."""
    return is_local(spark) and is_scratch(spark.conf.get("spark.sql.warehouse.dir") or "")


def has_default_python(spark: SparkSession) -> bool:
    """Whether `build` has given the executors the driver's Python, because the user has named none."""
    return spark.conf.get(_DEFAULT_PYTHON, None) == "true"


def _names_delta(spark: SparkSession) -> bool:
    return _DELTA_EXTENSION in (spark.conf.get("spark.sql.extensions", "") or "")


def _lacks_delta(spark: SparkSession) -> bool:
    """Whether the JVM of an own session has Delta's JARs, but its context does not load the extension."""
    has_delta = _DELTA_EXTENSION in (spark.sparkContext.getConf().get("spark.sql.extensions") or "")
    return not has_delta and not is_submitted() and bool(find_delta_jars())


@contextmanager
def add_delta(spark: SparkSession) -> Iterator[SparkSession]:
    """Yields the session itself, unless `build` has started it on this machine without Delta.

    A running session takes no further extension. So the block then gets a second session of the same context.
    """
    if not is_own(spark) or _names_delta(spark) or not _lacks_delta(spark):
        yield spark
    else:
        with _activate_delta_session(spark) as second:
            yield second


def open_further(spark: SparkSession) -> SparkSession:
    """Takes an own session, and returns another one of its context. That has its own views, and Delta if installed."""
    if _lacks_delta(spark):
        with _activate_delta_session(spark) as second:
            further = second
    else:
        further = spark.newSession()
    for name, value in choose_settings(further, PLANNED_ONCE_BYTES).items():
        further.conf.set(name, value)
    return further


@contextmanager
def _activate_delta_session(spark: SparkSession) -> Iterator[SparkSession]:
    jvm: Any = spark._jvm
    sessions = jvm.org.apache.spark.sql.SparkSession
    sessions.clearActiveSession()
    sessions.clearDefaultSession()
    try:
        builder = sessions.builder().withExtensions(getattr(jvm, _DELTA_EXTENSION)())
        # The builder loads only the extensions of the context. The setting says that this one is there too.
        extensions = _extend(spark.conf.get("spark.sql.extensions", None), [_DELTA_EXTENSION])
        builder = builder.config("spark.sql.extensions", extensions)
        second = builder.config("spark.sql.catalog.spark_catalog", _DELTA_CATALOG).getOrCreate()
        yield SparkSession(spark.sparkContext, second)
    finally:
        sessions.setDefaultSession(spark._jsparkSession)
        sessions.setActiveSession(spark._jsparkSession)


def mute_log(spark: SparkSession) -> None:
    """Ends the log of a JVM that `build` has started, because a failed task would quote rows, SQL and paths there.

    The log stays off, as Spark repeats the message whenever another task of the failed job ends.
    """
    if not is_connect(spark) and spark.conf.get(_OWN_JVM, None):
        jvm: Any = spark._jvm
        log4j = jvm.org.apache.logging.log4j
        log4j.core.config.Configurator.setAllLevels("", log4j.Level.OFF)


def _connect() -> SparkSession:
    """Opens a session on the server of Spark Connect that `SPARK_REMOTE` names, and sends it the code."""
    try:
        spark = SparkSession.builder.getOrCreate()
    except ImportError as error:
        raise UnsupportedEnvironment(
            f"SPARK_REMOTE needs the packages of pyspark[connect]: {error}"
        ) from None
    spark.addArtifacts(_build_code_archive(), pyfile=True)
    return spark


def find_running() -> SparkSession | None:
    """Returns the session that this process has already, whichever thread started it.

    Raises:
        UnsupportedEnvironment: Spark is too old.
    """
    check_pyspark()
    silence_pandas_warning()
    try:
        return SparkSession.active()
    except PySparkRuntimeError:
        return None


def is_connect(spark: SparkSession) -> bool:
    """Whether this is a session of Spark Connect, which has no `SparkContext`."""
    return not isinstance(spark, SparkSession)


def is_local(spark: SparkSession) -> bool:
    """Whether tasks are known to run on this machine. A server of Spark Connect may be local to another one."""
    return not is_connect(spark) and str(spark.sparkContext.master).startswith("local")


def has_context() -> bool:
    """Whether this process has a running `SparkContext`, with or without a session."""
    return SparkContext._active_spark_context is not None


def _extend(users_list: str | None, entries: Sequence[str], separator: str = ",") -> str:
    """Appends to the user's value of a list setting the entries that it lacks."""
    users_entries = users_list.split(separator) if users_list else []
    return separator.join(dict.fromkeys([*users_entries, *entries]))


def _launch(
    options: Sequence[str], log: Path | None, input_bytes: int, java_flags: Sequence[str]
) -> None:
    """Start the JVM; the arguments are those of `build`, and so are the errors."""
    versions.check_spark_home()
    os.environ.update(java.build_environment())
    # PySpark reads only the variable. spark-submit would set it for a program that it starts.
    users_python = find_setting("spark.pyspark.python", options)
    os.environ["PYSPARK_PYTHON"] = users_python or sys.executable
    os.environ["PYTHONPATH"] = os.pathsep.join(
        filter(None, (str(IMPORT_ROOT), os.environ.get("PYTHONPATH", "")))
    )
    # Workers are started with `-m`, which puts the working folder first on the path. It may hold another `pipeline`.
    # That does not disturb a wheel. So there the user's functions find their modules in the workers too.
    if not IS_WHEEL or os.getcwd() not in map(os.path.abspath, sys.path):
        os.environ["PYTHONSAFEPATH"] = "1"
    if find_master(options).startswith("local"):
        os.environ.setdefault("SPARK_LOCAL_IP", "127.0.0.1")
    settings = _build_start_settings(options, input_bytes, java_flags)
    if users_python is None:
        settings[_DEFAULT_PYTHON] = "true"
    _start(settings, options, log)


def end(spark: SparkSession) -> None:
    """Stops Spark. If this process started the JVM, it also waits until that has ended."""
    gateway = SparkContext._gateway
    spark.stop()
    if gateway is not None and gateway.proc is not None:
        gateway.shutdown()
        gateway.proc.stdin.close()
        gateway.proc.wait()
        SparkContext._gateway = SparkContext._jvm = None


def find_delta_jars() -> list[str]:
    """Returns the Delta JARs of this installation, which may have none.

    Raises:
        UnsupportedEnvironment: AUDIT_JARS names a place without them.
    """
    places = os.environ.get(JARS_VARIABLE)
    if not places:
        return sorted(map(str, Path(sys.prefix, "jars").glob("delta-*.jar")))
    jars = sorted(
        str(jar)
        for entry in map(Path, places.split(os.pathsep))
        for jar in (entry.glob("delta-*.jar") if entry.is_dir() else [entry])
    )
    if not jars or not all(map(os.path.isfile, jars)):
        raise UnsupportedEnvironment(
            f"{JARS_VARIABLE} is set to {places}, but the Delta JARs are not "
            "there. Correct the variable, or unset it."
        )
    return jars


def _choose_tuning_flags(options: Sequence[str], input_bytes: int) -> list[str]:
    """Returns the flags that make the JVM faster. `benchmarks/README.md` says how to measure one."""
    flags = list(_HUGE_PAGES)
    if not names_collector(options):  # A JVM refuses to start with two.
        flags.append("-XX:+UseParallelGC")
    if input_bytes < FIRST_TIER_BYTES:
        # One tier would also shrink the cache for compiled code to 48 MiB, and one audit fills most of that.
        flags += ["-XX:TieredStopAtLevel=1", "-XX:ReservedCodeCacheSize=160m"]
    else:
        flags += ["-XX:+UnlockDiagnosticVMOptions", f"-XX:CompilerDirectivesFile={_DIRECTIVES}"]
        flags += LIGHT_OPTIMISATION
    if CLASS_ARCHIVE.exists():
        flags.append(f"-XX:SharedArchiveFile={CLASS_ARCHIVE}")
    return flags


def _build_start_settings(
    options: Sequence[str], input_bytes: int, java_flags: Sequence[str]
) -> dict[str, str]:
    logging = find_conf_folder() / "log4j2.properties"
    if not logging.is_file():
        logging = CONF / logging.name
    flags = (
        "-Xss4m",  # Spark walks a query's plan by recursion.
        "-Xlog:disable",  # The JVM would print its own warnings on standard output.
        f"-Dlog4j2.configurationFile={logging.absolute().as_uri()}",
        f"-Djava.io.tmpdir={_get_temp_folder()}",
        _JVM_IN_UTC,
        *_choose_tuning_flags(options, input_bytes),
        *java_flags,
    )
    settings = {
        _OWN_JVM: "true",
        "spark.ui.showConsoleProgress": "false",
        "spark.driver.extraJavaOptions": " ".join(shlex.quote(flag) for flag in flags),
    }
    return {name: value for name, value in settings.items() if find_setting(name, options) is None}


def _start(settings: dict[str, str], options: Sequence[str], log: Path | None) -> None:
    """Start the JVM with its output in the log; the user's options come last and win."""
    conf = SparkConf(loadDefaults=False)
    for name, value in settings.items():
        conf.set(name, value)
    # Also where no Delta is needed: the class archive fits only the class path that it was made with.
    if jars := find_delta_jars():
        class_path = _extend(find_setting("spark.driver.extraClassPath", options), jars, os.pathsep)
        options = [*options, "--driver-class-path", class_path]
    os.environ["PYSPARK_SUBMIT_ARGS"] = shlex.join([*options, "pyspark-shell"])
    try:
        if log is None:
            gateway = launch_gateway(conf)
        else:
            with log.open("ab") as sink:
                gateway = launch_gateway(conf, {"stdout": sink, "stderr": subprocess.STDOUT})
    except PySparkRuntimeError:
        raise SparkNotStarted(str(log) if log else None) from None
    SparkContext._ensure_initialized(gateway=gateway, conf=conf)


def _get_temp_folder() -> str:
    """Returns the folder for temporary files. By itself, a JVM would take `/tmp` whatever `TMPDIR` says.

    Raises:
        AuditError: There is none, or Spark's own libraries would not find room in it.
    """
    try:
        folder = tempfile.gettempdir()
    except FileNotFoundError as error:
        raise AuditError(
            f"there is no folder for temporary files ({error.strerror}). Set TMPDIR to a writable folder."
        ) from None
    free = shutil.disk_usage(folder).free
    if free < TEMP_BYTES:
        raise AuditError(
            f"the folder for temporary files, {sanitise(folder)}, has only {free >> 10} KiB left, but Spark needs "
            f"at least {TEMP_BYTES >> 20} MiB. Free some space, or set TMPDIR to another folder."
        )
    return folder


def _make_scratch_folder(purpose: str) -> Path:
    """Makes a temporary folder that is removed when the process ends."""
    folder = tempfile.mkdtemp(prefix=f"audit-{purpose}-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    _scratch_names.add(Path(folder).name)
    return Path(folder)


def is_scratch(address: str) -> bool:
    """Whether a path or URI lies in a folder that is removed when the process ends."""
    return not _scratch_names.isdisjoint(address.split("/"))


def _build_code_archive() -> str:
    """Packs the project's modules and their data into a zip that executors on other machines import from."""
    archive = _make_scratch_folder("code") / "audit-code.zip"
    with ZipFile(archive, "w") as target:
        for folder in CODE_FOLDERS:
            for file in sorted(folder.rglob("*")):
                if file.suffix in (".py", ".yaml"):
                    target.write(file, file.relative_to(IMPORT_ROOT))
    return str(archive)
