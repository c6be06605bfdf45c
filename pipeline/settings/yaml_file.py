"""Reads a YAML file with all values as text, and keeps the line of every key for messages.

YAML would guess types: `0100` is 64, `12:30` is 750, `3.10` is 3.1 and `no` is false. Here the type of the setting
decides instead (`pipeline.settings.values`).
"""

import re
import unicodedata
from contextlib import suppress
from json import detect_encoding
from pathlib import Path
from typing import Any, NamedTuple

import yaml

from pipeline.model.errors import ConfigError
from pipeline.model.text import sanitise

MAX_BYTES = 1 << 20
MAX_VALUES = 1_000_000
"""Each key and each value takes about 500 bytes of memory, however short it is in the file."""
_MAX_NAME_LENGTH = 500
"""No setting lies below a longer dotted key. Each of its values would need a copy of that key."""
_CONFLICT_MARK = re.compile(r"^(<{7}|={7}|>{7})(?!\S)", re.MULTILINE)
_NULL = "tag:yaml.org,2002:null"
_TAG_PROBLEM = "YAML takes ! for the start of a tag. If a value begins with !, put it in quotes."
_TAGGED_VALUE = re.compile(r"[ -]*[\w.]+: +!(?!!)")
_EMPTY_LIST = re.compile(r": +\[ *\]\s*$")
_ODD_SPACE = re.compile(
    r"(?:^[ -]*|(?:^|[{,]) *(?:- +)?\w[\w.-]*(?::|(?=.:)))([\xa0\u2000-\u200b\u202f\u3000])",
    re.ASCII,
)
"""Web pages and chats put such characters around keys. YAML takes them for letters."""
_UTF_16_TEXT = re.compile(rb"(?:[\t-~]\0){2}")
_UTF_8_SETTING = re.compile(rb"[a-z_]{2}:(?: [ -~]*)?(?:\r?\n(?!\0)|\Z)")


class Blank(str):
    """Marks a key without a value, which differs from `null` and from an empty text in quotes."""


class _TooManyValues(Exception):
    """Its argument is the line in which `MAX_VALUES` is exceeded."""


class _Loader(yaml.SafeLoader):  # type: ignore[misc]  # PyYAML has no types.
    """Loads only nulls and texts, even after a tag such as `!!int`. It refuses aliases, which can grow endlessly."""

    yaml_implicit_resolvers = {  # noqa: RUF012 - as the library declares it
        first: [(tag, pattern) for tag, pattern in resolvers if tag == _NULL]
        for first, resolvers in yaml.SafeLoader.yaml_implicit_resolvers.items()
    }
    _value_count = 0

    def compose_node(self, parent: yaml.Node | None, index: int) -> yaml.Node | None:
        if self.check_event(yaml.AliasEvent):
            problem = "YAML aliases are not allowed. If a value begins with *, put it in quotes."
            raise yaml.MarkedYAMLError(problem=problem, problem_mark=self.peek_event().start_mark)
        event = self.peek_event()
        self._value_count += 1
        if self._value_count > MAX_VALUES:
            raise _TooManyValues(event.start_mark.line + 1)
        if (event.tag or "").startswith("!"):
            # YAML drops a lone !, which would turn a condition into its opposite.
            raise yaml.MarkedYAMLError(problem=_TAG_PROBLEM, problem_mark=event.start_mark)
        return super().compose_node(parent, index)

    def construct_yaml_null(self, node: yaml.ScalarNode) -> Blank | None:
        return None if node.value else Blank()


_Loader.add_constructor(_NULL, _Loader.construct_yaml_null)
for _tag in ("bool", "int", "float", "timestamp"):
    _Loader.add_constructor(f"tag:yaml.org,2002:{_tag}", _Loader.construct_yaml_str)
_Loader.add_constructor("tag:yaml.org,2002:binary", _Loader.construct_undefined)


class _FastLoader(_Loader):
    """Takes its events from libyaml. `CSafeLoader` itself would resolve aliases, and crash on deep nesting."""

    def __init__(self, text: str) -> None:
        super().__init__("")
        parser = yaml.CSafeLoader(text)
        self.check_event = parser.check_event
        self.peek_event = parser.peek_event
        self.get_event = parser.get_event


_HINTS = {
    "expected alphabetic or numeric character": "If a value begins with * or &, put it in quotes.",
    "found character '\\t'": "Indent with spaces, not with tabs.",
    "that cannot start any token": "If a value begins with this character, put it in quotes.",
    "mapping values are not allowed": "Look for an extra colon, or for indentation that differs from the line above.",
    "expected <block end>": "Check the indentation and the quotes of this line.",
    "escape": "Put a value with backslashes in single quotes.",
    "unhashable key": "If this is a placeholder such as {{ name }}, replace it with its value.",
}
"""Advice to add to messages of the YAML library."""
_SETTINGS_SHAPE = "settings of the form NAME: VALUE, with a space after the colon."


class YamlFile(NamedTuple):
    """A file that was read. `lines` has the line of each dotted key, in which list entries count from 0.

    `odd_space` describes an invisible character beside a key, which is the likely cause if the file is refused.
    """

    path: str
    values: dict[str, Any]
    lines: dict[str, int]
    odd_space: str = ""

    def locate(self, *keys: int | str) -> str:
        """Returns `file:line: ` for a key or the nearest key that encloses it, or nothing if there is none."""
        if line := self.lines.get(".".join(map(str, keys))):
            return f"{sanitise(self.path)}:{line}: "
        return self.locate(*keys[:-1]) if keys else ""


def read(path: str, shape: str = _SETTINGS_SHAPE, max_bytes: int = MAX_BYTES) -> YamlFile:
    """Reads a file that holds one mapping. `shape` tells the user what it must contain, if it holds something else.

    Raises:
        ConfigError: The file is unreadable or too large, is not a YAML mapping, or sets a key twice.
    """
    shown = sanitise(path)
    text = _read_text(path, max_bytes)
    _refuse_conflict(text, shown)
    odd_space = _describe_odd_space(text, shown)
    try:
        node = _compose(text)
        lines = _map_key_lines(node, "", shown)
        values = _Loader("").construct_document(node) if node is not None else {}
    except _TooManyValues as error:
        raise ConfigError(
            f"{shown}:{error.args[0]}: the file exceeds the limit of {MAX_VALUES:,} keys and values."
        ) from None
    except yaml.MarkedYAMLError as error:
        line, problem = _describe_syntax_error(error, text)
        raise ConfigError(odd_space or f"{shown}:{line}: {sanitise(problem)}") from None
    except yaml.reader.ReaderError as error:
        line = text.count("\n", 0, error.position) + 1
        raise ConfigError(
            f"{shown}:{line}: YAML does not allow the invisible character U+{error.character:04X}. Remove it."
        ) from None
    if node is None or values is None or isinstance(values, Blank):
        return YamlFile(path, {}, lines, odd_space)
    if not isinstance(values, dict):
        raise ConfigError(
            odd_space or f"{shown}:{node.start_mark.line + 1}: the file must contain {shape}"
        )
    return YamlFile(path, values, lines, odd_space)


def _read_text(path: str, max_bytes: int) -> str:
    shown = sanitise(path)
    try:
        with Path(path).open("rb") as file:
            content = file.read(max_bytes + 1)
    except (OSError, ValueError) as error:
        raise ConfigError(
            f"{shown}: {sanitise(getattr(error, 'strerror', None) or str(error))}"
        ) from None
    if len(content) > max_bytes:
        raise ConfigError(f"{shown}: the file is larger than the limit of {max_bytes:,} bytes.")
    encoding = detect_encoding(content)
    _refuse_two_encodings(content, encoding, shown)
    try:
        return content.decode(encoding)
    except UnicodeDecodeError as error:
        line = content.count(b"\n", 0, error.start) + 1
        raise ConfigError(
            f"{shown}:{line}: the file is not valid UTF-8. Save it with that encoding."
        ) from None


def _refuse_two_encodings(content: bytes, encoding: str, shown: str) -> None:
    """Windows PowerShell appends UTF-16 to any file, and other shells append UTF-8."""
    if encoding.startswith("utf-8"):
        first, later, match = "UTF-8", "UTF-16", _UTF_16_TEXT.search(content)
    else:
        first, later, match = encoding[:6].upper(), "UTF-8", _UTF_8_SETTING.search(content)
    if match:
        line = content[: match.start() + 1].decode(encoding, "replace").count("\n") + 1
        raise ConfigError(
            f"{shown}:{line}: this line seems to be in {later}, but the file begins in {first}. "
            "Appending with >> in PowerShell can cause that. Write the added lines again in an editor, and save the "
            "file as UTF-8."
        )


def _refuse_conflict(text: str, shown: str) -> None:
    if mark := _CONFLICT_MARK.search(text):
        line = text.count("\n", 0, mark.start()) + 1
        raise ConfigError(
            f"{shown}:{line}: {mark[1]} is the mark of an unfinished merge. Keep what you need from both sides, "
            "and remove the marks."
        )


def _compose(text: str) -> yaml.Node | None:
    """What libyaml refuses is parsed again in Python, which accepts a little more and names the wrong character."""
    if yaml.__with_libyaml__:
        with suppress(yaml.YAMLError, RecursionError, ValueError):
            return _FastLoader(text).get_single_node()
    loader = _Loader(text)
    try:
        return loader.get_single_node()
    except RecursionError:
        problem = "the values are nested too deeply"
    except OverflowError, ValueError:
        problem = "this escape is no character"
    raise yaml.MarkedYAMLError(problem=problem, problem_mark=loader.get_mark())


def _describe_syntax_error(error: yaml.MarkedYAMLError, text: str) -> tuple[int, str]:
    """Returns the line that must change, which can be above the one in which the parser stopped, and the reason."""
    line = error.problem_mark.line + 1 if error.problem_mark else 1
    start_line = error.context_mark.line + 1 if error.context_mark else line
    problem = error.problem or "not YAML"
    if empty_line := _find_empty_list_above(text, line):
        return (
            empty_line,
            f"remove the [] from this line. It means an empty list, but line {line} adds an entry.",
        )
    if any(map(_TAGGED_VALUE.match, text.splitlines()[line - 1 : line])):
        return line, _TAG_PROBLEM
    if "another document" in problem:
        return (
            line,
            "the line --- begins a second YAML document, but the file must have only one. Remove that line.",
        )
    if "unexpected end of stream" in problem:
        return start_line, "a quote is opened here and never closed."
    if "could not find expected ':'" in problem:
        return start_line, "a key needs a colon, and a space after it."
    if "flow" in (error.context or "") and start_line != line:
        return line, f"{problem}. The bracket of line {start_line} is still open."
    return line, problem + next(
        (f". {hint}" for words, hint in _HINTS.items() if words in problem), ""
    )


def _find_empty_list_above(text: str, line: int) -> int | None:
    """Returns the line of `key: []`, if the given line is an entry directly below it."""
    rows = [row.partition("#")[0].strip() for row in text.splitlines()[:line]]
    filled = [(number, row) for number, row in enumerate(rows, 1) if row]
    match filled:
        case [*_, (number, key), (_, entry)] if _EMPTY_LIST.search(key) and entry.startswith("- "):
            return number
    return None


def _describe_odd_space(text: str, shown: str) -> str:
    if text.isascii():
        return ""
    for number, line in enumerate(text.split("\n"), 1):
        if match := _ODD_SPACE.search(line.partition("#")[0]):
            name = f"{unicodedata.name(match[1]).lower()} (U+{ord(match[1]):04X})"
            return (
                f"{shown}:{number}: column {match.end()} contains a {name}, which YAML does "
                "not treat as a space. Replace it with a normal space."
            )
    return ""


def describe_missing_space(text: object) -> str:
    """Explains a text such as `a:48` where a key and its value are expected. It is empty for any other."""
    if isinstance(text, str) and (match := re.match(r"([\w.-]+):(?!//)(\S+)", text)):
        return sanitise(f"a space is missing after the colon. Write {match[1]}: {match[2]}")
    return ""


def _map_key_lines(node: yaml.Node | None, prefix: str, shown: str) -> dict[str, int]:
    lines_by_key: dict[str, int] = {}
    if len(prefix) > _MAX_NAME_LENGTH:
        return lines_by_key
    if isinstance(node, yaml.SequenceNode):
        for index, value in enumerate(node.value):
            lines_by_key[f"{prefix}{index}"] = value.start_mark.line + 1
            lines_by_key |= _map_key_lines(value, f"{prefix}{index}.", shown)
    if isinstance(node, yaml.MappingNode):
        for key, value in node.value:
            if not isinstance(key, yaml.ScalarNode):
                continue  # The constructor refuses it.
            name = f"{prefix}{key.value}"
            line = key.start_mark.line + 1
            if key.tag == _NULL and not prefix:
                raise ConfigError(f"{shown}:{line}: this line lacks the name of a setting")
            if value.value == "" and (mistake := describe_missing_space(key.value)):
                raise ConfigError(f"{shown}:{line}: {mistake}")
            if node.flow_style and value.value == "" and " " in key.value:
                # This may be the rest of a query, which no message quotes.
                raise ConfigError(
                    f"{shown}:{line}: a part between the braces is not of the form NAME: VALUE. If a value contains "
                    "a comma, put it in quotes."
                )
            if name in lines_by_key:
                raise ConfigError(
                    f"{shown}:{line}: {sanitise(name)} is set twice, first in line {lines_by_key[name]}"
                )
            lines_by_key[name] = line
            lines_by_key |= _map_key_lines(value, f"{name}.", shown)
    return lines_by_key
