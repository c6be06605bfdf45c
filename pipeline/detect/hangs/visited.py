"""Makes rows for the open transactions that are known only from a visit to the running cluster.

That is all of them for `blocked`. For a fetched copy, it is those that the fetched logs do not show.
`judge_visited` in `replay/markers/visit_judgement.py` decides whether they hang. The next step is `advice.py`.

Tests: `tests/detect/test_visited_hangs.py`.
"""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from operator import attrgetter
from typing import NamedTuple

from pipeline.bronze.coverage.doubts import Doubt, make_hang_doubt
from pipeline.bronze.coverage.fetches.visits import find_visits, list_unanswered
from pipeline.detect.common.rows import NO_MARKER, UNUSUAL_TXNS, PartitionTxnRow
from pipeline.detect.hangs.open_transactions import (
    FETCH_AGAIN,
    Outlook,
    ProvenHangs,
    advise_on_listed,
    advise_rescue,
    explain_deadline,
    find_visited,
    get_timing,
    hangs_in_given_release,
    is_deleted,
    is_ongoing,
)
from pipeline.model.query import Query
from pipeline.replay.log_coverage import Tolerances
from pipeline.replay.markers.labels import TxnJudgement
from pipeline.replay.markers.outcome import Records
from pipeline.replay.markers.visit_judgement import HIDDEN_OWNER, judge_visited, was_overdue
from pipeline.settings.config import Config
from pipeline.settings.patterns import fits
from pipeline.silver.facts import Facts
from pipeline.wire.sidecars.visit_file import OpenTransaction, Visit
from schemas.codes import OFFSETS_TOPIC


class OwnedProducer(NamedTuple):
    """A producer id that a transactional id holds at the end of its coordinator's log."""

    producer_id: int


_OWNED_PRODUCERS = Query(
    OwnedProducer,
    "SELECT producer_id FROM {owner} LEFT SEMI JOIN {producers} USING (copy, producer_id) WHERE is_current",
    needs=("owner", "producers"),
    inputs={"producers": "copy int, producer_id bigint"},
)


def build_outlook(
    seen: OpenTransaction,
    visit: Visit,
    config: Config,
    tolerances: Tolerances,
    copy: int = 0,
    records: Records | None = None,
) -> Outlook:
    """Describes an open transaction as far as a visit shows it. `records` is what the logs add."""
    result = judge_visited(
        seen, visit.transaction_version, records, is_overdue=was_overdue(seen, tolerances)
    )
    txn = PartitionTxnRow(
        copy=copy,
        topic=seen.topic,
        partition=seen.partition,
        producer_id=seen.producer_id,
        is_open=True,
        first_offset=seen.first_offset,
        last_offset=max(seen.high_watermark - 1, seen.first_offset),
        batch_count=0 if is_deleted(seen) else None,
        record_count=0 if is_deleted(seen) else None,
        max_epoch=seen.producer_epoch,
        coordinator_epoch_before=seen.coordinator_epoch,
        transactional_id=seen.owner.transactional_id if seen.owner else None,
        judgement=result.judgement,
        reason=result.reason,
        reason_code=result.reason_code,
        outcome_basis=result.outcome_basis,
        can_commit=result.can_commit,
    )
    deadline = explain_deadline(txn, get_timing(seen) if is_ongoing(txn) else None)
    return Outlook(txn, deadline, advise_rescue(txn, config.health.application_pattern), seen=seen)


def list_unreplayed(facts: Facts) -> Iterator[Outlook]:
    """Yields what was open at a fetch's visit but is not in its logs, for example because retention emptied them."""
    get_key = attrgetter("copy", "topic", "partition", "producer_id", "first_offset")
    for copy, visit in find_visits(facts.plan).items():
        replayed = set(map(get_key, facts.select(UNUSUAL_TXNS)))
        if visit.is_redpanda:
            # It names an offset of its own as the first, which comes before the first batch.
            replayed.update(
                (*get_key(txn)[:-1], seen.first_offset)
                for txn in facts.select(UNUSUAL_TXNS)
                if txn.is_open and (seen := find_visited(facts, txn))
            )
        omitted = facts.count_omitted(UNUSUAL_TXNS, NO_MARKER)
        topics = facts.config.selection.topics or "*"
        unreplayed = []
        for seen in visit.open_transactions:
            partition = (copy, seen.topic, seen.partition)
            is_replayed = (*partition, seen.producer_id, seen.first_offset) in replayed
            # If rows of the partition were left out of the list, this transaction may be among them.
            if is_replayed or partition in omitted:
                continue
            if seen.topic == OFFSETS_TOPIC or fits(seen.topic, topics):
                unreplayed.append(seen)
        # No coordinator showed an owner of these. If its log has one, an ACL hides it.
        orphans = [
            (copy, seen.producer_id) for seen in unreplayed if not (seen.owner or seen.doubt)
        ]
        owned = {row.producer_id for row in facts.select(_OWNED_PRODUCERS, producers=orphans)}
        for seen in unreplayed:
            doubt = HIDDEN_OWNER if seen.producer_id in owned else seen.doubt
            yield build_outlook(
                replace(seen, doubt=doubt), visit, facts.config, facts.coverage.tolerances, copy
            )


def list_visit_doubts(facts: Facts) -> Iterator[Doubt]:
    """Says what the cluster did not answer while it was fetched, and what the logs do not make up for."""
    for visit in find_visits(facts.plan).values():
        yield from list_unanswered(visit)
    by_ending = defaultdict(set)
    proven = ProvenHangs(facts)
    for txn, *_ in list_unreplayed(facts):
        if proven.includes(txn):
            continue
        if txn.judgement == TxnJudgement.UNACCOUNTED and not hangs_in_given_release(facts, txn):
            ending = f". To find out, {FETCH_AGAIN}: {txn.reason}"
            if step := advise_on_listed(txn, facts.config.kafka_version):
                ending = f" ({txn.reason}). To find out, {step}"
            by_ending[ending].add((txn.topic, txn.partition, txn.open_offset))
    for ending, places in by_ending.items():
        yield make_hang_doubt(places, ending)
