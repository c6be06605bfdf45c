"""The errors of consumers, and of frameworks that read topics with transactions."""

from __future__ import annotations

from pipeline.answers.answer import Cause
from pipeline.answers.errors.error_page import ClientError, define_traced, define_unless

_SLOW_POLL = "poll timeout has expired|poll interval .{0,20}exceeded|max_poll_exceeded"
_ALLOW_GAPS = (
    "The reader must accept gaps between offsets. For Spark Streaming (DStreams), set "
    "spark.streaming.kafka.allowNonConsecutiveOffsets=true. For Structured Streaming, use Spark 2.4 or later."
)

ERRORS = (
    ClientError(
        (
            "CommitFailedException",
            "ILLEGAL_GENERATION",
            "UNKNOWN_MEMBER_ID",
            "REBALANCE_IN_PROGRESS",
            "FENCED_MEMBER_EPOCH",
            "STALE_MEMBER_EPOCH",
            "_MAX_POLL_EXCEEDED",
            "_ASSIGNMENT_LOST",
        ),
        (
            "commit cannot be completed since",
            "consumer group metadata mismatch",
            "generation id is not (valid|the current)",
            "broker: (unknown member|group rebalance)",
            "coordinator is not aware of this member",
            "member is not known in the current generation",
            "group is rebalancing",
            "rebalance for the group is in progress",
            "member epoch is (fenced|stale)",
            "consumer poll timeout has expired",
            "maximum (application )?poll interval",
            "group partition assignment lost",
        ),
        happened="The group's coordinator does not accept this consumer's offsets. The group is in a rebalance, "
        "or has begun a new generation without this consumer.",
        causes=(
            define_unless(
                _SLOW_POLL,
                "membership_changed",
                "Another member joined or left the group. That is normal during a deployment.",
            ),
            Cause(
                "slow_poll",
                "The time between two polls was longer than max.poll.interval.ms.",
                "Lower max.poll.records, or raise max.poll.interval.ms.",
            ),
            define_unless(
                _SLOW_POLL,
                "no_heartbeat",
                "The consumer sent no heartbeat for session.timeout.ms, for example during a long pause.",
            ),
        ),
        data="The input is read again from the last committed offsets. If the transaction is aborted, nothing is "
        "lost or duplicated. Without a transaction, that input is processed twice.",
        log="They show the rebalances and the committed offsets of the group. A refused commit leaves no trace.",
        steps=(
            "If you use a transaction, abort it and go back to the committed offsets.",
            "Poll again, so that the consumer joins the group again.",
        ),
        codes=(22, 25, 27, 110, 113, -147, -142),
    ),
    ClientError(
        ("FencedInstanceIdException", "FENCED_INSTANCE_ID", "ErrFencedInstancedId"),
        ("broker rejected this static consumer", "static consumer fenced by other consumer"),
        happened="Another consumer joined the group with the same group.instance.id, and now has this consumer's "
        "partitions.",
        data="This consumer's offsets are refused. The other consumer reads the input again from the committed "
        "offsets.",
        log="They show the rebalances and the committed offsets of the group.",
        steps=(
            "Abort the transaction and close this consumer.",
            "Give each instance its own group.instance.id.",
        ),
        codes=(82,),
    ),
    ClientError(
        ("OffsetOutOfRangeException", "OFFSET_OUT_OF_RANGE"),
        (
            "offsets? out of range",
            "is out of range for partition",
            "the range of offsets maintained by the server",
            "some data may have been lost because they are not available in kafka",
            "some data may have been missed",
        ),
        happened="The consumer asked for an offset that is below the start of the log or beyond its end.",
        causes=(
            define_traced(
                "below_start",
                "The offset is below the start of the log. Either the records were removed before the group read "
                "them, or the group was set to an old offset.",
            ),
            define_traced(
                "beyond_end",
                "The offset is beyond the end of the log. Run explain negative lag for the reasons.",
            ),
        ),
        data="Records that were removed before the group read them are lost to it. auto.offset.reset decides "
        "where the group continues. With latest, it also skips all records that are still in the log.",
        log="They show the group's committed offsets, and the start and the end of the log.",
        steps=("Ask show for the group.", "Choose the offset at which the group should continue."),
        codes=(1,),
    ),
    ClientError(
        ("UnstableOffsetCommitException", "UNSTABLE_OFFSET_COMMIT"),
        ("(there are|still have) unstable offsets",),
        happened="Offsets of the group were sent in a transaction that is still open. A consumer that starts "
        "waits until that transaction ends.",
        data="Nothing is lost. The group makes no progress until the transaction is committed or aborted.",
        log="The class `blocked` of `committed_offset` names the transaction, and `hanging_transaction` shows "
        "whether it hangs.",
        steps=(
            "Wait for the producer's transaction.timeout.ms.",
            "If the error lasts longer, run the command blocked. Do not delete the group, because that removes "
            "all its offsets.",
        ),
        codes=(88,),
    ),
    ClientError(
        ("Reader expects a record at an offset",),
        (
            "failed to get records for .{0,600} after polling for",
            "got wrong record for .{0,600} even after seeking",
            r"cannot fetch record (for offset \d|at offset \d|\[?\d)",
        ),
        happened="A reader, such as Spark's Kafka source, asked for the record at a certain offset and did not "
        "get it. In a topic with transactions or compaction, many offsets hold no readable record.",
        causes=(
            define_traced(
                "marker", "The offset is a transaction marker, not a record.", _ALLOW_GAPS
            ),
            define_traced(
                "aborted",
                "The offset holds an aborted record, which a read_committed reader skips.",
                _ALLOW_GAPS,
            ),
            define_traced(
                "held_back",
                "An open transaction holds the last stable offset at or before this offset.",
                "Run the command blocked to see whether that transaction hangs.",
            ),
            define_traced("compacted", "Compaction removed the record.", _ALLOW_GAPS),
            define_unless(
                "got wrong record",
                "no_answer",
                "The broker did not answer within the reader's poll timeout.",
                "Check the connection to the partition's leader, or raise the poll timeout.",
            ),
        ),
        data="This error does not show that a record is lost. Nothing has to be sent again.",
        log="They show what the offset holds, and where the next readable record is.",
        steps=("Ask show for TOPIC-PARTITION@OFFSET with the offset from the message.",),
        replaces=("TimeoutException",),
    ),
)
