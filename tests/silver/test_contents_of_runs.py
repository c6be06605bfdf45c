"""Which transactional records `content_duplicate` may take for committed."""

import numpy as np
import pytest

from pipeline.replay.columns import UNSET
from pipeline.silver.producers.content_repeats import CommittedTransactions


@pytest.mark.parametrize(
    ("offset", "expected"),
    [(4, True), (5, True), (7, False), (10, False), (13, True), (15, False)],
)
def test_a_marker_without_records_commits_none(offset: int, expected: bool) -> None:
    # Records at 4 and 5; those at 10 were aborted at 11; the COMMIT at 12 ended none.
    committed = CommittedTransactions(
        producer_id=np.array([7, 7, 7]),
        marker_offset=np.array([6, 12, 14]),
        first_offset=np.array([4, UNSET, 13]),
    )
    assert committed.holds(7, offset) is expected
