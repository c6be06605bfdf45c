"""Finds the logs that a later step cannot read again for `deep` or `gate.records`.

Such a log is treated like one that was copied without payloads, and the run gets a doubt, so that it cannot pass.
"""

from collections.abc import Collection, Iterator
from dataclasses import replace

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind
from pipeline.bronze.ingest.shares import divide_tasks
from pipeline.bronze.ingest.tasks import list_tasks
from pipeline.report.words import join_some
from pipeline.run.steps.handover import Origin
from pipeline.run.steps.run_state import hide_private_parts
from pipeline.settings.patterns import fits
from pipeline.silver.run import ActiveRun
from pipeline.spark.tasks import SparkTasks
from pipeline.storage.files import open_input
from pipeline.wire.header import HEADER
from schemas.codes import INTERNAL_TOPICS

KEEP_INPUT = (
    "Keep the input unchanged until {step} has finished, because that step reads the records."
)
_NO_PATHS = (
    "A later step cannot read the records again if the run is redacted, if it fetched from a cluster "
    "without --payloads, or if the address of the input contains credentials. Use the command audit, "
    "which does everything in one step."
)


def describe_needs(run: ActiveRun) -> list[str]:
    """Says after `ingest` or `replay` what the remaining steps need of the input."""
    if not run.config.compares_payloads and not (run.config.deep and run.config.stage == "ingest"):
        return []
    if not all(
        file.path for file in hide_private_parts(run.plan, is_redacted=run.config.redact).files
    ):
        return [
            f"This run cannot pass, because deep, by, where, upserts and gate.records need the contents of "
            f"records. {_NO_PATHS}"
        ]
    last_step = "detect" if run.config.compares_payloads else "replay"
    return [KEEP_INPUT.format(step=last_step)]


def find_lost_logs(run: ActiveRun, topics: Collection[str]) -> tuple[int, ...]:
    """Returns the replayed replicas of some user topics of which a segment is gone or has changed since the ingest.

    Executors look at the files, because they are the ones that will read them.
    """
    wanted = _select_replica_ids(run, topics)
    logs = [file for file in run.plan.files if file.kind == "log" and file.replica_id in wanted]
    lost = {file.replica_id for file in logs if not file.path}
    if readable := tuple(file for file in logs if file.path):
        first_crcs = {segment.segment_id: segment.first_crc for segment in run.ingested.segments}
        first_crcs |= {row.segment_id: None for row in run.ingested.unreadable if not row.position}
        shares = [
            [
                (task.replica_id, task.path, task.size, first_crcs.get(task.segment_id))
                for task in share
            ]
            for share in divide_tasks(run.spark, list_tasks(replace(run.plan, files=readable)))
        ]
        lost.update(*SparkTasks(run.spark).map(_find_changed, shares))
    return tuple(sorted(lost))


def _select_replica_ids(run: ActiveRun, topics: Collection[str]) -> set[int]:
    """Returns the replayed replicas with payloads of the user topics that fit some patterns."""
    with_payloads = {replica.replica_id for replica in run.plan.replicas if replica.has_payloads}
    return with_payloads & {
        replica.replica_id
        for replica in run.replicas
        if replica.is_replayed
        and replica.topic not in INTERNAL_TOPICS
        and any(fits(replica.topic, pattern) for pattern in topics)
    }


def _find_changed(segments: list[tuple[int, str, int, int | None]]) -> set[int]:
    return {
        replica_id
        for replica_id, path, size, first_crc in segments
        if not _is_unchanged(path, size, first_crc)
    }


def _is_unchanged(path: str, size: int, first_crc: int | None) -> bool:
    """Compares the size, and the checksum of the first batch. Its place in the header depends on the format."""
    try:
        with open_input(path) as file:
            head = file.read_at(0, HEADER.size)
            checksum = b"" if first_crc is None else (first_crc % 2**32).to_bytes(4, "big")
            return file.size == size and checksum in head
    except OSError:
        return False


def hide_payloads(run: ActiveRun, replica_ids: Collection[int]) -> ActiveRun:
    """Returns the run as if some replicas had been copied without payloads."""
    if not replica_ids:
        return run
    lost = set(replica_ids)
    replicas = tuple(
        replace(replica, has_payloads=False) if replica.replica_id in lost else replica
        for replica in run.plan.replicas
    )
    return run._replace(plan=replace(run.plan, replicas=replicas))


def list_lost_logs(run: ActiveRun, origin: Origin) -> Iterator[Doubt]:
    """Yields a doubt for each check that had to leave out logs."""
    for check, replica_ids in (
        ("deep: true", set(origin.lost_for_deep)),
        ("gate.records", set(origin.lost_for_rules)),
    ):
        if not replica_ids:
            continue
        logs = {(log.topic, log.partition) for log in run.replicas if log.replica_id in replica_ids}
        has_paths = all(file.path for file in run.plan.files if file.replica_id in replica_ids)
        cause = (
            "Their files were removed or changed after ingest. Keep the input until detect has finished."
            if has_paths
            else _NO_PATHS
        )
        names = join_some([f"{topic}-{partition}" for topic, partition in sorted(logs)])
        message = f"{check} did not check the records of {names}. {cause}"
        yield Doubt(DoubtKind.NOT_READ_AGAIN, message, frozenset(logs))
