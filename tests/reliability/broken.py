"""Breaks one rule for a whole pytest run: `-p tests.reliability.broken`, with AUDIT_BREAK set to its name.

It changes a piece of a module's source while the driver imports it. No file changes.
"""

import os
import sys
from importlib.machinery import SourceFileLoader
from importlib.util import spec_from_file_location
from pathlib import Path
from typing import NamedTuple

_PIPELINE = Path(__file__).parents[2] / "pipeline"


class Break(NamedTuple):
    """In `path` below `pipeline`, the text `right` becomes `wrong`. The test `guard` below `tests` must then fail."""

    path: str
    right: str
    wrong: str
    guard: str

    @property
    def file(self) -> Path:
        return _PIPELINE / self.path


def _planted(name: str) -> str:
    return f"detect/test_plants.py::test_a_planted_fault[{name}]"


OF_DETECTORS = {
    "application_offsets": Break(
        "applications/by_count/application_offsets.py",
        "if surplus and not is_output_compared(",
        "if surplus and is_output_compared(",
        "applications/by_count/test_output_without_offsets.py",
    ),
    "committed_offset": Break(
        "detect/committed_offset.py",
        "if history.is_beyond_end)",
        "if not history.is_beyond_end)",
        "detect/test_committed_offset.py",
    ),
    "consumer_history": Break(
        "applications/by_position/consumer_history.py",
        "if row.kind in WAIT_KINDS]",
        "if False]",
        "applications/by_position/test_consumer_history.py",
    ),
    "content_duplicate": Break(
        "detect/content_duplicate.py",
        "row.repeat.later.offset) not in proven",
        "row.repeat.later.offset) in proven",
        _planted("resent"),
    ),
    "coordinator_state": Break(
        "detect/coordinator_state.py",
        "if label == DOUBLE_EPOCH_BUMP.name and (",
        "if label != DOUBLE_EPOCH_BUMP.name or (",
        _planted("illegal_transition"),
    ),
    "damaged_log": Break(
        "detect/damaged_log.py",
        "is_leftover = is_stray and offset < place.log_end_offset",
        "is_leftover = False",
        "bronze/inputs/test_ordinary_copies.py::test_a_snapshot_of_a_deleted_topic",
    ),
    "declared_application": Break(
        "applications/by_count/declared_application.py",
        "if deviation.behaviour is None:",
        "if deviation.behaviour is not None:",
        "applications/by_count/test_faulty_services.py::test_alarms_and_doubts[loss_and_duplicate_on_both_sides_of_a_reset]",
    ),
    "delivery": Break(
        "applications/by_id/account/pipelines/judgement.py",
        "if not log.is_intact:",
        "if False:",
        "applications/by_id/pipelines/test_excused_records.py::test_a_damaged_output_proves_no_loss",
    ),
    "duplicate_batch": Break(
        "detect/duplicate_batch.py",
        "for row in uncommitted if not row.is_open}",
        "for row in uncommitted if False}",
        "detect/test_duplicates.py",
    ),
    "fencing_storm": Break(
        "detect/fencing_storm.py",
        "if len(burst) >= limits.storm_fences:",
        "if len(burst) >= 10 * limits.storm_fences:",
        _planted("storm"),
    ),
    "hanging_transaction": Break(
        "detect/hanging_transaction.py",
        "(UNUSUAL_TXNS) if is_reported(txn)]",
        "(UNUSUAL_TXNS) if not is_reported(txn)]",
        _planted("orphan_producer"),
    ),
    "id_hygiene": Break(
        "detect/id_hygiene.py",
        "AND `offset` > expiry_offset",
        "AND `offset` = expiry_offset",
        _planted("idle_expired"),
    ),
    "lso_pinned": Break(
        "detect/lso_pinned.py",
        "if txn.is_open and txn.first_offset is not None",
        "if txn.is_open and txn.first_offset is None",
        _planted("pinned"),
    ),
    "manual_abort": Break(
        "detect/manual_abort.py",
        "txn.reason_code != Reason.SURPLUS_ABORT",
        "txn.reason_code == Reason.SURPLUS_ABORT",
        _planted("manual_abort"),
    ),
    "marker_audit": Break(
        "detect/marker_audit.py",
        "and txn.reason_code != Reason.SKIPPED:",
        "and txn.reason_code == Reason.SKIPPED:",
        _planted("torn"),
    ),
    "mixed_epochs": Break(
        "detect/mixed_epochs.py",
        "if txn.judgement not in HANGING]",
        "if txn.judgement in HANGING]",
        _planted("shared_marker"),
    ),
    "offset_race": Break(
        "detect/offsets/race_signs.py",
        "commit.is_transactional and bool(commit.previous_is_transactional)",
        "commit.is_transactional",
        "detect/test_offset_race_rules.py",
    ),
    "producer_id_block": Break(
        "detect/producer_id_block.py",
        "is not None and first <= highest:",
        "is not None and first > highest:",
        _planted("overlapping_block"),
    ),
    "replica_divergence": Break(
        "detect/replica_divergence.py",
        "_classify(facts, _select_differences(facts, pairs))",
        "_classify(facts, [])",
        _planted("same_offset_other_bytes"),
    ),
    "sequence_gap": Break(
        "detect/sequence_gap.py",
        "if content is not GapContent.ABORTED:",
        "if content is GapContent.ABORTED:",
        _planted("lost_batch"),
    ),
    "served_offset": Break(
        "detect/served_offset.py",
        "if differences := find_differences(facts):",
        "if differences := find_differences(facts)[1:]:",
        "fetch/test_served_offsets.py",
    ),
    "slow_transaction": Break(
        "detect/slow_transaction.py",
        "if not is_waiting_long and not any(",
        "if not is_waiting_long or not any(",
        _planted("timed_out"),
    ),
    "spark_checkpoint": Break(
        "applications/by_position/spark_checkpoint.py",
        "by_status[JobStatus.BEYOND_END] + by_status[JobStatus.RECREATED]",
        "by_status[JobStatus.RECREATED]",
        "applications/by_position/test_spark_jobs.py",
    ),
    "streams_state": Break(
        "applications/streams/streams_state.py",
        "describe_changelogs(changelogs, stores)",
        "describe_changelogs(changelogs, [])",
        "applications/streams/test_streams_state.py",
    ),
    "version_inferred": Break(
        "detect/version_inferred.py",
        "yield _describe_transactions(of_copy, of_clusters.get(copy))",
        "pass",
        _planted("transaction_version"),
    ),
    "visibility": Break(
        "detect/visibility.py",
        "(facts) if remnant.is_proven]",
        "(facts) if not remnant.is_proven]",
        "detect/test_compacted_records.py",
    ),
    "write_outside_transaction": Break(
        "detect/write_outside_transaction.py",
        "if txn.outside is None:",
        "if txn.outside != 'swallowed':",
        _planted("partition_not_added"),
    ),
    "zombie_write": Break(
        "detect/zombie_write.py",
        "if kind == STALE_MARKER else",
        "if kind != STALE_MARKER else",
        _planted("after_fence"),
    ),
}
OF_EXCUSES = {
    "removed": Break(
        "applications/by_id/account/accounting.py",
        "return self.missing_count - self.allowance.excused_count",
        "return self.missing_count",
        "applications/by_id/pipelines/test_accounting.py",
    ),
    "older_than_its_topic": Break(
        "applications/by_id/account/sends/moments.py",
        "min(created_ms - entry.max_delay - behind_ms, first_arrived_ms)",
        "first_arrived_ms",
        "applications/by_id/sends/test_excused_sends.py",
    ),
    "still_to_arrive": Break(
        "applications/by_id/account/sends/judgement.py",
        "open_copies > 0 OR offset >= replicated_end",
        "offset >= replicated_end",
        "applications/by_id/sends/test_send_cases.py",
    ),
    "spelled_otherwise": Break(
        "applications/by_id/account/pipelines/judgement.py",
        "if total.is_respelled:",
        "if False:",
        "applications/by_id/pipelines/test_excused_records.py::test_another_spelling_proves_nothing_and_does_not_pass",
    ),
}
"""One for each row of the table in `accounting.py`."""
BREAKS = OF_DETECTORS | OF_EXCUSES


class _BrokenModule(SourceFileLoader):
    """Finds and loads one module, and neither reads nor writes its bytecode."""

    def __init__(self, broken: Break) -> None:
        name = "pipeline." + broken.path.removesuffix(".py").replace("/", ".")
        super().__init__(name, str(broken.file))
        self._source = broken.file.read_text().replace(broken.right, broken.wrong)

    def find_spec(self, name, *_):
        return spec_from_file_location(name, self.path, loader=self) if name == self.name else None

    def get_code(self, _name):
        return compile(self._source, self.path, "exec")


if chosen := os.environ.get("AUDIT_BREAK"):
    sys.meta_path.insert(0, _BrokenModule(BREAKS[chosen]))
