"""SQL that aggregates reasons and outcomes by their position in a list, where the first one counts.

Positions are also faster than the codes themselves: with a text among the aggregates, Spark would sort.
"""

from collections.abc import Iterable

from pyspark.sql import Column
from pyspark.sql import functions as F

from pipeline.model.query import format_list


class Ranking:
    """The order of some codes. Null stays null, which `min` and `least` ignore."""

    def __init__(self, codes: Iterable[str]) -> None:
        self._codes = list(codes)

    def rank(self, column: str) -> str:
        return f"int(array_position(array{format_list(self._codes)}, {column}))"

    def rank_if(self, condition: str, code: str) -> str:
        return f"if({condition}, {self._codes.index(code) + 1}, NULL)"

    def name(self, rank: str) -> str:
        """Undoes `rank`. Spark takes the result of `element_at` for never null, even if the position is."""
        return f"get(array{format_list(self._codes)}, {rank} - 1)"


def parse_columns(*expressions: str) -> list[Column]:
    return list(map(F.expr, expressions))
