"""Builds the rows that the expectations judge. The column `what` names the subject of each row."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from operator import itemgetter
from typing import Any, NamedTuple

from pipeline.gate.policy import is_failing
from pipeline.gate.profile import Row, TablesProfile, format_type
from pipeline.model.finding import Finding
from pipeline.model.summary import Check
from pipeline.model.text import format_span
from pipeline.settings.sections import Gate
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.tables.run_tables import RunTables
from schemas import bronze, gold, silver
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from schemas.delivery import DELIVERY, InputCount

_PARTLY_STORED = (TXN_TOPIC, OFFSETS_TOPIC)
"""`bronze.batch` does not hold all batches of these topics. The ingest checks their offsets while it reads them."""


class Judged(NamedTuple):
    """The run that the gate judges.

    Attributes:
        findings: All findings, including the suppressed ones.
        shown: The findings that the selection includes.
        doubts: What could not be judged although it is in scope.
        as_of_ms: The time that the copy reaches, if it is known.
        name_finding: Returns the class and place of a finding, as the reports write them.
        duplicate_keys: What `keys.count_duplicate_keys` gave in the audit.
        records: The measurements for `gate.records`, if the audit had such rules.
        earlier_checks: The results of the last judgement, which stay valid for the lost tables.
    """

    tables: RunTables
    findings: list[Finding]
    shown: list[Finding]
    doubts: list[str]
    as_of_ms: int | None
    now_ms: int | None
    name_finding: Callable[[Finding], str]
    duplicate_keys: Mapping[str, int]
    records: Mapping[str, Any] | None = None
    earlier_checks: Sequence[Check] = ()


def tabulate_columns(layer: str, profile: TablesProfile, run: Judged) -> Iterator[Row]:
    """Yields the types, nulls and invalid values of each column in a layer."""
    for table, counts in profile.tables.items():
        if table.layer == layer:
            for column in build_arrow_schema(table):
                yield {
                    "what": f"{layer}.{table.name}.{column.name}",
                    "declared": format_type(column.type),
                    "stored": profile.stored_types[table].get(column.name, "not stored"),
                    "nulls": counts.nulls[column.name],
                    "outside": counts.outside[column.name],
                }


def tabulate_keys(layer: str, profile: TablesProfile, run: Judged) -> Iterator[Row]:
    """Yields the number of duplicate keys of each table in a layer."""
    for name, count in run.duplicate_keys.items():
        if name.partition(".")[0] == layer:
            yield {"what": name, "duplicates": count}


def tabulate_bronze_counts(profile: TablesProfile, run: Judged) -> Iterator[Row]:
    """Compares the rows of bronze with what the ingest counted in each segment."""
    batches = profile.tables[bronze.BATCH]
    states = profile.tables[bronze.TXN_STATE]
    for segment in profile.segments:
        if segment["topic"] is None:  # Its folder mixes two logs, so it is no replica of any topic.
            continue
        comparisons = []
        if segment["topic"] not in _PARTLY_STORED:
            comparisons.append(("batches", batches, "rows", "batch_count"))
            comparisons.append(("records", batches, "records", "record_count"))
        if segment["topic"] != TXN_TOPIC:
            comparisons.append(("markers", batches, "markers", "marker_count"))
        elif segment["segment_id"] not in profile.skipped_bytes:
            comparisons.append(("records", states, "rows", "record_count"))
        for noun, counts, count_name, column in comparisons:
            actual = counts.get_segment_count(segment, count_name)
            yield _compare(
                f"{segment['file']}: {noun}",
                actual,
                segment[column] - (segment[f"earlier_{column}"] or 0),
            )
    stray_ids = batches.by_segment.keys() - {segment["segment_id"] for segment in profile.segments}
    strays = sum(batches.by_segment[segment_id]["rows"] for segment_id in stray_ids)
    yield _compare("batches of no segment", strays, 0)


def tabulate_bytes(profile: TablesProfile, run: Judged) -> Iterator[Row]:
    """Compares the size of each segment with the bytes that were read, or skipped with a reason.

    Damage without a size covers the rest of a file, which was unreadable or changed during the audit. A whole batch
    with undecodable records counts both as read and as skipped, and so does a line of a dump text.
    """
    yield _compare("no segment", 0, 0)
    for segment in profile.segments:
        accounted = segment["readable_bytes"] + profile.skipped_bytes.get(segment["segment_id"], 0)
        yield _compare(
            segment["file"], min(accounted, segment["size_bytes"]), segment["size_bytes"]
        )


def tabulate_offsets(profile: TablesProfile, run: Judged) -> Iterator[Row]:
    """Counts the offsets of each segment that are in no batch, unless the ingest reported a hole there."""
    by_segment = profile.tables[bronze.BATCH].by_segment
    yield {"what": "no segment", "missing": 0}
    for segment in profile.segments:
        counts = by_segment.get(segment["segment_id"])
        if counts and segment["topic"] not in (None, *_PARTLY_STORED):
            missing = counts["last_offset"] - counts["first_offset"] + 1 - counts["offsets"]
            is_reported = segment["hole_end_offset"] is not None and missing > 0
            yield {"what": segment["file"], "missing": 0 if is_reported else missing}


def tabulate_silver_counts(profile: TablesProfile, run: Judged) -> Iterator[Row]:
    """Compares the rows of silver with the bronze rows that they were made from."""
    tables = profile.tables

    def compare(what: str, actual: int, expected: int) -> Row:
        """An audit that continues an earlier one also writes rows that come from its state."""
        return _compare(what, min(actual, expected) if profile.is_continued else actual, expected)

    yield compare(
        "silver.transaction_partition: partitions that transactions list",
        tables[silver.TRANSACTION_PARTITION].rows,
        tables[silver.TRANSACTION].sums["partition_count"],
    )
    replayed = [segment for segment in profile.segments if segment["is_replayed"]]
    for table, topic, source in (
        (silver.COORDINATOR_STEP, TXN_TOPIC, bronze.TXN_STATE),
        (silver.COMMITTED_OFFSET, OFFSETS_TOPIC, bronze.OFFSET_COMMIT),
    ):
        segments = [segment for segment in replayed if segment["topic"] == topic]
        if not _has_overlap(segments):
            expected = sum(map(tables[source].get_segment_count, segments))
            yield compare(f"silver.{table.name}: rows", tables[table].rows, expected)
    if not _has_overlap(replayed):
        batches = tables[bronze.BATCH]
        yield compare(
            "silver.partition_txn: records of producers",
            tables[silver.PARTITION_TXN].sums["record_count"],
            sum(batches.get_segment_count(segment, "producer_records") for segment in replayed),
        )


def tabulate_delivery_counts(profile: TablesProfile, run: Judged) -> Iterator[Row]:
    """Compares the counts of each input partition of a pipeline with what the headers of its batches give."""
    yield _compare("no pipeline", 0, 0)
    for row in run.tables.allow_lost().read(DELIVERY).to_pylist():
        if row["readable_count"] is not None:
            what = f"{row['group_id']}: records of {row['topic']}-{row['partition']}"
            counted = sum(row[name.column] or 0 for name in InputCount)
            yield _compare(what, counted, row["readable_count"])


def tabulate_gold_counts(profile: TablesProfile, run: Judged) -> Iterator[Row]:
    """Compares the rows of `gold.finding` with the number of findings."""
    yield _compare("gold.finding: rows", profile.tables[gold.FINDING].rows, len(run.findings))


def tabulate_findings(gate: Gate, profile: TablesProfile, run: Judged) -> Iterator[Row]:
    """Yields the effect of each finding on the gate, which is `fails` or else its status."""
    yield {"what": "no finding", "effect": "passes"}
    for finding in run.shown:
        yield {
            "what": f"{run.name_finding(finding)}: {finding.title} [{finding.finding_id[:12]}]",
            "effect": "fails" if is_failing(finding, gate) else finding.status,
        }


def tabulate_doubts(profile: TablesProfile, run: Judged) -> Iterator[Row]:
    """Yields everything in scope that could not be judged."""
    yield {"what": "everything else", "state": "judged"}
    yield from ({"what": reason, "state": "not judged"} for reason in run.doubts)


def tabulate_age(limit_ms: int, profile: TablesProfile, run: Judged) -> Iterator[Row]:
    """Yields the age of the copy, if its time and the present time are known."""
    if run.as_of_ms is not None and run.now_ms is not None:
        age_ms = max(run.now_ms - run.as_of_ms, 0)
        what = f"the copy is {format_span(age_ms)} old, but the limit is {format_span(limit_ms)}"
        yield {"what": what, "age_ms": age_ms}


def _compare(what: str, actual: int, expected: int) -> Row:
    return {"what": what, "found": actual, "expected": expected}


def _has_overlap(segments: list[Row]) -> bool:
    """Whether a segment overlaps an earlier one or is not part of its log. Not all its batches are replayed then."""
    last_offsets: dict[int, int] = {}
    for segment in sorted(segments, key=itemgetter("base_offset", "file")):
        if segment["first_offset"] is not None:
            last_offset = last_offsets.get(segment["replica_id"], -1)
            if segment["is_superseded"] or segment["first_offset"] <= last_offset:
                return True
            last_offsets[segment["replica_id"]] = segment["last_offset"]
    return False
