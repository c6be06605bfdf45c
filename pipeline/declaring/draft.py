"""Drafts the entries for the groups of a run that the settings do not declare yet, and writes them as YAML."""

import math
import re
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

import yaml

from pipeline.applications.by_id.read.payloads.formats import NOT_JSON
from pipeline.declaring.entries import Entry, draft_group, draft_producer
from pipeline.declaring.groups import Group
from pipeline.declaring.outputs import OutputFinder
from pipeline.model.manual import cite_page
from pipeline.model.text import sanitise
from pipeline.report.words import join_some
from pipeline.settings.config import Config
from pipeline.settings.patterns import fits

_WIDTH = 80
_PLAIN = re.compile(r"[A-Za-z][A-Za-z0-9._-]*|<[a-z-]+>")
_DATABASE = """\
databases:
  - name: db
    url: jdbc:postgresql://localhost:5432/shop
    user: audit
    password_variable: DB_PASSWORD
    driver: org.postgresql.Driver
    jar: /usr/share/java/postgresql.jar"""
_FORMATS = """\
gate:
  records:
    formats:
      - registry: https://registry:8081"""


class SettingsDraft(NamedTuple):
    """`problems` says by topic why its records cannot be read. `gap` is what the audit could not check."""

    entries: Sequence[Entry]
    problems: Mapping[str, str]
    gap: str | None = None


def draft_entries(
    finder: OutputFinder, groups: Sequence[Group], config: Config, end_ms: int
) -> SettingsDraft:
    """Returns the groups first, and then a producer for each of their inputs that has no known writer."""
    declared = {entry.group for entry in config.applications if entry.outputs}
    written = {topic for entry in config.applications for topic in entry.output_topics}
    entries: list[Entry] = []
    producers: dict[str, Entry] = {}
    for group in groups:
        if not fits(group.name, config.selection.group or "*"):
            continue
        found = finder.find(group)
        if group.name not in declared:
            entries += draft_group(found, finder.writers, end_ms)
        written.update(topic for link in found.links for topic in link.outputs.topics)
        producers |= {sample.topics[0]: draft_producer(sample) for sample in found.inputs}
    entries.sort(key=lambda entry: not entry.is_ready)
    entries += [
        producers[topic] for topic in sorted(producers.keys() - written - finder.writers.keys())
    ]
    return SettingsDraft(entries, finder.problems)


def format_draft(draft: SettingsDraft, *, has_databases: bool) -> Iterator[str]:
    """Yields the lines of a valid file of settings."""
    yield from _format_comment(
        "This draft rests on a sample of records. Answer the questions in it. To use an entry that is commented out, "
        "remove the # before its lines, and replace each <...>. Then check the file with the command doctor. "
        f"See {cite_page('guides/declared-applications.md')}."
    )
    if draft.gap:
        yield ""
        yield from _format_comment(f"The draft may lack entries, or be wrong, because {draft.gap}.")
    yield from _format_problems(draft.problems)
    yield ""
    yield "applications:"
    if not draft.entries:
        yield from _format_comment(
            "No undeclared group has an offset in the topics that were read.", "  "
        )
    for entry in draft.entries:
        for comment in entry.comments:
            yield from _format_comment(comment, "  ")
        for number, (name, value) in enumerate(entry.settings.items()):
            line = f"  {' ' if number else '-'} {name}: {_format_value(value)}"
            yield line if entry.is_ready else f"#{line}"
        yield ""
    if not has_databases and not all(entry.is_ready for entry in draft.entries):
        yield from _format_comment(
            "A table is the path of a Delta table, or a name such as db.public.ledger in a database that you name here."
        )
        yield from (f"#{line}" for line in _DATABASE.splitlines())


def _format_problems(problems: Mapping[str, str]) -> Iterator[str]:
    if without_schema := sorted(topic for topic in problems if problems[topic] == NOT_JSON):
        yield ""
        yield from _format_comment(
            f"The values of {join_some(without_schema)} are not JSON, so their fields were not tried. If they are "
            "Avro or Protobuf, init needs their schema. Put these lines into a file, and run init again with --conf "
            "FILE. Instead of a registry, you can name a file, as in {topic: NAME, schema: NAME.avsc}."
        )
        yield from (f"#{line}" for line in _FORMATS.splitlines())
    for topic, problem in sorted(problems.items()):
        if problem != NOT_JSON:
            yield ""
            yield from _format_comment(
                f"Most records of {topic} cannot be read: {problem.rstrip('.')}."
            )


def _format_comment(text: str, indent: str = "") -> list[str]:
    prefix = f"{indent}# "
    return textwrap.wrap(
        sanitise(text),
        _WIDTH,
        initial_indent=prefix,
        subsequent_indent=prefix,
        break_long_words=False,
        break_on_hyphens=False,
    )


def _format_value(value: object) -> str:
    """Returns one line, whatever a name holds."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{key}: {_format_value(own)}" for key, own in value.items()) + "}"
    if isinstance(value, list | tuple):
        items = ", ".join(map(_format_value, value))
        return f"[{items}]" if value[1:] else items
    if isinstance(value, str) and not (_PLAIN.fullmatch(value) and yaml.safe_load(value) == value):
        return str(yaml.safe_dump(value, default_style='"', width=math.inf)).strip()
    return str(value)
