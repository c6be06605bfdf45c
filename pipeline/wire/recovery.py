"""Walks a damaged or legacy part of a segment batch by batch, and finds the next valid batch after damage."""

from collections.abc import Iterable, Iterator

import numpy as np

from pipeline.wire.batch import ATTRIBUTES_MASK, Damage
from pipeline.wire.examine import (
    FileWindow,
    Flaw,
    ReadAt,
    Verified,
    could_begin,
    examine,
    is_crc_valid,
    peek_base_offset,
)
from pipeline.wire.header import (
    CRC_COVERS_FROM,
    HEADER,
    LENGTH_AT,
    LOG_OVERHEAD,
    MAGIC_AT,
    MAGIC_END,
    read_header,
)
from pipeline.wire.limits import DecodeLimits
from pipeline.wire.vector import gather_headers, is_readable

# A search may checksum this many bytes per byte searched, plus one chunk's worth at its start.
_CRC_AMPLIFICATION = 32
# The next batch is usually near, so a search begins with this many bytes and doubles them at each step.
_FIRST_STEP_BYTES = 512


def merge_damage(damages: Iterable[Damage]) -> list[Damage]:
    """Joins adjacent damage that has the same reason."""
    merged: list[Damage] = []
    for damage in sorted(damages, key=lambda damage: damage.position):
        last = merged[-1] if merged else None
        touches = last is not None and last.position + last.size_bytes == damage.position
        if last is not None and touches and last.reason == damage.reason:
            size = last.size_bytes + damage.size_bytes
            merged[-1] = last._replace(size_bytes=size, next_offset_hint=damage.next_offset_hint)
        else:
            merged.append(damage)
    return merged


class Walker:
    """Goes from batch to batch. It leaves the order of their offsets to `order.split_regressions`."""

    def __init__(self, read_at: ReadAt, size: int, limits: DecodeLimits) -> None:
        self._limits = limits
        self.window = FileWindow(read_at, min(size, limits.max_segment_bytes), limits)
        self.position = 0
        self._no_batch_from = size + 1
        self._newest_magic = 2

    def walk(self, start: int, stop: int, last_offset: int) -> Iterator[Verified | Damage]:
        """Walks from `start` until a batch begins at or after `stop`, and leaves that place in `position`.

        `last_offset` is the last offset before `start`. A header after damage is trusted only if its offset is higher.
        """
        self.position = start
        while self.position < min(stop, self.window.size):
            examined = examine(self.window, self.position, self._limits)
            if isinstance(examined, Verified):
                self.position += examined.size_bytes
                last_offset = examined.last_offset
                yield examined
            else:
                damage = self._skip(self.position, examined, last_offset)
                self.position += damage.size_bytes
                yield damage

    def _skip(self, position: int, flaw: Flaw, last_offset: int) -> Damage:
        """Returns the damage from a flaw to the position where reading can go on."""
        window = self.window
        if flaw.reason == "bad_version":
            self._newest_magic = max(window.get(position, MAGIC_END)[MAGIC_AT], 2)
        following = position + flaw.size_bytes if flaw.size_bytes else 0
        if following and (flaw.is_crc_right or following == window.size):
            return Damage(position, flaw.size_bytes, flaw.reason, flaw.detail)
        if following:
            # The length may be damaged too. It is trusted if it leads to exactly the next offset, or to a
            # plausible header with no valid batch before it.
            own_offset = peek_base_offset(window, position, -1)
            hint = peek_base_offset(
                window, following, last_offset if own_offset is None else own_offset
            )
            delta = self._read_offset_delta(position)
            if hint is not None and own_offset is not None and hint == own_offset + delta + 1:
                return Damage(position, flaw.size_bytes, flaw.reason, flaw.detail, hint)
            next_batch = self._search(position + 1, following if hint is not None else window.size)
            if next_batch is None and hint is not None:
                return Damage(position, flaw.size_bytes, flaw.reason, flaw.detail, hint)
        else:
            if self._is_zero_to_end(position):
                size = window.size - position
                return Damage(
                    position, size, "zero_tail", "the rest of the file contains only zeros"
                )
            next_batch = self._search(position + 1, window.size)
        if next_batch is not None:
            reason = flaw.reason
            detail = flaw.detail
            if reason in ("torn_tail", "too_large"):
                reason = "bad_length"
                detail = f"{detail}, and another batch begins inside it"
            return Damage(position, next_batch[0] - position, reason, detail, next_batch[1])
        size = flaw.size_bytes or window.size - position
        is_torn = flaw.reason != "torn_tail" or self._is_torn(position)
        return Damage(position, size, flaw.reason if is_torn else "bad_length", flaw.detail)

    def _is_torn(self, position: int) -> bool:
        """Whether a batch could begin here and the file ends inside it."""
        head = self.window.get(position, HEADER.size)
        if len(head) < MAGIC_END:
            return True
        rest = self.window.size - position
        could_be_whole = HEADER.size <= rest <= self._limits.max_batch_bytes
        is_whole = could_be_whole and self._is_crc_valid(position, rest)
        return could_begin(head, self._newest_magic) and not is_whole

    def _read_offset_delta(self, position: int) -> int:
        head = self.window.get(position, HEADER.size)
        return read_header(head).last_offset_delta if len(head) == HEADER.size else 0

    def _is_zero_to_end(self, position: int) -> bool:
        step = _FIRST_STEP_BYTES
        while position < self.window.size:
            piece = self.window.get(position, step)
            step = min(step * 2, self._limits.chunk_bytes)
            if np.frombuffer(piece, np.uint8).any():
                return False
            position += max(len(piece), 1)
        return True

    def _search(self, start: int, stop: int) -> tuple[int, int] | None:
        """Returns the position and base offset of the first valid batch of magic 2 that begins in a range."""
        if start >= self._no_batch_from:
            return None
        checked_bytes = -self._limits.chunk_bytes
        step = _FIRST_STEP_BYTES
        at = start
        while at < stop and at + HEADER.size <= self.window.size:
            piece = self.window.get(at, step)
            step = min(step * 2, self._limits.chunk_bytes)
            count = min(len(piece) - HEADER.size + 1, stop - at)
            for offset, size, base_offset in _find_candidates(piece, count, self._limits):
                position = at + offset
                if position + size > self.window.size:
                    continue
                checked_bytes += size
                if checked_bytes > _CRC_AMPLIFICATION * (position - start):
                    checked_bytes -= size
                    continue
                if self._is_crc_valid(position, size):
                    return position, base_offset
            at += max(count, 1)
        if stop >= self.window.size:
            self._no_batch_from = min(self._no_batch_from, start)
        return None

    def _is_crc_valid(self, position: int, size: int) -> bool:
        data = self.window.get(position, size)
        return len(data) == size and is_crc_valid(data)


def _find_candidates(piece: bytes, count: int, limits: DecodeLimits) -> list[list[int]]:
    """Returns position, size and base offset of each plausible header in the first `count` bytes of a piece."""
    if count <= 0:
        return []
    octets = np.frombuffer(piece, np.uint8)

    is_candidate = (octets[MAGIC_AT:][:count] == 2) & (octets[:count] < 0x80)
    is_candidate &= octets[LENGTH_AT:][:count] <= limits.max_batch_bytes >> 24
    is_candidate &= octets[CRC_COVERS_FROM:][:count] == 0
    positions = np.flatnonzero(is_candidate)
    if not positions.size:
        return []
    headers = gather_headers(piece, positions)
    sizes = headers.batch_length + LOG_OVERHEAD
    is_plausible = is_readable(headers, limits) & (headers.attributes <= ATTRIBUTES_MASK)
    return list(np.column_stack((positions, sizes, headers.base_offset))[is_plausible].tolist())
