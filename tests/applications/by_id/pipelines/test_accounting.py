"""The rules for excuses, on plain numbers."""

import pytest

from pipeline.applications.by_id.account import accounting
from pipeline.applications.by_id.account.accounting import Allowance, RemovedOffsets
from pipeline.applications.by_id.account.pipelines.awaited_records import Awaited
from pipeline.applications.by_id.read.earlier import EarlierRun, OutputState
from pipeline.applications.by_id.read.topics.hole_times import DatedHoles, Holes
from pipeline.applications.by_id.read.topics.logs import Log
from pipeline.replay.log_coverage import ALWAYS, NEVER

MONDAY, WEDNESDAY, THURSDAY, FRIDAY = 1, 3, 4, 5


def make_log(*, readable_start, start):
    bounds = {"start": start, "stored_start": start, "readable_start": readable_start}
    ends = {"stable_end": 100, "end": 100, "reached_ms": ALWAYS, "deleted_below": readable_start}
    return Log(
        1, "out", 0, None, **bounds, **ends, is_final=True, is_intact=True, has_payloads=True
    )


def list_removed(log, holes=(0, 0, 0), seen=None, first_kept_ms=None, dated=()):
    """`seen` has the start and the end that a run saw on Thursday. It has dated its cut to Monday."""
    outputs = {}
    if seen:
        outputs[log.key] = OutputState("g", "out", *log.key, None, seen[0], MONDAY, 0, 0, seen[1])
    removed = accounting.list_removed(
        [log],
        {log.key: Holes(*holes)},
        EarlierRun("earlier", THURSDAY, {}, outputs, {}),
        copied_ms=FRIDAY,
        date_first_records=lambda _: {log.replica_id: first_kept_ms} if first_kept_ms else {},
        date_holes=lambda _: {1: [DatedHoles(1, *own, True, None, None, 0, 0) for own in dated]},
    )
    return [own[1:4] for own in removed]


def test_the_first_kept_record_dates_a_cut():
    log = make_log(readable_start=30, start=30)
    assert list_removed(log, first_kept_ms=WEDNESDAY) == [(30, WEDNESDAY, False)]
    assert list_removed(log) == [(30, FRIDAY, False)]


def test_an_earlier_run_dates_what_it_saw():
    assert list_removed(make_log(readable_start=30, start=30), seen=(10, 25)) == [
        (10, MONDAY, True),
        (15, THURSDAY, True),
        (5, FRIDAY, False),
    ]


def test_below_the_cleaners_checkpoint_only_holes_count():
    log = make_log(readable_start=0, start=80)
    assert list_removed(log) == []
    assert list_removed(log, holes=(3, 0, 1), seen=(0, 50)) == [
        (3, THURSDAY, True),
        (1, FRIDAY, False),
    ]


def test_the_headers_date_holes_unless_they_show_more_than_there_are():
    log = make_log(readable_start=0, start=80)
    facts = {"first_kept_ms": THURSDAY, "dated": [(4, MONDAY)]}
    assert list_removed(log, (0, 0, 5), **facts) == [(4, MONDAY, False), (1, THURSDAY, False)]
    assert list_removed(log, (0, 0, 3), **facts) == [(3, THURSDAY, False)]


@pytest.mark.parametrize(("undecided_count", "counts"), [(0, [5]), (2, [5, 2]), (17, [5, 15, 2])])
def test_seen_offsets_excuse_only_what_was_undecided(undecided_count, counts):
    removed = [
        RemovedOffsets("out", 10, MONDAY, is_decided=True),
        RemovedOffsets("out", 15, THURSDAY, is_decided=True),
        RemovedOffsets("out", 5, FRIDAY),
    ]
    left = accounting.leave_out_decided(removed, undecided_count)
    assert [own.offset_count for own in left] == counts
    assert accounting.leave_out_decided(removed, None) == removed


def test_a_quiet_partition_excuses_only_its_own_offsets():
    removed = [RemovedOffsets("out", 5_000, MONDAY), RemovedOffsets("out", 1, FRIDAY)]
    allowances = accounting.list_allowances(removed)
    assert allowances == [(FRIDAY, 0), (MONDAY, 1), (NEVER, 5_001)]
    shortfall = accounting.find_shortfall(dict(zip(allowances, [0, 20, 4_000], strict=True)))
    assert (shortfall.lost_count, shortfall.missing_count) == (19, 20)
    assert accounting.find_shortfall(dict(zip(allowances, [0, 1, 5_001], strict=True))) is None


def test_of_many_cuts_the_one_after_the_longest_pause_counts():
    busy = [RemovedOffsets("out", 1_000, 100 + number) for number in range(50)]
    quiet = [RemovedOffsets("out", 1, 9_000 + number) for number in range(50)]
    allowances = accounting.list_allowances(busy + quiet)
    assert len(allowances) == accounting.MAX_ALLOWANCES
    assert Allowance(149, 50) in allowances


def test_of_equal_losses_the_exact_one_is_reported():
    counts = {Allowance(NEVER, 3): 8, Allowance(FRIDAY, 0): 5}
    assert accounting.find_shortfall(counts).allowance.excused_count == 0


def test_each_offset_that_is_left_may_be_an_awaited_record():
    awaited = Awaited(range(30, 54), record_count=20)
    assert awaited.select(0, 54) == awaited
    assert awaited.select(0, 44) == (range(30, 44), 10)
    assert awaited.select(0, 34) == Awaited()
