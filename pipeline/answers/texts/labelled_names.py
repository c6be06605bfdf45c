"""Finds the transactional ids and groups that a line labels as such. They may contain blanks, as Flink's ids do."""

import re
from collections.abc import Collection, Iterator
from itertools import islice
from typing import NamedTuple

_MAX_LENGTH = 1000
_MAX_READINGS = 40
_ASSIGNS = r"""(?:['"]? ?[=:] ?| (?=['"]))"""
_QUOTED = re.compile(r"""(['"])((?:(?!\1).)+)\1""")
_WORD = re.compile(r"""[^\s,\]})'"]*[^\s,\]})'":;.]""")
_WORD_END = re.compile(r"""(?<=\S)(?=[\s,\]})'"]|[:;.](?:\s|$)|$)""")
_OPEN_BRACKET = re.compile(r"[\[{][^\[\]{}]*$")
_IN_BRACKETS = re.compile(r"(?:[^=\[\]{}]|=?\[[^\[\]]*\])+?(?=, \w+=|[\]}])")
_IN_SENTENCE = re.compile(r"[^=]+?(?= with producerId \d| due to timeout)")


class Label(NamedTuple):
    """A name begins where `pattern` ends. Only a line with `word` can match."""

    word: str
    pattern: re.Pattern[str]


GROUP = Label("group", re.compile(rf"(?i)\bgroup[._-]?id{_ASSIGNS}"))
TRANSACTIONAL_ID = Label(
    "transaction",
    re.compile(
        rf"\b(?:(?i:transactional[._ -]?id){_ASSIGNS}"
        r"""|transactionalId (?=[^\s=:'"]+ (?:due to|with|and)\b)"""
        r"|(?:transactionalId|resume transaction) (?=[^=]{1,500}? (?:with producerId \d|due to timeout)))"
    ),
)
"""Brokers and Flink also write an id without `=`."""


def find_names(label: Label, line: str, existing: Collection[str]) -> list[str]:
    """The names of the run decide where a name ends. For any other name, the punctuation does."""
    names = []
    for before, rest in _split_at_labels(label, line):
        matching = [name for name in _list_beginnings(rest) if name in existing]
        names.append(matching[-1] if matching else _read_name(before, rest))
    return [name for name in names if name not in ("", "null")]


def list_readings(label: Label, line: str) -> list[str]:
    """Returns all that `find_names` looks up."""
    return [name for _, rest in _split_at_labels(label, line) for name in _list_beginnings(rest)]


def _split_at_labels(label: Label, line: str) -> Iterator[tuple[str, str]]:
    if label.word not in line.lower():
        return
    for match in label.pattern.finditer(line):
        start = match.end()
        yield line[max(start - _MAX_LENGTH, 0) : start], line[start : start + _MAX_LENGTH]


def _list_beginnings(text: str) -> Iterator[str]:
    """A bracket that was opened before the name ends it."""
    for end in islice(_WORD_END.finditer(text), _MAX_READINGS):
        name = text[: end.start()]
        if name.count("]") > name.count("["):
            return
        yield name


def _read_name(before: str, rest: str) -> str:
    if quoted := _QUOTED.match(rest):
        return quoted[2]
    word = _WORD.match(rest)
    if word is None:
        return ""
    whole = None
    if rest[word.end() :].startswith((" ", ": ")):
        whole = (_IN_BRACKETS if _OPEN_BRACKET.search(before) else _IN_SENTENCE).match(rest)
    return (whole or word)[0].strip()
