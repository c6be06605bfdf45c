"""Finds a short and a long transaction that cancel out, in an application that otherwise never delays its output.

deviations of its transactions    result
0  0  -2  0  0  +2  0  0          major: a loss and a duplicate, or output that was late only once
0  0  -2  +2  0  0  0  0          info: the output may have just missed its transaction
0  0  +2  0  0  -2  0  0          info: the output may have been ahead of its offsets
0  -1  +1  0  -2  0  +2           nothing: the application delays its output
"""

from collections.abc import Iterator, Sequence

from pipeline.applications.by_count.assessment import Assessment
from pipeline.applications.by_count.classes import CANCELLED_OUT
from pipeline.applications.by_count.counting.imbalance_ranges import ImbalanceRanges
from pipeline.applications.by_count.counting.imbalances import CancelledPair, find_cancelled_pair
from pipeline.applications.by_count.inferred.refutations import is_settled
from pipeline.model.advice import Advice, Case, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import INFO, MAJOR, Finding
from pipeline.model.text import format_count, format_utc
from pipeline.silver.facts import Facts

_MIN_TRANSACTIONS = 10
"""Fewer do not show that an application never delays its output."""
_ADVICE = Advice(
    Step("Check whether each input record of the short transaction has its output."),
    Case("It has: the output was only written at another time. Stop."),
    Step(
        "Have the application process the records that lack output, and check the output of the long transaction "
        "for duplicates."
    ),
)


def find_cancelled_pairs(facts: Facts, assessments: Sequence[Assessment]) -> Iterator[Finding]:
    """Yields at most one finding for each group. All its output counts, so a retry topic gives no such pair."""
    for assessment in assessments:
        profile = assessment.profile
        if assessment.late_output or profile.consuming_count < _MIN_TRANSACTIONS:
            continue
        for balance in assessment.balances:
            if not balance.is_declared and (pair := find_cancelled_pair(balance)):
                yield from _check_pair(facts, assessment, pair)


def _has_fixed_ratio(assessment: Assessment) -> bool:
    ratios = (checked.declared.declaration.outputs_per_input for checked in assessment.counts)
    return any(ratio.min == ratio.max for ratio in ratios)


def _check_pair(facts: Facts, assessment: Assessment, pair: CancelledPair) -> Iterator[Finding]:
    is_declared = _has_fixed_ratio(assessment)
    if pair.deviates_when_calm and not is_declared:
        return
    profile = assessment.profile
    (short,) = pair.loss.transactions
    (long,) = pair.surplus.transactions
    has_commit_between = long.since_ms > short.append_ms
    may_be_filter_and_timer = not is_declared and (
        pair.loss.input_records == 1 or not long.input_records
    )
    is_alarming = has_commit_between and not may_be_filter_and_timer
    sides = (side._replace(is_alarming=is_alarming) for side in (pair.loss, pair.surplus))
    if all(is_settled(facts, assessment, side) for side in sides):
        return
    amount = format_count(pair.loss.output_records, "record")
    ranges = ImbalanceRanges(facts, [pair.loss, pair.surplus])
    parts = ranges.list_ranges(pair.loss) + ranges.list_ranges(pair.surplus)
    yield profile.describe(
        pair.loss.input_records,
        label=CANCELLED_OUT.name,
        severity=MAJOR if is_alarming else INFO,
        title=f"Group {profile.group_id} wrote {amount} too few in one transaction and as many too many in another, "
        "which may be a loss and a duplicate",
        explanation=f"At {format_utc(short.append_ms)}, a transaction of group {profile.group_id} consumed "
        f"{format_count(short.input_records, 'record')} and wrote {short.output_records:,}. At "
        f"{format_utc(long.append_ms)}, another consumed {long.input_records:,} and wrote {long.output_records:,}. "
        "The two cancel out, but the counts show no other output that was delayed.",
        advice=_ADVICE,
        assumes=[
            Assumption.OUTPUT_FOLLOWS_INPUT,
            *Assumption.NO_FILTER.unless(is_declared),
            *Assumption.NO_OWN_OUTPUT.unless(is_declared),
        ],
        places=[
            profile.cite(short.record_offset, "commit of the short transaction"),
            profile.cite(long.record_offset, "commit of the long transaction"),
        ],
        ranges=[part._replace(is_exact=False) for part in parts],
    )
