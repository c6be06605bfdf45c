"""Silver: the sends of declared producers that are not in their topics."""

from enum import StrEnum

from schemas.table import COSTLY_KEY, Column, OneRun, Table


class SendCause(StrEnum):
    """Why an acknowledged send is missing. `docs/reference/producers.md` explains the values."""

    ABORTED = "aborted"
    TAKEN_FOR_RETRY = "taken_for_retry"
    LOG_CUT = "log_cut"
    OFFSET_TAKEN = "offset_taken"
    NOT_IN_LOG = "not_in_log"
    BEYOND_REMOVED = "beyond_removed"
    LEFT_SOURCE = "left_source"
    UNDATED = "undated"
    MAYBE_FORMER_TOPIC = "maybe_former_topic"
    MAYBE_OTHER_SPELLING = "maybe_other_spelling"
    MAYBE_SAME_ID = "maybe_same_id"
    SHARED_OFFSET = "shared_offset"
    WAITING = "waiting"
    PENDING = "pending"

    @property
    def is_proven_loss(self) -> bool:
        return self not in UNPROVEN_CAUSES


UNPROVEN_CAUSES = (
    SendCause.UNDATED,
    SendCause.MAYBE_FORMER_TOPIC,
    SendCause.MAYBE_OTHER_SPELLING,
    SendCause.MAYBE_SAME_ID,
    SendCause.SHARED_OFFSET,
    SendCause.WAITING,
    SendCause.PENDING,
)


MISSING_SEND = Table(
    "silver",
    "missing_send",
    "One row for each send of a declared producer that is lost, may be lost, or may still arrive. It holds no id, "
    "so sends with the same time, topic, partition and offset share a row. A lost send stays in this table until its "
    "record arrives, even if its source deletes it.",
    (
        Column("group_id", "string", "The name of the producer."),
        Column("output", "string", "Its output topics, with commas between them."),
        Column("sent_ms", "long", "The time of the send. One without a zone is read as UTC.", True),
        Column("topic", "string", "Its topic, if that is known.", True),
        Column("partition", "int", "The partition that the broker has answered.", True),
        Column("offset", "long", "The offset that the broker has answered.", True),
        Column(
            "cause",
            "string",
            "[Why it is missing](../reference/producers.md#why-a-send-is-missing).",
        ),
        Column("origin", "string", "The rows of one finding have the same cause and origin."),
        Column(
            "send_count", "long", "The number of sends. It is 0 in the run that saw them arrive."
        ),
        Column("gone_count", "long", "How many of them the source no longer shows."),
        Column("other_count", "long", "The other sends with this time and place."),
        Column("first_line", "long", "For a file, the first line with one of these sends.", True),
        Column("last_line", "long", "The last such line.", True),
        Column(
            "aborted_records",
            "array<struct<topic:string,partition:int,offset:long>>",
            "The last aborted record of each send that has one.",
            True,
        ),
        Column(
            "excused_count",
            "long",
            "With the cause `beyond_removed`, so many of the finding's sends may have arrived. Each of its rows has "
            "the total.",
            True,
        ),
    ),
    ("group_id", "output", "sent_ms", "topic", "partition", "offset", "cause"),
    since=(2, 0),
    history=OneRun.INDEPENDENT,
    why_key_unchecked=COSTLY_KEY,
)
