"""Groups rows and spans that the driver already holds."""

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable


def group_rows[Item, Key: Hashable](
    rows: Iterable[Item], get_key: Callable[[Item], Key]
) -> defaultdict[Key, list[Item]]:
    """Indexes a few rows by a key."""
    grouped = defaultdict(list)
    for row in rows:
        grouped[get_key(row)].append(row)
    return grouped


def group_values[Key: Hashable, Item](
    pairs: Iterable[tuple[Key, Item]],
) -> defaultdict[Key, list[Item]]:
    """Takes pairs of a key and a value, and lists the values of each key in their order."""
    grouped = defaultdict(list)
    for key, value in pairs:
        grouped[key].append(value)
    return grouped


def merge_spans(spans: Iterable[tuple[int, int]]) -> list[tuple[int, int]]:
    """Sorts pairs of a start and an end, and joins two if one starts at or before the end of the other."""
    merged: list[tuple[int, int]] = []
    for start, end in sorted(spans):
        if merged and start <= merged[-1][1]:
            merged[-1] = merged[-1][0], max(end, merged[-1][1])
        else:
            merged.append((start, end))
    return merged
