"""Finds the user's own Spark settings, which the audit never overrides."""

import os
import re
import subprocess
from collections.abc import Iterator, Sequence
from importlib.util import find_spec
from pathlib import Path

from pipeline.model.errors import UsageError
from pipeline.model.installation import ROOT
from pipeline.model.manual import cite_page

DEFAULT_MASTER = "local[*]"
_FLAGS = {
    "spark.master": "--master",
    "spark.remote": "--remote",
    "spark.driver.extraJavaOptions": "--driver-java-options",
    "spark.driver.extraClassPath": "--driver-class-path",
    "spark.submit.deployMode": "--deploy-mode",
}
_VARIABLES = {
    "spark.master": "MASTER",
    "spark.pyspark.python": "PYSPARK_PYTHON",
    "spark.submit.deployMode": "DEPLOY_MODE",
}
_PROPERTY = re.compile(r"\s*([^\s=:]+)\s*[=:]?(.*)")
_NOT_A_RUN = frozenset({"--help", "-h", "--version", "--kill", "--status"})
_JAVA_VARIABLES = ("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS", "SPARK_SUBMIT_OPTS")
_COLLECTOR = re.compile(
    r"-XX:[+-]Use(Serial|Parallel|ConcMarkSweep|G1|Z|Shenandoah|Epsilon)GC\b|-XX:(Flags|VMOptionsFile)=|(?<!\S)@"
)
"""Matches a flag that chooses a garbage collector, or a file of flags that might."""


def check(options: Sequence[str]) -> None:
    """Refuse what cannot work, before a JVM is started.

    Raises:
        UsageError: the cluster deploy mode (this process is the driver), `--remote`, a program file, or an option
            that makes spark-submit do something else than run.
    """
    if find_setting("spark.submit.deployMode", options) == "cluster":
        raise UsageError(
            "the deploy mode is cluster, but this command runs the Spark driver on this "
            "machine. Add --spark --deploy-mode client, or pass "
            f"{ROOT / 'jobs' / 'main.py'} to spark-submit yourself. See {cite_page('guides/cluster.md')}."
        )
    if find_setting("spark.remote", options) and not os.environ.get("SPARK_REMOTE"):
        raise UsageError(
            "--remote and spark.remote cannot be used, because this command would start a driver of its own. "
            "To use Spark Connect, set the environment variable SPARK_REMOTE=sc://HOST:PORT instead. "
            f"See {cite_page('guides/cluster.md')}."
        )
    for option in options:
        if option in _NOT_A_RUN:
            raise UsageError(
                f"{option} cannot be used after --spark, because spark-submit would not start the audit."
            )
    if options and not options[0].startswith("-"):
        raise UsageError(f"after --spark an option of spark-submit is expected, not {options[0]!r}")


def is_submitted() -> bool:
    """Whether a JVM of Spark started this process, as `spark-submit main.py` does."""
    return "PYSPARK_GATEWAY_PORT" in os.environ


def find_master(options: Sequence[str]) -> str:
    """Returns the master that the run will have."""
    return find_setting("spark.master", options) or DEFAULT_MASTER


def find_setting(name: str, options: Sequence[str]) -> str | None:
    """Returns the user's value of a setting that has to be known before the JVM starts.

    The order is spark-submit's: the setting's own option, `--conf`, files of properties, the environment.
    If an option is repeated, the last value counts.
    """
    pairs = list(_iterate_pairs(options))
    flags = dict(pairs)
    if _FLAGS.get(name) in flags:
        return flags[_FLAGS[name]]
    settings = _read_defaults(options)
    for option, value in pairs:
        if option in ("--conf", "-c"):
            key, _, setting = value.partition("=")
            settings[key] = setting
    if name not in settings and name in _VARIABLES:
        return _read_variable(_VARIABLES[name])
    return settings.get(name)


def names_collector(options: Sequence[str]) -> bool:
    """Whether the platform's flags for the driver's JVM choose a garbage collector."""
    texts = [find_setting("spark.driver.defaultJavaOptions", options)]
    texts += map(_read_variable, _JAVA_VARIABLES)
    file = find_conf_folder() / "java-opts"
    if os.access(file, os.R_OK):
        texts.append(file.read_text(encoding="utf-8", errors="replace"))
    return any(_COLLECTOR.search(text) for text in texts if text)


def find_spark_home() -> Path:
    """Returns SPARK_HOME, or else the folder of the installed PySpark, which is not imported for this."""
    if "SPARK_HOME" in os.environ:
        return Path(os.environ["SPARK_HOME"])
    package = find_spec("pyspark")
    if package is None or package.origin is None:
        raise UsageError(
            "PySpark is not installed. Install kafka-transaction-audit together with its dependencies."
        )
    return Path(package.origin).parent


def find_conf_folder() -> Path:
    """Returns the folder in which Spark looks for its configuration."""
    return Path(os.environ.get("SPARK_CONF_DIR") or find_spark_home() / "conf")


def _read_variable(name: str) -> str | None:
    """Returns an environment variable as spark-submit sees it, which runs `spark-env.sh` first."""
    script = find_conf_folder() / "spark-env.sh"
    if os.environ.get("SPARK_ENV_LOADED") or not script.is_file():
        return os.environ.get(name) or None
    shell = subprocess.run(
        ["bash", "-c", f'. "$0" >&2; printf %s "${{{name}-}}"', str(script)],
        env={**os.environ, "SPARK_HOME": str(find_spark_home())},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        check=False,
    )
    return os.fsdecode(shell.stdout) or None


def _iterate_pairs(options: Sequence[str]) -> Iterator[tuple[str, str]]:
    for at, option in enumerate(options):
        name, separator, value = option.partition("=")
        if separator and name.startswith("--"):
            yield name, value
        elif at + 1 < len(options):
            yield option, options[at + 1]


def _read_defaults(options: Sequence[str]) -> dict[str, str]:
    """Returns the settings in the files of properties that spark-submit would read."""
    pairs = list(_iterate_pairs(options))
    named = dict(pairs).get("--properties-file")
    files = [Path(named)] if named else []
    if not named or "--load-spark-defaults" in options:
        files.insert(0, find_conf_folder() / "spark-defaults.conf")
    files += [Path(value) for option, value in pairs if option == "--extra-properties-file"]
    settings = {}
    for file in filter(os.path.isfile, files):
        try:
            text = file.read_text(encoding="utf-8", errors="replace")
        except OSError as error:
            raise UsageError(f"Spark's settings {file} cannot be read: {error.strerror}") from None
        without_comments = re.sub(r"(?m)^[ \t]*[#!].*", "", text)
        for line in re.sub(r"\\\n[ \t]*", "", without_comments).splitlines():
            if match := _PROPERTY.match(line):
                settings[match[1]] = re.sub(r"\\(\W)", r"\1", match[2]).strip()
    return settings
