"""What each basis of an outcome means, and what two runs know together.

Compaction of `__transaction_state` removes evidence, but it does not change what happened to a batch.
"""

from typing import NamedTuple

import pytest

from pipeline.replay.markers.outcome import Basis, RecordOutcome, combine_outcomes
from tests.replay.variations import vary

COMMITTED = Basis.LOST_COMMIT
PARTLY = Basis.PARTLY_LOST_COMMIT
SIGNS = Basis.SIGNS_OF_LOST_COMMIT
ASSUMED = Basis.COMMITTED_ELSEWHERE
PARTLY_ASSUMED = Basis.PARTLY_COMMITTED_ELSEWHERE


def test_an_outcome_is_known_only_if_it_holds_for_every_batch():
    known = {basis: basis.outcome for basis in Basis if basis.outcome is not RecordOutcome.UNKNOWN}
    assert known == {
        Basis.NO_TRANSACTION: RecordOutcome.NOT_COMMITTED,
        Basis.NO_COMMIT: RecordOutcome.NOT_COMMITTED,
        COMMITTED: RecordOutcome.COMMITTED,
        ASSUMED: RecordOutcome.COMMITTED,
    }


def test_any_evidence_of_a_commit_speaks_against_an_abort():
    against_abort = {basis for basis in Basis if basis.points_to_commit}
    assert against_abort == {COMMITTED, PARTLY, SIGNS, ASSUMED, PARTLY_ASSUMED, Basis.CONTRADICTED}


def test_a_marker_in_another_partition_is_not_a_proof():
    assert {basis for basis in Basis if basis.is_assumed} == {ASSUMED, PARTLY_ASSUMED}


class TwoRuns(NamedTuple):
    """By default, the cleaner has removed the evidence since the earlier run."""

    earlier: Basis
    present: Basis | None = Basis.HISTORY_CUT
    has_same_batches: bool = True


CASES = [
    *vary(
        "proven not committed",
        TwoRuns(Basis.NO_COMMIT),
        Basis.NO_COMMIT,
        ("new batches may be committed", "has_same_batches", False, Basis.HISTORY_CUT),
        ("this run says nothing", "present", None, Basis.NO_COMMIT),
        ("this run has its own proof", "present", Basis.NO_TRANSACTION, Basis.NO_TRANSACTION),
        ("a new sign holds the abort back", "present", SIGNS, SIGNS),
        ("this run proves the opposite", "present", COMMITTED, Basis.CONTRADICTED),
    ),
    *vary(
        "signs of a commit",
        TwoRuns(SIGNS),
        SIGNS,
        ("new batches do not make them a proof", "has_same_batches", False, SIGNS),
        ("this run says nothing", "present", None, SIGNS),
        ("a proof confirms them", "present", COMMITTED, COMMITTED),
        ("a proof confirms a part", "present", PARTLY, PARTLY),
        ("a proof refutes them", "present", Basis.NO_COMMIT, Basis.NO_COMMIT),
    ),
    *vary(
        "proven committed",
        TwoRuns(COMMITTED),
        COMMITTED,
        ("new batches may be late writes", "has_same_batches", False, PARTLY),
        ("an assumption does not replace the proof", "present", ASSUMED, COMMITTED),
        ("this run proves the opposite", "present", Basis.NO_COMMIT, Basis.CONTRADICTED),
    ),
    *vary(
        "a part was committed",
        TwoRuns(PARTLY),
        PARTLY,
        ("this run proves it for all", "present", COMMITTED, COMMITTED),
        ("this run denies it for all", "present", Basis.NO_COMMIT, Basis.CONTRADICTED),
    ),
    *vary(
        "committed in another partition",
        TwoRuns(ASSUMED),
        ASSUMED,
        ("new batches may be late writes", "has_same_batches", False, PARTLY_ASSUMED),
        ("a proof replaces the assumption", "present", COMMITTED, COMMITTED),
    ),
    *vary(
        "two runs have contradicted each other",
        TwoRuns(Basis.CONTRADICTED),
        Basis.CONTRADICTED,
        ("a third does not settle it", "present", COMMITTED, Basis.CONTRADICTED),
    ),
]


@pytest.mark.parametrize(("runs", "expected"), CASES)
def test_what_two_runs_know_together(runs, expected):
    assert combine_outcomes(**runs._asdict()) is expected


@pytest.mark.parametrize(
    ("present", "expected"),
    [(Basis.CLOCKS_UNKNOWN, Basis.NO_COMMIT), (SIGNS, SIGNS), (COMMITTED, Basis.CONTRADICTED)],
)
def test_unknown_clocks_refute_no_stored_outcome_but_a_commit_does(present, expected):
    """Retention can remove the markers that showed the earlier run that the clocks agree."""
    assert combine_outcomes(Basis.NO_COMMIT, present, has_same_batches=True) is expected
