"""The aborted transactions of Fetch responses, compared with the markers."""

import json
from dataclasses import replace

import pytest

from pipeline.bronze.cluster.fetch.again import mark_outdated
from pipeline.bronze.inputs.fetch_notes import LOG_STATE
from pipeline.detect import visibility
from pipeline.detect.served_aborts.extent import count_unchecked
from pipeline.gold.lifecycle import Memory
from pipeline.gold.registry.detectors import BY_CODE
from pipeline.gold.registry.extents import find_unmet_needs
from pipeline.model.advice import Advice
from pipeline.model.limits import Limit
from pipeline.report.applications.deliveries import warn_of_wrong_reads
from pipeline.settings.config import Config
from tests.fetch.transactions import ORDERS, serve, set_index, write_log
from tests.nights.series_replays import Replayed
from tests.support import harness
from tests.support.following import follow_findings
from tests.support.shared_fixtures import shared_fixture

pytestmark = [pytest.mark.spark, pytest.mark.slow]
EXPOSED, HIDDEN = "aborted_exposed", "committed_hidden"


def find(*audits):
    """Returns the findings of the last audit."""
    needs = dict.fromkeys(BY_CODE, "not tested") | {visibility.CODE: None}
    memory = Memory()
    for number, audit in enumerate(audits):
        result = follow_findings(audit, needs, memory, f"n{number}")
        memory = Memory(result.proofs, {row.finding_id: row.status for row in result.findings})
    return result.findings


def summarise(audit):
    """Returns each finding's class and offsets, and the limits."""
    findings = find(audit)
    assert all(finding.certainty == "proven" for finding in findings)
    offsets = [
        (
            row.label,
            {
                offset
                for span in row.ranges
                for offset in range(span.first_offset, span.last_offset + 1)
            },
        )
        for row in findings
    ]
    return offsets, {limit for limit, count in count_unchecked(audit).items() if count}


def fetch_and_read(served, root, **settings):
    served.fetch_into(root, **settings)
    return harness.read(root)


CASES = {
    "a correct index": ("a b a a- b+ a a+ a a-", [("a", 0, 3), ("a", 7, 8)], []),
    "an entry of another producer": ("a a+", [("b", 0, 1)], []),
    "an entry after the records": ("a a+", [("a", 2, 3)], []),
    "an entry of an empty transaction": ("a a+ a- a a+", [("a", 2, 2)], []),
    "an empty transaction without an entry": ("a a+ a-", [], []),
    "an entry whose records were cleaned": (". . a- a a+", [("a", 0, 2)], []),
    "an emptied batch without an entry": ("a0 a-", [], []),
    "an entry that begins before the log": (". a a-", [("a", 0, 2)], []),
    "a record outside the transaction": ("a! a a-", [("a", 1, 2)], []),
    "no entry": ("a b a a- b+", [], [(EXPOSED, {0, 2})]),
    "no entry for the second abort": ("a a- a a-", [("a", 0, 1)], [(EXPOSED, {2})]),
    "an entry that begins late": ("a a a a-", [("a", 2, 3)], [(EXPOSED, {0, 1})]),
    "an entry that begins early": ("a a+ a a-", [("a", 0, 3)], [(HIDDEN, {0})]),
    "an entry for a commit": ("a b a a+ b+", [("a", 0, 3)], [(HIDDEN, {0, 2})]),
    "no entry in a compacted log": ("b . b+ a a- . b b+", [], [(EXPOSED, {3})]),
}


@shared_fixture
def compared(root, case, is_split):
    text, index, _ = CASES[case]
    return summarise(fetch_and_read(serve(text, index, is_split=is_split), root))


@pytest.mark.parametrize("is_split", [False, True])
@pytest.mark.parametrize("case", CASES)
def test_a_list_is_judged_by_what_a_consumer_gets(compared, case):
    assert compared == (CASES[case][2], set())


def marker_is_beyond_the_fetch(root):
    served = serve("a a+ a b", [("a", 2, 4)])
    served.before_fetch = lambda key, offset: write_log(served[key], "a a+ a b a- b+")
    return served


def service_sends_no_list(root):
    return serve("a a-", None)


def cleaner_overtakes_the_fetch(root):
    served = serve("a b a- b+ a b a+ b-", [("a", 0, 2), ("b", 5, 7)], is_split=True)

    def clean(key, offset):
        if offset == 2:
            del served[key].batches[:4], served[key].indexes[1][0]

    served.before_fetch = clean
    return served


def one_response_lacks_the_entry(root):
    served = serve("a a a a-", [], is_split=True)
    served.before_fetch = lambda key, offset: set_index(
        served[key], [] if offset == 1 else [("a", 0, 3)]
    )
    return served


def wrong_entry_hides_the_rest_of_its_response(root):
    return serve("a a+ a a+", [("a", 0, 1)])


def compacted_log_lacks_an_outcome(root):
    return serve("a . a-", [])


def marker_comes_with_the_next_fetch(root):
    served = serve("a", [])
    served.fetch_into(root)
    write_log(served[ORDERS], "a a a-")
    return served


def log_start_passes_an_abort(root):
    served = serve("a a- a a+", [("a", 0, 1)])
    served.fetch_into(root)
    served[ORDERS].start = 2
    return served


def abort_marker_is_damaged(root):
    served = serve("a a- a a+", [("a", 0, 1)])
    batch, data = served[ORDERS].batches[1]
    served[ORDERS].batches[1] = batch, data[:-2] + b"??"
    return served


def keep_copy_of_earlier_release(root):
    served = serve("a a-", [])
    served.fetch_into(root)
    (file,) = root.rglob(LOG_STATE)
    state = json.loads(file.read_text())
    del state["abort_sizes"], state["may_have_transactions"], state["is_outdated"]
    file.write_text(json.dumps(state))
    return served


def continue_copy_of_earlier_release(root):
    served = keep_copy_of_earlier_release(root)
    write_log(served[ORDERS], "a a- a a-")
    return served


SITUATIONS = {
    log_start_passes_an_abort: ([], {Limit.EARLIER_SERVED_ABORTS}),
    abort_marker_is_damaged: ([], {Limit.SERVED_ABORTS}),
    marker_is_beyond_the_fetch: ([], {Limit.SERVED_ABORTS}),
    service_sends_no_list: ([], {Limit.SERVED_ABORTS}),
    cleaner_overtakes_the_fetch: ([], {Limit.SERVED_ABORTS}),
    one_response_lacks_the_entry: ([(EXPOSED, {1})], set()),
    wrong_entry_hides_the_rest_of_its_response: ([(HIDDEN, {0}), (HIDDEN, {2})], set()),
    compacted_log_lacks_an_outcome: ([("outcome_removed", {0})], set()),
    marker_comes_with_the_next_fetch: ([(EXPOSED, {0, 1})], {Limit.EARLIER_SERVED_ABORTS}),
    keep_copy_of_earlier_release: ([], {Limit.SERVED_ABORTS}),
    continue_copy_of_earlier_release: ([(EXPOSED, {2})], {Limit.SERVED_ABORTS}),
}


@shared_fixture
def claimed(root, situation):
    return summarise(fetch_and_read(situation(root), root))


@pytest.mark.parametrize("situation", SITUATIONS)
def test_a_run_claims_only_what_the_responses_show(claimed, situation):
    assert claimed == SITUATIONS[situation]


@shared_fixture
def second_night(root, folder):
    config = Config(incremental=True)
    served = serve("a a- b", [("a", 0, 1), ("b", 2, 4)])
    served.fetch_into(root / "kept")
    first = Replayed(root / "kept", config)
    write_log(served[ORDERS], "a a- b b b- a a+ a a+ a a-")
    served.fetch_into(root / folder)
    facts = Replayed(root / folder, config, first).run.to_facts()
    return facts.get_night_log(facts.replicas[0].replica_id).start_offset, summarise(facts)


@pytest.mark.parametrize("folder", ["kept", "anew"])
def test_a_night_may_begin_inside_a_transaction_or_a_response(second_night):
    assert second_night == (3, ([(EXPOSED, {9})], {Limit.EARLIER_SERVED_ABORTS}))


def repair(log):
    set_index(log, [("a", 0, 2)])


def move_leader(log):
    log.leader, log.followers = 2, (1,)


def move_partition(log):
    log.leader, log.followers = 2, ()


def send_no_list(log):
    log.indexes.clear()


def clean_marker(log):
    write_log(log, "a a . b b+")


def delete_first_record(log):
    log.start = 1


def delete_transaction(log):
    log.start = 3


def move_to_tiered_storage(log):
    log.local_start = 3


@shared_fixture
def followed(root, changes, all_replicas):
    served = serve("a a a- b b+", [], followers=(2,))
    set_index(served[ORDERS], [("a", 0, 2)], broker=2)
    first = fetch_and_read(served, root, cluster__all_replicas=all_replicas)
    for change in changes:
        change(served[ORDERS])
    mark_outdated(Config(read_all=True), str(root), ())
    return find(first, fetch_and_read(served, root, cluster__all_replicas=all_replicas))


@pytest.mark.parametrize(
    ("changes", "all_replicas", "status"),
    [
        ([], False, "open"),
        ([repair], False, "resolved"),
        ([move_leader], False, "not_seen"),
        ([move_leader], True, "open"),
        ([move_leader, repair], True, "resolved"),
        ([move_partition], False, "resolved"),
        ([send_no_list], False, "open"),
        ([clean_marker], False, "open"),
        ([delete_first_record], False, "open"),
        ([delete_transaction], False, "ended"),
        ([move_to_tiered_storage], False, "open"),
    ],
)
def test_only_a_correct_response_of_the_same_broker_is_a_repair(followed, status):
    assert [(row.status, row.instance_names) for row in followed] == [(status, ("1",))]


@shared_fixture
def after_hiding(root, text):
    served = serve("b b+ a a+ b b+", [("a", 2, 3)])
    first = fetch_and_read(served, root / "first")
    set_index(served[ORDERS], [])
    write_log(served[ORDERS], text)
    return find(first, fetch_and_read(served, root / "second"))


@pytest.mark.parametrize(
    ("text", "status"), [("b b+ a a+ b b+", "resolved"), ("b b+ . a+ b b+", "open")]
)
def test_hidden_records_are_not_repaired_by_their_removal(after_hiding, status):
    assert [row.status for row in after_hiding] == [status]


@shared_fixture
def damaged_copy(root):
    serve("a a-", [("a", 0, 1)]).fetch_into(root)
    (file,) = root.rglob("*.aborts")
    file.write_bytes(file.read_bytes().replace(b"a", b"b"))
    audit = harness.read(root)
    return find(audit), audit.unreadable


def test_a_damaged_list_accuses_no_broker(damaged_copy):
    findings, (unreadable,) = damaged_copy
    assert findings == []
    assert unreadable.reason == "sidecar_io"


def test_a_copy_without_lists_does_not_count_as_judged(tmp_path):
    audit = fetch_and_read(keep_copy_of_earlier_release(tmp_path), tmp_path)
    assert find_unmet_needs(audit)[visibility.CODE]


@shared_fixture
def exposed(root):
    return find(fetch_and_read(serve("a a-", []), root))[0]


def test_applications_on_that_topic_are_told(exposed):
    assert "orders-0" in warn_of_wrong_reads([exposed], {"orders"})[0]
    assert not warn_of_wrong_reads([exposed], {"other"})
    victim = replace(exposed, code="delivery", group_id="reader", advice=Advice())
    other = replace(victim, ranges=[exposed.ranges[0]._replace(first_offset=5, last_offset=5)])
    _, victim, other = visibility.name_as_cause([exposed, victim, other])
    assert (victim.advice, other.advice) == (Advice(visibility.BROKER_MAY_BE_CAUSE), Advice())
