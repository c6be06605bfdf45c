"""Says what lines of a dump still show after a person has removed columns. They are never judged."""

import re
from collections.abc import Iterable

from pipeline.wire.dump_text.lines import parse_fields, parse_number

DUMP_COMMAND = "kafka-dump-log.sh --deep-iteration --files <segment.log>"
NO_MARKER = "these lines have no marker for it"
_MARKER = re.compile(r"\bendTxnMarker: (COMMIT|ABORT)\b")


def describe_transactions(lines: Iterable[str]) -> list[str]:
    """Describes each transaction of these lines, beginning with those that lack a marker."""
    first_offsets: dict[tuple[int, int], int] = {}
    ended: list[str] = []
    log = 0
    last_offset = -1
    marker_offset = None
    for line in lines:
        head = re.split(r" (?:key|payload): ", line, maxsplit=1)[0]
        fields = parse_fields(head)
        marker = _MARKER.search(head)
        offset = parse_number(fields.get("baseoffset", fields.get("offset")))
        producer_id = parse_number(fields.get("producerid"))
        if "Dumping " in head or (offset is not None and offset < last_offset):
            log, marker_offset = log + 1, None  # A marker ends nothing in another partition.
        if offset is None:
            continue
        last_offset = offset
        is_transactional = fields.get("istransactional") == "true"
        if producer_id is not None and (marker or fields.get("iscontrol") == "true"):
            if (first := first_offsets.pop((log, producer_id), None)) is not None:
                ended.append(
                    f"producer {producer_id} began a transaction at offset {first}, and a marker ended it at offset "
                    f"{offset}"
                )
                marker_offset = offset
        elif producer_id is not None and is_transactional and fields.get("iscontrol") == "false":
            first_offsets.setdefault((log, producer_id), offset)
        if marker and offset == marker_offset:
            ended[-1] += f" ({marker[1]})"
    return [
        f"producer {producer_id} began a transaction at offset {offset}, and {NO_MARKER}"
        for (_, producer_id), offset in first_offsets.items()
    ] + ended
