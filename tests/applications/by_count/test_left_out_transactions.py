"""Which abort explains a shortfall, and what becomes of the transactions that a count leaves out."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from pipeline.applications.by_count.classes import SKIPPED_AFTER_ABORT
from pipeline.applications.by_count.counting import imbalance_ranges
from pipeline.applications.by_count.counting.balance import (
    AbortedCommit,
    AbortedTxn,
    PartitionOutput,
)
from pipeline.applications.by_count.counting.earlier_aborts import choose_abort
from pipeline.applications.by_count.counting.imbalances import leaves_out_transactions
from pipeline.applications.by_count.counting.transactions import PartitionInput
from pipeline.earlier_releases.proofs import convert_proof
from pipeline.gold.proofs.proof import Proof
from pipeline.gold.proofs.renewal import add_ranges
from pipeline.report.examples import list_affected, list_fields
from pipeline.report.record_counts import format_records
from schemas.gold import Effect
from tests.applications.by_count.test_counting_steps import deviate, list_imbalances
from tests.detect.given_facts import for_cases, give_results, make_facts, make_finding, make_range


def abort(offset, records):
    return AbortedTxn(offset or 0, records, [AbortedCommit("in", 0, offset)] if offset else [])


def commit(start, deviation, **circumstances):
    """Returns a transaction that consumes nine records."""
    consumed = PartitionInput("in", 0, start, start + 9, 9, 0, None, 0, start, None, None)
    return deviate(deviation, **circumstances)._replace(inputs=[consumed])


RETRY = commit(10, -4, abort=abort(19, 5))
OTHER_POLL = commit(10, -4, abort=abort(17, 3))


@for_cases(
    ("txn", "earlier", "is_taken"),
    {
        "its input is missing": (RETRY, abort(14, 4), True),
        "other input": (RETRY, abort(13, 3), False),
        "it wrote nothing either": (RETRY, abort(14, 0), False),
        "equal output before a retry": (RETRY, abort(None, 4), True),
        "equal output before another poll": (OTHER_POLL, abort(None, 4), False),
        "its input is missing before another poll": (OTHER_POLL, abort(14, 4), True),
        "the last one explains it": (commit(10, -4, abort=abort(14, 3)), abort(14, 4), False),
        "a first commit": (RETRY._replace(is_first=True), abort(14, 4), False),
        "each attempt dropped half": (RETRY._replace(deviation=-5), abort(19, 5), False),
    },
)
def test_which_earlier_abort_explains_a_shortfall(txn, earlier, is_taken):
    assert (choose_abort(SimpleNamespace(ratio=1), txn, [earlier]).abort is earlier) == is_taken


def write(start, deviation, **circumstances):
    written = PartitionOutput("out", 0, start, start + 8, start + 9, 9)
    return deviate(deviation, **circumstances)._replace(outputs=[written])


SKIP = commit(50, -4, abort=abort(54, 4))
AT_RESTART = commit(50, -4, is_handed_over=True)
REPLAY = write(50, 4, is_replay=True)


@for_cases(
    ("transactions", "is_lower_bound", "expected"),
    {
        "a skip alone": ([SKIP], False, [(50, 53, True)]),
        "and a short retry": ([RETRY, SKIP], True, [(50, 53, True), (10, 18, False)]),
        "and a shortfall without an abort": ([commit(10, -1), SKIP], True, [(50, 53, True)]),
        "and a surplus": ([commit(10, 1), SKIP], False, [(50, 53, True)]),
        "and a short first commit": ([commit(0, -1, is_first=True), SKIP], False, [(50, 53, True)]),
        "the same after an abort": (
            [commit(0, -1, is_first=True, abort=abort(None, 3)), SKIP],
            True,
            [(50, 53, True), (0, 8, False)],
        ),
        "losses at restarts, and records that were held back": (
            [commit(10, -1), AT_RESTART, AT_RESTART],
            True,
            [(50, 58, False), (50, 58, False), (10, 18, False)],
        ),
        "a replay alone": ([REPLAY], False, [(50, 58, False)]),
        "and another surplus": ([REPLAY, write(70, 1)], True, [(50, 58, False), (70, 78, False)]),
    },
)
def test_what_a_count_leaves_out_is_in_its_ranges(transactions, is_lower_bound, expected):
    (imbalance,) = list_imbalances(*transactions)
    ranges = imbalance_ranges.ImbalanceRanges(
        replace(make_facts(give_results({})), night=None), [imbalance]
    ).list_ranges(imbalance)
    assert [(row.first_offset, row.last_offset, row.is_exact) for row in ranges] == expected
    assert (
        leaves_out_transactions(SimpleNamespace(uncounted_count=0), [imbalance]) == is_lower_bound
    )
    assert leaves_out_transactions(SimpleNamespace(uncounted_count=1), [imbalance])


LOST = make_range(50, 53, Effect.LOST)._replace(record_count=4, is_exact=True)
LOSS = make_finding(SKIPPED_AFTER_ABORT, record_count=4, ranges=[LOST], is_lower_bound=False)


@pytest.mark.parametrize("is_lower_bound", [False, True])
def test_each_report_shows_a_lower_bound(is_lower_bound):
    loss = replace(LOSS, is_lower_bound=is_lower_bound)
    texts = [
        *list_affected(loss),
        str(list_fields(loss, None)["record_count"]),
        format_records([loss]),
        format_records([loss, LOSS]),
        format_records([replace(loss, ranges=())]),
    ]
    assert [text.startswith("4") for text in texts] == [not is_lower_bound] * 5


PROOF = Proof(
    finding=LOSS, is_proven=False, cluster_id="", as_of_ms=0, input_kind="files", records=()
)


def test_the_count_of_an_earlier_release_is_a_lower_bound():
    assert convert_proof(None, PROOF) == PROOF
    assert convert_proof(None, PROOF.with_finding(is_lower_bound=None)).finding.is_lower_bound


def test_a_count_is_a_lower_bound_if_an_earlier_run_adds_ranges():
    assert not add_ranges(PROOF, [LOST]).finding.is_lower_bound
    assert add_ranges(PROOF, [make_range(10, 13, Effect.LOST)]).finding.is_lower_bound
