"""Recognises which kind of file a dump line comes from, and parses the lines of sidecar files."""

import re

from pipeline.wire.dump_text import lines
from pipeline.wire.dump_text.lines import DumpLine, get_number, parse_number
from pipeline.wire.errors import WireError
from pipeline.wire.sidecars.producer_snapshot import SnapshotEntry
from pipeline.wire.sidecars.txn_index import AbortedTxn
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

SIDECARS = (lines.SNAPSHOT, lines.ABORTED, lines.OFFSET_INDEX, lines.TIME_INDEX)
CONSOLE = (lines.CONSOLE_TXN, lines.CONSOLE_OFFSETS, lines.CONSOLE_JSON)
DECODED_KEY = re.compile(rb' key: (?:\w+::|\{"type":)')
"""Matches at least the keys from which `detect_topic` tells a topic."""
_SNAPSHOT_BITS = (63, 15, 31, 63, 31, 63, 31, 63)
"""The width of each field of `SnapshotEntry`, without its sign."""
_OPTIONAL = re.compile(r"None|OptionalLong\.empty|(?:Some\(|OptionalLong\[)-?\d+[)\]]")


def detect_file_kind(line: DumpLine) -> str | None:
    if line.kind in SIDECARS:
        return line.kind
    if line.kind in CONSOLE:
        return "console"
    return "log" if line.kind in lines.IS_DATA else None


def detect_topic(rest: str) -> str | None:
    """Returns the internal topic whose decoder prints a key in this notation."""
    if rest.startswith(
        (" key: transaction_metadata::", ' key: {"type":"0","data":{"transactionalId"')
    ):
        return TXN_TOPIC
    is_group = rest.startswith(
        (" key: offset_commit::", " key: group_metadata::", ' key: {"type":')
    )
    return OFFSETS_TOPIC if is_group else None


def parse_snapshot(line: DumpLine) -> SnapshotEntry:
    """Parses the line of one producer in a `.snapshot`."""
    get = line.fields.get
    first = get("currenttxnfirstoffset", "")
    producer_id = parse_number(get("producerid"))
    epoch = parse_number(get("producerepoch"))
    coordinator_epoch = parse_number(get("coordinatorepoch"))
    if (
        producer_id is None
        or epoch is None
        or coordinator_epoch is None
        or not _OPTIONAL.fullmatch(first)
        or ("firstSequence:" in line.text and parse_number(get("timestamp")) is None)
    ):
        raise WireError("the line of a producer is incomplete")

    entry = SnapshotEntry(
        producer_id,
        epoch,
        get_number(line.fields, "lastsequence"),
        get_number(line.fields, "lastoffset"),
        get_number(line.fields, "offsetdelta", 0),
        get_number(line.fields, "lasttimestamp" if "lasttimestamp" in line.fields else "timestamp"),
        coordinator_epoch,
        get_number(line.fields, "currenttxnfirstoffset"),
    )
    if not all(-(1 << bits) <= value < 1 << bits for value, bits in zip(entry, _SNAPSHOT_BITS)):
        raise WireError("a value is too large or too small for its field")
    return entry


def parse_aborted(line: DumpLine) -> AbortedTxn:
    """Parses the line of one transaction in a `.txnindex`."""
    names = ("version", "producerid", "firstoffset", "lastoffset", "laststableoffset")
    values = [parse_number(line.fields.get(name)) for name in names]
    if None in values:
        raise WireError("the line of an aborted transaction is incomplete")
    return AbortedTxn._make(values)
