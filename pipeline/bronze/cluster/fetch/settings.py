"""Asks for the settings that docs/concepts/privacy.md lists. A fetch is complete without them."""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.messages import Configs, Refusal, Unreachable, UnsupportedRequest
from pipeline.model.text import format_count
from pipeline.wire.internal_topics.metadata_records import HARMLESS_SETTINGS, HARMLESS_VALUE

Settings = dict[str, str]
_TOPICS_PER_REQUEST = 500


class ClusterSettings(NamedTuple):
    """The values that are in effect, including defaults. `limits` says what is missing, and names no topic or host."""

    by_topic: dict[str, Settings]
    by_broker: dict[int, Settings]
    limits: list[str]
    inherited_by_topic: dict[str, list[str]]

    def may_be_compacted(self, topic: str) -> bool:
        return "compact" in self.by_topic.get(topic, {}).get("cleanup.policy", "compact").lower()


def read_settings(
    client: Client, topics: Sequence[str], brokers: Iterable[int] = ()
) -> ClusterSettings:
    def describe_broker(broker: int) -> dict[int, Configs | Refusal]:
        return {broker: client.describe_broker_configs(broker, HARMLESS_SETTINGS)}

    topic_answers: dict[str, Configs | str] = {}
    for start in range(0, len(topics), _TOPICS_PER_REQUEST):
        names = topics[start : start + _TOPICS_PER_REQUEST]
        describe = partial(client.describe_topic_configs, names, HARMLESS_SETTINGS)
        topic_answers |= _ask(describe, names, "the topic")
    broker_answers: dict[int, Configs | str] = {}
    for broker in brokers:
        broker_answers |= _ask(partial(describe_broker, broker), [broker], "the cluster")
    limits = [
        f"the settings of {format_count(count, noun)} were not read: {cause}"
        for noun, answers in (
            ("topic", topic_answers.values()),
            ("broker", broker_answers.values()),
        )
        for cause, count in Counter(answer for answer in answers if isinstance(answer, str)).items()
    ]
    inherited = {
        topic: sorted(answer.inherited & answer.values.keys())
        for topic, answer in topic_answers.items()
        if isinstance(answer, Configs) and answer.inherited is not None
    }
    return ClusterSettings(
        _select_read(topic_answers), _select_read(broker_answers), limits, inherited
    )


def _ask[Name: (str, int)](
    describe: Callable[[], Mapping[Name, Configs | Refusal]],
    names: Sequence[Name],
    resource: str,
) -> dict[Name, Configs | str]:
    """Returns for each name its settings, or why they are missing."""
    try:
        answers = describe()
    except Unreachable:
        return dict.fromkeys(names, "a broker did not answer")
    except UnsupportedRequest:
        return dict.fromkeys(names, "the cluster does not offer DescribeConfigs")
    results: dict[Name, Configs | str] = {}
    for name in names:
        answer = answers.get(name, Refusal("nothing", is_retriable=False))
        if not isinstance(answer, Refusal):
            harmless = {
                key: value
                for key, value in answer.values.items()
                if key in HARMLESS_SETTINGS and HARMLESS_VALUE.fullmatch(value.encode())
            }
            results[name] = answer._replace(values=harmless)
        elif answer.is_missing_right:
            results[name] = f"the permission DescribeConfigs on {resource} is missing"
        else:
            results[name] = f"the broker answered with the error {answer.name}"
    return results


def _select_read[Name: (str, int)](answers: Mapping[Name, Configs | str]) -> dict[Name, Settings]:
    return {name: answer.values for name, answer in answers.items() if not isinstance(answer, str)}
