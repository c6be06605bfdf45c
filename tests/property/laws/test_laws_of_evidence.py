"""Three of the four laws of proof, which hold for all findings above info. `test_any_clock.py` has the third.

Law 1: Less evidence gives no new proof.
Law 2: A run that does not pass never passes with less evidence, if the input or an earlier run shows that it is less.
Law 4: A copy that holds all of a proof's evidence, and more, can end that proof.

`subjects.py` has the whole copies, `losses.py` takes something away from them, and `trials.py` compares the audits.
Each seed is one loss. AUDIT_LOSSES sets their number for each subject.

Every detector runs on every copy, so a new class needs only its plant, or a subject if it needs a declaration. CI tries
only `IN_CI`, so run the new subject yourself, with `-k NAME`. If it breaks the first law, its `rests_on` lacks
a premise, or its detector an assumption. If it breaks the fourth, see `pipeline/gold/proofs/cut_copies.py`.
"""

from functools import cache, partial
from itertools import batched
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.property.laws.subjects import SUBJECTS
from tests.property.laws.trials import try_laws
from tests.support.counts import choose_count
from tests.support.shared_spark import collect_outcomes

pytestmark = [pytest.mark.slow, pytest.mark.spark]
SEEDS = range(choose_count(usual=2, large=12, variable="AUDIT_LOSSES"))
IN_CI = (
    "plant-orphan_producer", "plant-wrong_outcome", "plant-missed_marker", "recording-04a", "recording-06",
    "recording-19", "recording-23", "recording-54a", "life-0", "life-1", "life-2", "consumers",
    "plant-index_misplaced", "service-records_wait_in_a_store", "kafka-14055-affected",
)  # fmt: skip
AT_ONCE = 50
"""So many subjects share their queries. All of their tables are in memory together."""


@cache
def _try_together(subjects):
    with TemporaryDirectory() as root:
        trials = [partial(try_laws, name, Path(root, name), SEEDS) for name in subjects]
        return dict(zip(subjects, collect_outcomes(trials), strict=True))


@pytest.fixture
def outcome(request, subject):
    """The broken laws of a subject. It is no shared fixture, because its audits take several turns.

    The first test of each batch audits that batch. All subjects together would come close to the timeout of a test.
    """
    tests = [test for test in request.session.items if test.module is request.module]
    subjects = [test.callspec.params["subject"] for test in tests]
    together = next(batch for batch in batched(subjects, AT_ONCE, strict=False) if subject in batch)
    return _try_together(together)[subject]


def mark_subject(name):
    return pytest.param(name, marks=[] if name in IN_CI else [pytest.mark.full])


@pytest.mark.parametrize("subject", [*map(mark_subject, SUBJECTS)])
def test_the_laws_hold(outcome):
    broken = outcome.result()
    assert not broken, "\n".join(broken)
