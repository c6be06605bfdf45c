"""Says what a comparison could not check. A doubt keeps the run from passing, and a limit does not."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence

from pipeline.mirror.comparison import MirrorComparison, is_source_current
from pipeline.mirror.matching import CopyState
from pipeline.mirror.partitions import PairResult
from pipeline.model.finding import MINOR, Finding
from pipeline.model.text import format_count
from pipeline.report.words import join_some
from schemas.codes import OFFSETS_TOPIC
from schemas.gold import CURRENT
from schemas.mirror import PairStatus, Placement

_UNCOMPARED = {
    PairStatus.NO_MATCH: "no record matches. The mirror may change records, retention may have left none on both "
    "sides, or the target topic may be no mirror",
    PairStatus.TOO_DIFFERENT: "the sides differ in too many places, so only their beginning was compared",
}


def list_doubts(comparison: MirrorComparison, findings: Sequence[Finding]) -> Iterator[str]:
    source = comparison.source
    target = comparison.target
    if source.outage:
        yield f"The last copy of the source was used, because {source.outage}"
        yield "With its resume file, a group also repeats all that it has processed since that copy."
    for side, groups in ((source, comparison.source_groups), (target, comparison.target_groups)):
        for file in side.plan.unread:
            yield f"In the copy of the {side.role}, {file.name} is not usable: {file.detail}."
        for failure in dict.fromkeys(groups.failures):
            yield f"Groups were not fully checked, because {OFFSETS_TOPIC} could not be read: {failure}."
    yield from _name_partitions(comparison, _list_partition_doubts)
    for topic in sorted(comparison.foreign_topics):
        yield f"{topic} on the target has records that the source lacks, so no resume offset is safe there."
    if vanished := sorted(comparison.vanished_topics):
        yield f"The mirror of {join_some(vanished)} is gone since the previous run."
    unproven = [
        finding.finding_id[:12]
        for finding in findings
        if finding.assumes and finding.severity != MINOR and finding.status in CURRENT
    ]
    if unproven:
        yield f"The logs neither prove nor rule out {format_count(len(unproven), 'problem')}: {join_some(unproven)}."


def _list_partition_doubts(result: PairResult) -> Iterator[str]:
    if cause := result.failure or _UNCOMPARED.get(result.status):
        yield cause
    if result.status is not PairStatus.COMPARED:
        return
    if result.is_cut:
        yield "a copy ends below its high watermark, so it lacks records"
    if result.is_overtaken:
        yield "the source has deleted records that were lag in the previous run, and the target has not got all of them"
    if result.target_counts[CopyState.UNCHECKED]:
        yield "the target has records that may be newer than the copy of the source"
    elif result.source_counts[CopyState.UNCHECKED]:
        yield "on the target, copies of uncommitted records have replaced the last values of some keys"
    if result.source_counts[CopyState.OLDER] and result.target_counts[CopyState.OLDER]:
        yield "each side begins with records that the other lacks, so the mirror may have lost those of the source"
    if any(result.ranges.get(CopyState.REPEATED, {})) and result.source_counts[CopyState.LAG]:
        yield "among identical records, what looks like repeats and lag can also be a loss"
    for group_id, resume in result.resumes.items():
        if resume.placement is Placement.UNKNOWN:
            yield f"the offset of group {group_id} on the source is not known, or lies beyond the end of the log"


def list_limits(comparison: MirrorComparison) -> Iterator[str]:
    yield from _name_partitions(comparison, _list_partition_limits)
    if not is_source_current(comparison.source, comparison.target):
        yield (
            "The copy of the source may be older than the target, so later records and commits are not counted. To "
            "avoid that, fetch the target first."
        )
    if comparison.target.as_of_ms is None:
        yield "The copy of the target has no time, so a stopped mirror looks like lag."
    for side in (comparison.source, comparison.target):
        if OFFSETS_TOPIC not in side.partition_counts:
            yield f"The {side.role} shows no {OFFSETS_TOPIC}, so none of its groups is known."
    if unmirrored := comparison.topics.unmirrored:
        yield f"No mirror was found for {format_count(len(unmirrored), 'topic')}: {join_some(unmirrored)}."


def _list_partition_limits(result: PairResult) -> Iterator[str]:
    source, target, *_ = result.pair
    if source.copied_from > source.deleted_below or target.copied_from > target.deleted_below:
        yield "the start of a log was not read. If it is in tiered storage, add --tiered-storage"
    elif result.source_offsets.start:
        yield "the source has deleted its oldest records, so a loss among them cannot be seen"
    for group_id, offsets in result.pair.groups.items():
        if offsets.source is not None and offsets.source < result.source_offsets.start:
            yield f"group {group_id} is before the start of the source, so it may skip more and repeat less"
    if result.is_guessed and not result.is_by_key:
        yield "its records are too alike to tell lag and loss from retention"
    if result.is_reordered:
        yield "the target has some records in another order, which does not count as a fault"
    if target.is_compacted and not source.is_compacted:
        yield "only the target is compacted, so consumers there can miss earlier values of a key"
    if result.source_counts[CopyState.OLDER] > result.unbegun_count:
        yield "only the source has the oldest records. The target has deleted them, or never had them"
    if result.target_counts[CopyState.UNCOMMITTED]:
        yield "the target has records whose transaction is still open on the source"
    if result.is_lag_undated:
        yield "no broker's time shows the age of the lag. A later run can tell whether the mirror has stopped"


def _name_partitions(
    comparison: MirrorComparison, list_causes: Callable[[PairResult], Iterator[str]]
) -> Iterator[str]:
    by_cause = defaultdict(list)
    for result in comparison.results:
        for cause in list_causes(result):
            by_cause[cause].append(str(result.pair.source))
    return (f"{join_some(names)}: {cause.rstrip('.')}." for cause, names in by_cause.items())
