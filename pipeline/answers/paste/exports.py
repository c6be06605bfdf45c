"""Takes the log lines out of JSON and CSV, as loggers, container runtimes and log services write them."""

import csv
import json
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Any

from pipeline.answers.paste.lines import Line, has_header
from pipeline.answers.paste.times import LogTime, find_time

# The names of fields as `_simplify` returns them, the preferred ones first.
_MESSAGES = (
    "message", "msg", "log", "textpayload", "line", "raw", "body", "stringvalue", "content", "text",
    "shortmessage", "formattedmessage", "logmessage", "logentry", "event",
)  # fmt: skip
_TIMES = (
    "timestamp", "time", "ts", "timemillis", "epochsecond", "timeunixnano", "realtimetimestamp", "timegenerated",
    "asctime", "datetime", "date", "t",
)  # fmt: skip
_LEVELS = ("level", "levelname", "loglevel", "severity", "severitytext")
_NUMBERED_LEVELS = {"50": "ERROR", "60": "FATAL"}
"""The loggers pino and bunyan write these numbers."""
_SOURCES = (
    "podname",
    "pod",
    "logstreamname",
    "logstream",
    "containerid",
    "containername",
    "hostname",
    "host",
)
_MAX_BLANKS_IN_TIME = 5
_FILE_POSITION = "log.offset"
"""Filebeat's position in the log file, which is no offset of Kafka."""
_JSON_START = re.compile(r'\s*(?:\{\s*(?:"|$)|\[\s*(?:["{\[]|$))')
_BETWEEN_OBJECTS = re.compile(r'(?<=\}),? ?(?=\{")')
_EXCEL_HINT = re.compile(r"sep=.")
_DOCKER_RECORD = re.compile(r'\{"log":"(?P<log>.*)","stream":"(?P<stream>stdout|stderr)",.*\}')
_DOCKER_PART_BYTES = 16 << 10
_DECODER = json.JSONDecoder(strict=False, parse_int=str, parse_float=str)


def unpack_exports(lines: Sequence[Line]) -> Iterator[Line]:
    """Replaces each record by the lines of its message. What cannot be parsed stays as it is."""
    if records := _read_csv(lines):
        return _unpack_value(records, Line(""))
    return _unpack_json(_join_docker_parts(lines))


def _join_docker_parts(lines: Sequence[Line]) -> list[Line]:
    """Docker divides a long line into several records. Only the last of them ends with a line break."""
    joined = []
    unfinished: dict[tuple[str, str], list[tuple[Line, str]]] = defaultdict(list)
    for line in lines:
        record = _DOCKER_RECORD.fullmatch(line.text)
        if record is None:
            joined.append(line)
            continue
        parts = unfinished[line.source, record["stream"]]
        parts.append((line, record["log"]))
        if record["log"].endswith(r"\n"):
            message = "".join(text for _, text in parts)
            joined.append(line._replace(text='{"log":"' + message + line.text[record.end("log") :]))
            parts.clear()
        elif len(record["log"].encode(errors="replace")) < _DOCKER_PART_BYTES:
            # A log shipper has removed the line breaks, so these records are whole.
            joined += [part for part, _ in parts]
            parts.clear()
    return joined + [part for parts in unfinished.values() for part, _ in parts]


def _read_csv(lines: Sequence[Line]) -> list[dict[str, str]]:
    """Returns nothing unless the first line names a column of messages, and all rows fit it."""
    if lines and _EXCEL_HINT.fullmatch(lines[0].text):
        lines = lines[1:]
    for delimiter in ",;\t":
        rows = csv.reader(
            (f"{line.original}\n" for line in lines), delimiter=delimiter, strict=True
        )
        try:
            names = next(rows, [])
            if len(names) > 1 and any(_simplify(name) in _MESSAGES for name in names):
                return [dict(zip(names, row, strict=True)) for row in rows if row]
        except csv.Error, ValueError:
            continue
    return []


def _unpack_json(lines: Sequence[Line]) -> Iterator[Line]:
    index = 0
    while index < len(lines):
        line = lines[index]
        count = 1
        unpacked = [line]
        if _JSON_START.match(line.text):
            try:
                value, count = _decode(lines, index)
                if _is_log(value):
                    unpacked = list(_unpack_value(value, line))
                else:
                    unpacked = list(lines[index : index + count])
            except RecursionError:
                yield from lines[index:]
                return
            except ValueError:
                unpacked = _unpack_pieces(line)
        yield from unpacked
        index += count


def _decode(lines: Sequence[Line], first: int) -> tuple[Any, int]:
    """Returns the value that begins in a line, and its number of lines. Raises `ValueError` if there is none."""
    count = 1
    while True:
        text = "\n".join(line.text for line in lines[first : first + count]).strip()
        try:
            value, end = _DECODER.raw_decode(text)
        except json.JSONDecodeError as error:
            is_unfinished = error.pos >= len(text) or error.msg.startswith("Unterminated")
            if not is_unfinished or first + count >= len(lines):
                raise
            count *= 8
            continue
        if text[end:].partition("\n")[0].strip(",] \t"):
            raise ValueError("the line continues after the value")
        return value, text.count("\n", 0, end) + 1


def _unpack_pieces(line: Line) -> list[Line]:
    """An array that was cut off still has whole objects."""
    pieces = _BETWEEN_OBJECTS.split(line.text.lstrip("[ "))
    if len(pieces) == 1:
        return [line]
    return list(_unpack_json([line._replace(text=piece, is_record=True) for piece in pieces]))


def _is_log(value: Any) -> bool:
    """An object of numbers, such as Spark's offsets, is a part of a message."""
    return not all(
        isinstance(leaf, str) and leaf.lstrip("-").isdigit() for _, leaf in _flatten(value)
    )


def _unpack_value(value: Any, outer: Line) -> Iterator[Line]:
    """`outer` has the source and the time of the enclosing record."""
    if isinstance(value, dict):
        yield from _unpack_record(value, outer)
    elif isinstance(value, list) and (record := _read_list_as_record(value)):
        yield from _unpack_record(record, outer)
    elif isinstance(value, list):
        for item in value:
            yield from _unpack_value(item, outer)
    elif isinstance(value, str):
        first, *rest = value.strip("\r\n").splitlines() or [""]
        head = Line(first, first, outer.source, outer.time, is_record=True)
        yield from _unpack_json([head, *(Line(text, text) for text in rest)])


def _read_list_as_record(items: list[Any]) -> dict[str, Any]:
    """CloudWatch Logs Insights writes a record as a list of fields, and Loki as a time and a line."""
    if all(isinstance(item, dict) and item.keys() == {"field", "value"} for item in items):
        return {str(item["field"]): item["value"] for item in items}
    match items:
        case [str(time), str(message)] if " " not in time and find_time(time):
            return {"time": time, "message": message}
    return {}


def _unpack_record(record: dict[str, Any], outer: Line) -> Iterator[Line]:
    """Yields the message of a record, and then its stack trace. Its lists are further records."""
    leaves = dict(_flatten(record))
    fields = {
        path: value
        for path, value in leaves.items()
        if isinstance(value, str) and value and not path.endswith(_FILE_POSITION)
    }
    # Of `message` and `error.message`, the outer one counts.
    paths = {_simplify(path): path for path in sorted(fields, key=lambda path: -path.count("."))}
    source = next((fields[paths[name]] for name in _SOURCES if name in paths), outer.source)
    outer = outer._replace(source=source, time=_take_time(fields, paths) or outer.time)
    message = next((fields.pop(paths[name]) for name in _MESSAGES if name in paths), "")
    if not message:
        message = next(
            (fields.pop(path) for path, value in fields.items() if _is_log_line(value)), ""
        )
    level = next((fields.pop(paths[name]) for name in _LEVELS if name in paths), "")
    level = _NUMBERED_LEVELS.get(level, level)

    labelled = [
        f'{path}="{value}"'
        for path, value in fields.items()
        if "\n" not in value and value != message
    ]
    traces = [text for value in fields.values() if "\n" in value for text in value.splitlines()]
    first, *rest = list(_unpack_value(message, outer)) or [outer._replace(text="")]
    yield first._replace(fields=" ".join(filter(None, [first.fields, level.upper(), *labelled])))
    yield from rest
    yield from (Line(text, text) for text in traces)
    for value in leaves.values():
        if isinstance(value, list):
            yield from _unpack_value(value, outer)


def _is_log_line(text: str) -> bool:
    return text.count(" ") > _MAX_BLANKS_IN_TIME and has_header(text)


def _take_time(fields: dict[str, str], paths: Mapping[str, str]) -> LogTime | None:
    for name in _TIMES:
        if name not in paths:
            continue
        text = fields[paths[name]]
        if name == "epochsecond" and "nanoofsecond" in paths:  # Log4j's JsonLayout
            text += fields.pop(paths["nanoofsecond"]).zfill(9)
        elif name == "time" and "date" in paths and ":" in text[:3]:
            text = f"{fields[paths['date']]} {text}"
        if time := find_time(text):
            del fields[paths[name]]
            return time
    return None


def _flatten(value: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    """Yields all values that are no objects, by their dotted names. Elasticsearch puts single values into lists."""
    match value:
        case dict():
            for key, inner in value.items():
                yield from _flatten(inner, f"{path}.{key}" if path else key)
        case [str(text)]:
            yield path, text
        case _:
            yield path, value


@lru_cache(maxsize=1024)
def _simplify(path: str) -> str:
    """Returns `timestamp` for `_source.@timestamp`, and `podname` for `kubernetes.pod.name`."""
    parent, _, name = path.lower().rpartition(".")
    if name in ("name", "id"):
        name = parent.rpartition(".")[2] + name
    return re.sub("[^a-z]", "", name)
