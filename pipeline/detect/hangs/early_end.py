"""How to end an ordinary open transaction before its deadline, if its producer is gone.

No log shows whether a producer is gone, so the steps begin with that condition. The audit, `show` and `blocked` all
use them. There are none if another system may still commit the records.

Such a transaction does not hang: its timeout will end it. The advice for a hang is in `advice.py`.

Tests: `tests/detect/test_early_end.py`.
"""

from collections.abc import Sequence
from operator import attrgetter
from typing import NamedTuple

from pipeline.detect.common.rows import ONGOING_TRANSACTIONS, PartitionTxnRow
from pipeline.detect.hangs.open_transactions import Timing, find_visited, get_timing
from pipeline.model.advice import Step, make_command
from pipeline.model.assumptions import Assumption
from pipeline.model.escaping import quote_words
from pipeline.model.grouping import group_rows
from pipeline.model.text import format_span
from pipeline.replay.application import Framework, identify_application
from pipeline.replay.coordinator.transaction_state import ONGOING
from pipeline.replay.markers.labels import TxnJudgement
from pipeline.silver.facts import Facts
from pipeline.wire.sidecars.visit_file import OpenTransaction
from schemas.codes import STATE_NAMES, TWO_PHASE_TIMEOUT_MS

LONG_WAIT_MS = 60_000
"""Kafka's default of `transaction.timeout.ms`. A shorter wait is over before anybody could act."""
_MAX_BATCH_AGE_MS = 5_000
"""A producer stamps its first record before the transaction begins. A much older timestamp is the time of an event."""
_TOOL = "kafka-transactions.sh"
STILL_ONGOING = (Assumption.TEXT_REACHES_END,)
"""What the check before fencing settles."""
HOW_TO_FENCE = (
    "That needs the permission Write on the transactional id. "
    "Call initTransactions with this id in any producer, or use the tools of Kafka 4.1 or later:"
)
ONLY_IF_GONE = (
    "You can end the transaction before its deadline. That aborts its records permanently, in all its partitions. "
    "Go on only if the producer is permanently gone, and no job will restore its transaction. Otherwise wait."
)
_AFTERWARDS = (
    "If you need the aborted records, check whether the application has sent them again. To avoid such a wait, keep "
    "the transactional.id across restarts. The new producer then ends the transaction when it starts."
)


class EarlyEnd(NamedTuple):
    """An Ongoing transaction with a long timeout, which only its producer can commit."""

    transactional_id: str
    start_ms: int

    def is_old(self, now_ms: int | None) -> bool:
        """Whether consumers have waited so long that a report should offer the steps unasked."""
        return now_ms is not None and now_ms - self.start_ms > LONG_WAIT_MS

    def describe_silence(self, last_timestamp_ms: int, now_ms: int) -> str:
        """Returns a sentence about how long the producer has written nothing.

        It is empty if the timestamp of the last batch cannot be the time at which it was written.
        """
        if not self.start_ms - _MAX_BATCH_AGE_MS <= last_timestamp_ms < now_ms:
            return ""
        silence = format_span(now_ms - max(last_timestamp_ms, self.start_ms))
        return (
            f"By its timestamps, the producer has written nothing to this partition for {silence}."
        )

    def list_steps(self) -> list[Step]:
        """Returns two checks, the step that ends the transaction, and what to do afterwards."""
        name = self.transactional_id
        return [
            Step(f"Check whether the producer of {name} is running. {ONLY_IF_GONE}"),
            Step(
                f"Check that the transaction is still Ongoing with start time {self.start_ms}. If it is not, stop:",
                format_describe(name),
                settles=STILL_ONGOING,
            ),
            Step(
                f"Only if both checks allow it, end it. {HOW_TO_FENCE}",
                format_terminate(name),
                is_irreversible=True,
            ),
            confirm_fencing(name),
            Step(_AFTERWARDS),
        ]


def find_early_end(
    txns: Sequence[PartitionTxnRow], timing: Timing | None, *, is_redacted: bool
) -> EarlyEnd | None:
    """Decides whether the steps apply to a producer.

    Args:
        txns: All its open partition transactions. The ABORT markers could also end committed records that hang.
        timing: None unless its coordinator has the state Ongoing.
        is_redacted: The id is a pseudonym, which no command can use.
    """
    name = txns[0].transactional_id
    if name is None or is_redacted:
        return None
    # This ignores `health.application_pattern`, because a match of it would hide the form of the id.
    if identify_application(name).framework is Framework.FLINK:
        return None
    if any(txn.judgement != TxnJudgement.OPEN or txn.reason_code for txn in txns):
        return None
    if timing is None or timing.start_ms is None or timing.start_ms <= 0:
        return None
    if timing.timeout_ms <= LONG_WAIT_MS or timing.timeout_ms == TWO_PHASE_TIMEOUT_MS:
        return None
    return EarlyEnd(name, timing.start_ms)


def get_ongoing_timing(seen: OpenTransaction) -> Timing | None:
    """Returns the times of a transaction that a visit saw, or None unless its state is Ongoing."""
    return get_timing(seen) if seen.owner and seen.owner.state == STATE_NAMES[ONGOING] else None


def select_early_ends(
    facts: Facts, open_txns: Sequence[PartitionTxnRow]
) -> dict[tuple[int, int], EarlyEnd]:
    """Applies `find_early_end` to all open partition transactions of a run. The keys are copy and producer id."""
    if not any(txn.judgement == TxnJudgement.OPEN for txn in open_txns):
        return {}
    get_producer = attrgetter("copy", "producer_id")
    timings = {
        get_producer(row): Timing(row.start_ms, row.txn_timeout_ms)
        for row in sorted(facts.select(ONGOING_TRANSACTIONS), key=attrgetter("first_step_offset"))
    }
    ends = {}
    for producer, txns in group_rows(open_txns, get_producer).items():
        timing = timings.get(producer)
        if seen := find_visited(facts, txns[0]):
            timing = get_ongoing_timing(seen)
            name = seen.owner.transactional_id if seen.owner else None
            txns = [txn._replace(transactional_id=name) for txn in txns]
        if end := find_early_end(txns, timing, is_redacted=facts.config.redact):
            ends[producer] = end
    return ends


def confirm_fencing(transactional_id: str) -> Step:
    """Returns the step after `forceTerminateTransaction`, which is silent and creates an id that does not exist."""
    return Step(
        "That command prints nothing, even for a mistyped id. Check that the state is now Empty, or that a new "
        "transaction has a later start time:",
        format_describe(transactional_id),
    )


def format_describe(transactional_id: str) -> str | None:
    option = f"--transactional-id={quote_words(transactional_id)}"
    return make_command(_TOOL, "describe", option).command


def format_terminate(transactional_id: str) -> str | None:
    option = f"--transactionalId={quote_words(transactional_id)}"
    return make_command(_TOOL, "forceTerminateTransaction", option).command
