"""What a seed decides about a trial."""

import random
from enum import StrEnum, auto
from typing import NamedTuple

OLD_VERSION, NEW_VERSION = "3.9.1", "4.3.1"
HEALTHY_DAYS = 3


class Operation(StrEnum):
    RESTART_BROKER = auto()
    KILL_BROKER = auto()
    KILL_CLIENTS = auto()
    UPGRADE = auto()
    REASSIGN = auto()
    ADD_PARTITIONS = auto()


class Day(NamedTuple):
    """If `is_compacted`, the cleaner works on the internal topics, and removes records that no night has read."""

    operations: list[Operation]
    is_compacted: bool


class Schedule(NamedTuple):
    """The healthy days, the day of the damage, and a day on which the cleaner removes its evidence.

    Attributes:
        client_version: Only the new clients change to transaction version 2 after the upgrade.
    """

    days: list[Day]
    client_version: str
    fetches_all_replicas: bool


def plan_trial(seed: int) -> Schedule:
    """Four consecutive seeds have each version of the clients with and without compaction on the day of the damage."""
    chance = random.Random(seed)
    operations = chance.sample(list(Operation), len(Operation))
    compactions = chance.sample([True, False, chance.random() < 0.5], HEALTHY_DAYS)
    healthy = map(Day, (operations[:1], operations[1:4], operations[4:]), compactions)
    return Schedule(
        days=[*healthy, Day([], is_compacted=seed % 4 >= 2), Day([], is_compacted=True)],
        client_version=NEW_VERSION if seed % 2 else OLD_VERSION,
        fetches_all_replicas=chance.random() < 0.3,
    )
