"""When transactions began and ended, and how many were open at once: for `gold.metric`, detectors and the page.

Prepare* is a decision, not an end. Until Complete* the id cannot begin another transaction, and consumers wait wherever
the marker is missing. The expressions are about rows of `silver.transaction`; a time that is not known is null.

Source: `TransactionMetadata`, `TransactionMarkerChannelManager`; KIP-98.
"""

from __future__ import annotations

import io
from collections.abc import Callable, Iterator, Sequence
from itertools import pairwise

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from pyarrow.compute import field

from pipeline.replay.columns import Longs, group_row_numbers
from pipeline.storage import stored, workers
from pipeline.storage.arrow_arrays import to_longs
from pipeline.storage.grouping import Grouping, Prepare, make_grouper, select_rows
from pipeline.storage.workers import Result
from schemas import silver
from schemas.codes import TWO_PHASE_TIMEOUT_MS, TXN_TOPIC

MINUTE_MS, HOUR_MS, DAY_MS = 60_000, 3_600_000, 86_400_000
QUANTILES = (50, 95, 99)
_SPAN_COLUMNS = ("is_ended", "start_ms", "ongoing_ms", "prepare_ms", "complete_ms")
TIME_COLUMNS = (
    *_SPAN_COLUMNS,
    "copy",
    "coordinator_partition",
    "prepare_leader_epoch",
    "complete_leader_epoch",
)
"""The columns that the times of this module are computed from."""
_NEVER_MS = 2**63 - 1
_WINDOW_TRANSACTIONS = 500_000
"""About this many transactions are unpacked at a time."""


def keep_if(condition: pc.Expression, value: pc.Expression) -> pc.Expression:
    """Returns the value where a condition holds, and null elsewhere."""
    return pc.if_else(condition, value, pa.scalar(None, pa.int64()))


def round_down(time_ms: pc.Expression, bucket_ms: int) -> pc.Expression:
    """Returns the start of the bucket that a time lies in."""
    return time_ms / bucket_ms * bucket_ms


def is_one_clock(leader_epoch: str, other_leader_epoch: str) -> pc.Expression:
    """Whether one coordinator wrote two records. An input without leader epochs counts as one coordinator."""
    return pc.coalesce(field(leader_epoch), -1) == pc.coalesce(field(other_leader_epoch), -1)


HAS_DEADLINE = (field("txn_timeout_ms") > 0) & (field("txn_timeout_ms") != TWO_PHASE_TIMEOUT_MS)
BEGIN_MS = pc.coalesce(field("ongoing_ms"), keep_if(field("start_ms") >= 0, field("start_ms")))
END_MS = keep_if(
    field("is_ended"), pc.max_element_wise(BEGIN_MS, field("prepare_ms"), field("complete_ms"))
)
"""The time of Complete*. If the cleaner removed that record, it is the last time that is left of the transaction."""
IS_WAITING = ~field("is_ended") & field("prepare_ms").is_valid()
"""The transaction is decided, and Prepare* is the last that its coordinator wrote of it."""
_COMPLETION_MS = pc.subtract(field("complete_ms"), field("prepare_ms"))
_IS_ONE_CLOCK = is_one_clock("prepare_leader_epoch", "complete_leader_epoch")
ONE_CLOCK_LATENCY_MS = keep_if(_IS_ONE_CLOCK, _COMPLETION_MS)
"""The time from Prepare* to Complete*, if one coordinator wrote both."""
TWO_CLOCK_LATENCY_MS = keep_if(~_IS_ONE_CLOCK, _COMPLETION_MS)
"""The same if the coordinator changed. It is wrong by the difference of the two clocks, and may be negative."""
LATENCY_MS = pc.if_else(
    IS_WAITING & field("read_until_ms").is_valid(),
    pc.max_element_wise(pc.subtract(field("read_until_ms"), field("prepare_ms")), 0),
    ONE_CLOCK_LATENCY_MS,
)
"""A transaction without Complete* counts with the time that it has waited so far. This needs `load_log_ends`."""


def load_log_ends(output: str, run_id: str) -> Prepare:
    """Returns a function that adds `read_until_ms` to transactions: the newest time in their coordinator's log."""
    logs = stored.read_rows(
        silver.REPLICA,
        output,
        run_id,
        ("copy", "partition", "read_until_ms"),
        only={"topic": [TXN_TOPIC], "is_replayed": [True]},
    )
    return lambda rows: rows.join(
        logs, ["copy", "coordinator_partition"], ["copy", "partition"], use_threads=False
    )


def sweep_windows(
    function: Callable[[pa.Table, range], Result],
    output: str,
    run_id: str,
    columns: Sequence[str] = (),
) -> list[Result]:
    """Divides time into windows, and calls a function in a task for each one. The results are in no particular order.

    The number of open transactions cannot be added up from shares of files, because their peaks lie at different times.
    So the function gets all transactions that overlap its window, with `begin_ms`, `end_ms` and the given columns.
    One pass over the table chooses the windows, and a second one sends the rows to them.
    """
    files = stored.list_files(silver.TRANSACTION, output, run_id)
    count = sum(file.row_count for file in files) // _WINDOW_TRANSACTIONS + 1
    cuts = _choose_cuts(output, run_id, count) if count > 1 else []
    windows = [range(start, stop) for start, stop in pairwise([-_NEVER_MS, *cuts, _NEVER_MS])]
    wanted = {"begin_ms": BEGIN_MS, "end_ms": END_MS} | {name: field(name) for name in columns}

    def divide(read: Callable[[], Iterator[pa.Table]]) -> Iterator[tuple[int, tuple[int, bytes]]]:
        for piece in read():
            rows = select_rows(piece, wanted, BEGIN_MS.is_valid())
            for number, overlapping in _assign_windows(rows, cuts):
                yield number, (number, _pack_spans(overlapping))

    def sweep(packs: list[tuple[int, bytes]]) -> Iterator[Result]:
        parts = [pq.ParquetFile(pa.BufferReader(pack)).read(use_threads=False) for _, pack in packs]
        yield function(pa.concat_tables(parts), windows[packs[0][0]])

    names = (*_SPAN_COLUMNS, *columns)
    readers = stored.list_share_readers(silver.TRANSACTION, output, run_id, names)
    is_large = workers.is_distributed(windows) or workers.is_distributed(readers)
    return workers.run_shuffle(divide, readers, sweep, in_spark=is_large)


def _assign_windows(rows: pa.Table, cuts: list[int]) -> Iterator[tuple[int, pa.Table]]:
    """Yields the number of each window with the transactions that overlap it."""
    first, last = (
        np.searchsorted(cuts, to_longs(rows[name], _NEVER_MS), "right")
        for name in ("begin_ms", "end_ms")
    )
    counts = last - first + 1
    row_numbers = np.repeat(np.arange(len(rows)), counts)
    windows = np.repeat(last + 1 - np.cumsum(counts), counts) + np.arange(len(row_numbers))
    for positions in group_row_numbers(windows):
        yield int(windows[positions[0]]), rows.take(row_numbers[positions])


def _pack_spans(rows: pa.Table) -> bytes:
    """Compresses transactions to a few bytes each, because without Spark one process holds all packs."""
    sink, encodings = io.BytesIO(), dict.fromkeys(("begin_ms", "end_ms"), "DELTA_BINARY_PACKED")
    pq.write_table(rows, sink, use_dictionary=False, column_encoding=encodings, compression="zstd")
    return sink.getvalue()


def _choose_cuts(output: str, run_id: str, window_count: int) -> list[int]:
    """Returns the times that divide the transactions into windows of about equal size."""
    (minutes,) = make_grouper(output, run_id)(
        silver.TRANSACTION,
        ("start_ms", "ongoing_ms"),
        Grouping(["minute"], BEGIN_MS.is_valid(), {"minute": round_down(BEGIN_MS, MINUTE_MS)}),
    )
    counts = minutes["count"].to_numpy()
    windows = (np.cumsum(counts) - counts) * window_count // counts.sum()
    return list(minutes["minute"].to_numpy()[1:][np.diff(windows) > 0].tolist())


def count_open(transactions: pa.Table, window: range) -> tuple[Longs, Longs, Longs]:
    """Returns the time of each begin and end in a window, and how many transactions are open before and after it."""
    ends = transactions["end_ms"].drop_null().to_numpy()
    times = np.concatenate([ends, transactions["begin_ms"].to_numpy()])
    order = np.argsort(times, kind="stable")  # Within one millisecond, the ends come first.
    times, changes = times[order], np.where(order < len(ends), -1, 1)
    after = np.cumsum(changes)
    inside = slice(*np.searchsorted(times, [window.start, window.stop]))
    return times[inside], (after - changes)[inside], after[inside]
