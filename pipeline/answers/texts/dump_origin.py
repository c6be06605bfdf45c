"""Checks whether a pasted dump shows the logs of a run. Clusters share producer ids and names of topics."""

import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import NamedTuple

import pyarrow.compute as pc

from pipeline.answers.copy_tables import CopyTables
from pipeline.report.words import Row, name_partition
from pipeline.wire.dump_text.lines import parse_fields, parse_number
from pipeline.wire.log_dir import parse_name
from schemas import bronze
from schemas.codes import ControlType

_FOLDER = re.compile(r"[ /\\]([\w.-]{1,300})[/\\]+\d+\.[a-z]+")
_PAYLOAD = re.compile(r" (?:key|payload): ")
_MARKER = re.compile(r"\bendTxnMarker: (COMMIT|ABORT)\b")
_get_offset = attrgetter("offset")


class _DumpedOffset(NamedTuple):
    """A line about a batch or a record. `columns` has the values that its row of `bronze.batch` must have."""

    offset: int
    time_ms: int | None
    columns: dict[str, int]


def list_foreign_logs(copy: CopyTables, dump_lines: Iterable[str]) -> list[str | None]:
    """Returns the dumped partitions whose batches the copy lacks. None stands for lines that name no partition."""
    return [name for name, lines in _read_logs(dump_lines).items() if not _holds(copy, name, lines)]


def _read_logs(dump_lines: Iterable[str]) -> dict[str | None, list[_DumpedOffset]]:
    logs: dict[str | None, list[_DumpedOffset]] = {}
    name = None
    for text in dump_lines:
        if text.startswith("Dumping "):
            folders = _FOLDER.findall(text)
            folder = parse_name(folders[-1]) if folders else None
            name = f"{folder.topic}-{folder.partition}" if folder else None
            if name:
                logs.setdefault(name, [])
        elif line := _read_line(text):
            logs.setdefault(name, []).append(line)
    return {name: sorted(lines, key=_get_offset) for name, lines in logs.items()}


def _read_line(text: str) -> _DumpedOffset | None:
    head = _PAYLOAD.split(text, maxsplit=1)[0]
    numbers = {name: parse_number(value) for name, value in parse_fields(head).items()}
    offset = numbers.get("baseoffset", numbers.get("offset"))
    time_ms = numbers.get("createtime", numbers.get("logappendtime"))
    is_batch = "baseoffset" in numbers and "offset" not in numbers
    marker = _MARKER.search(head)
    values = {
        "producer_id": numbers.get("producerid"),
        "producer_epoch": numbers.get("producerepoch"),
        "last_offset": numbers.get("lastoffset"),
        "max_timestamp_ms": time_ms if is_batch else None,
        "control_type": ControlType[marker[1]] if marker else None,
    }
    columns = {name: value for name, value in values.items() if value is not None and value >= 0}
    if offset is None or not (columns or time_ms):
        return None
    return _DumpedOffset(offset, time_ms, columns)


def _holds(copy: CopyTables, name: str | None, lines: Sequence[_DumpedOffset]) -> bool:
    """Whether a replica has one of the batches, and contradicts none. The dump may be older or newer than the copy."""
    replica_ids = [
        row["replica_id"] for row in copy.replicas if name in (None, name_partition(row))
    ]
    if not lines:
        return bool(replica_ids)
    is_near = (pc.field("last_offset") >= lines[0].offset) & (
        pc.field("base_offset") <= lines[-1].offset
    )
    if name is None:
        # Many partitions have the same producer at an offset, so only a time identifies the log.
        times = {line.time_ms for line in lines} - {None}
        same = copy.read(bronze.BATCH, is_near, replica_id=replica_ids, max_timestamp_ms=times)
        replica_ids = list({row["replica_id"] for row in same})
    agreeing: set[int] = set()
    differing: set[int] = set()
    for batch in copy.read(bronze.BATCH, is_near, replica_id=replica_ids):
        start = bisect_left(lines, batch["base_offset"], key=_get_offset)
        end = bisect_right(lines, batch["last_offset"], key=_get_offset)
        for line in lines[start:end]:
            if _contradicts(line, batch):
                differing.add(batch["replica_id"])
            elif line.time_ms in (None, batch["max_timestamp_ms"]):
                agreeing.add(batch["replica_id"])
    return bool(agreeing - differing)


def _contradicts(line: _DumpedOffset, batch: Row) -> bool:
    return any(batch[name] not in (None, value) for name, value in line.columns.items())
