"""The files beside a log: where they have to agree with it, and how people repair them.

A broker rebuilds the indexes of a segment, and the producer state up to its end, if the `.index` is missing or the stop
was not clean. If it finds no snapshots after a clean stop, it starts without any producer. A test carries out each
advice on a real broker.

Source: `LogLoader.loadSegmentFiles`, `recoverSegment` and `recoverLog`, `UnifiedLog.rebuildProducerState`.
"""

from collections.abc import Iterator
from operator import attrgetter
from typing import NamedTuple

from pipeline.bronze.coverage.certainty_limits import find_altered_dirs
from pipeline.bronze.coverage.doubts import Doubt, DoubtKind, make_doubt
from pipeline.bronze.coverage.files.clean_stops import identify_broker
from pipeline.bronze.coverage.files.gaps import find_cleaned_topics
from pipeline.bronze.coverage.files.missing_pieces import AHEAD, END, MIXED
from pipeline.model.advice import Advice, Case, Step, format_option, make_command
from pipeline.silver.facts import Facts, once_per_input

_START_AND_REBUILD = Step("Start the broker. It rebuilds the files from the log.")
REBUILD_INDEXES = Advice(
    Step("Stop the broker."),
    Step(
        "Move the segment's .index, .timeindex and .txnindex out of the partition's folder. Never move the other "
        "two files without the .index, because the broker then leaves them empty."
    ),
    _START_AND_REBUILD,
)
REBUILD_TXN_INDEXES = Advice(
    Step("Stop the broker."),
    Step(
        "Move all .txnindex and all .index files out of the partition's folder. Never move only the .txnindex "
        "files, because consumers then get aborted records."
    ),
    _START_AND_REBUILD,
)
"""A transaction may span segments, and a wrong entry may be in the file of any of them."""
REPLAY_PRODUCERS = Advice(
    Step("Stop the broker."),
    Step(
        "Move all .snapshot and all .index files out of the partition's folder. Never move only the .snapshot "
        "files. After a clean shutdown, the broker would then forget all producers, show open transactions to "
        "consumers and accept duplicates."
    ),
    _START_AND_REBUILD,
)
REBUILD_LEADER_EPOCHS = Advice(
    Step("Stop the broker."),
    Step("Move leader-epoch-checkpoint and all .index files out of the partition's folder."),
    _START_AND_REBUILD,
)


class LogPlace(NamedTuple):
    """A replica, and the range in which its log and its sidecar files can be compared.

    Attributes:
        history_start_offset: Batches below this offset may have been removed.
        deleted_below: See `CopiedLog`.
        is_stopped: Its broker was stopped cleanly, so all its files show the same moment.
        recovery_point: Everything below this offset was flushed; None if it is unknown.
        is_cleaned: The log cleaner works on the topic. It replaces segments together with their sidecars.
        is_distrusted: Its broker was copied badly, so its checkpoints and its clean stop are ignored.
        indexed_offset: Earlier incremental audits have compared `.txnindex` with the markers below this offset.
    """

    copy: int
    topic: str
    partition: int
    broker_id: int | None
    history_start_offset: int
    deleted_below: int
    log_end_offset: int
    is_stopped: bool
    recovery_point: int | None
    is_cleaned: bool
    is_distrusted: bool = False
    indexed_offset: int = 0

    @property
    def name(self) -> str:
        """The name of its partition."""
        return f"{self.topic}-{self.partition}"

    def is_settled(self, offset: int) -> bool:
        """Whether log and sidecars have to agree there: a clean stop, or flushed and never replaced."""
        if self.is_stopped:
            return True
        return (
            self.recovery_point is not None and offset < self.recovery_point and not self.is_cleaned
        )


@once_per_input
def find_log_places(facts: Facts) -> dict[int, LogPlace]:
    """Returns the `LogPlace` of each replica id. Log directories with altered files are left out."""
    plan = facts.plan
    segments = facts.segments
    altered = find_altered_dirs(plan, facts.unreadable)
    topic_of = {replica.replica_id: (replica.copy, replica.topic) for replica in plan.replicas}
    cleaned = find_cleaned_topics(plan, topic_of, segments)
    brokers = {log_dir.path: identify_broker(log_dir) for log_dir in plan.log_dirs}
    # If one log of a broker is cut short, its other files may be cut too, or come from an earlier copy.
    badly_copied = {
        brokers[piece.log_dir_path]
        for piece in facts.missing_pieces
        if piece.is_certain and piece.kind in (END, AHEAD, MIXED)
    }
    # The same holds if a segment is left over that the cleaner did not replace.
    with_leftovers = {segment.replica_id for segment in segments if segment.is_superseded}
    badly_copied |= {
        brokers[replica.log_dir]
        for replica in facts.replicas
        if replica.replica_id in with_leftovers and (replica.copy, replica.topic) not in cleaned
    }
    places = {}
    for replica in facts.replicas:
        if replica.log_dir in altered:
            continue
        log_dir = plan.log_dir_by_path[replica.log_dir]
        is_reliable = brokers[replica.log_dir] not in badly_copied
        recovery_point = log_dir.recovery_points.get((replica.topic, replica.partition))
        places[replica.replica_id] = LogPlace(
            copy=replica.copy,
            topic=replica.topic,
            partition=replica.partition,
            broker_id=replica.broker_id,
            history_start_offset=replica.history_start_offset,
            deleted_below=facts.copied_logs[replica.replica_id].deleted_below,
            log_end_offset=replica.log_end_offset,
            is_stopped=log_dir.is_clean_shutdown and is_reliable,
            recovery_point=recovery_point if is_reliable else None,
            is_cleaned=(replica.copy, replica.topic) in cleaned,
            # Without checkpoints, as in a dump text, no sidecar would have counted anyway.
            is_distrusted=log_dir.has_checkpoints and not is_reliable,
            indexed_offset=facts.get_night_log(replica.replica_id).indexed_offset,
        )
    return places


def advise_fetching_again(topic: str) -> Advice:
    """Says how a broker replaces its damaged log."""
    return Advice(
        Step("Check whether another broker has an in-sync replica of the partition:"),
        make_command("kafka-topics.sh", "--describe", format_option("--topic", topic)),
        Case("If Isr lists another broker, go to the next step."),
        Case(
            "If it does not, stop here and change nothing. A broker that starts without the .index or without "
            ".kafka_cleanshutdown truncates the log at the damage."
        ),
        Step(
            "Stop the broker with the damaged file, and move the partition's folder out of the log directory."
        ),
        Step(
            "Start the broker. It fetches the partition again. Keep the old folder until Isr lists this broker too."
        ),
    )


def describe_distrusted(facts: Facts) -> Iterator[str]:
    """Names the brokers whose sidecars were not judged. A cut log is no doubt if another replica is whole."""
    brokers = {place.broker_id for place in find_log_places(facts).values() if place.is_distrusted}
    if names := sorted("without an id" if broker is None else str(broker) for broker in brokers):
        yield (
            f"the indexes and snapshots of broker {', '.join(names)}, because one of its logs is cut short or the "
            "files of two copies are mixed (copy the broker again into an empty folder)"
        )


def describe_leftovers(facts: Facts) -> Iterator[Doubt]:
    """Names one leftover segment of each log directory, if the broker's sidecars are distrusted because of it."""
    leftovers = [segment for segment in facts.segments if segment.is_superseded]
    places = find_log_places(facts) if leftovers else {}
    firsts: dict[str, tuple[str, LogPlace]] = {}
    for segment in sorted(leftovers, key=attrgetter("file")):
        place = places.get(segment.replica_id)
        if place is not None and place.is_distrusted and not place.is_cleaned:
            firsts.setdefault(
                facts.replica_by_id[segment.replica_id].log_dir, (segment.file, place)
            )
    for file, place in firsts.values():
        message = (
            f"{file} may be left over from an earlier copy, so the indexes and snapshots of its broker were "
            "not checked. Copy the broker again into an empty folder"
        )
        yield make_doubt(DoubtKind.LEFTOVER_SEGMENT, message, place.topic, place.partition)
