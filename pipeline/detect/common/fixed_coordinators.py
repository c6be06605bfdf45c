"""Tells which records of `__consumer_offsets` were written by a broker that has the fix of a defect."""

from pipeline.replay.columns import UNSET
from pipeline.replay.known_defects import find_fixed_leaders, get_defect
from pipeline.replay.log_coverage import NEVER
from pipeline.silver import broker_versions
from pipeline.silver.facts import Facts
from schemas.codes import OFFSETS_TOPIC

FIX_PROOFS = {
    "fixed_spans": "copy int, from_ms bigint, until_ms bigint",
    "fixed_leaders": "copy int, partition int, leader_epoch int, from_offset bigint",
}
WITHOUT_FIX = f"""
    LEFT ANTI JOIN {{fixed_spans}} AS span
        ON span.copy = record.copy AND record.append_ms >= from_ms AND record.append_ms < until_ms
    LEFT ANTI JOIN {{fixed_leaders}} AS leader
        ON leader.copy = record.copy AND leader.partition = offsets_partition
        AND leader.leader_epoch = coalesce(record.leader_epoch, {UNSET})
        AND (record.leader_epoch IS NOT NULL OR record_offset >= from_offset)"""
"""Drops each `record` whose broker is proven to have the fix.

A proof covers all brokers for some time, or one leader for its leader epoch. An exported topic has no leader epochs:
there a proof covers the offsets after it.
"""


def list_fix_proofs(
    facts: Facts, issue: int, *, with_unknown: bool
) -> dict[str, list[tuple[int, ...]]]:
    """Returns the rows of `FIX_PROOFS` for a defect. `with_unknown` adds the time whose proof may be gone."""
    spans: list[tuple[int, ...]] = []
    for copy, brokers in broker_versions.find_known(facts).items():
        if with_unknown:
            spans.append((copy, NEVER, brokers.unknown_until_ms))
        spans += [(copy, *span) for span in brokers.spans(get_defect(issue).since)]
    leaders = find_fixed_leaders(broker_versions.find_formats(facts), OFFSETS_TOPIC, issue)
    return {
        "fixed_spans": [
            (copy, from_ms, until_ms) for copy, from_ms, until_ms in spans if from_ms < until_ms
        ],
        "fixed_leaders": [
            (copy, partition, leader_epoch, offset)
            for (copy, _, partition, leader_epoch), offset in leaders.items()
        ],
    }
