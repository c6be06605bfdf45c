"""Silver: the changelogs of Kafka Streams applications, and the stores in their state directories."""

from enum import StrEnum

from schemas.table import KEY_OF_INPUT, Column, OneRun, Table


class StoreKind(StrEnum):
    """How a store keeps its entries. Window and session stores are segmented, and their entries expire."""

    KEY_VALUE = "key_value"
    PROBABLY_KEY_VALUE = "probably_key_value"
    SEGMENTED = "segmented"
    UNKNOWN = "unknown"


class ChangelogStatus(StrEnum):
    """Whether a changelog still has what its store needs."""

    WHOLE = "whole"
    EXPIRING = "expiring"
    TRIMMED = "trimmed"
    RECREATED = "recreated"
    START_MOVED = "start_moved"
    INCOMPLETE = "incomplete"
    UNKNOWN_APPLICATION = "unknown_application"


class Deletion(StrEnum):
    """Whether the settings of a changelog let the broker delete its oldest records."""

    TIME_TO_LIVE = "time_to_live"
    ALLOWED = "allowed"
    NOT_SHOWN = "not_shown"


class StoreStatus(StrEnum):
    """The result of checking a store. The three mappings below explain each value."""

    AGREES = "agrees"
    OFFSET_VALID = "offset_valid"
    OUTLIVED_CRASH = "outlived_crash"
    ABORTED_WRITES = "aborted_writes"
    BEYOND_END = "beyond_end"
    DIFFERS = "differs"

    WILL_BE_RESTORED = "will_be_restored"
    NO_CHANGELOG = "no_changelog"
    SEGMENTED = "segmented"
    SOURCE_TOPIC = "source_topic"
    GLOBAL_STORE = "global_store"
    UNKNOWN_FORMAT = "unknown_format"
    AT_LEAST_ONCE = "at_least_once"
    NOT_SELECTED = "not_selected"

    LOCKED = "locked"
    UNREADABLE = "unreadable"
    DAMAGED = "damaged"
    ZLIB_COMPRESSED = "zlib_compressed"
    HALF_COPIED = "half_copied"
    DAMAGED_CHECKPOINT = "damaged_checkpoint"
    CHECKPOINT_TOO_LARGE = "checkpoint_too_large"
    CHANGED = "changed"
    NOT_READ_AGAIN = "not_read_again"
    UNKNOWN_INSTANCE = "unknown_instance"
    NEWER_THAN_LOGS = "newer_than_logs"
    CHANGELOG_NOT_COPIED = "changelog_not_copied"
    CHANGELOG_INCOMPLETE = "changelog_incomplete"
    NO_PAYLOADS = "no_payloads"
    OPEN_TRANSACTION = "open_transaction"
    BEHIND_COMPACTION = "behind_compaction"


CHECKED = {
    StoreStatus.AGREES: "its contents agree with the committed changelog",
    StoreStatus.OFFSET_VALID: "its offset is valid, and its contents are compared only with deep: true",
    StoreStatus.OUTLIVED_CRASH: "its checkpoint outlived a crash",
    StoreStatus.ABORTED_WRITES: "it holds writes of an aborted transaction",
    StoreStatus.BEYOND_END: "its offset lies beyond the end of the changelog",
    StoreStatus.DIFFERS: "its contents differ from the committed changelog",
}
"""What the audit found out about a store."""

NOT_COMPARED = {
    StoreStatus.WILL_BE_RESTORED: "it has no valid offset, so Kafka Streams will restore it from its changelog",
    StoreStatus.NO_CHANGELOG: "it has no offset, and the copy has no changelog of its name",
    StoreStatus.SEGMENTED: "it is a window or session store, of which only the offset is checked",
    StoreStatus.SOURCE_TOPIC: "a source topic serves as its changelog",
    StoreStatus.GLOBAL_STORE: "it is a global store",
    StoreStatus.UNKNOWN_FORMAT: "it does not keep entries as its changelog does, so only its offset is checked",
    StoreStatus.AT_LEAST_ONCE: "it differs from its changelog, which is possible after a crash without exactly-once",
    StoreStatus.NOT_SELECTED: "--topics leaves out its changelog",
}
"""Why the contents of a store are not judged, although nothing is wrong with the input."""

NOT_CHECKED = {
    StoreStatus.LOCKED: "a running process has locked its state directory",
    StoreStatus.UNREADABLE: "its files could not be opened or copied",
    StoreStatus.DAMAGED: "RocksDB finds files of it damaged or missing",
    StoreStatus.ZLIB_COMPRESSED: "it is compressed with zlib, which the audit cannot read",
    StoreStatus.HALF_COPIED: "its copy is incomplete, or was taken during a write",
    StoreStatus.DAMAGED_CHECKPOINT: "its checkpoint is damaged",
    StoreStatus.CHECKPOINT_TOO_LARGE: "the checkpoints of its task exceed the limit of 256 KiB",
    StoreStatus.CHANGED: "its files changed during the audit",
    StoreStatus.NOT_READ_AGAIN: "a later step of a redacted run cannot read it",
    StoreStatus.UNKNOWN_INSTANCE: "the logs do not name its process id, so it may belong to another cluster",
    StoreStatus.NEWER_THAN_LOGS: "it may be newer than the copy of the logs",
    StoreStatus.CHANGELOG_NOT_COPIED: "its changelog is not in the copy",
    StoreStatus.CHANGELOG_INCOMPLETE: "its changelog could not be read completely",
    StoreStatus.NO_PAYLOADS: "the payloads of its changelog are not available",
    StoreStatus.OPEN_TRANSACTION: "it holds writes of a transaction that has not ended in the copy",
    StoreStatus.BEHIND_COMPACTION: "compaction may have removed the records to compare it with",
}
"""Why a store could not be checked. A run with such a store cannot pass."""

STATUS_TEXTS = CHECKED | NOT_COMPARED | NOT_CHECKED

CHANGELOG = Table(
    "silver",
    "changelog",
    "One partition of a topic whose name ends in `-changelog`, and whether it can still rebuild its "
    "[Kafka Streams store](../guides/streams-state.md).",
    (
        Column("copy", "int", "The number of the copy of the cluster."),
        Column("group_id", "string", "The `application.id`; null if it is not known.", True),
        Column(
            "store", "string", "The name of the store, if the name of the topic shows it.", True
        ),
        Column("topic", "string", "Changelog topic."),
        Column(
            "partition",
            "int",
            "The partition of the changelog. The task has the same partition number.",
        ),
        Column(
            "store_kind",
            "string",
            "key_value, probably_key_value, segmented (a window or session store) or unknown.",
        ),
        Column("log_start_offset", "long", "First offset that a restore can read."),
        Column("log_end_offset", "long", "The offset that follows the last batch."),
        Column(
            "restore_bytes",
            "long",
            "The number of bytes that Kafka Streams must read to restore an empty store. Null if some batches are "
            "not in the copy.",
            True,
        ),
        Column(
            "cleanup_policy", "string", "The topic's `cleanup.policy`, if the input shows it.", True
        ),
        Column(
            "unsafe_settings",
            "array<string>",
            "The names of the topic's settings that endanger the store.",
        ),
        Column(
            "status",
            "string",
            "whole, expiring (old records expire as those of windows do), trimmed or recreated. Three more "
            "values mean that the changelog was not checked: start_moved (its first records were deleted, and the "
            "store may be a window store), incomplete (a part is not in the copy) and unknown_application.",
        ),
        Column(
            "recreated_ms", "long", "When an earlier topic of this name was last deleted.", True
        ),
        Column(
            "has_unread_aborts",
            "boolean",
            "Whether a committed transaction followed an aborted one, and their records were not compared.",
        ),
        Column(
            "abort_offset",
            "long",
            "With `deep: true`: the first offset of an aborted transaction whose keys the same process then wrote "
            "with other values.",
            True,
        ),
        Column("abort_ms", "long", "The time of that transaction's marker.", True),
        Column(
            "rewritten_key_count",
            "long",
            "How many keys of that transaction the process wrote again.",
            True,
        ),
        Column("changed_key_count", "long", "How many of these keys got another value.", True),
        Column(
            "is_end_repeated",
            "boolean",
            "Whether the last of these keys got the same value again, after the same number of records.",
            True,
        ),
        Column(
            "is_confirmed",
            "boolean",
            "Whether [more than its name](../reference/streams.md#which-topics-are-changelogs) shows "
            "that the topic is a changelog of this application.",
            True,
        ),
        Column(
            "deletion",
            "string",
            "time_to_live (`compact,delete` with a `retention.ms` on the topic), allowed (any other `cleanup.policy` "
            "that has or had `delete`) or not_shown.",
            True,
        ),
    ),
    ("copy", "topic", "partition"),
    since=(1, 2),
    history=OneRun.INDEPENDENT,
)

_KEY_COUNTS = tuple(
    Column(f"{name}_count", "long", doc, True)
    for name, doc in {
        "key": "Keys in the store. This and the next counts are null unless the contents were compared.",
        "equal_key": "Keys with the value that the committed changelog has at the stored offset.",
        "aborted_key": "Keys that an aborted transaction wrote or deleted, and that a restore would not correct.",
        "overwritten_aborted_key": "Keys that an aborted transaction wrote, and that a restore would correct.",
        "undecided_key": "Keys that a transaction wrote which has not ended in the copy.",
        "extra_key": "Other keys of the store for which the changelog has no committed record.",
        "missing_key": "Other keys of the changelog that the store lacks.",
        "different_key": "Other keys with another value than in the changelog.",
    }.items()
)

STATE_STORE = Table(
    "silver",
    "state_store",
    "One store of one task in a [state directory](../guides/streams-state.md) of `--state-dir`. No key or value is "
    "stored.",
    (
        Column("copy", "int", "The copy of the cluster with which it was compared."),
        Column("group_id", "string", "The `application.id`."),
        Column("instance", "string", "The folder that holds the application's state directory."),
        Column(
            "folder",
            "string",
            "The name of that state directory. It equals `group_id`, unless the directory was renamed.",
        ),
        Column("process_id", "string", "The process id of the instance.", True),
        Column("task", "string", "The task's folder, such as `0_1` or `global`."),
        Column("store", "string", "The store; null if the task could not be listed.", True),
        Column("store_kind", "string", "key_value, segmented or unknown."),
        Column("topic", "string", "Its changelog topic.", True),
        Column("partition", "int", "Its partition of the changelog.", True),
        Column(
            "stored_offset",
            "long",
            "The last offset of the changelog that the store has applied, according to `.checkpoint` or to RocksDB. "
            "Null if neither has an offset.",
            True,
        ),
        Column("written_ms", "long", "When RocksDB wrote its newest file, to the second.", True),
        Column(
            "restore_bytes",
            "long",
            "The number of bytes of the changelog that Kafka Streams would read if it started with this directory.",
            True,
        ),
        Column(
            "status",
            "string",
            f"Checked: {', '.join(CHECKED)}. Not compared: {', '.join(NOT_COMPARED)}. "
            f"Not checked: {', '.join(NOT_CHECKED)}.",
        ),
        Column(
            "abort_offset",
            "long",
            "The first offset of a transaction of this process that was aborted after its `.checkpoint`.",
            True,
        ),
        Column("abort_ms", "long", "The time of that transaction's marker.", True),
        *_KEY_COUNTS,
        Column(
            "can_rebuild",
            "boolean",
            "Whether the comparison proves that the changelog has every committed entry of the store.",
        ),
    ),
    ("instance", "folder", "task", "store"),
    since=(1, 2),
    history=OneRun.INDEPENDENT,
    why_key_unchecked=KEY_OF_INPUT,
)

TABLES = (CHANGELOG, STATE_STORE)
