"""Compares all input that a group has passed with all records of its declared outputs.

Redpanda shows no commits that link input to output. But the logs of a test usually begin at offset 0, and the group
stands still at the end. Then right totals confirm a declaration. Wrong totals prove nothing, because the group may have
begun later or been reset, and others may write to the same topics.
"""

from collections.abc import Collection

from pipeline.applications.by_count.declared.stretch_counts import measure_deviation
from pipeline.bronze.coverage.fetches.topic_scope import explain_unknown_position, find_positions
from pipeline.bronze.coverage.fetches.visits import find_visits
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.model.text import format_count
from pipeline.settings.applications import CountedApplication
from pipeline.silver.facts import Facts
from pipeline.silver.readable_records import Offsets, count_readable

_ONLY_TOTALS = "only its totals can be counted on Redpanda"
_COMPARE_RECORDS = "To compare the records themselves, add `by` to the declaration"


def explain_unconfirmed(facts: Facts, declaration: CountedApplication) -> str | None:
    """Returns why the totals do not confirm a declaration, or None if they do."""
    positions = find_positions(facts.plan)
    if unknown := explain_unknown_position(positions, declaration.group):
        return unknown
    first, last = positions[declaration.group][0], positions[declaration.group][-1]
    logs = list(facts.replayed_logs.values())
    inputs = [log for log in logs if log.topic in last.offsets]
    outputs = [log for log in logs if log.topic in declaration.outputs]
    if unread := {*last.offsets, *declaration.outputs} - {log.topic for log in logs}:
        return f"its topic {min(unread)} is not in the copy"
    if cut := [log.topic for log in (*inputs, *outputs) if not _is_whole(facts, log)]:
        return f"{_ONLY_TOTALS}, and older records of {min(cut)} are gone. {_COMPARE_RECORDS}"
    if first.offsets != last.offsets or _has_open_transaction(facts, declaration.outputs):
        return f"{_ONLY_TOTALS}, and it was still working. {_COMPARE_RECORDS}"

    passed = [
        Offsets(log.replica_id, 0, last.offsets[log.topic].get(log.partition, 0)) for log in inputs
    ]
    stored = [Offsets(log.replica_id, 0, log.log_end_offset) for log in outputs]
    readable = count_readable(facts, [*passed, *stored])
    consumed = sum(readable[offsets].record_count for offsets in passed)
    written = sum(readable[offsets].record_count for offsets in stored)
    if not measure_deviation(declaration, consumed, written, looped=0):
        return None
    return (
        f"it has passed {format_count(consumed, 'input record')}, and its output has {written:,}, although its "
        f"declaration asks for {declaration.outputs_per_input} for each input. That proves no fault, because "
        f"Redpanda does not show where the group began, or who wrote the output. {_COMPARE_RECORDS}"
    )


def _is_whole(facts: Facts, log: ReplicaFacts) -> bool:
    """Whether the tables hold every batch that the log ever had."""
    return not (log.history_start_offset or facts.get_night_log(log.replica_id).kept_offset)


def _has_open_transaction(facts: Facts, topics: Collection[str]) -> bool:
    visits = find_visits(facts.plan).values()
    return any(txn.topic in topics for visit in visits for txn in visit.open_transactions)
