"""Plants one fault into a copy of a real recording. `PLANTS` names each fault and the recording that suits it."""

from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from tests.planting import (
    in_contents,
    in_coordinator,
    in_data,
    in_files,
    in_formats,
    in_gaps,
    in_health,
    in_markers,
    in_metadata,
    in_offsets,
    in_replicas,
    in_sidecars,
)
from tests.planting.copied import CopiedLogs
from tests.planting.expected import Planted

OLD, NEW = "02-happy-path-3.9-tv0", "01-happy-path-4.1-tv2"
REPLICATED = "14a-three-brokers-failover-4.1-tv2"


class Plant(NamedTuple):
    """A fault and the recording to plant it into."""

    edit: Callable[[CopiedLogs], Planted]
    recording: str


_OLD = (
    in_data.orphan_producer, in_data.pinned, in_data.not_in_transaction, in_data.owner_not_copied,
    in_data.epoch_mismatch, in_data.prepare_stuck, in_data.past_deadline, in_data.snapshot_only,
    in_data.last_epoch, in_data.lost_commit, in_markers.split,
    in_data.exact_duplicate, in_data.overlapping_duplicate, in_data.after_fence, in_data.shared_marker,
    in_markers.stale_coordinator, in_markers.partition_not_added, in_markers.swallowed, in_markers.after_completion,
    in_markers.missing, in_markers.unexpected, in_markers.manual_abort, in_markers.duplicate,
    in_markers.torn, in_markers.wrong_outcome, in_markers.other_clock, in_markers.ambiguous,
    in_coordinator.illegal_transition, in_coordinator.partition_set_shrank,
    in_coordinator.epoch_rule, in_coordinator.impossible_state, in_coordinator.wrong_partition,
    in_coordinator.producer_id_shared, in_coordinator.timeout_changed,
    in_coordinator.prepare_with_all_markers, in_offsets.regressed, in_offsets.blocked,
    in_offsets.mixed, in_offsets.beyond_end, in_offsets.no_group, in_offsets.bypass,
    in_offsets.race_regression, in_offsets.healed, in_offsets.early_answer, in_offsets.window,
    in_offsets.deleted_at_join, in_gaps.lost_batch,
    in_files.crc, in_files.torn_tail, in_files.zero_tail, in_files.zeroed_block,
    in_files.unreadable, in_files.segment_overlap, in_files.gap_between_segments,
    in_sidecars.index_mismatch, in_sidecars.timeindex_mismatch, in_sidecars.snapshot_mismatch,
    in_sidecars.leader_epoch_mismatch, in_sidecars.aborted_exposed, in_sidecars.committed_hidden,
    in_sidecars.index_wrong, in_sidecars.index_misplaced,
    in_health.timed_out, in_health.long_running, in_health.near_timeout, in_health.slow_markers, in_health.storm,
    in_health.epoch_burn, in_health.id_reuse_race, in_health.unbounded_ids, in_health.idle_expired,
    in_health.timeout_above_max, in_health.interleaved_producers,
    *in_gaps.CAUSES,
    in_coordinator.forgotten_producer_id,
    in_contents.new_epoch, in_contents.resent, in_contents.resent_without_id, in_contents.repeated,
    in_formats.transaction_version, in_formats.broker_version, in_formats.group_coordinator,
)  # fmt: skip
_NEW = (
    in_data.epoch_regressed, in_markers.late_copy, in_markers.decided_by_next, in_markers.wrong_epoch,
    in_markers.early_completion, in_coordinator.double_epoch_bump, in_markers.vanished,
)  # fmt: skip
_REPLICATED = (
    in_replicas.same_offset_other_bytes, in_replicas.lost_tail, in_replicas.uncommitted_tail,
    in_replicas.other_incarnation, in_metadata.unclean_election, in_metadata.overlapping_block,
    in_replicas.missed_marker, in_replicas.records_on_one_replica,
)  # fmt: skip

PLANTS: dict[str, Plant] = {
    edit.__name__: Plant(edit, recording)
    for recording, edits in ((OLD, _OLD), (NEW, _NEW), (REPLICATED, _REPLICATED))
    for edit in edits
}
QUICK_PLANTS = {
    "hanging_transaction": "orphan_producer", "duplicate_batch": "exact_duplicate", "zombie_write": "after_fence",
    "write_outside_transaction": "partition_not_added", "marker_audit": "torn", "mixed_epochs": "shared_marker",
    "coordinator_state": "illegal_transition", "committed_offset": "regressed", "offset_race": "bypass",
    "sequence_gap": "lost_batch", "visibility": "aborted_exposed", "lso_pinned": "pinned",
    "slow_transaction": "timed_out", "fencing_storm": "storm", "content_duplicate": "resent",
    "replica_divergence": "same_offset_other_bytes", "producer_id_block": "overlapping_block", "damaged_log": "crc",
    "id_hygiene": "idle_expired", "manual_abort": "manual_abort", "version_inferred": "transaction_version",
}  # fmt: skip
"""The fault that `make test` plants for each detector."""


def plant(name: str, source: Path, target: Path) -> Planted:
    """Copies a recording's `logs` folder to `target`, plants a fault, and returns what an audit has to find."""
    return PLANTS[name].edit(CopiedLogs(source, target))
