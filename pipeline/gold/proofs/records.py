"""Notes which records a finding is about, and later finds out what has become of them."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from enum import Enum, auto

from pipeline.bronze.coverage.nights.night import MAX_AGE_MS
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.inputs.plan import UNKNOWN_CLUSTER
from pipeline.detect.common.detector import Ending, Lifetime
from pipeline.gold.certainty.decision import is_lasting
from pipeline.gold.proofs.batches import FirstBatch, ProducerRange, read_first_batches, sum_batches
from pipeline.gold.proofs.logs import PresentLogs
from pipeline.gold.proofs.proof import LogRange, Proof
from pipeline.gold.registry.detectors import get_class, get_detector, get_offset_topic
from pipeline.model.affected_range import AffectedRange
from pipeline.model.finding import MAJOR, Finding
from pipeline.model.grouping import group_rows
from schemas.codes import INTERNAL_TOPICS, OFFSETS_TOPIC, TXN_TOPIC
from schemas.gold import EndReason


class Presence(Enum):
    """What a run knows about records that have not certainly left their log. Of several ranges, the first counts."""

    PRESENT = auto()
    UNCONFIRMED = auto()
    """The input has a log of that name, but neither an id nor a checksum shows that it is the same one."""
    UNREAD = auto()
    OTHER = auto()
    """The input has other records there, but it may be older or stale."""


Fate = Presence | EndReason
OTHER_LOG = (Presence.OTHER, EndReason.TRUNCATED, EndReason.RECREATED, EndReason.TOPIC_DELETED)
"""With these fates, the same offsets do not mean the same records."""


def locate_records(
    finding: Finding, logs: Mapping[str, Mapping[int, ReplicaFacts]], outputs: Sequence[str] = ()
) -> tuple[LogRange, ...]:
    """Returns the finding's own offsets, or else those that it cites, or else all that its partitions hold.

    `logs` are by topic and partition. The damage of an application is in its topic, or in its declared `outputs`. It
    does not end when the cleaner removes the commits that proved it. A lesser finding of a group lasts as long as its
    ranges too.
    """
    detector = get_detector(finding.code)
    own = [
        log
        for topic in outputs or [finding.topic or ""]
        for log in _list_logs(logs, topic, finding.partition)
    ]
    is_lasting_major = finding.severity == MAJOR and is_lasting(finding, get_class(finding))
    is_damage = detector.is_about_applications and is_lasting_major
    if is_damage or get_class(finding).has_coordinator_offset:
        return _cover_whole(own)
    if is_about_group_records(finding):
        return _cover_cited(finding, logs) + (_cover_ranges(finding, logs) or _cover_whole(own))
    if has_own_offsets(finding):
        return (_cover_own_offsets(finding, own),)
    return _cover_cited(finding, logs) or _cover_whole(own)


def complete_records(logs: PresentLogs, proof: Proof) -> Proof:
    """Adds the records that the run of a stored proof did not locate. Without any, the proof could never end.

    That run lacked the topic. Or it was of a release up to 1.3, and tied the finding only to the commit that it cites.
    """
    finding = proof.finding
    has_only_commits = all(records.topic in INTERNAL_TOPICS for records in proof.records)
    is_incomplete = not proof.records or (has_only_commits and is_about_group_records(finding))
    is_same_cluster = proof.cluster_id == logs.facts.plan.cluster_id
    if not is_incomplete or not is_same_cluster or finding.end_reason:
        return proof
    own = _list_logs(logs.by_topic, finding.topic or "", finding.partition)
    if proof.records:
        added = _cover_ranges(finding, logs.by_topic) or _cover_whole(own)
    else:
        added = _enclose(finding.ranges) or _cover_whole(own)
    return replace(proof, records=proof.records + added)


def is_about_group_records(finding: Finding) -> bool:
    """Whether the commits of a group show that something has happened to the records in its ranges."""
    detector = get_detector(finding.code)
    lasts = detector.get_lifetime(finding.label) is Lifetime.RECORDS
    return detector.rests_on_commits and lasts and bool(finding.ranges)


def _cover_ranges(
    finding: Finding, logs: Mapping[str, Mapping[int, ReplicaFacts]]
) -> tuple[LogRange, ...]:
    """Covers the ranges of a finding that the logs still hold."""
    return tuple(
        records
        for records in _enclose(finding.ranges)
        for log in _list_logs(logs, records.topic, records.partition)
        if records.last_offset >= log.history_start_offset
    )


def _enclose(ranges: Sequence[AffectedRange]) -> tuple[LogRange, ...]:
    by_log = group_rows(ranges, lambda span: (span.topic, span.topic_id, span.partition))
    return tuple(
        LogRange(
            *key,
            first_offset=min(span.first_offset for span in spans),
            last_offset=max(span.last_offset for span in spans),
            leader_epoch=None,
        )
        for key, spans in by_log.items()
    )


def _cover(log: ReplicaFacts, first: int, last: int) -> LogRange:
    return LogRange(log.topic, log.topic_id, log.partition, first, last, log.max_leader_epoch)


def _cover_own_offsets(finding: Finding, logs: Sequence[ReplicaFacts]) -> LogRange:
    first = finding.first_offset or 0
    last = max(first, finding.last_offset or 0)
    if logs:
        return _cover(logs[0], first, last)
    return LogRange(finding.topic or "", None, finding.partition or 0, first, last, None)


def _cover_cited(
    finding: Finding, logs: Mapping[str, Mapping[int, ReplicaFacts]]
) -> tuple[LogRange, ...]:
    """Covers all places in the first partition that a finding cites, if that was copied."""
    if not finding.places:
        return ()
    first = finding.places[0]
    cited_logs = _list_logs(logs, first.topic, first.partition)
    if not cited_logs:
        return ()
    offsets = [
        place.offset or 0
        for place in finding.places
        if place.topic == first.topic and place.partition == first.partition
    ]
    return (_cover(cited_logs[0], min(offsets), max(offsets)),)


def _cover_whole(logs: Sequence[ReplicaFacts]) -> tuple[LogRange, ...]:
    filled = [log for log in logs if log.has_records]
    if filled:
        return tuple(_cover(log, 0, log.log_end_offset - 1) for log in filled)
    # If retention has emptied all partitions, the finding lasts as long as their next records.
    return tuple(_cover(log, 0, log.log_end_offset) for log in logs)


def _list_logs(
    logs: Mapping[str, Mapping[int, ReplicaFacts]], topic: str, partition: int | None
) -> list[ReplicaFacts]:
    of_topic = logs.get(topic, {})
    numbers = sorted(of_topic) if partition is None else [partition]
    return [of_topic[number] for number in numbers if number in of_topic]


def has_own_offsets(finding: Finding) -> bool:
    """Whether the offsets of a finding are those of faulty records in its own partition."""
    return (
        finding.first_offset is not None
        and finding.partition is not None
        and get_offset_topic(finding) == finding.topic
        and not get_detector(finding.code).is_about_applications
    )


def _is_about_batches(proof: Proof) -> bool:
    """Whether a checksum identifies it. The repair of a file may change the batch at its offset."""
    lasts = proof.lifetime is Lifetime.RECORDS or isinstance(proof.lifetime, Ending)
    return (
        lasts
        and proof.is_serious
        and proof.finding.producer_id is not None
        and has_own_offsets(proof.finding)
    )


def _pair_with_logs(
    logs: PresentLogs, proofs: Sequence[Proof]
) -> Iterator[tuple[Proof, LogRange, ReplicaFacts]]:
    for proof in filter(_is_about_batches, proofs):
        for records in proof.records:
            if log := logs.replayed.get((records.topic, records.partition)):
                yield proof, records, log


def add_checksums(logs: PresentLogs, proofs: Sequence[Proof]) -> list[Proof]:
    """Gives the proofs that this run has found the checksum of their first batch, unless they have it."""
    places = {
        proof.finding_id: (log.replica_id, records.first_offset)
        for proof, records, log in _pair_with_logs(logs, proofs)
        if records.crc is None and log.copy == proof.finding.copy
    }
    batches = read_first_batches(logs.facts, places.values())
    crcs = {key: batches[place].crc for key, place in places.items() if place in batches}
    return [
        replace(proof, records=(proof.records[0]._replace(crc=crcs[proof.finding_id]),))
        if proof.finding_id in crcs
        else proof
        for proof in proofs
    ]


def find_fates(logs: PresentLogs, proofs: Sequence[Proof]) -> dict[str, Fate]:
    """Says for the id of each proof what has become of its records."""
    pairs = _pair_with_logs(logs, proofs)
    batches = read_first_batches(
        logs.facts, ((log.replica_id, records.first_offset) for _, records, log in pairs)
    )
    emptied = _find_emptied(logs, proofs, batches)

    def find_fate(proof: Proof) -> Fate:
        topic = proof.finding.topic
        if topic and logs.is_deleted(topic, proof.as_of_ms):
            return EndReason.TOPIC_DELETED
        if logs.is_unselected(proof.finding):
            return Presence.UNREAD
        fates = [
            _check_range(logs, proof, records, batches, is_emptied=proof.finding_id in emptied)
            for records in proof.records
        ] or [Presence.UNREAD]
        return next((presence for presence in Presence if presence in fates), fates[0])

    return {proof.finding_id: find_fate(proof) for proof in proofs}


def _find_emptied(
    logs: PresentLogs, proofs: Sequence[Proof], batches: Mapping[tuple[int, int], FirstBatch]
) -> set[str]:
    """Returns the ids of the proofs of whose batches the cleaner has left none."""
    cleaned = {}
    for proof, records, log in _pair_with_logs(logs, proofs):
        lacks_first_batch = (log.replica_id, records.first_offset) not in batches
        if lacks_first_batch and _has_rows(logs, log, records) and _is_cleaned(logs, log, records):
            cleaned[proof.finding_id] = ProducerRange(
                log.replica_id,
                records.first_offset,
                records.last_offset,
                proof.finding.producer_id or 0,
            )
    longer = [span for span in cleaned.values() if span.first_offset < span.last_offset]
    remains = sum_batches(logs.facts, longer)
    return {
        finding_id
        for finding_id, span in cleaned.items()
        if (span.replica_id, span.first_offset) not in remains
    }


def _has_rows(logs: PresentLogs, log: ReplicaFacts, records: LogRange) -> bool:
    """Whether this run has read that part itself. The rows of earlier nights may have expired."""
    return records.first_offset >= logs.facts.get_night_log(log.replica_id).start_offset


def _is_cleaned(logs: PresentLogs, log: ReplicaFacts, records: LogRange) -> bool:
    """Whether the cleaner has passed the records, in a part of the log that was copied."""
    copied = logs.get_copied(log)
    is_passed = records.last_offset < copied.complete_from
    was_copied = copied.is_intact and copied.first_base_offset <= records.first_offset
    # Only a fetched copy has holes without a checkpoint of the cleaner.
    return is_passed and was_copied and (copied.is_fetched or not log.lacks_segment)


def _check_range(
    logs: PresentLogs,
    proof: Proof,
    records: LogRange,
    batches: Mapping[tuple[int, int], FirstBatch],
    *,
    is_emptied: bool,
) -> Fate:
    if (log := logs.replayed.get((records.topic, records.partition))) is None:
        is_deleted = logs.is_deleted(records.topic, proof.as_of_ms)
        return EndReason.TOPIC_DELETED if is_deleted else Presence.UNREAD
    has_ids = bool(log.topic_id and records.topic_id)
    is_same_cluster = proof.cluster_id == logs.facts.plan.cluster_id != UNKNOWN_CLUSTER
    is_newer = logs.is_newer(log, proof.as_of_ms)
    if has_ids and log.topic_id != records.topic_id:
        return EndReason.RECREATED if is_newer and is_same_cluster else Presence.OTHER
    is_same_log = has_ids or is_same_cluster
    if is_same_log and (is_emptied or _has_left(logs, log, proof, records)):
        return EndReason.RECORDS_GONE
    if _is_about_batches(proof):
        can_end = is_same_log and is_newer and logs.get_copied(log).is_intact
        batch = batches.get((log.replica_id, records.first_offset))
        if fate := _check_first_batch(logs, log, proof, records, batch, can_end=can_end):
            return fate
    return Presence.PRESENT if is_same_log else Presence.UNCONFIRMED


def _check_first_batch(
    logs: PresentLogs,
    log: ReplicaFacts,
    proof: Proof,
    records: LogRange,
    batch: FirstBatch | None,
    *,
    can_end: bool,
) -> Fate | None:
    """Returns what the batch at the first offset shows, if anything. With `can_end`, the log can prove a truncation."""
    if batch and records.crc is not None and batch.crc == records.crc:
        return Presence.PRESENT
    if log.log_end_offset <= records.first_offset:
        has_new_leader = logs.find_leader_epoch(log) > (records.leader_epoch or 0)
        has_gone_on = has_new_leader or (log.read_until_ms or 0) > proof.as_of_ms
        return EndReason.TRUNCATED if can_end and has_gone_on else Presence.UNREAD
    if _has_other_batch(logs, log, proof, batch):
        return EndReason.TRUNCATED if can_end else Presence.OTHER
    return None


def _has_left(logs: PresentLogs, log: ReplicaFacts, proof: Proof, records: LogRange) -> bool:
    """For a lesser finding, no query asks whether the cleaner has left its records."""
    if records.last_offset < logs.get_copied(log).deleted_below:
        return True
    if proof.is_serious:
        return False
    time_ms = proof.finding.last_timestamp_ms or proof.as_of_ms
    is_expired = log.topic in INTERNAL_TOPICS and time_ms < logs.as_of_ms - MAX_AGE_MS
    return is_expired or _is_cleaned(logs, log, records)


def _has_other_batch(
    logs: PresentLogs, log: ReplicaFacts, proof: Proof, batch: FirstBatch | None
) -> bool:
    """The cleaner changes the checksum of a batch, and so may a copy that blanks the metadata of offset commits."""
    (records,) = proof.records
    if batch and log.topic != TXN_TOPIC and batch.producer_id != proof.finding.producer_id:
        return True
    if records.crc is None or records.first_offset < logs.get_copied(log).complete_from:
        return False
    if batch is None:
        return _has_rows(logs, log, records) and logs.get_copied(log).is_intact
    is_comparable = log.topic != OFFSETS_TOPIC or logs.get_input_kind(log) == proof.input_kind
    return is_comparable and batch.crc is not None
