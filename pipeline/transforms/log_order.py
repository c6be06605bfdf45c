"""Reads from the offsets of a caller's rows whether they are one log, and whether some are missing.

A caller can unite any rows: of several replicas, of several nights, or of two clusters with the same topic names.

| The rows have                                            | That means                      | So                   |
|----------------------------------------------------------|---------------------------------|----------------------|
| an offset twice, with the same content                   | They are of one log.            | It counts once.      |
| an offset twice, with two leader epochs                  | Two replicas differ.            | The later one wins.  |
| an offset twice, with one leader epoch and other content | They are of two logs.           | The job fails.       |
| a hole, or another break (`add_unbroken_from`)           | They are filtered, or two logs. | No proof crosses it. |
"""

from collections.abc import Sequence
from typing import NamedTuple

from pyspark.sql import DataFrame

_NOT_ONE_LOG = (
    "the rows of %s-%s in copy %s are not those of one log, because they differ at offset %s. They may be of two "
    "clusters, or of a topic that was deleted and created again. Give the rows of each source their own value in the "
    "column copy. For several copies of one cluster, read_logs(first, second) does that."
)


class LogColumns(NamedTuple):
    """Says where some rows have their log and their content. Each value is SQL.

    Attributes:
        key: The columns that identify a log.
        content: What all replicas have in common at one offset, also after compaction. A null matches any value.
        last_offset: The last offset that no other row of the log can have.
    """

    key: str
    topic: str
    partition: str
    content: Sequence[str]
    last_offset: str = "base_offset"


def keep_one_replica(rows: DataFrame, log: LogColumns) -> DataFrame:
    """Takes rows that may come from several replicas, and returns each offset once. Rows of two logs fail the job.

    Where replicas differ, the one with the later leader epoch counts from there on. A follower that comes back
    truncates its log in the same way (KIP-101). The rows from there on get `has_diverged`. Of equal rows, the one
    with the longest history counts.

    Args:
        rows: They have `copy`, `base_offset`, `partition_leader_epoch` and `history_start_offset`. Those without an
            offset are all kept.
    """
    in_order = f"PARTITION BY {log.key} ORDER BY base_offset, partition_leader_epoch, history_start_offset DESC"

    def previous(value: str) -> str:
        return f"lag({value}) OVER ({in_order})"

    differs = " OR ".join(f"{previous(value)} != {value}" for value in log.content)
    refuse = f"raise_error(format_string('{_NOT_ONE_LOG}', {log.topic}, {log.partition}, copy, base_offset))"
    return (
        rows.selectExpr(
            "*",
            f"lead(base_offset) OVER ({in_order}) = base_offset AS is_replaced",
            f"""{previous("base_offset")} = base_offset
                AND {previous("partition_leader_epoch")} < partition_leader_epoch AS diverges""",
            f"""({previous("partition_leader_epoch")} != partition_leader_epoch) IS NOT TRUE
                AND if({previous("base_offset")} = base_offset, {differs}, {previous(log.last_offset)} >= base_offset)
                AS conflicts""",
        )
        .selectExpr(
            "*",
            f"max(if(diverges, partition_leader_epoch, NULL)) OVER ({in_order} ROWS UNBOUNDED PRECEDING) AS won_epoch",
        )
        .where(
            f"if(conflicts, {refuse}, (is_replaced OR partition_leader_epoch < won_epoch) IS NOT TRUE)"
        )
        .selectExpr(
            *(f"`{name}`" for name in rows.columns), "won_epoch IS NOT NULL AS has_diverged"
        )
    )


def add_unbroken_from(rows: DataFrame, log: str, last_offset: str) -> DataFrame:
    """Adds `unbroken_from`: from this offset up to the row itself, the rows are one log and hold all its offsets.

    A filter leaves a hole in the offsets, just as compaction does. Nothing can be concluded from an absence there.
    Two logs can also meet without a hole. That shows if the second one has a lower leader epoch, or if retention has
    removed its start. And once replicas have diverged, the next leader may have continued either of them.

    Args:
        rows: The result of `keep_one_replica`.
    """
    in_order = f"PARTITION BY {log} ORDER BY base_offset"
    previous_epoch = f"lag(partition_leader_epoch) OVER ({in_order})"
    follows_break = f"""base_offset != coalesce(lag({last_offset}) OVER ({in_order}) + 1, 0)
        OR partition_leader_epoch < {previous_epoch}
        OR partition_leader_epoch > {previous_epoch} AND lag(has_diverged) OVER ({in_order})"""
    start = f"greatest(if({follows_break}, base_offset, 0), history_start_offset)"
    return rows.selectExpr(
        "*", f"max({start}) OVER ({in_order} ROWS UNBOUNDED PRECEDING) AS unbroken_from"
    )
