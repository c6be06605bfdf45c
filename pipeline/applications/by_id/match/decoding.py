"""Decodes the logs once for several comparisons, such as those of a topic's producer and of its reader."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import DataFrame

from pipeline.applications.by_id.read.parcels import (
    PACKED_EVENTS,
    READERS_PARCELS,
    Batches,
    add_reader,
    pack_rows,
    split_rows,
    take_batches,
)
from pipeline.applications.by_id.read.payloads.formats import Decoder, load_decoder
from pipeline.applications.by_id.read.topics.events import EVENT, Reading, read_events
from pipeline.applications.by_id.read.topics.log_shares import read_transactions, share_logs
from pipeline.model.query import Span
from pipeline.silver.run import ActiveRun
from pipeline.storage.nodes import watch_task
from pipeline.storage.tables.kept_rows import keep_records


class Reader(NamedTuple):
    """What one comparison needs: some `columns` of the events of its readings, in parcels for so many tasks."""

    readings: Sequence[Reading]
    task_count: int
    columns: Sequence[str] = EVENT.names


class Decoded(NamedTuple):
    """The parcels of one reader."""

    reader: Reader
    parcels: DataFrame


class _Recipient(NamedTuple):
    """Among all readings, those of a reader have the numbers from `first_reading` on."""

    reader: int
    first_reading: int
    task_count: int
    columns: Sequence[str]


def decode_logs(run: ActiveRun, readers: Mapping[int, Reader], hash_key: bytes) -> DataFrame:
    """Takes readers by their numbers, and reads the payloads now. Returns the columns of `READERS_PARCELS`."""
    readings: list[Reading] = []
    recipients = []
    for number, reader in readers.items():
        first = len(readings)
        recipients.append(_Recipient(number, first, reader.task_count, reader.columns))
        readings += [own._replace(number=first + own.number) for own in reader.readings]
    decoders = list(map(load_decoder, run.config.gate.records.formats))
    shares = share_logs(run, readings, read_transactions(run, readings, Span.HISTORY))
    decode = watch_task(partial(_decode, decoders, hash_key, recipients))
    return keep_records(shares.mapInArrow(decode, READERS_PARCELS))


def _decode(
    decoders: Sequence[Decoder], hash_key: bytes, recipients: Sequence[_Recipient], shares: Batches
) -> Batches:
    firsts = [own.first_reading for own in recipients]
    events = read_events(decoders, hash_key, shares)
    while taken := take_batches(events, PACKED_EVENTS):
        rows = pa.concat_batches(taken)
        positions = np.searchsorted(firsts, rows["reading"].to_numpy(), side="right") - 1
        for position, own in split_rows(rows, positions):
            recipient = recipients[position]
            numbers = pc.subtract(own["reading"], pa.scalar(recipient.first_reading, pa.int32()))
            own = own.set_column(EVENT.get_field_index("reading"), "reading", numbers)
            parcels = pack_rows(own.select(recipient.columns), recipient.task_count)
            yield add_reader(parcels, recipient.reader)
