"""Chooses the replicas whose compacted parts can be compared, and the offsets that count."""

from collections.abc import Iterable, Iterator
from enum import Enum, auto
from itertools import pairwise, permutations
from operator import attrgetter
from typing import NamedTuple

from pipeline.bronze.coverage.files.clean_stops import get_end_offset, group_into_logs
from pipeline.bronze.coverage.files.segments import Segment
from pipeline.bronze.coverage.replicas.replica_facts import (
    ReplicaFacts,
    find_log_start,
    has_stood_still,
    is_unlisted,
)
from pipeline.bronze.inputs.inventory import EXPORT
from pipeline.model.grouping import group_rows
from pipeline.model.keys import PartitionKey
from pipeline.model.query import Query
from pipeline.model.text import plural
from pipeline.silver.facts import Facts, once_per_input
from schemas.codes import METADATA_TOPIC

LOGS = "replica_id bigint"
PAIRS = "replica_id bigint, other_id bigint, start_offset bigint, end_offset bigint"


class ComparisonObstacle(Enum):
    """Why the compacted part of a replica is not compared."""

    CONTINUED = auto()
    FLAWED_COPY = auto()


class ComparedLog(NamedTuple):
    """One replica.

    Attributes:
        end_offset: Its high watermark, as far as the log was copied.
        is_still: Nothing shows that the log grew during the copy. So its cleaner knew no record beyond the copied end.
    """

    replica: ReplicaFacts
    segments: list[Segment]
    start_offset: int
    end_offset: int
    is_stopped: bool
    is_still: bool
    obstacle: ComparisonObstacle | None

    def may_lack_file(self, after: int, until: int) -> bool:
        """Whether offsets are missing between two files. The cleaner leaves such gaps, and so does a poor copy."""
        return any(
            max(get_end_offset(before), after) < following.base_offset <= until
            for before, following in pairwise(self.segments)
        )

    def is_between_files(self, offset: int) -> bool:
        return any(
            get_end_offset(before) <= offset < following.base_offset
            for before, following in pairwise(self.segments)
        )


class LogPair(NamedTuple):
    """A replica that is checked, and another one of its partition. Each two replicas make two pairs."""

    own: ComparedLog
    other: ComparedLog

    @property
    def ids(self) -> tuple[int, int]:
        return self.own.replica.replica_id, self.other.replica.replica_id

    @property
    def partition_key(self) -> PartitionKey:
        return self.own.replica.key

    @property
    def start_offset(self) -> int:
        return max(log.start_offset for log in self)

    @property
    def end_offset(self) -> int:
        return min(log.end_offset for log in self)

    @property
    def compacted_offset(self) -> int:
        """From here on, both replicas have their complete history."""
        return max(log.replica.history_start_offset for log in self)

    @property
    def obstacle(self) -> ComparisonObstacle | None:
        return self.own.obstacle or self.other.obstacle

    @property
    def is_behind(self) -> bool:
        """Whether the other replica has removed batches that this one had not yet fetched when it was copied."""
        return self.own.replica.log_end_offset < self.other.replica.unbroken_offset

    @property
    def is_compacted(self) -> bool:
        return self.start_offset < min(self.compacted_offset, self.end_offset)

    @property
    def has_other_batches(self) -> bool:
        """Whether the digests of the compacted segments differ."""
        end = self.compacted_offset
        digests = {sum(row.digest for row in log.segments if row.base_offset < end) for log in self}
        return self.is_compacted and len(digests) > 1

    def to_row(self) -> tuple[int, int, int, int]:
        """Returns a row of `PAIRS`."""
        return *self.ids, self.start_offset, self.end_offset


class Overlap(NamedTuple):
    """The compacted offsets at which two replicas both have a batch. The offsets are those where it is another one."""

    replica_id: int
    other_id: int
    first_offset: int | None
    last_offset: int | None
    shares_batches: bool


_RECORD = "replica_id, base_offset, true, partition_leader_epoch, producer_id, producer_epoch, NULL"
_OVERLAPS = Query(
    Overlap,
    """SELECT replica_id, other_id, min(if(differs, base_offset, NULL)) AS first_offset,
        max(if(differs, base_offset, NULL)) AS last_offset, bool_or(NOT differs) AS shares_batches
    FROM {compared} GROUP BY ALL""",
    needs=("pairs",),
    inputs={"logs": LOGS, "pairs": PAIRS},
    views={
        "headers": f"""SELECT * FROM (
            SELECT replica_id, base_offset, false AS is_record, partition_leader_epoch, producer_id, producer_epoch,
                control_type
            FROM {{batch}}
            UNION ALL SELECT {_RECORD} FROM {{txn_state}} UNION ALL SELECT {_RECORD} FROM {{offset_commit}}
        ) WHERE :logs AND partition_leader_epoch >= 0""",
        "compared": """SELECT /*+ BROADCAST(pair), MERGE(other) */ pair.replica_id, other_id, own.base_offset, (
                own.partition_leader_epoch <> other.partition_leader_epoch OR own.producer_id <> other.producer_id
                OR own.producer_epoch <> other.producer_epoch OR own.control_type <> other.control_type
            ) IS TRUE AS differs
            FROM {headers} AS own JOIN {pairs} AS pair ON pair.replica_id = own.replica_id
                JOIN {headers} AS other ON other.replica_id = other_id AND other.base_offset = own.base_offset
                    AND other.is_record = own.is_record
            WHERE own.base_offset >= start_offset AND own.base_offset < end_offset""",
    },
)
"""The cleaner changes the checksum of a batch, but none of these fields."""


def name_brokers(replicas: Iterable[ReplicaFacts]) -> str:
    """Returns a text such as `broker 2` or `brokers 2 and 3`."""
    names = sorted({replica.broker_name for replica in replicas})
    return f"{plural(len(names), 'broker')} {' and '.join(names)}"


def list_log_ids(pairs: Iterable[LogPair]) -> list[tuple[int]]:
    """Returns the rows of `LOGS`."""
    return sorted({(replica_id,) for pair in pairs for replica_id in pair.ids})


@once_per_input
def pair_logs(facts: Facts) -> list[LogPair]:
    """Returns the pairs in which the cleaner or retention has removed something."""
    by_partition = group_rows(_describe_logs(facts), attrgetter("replica.key"))
    pairs = (LogPair(*logs) for peers in by_partition.values() for logs in permutations(peers, 2))
    return [pair for pair in pairs if pair.compacted_offset > 0]


def select_overlaps(facts: Facts, pairs: Iterable[LogPair]) -> list[Overlap]:
    """Compares the compacted part of each replica with that of the replayed one, unless their digests are equal."""
    unequal = [
        pair
        for pair in pairs
        if pair.other.replica.is_replayed and not pair.obstacle and pair.has_other_batches
    ]
    rows = [
        (*pair.ids, pair.start_offset, min(pair.compacted_offset, pair.own.end_offset))
        for pair in unequal
    ]
    return list(facts.select(_OVERLAPS, logs=list_log_ids(unequal), pairs=rows))


def _describe_logs(facts: Facts) -> Iterator[ComparedLog]:
    """Leaves out the folders of deleted topics, and those that their broker no longer uses."""
    segments = group_into_logs(facts.segments)
    folders = {folder.replica_id: folder for folder in facts.plan.replicas}
    for replica in sorted(facts.replicas, key=attrgetter("log_dir")):
        log = segments[replica.replica_id]
        replayed = facts.replayed_logs[replica.key]
        if not log or replica.topic == METADATA_TOPIC or replica.topic_id != replayed.topic_id:
            continue
        log_dir = facts.plan.log_dir_by_path[replica.log_dir]
        if is_unlisted(log_dir, replica.topic, replica.partition):
            continue
        folder = folders[replica.replica_id]
        is_unreadable = replica.is_damaged or replica.has_unread_records or folder.source == EXPORT
        has_overlap = any(segment.segment_id in facts.keep_from for segment in log)
        obstacle = None
        if facts.get_night_log(replica.replica_id).start_offset:
            obstacle = ComparisonObstacle.CONTINUED
        elif is_unreadable or has_overlap or folder.lost_segments or replica.is_end_missing:
            obstacle = ComparisonObstacle.FLAWED_COPY
        end_offset = replica.log_end_offset
        if replica.high_watermark is not None:
            end_offset = min(end_offset, replica.high_watermark)
        is_fetched = log_dir.fetch is not None
        yield ComparedLog(
            replica=replica,
            segments=log,
            start_offset=find_log_start(replica, log),
            end_offset=end_offset,
            is_stopped=log_dir.is_clean_shutdown,
            is_still=has_stood_still(facts.plan, replica)
            if is_fetched
            else not replica.may_end_early,
            obstacle=obstacle,
        )
