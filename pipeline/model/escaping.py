r"""Makes untrusted text safe to show, and to paste into a shell.

Transactional, group and client ids, host names, file names and checkpoint text come out of copied
files and may hold terminal escapes, line breaks or characters that reorder what a person reads.
Here they become visible ``\xNN`` text.
"""

import re
import shlex
import unicodedata
from functools import lru_cache

_UNSAFE_CATEGORIES = frozenset({"Cc", "Cf", "Cs", "Co", "Cn", "Zl", "Zp"})
_UNDECODED_BYTE = re.compile(r"[\udc80-\udcff]")
"""How Python keeps a byte of a path that is not UTF-8."""


@lru_cache(maxsize=4096)
def _escape_character(character: str) -> str:
    if unicodedata.category(character) not in _UNSAFE_CATEGORIES:
        return character
    if _UNDECODED_BYTE.fullmatch(character):
        return f"\\x{ord(character) & 0xFF:02x}"
    return "".join(f"\\x{byte:02x}" for byte in character.encode("utf-8", "surrogatepass"))


def sanitise(text: str) -> str:
    r"""Make every character that a terminal, log or page could act on visible.

    Control characters (C0, DEL, C1), format and bidirectional characters, line and paragraph
    separators, private and unassigned code points and lone surrogates become ``\xNN`` of their
    UTF-8 bytes, and a byte that was not UTF-8 shows its own value. A backslash stays as it is, so sanitising twice
    changes nothing.
    """
    if text.isascii() and text.isprintable():
        return text
    return "".join(_escape_character(character) for character in text)


def quote_words(*words: str) -> str:
    r"""Quotes the words of a printed command, so that a shell passes them on unchanged even after `sanitise`.

    A word that `sanitise` would change is written as `$'two\x0alines'`, which bash and zsh understand.
    """
    return " ".join(map(_quote_word, words))


def _quote_word(word: str) -> str:
    if sanitise(word) == word:
        return shlex.quote(word)
    if "\0" in word:  # A shell would cut the word there, and so name something else.
        return "<name-with-a-NUL-character>"
    escaped = word.replace("\\", "\\\\").replace("'", "\\'")
    return f"$'{sanitise(escaped)}'"
