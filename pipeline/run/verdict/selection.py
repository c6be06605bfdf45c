"""Checks the selection of a run. A name that is in none of its tables is refused, as it could never fail."""

import fnmatch
import json
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import pyarrow as pa

from pipeline.bronze.coverage.fetches.fetched_copies import list_notes
from pipeline.bronze.inputs.inventory import Plan
from pipeline.gold.finding_lists import is_selected
from pipeline.model.errors import UsageError
from pipeline.model.finding import Finding
from pipeline.model.query import Span
from pipeline.model.summary import CoverageSummary, find_copy_time_ms
from pipeline.model.text import sanitise
from pipeline.report.words import format_utc
from pipeline.settings.config import Config
from pipeline.settings.patterns import find_misspelt, find_unmatched, fits, split, suggest
from pipeline.settings.sections import Gate, Selection
from pipeline.storage.tables.run_tables import RunTables
from schemas import bronze, silver
from schemas.codes import INTERNAL_TOPICS, OFFSETS_TOPIC, TXN_TOPIC
from schemas.positions import GROUP_POSITION

_COLUMNS = {
    "topics": "topic",
    "transactional_id": "transactional_id",
    "group": "group_id",
    "producer_id": "producer_id",
}
"""The column of tables and findings that each option of a selection refers to."""
_TABLES = (
    silver.REPLICA,
    silver.OWNER,
    silver.COORDINATOR_STEP,
    silver.PARTITION_TXN,
    silver.TRANSACTION_PARTITION,
    silver.COMMITTED_OFFSET,
    bronze.GROUP_METADATA,
    GROUP_POSITION,
)
_NEEDS = {"transactional_id": TXN_TOPIC, "group": OFFSETS_TOPIC}
_NAMES_FOR_HINTS = 10_000


@dataclass
class _NameSearch:
    """Searches rows for the names that a selection asks for. Its size does not depend on the number of rows.

    Attributes:
        patterns: The patterns of each option that is set.
        names: For each option, a name that matches each pattern, and some other names to suggest.
        is_comparable: Some row has a value for every option.
        is_together: Some row matches all options.
    """

    patterns: dict[str, str]
    names: dict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    is_comparable: bool = False
    is_together: bool = False

    def add_rows(self, rows: Iterable[Mapping[str, Any]]) -> None:
        for row in rows:
            values = {option: row.get(_COLUMNS[option]) for option in self.patterns}
            names = {option: str(value) for option, value in values.items() if value is not None}
            for option, name in names.items():
                self.names[option].add(name)
            if names.keys() == self.patterns.keys():
                self.is_comparable = True
                self.is_together |= all(map(fits, names.values(), self.patterns.values()))
        self._limit_names()

    def merge(self, other: _NameSearch) -> None:
        for option, names in other.names.items():
            self.names[option] |= names
        self.is_comparable |= other.is_comparable
        self.is_together |= other.is_together
        self._limit_names()

    def _limit_names(self) -> None:
        for option, patterns in self.patterns.items():
            names = sorted(self.names[option])
            self.names[option] = set(names[:_NAMES_FOR_HINTS])
            for pattern in (patterns, *split(patterns)):
                self.names[option].update(fnmatch.filter(names, pattern)[:1])

    @property
    def is_finished(self) -> bool:
        return self.is_together and all(
            find_unmatched(patterns, self.names[option]) is None
            for option, patterns in self.patterns.items()
        )


def select_unverified(config: Config, plan: Plan) -> Selection:
    """Leaves out the names that `--scope topics` has asked the cluster for. An unknown one is a doubt there."""
    selection = config.selection
    if not config.is_topic_scope:
        return selection
    is_asked = any(
        notes.is_topic_scope and notes.topics == selection.topics for notes in list_notes(plan)
    )
    if is_asked or config.cluster.bootstrap_server:
        selection = selection.model_copy(update={"topics": None})
    if selection.group and not find_unmatched(selection.group, config.declared_groups):
        selection = selection.model_copy(update={"group": None})
    return selection


def check_topics(selection: Selection, gate: Gate, topics: Collection[str]) -> None:
    """Refuses a `--topics` pattern that matches no topic, and a misspelt topic in a rule of the gate.

    Clusters may share their settings, so a rule for an absent topic is no mistake. An input without any topic is
    reported elsewhere.
    """
    if topics and selection.topics is not None:
        _check_names("topics", selection.topics, topics)
    for number, rule in enumerate(gate.rules):
        if misspelt := find_misspelt(rule.topic or "*", topics):
            hint = suggest(misspelt, topics)
            raise UsageError(f"gate.rules.{number}.topic: {sanitise(misspelt)} fits no topic{hint}")


def check_read_topics(selection: Selection, read_patterns: str, topics: Collection[str]) -> None:
    """Refuses a pattern that fits none of the topics that an audit with `--topics` read.

    Kafka's own topics are always read. They count only for a pattern that begins as their names do, because `*ion*`
    fits one of them by chance.
    """
    read_topics = {topic for topic in topics if fits(topic, read_patterns)}
    for pattern in split(selection.topics or ""):
        internal_topics = INTERNAL_TOPICS if pattern.startswith("_") else ()
        _check_names("topics", pattern, read_topics.union(internal_topics))


def check(
    selection: Selection,
    tables: RunTables,
    coverage: CoverageSummary,
    findings: Collection[Finding] = (),
) -> None:
    """Refuses a selection that selects nothing from a replayed run. It need not select a finding.

    Raises:
        UsageError: A name is not in the run, no row has all the names, or no log reaches the selected time.
    """
    if not coverage["replicas"]:
        return
    values = selection.model_dump(exclude_none=True)
    search = _NameSearch({option: str(values[option]) for option in _COLUMNS if option in values})
    search.add_rows(finding.coordinates._asdict() for finding in findings)
    for table in _TABLES:
        columns = [
            _COLUMNS[option] for option in search.patterns if _COLUMNS[option] in table.names
        ]
        if columns and not search.is_finished:
            columns = ["detail"] if table is bronze.GROUP_METADATA else columns
            search_share = partial(_search_share, search.patterns)
            for result in tables.scan(table, Span.HISTORY, columns).aggregate(search_share):
                search.merge(result)
    for option, patterns in search.patterns.items():
        _check_names(option, patterns, search.names[option])
    if search.is_comparable and not search.is_together:
        options = ", ".join(f"--{option.replace('_', '-')}" for option in search.patterns)
        raise UsageError(
            f"{options}: each is in the copy, but nothing in it belongs to all of them"
        )
    if not any(is_selected(finding, selection) for finding in findings):
        _check_times(selection, coverage["first_broker_ms"], find_copy_time_ms(coverage))


def _search_share(patterns: dict[str, str], pieces: Iterator[pa.Table]) -> _NameSearch:
    search = _NameSearch(patterns)
    for piece in pieces:
        rows = piece.group_by(piece.column_names).aggregate([]).to_pylist()
        search.add_rows(json.loads(row["detail"]) if "detail" in row else row for row in rows)
        if search.is_finished:
            break
    return search


def _check_names(name: str, patterns: str, names_in_run: Collection[str]) -> None:
    unmatched = find_unmatched(patterns, names_in_run)
    if unmatched is None:
        return
    kind = name.removesuffix("s").replace("_", " ")
    if not names_in_run:
        source = _NEEDS.get(name, "a partition")
        hint = f": none was read; the copy needs partitions of {source}"
    else:
        hint = "" if name == "producer_id" else suggest(unmatched, names_in_run)
    option = name.replace("_", "-")
    raise UsageError(f"--{option} {sanitise(unmatched)} fits no {kind}{hint}")


def _check_times(selection: Selection, first_ms: int | None, last_ms: int | None) -> None:
    since_ms = selection.since_ms
    until_ms = selection.until_ms
    if since_ms is not None and last_ms is not None and since_ms > last_ms:
        raise UsageError(
            f"--since {format_utc(since_ms)} selects nothing: the logs end at {format_utc(last_ms)}"
        )
    if until_ms is not None and first_ms is not None and until_ms < first_ms:
        raise UsageError(
            f"--until {format_utc(until_ms)} selects nothing: the logs begin at {format_utc(first_ms)}"
        )
