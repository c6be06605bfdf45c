"""Which application a transactional id belongs to.

Frameworks make ids by rule. Kafka Streams: `<application.id>-<task>` under exactly_once (v1; Kafka: `StreamsProducer`),
`<application.id>-<process uuid>-<thread>` under exactly_once_v2. Kafka Connect: `connect-cluster-<group.id>` of a
worker, `<group.id>-<connector>-<task>` of a source task (KIP-618); the latter is recognised by its worker's id.
Flink: `<prefix>-<subtask>-<checkpoint>` (KafkaSink), `<task>-<32 hex digits>-<number>` (FlinkKafkaProducer).

Anybody can choose such an id, so its form alone gives only a guess.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from enum import StrEnum
from functools import lru_cache
from typing import NamedTuple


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


class Application(NamedTuple):
    """An application. If an id follows no rule, the name is the whole id and the framework is empty."""

    name: str
    framework: Framework = Framework.NONE
    is_guess: bool = True

    def __str__(self) -> str:
        if self.framework and self.is_guess:
            return f"{self.name} (looks like {self.framework}, a guess)"
        return f"{self.name} ({self.framework})" if self.framework else self.name


@lru_cache(maxsize=65_536)
def identify_application(
    transactional_id: str,
    pattern: str | None = None,
    connect_groups: frozenset[str] = frozenset(),
    offset_senders: frozenset[str] = frozenset(),
) -> Application:
    """Recognises the application of an id.

    The configured pattern has a group `application` and is tried first. The groups come from `find_connect_groups`.
    `offset_senders` are applications whose transactions commit offsets of the group of their name, as Streams does.
    """
    span = _match_rules(transactional_id, pattern)
    start, end, framework = span or (0, len(transactional_id), Framework.NONE)
    connector, _, task = transactional_id.rpartition("-")
    is_task = task.isdecimal() and any(
        connector.startswith(f"{group}-") for group in connect_groups
    )
    if is_task and framework is not None:
        return Application(connector, Framework.CONNECT_SOURCE, is_guess=False)
    name, framework = transactional_id[start:end], framework or Framework.NONE
    return Application(
        name, framework, is_guess=not (framework.is_streams and name in offset_senders)
    )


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
