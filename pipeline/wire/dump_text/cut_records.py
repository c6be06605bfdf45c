"""Detects record lines that a ticket, a terminal or a size limit has cut.

Every version of `DumpLogSegments` (0.8 to 4.4) prints `headerKeys` for a record of magic 2, followed by the marker or
the user's data. A missing line feed at the end proves nothing, because a complete last line often lacks it.
"""

from pipeline.wire.batch import Batch
from pipeline.wire.dump_text.batch import TextRecord
from pipeline.wire.dump_text.keyed import UNKNOWN_TYPE
from pipeline.wire.dump_text.lines import DumpLine, parse_number
from pipeline.wire.errors import WireError

_HEADERS = " headerKeys: ["
_TXN_MARKERS = (0, 1)


class SectionEnding:
    """Compares the last record line of a section with the earlier ones.

    Attributes:
        flaw: What the last record lacks, or None if it looks complete.
        shows_records: Whether the section was dumped with its records.
        shows_data: Whether it was dumped with their payloads.
    """

    def __init__(self) -> None:
        self.flaw: str | None = None
        self.shows_records = False
        self.shows_data = False
        self._was_short = False

    def check(self, line: DumpLine, record: TextRecord, batch: Batch) -> None:
        """Raises `WireError` if a record line is certainly incomplete."""
        self.flaw = None
        if record.offset is not None and batch.magic == 2:
            self.shows_records = True
            _check_complete(line, record, batch)

    def add(self, line: DumpLine, record: TextRecord, size: int, expected_size: int | None) -> None:
        """Takes a checked record line whose key and payload have `size` bytes, over all their lines.

        A short payload is not a cut if earlier ones were short too, because terminals drop bytes that are not text.
        """
        value = parse_number(line.fields.get("valuesize"))
        is_short = expected_size is not None and size < expected_size
        if is_short and not self._was_short:
            self.flaw = "a payload is shorter than its printed size"
        has_payload = " payload: " in line.rest
        # A terminal pads a line and adds a carriage return. A single blank is what a cut leaves of a label.
        has_content = line.rest.strip() or line.rest == " "
        needs_payload = value is not None and value >= 0 and record.control is None
        needs_payload &= not UNKNOWN_TYPE.match(line.rest)
        if (
            expected_size is None
            and needs_payload
            and not has_payload
            and (has_content or self.shows_data)
        ):
            self.flaw = "the payload of a record is missing"
        self._was_short |= is_short
        self.shows_data |= has_payload

    def lacks_records(self, batch: Batch, count: int | None, line_count: int) -> bool:
        """Whether a batch has fewer record lines than its printed `count`."""
        return self.shows_records and batch.magic == 2 and count is not None and line_count < count


def _check_complete(line: DumpLine, record: TextRecord, batch: Batch) -> None:
    if _HEADERS not in line.text or line.rest.startswith(_HEADERS):
        raise WireError("the line of a record is incomplete")
    is_marker = batch.is_control or (batch.is_transactional and batch.base_sequence == -1)
    kind, coordinator_epoch = record.control or (None, None)
    if is_marker and (kind is None or (kind in _TXN_MARKERS and coordinator_epoch is None)):
        raise WireError("the line of a marker is incomplete")
