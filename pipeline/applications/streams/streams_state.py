"""`streams_state`: Kafka Streams stores that their changelog cannot rebuild, or that differ from their changelog.

Promise: A store holds the same data as the committed records of its changelog topic. So an instance that loses the
store can restore it. After a crash under exactly-once, Kafka Streams wipes a store that may hold aborted writes
(KIP-129).

Rule: Every audit checks the changelogs. With `--state-dir` it also checks the stores, and with `deep: true` it
compares their contents. [The manual's page on Kafka Streams stores](../reference/streams.md) has the details.
* `changelog_trimmed`: The changelog of a key-value store no longer begins at offset 0. This is proven only if a
  compared store holds keys that the topic lacks, and the topic has no time to live.
* `changelog_recreated`: The topic was deleted and created again, but the group continued from its old offsets.
* `unsafe_changelog`: The topic deletes old records of a key-value store, allows unclean leader elections, or replaces
  the timestamps of its records. This is not proven for a cleanup.policy, which may be intended.
* `offset_beyond_end`: A store has applied an offset that the changelog has not reached.
* `checkpoint_outlived_crash`: A process wrote a `.checkpoint` file, and later wrote records in a transaction that was
  aborted. The store has not been wiped since. This is proven only if the store holds aborted writes, because an older
  copy of the directory looks the same.
* `aborted_writes`: A store holds the value of an aborted record, and Kafka Streams will use the store without restoring
  it.
* `store_differs`: Such a store differs in another way from the committed changelog, up to the store's offset. This is
  not proven if a time to live on the changelog explains the difference.
* `changed_after_abort`: A process wrote the keys of its aborted transaction again, but with other values. For example,
  a count was 5 in the aborted transaction and is 6 in the retry. This is info, unless the last of those keys got the
  same value after the same number of records, which suggests that the processing is repeatable.

Normal: The changelog of a window store loses its old records. A standby store is behind its changelog. If a key has a
committed record after the store's offset, the key is not compared, because a restore overwrites it. Timestamps are
not compared either.

Refuted by: A topic that is named like a changelog but is not one, or results that depend on more than the input.
"""

# Tests: `tests/applications/streams/test_streams_state.py`, `tests/applications/streams/test_correct_applications.py`.

from collections import Counter
from collections.abc import Hashable, Iterator
from operator import attrgetter

from pipeline.applications.streams import changelog_findings, store_findings
from pipeline.applications.streams.changelogs import ChangelogRow
from pipeline.applications.streams.state_stores import StoreRow
from pipeline.bronze.coverage.doubts import Doubt, DoubtKind
from pipeline.detect.common.detector import (
    ClassLifecycle,
    ClassReport,
    Detector,
    DetectorCoverage,
    DetectorReport,
    FindingClass,
    Need,
    Repair,
)
from pipeline.model.finding import CONSISTENT_WITH, INFO, MAJOR, MINOR, PROVEN, SUSPICION, Finding
from pipeline.model.grouping import group_rows
from pipeline.model.premises import Premise
from pipeline.model.query import Query
from pipeline.model.text import format_count, join_first, sanitise
from pipeline.silver.facts import Facts
from schemas.streams import NOT_CHECKED, NOT_COMPARED, ChangelogStatus, StoreStatus

CODE = "streams_state"


def _has_settings(facts: Facts, finding: Finding) -> bool:
    return any(
        row.topic == finding.topic
        and row.group_id
        and row.cleanup_policy
        and not row.unsafe_settings
        for row in facts.select(_CHANGELOGS)
    )


def _has_store(facts: Facts, finding: Finding) -> bool:
    """Whether the same instance was read, and its store is sound or gone."""
    names = set(finding.instance_names)
    stores = [
        row for row in facts.select(_STORES) if not names or names & {row.instance, row.process_id}
    ]
    sound = {StoreStatus.AGREES, StoreStatus.WILL_BE_RESTORED}
    if not finding.is_of(ABORTED_WRITES, STORE_DIFFERS):
        sound |= {StoreStatus.OFFSET_VALID, StoreStatus.SEGMENTED, StoreStatus.UNKNOWN_FORMAT}
    return any(row.group_id == finding.group_id for row in stores) and all(
        row.status in sound
        if (row.topic, row.partition) == (finding.topic, finding.partition)
        else row.topic or row.status not in NOT_CHECKED
        for row in stores
    )


_UNTIL_STORE_IS_SOUND = Repair(
    _has_store, "audit again with the instance's --state-dir and deep: true"
)
CHANGELOG_TRIMMED = FindingClass(
    CODE,
    "changelog_trimmed",
    (MAJOR,),
    PROVEN,
    "The changelog of a key-value store has lost its oldest records. This is proven only if a compared store "
    "holds keys that the topic lacks, and the topic has no time to live.",
    rests_on=(Premise.PARTITION_NAME,),
    lifecycle=ClassLifecycle(corrected_in=1),
)
CHANGELOG_RECREATED = FindingClass(
    CODE,
    "changelog_recreated",
    (MAJOR,),
    CONSISTENT_WITH,
    "The changelog was deleted and created again, and the logs show no reset of the application.",
    rests_on=(Premise.PARTITION_NAME,),
    lifecycle=ClassLifecycle(corrected_in=1),
)
UNSAFE_CHANGELOG = FindingClass(
    CODE,
    "unsafe_changelog",
    (MINOR,),
    PROVEN,
    "A setting of the changelog topic puts the store at risk. This is unproven for a cleanup.policy, "
    "which may be intended, or if the topic may be no changelog.",
    rests_on=(Premise.PARTITION_NAME,),
    lifecycle=ClassLifecycle(
        lifetime=Repair(
            _has_settings, "audit the running cluster, or a copy with __cluster_metadata"
        ),
        corrected_in=1,
    ),
)
OFFSET_BEYOND_END = FindingClass(
    CODE,
    "offset_beyond_end",
    (MAJOR,),
    PROVEN,
    "A store is ahead of the end of its changelog.",
    rests_on=(Premise.LOG_END, Premise.PARTITION_NAME, Premise.COPY_AFTER_EVENT),
    lifecycle=ClassLifecycle(lifetime=_UNTIL_STORE_IS_SOUND, corrected_in=1),
)
CHECKPOINT_OUTLIVED_CRASH = FindingClass(
    CODE,
    "checkpoint_outlived_crash",
    (MINOR,),
    PROVEN,
    "A store will not be wiped, although its process had a transaction aborted. This proves only the risk. "
    "It is unproven unless the store holds aborted writes, because an older copy looks the same.",
    rests_on=(Premise.PARTITION_NAME,),
    lifecycle=ClassLifecycle(lifetime=_UNTIL_STORE_IS_SOUND, corrected_in=1),
)
ABORTED_WRITES = FindingClass(
    CODE,
    "aborted_writes",
    (MAJOR,),
    PROVEN,
    "A store holds aborted values, and Kafka Streams will use it as it is.",
    rests_on=(Premise.PARTITION_NAME,),
    lifecycle=ClassLifecycle(lifetime=_UNTIL_STORE_IS_SOUND, corrected_in=1),
)
STORE_DIFFERS = FindingClass(
    CODE,
    "store_differs",
    (MAJOR,),
    PROVEN,
    "A store has other keys or values than its committed changelog. This is unproven if a time to "
    "live on the changelog explains the difference.",
    rests_on=(Premise.PARTITION_NAME,),
    lifecycle=ClassLifecycle(lifetime=_UNTIL_STORE_IS_SOUND, corrected_in=1),
)
CHANGED_AFTER_ABORT = FindingClass(
    CODE,
    "changed_after_abort",
    (MAJOR, INFO),
    SUSPICION,
    "A process computed other values when it repeated an aborted transaction. This is info if a record cache "
    "or a clock can also explain it.",
    rests_on=(Premise.PARTITION_NAME,),
    report=ClassReport(needs_review=True),
)
CLASSES = (
    CHANGELOG_TRIMMED,
    CHANGELOG_RECREATED,
    UNSAFE_CHANGELOG,
    OFFSET_BEYOND_END,
    CHECKPOINT_OUTLIVED_CRASH,
    ABORTED_WRITES,
    STORE_DIFFERS,
    CHANGED_AFTER_ABORT,
)
_AFTER_CRASH = (CHECKPOINT_OUTLIVED_CRASH, ABORTED_WRITES, CHANGED_AFTER_ABORT)
_NAMED = 3

_CHANGELOGS = Query(ChangelogRow, "SELECT * FROM {changelog}", needs=("changelog",))
_STORES = Query(StoreRow, "SELECT * FROM {state_store}", needs=("state_store",))
"""These tables have one row for each partition and store, however long the history is."""


def find(facts: Facts) -> Iterator[Finding]:
    """Yields the findings about changelogs, and then those about stores."""
    changelogs = sorted(facts.select(_CHANGELOGS), key=attrgetter("copy", "topic", "partition"))
    stores = _list_stores(facts)
    yield from changelog_findings.describe_changelogs(changelogs, stores)
    yield from store_findings.describe_stores(stores, changelogs)


def _list_stores(facts: Facts) -> list[StoreRow]:
    return sorted(facts.select(_STORES), key=store_findings.format_path)


def _list_doubts(facts: Facts) -> Iterator[Doubt]:
    by_status = group_rows(_list_stores(facts), attrgetter("status"))
    for status, cause in NOT_CHECKED.items():
        if stores := by_status.get(status):
            paths = join_first(list(map(store_findings.format_path, stores)), _NAMED)
            subject = "A store was" if len(stores) == 1 else f"Each of {len(stores):,} stores was"
            partitions = {(row.topic, row.partition or 0) for row in stores if row.topic}
            message = sanitise(f"{subject} not checked, because {cause}: {paths}")
            yield Doubt(DoubtKind.STORE_NOT_CHECKED, message, frozenset(partitions))


def _list_exceptions(facts: Facts) -> Iterator[str]:
    stores = list(facts.select(_STORES))
    topics = {row.topic for row in stores}
    gaps = Counter(
        gap
        for row in facts.select(_CHANGELOGS)
        for gap in _list_gaps(row, has_store=row.topic in topics)
    )
    for gap, count in sorted(gaps.items()):
        yield f"{format_count(count, 'changelog partition')} {gap}"
    statuses = Counter(row.status for row in stores)
    for status, cause in (NOT_CHECKED | NOT_COMPARED).items():
        if statuses[status]:
            yield f"the contents of {format_count(statuses[status], 'store')} ({cause})"
    if stores and not facts.config.deep:
        yield "the contents of all stores, which need deep: true"


def _list_gaps(row: ChangelogRow, *, has_store: bool) -> Iterator[str]:
    if row.status == ChangelogStatus.UNKNOWN_APPLICATION:
        yield "of no known Kafka Streams application"
    elif row.status == ChangelogStatus.START_MOVED:
        yield "without its start, where the input does not show whether the store has windows"
    elif row.status == ChangelogStatus.EXPIRING and not has_store:
        yield "without its start, where only the topic's settings or name suggest a window store"
    elif row.status == ChangelogStatus.INCOMPLETE:
        yield "not completely in the copy"
    elif row.status == ChangelogStatus.WHOLE and row.recreated_ms is not None:
        yield "created again, perhaps in a reset of the application"
    if row.group_id and row.cleanup_policy is None:
        yield "with unknown settings"
    if row.has_unread_aborts:
        yield "with aborted records, whose comparison needs deep: true and the payloads"


def _get_cause_key(finding: Finding) -> Hashable:
    """The partitions and stores of one changelog usually suffer from the same event."""
    return finding.topic, finding.is_of(*_AFTER_CRASH), finding.is_of(UNSAFE_CHANGELOG)


DETECTOR = Detector(
    CODE,
    (Need.BATCHES,),
    find,
    refuted_by="logs or state directories that belong to another cluster",
    classes=CLASSES,
    is_about_applications=True,
    coverage=DetectorCoverage(list_exceptions=_list_exceptions, list_doubts=_list_doubts),
    report=DetectorReport(get_cause_key=_get_cause_key),
)
