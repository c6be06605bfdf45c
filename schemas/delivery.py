"""Silver: whether each input record of a declared pipeline has arrived exactly once."""

from enum import StrEnum

from schemas.table import COSTLY_KEY, Column, OneRun, Table

CANDIDATE_EFFECTS = {
    "lost": "maybe_lost",
    "removed": "maybe_lost",
    "repeated": "maybe_repeated",
    "aborted": "maybe_aborted",
}
"""For an effect in `silver.delivery_range`, that of the rows which list its candidates."""


class DeliveryObstacle(StrEnum):
    """Why a pipeline, or a partition of it, was not fully checked. The run cannot pass then."""

    NO_PROGRESS = "no_progress"
    NOT_COPIED = "not_copied"
    NOT_DECODED = "not_decoded"
    NO_TABLE = "no_table"
    NO_MATCH = "no_match"
    AMBIGUOUS = "ambiguous"
    NOT_DUE = "not_due"
    UNDECIDED = "undecided"
    EXECUTORS_LOST = "executors_lost"


class MissingCause(StrEnum):
    """Why an output lacks a record. `docs/reference/pipeline-tables.md` explains the values.

    Only `BEYOND_COMPACTED` is about repeated records.
    """

    NEVER_ARRIVED = "never_arrived"
    BEYOND_REMOVED = "beyond_removed"
    BEYOND_COMPACTED = "beyond_compacted"
    LEFT_INPUT = "left_input"
    MAYBE_OUTPUT_REMOVED = "maybe_output_removed"
    MAYBE_COMPACTED = "maybe_compacted"
    MAYBE_OTHER_SPELLING = "maybe_other_spelling"
    MAYBE_REMOVED = "maybe_removed"
    PASSED_UNSEEN = "passed_unseen"
    NEW_CHECKPOINT = "new_checkpoint"
    TOPIC_RECREATED = "topic_recreated"
    OFFSET_SHARED = "offset_shared"
    MAYBE_TOMBSTONE = "maybe_tombstone"
    MAYBE_DUPLICATE = "maybe_duplicate"
    MAYBE_NEWER_ROW = "maybe_newer_row"
    MAYBE_RESENT = "maybe_resent"
    MAYBE_SUPERSEDED = "maybe_superseded"
    MAYBE_DEAD_LETTER = "maybe_dead_letter"
    KEY_DELETED = "key_deleted"
    DELETED = "deleted"
    REPLACED = "replaced"
    DELETED_OR_REPLACED = "deleted_or_replaced"
    EXPIRED = "expired"
    VANISHED = "vanished"
    UNKNOWN = "unknown"

    @property
    def can_be_allowed(self) -> bool:
        """Whether `deletes: allowed` covers it."""
        return self in (MissingCause.DELETED, MissingCause.EXPIRED, MissingCause.VANISHED)

    @property
    def is_removal(self) -> bool:
        is_replaced = self in (MissingCause.REPLACED, MissingCause.DELETED_OR_REPLACED)
        return is_replaced or self.can_be_allowed

    @property
    def effect(self) -> str:
        if self is MissingCause.UNKNOWN:
            return "unchecked"
        return "removed" if self.is_removal else "lost"


FOLLOWED_CAUSES = (
    MissingCause.BEYOND_REMOVED,
    MissingCause.MAYBE_OUTPUT_REMOVED,
    MissingCause.MAYBE_DUPLICATE,
)
"""The candidates of such a loss store a cause, and later runs keep each of them until it has its output."""


class InputCount(StrEnum):
    """Each readable input record that a run covers is in exactly one of these."""

    ARRIVED = "arrived"
    MISSING = "missing"
    PENDING = "pending"
    DEAD_LETTER = "dead_letter"
    BEFORE_START = "before_start"
    EARLIER = "earlier"
    EXCLUDED = "excluded"
    REPLACED = "replaced"
    DROPPED = "dropped"
    UNCHECKED = "unchecked"
    UNACKNOWLEDGED = "unacknowledged"

    @property
    def column(self) -> str:
        return f"input_{self}_count"


class OutputCount(StrEnum):
    """Each row or record that a run reads of an output is in exactly one of these."""

    MATCHED = "matched"
    SURPLUS = "surplus"
    EARLIER = "earlier"
    UNMATCHED = "unmatched"
    UNCHECKED = "unchecked"

    @property
    def column(self) -> str:
        return f"output_{self}_count"


_INPUT_DOCS = {
    InputCount.ARRIVED: "are due and have their output, once or too often",
    InputCount.MISSING: "are due and lack their output, whether they are lost or removed, proven or not",
    InputCount.PENDING: "are not due yet",
    InputCount.DEAD_LETTER: "have a dead letter instead of an output",
    InputCount.BEFORE_START: "lie before the pipeline's start, and were not compared",
    InputCount.EARLIER: "an earlier run has compared, and this one has not, for example because their output is gone",
    InputCount.EXCLUDED: "`where` or `tombstones: ignore` leaves out",
    InputCount.REPLACED: "another record of their key or id stands for",
    InputCount.DROPPED: "have no output, which `outputs_per_input` allows, or are sends without an acknowledgement",
    InputCount.UNCHECKED: "could not be compared",
    InputCount.UNACKNOWLEDGED: "are readable, although their producer got no acknowledgement",
}
_OUTPUT_DOCS = {
    OutputCount.MATCHED: "belong to a covered input record",
    OutputCount.SURPLUS: "are copies too many, or belong to aborted records",
    OutputCount.EARLIER: "belong to older input than this run has compared",
    OutputCount.UNMATCHED: "no input record in the copy accounts for",
    OutputCount.UNCHECKED: "have no usable id or offset",
}
_OF_THIS_RUN = (
    Column(
        "covered_offset", "long", "The counts `input_*` cover the copy from this offset on.", True
    ),
    Column(
        "readable_count",
        "long",
        "The covered records that are in no aborted or open transaction, by the headers of their batches. It is the "
        "sum of `input_*`. Null if the headers do not tell.",
        True,
    ),
    *(
        Column(name.column, "long", f"The covered records that {doc}.", True)
        for name, doc in _INPUT_DOCS.items()
    ),
    *(
        Column(
            name.column, "long", f"The outputs that {doc}. The first partition has them all.", True
        )
        for name, doc in _OUTPUT_DOCS.items()
    ),
    Column(
        "are_updates_checked",
        "boolean",
        "With `upserts`, false if only the keys were compared.",
        True,
    ),
    Column(
        "unmatched_dead_letter_count",
        "long",
        "The dead letters in the copy whose record is not known. The first partition has them all.",
        True,
    ),
    Column(
        "expired_letter_count",
        "long",
        "The offsets of the dead-letter topics that left Kafka unmatched. Each partition has the total.",
        True,
    ),
    Column("expired_letters_end_offset", "long", "Their records lie below this offset.", True),
)


def _count(name: str, doc: str) -> Column:
    return Column(f"{name}_count", "long", f"{doc} Null if nothing was compared.", True)


_PIPELINE = (
    Column(
        "group_id",
        "string",
        "The group of the pipeline, the path of its checkpoint, or the name of a producer.",
    ),
    Column("output", "string", "Its table, or its output topics with commas between them."),
)

DELIVERY = Table(
    "silver",
    "delivery",
    "One row for each input partition of an application that is declared with `by` or with a table. The counts are "
    "totals, also in an incremental audit. Except for `arrived_count` and the rows that a table lacks, they can fall "
    "when retention removes input. Only `input_*` and `output_*` count what this run covers, and do not overlap. "
    "A pipeline that could not be compared has one row without a topic. So has a producer, whose input is the sends "
    "that its source has now.",
    (
        *_PIPELINE,
        Column("topic", "string", "Input topic.", True),
        Column("partition", "int", "Input partition.", True),
        Column("topic_id", "string", "The id of the input topic, where known.", True),
        Column("is_table", "boolean", "Whether the output is a table."),
        Column("table_version", "long", "The version that was read of a Delta table.", True),
        Column("start_offset", "long", "Checking begins at this offset.", True),
        Column("compared_offset", "long", "This run has compared the records from here on.", True),
        Column("due_offset", "long", "The records below this offset must have arrived.", True),
        Column("position", "long", "The committed offset, or that of the checkpoint.", True),
        Column("position_ms", "long", "The pipeline has been there since this time.", True),
        Column("end_offset", "long", "Where a `read_committed` consumer of the copy stops.", True),
        Column("copied_ms", "long", "The time of the copy.", True),
        Column(
            "waiting_since_ms",
            "long",
            "Readable records have waited since this time, and the position has not moved. Null if none wait, or if it "
            "has moved within `max_pause`.",
            True,
        ),
        Column(
            "is_wait_proven",
            "boolean",
            "Whether more than a client's timestamp shows that wait.",
            True,
        ),
        Column("query_id", "string", "The id in the checkpoint of a Spark job.", True),
        Column(
            "restart_offset",
            "long",
            "Where that checkpoint began, if it has replaced another.",
            True,
        ),
        Column("declaration", "string", "A hash of the settings that say what is compared."),
        _count(
            "arrived",
            "The due records whose output was found, and has not been found missing since. It includes those that have "
            "left Kafka.",
        ),
        _count("pending", "The readable records that are not due yet."),
        _count(
            "lost",
            "The due records that are missing from the output, and are not known to have arrived. If a loss has "
            "only candidates, only the sum of all partitions has a meaning.",
        ),
        _count("repeated", "The records that were delivered too often."),
        _count(
            "unexpected",
            "The output records that belong to no input record. The first partition has them all.",
        ),
        _count("aborted", "The aborted records that were delivered."),
        _count(
            "unchecked",
            "The offsets that this run could not decide, for example because retention or compaction may have cut "
            "either side. It is at least `input_unchecked_count`.",
        ),
        Column(
            "obstacle",
            "string",
            f"Why the partition was not fully checked: {', '.join(DeliveryObstacle)}.",
            True,
        ),
        Column("obstacle_text", "string", "The same in words, with the details.", True),
        _count("removed", "The records that had arrived in a table, and whose rows are gone."),
        _count("dropped", "The due records in Kafka that have no output, and need none."),
        Column(
            "table_versions",
            "array<long>",
            "The version of each table, in the declared order.",
            True,
        ),
        Column("table_written_ms", "long", "When the newest of these versions was written.", True),
        Column(
            "decided_start_offset",
            "long",
            "From this offset on, each record has arrived, or is in `silver.delivery_range`.",
            True,
        ),
        Column("decided_end_offset", "long", "For a table, that holds below this offset.", True),
        Column(
            "decided_versions", "array<long>", "It holds for these versions of the tables.", True
        ),
        Column(
            "has_only_records",
            "boolean",
            "Whether each offset that the runs have seen of the topic was a readable record.",
            True,
        ),
        Column(
            "has_merged_updates",
            "boolean",
            "Whether a run that looked for missing rows has seen a MERGE that updates rows.",
            True,
        ),
        Column(
            "topic_generation",
            "int",
            "How often the runs have seen the topic created again. Null if never.",
            True,
        ),
        Column(
            "former_position", "long", "`position` in the last run that saw the former topic.", True
        ),
        Column("former_versions", "array<long>", "`table_versions` in that run.", True),
        Column("former_written_ms", "long", "Those versions were written by this time.", True),
        Column(
            "skipped_end_offset",
            "long",
            "The job seems to have begun the new topic at this offset.",
            True,
        ),
        Column(
            "shared_end_offset", "long", "All rows of former topics lie below this offset.", True
        ),
        Column(
            "older_rows_removed",
            "long",
            "With `by` or `upserts`, the ids or keys whose rows an overwrite or a `RESTORE` has removed after their "
            "records had left Kafka. Each partition has the total of the pipeline. Null until records have left.",
            True,
        ),
        Column("older_rows_operations", "string", "The last operations that did so.", True),
        Column(
            "is_older_removal_proven",
            "boolean",
            "False if tombstones outside the copies can explain that.",
            True,
        ),
        Column("table_ids", "array<string>", "The id of each table that is a Delta table.", True),
        Column(
            "table_generation",
            "int",
            "How often another table has taken the place of one with rows that can no longer be compared. Null if "
            "never.",
            True,
        ),
        Column(
            "former_table_record_count",
            "long",
            "The records that had arrived in the last such table, and have left Kafka. Null with `upserts`.",
            True,
        ),
        Column(
            "former_names",
            "array<string>",
            "`group_id` and `output` in the earlier run, if the checkpoint or a table has moved since.",
            True,
        ),
        Column(
            "is_log_unread",
            "boolean",
            "Whether missing rows had to be explained without the files in `_delta_log`.",
            True,
        ),
        Column(
            "cause_version",
            "int",
            "The version of the rules that say why a table lacks rows. Null before release 1.5.",
            True,
        ),
        *_OF_THIS_RUN,
        Column(
            "truncate_offset",
            "long",
            "With `upserts`, the last TRUNCATE event of Debezium that the pipeline had to apply.",
            True,
        ),
        Column(
            "first_partition_count",
            "int",
            "The number of partitions of the topic in the first run that checked the pipeline and knew that number. "
            "Further partitions are due from their first record.",
            True,
        ),
        Column(
            "has_shared_ids",
            "boolean",
            "Whether more than a tenth of the pipeline's compared input repeats an id.",
            True,
        ),
        Column(
            "compared_ranges",
            "array<struct<start_offset:long,end_offset:long>>",
            "The newest ranges in which this run or an earlier one has compared every record. Each ends just before "
            "its `end_offset`.",
            True,
        ),
        Column(
            "aborted_outputs",
            "array<struct<first_input_offset:long,last_input_offset:long,record_count:long,topic:string,partition:int,"
            "first_offset:long,last_offset:long,marker_offset:long,producer_id:long,transactional_id:string,"
            "causes:array<string>,txn_timeout_ms:int>>",
            "The aborted transactions that hold outputs with the ids of lost records, once for each output partition, "
            "and at most 100. `record_count` counts a lost record only in its last attempt. `causes` has the reasons "
            "for the abort that fit the logs, and is empty if they show none.",
            True,
        ),
        Column("is_producer", "boolean", "Whether its input is the sends of a producer.", True),
        Column(
            "decided_start_ms",
            "long",
            "From this time on, each send has arrived, or is in `silver.missing_send`.",
            True,
        ),
        Column("decided_end_ms", "long", "That holds before this time.", True),
        Column(
            "settled_start_ms",
            "long",
            "An incremental audit need not read the records of the sends from this time up to `decided_end_ms` again.",
            True,
        ),
        _count("settled_row", "The rows that the source had of those times."),
        _count("settled_acknowledged", "Those of them that were acknowledged."),
        Column(
            "misdated_until_ms",
            "long",
            "The latest time of a send that had arrived but was dated after the copy, in this or an earlier run.",
            True,
        ),
        Column(
            "checked_since_ms",
            "long",
            "If some records are unchecked, the time from which all are checked. Null if that is not known.",
            True,
        ),
        _count(
            "awaited", "The records that lack their output, and that a later run has to decide."
        ),
        Column("first_awaited_offset", "long", "With `by`, the first of them.", True),
        Column("last_awaited_offset", "long", "The last of them.", True),
        _count("partly_awaited", "Those of them whose id has outputs, but too few."),
        Column(
            "shared_ids_end_offset",
            "long",
            "Where the input ended in the last run that saw two input records with one id. Null if no run has.",
            True,
        ),
        _count(
            "excused",
            "At most so many records in `compared_ranges` had no output, because it may have been removed.",
        ),
        Column("excused_end_offset", "long", "They lie below this offset.", True),
        _count(
            "candidate",
            "The records that may be the lost ones, if only their number is known, and that still have no output.",
        ),
        Column(
            "undecided_output_count",
            "long",
            "At most so many offsets of the output topics, below their `undecided_offset`, belong to input that is "
            "pending or newer than this run. Each partition has the total. Null if that is not known.",
            True,
        ),
        Column(
            "spare_output_count",
            "long",
            "So many of them are left if each excused record has had its output.",
            True,
        ),
        Column(
            "follows_replaced_run",
            "boolean",
            "Whether it has continued from a run with its own id. That run is gone, so a repetition continues from "
            "this row.",
            True,
        ),
        Column(
            "source_end_ms",
            "long",
            "For a producer, the time of the newest row that a run has last seen.",
            True,
        ),
        Column(
            "after_source_count",
            "long",
            "If the source of a producer seems to have stopped, the records that its topics have got since.",
            True,
        ),
        Column(
            "has_other_writers",
            "boolean",
            "Whether a run has seen records of no send between those of a producer's sends.",
            True,
        ),
        Column(
            "followed_start_offset",
            "long",
            "From this offset on, each record that a run has found missing has arrived since, or is still in "
            "`silver.delivery_range`. Unlike `decided_start_offset`, it reaches back over unseen offsets.",
            True,
        ),
        Column(
            "changed_count",
            "long",
            "The records that have arrived with another value in a field of `same`. Null without that setting.",
            True,
        ),
        Column(
            "confirmed_fields",
            "array<string>",
            "The fields of `same` in which a run has seen an equal value on both sides.",
            True,
        ),
    ),
    ("group_id", "output", "topic", "partition"),
    since=(1, 3),
    history=OneRun.INDEPENDENT,
    why_key_unchecked=COSTLY_KEY,
)

DELIVERY_RANGE = Table(
    "silver",
    "delivery_range",
    "One row for each range of offsets that a pipeline has not delivered as declared. It has all ranges, even if "
    "they are too many for `gold.affected_range`.",
    (
        *_PIPELINE,
        Column(
            "topic",
            "string",
            "An input topic. For unexpected records and surplus copies, an output topic.",
        ),
        Column("partition", "int", "Their partition."),
        Column(
            "effect",
            "string",
            "lost, removed, repeated, changed, aborted or unexpected. A gap in a table that cannot be decided is "
            "unchecked. If only the number of records is known, maybe_lost, maybe_repeated and maybe_aborted list all "
            "candidates.",
        ),
        Column("first_offset", "long", "The first offset of the range."),
        Column("last_offset", "long", "Its last offset."),
        Column("record_count", "long", "The number of its offsets."),
        Column(
            "is_exact",
            "boolean",
            "False if other records may be the affected ones. Such a range only gives their number, "
            "and the candidates give their offsets.",
        ),
        Column(
            "cause",
            "string",
            "[Why the records are missing](../reference/pipeline-tables.md#why-a-row-is-missing).",
            True,
        ),
        Column(
            "operations",
            "string",
            "The operations that can have removed their rows, with their versions.",
            True,
        ),
        Column(
            "topic_generation",
            "int",
            "For missing rows, how often the runs had seen the topic created again before it had these records.",
            True,
        ),
        Column("field", "string", "For changed records, the field of `same` that differs.", True),
    ),
    (
        *("group_id", "output", "topic", "partition"),
        *("effect", "topic_generation", "field", "first_offset"),
    ),
    since=(1, 3),
    history=OneRun.INDEPENDENT,
    why_key_unchecked=COSTLY_KEY,
)

DELIVERY_OUTPUT = Table(
    "silver",
    "delivery_output",
    "One row for each partition of the output topics of a pipeline. The next run continues from it.",
    (
        *_PIPELINE,
        Column("topic", "string", "Output topic."),
        Column("partition", "int", "Output partition."),
        Column("topic_id", "string", "The id of the topic, where known.", True),
        Column("start_offset", "long", "The log has every record from here on."),
        Column("cut_ms", "long", "The records below it were written before this time.", True),
        Column(
            "resume_offset",
            "long",
            "The next night reads the payloads from here on. For a producer, "
            "the decided records begin here.",
        ),
        Column("due_offset", "long", "The records below this offset are decided."),
        Column("end_offset", "long", "The end of the log."),
        Column(
            "stable_end_offset",
            "long",
            "Where a `read_committed` consumer stops. Null for a producer.",
            True,
        ),
        Column(
            "undecided_offset",
            "long",
            "The first record that may belong to input that is not decided. Null for a producer, where it is the end.",
            True,
        ),
    ),
    ("group_id", "output", "topic", "partition"),
    since=(1, 3),
    history=OneRun.INDEPENDENT,
    why_key_unchecked=COSTLY_KEY,
)

DEAD_LETTER = Table(
    "silver",
    "dead_letter",
    "One row for each dead letter of a pipeline and the input record that it stands for, including those that earlier "
    "runs have matched. For a letter of another connector or topic, the input is null.",
    (
        *_PIPELINE,
        Column("letter_topic", "string", "Dead-letter topic."),
        Column("letter_topic_id", "string", "Its id, or an empty text if that is not known."),
        Column("letter_partition", "int", "The partition of the letter."),
        Column("letter_offset", "long", "The offset of the letter."),
        Column("topic", "string", "Input topic.", True),
        Column("partition", "int", "Input partition.", True),
        Column("offset", "long", "The offset of the input record.", True),
    ),
    (
        "group_id",
        "output",
        "letter_topic",
        "letter_topic_id",
        "letter_partition",
        "letter_offset",
        "topic",
        "partition",
        "offset",
    ),
    since=(1, 5),
    history=OneRun.INDEPENDENT,
    why_key_unchecked=COSTLY_KEY,
)

TABLES = (DELIVERY, DELIVERY_RANGE, DELIVERY_OUTPUT, DEAD_LETTER)
