"""The entry point of the process. It exits only with a documented code, and 1 always means findings."""

import gc
import io
import os
import shutil
import sys
from typing import Any

from jobs.messages import print_message
from pipeline.model.installation import DISTRIBUTION, LAUNCHER_VARIABLE, get_launcher

UNFORESEEN = 4
_OBJECTS_PER_COLLECTION = 100_000
_SWITCH_INTERVAL_S = 0.0005


def start_installed() -> int:
    """The command that pip installs. Printed commands name it by its path unless PATH leads to it."""
    is_on_path = shutil.which(DISTRIBUTION) == sys.argv[0]
    os.environ[LAUNCHER_VARIABLE] = DISTRIBUTION if is_on_path else sys.argv[0]
    return start()


def start() -> int:
    """Runs `main` in a process that does nothing else."""
    # Imports make a million objects that stay. Searching them for cycles took seconds, also at the exit.
    gc.set_threshold(_OBJECTS_PER_COLLECTION)
    # After each of its many calls to the JVM, a thread waits this long for another one that is importing.
    sys.setswitchinterval(_SWITCH_INTERVAL_S)
    if sys.argv[1:2] in (["gate"], ["report"]):
        _prepare_short_command()
    code = main()
    gc.freeze()
    return code


def _prepare_short_command() -> None:
    """These commands keep nearly all that they read until they end, and they give Great Expectations only pandas."""
    from pipeline import gate

    gc.set_threshold(20 * _OBJECTS_PER_COLLECTION)
    gate.unused_packages.update(("pyspark", "boto3"))


def main() -> int:
    """Run the command line; nothing that goes wrong may look like a verdict."""
    code = UNFORESEEN
    try:
        _open_streams()
        code = _run_command()
        sys.stdout.flush()
    except BrokenPipeError:
        # The reader closed the pipe. That is not an error, and a verdict that was reached remains the exit code.
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
    except Exception, SystemExit:
        # A library that ends the process must not decide the exit code.
        import traceback

        traceback.print_exc()
        code = UNFORESEEN
    return code


def _run_command() -> int:
    """Runs the command. If one of its options needs a package that a clone has not installed yet, that is added."""
    from jobs import cli, levels, set_up

    try:
        return cli.run(sys.argv[1:])
    except ModuleNotFoundError as error:
        if not set_up.is_partial():
            raise
        set_up.extend_and_restart(levels.find_for_module(error.name or ""))
        message = f"this command needs the Python module {error.name}. To install it, run {get_launcher()} set-up"
        print_message("error", message)
        return UNFORESEEN


def _open_streams() -> None:
    """Point closed standard streams at the null device, so that output never lands in a file opened later."""
    for name in ("stdout", "stderr"):
        if getattr(sys, name) is None:
            setattr(sys, name, open(os.devnull, "w", encoding="utf-8"))  # noqa: SIM115 - stays open until exit
    if sys.__stderr__ and sys.stderr is sys.__stderr__:
        sys.stderr = io.TextIOWrapper(
            io.BufferedWriter(_MessageFile(sys.stderr.fileno(), "w", closefd=False)),
            encoding=sys.stderr.encoding,
            errors="backslashreplace",
            line_buffering=True,
        )


class _MessageFile(io.FileIO):
    """Drops what standard error cannot take. A closed pipe or a full log must not decide the exit code."""

    def write(self, data: Any, /) -> int:
        try:
            return super().write(data) or len(data)  # A full pipe that does not block gives None.
        except OSError:
            return len(data)


if __name__ == "__main__":
    sys.exit(start())
