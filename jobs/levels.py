"""Says which packages each command of a clone needs. The set-up imports this before anything is installed."""

import re
from collections.abc import Iterable
from enum import IntEnum
from typing import NamedTuple


class Level(IntEnum):
    """What is installed. `SPARK` and `DEV` include all levels before them, and the others only their bases."""

    HELP = 1
    ARROW = 2
    CLUSTER = 3
    TABLES = 4
    GATE = 5
    SPARK = 6
    DEV = 7


class _Addition(NamedTuple):
    """The commands that a level makes possible, and the packages that it adds to its base.

    `setup.cfg` has the versions of the packages.
    """

    commands: str
    base: Level | None
    packages: str


_WITHOUT_SPARK = {
    Level.HELP: _Addition("--help --version collect", None, "click filelock pydantic PyYAML"),
    Level.ARROW: _Addition("doctor explain", Level.HELP, "pyarrow numpy google-crc32c rich"),
    Level.CLUSTER: _Addition(
        "blocked fetch", Level.ARROW, "kafka-python cryptography javaproperties purejks requests"
    ),
    Level.TABLES: _Addition("show report", Level.ARROW, "deltalake jinja2 junitparser"),
    Level.GATE: _Addition("gate accept", Level.TABLES, "great-expectations pandas"),
}
SPARK_COMMANDS = (
    "audit",
    "ingest",
    "replay",
    "detect",
    "init",
    "mirror",
    "publish",
    "sql",
    "trace",
    "notebooks",
    "set-up",
)
"""The notebooks are among them because Jupyter runs them without the launcher."""


def find_for_command(command: str) -> Level:
    """Returns the level for the first argument of a command line. Without a command, that line is an audit."""
    for level, addition in _WITHOUT_SPARK.items():
        if command in addition.commands.split():
            return level
    is_audit = not command or command.startswith("-")
    # A mistyped command needs only enough to print the error.
    return Level.SPARK if is_audit or command in SPARK_COMMANDS else Level.HELP


def find_for_module(module: str) -> Level:
    """Returns the level whose package has the name of a module, or else the level that has everything."""
    name = module.partition(".")[0].replace("_", "-")
    having = (level for level, added in _WITHOUT_SPARK.items() if name in added.packages.split())
    return next(having, Level.SPARK)


def find_included(level: Level) -> set[Level]:
    """Returns a level and all levels that are installed with it."""
    if level >= Level.SPARK:
        return {other for other in Level if other <= level}
    base = _WITHOUT_SPARK[level].base
    return {level, *(find_included(base) if base else ())}


def list_commands(installed: Iterable[Level]) -> list[str]:
    """Returns the commands that some levels without Spark make possible."""
    return [name for level in sorted(installed) for name in _WITHOUT_SPARK[level].commands.split()]


def select_requirements(level: Level, requirements: Iterable[str]) -> list[str]:
    """Returns those requirements of `setup.cfg` that a level without Spark installs."""
    by_name = {re.split(r"[^\w-]", line)[0]: line for line in requirements}
    additions = (_WITHOUT_SPARK[included] for included in sorted(find_included(level)))
    return [by_name[name] for added in additions for name in added.packages.split()]
