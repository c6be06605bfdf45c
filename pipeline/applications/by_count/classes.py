"""The classes of findings of `application_offsets`."""

from pipeline.detect.common.detector import (
    ClassGate,
    ClassIdentity,
    ClassLifecycle,
    ClassReport,
    DoubtRule,
    FindingClass,
    Lifetime,
)
from pipeline.model.finding import CONSISTENT_WITH, INFO, MAJOR, MINOR, PROVEN, SUSPICION
from pipeline.model.premises import Premise

CODE = "application_offsets"
SKIPPED_AFTER_ABORT = FindingClass(
    CODE,
    "skipped_after_abort",
    (MAJOR, INFO),
    CONSISTENT_WITH,
    "After an abort, input was committed without its output.",
    rests_on=(Premise.PARTITION_NAME,),
)
BESIDE_TRANSACTION = FindingClass(
    CODE,
    "beside_transaction",
    (MAJOR, MINOR, INFO),
    CONSISTENT_WITH,
    "A member also commits outside its transactions. This is minor if the counts show no harm.",
    rests_on=(Premise.PARTITION_NAME,),
)
READ_ABORTED_INPUT = FindingClass(
    CODE,
    "read_aborted_input",
    (MAJOR, INFO),
    CONSISTENT_WITH,
    "The application seems to process records of aborted transactions.",
    rests_on=(Premise.PARTITION_NAME,),
)
SHORT_AT_RESTART = FindingClass(
    CODE,
    "short_at_restart",
    (INFO, MAJOR),
    SUSPICION,
    "Output is missing at a restart or a rebalance.",
    rests_on=(Premise.PARTITION_NAME,),
)
REPEATED_OUTPUT = FindingClass(
    CODE,
    "repeated_output",
    (MAJOR, INFO),
    SUSPICION,
    "There is extra output at a restart, a rebalance, an abort or a rewind.",
    rests_on=(Premise.PARTITION_NAME,),
    report=ClassReport(needs_review=True, review_from=10),
)
CANCELLED_OUT = FindingClass(
    CODE,
    "cancelled_out",
    (MAJOR, INFO),
    SUSPICION,
    "One transaction lacks output and another has an equal surplus, which may be a loss and a duplicate.",
    rests_on=(Premise.PARTITION_NAME,),
)
STALE_OWNER = FindingClass(
    CODE,
    "stale_owner",
    (MAJOR, INFO),
    CONSISTENT_WITH,
    "An instance seems to have committed offsets of a partition that it no longer owned.",
    rests_on=(Premise.PARTITION_NAME,),
)
OUTSIDE_TRANSACTION = FindingClass(
    CODE,
    "outside_transaction",
    (MAJOR, MINOR, INFO),
    SUSPICION,
    "Offsets seem to be committed outside the transaction. This is minor if the counts show no harm.",
    rests_on=(Premise.PARTITION_NAME,),
    lifecycle=ClassLifecycle(corrected_in=1),
)
AHEAD_OF_OUTPUT = FindingClass(
    CODE,
    "ahead_of_output",
    (MAJOR, MINOR),
    SUSPICION,
    "Offsets seem to be committed before their output. This is minor if the counts show no loss.",
    rests_on=(Premise.PARTITION_NAME,),
)
OUTPUT_WITHOUT_OFFSETS = FindingClass(
    CODE,
    "output_without_offsets",
    (MAJOR, INFO),
    SUSPICION,
    "An instance committed its last output without offsets, so its successor may have repeated it.",
    rests_on=(Premise.PARTITION_NAME,),
)
WITHOUT_PLUS_ONE = FindingClass(
    CODE,
    "without_plus_one",
    (MAJOR, MINOR, INFO),
    CONSISTENT_WITH,
    "The committed offsets seem to be one too low. This is minor if the counts show no duplicate, and info if the "
    "only sign is an offset that stands still.",
    rests_on=(Premise.PARTITION_NAME,),
    report=ClassReport(needs_review=True),
)
FORMER_INPUT = FindingClass(
    CODE,
    "former_input",
    (INFO,),
    PROVEN,
    "The group has old offsets for a topic that it has stopped reading.",
    rests_on=(Premise.PARTITION_NAME,),
    lifecycle=ClassLifecycle(lifetime=Lifetime.RUN),
)
OVERTAKEN = FindingClass(
    CODE,
    "overtaken",
    (MINOR, MAJOR, INFO),
    PROVEN,
    "Input was deleted before the group committed it.",
    rests_on=(Premise.PARTITION_NAME, Premise.COPY_AFTER_COMMIT),
    shows_unread_input=True,
    identity=ClassIdentity(replaced_by=[FORMER_INPUT]),
    lifecycle=ClassLifecycle(corrected_in=1),
    gate=ClassGate(prevents_pass=DoubtRule.DELETED_INPUT, severity_if_proven=MAJOR),
)
SKIPPED_DELETED_INPUT = FindingClass(
    CODE,
    "skipped_deleted_input",
    (MAJOR,),
    PROVEN,
    "A commit moved past deleted input, and no output was written for that input.",
    rests_on=(Premise.PARTITION_NAME,),
    shows_unread_input=True,
    lifecycle=ClassLifecycle(corrected_in=1),
    gate=ClassGate(prevents_pass=DoubtRule.DELETED_INPUT),
)
REPEATED_REWIND = FindingClass(
    CODE,
    "repeated_rewind",
    (MINOR,),
    CONSISTENT_WITH,
    "The group's offset goes back repeatedly while the group has members.",
    rests_on=(Premise.PARTITION_NAME,),
    lifecycle=ClassLifecycle(corrected_in=1),
)
CLASSES = (
    SKIPPED_AFTER_ABORT,
    BESIDE_TRANSACTION,
    READ_ABORTED_INPUT,
    SHORT_AT_RESTART,
    REPEATED_OUTPUT,
    CANCELLED_OUT,
    STALE_OWNER,
    OUTSIDE_TRANSACTION,
    AHEAD_OF_OUTPUT,
    OUTPUT_WITHOUT_OFFSETS,
    WITHOUT_PLUS_ONE,
    OVERTAKEN,
    FORMER_INPUT,
    SKIPPED_DELETED_INPUT,
    REPEATED_REWIND,
)
