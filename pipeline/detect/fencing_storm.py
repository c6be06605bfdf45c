"""`fencing_storm`: a transactional id is fenced again and again, or is running out of producer epochs.

Promise: Only one instance at a time uses a transactional id. A new instance fences the old one (KIP-98, KIP-360; Kafka:
`TransactionCoordinator.handleInitProducerId`).

Rule: The audit counts a fence when an InitProducerId request aborts an open transaction. A producer sends that request
when it calls `initTransactions`, and an administrator's tool can send it too.
* `storm`: One id has at least `health.storm_fences` fences within `health.storm_window_ms`.
* `id_reuse_race`: One id has at least `health.reuse_fences` fences within `health.reuse_window_ms`, as when two
  instances share the id. It is major and unproven if two Flink jobs seem to share a prefix, so that fenced records may
  be lost. For that, a subtask must commit a checkpoint's id again, and within that window either do so with a later
  one, or go on and be fenced that often. Pooled ids do not show this. It is also unproven if no transaction is
  aborted, but members of a group take turns with the id: that often, a member returns to it with a new epoch, after
  another member has committed other partitions with it.
* `epoch_burn`: An id uses up epochs without running transactions in them. At the observed rate, it reaches the last
  epoch, 32767, within `health.forecast_days`.

Normal: A rolling restart, or a deployment that restarts every instance a few times, causes a few fences. InitProducerId
is not a fence if no transaction is open. Flink with pooled ids sends it before each transaction. One new epoch for each
transaction is also normal, as under transaction.version 2.

Refuted by: Logs of the application that show one restart after another, and never two instances at once.
"""

# Tests: `tests/detect/test_health_rules.py`, `tests/applications/by_count/test_shared_prefix.py`,
# `tests/detect/test_plants.py`.

from collections.abc import Collection, Iterator
from dataclasses import replace
from typing import NamedTuple

from pipeline.detect.common.applications import select_applications
from pipeline.detect.common.declarations import format_limits
from pipeline.detect.common.detector import (
    ClassLifecycle,
    ClassReport,
    Detector,
    DetectorLifecycle,
    DetectorReport,
    FindingClass,
    Lifetime,
    Need,
)
from pipeline.detect.fences.epoch_bumps import BUMP, EpochBump, find_burst
from pipeline.detect.fences.shared_id import SHARED_IDS, SharedId
from pipeline.detect.fences.shared_prefix import SharedPrefix, find_shared_prefixes
from pipeline.model.advice import Advice, Case, Step
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import MAJOR, MINOR, PROVEN, Finding, Place
from pipeline.model.premises import Premise
from pipeline.model.query import Query, format_list
from pipeline.model.text import format_count, format_span
from pipeline.replay.application import FLINK_SINK_ID, Framework, IdentifiedApplication
from pipeline.replay.coordinator.transaction_state import COMPLETE, MAX_EPOCH
from pipeline.settings.sections import Health
from pipeline.silver.facts import Facts
from pipeline.silver.times import DAY_MS
from pipeline.silver.totals import NEW_EPOCH_CAUSES, STEP_TOTALS
from schemas.codes import TXN_TOPIC

CODE = "fencing_storm"
_SECOND_INSTANCE = "two instances may share it"
STORM = FindingClass(
    CODE,
    "storm",
    (MINOR,),
    PROVEN,
    "InitProducerId requests aborted many transactions of one id in a short time.",
    rests_on=(Premise.PARTITION_NAME,),
    advice=Advice(
        Step("Check whether the application restarts in a loop."),
        Step(
            "Check whether two deployments use the same transactional.id. In Kafka Streams, compare their "
            "application.id."
        ),
    ),
    report=ClassReport(second_instance=_SECOND_INSTANCE),
)
EPOCH_BURN = FindingClass(
    CODE,
    "epoch_burn",
    (MINOR,),
    PROVEN,
    "The id will soon run out of producer epochs.",
    rests_on=(Premise.LOG_END, Premise.PARTITION_NAME),
    advice=Advice(
        "No records are lost when the epochs run out, because the id then gets a new producer id.",
        Step("Find out what calls initTransactions so often."),
        Step("Make sure that no old instance is still running when the epochs run out."),
    ),
    lifecycle=ClassLifecycle(lifetime=Lifetime.RUN),
)
ID_REUSE_RACE = FindingClass(
    CODE,
    "id_reuse_race",
    (MINOR, MAJOR),
    PROVEN,
    "InitProducerId requests fenced producers of one id in quick succession, as when two instances share the id.",
    rests_on=(Premise.PARTITION_NAME,),
    advice=Advice(
        Step("Check whether two instances or threads use this transactional.id at the same time."),
        Step(
            "If they do, and they process different partitions, give each its own id, which stays the same "
            "after a restart. Keep an id that belongs to an input partition or a task: it has to move between "
            "instances, because that fences the former owner."
        ),
    ),
    report=ClassReport(second_instance=_SECOND_INSTANCE),
)
CLASSES = (STORM, EPOCH_BURN, ID_REUSE_RACE)

_POSSIBLE_CAUSES = (
    "The logs do not show who sent the requests. Several instances may share the id, one instance "
    "may restart repeatedly, or a tool may fence the id."
)
SEPARATE_PREFIXES = Advice(
    "If two Flink jobs or sinks share a transactional id prefix, they abort each other's transactions. Records of a "
    "finished checkpoint are then lost, because Flink does not write them again.",
    Step("Check whether two Flink jobs or sinks use this transactionalIdPrefix."),
    Case(
        "Only one does, or the application is not Flink: skip the other steps, and keep the prefix."
    ),
    Step(
        "Stop each of these jobs with a savepoint. Do not change a prefix before that has succeeded: open "
        "transactions of the old prefix would block consumers until their timeout."
    ),
    Step("Give each job and each sink its own prefix, and start the jobs from their savepoints."),
    Step(
        "Compare each job's input with what a read_committed consumer gets, and send only the missing records again. "
        "If a job has logged a failed commit, give that line to show --from."
    ),
)
IF_FLINK = (
    "The id looks like that of a Flink sink. If two jobs or sinks share its prefix, the aborted records may be lost. "
    "In that case, first stop each job with a savepoint, and then give each sink its own transactionalIdPrefix. A "
    "single job that recovers writes these records again, and must keep its prefix."
)
_EPOCHS_FOR_A_RATE = 100
_NAMED_BUMPS = 5


class _FencedId(NamedTuple):
    copy: int
    transactional_id: str
    fences: list[EpochBump]


_FENCED_IDS = Query(
    _FencedId,
    f"""SELECT * FROM (
        SELECT copy, transactional_id, sort_array(collect_list({BUMP})) AS fences FROM {{coordinator_step}}
        WHERE cause = 'fence' AND append_ms IS NOT NULL GROUP BY copy, transactional_id
    ) WHERE size(filter(fences, (fence, number) ->
        try_subtract(fence.append_ms, get(fences, try_cast(number - :storm_gaps AS int)).append_ms) <= :storm_ms
        OR try_subtract(fence.append_ms, get(fences, try_cast(number - :reuse_gaps AS int)).append_ms) <= :reuse_ms
    )) > 0""",
    needs=("coordinator_step",),
)
"""The ids with a burst of fences. Each restart of a healthy application may fence all its ids once."""


class _Burn(NamedTuple):
    """The epochs that the newest producer id of an id used up without a transaction."""

    copy: int
    transactional_id: str
    epoch_count: int
    earliest: list[EpochBump]
    latest: EpochBump


_BURNS = Query(
    _Burn,
    f"""SELECT * FROM (
        SELECT *, row_number() OVER (PARTITION BY copy, transactional_id ORDER BY latest DESC) AS age FROM (
            SELECT copy, transactional_id, sum(greatest(producer_epoch - previous_producer_epoch, 0)) AS epoch_count,
                slice(sort_array(collect_list({BUMP})), 1, {_NAMED_BUMPS}) AS earliest, max({BUMP}) AS latest
            FROM {{coordinator_step}}
            WHERE cause IN {format_list(NEW_EPOCH_CAUSES)} AND append_ms IS NOT NULL
                -- One epoch for each transaction is intended under version 2, and if InitProducerId precedes each.
                AND transaction_version < 2 AND (previous_state IN {format_list(COMPLETE)}) IS NOT TRUE
            GROUP BY copy, transactional_id, producer_id
        )
    ) WHERE age = 1 AND epoch_count >= {_EPOCHS_FOR_A_RATE}""",
    needs=("coordinator_step",),
)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields one finding for each transactional id and class, and one for each shared prefix."""
    limits = facts.config.health
    by_cause = [totals for totals in facts.select(STEP_TOTALS) if totals.cause in NEW_EPOCH_CAUSES]
    fence_count = max(
        (totals.step_count for totals in by_cause if totals.cause == "fence"), default=0
    )
    if fence_count:
        yield from map(_describe_shared_prefix, find_shared_prefixes(facts))
    has_fences = fence_count >= min(limits.storm_fences, limits.reuse_fences)
    fenced = list(_find_fenced_ids(facts)) if has_fences else []
    yield from fenced
    if any(row.cause == "init_again" and row.step_count >= limits.reuse_fences for row in by_cause):
        reported = {(row.copy, row.transactional_id) for row in fenced if row.is_of(ID_REUSE_RACE)}
        yield from _find_shared_ids(facts, reported)
    if sum(totals.epoch_count for totals in by_cause) >= _EPOCHS_FOR_A_RATE:
        burns = list(facts.select(_BURNS))
        applications = select_applications(facts, burns)
        for burn in burns:
            yield from _forecast_burn(burn, applications[burn.copy, burn.transactional_id], limits)


def _find_fenced_ids(facts: Facts) -> Iterator[Finding]:
    limits = facts.config.health
    rows = facts.select(
        _FENCED_IDS,
        storm_gaps=limits.storm_fences - 1,
        storm_ms=limits.storm_window_ms,
        reuse_gaps=limits.reuse_fences - 1,
        reuse_ms=limits.reuse_window_ms,
    )
    fenced_ids = list(rows)
    applications = select_applications(facts, fenced_ids)
    for fenced in fenced_ids:
        application = applications[fenced.copy, fenced.transactional_id]
        for finding in _find_storms(fenced, application, limits):
            if application.framework is Framework.FLINK:
                usual_advice = DETECTOR.get_class(finding.label).advice or Advice()
                yield replace(finding, advice=Advice(IF_FLINK, usual_advice))
            else:
                yield finding


def _get_prefix(transactional_id: str | None) -> str | None:
    match = FLINK_SINK_ID.fullmatch(transactional_id or "")
    return match["application"] if match else None


def _describe_shared_prefix(shared: SharedPrefix) -> Finding:
    sign = shared.first_sign
    aborted = shared.aborted
    aborted_count = sum(part.record_count for part in aborted)
    records = format_count(aborted_count, "aborted record")
    # The finding lasts as long as its first place, so the newest records come first.
    places = [
        Place(part.topic, part.partition, part.first_offset, "first record of a fenced transaction")
        for part in reversed(aborted[-_NAMED_BUMPS:])
    ]
    places.append(
        Place(TXN_TOPIC, sign.coordinator_partition, sign.prepare_offset, "second commit of the id")
    )
    return Finding(
        copy=sign.copy,
        label=ID_REUSE_RACE.name,
        severity=MAJOR,
        title=f"Two jobs seem to share the transactional id prefix {sign.prefix}, so up to {records} may be lost",
        explanation=f"The ids look like those of a Flink sink, which commits each id once and in order. But "
        f"{sign.transactional_id} committed a second time, and later checkpoints went on. Around that time, "
        f"InitProducerId requests fenced open transactions of this prefix, which left {records}. The logs do not "
        "show which of them were written again.",
        advice=SEPARATE_PREFIXES,
        assumes=[Assumption.CHECKPOINT_HELD_RECORDS],
        places=places,
        extent=aborted_count,
        ranges=[part.to_range() for part in aborted],
        topic=aborted[0].topic,
        transactional_id=sign.transactional_id,
        first_timestamp_ms=aborted[0].first_ms,
        last_timestamp_ms=max(part.last_ms for part in aborted),
    )


def _find_storms(
    fenced: _FencedId, application: IdentifiedApplication, limits: Health
) -> Iterator[Finding]:
    name = fenced.transactional_id
    call = f"An InitProducerId request for {name} in application {application}"
    burst, rate = find_burst(fenced.fences, limits.storm_window_ms)
    if len(burst) >= limits.storm_fences:
        yield _describe(
            fenced,
            burst,
            burst[-1],
            label=STORM.name,
            title=f"Transactional id {name} was fenced {rate}",
            explanation=f"{call} aborted an open transaction {rate}. {_POSSIBLE_CAUSES}",
        )
    burst, rate = find_burst(fenced.fences, limits.reuse_window_ms)
    if len(burst) >= limits.reuse_fences:
        yield _describe(
            fenced,
            burst,
            burst[-1],
            label=ID_REUSE_RACE.name,
            title=f"Two instances may share transactional id {name}, because it was fenced {rate}",
            explanation=f"{call} aborted an open transaction {rate}. {_POSSIBLE_CAUSES}",
        )


def _find_shared_ids(
    facts: Facts, reported: Collection[tuple[int, str | None]]
) -> Iterator[Finding]:
    limits = facts.config.health
    for shared in facts.select(SHARED_IDS, return_count=limits.reuse_fences):
        name = shared.transactional_id
        burst, rate = find_burst(shared.returns, limits.reuse_window_ms)
        if len(burst) < limits.reuse_fences or (shared.copy, name) in reported:
            continue
        finding = _describe(
            shared,
            burst,
            burst[-1],
            label=ID_REUSE_RACE.name,
            title=f"Several members of group {shared.group_id} seem to share transactional id {name}",
            explanation=f"The id commits in turn for the partitions of different members, and an InitProducerId "
            f"request comes before each turn. A member that had already used the id came back to it {rate}. These "
            "requests aborted no transaction. But each one fences the producer before it, which fails at its next "
            "send.",
        )
        yield replace(finding, assumes=[Assumption.MEMBERS_KEEP_PRODUCERS])


def _forecast_burn(
    burn: _Burn, application: IdentifiedApplication, limits: Health
) -> Iterator[Finding]:
    """Reports an id whose newest producer id will soon reach the last epoch."""
    name = burn.transactional_id
    producer_epoch = burn.latest.producer_epoch
    span_ms = burn.latest.append_ms - burn.earliest[0].append_ms
    days = (MAX_EPOCH - producer_epoch) * max(span_ms, 1) / burn.epoch_count / DAY_MS
    if days <= limits.forecast_days:
        time_left = format_span(days * DAY_MS)
        yield _describe(
            burn,
            burn.earliest,
            burn.latest,
            label=EPOCH_BURN.name,
            title=f"At its current rate, transactional id {name} runs out of producer epochs within {time_left}",
            explanation=f"Transactional id {name} in application {application} used "
            f"{format_count(burn.epoch_count, 'epoch')} within {format_span(span_ms)}, and is now at epoch "
            f"{producer_epoch}. At that rate, it reaches epoch {MAX_EPOCH} in {time_left}. The coordinator "
            "then gives it a new producer id, and instances with the old producer id are no longer fenced.",
        )


def _describe(
    subject: _FencedId | _Burn | SharedId,
    earliest: list[EpochBump],
    latest: EpochBump,
    *,
    label: str,
    title: str,
    explanation: str,
) -> Finding:
    return Finding(
        copy=subject.copy,
        label=label,
        title=title,
        explanation=explanation,
        places=[
            Place(TXN_TOPIC, bump.coordinator_partition, bump.offset, "InitProducerId")
            for bump in earliest[:_NAMED_BUMPS]
        ],
        topic=TXN_TOPIC,
        partition=earliest[0].coordinator_partition,
        producer_id=latest.producer_id,
        producer_epoch=latest.producer_epoch,
        transactional_id=subject.transactional_id,
        first_timestamp_ms=earliest[0].append_ms,
        last_timestamp_ms=latest.append_ms,
    )


DETECTOR = Detector(
    CODE,
    (Need.TRANSACTION_STATE,),
    find,
    classes=CLASSES,
    refuted_by="logs of the application that show one restart after another, and never two instances at once",
    is_about_health=True,
    lifecycle=DetectorLifecycle(get_declaration=format_limits),
    # Flink takes a new id for each checkpoint, so one fault shows in many ids.
    report=DetectorReport(
        get_cause_key=lambda finding: (
            None
            if finding.application or finding.is_of(EPOCH_BURN)
            else _get_prefix(finding.transactional_id)
        )
    ),
)
