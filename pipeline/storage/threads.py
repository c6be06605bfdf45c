"""Sends requests to a remote store side by side, because each spends most of its time waiting."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor

from pipeline.model.address import parse_address

AT_ONCE = 16


def map_in_threads[Item, Result](
    function: Callable[[Item], Result], items: Iterable[Item]
) -> Iterator[Result]:
    """Does what `map` does, but works up to `AT_ONCE` items ahead. After an error, it waits only for these."""
    with ThreadPoolExecutor(AT_ONCE) as pool:
        started: deque[Future[Result]] = deque()
        for item in items:
            started.append(pool.submit(function, item))
            if len(started) == AT_ONCE:
                yield started.popleft().result()
        while started:
            yield started.popleft().result()


def map_requests[Item, Result](
    function: Callable[[Item], Result], items: Iterable[Item], address: str
) -> list[Result]:
    """Calls a function for each item: side by side if the address is remote, and otherwise in their order."""
    if parse_address(address).is_remote:
        return list(map_in_threads(function, items))
    return list(map(function, items))
