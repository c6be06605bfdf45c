"""Compares the sums of a stretch with the declaration, for applications with and without repartition topics."""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from pipeline.applications.by_count.declared.stretch_inputs import MoveInput
from pipeline.applications.by_count.declared.stretch_obstacles import StretchObstacle, TopicObstacle
from pipeline.applications.by_count.declared.stretch_sums import StretchOutput, StretchSums
from pipeline.applications.by_count.declared.waiting_records import Waiting
from pipeline.settings.applications import CountedApplication
from schemas.codes import OFFSETS_TOPIC


class Passage(NamedTuple):
    """The repartition topics of an account, and what waited there at the cut of each night."""

    declaration: CountedApplication
    topics: Sequence[str]
    has_other_sinks: bool
    waiting: Mapping[int, Waiting]

    def get_waiting_before(self, night: int) -> Waiting:
        earlier = [number for number in self.waiting if number < night]
        return self.waiting[max(earlier)] if earlier else Waiting()

    def measure(self, consumed: int, written: int, before: Waiting, after: Waiting) -> int:
        """Compares the sums between two cuts with the declaration.

        A waiting record gives as much output as a source record, or one record if it was split before it got there. If
        it is on its way to another sink, it gives none.
        """
        limits = self.declaration.outputs_per_input
        yields = [(limits.min, limits.max or 0), (1, 1)]
        if self.has_other_sinks:
            yields.append((0, 0))
        deviations = []
        for least_yield, most_yield in yields:
            least = consumed * limits.min + (before.least - after.most) * least_yield
            deviation = min(written - least, 0)
            if limits.max is not None and not deviation:
                most = consumed * limits.max + (before.most - after.least) * most_yield
                deviation = max(written - most, 0)
            deviations.append(deviation)
        return min(deviations, key=abs)


class StretchCount(ABC):
    """The input and output of one stretch.

    Attributes:
        loops: The topics whose records the application has written itself, and that were counted as input.
        possible_outputs: These include the output of producers without a known commit. An instance may have begun
            and ended between two nights, so that none of its commits is left.
    """

    def __init__(
        self,
        sums: StretchSums,
        inputs: Sequence[MoveInput],
        declaration: CountedApplication,
        loops: Sequence[str],
    ) -> None:
        self.sums = sums
        self.declaration = declaration
        self.loops = loops
        self.consumed = sum(part.records for part in inputs)
        written = sorted(sums.written or ())
        self.looped = sum_records(part for part in written if part.is_own and part.topic in loops)
        self.possible_outputs = [part for part in written if part.topic in declaration.outputs]
        self.own_outputs = [part for part in self.possible_outputs if part.is_own]
        moves = list(zip(sums.moves, inputs, strict=True))
        self.deleted_topics = [move.topic for move, part in moves if part.is_deleted]
        self._input_obstacles = [
            (part.obstacle, move.topic) for move, part in moves if part.obstacle
        ]

    @abstractmethod
    def measure(self, outputs: Iterable[StretchOutput]) -> int:
        """Returns the output above the maximum, or as a negative number that below the minimum."""

    @abstractmethod
    def choose_outputs(self) -> list[StretchOutput]:
        """Returns the own or the possible outputs, whichever fit the declaration better."""

    @abstractmethod
    def check_input(self, deviation: int) -> list[TopicObstacle]:
        """Returns what is unknown about the input and matters for this result."""

    @abstractmethod
    def check_cuts(self) -> Iterable[TopicObstacle]:
        """Returns what is unknown about the records that waited inside the application."""

    def _choose_closest(
        self, preferred: list[StretchOutput], other: list[StretchOutput]
    ) -> list[StretchOutput]:
        return min(preferred, other, key=lambda outputs: abs(self.measure(outputs)))


class DirectCount(StretchCount):
    """Each transaction writes the output of its own input."""

    def measure(self, outputs: Iterable[StretchOutput]) -> int:
        return measure_deviation(self.declaration, self.consumed, sum_records(outputs), self.looped)

    def choose_outputs(self) -> list[StretchOutput]:
        return self._choose_closest(self.own_outputs, self.possible_outputs)

    def check_input(self, deviation: int) -> list[TopicObstacle]:
        # With a fixed ratio, the output confirms that the input has reached its upper limit.
        limits = self.declaration.outputs_per_input
        is_confirmed = not deviation and limits.min == limits.max
        return [] if is_confirmed else self._input_obstacles

    def check_cuts(self) -> Iterable[TopicObstacle]:
        return ()


class RepartitionedCount(StretchCount):
    """Records wait in repartition topics, so their output can belong to a later stretch."""

    def __init__(self, sums: StretchSums, inputs: Sequence[MoveInput], passage: Passage) -> None:
        super().__init__(sums, inputs, passage.declaration, loops=())
        self._passage = passage
        self._before = passage.get_waiting_before(sums.night)
        self._after = passage.waiting.get(sums.night, Waiting())

    def measure(self, outputs: Iterable[StretchOutput]) -> int:
        return self._passage.measure(self.consumed, sum_records(outputs), self._before, self._after)

    def choose_outputs(self) -> list[StretchOutput]:
        return self._choose_closest(self.possible_outputs, self.own_outputs)

    def check_input(self, deviation: int) -> list[TopicObstacle]:
        if deviation > 0:
            return self._input_obstacles
        if deviation < 0:
            # The deleted offsets may have held markers or aborted records.
            deleted = [(StretchObstacle.UNREAD_RECORDS, topic) for topic in self.deleted_topics]
            return [*self._input_obstacles, *deleted]
        return [
            (obstacle, topic)
            for obstacle, topic in self._input_obstacles
            if obstacle is not StretchObstacle.UNKNOWN_START
        ]

    def check_cuts(self) -> Iterator[TopicObstacle]:
        """A later cut makes up for an earlier one at which the waiting records are not known."""
        if self.sums.has_plain_moves:
            yield from ((StretchObstacle.PLAIN_MOVES, move.topic) for move in self.sums.moves)
        if self._before.is_ambiguous or self._after.is_ambiguous:
            yield StretchObstacle.CLOCK_WENT_BACK, OFFSETS_TOPIC
        later = [
            waiting for night, waiting in self._passage.waiting.items() if night >= self.sums.night
        ]
        if not any(waiting.is_known for waiting in later):
            is_in_flight = any(waiting.is_in_flight for waiting in later)
            obstacle = (
                StretchObstacle.IN_FLIGHT if is_in_flight else StretchObstacle.UNFINISHED_OUTPUT
            )
            yield from ((obstacle, topic) for topic in self._passage.topics)


def measure_deviation(
    declaration: CountedApplication, consumed: int, written: int, looped: int
) -> int:
    """Compares totals with a declaration. A record that comes back to the group need not give output twice."""
    limits = declaration.outputs_per_input
    if limits.max is not None and written > consumed * limits.max:
        return written - consumed * limits.max
    return min(written - (consumed - looped) * limits.min, 0)


def sum_records(outputs: Iterable[StretchOutput]) -> int:
    return sum(part.records for part in outputs)
