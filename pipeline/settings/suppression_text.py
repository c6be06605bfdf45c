"""Writes entries as YAML, and adds them to the text of a suppression file without changing the rest of it."""

import json
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import yaml

from pipeline.model.text import sanitise
from pipeline.settings.patterns import escape
from pipeline.settings.suppressions import CODE_OF_SKIPS, Suppression

_LINES_TO_FILL_IN = ("  reason: TEXT", "  owner: NAME", "  expires: YYYY-MM-DD")
_INDENT = 2


class Terms(NamedTuple):
    """What the user says about an entry."""

    reason: str
    owner: str
    expires: str


class ListedFinding(NamedTuple):
    short_id: str
    extent: int | None
    comment: str


class NewEntry(NamedTuple):
    """An entry with the scope `findings`, still without its terms."""

    code: str
    findings: Sequence[ListedFinding]

    def to_values(self, terms: Terms) -> dict[str, object]:
        scope = {"findings": {row.short_id: row.extent for row in self.findings}}
        return {"code": self.code, "scope": scope, **terms._asdict()}

    def complete(self, terms: Terms) -> Suppression:
        return Suppression.model_validate(self.to_values(terms))


def format_entry(entry: NewEntry, terms: Terms | None = None) -> Iterator[str]:
    """Yields the lines of an entry. Without terms, the user fills them in."""
    yield f"- code: {entry.code}"
    yield "  scope:"
    yield "    findings:"
    for row in entry.findings:
        yield f'      "{row.short_id}": {json.dumps(row.extent)}  # {sanitise(row.comment)}'
    if terms is None:
        yield from _LINES_TO_FILL_IN
    else:
        yield from (f"  {key}: {_quote(text)}" for key, text in terms._asdict().items())


def format_entry_for_skips(group_id: str) -> list[str]:
    """Returns the lines of an entry that accepts all present and future skips of a group."""
    return [
        f"- code: {CODE_OF_SKIPS}",
        f"  scope: {{group_id: {_quote(escape(group_id))}}}",
        "  skips_on_purpose: true",
        *_LINES_TO_FILL_IN,
    ]


def _quote(value: object) -> str:
    """Returns JSON, with escapes also for the characters that YAML refuses or takes for the end of a line."""
    return "".join(
        char if char.isprintable() or ord(char) > 0xFFFF else f"\\u{ord(char):04x}"
        for char in json.dumps(value, ensure_ascii=False)
    )


def insert_entries(text: str, entries: Sequence[NewEntry], terms: Terms) -> str:
    """Adds entries at the end of a valid file, in its own style. A file in JSON stays JSON."""
    document = _Document(text)
    if document.has_brackets:
        return document.add_in_brackets([_quote(entry.to_values(terms)) for entry in entries])
    return document.add_lines([line for entry in entries for line in format_entry(entry, terms)])


class _Document:
    """The tokens of a file. Its only key is `suppressions`, so its first list holds the entries."""

    def __init__(self, text: str) -> None:
        self._newline = "\r\n" if "\r\n" in text else "\n"
        self._text = text if not text or text.endswith("\n") else text + self._newline
        try:
            self._tokens = list(
                yaml.scan(self._text, getattr(yaml, "CSafeLoader", yaml.SafeLoader))
            )
        except yaml.YAMLError:  # As in `yaml_file`, Python's scanner accepts a little more.
            self._tokens = list(yaml.scan(self._text, yaml.SafeLoader))
        self._has_key = bool(self._find(yaml.KeyToken))
        self._has_entries = len(self._find(yaml.KeyToken)) > 1

    @property
    def has_brackets(self) -> bool:
        """Whether the new entries must be in flow style. An empty `[]` alone does not need that."""
        if self._has_entries:
            return not self._find(yaml.BlockEntryToken)
        return self._has_key and not self._find(yaml.BlockMappingStartToken)

    def add_lines(self, lines: Sequence[str]) -> str:
        end = self._find(yaml.DocumentEndToken, yaml.StreamEndToken)[0].start_mark.index
        head = self._text[:end]
        if self._has_entries:
            indent = self._find(yaml.BlockEntryToken)[0].start_mark.column
        elif self._has_key:
            indent = self._find(yaml.KeyToken)[0].start_mark.column + _INDENT
            head = self._remove_empty_value(head)
        else:
            indent = _INDENT
            head = f"{self._remove_empty_value(head)}suppressions:{self._newline}"
        added = "".join(" " * indent + line + self._newline for line in lines)
        return head + added + self._text[end:]

    def add_in_brackets(self, rows: Sequence[str]) -> str:
        added = ",".join(self._newline + " " * _INDENT + row for row in rows)
        if not self._has_entries:
            end = self._find(yaml.FlowMappingEndToken)[-1].start_mark.index
            return f"{self._remove_empty_value(self._text[:end])} [{added}]{self._text[end:]}"
        bracket = self._find(yaml.FlowSequenceEndToken)[-1]
        last = self._tokens[self._tokens.index(bracket) - 1]
        comma = "" if isinstance(last, yaml.FlowEntryToken) else ","
        start, end = last.end_mark.index, bracket.start_mark.index
        comments = self._text[start:end].rstrip()
        return self._text[:start] + comma + comments + added + self._text[start + len(comments) :]

    def _remove_empty_value(self, head: str) -> str:
        """Removes `[]`, `{}` or `null` from the beginning of the text, and keeps the comments around them."""
        colons = self._find(yaml.ValueToken)
        value_start = colons[0].end_mark.index if colons else 0
        frame = (yaml.DirectiveToken, yaml.DocumentStartToken)
        for token in reversed(self._tokens):
            start, end = token.start_mark.index, token.end_mark.index
            if value_start <= start < end <= len(head) and not isinstance(token, frame):
                head = head[:start].rstrip(" ") + head[end:]
        return head

    def _find(self, *kinds: type[yaml.Token]) -> list[yaml.Token]:
        return [token for token in self._tokens if isinstance(token, kinds)]
