"""Answers what `__cluster_metadata` or a fetch shows about the durability of the topics that transactions use."""

from collections import defaultdict
from collections.abc import Callable, Collection
from typing import Literal

from pipeline.bronze.coverage.fetches.fetched_state import NO_OFFSET
from pipeline.model.advice import ACL_WARNING
from pipeline.report.figures.facts import ReportTables
from pipeline.report.words import Row, format_utc, join_some
from pipeline.wire.internal_topics.metadata_records import MIN_ISR, UNCLEAN_ELECTION
from schemas import cluster
from schemas.codes import METADATA_TOPIC

State = Literal["good", "look", "unknown"]


class TopicHealth:
    """The topics as the newest copy has them at the end of its metadata log, or when it was fetched."""

    def __init__(self, tables: ReportTables) -> None:
        rows = tables.read(cluster.TOPIC).to_pylist()
        self._until_ms = max((row["read_until_ms"] for row in rows), default=None)
        self.topics: dict[str, Row] = {
            row["topic"]: row
            for row in rows
            if row["read_until_ms"] == self._until_ms and row["deleted_ms"] is None
        }
        self._is_fetched = any(row["offset"] == NO_OFFSET for row in self.topics.values())

    def check_replication(self, names: Collection[str]) -> tuple[State, str]:
        risk = "If a topic has one replica and its disk fails, committed records are lost."
        return self._check(
            names, "replication_factor", "Replication factor", lambda count: count < 2, risk
        )

    def check_min_isr(self, names: Collection[str]) -> tuple[State, str]:
        risk = "If it is 1, a leader can acknowledge records that no other broker has."
        return self._check(names, "min_insync_replicas", MIN_ISR, lambda count: count < 2, risk)

    def check_unclean_election(self, names: Collection[str]) -> tuple[State, str]:
        risk = "If it is true, a replica that lacks committed records or markers can become the leader."
        return self._check(names, "allows_unclean_election", UNCLEAN_ELECTION, bool, risk)

    def _check(
        self,
        names: Collection[str],
        column: str,
        label: str,
        is_risky: Callable[[int], bool],
        risk: str,
    ) -> tuple[State, str]:
        if self._until_ms is None:
            return "unknown", f"No topic was read from {METADATA_TOPIC}."
        if not names:
            return "unknown", "No transactional data was read."
        by_value: dict[int, list[str]] = defaultdict(list)
        unset: list[str] = []
        for name in sorted(names, key=lambda name: (name.startswith("__"), name)):
            value = self.topics.get(name, {}).get(column)
            (unset if value is None else by_value[value]).append(name)
        parts = [
            f"{str(value).lower()} for {join_some(by_value[value])}" for value in sorted(by_value)
        ]
        parts += [f"not known for {join_some(unset)}"] if unset else []
        text = f"{label} is {'; '.join(parts)} (as of {format_utc(self._until_ms)})."
        if self._is_fetched and self.topics.keys() & unset:
            text += " To read a topic's settings, the Kafka user needs the permission DescribeConfigs on it."
            text += f" {ACL_WARNING}."
        elif unset and not self._is_fetched:
            text += f" The copy of {METADATA_TOPIC} does not hold the missing values."
        if any(map(is_risky, by_value)):
            return "look", f"{text} {risk}"
        return "unknown" if unset else "good", text
