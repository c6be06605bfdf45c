"""Finds the rows of a producer's missing sends again. No run stores an id, so it reads the source and the topics.

Tests: `tests/applications/by_id/sends/test_send_cases.py`.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from pipeline.applications.by_id.delivery import LOST, STALLED
from pipeline.applications.by_id.match.sends.matching import ID, IS_ACKNOWLEDGED
from pipeline.applications.by_id.obstacles import NotComparable
from pipeline.applications.by_id.read.payloads.formats import Decoder, load_decoder
from pipeline.applications.by_id.read.payloads.identity import Identities
from pipeline.applications.by_id.read.sends.files import LINE, read_other_columns
from pipeline.applications.by_id.read.sends.hashing import list_id_columns
from pipeline.applications.by_id.read.sends.sources import LOCATOR, hash_sends, open_sends
from pipeline.applications.by_id.read.tables.tables import explain_failure
from pipeline.applications.by_id.read.topics.events import choose_decoder
from pipeline.applications.by_id.report.send_findings import SendInstance
from pipeline.bronze.ingest.shares import pack_shares, unpack_shares
from pipeline.model.affected_range import AffectedRange
from pipeline.model.errors import AuditError, UsageError
from pipeline.model.finding import Finding
from pipeline.model.summary import Summary
from pipeline.model.text import format_count, sanitise
from pipeline.repair.reader import LogReader
from pipeline.repair.records import LogShare, explain_unknown_outcome, plan_shares
from pipeline.replay.next_marker import UNKNOWN
from pipeline.settings.applications import DeclaredApplication, EventId, read_stored_application
from pipeline.settings.config import Config
from pipeline.settings.sends import SendSource
from pipeline.settings.values import quote_name
from pipeline.silver.record_reader import make_hash_key
from pipeline.spark.databases import attach_databases
from pipeline.storage.tables.kept_rows import keep_rows
from pipeline.storage.tables.run_tables import RunTables
from pipeline.storage.tables.spark_reader import to_frame
from pipeline.wire.batch import CONTROL_ABORT
from pipeline.wire.record_arrays import locate_records
from schemas.delivery import DELIVERY_OUTPUT
from schemas.gold import PROOF, Effect
from schemas.sends import MISSING_SEND, SendCause

_RECORDS = "hash_high bigint, hash_low bigint, hash_written bigint, log string, base_offset bigint, is_unknown boolean"
_NO_IDS = (
    "no id could be read in the topics, so the result may hold sends that have arrived. If the records need a schema, "
    "give your settings with conf."
)


class MissingRows(NamedTuple):
    """The missing sends of a finding.

    Attributes:
        rows: The user's own rows, one for each send.
        ids: Only the columns of their ids, which `by` names.
        warning: It says if these are not exactly the sends of the finding.
    """

    rows: DataFrame
    ids: DataFrame
    by: EventId
    warning: str


def is_about_sends(summary: Summary, finding: Finding) -> bool:
    """Whether a finding is about the missing sends of a declared producer."""
    return finding.is_of(LOST, STALLED) and bool(list_producers(summary, finding))


def list_producers(summary: Summary, finding: Finding) -> list[DeclaredApplication]:
    """Returns the stored declarations of a finding's producer, one for each of its outputs."""
    entries = map(read_stored_application, summary.get("declared_applications", ()))
    return [
        entry for entry in entries if entry.producer and sanitise(entry.name) == finding.group_id
    ]


def read_missing_rows(
    spark: SparkSession, tables: RunTables, summary: Summary, finding: Finding, config: Config
) -> MissingRows:
    """Returns the sends of a finding that the topics still lack.

    Args:
        config: It names the copy or the cluster. It also gives what no run stores: SQL, and the formats of records.

    Raises:
        AuditError: The log does not show whether the only record of such a send was committed.
        UsageError, WrongTable
    """
    if "redaction" in summary:
        raise UsageError(
            "a redacted run does not know its sources. Audit them again without redact."
        )
    instance = read_instance(tables, finding)
    entries = [*config.pipelines, *list_producers(summary, finding)]
    key = finding.group_id, instance.output
    entry = next((own for own in entries if (sanitise(own.name), own.output_name) == key), None)
    if entry is None:
        raise UsageError(
            "this run does not declare that output of the producer. Ask the run that found the loss."
        )
    assert entry.sent
    if entry.sent.query and entry.sent.query.target is None:
        raise UsageError(
            "the output does not store the query of this producer. Pass your settings with conf."
        )
    attach_databases(spark, config.databases)
    try:
        source = open_sends(spark, entry)
    except NotComparable as error:
        raise UsageError(f"{error}.") from None
    hash_key = make_hash_key()
    with_ids = source.rows.withColumn("event_id", F.struct(*list_id_columns(entry)))
    with explain_failure(entry.sent.location):
        candidates = keep_rows(
            hash_sends(with_ids, entry, hash_key)
            .where(f"{IS_ACKNOWLEDGED} AND hash_high IS NOT NULL")
            .withColumn("locator", F.expr(LOCATOR))
            .join(_read_locators(spark, tables, entry, instance), "locator")
        )
    formats = config.gate.records.formats
    shares = _plan_topics(tables, entry, finding, config, summary["cluster_id"])
    assert entry.by
    read_ids = partial(_read_ids, entry.by.output, list(map(load_decoder, formats)), hash_key)
    records = pack_shares(spark, shares).mapInArrow(read_ids, _RECORDS)
    # The record with the id of such a row is that of an earlier row.
    is_id_shared = instance.cause == SendCause.MAYBE_SAME_ID
    missing = candidates if is_id_shared else _select_missing(candidates, records)
    ordered = missing.orderBy("sent_ms", "line", "partition", "offset")
    warning = _NO_IDS if records.isEmpty() else _compare_counts(missing, finding)
    rows = _add_other_columns(ordered.select("row.*"), entry.sent)
    return MissingRows(rows, ordered.select("event_id.*"), entry.by, warning)


def _select_missing(candidates: DataFrame, records: DataFrame) -> DataFrame:
    """A record with an unknown outcome shows neither that its send has arrived, nor that it must be sent again."""
    copy = F.struct("is_unknown", "log", "base_offset")
    forms = "explode(array_remove(array(hash_low, hash_written), 0L)) AS form"
    best_copies = (
        records.selectExpr("hash_high", forms, "is_unknown", "log", "base_offset")
        .join(candidates.selectExpr(*ID, forms), ["hash_high", "form"])
        .groupBy(ID)
        .agg(F.min(copy).alias("best_copy"))
    )
    unsure = candidates.join(best_copies, ID, "left").where("best_copy.is_unknown IS NOT FALSE")
    missing = keep_rows(unsure.dropDuplicates(ID))
    ((unknown,),) = missing.agg(F.min("best_copy")).collect()
    if unknown:
        raise AuditError(explain_unknown_outcome(sanitise(unknown.log), unknown.base_offset))
    return missing


def _add_other_columns(rows: DataFrame, source: SendSource) -> DataFrame:
    """The comparison reads only the declared columns of a file. To send a row again, the user needs the others too."""
    if source.file is None or source.format:
        return rows
    declared = [name for name in rows.columns if name != LINE]
    lines = [line for (line,) in rows.select(LINE).collect()]
    others = read_other_columns(str(source.file.target), declared, lines)
    if others is None:
        return rows
    joined = rows.join(rows.sparkSession.createDataFrame(others), LINE, "left").orderBy(LINE)
    names = [*declared, *others.column_names]
    return joined.select(*map(quote_name, names))


def read_instance(tables: RunTables, finding: Finding) -> SendInstance:
    """Returns what selects a finding's rows of `silver.missing_send`."""
    proofs = tables.read(
        PROOF, ["instance_names"], {"finding_id": [finding.finding_id]}
    ).to_pylist()
    if not proofs:
        raise UsageError(
            f"the output no longer has the proof of finding {finding.finding_id[:12]}. Audit again."
        )
    return SendInstance(*proofs[0]["instance_names"])


def _read_locators(
    spark: SparkSession, tables: RunTables, entry: DeclaredApplication, instance: SendInstance
) -> DataFrame:
    is_own = (
        (F.col("group_id") == entry.name)
        & (F.col("output") == instance.output)
        & (F.col("cause") == instance.cause)
        & (F.col("origin") == instance.origin)
        & (F.coalesce("topic", F.lit("")) == instance.topic)
    )
    rows = to_frame(spark, tables.scan(MISSING_SEND)).where(is_own)
    return rows.selectExpr(f"{LOCATOR} AS locator", "send_count")


def _plan_topics(
    tables: RunTables, entry: DeclaredApplication, finding: Finding, config: Config, cluster_id: str
) -> list[LogShare]:
    only = {"group_id": [entry.name], "output": [entry.output_name]}
    outputs = tables.read(DELIVERY_OUTPUT, only=only).to_pylist()
    if not outputs:
        raise UsageError(
            sanitise(
                f"this run could not compare producer {entry.name}. Ask the run that found the loss."
            )
        )
    ranges = [
        AffectedRange.from_offsets(
            row["topic"], row["partition"], 0, row["end_offset"], Effect.LOST
        )
        for row in outputs
    ]
    return plan_shares(tables, replace(finding, ranges=ranges), config, cluster_id)


def _read_ids(
    identity: str, decoders: Sequence[Decoder], hash_key: bytes, packed: Any
) -> Iterator[pa.RecordBatch]:
    """Yields the ids of all records that are not aborted. One in an open transaction may still arrive."""
    for share in unpack_shares(packed):
        topic, partition = share.finding.ranges[0].topic, share.finding.ranges[0].partition
        chosen = {place: choose_decoder(decoders, topic, place) for place in ("key", "value")}
        aborted, unknown = _list_aborted_and_unknown(share)
        for chunk, is_new in LogReader(share.log, 0).read_pieces():
            batches = chunk.arrays
            is_skipped = batches.is_control | np.isin(batches.base_offset, aborted)
            indexes = np.flatnonzero(is_new & ~is_skipped & (batches.records_count > 0)).tolist()
            for records in locate_records((index, chunk.batch_bytes(index)) for index in indexes):
                hashes, reasons = Identities(records, chosen, hash_key).hash(identity)
                hashes = np.delete(hashes, list(reasons), axis=0)
                base_offsets = np.delete(batches.base_offset[records.batch], list(reasons))
                yield pa.record_batch(
                    {
                        "hash_high": hashes[:, 0],
                        "hash_low": hashes[:, 1],
                        "hash_written": hashes[:, 2],
                        "log": pa.repeat(f"{topic}-{partition}", len(hashes)),
                        "base_offset": base_offsets,
                        "is_unknown": np.isin(base_offsets, unknown),
                    }
                )


def _list_aborted_and_unknown(share: LogShare) -> tuple[list[int], list[int]]:
    """Returns the base offsets of the batches with these outcomes."""
    reader = LogReader(share.log, 0)
    for piece in reader.read_pieces():
        reader.follow(piece, piece.is_new)
    outcomes = reader.list_uncommitted()
    return (
        [offset for offset in outcomes if outcomes[offset] == CONTROL_ABORT],
        [offset for offset in outcomes if outcomes[offset] == UNKNOWN],
    )


def _compare_counts(missing: DataFrame, finding: Finding) -> str:
    by_locator = missing.groupBy("locator", "send_count").count()
    ((count, is_ambiguous),) = by_locator.selectExpr(
        "sum(count)", "any(count > send_count)"
    ).collect()
    name = f"finding {finding.finding_id[:12]}"
    if is_ambiguous:
        return (
            f"the result holds other sends than those of {name} too, because they have the same time and place. These "
            "may be newer than the copy, or may have arrived and been removed since. Do not send all of them again."
        )
    if finding.is_lower_bound and (count or 0) > (finding.record_count or 0):
        return (
            f"the result has {count:,} candidates for the {format_count(finding.record_count or 0, 'send')} of {name}. "
            "The others may have arrived and been removed since. Do not send all of them again."
        )
    if (count or 0) < (finding.record_count or 0):
        return (
            f"the result has only {count or 0:,} of the {format_count(finding.record_count or 0, 'send')} of {name}. "
            "The others have arrived since, or the source no longer has their rows."
        )
    return ""
