"""Checks copies that earlier versions fetched, because those versions could report an incomplete copy as complete.

Those versions took an empty answer for the end of a log, and did not ask for the topics that the internal topics name.
Their notes have no `FetchedLog.end_offset`. What such a copy lacks becomes a failure in its notes.
"""

from dataclasses import replace

from pipeline.bronze.inputs.fetch_notes import LOG_STATE, Failure, FetchNotes
from pipeline.bronze.inputs.file_tasks import SHARE_COST, map_files
from pipeline.bronze.inputs.input_scanner import InputScanner, ListedPartition
from pipeline.bronze.inputs.inventory import ListedFile, LogDir, Skipped
from pipeline.bronze.inputs.named_topics import read_named_topics
from pipeline.settings.patterns import fits
from pipeline.storage.files import describe_error, open_input
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

STOPPED_EARLY = (
    "an earlier version of fetch stopped before the end of the log. The next fetch repairs the copy"
)
_UNLISTED = (
    "the cluster did not list it, although a transaction or a consumer group used it. Either it "
    "was deleted, or an ACL hides it. The next fetch finds out which"
)
_SHARE_BYTES = 4 << 20


def verify_fetches(scanner: InputScanner, log_dirs: dict[str, LogDir]) -> None:
    """Replaces each entry of `log_dirs` that lacks something."""
    for path, log_dir in log_dirs.items():
        if not (notes := log_dir.fetch):
            continue
        folders = [
            folder
            for folder in scanner.partitions.values()
            if folder.log_dir == path
            and (log := notes.get_log(folder.topic, folder.partition))
            and log.end_offset is None
        ]
        failures = _find_short_logs(scanner, log_dir, folders)
        if log_dir.visit and log_dir.visit.notes:  # Their only note was about DENY rules.
            failures += _find_unlisted_topics(scanner, notes, folders)
        if failures:
            log_dirs[path] = _add_failures(log_dir, notes, failures)


def _find_short_logs(
    scanner: InputScanner, log_dir: LogDir, folders: list[ListedPartition]
) -> list[Failure]:
    """The checkpoint says where the copy of a log ends. `fetched.json` and the visit say where it should end."""
    ends = scanner.read_each(folders, LOG_STATE)
    failures = []
    examined = log_dir.visit.examined if log_dir.visit else {}
    for folder in folders:
        topic = folder.topic
        number = folder.partition
        noted_end = max(ends[folder.path] or 0, examined.get(topic, {}).get(number, 0))
        if (end := log_dir.high_watermarks.get((topic, number), noted_end)) < noted_end:
            detail = f"the copy ends at offset {end}, but the log ended at offset {noted_end}"
            failures.append(
                Failure(topic=topic, partition=number, cause=STOPPED_EARLY, detail=detail)
            )
    return failures


def _find_unlisted_topics(
    scanner: InputScanner, notes: FetchNotes, folders: list[ListedPartition]
) -> list[Failure]:
    segments = [
        (folder.topic, file)
        for folder in folders
        if folder.topic in (TXN_TOPIC, OFFSETS_TOPIC)
        for name, file in folder.files.items()
        if name.endswith(".log") and file.size
    ]
    topics: set[str] = set()
    for result in map_files(
        _read_topics,
        segments,
        lambda segment: segment[1].size * SHARE_COST // _SHARE_BYTES,
        lambda segment: segment[1].path,
    ):
        if isinstance(result, Skipped):
            scanner.unread.append(result)
        else:
            topics |= result
    topics -= {*notes.partition_counts, *(failure.topic for failure in notes.failures)}
    return [
        Failure(topic=topic, partition=None, cause=_UNLISTED)
        for topic in sorted(topics)
        if fits(topic, notes.topics or "*")
    ]


def _read_topics(segment: tuple[str, ListedFile]) -> set[str] | Skipped:
    internal_topic, file = segment
    try:
        with open_input(file.path) as opened:
            return read_named_topics(internal_topic, opened)
    except OSError as error:
        return Skipped(file.name, *describe_error(error))


def _add_failures(log_dir: LogDir, notes: FetchNotes, failures: list[Failure]) -> LogDir:
    """Returns the directory as a fetch leaves it that has noticed the failures itself."""
    assert log_dir.manifest is not None
    failed = {(failure.topic, failure.partition) for failure in failures}
    changes = {
        "logs": {
            topic: {number: log for number, log in logs.items() if (topic, number) not in failed}
            for topic, logs in notes.logs.items()
        },
        "failures": [*notes.failures, *failures],
        "are_coordinators_idle": notes.are_coordinators_idle
        and all(failure.topic != TXN_TOPIC for failure in failures),
    }
    return replace(
        log_dir,
        manifest=log_dir.manifest.model_copy(update={"fetch": notes.model_copy(update=changes)}),
        high_watermarks={
            key: end for key, end in log_dir.high_watermarks.items() if key not in failed
        },
    )
