"""What a dump text shows of one file."""

from collections import defaultdict
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from pipeline.wire.batch import Batch
from pipeline.wire.dump_text.keyed import Entry
from pipeline.wire.internal_topics.keyed import Decoded
from pipeline.wire.sidecars.producer_snapshot import SnapshotEntry
from pipeline.wire.sidecars.txn_index import AbortedTxn

NOT_UNDERSTOOD = "not_understood"
"""The line is not part of a dump."""
EDITED = "edited"
"""The line cannot be as the broker wrote it."""
ELIDED = "elided"
"""The line is `...`: something was cut out."""
GARBLED = "garbled"
"""The line holds a part of the dump in a form that cannot be read."""
TOOL_FAILED = "tool_failed"
"""The line shows that a dump command did not start, or stopped before the end of its file."""
NO_DECODER = "no_decoder"
"""The line shows a record of an internal topic as raw bytes."""
LOST_LETTERS = "lost_letters"
"""The tool could not print all letters of a name, so two names may look alike."""
OTHER_TOOL = "other_tool"
"""Another tool printed the line about batches or transactions. It is not judged."""
NO_LOG = "no_log"
"""A producer snapshot names open transactions, but the text lacks the partition's log."""
MAX_NOT_READ = 10_000
"""The most unread lines that a section lists for one reason. The last row stands for all further ones."""


class NotRead(NamedTuple):
    """A line that gave no row. `reason` is one of those above or of `Damage`; `detail` never quotes the line."""

    position: int
    size_bytes: int
    line: int
    reason: str = ""
    detail: str = ""


class Hole(NamedTuple):
    """Bytes of the dumped log that the text does not show, between two offsets.

    `line` is the first line after it. If it `has_batches`, only their records are missing, and `line` is its first.
    """

    position: int
    size_bytes: int
    after_offset: int | None
    next_offset: int
    line: int
    has_batches: bool = False


@dataclass
class Section:
    """One dumped file, between the byte positions `position` and `end` of the text.

    Attributes:
        path: As printed after `Dumping`.
        line: The number of its first line, from 1.
        kind: log, console, snapshot, txnindex, index or timeindex; None if it is empty. A console consumer prints no
            offsets, so its lines are numbered instead.
        topic: From the path, or from the decoder's notation.
        entries: The records of an internal topic.
        torn_bytes: What the tool found after the last whole batch.
        origin: The file that `grep -H` named in front of its lines.
        has_start: It has the line with the starting offset, which the tool prints before it opens a log.
        index_failure: The line with the exception that ended the dump of an index.
        unclear_ids: The transactional ids that have lost letters. It has one line for each pair of the id's short hash
            and a producer id.
        is_finished: False for all pieces of a long section but the last. Only the last has `not_read`.
        needs_context: If only a part of the section was read, the other parts could change the result.
    """

    path: str | None
    position: int
    line: int
    end: int = 0
    kind: str | None = None
    topic: str | None = None
    batches: list[Batch] = field(default_factory=list)
    entries: Decoded[Entry] = field(default_factory=list)
    snapshots: list[SnapshotEntry] = field(default_factory=list)
    aborted: list[AbortedTxn] = field(default_factory=list)
    not_read: list[NotRead] = field(default_factory=list)
    holes: list[Hole] = field(default_factory=list)
    torn_bytes: int = 0
    origin: str | None = None
    has_start: bool = False
    index_failure: int | None = None
    unclear_ids: dict[tuple[int, int], int] = field(default_factory=dict)
    is_finished: bool = True
    needs_context: bool = False
    _notes_by_reason: dict[str, list[int]] = field(default_factory=lambda: defaultdict(list))

    def note(self, place: NotRead, reason: str, detail: str) -> None:
        notes = self.not_read
        indices = self._notes_by_reason[reason]
        if len(indices) < MAX_NOT_READ:
            indices.append(len(notes))
            notes.append(place._replace(reason=reason, detail=detail))
            return
        last = notes[indices[-1]]
        notes[indices[-1]] = last._replace(
            size_bytes=place.position + place.size_bytes - last.position,
            detail="this line and all later ones with the same reason",
        )

    def take_piece(self, end: int) -> Section:
        """Hands over the rows so far, and forgets them."""
        piece = replace(self, end=end, is_finished=False, not_read=[])
        self.batches = []
        self.entries = []
        self.snapshots = []
        self.aborted = []
        self.holes = []
        return piece
