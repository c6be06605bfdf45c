"""Which application a transactional id belongs to.

An id belongs to the group whose offsets it commits (`ApplicationIndex`). Its name is only a hint for the other ids.

Frameworks make ids by rule. Kafka Streams: `<application.id>-<task>` under exactly_once (v1; Kafka: `StreamsProducer`),
`<application.id>-<process uuid>-<thread>` under exactly_once_v2. Kafka Connect: `connect-cluster-<group.id>` of a
worker, `<group.id>-<connector>-<task>` of a source task (KIP-618); the latter is recognised by its worker's id.
Flink: `<prefix>-<subtask>-<checkpoint>` (KafkaSink), `<task>-<32 hex digits>-<number>` (FlinkKafkaProducer).

Anybody can choose such an id, so its form alone gives only a guess.

Tests: `tests/replay/test_application.py`.
"""

import re
from collections import defaultdict
from collections.abc import Iterable
from enum import StrEnum
from functools import lru_cache
from typing import NamedTuple

from schemas.codes import GroupProtocol, Ownership


class Framework(StrEnum):
    """What makes transactional ids by rule. The values are the names that reports print."""

    NONE = ""
    FLINK = "Flink"
    STREAMS_V1 = "Kafka Streams v1"
    STREAMS_V2 = "Kafka Streams v2"
    CONNECT_WORKER = "Connect worker"
    CONNECT_SOURCE = "Connect source"

    @property
    def is_streams(self) -> bool:
        return self in (Framework.STREAMS_V1, Framework.STREAMS_V2)


FLINK_SINK_ID = re.compile(r"(?P<application>.+)-\d+-\d+")
_CONNECT_WORKER = "connect-cluster-"
_UUID = r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}"
_RULES = (
    (Framework.STREAMS_V2, re.compile(rf"(?P<application>.+)-{_UUID}-\d+")),
    (Framework.STREAMS_V1, re.compile(r"(?P<application>.+?)-(?:\w+__)?\d+_\d+")),
    (Framework.CONNECT_WORKER, re.compile(rf"{_CONNECT_WORKER}(?P<application>.+)")),
    (Framework.FLINK, re.compile(r"(?P<application>.+)-[0-9a-f]{32}-\d+")),
    (Framework.FLINK, FLINK_SINK_ID),
    (Framework.NONE, re.compile(rf"(?P<application>.+?)[-_.]{_UUID}(?:[-_.]\d+)?")),
    (Framework.NONE, re.compile(r"(?P<application>.+?)[-_.]\d+")),
)


class IdentifiedApplication(NamedTuple):
    """An application. If an id has no group and follows no rule, the name is the whole id.

    Attributes:
        is_guess: Only the form of the id suggests the framework.
        group_ids: The groups whose offsets the id commits in its transactions.
        sends_offsets: The id, or an id of the same form, commits offsets. A Flink sink never does that.
    """

    name: str
    framework: Framework = Framework.NONE
    is_guess: bool = True
    group_ids: tuple[str, ...] = ()
    sends_offsets: bool = False

    def __str__(self) -> str:
        if self.framework and self.is_guess:
            return f"{self.name} (looks like {self.framework}, a guess)"
        return f"{self.name} ({self.framework})" if self.framework else self.name


class Committer(NamedTuple):
    """A transactional id that commits offsets of a group, with the owner columns of such a commit."""

    transactional_id: str | None
    group_id: str
    ownership: str | None = None
    owner_process_id: str | None = None
    group_protocol: str | None = None

    @property
    def is_streams(self) -> bool | None:
        """What the group's members show. Only the assignor of Kafka Streams gives a member a process id."""
        if self.owner_process_id or self.group_protocol == GroupProtocol.STREAMS:
            return True
        if self.ownership == Ownership.OWNED or self.group_protocol == GroupProtocol.CONSUMER:
            return False
        return None


COMMITTER_AGGREGATES = """min(transactional_id) AS transactional_id, min(ownership) AS ownership,
    max(owner_process_id) AS owner_process_id, max(group_protocol) AS group_protocol"""
"""SQL that reduces commits to one `Committer`. `owned` is the lowest ownership, and `streams` the highest protocol."""


class ApplicationIndex:
    """The applications of one copy. Detectors, reports and answers all ask this class. Tasks may use it too.

    See `identify_application` for the pattern and the groups of Kafka Connect.
    """

    def __init__(
        self,
        committers: Iterable[Committer],
        pattern: str | None = None,
        connect_groups: frozenset[str] = frozenset(),
    ) -> None:
        self._pattern = pattern
        self._connect_groups = connect_groups
        self._groups_by_id: dict[str, set[str]] = defaultdict(set)
        self._groups_by_guess: dict[IdentifiedApplication, set[str]] = defaultdict(set)
        self._is_streams: dict[str, bool] = {}
        for committer in committers:
            if committer.is_streams is not None and not self._is_streams.get(committer.group_id):
                self._is_streams[committer.group_id] = committer.is_streams
            if (name := committer.transactional_id) is not None:
                self._groups_by_id[name].add(committer.group_id)
                self._groups_by_guess[self.guess(name)].add(committer.group_id)
        self._first_by_guess = {
            guess: min(groups) for guess, groups in self._groups_by_guess.items()
        }

    def guess(self, transactional_id: str) -> IdentifiedApplication:
        """Returns what the form of an id suggests."""
        return identify_application(transactional_id, self._pattern, self._connect_groups)

    def find(self, transactional_id: str) -> IdentifiedApplication:
        """Returns the application of an id. The configured pattern still decides its name.

        An id may have failed before its first commit, or its commits may be compacted. If ids of the same form commit
        offsets, their group says which framework it is not. That does not make it an id of the group.
        """
        guess = self.guess(transactional_id)
        own = tuple(sorted(self._groups_by_id.get(transactional_id, ())))
        groups = own or self._groups_by_guess.get(guess)
        if not groups:
            return guess
        first = own[0] if own else self._first_by_guess[guess]
        group = guess.name if guess.name in groups else first
        is_streams = self._is_streams.get(group)
        if guess.framework.is_streams and guess.name == group and is_streams is not False:
            # Kafka Streams chooses its ids itself, so all its ids have this form.
            own = (group,) if is_streams else own
            return IdentifiedApplication(
                group, guess.framework, not is_streams, own, sends_offsets=True
            )
        span = locate_application(transactional_id, self._pattern)
        is_configured = span is not None and span[2]
        name = group if own and not is_configured else guess.name
        return IdentifiedApplication(name, group_ids=own, sends_offsets=True)


@lru_cache(maxsize=65_536)
def identify_application(
    transactional_id: str,
    pattern: str | None = None,
    connect_groups: frozenset[str] = frozenset(),
) -> IdentifiedApplication:
    """Guesses the application of an id from its form.

    The configured pattern has a group `application` and is tried first. The groups come from `find_connect_groups`.
    """
    span = _match_rules(transactional_id, pattern)
    start, end, framework = span or (0, len(transactional_id), Framework.NONE)
    connector, _, task = transactional_id.rpartition("-")
    is_task = task.isdecimal() and any(
        connector.startswith(f"{group}-") for group in connect_groups
    )
    if is_task and framework is not None:
        return IdentifiedApplication(connector, Framework.CONNECT_SOURCE, is_guess=False)
    return IdentifiedApplication(transactional_id[start:end], framework or Framework.NONE)


def _match_rules(
    transactional_id: str, pattern: str | None
) -> tuple[int, int, Framework | None] | None:
    """Returns the span of the application in an id, and the framework. That is None for the configured pattern."""
    rules = _RULES if pattern is None else ((None, re.compile(pattern)), *_RULES)
    for framework, rule in rules:
        match = rule.fullmatch(transactional_id)
        if match is not None and match["application"]:
            return *match.span("application"), framework
    return None


def find_connect_groups(transactional_ids: Iterable[str]) -> frozenset[str]:
    """Returns the `group.id` of each Connect cluster whose leader's id is among these."""
    workers = (name for name in transactional_ids if name.startswith(_CONNECT_WORKER))
    return frozenset(name.removeprefix(_CONNECT_WORKER) for name in workers)


def application_name(
    transactional_id: str, pattern: str | None = None, *, marks_guess: bool = False
) -> str:
    """Returns the application of an id with its framework, or an empty text if the id shows none."""
    recognised = identify_application(transactional_id, pattern)
    return (
        ""
        if recognised.name == transactional_id
        else str(recognised._replace(is_guess=marks_guess))
    )


def locate_application(transactional_id: str, pattern: str | None) -> tuple[int, int, bool] | None:
    """Returns the span of the application in an id, if any, and whether the configured pattern matched."""
    span = _match_rules(transactional_id, pattern)
    return None if span is None else (span[0], span[1], span[2] is None)


def has_repartition_name(application_id: str, topic: str) -> bool:
    """Whether Kafka Streams would give this name to a repartition topic of the application."""
    return topic.startswith(f"{application_id}-") and topic.endswith("-repartition")
