"""A row of `silver.delivery`, as its stage writes it and its detector reads it."""

from collections.abc import Sequence
from typing import NamedTuple


class AbortedOutput(NamedTuple):
    """An element of `aborted_outputs`: the outputs of lost records that one ABORT marker has ended."""

    first_input_offset: int
    last_input_offset: int
    record_count: int
    topic: str
    partition: int
    first_offset: int
    last_offset: int
    marker_offset: int
    producer_id: int
    transactional_id: str | None
    causes: list[str]
    txn_timeout_ms: int | None

    @property
    def writer(self) -> str:
        return self.transactional_id or f"producer {self.producer_id}"


class ComparedRange(NamedTuple):
    """An element of `compared_ranges`. It ends just before `end_offset`."""

    start_offset: int
    end_offset: int


class Delivery(NamedTuple):
    """`schemas.delivery` explains the fields."""

    group_id: str
    output: str
    declaration: str
    is_table: bool
    copied_ms: int
    topic: str | None = None
    partition: int | None = None
    topic_id: str | None = None
    table_version: int | None = None
    start_offset: int | None = None
    compared_offset: int | None = None
    due_offset: int | None = None
    position: int | None = None
    position_ms: int | None = None
    end_offset: int | None = None
    waiting_since_ms: int | None = None
    is_wait_proven: bool | None = None
    query_id: str | None = None
    restart_offset: int | None = None
    arrived_count: int | None = None
    pending_count: int | None = None
    lost_count: int | None = None
    repeated_count: int | None = None
    unexpected_count: int | None = None
    aborted_count: int | None = None
    unchecked_count: int | None = None
    obstacle: str | None = None
    obstacle_text: str | None = None
    removed_count: int | None = None
    dropped_count: int | None = None
    table_versions: Sequence[int | None] | None = None
    table_written_ms: int | None = None
    decided_start_offset: int | None = None
    decided_end_offset: int | None = None
    decided_versions: Sequence[int | None] | None = None
    has_only_records: bool | None = None
    has_merged_updates: bool | None = None
    topic_generation: int | None = None
    former_position: int | None = None
    former_versions: Sequence[int | None] | None = None
    former_written_ms: int | None = None
    skipped_end_offset: int | None = None
    shared_end_offset: int | None = None
    older_rows_removed: int | None = None
    older_rows_operations: str | None = None
    is_older_removal_proven: bool | None = None
    table_ids: Sequence[str | None] | None = None
    table_generation: int | None = None
    former_table_record_count: int | None = None
    former_names: Sequence[str] | None = None
    is_log_unread: bool | None = None
    cause_version: int | None = None
    covered_offset: int | None = None
    readable_count: int | None = None
    input_arrived_count: int | None = None
    input_missing_count: int | None = None
    input_pending_count: int | None = None
    input_dead_letter_count: int | None = None
    input_before_start_count: int | None = None
    input_excluded_count: int | None = None
    input_replaced_count: int | None = None
    input_earlier_count: int | None = None
    input_dropped_count: int | None = None
    input_unchecked_count: int | None = None
    input_unacknowledged_count: int | None = None
    output_matched_count: int | None = None
    output_surplus_count: int | None = None
    output_earlier_count: int | None = None
    output_unmatched_count: int | None = None
    output_unchecked_count: int | None = None
    are_updates_checked: bool | None = None
    unmatched_dead_letter_count: int | None = None
    expired_letter_count: int | None = None
    expired_letters_end_offset: int | None = None
    truncate_offset: int | None = None
    first_partition_count: int | None = None
    has_shared_ids: bool | None = None
    compared_ranges: list[ComparedRange] | None = None
    aborted_outputs: list[AbortedOutput] | None = None
    is_producer: bool | None = None
    decided_start_ms: int | None = None
    decided_end_ms: int | None = None
    settled_start_ms: int | None = None
    settled_row_count: int | None = None
    settled_acknowledged_count: int | None = None
    misdated_until_ms: int | None = None
    checked_since_ms: int | None = None
    awaited_count: int | None = None
    first_awaited_offset: int | None = None
    last_awaited_offset: int | None = None
    partly_awaited_count: int | None = None
    shared_ids_end_offset: int | None = None
    excused_count: int | None = None
    excused_end_offset: int | None = None
    candidate_count: int | None = None
    undecided_output_count: int | None = None
    spare_output_count: int | None = None
    follows_replaced_run: bool | None = None
    source_end_ms: int | None = None
    after_source_count: int | None = None
    has_other_writers: bool | None = None
    followed_start_offset: int | None = None
    changed_count: int | None = None
    confirmed_fields: Sequence[str] | None = None

    @property
    def has_losses(self) -> bool:
        """The candidates of a loss stay open while any lacks its output, even if they no longer prove a number."""
        return bool(self.lost_count or self.candidate_count)

    @property
    def has_faults(self) -> bool:
        surplus = self.repeated_count or self.unexpected_count or self.aborted_count
        return bool(self.lost_count or self.removed_count or self.changed_count or surplus)

    @property
    def has_awaited(self) -> bool:
        return bool(self.awaited_count or self.waiting_since_ms)

    @property
    def has_result(self) -> bool:
        """Whether this run or an earlier one has decided about a record."""
        return bool(self.arrived_count or self.dropped_count or self.has_faults)

    @property
    def unexplained_row_count(self) -> int:
        """The rows without a record that are no finding, because the table may reach further than the copy."""
        return (self.output_unmatched_count or 0) if self.unexpected_count is None else 0
