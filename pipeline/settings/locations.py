"""The checkpoints, tables and SQL of a declaration, each with a name that is safe to store."""

import hashlib
import re
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Annotated, Any

from pydantic import PlainSerializer, PlainValidator

from pipeline.settings.sql_text import check_condition, check_query
from pipeline.settings.values import parse_target

_PLACEHOLDER = re.compile(r"\(id[0-9a-f]{16}\)")
"""The name of a location under `redact`."""
_SQL = re.compile(
    r"""^\s*(\(|--|/\*|select[\s*(]|values\s*[('"\d])
    | [\s(]select[\s*(].*\bfrom\b
    | \swhere\s.*['"=<>]""",
    re.IGNORECASE | re.DOTALL | re.VERBOSE,
)
_CONNECTION = re.compile(r"(?i)^\s*jdbc:|^[^?]*(;[\w .-]+=|(?<![\w/])(password|pwd)\s*=)")


@dataclass(frozen=True)
class Location:
    """A checkpoint, a table, or a piece of SQL.

    Attributes:
        name: What is stored and shown. It has no credentials, and with `redact` it is a pseudonym.
        target: What to open: an absolute path, an address, a name in Spark's catalog, or SQL. It is None if
            the settings were stored by an earlier step, and the name does not lead to it.
        declared_at: The file and the line of a condition, as the beginning of a message.
        is_private: The run is redacted, so no message may hold a part of `target`.
    """

    name: str
    target: str | None = field(repr=False)
    declared_at: str = field(default="", repr=False, compare=False)
    is_private: bool = field(default=False, repr=False, compare=False)

    def redact(self, make_pseudonym: Callable[[str], str]) -> Location:
        is_public = _PLACEHOLDER.fullmatch(self.name)
        return self if is_public else replace(self, name=f"({make_pseudonym(self.name)})")


def find_refusal(text: str) -> str | None:
    """Says why a text is neither a path nor a name. It may hold a secret, so the answer does not quote it."""
    if _PLACEHOLDER.fullmatch(text):
        return None
    if _CONNECTION.search(text):
        return (
            "a JDBC address or a connection string cannot be used here. Put it into the setting databases, and "
            "name a table of that database, or write a query"
        )
    has_literal = "/" not in text and re.search(r"['=]", re.sub(r"`[^`]*`", "", text))
    if _SQL.search(text) or has_literal:
        return (
            "a path or a name is expected, but this looks like SQL. Write a SELECT statement as query instead of "
            "table. If it is a path, begin it with ./"
        )
    return None


def hide_refused(name: str) -> str:
    return f"(id{hashlib.sha256(name.encode()).hexdigest()[:16]})" if find_refusal(name) else name


def unwrap_delta_path(text: str) -> str:
    """Returns the path in Spark SQL's name for a Delta folder. Any other text stays as it is."""
    match = re.fullmatch(r"(?i)delta\.`(.*/.*)`", text)
    return match[1].replace("``", "`") if match else text


def _read_location(value: Any, *, is_path: bool = False) -> Location:
    if isinstance(value, Location):
        return value
    if not (isinstance(value, str) or hasattr(value, "__fspath__")) or not str(value).strip():
        raise ValueError("a path is expected" if is_path else "a path or a name is expected")
    text = unwrap_delta_path(str(value))
    if _PLACEHOLDER.fullmatch(text):
        return Location(text, None)
    if refusal := find_refusal(text):
        raise ValueError(refusal)
    if "/" in text or is_path or not isinstance(value, str):
        text = parse_target(text if "/" in text else f"./{text}")
    # In Azure's addresses, a name without a password before the @ is the container.
    return Location(re.sub(r"(?<=://)(?:[^/@]*:[^@]*@)?([^?]*).*", r"\1", text, count=1), text)


def _read_sql(value: Any, setting: str, check: Callable[[str], str]) -> Location:
    """SQL may hold a secret or a payload, so its name is only a hash."""
    if isinstance(value, Location):
        return value
    if not isinstance(value, str) or not value.strip():
        raise ValueError("a text in Spark SQL is expected")
    if re.fullmatch(rf"\({setting} [0-9a-f]{{8}}\)", value):
        return Location(value, None)
    sql = check(value)
    return Location(f"({setting} {hashlib.sha256(sql.encode()).hexdigest()[:8]})", sql)


_AS_NAME = PlainSerializer(lambda location: location.name)
TableLocation = Annotated[Location, PlainValidator(lambda value: _read_location(value)), _AS_NAME]
FolderLocation = Annotated[
    Location, PlainValidator(lambda value: _read_location(value, is_path=True)), _AS_NAME
]
SqlQuery = Annotated[
    Location, PlainValidator(lambda value: _read_sql(value, "query", check_query)), _AS_NAME
]
SqlCondition = Annotated[
    Location, PlainValidator(lambda value: _read_sql(value, "where", check_condition)), _AS_NAME
]
