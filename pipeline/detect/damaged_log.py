"""`damaged_log`: bytes that cannot be what a broker wrote.

Promise: A log holds whole batches with correct checksums, in the order of their offsets (Kafka:
`DefaultRecordBatch.ensureValid`, `LogValidator`).

Rule: Every batch is checked, and the files beside the log are compared with it.
* `crc`, `unreadable`: A checksum is wrong, or bytes do not form a batch.
* `torn_tail`, `zero_tail`: A segment ends inside a batch, or with zeroes.
* `segment_overlap`: The offsets of a segment are also in the segment before it.
* `gap_between_segments`: A segment is missing between two others, although the topic was never compacted.
* `index_mismatch`: An entry of `.index` points into a batch, or at a batch after its offset.
* `timeindex_mismatch`: An entry of `.timeindex` differs from the largest timestamp of its batch.
* `snapshot_mismatch`: The batches before a `.snapshot` contradict one of its entries. It is info if the file may be
  left of a deleted topic: it is not at the log's end, and no segment begins at it or the log lacks its producer.
* `leader_epoch_mismatch`: The log begins a leader epoch that `leader-epoch-checkpoint` lacks or begins later.

Normal: In a copy of a running or killed broker, the newest segment may have a torn or zeroed tail, and the other files
may be older or newer than their log. While the copy is taken, the cleaner may merge segments and retention may remove
them. What brokers of different versions write differently is accepted. A file that the audit could not read, or that
changed meanwhile, is no finding: the verdict is unknown.

Refuted by: Another copy of the same file that is not damaged.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from operator import itemgetter
from typing import Any

from pipeline.coverage.certainty_limits import find_altered_dirs
from pipeline.coverage.fetched_copies import is_fetched
from pipeline.coverage.gaps import find_segment_gaps
from pipeline.detect.common.broker_files import (
    FETCH_AGAIN,
    REBUILD_INDEXES,
    REBUILD_LEADER_EPOCHS,
    REPLAY_PRODUCERS,
    LogPlace,
    describe_leftovers,
    explain_distrust,
    find_log_places,
)
from pipeline.detect.common.detector import Detector, Need
from pipeline.detect.common.finding import Finding, Place, describe, pick
from pipeline.detect.common.snapshot_check import find_wrong_entries
from pipeline.ingest.segment_stats import NOTHING
from pipeline.model.text import plural
from pipeline.replay.index_check import IndexProblem
from pipeline.silver.facts import Facts, Row, group_rows
from pipeline.wire.batch import is_damage, is_read_failure
from schemas.codes import INTERNAL_TOPICS

CODE = "damaged_log"
CLASSES = {
    ("major", "proven"): {
        "crc": "a batch whose checksum is wrong",
        "unreadable": "bytes that do not form a batch",
    },
    ("info, or major", "proven"): {
        "torn_tail": "the last batch is cut; info in the newest segment",
        "zero_tail": "zeroes at the end; info in the newest segment",
        "gap_between_segments": "a segment is missing between two others; info in a copy taken from a running broker",
    },
    ("info", "proven"): {"segment_overlap": "its offsets lie in the segment before it"},
    ("major, or info", "proven"): {
        "index_mismatch": "an entry of .index points at no batch; info if the broker was running or crashed",
        "snapshot_mismatch": "a producer's state differs from the batches before it; info in the same cases",
        "leader_epoch_mismatch": "the log begins an epoch that the file does not; info in the same cases",
    },
    ("minor, or info", "proven"): {
        "timeindex_mismatch": "an entry of .timeindex is not its batch's time; info in the same cases"
    },
}
FIXED_IN = "no single cause: disk, copy, or a crash"
TAILS = ("torn_tail", "zero_tail")
_ADVICE = {
    "index_mismatch": f"Fetches may begin at the wrong place. {REBUILD_INDEXES}",
    "timeindex_mismatch": f"Look-ups by time and retention may be wrong. {REBUILD_INDEXES}",
    "snapshot_mismatch": "After a restart, the broker may accept duplicates or refuse good batches. "
    + REPLAY_PRODUCERS,
    "leader_epoch_mismatch": f"Followers may truncate at the wrong offset. {REBUILD_LEADER_EPOCHS}",
}
_WRONG_SNAPSHOT = {
    "explanation": "Producer {producer_id}: {difference}. A broker that starts from this snapshot refuses or accepts "
    "the wrong batches."
}
_LEFTOVER_SNAPSHOT = {
    "severity": "info",
    "explanation": "Producer {producer_id}: {difference}. The file may be left over from an earlier copy, taken "
    "before the topic was deleted or the log was truncated.",
    "advice": "Copy the broker into an empty folder.",
}


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each damaged place, and for each sidecar that does not fit its log."""
    yield from map(_describe_damage, list_damage(facts))
    places = find_log_places(facts)
    yield from _check_files(facts, places)
    yield from _check_snapshots(facts, places)


def _check_snapshots(facts: Facts, places: Mapping[int, LogPlace]) -> Iterator[Finding]:
    """A broker keeps snapshots where segments begin and where it stopped (Kafka: `removeStraySnapshots`)."""
    bases = {(segment["replica_id"], segment["base_offset"]) for segment in facts.segments}
    wrong_entries = find_wrong_entries(facts, places)
    for entries in group_rows(wrong_entries, "replica_id", "end_offset").values():
        entry = min(entries, key=itemgetter("producer_id"))
        replica_id, offset = entry["replica_id"], entry["end_offset"]
        is_stray = (replica_id, offset) not in bases or any(row["is_foreign"] for row in entries)
        is_leftover = is_stray and offset < places[replica_id].log_end_offset
        yield _describe_mismatch(
            places[replica_id],
            entry | {"offset": offset},
            label="snapshot_mismatch",
            title="producer snapshot {offset} of {topic}-{partition} does not fit its log",
            producer_id=entry["producer_id"],
            **(_LEFTOVER_SNAPSHOT if is_leftover else _WRONG_SNAPSHOT),
        )


def list_damage(facts: Facts) -> Iterator[Row]:
    """Lists unreadable places, overlapping segments and missing segments.

    `label` is the class. `is_active` says that a running broker may have been writing there during the copy.
    """
    replicas = {replica.replica_id: replica for replica in facts.plan.replicas}

    def locate(row: Row, **details: Any) -> Row:
        replica = facts.replica_by_id.get(row["replica_id"]) or replicas[row["replica_id"]]
        place = {
            name: getattr(replica, name) for name in ("copy", "topic", "partition", "broker_id")
        }
        return {"position": 0, "after_offset": None, "next_offset": None, **row, **place, **details}

    bases = {segment["segment_id"]: segment["base_offset"] for segment in facts.segments}
    # A copy that was cut short, perhaps by a full disk, ends with empty files.
    newest = {
        segment["replica_id"]: segment["base_offset"]
        for segment in sorted(facts.segments, key=itemgetter("base_offset"))
        if segment["size_bytes"]
    }
    altered = find_altered_dirs(facts.plan, facts.unreadable)
    unread = {row["file"] for row in facts.unreadable if is_read_failure(row["reason"])}
    for row in facts.unreadable:
        if row["file"] in unread:
            continue
        # The verdict names files that were altered after the copy; nothing is wrong with their broker.
        if is_damage(row["reason"]) and replicas[row["replica_id"]].log_dir_path not in altered:
            base = bases.get(row["segment_id"])
            is_active = base is None or base >= newest.get(row["replica_id"], -1)
            yield locate(
                row,
                label=_classify(row, is_active),
                explanation=row["explanation"] + _explain_cause(row),
                base_offset=base,
                is_active=is_active,
            )
    for segment in facts.segments:
        if segment["segment_id"] in facts.keep_from:
            why = "its offsets lie in the segment before it"
            if facts.keep_from[segment["segment_id"]] == NOTHING:
                why = "an earlier copy left it: the log ended before it when its broker stopped"
            yield locate(
                pick(segment, "replica_id", "file", "base_offset", "size_bytes"),
                label="segment_overlap",
                explanation=why,
                is_active=True,
            )
    for gap in find_segment_gaps(facts.plan, facts.replicas, facts.segments, facts.unreadable):
        yield locate(
            pick(gap.segment, "replica_id", "file", next_offset="base_offset"),
            label="gap_between_segments",
            explanation=f"the previous one ends at offset {gap.last_offset}",
            after_offset=gap.last_offset,
            is_active=gap.is_running_copy,
        )


def _explain_cause(row: Row) -> str:
    """Names a known cause if the damage is an offset that occurs twice."""
    is_twice = row["explanation"] == f"base offset {row['after_offset']} out of order"
    return (
        ": the offset occurs twice. Brokers before 2.2.1 do this after an ABORT marker when the transaction index "
        "cannot be written (KAFKA-7866)"
        if row["reason"] == "offset_regression" and is_twice
        else ""
    )


def _classify(row: Row, is_active: bool) -> str:
    """Returns the class. A last batch that a crash left half-written may keep its length and fail its checksum."""
    reason: str = row["reason"]
    if reason == "sidecar_torn_tail":
        return "torn_tail"  # A broker replaces such a snapshot (Kafka: `ProducerStateManager.loadFromSnapshot`).
    if reason in TAILS:
        return reason
    if reason == "crc" and row["is_tail"] and is_active:
        return "torn_tail"
    return "crc" if reason == "crc" else "unreadable"


def _describe_damage(row: Row) -> Finding:
    is_normal = row["is_active"] and row["label"] not in ("crc", "unreadable")
    detail = (
        "The audit skipped {size_bytes:byte|bytes} of {file} ({topic}-{partition}) from byte {position} on: "
        "{explanation}."
    )
    if row["label"] == "gap_between_segments":
        detail = "A segment is missing before {file} ({topic}-{partition}): {explanation}."
    if row["broker_id"] is not None:
        detail += " The file is from broker {broker_id}."
    return describe(
        row,
        label=row["label"],
        severity="info" if is_normal else "major",
        title="{label} in {file} at byte {position}",
        explanation=detail,
        advice="Nothing to do: this is normal in a copy of a running broker."
        if is_normal
        else "Copy the file again and compare. If the file on broker {broker_id} is damaged too: "
        + FETCH_AGAIN,
        refuted_by="another copy of the same file that is not damaged",
        first_offset=row["base_offset"] if row["after_offset"] is None else row["after_offset"] + 1,
        last_offset=None if row["next_offset"] is None else row["next_offset"] - 1,
        **pick(row, "topic", "partition"),
    )


def _check_files(facts: Facts, places: Mapping[int, LogPlace]) -> Iterator[Finding]:
    """Reports indexes and leader-epoch files; they were compared while the logs were read."""
    starts: dict[int, list[tuple[int, int]]] = defaultdict(list)
    for segment in facts.segments:
        place = places.get(segment["replica_id"])
        if place is not None and segment["segment_id"] not in facts.keep_from:
            starts[segment["replica_id"]] += segment["epoch_starts"]
            yield from check_indexes(
                place, segment["file"], map(IndexProblem._make, segment["index_problems"])
            )
    for replica in facts.plan.replicas:
        if place := places.get(replica.replica_id):
            yield from check_leader_epochs(place, replica.leader_epochs, starts[replica.replica_id])


def _describe_mismatch(
    place: LogPlace, row: Row, explanation: str, severity: str = "major", **columns: Any
) -> Finding:
    if place.broker_id is not None:
        explanation += " The file is from broker {broker_id}."
    if not place.is_settled(row["offset"]):
        severity = "info"
        explanation += " The file and its log may show different moments, because the broker was running or crashed."
    row = row | place._asdict()
    columns |= pick(row, "topic", "partition", first_offset="offset")
    return describe(row, severity=severity, explanation=explanation, **columns)


def check_indexes(
    place: LogPlace, file: str, problems: Iterable[IndexProblem]
) -> Iterator[Finding]:
    """Yields one finding for each index with wrong entries, given the problems of all parts of a segment."""
    for kind, parts in group_rows((problem._asdict() for problem in problems), "kind").items():
        detail = "timestamp {value}, but the largest timestamp of its batch is {expected}."
        if kind == "index":
            detail = (
                "position {value}, where no batch begins that can hold it. The batch at that position begins at byte "
                "{expected}."
            )
        yield _describe_mismatch(
            place,
            parts[0] | {"file": file, "count": sum(part["entry_count"] for part in parts)},
            label=f"{kind}_mismatch",
            severity="major" if kind == "index" else "minor",
            title=".{kind} of {file} does not fit its log",
            explanation="{count:entry does|entries do} not fit. The first one gives offset {offset} the "
            + detail,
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
    from_offset, newest_epoch = max(place.log_start_offset, min(starts.values())), max(starts)
    for leader_epoch, offset in sorted(in_log, key=itemgetter(1)):
        is_newer = not place.is_stopped and leader_epoch > newest_epoch
        start = starts.get(leader_epoch)
        if offset >= from_offset and not is_newer and (start is None or start > offset):
            in_file = "does not list it" if start is None else f"starts it at {start}"
            yield _describe_mismatch(
                place,
                {"offset": offset},
                label="leader_epoch_mismatch",
                title="leader-epoch-checkpoint of {topic}-{partition} does not fit its log",
                explanation=f"The batch at offset {offset} begins leader epoch {leader_epoch}, but the file {in_file}. "
                "Followers truncate their logs according to this file (KIP-101).",
                places=[
                    Place(place.topic, place.partition, offset, "first batch of the leader epoch")
                ],
            )
            return


def _count_damage(facts: Facts) -> Iterator[str]:
    """Names the partitions of which a part could not be read."""
    damages = Counter(
        (row["topic"], row["partition"], row["label"])
        for row in list_damage(facts)
        if row["label"] != "segment_overlap" and not (row["label"] in TAILS and row["is_active"])
    )
    for (topic, partition, label), count in sorted(damages.items()):
        yield f"{topic}-{partition}: {count} damaged {plural(count, 'place')} ({label})"


def _explain_unjudged(facts: Facts) -> str | None:
    if is_fetched(facts.plan):
        return "judged except for indexes, snapshots and lost segments, which only the brokers' disks show"
    distrust = explain_distrust(facts)
    if not any(file.is_stripped and file.topic not in INTERNAL_TOPICS for file in facts.plan.files):
        return distrust
    checksums = "except for the checksums of batches that were copied without payloads"
    return f"{distrust}; and {checksums}" if distrust else f"judged {checksums}"


DETECTOR = Detector(
    CODE,
    (Need.SEGMENTS,),
    find,
    classes=CLASSES,
    advice=_ADVICE,
    refuted_by="another copy of the same files in which they fit",
    doubts={"cases of damage": _count_damage, "leftover segments": describe_leftovers},
    explain_unjudged=_explain_unjudged,
)
