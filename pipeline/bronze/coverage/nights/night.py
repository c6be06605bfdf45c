"""What an incremental audit takes over from the previous one, and why it reads some partitions in full."""

from collections.abc import Mapping
from enum import StrEnum
from typing import NamedTuple

MAX_AGE_MS = 30 * 86_400_000
"""What lies in a compacted log is carried at most this long, because a fetched copy never shows its removal."""


class FullRead(StrEnum):
    """Why a partition is read in full. These are the values of `silver.progress.full_read_reason`."""

    NO_STATE = "no_state"
    OTHER_KEY = "other_key"
    REQUESTED = "requested"
    SETTINGS_CHANGED = "settings_changed"
    TABLES_LOST = "tables_lost"
    NIGHT_REPLACED = "night_replaced"
    KIND_OF_INPUT = "kind_of_input"
    COORDINATOR_RESTARTED = "coordinator_restarted"
    NEW = "new"
    RECREATED = "recreated"
    SHORTER = "shorter"
    CHANGED = "changed"
    RETENTION_GAP = "retention_gap"
    HOLE = "hole"
    REPLICAS_DIFFER = "replicas_differ"
    CHECKED_AGAIN = "checked_again"
    RECORDS_NEEDED = "records_needed"


EXPLANATIONS = {
    FullRead.NO_STATE: "there is no earlier incremental run to continue from (one with the same run id does not count)",
    FullRead.OTHER_KEY: "the earlier runs made their pseudonyms with another key. To continue from run to run, "
    "give every run the same AUDIT_REDACT_KEY or redact_key_file",
    FullRead.REQUESTED: "--read-all was given",
    FullRead.SETTINGS_CHANGED: "the version of the audit or a setting that affects the findings has changed",
    FullRead.TABLES_LOST: "the tables of the previous run have lost rows, or one of their files is damaged",
    FullRead.NIGHT_REPLACED: "this run has the same id as an earlier run, so it replaces the rows of that run",
    FullRead.KIND_OF_INPUT: "the input is a dump text or an export, or holds several copies of a broker",
    FullRead.COORDINATOR_RESTARTED: "a partition of __transaction_state had to be read in full, and every partition "
    "depends on it",
    FullRead.NEW: "no run from which this one can continue had the partition",
    FullRead.RECREATED: "the topic id has changed, so the topic was deleted and created again",
    FullRead.SHORTER: "the log ends before the offset that the previous run reached",
    FullRead.CHANGED: "the log does not hold the same batches as the previous run read",
    FullRead.RETENTION_GAP: "the log begins after the offset that the previous run reached",
    FullRead.HOLE: "compaction or damage has removed batches that no run had read",
    FullRead.REPLICAS_DIFFER: "the replicas hold different batches",
    FullRead.CHECKED_AGAIN: "the previous run reported a problem that can only be checked with the whole log",
    FullRead.RECORDS_NEEDED: "deep, a record rule or --state-dir needs all records of the topic",
}


class NightLog(NamedTuple):
    """One partition in an incremental audit.

    Attributes:
        reason: Why it is read in full. None if the audit continues from the previous run.
        earlier_id: The id of the replica that the previous run replayed, if the audit continues.
        start_offset: Earlier runs have checked everything below this offset.
        kept_offset: The rows below this offset have expired with their runs.
        log_start_offset: Retention has removed the batches below this offset.
        cleaned_offset: Below this offset, retention or the cleaner may have removed batches from the files.
        indexed_offset: Earlier runs have compared `.txnindex` with the markers below this offset.
        flushed_offset: The same after this run.
        gap_offset: Retention removed the batches from here to `gap_end_offset` before any run had read them.
        earlier_run_id: The last night that has read the same log, if its rows can be used.
        earlier_offset: After a full read, the rows of that night remain valid below this offset.
        counted_offset: Earlier nights of the series have had the markers below this offset.
    """

    reason: FullRead | None
    earlier_id: int | None = None
    start_offset: int = 0
    kept_offset: int = 0
    log_start_offset: int = 0
    cleaned_offset: int = 0
    indexed_offset: int = 0
    flushed_offset: int = 0
    gap_offset: int | None = None
    gap_end_offset: int = 0
    earlier_run_id: str | None = None
    earlier_offset: int | None = None
    counted_offset: int = 0


class Night(NamedTuple):
    """An incremental audit.

    Attributes:
        previous_run_id: The newest night from which it continues. A partition may continue from an older one.
        logs: By the id of the replayed replica.
        settings_hash: A hash of the settings on which the state depends.
        as_of_ms: The newest time that a broker wrote in any log.
        horizon_ms: The next run judges the transactions that began after this time once more, because their markers
            and commits may not all have been copied yet.
        kept_since_ms: The transactions that ended before this time have expired with their runs.
        waiting_nights: For so many nights, including this one, all transactions have stayed provisional because a
            partition of an application is missing. When it returns, they are counted with it.
    """

    previous_run_id: str | None
    logs: Mapping[int, NightLog]
    settings_hash: str
    as_of_ms: int
    horizon_ms: int
    kept_since_ms: int
    waiting_nights: int = 0

    def list_continued(self) -> dict[int, NightLog]:
        """Returns the logs that are not read in full."""
        return {key: log for key, log in self.logs.items() if log.reason is None}
