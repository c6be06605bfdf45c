"""`declared_application`: a declared application wrote more or fewer records than its declaration allows.

Promise: You have [declared](../guides/declared-applications.md) how many output records the application writes for each
input record.

Rule: The audit adds up the input and the output of the group's committed transactions. For example, if you declare
one output for each input, then 100 consumed records and 98 written records mean that 2 are missing.
[The reference](../reference/pipelines.md#what-is-counted) says which transactions are counted.
* `missing_output`: The output is below the declared minimum.
* `extra_output`: The output is above the declared maximum.
* `missing_between_commits`: The output is too low
  [between two commits that compaction has left](../reference/pipelines.md#after-a-compaction). This is not proven, but
  it keeps the run from passing.
* `extra_between_commits`: The same, for output that is too high.
* `counted`: The count is right. The title names the input that was not counted.

A wrong count is reported only if no
[ordinary behaviour](../reference/pipelines.md#when-a-wrong-count-is-not-proven) explains it. If one does, or
if a declared application cannot be counted, the verdict is unknown.

Normal: A group's first commit does not show where the group began to read. Retention and compaction remove the history
of old transactions. The finding lists both kinds of transaction as not checked. A right count can still hide a loss and
a duplicate that cancel out. The [record rules](../reference/record-rules.md) find those.

Refuted by: A declaration that does not describe the application, such as one that leaves out a filter or an output
topic.
"""

# Tests: `tests/applications/by_count/test_faulty_services.py`, `tests/applications/by_count/test_recorded_services.py`,
# `tests/nights/test_compacted_counts.py`.

from collections.abc import Hashable, Iterator, Sequence
from dataclasses import replace
from enum import Enum, auto

from pipeline.applications.by_count.assessment import (
    Assessment,
    assess_applications,
    look_up_ranges,
)
from pipeline.applications.by_count.counting.accounts import SEVERAL_GROUPS
from pipeline.applications.by_count.counting.consumed_ranges import ConsumedInput, Period
from pipeline.applications.by_count.counting.imbalance_ranges import ImbalanceRanges
from pipeline.applications.by_count.counting.occasions import (
    CHECK_REFUSED_RECORDS,
    FENCE_FORMER_OWNERS,
    get_diagnosis,
)
from pipeline.applications.by_count.declared.count_proofs import Behaviour, Deviation
from pipeline.applications.by_count.declared.counts import (
    LASTING_REASONS,
    DeclaredCount,
    UncountedReason,
    list_absent_outputs,
)
from pipeline.applications.by_count.declared.repartitioned import (
    OTHER_DECLARATIONS,
    count_unchecked,
    explain_difference,
    explain_passage,
    find_difference,
)
from pipeline.applications.by_count.declared.stretch_counts import Passage
from pipeline.applications.by_count.declared.stretch_findings import (
    EXTRA_BETWEEN_COMMITS,
    MISSING_BETWEEN_COMMITS,
    describe_deviating,
    explain_delayed,
    explain_sums,
    explain_uncounted,
    is_excused,
    is_refuted,
)
from pipeline.applications.by_count.declared.totals import explain_unconfirmed
from pipeline.applications.by_position.consumers.missing_offsets import list_short_returns
from pipeline.bronze.coverage.doubts import Doubt, DoubtKind
from pipeline.bronze.coverage.fetches.topic_scope import NEEDS_COMMITS
from pipeline.detect.common.declarations import format_declaration, list_declared_outputs
from pipeline.detect.common.detector import (
    ClassIdentity,
    ClassLifecycle,
    Detector,
    DetectorCoverage,
    DetectorLifecycle,
    DetectorReport,
    FindingClass,
    Lifetime,
    Need,
)
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import INFO, MAJOR, PROVEN, Finding
from pipeline.model.premises import Premise
from pipeline.model.summary import CountedStretch
from pipeline.model.text import format_bound, format_count, sanitise, suggest_nearest
from pipeline.settings.patterns import fits
from pipeline.silver.facts import Facts
from schemas.applications import INPUT_REASONS, OUTPUT_REASONS, InputReason, OutputReason
from schemas.codes import OFFSETS_TOPIC
from schemas.gold import Effect

CODE = MISSING_BETWEEN_COMMITS.code
MISSING_OUTPUT = FindingClass(
    CODE,
    "missing_output",
    (MAJOR,),
    PROVEN,
    "The application wrote fewer records than declared.",
    rests_on=(Premise.COUNTED_LOGS, Premise.PARTITION_NAME, Premise.COPY_AFTER_COMMIT),
    list_compared_logs=list_declared_outputs,
    lifecycle=ClassLifecycle(corrected_in=1),
)
EXTRA_OUTPUT = FindingClass(
    CODE,
    "extra_output",
    (MAJOR,),
    PROVEN,
    "The application wrote more records than declared.",
    rests_on=(Premise.COUNTED_LOGS, Premise.PARTITION_NAME, Premise.COPY_AFTER_COMMIT),
    list_compared_logs=list_declared_outputs,
    lifecycle=ClassLifecycle(corrected_in=1),
)
COUNTED = FindingClass(
    CODE,
    "counted",
    (INFO,),
    PROVEN,
    "The counted transactions wrote as many records as declared.",
    rests_on=(Premise.COUNTED_LOGS, Premise.PARTITION_NAME, Premise.COPY_AFTER_COMMIT),
    list_compared_logs=list_declared_outputs,
    advice=Advice(
        "A right count can still hide a loss and a duplicate that cancel out.",
        Step(
            "To rule that out, compare the records themselves with the rule `same_keys` of `gate.records`."
        ),
    ),
    identity=ClassIdentity(
        replaced_by=[MISSING_OUTPUT, EXTRA_OUTPUT, MISSING_BETWEEN_COMMITS, EXTRA_BETWEEN_COMMITS]
    ),
    lifecycle=ClassLifecycle(lifetime=Lifetime.RUN),
)
CLASSES = (MISSING_OUTPUT, EXTRA_OUTPUT, MISSING_BETWEEN_COMMITS, EXTRA_BETWEEN_COMMITS, COUNTED)
_FIND_RECORDS = Step(
    "To find the affected records in a range that is not exact, use the rule `same_keys` of `gate.records`."
)
_STEPS: dict[str, tuple[Step, Step | Advice, Step | Advice]] = {
    "missing_output": (
        Step(
            "If the application drops records on purpose, lower `outputs_per_input.min`. If it writes some of them to "
            "a dead-letter topic, add that topic to `outputs`. In both cases, skip the other steps."
        ),
        Advice(
            CHECK_REFUSED_RECORDS,
            Step(
                "Look for code that commits the offset of a record without writing its output in the same "
                "transaction. Common examples are an error handler that gives up on a record, an abort without a seek "
                "back, auto-commit (enable.auto.commit), a buffer, and offsets taken from consumer.position()."
            ),
        ),
        Advice(
            _FIND_RECORDS,
            Step(
                "Check that each of these records really has no output, also in later transactions. After the fix, "
                "send exactly the lost input records again. Other groups will read them a second time."
            ),
        ),
    ),
    "extra_output": (
        Step(
            "If the application writes more records on purpose, raise or remove `outputs_per_input.max` and skip "
            "the other steps."
        ),
        Advice(
            Step("Check that the application commits the offset of its last record plus one."),
            Step("Check that it reads with isolation.level=read_committed."),
            FENCE_FORMER_OWNERS,
        ),
        _FIND_RECORDS,
    ),
}
"""What to do if the count is intended, if the logs show no cause, and about the records."""
BEFORE_FIRST_COMMIT = "the input up to its first commit in each partition"
RESTARTED_AT_RESET = "The count started again where the group's offsets were reset."


class CountObstacle(Enum):
    """Why the count cannot show that a declared application is right."""

    UNKNOWN_GROUP = auto()
    UNSELECTED_TOPIC = auto()
    ABSENT_OUTPUT = auto()
    ONLY_PLAIN_COMMITS = auto()
    NOTHING_COUNTED = auto()
    PARTLY_COUNTED = auto()
    UNCOUNTED_STRETCH = auto()
    DELAYED_IN_STRETCH = auto()
    SINK_DIFFERS = auto()
    SOME_PLAIN_COMMITS = auto()
    INITIAL_LOSS = auto()
    OUTPUT_WITHOUT_OFFSETS = auto()
    LOST_OFFSET = auto()
    UNCONFIRMED_TOTALS = auto()


def find(facts: Facts) -> Iterator[Finding]:
    """Yields the wrong counts of each declaration, or else a note on what was counted."""
    assessments = _assess(facts)
    ranges = look_up_ranges(facts, assessments)
    for assessment in assessments:
        for count, deviations in assessment.counts:
            is_counted = count.tally is not None or count.counted_stretches
            if not is_counted or list_absent_outputs(facts, count):
                continue
            yield from describe_deviating(count)
            for deviation in deviations:
                if deviation.behaviour is None:
                    yield _describe_wrong(facts, assessment, count, deviation, ranges)
            is_suspected = assessment.list_initial_losses() or assessment.may_repeat_uncounted
            is_right = not (deviations or count.deviating_stretches or is_suspected)
            if is_right and not _explain_unchecked(facts, count):
                yield _describe_right(count)


def _assess(facts: Facts) -> list[Assessment]:
    return assess_applications(facts) if facts.config.counted_applications else []


def _list_counts(facts: Facts) -> list[DeclaredCount]:
    return [checked.declared for assessment in _assess(facts) for checked in assessment.counts]


def list_new_results(facts: Facts) -> list[CountedStretch]:
    """Returns the full counts that this night stores for the next ones."""
    stretches = (stretch for count in _list_counts(facts) for stretch in count.stretches)
    return [stretch.new_result for stretch in stretches if stretch.new_result]


def has_refuted(facts: Facts, finding: Finding) -> bool:
    """Whether this run has counted the stretches of an earlier finding again, and they are right."""
    return finding.is_of(MISSING_BETWEEN_COMMITS, EXTRA_BETWEEN_COMMITS) and any(
        is_refuted(count, finding)
        for count in _list_counts(facts)
        if sanitise(count.account.group_id) == finding.group_id
        and finding.topic in count.declaration.outputs
    )


def _describe_wrong(
    facts: Facts,
    assessment: Assessment,
    count: DeclaredCount,
    deviation: Deviation,
    ranges: ImbalanceRanges,
) -> Finding:
    """Describes a wrong count with its records, and with what happened at their places."""
    finding = _describe_deviation(count, deviation)
    imbalances = [
        imbalance
        for imbalance in assessment.list_imbalances(count.account.number)
        if imbalance.is_loss == deviation.is_missing
    ]
    parts = [part for imbalance in imbalances for part in ranges.list_ranges(imbalance)]
    if sum(imbalance.output_records for imbalance in imbalances) < deviation.record_count:
        # The balance lets the two sides of a reset make up for each other, and it may be cut.
        period = Period(*count.profile.key, since_ms=None, until_ms=None)
        effect = Effect.LOST if deviation.is_missing else Effect.REPEATED
        parts = ConsumedInput(facts, [period]).list_ranges(period, effect)
        imbalances = []
    late_output = assessment.late_output if deviation.is_missing else None
    if late_output and late_output.delays.lost_records == deviation.record_count:
        parts = late_output.ranges
    is_partly_explained = deviation.is_missing and deviation.record_count < count.missing_records
    if is_partly_explained:
        parts = [part._replace(record_count=None, is_exact=False) for part in parts]
    signs = {}
    if all(imbalance.is_alarming for imbalance in imbalances):
        signs = {diagnosis.sign: diagnosis.advice for diagnosis in map(get_diagnosis, imbalances)}
    on_purpose, any_cause, repair = _STEPS[finding.label]
    return replace(
        finding,
        explanation=" ".join([finding.explanation, *signs]),
        advice=Advice(on_purpose, *(signs.values() or [any_cause]), repair),
        ranges=parts,
    )


def _describe_right(count: DeclaredCount) -> Finding:
    profile = count.profile
    title = (
        f"The counted transactions of group {profile.group_id} wrote as many records to "
        f"{', '.join(count.declaration.outputs)} as declared"
    )
    if count.tally and count.tally.loose_records:
        title += f", and {count.tally.loose_records:,} more in transactions without offsets"
    if parts := list(_name_uncounted_input(count)):
        title += f"; not counted: {', '.join(parts)}"
    finding = profile.describe(
        0,
        label=COUNTED.name,
        title=title,
        explanation=" ".join(_explain_count(count)),
        places=[profile.cite(profile.last_record_offset, "last commit")],
    )
    if count.tally and not count.counted_stretches:
        finding = replace(
            finding, first_timestamp_ms=count.tally.first_ms, last_timestamp_ms=count.tally.last_ms
        )
    return replace(finding, topic=min(count.declaration.outputs))


def _name_uncounted_input(count: DeclaredCount) -> Iterator[str]:
    """A first commit outside a transaction, or one that compaction has removed, is in no reason of `left_out`."""
    first = UncountedReason(is_of_input=True, code=InputReason.FIRST_COMMIT)
    tally = count.tally
    if count.left_out[first] or (tally and not (tally.lacks_start or count.stretches)):
        yield BEFORE_FIRST_COMMIT
    if tally and tally.lacks_start and not count.stretches:
        yield "the input up to its oldest remaining commit"
    if uncounted := [stretch for stretch in count.stretches if stretch.obstacles]:
        records = format_count(sum(stretch.input_records for stretch in uncounted), "input record")
        place = "around its purged topics" if count.passage else "between compacted commits"
        yield f"up to {records} {place}"
    if number := count.left_out.total() - count.left_out[first]:
        yield format_count(number, "further transaction")
    if count.passage and (waiting := count_unchecked(count, count.passage)):
        yield f"up to {format_count(waiting, 'waiting record')}"


def _describe_deviation(count: DeclaredCount, deviation: Deviation) -> Finding:
    tally = count.tally
    assert tally is not None
    profile = count.profile
    outputs = ", ".join(count.declaration.outputs)
    records = deviation.record_count
    remarks = []
    # A group may begin anywhere, so its first commit has no count that could be wrong.
    is_lower_bound = any(reason.code != InputReason.FIRST_COMMIT for reason in count.left_out)
    if deviation.is_missing and (undecided := count.missing_records - records):
        is_lower_bound = True
        place = f"be among the records that {outputs} got without offsets"
        if deviation.detours:
            place = (
                f"reach {outputs} in another way, such as through {', '.join(deviation.detours)}"
            )
        remarks.append(f"The transactions lack {undecided:,} more, which may {place}.")
    direction = "few" if deviation.is_missing else "many"
    record_offset = tally.short_record_offset if deviation.is_missing else tally.long_record_offset
    amount = format_bound(format_count(records, "record"), is_lower_bound)
    finding = profile.describe(
        records,
        is_lower_bound=is_lower_bound,
        label=MISSING_OUTPUT.name if deviation.is_missing else EXTRA_OUTPUT.name,
        title=f"Group {profile.group_id} wrote {amount} too {direction} to {outputs}",
        explanation=" ".join(_explain_count(count, remarks)),
        places=[profile.cite(record_offset, "last transaction with a wrong count")],
    )
    return replace(
        finding,
        topic=min(count.declaration.outputs),
        first_timestamp_ms=tally.first_ms,
        last_timestamp_ms=tally.last_ms,
    )


def _explain_count(count: DeclaredCount, remarks: Sequence[str] = ()) -> Iterator[str]:
    tally = count.tally
    if tally:
        yield (
            f"In {format_count(tally.transaction_count, 'transaction')}, group {tally.group_id} consumed "
            f"{format_count(tally.input_records or 0, 'record')} and wrote {tally.output_records or 0:,} to "
            f"{', '.join(count.declaration.outputs)}."
        )
    if count.passage:
        yield explain_passage(count, count.passage)
    elif count.counted_stretches:
        yield explain_sums(count.counted_stretches)
    yield f"Its declaration asks for {count.declaration.outputs_per_input} for each input."
    if tally and tally.looped_records:
        looped = format_count(tally.looped_records, "record")
        yield f"It also wrote {looped} to its own inputs, such as a repartition topic."
    yield from remarks
    if tally and tally.reset_count:
        yield RESTARTED_AT_RESET
    if left_out := _list_left_out(count):
        yield f"Not checked: {'; '.join(left_out)}."


def _list_left_out(count: DeclaredCount) -> list[str]:
    parts = [
        f"{format_count(number, 'transaction')}, because {_explain(reason)}"
        for reason, number in sorted(count.left_out.items())
    ]
    if count.tally and (loose := count.tally.loose_records):
        parts.append(f"{format_count(loose, 'output record')} in transactions without offsets")
    if uncounted := [stretch for stretch in count.stretches if stretch.obstacles]:
        parts.append(explain_uncounted(count, uncounted))
    if count.passage and (waiting := count_unchecked(count, count.passage)):
        parts.append(f"up to {format_count(waiting, 'waiting record')}")
    return parts


def _explain(reason: UncountedReason) -> str:
    if reason.code == SEVERAL_GROUPS:
        return "the transaction also commits offsets of another group"
    if reason.is_of_input:
        return INPUT_REASONS[InputReason(reason.code)]
    return OUTPUT_REASONS[OutputReason(reason.code)]


def _list_unselected(facts: Facts, count: DeclaredCount) -> list[str]:
    """Returns the topics of an application that were not read, and that `--topics` does not include."""
    patterns = facts.config.selection.topics
    if patterns is None:
        return []
    inputs = facts.get_topic_graph(count.account.copy).get_inputs(count.account.group_id)
    lacks_input = any(reason.code == InputReason.NOT_COPIED for reason in count.left_out) or any(
        stretch.is_new and stretch.obstacles for stretch in count.stretches
    )
    needed = {*count.declaration.outputs, *(inputs if lacks_input else ())}
    unread = needed - {replica.topic for replica in facts.replicas}
    return sorted(topic for topic in unread if not fits(topic, patterns))


def _explain_unchecked(facts: Facts, count: DeclaredCount) -> tuple[CountObstacle, str] | None:
    """Says why the count cannot show that the application is right."""
    tally = count.tally
    if unselected := _list_unselected(facts, count):
        return CountObstacle.UNSELECTED_TOPIC, f"--topics left out {', '.join(unselected)}"
    if absent := list_absent_outputs(facts, count):
        topics = sorted({replica.topic for replica in facts.replicas})
        hint = "" if facts.config.redact else suggest_nearest(absent[0], topics)
        return CountObstacle.ABSENT_OUTPUT, f"its output {absent[0]} is not in the copy{hint}"
    if not count.profile.transactional_count:
        return CountObstacle.ONLY_PLAIN_COMMITS, (
            "it commits its offsets outside transactions, so nothing links its input to its output"
        )
    if count.passage and (unchecked := _check_passage(facts, count, count.passage)):
        return unchecked
    for stretch in count.stretches:
        if stretch.obstacles and not is_excused(facts.config, count, stretch):
            return (
                CountObstacle.UNCOUNTED_STRETCH,
                f"the audit could not count {explain_uncounted(count, [stretch])}",
            )
    if count.deviating_stretches and count.may_delay_output:
        return CountObstacle.DELAYED_IN_STRETCH, explain_delayed(count)
    if tally is None and facts.is_continued and not count.left_out:
        return None  # The application has committed nothing since the previous run.
    left_out = "; ".join(_list_left_out(count))
    if tally is None and not count.stretches:
        return CountObstacle.NOTHING_COUNTED, f"no transaction could be counted ({left_out})"
    is_lasting = any(reason.code in LASTING_REASONS for reason in count.left_out)
    if is_lasting or (tally and count.later_count > tally.transaction_count):
        return (
            CountObstacle.PARTLY_COUNTED,
            f"only a part could be counted (not checked: {left_out})",
        )
    if tally and tally.plain_records and count.declaration.outputs_per_input.min:
        records = format_count(tally.plain_records, "record")
        return CountObstacle.SOME_PLAIN_COMMITS, (
            f"its members committed the offsets of {records} outside transactions"
        )
    return None


def _check_passage(
    facts: Facts, count: DeclaredCount, passage: Passage
) -> tuple[CountObstacle, str] | None:
    if difference := find_difference(count, passage):
        return CountObstacle.SINK_DIFFERS, explain_difference(count, passage, difference)
    has_two_nights = sum(night >= 0 for night in passage.waiting) > 1
    if has_two_nights or count.counted_stretches:
        return None
    if count.stretches and all(
        is_excused(facts.config, count, stretch) for stretch in count.stretches
    ):
        return None
    reason = f"its purged topic {', '.join(passage.topics)} allows no count of single transactions"
    if count.stretches:
        reason = f"the audit could not count {explain_uncounted(count, count.stretches)}"
    else:
        reason += ". With `by`, the audit would compare its records"
    return (
        CountObstacle.NOTHING_COUNTED,
        f"{reason}. With --incremental, it counts from one night to the next",
    )


def list_obstacles(facts: Facts) -> Iterator[tuple[str, CountObstacle | Behaviour, str]]:
    """Yields the group of each declared application that was not checked, the obstacle, and its words."""
    assessments = _assess(facts)
    groups = sorted({assessment.profile.group_id for assessment in assessments})
    for declaration in facts.config.counted_applications:
        if facts.plan.is_redpanda:
            if unconfirmed := explain_unconfirmed(facts, declaration):
                yield declaration.group, CountObstacle.UNCONFIRMED_TOTALS, unconfirmed
        elif facts.config.is_topic_scope:
            yield declaration.group, CountObstacle.UNKNOWN_GROUP, NEEDS_COMMITS
        elif declaration.group not in groups:
            hint = "" if facts.config.redact else suggest_nearest(declaration.group, groups)
            reason = f"the copy of {OFFSETS_TOPIC} holds no commit of this group{hint}"
            yield declaration.group, CountObstacle.UNKNOWN_GROUP, reason
    for assessment in assessments:
        if assessment.counts:
            for obstacle, reason in _list_obstacles_of_group(facts, assessment):
                yield assessment.profile.group_id, obstacle, reason
    for group in list_short_returns(facts):
        yield (
            group,
            CountObstacle.LOST_OFFSET,
            "it seems to have skipped input after it lost its offsets",
        )


def _list_obstacles_of_group(
    facts: Facts, assessment: Assessment
) -> Iterator[tuple[CountObstacle | Behaviour, str]]:
    for count, deviations in assessment.counts:
        if unchecked := _explain_unchecked(facts, count):
            yield unchecked
        for deviation in deviations:
            if deviation.behaviour and not list_absent_outputs(facts, count):
                yield deviation.behaviour, _explain_unproven(count, deviation, deviation.behaviour)
    if assessment.list_initial_losses():
        reason = "it seems to have skipped input after an abort before its first commit"
        yield CountObstacle.INITIAL_LOSS, reason
    if assessment.may_repeat_uncounted:
        reason = "it seems to have repeated output that it had committed without offsets"
        yield CountObstacle.OUTPUT_WITHOUT_OFFSETS, reason


def _explain_unproven(count: DeclaredCount, deviation: Deviation, behaviour: Behaviour) -> str:
    has_loops = count.tally is not None and count.tally.looped_records > 0
    if behaviour is Behaviour.STATE and (has_loops or count.initial_surplus is None):
        # What entered or left these topics outside the counted transactions is not known.
        return (
            "its transactions do not add up, but records may wait in a state store or in one of its own inputs. "
            f"{OTHER_DECLARATIONS}"
        )
    if behaviour is Behaviour.REMOVED_OUTPUT:
        return str(behaviour.value).format(outputs=", ".join(count.declaration.outputs))
    amount = format_count(deviation.record_count, "record")
    direction = "fewer" if deviation.is_missing else "more"
    fault = "loss" if deviation.is_missing else "duplicate"
    cause = behaviour.value.format(
        outputs=", ".join(count.declaration.outputs),
        others=deviation.others,
        detours=", ".join(deviation.detours),
    )
    return f"its transactions hold {amount} {direction} than declared, but that proves no {fault}. {cause}"


def _list_doubts(facts: Facts) -> Iterator[Doubt]:
    for group, _, reason in dict.fromkeys(list_obstacles(facts)):
        message = sanitise(f"the declared application {group} could not be fully checked: {reason}")
        yield Doubt(DoubtKind.UNCOUNTED_APPLICATION, message, group_id=sanitise(group))


def _list_exceptions(facts: Facts) -> Iterator[str]:
    counts = _list_counts(facts)
    if total := sum(count.left_out.total() for count in counts):
        yield f"{format_count(total, 'transaction')} that could not be counted"
    stretches = (stretch for count in counts for stretch in count.stretches)
    if total := sum(stretch.input_records for stretch in stretches if stretch.obstacles):
        yield f"up to {format_count(total, 'input record')} of transactions that could not be added up"
    if total := sum(
        stretch.unowned_records for count in counts for stretch in count.counted_stretches
    ):
        yield f"the origin of {format_count(total, 'output record')}, whose producers have no commit left"
    if total := sum(count_unchecked(count, count.passage) for count in counts if count.passage):
        yield f"up to {format_count(total, 'record')} that may wait in repartition topics"


def _explain_skip(facts: Facts) -> str | None:
    if facts.config.counted_applications and facts.plan.is_redpanda:
        return "Redpanda does not show single transactions, so only the totals are compared"
    if facts.config.counted_applications:
        return None
    if facts.config.applications:
        return "not needed, because other detectors check these declarations"
    return "needs the setting applications"


def _get_cause_key(finding: Finding) -> Hashable | None:
    """A continuing fault shows both in single transactions and between compacted commits."""
    if finding.is_of(MISSING_OUTPUT, MISSING_BETWEEN_COMMITS):
        return MISSING_OUTPUT.name, finding.group_id
    if finding.is_of(EXTRA_OUTPUT, EXTRA_BETWEEN_COMMITS):
        return EXTRA_OUTPUT.name, finding.group_id
    return None


DETECTOR = Detector(
    CODE,
    (Need.CONSUMER_OFFSETS,),
    find,
    refuted_by="a declaration that does not describe the application",
    classes=CLASSES,
    is_about_applications=True,
    lifecycle=DetectorLifecycle(get_declaration=format_declaration),
    coverage=DetectorCoverage(
        explain_skip=_explain_skip, list_exceptions=_list_exceptions, list_doubts=_list_doubts
    ),
    report=DetectorReport(get_cause_key=_get_cause_key),
)
