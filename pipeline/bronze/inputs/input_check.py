"""Checks that the inputs can be opened, and says what to pass instead if they hold no log."""

import os
import re
import stat

from pipeline.bronze.inputs.inventory import Plan
from pipeline.model.address import parse_address
from pipeline.model.credentials import redact
from pipeline.model.errors import UsageError
from pipeline.model.text import format_count, join_first, sanitise

WANTED = (
    "copied log directories, an archive of them, or the output of this command for their .log files: "
    "kafka-dump-log.sh --deep-iteration --files FILE"
)
_SHOWN = 3
"""The number of files that the message about an input without a log names."""


def resolve_local_path(input_path: str) -> str:
    """Returns the absolute path of an input on this machine, which may be given as `file:`."""
    # People also put the scheme before a relative path, or before a name with a percent sign.
    literal = re.sub("^file:(//)?", "", input_path)
    return os.path.abspath(literal if os.path.lexists(literal) else parse_address(input_path).path)


def is_relative(input_path: str) -> bool:
    """Whether an input is a path that depends on the working folder."""
    return not parse_address(input_path).scheme and not os.path.isabs(input_path)


def check(input_path: str) -> None:
    """Raises `UsageError` if a local input does not exist or cannot be opened. Nothing is read."""
    path = resolve_local_path(input_path)
    shown = sanitise(redact(input_path))
    try:
        mode = os.stat(path).st_mode
        if stat.S_ISDIR(mode):
            os.scandir(path).close()
        elif stat.S_ISREG(mode):
            open(path, "rb").close()
    except FileNotFoundError, ValueError:
        raise UsageError(
            f"the input {shown} does not exist. Check the path. The input can be {WANTED}"
        ) from None
    except OSError as error:
        raise UsageError(f"the input {shown} cannot be read: {error.strerror}") from None


def describe_missing_logs(plan: Plan) -> str:
    """Says what inputs without a `.log` file hold, and what to pass instead."""
    where = ", ".join(plan.roots)
    if plan.files or any(log_dir.has_checkpoints for log_dir in plan.log_dirs):
        return (
            f"there is no .log file in {where}, although it has other files of Kafka's log directories. Copy the "
            ".log files too. An ignore rule for *.log (.gitignore, --exclude) may have left them out"
        )
    content = _describe_other_files(plan, os.path.basename(where))
    return f"there is no Kafka log in {where}{content}. The input can be {WANTED}"


def _describe_other_files(plan: Plan, file: str) -> str:
    names = [skipped.name for skipped in plan.skipped]
    if len(names) == 1:
        return f": {'it' if names[0] == file else names[0]} is {plan.skipped[0].detail}"
    shown = join_first(names, _SHOWN)
    return f". It contains only {format_count(len(names), 'other file')}: {shown}" if names else ""
