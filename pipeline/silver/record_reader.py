"""The second pass over log files, for checks that need what applications wrote: `deep: true` and `gate.records`."""

import secrets
from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from itertools import batched
from typing import Any

import pyarrow as pa

from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.bronze.ingest.read_file import scan_part
from pipeline.bronze.ingest.tasks import Task, list_tasks, sum_costs
from pipeline.bronze.inputs.fetch_rate import count_payload_tasks, count_readers
from pipeline.settings.config import Config
from pipeline.silver.facts import Facts
from pipeline.storage import workers
from pipeline.storage.arrow import to_arrow
from pipeline.storage.files import open_input
from pipeline.wire.arrays import Chunk
from pipeline.wire.batch import Damage
from pipeline.wire.examine import read_from
from pipeline.wire.scan import scan
from schemas.codes import INTERNAL_TOPICS

_HASH_KEY_BYTES = 32
_ROWS_PER_BATCH = 100_000


def list_record_tasks(
    facts: Facts, replicas: Iterable[ReplicaFacts], whole: Collection[int]
) -> tuple[list[Task], dict[int, int]]:
    """Returns the tasks for the replayed logs of user topics, and the first offset that counts in each segment."""
    plan = facts.plan
    starts = {
        replica.replica_id: facts.copied_logs[replica.replica_id].deleted_below
        for replica in replicas
        if replica.is_replayed and replica.topic not in INTERNAL_TOPICS
    }
    readable = {replica.replica_id for replica in plan.replicas if replica.has_payloads}
    files = tuple(
        file for file in plan.files if file.replica_id in starts and file.replica_id in readable
    )
    tasks = list_tasks(replace(plan, files=files), ("log",), whole=whole)
    tasks = [task._replace(fetch_payloads=plan.payload_readers.get(task.path)) for task in tasks]
    return tasks, {
        task.segment_id: max(starts[task.replica_id], facts.keep_from.get(task.segment_id, 0))
        for task in tasks
    }


def share_rate(shares: list[list[Task]], config: Config, core_count: int) -> list[list[Task]]:
    """Returns the shares of a job so that they keep to the rate limit together. Run only one such job at a time."""
    rate = config.cluster.max_bytes_per_second
    if not rate or not any(task.fetch_payloads for share in shares for task in share):
        return shares
    costs = list(map(sum_costs, shares))
    groups = workers.balance(shares, costs, count_payload_tasks(rate, core_count))
    reader_count = count_readers(len(groups))
    return [
        [task._replace(reader_count=reader_count) for share in group for task in share]
        for group in groups
    ]


def read_chunks(task: Task, first_offset: int = 0) -> Iterator[Chunk]:
    """Yields the readable batches. The first pass reports damage; a caller that needs every batch counts them.

    Batches before `first_offset` may be left out.

    Raises:
        OSError: The file is still there, but can no longer be read.
    """
    return (piece for piece in scan_again(task, first_offset) if isinstance(piece, Chunk))


def scan_again(task: Task, first_offset: int = 0) -> Iterator[Chunk | Damage]:
    """Works like `read_chunks`, and yields the damaged places too."""
    if task.fetch_payloads:
        for data in task.fetch_payloads(first_offset, task.reader_count):
            yield from scan(read_from(data), len(data))
        return
    try:
        with open_input(task.path) as file:
            for piece in scan_part(task, file):
                if isinstance(piece, Damage) and piece.reason == "io":
                    raise OSError(None, piece.detail)
                yield piece
    except FileNotFoundError:
        return
    except OSError as error:
        raise OSError(f"{task.name} could not be read a second time: {error.strerror}") from None


def make_hash_key() -> bytes:
    """Makes a secret key that is stored nowhere and changes no result."""
    return secrets.token_bytes(_HASH_KEY_BYTES)


def batch_rows(rows: Iterator[tuple[Any, ...]], schema: pa.Schema) -> Iterator[pa.RecordBatch]:
    """Converts any number of rows to Arrow in bounded memory."""
    for next_rows in batched(rows, _ROWS_PER_BATCH, strict=False):
        yield from to_arrow(next_rows, schema).to_batches()
