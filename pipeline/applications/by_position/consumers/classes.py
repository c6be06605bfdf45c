"""The classes of findings of `consumer_history`."""

from pipeline.detect.common.detector import (
    ClassGate,
    ClassIdentity,
    ClassLifecycle,
    ComparedLog,
    DoubtRule,
    FindingClass,
    Lifetime,
    list_own_log,
)
from pipeline.model.finding import CONSISTENT_WITH, INFO, MAJOR, MINOR, PROVEN, SUSPICION, Finding
from pipeline.model.premises import Premise
from pipeline.settings.config import Config

CODE = "consumer_history"


def _list_log_after_reset(config: Config, skip: Finding) -> list[ComparedLog]:
    """Only a skip after a reset asks whether a record had arrived before a commit. Only that one has both times."""
    is_after_reset = None not in (skip.first_timestamp_ms, skip.last_timestamp_ms)
    return list_own_log(config, skip) if is_after_reset else []


SKIPPED = FindingClass(
    CODE,
    "skipped",
    (MAJOR, MINOR),
    PROVEN,
    "The group went on without reading some records.",
    rests_on=(Premise.PARTITION_NAME, Premise.ORDER_OF_EVENTS),
    list_compared_logs=_list_log_after_reset,
    shows_unread_input=True,
    gate=ClassGate(prevents_pass=DoubtRule.PASSED_RECORDS),
)
POSSIBLE_SKIP = FindingClass(
    CODE,
    "possible_skip",
    (INFO,),
    SUSPICION,
    "A new owner passed offsets that may already have been deleted, or jumped to the end of the log.",
    rests_on=(Premise.PARTITION_NAME,),
    shows_unread_input=True,
    identity=ClassIdentity(replaced_by=[SKIPPED]),
    lifecycle=ClassLifecycle(lifetime=Lifetime.RUN),
)
RESET = FindingClass(
    CODE,
    "reset",
    (INFO,),
    PROVEN,
    "The group gave up its offset with a negative commit.",
    rests_on=(Premise.PARTITION_NAME,),
    identity=ClassIdentity(replaced_by=[SKIPPED]),
)
MOVED = FindingClass(
    CODE,
    "moved",
    (INFO, MAJOR),
    PROVEN,
    "The offset was raised while the group had no members.",
    rests_on=(Premise.PARTITION_NAME,),
    shows_unread_input=True,
    gate=ClassGate(prevents_pass=DoubtRule.PASSED_RECORDS),
)
LOST_OFFSET = FindingClass(
    CODE,
    "lost_offset",
    (MAJOR, MINOR, INFO),
    CONSISTENT_WITH,
    "The group came back after its offset had expired or was deleted.",
    rests_on=(Premise.PARTITION_NAME,),
    shows_unread_input=True,
    gate=ClassGate(prevents_pass=DoubtRule.PASSED_RECORDS),
)
ADDED_PARTITION = FindingClass(
    CODE,
    "added_partition",
    (INFO,),
    SUSPICION,
    "A further partition of the group's topic had records before the group got it.",
    rests_on=(Premise.PARTITION_NAME,),
)
NO_COMMIT = FindingClass(
    CODE,
    "no_commit",
    (MINOR, INFO),
    CONSISTENT_WITH,
    "An assigned partition has records, but no commit.",
    rests_on=(Premise.PARTITION_NAME,),
    lifecycle=ClassLifecycle(lifetime=Lifetime.RUN),
)
STUCK_PARTITION = FindingClass(
    CODE,
    "stuck_partition",
    (MINOR, INFO),
    CONSISTENT_WITH,
    "One partition stands still while the others move.",
    rests_on=(Premise.PARTITION_NAME,),
    lifecycle=ClassLifecycle(lifetime=Lifetime.RUN),
)
STUCK_GROUP = FindingClass(
    CODE,
    "stuck_group",
    (MINOR, INFO),
    CONSISTENT_WITH,
    "The group has members, but stands still in all partitions while records wait.",
    rests_on=(Premise.PARTITION_NAME,),
    lifecycle=ClassLifecycle(lifetime=Lifetime.RUN),
)
REBALANCE_LOOP = FindingClass(
    CODE,
    "rebalance_loop",
    (MINOR, INFO),
    CONSISTENT_WITH,
    "Members came and went without progress while records waited.",
    rests_on=(Premise.PARTITION_NAME,),
    lifecycle=ClassLifecycle(lifetime=Lifetime.RUN),
)
READS_UNCOMMITTED = FindingClass(
    CODE,
    "reads_uncommitted",
    (MAJOR, INFO),
    CONSISTENT_WITH,
    "The group committed offsets inside a transaction that was still open.",
    rests_on=(Premise.PARTITION_NAME,),
)
CLASSES = (
    SKIPPED,
    POSSIBLE_SKIP,
    RESET,
    MOVED,
    LOST_OFFSET,
    ADDED_PARTITION,
    NO_COMMIT,
    STUCK_PARTITION,
    STUCK_GROUP,
    REBALANCE_LOOP,
    READS_UNCOMMITTED,
)
WAIT_CLASSES = (NO_COMMIT, STUCK_PARTITION, STUCK_GROUP, REBALANCE_LOOP)
