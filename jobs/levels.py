"""Says which packages each command of a clone needs. The set-up imports this before anything is installed."""

from __future__ import annotations

import re
from collections.abc import Iterable
from enum import IntEnum
from typing import NamedTuple


class Level(IntEnum):
    """How much is installed. Each level includes the ones before it."""

    HELP = 1
    CLUSTER = 2
    TABLES = 3
    GATE = 4
    SPARK = 5
    DEV = 6


class _Addition(NamedTuple):
    """The commands that a level makes possible, and the packages that it adds. `setup.cfg` has their versions."""

    commands: str
    packages: str


_WITHOUT_SPARK = {
    Level.HELP: _Addition("--help --version collect", "click filelock pydantic PyYAML"),
    Level.CLUSTER: _Addition(
        "blocked fetch doctor explain",
        "pyarrow numpy google-crc32c rich kafka-python cryptography javaproperties purejks requests",
    ),
    Level.TABLES: _Addition("show report", "deltalake jinja2 junitparser"),
    Level.GATE: _Addition("gate", "great-expectations pandas"),
}
SPARK_COMMANDS = ("audit", "ingest", "replay", "detect", "sql", "notebooks", "set-up")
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


def list_commands(level: Level) -> list[str]:
    """Returns the commands that a level without Spark can start."""
    return [command for added in _list_additions(level) for command in added.commands.split()]


def select_requirements(level: Level, requirements: Iterable[str]) -> list[str]:
    """Returns those requirements of `setup.cfg` that a level without Spark installs."""
    by_name = {re.split(r"[^\w-]", line)[0]: line for line in requirements}
    return [by_name[name] for added in _list_additions(level) for name in added.packages.split()]


def _list_additions(level: Level) -> list[_Addition]:
    return [addition for other, addition in _WITHOUT_SPARK.items() if other <= level]
