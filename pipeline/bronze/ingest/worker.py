"""What a task of the ingest runs: it takes a share of the files, and yields their rows.

The next step is `read_file.py`, which has `pipeline.wire` decode each file. Spark's workers import this module before
they start.
"""

from collections.abc import Iterator

import pyarrow as pa

from pipeline.bronze.ingest.batch_summary import Snapshots, add_summary
from pipeline.bronze.ingest.entry import Entries, join_entries
from pipeline.bronze.ingest.equal_parts import EqualParts
from pipeline.bronze.ingest.plan_rows import list_plan_entries
from pipeline.bronze.ingest.read_file import read_entries
from pipeline.bronze.ingest.redaction import redact_batches
from pipeline.bronze.ingest.shares import unpack_shares
from pipeline.replay.pseudonyms import Pseudonyms

Batches = Iterator[pa.RecordBatch]


def decode_shares(shares: Batches, names: Pseudonyms | None, snapshots: Snapshots) -> Batches:
    """Takes packed shares of files, and yields the rows of `bronze.entry`. With `names`, they are redacted."""
    batches = add_summary(join_entries(_read_shares(shares)), snapshots)
    return redact_batches(batches, names)


def _read_shares(shares: Batches) -> Iterator[Entries]:
    for plan_items, tasks in unpack_shares(shares):
        yield from list_plan_entries(plan_items)
        equal_parts = EqualParts(tasks)
        for task in tasks:
            yield from read_entries(task, equal=equal_parts)
