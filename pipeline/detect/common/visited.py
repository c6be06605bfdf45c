"""Open transactions that are known only from a visit to the running cluster, as rows for the detectors."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import asdict
from operator import itemgetter

from pipeline.coverage.visits import find_visits
from pipeline.detect.common.open_transactions import (
    FETCH_AGAIN,
    advise_rescue,
    explain_deadline,
    get_times,
    name_possible_hangs,
)
from pipeline.replay.markers.txn_judgement import UNACCOUNTED
from pipeline.replay.markers.visit_judgement import judge_visited
from pipeline.settings.config import Config
from pipeline.settings.patterns import fits
from pipeline.silver.facts import Facts, Row
from pipeline.wire.sidecars.visit_file import OpenTransaction, Visit
from schemas.codes import OFFSETS_TOPIC


def build_row(txn: OpenTransaction, visit: Visit, config: Config, copy: int = 0) -> Row:
    """Returns a row of `silver.partition_txn` with the texts of `add_deadlines`, as far as a visit shows it."""
    result = judge_visited(txn, visit.transaction_version)
    times = get_times(txn) if result.judgement == "open" else None
    is_deleted = txn.first_offset < txn.log_start_offset == txn.high_watermark
    row: Row = {
        **asdict(txn),
        **result._asdict(),
        **dict.fromkeys(("batch_count", "record_count"), 0 if is_deleted else None),
        **dict.fromkeys(("before_ms", "after_ms", "step")),
        "copy": copy,
        "transactional_id": txn.owner.transactional_id if txn.owner else None,
        "max_epoch": txn.producer_epoch,
        "coordinator_epoch_before": txn.coordinator_epoch,
        "last_offset": max(txn.high_watermark - 1, txn.first_offset),
        "deadline": explain_deadline(result.judgement, times, result.reason),
    }
    return row | {"rescue": advise_rescue(row, config.health.application_pattern)}


def list_unreplayed(facts: Facts) -> Iterator[Row]:
    """Yields what was open at a fetch's visit but is not in its logs, for example because retention emptied them."""
    get_key = itemgetter("copy", "topic", "partition", "producer_id", "first_offset")
    replayed = set(map(get_key, facts.unusual_transactions))
    for copy, visit in find_visits(facts.plan).items():
        for txn in visit.open_transactions:
            row = build_row(txn, visit, facts.config, copy)
            is_read = txn.topic == OFFSETS_TOPIC or fits(
                txn.topic, facts.config.selection.topics or "*"
            )
            if is_read and get_key(row) not in replayed:
                yield row


def list_visit_doubts(facts: Facts) -> Iterator[str]:
    """Says what the cluster did not answer while it was fetched, and what the logs do not make up for."""
    for visit in find_visits(facts.plan).values():
        yield from visit.doubts
    by_reason = defaultdict(set)
    for row in list_unreplayed(facts):
        if row["judgement"] == UNACCOUNTED:
            by_reason[row["reason"]].add((row["topic"], row["partition"], row["first_offset"]))
    for reason, places in by_reason.items():
        yield f"{name_possible_hangs(places)}. To decide, {FETCH_AGAIN}: {reason}"
