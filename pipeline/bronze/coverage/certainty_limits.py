"""Names the inputs that limit what a run can prove: exports, edited texts, and files that could not be read.

`pipeline.gold.certainty.decision` says how certain a finding from an export or an edited text can be.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import PurePosixPath

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind
from pipeline.bronze.coverage.files.segments import Unreadable
from pipeline.bronze.inputs.input_check import describe_missing_logs
from pipeline.bronze.inputs.inventory import EXPORT, Plan, Skipped, TextKind
from pipeline.model.text import format_count
from pipeline.wire.altered import is_altered
from pipeline.wire.batch import MISSING_LINES, is_not_judged, is_read_failure
from pipeline.wire.dump_text.section import (
    EDITED,
    ELIDED,
    GARBLED,
    LOST_LETTERS,
    NO_DECODER,
    NO_LOG,
    OTHER_TOOL,
    TOOL_FAILED,
)
from pipeline.wire.log_dir import parse_file, parse_name

TEXT_REASONS = (
    EDITED,
    ELIDED,
    GARBLED,
    TOOL_FAILED,
    NO_DECODER,
    LOST_LETTERS,
    OTHER_TOOL,
    "bad_record",
    "no_offsets",
    NO_LOG,
)
"""With these reasons, the detail in `Plan.unread` completes the sentence "The file holds ..."."""
CHANGED_TEXTS = (EDITED, LOST_LETTERS)
"""With these reasons, a text gives only suspicions."""
NAMED = 5
"""So many unjudged files are named for each reason."""
_KINDS: dict[TextKind | None, DoubtKind] = {
    TextKind.FLAWED_DUMP: DoubtKind.NEEDS_DUMP,
    TextKind.TOOL_TABLE: DoubtKind.TOOL_TABLE,
}


def list_unread(plan: Plan, unreadable: Iterable[Unreadable] = ()) -> list[Doubt]:
    """Returns a doubt for each input that was unreadable or has lines that prevent a verdict.

    Files that were altered in the same way share one doubt.
    """
    altered: dict[str, set[str]] = defaultdict(set)
    not_judged: dict[str, dict[str, list[Unreadable]]] = defaultdict(lambda: defaultdict(list))
    failures: dict[str, str] = {}
    keys = {replica.replica_id: (replica.topic, replica.partition) for replica in plan.replicas}
    partitions: dict[str, set[tuple[str, int]]] = defaultdict(set)
    for row in unreadable:
        if row.replica_id in keys:
            partitions[row.file].add(keys[row.replica_id])
        if is_altered(row.reason):
            altered[row.explanation].add(row.file)
        elif is_not_judged(row.reason):
            not_judged[row.reason][row.file].append(row)
        elif is_read_failure(row.reason):
            failures[f"{row.file} could not be read: {row.explanation}"] = row.file
    others = [(DoubtKind.UNREAD_FILE, text, [file]) for text, file in sorted(failures.items())]
    input_partitions = set(keys.values())
    for skipped in plan.unread:
        partitions[skipped.name].update(_locate(skipped, plan, input_partitions))
        if is_altered(skipped.reason):
            altered[skipped.detail].add(skipped.name)
        else:
            verb = "holds" if skipped.reason in TEXT_REASONS else "could not be read:"
            kind = _KINDS.get(skipped.text_kind, DoubtKind.UNREAD_FILE)
            others.append((kind, f"{skipped.name} {verb} {skipped.detail}", [skipped.name]))
    if holes := not_judged.pop(MISSING_LINES, None):
        others += [
            (DoubtKind.NEEDS_DUMP, *row) for row in _describe_not_judged(holes, "has a gap at")
        ]
    shared = [
        *(_describe_altered(cause, sorted(names)) for cause, names in sorted(altered.items())),
        *(described for files in not_judged.values() for described in _describe_not_judged(files)),
    ]
    return [
        Doubt(kind, text, frozenset(key for file in files for key in partitions[file]))
        for kind, text, files in [*((DoubtKind.UNREAD_FILE, *row) for row in shared), *others]
    ]


def explain_missing_logs(plan: Plan) -> Doubt:
    """Returns the doubt about an input without any log."""
    text_kind = plan.skipped[0].text_kind if len(plan.skipped) == 1 else None
    return Doubt(_KINDS.get(text_kind, DoubtKind.NO_LOG), describe_missing_logs(plan))


def _locate(
    file: Skipped, plan: Plan, input_partitions: set[tuple[str, int]]
) -> list[tuple[str, int]]:
    """Returns the partitions of a flawed dump text, or the partition in whose folder a file lies."""
    if file.reason in (EDITED, ELIDED, NO_DECODER, "bad_record") and (
        shown := plan.list_replicas_of_text(file.name)
    ):
        return [(log.topic, log.partition) for log in shown]
    path = PurePosixPath(file.name)
    if folder := parse_name(path.name):
        return [(folder.topic, folder.partition)]
    # The name of a log directory, such as `broker-1`, can look like that of a partition.
    folder = parse_name(path.parent.name)
    if folder and (parse_file(path.name) or (folder.topic, folder.partition) in input_partitions):
        return [(folder.topic, folder.partition)]
    return []


def find_altered_dirs(plan: Plan, unreadable: Iterable[Unreadable]) -> set[str]:
    """Finds log directories with an altered file. Other damage in them has the same cause."""
    altered = {row.replica_id for row in unreadable if is_altered(row.reason)}
    return {replica.log_dir_path for replica in plan.replicas if replica.replica_id in altered}


def _describe_altered(cause: str, names: list[str]) -> tuple[str, list[str]]:
    if len(names) == 1:
        return f"{names[0]} is {cause}", names
    return f"each of {len(names):,} files ({names[0]} is the first) is {cause}", names


def _describe_not_judged(
    files: dict[str, list[Unreadable]], verb: str = "holds data that the audit cannot check:"
) -> Iterator[tuple[str, list[str]]]:
    """Names the first files with content that is too large, too new or missing, and counts the others.

    Each sentence comes with the files that it is about.
    """
    names = sorted(files)
    for name in names[:NAMED]:
        more = sum(row.place_count for row in files[name]) - 1
        rest = f", and {format_count(more, 'more place')} like it" if more else ""
        yield f"{name} {verb} {files[name][0].explanation}{rest}", [name]
    if others := names[NAMED:]:
        more_files = format_count(len(others), "more file")
        yield f"{more_files} could not be checked for the same reason", others


def find_exported_copies(plan: Plan) -> set[int]:
    """Returns the copies that have an export of records."""
    return {log.copy for log in plan.replicas if log.source == EXPORT}


def find_edited_copies(plan: Plan) -> set[int]:
    """Returns the copies that have a dump text which was edited, or in which two names may look alike."""
    edited = {skipped.name for skipped in plan.unread if skipped.reason in CHANGED_TEXTS}
    return {log.copy for name in edited for log in plan.list_replicas_of_text(name)}


def find_unreliable_copies(plan: Plan) -> set[int]:
    """Returns the copies of both kinds. No finding of theirs is proven."""
    return find_exported_copies(plan) | find_edited_copies(plan)
