"""Asks for the committed offsets of groups, without any permission on `__consumer_offsets`.

FindCoordinator can create that topic. So every broker is asked, and all but the coordinator refuse.
"""

import time
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import repeat

from pipeline.bronze.cluster.client import Answers, Client
from pipeline.bronze.cluster.messages import Refusal
from pipeline.bronze.cluster.visit.groups import GROUPS_PER_REQUEST
from pipeline.bronze.cluster.visit.requests import Requests, VisitObstacle, explain_refusal
from pipeline.bronze.inputs.group_positions import GroupPosition
from pipeline.model.attempts import pace_attempts

PATIENCE_S = 10.0
_PAUSE_S = 0.07
"""This is no divisor of the usual commit intervals, so the attempts do not keep meeting a commit."""
_THREADS = 16
_UNSTABLE = "UNSTABLE_OFFSET_COMMIT"
_HAS_NO_OFFSET = ("GROUP_ID_NOT_FOUND", "UNKNOWN_TOPIC_OR_PARTITION")
_NO_COORDINATOR = VisitObstacle("no broker answered as its coordinator")
_Reply = Answers[int] | Refusal


def list_visible_groups(client: Client, brokers: Collection[int]) -> set[str]:
    """Returns the groups that the user may describe, on the brokers that answer."""
    with ThreadPoolExecutor(_THREADS) as pool:
        answers = Requests(client, pool).ask_brokers(brokers, client.list_groups)
    return {
        group
        for groups in answers.values()
        if not isinstance(groups, Refusal | VisitObstacle)
        for group in groups
    }


def ask_positions(
    client: Client,
    brokers: Collection[int],
    groups: Collection[str],
    is_awaited: Callable[[str], bool] = lambda topic: True,
) -> dict[str, GroupPosition]:
    """Asks until each partition has had a stable offset once. Unstable offsets count only in the awaited topics."""
    inquiries = {group: _Inquiry(is_awaited) for group in sorted(groups)}
    pending = list(inquiries)
    with ThreadPoolExecutor(_THREADS) as pool:
        requests = Requests(client, pool)
        for _ in pace_attempts(repeat(_PAUSE_S), PATIENCE_S):
            for start in range(0, len(pending), GROUPS_PER_REQUEST):
                names = pending[start : start + GROUPS_PER_REQUEST]
                _ask_once(requests, brokers, {name: inquiries[name] for name in names})
            pending = [group for group in pending if not inquiries[group].is_finished]
            if not pending:
                break
    asked_ms = time.time_ns() // 1_000_000
    return {group: inquiry.to_position(asked_ms) for group, inquiry in inquiries.items()}


def _ask_once(
    requests: Requests, brokers: Collection[int], inquiries: Mapping[str, _Inquiry]
) -> None:
    by_broker = requests.ask_brokers(
        brokers,
        lambda broker: requests.client.fetch_group_offsets(broker, dict.fromkeys(inquiries)),
    )
    answers = [answer for answer in by_broker.values() if not isinstance(answer, VisitObstacle)]
    is_unsupported = all(
        isinstance(answer, VisitObstacle) and not answer.may_pass for answer in by_broker.values()
    )
    for group, inquiry in inquiries.items():
        if is_unsupported:
            inquiry.add(VisitObstacle("that needs Kafka 2.5 or newer", may_pass=False))
        else:
            inquiry.add(_choose_reply([answer[group] for answer in answers if group in answer]))


def _choose_reply(replies: Sequence[_Reply]) -> Answers[int] | VisitObstacle:
    """Returns the answer of the coordinator. A former one may answer too, until it learns of its successor."""
    answers = [reply for reply in replies if not isinstance(reply, Refusal)]
    if any(answer != answers[0] for answer in answers):
        return VisitObstacle("several brokers answered as its coordinator")
    if answers:
        return answers[0]
    for reply in replies:
        if isinstance(reply, Refusal) and reply.name in _HAS_NO_OFFSET:
            return {}
        if isinstance(reply, Refusal) and reply.name != "NOT_COORDINATOR":
            return explain_refusal(reply, "Describe on the group")
    return _NO_COORDINATOR


class _Inquiry:
    """The attempts for one group. A busy group may never have all its offsets stable at once."""

    def __init__(self, is_awaited: Callable[[str], bool]) -> None:
        self._is_awaited = is_awaited
        self._offsets: Answers[int] = {}
        self._obstacle: VisitObstacle | None = None

    @property
    def is_finished(self) -> bool:
        if self._obstacle:
            return not self._obstacle.may_pass
        return all(isinstance(offset, int) for offset in self._offsets.values())

    def add(self, answer: Answers[int] | VisitObstacle) -> None:
        if isinstance(answer, VisitObstacle):
            self._obstacle = answer
            return
        self._obstacle = None
        earlier = self._offsets
        self._offsets = {}
        for key, offset in answer.items():
            if isinstance(offset, int):
                self._offsets[key] = offset
            elif not self._is_awaited(key.topic) or offset.name in _HAS_NO_OFFSET:
                continue
            elif offset.name == _UNSTABLE:
                self._offsets[key] = earlier.get(key, offset)
            else:
                self._obstacle = explain_refusal(offset, "Describe on its topics")

    def to_position(self, asked_ms: int) -> GroupPosition:
        if self._obstacle:
            return GroupPosition(asked_ms=asked_ms, failure=self._obstacle.cause)
        offsets: dict[str, dict[int, int]] = defaultdict(dict)
        unstable = defaultdict(list)
        for key, offset in sorted(self._offsets.items()):
            if isinstance(offset, Refusal):
                unstable[key.topic].append(key.partition)
            elif offset >= 0:
                offsets[key.topic][key.partition] = offset
        return GroupPosition(asked_ms=asked_ms, offsets=dict(offsets), unstable=dict(unstable))
