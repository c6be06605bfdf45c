"""What has really become of an application's records by a night, and what the copy of that night can show of it."""

from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

from tests.property.accounting.duties import Application, Duty
from tests.property.accounting.plans import PRODUCERS, Hardship, Style
from tests.property.accounting.readers import TableWriter
from tests.property.accounting.system import MINUTE_MS, System, find_copy_ms
from tests.property.accounting.topics import Entry, Place, Remover, Topic

DELAY_MS = 12 * MINUTE_MS
"""The default of `max_delay`, and a margin for the clocks."""
_WRONG_TIMES = {Hardship.TIMES_AHEAD, Hardship.TIMES_BEHIND, Hardship.PACKED_TIMES}


class Truth(NamedTuple):
    """The numbers of one application in one night.

    Attributes:
        ever_lost_count: Also those that were lost in an earlier night, and have been repaired.
        late_count: The repaired records whose input is gone.
        surplus_count: The outputs beyond the first of each event.
        ever_surplus_count: Also those that an earlier night had, in a table that was dropped since. And those that
            nothing tells from a repeat: their input is gone, and another event has their id.
        stalled_count: The records that wait for an application that has stopped.
        inexcusable_count: Lost records that are neither too new nor before the start, and that no removed offset could
            have held.
        unkept_count: Records that the previous night awaited, whose input is gone, and that no new output can be.
        plain_repeat_count: Repeated records whose input and outputs are all in the copy.
        removed_count: The offsets that the broker has removed from the output, or from the input of a table.
        early_count: The records that are older than the application or its topic, or are in a first commit.
        twin_count: The other records with the id of one of those. Nothing shows which of the two an output is for.
        blind_spots: Why the copy cannot show that all is well, whether or not something is lost.
        is_whole: No offset or row has been removed or damaged, and no lost record has two spellings.
        lost_places: Where a finding may name the records of `ever_lost_count`.
        not_lost_places, not_repeated_places: The offsets of all other records.
    """

    arrived_count: int
    lost_count: int
    ever_lost_count: int
    late_count: int
    surplus_count: int
    ever_surplus_count: int
    stalled_count: int
    inexcusable_count: int
    unkept_count: int
    plain_repeat_count: int
    removed_count: int
    early_count: int
    twin_count: int
    blind_spots: tuple[str, ...]
    is_healthy: bool
    is_whole: bool
    lost_places: frozenset[Place]
    not_lost_places: frozenset[Place]
    not_repeated_places: frozenset[Place]

    def __str__(self) -> str:
        counts = {name: count for name, count in self._asdict().items() if name.endswith("_count")}
        words = [
            f"{count} {name.removesuffix('_count')}" for name, count in counts.items() if count
        ]
        return ", ".join([*words, *self.blind_spots])


def take_stock(system: System, night: int) -> list[Truth]:
    """Returns the truth of each declared application. Call it once for each night, because it notes what is seen."""
    stocks = [_Stock(system, application, night) for application in system.applications]
    truths = [stock.summarise() for stock in stocks]
    for stock in stocks:
        stock.note_sightings()
    return truths


class _Stock:
    def __init__(self, system: System, application: Application, night: int) -> None:
        self._system, self._application, self._night = system, application, night
        self._duties, self._output = application.duties, application.output
        self._is_producer = application.style in PRODUCERS
        self._copy_ms, self._previous_copy_ms = find_copy_ms(night), find_copy_ms(night - 1)
        self._old_ms = self._copy_ms - DELAY_MS
        present_ids = {duty.event.id for duty in self._duties if duty.has_input}
        for duty in self._duties:
            duty.was_lost |= duty.is_lost
            duty.was_orphan_twin |= not duty.has_input and duty.event.id in present_ids
            duty.most_outputs = max(duty.most_outputs, len(duty.outputs))

    def summarise(self) -> Truth:
        application, duties = self._application, self._duties
        lost = [duty for duty in duties if duty.was_lost]
        surplus_count = sum(max(len(duty.outputs) - 1, 0) for duty in duties)
        may_repeat = self._is_producer and self._system.producer.is_at_least_once
        entries = [entry for topic in application.topics for entry in topic.entries]
        inputs = [entry for duty in duties for entry in duty.inputs]
        lost_places = _locate(entry for duty in lost for entry in duty.inputs)
        repeated_ids = {duty.event.id for duty in duties if len(duty.outputs) > 1}
        repeated_ids |= {duty.event.id for duty in duties if duty.was_orphan_twin}
        single = [duty for duty in duties if duty.event.id not in repeated_ids]
        early = [duty for duty in duties if duty.is_in_first_commit or not duty.is_owed]
        early_ids = {duty.event.id for duty in early}
        return Truth(
            arrived_count=sum(len(duty.inputs) for duty in duties if duty.outputs),
            lost_count=sum(self._weigh(duty) for duty in duties if duty.is_lost),
            ever_lost_count=sum(map(self._weigh, lost)),
            late_count=sum(bool(duty.outputs) and not duty.has_input for duty in lost),
            surplus_count=surplus_count,
            ever_surplus_count=sum(
                max(duty.most_outputs - 1, 0) + duty.was_orphan_twin for duty in duties
            ),
            stalled_count=sum(duty.is_waiting for duty in duties) * application.is_stopped,
            inexcusable_count=self._count_inexcusable(),
            unkept_count=self._count_unkept(),
            plain_repeat_count=0 if may_repeat else self._count_plain_repeats(),
            removed_count=sum(not entry.is_present for entry in self._list_output() or entries),
            early_count=len(early),
            twin_count=sum(duty.event.id in early_ids for duty in duties) - len(early),
            blind_spots=tuple(self._list_blind_spots()),
            is_healthy=not (lost or application.has_stalled or (surplus_count and not may_repeat)),
            is_whole=all(entry.is_present for entry in entries + inputs)
            and not any(topic.is_damaged for topic in application.topics)
            and all(application.spell(duty.event) == duty.event for duty in lost),
            lost_places=lost_places,
            not_lost_places=_locate(inputs) - lost_places,
            not_repeated_places=_locate(entry for duty in single for entry in duty.outputs),
        )

    def note_sightings(self) -> None:
        for duty in self._duties:
            can_come = not duty.outputs and not self._is_due(duty) and duty.is_owed
            duty.was_awaited = can_come and duty.has_input and not duty.is_in_first_commit
        removed = self._date_removed(self._output) if self._output else {}
        first_ms = min(
            (duty.earliest_ms for duty in self._duties if duty.was_awaited), default=None
        )
        for entry, time_ms in removed.items():
            entry.may_be_awaited = bool(first_ms) and time_ms >= first_ms and not entry.was_seen
        for entry in self._list_output():
            entry.was_seen |= entry.is_present and entry.time_ms < self._old_ms

    def _weigh(self, duty: Duty) -> int:
        """A pipeline that loses both records of a repeated order has lost two records."""
        return 1 if self._is_producer else len(duty.inputs)

    def _list_output(self) -> list[Entry]:
        return self._output.entries if self._output else []

    def _is_due(self, duty: Duty) -> bool:
        """An acknowledged send cannot follow a later one of its partition, or the stop of the broker."""
        style, is_running = self._application.style, self._system.plan.mode.is_running
        is_ordered = style is Style.ACKNOWLEDGED_OFFSETS
        is_ordered |= style is Style.ACKNOWLEDGEMENTS and not is_running
        return duty.passed_ms is not None and (is_ordered or duty.passed_ms < self._old_ms)

    def _list_checkable(self) -> list[Duty]:
        duties = [
            duty
            for duty in self._duties
            if duty.is_owed
            and duty.has_input
            and self._is_due(duty)
            and not duty.is_in_first_commit
        ]
        if self._application.style is not Style.COUNT:
            return duties
        # A count needs whole transactions on both sides.
        topics = self._application.topics
        cuts = [time_ms for topic in topics for time_ms in self._date_removed(topic).values()]
        cleaned = topics[0].broker.cleaner_offsets
        if any(partition in cleaned for topic in topics for partition in topic.logs):
            cuts.append(self._copy_ms)
        return [duty for duty in duties if duty.earliest_ms > max(cuts, default=0)]

    def _date_removed(self, topic: Topic) -> dict[Entry, int]:
        """Returns for each removed offset the latest time of a record that it could have held."""
        dates = {}
        for log in topic.logs.values():
            next_ms = self._copy_ms
            for entry in reversed(log):
                if entry.is_present:
                    next_ms = entry.time_ms
                else:
                    dates[entry] = next_ms + DELAY_MS
        return dates

    def _count_inexcusable(self) -> int:
        """Gives each removed offset that no night has seen to at most one record whose output the copy lacks."""
        missing = [
            duty
            for duty in self._list_checkable()
            if not any(entry.is_present or entry.was_seen for entry in duty.outputs)
        ]
        removed = self._date_removed(self._output) if self._output else {}
        unseen = {entry: time_ms for entry, time_ms in removed.items() if not entry.was_seen}
        if self._application.style is Style.ACKNOWLEDGED_OFFSETS:
            rowless = {duty.event.id for duty in self._duties if not duty.has_input}
            told = Counter(
                duty.inputs[-1].place for duty in missing if duty.event.id not in rowless
            )
            return (told - Counter(entry.place for entry in unseen)).total()
        holders, count = sorted(unseen.values()), 0
        for earliest_ms in sorted(self._date_unmasked(missing), reverse=True):
            if holders and holders[-1] >= earliest_ms:
                holders.pop()
            else:
                count += 1
        return count

    def _date_unmasked(self, missing: list[Duty]) -> Iterable[int]:
        """Yields the earliest times of those for which the output of another event with the same id cannot pass."""
        has_right_times = self._application.hardships.isdisjoint(_WRONG_TIMES)
        for duty in missing:
            twins = [other for other in self._duties if other.event.id == duty.event.id]
            is_masked = any(
                twin.is_in_first_commit or not (twin.has_input and twin.is_owed) for twin in twins
            )
            if (
                not is_masked
                and sum(len(twin.outputs) > 1 for twin in twins if twin is not duty) == 0
            ):
                yield min(twin.earliest_ms for twin in twins) * has_right_times

    def _count_unkept(self) -> int:
        """Each new offset may hold such a record, unless the copy has it and its input. So may each new row."""
        gone = [duty for duty in self._duties if duty.was_awaited and not duty.has_input]
        gone = [duty for duty in gone if duty.inputs[0].removed_by is not Remover.CLEANER]
        if self._application.style is Style.COUNT:
            return 0
        outputs = [entry for duty in self._duties for entry in duty.outputs]
        partnered = {duty.outputs[0] for duty in self._duties if duty.has_input and duty.outputs}
        holders = [
            entry
            for entry in self._list_output() or outputs
            if entry.time_ms > self._previous_copy_ms or entry.may_be_awaited
            if not entry.is_present or (entry.event and entry not in partnered)
        ]
        return max(len(gone) - len(holders), 0)

    def _count_plain_repeats(self) -> int:
        """If the repeat began at the producer, only its source shows that."""
        sources = {duty.event for duty in self._system.producer.duties if duty.has_input}
        if self._application.style in (Style.TABLE_BY_OFFSET, Style.SPARK_JOB):
            sources = set()  # Such a table owes a row to each offset.
        id_counts = Counter(duty.event.id for duty in self._duties)
        repeated = [
            duty
            for duty in self._list_checkable()
            if len(duty.outputs) > 1
            and id_counts[duty.event.id] == 1
            and all(entry.is_present for entry in duty.inputs + duty.outputs)
            and all(entry.time_ms < self._old_ms for entry in duty.outputs)
            and (len(duty.inputs) == 1 or duty.event in sources)
        ]
        return len(repeated) - self._count_excused_repeats(repeated)

    def _count_excused_repeats(self, repeated: list[Duty]) -> int:
        """In a compacted input, each removed offset can have held a record with the id of one further output."""
        if self._is_producer or Hardship.COMPACTED_INPUT not in self._application.hardships:
            return 0
        orders = self._application.orders
        cleaned = orders.broker.cleaner_offsets
        places = (duty.inputs[0].place for duty in repeated)
        compacted_count = sum(place[2] < cleaned.get(place[:2], 0) for place in places)
        return min(compacted_count, sum(not entry.is_present for entry in orders.entries))

    def _list_blind_spots(self) -> Iterable[str]:
        application, duties = self._application, self._duties
        is_all_new = all(entry.time_ms > self._old_ms for duty in duties for entry in duty.inputs)
        if is_all_new and any(duty.is_lost for duty in duties):
            yield "records are missing, and all records are new"
        if isinstance(application, TableWriter) and application.is_table_replaced:
            yield "the table was replaced"
        if self._is_producer and self._system.producer.export_end_ms:
            own = {entry for duty in duties for entry in duty.outputs}
            has_strangers = any(entry.event and entry not in own for entry in self._list_output())
            if not has_strangers and Hardship.OTHER_CASE not in application.hardships:
                yield "the source has stopped"
        if self._system.plan.mode.is_incremental and self._night and self._has_gap():
            yield "retention has left a gap since the previous night"

    def _has_gap(self) -> bool:
        return any(
            entry.removed_by is Remover.RETENTION and entry.time_ms > self._previous_copy_ms
            for topic in self._application.topics
            for entry in topic.entries
        )


def _locate(entries: Iterable[Entry]) -> frozenset[Place]:
    return frozenset(entry.place for entry in entries if entry.place)
