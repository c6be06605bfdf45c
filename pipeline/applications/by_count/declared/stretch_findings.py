"""Describes the stretches of a declared application that deviate, or that cannot be counted."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace

from pipeline.applications.by_count.declared.counts import DeclaredCount
from pipeline.applications.by_count.declared.stretch_obstacles import StretchObstacle
from pipeline.applications.by_count.declared.stretches import Stretch
from pipeline.detect.common.declarations import list_declared_outputs
from pipeline.detect.common.detector import ClassGate, ClassLifecycle, DoubtRule, FindingClass
from pipeline.model.advice import Advice, Case, Step
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import CONSISTENT_WITH, MAJOR, Finding
from pipeline.model.premises import Premise
from pipeline.model.text import format_count
from pipeline.settings.config import Config
from pipeline.settings.patterns import fits
from pipeline.silver.topic_graph import Detour
from schemas.gold import Effect

CODE = "declared_application"
_ADVICE = Advice(
    Step("Ask the application's team whether anybody reset the group's offsets in that time."),
    Case("A reset explains the difference: suppress this finding, and stop."),
    Step(
        "To find the affected records, add `by` to the declaration and audit again. Repair only the records "
        "that this audit names."
    ),
    Step(
        "To let later audits see each commit, set min.compaction.lag.ms of __consumer_offsets and "
        "__transaction_state above the time between two audits."
    ),
)
MISSING_BETWEEN_COMMITS = FindingClass(
    CODE,
    "missing_between_commits",
    (MAJOR,),
    CONSISTENT_WITH,
    "Between two commits that compaction has left, the application wrote fewer records than declared.",
    rests_on=(Premise.COUNTED_LOGS, Premise.PARTITION_NAME, Premise.COPY_AFTER_COMMIT),
    list_compared_logs=list_declared_outputs,
    advice=_ADVICE,
    lifecycle=ClassLifecycle(corrected_in=3),
    gate=ClassGate(prevents_pass=DoubtRule.OTHER_COUNT, name_if_proven="missing_output"),
)
EXTRA_BETWEEN_COMMITS = FindingClass(
    CODE,
    "extra_between_commits",
    (MAJOR,),
    CONSISTENT_WITH,
    "Between two commits that compaction has left, the application wrote more records than declared.",
    rests_on=(Premise.COUNTED_LOGS, Premise.PARTITION_NAME, Premise.COPY_AFTER_COMMIT),
    list_compared_logs=list_declared_outputs,
    advice=_ADVICE,
    gate=ClassGate(prevents_pass=DoubtRule.OTHER_COUNT, name_if_proven="extra_output"),
)


def describe_deviating(count: DeclaredCount) -> Iterator[Finding]:
    """Yields one finding for the short stretches of an account, and one for the long ones."""
    if count.may_delay_output:
        return
    if short := [stretch for stretch in count.deviating_stretches if stretch.deviation < 0]:
        yield _describe(count, short, is_missing=True)
    if long := [stretch for stretch in count.deviating_stretches if stretch.deviation > 0]:
        yield _describe(count, long, is_missing=False)


def _describe(count: DeclaredCount, stretches: Sequence[Stretch], *, is_missing: bool) -> Finding:
    profile = count.profile
    declaration = count.declaration
    records = abs(sum(stretch.deviation for stretch in stretches))
    is_input_read = not any(stretch.counts_deleted_input for stretch in stretches)
    effect = Effect.LOST if is_missing else Effect.UNEXPECTED
    finding = profile.describe(
        records,
        label=MISSING_BETWEEN_COMMITS.name if is_missing else EXTRA_BETWEEN_COMMITS.name,
        title=f"Group {profile.group_id} seems to have written {format_count(records, 'record')} too "
        f"{'few' if is_missing else 'many'} to {', '.join(declaration.outputs)}",
        explanation=f"{explain_sums(stretches)} Its declaration asks for {declaration.outputs_per_input} for each "
        "input. The sums do not show which transaction was wrong, or whether the group's offsets were reset.",
        assumes=[
            Assumption.NO_INTENDED_RESET,
            Assumption.OUTPUT_FOLLOWS_INPUT,
            *Assumption.TRANSACTIONS_HELD_OFFSETS.unless(is_missing),
            *Assumption.OFFSETS_WERE_RECORDS.unless(is_input_read or not is_missing),
        ],
        places=[profile.cite(stretches[-1].sums.record_offset, "last commit of these sums")],
        ranges=[
            AffectedRange(*span, effect, record_count=None, is_exact=False)
            for stretch in stretches
            for span in stretch.ranges
        ],
    )
    first = stretches[0]
    return replace(
        finding,
        topic=min(declaration.outputs),
        first_timestamp_ms=first.sums.since_ms + 1 if first.sums.since_ms > 0 else profile.first_ms,
        last_timestamp_ms=stretches[-1].sums.last_ms,
    )


def is_refuted(count: DeclaredCount, finding: Finding) -> bool:
    """Whether all stretches of an earlier finding are counted again, and none of them deviates in its direction."""
    since_ms = (finding.first_timestamp_ms or 0) - 1
    until_ms = finding.last_timestamp_ms or 0
    stretches = [
        stretch for stretch in count.stretches if since_ms <= stretch.sums.since_ms < until_ms
    ]
    has_older_damage = any(span.is_recalled for span in finding.ranges)
    if has_older_damage or not stretches or stretches[0].sums.since_ms != since_ms:
        return False
    sign = -1 if finding.is_of(MISSING_BETWEEN_COMMITS) else 1
    return not any(stretch.obstacles or stretch.deviation * sign > 0 for stretch in stretches)


def explain_sums(stretches: Sequence[Stretch]) -> str:
    consumed = sum(stretch.input_records for stretch in stretches)
    written = sum(stretch.output_records for stretch in stretches)
    return (
        "Where compaction has removed the history of the single transactions, the group's offsets moved over "
        f"{format_count(consumed, 'record')}, and its output grew by {written:,}."
    )


def explain_delayed(count: DeclaredCount) -> str:
    """Says why the deviating stretches of an application that may delay its output prove nothing."""
    return (
        f"its output may come before or after its commits. {explain_sums(count.deviating_stretches)} To check "
        "that each record arrives, add `by` to the declaration"
    )


def explain_uncounted(count: DeclaredCount, stretches: Sequence[Stretch]) -> str:
    """Says how much input is not checked, why, and what would check it."""
    topics: dict[StretchObstacle, set[str]] = defaultdict(set)
    for stretch in stretches:
        for obstacle, names in stretch.obstacles.items():
            topics[obstacle].update(names)
    reasons = " and ".join(
        obstacle.value.format(topics=", ".join(sorted(names))) for obstacle, names in topics.items()
    )
    consumed = sum(stretch.input_records for stretch in stretches)
    written = sum(stretch.output_records for stretch in stretches)
    place = "between compacted commits"
    if count.passage:
        place = f"on the two sides of {', '.join(count.passage.topics)}"
    return (
        f"up to {format_count(consumed, 'input record')} and at least {format_count(written, 'output record')} "
        f"{place}, because {reasons}. With `by`, the audit would compare the records that are left"
    )


def is_excused(config: Config, count: DeclaredCount, stretch: Stretch) -> bool:
    """Whether a run can pass although a stretch is not counted. Like a gap, it holds up only its own night."""
    if StretchObstacle.IN_FLIGHT in stretch.obstacles:
        return config.incremental  # The next night counts it.
    if count.passage and stretch.obstacles.keys() == {StretchObstacle.UNKNOWN_START}:
        return (
            False  # All its records were read, and Kafka Streams begins at `earliest` by default.
        )
    if (
        stretch.fits
        or not stretch.is_new
        or stretch.obstacles.keys() == {StretchObstacle.LOOSE_OUTPUT}
    ):
        return True
    unread = stretch.obstacles.get(StretchObstacle.UNREAD_RECORDS, ())
    return bool(unread) and all(
        fits(topic, config.accept_gaps or "") or count.detours.get(topic) is Detour.LOOP
        for topic in unread
    )
