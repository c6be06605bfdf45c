"""Runs a stateful replay over each of the logs that an audit has stored.

`replay_logs` does what `map_groups_with_state` of `pipeline.transforms` does, without its shuffle. Here a group is the
log of one replica, as it is for a broker, and the task of a group reads the rows itself (`log_reader`). The same task
writes the results, so they do not pass through the JVM either.

Most logs of a cluster are small, so a fixed cost must not be paid for each of them. A replay can leave the conversion
of its rows to `array_rows.py`, and `replay_bundles` gives a function many logs at once.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import cache, partial, reduce
from itertools import chain, groupby, pairwise
from operator import itemgetter
from typing import Any, NamedTuple, Protocol, cast

import pyarrow as pa
import pyarrow.compute as pc
from pydantic import TypeAdapter
from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F
from pyspark.sql.types import ArrayType

from pipeline.bronze.coverage.nights.night import Night
from pipeline.bronze.ingest.shares import count_cores, send_to_shares
from pipeline.silver.array_rows import ArrayRows, build_batches
from pipeline.silver.record_reader import batch_rows
from pipeline.silver.run import ActiveRun
from pipeline.storage.arrow import build_arrow_schema
from pipeline.storage.arrow_arrays import build_batch
from pipeline.storage.parquet import TableRows
from pipeline.storage.tables.log_reader import (
    PLACES,
    READER_COLUMNS,
    BronzeFile,
    LogReader,
    find_places,
)
from pipeline.storage.tables.packed import PackedMapping
from pipeline.storage.tables.search import Search, may_hold
from pipeline.storage.tables.spark_reader import plan_file_tasks
from pipeline.storage.tables.writer import TaskRows
from schemas.table import Table

_BATCHES_PER_REPLICA = 2_000
"""A replica costs as much as so many batches, even if it is empty."""
_FEWEST_BATCHES = 100_000
_MOST_BATCHES = 2_000_000
"""The work of one task lies between these two."""
_TASKS_PER_CORE = 8
_PART_COUNT = 3
"""A task gets the places, the attached rows and the state of each log."""
_FEWEST_COMPRESSED_ROWS = 64
"""Arrow compresses each column of a state by itself, which gains nothing for a short one."""
_BUNDLE_LOGS = 512
_BUNDLE_BYTES = 1 << 20
"""A bundle ends when it has so many logs, or when their attached rows take so many bytes."""


class SavedRows(NamedTuple):
    """An item of a state that consists of many rows. `producer_ids` names the producers whose owners it needs."""

    name: str
    rows: pa.Table
    producer_ids: Sequence[int] | None = None


class LogReplay(Protocol):
    """The replay of one log. It yields rows of any tables."""

    def apply(self, rows: pa.Table) -> Iterable[TableRows | ArrayRows]:
        """Takes the next rows of the log, in the order of their offsets."""

    def finish(self) -> Iterable[TableRows | ArrayRows]:
        """Returns the remaining rows, which include what is still open at the end of the log."""


class ResumableReplay(LogReplay, Protocol):
    """A replay with a state. Its items are `SavedRows`, or of the `state_type`, which Pydantic converts to JSON."""

    state_type: Any

    def restore(self, state: Iterable[Any]) -> None:
        """Takes what an earlier replay of the log has saved. This is called first, or not at all."""

    def save(self) -> Iterable[Any]:
        """Returns the state from which a later replay can continue. This is called after `finish`."""


StartReplay = Callable[[int, pa.Table], LogReplay]
"""Takes the id of a replica and the rows that were attached to it."""


IsUnchanged = Callable[[int, pa.Table, list[str]], bool]
"""Takes the same, and those items of the replica's state that are JSON."""


class TaskLog(NamedTuple):
    """One log in its task.

    Attributes:
        state: The rows of a state table.
        places: Where its stored rows are, as `log_reader.PLACES`.
    """

    replica_id: int
    attached: pa.Table
    state: pa.Table
    places: pa.Table
    reader: LogReader

    def read(self) -> Iterable[pa.Table]:
        """Returns the stored rows in steps, in the order of their offsets."""
        return self.reader.read(self.replica_id, self.places) if len(self.places) else ()


class StoredLogs(NamedTuple):
    """The logs of some replicas, as the input of `replay_logs`.

    Attributes:
        places: Where their rows are stored, as `log_reader.PLACES`. None if nothing is stored.
        open_reader: Makes the reader of those places in a task.
        shares: The first replica id and the number of each task. A task takes a range of ids.
    """

    places: DataFrame | None
    open_reader: Callable[[], LogReader]
    shares: list[tuple[int, int]]


def locate_logs(
    run: ActiveRun, sources: Iterable[Search], replica_ids: Collection[int]
) -> StoredLogs:
    """Finds the rows of some replicas in bronze tables. `select_columns` makes the search for each table."""
    wanted = sorted(replica_ids)
    places = None
    files = [
        BronzeFile(file, search)
        for search in sources
        for file in run.tables.plan(search).files
        if wanted and may_hold(wanted, *file.replica_bounds)
    ]
    if data_files := [source.file for source in files]:
        numbers, find = plan_file_tasks(run.spark, data_files, partial(find_places, wanted))
        places = numbers.mapInArrow(find, PLACES)
    costs = Counter(dict.fromkeys(replica_ids, _BATCHES_PER_REPLICA))
    for segment in run.ingested.segments:
        if segment.replica_id in costs:
            costs[segment.replica_id] += segment.batch_count - segment.earlier_batch_count
    shares = divide_replicas(costs, count_tasks(run, costs.total()))
    return StoredLogs(places, LogReader(files, run.ingested.keep_from).copy, shares)


def pack_by_replica[Key, Value](
    values: Mapping[Key, Value], get_replica_id: Callable[[Key], int]
) -> Mapping[Key, Value]:
    """Takes a value for each log, and returns a mapping of which the task of a replay unpacks only its own part."""
    return PackedMapping((key, values[key]) for key in sorted(values, key=get_replica_id))


def pack_night(night: Night | None) -> Night | None:
    """Returns the night for the closure of a replay."""
    return night and night._replace(logs=pack_by_replica(night.logs, int))


def select_columns(table: Table, columns: Iterable[str], where: Any = None) -> Search:
    """Returns the search for some columns of a bronze table, and for the rows that fulfil a condition of Arrow."""
    names = list(dict.fromkeys([*READER_COLUMNS, *columns]))
    return Search(table, names, where=where)


def count_tasks(run: ActiveRun, batch_count: int) -> int:
    """Returns the number of tasks for a replay: more than cores, so that the cores finish together."""
    if batch_count < 2 * _FEWEST_BATCHES:
        return 1
    wanted = max(count_cores(run.spark) * _TASKS_PER_CORE, batch_count // _MOST_BATCHES)
    return min(wanted, batch_count // _FEWEST_BATCHES)


def divide_replicas(costs: Mapping[int, int], task_count: int) -> list[tuple[int, int]]:
    """Returns `StoredLogs.shares`. Neighbouring ids are stored together, and the most expensive share starts first."""
    limit = sum(costs.values()) / task_count
    totals: dict[int, int] = {}
    first_id = 0
    for replica_id in sorted(costs):
        if not totals or totals[first_id] + costs[replica_id] > limit:
            first_id = replica_id
        totals[first_id] = totals.get(first_id, 0) + costs[replica_id]
    by_cost = sorted(totals, key=totals.__getitem__, reverse=True)
    return sorted((first_id, number) for number, first_id in enumerate(by_cost)) or [(0, 0)]


def replay_logs(
    logs: StoredLogs,
    replay: StartReplay,
    *,
    attached: DataFrame | None = None,
    initial_state: DataFrame | None = None,
    state_table: Table | None = None,
    is_unchanged: IsUnchanged | None = None,
) -> TaskRows:
    """Replays each log that has stored rows, attached rows or a state. Like a DataFrame, the result is lazy.

    Nothing runs until it is given to `ActiveRun.write_all`.

    Args:
        logs: The groups.
        replay: Starts the replay of one group. With a state, that has to be a `ResumableReplay`.
        attached: Further rows with a `replica_id`. A replay gets all of its own at its start.
        initial_state: The state at which an earlier replay ended. `logs` then holds only the rows after it.
        state_table: One of `schemas.nights.STATE_TABLES`, which gets the state at the end of each log.
        is_unchanged: Is asked about each log that has a state and no stored rows. If it says yes, the log is not
            replayed, and its state is written as it was.
    """
    replay_each = partial(_replay_each, replay, state_table, is_unchanged)
    return _run_in_tasks(logs, replay_each, attached, initial_state)


def replay_bundles(
    logs: StoredLogs,
    replay: Callable[[Sequence[TaskLog]], Iterable[TableRows]],
    *,
    attached: DataFrame,
) -> TaskRows:
    """Does what `replay_logs` does without a state, but gives a function several logs at a time, by ascending id."""
    return _run_in_tasks(
        logs, lambda task_logs: chain.from_iterable(map(replay, _bundle(task_logs))), attached, None
    )


def _bundle(logs: Iterable[TaskLog]) -> Iterator[list[TaskLog]]:
    bundle: list[TaskLog] = []
    size_bytes = 0
    for log in logs:
        bundle.append(log)
        size_bytes += log.attached.nbytes
        if len(bundle) >= _BUNDLE_LOGS or size_bytes >= _BUNDLE_BYTES:
            yield bundle
            bundle = []
            size_bytes = 0
    if bundle:
        yield bundle


def _run_in_tasks(
    logs: StoredLogs,
    function: Callable[[Iterator[TaskLog]], Iterable[TableRows | ArrayRows]],
    attached: DataFrame | None,
    state: DataFrame | None,
) -> TaskRows:
    """Brings the places, the attached rows and the state of each log to its task, where a function gets the logs."""
    make = partial(_run_share, logs.open_reader, function)
    parts = enumerate((logs.places, attached, state))
    frames = [rows.withColumn("part", F.lit(number)) for number, rows in parts if rows is not None]
    if not frames:
        return TaskRows(None, make)
    rows = reduce(lambda left, right: left.unionByName(right, allowMissingColumns=True), frames)
    if len(logs.shares) == 1:
        rows = rows.repartition(1)
    else:
        rows = send_to_shares(rows.withColumn("share", _find_share(logs.shares)), len(logs.shares))
    # Spark's Arrow writer takes quadratic time over a run of null lists.
    lists = [field.name for field in rows.schema if isinstance(field.dataType, ArrayType)]
    rows = rows.sortWithinPartitions("replica_id", "part")
    if lists:  # Spark Connect refuses an empty mapping.
        rows = rows.withColumns({name: F.coalesce(name, F.array()) for name in lists})
    return TaskRows(rows, make)


def _find_share(shares: Sequence[tuple[int, int]]) -> Column:
    """Returns a binary search for the share of `replica_id`."""

    def search(shares: Sequence[tuple[int, int]]) -> str:
        if len(shares) == 1:
            return f"{shares[0][1]:d}"
        lower = shares[: len(shares) // 2]
        upper = shares[len(shares) // 2 :]
        return f"if(replica_id < {upper[0][0]:d}L, {search(lower)}, {search(upper)})"

    return F.expr(search(shares))


def _run_share(
    open_reader: Callable[[], LogReader],
    function: Callable[[Iterator[TaskLog]], Iterable[TableRows | ArrayRows]],
    batches: Iterator[pa.RecordBatch],
) -> Iterator[TableRows]:
    return build_batches(function(_list_logs(open_reader(), batches)))


def _list_logs(reader: LogReader, batches: Iterator[pa.RecordBatch]) -> Iterator[TaskLog]:
    for replica_id, slices in group_sorted(batches, "replica_id"):
        places, attached, state = _split_parts(pa.Table.from_batches(slices))
        yield TaskLog(replica_id, attached, state, places, reader)


def _replay_each(
    start_replay: StartReplay,
    state_table: Table | None,
    is_unchanged: IsUnchanged | None,
    logs: Iterator[TaskLog],
) -> Iterator[TableRows | ArrayRows]:
    for log in logs:
        if state_table is not None and is_unchanged and len(log.state) and not len(log.places):
            items = [item for item in log.state["state"].to_pylist() if item is not None]
            if is_unchanged(log.replica_id, log.attached, items):
                kept = {name: log.state[name] for name in state_table.names}
                yield (
                    state_table,
                    build_batch(build_arrow_schema(state_table), kept, len(log.state)),
                )
                continue
        replay = cast(ResumableReplay, start_replay(log.replica_id, log.attached))
        if len(log.state):
            replay.restore(_decode_state(replay, log.state))
        yield from replay_steps(replay, log.read())
        if state_table is not None:
            saved = ((log.replica_id, *values) for values in _encode_state(replay))
            yield from (
                (state_table, rows) for rows in batch_rows(saved, build_arrow_schema(state_table))
            )


def replay_steps(replay: LogReplay, steps: Iterable[pa.Table]) -> Iterator[TableRows | ArrayRows]:
    """Gives a replay all rows of its log, and yields what it makes of them."""
    for rows in steps:
        yield from replay.apply(rows)
    yield from replay.finish()


def _encode_state(replay: ResumableReplay) -> Iterator[tuple[Any, ...]]:
    """Yields the columns `name`, `state`, `packed` and `producer_ids` of a state table."""
    for item in replay.save():
        if isinstance(item, SavedRows):
            sink = pa.BufferOutputStream()
            codec = "zstd" if len(item.rows) >= _FEWEST_COMPRESSED_ROWS else None
            options = pa.ipc.IpcWriteOptions(compression=codec, use_threads=False)
            with pa.ipc.new_stream(sink, item.rows.schema, options=options) as stream:
                stream.write_table(item.rows.combine_chunks())
            yield item.name, None, sink.getvalue().to_pybytes(), item.producer_ids
        else:
            yield None, _get_adapter(replay.state_type).dump_json(item).decode(), None, None


def _decode_state(replay: ResumableReplay, rows: pa.Table) -> Iterator[Any]:
    for name, state, packed in zip(*rows.select(["name", "state", "packed"]).to_pydict().values()):
        if name is None:
            yield _get_adapter(replay.state_type).validate_json(state)
        else:
            yield SavedRows(name, pa.ipc.open_stream(packed).read_all())


_get_adapter: Callable[[Any], TypeAdapter[Any]] = cache(TypeAdapter)


def _split_parts(rows: pa.Table) -> list[pa.Table]:
    ends = rows["part"].to_numpy().searchsorted(range(_PART_COUNT + 1))
    return [rows.slice(start, end - start) for start, end in pairwise(ends)]


def group_sorted(
    batches: Iterator[pa.RecordBatch], name: str
) -> Iterator[tuple[int, Iterator[pa.RecordBatch]]]:
    """Does what `split_groups` does, for a key that is one integer."""
    return ((key, slices) for (key,), slices in split_groups(batches, [name]))


def split_groups(
    batches: Iterator[pa.RecordBatch], key: Sequence[str]
) -> Iterator[tuple[tuple[Any, ...], Iterator[pa.RecordBatch]]]:
    """Takes rows that are sorted by some columns, and yields each key with its rows in slices.

    The slices of a key are gone once the next key is taken. Null is a value like any other.
    """

    def cut() -> Iterator[tuple[tuple[int, tuple[Any, ...]], pa.RecordBatch]]:
        # Arrow decides where a group ends. Python takes two times for equal if the clocks were put back between them.
        group_number, last_key = 0, None
        for batch in filter(len, batches):
            columns = batch.select(key)
            if last_key is not None and last_key.equals(columns.slice(0, 1)):
                group_number -= 1
            last_key = columns.slice(len(batch) - 1)
            is_new = reduce(pc.or_, map(_flag_changes, columns.columns))
            starts = [0, *(pc.indices_nonzero(is_new).to_numpy() + 1).tolist()]
            keys = zip(*columns.take(starts).to_pydict().values())
            for values, (start, end) in zip(keys, pairwise([*starts, len(batch)])):
                group_number += 1
                yield (group_number, values), batch.slice(start, end - start)

    for (_, values), parts in groupby(cut(), itemgetter(0)):
        yield values, map(itemgetter(1), parts)


def _flag_changes(values: pa.Array) -> pa.Array:
    """Says of each value but the first whether it differs from the one before it."""
    before, after = values[:-1], values[1:]
    return pc.coalesce(pc.not_equal(before, after), pc.xor(before.is_null(), after.is_null()))
