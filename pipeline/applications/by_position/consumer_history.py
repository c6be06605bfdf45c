"""`consumer_history`: a consumer group skipped records, left them waiting, or read them before they were committed.

Promise: A group receives each committed record of its partitions. Kafka keeps this promise only if the group has an
offset within the log, its members keep reading, and they use read_committed.

Rule: The audit replays each group's commits against its members, and against the start and the end of each log. The
group need not use transactions. See [Consumer groups](../reference/application-checks.md#consumer-groups).
* `skipped`: A group with members commits a negative offset, and then a higher offset than before. Between the two,
  records were already waiting, or offsets are deleted by now. If both hold, this is major. The class also covers a
  group that an earlier run found behind the log start, and that has since gone on with a non-transactional commit. A
  skip is proven only for a declared group, and never by a producer's timestamps.
* `possible_skip`: A new owner commits from an offset that is deleted by now into the log. It may have read the records
  in time. A transaction does not count if it has about their usual output. The class also covers a jump to the end of
  the log: a group is behind, and the first non-transactional commit of a new owner passes all waiting records, at least
  100, five times as fast as the group's last commits.
* `reset`: Any other negative commit that replaces an offset.
* `moved`: A non-transactional commit raises a member's offset while the group has no members, as a reset tool does.
  This is info. It is major and unproven if it passes readable records, and the group is declared without outputs.
* `lost_offset`: A group's offset expires or is deleted, the topic stays, and the group commits there again. This is
  major if a member's commit passes records that were waiting at its return, and the log also has older ones. Then the
  group has either skipped or repeated records. It is minor if the group went back after losing an offset that was more
  than a day old. Otherwise it is info. An offset that a tool restores gives no finding.
* `added_partition`: A group that reads a topic gets a further partition of it, which already has records. With
  `auto.offset.reset=latest`, it skips them.
* `no_commit`: A group that commits offsets has none for an assigned partition with records. With
  `auto.offset.reset=latest`, a restart skips them. This is minor if records arrived after the first assignment, and a
  later owner passed them over: it committed newer records of the topic, or was idle for five minutes.
* `stuck_partition`: Records wait in a partition for a minute, while it keeps its owner and other partitions of the
  topic move. This is minor if it has not ended, the owner keeps up with the others, and it has lasted five times the
  usual pause between commits. It must last five minutes if that pause is unknown, or if only other members move.
* `stuck_group`: A group has members and moves no offset, while records wait for more than a minute, and longer than
  in its earlier pauses. This is minor once they have waited five minutes, five times the usual pause between commits,
  and three times as long as in any pause of the week before. It takes two days if the group's last commits do not show
  that it kept up with new records.
* `rebalance_loop`: Members join, get a partition in which records wait, and leave without moving its offset. Three in a
  row are info, and five are minor. It is info again once a group that commits in transactions has gone on.
* `reads_uncommitted`: A non-transactional commit of a group with members lies inside a transaction, and is older than
  its marker by more than `clock_skew_ms`. This is major if that transaction was aborted. If the metadata log shows only
  one broker, 100 ms are enough, and any aborted transaction that the group has passed makes it major.

Normal: A consumer may be slow, idle or often restarted, and may start at the end of a log. Markers, aborted records
and records behind an open transaction do not count as waiting. A group need not commit a topic that its own
transactions write.

Refuted by: The consumer's own log. Each finding says what else would explain the commits.
"""

# Tests: `tests/applications/by_position/test_consumer_history.py`, `tests/applications/test_assumptions.py`.

from collections.abc import Iterator
from operator import attrgetter

from pipeline.applications.by_position.consumers.classes import CLASSES, CODE
from pipeline.applications.by_position.consumers.declared_groups import list_doubts
from pipeline.applications.by_position.consumers.early_commits import find_early_commits
from pipeline.applications.by_position.consumers.halts import Halts
from pipeline.applications.by_position.consumers.incidents import INCIDENTS
from pipeline.applications.by_position.consumers.jumps import find_jumps
from pipeline.applications.by_position.consumers.missing_offsets import find_missing_offsets
from pipeline.applications.by_position.consumers.skips import (
    find_resets,
    find_resumptions,
    find_transactional_passes,
)
from pipeline.applications.by_position.consumers.waits import WAIT_KINDS, Waits
from pipeline.detect.common.detector import Detector, DetectorCoverage, Need
from pipeline.model.finding import Finding
from pipeline.silver.facts import Facts
from pipeline.silver.ledger_logs import describe_logs
from schemas.groups import IncidentKind


def find(facts: Facts) -> Iterator[Finding]:
    """Yields the findings of all rules."""
    logs = describe_logs(facts)
    get_order = attrgetter(
        "copy", "offsets_partition", "group_id", "topic", "partition", "kind", "record_offset"
    )
    incidents = sorted(facts.select(INCIDENTS), key=get_order)
    yield from find_resets(facts, logs, incidents)
    yield from find_resumptions(facts)
    yield from find_transactional_passes(facts)
    yield from find_jumps(facts, logs, [row for row in incidents if row.kind == IncidentKind.JUMP])
    yield from Waits(facts, logs, [row for row in incidents if row.kind in WAIT_KINDS]).find()
    yield from Halts(
        facts, logs, [row for row in incidents if row.kind == IncidentKind.HALT]
    ).find()
    yield from find_missing_offsets(facts, logs, incidents)
    yield from find_early_commits(facts)


DETECTOR = Detector(
    CODE,
    (Need.CONSUMER_OFFSETS,),
    find,
    refuted_by="a declaration that does not describe the group",
    classes=CLASSES,
    is_about_applications=True,
    coverage=DetectorCoverage(list_doubts=list_doubts),
)
