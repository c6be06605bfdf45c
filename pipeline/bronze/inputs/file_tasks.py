"""Spreads the many small reads of planning over Spark tasks, so that the driver only has to list files."""

from collections.abc import Callable, Iterable, Iterator

from pipeline.storage import threads, workers
from pipeline.storage.places import PlaceKind, get_kind, is_forward_only

SHARE_COST = 5_000
"""The work of one task, counted in small reads of local files. An input with less work needs no Spark job."""
_REMOTE_READ_COST = 20


def estimate_cost(path: str, read_count: int = 1) -> int:
    """Returns the cost of some small reads of a file, in the unit of `SHARE_COST`."""
    return read_count * (_REMOTE_READ_COST if get_kind(path) is PlaceKind.REMOTE else 1)


def map_here[Result, Item](
    read: Callable[[Item], Result], items: Iterable[Item], paths: list[str]
) -> list[Result]:
    """Reads some items in this process, side by side if any of their paths is remote."""
    # The files of a compressed archive share one stream.
    if PlaceKind.REMOTE in map(get_kind, paths) and not any(map(is_forward_only, paths)):
        return list(threads.map_in_threads(read, items))
    return list(map(read, items))


def map_files[Result, Item](
    read: Callable[[Item], Result],
    items: Iterable[Item],
    get_cost: Callable[[Item], int],
    get_path: Callable[[Item], str] | None = None,
) -> Iterator[Result]:
    """Yields `read(item)` for each item in order. During an audit, Spark tasks do the work if there is much of it.

    With `get_path`, each process reads remote files side by side.
    """

    def read_share(share: list[Item]) -> list[Result]:
        return map_here(read, share, list(map(get_path, share)) if get_path else [])

    shares: list[list[Item]] = []
    cost = 0
    for item in items:
        if not shares or cost >= SHARE_COST:
            shares.append([])
            cost = 0
        shares[-1].append(item)
        cost += get_cost(item)
    if len(shares) == 1 and cost >= SHARE_COST:
        shares.append([])  # A single share would be done by the driver.
    for results in workers.run_tasks(read_share, shares):
        yield from results
