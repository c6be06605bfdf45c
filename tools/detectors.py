"""Makes the manual's page of each detector from its docstring, and the overview of all detectors."""

import re
from itertools import takewhile

from jobs import explain
from pipeline.applications.by_position.consumers.classes import MOVED
from pipeline.detect.common.detector import FindingClass
from pipeline.detect.fencing_storm import ID_REUSE_RACE
from pipeline.detect.served_offset import POSSIBLY_USED
from pipeline.gold.registry.mirror import MISSING_START
from pipeline.gold.registry.pages import CLASSES, PAGES
from pipeline.model.finding import CRITICAL, MAJOR, PROVEN, format_certainty
from pipeline.replay.known_defects import read_defects

PARTS = ("Promise", "Rule", "Normal", "Refuted by")
# Each major finding of these classes has an assumption that nothing settles.
# `tests/architecture/test_failing_classes.py` looks in the source for others.
_UNPROVEN_WHEN_MAJOR = (ID_REUSE_RACE, MOVED, POSSIBLY_USED, MISSING_START)
_OVERVIEW = """\
# Detectors

A detector looks for one kind of fault. Each finding names its detector by a code, and one of the detector's cases by a
class, as in `hanging_transaction/orphan_producer`. Give either name to `explain` to read its rule in a terminal.

## Classes that can fail a run

By default, a finding [fails a run](../reference/gate.md#what-fails) if it is proven and at least major. Only the
following classes can be both. Your own [record rules](../reference/record-rules.md) can fail a run too.

| Code | What it finds | Classes that can fail a run |
|---|---|---|
{failing}

The pages of these detectors also list their other classes. Some of those can make the verdict unknown (exit code 3).

Six classes of `application_offsets` and `consumer_history` are about input that a group has not read.
[Unread input](../reference/application-checks.md#unread-input) explains them together.

## Detectors that only warn or inform

These fail a run only if you lower the gate's thresholds.

| Code | What it finds |
|---|---|
{others}

## How to read a detector's page

* **Promise** is the guarantee that the detector checks.
* **Rule** says when the detector reports a finding. Each class has its possible
  [severities and its highest certainty](../concepts/how-it-works.md#finding) in brackets. An open
  [assumption](../reference/assumptions.md) lowers that certainty.
* **Normal** lists what looks similar, but is not a fault.
* **Refuted by** says what would show that a finding is wrong.
* **Defects that can cause it** links to known defects of Kafka and their fixes, if there are any.
  A finding does not prove a defect.
"""


def render_overview() -> str:
    failing, others = [], []
    for code, text in PAGES.items():
        row = f"| [`{code}`]({code}.md) | {explain.get_first_sentence(text)} |"
        if names := [f"`{entry.name}`" for entry in CLASSES[code] if _can_fail_run(entry)]:
            failing.append(f"{row} {', '.join(names)} |")
        else:
            others.append(row)
    return _OVERVIEW.format(failing="\n".join(failing), others="\n".join(others))


def _can_fail_run(entry: FindingClass) -> bool:
    is_severe = CRITICAL in entry.severities or MAJOR in entry.severities
    return is_severe and entry.certainty == PROVEN and entry not in _UNPROVEN_WHEN_MAJOR


def render_page(code: str, text: str) -> str:
    """Returns a detector's page, given the text that `explain` prints.

    Raises:
        ValueError: a part of the docstring is missing.
    """
    first, *paragraphs = text.split("\n\n")
    title, _, summary = first.partition(": ")
    if title.strip("`") != code:
        raise ValueError(f"the docstring of {code} does not begin with its name and a colon")
    parts = {name: _find_part(name, paragraphs, code) for name in PARTS}
    parts["Rule"] = _add_classes(parts["Rule"], code)
    if defects := _list_defects(code):
        parts["Defects that can cause it"] = defects
    lines = [f"# {code}", "", _capitalise(_join_lines(summary)), ""]
    for name, part in parts.items():
        lines += [f"## {name}", "", part, ""]
    return "\n".join(lines)


def _add_classes(rule: str, code: str) -> str:
    """Adds the severity and certainty to the list item of each class. A class without an item gets its `meaning`."""
    new_items = []
    for entry in CLASSES[code]:
        opening = f"* `{entry.name}`:"
        certainty = format_certainty(entry.certainty)
        rated = f"* `{entry.name}` ({' or '.join(entry.severities)}; {certainty}):"
        if opening in rule:
            rule = rule.replace(opening, rated, 1)
        else:
            new_items.append(f"{rated} {entry.meaning}")
    return "\n".join([rule, "", *new_items]).rstrip()


def _list_defects(code: str) -> str:
    """Links to the known defects, with one line for all classes that have the same ones."""
    names_by_links: dict[str, list[str]] = {}
    for entry in CLASSES[code]:
        links = ", ".join(
            f"[{defect.id}](../reference/defects.md#{defect.id.lower()})"
            for defect in read_defects().values()
            if f"{code}/{entry.name}" in defect.classes
        )
        if links:
            names_by_links.setdefault(links, []).append(f"`{entry.name}`")
    return "\n".join(f"* {', '.join(names)}: {links}" for links, names in names_by_links.items())


def _find_part(name: str, paragraphs: list[str], code: str) -> str:
    """The paragraphs from one that begins with a name up to the next part. What stands between name and colon stays."""
    starts = tuple(f"{part}{mark}" for part in (*PARTS, "Known defects") for mark in ":,")
    for index, paragraph in enumerate(paragraphs):
        if match := re.match(rf"{name}(, [^:]*)?: ", paragraph):
            later = takewhile(lambda text: not text.startswith(starts), paragraphs[index + 1 :])
            rest = "\n\n".join(map(_format_paragraph, (paragraph[match.end() :], *later)))
            return _capitalise(f"{match[1][2:]}: {rest}" if match[1] else rest)
    raise ValueError(f"the docstring of {code} has no paragraph that begins with {name}:")


def _format_paragraph(text: str) -> str:
    opening, *items = map(_join_lines, text.split("\n* "))
    return "\n* ".join([opening + "\n", *items]).strip()


def _join_lines(text: str) -> str:
    return " ".join(text.split())


def _capitalise(text: str) -> str:
    return text[:1].upper() + text[1:]
