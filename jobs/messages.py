"""Prints errors and warnings. It uses only the standard library, because the set-up needs it too."""

import os
import re
import sys
import textwrap
from collections.abc import Iterable

from pipeline.model.installation import ROOT, get_launcher
from pipeline.model.text import sanitise

_DEFAULT_WIDTH = 80
_FIXED_SPACE = "\0"
"""Stands for a space at which no line may break. A sanitised text never holds this character."""
_QUOTED = r"""(?<!\w)(?:'[^']*'|"[^"]*"|`[^`]*`)"""
_PROGRAMS = rf"(?:{_QUOTED}|\S+) -m pip|pip install|kafka-[a-z-]+\.sh"
_OPTION_WITH_VALUE = r"(?:--[a-z-]+ )+\S+"
_PATH_WITH_SPACES = r"\S*/\S*[^\s:;,](?: [^\s/]+/\S*)+"


def print_message(label: str, message: str, arguments: Iterable[str] = ()) -> None:
    """Prints `label: message` on standard error. A terminal gets it wrapped, and a file or pipe gets one line.

    `arguments` are those of the command line. They may be paths with spaces, which must stay on one line.
    """
    text = f"{label}: {_flatten(message)}"
    if sys.stderr.isatty():
        text = wrap_message(text, _measure_width(), arguments)
    print(text, file=sys.stderr)


def wrap_message(text: str, width: int, arguments: Iterable[str] = ()) -> str:
    """Wraps a sanitised text. Commands, paths and quoted names stay whole, even if they are wider than a line."""
    values = (word.partition("=")[2] if word.startswith("--") else word for word in arguments)
    paths = map(_flatten, {*values, str(ROOT), sys.executable, os.path.expanduser("~")})
    command = rf"(?:{re.escape(get_launcher())}|{_PROGRAMS})(?: (?:{_QUOTED}|[^\s;]|;(?=\S))+)*"
    patterns = [command, _QUOTED, _PATH_WITH_SPACES, _OPTION_WITH_VALUE, *map(re.escape, paths)]
    characters = list(text)
    for pattern in patterns:
        for match in re.finditer(pattern, text):
            characters[match.start() : match.end()] = match[0].replace(" ", _FIXED_SPACE)
    lines = textwrap.wrap(
        "".join(characters),
        width,
        subsequent_indent="  ",
        break_long_words=False,
        break_on_hyphens=False,
    )
    return "\n".join(lines).replace(_FIXED_SPACE, " ")


def _flatten(text: str) -> str:
    return sanitise(" ".join(text.split()))


def _measure_width() -> int:
    """Measures the terminal of standard error. `shutil` would ask standard output, which may be a pipe."""
    columns = os.environ.get("COLUMNS", "")
    width = int(columns) if columns.isdecimal() else os.get_terminal_size(sys.stderr.fileno())[0]
    return width or _DEFAULT_WIDTH
