"""Replays the group coordinators from the records of `__consumer_offsets`, and lists the signs of KAFKA-17507."""

from collections.abc import Iterator
from typing import Any

import pyarrow as pa
from pyspark.sql import DataFrame

from pipeline.detect.common.fixed_coordinators import FIX_PROOFS, list_fix_proofs
from pipeline.detect.common.rows import UNUSUAL_COMMITS, CommittedOffset
from pipeline.detect.offsets import race_signs
from pipeline.model.errors import UsageError
from pipeline.model.keys import PartitionKey
from pipeline.model.query import build_row
from pipeline.replay.known_defects import is_fixed
from pipeline.replay.version_bounds import parse_version
from pipeline.settings.config import Config
from pipeline.silver.offsets.offset_rows import CommittedOffsetReplay
from pipeline.storage.tables.queries import chain_views
from pipeline.storage.tables.spark_reader import make_local_frame
from pipeline.transforms.columns import BATCHES, GROUP_RECORDS, OFFSET_COMMITS
from pipeline.transforms.extent import Extent, check_extent
from pipeline.transforms.groups import Pieces, apply_rule, keep_table, replay_groups, run_replay
from pipeline.transforms.log_order import LogColumns, keep_one_replica
from pipeline.transforms.offset_markers import (
    add_assumed_markers,
    compare_with_batches,
    hide_assumed_markers,
)
from pipeline.transforms.result_columns import OFFSET_HISTORY, OFFSET_RACES
from schemas import silver
from schemas.codes import OFFSETS_TOPIC

_RECORD = ["copy", "offsets_partition", "record_offset"]
_RECORDS = LogColumns(
    key="copy, offsets_partition",
    topic=f"'{OFFSETS_TOPIC}'",
    partition="offsets_partition",
    content=(
        "(is_control IS NULL)",
        "(topic IS NULL)",
        "nullif(producer_id, -1)",
        "group_id",
        "topic",
        "partition",
        "committed_offset",
        "commit_timestamp_ms",
        "control_type",
        # The time of a batch with several records can change when the cleaner removes one.
        "if(is_control, max_timestamp_ms, NULL)",
    ),
)


def offset_history(
    offset_commits: DataFrame, batches: DataFrame, group_records: DataFrame | None = None
) -> DataFrame:
    """Returns each offset commit with its outcome, and the offset that it replaced.

    You can filter `offset_commits` and `group_records` by group. Filter by anything else afterwards. A commit is
    undecided if offsets are missing between it and a later commit of its transaction, because a marker may be there.

    Args:
        offset_commits: `Logs.offset_commits`, or your own rows with those columns.
        batches: `Logs.batches`. It must include `__consumer_offsets`, whose markers decide the transactional commits.
            Otherwise the job fails.
        group_records: `Logs.group_records`. Without them, no commit has the outcome no_group.
    """
    return OFFSET_HISTORY.show(_replay_offsets(offset_commits, batches, group_records))


def offset_races(
    offset_commits: DataFrame,
    batches: DataFrame,
    group_records: DataFrame,
    extent: Extent | None = None,
    *,
    window_ms: int | None = None,
) -> DataFrame:
    """Returns the offset commits that show a sign of KAFKA-17507. The logs cannot prove that this race happened.

    The filters of `offset_history` are safe here too.

    Args:
        offset_commits: `Logs.offset_commits`, or your own rows with those columns.
        batches: `Logs.batches`. It must include `__consumer_offsets`. Otherwise the job fails.
        group_records: `Logs.group_records`, which show the rebalances.
        extent: `Logs.extent`, which knows when the brokers had the fix. Without it, their commits are listed too.
        window_ms: A commit within this time after its producer's marker has the sign window. By default, the setting
            `race_window_ms` decides.
    """
    check_extent(extent)
    config = extent.facts.config if extent else Config()
    window_ms = config.race_window_ms if window_ms is None else window_ms
    if not isinstance(window_ms, int) or window_ms < 0:
        raise UsageError(f"window_ms must be a whole number of at least 0, but is {window_ms!r}.")
    commits = _replay_offsets(offset_commits, batches, group_records)
    if is_fixed(race_signs.RACE, parse_version(config.kafka_version)):
        commits = commits.limit(0)
    proofs = list_fix_proofs(extent.facts, race_signs.RACE, with_unknown=True) if extent else {}
    tables = {
        name: make_local_frame(commits.sparkSession, proofs.get(name, []), ddl)
        for name, ddl in FIX_PROOFS.items()
    }
    tables |= {"committed_offset": commits, "group_records": GROUP_RECORDS.store(group_records)}

    is_in_window = race_signs.IS_IN_WINDOW.replace(":window_ms", f"{window_ms:d}")
    signs = f"array_compact(array(if({is_in_window}, 'window', NULL), if(is_before_marker, 'bypass', NULL)))"
    quick = chain_views(
        {"quick": f"SELECT *, explode({signs}) AS sign FROM {race_signs.EXPOSED}"}, **tables
    )
    return OFFSET_RACES.show(quick).union(OFFSET_RACES.show(_find_rewinds(tables)))


def _find_rewinds(tables: dict[str, DataFrame]) -> DataFrame:
    """Returns the commits with the sign regression or healed."""

    def keep_transactional(row: dict[str, Any]) -> Iterator[tuple[bool]]:
        if race_signs.is_transactional_rewind(build_row(CommittedOffset, row)):
            yield (True,)

    def choose_sign(row: dict[str, Any]) -> Iterator[tuple[str]]:
        commit = build_row(CommittedOffset, row)
        yield (race_signs.choose_rewind_sign(commit, row["window_leader_epoch"]),)

    unusual = chain_views({"unusual": UNUSUAL_COMMITS.sql}, **tables)
    lower = apply_rule(unusual, keep_transactional, "is_rewind boolean")
    candidates = lower.select(*_RECORD, "group_id", "previous_record_offset")
    rewinds = chain_views({"found": race_signs.REWINDS.sql}, rewinds=candidates, **tables)
    return apply_rule(lower.join(rewinds, _RECORD), choose_sign, "sign string")


def _replay_offsets(
    offset_commits: DataFrame, batches: DataFrame, group_records: DataFrame | None
) -> DataFrame:
    """Returns the rows of `silver.committed_offset`, without the owners of the partitions."""
    of_transactions = (
        BATCHES.store(batches)
        .where(f"topic = '{OFFSETS_TOPIC}' AND producer_id >= 0")
        .selectExpr(
            "copy",
            "partition AS offsets_partition",
            "base_offset",
            "last_offset",
            "max_timestamp_ms",
            "partition_leader_epoch",
            "producer_id",
            "is_control",
            "control_type",
            "history_start_offset",
        )
    )
    records = OFFSET_COMMITS.store(offset_commits).unionByName(
        of_transactions, allowMissingColumns=True
    )
    if group_records is not None:
        changes = GROUP_RECORDS.store(group_records).selectExpr(
            "*",
            "if(is_tombstone, NULL, 0) AS value_version",
            "string(NULL) AS members",
            "string(NULL) AS subtopologies",
        )
        records = records.unionByName(changes, allowMissingColumns=True)
    records = add_assumed_markers(keep_one_replica(compare_with_batches(records), _RECORDS))
    key = ["copy", "offsets_partition"]
    return replay_groups(records, key, _replay_log, silver.COMMITTED_OFFSET.ddl())


def _replay_log(key: tuple[Any, ...], pieces: Pieces) -> Pieces:
    """Yields the rows of `silver.committed_offset` for one partition."""
    assumed: list[int] = []

    def note_assumed(piece: pa.RecordBatch) -> pa.RecordBatch:
        assumed.extend(piece["base_offset"].filter(piece["is_assumed"]).to_pylist())
        return piece

    replay = CommittedOffsetReplay(PartitionKey(key[0], OFFSETS_TOPIC, key[1]))
    results = run_replay(replay, map(note_assumed, pieces))
    for commits in keep_table(results, silver.COMMITTED_OFFSET):
        yield hide_assumed_markers(commits, assumed)
