"""Says what a comparison could not check. A doubt keeps the run from passing, and a limit does not."""

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence

from pipeline.mirror.align.matching import CopyState
from pipeline.mirror.compare.comparison import MirrorComparison, is_source_current
from pipeline.mirror.compare.partitions import PairResult
from pipeline.model.finding import MINOR, Finding
from pipeline.model.text import format_count
from pipeline.report.words import join_some
from pipeline.settings.patterns import find_unmatched
from schemas.codes import OFFSETS_TOPIC
from schemas.gold import CURRENT
from schemas.mirror import PairStatus, Placement

_UNCOMPARED = {
    PairStatus.NO_MATCH: "no record matches. The mirror may change records, retention may have left none on both "
    "sides, or the target topic may be no mirror",
    PairStatus.TOO_DIFFERENT: "the sides differ in too many places, so only their beginning was compared",
}
_SHARE_GROUPS = (
    "Share groups were not checked: {}. On the target, share.auto.offset.reset decides where they begin. By default, "
    "they skip all records that are already there."
)


def list_doubts(comparison: MirrorComparison, findings: Sequence[Finding]) -> Iterator[str]:
    source = comparison.source
    target = comparison.target
    if source.outage:
        yield f"The last copy of the source was used, because {source.outage}"
        yield "With its resume file, a group also repeats all that it has processed since that copy."
    if not comparison.results:
        yield "No topic of the source has a mirror on the target. Check --target-prefix."
    for side, groups in ((source, comparison.source_groups), (target, comparison.target_groups)):
        for file in side.plan.unread:
            yield f"In the copy of the {side.role}, {file.name} is not usable: {file.detail}."
        for failure in dict.fromkeys(groups.failures):
            yield f"Groups were not fully checked, because {failure}."
    yield from _name_partitions(comparison, _list_partition_doubts)
    yield from _list_group_doubts(comparison)
    disturbed = {
        row.pair.target.topic
        for row in comparison.results
        if row.has_foreign_among_copies
        or row.unbegun_count
        or row.source_counts.keys() & {CopyState.LOST, CopyState.LAG}
    }
    for topic in sorted(comparison.foreign_topics & disturbed):
        yield f"{topic} on the target has records that the source lacks. Some may be changed copies."
    if vanished := sorted(comparison.vanished_topics):
        yield f"The mirror of {join_some(vanished)} is gone since the previous run."
    unproven = [
        finding.finding_id[:12]
        for finding in findings
        if finding.assumes and finding.severity != MINOR and finding.status in CURRENT
    ]
    if unproven:
        yield f"The logs neither prove nor rule out {format_count(len(unproven), 'problem')}: {join_some(unproven)}."


def _list_group_doubts(comparison: MirrorComparison) -> Iterator[str]:
    patterns = comparison.group_patterns
    if patterns and (names := comparison.share_groups):
        yield _SHARE_GROUPS.format(join_some(names))
    if comparison.source_groups.has_log:
        return
    if not comparison.source.asked_groups:
        yield f"The copy of the source has no {OFFSETS_TOPIC}, so no group was checked. Compare the running source."
    elif not comparison.consumer_groups:
        yield (
            f"The source shows neither {OFFSETS_TOPIC} nor a group with offsets. The user needs Describe on the "
            "groups. To ask for them directly, name them in --group."
        )
    elif patterns and (unmatched := find_unmatched(patterns, comparison.selected_groups)):
        yield f"--group {unmatched} matches no group that this user can see on the source."


def _list_partition_doubts(result: PairResult) -> Iterator[str]:
    if result.status is PairStatus.NO_MATCH and not result.target_offsets:
        yield "no record of the target is left to compare, so what the source still has may never have been copied"
    elif cause := result.failure or _UNCOMPARED.get(result.status):
        yield cause
    if result.status is not PairStatus.COMPARED:
        return
    if _is_all_replaced(result) and not result.pair.target.has_grown:
        yield "the source has replaced all its values during the run, but the target has not grown"
    if result.is_cut:
        yield "a copy ends below its high watermark, so it lacks records"
    if result.is_overtaken:
        yield "the source has deleted records that were lag in the previous run, and the target has not got all of them"
    yield from _list_unmatched_record_doubts(result)
    for group_id, resume in result.resumes.items():
        if resume.placement is Placement.UNKNOWN:
            yield f"the offset of group {group_id} on the source is not known, or lies beyond the end of the log"


def _list_unmatched_record_doubts(result: PairResult) -> Iterator[str]:
    """Says where a record that only one side has may be a fault, although it is no finding."""
    if result.pair.is_reversed:
        if result.source_counts[CopyState.LOST]:
            yield "it has records that its original on the target lacks"
        if result.source_counts[CopyState.UNCHECKED] and not result.pair.target.has_grown:
            yield "it has records that may be newer than the copy of the target"
    elif result.target_counts[CopyState.UNCHECKED]:
        yield "the target has records that may be newer than the copy of the source"
    elif result.source_counts[CopyState.UNCHECKED]:
        yield "on the target, records that are not committed on the source have replaced the last values of some keys"
    if result.source_counts[CopyState.OLDER] and result.target_counts[CopyState.OLDER]:
        yield "each side begins with records that the other lacks, so the mirror may have lost those of the source"
    if any(result.ranges.get(CopyState.REPEATED, {})) and result.source_counts[CopyState.LAG]:
        yield "among identical records, what looks like repeats and lag can also be a loss"


def list_limits(comparison: MirrorComparison) -> Iterator[str]:
    if not comparison.group_patterns and (names := comparison.share_groups):
        yield _SHARE_GROUPS.format(join_some(names))
    yield from _name_partitions(comparison, _list_partition_limits)
    if not is_source_current(comparison.source, comparison.target):
        yield (
            "The copy of the source may be older than the target, so later records and commits are not counted. To "
            "avoid that, fetch the target first."
        )
    if comparison.target.as_of_ms is None:
        yield "The copy of the target has no time, so a stopped mirror looks like lag."
    for side in (comparison.source, comparison.target):
        if side.asked_groups:
            yield (
                f"The {side.role} shows no {OFFSETS_TOPIC}, so only the groups and topics that this user may describe "
                "were seen there."
            )
    if not comparison.target_groups.has_log and not comparison.target.asked_groups:
        yield f"The target shows no {OFFSETS_TOPIC}, so none of its groups is known."
    if unmirrored := comparison.topics.unmirrored:
        yield f"No mirror was found for {format_count(len(unmirrored), 'topic')}: {join_some(unmirrored)}."
    if namesakes := comparison.topics.namesakes:
        yield f"The target also has {join_some(namesakes)}. If a mirror keeps these names, use --equal-names."
    checked = {group_id for row in comparison.results for group_id in row.resumes}
    if others := [name for name in comparison.consumer_groups if name not in checked]:
        yield f"These groups read none of the compared topics: {join_some(others)}."
    if internal := comparison.topics.internal:
        yield f"Topics with internal names are compared only if --topics names them: {join_some(internal)}."


def _list_partition_limits(result: PairResult) -> Iterator[str]:
    source, target, *_ = result.pair
    yield from _list_log_start_limits(result)
    if result.pair.is_reversed:
        yield "the target has the original. To check that mirror, swap the two sides"
    if result.has_ignored_headers and result.has_match:
        yield "headers that only the copies have were ignored"
    if result.is_guessed and not result.is_by_key:
        yield "its records are too alike to tell lag and loss from retention"
    if _is_all_replaced(result):
        yield "the source's cleaner has removed all records before they could be compared"
    if result.is_reordered:
        yield "the target has some records in another order, which does not count as a fault"
    if target.is_compacted and not source.is_compacted:
        yield "only the target is compacted, so consumers there can miss earlier values of a key"
    if result.source_counts[CopyState.OLDER] > result.unbegun_count and not target.has_unread_start:
        yield "only the source has the oldest records. The target has deleted them, or never had them"
    if result.target_counts[CopyState.UNCOMMITTED]:
        yield "the target has records whose transaction is still open on the source"
    if result.is_lag_undated:
        yield "no broker's time shows the age of the lag. A later run can tell whether the mirror has stopped"


def _list_log_start_limits(result: PairResult) -> Iterator[str]:
    """Says what is unknown because the oldest records were deleted or not read."""
    source, target, *_ = result.pair
    if result.pair.can_read_earlier:
        yield "because of --since, faults and records of other writers before that time may be missing"
    elif source.has_unread_start or target.has_unread_start:
        yield "the start of a log was not read. If it is in tiered storage, add --tiered-storage"
    elif result.source_offsets.start:
        yield "the source has deleted its oldest records, so a loss among them cannot be seen"
    for group_id, offsets in result.pair.groups.items():
        if (
            offsets.is_committed
            and offsets.source is not None
            and offsets.source < result.source_offsets.start
        ):
            yield f"group {group_id} is before the start of the source, so it may skip more and repeat less"


def _is_all_replaced(result: PairResult) -> bool:
    is_cleaned = result.is_by_key and len(result.source_offsets) > 0 and not result.source_counts
    return is_cleaned and result.pair.source.has_grown


def _name_partitions(
    comparison: MirrorComparison, list_causes: Callable[[PairResult], Iterator[str]]
) -> Iterator[str]:
    by_cause = defaultdict(list)
    for result in comparison.results:
        for cause in list_causes(result):
            by_cause[cause].append(str(result.pair.source))
    return (f"{join_some(names)}: {cause.rstrip('.')}." for cause, names in by_cause.items())
