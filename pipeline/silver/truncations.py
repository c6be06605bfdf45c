"""Compares the logs of a run with the outlines that earlier runs have left. This reads no batch."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from pipeline.bronze.coverage.fetches.fetched_copies import summarise_fetch
from pipeline.bronze.coverage.files.clean_stops import group_into_logs
from pipeline.bronze.coverage.nights.log_outlines import (
    LogKey,
    LogOutline,
    OutlinedReplica,
    add_outline,
    choose_newest,
    outline_log,
)
from pipeline.bronze.inputs.fetch_notes import FetchedLog
from pipeline.bronze.inputs.inventory import LOG, UNKNOWN_CLUSTER, Replica
from pipeline.model.query import Query
from pipeline.replay.leader_epochs import find_divergence
from pipeline.silver.facts import Facts
from schemas.truncations import TruncationStatus

_REMEMBERED_MS = 365 * 86_400_000
"""A partition that no run has read for so long counts as deleted."""


class LostRange(NamedTuple):
    """An element of `silver.truncation.losses`."""

    first_offset: int
    last_offset: int
    record_count: int | None
    is_exact: bool
    is_certain: bool
    producer_ids: Sequence[int] = ()
    first_ms: int | None = None
    last_ms: int | None = None


class Truncation(NamedTuple):
    """A row of `silver.truncation`."""

    replica_id: int
    read_by: str
    status: str
    first_offset: int
    high_watermark: int
    replicated_offset: int
    earlier_epoch: int
    leader_epoch: int
    losses: list[LostRange]


TRUNCATIONS = Query(Truncation, "SELECT * FROM {truncation}", needs=("truncation",))


class Divergence(NamedTuple):
    """An earlier log, and a present one that shares no record with it from an offset on."""

    earlier: LogOutline
    present: OutlinedReplica
    offset: int
    status: TruncationStatus

    @property
    def lost_offsets(self) -> range:
        """Leaves out what retention or DeleteRecords may have taken first."""
        if self.status is not TruncationStatus.CONFIRMED:
            return range(0)
        start = max(self.offset, self.earlier.start_offset, self.present.outline.start_offset)
        return range(start, self.earlier.high_watermark)

    def to_row(self, losses: list[LostRange]) -> Truncation:
        return Truncation(
            replica_id=self.present.replica.replica_id,
            read_by=self.earlier.read_by,
            status=self.status.value,
            first_offset=self.offset,
            high_watermark=self.earlier.high_watermark,
            replicated_offset=self.earlier.replicated_offset,
            earlier_epoch=self.earlier.leader_epoch,
            leader_epoch=self.present.outline.leader_epoch,
            losses=losses,
        )


def compare_outlines(
    facts: Facts, run_id: str, known: Mapping[LogKey, list[LogOutline]]
) -> tuple[list[Divergence], list[LogOutline]]:
    """Returns the divergences, and the outlines for the next run.

    A confirmed truncation takes the earlier outline away, because from then on `gold.proof` has the loss.
    """
    times_ms = [log.read_until_ms or 0 for log in facts.replicas]
    copied_ms = summarise_fetch(facts.plan).get("fetched_ms") or max(times_ms, default=0)
    outlines = {
        key: [row for row in rows if (row.copied_ms or copied_ms) >= copied_ms - _REMEMBERED_MS]
        for key, rows in known.items()
    }
    divergences = []
    for present in _outline_partitions(facts, run_id, copied_ms):
        key = present.outline.key
        own = [
            Divergence(earlier, present, offset, _judge(facts, earlier, present, offset))
            for earlier in known.get(key, ())
            if (offset := find_divergence(earlier.epochs, present.outline.epochs)) is not None
        ]
        truncated = [row.earlier for row in own if row.status is TruncationStatus.CONFIRMED]
        outlines[key] = [row for row in known.get(key, ()) if row not in truncated]
        if len(truncated) == len(own):
            outlines[key] = add_outline(outlines[key], present.outline)
        if present.outline.topic_id is None:
            # A topic that was created again looks like an older copy, until its epochs overtake the former ones.
            outlines[key] = [present.outline]
        divergences += own
    return divergences, [row for rows in outlines.values() for row in rows]


def _outline_partitions(facts: Facts, run_id: str, copied_ms: int) -> list[OutlinedReplica]:
    plan = facts.plan
    folders = {folder.replica_id: folder for folder in plan.replicas}
    segments = group_into_logs(facts.segments)
    by_partition = defaultdict(list)
    for replica in facts.replicas:
        folder = folders[replica.replica_id]
        is_anonymous = replica.topic_id is None and plan.cluster_id == UNKNOWN_CLUSTER
        is_former_topic = replica.topic_id != facts.replayed_logs[replica.key].topic_id
        if folder.source != LOG or is_anonymous or is_former_topic:
            continue
        outline = outline_log(
            replica,
            segments[replica.replica_id],
            run_id=run_id,
            copied_ms=copied_ms,
            start_offset=facts.copied_logs[replica.replica_id].deleted_below,
            epoch_starts=_list_epoch_starts(folder, facts.get_fetched_log(replica)),
        )
        if outline:
            by_partition[outline.key].append(OutlinedReplica(replica, outline))
    return list(map(choose_newest, by_partition.values()))


def _list_epoch_starts(folder: Replica, fetched: FetchedLog | None) -> Sequence[tuple[int, int]]:
    """Returns what the broker itself said. Unlike the end of the files, that does not change if the copy is cut.

    A leader tells no end offset before its high watermark has reached the start of its epoch (KIP-207).
    """
    if fetched and fetched.end_offset is not None and fetched.leader_epoch >= 0:
        return [(fetched.leader_epoch, fetched.end_offset)]
    return folder.leader_epochs


def _judge(
    facts: Facts, earlier: LogOutline, present: OutlinedReplica, offset: int
) -> TruncationStatus:
    replica, outline = present
    if outline.leader_epoch <= earlier.leader_epoch:
        return TruncationStatus.OLDER_COPY
    # Once two leaders have acknowledged different records at one offset, it does not matter which replica shows it.
    if (
        outline.replicated_offset > offset
        and (replica.max_leader_epoch or 0) > earlier.leader_epoch
    ):
        return TruncationStatus.CONFIRMED
    # A copy of disks is dated by its last records, which the truncation may have taken.
    if facts.copied_logs[replica.replica_id].is_fetched and outline.copied_ms < earlier.copied_ms:
        return TruncationStatus.OLDER_COPY
    is_current = facts.replayed_logs[replica.key].is_current
    return TruncationStatus.CONFIRMED if is_current else TruncationStatus.UNCONFIRMED
