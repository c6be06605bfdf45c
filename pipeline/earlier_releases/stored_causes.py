"""Says which of the causes that earlier releases have stored may be wrong. The first later run decides those again.

Releases up to 1.4 believed the counts of a commit, took a DELETE without a predicate for one of all rows, and ignored
gaps in the history. They stored operations only as text, so this module has to know their wording.
Release 1.5 took the change with the highest version for the newest one.
"""

import re
from collections.abc import Sequence

from pipeline.applications.by_id.read.tables.table_history import Removal, TableHistory, Versions
from pipeline.model.delivery import Delivery
from pipeline.settings.applications import DeclaredApplication, is_continued_by

CAUSE_VERSION = 2
_GUESSED = "(?:DELETE without a condition|an unnamed operation) in version "


def has_outdated_causes(row: Delivery) -> bool:
    return row.cause_version is None and bool(
        row.lost_count or row.removed_count or row.older_rows_removed
    )


def has_losses_by_highest_version(row: Delivery, entry: DeclaredApplication) -> bool:
    if not (entry.version and row.lost_count) or (row.cause_version or 0) > 1:
        return False
    without_version = entry.model_copy(update={"version": None})
    return not is_continued_by(row.declaration, without_version.format_declaration())


def list_overlooked(removals: Sequence[Removal], versions: Versions | None) -> list[Removal]:
    """Returns those that such a release did not count when it decided these versions of the tables."""
    return [
        removal
        for removal in removals
        if not removal.is_reported and not (versions and removal.follows(versions))
    ]


def make_guess_pattern(history: TableHistory) -> str:
    """Matches the stored operations that were called a replacement, unless the history confirms that."""
    confirmed = (removal.version for removal in history.removals if removal.is_replacement)
    return _GUESSED + "".join(rf"(?!{version}\b)" for version in confirmed)


def is_replacement_refuted(operations: str, history: TableHistory, versions: Versions) -> bool:
    """Whether the history still has a commit that was called a replacement, and had no real one by then."""
    guessed_versions = set(map(int, re.findall(rf"{_GUESSED}(\d+)", operations)))
    older = [removal for removal in history.removals if not removal.follows(versions)]
    has_replacement = any(removal.is_replacement for removal in older)
    return not has_replacement and any(removal.version in guessed_versions for removal in older)
