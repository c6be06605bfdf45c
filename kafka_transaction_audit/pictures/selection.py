"""Selects the rows of each picture with Spark. However large the logs are, only a few thousand rows are collected."""

from collections.abc import Collection, Sequence

from pyspark.sql import Column, DataFrame, Window
from pyspark.sql import functions as F

from kafka_transaction_audit import transforms
from kafka_transaction_audit.pictures.copies import OneCopy
from kafka_transaction_audit.pictures.rows import (
    IN_FORCE,
    CoordinatorRows,
    GroupRows,
    Mark,
    PartitionRows,
    ProducerRows,
    Row,
    TransactionalIdRows,
)
from kafka_transaction_audit.pictures.thinning import (
    MAX_MARKS,
    PARTITION,
    collect_rows,
    compute_once,
    describe_thinning,
    keep_partitions,
    match_any,
    match_marks,
    match_partition,
    thin,
)
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from schemas.gold import Effect

MAX_STEPS = 300
"""Records of the coordinator in the picture of a transactional id."""
MAX_BATCHES = 1500
"""Batches and markers in that picture."""
MAX_REBALANCES = 100
_NEVER = 2**63 - 1


def select_producer(history: DataFrame, producer_id: int, marks: Sequence[Mark]) -> ProducerRows:
    """Takes the history of one producer. Its first irregular batches are kept, with the batches that they repeat."""
    history, notes = keep_partitions(history, marks, F.col("is_irregular"))
    order = ~match_marks(marks), *map(F.col, PARTITION), F.col("offset")
    irregular = history.where("is_irregular").orderBy(*order).take(MAX_MARKS + 1)
    if irregular[MAX_MARKS:]:
        notes.append(f"Only the first {MAX_MARKS} irregular batches are sure to be shown.")
    is_important = match_marks(marks) | match_any(
        match_partition(row["topic"], row["partition"])
        & F.col("offset").isin(row["offset"], row["original_offset"])
        for row in irregular[:MAX_MARKS]
    )
    rows = _sort(collect_rows(thin(history, is_important)))
    notes += describe_thinning(rows, "batch", "batches")
    return ProducerRows(producer_id, rows, marks, notes)


def list_producer_ids(logs: OneCopy, transactional_id: str) -> list[int]:
    """Returns the producer ids that a transactional id has had."""
    records = logs.transaction_state.where(F.col("transactional_id") == transactional_id)
    rows = records.where("producer_id >= 0").select("producer_id").distinct().collect()
    return sorted(row["producer_id"] for row in rows)


def add_transaction(history: DataFrame, partition_txns: DataFrame) -> DataFrame:
    """Gives each marker and its batches the `coordinator_partition` and `transaction_offset` that the replay found."""
    marker = [*PARTITION, "producer_id", "ending_offset"]
    matched = partition_txns.where("marker_offset IS NOT NULL AND transaction_offset IS NOT NULL")
    matched = matched.withColumnRenamed("marker_offset", "ending_offset").dropDuplicates(marker)
    ended = history.withColumn("ending_offset", F.expr("if(is_control, offset, marker_offset)"))
    return ended.join(
        matched.select(*marker, "coordinator_partition", "transaction_offset"), marker, "left"
    )


def select_transactional_id(
    logs: OneCopy, transactional_id: str, history: DataFrame, marks: Sequence[Mark]
) -> TransactionalIdRows:
    """Takes the history of an id's producers, and selects all events around the first mark, or else at the end."""
    is_own = F.col("transactional_id") == transactional_id
    own_logs = logs.transaction_state.where(is_own).select("coordinator_partition").distinct()
    # The replay can tell an illegal step only in a whole log.
    records = compute_once(
        logs.transaction_state.join(own_logs, "coordinator_partition", "left_semi")
    )
    in_order = Window.partitionBy("transactional_id").orderBy("coordinator_partition", "offset")
    numbered = (
        transforms.coordinator_history(records)
        .where(is_own)
        .select(
            "*",
            F.row_number().over(in_order).alias("row_number"),
            F.count("*").over(Window.partitionBy("transactional_id")).alias("row_count"),
        )
    )
    focus_ms = _find_time(history, marks[0]) if marks else None
    distance = -F.col("row_number")
    if marks and marks[0].offset_topic == TXN_TOPIC and marks[0].offset is not None:
        distance = F.abs(F.col("offset") - marks[0].offset)
    elif focus_ms is not None:
        distance = F.abs(F.unix_millis("timestamp") - focus_ms)
    steps = collect_rows(numbered.orderBy(distance.asc_nulls_last()).limit(MAX_STEPS))
    steps.sort(key=lambda step: step["row_number"])
    first, last = steps[0], steps[-1]
    ended_at = F.coalesce("complete_offset", "prepare_offset", "offset")
    transactions = transforms.transactions(records).where(
        is_own & (F.col("offset") <= last["offset"]) & (ended_at >= first["offset"])
    )
    transactions = transactions.withColumn(
        "partitions",
        F.expr(
            "transform(partitions, p -> struct(p.topic, p.partition, unix_millis(p.added_time) AS added_ms))"
        ),
    )
    during = history.where(_match_stretch(first, last) | match_marks(marks[:1]))
    batches, notes = _select_runs(_add_commits(during, logs.offset_commits), marks)
    if len(steps) < first["row_count"]:
        notes.append(
            f"It shows {len(steps):,} of the coordinator's {first['row_count']:,} records, and the batches of that "
            "time. For another time, pass at=."
        )
    return TransactionalIdRows(
        transactional_id=transactional_id,
        steps=steps,
        transactions=collect_rows(transactions.orderBy("offset").limit(MAX_STEPS)),
        batches=batches,
        marks=marks,
        notes=notes,
        focus_ms=focus_ms,
    )


def _find_time(history: DataFrame, mark: Mark) -> int | None:
    """Returns about when a marked batch was written. The markers around it have a better clock than the batch."""
    if mark.offset is None or mark.offset_topic != mark.topic or mark.topic == TXN_TOPIC:
        return mark.time_ms
    up_to_mark = history.where(
        match_partition(mark.topic, mark.partition) & (F.col("offset") <= mark.offset)
    )
    earliest = F.greatest(
        F.expr("max(if(is_control, timestamp, NULL))"), F.max_by("timestamp", "offset")
    )
    time = F.coalesce(F.max_by("marker_time", "offset"), earliest)
    (row,) = up_to_mark.agg(F.unix_millis(time).alias("time_ms")).collect()
    return mark.time_ms if row["time_ms"] is None else int(row["time_ms"])


def _match_stretch(first: Row, last: Row) -> Column:
    """Returns the condition for the batches whose marker lies between two steps, or has not come."""
    ended_ms = F.unix_millis(F.expr("if(is_control, timestamp, marker_time)"))
    since_ms, until_ms = 0, _NEVER
    if first["row_number"] > 1 and first["time_ms"] is not None:
        since_ms = first["time_ms"]
    if last["row_number"] < last["row_count"] and last["time_ms"] is not None:
        until_ms = last["time_ms"]
    return ended_ms.isNull() | ended_ms.between(since_ms, until_ms)


def _add_commits(history: DataFrame, offset_commits: DataFrame) -> DataFrame:
    """Gives a batch of `__consumer_offsets` the group and the commit of its first record."""
    commits = offset_commits.where("is_transactional").select(
        F.lit(OFFSETS_TOPIC).alias("topic"),
        F.col("offsets_partition").alias("partition"),
        "offset",
        "group_id",
        F.expr("concat(topic, '-', partition, ' at ', committed_offset)").alias("commits"),
    )
    return history.join(commits, [*PARTITION, "offset"], "left")


def _select_runs(history: DataFrame, marks: Sequence[Mark]) -> tuple[list[Row], list[str]]:
    """Keeps the markers, the irregular batches, and the first and last two batches between two markers."""
    history, notes = keep_partitions(history, marks, F.col("is_irregular"))
    run = Window.partitionBy(*PARTITION, "producer_id", "marker_offset", "is_control")
    number = F.row_number().over(run.orderBy("offset"))
    is_end = (number <= 2) | (number > F.count("*").over(run) - 2)
    is_marked = match_marks(marks)
    kept = history.select(
        "*",
        (is_end | F.col("is_control") | F.col("is_irregular") | is_marked).alias("is_kept"),
        F.count("*").over(Window.partitionBy(*PARTITION)).alias("row_count"),
    ).where("is_kept")
    order = is_marked.desc_nulls_last(), F.desc("is_control"), F.desc("offset")
    rows = _sort(collect_rows(kept.orderBy(*order).limit(MAX_BATCHES)))
    total = sum({(row["topic"], row["partition"]): row["row_count"] for row in rows}.values())
    if total > len(rows):
        notes.append(
            f"It shows {len(rows):,} of {total:,} batches, mainly the first and the last of each transaction."
        )
    return rows, notes


def select_coordinator(records: DataFrame, transactional_id: str | None) -> CoordinatorRows:
    """Takes rows of `transaction_state`, and counts the transitions of all ids or of one."""
    steps = transforms.coordinator_history(records)
    if transactional_id is not None:
        steps = steps.where(F.col("transactional_id") == transactional_id)
    of_id = Window.partitionBy("coordinator_partition", "transactional_id").orderBy("offset")
    transitions = (
        steps.withColumn("waited_ms", F.lag("time_in_state_ms").over(of_id))
        .groupBy("previous_state", "state", "violation")
        .agg(
            F.count("*").alias("step_count"),
            F.percentile_approx("waited_ms", 0.5).alias("median_ms"),
            F.max("waited_ms").alias("longest_ms"),
            F.sort_array(F.collect_set("cause")).alias("causes"),
            F.min(F.struct("transactional_id", "offset", "producer_epoch")).alias("example"),
        )
    )
    return CoordinatorRows(transactional_id, collect_rows(transitions.orderBy("step_count")))


def select_partition(
    logs: OneCopy, topic: str, partition: int, holds: DataFrame, marks: Sequence[Mark]
) -> PartitionRows:
    """Takes a partition's rows of `silver.lso`, and selects batches with the last stable offset after each."""
    batches = logs.batches.where(match_partition(topic, partition))
    placed = _add_placed_time(_add_last_stable_offset(batches, holds))
    # The batch at which the present holder began must be among the rows.
    is_holding = F.expr("holder_marker_offset IS NULL AND offset = last_stable_offset")
    rows = _sort(collect_rows(thin(placed, match_marks(marks) | is_holding)))
    notes = describe_thinning(rows, "batch", "batches")
    if topic == OFFSETS_TOPIC:
        notes.append(
            "Of this topic, it shows only the batches of transactions. The log can end later."
        )
    holders = {row["holder"] for row in rows} - {None}
    return PartitionRows(
        topic=topic,
        partition=partition,
        batches=rows,
        owners=find_owners(logs, holders),
        marks=marks,
        notes=notes,
    )


def find_owners(logs: OneCopy, producer_ids: Collection[int]) -> dict[int, str]:
    """Returns the transactional id that has held each of some producer ids last, if one has."""
    if not producer_ids:
        return {}
    owners = (
        logs.transaction_state.where(F.col("producer_id").isin(*producer_ids))
        .groupBy("producer_id")
        .agg(F.max_by("transactional_id", "timestamp"))
    )
    return {row[0]: row[1] for row in owners.collect()}


def _add_last_stable_offset(batches: DataFrame, holds: DataFrame) -> DataFrame:
    """Gives each batch the row of `silver.lso` that applies once it is written. Without one, nothing is held back."""
    starts = holds.select(
        *PARTITION,
        F.col("pinned_from_offset").alias("last_offset"),
        F.struct("last_stable_offset", "producer_id", "pinned_to_offset").alias("start"),
    )
    in_order = Window.partitionBy(*PARTITION).orderBy("last_offset", F.col("start").isNull())
    latest = F.last("start", ignorenulls=True).over(in_order)
    rows = batches.unionByName(starts, allowMissingColumns=True).withColumn("hold", latest)
    rows = rows.withColumn("hold", F.expr("if(hold.pinned_to_offset <= offset, NULL, hold)"))
    return rows.where("start IS NULL").selectExpr(
        *batches.columns,
        "coalesce(hold.last_stable_offset, last_offset + 1) AS last_stable_offset",
        "hold.producer_id AS holder",
        "hold.pinned_to_offset AS holder_marker_offset",
    )


def _add_placed_time(batches: DataFrame) -> DataFrame:
    """Keeps a client's time between the brokers' times around its batch, and never lets the time go back."""
    log = Window.partitionBy(*PARTITION)
    broker_time = F.expr("if(is_control OR timestamp_type = 'LogAppendTime', timestamp, NULL)")
    next_broker_time = F.min(broker_time).over(log.orderBy(F.desc("offset")))
    bounded = batches.withColumn("placed_time", F.least("timestamp", next_broker_time))
    return bounded.withColumn("placed_time", F.max("placed_time").over(log.orderBy("offset")))


def select_group(logs: OneCopy, group_id: str, marks: Sequence[Mark]) -> GroupRows:
    """Selects a group's commits. The first ones that go back, or have a sign other than a window, are kept."""
    is_own = F.col("group_id") == group_id
    commits, records = logs.offset_commits.where(is_own), logs.group_records.where(is_own)
    batches = logs.batches.where(F.col("topic") == OFFSETS_TOPIC)
    signs = (
        transforms.offset_races(commits, batches, records, logs.extent)
        .groupBy("offsets_partition", "offset")
        .agg(F.sort_array(F.collect_set("sign")).alias("signs"))
    )
    history = transforms.offset_history(commits, batches, records)
    history = compute_once(history.join(signs, ["offsets_partition", "offset"], "left"))
    by_marker = Window.partitionBy("producer_id").orderBy(
        F.coalesce("marker_offset", F.lit(_NEVER))
    )
    earlier = by_marker.rangeBetween(Window.unboundedPreceding, -1)
    history = history.withColumn("previous_marker_offset", F.max("marker_offset").over(earlier))
    is_irregular = F.expr(
        "committed_offset < previous_committed_offset OR exists(signs, sign -> sign <> 'window')"
    )
    marks = _add_passing_commits(history, marks)
    history, notes = keep_partitions(history, marks, is_irregular)
    marked = [mark.offset for mark in marks if mark.offset_topic == OFFSETS_TOPIC]
    irregular = history.where(is_irregular).orderBy("offset").take(MAX_MARKS + 1)
    if irregular[MAX_MARKS:]:
        notes.append(f"Only the first {MAX_MARKS} irregular commits are sure to be shown.")
    important = [*marked, *(row["offset"] for row in irregular[:MAX_MARKS])]
    rows = _sort(collect_rows(thin(history, F.col("offset").isin(*important))))
    notes += describe_thinning(rows, "commit", "commits")

    focus = next((offset for offset in important if offset is not None), None)
    distance = -F.col("offset") if focus is None else F.abs(F.col("offset") - focus)
    of_group = Window.partitionBy("group_id").orderBy("offset")
    generations = records.where("is_group AND generation IS NOT NULL")
    changes = generations.withColumn("previous", F.lag("generation").over(of_group))
    changes = changes.where("previous IS DISTINCT FROM generation")
    rebalances = collect_rows(changes.orderBy(distance).limit(MAX_REBALANCES + 1))
    if rebalances[MAX_REBALANCES:]:
        notes.append(f"It shows only the nearest {MAX_REBALANCES} rebalances.")
    return GroupRows(group_id, rows, rebalances[:MAX_REBALANCES], marks, notes)


def _add_passing_commits(history: DataFrame, marks: Sequence[Mark]) -> list[Mark]:
    """Follows each mark of lost records that names no commit with the commits that moved the group past them."""
    added = []
    for mark in marks:
        added.append(mark)
        names_commit = mark.offset_topic == OFFSETS_TOPIC and mark.offset is not None
        lost = [span for span in mark.ranges if span.effect is Effect.LOST and span.is_exact]
        if names_commit or not lost:
            continue
        passes_loss = match_any(
            match_partition(span.topic, span.partition)
            & (F.col("previous_committed_offset") <= span.first_offset)
            & (F.col("committed_offset") > span.first_offset)
            for span in lost
        )
        commits = history.where(passes_loss).where(F.col("outcome") == IN_FORCE)
        added += (
            mark._replace(
                offset_topic=OFFSETS_TOPIC,
                offset=row["offset"],
                topic=row["topic"],
                partition=row["partition"],
                ranges=(),
            )
            for row in commits.orderBy("offset").take(MAX_MARKS)
        )
    return added


def _sort(rows: list[Row]) -> list[Row]:
    return sorted(rows, key=lambda row: (row["topic"], row["partition"], row["offset"]))
