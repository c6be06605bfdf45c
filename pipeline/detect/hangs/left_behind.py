"""Finds open transactions that a running Flink job has left behind.

A subtask commits its transactions in order. Once it has committed a later one, no restore commits the open one.

For example, `sink-0-7` is open in a partition, and `sink-0-8` has committed later records there, more than 30 seconds
after `sink-0-7` began. The transaction does not hang, because its timeout will end it. `LeftBehind` has the steps that
end it earlier.

Tests: `tests/detect/test_left_behind_cases.py`, `tests/detect/test_left_behind.py`.
"""

from collections.abc import Callable, Iterable
from functools import cache
from typing import NamedTuple

from pipeline.detect.common.applications import select_applications
from pipeline.detect.common.rows import (
    ONGOING_TRANSACTIONS,
    UNUSUAL_TXNS,
    OngoingTransaction,
    PartitionTxnRow,
)
from pipeline.detect.hangs.advice_texts import DUMP_IS_NO_REASON
from pipeline.detect.hangs.early_end import (
    HOW_TO_FENCE,
    STILL_ONGOING,
    confirm_fencing,
    format_describe,
    format_terminate,
)
from pipeline.model.advice import Advice, Step
from pipeline.model.query import Query, Span
from pipeline.replay.application import FLINK_SINK_ID, IdentifiedApplication
from pipeline.replay.markers.labels import TxnJudgement
from pipeline.replay.markers.reasons import Reason
from pipeline.silver.facts import Facts
from pipeline.wire.batch import CONTROL_COMMIT
from schemas.codes import TWO_PHASE_TIMEOUT_MS

_MIN_AGE_MS = 30_000
"""Producers that only have similar ids overtake each other all the time, but not by so much."""
LEFT_BEHIND = (
    "Transactional ids with the same prefix and subtask have committed later transactions. If this is a "
    "Flink job, the job has moved on and left this transaction behind, and a restore will not commit it."
)


class LeftBehind(NamedTuple):
    """An open transaction that later ones of its subtask have overtaken."""

    transactional_id: str
    start_ms: int
    is_from_text: bool = False

    def list_steps(self) -> list[Step]:
        """Returns how to end it early."""
        if self.is_from_text:
            return [Step(f"{DUMP_IS_NO_REASON} To get the steps, audit the running cluster.")]
        return [
            Step(
                "You can end the transaction before its deadline. This aborts its records permanently, as the "
                "deadline would, so they are lost unless the job wrote them again. First make sure that the id "
                f"belongs to a Flink job, and that the transaction is still Ongoing with start time {self.start_ms}:",
                format_describe(self.transactional_id),
                settles=STILL_ONGOING,
            ),
            Step(
                f"Only if both are true, fence the id. {HOW_TO_FENCE}",
                format_terminate(self.transactional_id),
                is_irreversible=True,
            ),
            confirm_fencing(self.transactional_id),
        ]

    def advise(self) -> Advice:
        """Returns the advice of a finding."""
        return Advice(LEFT_BEHIND, *self.list_steps())


class LastCommit(NamedTuple):
    """The highest first offset and marker time of the transactions that one subtask committed in one replica."""

    replica_id: int
    subtask: str
    first_offset: int | None
    marker_ms: int | None


SUBTASK_END = "[0-9]+$"
"""The ids of one subtask differ only in this part."""
_LAST_COMMITS = Query(
    LastCommit,
    f"""SELECT replica_id, regexp_replace(transactional_id, '{SUBTASK_END}', '') AS subtask,
        max(first_offset) AS first_offset, max(marker_ms) AS marker_ms
    FROM {{partition_txn}} LEFT SEMI JOIN {{logs}} USING (replica_id)
    WHERE :logs AND marker_type = {CONTROL_COMMIT:d} AND is_transactional GROUP BY ALL""",
    needs=("logs",),
    inputs={"logs": "replica_id bigint"},
    span=Span.NIGHTS,
)


def select_left_behind(facts: Facts) -> dict[tuple[int, str], LeftBehind]:
    """Applies `find_left_behind` to a run."""
    txns = [txn for txn in facts.select(UNUSUAL_TXNS) if txn.judgement == TxnJudgement.OPEN]
    look_up = cache(lambda: select_applications(facts, txns))
    return find_left_behind(
        txns,
        lambda: facts.select(ONGOING_TRANSACTIONS),
        lambda replica_ids: facts.select(_LAST_COMMITS, logs=zip(sorted(replica_ids))),
        lambda copy, name: look_up()[copy, name],
    )


def find_left_behind(
    partition_txns: Iterable[PartitionTxnRow],
    read_ongoing: Callable[[], Iterable[OngoingTransaction]],
    read_last_commits: Callable[[set[int]], Iterable[LastCommit]],
    find_application: Callable[[int, str], IdentifiedApplication],
) -> dict[tuple[int, str], LeftBehind]:
    """Returns the open transactions that were left behind, by copy and id. The functions are called only if need be.

    Both transactions have to be in one partition, so the order in which logs were copied does not matter.
    """
    writes = [
        (txn, txn.transactional_id, txn.last_offset)
        for txn in partition_txns
        if txn.judgement == TxnJudgement.OPEN
        and txn.last_offset is not None
        and txn.transactional_id is not None
        and FLINK_SINK_ID.fullmatch(txn.transactional_id)
    ]
    if not writes:
        return {}
    starts = _index_starts(read_ongoing())
    replica_ids = {txn.replica_id for txn, _, _ in writes}
    commits = {
        (commit.replica_id, commit.subtask): commit for commit in read_last_commits(replica_ids)
    }
    left_behind = {}
    for txn, name, last_offset in writes:
        commit = commits.get((txn.replica_id, name.rstrip("0123456789")))
        start_ms = starts.get((txn.copy, name))
        if not commit or not start_ms:
            continue
        is_overtaken = _is_clearly_later(commit, last_offset, start_ms)
        if is_overtaken and not find_application(txn.copy, name).sends_offsets:
            left_behind[txn.copy, name] = LeftBehind(
                name, start_ms, is_from_text=txn.reason_code == Reason.END_OF_TEXT
            )
    return left_behind


def _index_starts(ongoing: Iterable[OngoingTransaction]) -> dict[tuple[int, str], int]:
    """Returns when the newest transaction began, by copy and id. Two-phase commits do not count."""
    return {
        (txn.copy, txn.transactional_id): txn.start_ms
        for txn in sorted(ongoing, key=lambda txn: txn.start_ms or 0)
        if txn.start_ms and txn.start_ms > 0 and txn.txn_timeout_ms != TWO_PHASE_TIMEOUT_MS
    }


def _is_clearly_later(commit: LastCommit, last_offset: int, start_ms: int) -> bool:
    """Whether a committed transaction follows the records of an open one, and ended long after that began."""
    follows_records = (commit.first_offset or 0) > last_offset
    return follows_records and (commit.marker_ms or 0) > start_ms + _MIN_AGE_MS
