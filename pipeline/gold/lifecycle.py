"""Decides whether a finding of an earlier run is resolved. It is only if this run shows its end.

Most faults stay in the log: a duplicate remains a duplicate. If this run does not report one, it is "not seen", because
its history was removed or its evidence was not copied. Only states can end: a hanging transaction, a missing marker, a
pending offset or a stuck coordinator.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from functools import cache
from operator import attrgetter
from typing import NamedTuple

from pipeline.coverage.night import MAX_AGE_MS
from pipeline.detect import BY_CODE
from pipeline.detect.common.detector import Ending
from pipeline.model.finding import Finding
from pipeline.model.query import Query
from pipeline.replay.log_coverage import PartitionCoverage
from pipeline.silver.facts import Facts, group_rows
from pipeline.silver.producers.open_at_snapshot import read_producer_states
from schemas.codes import INTERNAL_TOPICS


class _Resolved(NamedTuple):
    finding_id: str


_FINDINGS = (
    "finding_id string, topic string, partition int, producer_id bigint, transactional_id string, group_id string, "
    "first_offset bigint"
)
_get_columns = attrgetter(*(column.split()[0] for column in _FINDINGS.split(",")))


def find_resolved(
    facts: Facts, attempts: Mapping[str, str | None], previous: list[Finding]
) -> set[str]:
    """Finds the ids of the earlier findings whose end this run shows, by the `Ending` of their detector."""
    resolved: set[str] = set()
    for code, findings in group_rows(previous, attrgetter("code")).items():
        ending = BY_CODE[code].ending if attempts.get(code, "unknown detector") is None else None
        if ending is not None:
            waiting = (
                _get_columns(finding)
                for finding in findings
                if ending.label in (None, finding.label)
            )
            resolved.update(
                row.finding_id for row in facts.select(_build_query(ending), findings=waiting)
            )
            if ending.is_open_transaction:
                resolved.update(_find_ended_and_deleted(facts, findings))
    return resolved | set(_find_consequences(previous, resolved))


def find_lasting(
    facts: Facts, previous: list[Finding], findings: list[Finding]
) -> Iterator[Finding]:
    """Yields the earlier findings that stay open in an incremental audit, although its rows no longer show them."""
    if (night := facts.night) is None:
        return
    get_place = attrgetter("code", "topic", "partition", "first_offset")
    ids = {finding.finding_id for finding in findings}
    # The same batch or marker may be described in another way now.
    places = {get_place(finding) for finding in findings if finding.first_offset is not None}
    for finding in previous:
        if (
            finding.status == "not_seen"
            or finding.finding_id in ids
            or get_place(finding) in places
        ):
            continue
        place = (
            BY_CODE[finding.code].locate_lasting(facts, finding)
            if finding.code in BY_CODE
            else None
        )
        if place is None or place.offset is None or place.partition is None:
            continue
        replica = facts.replayed_logs.get((finding.copy, place.topic, place.partition))
        log = replica and night.logs[replica.replica_id]
        is_too_old = (finding.last_timestamp_ms or night.as_of_ms) < night.as_of_ms - MAX_AGE_MS
        is_expired = is_too_old and place.topic in INTERNAL_TOPICS
        if log and log.reason is None and place.offset >= log.cleaned_offset and not is_expired:
            yield finding


def _find_ended_and_deleted(facts: Facts, findings: list[Finding]) -> Iterator[str]:
    """Yields the transactions that began before their partition's history, and that its brokers do not hold open."""
    states = read_producer_states(facts)
    logs: dict[tuple[str | None, int | None], list[PartitionCoverage]] = defaultdict(list)
    for key, log in facts.coverage.partitions.items():
        logs[key[1:]].append(log._replace(state=states.get(key, log.state)))
    for finding in findings:
        offset = finding.first_offset or 0
        if any(
            log.state
            and offset < min(log.history_start_offset, log.state.offset)
            and not log.state.holds_open(offset)
            and (log.is_current or log.visit)
            for log in logs.get((finding.topic, finding.partition), ())
        ):
            yield finding.finding_id


def _find_consequences(previous: list[Finding], resolved: set[str]) -> Iterator[str]:
    """Yields the states that ended with their cause, such as an offset commit that was pending in a transaction."""
    causes = group_rows(
        (finding for finding in previous if finding.finding_id in resolved),
        attrgetter("code", "producer_id"),
    )
    for finding in previous:
        detector = BY_CODE.get(finding.code)
        if detector and detector.ending and (rule := detector.caused_by):
            candidates = causes[rule.code, finding.producer_id]
            if any(rule.explains(cause, finding) for cause in candidates):
                yield finding.finding_id


@cache
def _build_query(ending: Ending) -> Query[_Resolved]:
    return Query(
        _Resolved,
        f"""SELECT /*+ BROADCAST(finding) */ DISTINCT finding_id
        FROM (SELECT * FROM {{{ending.table.name}}} WHERE {ending.is_ended}) AS ended
            JOIN {{findings}} AS finding USING ({", ".join(ending.key)})
        WHERE ended.{ending.offset} {">" if ending.is_later else "="} finding.first_offset""",
        needs=("findings", ending.table.name),
        inputs={"findings": _FINDINGS},
    )
