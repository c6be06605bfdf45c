"""Undoes what terminals, wikis, spreadsheets and collectors of logs do to a line of a dump."""

import json
import re

_ESCAPE = re.compile(
    r"\x1b(?:\[[0-?]*[ -/]*[@-~]"  # colours, the cursor, and modes such as bracketed paste
    r"|[\]Pk_^][^\x07\x1b]*(?:\x07|\x1b\\)"  # the title of a window, and a shell's marks around a command
    r"|[ -/]*[0-~])"
)
FENCES = ("```", "{code}", "{noformat}")
"""What Markdown and Jira put around a quoted text."""
_DECODED = re.compile(
    r' key: (?:(?:transaction_metadata|offset_commit|group_metadata)::|\{"type":")'
)
_INVISIBLE = re.compile("[\u200b\u2060\ufeff]")
_PREFIX = re.compile(r"\+|\[(?P<pod>pod/\S+)\] |(?!\w+: )(?P<file>[^\s:|\"{\[]{1,1024}):")
"""What `diff`, `kubectl logs --prefix` and `grep -H` put in front of a line."""
_PAYLOAD = re.compile(r"\s(?:key|payload):\s")
_BLANKS = re.compile(r"[^\S\r\n]+")
_TRUTH = re.compile(r"(?<=: )(?:TRUE|FALSE|True|False)\b")
_GREP_COLOUR = "\x1b[m\x1b[K"


def is_altered(line: str) -> bool:
    """Whether the fields of a line hold something that the tool does not print."""
    fields = line.partition(" key: ")[0].partition(" payload: ")[0].strip()
    is_plain = fields.isascii() and fields.isprintable() and "  " not in fields
    return not is_plain or ": T" in fields or ": F" in fields or _GREP_COLOUR in line


def restore_line(line: str) -> str:
    """Returns the line as the tool printed it. In key and payload, only changes that the fields show are undone."""
    line = _unquote(line)
    if "\x1b" in _split_fields(line)[0] or _GREP_COLOUR in line:
        line = _ESCAPE.sub("", line)
    blanks = set(_BLANKS.findall(_split_fields(line)[0].strip()))
    for blank in sorted(blanks, key=lambda text: (-len(text), text)):
        if blank.strip(" ") or " " not in blanks:
            line = line.replace(blank, " ")
    fields, payload = _split_fields(line)
    fields = _BLANKS.sub(" ", _INVISIBLE.sub("", fields)).rstrip(" ")
    return _TRUTH.sub(lambda word: word[0].lower(), fields) + payload


def remove_closing_fence(line: str) -> str:
    """Returns a line without a fence at its end. A user's payload stays as it is, because it may end like that."""
    text = line.rstrip()
    if not text.endswith(FENCES) or (_PAYLOAD.search(text) and not _DECODED.search(text)):
        return line
    return next(text.removesuffix(fence) for fence in FENCES if text.endswith(fence))


def split_origin(line: str) -> tuple[str | None, str]:
    """Returns the file or pod that is named in front of a line, and the line without it."""
    prefix = _PREFIX.match(line)
    if prefix is None:
        return None, line
    return prefix["file"] or prefix["pod"], line[prefix.end() :]


def _split_fields(line: str) -> tuple[str, str]:
    payload = _PAYLOAD.search(line)
    return (line, "") if payload is None else (line[: payload.start()], line[payload.start() :])


def _unquote(line: str) -> str:
    """Returns the text of a CSV cell, or of a line of Docker's json-file log."""
    text = line.strip().removeprefix("\ufeff")
    if text.startswith('"') and text.endswith('"'):
        return text[1:-1].replace('""', '"')
    if not text.startswith('{"log":'):
        return line
    try:
        logged = str(json.loads(text)["log"])
    except ValueError, RecursionError:
        return line
    # JSON can hold halves of surrogate pairs, which no table takes.
    return logged.removesuffix("\n").encode("utf-8", "replace").decode()
