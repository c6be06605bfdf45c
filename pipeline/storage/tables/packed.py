"""Collections for the closure of a Spark job, of which each task needs only a few values.

Every task unpickles the whole closure. With a value for each partition, and more tasks for more partitions, that work
would grow with the square of their number.
"""

import pickle
import zlib
from collections.abc import Iterable, Iterator, Mapping, Sequence

_PAGE_VALUES = 64


class PackedList[Value]:
    """Holds values in compressed pages, so that a task unpacks only the pages with its own."""

    def __init__(self, values: Sequence[Value]) -> None:
        self._pages = [
            zlib.compress(pickle.dumps(values[start : start + _PAGE_VALUES]), 1)
            for start in range(0, len(values), _PAGE_VALUES)
        ]
        self._unpacked: dict[int, Sequence[Value]] = {}

    def __getitem__(self, number: int) -> Value:
        page, position = divmod(number, _PAGE_VALUES)
        if page not in self._unpacked:
            self._unpacked[page] = pickle.loads(zlib.decompress(self._pages[page]))
        return self._unpacked[page][position]


class PackedMapping[Key, Value](Mapping[Key, Value]):
    """Does the same for values with keys. The items that one task needs should follow each other."""

    def __init__(self, items: Iterable[tuple[Key, Value]]) -> None:
        values = dict(items)
        self._numbers = {key: number for number, key in enumerate(values)}
        self._values = PackedList(list(values.values()))

    def __getitem__(self, key: Key) -> Value:
        return self._values[self._numbers[key]]

    def __iter__(self) -> Iterator[Key]:
        return iter(self._numbers)

    def __len__(self) -> int:
        return len(self._numbers)
