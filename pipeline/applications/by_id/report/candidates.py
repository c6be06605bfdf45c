"""The ranges of a pipeline's finding if the comparison knows how many records are affected, but not which.

The comparison then counts *stand-ins*, and lists the *candidates* (see `by_id.fates.FaultCandidate`). A finding
names the candidates, without a count for each range. Releases up to 1.6 stored only the stand-ins. Such a range is not
exact and yet counts each of its offsets, which is how it is recognised.
"""

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from dataclasses import replace
from operator import attrgetter

from pipeline.applications.by_id.causes.missing_records import ASSUMPTIONS
from pipeline.model.advice import Advice
from pipeline.model.affected_range import AffectedRange, RangeKind
from pipeline.model.finding import Finding
from schemas.delivery import MissingCause

IDS_REPEAT = (
    "Several records have the same id, so the audit cannot tell which of them are affected. The ranges that are not "
    "exact list all candidates."
)
NARROW_CANDIDATES = (
    "The ranges that are not exact are only candidates, because the ids repeat. Narrow them by a unique id before you "
    "write or remove anything. If `by` names an id that is unique on both sides, the audit gives exact offsets."
)
CHECK_CANDIDATES = (
    "The ranges that are not exact are only candidates. Some of them may have had their output, so ask its readers "
    "which ones they lack before you write any of them again. In a compacted topic, an old record that you write again "
    "replaces the newer value of its key. Accept the finding after the repair, because the audit cannot see whether "
    "you have chosen the right ones."
)
CHECK_REPEATS = (
    "The ranges that are not exact are only candidates. Some of them may belong to another event with the same id, so "
    "compare the outputs of each id before you remove any."
)
UNRELIABLE = (
    "Do not repair by the ranges that are unreliable. An earlier run picked them from several candidates, so the "
    "affected records may be in no range. Set `by` to a unique id, and audit into a new output folder."
)
_NAME_A_GAP = {
    ASSUMPTIONS[MissingCause.NEW_CHECKPOINT],
    ASSUMPTIONS[MissingCause.MAYBE_DEAD_LETTER],
}
"""With these assumptions, no offset of a range has an output. It is only unknown which of them needed one."""
_get_start = attrgetter("topic", "partition", "first_offset")
_get_end = attrgetter("topic", "partition", "last_offset")


def select_covered(
    stand_ins: Iterable[AffectedRange], candidates: Sequence[AffectedRange]
) -> set[AffectedRange]:
    """Returns the stand-ins whose candidates are known. Each stand-in is one of its own candidates."""
    in_order = sorted(candidates, key=_get_end)
    covered = set()
    for span in stand_ins:
        index = bisect_left(in_order, _get_start(span), key=_get_end)
        if index < len(in_order) and _get_start(in_order[index]) <= _get_end(span):
            covered.add(span)
    return covered


def label_candidates(finding: Finding) -> Finding:
    """Sets the `kind` of the ranges of a pipeline's finding, and warns of those that are unreliable."""
    ranges = tuple(span._replace(kind=_find_kind(finding, span)) for span in finding.ranges)
    advice = finding.advice
    has_warning = Advice(UNRELIABLE).paragraphs[0] in advice.paragraphs
    if not has_warning and any(span.kind is RangeKind.UNRELIABLE for span in ranges):
        advice = Advice(UNRELIABLE, advice)
    return replace(finding, ranges=ranges, advice=advice)


def _find_kind(finding: Finding, span: AffectedRange) -> RangeKind | None:
    if span.is_exact:
        return None
    if span.record_count is None:
        return RangeKind.CANDIDATE
    if span.record_count == span.offset_count and _NAME_A_GAP.isdisjoint(finding.assumes):
        return RangeKind.UNRELIABLE
    return None
