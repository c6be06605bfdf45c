"""The comparison of bitmaps gives the same answers as one that looks at each offset."""

import random
from collections import Counter

import pytest

from pipeline.applications.by_id.read.tables.offsets import (
    _make_windows,
    _mark_batches,
    _select_gapless_batches,
    list_uncommitted,
    match_blocks,
    measure_partitions,
    reduce_to_blocks,
)
from pipeline.applications.by_id.request import LogWindow, Request
from pipeline.storage.tables.spark_reader import make_local_frame

pytestmark = pytest.mark.slow

BATCH = (
    "replica_id long, base_offset long, last_offset long, records_count int, producer_id long, "
    "is_transactional boolean, is_control boolean"
)
TXN = "replica_id int, producer_id long, first_offset long, last_offset long, is_transactional boolean, marker_type int"


def test_the_example_of_the_module(spark):
    plain = [(0, 0, 3, 4, -1, False, False), (0, 6, 6, 1, -1, False, False)]
    aborted_with_marker = [(0, 4, 4, 1, 7, True, False), (0, 5, 5, 1, 7, True, True)]
    batches = make_local_frame(spark, plain + aborted_with_marker, BATCH)
    transactions = make_local_frame(spark, [(0, 7, 4, 4, True, 0)], TXN)
    rows = [("t", 0, offset) for offset in (0, 3, 3, 4)]
    table = make_local_frame(spark, rows, "topic string, partition int, offset long")
    logs = [LogWindow(0, "t", 0, read=range(7), due=range(6))]

    blocks = reduce_to_blocks(table, is_pinned=True)
    (block,) = blocks.collect()
    assert block.delivered == 0b0011001
    assert dict(block.counts) == {1: 0b0010001, 2: 0b0001000}

    gapless = _select_gapless_batches(batches, _make_windows(spark, {0: Request(logs)}))
    (block,) = _mark_batches(gapless, list_uncommitted(transactions)).collect()
    assert (block.readable, block.aborted, block.marker) == (0b1001111, 0b0010000, 0b0100000)

    ranges = match_blocks({0: Request(logs, offset_blocks=blocks)}, batches, transactions)
    ranges = ranges.select("state", "copies", "first_offset", "last_offset", "record_count")
    assert sorted(ranges.collect()) == [
        ("aborted", 1, 4, 4, 1),
        ("pending", 0, 0, 5, 1),
        ("readable", 0, 1, 2, 2),
        ("readable", 1, 0, 5, 1),
        ("readable", 2, 3, 3, 1),
    ]


def make_log(rng, replica_id, offset):
    """Returns batches of interleaved producers, their transactions, and the state of each offset."""
    batches, transactions, states, open_offsets = [], [], {}, {}

    def end(producer, marker_type):
        offsets = open_offsets.pop(producer)
        transactions.append((replica_id, producer, offsets[0], offsets[-1], True, marker_type))
        state = {0: "aborted", 1: "readable", None: "unchecked"}[marker_type]
        states.update(dict.fromkeys(offsets, state))

    for _ in range(80):
        producer, size = rng.randrange(3), rng.choice([1, 2, 7, 62, 150])
        offsets, chance = range(offset, offset + size), rng.random()
        if producer in open_offsets and chance < 0.4:
            batches.append((replica_id, offset, offset, 1, producer, True, True))
            states[offset], size = "absent", 1
            end(producer, rng.randrange(2))
        elif chance > 0.9:  # The cleaner has removed the batch, or one of its records.
            if chance > 0.95:
                batches.append((replica_id, offset, offsets[-1], size - 1, 9, False, False))
            states.update(dict.fromkeys(offsets, "unchecked"))
        else:
            batches.append((replica_id, offset, offsets[-1], size, producer, chance < 0.7, False))
            states.update(dict.fromkeys(offsets, "readable"))
            if chance < 0.7:
                open_offsets.setdefault(producer, []).extend(offsets)
        offset += size
    for producer in list(open_offsets):
        end(producer, None)
    return batches, transactions, states


@pytest.mark.parametrize(
    ("is_pinned", "bounds"),
    [(True, (1, 1)), (False, (2, 3)), pytest.param(True, (1, None), marks=pytest.mark.full)],
)
def test_every_offset_is_counted_exactly(spark, is_pinned, bounds):
    rng, (least, most) = random.Random(str(bounds)), bounds
    batches, transactions, windows, rows, extents = [], [], [], [], set()
    faults, totals = [], Counter()
    for partition, start in enumerate([0, 61, 1000, 2**40]):
        log, log_transactions, states = make_log(rng, partition, start)
        batches += log
        transactions += log_transactions
        read = range(start, max(states) + 1)
        due = read[partition * 100 : -200]
        windows.append(LogWindow(partition, "t", partition, read, due))
        delivered, copies = [], 0
        for offset, state in sorted(states.items()):
            if rng.random() < (0.5 if partition == 1 else 0.02):
                copies = rng.choice([0, 0, 1, 1, 2, 5])
            delivered += [offset] * copies
            is_surplus = most is not None and copies > most
            if offset >= due.stop:
                totals[partition, "pending"] += state == "readable"
            elif offset < due.start or state == "unchecked":
                totals[partition, "unchecked"] += offset in due
                faults += [(partition, offset, "earlier", copies)] * is_surplus
            elif state == "readable" and copies >= least and not is_surplus:
                totals[partition, state] += 1
            elif state == "readable" or copies:
                faults.append((partition, offset, state, copies))
        rows += [("t", partition, offset) for offset in delivered]
        extents.add(("t", partition, delivered[0], delivered[-1], len(delivered)))

    table = make_local_frame(spark, rows, "topic string, partition int, offset long")
    blocks = reduce_to_blocks(table, is_pinned=is_pinned)
    ranges = match_blocks(
        {0: Request(windows, bounds, offset_blocks=blocks)},
        make_local_frame(spark, batches, BATCH),
        make_local_frame(spark, transactions, TXN),
    )

    listed, counted = [], Counter()
    for row in ranges.collect():
        offsets = range(row.first_offset, row.last_offset + 1)
        if offsets == windows[row.partition].due:
            counted[row.partition, row.state] += row.record_count
        else:
            assert row.record_count == len(offsets)
            listed += [(row.partition, offset, row.state, row.copies) for offset in offsets]
    assert sorted(listed) == faults
    assert counted == totals
    assert set(map(tuple, measure_partitions(blocks).collect())) == extents
