"""Reads both logs of a partition as far back as necessary, and matches their records."""

from collections.abc import Mapping
from functools import partial
from typing import NamedTuple

from pipeline.mirror.align.backwards import BackwardMatching
from pipeline.mirror.align.by_key import KeyMatching
from pipeline.mirror.align.by_order import OrderMatching
from pipeline.mirror.align.matching import CopyState, ForwardMatching, Matching
from pipeline.mirror.compare.resumes import GroupOffsets
from pipeline.mirror.records.hashing import RecordHasher, prefer_timestamps
from pipeline.mirror.records.logs import HashedLog, MirrorLog
from pipeline.mirror.records.reader import MirrorLogReader, read_later_keys
from pipeline.mirror.records.sequences import find_first
from pipeline.wire.arrays import Array

CONTEXT_OFFSETS = 100
"""With `--since`, so many earlier offsets are read at once. Then a quiet partition has a match too."""
_GROWTH = 3


class LogPair(NamedTuple):
    """A partition on both sides. A missing target is an empty log.

    Attributes:
        failure: Why a side could not be read.
        is_reversed: The target has the originals.
    """

    source: MirrorLog
    target: MirrorLog
    groups: Mapping[str, GroupOffsets]
    is_target_missing: bool = False
    failure: str | None = None
    is_reversed: bool = False

    @property
    def can_read_earlier(self) -> bool:
        return self.source.can_read_earlier or self.target.can_read_earlier

    def extend_back(self, offset_count: int) -> LogPair:
        return self._replace(
            source=self.source.extend_back(offset_count),
            target=self.target.extend_back(offset_count),
        )


class PairOptions(NamedTuple):
    """`max_ranges` limits the ranges of one kind in one partition. The last one then covers all the rest."""

    hash_key: bytes
    is_source_current: bool
    max_ranges: int


class MatchedPair(NamedTuple):
    source_reader: MirrorLogReader
    target_reader: MirrorLogReader
    matching: Matching
    is_by_key: bool
    has_ignored_headers: bool


def match_pair(pair: LogPair, options: PairOptions) -> MatchedPair:
    """Raises `AuditError`. If `--since` has cut the logs, each attempt reads several times as much as the last."""
    group_offsets = [row.source for row in pair.groups.values() if row.source is not None]
    source_from = min([pair.source.copied_from, *group_offsets])
    target_from = pair.target.copied_from
    offset_count = pair.source.copied_from - source_from + CONTEXT_OFFSETS
    if any(log.live and log.live.may_be_compacted for log in (pair.source, pair.target)):
        offset_count = max(pair.source.copied_from, pair.target.copied_from)
    while True:
        pair = pair.extend_back(offset_count)
        matched = _match_logs(pair, options)
        if not _needs_earlier_records(pair, matched, source_from, target_from):
            return matched
        offset_count = _GROWTH * max(pair.source.cost, pair.target.cost, 1)


def _needs_earlier_records(
    pair: LogPair, matched: MatchedPair, source_from: int, target_from: int
) -> bool:
    """From the two offsets on, no record may lack its match just because that was not read."""
    matching = matched.matching
    if not pair.can_read_earlier or matching.source.is_emptied:
        return False
    if not matching.reached or matching.is_guessed or matching.may_match_by_chance:
        return True
    if matched.is_by_key or matching.has_foreign_among_copies:
        return True
    has_source_older = partial(_has_older, matching.source, matching.source_states)
    has_target_older = partial(_has_older, matching.target, matching.target_states)
    # A cut leaves older records on only one side. Otherwise they may be lost, or another writer's.
    if has_source_older(0) and has_target_older(0):
        return True
    if pair.target.can_read_earlier and has_source_older(source_from):
        return True
    return pair.source.can_read_earlier and has_target_older(target_from)


def _has_older(log: HashedLog, states: Array, offset: int) -> bool:
    first = find_first(lambda block: states[block] == CopyState.OLDER, len(log), log.locate(offset))
    return first < len(log)


def _match_logs(pair: LogPair, options: PairOptions) -> MatchedPair:
    source = MirrorLogReader(pair.source)
    target = MirrorLogReader(pair.target)
    hasher = RecordHasher(options.hash_key)
    matching: Matching
    if pair.is_reversed:
        # The target's end was fixed first, so the source can have copies of later records.
        is_target_current = pair.target.live is not None and not pair.target.has_grown
        forward = _match_copies(target, source, hasher, has_all_originals=is_target_current)
        matching = BackwardMatching(forward, is_source_current=options.is_source_current)
    else:
        forward = _match_copies(source, target, hasher, has_all_originals=options.is_source_current)
        matching = forward
    return MatchedPair(
        source, target, matching, isinstance(forward, KeyMatching), hasher.has_ignored_headers
    )


def _match_copies(
    original_reader: MirrorLogReader,
    copy_reader: MirrorLogReader,
    hasher: RecordHasher,
    *,
    has_all_originals: bool,
) -> ForwardMatching:
    is_by_key = original_reader.is_compacted or copy_reader.is_compacted
    originals = original_reader.hash_records(hasher, is_copy=False, with_keys=is_by_key)
    copies = copy_reader.hash_records(hasher, is_copy=True, with_keys=is_by_key)
    if not has_all_originals:
        originals = originals.drop_last_attempt()
    if not is_by_key:
        originals, copies = prefer_timestamps(originals, copies)
        return OrderMatching(originals, copies, is_source_current=has_all_originals)
    is_cleaned = originals.has_holes or copies.has_holes
    later_keys = read_later_keys(originals, hasher) if is_cleaned else None
    return KeyMatching(originals, copies, later_keys, is_source_current=has_all_originals)
