"""Adds up the keys and records of an upserted table, and says why its result may be incomplete."""

import re

from pyspark.sql import DataFrame, Row
from pyspark.sql import functions as F

from pipeline.applications.by_id.match.upserts.key_states import (
    DOUBTFUL_STATES,
    HAS_OWN_VERSION,
    InputTraits,
    KeyState,
)
from pipeline.applications.by_id.match.upserts.newest_records import ENDS_ROW, IS_TRUNCATE
from pipeline.applications.by_id.obstacles import NotComparable
from pipeline.applications.by_id.read.topics.changes import ChangeKind
from pipeline.model.text import format_count
from pipeline.settings.applications import DeclaredApplication
from schemas.delivery import DeliveryObstacle, OutputCount

_IS_ORPHAN = (
    "has_record IS NULL AND row_offset >= due_start AND row_offset < least(complete_from, due_end)"
)
_LOG_POSITION = re.compile(r"(?i)[._](source[._]|lsn$|scn$)")
_MIN_DISTINCT_VERSIONS = 10
_MAX_VERSION_GROWTH = 100
"""Records that are newer than the copy do not multiply the highest version of the whole input by more than this."""
_SMALL_VERSION = 10**8
"""A counter or the log of a new database can grow faster, so a lower version counts as this one."""
_CHECK_VERSION = (
    "Check that version names the same number, with the same unit and precision, on both sides"
)
_OUTPUT_COUNTS = {
    OutputCount.MATCHED: "count_if(has_record AND row_count > 0 AND NOT is_spread)",
    OutputCount.SURPLUS: "sum(if(has_record AND row_count > 0 AND NOT is_spread, row_count - 1, 0))",
    OutputCount.EARLIER: "sum(if(is_lone AND row_offset < complete_from, row_count, 0))",
    OutputCount.UNMATCHED: "sum(if(is_lone AND (row_offset < complete_from) IS NOT TRUE, row_count, 0))",
    OutputCount.UNCHECKED: "sum(if(key IS NULL OR is_spread, row_count, 0))",
}
_COMPARE = "Compare these rows with the source database"
STATE_DOUBTS = {
    KeyState.DISORDERED: "the version falls at a later change of {keys}, so it does not show which row is right. "
    "Declare a version that grows with each change. For MySQL, that is file, pos and row together",
    KeyState.TIED: "different changes of {keys} have the same version, so the table does not show which of them it "
    "has. Declare a finer version, or the columns partition and offset",
    KeyState.UNVERSIONED: "its table may be outdated for {keys}. The newest record is a snapshot without a version, "
    f"and the row shows an older record. {_COMPARE}",
    KeyState.MAYBE_TRUNCATED: "its table may be wrong for {keys}, because another partition has a TRUNCATE event, and "
    f"offsets do not order two partitions. {_COMPARE}",
}


def measure_keys(keys: DataFrame, *, has_truncates: bool) -> Row:
    needs_row = "last_write < due_end AND last_write = last_offset"
    if has_truncates:
        needs_row += " AND (any_truncate IS NULL OR newest.rank > any_truncate.version)"
    is_lone = (
        "has_record IS NULL AND key IS NOT NULL AND NOT is_spread AND topic IS DISTINCT FROM ''"
    )
    has_both = "row_count > 0 AND NOT newest.ends_row AND newest.rank IS NOT NULL"
    is_impossible = "complete_from = 0 AND (row_rank < newest.rank OR row_rank > newest.rank AND NOT may_hide_records)"
    # A record outside the copy would have given the row its offset too.
    is_impossible += " OR version_at_row_offset < newest.rank AND row_rank > top_version"
    totals = keys.withColumn("is_lone", F.expr(is_lone)).selectExpr(
        "count_if(is_spread AND key IS NOT NULL) AS spread_count",
        f"count_if(key IS NOT NULL AND {_IS_ORPHAN}) AS orphan_count",
        f"min(if(key IS NOT NULL AND {_IS_ORPHAN}, struct(topic, partition, row_offset), NULL)) AS orphan",
        f"count_if({needs_row}) AS written_count",
        "count_if(has_record AND row_count > 0) AS paired_count",
        f"count_if({has_both}) AS compared_count",
        f"count_if({has_both} AND row_rank IS NULL AND (shown_offset >= due_end) IS NOT TRUE) AS unversioned_count",
        "count_if(row_count > 0 AND shown_offset IS NOT NULL OR row_offset = newest.offset) AS shown_count",
        f"count_if({HAS_OWN_VERSION} AND row_rank < newest.rank) AS lower_count",
        f"count_if({HAS_OWN_VERSION} AND ({is_impossible})) AS impossible_count",
        f"max(if({HAS_OWN_VERSION}, row_rank[0], NULL)) AS top_row_version",
        "max(top_version[0]) AS top_record_version",
        "max(top_due_version) AS top_due_version",
        "count_if(key IS NULL) > 0 AND count_if(row_count = 0 AND NOT newest.ends_row) > 0 AS may_lack_ids",
        "count(first_version) AS first_version_count",
        "count(DISTINCT first_version) AS distinct_version_count",
        *(f"{count} AS {name.column}" for name, count in _OUTPUT_COUNTS.items()),
    )
    return totals.collect()[0]


def measure_records(records: DataFrame) -> Row:
    is_unread = f"is_selected AND problem IS NOT NULL AND NOT (is_dead_letter OR {ENDS_ROW})"
    # An incremental snapshot may have no place in the database's log.
    is_unread += f" AND (key IS NULL OR kind != '{ChangeKind.SNAPSHOT}')"
    return records.selectExpr(
        f"count_if({IS_TRUNCATE}) > 0 AS has_truncates",
        "min(source_table) = max(source_table) AS has_single_table",
        "count(data) > 0 AS is_debezium",
        f"count_if({is_unread}) AS unread_count",
        f"min(if({is_unread}, struct(topic, partition, offset, problem), NULL)) AS unread",
    ).collect()[0]


def names_log_position(entry: DeclaredApplication) -> bool:
    return bool(entry.version and _LOG_POSITION.search(entry.version.input))


def find_traits(entry: DeclaredApplication, totals: Row, *, has_truncates: bool) -> InputTraits:
    may_be_counters = _may_be_counters(entry, totals)
    are_positions = names_log_position(entry) or not may_be_counters
    return InputTraits(
        may_be_counters, totals.top_due_version if are_positions else None, has_truncates
    )


def _may_be_counters(entry: DeclaredApplication, totals: Row) -> bool:
    """Whether a key that is created again can get a version that it has had. A place in a database's log cannot.

    Versions count as counters if two keys begin with the same one. With fewer than `_MIN_DISTINCT_VERSIONS` keys they
    do too, unless the declaration names a field of `source`, an `lsn` or an `scn`.
    """
    if entry.version is None or totals.distinct_version_count < totals.first_version_count:
        return True
    has_many = totals.distinct_version_count >= _MIN_DISTINCT_VERSIONS
    return not (has_many or names_log_position(entry))


def require_match(entry: DeclaredApplication, totals: Row) -> None:
    """If nothing fits, a wrong declaration is more likely than the loss of all."""
    if totals.written_count and not (totals.paired_count or entry.has_offset_columns):
        raise NotComparable(
            DeliveryObstacle.NO_MATCH,
            f"none of the keys that it has passed is in {entry.output_name}. Check that this is its output, and that "
            "by names the same id on both sides",
        )
    if entry.version and totals.compared_count and totals.shown_count < max(totals.lower_count, 1):
        raise NotComparable(
            DeliveryObstacle.NO_MATCH,
            f"most rows have a version that none of their records has. {_CHECK_VERSION}",
        )


def _has_unreachable_version(totals: Row) -> bool:
    """Snapshots alone do not show how large versions are, because they may have a placeholder such as 0."""
    if not (totals.top_row_version and totals.top_record_version and totals.first_version_count):
        return False
    limit = _MAX_VERSION_GROWTH * max(totals.top_record_version, _SMALL_VERSION)
    return bool(totals.top_row_version > limit)


def find_doubt(
    entry: DeclaredApplication, totals: Row, record_totals: Row, *, is_complete: bool
) -> str | None:
    if record_totals.unread_count:
        topic, partition, offset, problem = record_totals.unread
        return (
            f"the id or version of {format_count(record_totals.unread_count, 'record')} cannot be read (first at "
            f"offset {offset} of {topic}-{partition}): {problem}"
        )
    if entry.version and totals.unversioned_count:
        return (
            f"its table has {format_count(totals.unversioned_count, 'row')} without a valid version"
        )
    if entry.version and totals.impossible_count:
        rows = format_count(totals.impossible_count, "row")
        return f"its table has {rows} with a version that no record has. {_CHECK_VERSION}"
    if entry.version and _has_unreachable_version(totals):
        return (
            f"its table has a row whose version is more than {_MAX_VERSION_GROWTH} times that of any record, so that "
            f"row may have missed updates. {_CHECK_VERSION}"
        )
    if entry.by and totals.may_lack_ids:
        return "its table lacks keys, but also has rows without an id"
    applies_all = not (entry.where or entry.dead_letters) and entry.tombstones == "compare"
    if totals.orphan_count and applies_all and is_complete:
        topic, partition, offset = totals.orphan
        return (
            f"its table has rows for {format_count(totals.orphan_count, 'key')} of which compaction has left no "
            f"record, so it may have missed their tombstones. The first row has offset {offset} of {topic}-{partition}"
        )
    return None


def find_state_doubt(keys: DataFrame) -> str | None:
    """Takes the result of `add_states`."""
    first = "min(struct(topic, partition, newest.offset)) AS first"
    rows = (
        keys.where(F.col("state").isin([state.value for state in DOUBTFUL_STATES]))
        .groupBy("state")
        .agg(F.count("*"), F.expr(first))
        .collect()
    )
    texts = []
    for state, count, (topic, partition, offset) in sorted(rows):
        subject = f"{format_count(count, 'key')} (first at offset {offset} of {topic}-{partition})"
        texts.append(STATE_DOUBTS[KeyState(state)].format(keys=subject))
    return ". Also, ".join(texts) or None
