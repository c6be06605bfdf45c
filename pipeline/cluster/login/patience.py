"""Spaces the attempts to connect or to log in."""

from __future__ import annotations

import random
import time

LOGIN_PATIENCE_S = 15.0
"""How long a token endpoint or a broker may be too busy for a login."""
CONTACT_PATIENCE_S = 3.0
"""How long no broker at all may answer. This is short, because a wrong address looks the same."""
_FIRST_PAUSE_S = 0.1
_LONGEST_PAUSE_S = 2.0


class Patience:
    """The pauses grow, and differ at random, so that many tasks do not come back at the same moment."""

    def __init__(self, limit_s: float) -> None:
        self._deadline = time.monotonic() + limit_s
        self._pause_s = _FIRST_PAUSE_S

    def wait_or_raise(self, error: Exception) -> None:
        left_s = self._deadline - time.monotonic()
        if left_s <= 0:
            raise error from None
        time.sleep(min(self._pause_s * random.uniform(0.5, 1.5), left_s))
        self._pause_s = min(2 * self._pause_s, _LONGEST_PAUSE_S)
