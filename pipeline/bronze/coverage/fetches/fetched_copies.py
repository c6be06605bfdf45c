"""Says what a fetched copy lacks, on purpose or not."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind, flatten_partitions
from pipeline.bronze.inputs.fetch_notes import (
    Failure,
    FetchedLog,
    FetchNotes,
    describe_lagging_replicas,
)
from pipeline.bronze.inputs.inventory import Plan
from pipeline.earlier_releases.sentences import count_lagging_replicas
from pipeline.model.advice import USE_TOPIC_SCOPE
from pipeline.model.summary import FetchCoverage
from pipeline.model.text import format_count, join_first, plural, sanitise
from pipeline.settings.patterns import fits
from pipeline.wire.sidecars.visit_file import Visit
from schemas.codes import INTERNAL_TOPICS

_NAMED = 5
_REMOVED = "the folder of its broker is not in the copy"
THROTTLED = (
    "a broker throttled the fetch. Its quota may also have slowed applications with the same user or client.id. "
    "Set --max-bytes-per-second well below the quota, or give the audit its own user and client.id"
)
_CHANGES = {
    "truncated": "the log was truncated since the last fetch, so records that consumers could read before are gone",
    "re-created": "the topic was deleted and created again since the last fetch",
    "compacted": "compaction has changed the log beyond the offset at which the last fetch ended",
    "doubled": "the copy had doubled in size, and may have held records that compaction has removed",
    "outdated": "an earlier finding or --read-all needed the aborted transactions that the brokers list now",
}


def list_notes(plan: Plan, copy: int | None = None) -> list[FetchNotes]:
    """Returns the notes of the fetched log directories, of one copy or of all."""
    return [disk.fetch for disk in plan.log_dirs if disk.fetch and copy in (None, disk.copy)]


def is_fetched(plan: Plan) -> bool:
    """Whether the whole input came over the protocol."""
    return 0 < len(list_notes(plan)) == len(plan.log_dirs)


def find_partition_counts(notes: Sequence[FetchNotes]) -> dict[str, int]:
    """Returns the number of partitions of each topic, as the cluster told it."""
    return {topic: count for note in notes for topic, count in note.partition_counts.items()}


def summarise_fetch(plan: Plan) -> FetchCoverage:
    """Returns the entries of a fetched copy for `coverage` in the summary."""
    if not (notes := list_notes(plan)):
        return {}
    ends_ms = (disk.manifest.finished_ms or 0 for disk in plan.log_dirs if disk.manifest)
    return {
        "fetched": list(describe_fetch(notes)),
        "fetch_warnings": list(describe_fetch(notes, with_routine=False)),
        "fetch_started_ms": min(
            disk.manifest.started_ms for disk in plan.log_dirs if disk.manifest
        ),
        "fetched_ms": max(ends_ms),
        "fetch_limits": list_limits(notes, (disk.visit for disk in plan.log_dirs if disk.visit)),
        "unread_settings": sorted(
            {sanitise(text) for note in notes if note.is_topic_scope for text in note.limits}
        ),
    }


def list_limits(notes: Sequence[FetchNotes], visits: Iterable[Visit]) -> list[str]:
    """Returns what the cluster did not show, although the verdict does not depend on it."""
    texts = [_complete_note(text, notes) for visit in visits for text in visit.list_notes()]
    # A team needs no permission to read settings, so only the details mention them.
    texts += [text for note in notes if not note.is_topic_scope for text in note.limits]
    return list(dict.fromkeys(map(sanitise, texts)))


def _complete_note(text: str, notes: Sequence[FetchNotes]) -> str:
    if (count := count_lagging_replicas(text)) is None:
        return text
    brokers = (
        broker for *_, log in _list_logs(notes) for broker in set(log.replicas) - set(log.isr)
    )
    return describe_lagging_replicas(count, brokers)


def list_failures(notes: Sequence[FetchNotes], topics: str | None = None) -> Iterator[Doubt]:
    """Yields one doubt for each cause. Of the user topics, only those that fit `topics` count."""
    failures = {failure for note in notes for failure in note.failures}
    known = {(failure.topic, failure.partition) for failure in failures}
    known.update((topic, number) for topic, number, _ in _list_logs(notes))
    failures.update(
        Failure(topic=topic, partition=number, cause=_REMOVED)
        for topic, count in find_partition_counts(notes).items()
        for number in range(count)
        if (topic, number) not in known
    )
    by_cause: dict[tuple[str, str], dict[str, list[int]]] = defaultdict(lambda: defaultdict(list))
    for failure in failures:
        if failure.topic in INTERNAL_TOPICS or fits(failure.topic, topics or "*"):
            numbers = by_cause[failure.cause, failure.detail][failure.topic]
            numbers += [] if failure.partition is None else [failure.partition]
    denied = {row.cause for row in failures if row.is_denied and row.topic in INTERNAL_TOPICS}
    for (cause, detail), partitions in sorted(by_cause.items()):
        names = [name_partitions(*item) for item in sorted(partitions.items())]
        message = f"{_join(names)} could not be fetched: {cause}"
        if detail:
            message += f" ({detail})"
        if cause in denied:
            message += f". {USE_TOPIC_SCOPE}"
        yield Doubt(DoubtKind.FETCH_FAILED, message, flatten_partitions(partitions))


def describe_fetch(notes: Sequence[FetchNotes], *, with_routine: bool = True) -> Iterator[str]:
    """Yields what was left out on purpose, and what had happened since the last fetch."""
    if not (topics := find_partition_counts(notes)):
        return
    count = len(topics.keys() - INTERNAL_TOPICS)
    patterns = ",".join(sorted({note.topics for note in notes if note.topics}))
    fitting = f" and that {plural(count, 'matches', 'match')} {patterns}" if patterns else ""
    if (with_routine or patterns) and not any(note.is_topic_scope for note in notes):
        yield f"{format_count(count, 'topic')} that the Kafka user has permission to describe{fitting}"
    logs = sorted(_list_logs(notes), key=lambda entry: entry[:2])
    for cut, words in (
        ("since", "because of --since"),
        ("tiered", "because --tiered-storage was not given"),
    ):
        if names := [
            f"{topic}-{number} before offset {log.start_offset}"
            for topic, number, log in logs
            if log.cut == cut
        ]:
            yield f"left out {words}: {_join(names)}"
    for change, words in _CHANGES.items():
        if not with_routine and change != "truncated":
            continue
        if names := [f"{topic}-{number}" for topic, number, log in logs if log.change == change]:
            yield f"{_join(names)}: {words}. Each of these partitions was fetched again"
    if any(note.is_throttled for note in notes):
        yield THROTTLED


def _list_logs(notes: Sequence[FetchNotes]) -> Iterator[tuple[str, int, FetchedLog]]:
    for note in notes:
        for topic, logs in note.logs.items():
            yield from ((topic, number, log) for number, log in logs.items())


def name_partitions(topic: str, numbers: list[int]) -> str:
    if len(numbers) > 1:
        return f"{len(numbers):,} partitions of {topic}"
    return f"{topic}-{numbers[0]}" if numbers else topic


def _join(names: list[str]) -> str:
    return join_first(list(dict.fromkeys(names)), _NAMED)
