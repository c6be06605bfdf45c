"""Finds *jumps*: transactions that committed past deleted input, and wrote no output for it.

For example, a service writes one record for each that it reads. One transaction moves its offset from 10 to 50, and the
log starts at 40. If that transaction wrote 40 records, the input was deleted only later. If it wrote 10, it has skipped
the offsets 10 to 39.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from pipeline.applications.by_count.classes import SKIPPED_DELETED_INPUT
from pipeline.applications.by_count.counting.profiles import GROUPS, Profile, Profiles
from pipeline.applications.by_count.declared.counts import DeclaredCount
from pipeline.applications.by_count.inferred.deleted_input import (
    TopicOffsets,
    advise_repair,
    classify_topics,
    cover_lost,
)
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import Finding
from pipeline.model.grouping import group_rows
from pipeline.model.keys import GroupKey, Partition, TopicKey
from pipeline.model.query import Query, Span
from pipeline.model.text import format_count
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.facts import Facts
from pipeline.silver.topic_graph import Detour


class _Gap(NamedTuple):
    """A commit of a jump, and whether its transaction wrote the output of all remaining records."""

    topic: str
    partition: int
    first_offset: int
    deleted_offset_count: int
    committed_offset: int
    is_rest_written: bool

    @property
    def end_offset(self) -> int:
        """The input from here on got its output."""
        deleted_end = self.first_offset + self.deleted_offset_count
        return deleted_end if self.is_rest_written else self.committed_offset


class _Jump(NamedTuple):
    """The transactions of a group that moved over deleted offsets of a topic, and wrote no output for them.

    Attributes:
        largest_gap: The most deleted offsets in one partition.
        unwritten_count: Remaining records of the same ranges without output, as after auto.offset.reset=latest.
    """

    copy: int
    group_id: str
    topic: str
    record_offset: int
    first_ms: int | None
    last_ms: int | None
    deleted_count: int
    largest_gap: int
    retained_count: int
    output_count: int
    unwritten_count: int
    gaps: list[_Gap]

    @property
    def key(self) -> GroupKey:
        return GroupKey(self.copy, self.group_id)


_OVER_DELETED = """
    SELECT * FROM {transaction_ledger} JOIN {groups} USING (copy, group_id)
    WHERE outcome = 'committed' AND input_reason = 'below_log_start' AND first_commit_count = 0
        AND retained_input_records > 0"""
_JUMPS = Query(
    _Jump,
    """
    WITH gap AS (
        SELECT copy, group_id, producer_id, transaction_key, max(deleted_offset_count) AS size,
            min(if(deleted_offset_count > 0, topic, NULL)) AS topic,
            max(if(deleted_offset_count > 0, topic, NULL)) AS last_topic,
            collect_list(struct(topic, partition, first_offset, deleted_offset_count, committed_offset)) AS commits
        FROM {transaction_input} LEFT SEMI JOIN {jump} USING (copy, group_id, producer_id, transaction_key)
        WHERE deleted_offset_count IS NOT NULL AND is_carried IS NOT TRUE
        GROUP BY copy, group_id, producer_id, transaction_key
    )
    SELECT copy, group_id, topic, max(record_offset) AS record_offset, min(append_ms) AS first_ms,
        max(append_ms) AS last_ms, sum(deleted_offset_count) AS deleted_count, max(size) AS largest_gap,
        sum(retained_input_records) AS retained_count, sum(output_records) AS output_count,
        sum(retained_input_records - output_records DIV outputs_per_input) AS unwritten_count,
        flatten(collect_list(transform(commits, part -> struct(
            part.topic AS topic, part.partition AS partition, part.first_offset AS first_offset,
            part.deleted_offset_count AS deleted_offset_count, part.committed_offset AS committed_offset,
            output_records = retained_input_records * outputs_per_input AS is_rest_written
        )))) AS gaps
    FROM {jump} JOIN gap USING (copy, group_id, producer_id, transaction_key)
    WHERE topic = last_topic GROUP BY copy, group_id, topic""",
    needs=("groups", "transaction_ledger"),
    inputs={"groups": GROUPS["groups"] + ", outputs_per_input bigint"},
    views={
        "jump": _OVER_DELETED + " AND output_records <= retained_input_records * outputs_per_input"
    },
    span=Span.LEDGER,
)
_JUMPS_IN_OUTPUTS = replace(
    _JUMPS,
    inputs={**_JUMPS.inputs, "outputs": GROUPS["groups"] + ", topic string"},
    views={
        "takeover": _OVER_DELETED + " AND new_owner_count > 0 AND output_records IS NOT NULL",
        "jump": """
            SELECT /*+ BROADCAST(takeover, outputs) */ copy, group_id, producer_id, transaction_key, record_offset,
                append_ms, deleted_offset_count, retained_input_records, outputs_per_input,
                sum(record_count) AS output_records
            FROM {transaction_output} JOIN {takeover} AS takeover USING (copy, producer_id, transaction_key)
                LEFT SEMI JOIN {outputs} AS outputs USING (copy, group_id, topic)
            GROUP BY ALL HAVING sum(record_count) = retained_input_records * outputs_per_input""",
    },
)
"""Counts only the declared topics. Others may hold the missing records, so it takes a new owner and an exact fit."""


class SkippedInput(NamedTuple):
    """A jump that is too long for markers or a filter."""

    profile: Profile
    jump: _Jump
    offsets: TopicOffsets
    is_declared: bool
    assumes: Sequence[Assumption]


def find_skipped_input(
    facts: Facts, profiles: Profiles, counts: Sequence[DeclaredCount]
) -> dict[GroupKey, list[SkippedInput]]:
    """Returns at most one value for a group and topic."""
    counts_by_group = group_rows(counts, lambda count: count.profile.key)
    declared_ratios = {
        key: sum(count.declaration.outputs_per_input.min for count in of_group)
        for key, of_group in counts_by_group.items()
    }
    jumps = _read_jumps(facts, declared_ratios)
    counted = {jump.key for jump in jumps}
    jumps += _read_jumps_in_outputs(
        facts, [row for row in profiles.values() if row.key not in counted]
    )
    declared = {jump.key for jump in jumps}
    # Where a declaration shows no jump, the usual ratio is still in force.
    usual_ratios = {
        key: profile.usual_ratio
        for key, profile in profiles.items()
        if profile.may_have_jumped and key not in declared
    }
    jumps += _read_jumps(facts, usual_ratios)
    offsets = classify_topics(facts, [TopicKey(jump.copy, jump.topic) for jump in jumps])

    skips = []
    for jump in jumps:
        skipped = _judge_jump(
            jump,
            profiles[jump.key],
            counts_by_group[jump.key],
            offsets[jump.copy, jump.topic],
            is_declared=jump.key in declared,
        )
        if skipped:
            skips.append(skipped)
    return group_rows(skips, lambda row: row.profile.key)


def _read_jumps(facts: Facts, ratios: dict[GroupKey, int]) -> list[_Jump]:
    """`ratios` has the output that each input of a group must give."""
    return list(
        facts.select(_JUMPS, groups=[(*key, ratio) for key, ratio in ratios.items() if ratio])
    )


def _read_jumps_in_outputs(facts: Facts, profiles: Sequence[Profile]) -> list[_Jump]:
    """Checks pipelines, and applications that also write undeclared topics, such as a changelog."""
    groups = []
    outputs = []
    for profile in profiles:
        if profile.is_streams or not profile.has_takeover_of_deleted_input:
            continue
        if entry := _find_full_declaration(facts, profile):
            groups.append((*profile.key, entry.outputs_per_input.min))
            outputs += [(*profile.key, topic) for topic in entry.output_topics]
    return list(facts.select(_JUMPS_IN_OUTPUTS, groups=groups, outputs=outputs))


def _find_full_declaration(facts: Facts, profile: Profile) -> DeclaredApplication | None:
    """Returns the first declaration by which each record that the group reads must give output in some topics."""
    for entry in facts.config.applications:
        if entry.group != profile.group_id or not entry.output_topics:
            continue
        if entry.selects_records or entry.dead_letters or not entry.outputs_per_input.min:
            continue
        inputs = facts.get_topic_graph(profile.copy).get_inputs(profile.group_id)
        if not entry.inputs or inputs <= set(entry.inputs):
            return entry
    return None


def _judge_jump(
    jump: _Jump,
    profile: Profile,
    counts: Sequence[DeclaredCount],
    offsets: TopicOffsets,
    *,
    is_declared: bool,
) -> SkippedInput | None:
    # A service that is not declared may filter: a single record, or as many as it did at other times.
    filtered = 0 if is_declared else max(1, profile.largest_shortfall)
    if jump.largest_gap <= offsets.unreadable_run or jump.deleted_count <= filtered:
        return None
    is_output_complete = jump.output_count > 0
    if is_declared and counts:
        is_output_complete &= all(map(_writes_with_offsets, counts))
    elif is_declared:
        is_output_complete &= _is_steady(profile)
    assumes = [
        *Assumption.NO_FILTER.unless(is_declared),
        *Assumption.OFFSETS_WERE_RECORDS.unless(offsets.are_records),
        *Assumption.OUTPUT_FOLLOWS_INPUT.unless(is_output_complete),
    ]
    return SkippedInput(profile, jump, offsets, is_declared=is_declared, assumes=assumes)


def _writes_with_offsets(count: DeclaredCount) -> bool:
    """Whether a declared application writes its output together with its offsets, so that one transaction is proof."""
    has_short = count.tally is not None and count.tally.has_short
    is_relayed = Detour.RELAY in count.detours.values()
    return not (has_short or is_relayed or count.may_hold_records)


def _is_steady(profile: Profile) -> bool:
    """The same for a pipeline. It may write late, so its other transactions must show that it does not."""
    has_late_output = profile.idle_count > 0 or profile.has_output_without_offsets
    return bool(profile.steady_ratio and profile.usual_ratio) and not has_late_output


def _name_only_range(ranges: Sequence[AffectedRange]) -> str:
    """Returns the end of a title, which has room for one range."""
    if len(ranges) != 1:
        return ""
    (span,) = ranges
    return (
        f" (partition {span.partition}, within offsets {span.first_offset} to {span.last_offset})"
    )


def describe_skipped_input(skipped: SkippedInput) -> Finding:
    jump = skipped.jump
    profile = skipped.profile
    offsets = skipped.offsets
    count = jump.deleted_count + jump.unwritten_count
    ranges = [
        cover_lost(
            Partition(gap.topic, gap.partition),
            gap.first_offset,
            end,
            offsets,
            is_exact=gap.is_rest_written,
        )
        for gap in jump.gaps
        if (end := gap.end_offset) > gap.first_offset
    ]
    basis = (
        "According to its declaration, every input record must produce output."
        if skipped.is_declared
        else f"At other times it writes {format_count(profile.usual_ratio, 'record')} for each that it reads."
    )
    finding = profile.describe(
        count if offsets.are_records else None,
        label=SKIPPED_DELETED_INPUT.name,
        title=f"Group {jump.group_id} "
        f"{'seems to have skipped' if skipped.assumes else 'skipped'} input of {jump.topic} "
        f"that was deleted before it was read{_name_only_range(ranges)}",
        explanation=f"Group {jump.group_id} committed past {format_count(jump.deleted_count, 'deleted offset')} and "
        f"{format_count(jump.retained_count, 'remaining record')}, but wrote only "
        f"{format_count(jump.output_count, 'record')} with that commit. {basis} So "
        f"{'' if offsets.are_records else 'up to '}{format_count(count, 'record')} got no output.",
        advice=advise_repair(profile, jump.topic),
        assumes=skipped.assumes,
        places=[profile.cite(jump.record_offset, "commit past the deleted offsets")],
        ranges=ranges,
    )
    return replace(
        finding, topic=jump.topic, first_timestamp_ms=jump.first_ms, last_timestamp_ms=jump.last_ms
    )
