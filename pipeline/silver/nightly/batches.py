"""Lets a task read the batches of one partition that earlier nights have stored, from some offset on."""

from __future__ import annotations

from collections.abc import Collection, Iterator

import numpy as np
import pyarrow as pa

from pipeline.silver.stored_logs import BronzeFile, LogReader, find_places, may_hold
from pipeline.storage import stored
from pipeline.storage.nights import History
from pipeline.storage.search import Search
from schemas import bronze


class EarlierBatches:
    """The files of `bronze.batch` of the earlier nights, and the replicas in them that count."""

    def __init__(self, history: History, search: Search, replica_ids: Collection[int]) -> None:
        by_run = history.list_logs(bronze.BATCH, replica_ids)
        self._search = search
        self._files = {
            run_id: stored.list_files(bronze.BATCH, history.output, run_id) for run_id in by_run
        }
        self._logs = {
            logs[0].replica_id: logs
            for logs in history.logs.values()
            if logs and logs[0].replica_id in replica_ids
        }

    def read(self, replica_id: int, offset: int) -> Iterator[pa.Table]:
        """Yields the batches in their order. The first one holds the offset, or precedes it."""
        for log in reversed(self._logs.get(replica_id, ())):
            if log.progress.end_offset <= offset:
                continue
            wanted = np.array([log.progress.replica_id])
            files = [
                file for file in self._files[log.run_id] if may_hold(wanted, *file.replica_bounds)
            ]
            if not (pieces := list(find_places(wanted, enumerate(files), offset))):
                continue
            places = pa.Table.from_batches(pieces)
            reader = LogReader([BronzeFile(file, self._search) for file in files], {})
            yield from reader.read(log.progress.replica_id, places)
