"""Drops the earlier dumps of a segment that was dumped again after it had grown.

Otherwise each would count as a further replica, which has holes where the other segments are. A dump is dropped only
if a longer one begins with the same batches, so no difference between two brokers is lost.
"""

from collections.abc import Collection, Iterable, Sequence
from contextlib import closing
from hashlib import blake2b
from itertools import pairwise
from operator import attrgetter
from typing import NamedTuple

from pipeline.bronze.inputs.inventory import ListedFile
from pipeline.bronze.inputs.text_input import Dump, map_texts
from pipeline.bronze.inputs.text_stream import read_section
from pipeline.model.grouping import group_rows
from pipeline.storage.places import TextPlace
from pipeline.wire.dump_text.reader import parse_pieces
from pipeline.wire.dump_text.section import NOT_UNDERSTOOD
from pipeline.wire.dump_text.window import TextWindow
from pipeline.wire.errors import WireError
from pipeline.wire.limits import MIB
from pipeline.wire.log_dir import parse_file

_PIECE_BYTES = 4 * MIB
_identify_batch = attrgetter(
    "position", "base_offset", "last_offset", "partition_leader_epoch", "crc", "max_timestamp_ms"
)


class _Repeat(NamedTuple):
    """A dump of a segment, and the longest dump of that segment."""

    shorter: Dump
    longest: Dump


def list_superseded(partitions: Iterable[Sequence[Dump]]) -> list[Dump]:
    """Takes the dumps of some partitions, and returns those that a longer dump of the same file makes needless.

    A partition keeps all its dumps unless the longest ones form one log, of which all others are parts.
    """
    candidates = [
        (dumps, _list_repeats(dumps)) for dumps in partitions if not _has_overlapping_logs(dumps)
    ]
    digests = _compute_digests([repeat for _, repeats in candidates for repeat in repeats])

    def is_beginning(repeat: _Repeat) -> bool:
        own, other = (
            digests.get(dump.place.encode(), {}).get(repeat.shorter.last_offset) for dump in repeat
        )
        return own is not None and own == other

    return [
        dump
        for dumps, repeats in candidates
        if all(map(is_beginning, repeats))
        for _, *shorter in _group_by_file(dumps)
        for dump in shorter
    ]


def _group_by_file(dumps: Sequence[Dump]) -> list[list[Dump]]:
    """Returns the dumps of each file in the order of their names. The longest dump of a file comes first."""
    files = group_rows(dumps, attrgetter("base_name"))
    get_length = attrgetter("last_offset", "place.size")
    return [sorted(files[name], key=get_length, reverse=True) for name in sorted(files)]


def _list_repeats(dumps: Sequence[Dump]) -> list[_Repeat]:
    return [
        _Repeat(dump, longest)
        for longest, *shorter in _group_by_file(dumps)
        for dump in shorter
        if dump.is_log
    ]


def _has_overlapping_logs(dumps: Sequence[Dump]) -> bool:
    """Two brokers may have rolled their segments at different offsets."""
    logs = [longest for longest, *_ in _group_by_file(dumps) if longest.is_log]
    return any(
        (segment := parse_file(after.base_name)) and before.last_offset >= segment.base_offset
        for before, after in pairwise(logs)
    )


def _compute_digests(repeats: Sequence[_Repeat]) -> dict[str, dict[int, bytes]]:
    """Returns for the place of each dump a digest of its batches up to each offset at which it is compared."""
    ends: dict[str, set[int]] = {}
    sections = {}
    for repeat in repeats:
        for dump in repeat:
            path = dump.place.encode()
            ends.setdefault(path, set()).add(repeat.shorter.last_offset)
            sections[path] = ListedFile(path, dump.base_name, dump.place.size)
    results = map_texts(
        lambda section: _digest_batches(TextPlace.decode(section.path), ends[section.path]),
        list(sections.values()),
    )
    return dict(zip(sections, results, strict=True))


def _digest_batches(place: TextPlace, ends: Collection[int]) -> dict[int, bytes]:
    """The result is empty for a dump with a flaw. That dump stays in the input, so the ingest reports its flaw."""
    hasher = blake2b()
    digests = {-1: hasher.digest()}
    try:
        with closing(read_section(place, 0)) as blocks:
            for piece in parse_pieces(TextWindow(blocks), _PIECE_BYTES):
                if any(line.reason != NOT_UNDERSTOOD for line in piece.not_read):
                    return {}
                for batch in piece.batches:
                    hasher.update(repr(_identify_batch(batch)).encode())
                    if batch.last_offset in ends:
                        digests[batch.last_offset] = hasher.digest()
    except OSError, WireError:
        return {}
    return digests
