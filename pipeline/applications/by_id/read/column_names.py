"""Finds declared columns among those of a file, and says what is there if one is missing."""

import re
from collections.abc import Sequence

MAX_LISTED_COLUMNS = 20
SEPARATORS = (",", ";", "\t", "|")
_NAME = re.compile(r"(?:[^\W\d][\w .()/#%-]{0,59})?")
_PART_OF_A_VALUE = re.compile(r"\d{3}")


def simplify_name(name: str) -> str:
    """Drops what a reader of the file does not see or mind: a byte order mark, spaces, and the letter case."""
    return name.strip("\ufeff \t\u00a0").casefold()


def find_columns(name: str, found: Sequence[str]) -> list[int]:
    """Returns the positions of the columns that a name may mean. The exact spelling comes first."""
    exact = [at for at, column in enumerate(found) if column == name]
    return exact or [
        at for at, column in enumerate(found) if simplify_name(column) == simplify_name(name)
    ]


def split_names(found: Sequence[str]) -> list[str]:
    """Divides a header that was read with another separator than its own."""
    return [word.strip() for name in found for word in re.split(f"[{''.join(SEPARATORS)}]", name)]


def describe_columns(found: Sequence[str]) -> str:
    """Lists the columns of a file, unless they look like values, which no message may hold."""
    names = [name.strip("\ufeff") for name in found]
    words = split_names(names)
    if any(_PART_OF_A_VALUE.search(word) or not _NAME.fullmatch(word) for word in words):
        return "Its first row does not look like the names of columns"
    more = ", ..." if len(names) > MAX_LISTED_COLUMNS else ""
    return f"Its columns are: {', '.join(names[:MAX_LISTED_COLUMNS])}{more}"
