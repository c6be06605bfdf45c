"""What the detectors cannot check even in a healthy input. Unlike a doubt, a limit lets a run pass."""

from enum import StrEnum


class Limit(StrEnum):
    """The keys of `not_checked` in a summary. `pipeline.report.limit_text` says what each of them counts."""

    REMOVED_HISTORY = "removed_history"
    OLD_MARKERS = "old_markers"
    UNTYPED_MARKERS = "untyped_markers"
    FOREIGN_LINES = "foreign_lines"
    NEW_MARKERS = "new_markers"
    MARKERS_WITHOUT_COORDINATOR = "markers_without_coordinator"
    LOG_ENDS = "log_ends"
    STALE_REPLICAS = "stale_replicas"
    ASSUMED_IN_SYNC = "assumed_in_sync"
    UNASKED_COORDINATORS = "unasked_coordinators"
    UNCOMPARED_OFFSETS = "uncompared_offsets"
    POSSIBLE_SKIPS = "possible_skips"
    WITHOUT_IDEMPOTENCE = "without_idempotence"
    OTHER_REPEATS = "other_repeats"
    LATE_WRITES = "late_writes"
    SEQUENCE_RESTARTS = "sequence_restarts"
    UNORDERED_EPOCHS = "unordered_epochs"
    TRANSACTION_INDEXES = "transaction_indexes"
    SERVED_ABORTS = "served_aborts"
    EARLIER_SERVED_ABORTS = "earlier_served_aborts"
    EARLIER_BATCHES = "earlier_batches"
    EARLIER_NIGHTS = "earlier_nights"
