"""Uses markers to find out that a copy lacks partitions of `__transaction_state`.

One broker of several does not show how many partitions there are, so the first ones may look like the whole topic. But
a coordinator logs a transaction before it sends the COMMIT (Kafka: `TransactionCoordinator.endTransaction`). If no
copied partition names the producer, its partition is elsewhere, and so may be the owners of other transactions.
"""

from collections.abc import Mapping
from typing import NamedTuple

from pipeline.bronze.coverage.nights.continuation import Past
from pipeline.model.query import Query, Select
from pipeline.replay.log_coverage import ALWAYS, NEVER, Coverage
from pipeline.wire.batch import CONTROL_COMMIT


class _Copy(NamedTuple):
    copy: int


_WITH_UNKNOWN_COMMITTERS = Query(
    _Copy,
    f"""
    WITH committer AS (
        SELECT /*+ BROADCAST(log) */ DISTINCT copy, producer_id
        FROM {{batch_summary}} JOIN {{logs}} AS log USING (replica_id)
        WHERE control_type = {CONTROL_COMMIT:d} AND max_timestamp_ms > since_ms
    ), logged AS (
        SELECT copy, explode(array(producer_id, previous_producer_id, next_producer_id)) AS producer_id FROM (
            SELECT /*+ BROADCAST(log) */ * FROM (
                SELECT DISTINCT replica_id, producer_id, previous_producer_id, next_producer_id FROM {{txn_state}}
            ) JOIN {{logs}} AS log USING (replica_id)
        )
    )
    SELECT DISTINCT copy FROM committer LEFT ANTI JOIN logged USING (copy, producer_id)""",
    needs=("logs", "batch"),
    inputs={"logs": "replica_id bigint, copy int, since_ms bigint"},
)


def mark_absent_coordinators(
    coverage: Coverage, select: Select, copies: Mapping[int, int], past: Past
) -> Coverage:
    """Marks the coordinators of a copy as incompletely read if a COMMIT marker proves that one is missing.

    `copies` holds the copy of each replica, for copies whose number of coordinator partitions is not proven.
    An incremental audit has only the new records, so it checks only the markers that follow the previous run.
    """
    everything = dict(coverage.everything)
    skew_ms = coverage.tolerances.clock_skew_ms
    # The cleaner may have removed the coordinator's records of older markers.
    logs = [
        (
            replica_id,
            copy,
            min(max(everything[copy].frontier_ms, past.as_of_ms or NEVER) + skew_ms, ALWAYS),
        )
        for replica_id, copy in copies.items()
    ]
    lacking = set(copies.values()) if past.lacks_coordinator else set()
    for copy in lacking | {row.copy for row in select(_WITH_UNKNOWN_COMMITTERS, logs=logs)}:
        everything[copy] = everything[copy]._replace(is_read=False, is_proven_incomplete=True)
    return coverage._replace(everything=everything)
