"""Runs the detectors, gives findings their ids, evidence and status, and writes them."""

from __future__ import annotations

import hashlib
import json
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import reduce
from operator import attrgetter, methodcaller
from typing import Any

import pyarrow as pa

from pipeline.coverage import certainty_limits
from pipeline.detect import DETECTORS, get_detector
from pipeline.detect.common.detector import Detector
from pipeline.detect.common.elections import find_unclean_elections
from pipeline.detect.common.finding import Finding as DetectorFinding
from pipeline.model.text import sanitise
from pipeline.replay import known_defects
from pipeline.settings.patterns import fits
from pipeline.settings.sections import Selection
from pipeline.silver import broker_versions
from pipeline.silver.broker_versions import Proven
from pipeline.silver.facts import Facts
from pipeline.silver.joins import Query
from schemas import bronze, gold
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

Finding = dict[str, Any]
Positions = dict[tuple[int, str, int, int], set[tuple[int | None, str | None, int | None]]]
"""(copy, topic, partition, offset) -> the broker, file and byte position in each replica that holds it."""
_EVIDENCE = ("broker", "file", "position", "offset", "what")
_EVIDENCE_TABLES = (
    (bronze.BATCH, None),
    (bronze.TXN_STATE, TXN_TOPIC),
    (bronze.OFFSET_COMMIT, OFFSETS_TOPIC),
)
_ID_FIELDS = (
    "code",
    "class",
    "topic",
    "partition",
    "producer_id",
    "first_offset",
    "transactional_id",
    "group_id",
)
_TEXTS = tuple(column.name for column in gold.FINDING.columns if column.type == "string")


def compute_finding_id(finding: Finding) -> str:
    """Hashes what the fault is. The id does not depend on broker, segment, certainty or last offset."""
    left_out = get_detector(finding["code"]).not_in_id
    fields = [name for name in _ID_FIELDS if name not in left_out]
    text = json.dumps([finding[name] for name in fields], separators=(",", ":"))
    return hashlib.sha256(text.encode()).hexdigest()


def detect(facts: Facts, attempted: dict[str, str | None]) -> list[Finding]:
    """Runs each detector for which `attempted` holds no reason against it. The findings have no status yet."""
    rows = [
        row
        for detector in DETECTORS
        if attempted.get(detector.code) is None
        for row in run_detector(detector, facts)
    ]
    _name_elections(facts, rows)
    positions = _locate_evidence(facts, rows)
    ceilings = certainty_limits.max_certainty_by_copy(facts.plan)
    get_version = broker_versions.find_proven(facts)
    by_id: dict[str, list[Finding]] = defaultdict(list)
    for row in _sort_newest_first(facts, rows):
        row["advice"] = complete_advice(row, get_version)
        finding = _finish(row, positions)
        finding["certainty"] = certainty_limits.cap_certainty(
            finding["certainty"], ceilings.get(row["copy"])
        )
        by_id[finding["finding_id"]].append(finding)
    return sort_by_severity([reduce(_merge, same) for same in by_id.values()])


def run_detector(detector: Detector, facts: Facts) -> Iterator[Finding]:
    """Yields the findings of one detector as rows of `gold.finding`, with their `copy` and `places`."""
    return _build_rows(detector, detector.find(facts))


def complete_finding(code: str, found: DetectorFinding, broker: int) -> Finding:
    """Returns the row of `gold.finding` for a finding whose evidence is a broker's answer instead of a file."""
    (row,) = _build_rows(get_detector(code), [found])
    places = (
        (found.copy, place.topic, place.partition, place.offset or 0) for place in found.places
    )
    return _finish(row, {place: {(broker, None, None)} for place in places})


def _build_rows(detector: Detector, found: Iterable[DetectorFinding]) -> Iterator[Finding]:
    nulls = dict.fromkeys(gold.FINDING.names)
    ratings = {
        label: {"severity": severity, "certainty": certainty}
        for (severity, certainty), labels in detector.classes.items()
        for label in labels
    }
    for finding in found:
        yield {
            **nulls,
            "code": detector.code,
            "class": finding.label,
            "advice": detector.advice.get(finding.label),
            "refuted_by": detector.refuted_by,
            **ratings.get(finding.label, {}),
            **finding.columns,
            "copy": finding.copy,
            "places": finding.places,
        }


def _name_elections(facts: Facts, rows: list[Finding]) -> None:
    """Begins the advice with an unclean election that can have caused the finding."""
    elections = find_unclean_elections(facts)
    for row in rows:
        if row["class"] in get_detector(row["code"]).after_lost_tail:
            for election in elections.get((row["copy"], row["topic"], row["partition"]), ()):
                if election.may_explain(row["last_timestamp_ms"] or row["first_timestamp_ms"]):
                    cause = f"Probable cause: {election.describe()}, so what it had not fetched is lost."
                    row["advice"] = f"{cause} {row['advice']}"
                    break


def _sort_newest_first(facts: Facts, rows: list[Finding]) -> list[Finding]:
    """Puts the findings of the newest copy first, so that a fault in several copies is described as last seen.

    Stored rows have no order, so the texts decide within one copy.
    """
    until: dict[int, int] = defaultdict(int)
    for replica in facts.replicas:
        until[replica.copy] = max(until[replica.copy], replica.read_until_ms or 0)

    def rank(row: Finding) -> tuple[Any, ...]:
        return -until[row["copy"]], -row["copy"], row["title"], row["explanation"]

    return sorted(rows, key=rank)


def complete_advice(row: Finding, get_version: Proven) -> str:
    """Returns the advice with the known causes that the brokers may have had at the time of the finding."""
    issues = get_detector(row["code"]).kafka_issues.get(row["class"], ())
    version = get_version(row["copy"], row["last_timestamp_ms"] or row["first_timestamp_ms"])
    return known_defects.add_known_causes(row["advice"], issues, version)


def _locate_evidence(facts: Facts, rows: list[Finding]) -> Positions:
    offsets = defaultdict(set)
    for row in rows:
        for place in row["places"]:
            offsets[row["copy"], place.topic, place.partition].add(place.offset)
    get_partition = attrgetter("copy", "topic", "partition")
    files = {segment["segment_id"]: sanitise(segment["file"]) for segment in facts.segments}
    positions: Positions = defaultdict(set)
    key = ["replica_id", "base_offset"]
    for table, topic in _EVIDENCE_TABLES:
        wanted = [
            {"replica_id": replica.replica_id, "base_offset": offset}
            for replica in facts.replicas
            if topic in (None, replica.topic)
            for offset in offsets.get(get_partition(replica), ())
        ]
        batches = Query(
            table,
            (*key, "position", "segment_id"),
            only={name: {row[name] for row in wanted} for name in key},
            prepare=methodcaller("join", pa.Table.from_pylist(wanted), key, join_type="left semi"),
        )
        for row in facts.read_table(batches).to_pylist():
            replica = facts.replica_by_id[row["replica_id"]]
            position = replica.broker_id, files.get(row["segment_id"]), row["position"]
            positions[*get_partition(replica), row["base_offset"]].add(position)
    return positions


def _finish(row: Finding, positions: Positions) -> Finding:
    finding: Finding = {name: row.get(name) for name in gold.FINDING.names}
    finding["finding_id"] = compute_finding_id(row)
    finding["evidence"] = [
        dict(zip(_EVIDENCE, (*position, place.offset, place.what)))
        for place in row["places"]
        for position in sorted(
            positions.get((row["copy"], *place[:3]), {(None, None, None)}),
            key=lambda position: (position[0] or 0, position[1] or "", position[2] or 0),
        )
    ]
    for name in _TEXTS:
        if finding[name] is not None:
            finding[name] = sanitise(finding[name])
    return finding


def _merge(row: Finding, other: Finding) -> Finding:
    """Merges two findings of the same fault: keeps the more severe one, or else the first, with all evidence."""
    first, second = sorted((row, other), key=_rank)
    more = [item for item in second["evidence"] if item not in first["evidence"]]
    return {**first, "evidence": first["evidence"] + more}


def _rank(finding: Finding) -> tuple[Any, ...]:
    return (
        gold.SEVERITIES.index(finding["severity"]),
        gold.CERTAINTIES.index(finding["certainty"]),
        finding["code"],
        finding["class"],
        finding["topic"] or "",
        -1 if finding["partition"] is None else finding["partition"],
        -1 if finding["first_offset"] is None else finding["first_offset"],
        finding["finding_id"],
    )


def sort_by_severity(findings: list[Finding]) -> list[Finding]:
    """Sorts the most severe findings first. The same input gives the same order."""
    return sorted(findings, key=_rank)


def assign_statuses(
    findings: list[Finding],
    previous: list[Finding],
    find_resolved: Callable[[list[Finding]], Collection[str]],
) -> list[Finding]:
    """Marks each finding as new or open, and adds the findings that only the previous completed run had.

    Args:
        findings: The findings of this run.
        previous: Findings of the previous completed run that were new, open or not seen.
        find_resolved: Given those that this run does not report, gives the ids of the resolved ones.
    """
    before = {row["finding_id"] for row in previous}
    now = {row["finding_id"] for row in findings}
    result = [
        {**row, "status": "open" if row["finding_id"] in before else "new"} for row in findings
    ]
    absent = [row for row in previous if row["finding_id"] not in now]
    if absent:
        resolved = find_resolved(absent)
        result += [
            {**row, "status": "resolved" if row["finding_id"] in resolved else "not_seen"}
            for row in absent
        ]
    return sort_by_severity(result)


def to_stored_rows(findings: list[Finding], run_id: str) -> list[tuple[Any, ...]]:
    """Returns the rows of `gold.finding`, with their values in the order of its columns."""
    names = [name for name in gold.FINDING.names if name != "run_id"]
    return [(run_id, *(finding[name] for name in names)) for finding in findings]


def is_ongoing(finding: Finding) -> bool:
    """Whether it is a state that can end, such as an open transaction, and no run has seen its end."""
    detector = get_detector(finding["code"])
    if detector.ending is None or finding["status"] == "resolved":
        return False
    return detector.ending.label in (None, finding["class"])


def is_selected(finding: Finding, selection: Selection) -> bool:
    """Whether its own names and times fit the selection."""
    globs = (
        (selection.topics, finding["topic"]),
        (selection.transactional_id, finding["transactional_id"]),
        (selection.group, finding["group_id"]),
    )
    if any(patterns is not None and not fits(value, patterns) for patterns, value in globs):
        return False
    if selection.producer_id is not None and finding["producer_id"] != selection.producer_id:
        return False
    last = finding["last_timestamp_ms"] or finding["first_timestamp_ms"]
    if selection.since_ms is not None and last is not None and last < selection.since_ms:
        return False
    first = finding["first_timestamp_ms"] or finding["last_timestamp_ms"]
    return not (selection.until_ms is not None and first is not None and first > selection.until_ms)
