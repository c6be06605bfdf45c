"""What the batches of a partition show about epochs and sequences, without any coordinator's log."""

from collections import Counter

import pytest

from tests.support import builders, harness
from tests.support.builders import ABORT, COMMIT
from tests.support.following import follow
from tests.support.log_layout import LogDir

pytestmark = [pytest.mark.spark, pytest.mark.slow]

CASES = {
    "d0 d0 d1 C1": ["shared_marker 0..1"],
    "d0 C1 d1 d2 d3 A4": ["shared_marker 2..3"],
    "d0 x0 d0 d1 C1": ["shared_marker 0..0 2..2"],
    "d0 d1": ["shared_marker 0..0"],
    "d0 C2": ["shared_marker 0..0"],
    "d0 d1 C1 .1 d1 C1": ["shared_marker 0..0"],
    "d0 .0 d1 C1": [],
    "d0 E0 d1 C1": [],
    "e0 d1 C1": [],
    "p0 d1 C1": [],
    "d0 A2": [],
    "d0 A1 d2 C2 d2 C3": [],
    "d0 C0 g0 A0": [],
    "d0 g0 A0": [],
    "d0 C1 g1 A2": [],
    "d0 C0 g0 C0": ["lost"],
    "d0 C0 g0": ["lost transaction_commits"],
    "d0 C0 L0 g0 A0": ["lost gap_held_commit"],
    "d0 C0 C0 g0 A0": ["lost gap_held_commit"],
    "d0 r0": ["exact 1..1 transaction_commits"],
    "d0 r0 A0": [],
    "d0 A0 r0 C0": [],
    "d0 A0 r0 C0 r0 C0": ["exact 4..4"],
    "w0 C0 .0 g0 d0 d0 C0": ["reset"],
}
"""Each batch has its epoch, and each finding its ranges and assumptions.

d is data, g is data after a gap, r repeats the last data, w has a high sequence, and p is not transactional. e is
emptied data, and E an emptied marker. x is of another producer, L too but of a new leader, and a dot is a hole.
"""


def build_batches(history):
    counts, leader_epoch = Counter(), 0
    for offset, (kind, epoch) in enumerate(history.split()):
        leader_epoch += kind == "L"
        fields = {
            "producer_id": 7,
            "producer_epoch": int(epoch),
            "partition_leader_epoch": leader_epoch,
        }
        counts[epoch] += (kind in "dgpe") + (kind == "g")
        if kind in "CA":
            yield builders.marker(offset, COMMIT if kind == "C" else ABORT, **fields)
        elif kind in "xL":
            yield builders.batch(offset, partition_leader_epoch=leader_epoch)
        elif kind != ".":
            yield builders.batch(
                offset,
                int(kind not in "eE"),
                base_sequence=1_000_000 if kind == "w" else counts[epoch] - 1,
                transactional=kind != "p",
                control=kind == "E",
                last_offset_delta=0,
                **fields,
            )


@pytest.fixture(scope="module")
def findings(tmp_path_factory):
    disk = LogDir(tmp_path_factory.mktemp("logs"))
    for partition, history in enumerate(CASES):
        disk.segment("orders", partition, build_batches(history))
    codes = ["mixed_epochs", "sequence_gap", "duplicate_batch"]
    return follow(harness.read(disk.finish()), codes=codes)[0].findings


def summarise(finding):
    ranges = (
        f"{span.first_offset}..{span.last_offset}" for span in finding.ranges if span.is_exact
    )
    return " ".join([finding.label, *ranges, *(item.stored_name for item in finding.assumes)])


@pytest.mark.parametrize(("partition", "history"), list(enumerate(CASES)))
def test_the_findings_of_one_partition(findings, partition, history):
    assert [summarise(row) for row in findings if row.partition == partition] == CASES[history]
