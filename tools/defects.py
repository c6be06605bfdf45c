"""Makes the manual's page of known defects, and the README's row that counts them."""

import re
from collections import Counter
from itertools import groupby

from pipeline.answers.errors.defects import describe_detection, list_sections
from pipeline.replay.known_defects import (
    Defect,
    Detection,
    Upgrade,
    list_upgrades,
    read_defects,
    warn_of_version_2,
)

_README_LINE = re.compile(r"^We list \d+ \[defects of Kafka\].*", re.MULTILINE)
_HEAD = """\
# Known defects of Kafka

This page lists defects of Kafka and its clients that break exactly-once processing. For each, it says which releases
have it, and whether the audit finds its effect. The list is not complete, and a vendor's build may have further fixes.

The command `explain` also names the findings that can show a defect. Give it a ticket, or a line from a broker's log:

```
./spark-submit.sh explain KAFKA-17507
```

If you audit with `--kafka-version`, [the reports](report.md#known-defects-of-your-release) list the defects that your
brokers may have.

## Choose a release

If **Affected** has no "since", the first affected release is not known.

**Fixed in** names the first releases with a fix, and these may have other defects. So follow the line **Upgrade**.
If it names several releases, choose the next one above yours. Each is the newest known patch of its branch. The line
also names all listed defects that you can gain by moving there from an affected release. A later branch can add
others. With `--kafka-version`, the reports compare with your own release.

The advice of a finding names no upgrade below the release that the logs prove or that you have given. If the brokers
already have a fix, it says so.

The same holds for a move to `transaction.version` 2. {version_2}

## Overview

{count} were reproduced. {results}.
The rules were adjusted to these recordings, so [unseen cases score lower](tested.md#scores-on-unseen-cases).

* **Reproduced** names the unmodified release on which the defect was made to happen. Its recording is in
  `tests/defects`. For the other defects, "should find it" is only deduced from the audit's rules.
* **Byteman** held a thread in some recordings, to make a race happen. It changed no value.
* **With a declaration** means that you must [declare the application](../guides/declared-applications.md), because
  only its output shows the harm.

The audit reports an effect, such as a hang or a lost record. A finding does not prove which defect caused it.
"Finds it" does not mean that the run fails. Several of these findings are unproven, minor or `info`."""


def render_page() -> str:
    defects = read_defects().values()
    count = f"{len(_list_reproduced())} of the {len(defects)} defects"
    lines = [_HEAD.format(count=count, results=_count_results(), version_2=warn_of_version_2())]
    lines += _render_overview()
    for defect in defects:
        lines += ["", f"## {defect.id}", "", defect.effect, ""]
        lines += [f"* **{label}**: {text}" for label, text in _list_page_sections(defect).items()]
    return "\n".join(lines) + "\n"


def update_readme(text: str) -> str:
    found, declared = _count_found()
    line = (
        f"We list {len(read_defects())} [defects of Kafka](docs/reference/defects.md), and reproduced "
        f"{len(_list_reproduced())} of them. The audit finds {found}. For {declared}, you must describe your "
        "application in the settings."
    )
    text, count = _README_LINE.subn(line, text)
    if count != 1:
        raise ValueError("README.md must have one line that counts the defects of Kafka")
    return text


def _list_reproduced() -> list[Defect]:
    return [defect for defect in read_defects().values() if defect.reproduced]


def _count_found() -> tuple[int, int]:
    """Returns how many of the reproduced defects the audit finds, and how many of those need a declaration."""
    counts = Counter(defect.audit for defect in _list_reproduced())
    declared = counts[Detection.FINDS_WITH_DECLARATION]
    return counts[Detection.FINDS] + declared, declared


def _count_results() -> str:
    found, declared = _count_found()
    return f"The audit finds {found}, of which {declared} need a declaration"


def _render_overview() -> list[str]:
    """Returns a list of defects for each result of the audit. The tested results come first."""
    defects = sorted(
        read_defects().values(),
        key=lambda defect: (not defect.reproduced, list(Detection).index(defect.audit)),
    )
    lines = []
    for detection, members in groupby(defects, describe_detection):
        lines += ["", f"### The audit {detection}", ""]
        lines += [f"* {_link(defect)} ({defect.component}): {defect.title}" for defect in members]
    return lines


def _list_page_sections(defect: Defect) -> dict[str, str]:
    """Returns the paragraphs of `explain`, without the effect, the findings, and what the page says elsewhere."""
    sections = list_sections(defect)
    del sections["Effect"]
    sections.pop("Findings that can show it", None)
    since = f", since {defect.introduced}" if defect.introduced else ""
    condition = f", only with {defect.only_with}" if defect.only_with else ""
    sections["Affected"] = f"{defect.component}{since}{condition}."
    if upgrades := list_upgrades(defect):
        sections["Upgrade"] = f"Choose {', or '.join(map(_describe_upgrade, upgrades))}."
    if not defect.reproduced and not defect.not_reproduced:
        del sections["Reproduced"]
    return sections


def _describe_upgrade(upgrade: Upgrade) -> str:
    gains = ", ".join(
        _link(defect) if defect.fixed else f"{_link(defect)}, which has no known fix"
        for defect in upgrade.gained
    )
    return f"{upgrade.release} (can add {gains})" if gains else upgrade.release


def _link(defect: Defect) -> str:
    return f"[{defect.id}](#{defect.id.lower()})"
