"""`damaged_log`: log files, indexes or snapshots with contents that a broker cannot have written.

Promise: A log holds whole batches with correct checksums, in the order of their offsets (Kafka:
`DefaultRecordBatch.ensureValid`, `LogValidator`).

Rule: The audit checks every batch. It also compares the other files in the partition's folder with the log. A
mismatch of such a file is info if the broker was running or had crashed.
* `crc`: A batch has a wrong checksum.
* `unreadable`: Some bytes do not form a batch.
* `torn_tail`: A segment ends in the middle of a batch. This is info in the newest segment.
* `zero_tail`: A segment ends with zeroes. This is info in the newest segment.
* `segment_overlap`: The offsets of a segment are also in the segment before it.
* `gap_between_segments`: A segment is missing between two others, although the topic was never compacted. This is
  info in a copy of a running broker.
* `index_mismatch`: An entry of `.index` points into the middle of a batch, or at a batch after the entry's offset.
* `timeindex_mismatch`: An entry of `.timeindex` differs from the largest timestamp of its batch.
* `snapshot_mismatch`: An entry of a `.snapshot` does not match the batches before it. This is info if the file may be
  left over from a deleted topic. The audit assumes that for a snapshot before the end of the log, if no segment begins
  at its offset or the log does not have its producer.
* `leader_epoch_mismatch`: A leader epoch begins in the log, but `leader-epoch-checkpoint` lacks it or gives a later
  offset.

Normal: In a copy of a running or killed broker, the newest segment may end in the middle of a batch or with zeroes. The
other files may be older or newer than their log. While the copy is taken, compaction may merge segments and retention
may remove them. The audit accepts the differences between broker versions. If it could not read a file, or the file
changed during the audit, there is no finding and the verdict is unknown. The same holds for damage in a fetched copy
that the fetch did not see in the broker's responses.

Refuted by: Another copy of the same file that is not damaged.
"""

# Tests: `tests/detect/test_damaged_log.py`, `tests/detect/test_poor_copies.py`, `tests/detect/test_plants.py`.

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from operator import attrgetter, itemgetter
from typing import NamedTuple

from pipeline.bronze.coverage.certainty_limits import find_altered_dirs
from pipeline.bronze.coverage.doubts import Doubt, DoubtKind, make_doubt
from pipeline.bronze.coverage.fetches.fetched_copies import is_fetched
from pipeline.bronze.coverage.files.gaps import find_segment_gaps
from pipeline.bronze.coverage.files.segments import Unreadable
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.coverage.report import ReadFiles
from pipeline.bronze.ingest.segment_stats import NOTHING
from pipeline.bronze.inputs.inventory import Replica
from pipeline.detect.common.detector import (
    Detector,
    DetectorCoverage,
    DetectorLifecycle,
    FindingClass,
    Lifetime,
    Need,
)
from pipeline.detect.files.broker_files import (
    REBUILD_INDEXES,
    REBUILD_LEADER_EPOCHS,
    REPLAY_PRODUCERS,
    LogPlace,
    advise_fetching_again,
    describe_distrusted,
    describe_leftovers,
    find_log_places,
)
from pipeline.detect.files.snapshot_check import find_wrong_entries
from pipeline.model.advice import Advice, Case, Step
from pipeline.model.finding import INFO, MAJOR, MINOR, PROVEN, Finding, Place
from pipeline.model.grouping import group_rows
from pipeline.model.premises import Premise
from pipeline.model.text import format_value, plural
from pipeline.replay.index_check import IndexProblem
from pipeline.replay.known_defects import get_defect
from pipeline.silver.broker_versions import find_present
from pipeline.silver.facts import Facts
from pipeline.wire.batch import is_damage, is_read_failure
from schemas.codes import INTERNAL_TOPICS

CODE = "damaged_log"
CRC = FindingClass(CODE, "crc", (MAJOR,), PROVEN, "A batch has a wrong checksum.", rests_on=())
UNREADABLE = FindingClass(
    CODE,
    "unreadable",
    (MAJOR,),
    PROVEN,
    "Some bytes do not form a batch.",
    rests_on=(Premise.PARTITION_NAME,),
)
TORN_TAIL = FindingClass(
    CODE,
    "torn_tail",
    (INFO, MAJOR),
    PROVEN,
    "The last batch is incomplete. This is info in the newest segment.",
    rests_on=(Premise.PARTITION_NAME,),
)
ZERO_TAIL = FindingClass(
    CODE,
    "zero_tail",
    (INFO, MAJOR),
    PROVEN,
    "A segment ends with zeroes. This is info in the newest segment.",
    rests_on=(Premise.PARTITION_NAME,),
)
GAP_BETWEEN_SEGMENTS = FindingClass(
    CODE,
    "gap_between_segments",
    (INFO, MAJOR),
    PROVEN,
    "A segment is missing between two others. This is info in a copy of a running broker.",
    rests_on=(Premise.PARTITION_NAME,),
)
SEGMENT_OVERLAP = FindingClass(
    CODE,
    "segment_overlap",
    (INFO,),
    PROVEN,
    "The offsets of a segment are also in the segment before it.",
    rests_on=(Premise.PARTITION_NAME,),
)
INDEX_MISMATCH = FindingClass(
    CODE,
    "index_mismatch",
    (MAJOR, INFO),
    PROVEN,
    "An entry of `.index` points at no batch. This is info if the broker was running or had crashed.",
    rests_on=(Premise.PARTITION_NAME,),
    advice=Advice("Fetches may begin at the wrong place.", REBUILD_INDEXES),
)
SNAPSHOT_MISMATCH = FindingClass(
    CODE,
    "snapshot_mismatch",
    (MAJOR, INFO),
    PROVEN,
    "A producer snapshot does not match the batches before it. This is info if the broker was running or had "
    "crashed.",
    rests_on=(Premise.WHOLE_FILES, Premise.PARTITION_NAME),
    advice=Advice(
        "After a restart, the broker may accept duplicates or refuse valid batches.",
        REPLAY_PRODUCERS,
    ),
)
LEADER_EPOCH_MISMATCH = FindingClass(
    CODE,
    "leader_epoch_mismatch",
    (MAJOR, INFO),
    PROVEN,
    "The file `leader-epoch-checkpoint` does not match the log. This is info if the broker was running or had "
    "crashed.",
    rests_on=(Premise.PARTITION_NAME,),
    advice=Advice("Followers may truncate their logs at the wrong offset.", REBUILD_LEADER_EPOCHS),
)
TIMEINDEX_MISMATCH = FindingClass(
    CODE,
    "timeindex_mismatch",
    (MINOR, INFO),
    PROVEN,
    "An entry of `.timeindex` does not match its batch. This is info if the broker was running or had crashed.",
    rests_on=(Premise.PARTITION_NAME,),
    advice=Advice(
        "Searches by timestamp may give wrong offsets, and retention may act at the wrong time.",
        REBUILD_INDEXES,
    ),
)
CLASSES = (
    CRC,
    UNREADABLE,
    TORN_TAIL,
    ZERO_TAIL,
    GAP_BETWEEN_SEGMENTS,
    SEGMENT_OVERLAP,
    INDEX_MISMATCH,
    SNAPSHOT_MISMATCH,
    LEADER_EPOCH_MISMATCH,
    TIMEINDEX_MISMATCH,
)
TAILS = ("torn_tail", "zero_tail")
ONLY_ON_DISKS = (
    "offset indexes, time indexes, snapshots and lost segments, which only the brokers' disks show"
)
_TITLES = {
    "crc": "A batch has a wrong checksum",
    "unreadable": "Some bytes cannot be read",
    "torn_tail": "The last entry is incomplete",
    "zero_tail": "The data ends with zeroes",
    "segment_overlap": "Leftover data was skipped",
    "gap_between_segments": "A segment is missing",
}
_FETCH_AGAIN = "Delete the folder of this partition from the copy, and fetch again."
_NORMAL_IN_A_COPY = (
    "This is normal in a copy of a broker that was running or had crashed, and there is then nothing to do. If the "
    "broker was stopped cleanly, or the report says that the copy lacks a part of this log, copy the partition again."
)


class LogFlaw(NamedTuple):
    """An unreadable place, an overlapping segment or a missing segment.

    Attributes:
        is_active: A running broker may have been writing there during the copy.
        is_of_fetch: It is about how a fetch has divided the log into files, in which the broker has no part.
    """

    replica: ReplicaFacts | Replica
    label: str
    file: str
    explanation: str
    is_active: bool
    first_offset: int | None
    last_offset: int | None = None
    position: int = 0
    size_bytes: int = 0
    place_count: int = 1
    is_of_fetch: bool = False


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each damaged place, and for each sidecar that does not fit its log."""
    yield from map(_describe_damage, list_damage(facts, partial(_explain_cause, facts)))
    places = find_log_places(facts)
    yield from _check_files(facts, places)
    yield from _check_snapshots(facts, places)


def _check_snapshots(facts: Facts, places: Mapping[int, LogPlace]) -> Iterator[Finding]:
    """A broker keeps snapshots where segments begin and where it stopped (Kafka: `removeStraySnapshots`)."""
    bases = {(segment.replica_id, segment.base_offset) for segment in facts.segments}
    wrong_entries = group_rows(
        find_wrong_entries(facts, places), attrgetter("replica_id", "end_offset")
    )
    for (replica_id, offset), checks in wrong_entries.items():
        place = places[replica_id]
        check = min(checks, key=attrgetter("producer_id"))
        is_stray = (replica_id, offset) not in bases or any(
            not (row.data or row.marker) for row in checks
        )
        is_leftover = is_stray and offset < place.log_end_offset
        effect = (
            "The file may be left over from an earlier copy, taken before the topic was deleted or the log was "
            "truncated."
            if is_leftover
            else "A broker that starts from this snapshot may accept duplicates or refuse valid batches."
        )
        finding = _describe_mismatch(
            place,
            offset,
            label=SNAPSHOT_MISMATCH.name,
            title=f"The producer snapshot at offset {offset} of {place.name} does not match the log",
            explanation=f"The entry of producer {check.producer_id} is wrong: {check.describe_difference()}. {effect}",
        )
        if is_leftover:
            finding = replace(
                finding,
                severity=INFO,
                advice=Advice(Step("Copy the broker again into an empty folder.")),
            )
        yield replace(finding, producer_id=check.producer_id)


def list_damage(
    facts: ReadFiles, explain_cause: Callable[[Unreadable], str] = lambda row: ""
) -> Iterator[LogFlaw]:
    """Lists unreadable places, overlapping segments and missing segments. `explain_cause` adds to an explanation."""
    planned = {replica.replica_id: replica for replica in facts.plan.replicas}
    described = {replica.replica_id: replica for replica in facts.replicas}
    replicas: dict[int, ReplicaFacts | Replica] = {**planned, **described}
    bases = {segment.segment_id: segment.base_offset for segment in facts.segments}
    # A copy that was cut short, perhaps by a full disk, ends with empty files.
    newest = {
        segment.replica_id: segment.base_offset
        for segment in sorted(facts.segments, key=attrgetter("base_offset"))
        if segment.size_bytes
    }
    altered = find_altered_dirs(facts.plan, facts.unreadable)
    fetched_dirs = {log_dir.path for log_dir in facts.plan.log_dirs if log_dir.fetch}
    unread = {row.file for row in facts.unreadable if is_read_failure(row.reason)}
    for row in facts.unreadable:
        if row.file in unread:
            continue
        # The verdict names files that were altered after the copy; nothing is wrong with their broker.
        if is_damage(row.reason) and planned[row.replica_id].log_dir_path not in altered:
            base = bases.get(row.segment_id)
            after = row.after_offset
            next_offset = row.next_offset
            is_active = base is None or base >= newest.get(row.replica_id, -1)
            yield LogFlaw(
                replica=replicas[row.replica_id],
                label=_classify(row, is_active),
                file=row.file,
                explanation=row.explanation + explain_cause(row),
                is_active=is_active,
                first_offset=base if after is None else after + 1,
                last_offset=None if next_offset is None else next_offset - 1,
                position=row.position,
                size_bytes=row.size_bytes,
                place_count=row.place_count,
            )
    for segment in facts.segments:
        if segment.segment_id in facts.keep_from:
            why = "its offsets are also in the segment before it"
            if facts.keep_from[segment.segment_id] == NOTHING:
                why = (
                    "the log ended before this segment when its broker stopped, so it may be left over from an "
                    "earlier copy"
                )
            yield LogFlaw(
                replica=replicas[segment.replica_id],
                label=SEGMENT_OVERLAP.name,
                file=segment.file,
                explanation=why,
                is_active=True,
                first_offset=segment.base_offset,
                size_bytes=segment.size_bytes,
                is_of_fetch=planned[segment.replica_id].log_dir_path in fetched_dirs,
            )
    for gap in find_segment_gaps(facts.plan, facts.replicas, facts.segments, facts.unreadable):
        yield LogFlaw(
            replica=replicas[gap.segment.replica_id],
            label=GAP_BETWEEN_SEGMENTS.name,
            file=gap.segment.file,
            explanation=f"the previous one ends at offset {gap.last_offset}",
            is_active=gap.is_running_copy,
            first_offset=gap.last_offset + 1,
            last_offset=gap.segment.base_offset - 1,
            is_of_fetch=planned[gap.segment.replica_id].log_dir_path in fetched_dirs,
        )


def _explain_cause(facts: Facts, row: Unreadable) -> str:
    """Names a known cause if the damage is an offset that occurs twice."""
    is_twice = row.batch_offset is not None and row.batch_offset == row.after_offset
    if row.reason != "offset_regression" or not is_twice:
        return ""
    defect = get_defect(7866).cite(at_least=find_present(facts))
    return f": the offset occurs twice. One possible cause is {defect}, which repeats an offset after an ABORT marker"


def _classify(row: Unreadable, is_active: bool) -> str:
    """Returns the class. A last batch that a crash left half-written may keep its length and fail its checksum."""
    reason = row.reason
    if reason == "sidecar_torn_tail":
        return "torn_tail"  # A broker replaces such a snapshot (Kafka: `ProducerStateManager.loadFromSnapshot`).
    if reason in TAILS:
        return reason
    if reason == "crc" and row.is_tail and is_active:
        return "torn_tail"
    return "crc" if reason == "crc" else "unreadable"


def _describe_damage(damage: LogFlaw) -> Finding:
    replica = damage.replica
    is_normal = damage.is_active and damage.label not in (CRC.name, UNREADABLE.name)
    file = f"{damage.file} ({replica.topic}-{replica.partition})"
    skipped = f"{damage.size_bytes} {plural(damage.size_bytes, 'byte')}"
    explanation = f"The audit skipped {skipped} of {file} from byte {damage.position} on: {damage.explanation}."
    where = f"in {damage.file} at byte {damage.position}"
    if damage.label == GAP_BETWEEN_SEGMENTS.name:
        where = f"before {damage.file}"
        explanation = f"A segment is missing before {file}: {damage.explanation}."
    broker = "the broker"
    if damage.is_of_fetch:
        explanation += " The fetch wrote these files, so the broker is not the cause."
    elif replica.broker_id is not None:
        broker = f"broker {replica.broker_id}"
        explanation += f" The file is from {broker}."
    return Finding(
        copy=replica.copy,
        label=damage.label,
        severity=INFO if is_normal else MAJOR,
        title=f"{_TITLES[damage.label]} {where}",
        explanation=explanation,
        advice=Advice(_FETCH_AGAIN if damage.is_of_fetch else _NORMAL_IN_A_COPY)
        if is_normal
        else Advice(
            Step("Copy the file again, and compare the two copies."),
            Case(
                "If the new copy is not damaged, only the first copy was. Audit the new copy, and skip the other steps."
            ),
            Case(f"If the file on {broker} is damaged too, go to the next step."),
            advise_fetching_again(replica.topic),
        ),
        refuted_by="another copy of the same file that is not damaged",
        topic=replica.topic,
        partition=replica.partition,
        first_offset=damage.first_offset,
        last_offset=damage.last_offset,
    )


def _check_files(facts: Facts, places: Mapping[int, LogPlace]) -> Iterator[Finding]:
    """Reports indexes and leader-epoch files; they were compared while the logs were read."""
    starts: dict[int, list[tuple[int, int]]] = defaultdict(list)
    for segment in facts.segments:
        place = places.get(segment.replica_id)
        if place is not None and segment.segment_id not in facts.keep_from:
            starts[segment.replica_id] += segment.epoch_starts
            yield from check_indexes(place, segment.file, segment.index_problems)
    for replica in facts.plan.replicas:
        if place := places.get(replica.replica_id):
            yield from check_leader_epochs(place, replica.leader_epochs, starts[replica.replica_id])


def _describe_mismatch(
    place: LogPlace, offset: int, *, label: str, title: str, explanation: str
) -> Finding:
    (severity, _) = next(entry.severities for entry in CLASSES if entry.name == label)
    if place.broker_id is not None:
        explanation += f" The file is from broker {place.broker_id}."
    if not place.is_settled(offset):
        severity = INFO
        explanation += (
            " The file and its log may show different moments, because nothing shows that the broker "
            "was stopped cleanly."
        )
    return Finding(
        copy=place.copy,
        label=label,
        severity=severity,
        title=title,
        explanation=explanation,
        topic=place.topic,
        partition=place.partition,
        first_offset=offset,
    )


def check_indexes(
    place: LogPlace, file: str, problems: Iterable[IndexProblem]
) -> Iterator[Finding]:
    """Yields one finding for each index with wrong entries, given the problems of all parts of a segment."""
    for kind, parts in group_rows(problems, attrgetter("kind")).items():
        first = parts[0]
        count = sum(part.entry_count for part in parts)
        detail = f"timestamp {first.value}, but the largest timestamp of its batch is {format_value(first.expected)}."
        if kind == "index":
            detail = (
                f"position {first.value}, where no batch begins that can hold it. The batch at that position begins at "
                f"byte {format_value(first.expected)}."
            )
        yield _describe_mismatch(
            place,
            first.offset,
            label=INDEX_MISMATCH.name if kind == "index" else TIMEINDEX_MISMATCH.name,
            title=f"The .{kind} of {file} does not match the log",
            explanation=f"{count} {plural(count, 'entry does', 'entries do')} not match. For offset {first.offset}, "
            f"the first one has {detail}",
        )


def check_leader_epochs(
    place: LogPlace, in_checkpoint: Sequence[tuple[int, int]], in_log: Iterable[tuple[int, int]]
) -> Iterator[Finding]:
    """Reports the first leader epoch of the log that `leader-epoch-checkpoint` lacks or begins too late.

    Both lists hold pairs of leader epoch and first offset. Batches below the log start or below the file's first entry
    are not judged. Neither are newer epochs of a running broker, which may reach the log before the file.
    """
    starts = dict(in_checkpoint)
    if not starts:
        return
    from_offset = max(place.deleted_below, min(starts.values()))
    newest_epoch = max(starts)
    for leader_epoch, offset in sorted(in_log, key=itemgetter(1)):
        is_newer = not place.is_stopped and leader_epoch > newest_epoch
        start = starts.get(leader_epoch)
        if offset >= from_offset and not is_newer and (start is None or start > offset):
            in_file = "does not list it" if start is None else f"starts it at {start}"
            finding = _describe_mismatch(
                place,
                offset,
                label=LEADER_EPOCH_MISMATCH.name,
                title=f"The leader-epoch-checkpoint of {place.name} does not match the log",
                explanation=f"The batch at offset {offset} begins leader epoch {leader_epoch}, but the file {in_file}. "
                "Followers truncate their logs according to this file (KIP-101).",
            )
            yield replace(
                finding,
                places=[
                    Place(place.topic, place.partition, offset, "first batch of the leader epoch")
                ],
            )
            return


def count_damage(facts: ReadFiles) -> Iterator[Doubt]:
    """Names the partitions of which a part could not be read."""
    damages = Counter(
        (damage.replica.topic, damage.replica.partition, damage.label)
        for damage in list_damage(facts)
        if damage.label != SEGMENT_OVERLAP.name and not (damage.label in TAILS and damage.is_active)
        for _ in range(damage.place_count)
    )
    for (topic, partition, label), count in sorted(damages.items()):
        message = (
            f"{topic}-{partition} could not be read completely, because it has {count} damaged "
            f"{plural(count, 'place')} ({label})"
        )
        yield make_doubt(DoubtKind.DAMAGE, message, topic, partition)


def _list_exceptions(facts: Facts) -> Iterator[str]:
    if is_fetched(facts.plan):
        yield ONLY_ON_DISKS
        return
    yield from describe_distrusted(facts)
    if any(file.is_stripped and file.topic not in INTERNAL_TOPICS for file in facts.plan.files):
        yield "the checksums of batches that were copied without payloads"


DETECTOR = Detector(
    CODE,
    (Need.SEGMENTS,),
    find,
    classes=CLASSES,
    refuted_by="another copy of the same files in which they match",
    lifecycle=DetectorLifecycle(lifetime=Lifetime.FILES),
    coverage=DetectorCoverage(
        list_exceptions=_list_exceptions,
        list_doubts=lambda facts: [*count_damage(facts), *describe_leftovers(facts)],
    ),
)
