"""`committed_offset`: a consumer group's committed offsets went back, are blocked or were lost.

Promise: A group's committed offset moves forward as the group processes records (KIP-98 for transactional commits;
Kafka: `OffsetMetadataManager`).

Rule: The audit replays `__consumer_offsets` for each group and partition.
* `regressed`: A commit took effect and is lower than the commit that it replaces. If running members do this repeatedly
  with non-transactional commits, `application_offsets` reports them in one finding instead. A negative offset is no
  position, and `consumer_history` reports it.
* `blocked`: A commit belongs to a transaction that is still open. Until it ends, a consumer cannot fetch the group's
  offset (OffsetFetch with requireStable). This is as severe as the open transaction.
* `unstable`: The coordinator answers UNSTABLE_OFFSET_COMMIT for five seconds, although its log has no such commit from
  the last stable offset on. This state is only in the broker's memory. So a copy of the disks cannot show it, but
  [`blocked`](../reference/hangs.md#how-blocked-finds-an-unstable-offset) and a fetched copy do.
* `mixed`: The group switches between non-transactional and transactional commits.
* `beyond_end`: The committed offset is higher than the log end offset of every replica. This is checked only if all
  files of the copy show the same moment.
* `no_group`: The group was deleted while its transactional commit waited for the marker, and it was not created again.
  The new group coordinator returns offsets only for groups that exist (KAFKA-19163). Once the group exists again, its
  commits no longer show whether a consumer started without the offset.
* `deleted_at_join`: A group was empty for a short time. In the five minutes before it got members again, an offset
  older than a day was deleted. Old brokers let offsets expire during that rebalance (KAFKA-13636). This is info,
  because a deletion by an administrator looks the same. It is major if the members came within ten seconds, the group
  committed the partition again, and the partition still has records from before the deletion. Then the offset need only
  be older than a minute, which is the shortest `offsets.retention.minutes`.

Normal: Reset tools move an offset back with a non-transactional commit, so that is only info. Offsets may start again
after they were removed together with their topic. A later non-transactional commit may replace a commit that is still
pending.

Refuted by: A tombstone between the two commits that is not in the copy.
"""

# Tests: `tests/detect/test_committed_offset.py`, `tests/detect/test_plants.py`.

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from pipeline.bronze.coverage.fetches.visits import find_visits
from pipeline.detect.common.detector import (
    CausedBy,
    ClassLifecycle,
    Detector,
    DetectorReport,
    Ending,
    FindingClass,
    Lifetime,
    Need,
    Repair,
)
from pipeline.detect.common.rows import NO_MARKER, UNUSUAL_COMMITS, UNUSUAL_TXNS, CommittedOffset
from pipeline.detect.hangs.open_transactions import (
    HANGING,
    Outlook,
    contains_offset,
    list_outlooks,
    rate_open_transaction,
)
from pipeline.detect.offsets.deleted_offsets import enclose, find_deleted_at_join
from pipeline.detect.offsets.old_positions import find_old_positions
from pipeline.detect.offsets.repeated_rewinds import list_repeated_rewinds
from pipeline.model.advice import Advice, Case, Step
from pipeline.model.finding import (
    CONSISTENT_WITH,
    CRITICAL,
    INFO,
    MAJOR,
    MINOR,
    PROVEN,
    Finding,
    Place,
)
from pipeline.model.group_tool import GroupTool
from pipeline.model.premises import Premise
from pipeline.model.query import Query
from pipeline.model.text import format_value, plural
from pipeline.settings.patterns import fits
from pipeline.silver.facts import Facts
from pipeline.wire.sidecars.visit_file import UnstableOffset
from schemas import silver
from schemas.codes import OFFSETS_TOPIC
from schemas.gold import Effect
from schemas.summaries import count_rows

CODE = "committed_offset"


def _has_log_end(facts: Facts, finding: Finding) -> bool:
    partitions = {(topic, partition) for _, topic, partition, _ in _list_log_ends(facts)}
    return (finding.topic, finding.partition) in partitions


def _has_asked_coordinators(facts: Facts, finding: Finding) -> bool:
    is_selected = fits(finding.topic or "", facts.config.selection.topics or "*")
    return is_selected and any(
        visit.are_groups_checked and finding.topic in visit.examined
        for visit in find_visits(facts.plan).values()
    )


REGRESSED = FindingClass(
    CODE,
    "regressed",
    (MINOR, INFO),
    PROVEN,
    "A commit is lower than the one that it replaces. This is info for a commit outside a transaction.",
    rests_on=(Premise.PARTITION_NAME,),
)
BLOCKED = FindingClass(
    CODE,
    "blocked",
    (CRITICAL, INFO),
    PROVEN,
    "Committed offsets wait for the end of a transaction. This is info unless the transaction hangs.",
    rests_on=(Premise.LOG_END, Premise.PARTITION_NAME, Premise.CAUSE_HANGS),
    lifecycle=ClassLifecycle(
        lifetime=Ending(
            silver.COMMITTED_OFFSET,
            "outcome <> 'pending'",
            key=("topic", "partition", "group_id"),
            offset="record_offset",
        )
    ),
)
UNSTABLE = FindingClass(
    CODE,
    "unstable",
    (CRITICAL,),
    PROVEN,
    "The coordinator withholds a committed offset, although no commit is in progress.",
    rests_on=(Premise.PARTITION_NAME,),
    lifecycle=ClassLifecycle(
        lifetime=Repair(
            _has_asked_coordinators, "audit the running cluster with Describe on all groups"
        )
    ),
)
MIXED = FindingClass(
    CODE,
    "mixed",
    (INFO,),
    PROVEN,
    "The group commits both inside and outside transactions.",
    rests_on=(Premise.PARTITION_NAME,),
    lifecycle=ClassLifecycle(lifetime=Lifetime.RUN),
)
BEYOND_END = FindingClass(
    CODE,
    "beyond_end",
    (MINOR,),
    PROVEN,
    "The committed offset is beyond the log end offset of every replica.",
    rests_on=(Premise.PARTITION_NAME,),
    lifecycle=ClassLifecycle(
        lifetime=Repair(_has_log_end, "audit a copy of brokers that were stopped together")
    ),
)
NO_GROUP = FindingClass(
    CODE,
    "no_group",
    (MAJOR,),
    CONSISTENT_WITH,
    "The group was deleted while its commit waited for the marker, so the broker may return no offset.",
    rests_on=(Premise.PARTITION_NAME,),
)
DELETED_AT_JOIN = FindingClass(
    CODE,
    "deleted_at_join",
    (MAJOR, INFO),
    CONSISTENT_WITH,
    "An old offset was deleted just before the group got members again.",
    rests_on=(Premise.PARTITION_NAME,),
)
CLASSES = (REGRESSED, BLOCKED, UNSTABLE, MIXED, BEYOND_END, NO_GROUP, DELETED_AT_JOIN)
_HANGS = Advice(
    "The group's consumers cannot start on this partition until the transaction ends.",
    Step(
        "Follow the steps of the hanging_transaction finding for this producer in __consumer_offsets."
    ),
)
_WAIT = Advice(
    "You do not need to act yet, because nothing shows that the transaction has passed its timeout.",
    Step(
        "Wait until its timeout (transaction.timeout.ms) has passed, and then audit a later copy. The coordinator "
        "ends the transaction at that time."
    ),
)
RELOAD_COORDINATOR = Advice(
    "There is no transaction to abort. Do not delete the group, because that removes all its offsets.",
    Step("Run blocked again. If it no longer reports the group, stop."),
    Step(
        "Look for OFFSET_METADATA_TOO_LARGE in the application's log. If it is there, shorten the metadata of the "
        "commits, or the offset will become unstable again."
    ),
    Step(
        f"Make the coordinator load its log again: move the leadership of the group's partition of {OFFSETS_TOPIC} "
        "to another in-sync replica, or restart the broker."
    ),
)


class _GroupPartition(NamedTuple):
    """The history of one group's offset for one partition. A turn changes between plain and transactional commits."""

    copy: int
    group_id: str
    topic: str
    partition: int
    offsets_partition: int
    turn_count: int
    first_turn_offset: int | None
    last_record_offset: int
    committed_offset: int | None
    log_end_offset: int | None
    is_beyond_end: bool | None
    has_tombstone: bool


_NOTABLE_HISTORIES = Query(
    _GroupPartition,
    f"""
    WITH history AS (
        SELECT copy, group_id, topic, partition, max_by(offsets_partition, record_offset) AS offsets_partition,
            {count_rows("is_turn")} AS turn_count, min(if(is_turn, record_offset, NULL)) AS first_turn_offset,
            max(record_offset) AS last_record_offset, max_by(committed_offset, record_offset) AS committed_offset,
            bool_or(outcome = 'deleted' AND previous_record_offset IS NOT NULL) AS has_tombstone
        FROM (
            SELECT *, outcome = 'materialised' AND is_transactional <> previous_is_transactional AS is_turn
            FROM {{offset_summary}} WHERE outcome IN ('materialised', 'deleted', 'no_group')
        )
        GROUP BY copy, group_id, topic, partition
    )
    SELECT * FROM (
        SELECT *, committed_offset > log_end_offset AS is_beyond_end
        FROM history LEFT JOIN {{log_ends}} USING (copy, topic, partition)
    )
    WHERE turn_count > 0 OR is_beyond_end OR has_tombstone""",
    needs=("committed_offset",),
    inputs={"log_ends": "copy int, topic string, partition int, log_end_offset bigint"},
)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each record; for `mixed`, one for each group and partition."""
    yield from _find_unusual_commits(facts)
    histories = list(facts.select(_NOTABLE_HISTORIES, log_ends=_list_log_ends(facts)))
    if any(history.has_tombstone for history in histories):
        yield from find_deleted_at_join(facts)
    yield from _find_unstable_offsets(facts)
    yield from (_describe_mixed(history) for history in histories if history.turn_count)
    yield from (_describe_beyond_end(history) for history in histories if history.is_beyond_end)


def _find_unusual_commits(facts: Facts) -> Iterator[Finding]:
    """Reports the commits that are pending, have no group, or went back."""
    open_txns = [
        txn for txn in facts.select(UNUSUAL_TXNS) if txn.topic == OFFSETS_TOPIC and txn.is_open
    ]
    outlooks: dict[tuple[int, int, int | None], Outlook] = {
        (outlook.txn.copy, outlook.txn.partition, outlook.txn.producer_id): outlook
        for outlook in list_outlooks(facts, open_txns)
    }
    omitted = facts.count_omitted(UNUSUAL_TXNS, NO_MARKER)
    repeated = {commit for commits in list_repeated_rewinds(facts) for commit in commits}
    rewinds = []
    for commit in facts.select(UNUSUAL_COMMITS):
        if commit.outcome == "pending":
            outlook = outlooks.get((commit.copy, commit.offsets_partition, commit.producer_id))
            if outlook or (commit.copy, OFFSETS_TOPIC, commit.offsets_partition) not in omitted:
                yield describe_blocked(commit, outlook)
        elif commit.outcome == "no_group":
            yield _describe_no_group(commit)
        elif commit.is_transactional or commit not in repeated:
            rewinds.append(commit)
    old_positions = find_old_positions(facts, rewinds)
    for commit in rewinds:
        yield _describe_regressed(commit, old_positions.get(commit))


def _find_unstable_offsets(facts: Facts) -> Iterator[Finding]:
    for copy, visit in find_visits(facts.plan).items():
        for offset in visit.unstable_offsets:
            if fits(offset.topic, facts.config.selection.topics or "*"):
                yield describe_unstable(offset, copy)


def _list_log_ends(facts: Facts) -> list[tuple[int, str, int, int]]:
    log_ends: dict[tuple[int, str, int], int] = defaultdict(int)
    for replica in facts.replicas:
        if replica.is_one_instant:
            log_ends[replica.key] = max(log_ends[replica.key], replica.log_end_offset)
    return [(*key, offset) for key, offset in log_ends.items()]


def _describe_no_group(commit: CommittedOffset) -> Finding:
    tool = GroupTool(commit.group_id, commit.group_protocol)
    return commit.describe(
        label=NO_GROUP.name,
        title=f"Group {commit.group_id} was deleted before its commit for {commit.name} took effect",
        explanation=f"Producer {commit.producer_id} committed offset {commit.committed_offset} for group "
        f"{commit.group_id}. The group was deleted before the marker arrived, and nothing shows that it exists "
        "again. In this situation, the new group coordinator answers that there is no committed offset, even "
        "after a restart. The older group coordinator gives the same answer until it reads its log again.",
        advice=Advice(
            "A consumer of this group may find no offset, and start where auto.offset.reset says.",
            Step(
                "Check whether the group has committed again since the logs were read:", settles=()
            ),
            tool.describe_offsets(),
            Case(
                f"It has an offset for {commit.name}: stop. The next step would make it process records twice."
            ),
            Step(
                "If the group was not deleted on purpose, commit the offset again before a consumer starts:"
            ),
            tool.restore_offset(commit.topic, commit.partition, commit.committed_offset or 0),
        ),
        refuted_by="a later commit or generation of the group that is not in the copy",
        places=[
            commit.cite(commit.record_offset, "commit"),
            commit.cite(commit.marker_offset, "its marker, after the group's deletion"),
        ],
        ranges=enclose(commit, 0, commit.committed_offset or 0, Effect.REPEATED),
    )


def _describe_regressed(commit: CommittedOffset, old_position: int | None) -> Finding:
    """Takes a lower commit and what `find_old_positions` gives for it, and makes its finding.

    It is never major: `offset_race` reports the defect of the broker, and one cause would count twice.
    """
    higher = commit.previous_committed_offset
    lower = commit.committed_offset
    if commit.group_member_count:
        author = " The group had members, so this was not a reset by a tool."
    elif commit.group_member_count == 0 and not commit.is_transactional:
        author = (
            " The group had no members. So the commit may come from a tool, or from consumers that assign "
            "their own partitions."
        )
    else:
        author = ""
    records = commit.rewound
    if old_position is not None:
        records = records._replace(first_offset=old_position)
        author += (
            " It is an old position, and its member gave up the partition before the next commit. If that member "
            "also read earlier records again, the logs do not show it, and the range leaves them out."
        )
    elif lower and records.first_offset < lower:
        author += (
            f" A consumer commits after it has read, so it may have gone back to an offset below {lower}. The logs "
            "do not show to which, and the range of this finding therefore begins at 0."
        )
    return commit.describe(
        label=REGRESSED.name,
        severity=MINOR if commit.is_transactional else INFO,
        title=f"The offset of group {commit.group_id} for {commit.name} went back from {higher} to {lower}",
        explanation=f"Group {commit.group_id} had committed offset {higher} for {commit.name}. Then the record at "
        f"offset {commit.record_offset} of {OFFSETS_TOPIC}-{commit.offsets_partition} committed offset "
        f"{lower}.{author}",
        advice=Advice(
            "If a consumer started from the lower offset, it processed the records between the two offsets again.",
            Step("Ask the application's team whether the group was meant to go back."),
        ),
        refuted_by="a tombstone between the two commits that is not in the copy",
        places=[
            commit.cite(commit.previous_record_offset, "higher commit"),
            commit.cite(commit.record_offset, "lower commit"),
        ],
        ranges=[records],
    )


def describe_blocked(commit: CommittedOffset, outlook: Outlook | None) -> Finding:
    """Makes the finding about a pending commit and its open transaction, if that is known."""
    judgement = outlook.txn.judgement if outlook else None
    severity, assumes = rate_open_transaction(
        judgement, outlook.txn.reason_code if outlook else None
    )
    hangs = f" and will not end by itself ({judgement})" if judgement in HANGING else ""
    deadline = f" {outlook.deadline}" if outlook else ""
    waiting = (outlook.advise_deciding() if outlook else "") or _WAIT
    offset = format_value(commit.committed_offset)
    finding = commit.describe(
        label=BLOCKED.name,
        severity=severity,
        assumes=assumes,
        title=f"Group {commit.group_id} cannot read its committed offset for {commit.name}, because offset {offset} "
        "is pending in an open transaction",
        explanation=f"Producer {commit.producer_id} committed offset {offset} for group {commit.group_id} in a "
        f"transaction that is still open{hangs}.{deadline} Until the transaction ends, consumers that fetch the "
        "group's offsets (OffsetFetch with requireStable) get the error UNSTABLE_OFFSET_COMMIT.",
        advice=Advice(waiting if severity == INFO else _HANGS),
        refuted_by="the marker, in a file that was copied too early",
        places=[commit.cite(commit.record_offset, "pending commit")],
    )
    return replace(finding, transactional_id=outlook.txn.transactional_id if outlook else None)


def describe_unstable(offset: UnstableOffset, copy: int = 0) -> Finding:
    """Makes the finding about an offset that a running coordinator withholds."""
    name = f"{offset.topic}-{offset.partition}"
    log = f"{OFFSETS_TOPIC}-{offset.offsets_partition}"
    return Finding(
        copy=copy,
        label=UNSTABLE.name,
        title=f"Group {offset.group_id} cannot read its committed offset for {name}, although no commit is in "
        "progress",
        explanation=f"Broker {offset.broker} answered each request for this offset with UNSTABLE_OFFSET_COMMIT. "
        f"But {log} has no commit for it that waits for replication or for a marker. A consumer that asks for "
        f"stable offsets cannot start on {name}.",
        advice=RELOAD_COORDINATOR,
        refuted_by="a later check in which the same coordinator returns the offset without a new commit",
        places=[],
        topic=offset.topic,
        partition=offset.partition,
        group_id=offset.group_id,
    )


def _describe_mixed(history: _GroupPartition) -> Finding:
    count = history.turn_count
    offset = history.first_turn_offset
    return Finding(
        copy=history.copy,
        label=MIXED.name,
        title=f"Group {history.group_id} commits offsets for {history.topic}-{history.partition} both inside and "
        "outside transactions",
        explanation=f"The group switched between transactional and non-transactional commits "
        f"{count} {plural(count, 'time')}. "
        f"The first switch is at offset {offset} of {OFFSETS_TOPIC}-{history.offsets_partition}.",
        advice=Advice(
            "A non-transactional commit takes effect even if the transaction with the output is aborted, "
            "which can lose records. "
            "There is nothing to do if a tool reset the offsets, or if a framework only committed its start position "
            "or stepped over a marker.",
            Step(
                "Otherwise, turn auto-commit off (enable.auto.commit=false). Most clients turn it on "
                "by default."
            ),
            Step(
                "Commit the offset of each processed record in the transaction that holds its output."
            ),
        ),
        refuted_by="nothing, because both kinds of commit are in the log",
        places=[Place(OFFSETS_TOPIC, history.offsets_partition, offset, "first turn")],
        topic=history.topic,
        partition=history.partition,
        group_id=history.group_id,
        first_offset=offset,
    )


def _describe_beyond_end(history: _GroupPartition) -> Finding:
    offset = history.committed_offset
    end = history.log_end_offset
    return Finding(
        copy=history.copy,
        label=BEYOND_END.name,
        title=f"Group {history.group_id} committed offset {offset} for {history.topic}-{history.partition}, but the "
        f"log ends at {end}",
        explanation=f"The committed offset {offset} is beyond the log end offset {end} of every replica. That alone "
        "does not show the cause. A tool or a mirror may have committed an offset of another cluster, or the "
        "application may have computed a wrong offset. The log may also have been truncated, or the topic may "
        "have been deleted and created again.",
        advice=Advice(
            "A consumer that starts from this offset is out of range, and continues where auto.offset.reset says. "
            "If the log grows past the offset first, the consumer skips the records before it.",
            Step(
                "Find out where the offset came from. Look for a mirror, a tool or application code that sets "
                "offsets, for an unclean leader election, and for a topic that was created again."
            ),
            Step(
                "Before the group reads again, reset it to the offset of the first record that it has not processed.",
                is_irreversible=True,
            ),
        ),
        refuted_by="a replica with a later end that is not in the copy",
        places=[
            Place(OFFSETS_TOPIC, history.offsets_partition, history.last_record_offset, "commit")
        ],
        topic=history.topic,
        partition=history.partition,
        group_id=history.group_id,
        first_offset=history.last_record_offset,
    )


def _is_blocking(hanging: Finding, finding: Finding) -> bool:
    return (
        finding.is_of(BLOCKED)
        and hanging.topic == OFFSETS_TOPIC
        and contains_offset(hanging, finding)
    )


DETECTOR = Detector(
    CODE,
    (Need.CONSUMER_OFFSETS,),
    find,
    classes=CLASSES,
    report=DetectorReport(
        caused_by=CausedBy("hanging_transaction", _is_blocking),
        get_cause_key=lambda row: None if row.is_of(BLOCKED) else (row.label, row.group_id),
    ),
)
