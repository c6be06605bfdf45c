"""The first lines of every report: what a timeout aborted, and who waits."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Sequence
from itertools import islice

from pipeline.replay.application import FLINK, Application
from pipeline.report.answers.copy_tables import CopyTables, open_copies
from pipeline.report.answers.partitions import describe_blockers, is_partly_read
from pipeline.report.answers.transactions import (
    describe_timeout_effect,
    index_hanging,
    is_flink,
    name_offsets,
)
from pipeline.report.words import Line, Row, join_some, name_partition
from pipeline.text import format_count
from schemas import gold, silver
from schemas.codes import INTERNAL_TOPICS, TXN_TOPIC, ControlType

IsSelected = Callable[[Row], bool]
_TIMEOUTS_AT_ONCE = 100_000
_NO_FINDING = dict.fromkeys(gold.FINDING.names)


def build_overview(
    output: str, summary: Row, findings: Sequence[Row], is_selected: IsSelected
) -> dict[str, str]:
    """Returns `overview` of `summary.json`: `waiting`, and `timeouts` where there were any.

    `is_selected` says whether the user's selection includes a row that has the columns of a finding.
    """
    copies = open_copies(output, summary, findings)
    if not copies:
        return {}
    copy = copies[0]
    scope = f"In the newest of {len(copies)} copies ({copy.log_dir}): " if copies[1:] else ""
    texts = {
        "timeouts": _describe_timeouts(copy, is_selected),
        "waiting": _describe_waiting(copy, summary, is_selected),
    }
    return {name: scope + text for name, text in texts.items() if text}


def total_timeouts(copy: CopyTables, ids: Collection[str]) -> Iterator[Line]:
    """Totals what timeouts aborted of these transactional ids, if anything."""
    if ids and (text := _describe_timeouts(copy, lambda row: row["transactional_id"] in ids)):
        yield Line("Timeouts", text)


def _describe_waiting(copy: CopyTables, summary: Row, is_selected: IsSelected) -> str:
    hanging = index_hanging(copy)

    def rank(row: Row) -> tuple[bool, bool, bool, int]:
        is_hanging = (name_partition(row), row["first_offset"]) in hanging
        is_internal = row["topic"] in INTERNAL_TOPICS
        return not is_hanging, not is_flink(copy, row), is_internal, row["after_ms"] or copy.end_ms

    if blockers := [row for row in copy.blockers.values() if is_selected(_NO_FINDING | row)]:
        return describe_blockers(copy, sorted(blockers, key=rank))
    if copy.blockers:
        return f"Transactions outside the selection block {format_count(len(copy.blockers), 'partition')}."
    replicas = [row for row in copy.partitions.values() if row["topic"] not in INTERNAL_TOPICS]
    if not replicas:
        return "It is unknown whether consumers wait: no data partition was read."
    if summary["could_not_judge"] or any(is_partly_read(copy, row) for row in replicas):
        return "No transaction is open in what was read. Consumers may wait in what was not."
    if summary["input"].get("only_some_topics"):
        return "No read_committed consumer of the selected topics waits at the end of this copy."
    return "No read_committed consumer waits at the end of this copy."


def _read_timeouts(
    copy: CopyTables, is_selected: IsSelected
) -> Iterator[dict[tuple[str, int], bool]]:
    """Yields the transactions that timed out, a limited number at a time, and whether each is selected."""
    rows = copy.read(silver.TRANSACTION, cause=["timeout"])
    while timed_out := {
        (row["transactional_id"], row["first_step_offset"]): is_selected(
            _NO_FINDING | row | {"topic": TXN_TOPIC, "last_timestamp_ms": row["prepare_ms"]}
        )
        for row in islice(rows, _TIMEOUTS_AT_ONCE)
    }:
        yield timed_out


def _describe_timeouts(copy: CopyTables, is_selected: IsSelected) -> str:
    """Describes the application that is most at risk: a Flink job does not send aborted records again."""
    counts: Counter[Application] = Counter()
    records: Counter[Application] = Counter()
    places: dict[Application, dict[str, Row]] = defaultdict(dict)
    for timed_out in _read_timeouts(copy, is_selected):
        for row in copy.read(
            silver.PARTITION_TXN,
            marker_type=[ControlType.ABORT],
            transaction_offset={offset for _, offset in timed_out},
            transactional_id={id_ for id_, _ in timed_out},
            is_transactional=[True],
        ):
            key = row["transactional_id"], row["transaction_offset"]
            is_data = key in timed_out and row["topic"] not in INTERNAL_TOPICS
            if is_data and is_selected(_NO_FINDING | row | {"last_timestamp_ms": row["marker_ms"]}):
                timed_out[key] = True
                application = copy.find_application(row["transactional_id"])
                records[application] += row["record_count"]
                place = places[application].setdefault(name_partition(row), row)
                place["first_offset"] = min(place["first_offset"], row["first_offset"])
                place["last_offset"] = max(place["last_offset"], row["last_offset"])
        counts.update(copy.find_application(key[0]) for key in timed_out if timed_out[key])
    if not counts:
        return ""
    first, *others = sorted(
        counts, key=lambda app: (not records[app], app.framework != FLINK, -records[app], app)
    )
    text = f"{format_count(counts[first], 'transaction')} of {first} ended by timeout"
    if records[first]:
        ranges = join_some(sorted(map(name_offsets, places[first].values())))
        text += f", {format_count(records[first], 'record')} aborted (within {ranges})."
        text += describe_timeout_effect(first)
    else:
        text += "; the copy shows no records aborted by that."
    if others:
        text += (
            f" Also timed out: {format_count(counts.total() - counts[first], 'transaction')} of "
            f"{join_some(list(map(str, others)))}, with {format_count(records.total() - records[first], 'record')}."
        )
    return text
