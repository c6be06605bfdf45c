"""Says when a copy began, and checks the clock of the machine that made it against the brokers' clocks."""

from collections.abc import Sequence

from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.inputs.inventory import Plan
from pipeline.bronze.inputs.manifest import find_copy_started_ms
from pipeline.replay.log_coverage import MAX_PAUSE_MS
from schemas.codes import INTERNAL_TOPICS


def date_copy(plan: Plan, replicas: Sequence[ReplicaFacts]) -> int | None:
    """Returns the time of the manifests, unless the logs suggest that it is ahead of the brokers.

    If the coordinators wrote during a fetch, their newest records should not be older than its start. If they are,
    a marker that was written just after its log was read could look long overdue. Then only this is certain: the fetch
    had not yet ended when the newest record was written.
    """
    manifests = [log_dir.manifest for log_dir in plan.log_dirs]
    started_ms = find_copy_started_ms(manifests)
    newest_ms = max((replica.read_until_ms or 0 for replica in replicas), default=0)
    if started_ms is None or not newest_ms or newest_ms + MAX_PAUSE_MS >= started_ms:
        return started_ms
    if not any(_has_coordinator_written(plan, replica) for replica in replicas):
        return started_ms
    finished_ms = max(manifest.finished_ms or 0 for manifest in manifests if manifest)
    return newest_ms - max(finished_ms - started_ms, 0)


def _has_coordinator_written(plan: Plan, replica: ReplicaFacts) -> bool:
    notes = plan.log_dir_by_path[replica.log_dir].fetch
    if notes is None or replica.topic not in INTERNAL_TOPICS:
        return False
    fetched = notes.get_log(replica.topic, replica.partition)
    return fetched is not None and fetched.has_grown
