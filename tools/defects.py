"""Makes the manual's page of known defects, and the README's row that counts them."""

from __future__ import annotations

import re
from collections import Counter

from pipeline.answers.errors.defects import FIRST_TRIES, describe_detection, list_sections
from pipeline.replay.known_defects import (
    Defect,
    Detection,
    FirstTry,
    read_defects,
    warn_of_version_2,
)

_README_ROW = re.compile(r"^\| .*\(docs/reference/defects\.md\).*$", re.MULTILINE)
_HEAD = """\
# Known defects of Kafka

This page lists defects of Kafka and its clients that break exactly-once processing. For each, it says which releases
have it, and whether the audit finds its effect. The list is not complete, and a vendor's build may have further fixes.

The command `explain` prints the same entries. Give it a ticket, or a line from a broker's log:

```
./spark-submit.sh explain KAFKA-17507
```

If you audit with `--kafka-version`, [the reports](report.md#known-defects-of-your-release) list the defects that your
brokers may have.

## Choose a release

"Fixed in" names the first releases with a fix, and these may have other defects. So follow the line **Upgrade** of an
entry. It names the newest known patch of the branch, and the listed defects that you can gain by moving there from an
affected release. A later branch can add others. With `--kafka-version`, the reports compare with your own release.

The same holds for a move to `transaction.version` 2. {version_2}

## Overview

{count} were reproduced: {results}.

* **Reproduced** names the unmodified release on which the defect was made to happen. Its recording is in
  `tests/defects`. For the other defects, "should find it" is only deduced from the audit's rules.
* **With a delay** means that Byteman held a thread to make a race happen. It changed no value. The entry says where.
* **With a declaration** means that you must [declare the application](../guides/declared-applications.md), because
  only its output shows the harm.
* **First try** is what release 1.3.0 of the audit reported, before any rule was changed for the recording. That release
  already had rules for some of these defects. The column is empty if that release was not tried.

The audit reports an effect, such as a hang or a lost record. A finding does not prove which defect caused it.
"Found" does not mean that the run fails. Several of these findings are unproven, minor or `info`.

| Defect | What happens | Component | Fixed in | Reproduced | The audit | First try |
|---|---|---|---|---|---|---|"""


def render_page() -> str:
    defects = read_defects().values()
    count = f"{len(_list_reproduced())} of the {len(defects)} defects"
    lines = [
        _HEAD.format(count=count, results=_count_results(), version_2=warn_of_version_2()),
        *map(_render_row, defects),
    ]
    for defect in defects:
        lines += ["", f"## {defect.id}", "", f"{defect.title}.", ""]
        lines += [f"* **{label}**: {text}" for label, text in list_sections(defect).items()]
    return "\n".join(lines) + "\n"


def update_readme(text: str) -> str:
    subject = (
        f"{len(_list_reproduced())} of {len(read_defects())} [known defects of Kafka](docs/reference/defects.md), "
        "reproduced on real releases"
    )
    text, count = _README_ROW.subn(f"| {subject} | {_count_first_tries()} |", text)
    if count != 1:
        raise ValueError(
            "README.md must have one table row that links to docs/reference/defects.md"
        )
    return text


def _list_reproduced() -> list[Defect]:
    return [defect for defect in read_defects().values() if defect.reproduced]


def _count_results() -> str:
    counts = Counter(defect.audit for defect in _list_reproduced())
    return (
        f"{counts[Detection.FINDS]} found, {counts[Detection.FINDS_WITH_DECLARATION]} found with a declaration, and "
        f"{counts[Detection.CANNOT_SEE]} not visible. {_count_first_tries()}"
    )


def _count_first_tries() -> str:
    counts = Counter(
        defect.reproduced.first_try
        for defect in _list_reproduced()
        if defect.reproduced and defect.reproduced.first_try
    )
    return (
        f"At the first try of {counts.total()} of them, "
        f"{counts[FirstTry.FOUND]} found, {counts[FirstTry.FOUND_WITH_DECLARATION]} found with a declaration, "
        f"{counts[FirstTry.PARTLY_FOUND]} found in part, and {counts[FirstTry.MISSED]} missed"
    )


def _describe_release(defect: Defect) -> str:
    recording = defect.reproduced
    if recording is None:
        return "tried without success" if defect.not_reproduced else "no"
    return f"{recording.affected}, with a delay" if recording.delay else recording.affected


def _render_row(defect: Defect) -> str:
    recording = defect.reproduced
    cells = (
        f"[{defect.id}](#{defect.id.lower()})",
        defect.title,
        defect.component,
        f"{defect.fixed_in} (partly)" if defect.remains else defect.fixed_in or "none known",
        _describe_release(defect),
        describe_detection(defect),
        FIRST_TRIES[recording.first_try] if recording and recording.first_try else "",
    )
    return f"| {' | '.join(cells)} |"
