"""Makes rows of the cluster's history, from `__cluster_metadata` or from what a fetch was told."""

from collections.abc import Callable, Iterable, Iterator
from operator import attrgetter

from pipeline.bronze.coverage.fetches.fetched_state import build_fetched_states
from pipeline.bronze.inputs.inventory import Plan
from pipeline.replay.cluster_history import ClusterHistory
from pipeline.wire.internal_topics.metadata_records import MIN_ISR, UNCLEAN_ELECTION
from schemas import cluster
from schemas.table import Table

Values = tuple[object, ...]


def list_rows(plan: Plan, table: Table) -> list[Values]:
    """Returns the rows of one of `cluster.TABLES`, with their values in the order of its columns."""
    histories = build_fetched_states(plan) | plan.histories
    return [(copy, *row) for copy, history in histories.items() for row in _ROWS[table](history)]


def _list_topics(history: ClusterHistory) -> Iterator[Values]:
    factors: dict[str, int] = {}
    for state in history.list_last_states():
        count = len(state.replicas)
        factors[state.topic_id] = min(count, factors.get(state.topic_id, count))
    min_isrs = history.resolve_setting(MIN_ISR)
    unclean = history.resolve_setting(UNCLEAN_ELECTION)
    for topic in history.topics:
        min_isr = min_isrs.get(topic.topic_id, "").removeprefix("+")
        yield (
            *topic,
            factors.get(topic.topic_id),
            int(min_isr) if min_isr.isdigit() and int(min_isr) < 2**31 else None,
            {"true": True, "false": False}.get(unclean.get(topic.topic_id, "").lower()),
            history.read_until_ms,
        )


_ROWS: dict[Table, Callable[[ClusterHistory], Iterable[Values]]] = {
    cluster.TOPIC: _list_topics,
    cluster.PARTITION: attrgetter("partitions"),
    cluster.BROKER: attrgetter("brokers"),
    cluster.PRODUCER_ID_BLOCK: attrgetter("producer_id_blocks"),
    cluster.SETTING: attrgetter("settings"),
}
