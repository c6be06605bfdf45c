"""Classifies one line of `kafka-dump-log` output, whatever a person has put around it.

Source: `DumpLogSegments` of Kafka 0.8 to 4.3, `ConsoleConsumer` with the formatters of
`TransactionLog` and `GroupMetadataManager`. Tickets and notes number the lines, indent or quote
them, cut them and write text between them; a line counts only if its fields are complete.
"""

import re
from typing import NamedTuple

from pipeline.wire.dump_text import pasted

DUMPING = "dumping"
BATCH = "batch"
RECORD = "record"
BARE = "bare"
SNAPSHOT = "snapshot"
ABORTED = "txnindex"
OFFSET_INDEX = "index"
TIME_INDEX = "timeindex"
CONSOLE_TXN = "console_txn"
CONSOLE_OFFSETS = "console_offsets"
CONSOLE_JSON = "console_json"
CHATTER = "chatter"
ELISION = "elision"
TOOL = "tool"
BROKEN = "broken"
OTHER = "other"
IS_DATA = frozenset(
    {BATCH, RECORD, BARE, SNAPSHOT, ABORTED, CONSOLE_TXN, CONSOLE_OFFSETS, CONSOLE_JSON}
)
"""The kinds of lines that become rows."""

MAX_LINE_BYTES = 4 << 20
"""A longer line is cut at this size, because its remainder can only be payload."""
CONTENT_STARTS = (" key: ", " payload: ")
_MAX_PATH = 4096

_QUOTED = r"(?:(?://|[>#*])[ \t]*)*"
_FENCE = rf"(?:{'|'.join(map(re.escape, pasted.FENCES))})?"
_LOGGED = (
    r"(?:[A-Za-z][\w.-]* +\| )?"  # docker compose
    r"(?:\[?(?:\d{4}-\d\d-\d\d[T ]|[A-Z][a-z]{2} [ \d]\d )\d\d:\d\d:\d\d(?:[.,]\d+)?(?:Z|[+-]\d\d:?\d\d)?\]?[ \t]+"
    r"(?:std(?:out|err) [FP] |[\w.-]+ [\w./-]+\[\d+\]: )?)?"  # containerd, journald
)
# This matches the beginning of every line: a byte order mark, signs of a quotation or comment, the prefix of a log
# collector, and line numbers from an editor or grep. A leading `|` belongs to the tool.
_DECORATION = re.compile(
    rf"\ufeff?[ \t\r]*{_QUOTED}{_FENCE}{_LOGGED}[ \t\r]*(?:\d{{1,7}}(?:[:.)][ \t]*|[ \t]+)){{0,2}}{_QUOTED}"
)
_BATCH = re.compile(r"baseOffset: -?\d+ ")
_RECORD = re.compile(r"\| (?:offset: -?\d+|key: |payload: |headerKeys: )")
_BARE = re.compile(r"offset: -?\d+ position: -?\d+ .*\bmagic: ")
_SNAPSHOT = re.compile(r"producerId: -?\d+ producerEpoch: -?\d+ .*\bcurrentTxnFirstOffset: ")
_ABORTED = re.compile(
    r"version: \d+ producerId: -?\d+ firstOffset: -?\d+ lastOffset: -?\d+ lastStableOffset: "
)
_OFFSET_INDEX = re.compile(r"offset: -?\d+ position: -?\d+$")
_TIME_INDEX = re.compile(r"timestamp: -?\d+ offset: -?\d+$")
_CONSOLE_TXN = re.compile(r".*::(?:TransactionMetadata\(|NULL$)")
_CONSOLE_OFFSETS = re.compile(
    r"\[[^,]*,.*,\d+\]::(?:\[?OffsetMetadata\[|OffsetAndMetadata\(|\[OffsetMetadata|NULL$)"
)
_CONSOLE_JSON = re.compile(r'\{"key":\{"(?:version|type)":')
_BROKEN = re.compile(
    r"(?:\| )?(?:baseOffset|offset): ?-?\d|producerId: -?\d|version: \d+ producerId: "
)
_BEGINNINGS = ("baseOffset: ", "| offset: ", "offset: ")
_MIN_BEGINNING = 3
"""A line that holds at least this many letters of such a beginning counts as a cut line."""
_CONTINUED = re.compile(
    r"\b(?:isTransactional|isControl|CreateTime|LogAppendTime|magic|compresscodec|isvalid|headerKeys): "
    r"|^\W*true\s*$"
)
_ELISION = re.compile(r"\.{2,}|…|\[\.\.\.\]")
_CHATTER = re.compile(
    r"$|Starting offset: |Log starting offset: |Snapshot end offset: |KRaft bootstrap snapshot"
    r"|Found \d+ invalid bytes|.* is empty\.$|.* passed sanity check\.$|Non-consecutive offsets in"
    r"|(?:-?\d+ )?is followed by \d+$|Mismatches in ?:|Index offset: |kafka\.serializer\."
    r"|Unknown record type \d+ at offset |Error at offset \d+, skipping|```|\$ |\S*[$%#] .*kafka"
    r"|\S*kafka-dump-log(?:\.sh)? |\S*kafka-run-class(?:\.sh)? |-{3,}"
)
SEGMENT_HEADING = re.compile(rb"Dumping \S{0,4096}\d{20}\.[a-z]{3,9}[ \t\r]*$")
"""Such a heading is also recognised at the end of another line."""
LOG_STARTS = ("Starting offset: ", "Log starting offset: ")
TORN_END = re.compile(r"Found (\d{1,10}) invalid bytes at the end of ")
KLOG = "klog"
_KLOG = re.compile(
    r"(?:\w+: )?(?:ProducerSession|EmptyTransaction|Batch|DataMessage|ControlMessage)[\[(]"
    r"|num_committed: |num_aborted: |txn_(?:size|duration)_stats"
)
_HEADINGS = (
    ("kafka-transactions.sh describe-producers", ("ProducerId", "ProducerEpoch")),
    ("kafka-transactions.sh find-hanging", ("Topic", "Partition", "ProducerId", "ProducerEpoch")),
    ("kafka-transactions.sh describe", ("CoordinatorId", "TransactionalId", "ProducerId")),
    ("kafka-transactions.sh list", ("TransactionalId", "Coordinator", "ProducerId")),
)
"""Each tool, with the first columns of its table of transactions."""
_CONTENT = (
    r" (?:key:|payload:|endTxnMarker:|controlType:|LeaderChange:"
    r"|SnapshotHeader|SnapshotFooter|KRaftVersion|KRaftVoters) "
)
_HEAD_END = re.compile(rf" headerKeys: \[|{_CONTENT}")
_HEADERS_END = re.compile(rf"^ headerKeys: \[.*?\](?={_CONTENT}|\}}?[ \t\r]*$)", re.DOTALL)
_NUMBER = re.compile(r"(?:OptionalLong\[|Some\()?(-?\d{1,20})[\])}]?")
_FIELD = re.compile(r"\b(\w+): ?(OptionalLong\[-?\d+\]|Some\(-?\d+\)|\S+)")


class DumpLine(NamedTuple):
    """A line that was recognised.

    Attributes:
        kind: One of the kinds above.
        text: The line without its decoration.
        fields: The values before headers, key and payload, by their names in lower case.
        rest: What follows the headers: ` key: ... payload: ...`, a marker, or nothing.
        origin: The file that `grep -H` named in front of it.
    """

    kind: str
    text: str
    fields: dict[str, str]
    rest: str
    origin: str | None = None


def strip_decoration(raw: str) -> str:
    """Removes what people and log collectors put in front of a line."""
    return _DECORATION.sub("", raw, count=1)


def detect_tool(line: str) -> str | None:
    """Returns the other tool that prints this line about transactions. A table is recognised by its heading."""
    if _KLOG.match(line):
        return KLOG
    for tool, columns in _HEADINGS:
        if line.startswith(columns[0]) and tuple(line.split(None, len(columns))[:-1]) == columns:
            return tool
    return None


def read_line(raw: str) -> DumpLine:
    """Recognises a line; never raises."""
    raw = pasted.remove_closing_fence(raw)
    line = _recognise(raw)
    if line.kind in (BATCH, RECORD, BARE, SNAPSHOT, ABORTED):
        return _recognise(pasted.restore_line(raw)) if pasted.is_altered(raw) else line
    if line.kind not in (OTHER, BROKEN, CHATTER) and "\x1b" not in raw:
        return line
    text = pasted.restore_line(raw)
    for origin, candidate in ((None, text), pasted.split_origin(text)):
        if candidate in (raw, ""):
            continue
        restored = _recognise(candidate)
        if restored.kind not in (OTHER, CHATTER):
            return restored._replace(origin=origin)
        if restored.kind == CHATTER and line.kind != BROKEN:
            line = restored
    return line


def _recognise(raw: str) -> DumpLine:
    text = strip_decoration(raw)
    bare = raw.strip()
    trimmed = text.rstrip("\r \t")
    if _BATCH.match(text):
        return DumpLine(BATCH, text, parse_fields(trimmed), "")
    if _RECORD.match(text) or _RECORD.match(bare):
        return _parse_record(RECORD, text if text.startswith("|") else bare)
    if _BARE.match(trimmed):
        return _parse_record(BARE, text)
    for kind, pattern in (
        (SNAPSHOT, _SNAPSHOT),
        (ABORTED, _ABORTED),
        (OFFSET_INDEX, _OFFSET_INDEX),
        (TIME_INDEX, _TIME_INDEX),
    ):
        if pattern.match(trimmed):
            return DumpLine(kind, trimmed, parse_fields(trimmed), "")
    return _classify_without_fields(trimmed, bare)


def _classify_without_fields(trimmed: str, bare: str) -> DumpLine:
    if trimmed.startswith("Dumping ") and len(trimmed) <= _MAX_PATH:
        return DumpLine(DUMPING, trimmed.removeprefix("Dumping ").strip(), {}, "")
    for kind, pattern in (
        (CONSOLE_OFFSETS, _CONSOLE_OFFSETS),
        (CONSOLE_TXN, _CONSOLE_TXN),
        (CONSOLE_JSON, _CONSOLE_JSON),
        (BROKEN, _BROKEN),
    ):
        if pattern.match(trimmed):
            return DumpLine(kind, trimmed, {}, "")
    is_beginning = any(beginning.startswith(trimmed) for beginning in _BEGINNINGS)
    if is_beginning and len(trimmed) >= _MIN_BEGINNING:
        return DumpLine(BROKEN, trimmed, {}, "")
    if detect_tool(trimmed) is not None:
        return DumpLine(TOOL, trimmed, {}, "")
    if _ELISION.match(trimmed):
        return DumpLine(ELISION, trimmed, {}, "")
    is_chatter = _CHATTER.match(trimmed) or _CHATTER.match(bare)
    return DumpLine(CHATTER if is_chatter else OTHER, trimmed, {}, "")


def _parse_record(kind: str, text: str) -> DumpLine:
    end = _HEAD_END.search(text)
    if text.startswith(("| key: ", "| payload: ", "| headerKeys: ")):
        return DumpLine(kind, text, {}, _HEADERS_END.sub("", text[1:], count=1))
    if end is None:
        return DumpLine(kind, text, parse_fields(text.rstrip("\r \t}")), "")
    rest = _HEADERS_END.sub("", text[end.start() :], count=1)
    return DumpLine(kind, text, parse_fields(text[: end.start()]), rest)


def is_continuation(raw: str) -> bool:
    """Whether a line is the remainder of a wrapped line of the tool."""
    return _CONTINUED.search(raw) is not None and read_line(raw).kind == OTHER


def parse_fields(head: str) -> dict[str, str]:
    """Parses `name: value` pairs. Names become lower case, because versions print both keysize and keySize."""
    return {name.lower(): value for name, value in _FIELD.findall(head)}


def parse_number(value: str | None) -> int | None:
    """Parses an int64, also in the forms `OptionalLong[5]` and `Some(5)`. Returns None for anything else."""
    if value is None:
        return None
    match = _NUMBER.fullmatch(value)
    number = int(match[1]) if match else None
    return number if number is not None and -(2**63) <= number < 2**63 else None


def get_number(fields: dict[str, str], name: str, default: int = -1) -> int:
    value = parse_number(fields.get(name))
    return default if value is None else value


def compute_rest_size(line: DumpLine) -> int | None:
    """Returns the size in bytes that `line.rest` must have according to the printed sizes, if it can be known."""
    key, value = (parse_number(line.fields.get(name)) for name in ("keysize", "valuesize"))
    if value is None:  # In message formats 0 and 1, the key size is printed only if there is a key.
        key = key or -1
        value = parse_number(line.fields.get("payloadsize"))
    if key is None or value is None or not line.rest.startswith(CONTENT_STARTS):
        return None
    return add_printed_sizes(line.rest, key, value)


def add_printed_sizes(rest: str, key_size: int, value_size: int) -> int:
    """Returns the size in bytes of a key and a payload with their labels. A size of -1 means null."""
    key_bytes = len(" key: ") + max(key_size, 0) if rest.startswith(" key: ") else 0
    return key_bytes if value_size < 0 else key_bytes + len(" payload: ") + value_size
