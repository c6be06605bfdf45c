"""The classes of the detector `marker_audit`."""

from pipeline.detect.common.detector import (
    ClassGate,
    ClassIdentity,
    ClassLifecycle,
    DoubtRule,
    Ending,
    FindingClass,
    Lifetime,
)
from pipeline.model.finding import CONSISTENT_WITH, CRITICAL, INFO, MAJOR, MINOR, PROVEN, SUSPICION
from pipeline.model.premises import Premise
from pipeline.replay.markers.labels import MarkerStatus
from schemas import silver

CODE = "marker_audit"
FIRST_ENDED = "first batch that it ended"
"""The name of a piece of evidence, by which `show` finds the finding about a record. Stored runs have it too."""
TORN = FindingClass(
    CODE,
    "torn",
    (CRITICAL,),
    PROVEN,
    "One transaction was partly committed and partly aborted.",
    rests_on=(Premise.BATCH_HEADERS, Premise.PARTITION_NAME),
    gate=ClassGate(prevents_pass=DoubtRule.UNHEALTHY_LOG),
)
WRONG_OUTCOME = FindingClass(
    CODE,
    "wrong_outcome",
    (CRITICAL,),
    PROVEN,
    "The marker has the opposite outcome of the coordinator's decision.",
    rests_on=(Premise.BATCH_HEADERS, Premise.PARTITION_NAME),
    identity=ClassIdentity(replaced_by=[TORN]),
)
_ENDS_IF_PRESENT = Ending(
    silver.TRANSACTION_PARTITION,
    f"status = '{MarkerStatus.PRESENT}'",
    key=("topic", "partition", "transactional_id"),
    offset="prepare_offset",
)
VANISHED = FindingClass(
    CODE,
    "vanished",
    (MAJOR, MINOR),
    PROVEN,
    "A committed transaction has neither records nor a marker in one of its partitions. This is minor for the aborted "
    "transactions that the same partition lacks.",
    rests_on=(Premise.BATCH_HEADERS, Premise.PARTITION_NAME),
    can_follow_lost_tail=True,
    has_coordinator_offset=True,
    lifecycle=ClassLifecycle(lifetime=_ENDS_IF_PRESENT),
    gate=ClassGate(prevents_pass=DoubtRule.UNHEALTHY_LOG),
)
MISSING = FindingClass(
    CODE,
    "missing",
    (MAJOR,),
    PROVEN,
    "The transaction is complete, but one of its partitions has no marker.",
    rests_on=(Premise.BATCH_HEADERS, Premise.PARTITION_NAME, Premise.CAUSE_IS_OPEN),
    can_follow_lost_tail=True,
    has_coordinator_offset=True,
    identity=ClassIdentity(replaced_by=[VANISHED]),
    lifecycle=ClassLifecycle(lifetime=_ENDS_IF_PRESENT),
    gate=ClassGate(prevents_pass=DoubtRule.UNHEALTHY_LOG),
)
WRONG_EPOCH = FindingClass(
    CODE,
    "wrong_epoch",
    (MAJOR,),
    PROVEN,
    "The marker has another producer epoch than the decision.",
    rests_on=(Premise.BATCH_HEADERS, Premise.PARTITION_NAME),
    identity=ClassIdentity(replaced_by=[TORN]),
    gate=ClassGate(prevents_pass=DoubtRule.UNHEALTHY_LOG),
)
DUPLICATE = FindingClass(
    CODE,
    "duplicate",
    (INFO,),
    PROVEN,
    "The marker was sent again, which Kafka allows.",
    rests_on=(Premise.BATCH_HEADERS, Premise.PARTITION_NAME),
    identity=ClassIdentity(replaced_by=[TORN]),
)
UNEXPECTED = FindingClass(
    CODE,
    "unexpected",
    (MAJOR,),
    PROVEN,
    "A COMMIT marker belongs to no transaction of the coordinator.",
    rests_on=(Premise.BATCH_HEADERS, Premise.PARTITION_NAME),
    identity=ClassIdentity(replaced_by=[TORN, WRONG_OUTCOME, WRONG_EPOCH, DUPLICATE]),
    gate=ClassGate(prevents_pass=DoubtRule.UNHEALTHY_LOG),
)
EARLY_COMPLETION = FindingClass(
    CODE,
    "early_completion",
    (MAJOR,),
    CONSISTENT_WITH,
    "The marker arrived after the coordinator had recorded the transaction as complete.",
    rests_on=(Premise.BATCH_HEADERS, Premise.PARTITION_NAME),
    identity=ClassIdentity(replaced_by=[TORN]),
)
SPLIT = FindingClass(
    CODE,
    "split",
    (MAJOR, INFO),
    SUSPICION,
    "Two transactions with opposite outcomes look like the halves of one, or a commit lacks its last write. This is "
    "info if the committed part has only offsets, because an application that gives up on its input does the same.",
    rests_on=(Premise.BATCH_HEADERS, Premise.PARTITION_NAME),
    has_coordinator_offset=True,
)
OTHER_CLOCK = FindingClass(
    CODE,
    "other_clock",
    (INFO,),
    CONSISTENT_WITH,
    "Markers were not checked, because the brokers' clocks seem to differ by more than `clock_skew_ms`.",
    rests_on=(Premise.BATCH_HEADERS, Premise.PARTITION_NAME),
    lifecycle=ClassLifecycle(lifetime=Lifetime.RUN),
)
AMBIGUOUS = FindingClass(
    CODE,
    "ambiguous",
    (INFO,),
    CONSISTENT_WITH,
    "Markers were not checked, because each of them fits two transactions.",
    rests_on=(Premise.BATCH_HEADERS, Premise.PARTITION_NAME),
    lifecycle=ClassLifecycle(lifetime=Lifetime.RUN),
)
CLASSES = (
    TORN,
    WRONG_OUTCOME,
    VANISHED,
    MISSING,
    UNEXPECTED,
    WRONG_EPOCH,
    EARLY_COMPLETION,
    SPLIT,
    DUPLICATE,
    OTHER_CLOCK,
    AMBIGUOUS,
)
