"""Each condition under which a loss or a repeat is put down to KAFKA-17507.

A late COMMIT marker applies the producer's next commit, even if that is aborted later, or drops both commits. A late
ABORT marker drops the commits after it. The wrong offset lasts until another leader reads the log.
"""

from types import SimpleNamespace

from pipeline.applications.by_count.classes import OVERTAKEN, REPEATED_OUTPUT
from pipeline.applications.by_count.counting.balance import (
    AbortedTxn,
    DeviatingTxn,
    PartitionOutput,
)
from pipeline.applications.by_count.counting.imbalances import Occasion
from pipeline.applications.by_id import delivery
from pipeline.applications.by_position import race_damage, race_starts
from pipeline.applications.by_position.race_starts import Commit, Start, WrongStart, _Rebalance
from pipeline.detect import committed_offset
from pipeline.model.keys import GroupKey
from schemas.gold import Effect
from tests.detect.given_facts import for_cases, give_results, make_facts, make_finding, make_range
from tests.support.texts import has_facts


def commit(record_offset, first, committed, outcome="committed", **changes):
    """Returns a commit of the old member, which has read the records from `first` to before `committed`."""
    return Commit(
        record_offset=record_offset,
        marker_offset=record_offset + 1,
        outcome=outcome,
        first_offset=first,
        committed_offset=committed,
        record_count=committed - first,
        rewound_count=None,
        producer_id=7,
        producer_epoch=0,
        owner_member_id="old",
        leader_epoch=3,
        is_exposed=True,
    )._replace(**changes)


def make_start(*earlier, rebalance=None, **changes):
    """Returns the first commit of a new member, of offset 90 after 80. `earlier` is in the order of the log."""
    return Start(
        copy=0,
        group_id="billing",
        topic="orders",
        partition=0,
        logged_offset=80,
        txn_record_offset=50,
        commit=commit(50, 80, 90, owner_member_id="new")._replace(**changes),
        rebalance=rebalance,
        earlier=list(reversed(earlier)),
    )


FIRST, SECOND, LAST = commit(10, 65, 70), commit(20, 70, 75), commit(30, 75, 80)
ABORT = commit(40, 80, 85, "aborted")
SAME_MEMBER = {"owner_member_id": "old"}
NO_MEMBER = {"owner_member_id": None}


@for_cases(
    ("changes", "raced", "expected"),
    {
        "a new member": ({}, ABORT, True),
        "a new member and a new leader": ({"leader_epoch": 4}, ABORT, False),
        "the same member": (SAME_MEMBER, ABORT, False),
        "the same member with a new epoch": (SAME_MEMBER | {"producer_epoch": 1}, ABORT, False),
        "a rebalance after the commit": (
            SAME_MEMBER | {"rebalance": _Rebalance(41, 3)},
            ABORT,
            True,
        ),
        "a rebalance before the commit": (
            SAME_MEMBER | {"rebalance": _Rebalance(39, 3)},
            ABORT,
            False,
        ),
        "a rebalance under a new leader": ({"rebalance": _Rebalance(41, 4)}, ABORT, False),
        "an unknown member": (NO_MEMBER, ABORT, False),
        "an unknown member before": ({}, ABORT._replace(**NO_MEMBER), False),
        "an unknown member with a new epoch": (NO_MEMBER | {"producer_epoch": 1}, ABORT, True),
        "an unknown member with a new producer": (NO_MEMBER | {"producer_id": 8}, ABORT, True),
    },
)
def test_whether_a_member_asked_the_same_coordinator(changes, raced, expected):
    assert make_start(**changes).may_have_fetched(raced) == expected


def list_offsets_and_counts(wrong_starts):
    return [(row.served_offset, row.min_records, row.max_records) for row in wrong_starts]


@for_cases(
    ("start", "expected"),
    {
        "an abort": (make_start(ABORT), [(85, 5, 5)]),
        "an abort of no record": (make_start(ABORT._replace(committed_offset=80)), []),
        "an abort of one record": (make_start(ABORT._replace(committed_offset=81)), [(81, 1, 1)]),
        "an abort up to the new commit": (
            make_start(ABORT._replace(committed_offset=90)),
            [(90, 10, 10)],
        ),
        "an abort beyond the new commit": (make_start(ABORT._replace(committed_offset=91)), []),
        "a commit since the abort": (make_start(ABORT, commit(45, 75, 80)), []),
        "not exposed": (make_start(ABORT._replace(is_exposed=False)), []),
        "not fetched": (make_start(ABORT, **SAME_MEMBER), []),
        "its own abort after a commit": (make_start(LAST, ABORT, **SAME_MEMBER), [(85, 5, 5)]),
        "its own second abort": (
            make_start(LAST, commit(35, 80, 80, "aborted"), ABORT, **SAME_MEMBER),
            [],
        ),
        "its own abort under another leader": (
            make_start(LAST, ABORT, **SAME_MEMBER, leader_epoch=4),
            [],
        ),
        "the abort of another producer": (
            make_start(LAST, ABORT, **SAME_MEMBER, producer_id=8),
            [],
        ),
        "one offset has no record": (make_start(ABORT, record_count=9), [(85, 4, 5)]),
        "the records are not counted": (make_start(ABORT, record_count=None), [(85, 0, 5)]),
    },
)
def test_the_higher_offsets_that_the_race_can_leave(start, expected):
    assert list_offsets_and_counts(race_starts._list_skips(start)) == expected


LAST_TWO = [(75, 5, 5), (70, 10, 10)]


@for_cases(
    ("start", "expected"),
    {
        "three commits": (make_start(FIRST, SECOND, LAST), LAST_TWO),
        "three after a commit": (make_start(commit(5, 60, 65), FIRST, SECOND, LAST), LAST_TWO),
        "three after an abort": (
            make_start(commit(5, 65, 70, "aborted"), FIRST, SECOND, LAST),
            [*LAST_TWO, (65, 15, 15)],
        ),
        "an abort at the end": (make_start(SECOND, LAST, ABORT), LAST_TWO),
        "two producers": (make_start(SECOND._replace(producer_id=8), LAST), [(75, 5, 5)]),
        "the last is not exposed": (make_start(SECOND, LAST._replace(is_exposed=False)), []),
        "not fetched": (make_start(LAST, **SAME_MEMBER), []),
        "fetched after its own abort": (make_start(LAST, ABORT, **SAME_MEMBER), [(75, 5, 5)]),
        "the first commit of the group": (make_start(LAST._replace(first_offset=None)), []),
        "a commit of no record": (make_start(commit(30, 80, 80)), []),
        "a commit of one record": (make_start(commit(30, 79, 80)), [(79, 1, 1)]),
        "one offset has no record": (make_start(LAST._replace(record_count=4)), [(75, 4, 4)]),
        "one commit is not counted": (
            make_start(SECOND._replace(record_count=None), LAST),
            [(75, 5, 5), (70, 5, 10)],
        ),
    },
)
def test_the_lower_offsets_that_the_race_can_leave(start, expected):
    assert list_offsets_and_counts(race_starts._list_repeats(start)) == expected


SKIP = WrongStart(make_start(), 85, ABORT, min_records=5, max_records=5)
REPEAT = WrongStart(make_start(), 75, LAST, min_records=5, max_records=5)
WITH_GAPS = SKIP._replace(min_records=2)


def move_skip(raced=ABORT, **changes):
    return SKIP._replace(start=SKIP.start._replace(**changes), raced=raced)


def abort_output(records, partition_count=1):
    return {"abort": AbortedTxn(0, records, commits=[None] * partition_count)}


def count_matches(
    candidates,
    deviation,
    ratio=1,
    occasion=Occasion.RESTART,
    abort=None,
    *,
    uneven_share=0,
    others=(),
):
    txn = DeviatingTxn(**dict.fromkeys(DeviatingTxn._fields))._replace(
        record_offset=50, deviation=deviation, abort=abort, started_count=1
    )
    txns = [txn, *(txn._replace(record_offset=60, **changes) for changes in others)]
    assessment = SimpleNamespace(
        imbalances=[SimpleNamespace(occasion=occasion)],
        balances=[SimpleNamespace(transactions=txns, ratio=ratio, uneven_share=uneven_share)],
    )
    return len(list(race_starts._match_counts(assessment, candidates)))


@for_cases(
    ("candidates", "deviation", "given", "count"),
    {
        "exactly the skipped records": ([SKIP], -5, {}, 1),
        "one fewer": ([SKIP], -4, {}, 0),
        "one more": ([SKIP], -6, {}, 0),
        "too much output after a skip": ([SKIP], 5, {}, 0),
        "two outputs for each input": ([SKIP], -10, {"ratio": 2}, 1),
        "exactly the repeated records": ([REPEAT], 5, {}, 1),
        "few calm transactions deviate": ([REPEAT], 5, {"uneven_share": 0.05}, 1),
        "more calm transactions deviate": ([REPEAT], 5, {"uneven_share": 0.06}, 0),
        "one other start deviates": ([REPEAT], 5, {"others": [{}]}, 1),
        "most starts deviate otherwise": ([REPEAT], 5, {"others": [{}, {}]}, 0),
        "other starts are short": ([REPEAT], 5, {"others": [{"deviation": -1}] * 2}, 1),
        "later transactions repeat the rest": (
            [REPEAT],
            5,
            {"others": [{"is_replay": True}] * 2},
            1,
        ),
        "every start repeats": ([REPEAT], 5, {"occasion": Occasion.EVERY_START}, 0),
        "two repeats are left for later": (
            [REPEAT._replace(start=make_start(rewound_count=2))],
            3,
            {},
            1,
        ),
        "another transaction": ([move_skip(txn_record_offset=51)], -5, {}, 0),
        "two partitions": ([SKIP, move_skip(partition=1)], -10, {}, 2),
        "two topics": ([SKIP, move_skip(topic="refunds")], -10, {}, 2),
        "only one of two partitions": ([SKIP, move_skip(partition=1)], -5, {}, 0),
        "two producers": (
            [SKIP, move_skip(ABORT._replace(producer_id=8), partition=1)],
            -10,
            {},
            0,
        ),
        "an earlier abort": (
            [SKIP, move_skip(ABORT._replace(marker_offset=40), partition=1)],
            -5,
            {},
            1,
        ),
        "two dropped commits": ([REPEAT, WrongStart(make_start(), 70, SECOND, 10, 10)], 10, {}, 1),
        "gaps": ([WITH_GAPS], -3, {}, 1),
        "gaps, and as much aborted output": ([WITH_GAPS], -3, abort_output(3), 1),
        "gaps, and more aborted output": ([WITH_GAPS], -3, abort_output(4), 0),
        "gaps, and output of further partitions": ([WITH_GAPS], -3, abort_output(4, 2), 1),
        "gaps in a repeat": ([REPEAT._replace(min_records=2)], 3, abort_output(4), 1),
        "no gaps, and more aborted output": ([SKIP], -5, abort_output(6), 1),
    },
)
def test_the_race_must_explain_the_whole_deviation(candidates, deviation, given, count):
    assert count_matches(candidates, deviation, **given) == count


@for_cases(
    ("committed", "fits"),
    {
        "the served offset": (75, False),
        "one above it": (76, True),
        "one below the logged offset": (79, True),
        "the logged offset": (80, False),
    },
)
def test_without_counts_the_commit_must_lie_between_both_offsets(committed, fits):
    candidate = REPEAT._replace(start=make_start(committed_offset=committed))
    assert any(race_starts._match_lower_commits([candidate])) == fits


@for_cases(
    ("lost", "declared", "fits"),
    {
        # The first offset, the last offset and the number of the lost records.
        "exactly the skipped records": ((80, 84, 5), {}, True),
        "one before them": ((79, 84, 6), {}, False),
        "one after them": ((80, 85, 6), {}, False),
        "one fewer": ((80, 84, 4), {}, False),
        "one fewer, with a filter": ((80, 84, 4), {"where": "amount > 0"}, True),
        "one fewer, with deduplication": ((80, 84, 4), {"deduplicates": True}, True),
        "one fewer, with optional output": (
            (80, 84, 4),
            {"outputs_per_input": SimpleNamespace(min=0)},
            True,
        ),
    },
)
def test_the_race_must_explain_the_compared_records(lost, declared, fits):
    usual = {"where": None, "deduplicates": False, "outputs_per_input": SimpleNamespace(min=1)}
    pipeline = SimpleNamespace(key=("billing", "invoices"), **usual | declared)

    def compare(spans):
        assert spans == [(0, "billing", "orders", 0, 80, 84, True)]
        return [race_starts._Compared(0, "invoices", *lost)]

    facts = SimpleNamespace(
        config=SimpleNamespace(pipelines=[pipeline]),
        select=give_results({race_starts._COMPARED: compare}),
    )
    assert any(race_starts._match_records(facts, [SKIP])) == fits


@for_cases(
    ("version", "has_counts", "served"),
    {
        "without counts": ("3.9.0", False, [70]),
        "the counts show no repeat": ("3.9.0", True, []),
        "with the fix": ("3.9.1", False, []),
    },
)
def test_a_lower_commit_is_enough_only_without_counts(monkeypatch, version, has_counts, served):
    group = GroupKey(0, "billing")
    assessment = SimpleNamespace(
        profile=SimpleNamespace(key=group),
        imbalances=[],
        balances=[SimpleNamespace(transactions=[])] if has_counts else [],
    )
    monkeypatch.setattr(race_starts, "assess_applications", lambda facts: [assessment])
    monkeypatch.setattr(race_starts, "recall_ledger", lambda facts: facts)
    select = give_results({race_starts._STARTS: [make_start(SECOND, LAST, committed_offset=79)]})
    found = race_starts.find_wrong_starts(make_facts(select, kafka_version=version), [group])
    assert [wrong.served_offset for wrong in found] == served


@for_cases(
    ("changes", "harmful_count", "expected"),
    {
        "three times": ({}, 2, True),
        "twice": ({"redone_count": 2}, 1, False),
        "only half of the time": ({}, 3, False),
        "older losses are not known": ({"is_cut": True}, 2, False),
    },
)
def test_whether_a_group_usually_goes_back(changes, harmful_count, expected):
    harmed = [SimpleNamespace(abort=AbortedTxn(at_ms, 5, [])) for at_ms in range(harmful_count)]
    usual = {"ratio": 1, "redone_count": 3, "is_cut": False, "transactions": harmed}
    assessment = SimpleNamespace(balances=[SimpleNamespace(**usual | changes)])
    skip = SKIP._replace(start=make_start(LAST, ABORT, **SAME_MEMBER))
    assert race_starts._usually_goes_back(None, assessment, [skip]) == expected


@for_cases(
    ("is_checked", "lost_count", "expected"),
    {
        "three of four arrived": (True, 1, True),
        "two arrived": (True, 2, False),
        "they were not compared": (False, 0, False),
    },
)
def test_without_counts_a_comparison_shows_that(monkeypatch, is_checked, lost_count, expected):
    start = make_start(LAST, ABORT, **SAME_MEMBER)
    skips = [SKIP._replace(start=start, raced=ABORT._replace(marker_offset=at)) for at in range(4)]
    lost = [SimpleNamespace(number=number) for number in range(lost_count)]
    monkeypatch.setattr(race_starts, "is_checked_for_loss", lambda *_: is_checked)
    monkeypatch.setattr(race_starts, "_compare", lambda *_: lost)
    assert race_starts._usually_goes_back(None, SimpleNamespace(balances=[]), skips) == expected


def make_damage(finding_class, *ranges, **changes):
    return make_finding(finding_class, ranges=ranges, **{"group_id": "billing"} | changes)


def lose(offset, **changes):
    return make_damage(delivery.LOST, make_range(offset, offset, Effect.LOST, **changes))


def repeat(offset, finding_class=delivery.REPEATED, **changes):
    return make_damage(finding_class, make_range(offset, offset, Effect.REPEATED, **changes))


LOST_RECORD = make_range(80, 80, Effect.LOST)
LOWEST = REPEAT._replace(is_lowest=True)
WITH_OUTPUT = REPEAT._replace(
    outputs=[PartitionOutput("invoices", 0, 200, 204, marker_offset=205, record_count=5)]
)


@for_cases(
    ("finding", "wrong", "is_named"),
    {
        "before the skipped records": (lose(79), SKIP, False),
        "the first skipped record": (lose(80), SKIP, True),
        "the last skipped record": (lose(84), SKIP, True),
        "after the skipped records": (lose(85), SKIP, False),
        "another topic": (lose(80, topic="refunds"), SKIP, False),
        "another partition": (lose(80, partition=1), SKIP, False),
        "another group": (make_damage(delivery.LOST, LOST_RECORD, group_id="stock"), SKIP, False),
        "another copy": (make_damage(delivery.LOST, LOST_RECORD, copy=1), SKIP, False),
        "a loss by retention": (make_damage(OVERTAKEN, LOST_RECORD), SKIP, False),
        "a loss among repeated records": (lose(75), REPEAT, False),
        "a counted repeat": (repeat(75, REPEATED_OUTPUT), REPEAT, True),
        "a counted repeat and an inexact start": (repeat(75, REPEATED_OUTPUT), LOWEST, False),
        "a compared repeat": (repeat(205, topic="invoices"), REPEAT, True),
        "a compared repeat and a skip": (repeat(205, topic="invoices"), SKIP, False),
        "a repeat in the first output": (repeat(204, topic="invoices"), WITH_OUTPUT, True),
        "a repeat after the first output": (repeat(205, topic="invoices"), WITH_OUTPUT, False),
        "its lower commit": (
            make_damage(committed_offset.REGRESSED, first_offset=50),
            LOWEST,
            True,
        ),
        "another lower commit": (
            make_damage(committed_offset.REGRESSED, first_offset=51),
            LOWEST,
            False,
        ),
    },
)
def test_only_findings_about_the_same_records_name_the_race(monkeypatch, finding, wrong, is_named):
    monkeypatch.setattr(race_damage, "find_wrong_starts", lambda facts, groups: [wrong])
    (result,) = race_damage.name_offset_race(None, [finding])
    assert ("KAFKA-17507" in str(result.advice)) == is_named


def test_the_advice_names_the_commit_that_followed_the_wrong_start(monkeypatch):
    """At all its other starts, a correct broker also answers another offset than 80."""
    monkeypatch.setattr(race_damage, "find_wrong_starts", lambda facts, groups: [REPEAT])
    (result,) = race_damage.name_offset_race(None, [repeat(75, REPEATED_OUTPUT)])
    assert has_facts(str(result.advice), "orders-0", "offset 90", 80)
