"""`mirror`: the copy of a topic on another cluster differs from its source, or a group would skip records there.

Promise: After a failover, consumers get each committed record that they have not processed. Transactions and offsets do
not survive a mirror, so Kafka itself does not promise this.

Rule: Only [the command `mirror`](../guides/mirror.md) runs this detector. It compares the key, value and headers of the
records of each partition, in order. A compacted topic is compared by the last value of each key. A record is lost only
if the target has records from before and after it.

Normal: The mirror has not reached the newest records yet. The two sides keep records for different times. Without
exactly-once mode, a mirror repeats records after a crash.

Refuted by: A mirror that is meant to filter records.
"""

# Tests: `tests/mirror/test_mirror_cases.py`, `tests/mirror/test_mirror_property.py`,
# `tests/mirror/test_mirror_recording.py`.

from pipeline.detect.common.detector import (
    Detector,
    DetectorIdentity,
    DetectorLifecycle,
    FindingClass,
    Lifetime,
)
from pipeline.model.advice import Advice, Step
from pipeline.model.finding import CRITICAL, MAJOR, MINOR, PROVEN

CODE = "mirror"
# The comparison of two clusters has no `Facts`. So it opens all its assumptions itself, and `rests_on` is empty.
LOST_RECORDS = FindingClass(
    CODE,
    "lost_records",
    (CRITICAL,),
    PROVEN,
    "The mirror has passed committed records that the target lacks.",
    rests_on=(),
    advice=Advice(
        "The mirror will not copy these records by itself.",
        Step("Save them from the source before its retention deletes them."),
        Step(
            "Look in the mirror's log for records that it dropped, and for a reset of its offsets. Also check whether "
            "the target had an unclean leader election."
        ),
        Step("Fail a group over only after it has processed these records on the source."),
    ),
)
ABORTED_RECORDS = FindingClass(
    CODE,
    "aborted_records",
    (CRITICAL,),
    PROVEN,
    "Records that the source has aborted are readable on the target.",
    rests_on=(),
    advice=Advice(
        Step(
            "Let the mirror read only committed records. In MirrorMaker's properties, set "
            "SOURCE.consumer.isolation.level=read_committed, where SOURCE is the alias of the source."
        ),
        Step(
            "The records that it has copied stay readable. Consumers of the target must ignore their offsets, unless "
            "you mirror the topic again into a new one."
        ),
    ),
)
REPEATED_RECORDS = FindingClass(
    CODE,
    "repeated_records",
    (MINOR, CRITICAL),
    PROVEN,
    "The target has records more often than the source. This is critical only with `--exactly-once`.",
    rests_on=(),
    advice=Advice(
        "A mirror without exactly-once mode repeats records after a crash.",
        Step(
            "If consumers of the target cannot tolerate that, check that all nodes of MirrorMaker have "
            "TARGET.exactly.once.source.support=enabled, where TARGET is the alias of the target. Kafka's "
            "documentation has the steps to turn it on."
        ),
    ),
)
FOREIGN_RECORDS = FindingClass(
    CODE,
    "foreign_records",
    (MINOR,),
    PROVEN,
    "The target has records that the source lacks. Unless they follow a complete copy, the run cannot pass.",
    rests_on=(),
    advice=Advice(
        "Another producer may write to the target, or the mirror may change records. The source may also have lost "
        "them, or its cleaner may have removed them because they were aborted or deleted.",
        Step("Read some of these records on the target, to see where they come from."),
    ),
)
STOPPED = FindingClass(
    CODE,
    "stopped",
    (MAJOR,),
    PROVEN,
    "Records have waited for longer than `mirror.max_delay`, and the target partition does not grow.",
    rests_on=(),
    advice=Advice(
        Step(
            "Check that the mirror runs, that no task has failed, and that it selects this topic."
        ),
        Step(
            "Run the command blocked for the target. An open transaction there hides later copies."
        ),
    ),
)
MISSING_PARTITION = FindingClass(
    CODE,
    "missing_partition",
    (MAJOR, MINOR),
    PROVEN,
    "The target lacks a partition of a mirrored topic, or of one that `--topics` names. It is minor without records.",
    rests_on=(),
    advice=Advice(
        "By default, MirrorMaker looks for new topics and partitions every 10 minutes.",
        Step(
            "Check that the mirror selects this topic, and may create and alter it on the target."
        ),
    ),
)
MISSING_START = FindingClass(
    CODE,
    "missing_start",
    (MAJOR,),
    PROVEN,
    "The target lacks the oldest records of the source, and its retention has not deleted them.",
    rests_on=(),
    advice=Advice(
        "If the target topic was created again, MirrorMaker goes on from its stored offsets, and does not copy "
        "these records again.",
        Step("If consumers of the target need them, mirror the topic again into a new one."),
    ),
)
GROUP_WOULD_SKIP = FindingClass(
    CODE,
    "group_would_skip",
    (CRITICAL,),
    PROVEN,
    "A group's offset on the target lies after records that it has not processed on the source.",
    rests_on=(),
    advice=Advice(
        "Do not start the group on the target with this offset.",
        Step("Give the group's name to the command show. It prints how to set the right offsets."),
    ),
)
GROUP_BEFORE_TARGET = FindingClass(
    CODE,
    "group_before_target",
    (MINOR,),
    PROVEN,
    "A group has not processed records that are older than all which the target has.",
    rests_on=(),
    advice=Advice(
        Step("Let the group process these records on the source before you fail it over.")
    ),
)

DETECTOR = Detector(
    CODE,
    (),
    lambda facts: (),  # An audit has only one cluster. The rules are in `pipeline.mirror`.
    refuted_by="a mirror that is meant to filter or change records, or a target topic that mirrors another source",
    classes=(
        LOST_RECORDS,
        ABORTED_RECORDS,
        REPEATED_RECORDS,
        FOREIGN_RECORDS,
        STOPPED,
        MISSING_PARTITION,
        MISSING_START,
        GROUP_WOULD_SKIP,
        GROUP_BEFORE_TARGET,
    ),
    identity=DetectorIdentity(also_in_id=("certainty",)),
    lifecycle=DetectorLifecycle(lifetime=Lifetime.RUN),
)
