"""Exactly-once health: what the logs can answer of the questions that operators ask, and what they cannot."""

from __future__ import annotations

from collections import Counter
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow.compute import field

from pipeline.detect import get_detector
from pipeline.detect.id_hygiene import SINGLE_USE_SHARE
from pipeline.gold.findings import Finding
from pipeline.model.text import format_count, format_span
from pipeline.report.figures.facts import ReportTables
from pipeline.report.topic_health import State, TopicHealth
from pipeline.report.words import Row, name_partition
from pipeline.settings.config import Config
from pipeline.silver.transaction_times import HAS_DEADLINE, keep_if
from pipeline.storage.grouping import Grouping, sort_rows
from schemas import bronze, silver
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC, ControlType
from schemas.gold import CURRENT

_MANY_FENCES = 3
"""An id that was fenced this often is probably used by two instances."""
_MANY_IDS = 100
_NO_TRANSACTION: tuple[State, str] = ("unknown", "No transaction was read.")


class Answer(NamedTuple):
    """One line of the checklist. The state `look` means that somebody should look into it."""

    question: str
    state: State
    words: str


CANNOT_SEE = (
    "the producers' settings (acks, enable.idempotence, retries) and whether applications handle aborts",
    "the consumers' isolation.level and what they did with the records",
    "records that a client never sent, or sent twice as two records",
    "settings in the brokers' server.properties, which apply where a topic has none of its own",
)


def check_health(tables: ReportTables, findings: list[Finding], config: Config) -> list[Answer]:
    """Answers the checklist for a run."""
    computed = {
        "timeout_ms": keep_if(HAS_DEADLINE, field("txn_timeout_ms")),
        "timed_out": field("cause").isin(["timeout"]),
    }
    (versions,) = tables.group(
        silver.TRANSACTION,
        ("transaction_version", "txn_timeout_ms", "cause"),
        Grouping(["transaction_version"], computed=computed, max=["timeout_ms"], sum=["timed_out"]),
    )
    key = ("topic", "partition", "marker_type")
    (outcomes,) = tables.group(
        silver.PARTITION_TXN,
        (*key, "is_transactional", "record_count"),
        Grouping(key, field("is_transactional"), sum=["record_count"]),
    )
    topics = TopicHealth(tables)
    internal = topics.topics.keys() & {TXN_TOPIC, OFFSETS_TOPIC}
    used = set(outcomes["topic"].to_pylist()) | (internal - {OFFSETS_TOPIC})
    answers = {
        "Is transaction.version 2 in use (KIP-890)?": _check_version(versions.to_pylist()),
        "Do transactions end in time, with timeouts below the brokers' maximum?": _check_timeouts(
            versions, config.transaction_max_timeout_ms
        ),
        "Does each application run once per transactional id?": _check_fences(tables.ids, findings),
        "Are transactional ids reused after a restart?": _check_reuse(tables.ids),
        "Do consumers need isolation.level=read_committed?": _check_exposure(outcomes),
        "Are the internal topics replicated?": (
            topics.check_replication(internal) if internal else _check_replication(tables.replicas)
        ),
        "Do all producers write with an id?": _check_plain_records(tables),
        "Do transactional topics have a replication factor above 1?": topics.check_replication(
            used
        ),
        "Do transactional topics have min.insync.replicas above 1?": topics.check_min_isr(used),
        "Is unclean leader election off for transactional topics?": topics.check_unclean_election(
            used
        ),
    }
    return [Answer(question, *answer) for question, answer in answers.items()]


def _check_version(versions: list[Row]) -> tuple[State, str]:
    if not versions:
        return _NO_TRANSACTION
    if [row["transaction_version"] for row in versions] == [2]:
        return "good", f"All {versions[0]['count']:,} transactions: late writes are refused."
    text = ", ".join(
        f"{row['count']:,} with version {row['transaction_version']}" for row in versions
    )
    risk = "Below version 2 (brokers and clients 4.0) a late write can join the next transaction."
    return "look", f"{text}. {risk}"


def _check_timeouts(versions: pa.Table, limit_ms: int) -> tuple[State, str]:
    longest_ms = pc.max(versions["timeout_ms_max"]).as_py()
    if longest_ms is None:
        return "unknown", "No transaction with a timeout was read."
    text = (
        f"Longest timeout {format_span(longest_ms)}, maximum {format_span(limit_ms)} "
        "(transaction_max_timeout_ms in the settings). "
        "A crashed producer may hold read_committed consumers for the longest of them."
    )
    if timed_out := pc.sum(versions["timed_out_sum"]).as_py():
        return "look", f"{format_count(timed_out, 'transaction')} ended by timeout. {text}"
    return "look" if longest_ms > limit_ms else "good", text


def _check_fences(ids: pa.Table, findings: list[Finding]) -> tuple[State, str]:
    if not ids:
        return _NO_TRANSACTION
    for row in findings:
        meaning = get_detector(row["code"]).second_instance.get(row["class"])
        if meaning and row["status"] in CURRENT:
            return "look", f"{row['title']}: {meaning}."
    total = pc.sum(ids["fences_sum"]).as_py()
    if not total:
        return "good", "No transaction was fenced."
    (worst,) = sort_rows(ids, "fences_sum")[-1:].to_pylist()
    name, fences = worst["transactional_id"], worst["fences_sum"]
    if fences >= _MANY_FENCES:
        return "look", f"{name} was fenced {fences} times: two instances may share it."
    return "good", f"{format_count(total, 'transaction')} fenced, at most {fences} per id."


def _check_reuse(ids: pa.Table) -> tuple[State, str]:
    if not ids:
        return _NO_TRANSACTION
    once = len(ids.filter(field("count") == 1))
    text = f"{once:,} of {format_count(len(ids), 'id')} had a single transaction in the history that is retained."
    if len(ids) >= _MANY_IDS and once / len(ids) >= SINGLE_USE_SHARE:
        risk = "A new id does not fence the old producer, and unused ids fill the coordinator."
        return "look", f"{text} {risk}"
    return "good", text


def _check_exposure(outcomes: pa.Table) -> tuple[State, str]:
    # Only the coordinators read the internal topics.
    outcomes = outcomes.filter(~field("topic").isin([TXN_TOPIC, OFFSETS_TOPIC]))
    if not outcomes:
        return "unknown", "No transactional data of a user topic was read."
    aborted = outcomes.filter(field("marker_type") == ControlType.ABORT.value)
    if count := pc.sum(aborted["record_count_sum"]).as_py():
        text = (
            f"{format_count(count, 'aborted record')} in {format_count(len(aborted), 'partition')}"
        )
        return "look", f"{text}: consumers with read_uncommitted see them."
    return "good", "No aborted record is retained."


def _check_replication(replicas: list[Row]) -> tuple[State, str]:
    brokers = {replica["broker_id"] for replica in replicas} - {None}
    placements = {
        (name_partition(replica), replica["broker_id"])
        for replica in replicas
        if replica["topic"] in (TXN_TOPIC, OFFSETS_TOPIC)
    }
    counts = Counter(partition for partition, _ in placements)
    if not counts:
        return "unknown", "No partition of an internal topic was read."
    if len(brokers) < 2:
        return "unknown", "Only one broker's logs were copied."
    if single := [name for name, count in counts.items() if count == 1]:
        partitions = format_count(len(single), "partition")
        return "look", f"{partitions} on one copied broker only, first {min(single)}."
    fewest = min(counts.values())
    return "good", f"Every partition is on at least {fewest} of {len(brokers)} brokers."


def _check_plain_records(tables: ReportTables) -> tuple[State, str]:
    user_logs = [
        row["replica_id"]
        for row in tables.replicas
        if row["is_replayed"] and not row["topic"].startswith("__")
    ]
    (kinds,) = tables.group(
        bronze.BATCH,
        ("producer_id", "records_count", "is_transactional", "is_control"),
        Grouping(
            ("is_control", "is_transactional", "has_id"),
            computed={"has_id": field("producer_id") >= 0},
            sum=["records_count"],
        ),
        replica_id=user_logs,
    )
    counts = dict.fromkeys(("transactional", "idempotent", "plain"), 0)
    for row in kinds.to_pylist():
        if not row["is_control"]:
            kind = "transactional" if row["is_transactional"] else "idempotent"
            counts[kind if row["has_id"] else "plain"] += row["records_count_sum"] or 0
    text = ", ".join(f"{count:,} {kind}" for kind, count in counts.items() if count)
    if not text:
        return "unknown", "No record of a user topic was read."
    if counts["plain"]:
        risk = "Plain records have no sequence numbers that would show duplicates."
        return "look", f"{text} records. {risk}"
    return "good", f"{text} records."
