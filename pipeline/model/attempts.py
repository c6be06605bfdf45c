"""Repeats something with pauses: until it no longer fails (`retry`), or until a state is reached (`pace_attempts`)."""

import math
import random
import time
from collections.abc import Callable, Iterable, Iterator

_FIRST_PAUSE_S = 0.1
_LONGEST_PAUSE_S = 2.0


def pace_attempts(pauses_s: Iterable[float], limit_s: float = math.inf) -> Iterator[int]:
    """Takes the pauses between attempts, and yields the number of each attempt, from 0, when it is due.

    The first attempt is due at once, even if the limit is 0. The attempts end with the pauses, or `limit_s` after the
    start. A pause that would pass the limit is shortened. For example, pauses of 2 s and a limit of 3 s give attempts
    after 0, 2 and 3 s. The caller leaves the loop when it has what it wants.
    """
    deadline = time.monotonic() + limit_s
    yield 0
    for number, pause_s in enumerate(pauses_s, start=1):
        left_s = deadline - time.monotonic()
        if left_s <= 0:
            return
        time.sleep(min(pause_s, left_s))
        yield number
        if pause_s >= left_s:
            return


def retry[Result](
    action: Callable[[], Result],
    may_pass: Callable[[Exception], bool],
    pauses_s: Iterable[float],
    limit_s: float = math.inf,
) -> Result:
    """Calls an action in the attempts of `pace_attempts`, and returns its first result.

    An error for which `may_pass` is false is raised at once. If all attempts fail, the last error is raised.
    """
    for _ in pace_attempts(pauses_s, limit_s):
        try:
            return action()
        except Exception as error:
            if not may_pass(error):
                raise
            last_error = error
    raise last_error


def grow_pauses() -> Iterator[float]:
    """Yields pauses without end. They grow, and differ at random, so that many tasks do not come back together."""
    pause_s = _FIRST_PAUSE_S
    while True:
        yield pause_s * random.uniform(0.5, 1.5)
        pause_s = min(2 * pause_s, _LONGEST_PAUSE_S)
