"""Replicas are compared in blocks of offsets; the size of a block changes no finding."""

import pytest

from pipeline.silver import replica_comparison
from schemas import silver
from tests import builders, harness
from tests.log_layout import LogDir


@pytest.mark.parametrize("block_offsets", [1, 3, 1_000])
def test_a_difference_that_spans_blocks_is_one_finding(block_offsets, tmp_path, monkeypatch):
    monkeypatch.setattr(replica_comparison, "_BLOCK_OFFSETS", block_offsets)
    for broker_id, leader_epochs in {1: [0] * 9, 2: [0, 0, 1, 1, 1], 3: [0, 0, 1]}.items():
        log = LogDir(tmp_path, broker_id)
        log.segment(
            "orders",
            0,
            [
                builders.batch(offset, partition_leader_epoch=epoch)
                for offset, epoch in enumerate(leader_epochs)
            ],
        )
        log.segment("equal", 0, [builders.batch(offset) for offset in range(7)])
        log.finish(high_watermarks=log.log_ends)
    (finding,) = harness.find(tmp_path)
    assert finding["title"] == "replicas 2 and 1 of orders-0 differ from offset 2 on"
    assert (finding["class"], finding["last_offset"]) == ("same_offset_other_bytes", 8)


@pytest.mark.parametrize(
    ("sequences", "results"),
    [
        pytest.param({0: 0, 1: 1, 2: 2}, [], id="equal"),
        pytest.param({0: 0, 1: 1}, [], id="lagging"),
        pytest.param({1: 1, 2: 2}, [], id="shorter retention"),
        pytest.param({0: 0, 1: 2, 2: 1}, ["same", "different", "different"], id="swapped"),
    ],
)
def test_only_unequal_replicas_are_compared_by_row(sequences, results, tmp_path):
    for broker_id, by_offset in enumerate(({0: 0, 1: 1, 2: 2}, sequences)):
        batches = [
            builders.batch(offset, producer_id=1, producer_epoch=0, base_sequence=sequence)
            for offset, sequence in by_offset.items()
        ]
        log = LogDir(tmp_path, broker_id)
        log.segment("orders", 0, batches)
        log.finish()
    rows = harness.read(tmp_path).read_rows(silver.REPLICA_COMPARISON)
    assert [row["result"] for row in rows] == results
