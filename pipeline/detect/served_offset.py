"""`served_offset`: a group coordinator serves another offset than its log holds.

Promise: OffsetFetch returns the group's last committed offset, and never one of an aborted transaction (KIP-98,
KIP-447). A member begins there when it gets a partition.

Rule: A fetch asks each coordinator twice for the stable offsets of its groups, and stores the answers. The audit
compares them with its replay of `__consumer_offsets`. A difference counts if both answers are equal and have no error,
the leader epoch stayed the same, and the replay reaches the end that the log had after the second answer. The finding
names the records that the next member will skip or repeat. It names KAFKA-17507 only if that race leaves exactly this
offset after the group's last transactions.

The wrong offset is only in the broker's memory, so a copy of the disks cannot show it. It lasts until the coordinator
reads its log again, or until the group's next commit. **So a busy group shows only the damage**, which
`application_offsets` and the checks of declared applications report.

A later run ends the finding as repaired if the wrong offset is gone, and no member can have been given it. Otherwise
`possibly_used` takes its place. That is only info if the members committed nothing, if they came after a leader
election, or if the group is gone. If other findings report damage of the group, they are one problem.

Normal: An offset is not compared if a commit, marker or tombstone for it is pending, or came while the coordinator was
asked. Neither is it compared if the coordinator moves or loads, if an ACL hides the group, or if the cleaner may have
removed its commit during the fetch. The run counts these under "Not checked".
Offsets of topics that are deleted, hidden or not selected are left out.

Refuted by: A later answer of the same coordinator that has the logged offset, without a new commit or a reload.
"""

# Tests: `tests/detect/test_served_offset_rules.py`, `tests/detect/test_served_offset_queries.py`,
# `tests/fetch/test_served_offsets.py`.

from collections.abc import Iterable, Iterator, Sequence

from pipeline.bronze.inputs.served_offsets import NO_OFFSET
from pipeline.detect.common.detector import (
    ClassIdentity,
    ClassLifecycle,
    Detector,
    DetectorCoverage,
    DetectorLifecycle,
    DetectorReport,
    FindingClass,
    Lifetime,
    Need,
    Repair,
)
from pipeline.detect.offsets.race_signs import RACE
from pipeline.detect.served_offsets.advice import CHECK_RECORDS, advise_reload
from pipeline.detect.served_offsets.comparison import ComparedOffset, find_differences, select_races
from pipeline.detect.served_offsets.coordinators import (
    Coordinator,
    count_unasked_logs,
    find_coordinators,
)
from pipeline.detect.served_offsets.later_use import Correction, Use, find_corrections
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import CRITICAL, INFO, MAJOR, PROVEN, Finding, Place
from pipeline.model.premises import Premise
from pipeline.model.text import format_count, format_offsets, sanitise
from pipeline.replay.known_defects import get_defect
from pipeline.replay.version_bounds import Version
from pipeline.silver import broker_versions
from pipeline.silver.facts import Facts
from pipeline.silver.readable_records import NO_OFFSETS, Offsets, count_readable
from schemas.codes import OFFSETS_TOPIC
from schemas.gold import Effect

CODE = "served_offset"
POSSIBLY_USED = FindingClass(
    CODE,
    "possibly_used",
    (MAJOR, INFO),
    PROVEN,
    "The wrong offset that an earlier run found is gone, but a member may have continued at it.",
    rests_on=(Premise.PARTITION_NAME,),
    advice=CHECK_RECORDS,
    lifecycle=ClassLifecycle(lifetime=Lifetime.RECORDS),
)
AHEAD = FindingClass(
    CODE,
    "ahead",
    (CRITICAL,),
    PROVEN,
    "The served offset is too high, so the next member will skip records.",
    rests_on=(Premise.PARTITION_NAME,),
    identity=ClassIdentity(replaced_by=[POSSIBLY_USED]),
)
BEHIND = FindingClass(
    CODE,
    "behind",
    (CRITICAL,),
    PROVEN,
    "The served offset is too low, so the next member will repeat records.",
    rests_on=(Premise.PARTITION_NAME,),
    identity=ClassIdentity(replaced_by=[POSSIBLY_USED]),
)
FORGOTTEN = FindingClass(
    CODE,
    "forgotten",
    (CRITICAL,),
    PROVEN,
    "No offset is served, so the next member will start where `auto.offset.reset` says.",
    rests_on=(Premise.PARTITION_NAME,),
    identity=ClassIdentity(replaced_by=[POSSIBLY_USED]),
)
STILL_SERVED = (AHEAD, BEHIND, FORGOTTEN)
CLASSES = (*STILL_SERVED, POSSIBLY_USED)
VERBS = {AHEAD.name: "skip", BEHIND.name: "repeat"}
"""What the next member does with the records between the two offsets."""

_ONLY_NEW_COORDINATOR_SINCE = (4, 0)
_USES = {
    Use.POSSIBLE: "The log does not rule out that a member was given it first.",
    Use.WITHOUT_COMMIT: "A member may have been given it first, but has left without a commit. So only effects "
    "outside Kafka can be wrong.",
    Use.BY_DELETED_GROUP: "The group has been deleted since, or has expired.",
    Use.AFTER_ELECTION: "The next member came under a newer leader epoch. If the coordinator was restarted or moved "
    "then, that member got the right offset.",
}


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each group and partition."""
    if differences := find_differences(facts):
        yield from _describe_differences(facts, differences)
    for correction in _list_corrections(facts, facts.earlier_findings):
        if correction.use is not Use.NONE:
            yield _describe_use(correction)


def _describe_differences(facts: Facts, differences: Sequence[ComparedOffset]) -> Iterator[Finding]:
    coordinators = find_coordinators(facts)
    get_version = broker_versions.find_proven(facts)
    races = select_races(facts, differences)
    race = get_defect(RACE)
    countable = {row: _locate_countable(facts, row) for row in differences}
    readable = count_readable(facts, countable.values())
    for row in differences:
        coordinator = coordinators[row.copy, row.offsets_partition]
        version = get_version(row.copy, row.append_ms)
        count = readable[countable[row]].record_count or None
        ranges = _list_ranges(facts, row, count)
        is_race = row in races and not race.has_fix(version)
        yield Finding(
            copy=row.copy,
            label=_classify(row),
            title=_write_title(row),
            explanation=f"Broker {coordinator.broker} answered twice that group {row.group_id} has "
            f"{_name_offset(row.served_offset)} for {row.name}. By the record at offset {row.record_offset} of "
            f"{coordinator.log_name}, the group has {_name_offset(row.logged_offset)}. That log was read to its "
            "end, and no commit or marker for the partition came in between. A member that gets the partition "
            "continues where the coordinator says.",
            advice=advise_reload(row, coordinator, race if is_race else None),
            assumes=_list_assumptions(facts, row, coordinator, version),
            topic=row.topic,
            partition=row.partition,
            group_id=row.group_id,
            producer_id=row.producer_id,
            first_offset=row.record_offset,
            first_timestamp_ms=row.append_ms,
            last_timestamp_ms=coordinator.asked_ms,
            record_count=count,
            ranges=ranges,
            places=[
                *_cite_last_record(ranges),
                Place(OFFSETS_TOPIC, row.offsets_partition, row.record_offset, "last commit"),
            ],
        )


def _classify(row: ComparedOffset) -> str:
    if row.served_offset == NO_OFFSET:
        return FORGOTTEN.name
    return AHEAD.name if row.served_offset > row.logged_offset else BEHIND.name


def _name_offset(offset: int) -> str:
    return "no offset" if offset == NO_OFFSET else f"offset {offset}"


def _write_title(row: ComparedOffset) -> str:
    subject = f"The coordinator of group {row.group_id}"
    if row.served_offset == NO_OFFSET:
        return (
            f"{subject} has forgotten offset {row.logged_offset} of {row.name}, so the next member will start where "
            "auto.offset.reset says"
        )
    if row.logged_offset == NO_OFFSET:
        return (
            f"{subject} serves the aborted offset {row.served_offset} for {row.name}, so the next member will skip "
            "the records before it"
        )
    first, end = sorted((row.logged_offset, row.served_offset))
    verb = VERBS[_classify(row)]
    return (
        f"{subject} serves offset {row.served_offset} instead of {row.logged_offset} for {row.name}, so the next "
        f"member will {verb} {format_offsets([(first, end - 1)])}"
    )


def _locate_countable(facts: Facts, row: ComparedOffset) -> Offsets:
    """Returns the offsets between the two positions, if the tables have every batch there."""
    first, end = sorted((row.logged_offset, row.served_offset))
    replica_id = facts.replayed_logs[row.copy, row.topic, row.partition].replica_id
    log = facts.copied_logs[replica_id]
    whole_from = max(log.complete_from, facts.get_night_log(replica_id).kept_offset)
    is_whole = log.is_intact and whole_from <= first and end <= log.end_offset
    return Offsets(replica_id, first, end) if is_whole else NO_OFFSETS


def _list_ranges(facts: Facts, row: ComparedOffset, count: int | None) -> list[AffectedRange]:
    """Without an offset, a member starts at either end of the log."""
    log = facts.copied_logs[facts.replayed_logs[row.copy, row.topic, row.partition].replica_id]
    first, end = sorted((row.logged_offset, row.served_offset))
    is_exact = first != NO_OFFSET
    bounds = [(first if is_exact else log.deleted_below, end)]
    if row.served_offset == NO_OFFSET:
        bounds.append((max(end, log.deleted_below), log.end_offset))
    return [
        AffectedRange(row.topic, row.partition, low, high - 1, Effect.AT_RISK, count, is_exact)
        for low, high in bounds
        if low < high
    ]


def _cite_last_record(ranges: Sequence[AffectedRange]) -> list[Place]:
    """A finding lasts as long as the first place that it cites, and the cleaner soon removes a commit."""
    return [
        Place(span.topic, span.partition, span.last_offset, "last affected offset")
        for span in ranges[-1:]
    ]


def _list_assumptions(
    facts: Facts, row: ComparedOffset, coordinator: Coordinator, version: Version | None
) -> list[Assumption]:
    visit = facts.plan.log_dir_by_path[coordinator.log.log_dir].visit
    has_kafka_4_feature = visit is not None and visit.transaction_version > 0
    is_new_coordinator = has_kafka_4_feature or (version or ()) >= _ONLY_NEW_COORDINATOR_SINCE
    return [
        *Assumption.COMMIT_WAS_CONFIRMED.unless(row.is_transactional or is_new_coordinator),
        *Assumption.LEADER_HOLDS_COMMIT.unless(_is_last_record(facts, row, coordinator)),
    ]


def _is_last_record(facts: Facts, row: ComparedOffset, coordinator: Coordinator) -> bool:
    """Whether the cleaner cannot have removed a tombstone since the commit was read."""
    if row.served_offset != NO_OFFSET or row.record_offset >= coordinator.copied.complete_from:
        return True
    night_start = facts.get_night_log(coordinator.log.replica_id).start_offset
    return coordinator.answers.is_log_read_anew and row.record_offset >= night_start


def _list_corrections(facts: Facts, findings: Iterable[Finding]) -> list[Correction]:
    if not (earlier := [finding for finding in findings if finding.is_of(*STILL_SERVED)]):
        return []
    still_wrong = {(sanitise(row.group_id), row.record_offset) for row in find_differences(facts)}
    absent = [row for row in earlier if (row.group_id, row.first_offset) not in still_wrong]
    return list(find_corrections(facts, absent))


def _describe_use(correction: Correction) -> Finding:
    earlier = correction.finding
    use = correction.use
    if use is Use.AFTER_ELECTION and earlier.is_of(FORGOTTEN):
        use = Use.POSSIBLE  # That election may be the one at which it was forgotten.
    is_damage = use is Use.POSSIBLE
    return Finding(
        copy=correction.copy,
        label=POSSIBLY_USED.name,
        severity=MAJOR if is_damage else INFO,
        title=f"Group {earlier.group_id} may have continued in {earlier.partition_name} at a wrong offset that its "
        "coordinator served",
        explanation=f'An earlier run found this: "{earlier.title}." The coordinator no longer serves that offset. '
        f"{_USES[use]}",
        assumes=[Assumption.MEMBER_USED_OFFSET],
        topic=earlier.topic,
        partition=earlier.partition,
        group_id=earlier.group_id,
        producer_id=earlier.producer_id,
        first_offset=earlier.first_offset,
        record_count=earlier.record_count if is_damage else None,
        ranges=_list_damage(earlier, correction.logged_offset) if is_damage else [],
        places=_cite_last_record(earlier.ranges),
    )


def _list_damage(earlier: Finding, logged_offset: int) -> list[AffectedRange]:
    """Returns the ranges that were at risk as repeated or lost, or nothing if that can no longer be told."""
    if earlier.is_of(FORGOTTEN) and logged_offset == NO_OFFSET:
        # The cleaner has removed the commit. Two ranges meet at its offset, but a single one can lie on either side.
        # Marking which records are readable can also make two ranges of one.
        may_be_divided = any(span.is_readable is not None for span in earlier.ranges)
        if len(earlier.ranges) != 2 or may_be_divided:
            return []
        logged_offset = max(span.first_offset for span in earlier.ranges)

    def name_effect(span: AffectedRange) -> AffectedRange:
        is_repeated = earlier.is_of(BEHIND) or span.last_offset < logged_offset
        return span._replace(effect=Effect.REPEATED if is_repeated else Effect.LOST)

    return list(map(name_effect, earlier.ranges))


def list_repaired(facts: Facts, earlier: Iterable[Finding]) -> list[str]:
    """Returns the ids of the earlier findings whose wrong offset is gone, and was given to no member."""
    corrections = _list_corrections(facts, earlier)
    return [row.finding.finding_id for row in corrections if row.use is Use.NONE]


def _explain_skip(facts: Facts) -> str | None:
    if find_coordinators(facts):
        return None
    return "needs the answers of the group coordinators, which a fetch stores"


def _explain_unjudged(facts: Facts) -> str | None:
    if count := count_unasked_logs(facts):
        return f"not judged for {format_count(count, 'partition')} of {OFFSETS_TOPIC} without usable answers"
    return None


DETECTOR = Detector(
    CODE,
    (Need.CONSUMER_OFFSETS,),
    find,
    refuted_by="a later answer of the same coordinator that has the logged offset, without a new commit or a reload",
    classes=CLASSES,
    lifecycle=DetectorLifecycle(
        lifetime=Repair(
            lambda facts, finding: False,  # `list_repaired` decides for all findings in one query.
            "audit the running cluster with Describe on all groups, before you start the group's consumers",
        )
    ),
    coverage=DetectorCoverage(explain_skip=_explain_skip, explain_unjudged=_explain_unjudged),
    report=DetectorReport(
        cause_rank=200,
        get_cause_key=lambda finding: (finding.is_of(POSSIBLY_USED), finding.group_id),
    ),
)
