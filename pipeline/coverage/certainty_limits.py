"""Limits the certainty of findings by the kind of input that they come from.

A dump text may have been cut or edited, and its checksums cannot be verified again:
nothing from it is `proven`. An export holds no batch headers and no markers, and may lack records.

`proven_if_complete` is for these inputs alone: where checkpoints show that history was cut, a detector reports nothing
that the missing part could explain.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator

from pipeline.coverage.segments import Unreadable
from pipeline.inputs.inventory import LOG, TEXT, Plan
from pipeline.model.text import format_count
from pipeline.wire.altered import is_altered
from pipeline.wire.batch import is_not_judged, is_read_failure
from pipeline.wire.dump_text.reader import EDITED, ELIDED, NO_LOG, OTHER_TOOL
from schemas.gold import CERTAINTIES

TEXT_REASONS = (EDITED, ELIDED, OTHER_TOOL, "bad_record", "no_offsets", NO_LOG)
"""With these reasons, the detail in `Plan.unread` completes the sentence "The file holds ..."."""
NAMED = 5
"""So many unjudged files are named for each reason."""


def describe_unread(plan: Plan, unreadable: Iterable[Unreadable] = ()) -> list[str]:
    """Returns a sentence for each input that was unreadable or has lines that prevent a verdict.

    Files that were altered in the same way share one sentence.
    """
    altered: dict[str, set[str]] = defaultdict(set)
    not_judged: dict[str, dict[str, list[str]]] = defaultdict(lambda: defaultdict(list))
    failures = set()
    for row in unreadable:
        if is_altered(row.reason):
            altered[row.explanation].add(row.file)
        elif is_not_judged(row.reason):
            not_judged[row.reason][row.file].append(row.explanation)
        elif is_read_failure(row.reason):
            failures.add(f"{row.file} could not be read: {row.explanation}")
    others = sorted(failures)
    for skipped in plan.unread:
        if is_altered(skipped.reason):
            altered[skipped.detail].add(skipped.name)
        else:
            verb = "holds" if skipped.reason in TEXT_REASONS else "could not be read:"
            others.append(f"{skipped.name} {verb} {skipped.detail}")
    return [
        *(_describe_altered(cause, sorted(names)) for cause, names in sorted(altered.items())),
        *(words for files in not_judged.values() for words in _describe_not_judged(files)),
        *others,
    ]


def find_altered_dirs(plan: Plan, unreadable: Iterable[Unreadable]) -> set[str]:
    """Finds log directories with an altered file. Other damage in them has the same cause."""
    altered = {row.replica_id for row in unreadable if is_altered(row.reason)}
    return {replica.log_dir_path for replica in plan.replicas if replica.replica_id in altered}


def _describe_altered(cause: str, names: list[str]) -> str:
    if len(names) == 1:
        return f"{names[0]} is {cause}"
    return f"each of {len(names):,} files ({names[0]} is the first) is {cause}"


def _describe_not_judged(files: dict[str, list[str]]) -> Iterator[str]:
    """Names the first files with content that is too large or too new to be judged, and counts the others."""
    for name, explanations in sorted(files.items())[:NAMED]:
        more = len(explanations) - 1
        rest = f", and {format_count(more, 'more place')} like it" if more else ""
        yield f"{name} holds data that is not judged: {explanations[0]}{rest}"
    if len(files) > NAMED:
        yield f"{format_count(len(files) - NAMED, 'more file')} not judged for the same reason"


def max_certainty_by_copy(plan: Plan) -> dict[int, str]:
    """Returns the highest certainty that findings can have, for each copy that includes a text or an export."""
    edited = {skipped.name for skipped in plan.unread if skipped.reason == EDITED}
    ceilings: dict[int, str] = {}
    for replica in plan.replicas:
        if replica.source == LOG:
            continue
        is_edited = replica.source == TEXT and replica.name in edited
        certainty = "suspicion" if is_edited else "proven_if_complete"
        ceilings[replica.copy] = cap_certainty(certainty, ceilings.get(replica.copy))
    return ceilings


def cap_certainty(certainty: str, ceiling: str | None) -> str:
    """Returns the weaker of two certainties."""
    return max(certainty, ceiling or certainty, key=CERTAINTIES.index)
