"""Compares what pipelines read with what they delivered, by ids or by offsets, and returns runs of offsets.

Tests: `tests/applications/by_id/records/test_comparison.py`.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from itertools import chain

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.fates import (
    ComparisonSign,
    Fate,
    FaultCandidate,
    FieldFate,
    InputFate,
    OutputFate,
    RecordFault,
    Recount,
)
from pipeline.applications.by_id.match.decoding import Decoded, Reader
from pipeline.applications.by_id.match.fields import format_field_state
from pipeline.applications.by_id.match.matching import (
    ALL_ALIKE,
    TABLE,
    TableReading,
    count_tasks,
    match_events,
    pack_logs,
)
from pipeline.applications.by_id.read.tables.offsets import count_copies, unite_requests
from pipeline.applications.by_id.read.topics.events import OFFSETS, DeliveryRule, Reading, Zone
from pipeline.applications.by_id.read.topics.log_shares import read_transactions
from pipeline.applications.by_id.request import (
    MAYBE_DELETED,
    RESENT,
    RESPELLED,
    RESULT,
    RecordNeed,
    Request,
)
from pipeline.model.query import Span
from pipeline.silver.run import ActiveRun
from pipeline.spark.unions import unite
from pipeline.storage.tables.spark_reader import make_local_frame

NOT_READ = "it was removed from the log, or its batch cannot be read"

_IS_INPUT = "NOT is_target AND NOT is_aborted"
_IS_DUE = f"zone = {Zone.DUE}"

_COUNTS_OF_ID = {
    "earlier_inputs": f"{_IS_INPUT} AND zone = {Zone.EARLIER}",
    "due_inputs": f"{_IS_INPUT} AND {_IS_DUE}",
    "early_elsewhere": f"{_IS_INPUT} AND {_IS_DUE} AND offset < started_by AND reading != source.reading",
    # Their transaction may have committed after the input was copied.
    "open_inputs": f"is_aborted AND zone = {Zone.PENDING}",
    "earlier_outputs": f"is_target AND zone = {Zone.EARLIER}",
    "due_outputs": f"is_target AND {_IS_DUE}",
    # The cleaner may have removed further inputs with their id.
    "compacted_inputs": "NOT is_target AND hole_sign IS NOT NULL",
    "older_outputs": "is_target AND offset < older_below",
    "decided_outputs": "is_target AND offset < decided_below",
    "new_inputs": f"{_IS_INPUT} AND offset >= counted_below",
    "repeats": f"{_IS_INPUT} AND is_repeat AND position > 1",
    "passed_repeats": f"{_IS_INPUT} AND is_repeat AND position > 1 AND zone != {Zone.PENDING}",
}
_COUNTS_OF_ALIKE_IDS = {
    "stray_outputs": "is_target AND in_source + in_aborted = 0",
    "stray_inputs": f"{_IS_INPUT} AND in_target < greatest(least, 1) * in_source",
    "shared_inputs": f"{_IS_INPUT} AND in_source > 1 AND hash_high IS NOT NULL",
}
"""Ids with the same `hash_high` differ at most in their spelling."""
_PASSED = "(earlier_inputs + due_inputs - passed_repeats)"
_EVENTS = "(in_source - repeats)"
# Of several inputs with one id, the first ones are the stand-ins, because they may lie before the application's start.
_IS_LOST = (
    f"in_target < least * ({_PASSED} - number + 1) AND (in_target = 0 OR early_elsewhere = 0)"
)
_IS_DROPPED = f"{_IS_INPUT} AND {_IS_DUE} AND least = 0 AND in_target = 0"
_IS_EXACT_LOSS = f"({_EVENTS} = 1 OR in_target = 0)"
_IS_EXACT_REPEAT = f"({_EVENTS} <= 1 AND (most <= 1 OR NOT is_target))"
_IS_EXACT_ABORTED = "(in_source = 0 AND in_target >= in_aborted)"
_HAS_EACH_ATTEMPT = "((in_source = 1 AND in_target > most * in_aborted) IS TRUE)"
_IS_REPEAT = (
    f"IF(is_target, {_IS_DUE} AND number > allowed, NOT is_aborted AND number = 1 AND surplus > 0)"
)
# An output that an earlier run has seen with the same input is not that of a deleted record.
_MAY_BE_OLDER = "(older_outputs > 0 AND (earlier_outputs = 0 OR new_inputs > 0))"
_FATES_OF_EVENT: dict[Fate, str] = {
    RecordFault.LOST: f"{_IS_INPUT} AND {_IS_DUE} AND {_IS_LOST}",
    # The output of an earlier or a pending input may stand in for a missing one.
    InputFate.AMBIGUOUS: f"""{_IS_INPUT} AND {_IS_DUE} AND NOT ({_IS_LOST}) AND (
        earlier_inputs + early_elsewhere > 0 AND in_target < least * {_PASSED}
        OR in_target > least * {_PASSED} AND in_target < least * {_EVENTS})""",
    RecordFault.REPEATED: f"NOT {_MAY_BE_OLDER} AND compacted_inputs = 0 AND {_IS_REPEAT}",
    ComparisonSign.COMPACTED_REPEAT: f"NOT {_MAY_BE_OLDER} AND compacted_inputs > 0 AND {_IS_REPEAT}",
    ComparisonSign.OLDER_REPEAT: f"{_MAY_BE_OLDER} AND is_target AND {_IS_REPEAT}",
    RecordFault.ABORTED: f"""is_aborted AND {_IS_DUE} AND compacted_inputs = 0
        AND in_target > IF(number + open_inputs = 1, 0, most * (number + open_inputs - 1))""",
    RecordFault.UNEXPECTED: f"""is_target AND {_IS_DUE} AND in_source + in_aborted = 0 AND stray_inputs = 0
        AND (most IS NULL OR number <= allowed)""",
    FaultCandidate.LOST: f"""{_IS_INPUT} AND {_IS_DUE} AND NOT {_IS_EXACT_LOSS}
        AND in_target < least * (due_inputs - passed_repeats) AND early_elsewhere = 0""",
    FaultCandidate.REPEATED: f"""NOT is_aborted AND topic IS NOT NULL AND NOT {_IS_EXACT_REPEAT} AND surplus > 0
        AND NOT {_MAY_BE_OLDER}""",
    FaultCandidate.ABORTED: f"""is_aborted AND {_IS_DUE} AND NOT {_IS_EXACT_ABORTED} AND NOT {_HAS_EACH_ATTEMPT}
        AND in_target > IF(in_source + open_inputs = 0, 0, most * (in_source + open_inputs))""",
    InputFate.DROPPED: f"{_IS_DROPPED} AND counted_below IS NOT NULL",
    InputFate.AWAITED: f"""{_IS_INPUT} AND zone = {Zone.PENDING} AND least > 0 AND in_target = 0
        AND counted_below IS NOT NULL""",
    InputFate.MAYBE_AWAITED: f"""{_IS_INPUT} AND zone = {Zone.PENDING} AND in_target > 0
        AND in_target < least * (number - repeats) AND counted_below IS NOT NULL""",
    InputFate.REPAIRED: f"""{_IS_INPUT} AND offset >= watched_start AND offset < watched_end
        AND in_target >= least * {_EVENTS}""",
    Recount.DROPPED: f"{_IS_DROPPED} AND offset < counted_below",
    Recount.DUE: f"is_selective AND NOT is_aborted AND {_IS_DUE} AND offset < counted_below",
    ComparisonSign.SHARED_ID: f"{_IS_INPUT} AND number > 1 + repeats",
    ComparisonSign.DELIVERED: f"{_IS_INPUT} AND NOT has_duplicate AND in_target > greatest(least, 1) * (in_source - 1)",
    ComparisonSign.AHEAD: """is_target AND topic IS NOT NULL AND in_source + open_inputs > earlier_inputs + due_inputs
        AND number > least * (earlier_inputs + due_inputs)""",
    InputFate.DUE: f"is_selective AND NOT is_aborted AND {_IS_DUE}",
    InputFate.PENDING: f"is_selective AND NOT is_aborted AND zone = {Zone.PENDING}",
    OutputFate.EARLIER: f"is_target AND in_source + in_aborted = 0 AND zone = {Zone.EARLIER}",
    OutputFate.UNMATCHED: f"is_target AND in_source + in_aborted = 0 AND zone != {Zone.EARLIER}",
    OutputFate.SURPLUS: "is_target AND IF(in_source + open_inputs = 0, in_aborted > 0, number > allowed)",
}
_FATES_WITHOUT_ID: dict[Fate, str] = {
    ComparisonSign.UNDECODED: "NOT is_aborted",
    # Unless Spark selects the input, the reader has counted all pending records.
    InputFate.WITHOUT_ID: f"{_IS_INPUT} AND ({_IS_DUE} OR is_selective AND zone = {Zone.PENDING})",
    OutputFate.UNCHECKED: "is_target",
}
_CANDIDATES = tuple(map(str, FaultCandidate))
_IN_RUNS = (
    *RecordFault,
    *FaultCandidate,
    ComparisonSign.COMPACTED_REPEAT,
    InputFate.MAYBE_REMOVED,
    InputFate.REPAIRED,
)
_FLAGS = {
    "is_early": "offset < started_by",
    "is_before_cut": "offset < uncut_from",
    "needs_first_output": "needs_first_output",
}
"""What `_form_runs` needs to know of a lost record."""
_IS_EXACT = f"""CASE fate
  WHEN '{RecordFault.LOST}' THEN {_IS_EXACT_LOSS}
  WHEN '{RecordFault.REPEATED}' THEN {_IS_EXACT_REPEAT}
  WHEN '{ComparisonSign.COMPACTED_REPEAT}' THEN {_IS_EXACT_REPEAT}
  WHEN '{RecordFault.ABORTED}' THEN {_IS_EXACT_ABORTED}
  WHEN '{RecordFault.UNEXPECTED}' THEN shared_inputs = 0
  WHEN '{InputFate.REPAIRED}' THEN decided_outputs < in_target
  ELSE fate NOT IN {_CANDIDATES} END"""
_REMARK = f"""CASE fate
  WHEN '{ComparisonSign.UNDECODED}' THEN remark
  WHEN '{RecordFault.LOST}' THEN IF(stray_outputs > 0, '{RESPELLED}', NULL)
  WHEN '{RecordFault.REPEATED}'
    THEN IF(in_aborted > 0 AND in_target <= most * (in_source + in_aborted), '{RESENT}', NULL)
  WHEN '{RecordFault.ABORTED}' THEN IF({_HAS_EACH_ATTEMPT}, '{RESENT}', NULL)
  END"""
_FATES_OF_RANGE: dict[Fate, str] = {
    RecordFault.LOST: "state IN ('readable', 'deletable') AND copies < least",
    RecordFault.REPEATED: "state IN ('readable', 'earlier') AND copies > most",
    RecordFault.ABORTED: "state = 'aborted' AND copies > 0",
    RecordFault.UNEXPECTED: "state = 'absent' AND copies > 0",
    InputFate.DUE: "state IN ('readable', 'deletable')",
    InputFate.EXCLUDED: "state = 'excluded'",
    InputFate.PENDING: "state = 'pending'",
    InputFate.AWAITED: "state = 'awaited'",
    InputFate.UNCHECKED: "state = 'unchecked'",
    InputFate.DROPPED: "state = 'dropped'",
    Recount.STORED: "state = 'stored'",
    Recount.ARRIVED: "state = 'recounted'",
    InputFate.DEAD_LETTER: "state = 'dead_letter'",
    OutputFate.MATCHED: "state IN ('readable', 'deletable', 'ahead')",
    OutputFate.SURPLUS: "state IN ('readable', 'deletable', 'ahead', 'stored', 'aborted', 'aborted_ahead')",
    OutputFate.EARLIER: "state = 'stored'",
}
_COUNT_OF_RANGE = f"""record_count * CASE
  WHEN fate IN ('{OutputFate.MATCHED}', '{OutputFate.EARLIER}') THEN least(copies, most)
  WHEN fate = '{OutputFate.SURPLUS}' THEN copies - IF(state IN ('aborted', 'aborted_ahead'), 0, least(copies, most))
  ELSE 1 END"""


def compare(
    run: ActiveRun, requests: Sequence[Request], hash_key: bytes, decoded: Sequence[Decoded] = ()
) -> DataFrame:
    """Returns rows of `RESULT`. Each action on them reads the payloads again, unless they are among `decoded`."""
    by_id = _select_by_id(requests)
    by_offset = {number: request for number, request in enumerate(requests) if number not in by_id}
    ranges = [_classify_copies(count_copies(run, by_offset))] if by_offset else []
    if by_id:
        ranges += _compare_ids(run, by_id, hash_key, decoded)
    empty = make_local_frame(run.spark, [], RESULT)
    flags = empty.withColumns(dict.fromkeys(_FLAGS, F.lit(False)))
    return _form_runs(unite([flags, *ranges])).select(empty.columns)


def describe_reader(run: ActiveRun, requests: Sequence[Request]) -> Reader:
    """Returns what `compare` needs of the logs."""
    return _make_reader(run, *_list_readings(_select_by_id(requests)))


def _select_by_id(requests: Sequence[Request]) -> dict[int, Request]:
    return {number: own for number, own in enumerate(requests) if own.offset_blocks is None}


def _make_reader(run: ActiveRun, readings: list[Reading], tables: list[TableReading]) -> Reader:
    return Reader(readings, count_tasks(run, readings, sum(rows.count() for _, rows in tables)))


def _compare_ids(
    run: ActiveRun, requests: Mapping[int, Request], hash_key: bytes, decoded: Sequence[Decoded]
) -> list[DataFrame]:
    readings, tables = _list_readings(requests)
    if fitting := [own for own in decoded if own.reader.readings == readings]:
        reader, parcels = fitting[0]
    else:
        reader = _make_reader(run, readings, tables)
        transactions = read_transactions(run, readings, Span.HISTORY)
        parcels = pack_logs(run, readings, transactions, reader.task_count, hash_key)
    select = partial(_select_input, requests)
    events = match_events(run, readings, parcels, reader.task_count, tables, select)
    field_count = max(len(reading.window.fields) for reading in readings)
    return [_classify_events(events, field_count), _count_offsets_to_read(run, readings)]


def _list_readings(requests: Mapping[int, Request]) -> tuple[list[Reading], list[TableReading]]:
    readings: list[Reading] = []
    tables: list[TableReading] = []
    for number, request in requests.items():
        identities = {window.by for window in (*request.inputs, *request.outputs)}
        tombstones = "ignore" if request.ignores_tombstones else "compare"
        rule = DeliveryRule(
            bounds=request.bounds,
            identities=identities,
            tombstones=tombstones,
            has_table=request.row_hashes is not None,
            deduplicates=request.deduplicates,
            selects_input=request.deduplicates
            or request.needs is not None
            or request.dead_letters is not None,
        )
        for is_target, windows in ((False, request.inputs), (True, request.outputs)):
            for window in chain.from_iterable(own.split() for own in windows):
                readings.append(Reading(len(readings), window, rule, number, is_target))
        if request.row_hashes is not None:
            readings.append(Reading(len(readings), TABLE, rule, number))
            tables.append((readings[-1], request.row_hashes))
    return readings, tables


def _select_input(requests: Mapping[int, Request], events: DataFrame) -> DataFrame:
    """Drops or sets aside the input events that need no output. Adds `has_duplicate`, `aside` and `is_repeat`."""
    needs = unite_requests({number: request.needs for number, request in requests.items()})
    if needs is not None:
        excluded = needs.where(f"need = '{RecordNeed.EXCLUDED}'").withColumnRenamed(
            "request", "rule"
        )
        events = events.join(excluded, ["rule", "topic", "partition", "offset"], "left_anti")
    events = events.selectExpr("*", "false AS has_duplicate", "string(NULL) AS aside")
    letters = unite_requests({number: request.dead_letters for number, request in requests.items()})
    if letters is not None:
        events = _set_dead_letters_aside(events, letters.withColumnRenamed("request", "rule"))
    if any(request.deduplicates for request in requests.values()):
        events = _set_duplicates_aside(events)
    repeats = unite_requests({number: request.repeats for number, request in requests.items()})
    if repeats is None:
        return events.withColumn("is_repeat", F.lit(False))
    marked = repeats.withColumnRenamed("request", "rule").withColumn("is_repeat", F.lit(True))
    return events.join(marked, ["rule", "topic", "partition", "offset"], "left")


def _set_aside(events: DataFrame, condition: str, fate: InputFate) -> DataFrame:
    """Such events are only counted. Without a value in `is_tombstone`, they are not `ALIKE` the others of their id."""
    events = events.withColumn("aside", F.expr(f"coalesce(aside, IF({condition}, '{fate}', NULL))"))
    return events.withColumn("is_tombstone", F.expr("IF(aside IS NULL, is_tombstone, NULL)"))


def _set_dead_letters_aside(events: DataFrame, letters: DataFrame) -> DataFrame:
    """A record that was processed after all is compared like any other."""
    same = "OVER (PARTITION BY hash_high, hash_low, rule, is_tombstone)"
    needed = f"greatest(least, 1) * IF(deduplicates, 1, count_if({_IS_INPUT}) {same})"
    lacks_output = f"remark IS NOT NULL OR count_if(is_target) {same} < {needed}"
    marked = letters.withColumn("has_letter", F.lit(True))
    events = events.join(marked, ["rule", "topic", "partition", "offset"], "left")
    return _set_aside(
        events, f"has_letter AND {_IS_INPUT} AND ({lacks_output})", InputFate.DEAD_LETTER
    )


def _set_duplicates_aside(events: DataFrame) -> DataFrame:
    """Keeps the first input of each id, and prefers one that the pipeline has certainly read."""
    same = "PARTITION BY hash_high, hash_low, rule, is_tombstone, is_target, is_aborted"
    in_order = f"{same} ORDER BY zone, offset < started_by, reading, offset"
    has_duplicate = (
        f"deduplicates AND {_IS_INPUT} AND remark IS NULL AND count(*) OVER ({same}) > 1"
    )
    events = events.withColumn("has_duplicate", F.expr(has_duplicate))
    events = _set_aside(
        events, f"has_duplicate AND row_number() OVER ({in_order}) > 1", InputFate.DUPLICATE
    )
    # Two tombstones of one key need not be the same event.
    return events.withColumn("most", F.expr("IF(deduplicates AND is_tombstone, NULL, most)"))


def _count_offsets_to_read(run: ActiveRun, readings: Sequence[Reading]) -> DataFrame:
    """Those that were read are subtracted from these, so that a file which has vanished does not look like a loss.

    In a compacted part, the rest are its holes.
    """
    skipped = {replica.replica_id: replica.skipped_count for replica in run.replicas}
    rows = [
        (
            request,
            str(window.hole_sign or OFFSETS),
            is_output,
            window.topic,
            window.partition,
            len(window.read) - (0 if window.hole_sign else skipped[window.replica_id]),
        )
        for _, window, _, request, is_output in readings
        if window is not TABLE
    ]
    ddl = "request int, fate string, is_output boolean, topic string, partition int, record_count bigint"
    return make_local_frame(run.spark, rows, ddl)


def _list_fates(conditions: Mapping[Fate, str]) -> str:
    fates = ", ".join(f"IF({condition}, '{fate}', NULL)" for fate, condition in conditions.items())
    return f"array({fates})"


def _list_field_states(field_count: int) -> str:
    """The first input of an id stands for it. The output of a pending one may still be corrected."""
    states = (
        format_field_state(
            number,
            # This window also has the inputs that were set aside.
            over="(PARTITION BY hash_high, hash_low, rule)",
            is_given=f"NOT is_target AND (NOT is_aborted OR zone = {Zone.PENDING})",
            is_delivered="is_target",
            may_lack_given="compacted_inputs > 0",
        )
        for number in range(field_count)
    )
    is_first = f"{_IS_INPUT} AND number = 1 AND aside IS NULL AND remark IS NULL"
    is_decided = f"zone != {Zone.PENDING} OR state = '{FieldFate.EQUAL}'"
    return f"transform(array({', '.join(states)}), state -> IF({is_first} AND ({is_decided}), state, NULL))"


def _classify_events(events: DataFrame, field_count: int) -> DataFrame:
    fates = f"""CASE WHEN hash_high IS NULL AND remark = '{OFFSETS}' THEN array(coalesce(hole_sign, remark))
                     WHEN hash_high IS NULL
                        THEN array(remark, IF(remark = '{RecordFault.UNEXPECTED}', '{OutputFate.UNMATCHED}', NULL))
                     WHEN aside IS NOT NULL THEN array(IF(zone = {Zone.EARLIER}, NULL, aside))
                     WHEN remark IS NULL THEN {_list_fates(_FATES_OF_EVENT)}
                     ELSE {_list_fates(_FATES_WITHOUT_ID)} END"""
    counts = (
        f"count_if({test}) OVER {ALL_ALIKE} AS {name}" for name, test in _COUNTS_OF_ID.items()
    )
    alike_counts = (
        f"count_if({test} AND aside IS NULL) OVER (PARTITION BY hash_high, rule) AS {name}"
        for name, test in _COUNTS_OF_ALIKE_IDS.items()
    )
    return (
        events.selectExpr("*", *counts, *alike_counts)
        .selectExpr(
            "*",
            f"most * IF(in_source = 0, greatest(in_aborted, 1), {_EVENTS} + open_inputs) AS allowed",
        )
        .selectExpr(
            "*",
            "earlier_outputs + due_outputs - IF(earlier_outputs > allowed, earlier_outputs, allowed) AS surplus",
        )
        .selectExpr("*", f"{_list_field_states(field_count)} AS field_states")
        .selectExpr("*", f"posexplode(concat(field_states, {fates})) AS (fate_number, fate)")
        .filter("fate IS NOT NULL")
        .selectExpr(
            "rule AS request",
            "fate",
            "is_target AS is_output",
            *("topic", "partition", "offset AS first_offset", "offset AS last_offset"),
            f"IF(hash_high IS NULL, IF(remark = '{OFFSETS}', -weight, weight), 1) AS record_count",
            f"{_IS_EXACT} AS is_exact",
            f"{_REMARK} AS remark",
            f"IF(fate_number < {field_count:d}, fate_number, NULL) AS field",
            *(f"{condition} AS {name}" for name, condition in _FLAGS.items()),
        )
    )


def _classify_copies(ranges: DataFrame) -> DataFrame:
    return (
        ranges.selectExpr("*", f"explode({_list_fates(_FATES_OF_RANGE)}) AS fate")
        .filter("fate IS NOT NULL")
        .selectExpr(
            "request",
            "false AS is_output",
            *("fate", "topic", "partition", "first_offset", "last_offset"),
            f"{_COUNT_OF_RANGE} AS record_count",
            "is_exact",
            f"IF(state = 'deletable' AND fate = '{RecordFault.LOST}', '{MAYBE_DELETED}', NULL) AS remark",
        )
    )


def _form_runs(ranges: DataFrame) -> DataFrame:
    """Merges neighbours with the same fault, and all rows of a partition with the same other fate."""
    log = ("request", "is_output", "topic", "partition")
    of_log = f"PARTITION BY {', '.join(log)}"
    delivered = (
        f"count_if(fate = '{ComparisonSign.DELIVERED}') OVER ({of_log} ORDER BY first_offset)"
    )
    fate = f"""CASE WHEN fate != '{RecordFault.LOST}' THEN fate
        WHEN is_early AND {delivered} = 0 THEN '{InputFate.BEFORE_START}'
        WHEN remark IS NULL AND (is_before_cut OR needs_first_output AND {delivered} = 0)
            THEN '{InputFate.MAYBE_REMOVED}'
        ELSE fate END"""
    # Within a run, the offsets grow by as much as the sum of the lengths.
    of_fault = f"{of_log}, fate, field, is_exact, remark"
    lengths = f"sum(last_offset - first_offset + 1) OVER ({of_fault} ORDER BY first_offset)"
    run_key = F.expr(f"struct(last_offset - {lengths}, is_exact, remark)")
    is_early_stand_in = F.expr(f"fate = '{InputFate.BEFORE_START}' AND NOT is_exact").alias("early")
    figures = (
        "min(first_offset) AS first_offset",
        "max(last_offset) AS last_offset",
        "sum(record_count) AS record_count",
        "coalesce(bool_and(is_exact), true) AS is_exact",
        f"IF(fate = '{OFFSETS}', '{NOT_READ}', min_by(remark, coalesce(first_offset, 0))) AS remark",
    )
    return (
        ranges.withColumn("fate", F.expr(fate))
        .withColumn("run", F.when(F.col("fate").isin(*map(str, _IN_RUNS)), run_key))
        .groupBy(*log, "fate", "field", "run", is_early_stand_in)
        .agg(*map(F.expr, figures))
        .filter("record_count > 0")
        .replace(OFFSETS, ComparisonSign.UNDECODED.value, ["fate"])
    )
