"""Asks the group coordinators which offsets they serve. The detector `served_offset` compares them with the log.

For each partition of `__consumer_offsets`, a fetch goes through these steps:

    high watermark -> first answers -> pause -> second answers -> log end -> read the logs -> last answers

The requests for both ends carry the same leader epoch, so a coordinator that has moved refuses one of them. The last
answers show which groups have committed while the logs were read. The cleaner may have removed their earlier commits.
"""

import time
from collections.abc import Callable, Collection, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import count

from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.messages import (
    LATEST,
    EpochOffset,
    Metadata,
    PartitionInfo,
    Refusal,
    Resource,
    TopicPartition,
    Unreachable,
    UnsupportedRequest,
)
from pipeline.bronze.cluster.visit.groups import GROUPS_PER_REQUEST, UNUSED_GROUP
from pipeline.bronze.cluster.visit.requests import Requests
from pipeline.bronze.inputs.served_offsets import (
    NO_OFFSET,
    CoordinatorAnswers,
    GroupAnswers,
    OffsetAnswers,
)
from pipeline.model.attempts import pace_attempts
from pipeline.model.grouping import group_rows
from pipeline.wire.log_dir import partition_for
from schemas.codes import OFFSETS_TOPIC

PAUSE_S = 0.5
MOST_ROUND_S = 60
"""The groups that a broker has not been asked for by then stay unanswered."""
_REPLICATION_PAUSES_S = (0.02, 0.1, 0.4, 1)
_Round = dict[str, dict[TopicPartition, int | None]]
"""The groups that got no error in one round of requests."""


class ServedOffsets:
    """Collects the answers of all brokers. What is not answered is left out, and the audit lists it as not checked."""

    def __init__(self, client: Client, metadata: Metadata, topics: Collection[str]) -> None:
        self._client = client
        logs = [log for log in metadata.partitions.values() if log.topic == OFFSETS_TOPIC]
        leaders = {log.leader for log in logs if log.leader is not None and log.topic in topics}
        self._brokers = {leader: _Broker(client, leader, logs, topics) for leader in leaders}
        self._sees_all_groups = False

    def ask_before_reading(self) -> None:
        """Has to return before the fetch notes the ends of the logs."""
        if self._brokers:
            self._sees_all_groups = _may_describe_cluster(self._client)
            self._ask_all(_Broker.ask_twice)

    def ask_after_reading(self) -> None:
        self._ask_all(_Broker.ask_last)

    def note(self, broker: int, read_anew: Collection[int]) -> dict[int, CoordinatorAnswers]:
        """Returns the answers of a broker. `read_anew` are partitions of `__consumer_offsets`."""
        if broker not in self._brokers:
            return {}
        return self._brokers[broker].note(read_anew, sees_all_groups=self._sees_all_groups)

    def _ask_all(self, ask: Callable[[_Broker], None]) -> None:
        with ThreadPoolExecutor(len(self._brokers) or 1) as pool:
            requests = Requests(self._client, pool)
            requests.ask_brokers(self._brokers, lambda broker: ask(self._brokers[broker]))


def _may_describe_cluster(client: Client) -> bool:
    """With this permission, ListGroups leaves out no group. Only DescribeAcls says if it is missing."""
    try:
        answer = client.list_acl_patterns(Resource.TRANSACTIONAL_ID)
    except Unreachable, UnsupportedRequest:
        return False
    return not isinstance(answer, Refusal) or answer.name == "SECURITY_DISABLED"


def _name_unused_group(partition: int, partition_count: int) -> str:
    names = (f"{UNUSED_GROUP}-{number}" for number in count())
    return next(name for name in names if partition_for(name, partition_count) == partition)


class _Broker:
    """The coordinators of one broker. Numbers stand for their partitions of `__consumer_offsets`."""

    def __init__(
        self,
        client: Client,
        broker: int,
        all_logs: Sequence[PartitionInfo],
        topics: Collection[str],
    ) -> None:
        self._client = client
        self._broker = broker
        self._topics = topics
        self._log_count = len(all_logs)
        self._logs = {log.partition: log for log in all_logs if log.leader == broker}
        self._ends_before: dict[int, int] = {}
        self._ends_after: dict[int, int] = {}
        self._groups: set[str] = set()
        self._fully_listed: set[int] = set()
        self._first: _Round = {}
        self._second: _Round = {}
        self._last: _Round = {}

    def ask_twice(self) -> None:
        self._ends_before = self._list_ends(is_replicated=True)
        if not any(self._ends_before.values()):
            return
        self._fully_listed = self._find_loaded()
        self._list_groups()
        self._first = self._ask(self._groups)
        time.sleep(PAUSE_S)
        self._list_groups()
        self._second = self._ask(self._first)
        self._fully_listed &= self._find_loaded()
        self._ends_after = self._list_ends(is_replicated=False)
        self._await_replication()

    def ask_last(self) -> None:
        self._last = self._ask(self._second)

    def note(
        self, read_anew: Collection[int], *, sees_all_groups: bool
    ) -> dict[int, CoordinatorAnswers]:
        by_log = group_rows(sorted(self._groups), lambda name: partition_for(name, self._log_count))
        # Brokers keep the old count if partitions were added to the topic. Then a name does not tell its partition.
        are_groups_in_place = by_log.keys() <= self._logs.keys()
        may_have_all_groups = sees_all_groups and are_groups_in_place
        return {
            number: CoordinatorAnswers(
                leader_epoch=self._logs[number].leader_epoch,
                end_before=self._ends_before[number],
                end_after=self._ends_after[number],
                groups={
                    group: self._join_rounds(group)
                    for group in by_log[number]
                    if group in self._second
                },
                unanswered_groups=[group for group in by_log[number] if group not in self._second],
                has_all_groups=may_have_all_groups and number in self._fully_listed,
                is_log_read_anew=number in read_anew,
            )
            for number in sorted(self._ends_before.keys() & self._ends_after.keys())
        }

    def _join_rounds(self, group: str) -> GroupAnswers:
        first = self._first[group]
        second = self._second[group]
        last = self._last.get(group)
        answers: GroupAnswers = {}
        for key in sorted({*first, *second, *(last or ())}):
            answers.setdefault(key.topic, {})[key.partition] = OffsetAnswers(
                first.get(key, NO_OFFSET),
                second.get(key, NO_OFFSET),
                None if last is None else last.get(key, NO_OFFSET),
            )
        return answers

    def _find_loaded(self) -> set[int]:
        """A new leader lists no groups until it begins to load them. But it refuses a request for any group."""
        numbers = {_name_unused_group(number, self._log_count): number for number in self._logs}
        return {numbers[group] for group in self._ask(numbers).keys() & numbers}

    def _list_groups(self) -> None:
        groups = self._client.list_groups(self._broker)
        if isinstance(groups, Refusal):
            self._fully_listed.clear()
        else:
            self._groups.update(groups)

    def _ask(self, groups: Iterable[str]) -> _Round:
        names = sorted(groups)
        deadline = time.monotonic() + MOST_ROUND_S
        answers: _Round = {}
        for start in range(0, len(names), GROUPS_PER_REQUEST):
            if time.monotonic() > deadline:
                break
            batch = dict.fromkeys(names[start : start + GROUPS_PER_REQUEST])
            for group, offsets in self._client.fetch_group_offsets(self._broker, batch).items():
                if not isinstance(offsets, Refusal):
                    answers[group] = {
                        key: None if isinstance(offset, Refusal) else max(offset, NO_OFFSET)
                        for key, offset in offsets.items()
                        if key.topic in self._topics
                    }
        return answers

    def _list_ends(self, *, is_replicated: bool) -> dict[int, int]:
        """Returns the high watermarks, or else the log end offsets."""
        answers = self._client.list_offsets(
            self._broker, self._logs.values(), LATEST, any_replica=not is_replicated
        )
        return {
            key.partition: end.offset
            for key, end in answers.items()
            if isinstance(end, EpochOffset)
        }

    def _await_replication(self) -> None:
        """The fetch reads up to the high watermark, and the answers are of use only if it gets to their log end."""
        for _ in pace_attempts(_REPLICATION_PAUSES_S):
            replicated = self._list_ends(is_replicated=True)
            if all(end >= self._ends_after.get(number, 0) for number, end in replicated.items()):
                return
