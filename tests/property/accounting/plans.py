"""What a seed means: the kind of cluster, the applications of one system, their fault and their hardships."""

import random
from enum import StrEnum, auto
from typing import NamedTuple

MINUTES_BEFORE_COPY = (1437, 1200, 900, 600, 240, 15, 4, 3, 2)
"""The steps of a day. The first follows the previous copy within `max_delay`, and the last three precede the next."""
MORNING, EVENING, FIRST_YOUNG_STEP, LAST_STEP = 0, 5, 6, 8
SEEDS_PER_CLUSTER = 20


class Mode(NamedTuple):
    """What all systems of a cluster share."""

    is_running: bool
    is_incremental: bool
    has_metadata_log: bool
    transaction_version: int
    repeats_run_id: bool = False

    def __str__(self) -> str:
        words = ["running" if self.is_running else "stopped", f"v{self.transaction_version}"]
        words += ["incremental"] * self.is_incremental + ["metadata"] * self.has_metadata_log
        return "-".join(words + ["one_run_id"] * self.repeats_run_id)


MODES = (
    Mode(is_running=False, is_incremental=False, has_metadata_log=False, transaction_version=0),
    Mode(is_running=True, is_incremental=True, has_metadata_log=True, transaction_version=2),
    Mode(is_running=False, is_incremental=True, has_metadata_log=False, transaction_version=2),
    Mode(is_running=True, is_incremental=False, has_metadata_log=False, transaction_version=0),
    Mode(False, True, False, 0, repeats_run_id=True),
    Mode(is_running=False, is_incremental=False, has_metadata_log=True, transaction_version=2),
    Mode(is_running=True, is_incremental=True, has_metadata_log=False, transaction_version=0),
    Mode(is_running=False, is_incremental=True, has_metadata_log=True, transaction_version=0),
    Mode(is_running=True, is_incremental=False, has_metadata_log=True, transaction_version=2),
    Mode(True, False, True, 2, repeats_run_id=True),
)


class Style(StrEnum):
    """How an application works, and how it is declared."""

    OUTBOX = auto()
    ACKNOWLEDGEMENTS = auto()
    ACKNOWLEDGED_OFFSETS = auto()
    PLAIN_COMMITS = auto()
    TRANSACTIONAL_COMMITS = auto()
    TABLE_BY_ID = auto()
    TABLE_BY_OFFSET = auto()
    SPARK_JOB = auto()
    COUNT = auto()


PRODUCERS = (Style.OUTBOX, Style.ACKNOWLEDGEMENTS, Style.ACKNOWLEDGED_OFFSETS)
INTO_TOPIC = (Style.PLAIN_COMMITS, Style.TRANSACTIONAL_COMMITS)
INTO_TABLE = (Style.TABLE_BY_ID, Style.TABLE_BY_OFFSET, Style.SPARK_JOB)
PIPELINES = (*INTO_TOPIC, *INTO_TABLE)
READERS = (*PIPELINES, Style.COUNT)
_WRITE_TOPIC = (*PRODUCERS, *INTO_TOPIC, Style.COUNT)
_COMPARE_IDS = (*PRODUCERS, *INTO_TOPIC, Style.TABLE_BY_ID)


class Fault(StrEnum):
    NONE = auto()
    LOSS = auto()
    REPEAT = auto()
    STALL = auto()


class Hardship(StrEnum):
    """What makes the audit's work hard. The value says what happens, to the subject unless it names another."""

    RETENTION = "retention removes what the previous night has read"
    SHORT_RETENTION = "retention also removes what no night has read"
    QUIET_PARTITION = "retention removes the only record of an output partition"
    COMPACTED_INPUT = "the cleaner runs on the input"
    COMPACTED_OUTPUT = "the cleaner runs on the output"
    UNLISTED_CLEANING = "the cleaner leaves a hole before a marker, and no checkpoint"
    SHORT_TEST = "the system begins minutes before the first copy"
    FOREIGN_TRANSACTION = "another producer has a transaction open in the output during each copy"
    LATE_RELAY = "the relay misses the first rows"
    LATE_READER = "the application begins at the end of its input"
    OLD_ROWS = "the source has rows that are older than the topic"
    TIMES_AHEAD = "the source writes a local time in the east as UTC"
    TIMES_BEHIND = "the source writes a local time in the west as UTC"
    PACKED_TIMES = "the source is a table with times such as 20261118130640"
    STOPPED_EXPORT = "the source gets no more rows, while the producer goes on"
    REPEATED_IDS = "some events have the id of an earlier one"
    EARLIER_DRILL = "an earlier run of the producer has used the same ids"
    RECREATED_TABLE = "the table is dropped, and created again by the next write"
    MOVED_TABLE = "the table has another path each night"
    RELAY_REPEATS = "the producer is declared at_least_once, and repeats records"
    RENAMED_FILE = (
        "the file has another name each night, and a file of acknowledgements holds one day"
    )
    PURGED_OUTBOX = "the source deletes its old rows"
    EXPIRING_STALL = "records that have waited through a night are deleted, and then work goes on"
    DAMAGED_MARKER = "a marker in the output is damaged after the first night"
    OTHER_CASE = "some ids are in upper case on one side"
    NUMBER_IDS = "some ids are numbers such as 18.0 on both sides"
    SPACED_IDS = "some ids end with a space on both sides"
    DECIMAL_IDS = "ids such as 18.10 are text in the records, and decimals in the table"
    OTHER_WRITERS = "another producer writes to the output"
    FILTER = "the input has further events with the same ids, which `where` excludes"
    BACKLOG = "the application is behind during each copy, but moves"
    BUFFERED_OUTPUT = "the last output of a day follows its commit, and the copy"
    REPAIR = "the fault is repaired on the next day"


H = Hardship
_STYLES = {
    H.QUIET_PARTITION: _WRITE_TOPIC,
    H.COMPACTED_INPUT: READERS,
    H.COMPACTED_OUTPUT: _WRITE_TOPIC,
    H.UNLISTED_CLEANING: (Style.ACKNOWLEDGEMENTS,),
    H.FOREIGN_TRANSACTION: _WRITE_TOPIC,
    H.LATE_RELAY: (Style.OUTBOX,),
    H.LATE_READER: READERS,
    H.OLD_ROWS: (Style.OUTBOX, Style.ACKNOWLEDGEMENTS),
    H.TIMES_AHEAD: (Style.OUTBOX, Style.ACKNOWLEDGEMENTS),
    H.TIMES_BEHIND: (Style.OUTBOX, Style.ACKNOWLEDGEMENTS),
    H.PACKED_TIMES: (Style.OUTBOX,),
    H.STOPPED_EXPORT: PRODUCERS,
    H.REPEATED_IDS: (Style.ACKNOWLEDGED_OFFSETS, *INTO_TOPIC, Style.TABLE_BY_ID),
    H.EARLIER_DRILL: (Style.ACKNOWLEDGED_OFFSETS,),
    H.RECREATED_TABLE: INTO_TABLE,
    H.MOVED_TABLE: INTO_TABLE,
    H.RELAY_REPEATS: PIPELINES,
    H.RENAMED_FILE: PRODUCERS,
    H.PURGED_OUTBOX: PRODUCERS,
    H.EXPIRING_STALL: (Style.OUTBOX, *PIPELINES),
    H.DAMAGED_MARKER: (*PRODUCERS, Style.TRANSACTIONAL_COMMITS, Style.COUNT),
    H.OTHER_CASE: _COMPARE_IDS,
    H.NUMBER_IDS: _COMPARE_IDS,
    H.SPACED_IDS: _COMPARE_IDS,
    H.DECIMAL_IDS: (Style.TABLE_BY_ID,),
    H.OTHER_WRITERS: (*PRODUCERS, Style.COUNT),
    H.FILTER: PIPELINES,
    H.BACKLOG: (Style.OUTBOX, *READERS),
    H.BUFFERED_OUTPUT: (Style.PLAIN_COMMITS, Style.TABLE_BY_ID, Style.TABLE_BY_OFFSET),
    H.REPAIR: (*PRODUCERS, *PIPELINES),
}
"""The subjects that can meet a hardship. All can meet the others."""
_EXCLUSIVE = (
    {H.RETENTION, H.SHORT_RETENTION},
    {H.TIMES_AHEAD, H.TIMES_BEHIND, H.PACKED_TIMES, H.OLD_ROWS},
    {H.OTHER_CASE, H.NUMBER_IDS, H.SPACED_IDS, H.DECIMAL_IDS},
    {H.SHORT_TEST, H.LATE_RELAY, H.LATE_READER, H.EXPIRING_STALL, H.STOPPED_EXPORT},
    {H.SHORT_TEST, H.QUIET_PARTITION},
    {H.STOPPED_EXPORT, H.PURGED_OUTBOX, H.RENAMED_FILE},
    {H.STOPPED_EXPORT, H.OLD_ROWS},
    {H.STOPPED_EXPORT, H.BACKLOG, H.TIMES_BEHIND},
    {H.STOPPED_EXPORT, H.REPAIR, H.REPEATED_IDS, H.EXPIRING_STALL},
    {H.RELAY_REPEATS, H.REPEATED_IDS, H.FILTER},
    {H.RECREATED_TABLE, H.MOVED_TABLE},
    {H.PACKED_TIMES, H.RENAMED_FILE},
    {H.UNLISTED_CLEANING, H.COMPACTED_OUTPUT},
    {H.LATE_RELAY, H.DAMAGED_MARKER},
    {H.REPEATED_IDS, H.DAMAGED_MARKER},
)
"""A system has at most one hardship of each set."""


class Plan(NamedTuple):
    """One system: a producer writes orders, and each other application reads them.

    Attributes:
        styles: The declared applications. The first is the subject, which has the fault. Without a declared producer,
            the orders come from one that has no fault.
        fault_size: How many records of its step a loss or a repeat affects.
        has_transactional_orders: Such a producer loses its sends in an aborted transaction.
    """

    seed: int
    mode: Mode
    styles: tuple[Style, ...]
    hardships: frozenset[Hardship]
    fault: Fault
    fault_day: int
    fault_step: int
    fault_size: int
    has_transactional_orders: bool

    def __str__(self) -> str:
        fault = f"fault: {self.fault}"
        if self.fault is not Fault.NONE:
            minutes = MINUTES_BEFORE_COPY[self.fault_step]
            fault += f", {minutes} minutes before the copy of night {self.fault_day + 1}"
        orders = "transactional" if self.has_transactional_orders else "plain"
        lines = [
            f"seed {self.seed} ({self.mode}): {', '.join(self.styles)}; {orders} orders; {fault}"
        ]
        return "\n".join(lines + [f"  {own.name}: {own}" for own in sorted(self.hardships)])


def draw_plan(seed: int) -> Plan:
    """Neighbouring seeds have the same mode, so that they can share their audits."""
    rng = random.Random(seed)
    subject = rng.choice([*Style, Style.OUTBOX, *INTO_TOPIC])
    hardships = _draw_hardships(rng, subject)
    fault = _draw_fault(rng, subject, hardships)
    day, step = _draw_moment(rng, hardships, fault)
    is_transactional = rng.random() < 0.3
    if subject in PRODUCERS and hardships & {H.DAMAGED_MARKER, H.UNLISTED_CLEANING}:
        is_transactional = True
    elif subject in PRODUCERS and hardships & {H.LATE_RELAY, H.REPEATED_IDS}:
        is_transactional = False
    return Plan(
        seed=seed,
        mode=MODES[seed // SEEDS_PER_CLUSTER % len(MODES)],
        styles=(subject, *_draw_neighbours(rng, subject, hardships, fault)),
        hardships=hardships,
        fault=fault,
        fault_day=day,
        fault_step=step,
        fault_size=rng.choice([1, 3, 4, 4]),
        has_transactional_orders=is_transactional,
    )


def _draw_hardships(rng: random.Random, subject: Style) -> frozenset[Hardship]:
    possible = [hardship for hardship in Hardship if subject in _STYLES.get(hardship, Style)]
    drawn = rng.sample(possible, rng.randint(1, 4)) + [H.RETENTION] * (rng.random() < 0.25)
    chosen: set[Hardship] = set()
    for hardship in drawn:
        if not any(hardship in rivals and rivals & chosen for rivals in _EXCLUSIVE):
            chosen.add(hardship)
    return frozenset(chosen)


def _draw_fault(rng: random.Random, subject: Style, hardships: frozenset[Hardship]) -> Fault:
    if H.EXPIRING_STALL in hardships:
        return Fault.STALL
    # Rows with one id are one send, so two of them are right only if the second never arrives.
    if H.LATE_RELAY in hardships or (H.REPEATED_IDS in hardships and subject in PRODUCERS):
        return Fault.LOSS
    can_stall = subject in (Style.OUTBOX, *PIPELINES)
    can_stall &= hardships.isdisjoint({H.SHORT_TEST, H.STOPPED_EXPORT})
    if H.REPAIR in hardships:
        return rng.choices([Fault.LOSS, Fault.STALL], [3, can_stall])[0]
    return rng.choices(list(Fault), [4, 5, 1, can_stall])[0]


def _draw_moment(
    rng: random.Random, hardships: frozenset[Hardship], fault: Fault
) -> tuple[int, int]:
    """Returns the day and the step of the fault. It prefers those at which a hardship can hide it."""
    day = rng.choice([0, 0, 0, 1, 1, 2])
    if hardships & {H.EXPIRING_STALL, H.DAMAGED_MARKER, H.REPAIR, H.RENAMED_FILE}:
        day = 0
    if H.SHORT_TEST in hardships:
        return 0, FIRST_YOUNG_STEP + 1
    if H.LATE_RELAY in hardships:
        return 0, MORNING
    if fault is Fault.STALL:
        return day, rng.choice([3, 4])
    if hardships & {H.FOREIGN_TRANSACTION, H.TIMES_AHEAD}:
        return day, EVENING
    return day, rng.choice([2, 3, 3, 4, 4, EVENING, FIRST_YOUNG_STEP + 1])


def _draw_neighbours(
    rng: random.Random, subject: Style, hardships: frozenset[Hardship], fault: Fault
) -> list[Style]:
    """Each declaration costs Spark jobs in each night, so most systems have few."""
    kinds = {PRODUCERS: 0.1, INTO_TOPIC: 0.2, INTO_TABLE: 0.05, (Style.COUNT,): 0.2}
    if H.RELAY_REPEATS in hardships:
        kinds[PRODUCERS] = 1
    if hardships & {H.REPEATED_IDS, H.FILTER}:
        kinds[PRODUCERS] = 0
    has_repeated_orders = fault is Fault.REPEAT and subject in PRODUCERS
    if has_repeated_orders or hardships & {H.RELAY_REPEATS, H.FILTER}:
        kinds[(Style.COUNT,)] = 0
    return [
        rng.choice(styles)
        for styles, share in kinds.items()
        if subject not in styles and rng.random() < share
    ]
