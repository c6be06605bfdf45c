"""Reads the text files of a log directory. Each reader raises `WireError` for content that does not fit its format.

Source: `CheckpointFile`, `OffsetCheckpointFile`, `LeaderEpochCheckpointFile`,
`PartitionMetadataFile`, `MetaProperties`, `CleanShutdownFileHandler`.
"""

import json
import re

from pipeline.wire.cursor import decode_text
from pipeline.wire.errors import WireError
from pipeline.wire.log_dir import TOPIC_NAME

_INTEGER = re.compile(r"-?[0-9]{1,19}")
_VERSION = 0
_KNOWN_PROPERTIES = frozenset({"version", "cluster.id", "node.id", "broker.id", "directory.id"})


def read_offset_checkpoint(data: bytes) -> dict[tuple[str, int], int]:
    """Returns the offsets of a replication, recovery-point, log-start or cleaner checkpoint, by topic and partition."""
    offsets = {}
    for topic, partition, offset in _parse_rows(data, 3):
        if TOPIC_NAME.fullmatch(topic) is None:
            raise WireError("an entry has no valid topic name")
        offsets[topic, _parse_integer(partition)] = _parse_integer(offset)
    return offsets


def read_leader_epoch_checkpoint(data: bytes) -> list[tuple[int, int]]:
    """Returns (leader epoch, start offset) in file order."""
    return [
        (_parse_integer(epoch), _parse_integer(offset)) for epoch, offset in _parse_rows(data, 2)
    ]


def read_partition_metadata(data: bytes) -> str:
    """Returns the topic id, which is URL-safe base64 without padding."""
    fields = dict(_parse_pairs(data, ":"))
    if fields.get("version") != str(_VERSION):
        raise WireError("partition.metadata has an unknown version", "bad_version")
    topic_id = fields.get("topic_id", "")
    if re.fullmatch(r"[A-Za-z0-9_-]{22}", topic_id) is None:
        raise WireError("the file contains no valid topic id")
    return topic_id


def read_meta_properties(data: bytes) -> dict[str, str]:
    """Returns the version and the ids of cluster, node or broker, and directory."""
    return {key: value for key, value in _parse_pairs(data, "=") if key in _KNOWN_PROPERTIES}


def read_clean_shutdown(data: bytes) -> int | None:
    """Returns the broker epoch in `.kafka_cleanshutdown`. Old brokers leave the file empty."""
    content = decode_text(data).strip()
    if not content:
        return None
    try:
        fields = json.loads(content)
    except ValueError, RecursionError:
        raise WireError("the file is not valid JSON") from None
    if not isinstance(fields, dict):
        raise WireError("the file does not contain a JSON object")
    version = fields.get("version")
    broker_epoch = fields.get("brokerEpoch")
    if type(version) is not int or type(broker_epoch) not in (int, type(None)):
        raise WireError("the file has no valid version and broker epoch")
    return broker_epoch


def _parse_integer(field: str) -> int:
    if _INTEGER.fullmatch(field) is None or not -(2**63) <= int(field) < 2**63:
        raise WireError("a field is not a 64-bit integer")
    return int(field)


def _parse_pairs(data: bytes, separator: str) -> list[tuple[str, str]]:
    pairs: list[tuple[str, str]] = []
    for line in decode_text(data).split("\n"):
        key, matched_separator, value = line.strip().partition(separator)
        if matched_separator and not key.startswith("#"):
            pairs.append((key.strip(), value.strip()))
    return pairs


def _parse_rows(data: bytes, width: int) -> list[list[str]]:
    lines = decode_text(data).replace("\r\n", "\n").split("\n")
    if lines[-1] == "":
        lines.pop()
    if not lines:
        return []  # Brokers create the file long before they first write to it.
    if len(lines) < 2:
        raise WireError("the checkpoint ends before its number of entries", "torn_tail")
    if _parse_integer(lines[0]) != _VERSION:
        raise WireError("the checkpoint has an unknown version", "bad_version")
    announced = _parse_integer(lines[1])
    rows = [line.split(" ") for line in lines[2:]]
    if len(rows) != announced:
        raise WireError(f"the checkpoint declares {announced} entries, but contains {len(rows)}")
    for row in rows:
        if len(row) != width:
            raise WireError(f"an entry has {len(row)} fields instead of {width}")
    return rows
