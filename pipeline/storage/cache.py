"""Keeps what a process has read of an output, within a fixed number of bytes."""

import threading
from collections import OrderedDict
from collections.abc import Callable, Hashable
from typing import Any, cast

MAX_BYTES = 64 << 20
_ENTRY_BYTES = 1 << 10
"""What a key and its entry take, roughly."""

_lock = threading.Lock()
_entries: OrderedDict[Hashable, tuple[Any, int]] = OrderedDict()
_total_bytes = 0


def read_once[Value](
    key: Hashable, read: Callable[[], Value], measure: Callable[[Value], int]
) -> Value:
    """Returns the kept value of a key, or reads it. The values that were unused for longest make room for it."""
    global _total_bytes
    with _lock:
        if key in _entries:
            _entries.move_to_end(key)
            return cast(Value, _entries[key][0])
    value = read()
    size_bytes = measure(value) + _ENTRY_BYTES
    with _lock:
        if key not in _entries and size_bytes <= MAX_BYTES:
            _entries[key] = value, size_bytes
            _total_bytes += size_bytes
        while _total_bytes > MAX_BYTES:
            _, (_, freed_bytes) = _entries.popitem(last=False)
            _total_bytes -= freed_bytes
    return value


def clear() -> None:
    global _total_bytes
    with _lock:
        _entries.clear()
        _total_bytes = 0
