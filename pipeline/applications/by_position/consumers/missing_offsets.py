"""Finds groups that were already reading a topic, and then began in a partition without a committed offset.

Such a consumer starts where `auto.offset.reset` says, which the logs do not show. In this example, a group stood at
offset 20, and that offset expired:

    records waited at its return   next commit   with latest                with earliest      severity
    yes                            55            skipped 20 to 54 at most   repeated 0 to 19   major
    no                             55            no harm                    repeated 0 to 19   info
    yes or no                      5             not possible               repeated 0 to 19   info or minor
"""

from collections.abc import Iterator, Mapping, Sequence

from pipeline.applications.by_position.consumers.classes import ADDED_PARTITION, LOST_OFFSET
from pipeline.applications.by_position.consumers.incidents import INCIDENTS, GroupIncident
from pipeline.applications.by_position.consumers.skips import divide_offsets
from pipeline.detect.common.declarations import assume_position
from pipeline.detect.offsets.deleted_offsets import (
    RETENTION_MS,
    advise_on_restart,
    find_deleted_at_join,
)
from pipeline.model.advice import Advice, Case, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import INFO, MAJOR, MINOR, Finding
from pipeline.model.keys import GroupKey
from pipeline.model.query import Query, Span
from pipeline.replay.markers.partition import Key
from pipeline.silver.facts import Facts
from pipeline.silver.ledger_logs import LedgerLog, describe_logs
from pipeline.silver.readable_records import Offsets, Readable, count_readable
from schemas.gold import Effect
from schemas.groups import IncidentKind

_LOOKUP_MS = 2_000
"""A consumer may ask for the end of a log so long after the partition was assigned to it."""


_SHORT_RETURNS = Query(
    GroupKey,
    """
    SELECT DISTINCT copy, group_id FROM {transaction_ledger} JOIN {removals} USING (copy, group_id)
    WHERE outcome = 'committed' AND input_reason = 'first_commit' AND marker_ms >= removed_ms
        AND output_records < retained_input_records * min_outputs""",
    needs=("removals", "transaction_ledger"),
    inputs={"removals": "copy int, group_id string, removed_ms bigint, min_outputs bigint"},
    span=Span.LEDGER,
)
"""The groups whose first transaction after a removal wrote too little to have begun at the start of the log."""


def list_short_returns(facts: Facts) -> list[str]:
    """Returns the counted applications that seem to have skipped input after they lost an offset.

    Their count does not show that, because it leaves out each first commit.
    """
    min_outputs = {
        entry.group: entry.outputs_per_input.min for entry in facts.config.counted_applications
    }
    if not min_outputs:
        return []
    incidents = [row for row in facts.select(INCIDENTS) if row.group_id in min_outputs]
    removals = [
        (finding.copy, finding.group_id, finding.first_timestamp_ms, min_outputs[finding.group_id])
        for finding in find_missing_offsets(facts, describe_logs(facts), incidents)
        if finding.group_id and finding.severity == MAJOR
    ]
    return sorted({row.group_id for row in facts.select(_SHORT_RETURNS, removals=removals)})


def find_missing_offsets(
    facts: Facts, logs: Mapping[Key, LedgerLog], incidents: Sequence[GroupIncident]
) -> Iterator[Finding]:
    """Yields the findings about removed offsets and added partitions."""
    copied = [row for row in incidents if row.key in logs]
    removals = _list_removals(facts, copied)
    additions = [row for row in copied if row.kind == IncidentKind.ADDED]
    wanted = [_locate_passed(row, logs[row.key]) for row in removals + additions]
    wanted += [_locate_oldest(row, logs[row.key]) for row in removals]
    readable = count_readable(facts, wanted)
    for row in removals:
        log = logs[row.key]
        if _is_same_topic(row, log, readable[_locate_oldest(row, log)]):
            yield from _check_return(facts, row, log, readable[_locate_passed(row, log)])
    for row in additions:
        passed = readable[_locate_passed(row, logs[row.key])]
        if passed.first_ms < row.since_ms + _LOOKUP_MS:
            yield _describe_addition(facts, row, passed)


def _list_removals(facts: Facts, incidents: Sequence[GroupIncident]) -> list[GroupIncident]:
    """Leaves out the offsets that a tool has restored, and those that `deleted_at_join` reports with their records."""
    removals = [
        row
        for row in incidents
        if row.kind == IncidentKind.REMOVED and (row.is_by_member or row.next_offset != row.offset)
    ]
    if not removals:
        return []
    reported = {
        (finding.copy, finding.group_id, finding.first_offset)
        for finding in find_deleted_at_join(facts)
        if finding.ranges
    }
    return [row for row in removals if (row.copy, row.group_id, row.record_offset) not in reported]


def _locate_passed(row: GroupIncident, log: LedgerLog) -> Offsets:
    return Offsets(log.replica_id, max(row.offset or 0, log.start_offset), row.next_offset or 0)


def _locate_oldest(row: GroupIncident, log: LedgerLog) -> Offsets:
    return Offsets(log.replica_id, log.start_offset, row.next_offset or 0)


def _is_same_topic(row: GroupIncident, log: LedgerLog, oldest: Readable) -> bool:
    """Deleting a topic removes its offsets too. Those of a new topic with its name cannot be compared with them."""
    if row.since_ms < log.lifetime.other_before_ms or (row.offset or 0) > log.end_offset:
        return False
    return log.lifetime.known_from_ms <= row.since_ms or 0 < oldest.first_ms < (row.removed_ms or 0)


def _check_return(
    facts: Facts, row: GroupIncident, log: LedgerLog, passed: Readable
) -> Iterator[Finding]:
    offset = row.offset or 0
    next_offset = row.next_offset or 0
    return_ms = row.turns[-1].start_ms if row.turns else row.next_ms or 0
    has_waited = passed.first_ms < return_ms
    is_start_deleted = offset < min(log.start_offset, next_offset)
    skipped = (
        row.enclose(offset, next_offset, Effect.LOST) if has_waited or is_start_deleted else []
    )
    repeated = row.enclose(log.start_offset, offset, Effect.REPEATED)
    effects = [f"skipped offsets {offset} to {next_offset - 1} at most"] if skipped else []
    if repeated:
        effects.append(f"read offsets {log.start_offset} to {offset - 1} again")
    if not effects:
        return
    sentences = [
        f"Offset {offset} of {row.name} expired or was deleted, and the group's next known commit is {next_offset}. "
        "A consumer without a committed offset starts where auto.offset.reset says."
    ]
    if has_waited:
        sentences.append(
            "Records were waiting when the group came back. With latest, it skipped them."
        )
    if skipped:
        sentences.append(divide_offsets(offset, next_offset, log.start_offset))
    if repeated:
        sentences.append("With earliest, it read the older records again.")
    yield row.describe(
        row.removed_ms or row.since_ms,
        label=LOST_OFFSET.name,
        severity=_rate_return(row, log, has_waited=has_waited),
        title=f"Group {row.group_id} lost its offset for {row.name}, and may have {', or '.join(effects)}",
        explanation=" ".join(sentences),
        advice=Advice(
            advise_on_restart(offset),
            Step(
                "If nobody deleted the offset, set the brokers' offsets.retention.minutes higher than the longest "
                "pause of the group."
            ),
        ),
        assumes=[
            Assumption.NO_INTENDED_RESET,
            *assume_position(facts.config, row.group_id, row.topic),
            *Assumption.TIMESTAMP_IS_ARRIVAL.unless(passed.is_broker_time or not has_waited),
        ],
        places=row.cite("last known record of the offset"),
        ranges=[*skipped, *repeated],
    )


def _rate_return(row: GroupIncident, log: LedgerLog, *, has_waited: bool) -> str:
    if not row.is_by_member:
        return INFO
    is_earliest_right = row.offset == log.start_offset
    if has_waited and not is_earliest_right:
        return MAJOR
    # People delete a group to make it read everything again. Only an old offset can have expired instead.
    may_have_expired = (row.removed_ms or 0) - row.since_ms >= RETENTION_MS
    has_gone_back = (row.next_offset or 0) < (row.offset or 0)
    return MINOR if has_gone_back and may_have_expired else INFO


def _describe_addition(facts: Facts, row: GroupIncident, passed: Readable) -> Finding:
    end = row.next_offset or 0
    return row.describe(
        row.since_ms,
        label=ADDED_PARTITION.name,
        title=f"The commits do not show whether group {row.group_id} read the first records of {row.name}",
        explanation=f"The group was already reading {row.topic} when it first got {row.name}, which had records by "
        f"then or just after. Its first commit there is {end}. With auto.offset.reset=latest, it may have skipped "
        "those records.",
        advice=Advice(
            Step("Look up auto.offset.reset of the group's consumers."),
            Case("It is earliest: stop."),
            Step(
                f"Have the application process the records of {row.name} below offset {end} that it lacks."
            ),
        ),
        assumes=[
            Assumption.STARTS_AT_END,
            *assume_position(facts.config, row.group_id, row.topic),
            *Assumption.TIMESTAMP_IS_ARRIVAL.unless(passed.is_broker_time),
        ],
        places=row.cite("first assignment"),
        ranges=row.enclose(0, end, Effect.LOST),
    )
