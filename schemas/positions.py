"""Silver: the positions of groups in an audit that does not read `__consumer_offsets`."""

from schemas.table import KEY_OF_INPUT, Column, OneRun, Table

GROUP_POSITION = Table(
    "silver",
    "group_position",
    "With `--scope topics`, one row for each time that the group of a pipeline was asked for an offset.",
    (
        Column("group_id", "string", "The consumer group."),
        Column("topic", "string", "The topic that it reads."),
        Column("partition", "int", "The partition."),
        Column("topic_id", "string", "The id of the topic.", True),
        Column("asked_ms", "long", "The group had reached the offset by this time."),
        Column("committed_offset", "long", "The answer of its coordinator."),
    ),
    ("group_id", "topic", "partition", "asked_ms"),
    since=(1, 6),
    history=OneRun.INDEPENDENT,
    why_key_unchecked=KEY_OF_INPUT,
)
