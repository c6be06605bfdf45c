"""How much of a run's input one detector judged."""

from enum import StrEnum
from typing import NamedTuple


class Extent(StrEnum):
    """`WITH_EXCEPTIONS` leaves out only what the kind of copy cannot show, and still satisfies `gate.require`."""

    WHOLE = "whole"
    WITH_EXCEPTIONS = "with_exceptions"
    PART = "part"
    NOT_ATTEMPTED = "not_attempted"


class DetectorState(NamedTuple):
    """An extent, and its words for people."""

    extent: Extent
    text: str

    @property
    def is_judged(self) -> bool:
        return self.extent in (Extent.WHOLE, Extent.WITH_EXCEPTIONS)
