"""Fills one section from the lines of a dump text."""

import zlib
from collections.abc import Callable, Iterator

from pipeline.wire.batch import Batch
from pipeline.wire.dump_text import keyed, lines, plain
from pipeline.wire.dump_text.batch import (
    TextRecord,
    add_record_fields,
    find_contradiction,
    is_in_range,
    join_batches,
    parse_bare_batch,
    parse_batch,
    parse_record,
)
from pipeline.wire.dump_text.chain import BatchChain, PrintedBatch
from pipeline.wire.dump_text.cut_records import SectionEnding
from pipeline.wire.dump_text.failures import DumpFailure, detect_failure, ends_stack_trace
from pipeline.wire.dump_text.files import (
    CONSOLE,
    DECODED_KEY,
    SIDECARS,
    detect_file_kind,
    detect_topic,
    parse_aborted,
    parse_snapshot,
)
from pipeline.wire.dump_text.garbled import is_garbled
from pipeline.wire.dump_text.keyed import Entry
from pipeline.wire.dump_text.lines import DumpLine, parse_number
from pipeline.wire.dump_text.marker import recover_marker
from pipeline.wire.dump_text.payload import RecordPlace, find_payload_end
from pipeline.wire.dump_text.repair import (
    InferredVersions,
    has_lost_letters,
    has_wrong_key_size,
    restore_version,
)
from pipeline.wire.dump_text.section import (
    EDITED,
    ELIDED,
    GARBLED,
    LOST_LETTERS,
    NO_DECODER,
    NOT_UNDERSTOOD,
    OTHER_TOOL,
    TOOL_FAILED,
    NotRead,
    Section,
)
from pipeline.wire.dump_text.window import TextWindow
from pipeline.wire.errors import WireError
from pipeline.wire.internal_topics.txn_state import TxnEntry
from pipeline.wire.limits import MIB
from pipeline.wire.log_dir import parse_file, parse_name
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

MAX_HELD_BYTES = 256 * MIB
"""The memory for the record lines of one batch."""
_RECORD_BYTES = 512
_TAIL_BYTES = 2048
_KEY_START = len(" key: ") + 4
"""A raw key of an internal topic begins with a version and a length, which are not printable."""
_ID_HASHES = 1 << 16
"""So few that a stored hash does not give away a redacted id."""
DECODED_TOPICS = (TXN_TOPIC, OFFSETS_TOPIC)
_PARSERS: dict[str | None, Callable[[str], Entry]] = {
    TXN_TOPIC: keyed.parse_txn_entry,
    OFFSETS_TOPIC: keyed.parse_group_entry,
    lines.CONSOLE_TXN: keyed.parse_console_txn,
    lines.CONSOLE_OFFSETS: keyed.parse_console_offset,
    lines.CONSOLE_JSON: keyed.parse_console_json,
}


class SectionReader:
    """Takes the lines of a section. `is_at_start` means that they follow the line `Dumping`."""

    def __init__(self, section: Section, *, is_at_start: bool) -> None:
        self._section = section
        parts = (section.path or "").replace("\\", "/").rsplit("/", 2)
        if len(parts) > 1 and (parsed := parse_name(parts[-2])):
            section.topic = parsed.topic
        file = parse_file(parts[-1])
        self._named_kind = file.kind if file else None
        self._line_before = ""
        self._line_after_dump = 0
        self._chain = BatchChain(section, is_at_start=is_at_start)
        self._current: Batch | None = None
        self._records: list[tuple[TextRecord, NotRead]] = []
        self._held_bytes = 0
        self._batch_place = NotRead(section.position, 0, section.line)
        self._is_bare = False
        self._has_open_payload = False
        self._count: int | None = None
        self._ending = SectionEnding()
        self._console_count = 0
        self._lacks_versions = False
        self._versions = InferredVersions()

    def is_of_another_file(self, line: DumpLine) -> bool:
        kind = detect_file_kind(line)
        if None not in (line.origin, self._section.origin) and line.origin != self._section.origin:
            return True
        if line.kind in (lines.BATCH, lines.BARE) and self._named_kind in SIDECARS:
            return True  # The heading of the log is missing.
        if (
            self._section.has_start
            and not self._section.kind
            and line.text.startswith(lines.LOG_STARTS)
        ):
            return True  # Likewise, after an empty log.
        if line.kind == lines.OFFSET_INDEX and self._is_bare:
            return False  # The beginning of a cut record looks like an entry of an index.
        return (
            self._section.path is None
            and None not in (kind, self._section.kind)
            and kind != self._section.kind
        )

    def add_plain_batches(self, window: TextWindow, size: int) -> bool:
        """Takes the unaltered batches that begin in the next `size` bytes. Returns whether there were any.

        The first and the last batch of a section are left to `add`, which learns from them how it was dumped and cut.
        """
        data = window.data
        at = window.at
        stop = at + size
        if self._section.kind != "log" or not data.startswith(plain.BATCH_START, at):
            return False
        self._flush()
        line = window.line
        shift = window.position - at
        while at < stop and (head := plain.read_batch_line(data, at)):
            batch, after = head
            place = NotRead(at + shift, after - at - 1, line)
            if not (end := self._add_plain_batch(data, after, batch, place)):
                break
            line += data.count(b"\n", at, end)
            at = end
        has_moved = at > window.at
        window.move_to(at)
        return has_moved

    def _add_plain_batch(self, data: bytes, at: int, batch: Batch, place: NotRead) -> int:
        """Returns the index of the next batch line, or 0 if this batch needs a closer look."""
        topic = self._section.topic
        contents: list[plain.Content] | None = [] if topic in DECODED_TOPICS else None
        end = at
        if self._ending.shows_records:
            if (whole := plain.read_record_lines(data, at, batch, contents)) is None:
                return 0
            batch, end = whole
        if not data.startswith(plain.BATCH_START, end):
            return 0
        if topic is None and DECODED_KEY.search(data, at, end):
            return 0
        if not self._ending.shows_data and data.find(b" payload: ", at, end) >= 0:
            return 0
        if batch.is_control:
            self._chain.add(PrintedBatch(self._complete_marker(batch, place), place))
            return end
        entries = []
        for offset, rest, key_size, value_size in contents or ():
            try:
                entry = self._decode(rest, value_size)
            except WireError:
                return 0  # `add` meets the error again, and knows its line.
            if entry is None or has_wrong_key_size(entry, key_size):
                return 0
            entries.append((offset, entry))
        lacks_entries = contents is not None and len(entries) < batch.records_count
        self._chain.add(PrintedBatch(batch, place, entries, lacks_entries))
        return end

    def add(self, line: DumpLine, place: NotRead, window: TextWindow) -> None:
        """Takes the line before the window, and moves the window past the further lines of its payload.

        Raises:
            WireError: A batch has more record lines than the audit can hold.
        """
        section = self._section
        try:
            self._take(line, place)
            if line.kind in (lines.RECORD, lines.BARE):
                self._finish_record(line, window)
        except WireError as error:
            self._count = None  # This note already explains missing records.
            section.note(place, error.reason, str(error))
            if line.kind in (lines.RECORD, lines.BARE):
                self._skip_payload(line, place, window)
        section.kind = section.kind or detect_file_kind(line)
        section.has_start |= line.text.startswith(lines.LOG_STARTS)
        self._line_before = line.text
        if line.kind in lines.IS_DATA or line.text.startswith(lines.LOG_STARTS):
            self._line_after_dump = window.line
        section.origin = line.origin or section.origin
        if self._held_bytes > MAX_HELD_BYTES:
            raise WireError(
                f"the batch in line {self._batch_place.line} has more record lines than the audit can hold. "
                "Audit the log files instead",
                "too_large",
            )

    def _take(self, line: DumpLine, place: NotRead) -> None:
        is_cut_record = line.kind == lines.OFFSET_INDEX and self._section.kind == "log"
        if line.kind == lines.BATCH:
            self._flush()
            self._batch_place = place
            self._current = parse_batch(line.fields)
            self._count = parse_number(line.fields.get("count"))
        elif line.kind == lines.RECORD:
            if self._current is None:
                raise WireError("the record has no batch line before it")
            self._records.append((parse_record(line), place))
        elif line.kind == lines.BARE:
            self._add_bare_record(line, place)
        elif line.kind == lines.SNAPSHOT:
            self._section.snapshots.append(parse_snapshot(line))
        elif line.kind == lines.ABORTED:
            self._section.aborted.append(parse_aborted(line))
        elif line.kind in CONSOLE:
            self._add_console_line(line)
        elif line.kind == lines.BROKEN or is_cut_record:
            raise WireError("the line is incomplete")
        elif line.kind == lines.ELISION and not ends_stack_trace(self._line_before, line.text):
            self._count = None  # The records of the batch may be among the lines that were cut out.
            self._flush()
            self._section.note(place, ELIDED, "lines were left out here")
        elif torn := lines.TORN_END.search(line.text):
            self._section.torn_bytes = int(torn[1])
        elif line.kind == lines.TOOL:
            self._section.note(
                place,
                OTHER_TOOL,
                "the line is output of another tool, which the audit cannot check",
            )
        elif line.kind not in SIDECARS:
            self._note_foreign_line(line, place)

    def _note_foreign_line(self, line: DumpLine, place: NotRead) -> None:
        section = self._section
        failure = detect_failure(line.text, follows_dump=place.line == self._line_after_dump)
        is_index = self._named_kind in (lines.OFFSET_INDEX, lines.TIME_INDEX)
        if is_garbled(line.text):
            section.note(place, GARBLED, "the line has a form that the audit cannot read")
        elif failure is DumpFailure.EXCEPTION and is_index:
            section.index_failure = section.index_failure or place.line
        elif failure:
            section.note(place, TOOL_FAILED, failure.value)
        elif line.kind == lines.OTHER:
            section.note(place, NOT_UNDERSTOOD, "the line is not output of kafka-dump-log.sh")

    def _add_bare_record(self, line: DumpLine, place: NotRead) -> None:
        """Takes a record that is printed with its batch's fields. Records with the same position share a batch."""
        record = parse_record(line)
        batch = parse_bare_batch(line.fields, record)
        before = self._current if self._is_bare else None
        if before is not None and batch.magic == 2 and batch.position == before.position:
            self._current = join_batches(before, batch)
        else:
            self._flush()
            self._current = batch
            self._batch_place = place
            self._is_bare = True
        self._records.append((record, place))

    def _finish_record(self, line: DumpLine, window: TextWindow) -> None:
        """Drops the last record if its line is incomplete. A user's payload is not kept."""
        record, place = self._records.pop()
        assert self._current is not None  # Every record has a batch.
        self._ending.check(line, record, self._current)
        self._ending.add(line, record, *self._skip_payload(line, place, window))
        if not self._is_decoded(line):
            record = record._replace(rest="")
        self._records.append((record, place))
        self._held_bytes += _RECORD_BYTES + len(record.rest)

    def _is_decoded(self, line: DumpLine) -> bool:
        return (self._section.topic or detect_topic(line.rest)) in DECODED_TOPICS

    def _skip_payload(
        self, line: DumpLine, place: NotRead, window: TextWindow
    ) -> tuple[int, int | None]:
        """Returns the bytes that key and payload have, and those that they should have, if that is printed."""
        if self._is_decoded(line):
            return 0, None
        expected_size = lines.compute_rest_size(line)
        if expected_size is None:
            self._has_open_payload |= line.rest.startswith((*lines.CONTENT_STARTS, " headerKeys: "))
            return 0, None
        unread_size = max(place.size_bytes - lines.MAX_LINE_BYTES, 0)
        offset = lines.get_number(line.fields, "offset")
        batch = self._current or Batch(0, 0, offset, offset)
        record_place = RecordPlace(batch, offset, len(self._records) + 1)
        end = find_payload_end(
            window.data,
            window.at,
            line.rest,
            expected_size - unread_size,
            place=record_place,
            prefix_size=max(place.size_bytes - unread_size - len(line.text.encode()), 0),
        )
        size = end.size + unread_size
        if not end.is_certain:
            self._has_open_payload |= size < expected_size
            if window.data.find(b"ffset: ", window.at, end.at) >= 0:
                detail = "the next lines may be part of this record's payload, and were ignored"
                self._section.note(place, "bad_record", detail)
        if size != expected_size and not record_place.is_followed_by(window.data, end.at):
            skipped = window.data[max(window.at, end.at - _TAIL_BYTES) : end.at]
            tail = skipped.decode("utf-8", "replace") or line.rest[-_TAIL_BYTES:]
            self._note_failure_in_payload(tail, place)
        window.move_to(end.at)
        return size, expected_size

    def _note_failure_in_payload(self, tail: str, place: NotRead) -> None:
        """If the tool dies while it prints a payload, the message looks like the end of that payload."""
        if failure := next(filter(None, map(detect_failure, tail.split("\n"))), None):
            self._section.note(place, TOOL_FAILED, failure.value)

    def _flush(self) -> None:
        """Checks and stores the current batch, whose lines have all been read."""
        if self._current is not None:
            self._store(self._current, self._batch_place)
        self._current = None
        self._records = []
        self._held_bytes = 0
        self._is_bare = False
        self._has_open_payload = False
        self._count = None

    def _store(self, batch: Batch, place: NotRead) -> None:
        section = self._section
        records = [record for record, _ in self._records]
        if self._ending.lacks_records(batch, self._count, len(records)):
            section.note(place, "bad_record", "the batch has fewer record lines than its count")
        contradiction = find_contradiction(batch, records)
        if contradiction is not None and not self._is_bare:
            section.note(place, EDITED, contradiction)
        batch = add_record_fields(batch, records)
        if not is_in_range(batch):
            section.note(place, "bad_record", "a value is too large or too small for its field")
        elif batch.is_control:
            self._chain.add(PrintedBatch(self._complete_marker(batch, place), place))
        else:
            decoded = list(self._decode_records(batch))
            entries = [(offset, entry) for offset, entry in decoded if entry is not None]
            lacks_entries = section.topic in DECODED_TOPICS and len(decoded) < batch.records_count
            printed = PrintedBatch(batch, place, entries, lacks_entries, self._has_open_payload)
            self._chain.add(printed)

    def _complete_marker(self, batch: Batch, place: NotRead) -> Batch:
        """Takes a marker's content from its checksum, unless a record line has shown it."""
        marker = recover_marker(batch) if batch.is_transactional else None
        if marker is None or marker == (batch.control_type, batch.coordinator_epoch):
            return batch
        if batch.control_type is None:
            return batch._replace(control_type=marker[0], coordinator_epoch=marker[1])
        self._section.note(place, EDITED, "the checksum belongs to another marker")
        return batch

    def _decode_records(self, batch: Batch) -> Iterator[tuple[int, Entry | None]]:
        section = self._section
        for number, (record, place) in enumerate(self._records):
            section.topic = section.topic or detect_topic(record.rest)
            if not record.rest.startswith(lines.CONTENT_STARTS):
                continue
            try:
                entry = self._decode(record.rest, record.value_size)
            except WireError as error:
                if record.rest[:_KEY_START].isprintable():
                    section.note(place, error.reason, str(error))
                else:
                    section.note(place, NO_DECODER, "the record was dumped without its decoder")
                continue
            if entry is not None and has_wrong_key_size(entry, record.key_size):
                self._note_changed_name(entry, record.key_size, place)
            yield batch.base_offset + number if record.offset is None else record.offset, entry

    def _note_changed_name(self, entry: Entry, key_size: int | None, place: NotRead) -> None:
        """Producer ids show later whether two transactional ids look alike. Nothing shows that for groups."""
        section = self._section
        if not has_lost_letters(entry, key_size):
            section.note(place, EDITED, "the size of the key differs from the printed size")
        elif isinstance(entry, TxnEntry):
            id_hash = zlib.crc32(entry.transactional_id.encode()) % _ID_HASHES
            section.unclear_ids.setdefault((id_hash, entry.producer_id), place.line)
        else:
            section.note(place, LOST_LETTERS, "the name of the group was not printed in UTF-8")

    def _decode(self, rest: str, value_size: int | None) -> Entry | None:
        topic = self._section.topic
        if topic == TXN_TOPIC and keyed.UNKNOWN_TYPE.match(rest):
            return None  # Brokers skip such a record too (KIP-915).
        # A terminal pads lines with blanks. Only the name of a group can really end with one.
        ends_with_group = "metadata::" in rest and " payload: " not in rest
        if ends_with_group and rest.startswith(" key: group_metadata::") and (value_size or 0) > 0:
            raise WireError("the line of a group has no payload")
        entry = keyed.parse_checked(_PARSERS[topic], rest.rstrip("\r" if ends_with_group else None))
        if isinstance(entry, TxnEntry) and entry.value_version == 0:
            restored = restore_version(entry, value_size)
            self._lacks_versions |= restored is None
            return restored or entry
        return entry

    def _add_console_line(self, line: DumpLine) -> None:
        """Takes a console consumer's record, which has no offset, time or batch."""
        entry = keyed.parse_checked(_PARSERS[line.kind], line.text)
        topic = TXN_TOPIC if isinstance(entry, TxnEntry) else OFFSETS_TOPIC
        if self._section.topic not in (None, topic):
            raise WireError("the record belongs to another topic than the lines before it")
        self._section.topic = topic
        self._lacks_versions = True
        at = self._console_count
        self._console_count += 1
        batch = Batch(position=at, size_bytes=0, base_offset=at, last_offset=at)
        self._chain.add(PrintedBatch(batch, self._batch_place, [(at, entry)]))

    def take_piece(self, end: int) -> Section:
        """Returns the rows that later lines cannot change."""
        self._infer_versions()
        return self._section.take_piece(end)

    def finish(self, end: int) -> Iterator[Section]:
        """Yields the rest of the section, unless the whole section is empty."""
        section = self._section
        if self._ending.flaw is not None and self._records:
            section.note(self._records[-1][1], "bad_record", self._ending.flaw)
            section.needs_context = True
        self._flush()
        self._note_log_without_start()
        self._chain.finish()
        self._infer_versions()
        section.not_read.sort()
        section.end = end
        if section.kind is not None or section.not_read or section.path is not None:
            yield section

    def _note_log_without_start(self) -> None:
        """If the heading of a log is followed only by foreign lines, they are the error, in whatever language."""
        section = self._section
        if self._named_kind != "log" or section.has_start or section.kind:
            return
        if {line.reason for line in section.not_read} == {NOT_UNDERSTOOD}:
            detail = "the tool printed nothing after the heading of this log"
            section.note(section.not_read.pop(), TOOL_FAILED, detail)

    def _infer_versions(self) -> None:
        if self._lacks_versions:
            self._section.entries = self._versions.fill_in(self._section.entries)
            self._section.needs_context = True
