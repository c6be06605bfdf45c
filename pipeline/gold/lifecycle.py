"""Decides whether a finding of an earlier run is resolved. It is only if this run shows its end.

Most faults stay in the log: a duplicate remains a duplicate. If this run does not report one, it is "not seen", because
its history was removed or its evidence was not copied. Only states can end: a hanging transaction, a missing marker, a
pending offset or a stuck coordinator.
"""

from __future__ import annotations

from collections.abc import Mapping
from operator import itemgetter

from pipeline.detect import BY_CODE
from pipeline.detect.common.detector import Ending
from pipeline.silver.facts import Facts, Row, group_rows
from pipeline.silver.joins import Query


def find_resolved(
    facts: Facts, attempts: Mapping[str, str | None], previous: list[Row]
) -> set[str]:
    """Finds the ids of the earlier findings whose end this run shows, by the `Ending` of their detector."""
    resolved: set[str] = set()
    for code, findings in group_rows(previous, "code").items():
        ending = BY_CODE[code].ending if attempts.get(code, "unknown detector") is None else None
        if ending is None:
            continue
        if ending.is_later:
            resolved.update(_find_followed(facts, ending, findings))
            continue
        waiting = group_rows(
            (finding for finding in findings if ending.label in (None, finding["class"])),
            *ending.key,
            "first_offset",
        )
        offsets = {key[-1] for key in waiting} - {None}
        for row in facts.read_rows(ending.table, (), ending.is_ended, **{ending.offset: offsets}):
            key = itemgetter(*ending.key, ending.offset)(row)
            resolved.update(finding["finding_id"] for finding in waiting[key])
    return resolved


def _find_followed(facts: Facts, ending: Ending, findings: list[Row]) -> list[str]:
    """Returns the ids of the findings that any later row ends."""
    only = {name: {finding[name] for finding in findings} - {None} for name in ending.key}
    query = Query(ending.table, (*ending.key, ending.offset), ending.is_ended, only)
    waiting = group_rows(findings, *ending.key)
    return [
        finding["finding_id"]
        for row in facts.summarise(query, ending.key, max=[ending.offset])
        for finding in waiting[itemgetter(*ending.key)(row)]
        if finding["first_offset"] < row[f"{ending.offset}_max"]
    ]
