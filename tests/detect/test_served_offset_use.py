"""What a later run says about a wrong offset that is no longer served.

The record at offset 10 has committed offset 80. A consumer fetches its offset when it gets the partition, and usually
after an abort.
"""

from dataclasses import replace

from pipeline.bronze.inputs.served_offsets import NO_OFFSET
from pipeline.detect import served_offset
from pipeline.detect.served_offset import AHEAD, BEHIND, FORGOTTEN, POSSIBLY_USED
from pipeline.detect.served_offsets.comparison import _DIFFERENCES, _TOTALS, _Totals
from pipeline.detect.served_offsets.later_use import (
    _SEQUELS,
    Use,
    _Commit,
    _Join,
    _Sequel,
    find_corrections,
)
from pipeline.model.finding import INFO, MAJOR
from schemas.codes import OFFSETS_TOPIC
from schemas.gold import Effect
from tests.detect.given_facts import (
    for_cases,
    give_results,
    make_facts,
    make_finding,
    make_log,
    make_range,
)
from tests.detect.given_offsets import (
    NOW_MS,
    OFFSETS_ID,
    ORDERS,
    OTHER_COPY,
    OTHER_PARTITION,
    make_fetch,
    serve,
)
from tests.detect.test_served_offset_rules import DIFFERENCE

CITED = _Commit(10, 80, "materialised", leader_epoch=3, is_transactional=True, group_member_count=1)
NEXT = CITED._replace(record_offset=20, committed_offset=85)
RESET = NEXT._replace(committed_offset=80, is_transactional=False, group_member_count=0)
RELOADED = make_fetch(serve(80))
JOINED = {"first_join": _Join(19, leader_epoch=3), "following": NEXT}
ELECTED = JOINED | {"first_join": _Join(19, leader_epoch=4)}
JOINED_AND_LEFT = JOINED | {"following": None}
COMPACTED = JOINED | {"cited": None}


def make_earlier(finding_class=AHEAD, bounds=((80, 80),), **changes):
    usual = {
        "group_id": "billing",
        "first_offset": 10,
        "last_timestamp_ms": NOW_MS - 1,
        "record_count": 1,
        "ranges": [make_range(first, last, Effect.AT_RISK) for first, last in bounds],
    }
    return make_finding(finding_class, **usual | changes)


def give_later_run(fetches=(RELOADED,), other_logs=(), differences=(), complete_from=0, **sequel):
    """Without arguments, the group has stopped, and its coordinator serves the right offset again."""
    usual = dict.fromkeys(["following", "abort_offset", "first_join", "has_members"])
    sequel = usual | {"cited": CITED} | sequel
    results = {
        _SEQUELS: lambda wrong_offsets: [_Sequel(*key, **sequel) for key in wrong_offsets],
        _TOTALS: [_Totals(copy=0, different_count=len(differences), uncompared_count=0)],
        _DIFFERENCES: differences,
    }
    offsets = make_log(OFFSETS_ID, OFFSETS_TOPIC, complete_from=complete_from)
    return make_facts(give_results(results), [ORDERS, offsets, *other_logs], log_dirs=fetches)


NONE_SERVED = {"fetches": [make_fetch(serve(NO_OFFSET))]}
NO_GROUP = {"fetches": [make_fetch({})]}


@for_cases(
    ("given", "use"),
    {
        "stopped and reloaded": ({}, Use.NONE),
        "still wrong by one": ({"fetches": [make_fetch(serve(81))]}, None),
        "only one right answer": ({"fetches": [make_fetch(serve(80, second=None))]}, None),
        "no answers": ({"fetches": []}, None),
        "no offset": (NONE_SERVED, None),
        "no offset after an abort": (
            NONE_SERVED | {"cited": CITED._replace(outcome="aborted")},
            Use.NONE,
        ),
        "the member still runs": ({"has_members": True}, Use.NONE),
        "the member has aborted": ({"has_members": True, "abort_offset": 19}, Use.POSSIBLE),
        "the member has committed": (
            {"following": NEXT, "fetches": [make_fetch(serve(85))]},
            Use.NONE,
        ),
        "an abort before its commit": ({"following": NEXT, "abort_offset": 19}, Use.POSSIBLE),
        "an abort after its commit": ({"following": NEXT, "abort_offset": 21}, Use.NONE),
        "a join before the commit": (JOINED, Use.POSSIBLE),
        "a join after the commit": (JOINED | {"first_join": _Join(21, 3)}, Use.NONE),
        "a join under the next leader": (ELECTED, Use.AFTER_ELECTION),
        "a join without leader epochs": (
            JOINED | {"first_join": _Join(19, None), "cited": CITED._replace(leader_epoch=None)},
            Use.POSSIBLE,
        ),
        "a member came and left": (JOINED_AND_LEFT, Use.WITHOUT_COMMIT),
        "a member came and stayed": (JOINED_AND_LEFT | {"has_members": True}, Use.POSSIBLE),
        "a member without transactions came and left": (
            JOINED_AND_LEFT | {"cited": CITED._replace(is_transactional=False)},
            Use.POSSIBLE,
        ),
        "the commit is compacted": ({"following": NEXT, "cited": None}, Use.POSSIBLE),
        "a join may be compacted": ({"following": NEXT, "complete_from": 11}, Use.POSSIBLE),
        "only older records are compacted": ({"following": NEXT, "complete_from": 10}, Use.NONE),
        "a stopped group is compacted": ({"complete_from": 11}, Use.NONE),
        "a reset to the right offset": ({"following": RESET}, Use.NONE),
        "a deleted offset": ({"following": RESET._replace(committed_offset=None)}, Use.NONE),
        "a reset to the next offset": (
            {"following": RESET._replace(committed_offset=81)},
            Use.POSSIBLE,
        ),
        "a transaction of no member": (
            {"following": RESET._replace(is_transactional=True)},
            Use.POSSIBLE,
        ),
        "a reset with unknown members": (
            {"following": RESET._replace(group_member_count=None)},
            Use.POSSIBLE,
        ),
        "the group is gone": (NO_GROUP, Use.BY_DELETED_GROUP),
        "the group may be hidden": ({"fetches": [make_fetch({}, has_all_groups=False)]}, None),
        "the group has not answered": (
            {"fetches": [make_fetch({}, unanswered_groups=["billing"])]},
            None,
        ),
        "a coordinator was not asked": (NO_GROUP | {"other_logs": [OTHER_PARTITION]}, None),
        "a second coordinator may hide the group": (
            {
                "fetches": [make_fetch({}), make_fetch({}, partition=1, has_all_groups=False)],
                "other_logs": [OTHER_PARTITION],
            },
            None,
        ),
        "an older copy lacks the group": (
            {"fetches": [RELOADED, make_fetch({}, copy=1, asked_ms=1)], "other_logs": [OTHER_COPY]},
            Use.NONE,
        ),
    },
)
def test_whether_a_member_may_have_been_given_the_offset(given, use):
    corrections = find_corrections(give_later_run(**given), [make_earlier()])
    assert [correction.use for correction in corrections] == ([use] if use else [])


@for_cases(
    ("earlier", "differences", "is_repaired"),
    {
        "answers from 1 ms later": (make_earlier(), [], True),
        "answers of the same time": (make_earlier(last_timestamp_ms=NOW_MS), [], False),
        "a finding without a time": (make_earlier(last_timestamp_ms=None), [], True),
        "its group is gone": (make_earlier(group_id="stock"), [], False),
        "it may have been used": (make_earlier(POSSIBLY_USED), [], False),
        "it is found again": (make_earlier(), [DIFFERENCE], False),
        "another group differs": (make_earlier(), [DIFFERENCE._replace(group_id="stock")], True),
        "another commit differs": (make_earlier(), [DIFFERENCE._replace(record_offset=11)], True),
    },
)
def test_only_later_answers_for_the_same_commit_show_a_repair(earlier, differences, is_repaired):
    repaired = served_offset.list_repaired(give_later_run(differences=differences), [earlier])
    assert repaired == ([earlier.finding_id] if is_repaired else [])


@for_cases(
    ("changes", "count"),
    {
        "fetched": ({}, 1),
        "another topic": ({"topic": "refunds"}, 0),
        "another partition": ({"partition": 1}, 0),
    },
)
def test_a_run_judges_only_the_partitions_that_it_has_fetched(changes, count):
    corrections = find_corrections(give_later_run(**JOINED), [make_earlier(**changes)])
    assert len(list(corrections)) == count


def find_uses(earlier, given):
    return list(served_offset.find(replace(give_later_run(**given), earlier_findings=[earlier])))


@for_cases(
    ("finding_class", "given", "ratings"),
    {
        "not used": (AHEAD, {}, []),
        "possibly used": (AHEAD, JOINED, [(MAJOR, 1, True)]),
        "after an election": (AHEAD, ELECTED, [(INFO, None, False)]),
        "forgotten, perhaps at that election": (FORGOTTEN, ELECTED, [(MAJOR, 1, True)]),
        "forgotten, and used without a commit": (FORGOTTEN, JOINED_AND_LEFT, [(INFO, None, False)]),
        "a deleted group": (AHEAD, NO_GROUP, [(INFO, None, False)]),
    },
)
def test_only_a_use_that_can_have_done_damage_lists_records(finding_class, given, ratings):
    findings = find_uses(make_earlier(finding_class), given)
    assert [(row.severity, row.record_count, bool(row.ranges)) for row in findings] == ratings


TOO_LOW = make_earlier(BEHIND, [(79, 79)])
EITHER_END = make_earlier(FORGOTTEN, [(0, 79), (80, 80)])
CAUGHT_UP = make_earlier(FORGOTTEN, [(0, 79)])
TRUNCATED = make_earlier(
    FORGOTTEN,
    ranges=[
        make_range(0, 49, Effect.AT_RISK),
        make_range(50, 79, Effect.AT_RISK, is_readable=False),
    ],
)


@for_cases(
    ("earlier", "given", "effects"),
    {
        "too high by one": (make_earlier(), JOINED, {80: Effect.LOST}),
        "too low by one": (TOO_LOW, JOINED, {79: Effect.REPEATED}),
        "forgotten": (EITHER_END, JOINED, {0: Effect.REPEATED, 80: Effect.LOST}),
        "forgotten at the log's end": (CAUGHT_UP, JOINED, {0: Effect.REPEATED}),
        "too high, and compacted": (make_earlier(), COMPACTED, {80: Effect.LOST}),
        "too low, and compacted": (TOO_LOW, COMPACTED, {79: Effect.REPEATED}),
        "forgotten, and compacted": (EITHER_END, COMPACTED, {0: Effect.REPEATED, 80: Effect.LOST}),
        # Nothing shows any more whether these records lay before or after the group's offset.
        "forgotten at the log's end, and compacted": (CAUGHT_UP, COMPACTED, {}),
        "the same after a truncation": (TRUNCATED, COMPACTED, {}),
    },
)
def test_records_below_the_right_offset_are_repeated_and_the_others_lost(earlier, given, effects):
    (finding,) = find_uses(earlier, given)
    assert finding.severity == MAJOR
    assert {span.first_offset: span.effect for span in finding.ranges} == effects
