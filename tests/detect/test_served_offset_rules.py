"""Whose answers `served_offset` trusts, and what it says about a difference.

A committed offset is that of the next record to read. The log of `orders-0` has offsets 0 to 99.
"""

from types import SimpleNamespace

import pytest

from pipeline.bronze.inputs.served_offsets import NO_OFFSET
from pipeline.detect import served_offset
from pipeline.detect.served_offsets.comparison import (
    _DIFFERENCES,
    _RACES,
    _TOTALS,
    ComparedOffset,
    _Totals,
)
from pipeline.detect.served_offsets.coordinators import count_unasked_logs, find_coordinators
from pipeline.model.assumptions import Assumption
from pipeline.silver.readable_records import READABLE, Readable, _Counted
from schemas.codes import OFFSETS_TOPIC
from tests.detect.given_facts import for_cases, give_results, list_bounds, make_facts, make_log
from tests.detect.given_offsets import (
    KEY,
    NOW_MS,
    OFFSETS,
    OFFSETS_ID,
    ORDERS,
    ORDERS_ID,
    make_fetch,
)
from tests.support.texts import find_numbers, has_facts

DIFFERENCE = ComparedOffset(
    **KEY,
    logged_offset=80,
    served_offset=81,
    is_compared=True,
    record_offset=10,
    is_transactional=True,
    producer_id=7,
    append_ms=NOW_MS,
    group_protocol=None,
)
FETCH = make_fetch({})


def change_fetch(**changes):
    return SimpleNamespace(**vars(FETCH) | changes)


@for_cases(
    ("log", "fetch", "is_used"),
    {
        "read to the end": ({}, FETCH, True),
        "one record short": ({"end_offset": 99}, FETCH, False),
        "one record more": ({"end_offset": 101}, FETCH, True),
        "damaged": ({"is_intact": False}, FETCH, False),
        "without its start": ({"first_base_offset": 1}, FETCH, False),
        "with unread records": ({"has_unread_records": True}, FETCH, False),
        "with a record of the next leader": ({"max_leader_epoch": 4}, FETCH, False),
        "without a record of this leader": ({"max_leader_epoch": 2}, FETCH, True),
        "without leader epochs": ({"max_leader_epoch": None}, FETCH, True),
        "fetched from the next leader": ({}, make_fetch({}, fetched_epoch=4), False),
        "answered by the next leader": ({}, make_fetch({}, leader_epoch=4), False),
        "answers of another copy": ({}, make_fetch({}, copy=1), False),
        "answers of another partition": ({}, make_fetch({}, partition=1), False),
        "no manifest": ({}, change_fetch(manifest=None), False),
        "copied from disk": ({}, change_fetch(fetch=None), False),
        "not fetched": ({}, change_fetch(fetch=FETCH.fetch.model_copy(update={"logs": {}})), False),
    },
)
def test_answers_count_only_with_the_whole_log_of_their_leader(log, fetch, is_used):
    logs = [ORDERS, make_log(OFFSETS_ID, OFFSETS_TOPIC, **log)]
    facts = make_facts(give_results({}), logs, log_dirs=[fetch])
    assert list(find_coordinators(facts)) == ([(0, 0)] if is_used else [])
    assert (served_offset.DETECTOR.coverage.explain_skip(facts) is None) == is_used
    assert (served_offset.DETECTOR.coverage.explain_unjudged(facts) is None) == is_used


@pytest.mark.parametrize("record_count", [0, 1])
def test_an_empty_log_needs_no_answers(record_count):
    log = make_log(OFFSETS_ID, OFFSETS_TOPIC, log_end_offset=record_count)
    assert count_unasked_logs(make_facts(give_results({}), [ORDERS, log])) == record_count


def describe(orders=ORDERS, offsets=OFFSETS, fetch=FETCH, version=None, is_race=False, **changes):
    """Returns the finding about a difference. Each offset of `orders-0` has a readable record."""

    def count_records(offsets):
        return [_Counted(*row, Readable(row.end_offset - row.first_offset)) for row in offsets]

    results = {
        _TOTALS: [_Totals(copy=0, different_count=1, uncompared_count=0)],
        _DIFFERENCES: [DIFFERENCE._replace(**changes)],
        _RACES: [tuple(KEY.values())] if is_race else [],
        READABLE: count_records,
    }
    facts = make_facts(
        give_results(results), [orders, offsets], log_dirs=[fetch], kafka_version=version
    )
    (finding,) = served_offset.find(facts)
    return finding


@for_cases(
    ("logged", "served", "log_start", "label", "bounds"),
    {
        "higher by one": (80, 81, 0, "ahead", [(80, 80)]),
        "lower by one": (80, 79, 0, "behind", [(79, 79)]),
        "offset 0 is served": (80, 0, 0, "behind", [(0, 79)]),
        "offset 0 is logged": (0, 1, 0, "ahead", [(0, 0)]),
        "no offset is logged": (NO_OFFSET, 81, 5, "ahead", [(5, 80)]),
        "forgotten": (80, NO_OFFSET, 79, "forgotten", [(79, 79), (80, 99)]),
        "forgotten at the log's start": (80, NO_OFFSET, 80, "forgotten", [(80, 99)]),
        "forgotten below the log's start": (80, NO_OFFSET, 81, "forgotten", [(81, 99)]),
        "forgotten at the log's end": (100, NO_OFFSET, 0, "forgotten", [(0, 99)]),
    },
)
def test_the_records_at_risk(logged, served, log_start, label, bounds):
    orders = make_log(ORDERS_ID, "orders", deleted_below=log_start)
    finding = describe(orders, logged_offset=logged, served_offset=served)
    assert (finding.label, list_bounds(finding)) == (label, bounds)
    assert {span.is_exact for span in finding.ranges} == {NO_OFFSET not in (logged, served)}
    assert [place.offset for place in finding.places] == [bounds[-1][1], 10]


@pytest.mark.parametrize(
    ("logged", "served", "numbers"),
    [(80, 85, ["85", "80", "80..84"]), (80, NO_OFFSET, ["80"]), (NO_OFFSET, 85, ["85"])],
)
def test_the_texts_name_only_offsets_that_exist(logged, served, numbers):
    finding = describe(logged_offset=logged, served_offset=served)
    advice = str(finding.advice)
    assert find_numbers(finding.title) == numbers
    assert has_facts(finding.explanation, numbers[0])
    assert not has_facts(f"{finding.title} {finding.explanation} {advice}", NO_OFFSET)
    assert has_facts(advice, "offset 80") == (logged == 80)
    assert ("auto.offset.reset" in advice) == (logged == NO_OFFSET)


@pytest.mark.parametrize(("served", "label"), [(81, "ahead"), (79, "behind")])
def test_the_title_says_what_the_next_member_will_do(served, label):
    assert has_facts(describe(served_offset=served).title, served_offset.VERBS[label])


@for_cases(
    ("log", "count"),
    {
        "damaged": ({"is_intact": False}, None),
        "complete from the record": ({"complete_from": 80}, 1),
        "complete after the record": ({"complete_from": 81}, None),
        "rows are kept from the record": ({"kept_offset": 80}, 1),
        "rows are kept after the record": ({"kept_offset": 81}, None),
        "it ends with the record": ({"end_offset": 81}, 1),
        "it ends before the record": ({"end_offset": 80}, None),
    },
)
def test_records_are_counted_only_where_the_log_is_whole(log, count):
    assert describe(make_log(ORDERS_ID, "orders", **log)).record_count == count


@pytest.mark.parametrize(
    ("is_race", "version", "is_named"),
    [(True, "3.9.0", True), (True, None, True), (True, "3.9.1", False), (False, "3.9.0", False)],
)
def test_the_race_is_named_only_if_it_fits_and_may_be_unfixed(is_race, version, is_named):
    assert ("KAFKA-17507" in str(describe(is_race=is_race, version=version).advice)) == is_named


@for_cases(
    ("is_transactional", "version", "transaction_version", "is_assumed"),
    {
        "a plain commit": (False, None, 0, True),
        "a transactional commit": (True, None, 0, False),
        "Kafka 3.9": (False, "3.9.1", 0, True),
        "Kafka 4.0": (False, "4.0", 0, False),
        "a feature of Kafka 4.0": (False, None, 1, False),
    },
)
def test_the_old_coordinator_may_have_refused_a_logged_commit(
    is_transactional, version, transaction_version, is_assumed
):
    fetch = change_fetch(visit=SimpleNamespace(transaction_version=transaction_version))
    finding = describe(fetch=fetch, version=version, is_transactional=is_transactional)
    assert finding.assumes == ([Assumption.COMMIT_WAS_CONFIRMED] if is_assumed else [])


@for_cases(
    ("served", "log", "is_read_anew", "is_assumed"),
    {
        "the cleaner has passed the commit": (NO_OFFSET, {"complete_from": 11}, False, True),
        "the cleaner has stopped before it": (NO_OFFSET, {"complete_from": 10}, False, False),
        "an offset is served": (79, {"complete_from": 11}, False, False),
        "read in this night": (NO_OFFSET, {"complete_from": 11, "start_offset": 10}, True, False),
        "read a night before": (NO_OFFSET, {"complete_from": 11, "start_offset": 11}, True, True),
    },
)
def test_a_removed_tombstone_may_explain_a_forgotten_offset(served, log, is_read_anew, is_assumed):
    finding = describe(
        offsets=make_log(OFFSETS_ID, OFFSETS_TOPIC, **log),
        fetch=make_fetch({}, is_log_read_anew=is_read_anew),
        served_offset=served,
    )
    assert finding.assumes == ([Assumption.LEADER_HOLDS_COMMIT] if is_assumed else [])
