"""The classes of findings of `replica_divergence`."""

from pipeline.detect.common.detector import (
    ClassGate,
    ClassIdentity,
    ClassLifecycle,
    FindingClass,
    Lifetime,
)
from pipeline.model.finding import CONSISTENT_WITH, CRITICAL, INFO, MAJOR, PROVEN
from pipeline.model.premises import Premise

CODE = "replica_divergence"
SAME_OFFSET_OTHER_BYTES = FindingClass(
    CODE,
    "same_offset_other_bytes",
    (CRITICAL,),
    PROVEN,
    "The same offset has other bytes or another leader epoch on two replicas.",
    rests_on=(Premise.PARTITION_NAME,),
    lifecycle=ClassLifecycle(lifetime=Lifetime.FILES),
)
LOST_TAIL = FindingClass(
    CODE,
    "lost_tail",
    (CRITICAL,),
    PROVEN,
    "The replica with the newer leader epoch lacks acknowledged records.",
    rests_on=(Premise.PARTITION_NAME,),
)
TRUNCATED_LOG = FindingClass(
    CODE,
    "truncated_log",
    (CRITICAL,),
    PROVEN,
    "A later leader lacks or has overwritten records that an earlier run read below the high watermark.",
    rests_on=(Premise.PARTITION_NAME,),
    # A log can be truncated to the same offset twice.
    identity=ClassIdentity(also_in_id=("last_offset",)),
)
MISSED_MARKER = FindingClass(
    CODE,
    "missed_marker",
    (CRITICAL, MAJOR),
    PROVEN,
    "A replica lacks the marker of a transaction, which hangs there or has the wrong outcome. This is major and "
    "not proven if the logs do not show the right outcome.",
    rests_on=(Premise.WHOLE_FILES, Premise.PARTITION_NAME, Premise.ORDER_OF_EVENTS),
    lifecycle=ClassLifecycle(lifetime=Lifetime.FILES),
    gate=ClassGate(severity_if_proven=CRITICAL),
)
RECORDS_ON_ONE_REPLICA = FindingClass(
    CODE,
    "records_on_one_replica",
    (MAJOR,),
    PROVEN,
    "One replica of a compacted log serves records that another does not, whenever their cleaners run.",
    rests_on=(Premise.WHOLE_FILES, Premise.PARTITION_NAME),
    lifecycle=ClassLifecycle(lifetime=Lifetime.FILES, corrected_in=3),
)
UNCLEAN_ELECTION = FindingClass(
    CODE,
    "unclean_election",
    (MAJOR,),
    CONSISTENT_WITH,
    "A leader was elected while it was outside the ISR, so records may be lost.",
    rests_on=(Premise.PARTITION_NAME,),
)
UNCOMMITTED_TAIL = FindingClass(
    CODE,
    "uncommitted_tail",
    (INFO,),
    PROVEN,
    "The replicas differ, but nothing shows that those records were acknowledged.",
    rests_on=(Premise.PARTITION_NAME,),
    lifecycle=ClassLifecycle(lifetime=Lifetime.RUN),
)
OTHER_INCARNATION = FindingClass(
    CODE,
    "other_incarnation",
    (INFO,),
    CONSISTENT_WITH,
    "The replicas have no topic ids, and one may be left over from a deleted topic of the same name.",
    rests_on=(Premise.PARTITION_NAME,),
    lifecycle=ClassLifecycle(lifetime=Lifetime.RUN),
)
CLASSES = (
    SAME_OFFSET_OTHER_BYTES,
    LOST_TAIL,
    TRUNCATED_LOG,
    MISSED_MARKER,
    RECORDS_ON_ONE_REPLICA,
    UNCLEAN_ELECTION,
    UNCOMMITTED_TAIL,
    OTHER_INCARNATION,
)
