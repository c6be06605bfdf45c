"""Compares many random mirrors in one run, and holds each result against the model that made it."""

from collections import Counter, defaultdict

import pytest

import kafka_transaction_audit as kta
from pipeline.mirror.results.rows import COUNTS
from tests.mirror.clusters import TextCluster, copy_both
from tests.mirror.model import DISTINCT, Case
from tests.support.counts import choose_count

pytestmark = pytest.mark.slow


def compare(seeds, folder, spark, *, is_source_older=False):
    """Gives each case its rows, and the offsets of its proven findings by class and group."""
    cases = [Case(seed, is_source_older=is_source_older) for seed in seeds]
    source, target = TextCluster("east"), TextCluster("west")
    for case in cases:
        case.write(source, target)
    copies = copy_both(folder, source, target, is_source_older=is_source_older)
    run = kta.mirror(*copies, output=folder / "output", spark=spark)
    by_topic = {case.topic: case for case in cases}
    for row in run.partitions.to_dict("records"):
        case = by_topic[row["topic"]]
        case.row, case.resumes, case.proven = row, [], defaultdict(set)
    for row in run.offsets.to_dict("records"):
        if row["resume_offset"] is not None:
            by_topic[row["topic"]].resumes.append(row)
    proven = run.findings.query("certainty == 'proven'")[["finding_id", "class", "group_id"]]
    for row in run.affected_ranges.merge(proven).to_dict("records"):
        offsets = range(row["first_offset"], row["last_offset"] + 1)
        by_topic[row["topic"]].proven[row["class"], row["group_id"]].update(offsets)
    return cases


@pytest.fixture(scope="module")
def cases(spark, tmp_path_factory):
    seeds = range(choose_count(usual=400, large=3000))
    return compare(seeds, tmp_path_factory.mktemp("mirrors"), spark)


def list_skipped(case, source_offset, target_offset):
    """Returns the unprocessed committed records that the target has only before an offset."""
    left_out = set(case.list_copied()) - set(case.list_copied(target_offset))
    return {at for at in left_out if at >= source_offset and case.words[at][0] not in "-?"}


def skips_a_stand_in(case, source_offset, target_offset):
    """Among identical records, a repeat can make up for a loss. A group that skips it gets one record too few."""
    passed = range(source_offset, max(case.list_copied()) + 1)
    needed = Counter(case.source[at] for at in case.committed if at in passed)
    offered = needed & Counter(case.target[at] for at in case.consume())
    received = Counter(case.target[at] for at in case.consume(target_offset))
    return case.loses and case.restarts and bool(offered - received)


def check_counts_add_up(case):
    counts = [case.row[name] for name in COUNTS]
    middle = COUNTS.index("target_count")
    assert counts[0] == sum(counts[1:middle]) == len(case.committed)
    assert counts[middle] == sum(counts[middle + 1 :]) == len(case.consume())


def check_no_resume_offset_skips(case):
    """A record may stand in for an identical one. In a compacted topic, a group needs what the source still has."""
    words = case.source + case.words[len(case.source) :]
    copied = {at for at in case.list_copied() if words[at][0] not in "-."}
    for row in case.resumes:
        needed = Counter(words[at].lstrip("?") for at in copied if at >= row["source_offset"])
        received = Counter(case.target[at] for at in case.consume(row["resume_offset"]))
        assert not needed - received, row


def check_an_exact_offset_repeats_nothing_processed(case):
    for row in case.resumes:
        if row["placement"] == "exact" and case.contents == DISTINCT:
            received = set(case.list_copied(row["resume_offset"])) & set(case.committed)
            assert all(at >= row["source_offset"] for at in received), row


def check_no_false_alarm(case):
    assert not case.proven["lost_records", None] or case.loses or case.has_cleaned_aborts
    assert not case.proven["repeated_records", None] or case.restarts
    assert not case.proven["aborted_records", None] or case.reads_aborted
    for group_id, offsets in case.groups.items():
        if case.proven["group_would_skip", group_id]:
            assert list_skipped(case, *offsets) or skips_a_stand_in(case, *offsets)


def check_a_sound_mirror_gets_its_offsets(case):
    is_sound = not (case.loses or case.restarts or case.has_other_writer or case.has_cleaned_aborts)
    has_overlap = set(case.list_copied()) & set(case.committed)
    if (
        is_sound
        and has_overlap
        and (case.contents == DISTINCT or not (case.source_start or case.is_compacted))
    ):
        assert len(case.resumes) == len(case.groups)
        assert case.row["lost_count"] == case.row["repeated_count"] == 0


def check_distinct_records_give_the_truth(case):
    if case.contents != DISTINCT or case.is_compacted or case.source_start:
        return
    copied = case.list_copied()
    foreign = {at for at in case.consume() if case.origins[at] is None}
    if not copied:
        return
    missing = set(case.committed) - set(copied)
    begun = copied[0] if case.target_start else min(copied)
    lost = {at for at in missing if begun < at < max(copied)}
    aborted = {
        at for at in set(case.consume()) - foreign if case.source[case.origins[at]][0] == "-"
    }
    repeated = {
        at
        for at in case.consume()
        if case.origins[at] in case.committed
        and case.origins[at] in case.origins[case.target_start : at]
    }
    assert case.row["lag_count"] == sum(at > max(copied) for at in missing)
    assert (case.row["lost_count"], case.row["repeated_count"]) == (len(lost), len(repeated))
    for name, offsets in (("foreign_records", foreign), ("aborted_records", aborted)):
        assert case.proven[name, None] & set(case.consume()) == offsets
    if foreign:
        assert all(row["resume_offset"] <= min(foreign) for row in case.resumes)
        return
    assert case.proven["lost_records", None] == lost
    assert case.proven["repeated_records", None] & set(case.consume()) == repeated
    for group_id, offsets in case.groups.items():
        assert case.proven["group_would_skip", group_id] == list_skipped(case, *offsets)


CHECKS = [check for name, check in list(globals().items()) if name.startswith("check_")]


def check_each(cases, check):
    for case in cases:
        try:
            check(case)
        except AssertionError as error:
            error.add_note(repr(case))
            raise


@pytest.mark.parametrize("check", CHECKS)
def test_each_case(cases, check):
    check_each(cases, check)


def test_an_older_copy_of_the_source_is_safe_too(spark, tmp_path):
    cases = compare(
        range(choose_count(usual=150, large=1500)), tmp_path, spark, is_source_older=True
    )
    assert sum(bool(case.resumes) for case in cases) > len(cases) / 2
    for check in (check_counts_add_up, check_no_resume_offset_skips, check_no_false_alarm):
        check_each(cases, check)


def test_the_cases_have_every_fault_and_placement(cases):
    classes = {name for case in cases for (name, _), offsets in case.proven.items() if offsets}
    assert classes >= {"lost_records", "repeated_records", "aborted_records", "group_would_skip"}
    assert len({row["placement"] for case in cases for row in case.resumes}) >= 6
