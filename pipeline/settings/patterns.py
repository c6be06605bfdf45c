"""Matches names against shell patterns that are separated by commas.

Transactional ids and groups may contain commas themselves, so the whole text counts as a pattern too.
"""

import fnmatch
import re
from collections.abc import Collection, Iterator
from functools import lru_cache

from pipeline.model.text import find_nearest, format_suggestion

_ESCAPES = {"*": "[*]", "?": "[?]", "[": "[[]", " ": "[ ]", ",": "?"}


@lru_cache(maxsize=1024)
def split(patterns: str) -> tuple[str, ...]:
    """Returns the patterns between the commas."""
    return tuple(part.strip() for part in patterns.split(",") if part.strip())


def fits(name: str | None, patterns: str) -> bool:
    """Whether a name matches one of the patterns. None is treated as an empty name."""
    text = name or ""
    return fnmatch.fnmatchcase(text, patterns) or any(
        fnmatch.fnmatchcase(text, pattern) for pattern in split(patterns)
    )


def find_unmatched(patterns: str, names: Collection[str]) -> str | None:
    """Returns the first pattern that matches none of the names, if there is one."""
    if any(fnmatch.fnmatchcase(name, patterns) for name in names):
        return None
    parts = split(patterns) or (patterns,)
    return next((pattern for pattern in parts if not fnmatch.filter(names, pattern)), None)


def find_misspelt(patterns: str, names: Collection[str]) -> str | None:
    """Returns the first unmatched pattern if a typing mistake is the likely reason.

    That means wrong case, or one missing, wrong, extra or swapped letter in a word of at least five letters. Short
    words and numbers (`eu`, `us`, `orders-2`) are left alone, because real names differ in them.
    """
    unmatched = find_unmatched(patterns, names)
    if unmatched is None:
        return None
    lower = [name.lower() for name in names]
    matches = (fnmatch.filter(lower, variant) for variant in _undo_typos(unmatched.lower()))
    return unmatched if any(matches) else None


def _undo_typos(pattern: str) -> Iterator[str]:
    """Yields the pattern with each possible typing mistake undone."""
    yield pattern
    for word in re.finditer(r"[^\W\d_]{5,}", pattern):
        for at in range(word.start(), word.end()):
            before = pattern[:at]
            letter = pattern[at]
            after = pattern[at + 1 :]
            yield from (before + after, f"{before}?{after}", f"{before}?{letter}{after}")
            if at + 1 < word.end():
                yield before + after[0] + letter + after[1:]
        yield f"{pattern[: word.end()]}?{pattern[word.end() :]}"


def find_meant(pattern: str, names: Collection[str]) -> str | None:
    """Returns the name that was probably meant, and prefers one that differs only in case."""
    word = pattern.lower()
    same = [name for name in names if fnmatch.fnmatchcase(name.lower(), word)]
    return min(same) if same else find_nearest(pattern, names)


def suggest(pattern: str, names: Collection[str]) -> str:
    return format_suggestion(find_meant(pattern, names))


def escape(name: str) -> str:
    """Returns a pattern for a name. A comma would begin another pattern, so `?` takes its place."""
    return "".join(_ESCAPES.get(letter, letter) for letter in name)
