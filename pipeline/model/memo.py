"""Remembers values that several threads need."""

from collections.abc import Callable
from threading import Lock
from typing import Any, cast


class Memo:
    """Computes the value of each key once, whichever threads ask for it."""

    def __init__(self) -> None:
        self._values: dict[object, Any] = {}
        self._locks: dict[object, Lock] = {}

    def compute_once[Value](self, key: object, compute: Callable[[], Value]) -> Value:
        with self._locks.setdefault(key, Lock()):
            if key not in self._values:
                self._values[key] = compute()
            return cast(Value, self._values[key])
