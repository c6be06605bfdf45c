"""Turns the results of the partitions into findings. `pipeline.gold.registry.mirror` declares their classes."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from pipeline.gold.finding_lists import sort_by_severity
from pipeline.gold.findings import complete_finding
from pipeline.gold.registry import mirror as classes
from pipeline.mirror.align.matching import CopyState
from pipeline.mirror.align.ranges import RangesByAssumptions
from pipeline.mirror.compare.comparison import MirrorComparison, is_source_current
from pipeline.mirror.compare.partitions import PairResult
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import CRITICAL, MAJOR, MINOR, Finding
from pipeline.model.text import format_count, format_span, format_utc
from pipeline.settings.sections import Mirror
from schemas.mirror import PairStatus


def find(comparison: MirrorComparison, settings: Mirror) -> list[Finding]:
    """Returns complete findings without a status, the most severe first."""
    with_aborted = {
        result.pair.source.topic
        for result in comparison.results
        if () in result.ranges.get(CopyState.ABORTED, {})
    }
    findings: list[Finding] = []
    for result in comparison.results:
        findings += _find_lost(result, comparison)
        findings += _find_aborted(result, is_known=result.pair.source.topic in with_aborted)
        findings += _find_surplus(result, comparison, settings)
        findings += _find_uncopied(result, comparison, settings)
        findings += _find_skips(result, comparison)
    return sort_by_severity([complete_finding(classes.CODE, finding) for finding in findings])


def _draft(
    result: PairResult, faults: RangesByAssumptions, also_assumes: Sequence[Assumption] = ()
) -> Iterator[tuple[Finding, str]]:
    """Yields a finding for the proven ranges and one for the others, each with its number of records in words."""
    for is_proven in (True, False):
        keys = [assumes for assumes in faults if is_proven != bool(assumes or also_assumes)]
        ranges: list[AffectedRange] = sorted(span for assumes in keys for span in faults[assumes])
        count = sum(span.record_count or 0 for span in ranges)
        finding = Finding(
            label="",
            title="",
            explanation="",
            topic=result.pair.source.topic,
            partition=result.pair.source.partition,
            record_count=count,
            ranges=ranges,
            assumes=[*(assumption for assumes in keys for assumption in assumes), *also_assumes],
        )
        if keys:
            yield finding, format_count(count, "record")


def _assume_only_copies(result: PairResult, comparison: MirrorComparison) -> Sequence[Assumption]:
    has_foreign = result.pair.target.topic in comparison.foreign_topics
    return Assumption.MIRROR_KEEPS_RECORDS.unless(not has_foreign)


def _find_lost(result: PairResult, comparison: MirrorComparison) -> Iterator[Finding]:
    source, target, *_ = result.pair
    how = (
        "Each is the last value of its key on the source. The target has another value or none, although it has "
        "later records of the source."
        if result.is_by_key
        else "The target has copies of records before and after them."
    )
    faults = result.ranges.get(CopyState.LOST, {})
    for draft, records in _draft(result, faults, _assume_only_copies(result, comparison)):
        keys = format_count(draft.record_count or 0, "key")
        yield replace(
            draft,
            label=classes.LOST_RECORDS.name,
            title=f"{target} on the target does not end with the source's last value for {keys}"
            if result.is_by_key
            else f"{target} on the target lacks {records} that the mirror has passed",
            explanation=f"The records are committed in {source}. {how} The offsets are those of the source.",
            first_offset=draft.ranges[0].first_offset,
            last_offset=draft.ranges[-1].last_offset,
        )
    oldest = result.ranges.get(CopyState.OLDER, {})
    for draft, records in _draft(result, oldest, [Assumption.MIRROR_COPIES_HISTORY]):
        yield replace(
            draft,
            label=classes.MISSING_START.name,
            title=f"{target} on the target lacks the first {records} of the source",
            explanation=f"They come before the first record of {source} that the target has, and retention has "
            "deleted nothing there. The offsets are those of the source.",
        )


def _find_aborted(result: PairResult, *, is_known: bool) -> Iterator[Finding]:
    """With `is_known`, some other record of the topic proves that the mirror reads aborted records."""
    source, target, *_ = result.pair
    faults = result.ranges.get(CopyState.ABORTED, {})
    if faults and is_known and not result.is_by_key:
        faults = {(): [span for ranges in faults.values() for span in ranges]}
    for draft, records in _draft(result, faults):
        yield replace(
            draft,
            label=classes.ABORTED_RECORDS.name,
            title=f"Consumers of {target} on the target get {records} that the source has aborted",
            explanation=f"In {source} they belong to aborted transactions. Their copies do not, so even "
            "read_committed consumers get them. The offsets are those of the target.",
        )


def _find_surplus(
    result: PairResult, comparison: MirrorComparison, settings: Mirror
) -> Iterator[Finding]:
    source, target, *_ = result.pair
    repeats = result.ranges.get(CopyState.REPEATED, {})
    for draft, records in _draft(result, repeats, _assume_only_copies(result, comparison)):
        yield replace(
            draft,
            label=classes.REPEATED_RECORDS.name,
            severity=CRITICAL if settings.exactly_once else MINOR,
            title=f"{target} on the target repeats {records}",
            explanation=f"The target has an earlier copy of each of these records of {source}. The offsets are those "
            "of the further copies on the target.",
        )
    for draft, records in _draft(result, result.ranges.get(CopyState.FOREIGN, {})):
        yield replace(
            draft,
            label=classes.FOREIGN_RECORDS.name,
            title=f"{target} on the target has {records} that the source lacks",
            explanation=f"Nothing that was read of {source} matches them. The offsets are those of the target.",
        )


def _find_uncopied(
    result: PairResult, comparison: MirrorComparison, settings: Mirror
) -> Iterator[Finding]:
    source, target, *_ = result.pair
    lag = result.ranges.get(CopyState.LAG, {})
    if result.status is PairStatus.MISSING:
        for draft, records in _draft(result, lag or {(): []}):
            yield replace(
                draft,
                label=classes.MISSING_PARTITION.name,
                severity=MAJOR if lag else MINOR,
                title=f"The target has no partition {target}",
                explanation=f"A failover would lose {records} of {source}. The offsets are those of the source.",
            )
        return
    since_ms = result.waiting_since_ms
    until_ms = comparison.target.as_of_ms
    if since_ms is None or until_ms is None or until_ms - since_ms <= settings.max_delay:
        return
    if target.has_grown or result.has_advanced:
        return
    if _may_begin_at_end(result, comparison):
        for draft, records in _draft(result, lag, [Assumption.MIRROR_COPIES_HISTORY]):
            yield replace(
                draft,
                label=classes.MISSING_START.name,
                title=f"{target} on the target lacks the first {records} of the source",
                explanation=f"The mirror has copied other partitions of the topic, but nothing of {source}. It may "
                "have begun after these records, or its task may have failed. The offsets are those of the source.",
            )
        return
    for draft, records in _draft(result, lag, _assume_only_copies(result, comparison)):
        yield replace(
            draft,
            label=classes.STOPPED.name,
            title=f"The mirror has not copied offset {result.waiting_offset} of {source} for at least "
            f"{format_span(until_ms - since_ms)}",
            explanation=f"By a broker's clock or an earlier run, the lag was readable at {format_utc(since_ms)}. At "
            f"{format_utc(until_ms)}, {target} on the target lacked {records}, and it did not grow while it was "
            "read. The offsets are those of the source.",
            refuted_by="a later run in which the mirror has advanced, or a clock that is wrong by that much",
            first_timestamp_ms=since_ms,
            last_timestamp_ms=until_ms,
        )


def _may_begin_at_end(result: PairResult, comparison: MirrorComparison) -> bool:
    """Whether a mirror that began at the latest offset may have had nothing to copy in this partition."""
    if result.target_offsets.stop or result.has_source_grown:
        return False
    return any(
        row.has_match and row.pair.source.topic == result.pair.source.topic
        for row in comparison.results
    )


def _find_skips(result: PairResult, comparison: MirrorComparison) -> Iterator[Finding]:
    source, target, groups, *_ = result.pair
    is_current = is_source_current(comparison.source, comparison.target)
    for group_id, resume in result.resumes.items():
        offsets = groups[group_id]
        assumes = (
            *Assumption.SOURCE_COPY_IS_CURRENT.unless(is_current),
            *Assumption.GROUP_HAS_NOT_MOVED.unless(offsets.has_run_on_target is False),
        )
        for draft, records in _draft(result, resume.skipped, assumes):
            yield replace(
                draft,
                label=classes.GROUP_WOULD_SKIP.name,
                group_id=group_id,
                title=f"After a failover, group {group_id} would skip {records} of {target}",
                explanation=f"The group has offset {offsets.source} in {source} on the source. On the target it has "
                f"offset {offsets.target}, which lies after these records. The offsets of the affected "
                "records are those of the source.",
            )
        for draft, records in _draft(result, {(): resume.older} if resume.older else {}, assumes):
            yield replace(
                draft,
                label=classes.GROUP_BEFORE_TARGET.name,
                group_id=group_id,
                title=f"Group {group_id} still needs {records} from before the start of {target} on the target",
                explanation=f"The group has offset {offsets.source} in {source}. The target has deleted the next "
                "records, or never had them. The offsets are those of the source.",
            )
