"""`doctor` checks what a run needs and whether a copy is complete, and says how to fix each problem."""

import shutil
import sys
import tempfile
from collections.abc import Callable, Sequence
from importlib.metadata import PackageNotFoundError, requires, version
from pathlib import Path

from jobs import lock, set_up
from pipeline.model.credentials import redact
from pipeline.model.errors import AuditError, UsageError
from pipeline.model.installation import DISTRIBUTION, IS_WHEEL, get_launcher
from pipeline.model.text import format_count, sanitise
from pipeline.spark import java, options
from pipeline.spark_compat import check_pyspark
from pipeline.storage import store, trial

_CHECKED_PACKAGES = (
    "deltalake",
    "great-expectations",
    "pandas",
    "pyarrow",
    "kafka-python",
    "purejks",
)
"""Platforms bring their own versions of these packages. Of the others, only the pinned ones are checked."""
LEAST_FREE_BYTES = 1 << 30
SHOWN = 3
"""How many differences are printed of those that are normal in the copy of a running broker."""


def run(inputs: Sequence[str], output: str) -> int:
    """Prints one line for each check.

    Returns:
        0 if all is well, 2 if a run cannot start, and 3 if a copy is incomplete or cannot be checked.
    """
    installation = [_check_java, _check_python, _check_packages, _check_spark, _check_jars]
    if set_up.is_partial():
        installation = [_check_python]
        print("later  Spark and Java were not checked, because Spark is not installed yet.")
        print(
            f"       The first audit installs it. To do that now: {sanitise(get_launcher())} set-up"
        )
    results = [_print_check(check) for check in installation]
    is_writable = _print_check(lambda: _check_disk(output))
    results.append(is_writable and _print_check(lambda: _check_lock(output)))
    gap_count = sum(map(_check_copy, inputs))
    return 2 if not all(results) else 3 if gap_count else 0


def _print_check(check: Callable[[], str]) -> bool:
    try:
        print(f"ok     {sanitise(check())}")
    except AuditError as error:
        print(f"wrong  {sanitise(str(error))}")
        return False
    return True


def _check_java() -> str:
    path = java.find()
    return f"Java {java.read_version(path)} ({path})"


def _check_python() -> str:
    return f"Python {sys.version.split()[0]} ({sys.executable})"


def _check_packages() -> str:
    from packaging.requirements import Requirement  # A clone installs it together with Spark.

    lines = requires(DISTRIBUTION) if IS_WHEEL else set_up.read_requirements(is_dev=False)
    found = []
    for requirement in map(Requirement, lines or ()):
        name, wanted = requirement.name, requirement.specifier
        if requirement.marker or name not in _CHECKED_PACKAGES:
            continue
        fix = (
            f"pip install '{requirement}'" if IS_WHEEL else "remove .venv and run the command again"
        )
        try:
            installed = version(name)
        except PackageNotFoundError:
            raise UsageError(f"{name} is not installed. To fix this: {fix}") from None
        if not wanted.contains(installed, prereleases=True):
            raise UsageError(
                f"{name} has the version {installed}, but the audit needs {requirement}. To fix this: {fix}"
            )
        found.append(f"{name} {installed}")
    return "packages: " + ", ".join(found)


def _check_spark() -> str:
    home = options.find_spark_home()
    import pyspark

    from pipeline.spark import versions

    check_pyspark()
    versions.check_spark_home()
    return f"Spark {pyspark.__version__} ({home}), master {redact(options.find_master(()))}"


def _check_jars() -> str:
    from pipeline.spark.session import find_delta_jars

    names = ", ".join(Path(jar).name for jar in find_delta_jars())
    return "JARs: " + (
        names
        or f"none. To check a Delta table, or to use Delta's own SQL commands, run: {get_launcher()} set-up"
    )


def _check_disk(output: str) -> str:
    if store.is_remote(output):
        # A clone installs `deltalake` for `doctor` only if the output is remote.
        from pipeline.storage import lease

        trial.try_files(output)
        trial.try_commits(output)
        lease.try_lease(output)
        return f"output {output}: can be written, listed, read, locked and removed, and its commits are safe"
    place = Path(store.normalise(output)).absolute()
    while not place.exists():
        place = place.parent
    try:
        with tempfile.TemporaryDirectory(prefix=".probe-", dir=place) as folder, lock.hold(folder):
            trial.try_files(folder)
    except OSError as error:
        raise UsageError(
            f"{place} cannot be written: {error.strerror or error}. Choose another --output."
        ) from None
    free = shutil.disk_usage(place).free
    if free < LEAST_FREE_BYTES:
        raise UsageError(
            f"only {free >> 20} MiB are free at {place}, but at least {LEAST_FREE_BYTES >> 20} MiB are recommended. "
            "Free some space, or choose another --output."
        )
    return f"output {output}: can be written, {free >> 30} GiB free"


def _check_lock(output: str) -> str:
    if lock.is_held(output):
        raise UsageError(
            f"{output} is in use by {lock.describe_holder(output)}. Wait for that run, or choose another --output."
        )
    return f"output {output}: not in use"


def _check_copy(path: str) -> int:
    from pipeline.bronze.coverage.completeness import UnknownCompleteness, find_gaps

    gaps = find_gaps(path)
    shown = sanitise(redact(path))
    if isinstance(gaps, UnknownCompleteness):
        why = sanitise(gaps.why)
        print(f"unsure copy {shown}: only an audit can tell whether it is complete: {why}")
        return 1
    certain_gaps = [gap for gap in gaps if gap.is_certain]
    normal = [gap for gap in gaps if not gap.is_certain]
    if certain_gaps:
        print(
            f"wrong  copy {shown}: it is incomplete, with {format_count(len(certain_gaps), 'gap')}"
        )
    else:
        print(f"ok     copy {shown}: it has everything that its files refer to")
    for gap in certain_gaps:
        fix = f". To fix this, {gap.fix}" if gap.fix else ""
        print(sanitise(f"       {gap.folder}: {gap.what}{fix}"))
    for gap in normal[:SHOWN]:
        print(sanitise(f"       normal for a running broker: {gap.folder}: {gap.what}"))
    if len(normal) > SHOWN:
        print(f"       normal for a running broker: {len(normal) - SHOWN:,} more of these")
    return len(certain_gaps)
