"""Sums the inputs and outputs of the ledger by transaction, and by group and topic.

Reasons and outcomes are aggregated as their positions in a list. With a text among the aggregates, Spark would sort.
"""

from __future__ import annotations

from collections.abc import Sequence

from pyspark.sql import Column, DataFrame, Window
from pyspark.sql import functions as F

from pipeline.model.query import format_list
from schemas.applications import SHARED_PRODUCER, InputReason, LedgerOutcome, Link, OutputReason
from schemas.codes import OFFSETS_TOPIC

_TRANSACTION = ["copy", "producer_id", "transaction_key"]
_INPUT_REASONS = tuple(InputReason)
_OUTPUT_REASONS = (*OutputReason, SHARED_PRODUCER)
_OUTCOMES = tuple(LedgerOutcome)
_IS_OFFSETS = f"topic = '{OFFSETS_TOPIC}'"
_IS_FIRST = f"count_reason <=> '{InputReason.FIRST_COMMIT}'"
_IS_COMMITTED = f"outcome = '{LedgerOutcome.COMMITTED}'"


def _rank(column: str, codes: Sequence[str]) -> str:
    """Returns SQL for the position of a column's code, from 1 on; null stays null."""
    cases = " ".join(f"WHEN '{code}' THEN {number}" for number, code in enumerate(codes, 1))
    return f"if({column} IS NULL, NULL, CASE {column} {cases} END)"


def _get_rank(code: str, codes: Sequence[str]) -> int:
    return codes.index(code) + 1


def _rank_if(condition: str, code: str, codes: Sequence[str]) -> str:
    return f"if({condition}, {_get_rank(code, codes)}, NULL)"


def _name(rank: str, codes: Sequence[str]) -> str:
    """Undoes `_rank`. Spark takes the result of `element_at` for never null, even if the position is."""
    return f"get(array{format_list(codes)}, {rank} - 1)"


def _parse(*expressions: str) -> list[Column]:
    return list(map(F.expr, expressions))


def derive_transaction_ledger(
    *, transaction_input: DataFrame, transaction_output: DataFrame, task_count: int = 1
) -> DataFrame:
    """Returns `silver.transaction_ledger`. Each side is shuffled once, for its aggregate and the join together."""
    inputs = _sum_inputs(transaction_input.where("is_transactional"), task_count)
    outputs = _sum_outputs(transaction_output.where("transaction_key IS NOT NULL"), task_count)
    is_by_epoch = "transaction_key < 0"
    input_ranks = (
        "input_rank",
        "offsets_rank",
        _rank_if(
            f"{is_by_epoch} AND group_id IS NULL", InputReason.COMMITS_MISSING, _INPUT_REASONS
        ),
    )
    is_undecided = f"outcome_rank = {_get_rank(LedgerOutcome.UNDECIDED, _OUTCOMES)}"
    output_ranks = (
        "output_rank",
        _rank_if(is_undecided, OutputReason.UNDECIDED, _OUTPUT_REASONS),
        _rank_if("transaction_key IS NULL", OutputReason.NOT_LINKED, _OUTPUT_REASONS),
        _rank_if(is_by_epoch, OutputReason.PARTITIONS_UNKNOWN, _OUTPUT_REASONS),
    )
    committed_rank = _get_rank(LedgerOutcome.COMMITTED, _OUTCOMES)
    counts = ("group_count", "range_count", "first_commit_count", "new_owner_count")
    joined = inputs.join(outputs, _TRANSACTION, "full").selectExpr(
        "*",
        f"least({', '.join(input_ranks)}) AS any_input_rank",
        f"least({', '.join(output_ranks)}) AS any_output_rank",
    )
    return joined.selectExpr(
        *_TRANSACTION,
        "coalesce(producer_epoch, output_epoch) AS producer_epoch",
        "coalesce(transactional_id, output_id) AS transactional_id",
        "if(transaction_key >= 0, transaction_key, NULL) AS transaction_offset",
        f"""CASE WHEN transaction_key >= 0 THEN '{Link.COORDINATOR}' WHEN {is_by_epoch} THEN '{Link.EPOCH}'
            ELSE '{Link.UNKNOWN}' END AS link""",
        "group_id",
        f"{_name(f'least(outcome_rank, output_outcome_rank, {committed_rank})', _OUTCOMES)} AS outcome",
        "record_offset",
        "append_ms",
        "greatest(marker_ms, output_marker_ms) AS marker_ms",
        "coalesce(marker_epoch, output_marker_epoch) AS marker_epoch",
        *(f"coalesce({name}, 0) AS {name}" for name in (*counts, "deleted_offset_count")),
        "if(any_input_rank IS NULL, coalesce(input_records, 0), NULL) AS input_records",
        f"{_name('any_input_rank', _INPUT_REASONS)} AS input_reason",
        """CASE WHEN any_input_rank IS NULL THEN coalesce(input_records, 0)
            WHEN offsets_rank IS NULL THEN retained_input_records END AS retained_input_records""",
        "if(any_output_rank IS NULL, coalesce(output_records, 0), NULL) AS output_records",
        f"{_name('any_output_rank', _OUTPUT_REASONS)} AS output_reason",
        "coalesce(output_records, 0) AS found_output_records",
        "any_input_rank IS NULL AND any_output_rank IS NULL AS is_exact",
    )


def _sum_inputs(commits: DataFrame, task_count: int) -> DataFrame:
    """Commits that are not linked to a transaction belong together if one marker ended them."""
    keys = [*_TRANSACTION, "unlinked_marker"]
    ranked = commits.selectExpr(
        "*",
        "if(transaction_key IS NULL, marker_offset, NULL) AS unlinked_marker",
        f"{_rank('outcome', _OUTCOMES)} AS outcome_rank",
        f"{_rank('count_reason', _INPUT_REASONS)} AS input_rank",
    )
    sums = _parse(
        *(f"max({name}) AS {name}" for name in ("producer_epoch", "marker_ms", "marker_epoch")),
        *(
            f"min({name}) AS {name}"
            for name in ("record_offset", "append_ms", "outcome_rank", "input_rank")
        ),
        "count(*) AS range_count",
        f"count_if(input_rank = {_get_rank(InputReason.FIRST_COMMIT, _INPUT_REASONS)}) AS first_commit_count",
        "count_if(is_new_owner) AS new_owner_count",
        "sum(record_count) AS input_records",
        "if(count(retained_count) = count(*), sum(retained_count), NULL) AS retained_input_records",
        "try_sum(deleted_offset_count) AS deleted_offset_count",
    )
    return (
        ranked.repartition(task_count, *_TRANSACTION)
        .groupBy(*keys, "transactional_id", "group_id")
        .agg(*sums)
        .withColumn("group_count", F.count("*").over(Window.partitionBy(*keys)).cast("int"))
    )


def _sum_outputs(outputs: DataFrame, task_count: int) -> DataFrame:
    """A row of `__consumer_offsets` says that some of the transaction's commits may not have been read."""
    offsets_rank = f"""if(count_reason = '{OutputReason.HISTORY_CUT}',
        {_get_rank(InputReason.COMMITS_COMPACTED, _INPUT_REASONS)},
        {_get_rank(InputReason.COMMITS_MISSING, _INPUT_REASONS)})"""
    ranked = outputs.selectExpr(
        "*",
        f"{_rank('outcome', _OUTCOMES)} AS outcome_rank",
        f"if({_IS_OFFSETS}, NULL, {_rank('count_reason', _OUTPUT_REASONS)}) AS output_rank",
        f"if({_IS_OFFSETS}, {offsets_rank}, NULL) AS offsets_rank",
    )
    sums = _parse(
        "max(producer_epoch) AS output_epoch",
        "max(marker_ms) AS output_marker_ms",
        "max(marker_epoch) AS output_marker_epoch",
        "sum(record_count) AS output_records",
        "min(outcome_rank) AS output_outcome_rank",
        "min(output_rank) AS output_rank",
        "min(offsets_rank) AS offsets_rank",
    )
    return (
        ranked.repartition(task_count, *_TRANSACTION)
        .groupBy(*_TRANSACTION, F.col("transactional_id").alias("output_id"))
        .agg(*sums)
    )


def derive_group_topic(
    *, transaction_input: DataFrame, transaction_output: DataFrame, replica: DataFrame
) -> DataFrame:
    """Returns `silver.group_topic`.

    Spark first reduces the rows to one for each group or producer and partition. The rest runs in one task, because
    planning further shuffles would take longer than the work.
    """
    inputs = _sum_input_topics(transaction_input)
    outputs = _sum_output_topics(transaction_input, transaction_output, replica)
    return inputs.unionByName(outputs, allowMissingColumns=True).withColumn(
        "is_exact", F.col("count_reason").isNull()
    )


def _sum_input_topics(commits: DataFrame) -> DataFrame:
    topic = ["copy", "group_id", "topic"]
    initial = f"if({_IS_FIRST}, retained_count, NULL)"
    by_partition = _parse(
        "sum(record_count) AS record_count",
        f"if(count({initial}) = count_if({_IS_FIRST}), sum({initial}), NULL) AS initial_count",
        "count_if(is_transactional) AS transaction_count",
        "count_if(NOT is_transactional) AS plain_commit_count",
        "min(append_ms) AS first_ms",
        "max(append_ms) AS last_ms",
        f"min(if({_IS_FIRST}, NULL, {_rank('count_reason', _INPUT_REASONS)})) AS reason_rank",
        "max(lag_count) AS lag_count",
        "bool_or(is_latest) AS has_offset",
    )
    by_topic = _parse(
        "'input' AS role",
        "count(*) AS partition_count",
        "coalesce(sum(record_count), if(count(reason_rank) = 0, 0, NULL)) AS record_count",
        "if(count(initial_count) = count(*), sum(initial_count), NULL) AS initial_count",
        "sum(transaction_count) AS transaction_count",
        "sum(plain_commit_count) AS plain_commit_count",
        "min(first_ms) AS first_ms",
        "max(last_ms) AS last_ms",
        f"{_name('min(reason_rank)', _INPUT_REASONS)} AS count_reason",
        "if(count(lag_count) = count_if(has_offset), sum(lag_count), NULL) AS lag_count",
    )
    partitions = commits.where(_IS_COMMITTED).groupBy(*topic, "partition").agg(*by_partition)
    return partitions.coalesce(1).groupBy(*topic).agg(*by_topic)


def _sum_output_topics(commits: DataFrame, outputs: DataFrame, replica: DataFrame) -> DataFrame:
    producer = ["copy", "producer_id"]
    groups = (
        commits.where("is_transactional")
        .select(*producer, "group_id")
        .distinct()
        .coalesce(1)
        .withColumn("is_shared", F.count("*").over(Window.partitionBy(*producer)) > 1)
    )
    unlisted = _rank_if(
        "transaction_offset IS NULL", OutputReason.PARTITIONS_UNKNOWN, _OUTPUT_REASONS
    )
    written = (
        outputs.where(f"{_IS_COMMITTED} AND NOT {_IS_OFFSETS}")
        .groupBy(*producer, "topic", "partition")
        .agg(
            *_parse(
                "sum(record_count) AS record_count",
                "count(*) AS transaction_count",
                "min(marker_ms) AS first_ms",
                "max(marker_ms) AS last_ms",
                f"min(least({_rank('count_reason', _OUTPUT_REASONS)}, {unlisted})) AS reason_rank",
            )
        )
    )
    cut_topics = (
        replica.where("is_replayed AND history_start_offset > 0")
        .selectExpr("copy", "topic", "true AS is_cut")
        .coalesce(1)
        .distinct()
    )
    ranks = (
        "reason_rank",
        _rank_if("is_cut", OutputReason.HISTORY_CUT, _OUTPUT_REASONS),
        _rank_if("is_shared", SHARED_PRODUCER, _OUTPUT_REASONS),
    )
    rank = f"min(least({', '.join(ranks)}))"
    sums = _parse(
        "'output' AS role",
        "count(DISTINCT partition) AS partition_count",
        "sum(record_count) AS record_count",
        "sum(transaction_count) AS transaction_count",
        "0L AS plain_commit_count",
        "min(first_ms) AS first_ms",
        "max(last_ms) AS last_ms",
        f"{_name(rank, _OUTPUT_REASONS)} AS count_reason",
    )
    return (
        written.coalesce(1)
        .join(groups.hint("merge"), producer)
        .join(cut_topics.hint("merge"), ["copy", "topic"], "left")
        .groupBy("copy", "group_id", "topic")
        .agg(*sums)
    )
