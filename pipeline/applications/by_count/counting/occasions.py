"""The class, the words and the advice for an imbalance at each occasion."""

from typing import NamedTuple

from pipeline.applications.by_count.classes import BESIDE_TRANSACTION
from pipeline.applications.by_count.counting.imbalances import Imbalance, Occasion
from pipeline.detect.markers.split_transactions import advise_against_late_end
from pipeline.model.advice import Advice, Case, Role, Step
from pipeline.model.assumptions import Assumption
from pipeline.replay.known_defects import get_defect

FENCE_FORMER_OWNERS = Advice(
    Step("Make sure that an instance cannot commit after it has lost a partition."),
    Case(
        "If the client can send the consumer's group metadata with the offsets, do so. In Java, pass "
        "consumer.groupMetadata() to sendOffsetsToTransaction. The broker then refuses a former owner (KIP-447), but "
        "only if the consumer uses subscribe(), and not assign()."
    ),
    Case(
        "If the client accepts only a group id, as KafkaJS and aiokafka do, use one transactional id for each input "
        "partition. Start that producer when the partition is assigned, before you read its committed offset. "
        "That fences the former owner."
    ),
)
CHECK_REFUSED_RECORDS = Step.for_release(
    lambda version: (
        "Check whether the application ignores the result of send(). An older Java producer commits a transaction even "
        "if it has refused a record, for example one above max.request.size: "
        f"{get_defect(9279).cite(at_least=version)}."
    )
)
_ADD_ONE = Advice(
    "If the offsets are one too low, every start and every rebalance processes one record of each partition again.",
    Step(
        "Check which offset the application commits. It must be the offset of the next record to read, which is "
        "record.offset() + 1."
    ),
)
STOP_PLAIN_COMMITS = Advice(
    Step(
        "Turn auto-commit off (enable.auto.commit=false), and remove other commits of the consumer, such as "
        "commitSync. Send all offsets to the transaction that holds their output."
    )
)
_FINISH_BEFORE_REVOKE = Advice(
    Step(
        "Before a partition is revoked, commit or abort the open transaction, and drop the records that still "
        "wait. Use a rebalance listener for that."
    ),
    FENCE_FORMER_OWNERS,
)
_DROPS = (Assumption.NO_FILTER,)
_ADDS = (Assumption.NO_OWN_OUTPUT,)


class Diagnosis(NamedTuple):
    """`deed` follows "seems to have", and has a place for the records. `sign` says what the logs show."""

    label: str
    deed: str
    sign: str
    advice: Advice
    assumes: tuple[Assumption, ...]


_REPEATED = Diagnosis(
    "repeated_output",
    "written {} twice",
    "Extra output came at a restart or a rebalance, after an abort, or with input that was committed before.",
    Advice(
        Step(
            "Check where the consumer continues after a start, a rebalance and an abort. It must be the committed "
            "offset, and it must not keep output from before."
        ),
        _FINISH_BEFORE_REVOKE,
    ),
    (*_ADDS, Assumption.NO_INTENDED_RESET),
)
WITHOUT_PLUS_ONE = Diagnosis(
    "without_plus_one",
    "written {} twice",
    "At each start, it repeated one record of each partition that it took over.",
    _ADD_ONE,
    (*_ADDS, Assumption.RESUMES_AT_COMMIT),
)
_LOSSES = {
    Occasion.ABORT: Diagnosis(
        "skipped_after_abort",
        "lost {} after an abort",
        "Output is missing where a partition was first committed after an aborted transaction.",
        Advice(
            Step("Check what the application does after a transaction was aborted."),
            Case(
                "In your own loop, seek back to the committed offsets of all assigned partitions. An abort does not "
                "move the consumer back. If a partition has no commit yet, seek to the first record that you polled."
            ),
            Case(
                "If an error handler gives up on a record, as Spring's DefaultAfterRollbackProcessor does, let it "
                "write that record to a dead-letter topic."
            ),
            Step.for_release(
                lambda version: (
                    "If the application's log shows no abort at that time, a late EndTxn request may have ended the "
                    "transaction. That is possible only before transaction version 2 (KAFKA-17754). "
                    f"{advise_against_late_end(version)}"
                ),
                Role.CASE,
            ),
        ),
        _DROPS,
    ),
    Occasion.PLAIN_COMMIT: Diagnosis(
        "beside_transaction",
        "lost {} by committing offsets outside its transactions",
        "A member committed input outside a transaction, and no later transaction wrote all of its output.",
        STOP_PLAIN_COMMITS,
        _DROPS,
    ),
    Occasion.RESTART: Diagnosis(
        "short_at_restart",
        "lost {} at a restart or a rebalance",
        "Output is missing just before or after a restart or a rebalance.",
        Advice(
            Step(
                "Check that the application commits only the offsets of records whose output it has written, and "
                "that it continues at the committed offset when it gets a partition."
            )
        ),
        _DROPS,
    ),
}
_SURPLUSES = {
    Occasion.ABORTED_INPUT: Diagnosis(
        "read_aborted_input",
        "processed {} of aborted transactions",
        "Extra output matches the aborted records in the input exactly, as with isolation.level=read_uncommitted.",
        Advice(
            Step(
                "Set isolation.level=read_committed for its consumer. The default of the Java client is "
                "read_uncommitted."
            )
        ),
        (Assumption.WANTS_COMMITTED_ONLY,),
    ),
    Occasion.EVERY_START: WITHOUT_PLUS_ONE,
    Occasion.REREAD: Diagnosis(
        "stale_owner",
        "processed {} twice at a rebalance",
        "Just after a rebalance, a member committed some records, and then wrote exactly their output once more. That "
        "happens if it gives up a partition while it is processing records, gets it back, and reads them again.",
        _FINISH_BEFORE_REVOKE,
        _ADDS,
    ),
    Occasion.PLAIN_COMMIT: _REPEATED._replace(
        label=BESIDE_TRANSACTION.name,
        sign="Extra output followed a member's commit outside a transaction.",
        advice=STOP_PLAIN_COMMITS,
    ),
    **dict.fromkeys((Occasion.ABORT, Occasion.RESTART, Occasion.REPLAY), _REPEATED),
}


def get_diagnosis(imbalance: Imbalance) -> Diagnosis:
    """The occasion must not be `NOTHING`."""
    return (_LOSSES if imbalance.is_loss else _SURPLUSES)[imbalance.occasion]
