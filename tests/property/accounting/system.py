"""The days of one simulated system: its applications work step by step, and meet their fault and their hardships."""

import itertools
import random
from pathlib import Path

from tests.applications.simulated import Broker
from tests.property.accounting.duties import Application
from tests.property.accounting.plans import (
    EVENING,
    FIRST_YOUNG_STEP,
    INTO_TABLE,
    INTO_TOPIC,
    LAST_STEP,
    MINUTES_BEFORE_COPY,
    MORNING,
    PRODUCERS,
    READERS,
    Fault,
    Plan,
    Style,
)
from tests.property.accounting.plans import Hardship as H
from tests.property.accounting.producer import Producer
from tests.property.accounting.readers import Reader, TableWriter, TopicWriter
from tests.property.accounting.topics import Event, Topic, Transactions
from tests.support.builders import ABORT, NOW_MS

MINUTE_MS = 60_000
DAY_MS = 1440 * MINUTE_MS
_ORDERS_PER_STEP = 4
_ID_FORMS = {
    H.NUMBER_IDS: ("{}.5", "{}.0"),
    H.SPACED_IDS: ("order-{}", "order-{} "),
    H.DECIMAL_IDS: ("{}.25", "{}.10"),
}
"""Of most ids, and of each fifth."""


def find_copy_ms(day: int) -> int:
    """The topics are created at `NOW_MS`, a day before the first step."""
    return NOW_MS + (day + 2) * DAY_MS


def find_step_ms(day: int, step: int) -> int:
    return find_copy_ms(day) - MINUTES_BEFORE_COPY[step] * MINUTE_MS


class System:
    """Its names begin with its seed, so that many systems can share a broker.

    Attributes:
        applications: The declared ones. The first is the subject.
    """

    def __init__(self, plan: Plan, broker: Broker, folder: Path) -> None:
        self.plan, self._broker, self._folder = plan, broker, folder
        self._rng = random.Random(f"days of {plan.seed}")
        self._numbers = itertools.count(plan.seed * 1_000)
        subject = plan.styles[0]
        style = next((style for style in plan.styles if style in PRODUCERS), Style.OUTBOX)
        self._orders = self._create_topic("orders", is_of_subject=subject in PRODUCERS)
        self.producer = Producer(
            f"s{plan.seed}-shop",
            style,
            plan.hardships if subject in PRODUCERS else frozenset(),
            self._orders,
            folder=folder,
            is_transactional=plan.has_transactional_orders,
        )
        self.producer.is_at_least_once = self._has(H.RELAY_REPEATS)
        readers = {style: self._create_reader(style) for style in plan.styles if style in READERS}
        self._readers = list(readers.values())
        self.applications: list[Application] = [
            readers.get(style, self.producer) for style in plan.styles
        ]
        self._subject = self.applications[0]
        self._stranger = None
        if self._has(H.FOREIGN_TRANSACTION):
            self._stranger = Transactions(self._subject.output, "stranger")

    def _has(self, hardship: H) -> bool:
        return hardship in self.plan.hardships

    def _create_topic(self, name: str, *, is_of_subject: bool) -> Topic:
        is_quiet = is_of_subject and self._has(H.QUIET_PARTITION)
        return Topic(self._broker, f"s{self.plan.seed}-{name}", has_quiet_partition=is_quiet)

    def _create_reader(self, style: Style) -> Reader:
        is_subject = style is self.plan.styles[0]
        hardships = self.plan.hardships if is_subject else frozenset()
        prefix = f"s{self.plan.seed}"
        if style in INTO_TABLE:
            reader = TableWriter(f"{prefix}-loader", style, hardships, self._orders, self._folder)
        else:
            name, topic = ("billing", "invoices") if style in INTO_TOPIC else ("packing", "parcels")
            output = self._create_topic(topic, is_of_subject=is_subject)
            reader = TopicWriter(f"{prefix}-{name}", style, hardships, self._orders, output)
        reader.has_filter = self._has(H.FILTER)
        if self._has(H.RELAY_REPEATS) and style in (*INTO_TOPIC, Style.TABLE_BY_ID):
            reader.deduplicates = self._rng.random() < 0.4
        return reader

    def _make_event(self, kind: str = "placed") -> Event:
        """Most customers order once, so the cleaner removes few records."""
        number = next(self._numbers)
        forms = next((own for hardship, own in _ID_FORMS.items() if self._has(hardship)), None)
        form = forms[number % 5 == 1] if forms else "order-{}"
        customer = "regular" if self._rng.random() < 0.2 else f"customer-{number}"
        return Event(number, form.format(number), customer, kind, self._has(H.NUMBER_IDS))

    def take_step(self, day: int, step: int) -> None:
        first_step = FIRST_YOUNG_STEP if self._has(H.SHORT_TEST) else MORNING
        if (day, step) < (0, first_step):
            return
        if (day, step) == (0, first_step):
            self._leave_past()
        self._disturb(day, step)
        self._write_orders(day, step)
        for reader in self._readers:
            if H.LATE_READER in reader.hardships and (day, step) == (0, MORNING):
                reader.seek_to_end()
            else:
                is_behind = H.BACKLOG in reader.hardships and step >= EVENING
                is_buffered = H.BUFFERED_OUTPUT in reader.hardships and step == LAST_STEP
                reader.work(limit=1 if is_behind else None, is_buffered=is_buffered)

    def _leave_past(self) -> None:
        """Writes what was there before the producer's first row."""
        for _ in range(3 * self._has(H.OLD_ROWS)):
            self.producer.take_old(self._make_event(), NOW_MS - DAY_MS)
        for number in range(1, _ORDERS_PER_STEP * self._has(H.EARLIER_DRILL)):
            event = self._make_event()._replace(number=-number, kind="drill")
            self._orders.append(event, (self._orders.name, number % 2))
        if self._has(H.EARLIER_DRILL):
            self._numbers = itertools.count(self.plan.seed * 1_000)

    def _disturb(self, day: int, step: int) -> None:
        plan, subject = self.plan, self._subject
        if self._stranger and self._stranger.is_open and step == MORNING:
            self._stranger.end(ABORT)
        if (day, step) == (plan.fault_day, plan.fault_step):
            size = _ORDERS_PER_STEP if self._has(H.LATE_RELAY) else plan.fault_size
            subject.loses = size * (plan.fault is Fault.LOSS)
            subject.repeats = size * (plan.fault is Fault.REPEAT)
            subject.is_stopped = subject.has_stalled = plan.fault is Fault.STALL
        relay_day = 1 if self._has(H.SHORT_TEST) else plan.fault_day
        if self._has(H.RELAY_REPEATS) and (day, step) == (relay_day, 1):
            self.producer.repeats = 2
        if self._has(H.STOPPED_EXPORT) and (day, step) == (min(plan.fault_day, 1), 2):
            self.producer.export_end_ms = self._broker.now_ms
        if (day, step) == (1, 1):
            self._follow_first_night()

    def _follow_first_night(self) -> None:
        subject = self._subject
        if self._has(H.RECREATED_TABLE):
            subject.drop_table()
        if self._has(H.DAMAGED_MARKER):
            subject.output.damage_marker()
        if self._has(H.EXPIRING_STALL) and subject is self.producer:
            subject.purge(find_copy_ms(0), spares_unsent=False)
        elif self._has(H.EXPIRING_STALL):
            for partition in self._orders.logs:
                self._orders.expire(partition, find_copy_ms(0))
        if self._has(H.REPAIR):
            subject.repair()
        if self._has(H.REPAIR) or self._has(H.EXPIRING_STALL):
            subject.is_stopped = False

    def _write_orders(self, day: int, step: int) -> None:
        producer, plan = self.producer, self.plan
        count = _ORDERS_PER_STEP * (3 if self._has(H.BACKLOG) and step == EVENING else 1)
        events = [self._make_event() for _ in range(count)]
        if self._has(H.REPEATED_IDS) and (day, step) == (plan.fault_day, plan.fault_step):
            for number, duty in enumerate(producer.duties[-min(plan.fault_size, 3) :]):
                events[number] = events[number]._replace(id=duty.event.id)
        producer.take(events)
        if not (H.BACKLOG in producer.hardships and step >= FIRST_YOUNG_STEP):
            producer.work()
        if self._has(H.FILTER):
            self._orders.append(self._make_event("shipped")._replace(id=events[-1].id))
        if self._has(H.OTHER_WRITERS):
            self._subject.output.append(self._make_event("other"))

    def open_foreign_transaction(self) -> None:
        if self._stranger:
            self._stranger.begin([self._make_event("other")])

    def end_day(self, day: int) -> None:
        """Removes old records and rows, just before the copy."""
        subject = self._subject
        if self._has(H.RETENTION) or self._has(H.SHORT_RETENTION):
            self._apply_retention(day)
        if self._has(H.QUIET_PARTITION):
            subject.output.expire((subject.output.name, 2), find_copy_ms(day))
        cleaned_ms = find_step_ms(day, self._rng.choice([EVENING, FIRST_YOUNG_STEP]))
        if self._has(H.COMPACTED_INPUT):
            self._orders.clean(cleaned_ms)
        if self._has(H.COMPACTED_OUTPUT):
            subject.output.clean(cleaned_ms)
        if self._has(H.PURGED_OUTBOX):
            self.producer.purge(self._choose_cut_ms(day, is_short=self._rng.random() < 0.2))
        if self._has(H.RENAMED_FILE) and subject.style is not Style.OUTBOX:
            self.producer.purge(find_copy_ms(day - 1))

    def _apply_retention(self, day: int) -> None:
        """Each partition has its own segments, and so its own cut. No unread order is removed."""
        topics = dict.fromkeys(topic for own in self.applications for topic in own.topics)
        for topic in topics:
            for partition in topic.logs:
                readers = self._readers if topic is self._orders else []
                limit = min((reader.positions[partition] for reader in readers), default=None)
                cut_ms = self._choose_cut_ms(day, is_short=self._has(H.SHORT_RETENTION))
                topic.expire(partition, cut_ms, limit)

    def _choose_cut_ms(self, day: int, *, is_short: bool) -> int:
        if is_short or day == 0:
            return find_step_ms(day, self._rng.randint(MORNING, 4))
        return self._rng.choice([find_step_ms(day - 1, 3), *[find_copy_ms(day - 1)] * 2])
