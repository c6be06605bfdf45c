"""Finds Flink jobs that seem to share a transactional id prefix, and the records that their fences have aborted.

A sink names its transactions `<prefix>-<subtask>-<checkpoint>`. When it starts, it fences all ids after its last
checkpoint. That is harmless for its own transactions, because it writes their records again. But another job may
already count an aborted transaction as written. So fences alone show nothing, and the order of the commits decides:

    checkpoints of one subtask, as committed
    1 2 3 4 5 6       one job, however often it recovers
    1 2 3 2 3 2 3     one job that is restored from the same old savepoint
    0 1 0 2 1 0       one job with a pool of ids
    1 2 3 1 4 2 5     two jobs, each of which makes progress

A *step back* is a commit of an id that has committed before, and whose number is not above that of the last commit.
"""

from collections.abc import Iterator, Sequence
from itertools import pairwise
from operator import attrgetter
from typing import NamedTuple

from pipeline.detect.common.applications import select_applications
from pipeline.model.affected_range import AffectedRange
from pipeline.model.grouping import group_rows
from pipeline.model.query import Query, Span, format_list
from pipeline.settings.sections import Health
from pipeline.silver.facts import Facts
from pipeline.wire.batch import CONTROL_ABORT
from schemas.codes import INTERNAL_TOPICS
from schemas.gold import Effect

_PREFIX, _SUBTASK, _CHECKPOINT = (
    f"regexp_extract(transactional_id, '^(.+)-([0-9]+)-([0-9]+)$', {part})" for part in (1, 2, 3)
)
_MAX_COMMITS_PER_ID = 4
"""Each job commits an id once. With a higher average, the ids are a pool, or they are not Flink's."""
_MAX_RANGES = 100
"""The last range of a partition encloses all further transactions."""


class _Prefix(NamedTuple):
    copy: int
    prefix: str


_FENCED_PREFIXES = Query(
    _Prefix,
    f"""SELECT DISTINCT copy, {_PREFIX} AS prefix FROM {{coordinator_step}}
    WHERE cause = 'fence' AND {_PREFIX} <> ''""",
    needs=("coordinator_step",),
)


class StepBack(NamedTuple):
    """Such a commit, with the numbers of the subtask's commits before and after it. These sort by their time.

    Attributes:
        burst_ms: How long it then took until the subtask was fenced `health.reuse_fences` times, if it was.
    """

    prepare_ms: int
    copy: int
    prefix: str
    subtask: str
    transactional_id: str
    coordinator_partition: int
    prepare_offset: int | None
    previous_number: int
    number: int
    next_number: int | None
    burst_ms: int | None


_VIEWS = {
    "decided": f"""
        SELECT /*+ BROADCAST(fenced) */ *, {_SUBTASK} AS subtask, try_cast({_CHECKPOINT} AS bigint) AS number
        FROM (SELECT *, {_PREFIX} AS prefix FROM {{transaction}}) LEFT SEMI JOIN {{prefixes}} AS fenced
            USING (copy, prefix)
        WHERE cause IN ('client_commit', 'fence') AND prepare_ms IS NOT NULL""",
    "repeating": f"""
        -- Checkpoints begin at 1 and pools at 0. Each transaction of Flink has its own epoch.
        SELECT copy, prefix, subtask FROM (
            SELECT copy, prefix, subtask, number, count(*) AS commits,
                count(DISTINCT producer_id, producer_epoch) AS epochs
            FROM {{decided}} WHERE cause = 'client_commit' GROUP BY ALL
        )
        GROUP BY copy, prefix, subtask
        HAVING max(commits) > 1 AND avg(commits) <= {_MAX_COMMITS_PER_ID} AND min(number) > 0
            AND sum(epochs) = sum(commits)""",
    "with_fences": """
        SELECT *, count_if(cause = 'fence') OVER (
            PARTITION BY copy, prefix, subtask ORDER BY prepare_ms ROWS UNBOUNDED PRECEDING
        ) AS fence_count
        FROM {decided} LEFT SEMI JOIN {repeating} USING (copy, prefix, subtask)""",
    "in_order": """
        SELECT *, lag(number) OVER by_time AS previous_number, lead(number) OVER by_time AS next_number,
            prepare_ms > min(prepare_ms) OVER (PARTITION BY copy, prefix, subtask, number) AS is_repeat
        FROM {with_fences} WHERE cause = 'client_commit'
        WINDOW by_time AS (PARTITION BY copy, prefix, subtask ORDER BY prepare_ms, number)""",
}
_STEPS_BACK = Query(
    StepBack,
    """SELECT *, try_subtract(fence_ms, prepare_ms) AS burst_ms FROM {in_order} LEFT JOIN (
        SELECT copy, prefix, subtask, fence_count - :fences AS fence_count, prepare_ms AS fence_ms
        FROM {with_fences} WHERE cause = 'fence'
    ) USING (copy, prefix, subtask, fence_count)
    WHERE is_repeat AND number <= previous_number""",
    views=_VIEWS,
    needs=("prefixes",),
    inputs={"prefixes": "copy int, prefix string"},
    span=Span.NIGHTS,
)


class AbortedRecords(NamedTuple):
    """What a fenced transaction wrote to one partition. These sort by the time of the fence."""

    first_ms: int
    last_ms: int
    copy: int
    prefix: str
    topic: str
    partition: int
    first_offset: int
    last_offset: int
    record_count: int

    def to_range(self) -> AffectedRange:
        """Any of the records may have been written again, so the range is not exact."""
        return AffectedRange.from_bounds(self, self.first_offset, self.last_offset, Effect.LOST)


_ABORTED = Query(
    AbortedRecords,
    f"""
    WITH fenced AS (
        SELECT copy, prefix, coordinator_partition, first_step_offset AS transaction_offset, prepare_ms
        FROM (SELECT *, {_PREFIX} AS prefix FROM {{transaction}} WHERE cause = 'fence')
            JOIN {{periods}} USING (copy, prefix)
        WHERE try_subtract(since_ms, prepare_ms) <= :margin_ms AND try_subtract(prepare_ms, until_ms) <= :margin_ms
    ), aborted AS (
        SELECT *, row_number() OVER (PARTITION BY copy, prefix, topic, partition ORDER BY first_offset) AS number
        FROM {{partition_txn}} JOIN fenced USING (copy, coordinator_partition, transaction_offset)
        WHERE marker_type = {CONTROL_ABORT:d} AND record_count > 0
            AND topic NOT IN {format_list(sorted(INTERNAL_TOPICS))}
    )
    SELECT copy, prefix, topic, partition, min(prepare_ms) AS first_ms, max(prepare_ms) AS last_ms,
        min(first_offset) AS first_offset, max(last_offset) AS last_offset, sum(record_count) AS record_count
    FROM aborted GROUP BY copy, prefix, topic, partition, least(number, {_MAX_RANGES})""",
    needs=("periods",),
    inputs={"periods": "copy int, prefix string, since_ms bigint, until_ms bigint"},
    span=Span.NIGHTS,
)


class SharedPrefix(NamedTuple):
    """A prefix with its first sign of a second job, and what fences aborted around such signs, oldest first."""

    first_sign: StepBack
    aborted: list[AbortedRecords]


def find_shared_prefixes(facts: Facts) -> Iterator[SharedPrefix]:
    """Yields the prefixes that two jobs seem to use, if the logs hold records that their fences aborted."""
    limits = facts.config.health
    get_prefix = attrgetter("copy", "prefix")
    prefixes = sorted(facts.select(_FENCED_PREFIXES))
    steps = sorted(facts.select(_STEPS_BACK, prefixes=prefixes, fences=limits.reuse_fences))
    signs = sorted(
        sign
        for of_subtask in group_rows(steps, attrgetter("copy", "prefix", "subtask")).values()
        for sign in _select_signs(of_subtask, limits)
    )
    by_prefix = group_rows(signs, get_prefix)
    applications = select_applications(facts, [own[0] for own in by_prefix.values()])
    periods = [
        (copy, prefix, own[0].prepare_ms, own[-1].prepare_ms)
        for (copy, prefix), own in by_prefix.items()
        if not applications[copy, own[0].transactional_id].sends_offsets
    ]
    aborted = sorted(facts.select(_ABORTED, periods=periods, margin_ms=limits.reuse_window_ms))
    for key, records in group_rows(aborted, get_prefix).items():
        yield SharedPrefix(by_prefix[key][0], records)


def _select_signs(steps: Sequence[StepBack], limits: Health) -> Iterator[StepBack]:
    """Yields the steps back of a subtask that a restore from an old savepoint does not explain."""
    for step, later in pairwise(steps):
        have_both_moved = (
            later.number > step.number and later.previous_number > step.previous_number
        )
        if have_both_moved and later.prepare_ms - step.prepare_ms <= limits.reuse_window_ms:
            yield from (step, later)
    for step in steps:
        has_first_gone_on = (step.next_number or 0) > step.previous_number
        is_fenced_often = step.burst_ms is not None and step.burst_ms <= limits.reuse_window_ms
        if has_first_gone_on and is_fenced_often:
            yield step
