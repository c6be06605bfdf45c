"""Describes the records that an earlier run has read, and that a later leader lacks."""

from collections.abc import Iterator, Sequence

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind, make_doubt
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.detect.replicas.classes import TRUNCATED_LOG
from pipeline.detect.replicas.elections import Elections, UncleanElection
from pipeline.model.advice import Advice, Step
from pipeline.model.affected_range import AffectedRange
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import Finding, Place
from pipeline.model.text import format_count, format_offsets, format_utc, format_value, plural
from pipeline.silver.facts import Facts
from pipeline.silver.truncations import TRUNCATIONS, LostRange, Truncation
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from schemas.gold import Effect
from schemas.truncations import TruncationStatus

_PRODUCERS_NAMED = 3
_FIND_CAUSE = Step(
    "Look in the logs of the controller and the brokers for an unclean leader election, or for a crash in which a "
    "broker lost data. Check unclean.leader.election.enable, min.insync.replicas and the replication factor."
)
_INTERNAL_STEPS = {
    OFFSETS_TOPIC: Step(
        "Check the offsets of the groups that this partition stores. A group whose last commits are lost processes "
        "records again when it next starts or rebalances. Never write to this topic yourself."
    ),
    TXN_TOPIC: Step(
        "The coordinator may have forgotten transactions and fences. Check the other findings of this run for "
        "transactions that hang or are torn. Never write to this topic yourself."
    ),
}


def list_losses(facts: Facts) -> list[Truncation]:
    """Returns the truncations that have taken records."""
    return [row for row in facts.select(TRUNCATIONS) if row.losses]


def find_truncated_logs(facts: Facts, elections: Elections) -> Iterator[Finding]:
    """Yields a finding for each truncation that has taken records."""
    for row in list_losses(facts):
        epochs = range(row.earlier_epoch + 1, row.leader_epoch + 1)
        of_partition = elections.get(facts.replica_by_id[row.replica_id].key, ())
        causes = (election for election in of_partition if election.state.leader_epoch in epochs)
        yield _describe(facts, row, next(causes, None))


def list_unconfirmed(facts: Facts) -> Iterator[Doubt]:
    """Yields a doubt for each loss that only a replica shows which may be out of sync."""
    for row in sorted(facts.select(TRUNCATIONS)):
        if row.status == TruncationStatus.UNCONFIRMED and row.first_offset < row.high_watermark:
            log = facts.replica_by_id[row.replica_id]
            offsets = format_offsets([(row.first_offset, row.high_watermark - 1)])
            message = (
                f"{log.topic}-{log.partition} may have lost {offsets}, which run {row.read_by} has read. Broker "
                f"{format_value(log.broker_id)} has a newer leader epoch there, but may be out of sync. Audit the "
                "running cluster, or a copy of all brokers"
            )
            yield make_doubt(DoubtKind.MAY_BE_TRUNCATED, message, log.topic, log.partition)


def _describe(facts: Facts, row: Truncation, election: UncleanElection | None) -> Finding:
    log = facts.replica_by_id[row.replica_id]
    first_offset = row.losses[0].first_offset
    last_offset = max(loss.last_offset for loss in row.losses)
    certain = [loss for loss in row.losses if loss.is_certain]
    was_replicated = (certain or row.losses)[0].first_offset < row.replicated_offset
    assumes = [
        *Assumption.SAME_TOPIC.unless(log.topic_id is not None),
        *Assumption.WAS_BELOW_HIGH_WATERMARK.unless(was_replicated or election is not None),
        *Assumption.OFFSETS_WERE_RECORDS.unless(bool(certain)),
    ]
    count = sum(loss.record_count or 0 for loss in row.losses)
    is_counted = all(loss.is_exact for loss in row.losses)
    records = "acknowledged records"
    if count:
        records = ("" if is_counted else "at least ") + format_count(count, "acknowledged record")
    places = [Place(log.topic, log.partition, row.first_offset, "where a later leader continued")]
    return Finding(
        copy=log.copy,
        label=TRUNCATED_LOG.name,
        title=f"Partition {log.topic}-{log.partition} {'may have' if assumes else 'has'} lost {records} at "
        f"{format_offsets([(first_offset, last_offset)])}, because its log was truncated",
        explanation=" ".join(_explain(facts, row, election)),
        advice=_advise(log, row),
        assumes=assumes,
        refuted_by="a present leader that has the same records at these offsets",
        places=[*places, election.place] if election else places,
        ranges=[
            AffectedRange(
                log.topic,
                log.partition,
                loss.first_offset,
                loss.last_offset,
                Effect.LOST,
                record_count=loss.record_count,
                is_exact=loss.is_exact,
                is_readable=False,
            )
            for loss in row.losses
        ],
        topic=log.topic,
        partition=log.partition,
        first_offset=first_offset,
        last_offset=last_offset,
        leader_change_offset=row.first_offset,
        record_count=count if is_counted else None,
    )


def _explain(facts: Facts, row: Truncation, election: UncleanElection | None) -> Iterator[str]:
    log = facts.replica_by_id[row.replica_id]
    yield (
        f"Run {row.read_by} read the log up to offset {row.high_watermark - 1}, in leader epoch {row.earlier_epoch}. "
        f"In leader epoch {row.leader_epoch}, broker {format_value(log.broker_id)} has none of those batches from "
        f"offset {row.first_offset} on."
    )
    if election:
        yield f"Between these two leader epochs, {election.describe()}."
    yield from _describe_records(row.losses)
    copied = facts.copied_logs[row.replica_id]
    if copied.complete_from > 0 and row.first_offset <= copied.complete_from:
        yield "The loss may begin earlier, where the log is now deleted, compacted or not copied."
    yield "Any records that the former leader accepted after that run are gone too, and no run has seen them."


def _describe_records(losses: Sequence[LostRange]) -> Iterator[str]:
    if ids := sorted({producer_id for loss in losses for producer_id in loss.producer_ids}):
        names = ", ".join(map(str, ids[:_PRODUCERS_NAMED]))
        others = " and others" if ids[_PRODUCERS_NAMED:] else ""
        yield f"The loss includes records of {plural(len(ids), 'producer')} {names}{others}."
    if times_ms := [ms for loss in losses for ms in (loss.first_ms, loss.last_ms) if ms]:
        yield f"The known timestamps are from {format_utc(min(times_ms))} to {format_utc(max(times_ms))}."
    if any(loss.record_count is None for loss in losses):
        yield "Some offsets are not counted, because their transaction was still open or no kept run has their rows."


def _advise(log: ReplicaFacts, row: Truncation) -> Advice:
    name = f"{log.topic}-{log.partition}"
    warning = (
        f"The offsets of {name} from {row.first_offset} on now belong to other records, or will be given to new "
        "ones. Do not read or send these offsets again to get the lost records back."
    )
    if step := _INTERNAL_STEPS.get(log.topic):
        return Advice(warning, step, _FIND_CAUSE)
    return Advice(
        warning,
        Step(
            f"If a broker with the former log has not run since, save its folder {name} before it starts. As a "
            "follower, it truncates the records. Also keep any earlier copy that has payloads.",
            saves_records=True,
        ),
        Step(
            "Get the lost records from those files, or from the system that produced them. Send only those again "
            "that were not aborted, and that the producer has not already sent again. Send each only once, even if "
            "another finding names it too. Consumers that read them before the truncation will get them twice."
        ),
        Step(
            f"Check each consumer and job that had read offset {row.first_offset} before the truncation. Unless it "
            "went back, it skips the new records below its position. A table that identifies rows by their offsets "
            "can take the new records for duplicates."
        ),
        _FIND_CAUSE,
    )
