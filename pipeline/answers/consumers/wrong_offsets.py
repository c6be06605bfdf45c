"""Warns whoever asks about a group whose coordinator serves a wrong offset, or about its input or its producers."""

from collections.abc import Iterable, Iterator

from pipeline.answers.answer import Fact, Part, Word
from pipeline.answers.copy_tables import CopyTables
from pipeline.answers.logs.partitions import cite_finding
from pipeline.gold.held_advice import list_wrong_offsets, refer_to
from pipeline.report.words import MAX_NAMED


def warn_of_wrong_offsets(copy: CopyTables, name: str, parts: Iterable[Part]) -> Iterator[Part]:
    """Yields the answer about a name, after the warnings that concern it."""
    findings = list_wrong_offsets(copy.findings)
    groups = {name}
    if findings and name in copy.ids:
        groups.update(copy.ids.find_applications([name])[name].group_ids)
    of_groups = [row for row in findings if row.group_id in groups]
    of_input = [row for row in findings if name in (row.topic, row.partition_name)]
    for finding in (of_groups or of_input)[:MAX_NAMED]:
        yield cite_finding(Word.WARNING, finding)
    for finding in {row.group_id: row for row in (of_groups or of_input)[:MAX_NAMED]}.values():
        yield refer_to(finding)
    # Any other step or remedy for the application could restart it.
    yield from (part for part in parts if isinstance(part, Fact) or not of_groups)
