"""The table on which the history views rest. Through these, other engines read several nights as one run."""

from schemas.table import Column, OneRun, Table

_BOUNDS = (
    Column("start_offset", "long", "A row counts if it ends at this offset or later."),
    Column("end_offset", "long", "It must also end below this offset."),
    Column("expired_offset", "long", "A row that ends below this offset counts in any case."),
    Column("start_ms", "long", "The same as `start_offset`, for a row that has only a time."),
    Column("end_ms", "long", "The same as `end_offset`, for such a row."),
    Column("expired_ms", "long", "The same as `expired_offset`, for such a row."),
    Column("is_last", "boolean", "Whether the provisional rows of an earlier night count."),
)

HISTORY_PART = Table(
    "gold",
    "history_part",
    "Says which stored rows form the history of a run. There is one row for each night, and one for each of its logs "
    "that needs one. Only the history views read this table, and its columns may change.",
    (
        Column("run_id", "string", "The run whose history this is."),
        Column("table_names", "array<string>", "The tables to which the row applies."),
        Column("stored_by", "string", "The night that stored the rows."),
        Column(
            "repeat_mark",
            "string",
            "Empty for the night's original rows. Otherwise the column that marks its repeats of other nights' rows.",
        ),
        Column("has_all_logs", "boolean", "Whether a log without a row of its own counts."),
        Column("has_carried_rows", "boolean", "Whether rows with `is_carried` count."),
        Column("is_log", "boolean", "Whether the row is about one log, and not the whole night."),
        Column("topic", "string", "The log's topic, if the tables name a log by it.", True),
        Column("partition", "int", "Its partition, likewise.", True),
        Column("replica_id", "long", "Its replica id in that night, likewise.", True),
        Column("new_replica_id", "long", "The id of that replica in the run `run_id`.", True),
        *_BOUNDS,
    ),
    (),
    since=(2, 0),
    history=OneRun.INDEPENDENT,
    why_unchecked="It is written after the gate, and no verdict rests on it.",
    is_documented=False,
)
