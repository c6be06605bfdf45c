"""The summary names what was not read or judged, and stays short."""

import pytest

from pipeline.bronze.coverage.doubts import DoubtKind, list_messages
from pipeline.bronze.coverage.report import NAMED, describe_skipped
from pipeline.bronze.inputs.inventory import Skipped
from pipeline.gold.registry import extents
from tests.support import builders, harness, log_layout
from tests.support.doubts import list_doubts
from tests.support.texts import has_facts

pytestmark = pytest.mark.spark


def test_each_reason_names_its_files() -> None:
    skipped = [
        Skipped("b/notes.txt", "foreign", "not a file of a log", 5),
        Skipped("b/orders-0.bak/0.log", "not_replayed", "a copy made by hand", 9),
        Skipped("a/core.1", "foreign", "not a file of a log", 7),
    ]
    foreign, copied = describe_skipped(skipped)
    assert has_facts(foreign, "foreign", "not a file of a log", 2, "a/core.1", "b/notes.txt")
    assert has_facts(copied, "not_replayed", "a copy made by hand", 1, "b/orders-0.bak/0.log")
    assert describe_skipped([]) == []


def test_many_files_are_cut_and_counted() -> None:
    skipped = [Skipped(f"{n:04}", "foreign", "not a file of a log") for n in range(NAMED + 1_500)]
    (line,) = describe_skipped(reversed(skipped))
    assert has_facts(line, "foreign", "1,520", "0000", "0001", "0019", "1,500")
    assert "0020" not in line


@pytest.mark.slow
def test_a_leftover_segment_is_a_doubt_unless_the_topic_is_compacted(tmp_path):
    log_dir = log_layout.LogDir(tmp_path)
    log_dir.segment("orders", 0, [builders.batch(offset) for offset in range(3)])
    folder = log_dir.finish()
    assert list_doubts(harness.read(tmp_path)) == []
    for offset in (1, 2):
        (folder / "orders-0" / log_layout.segment_name(offset)).write_bytes(builders.batch(offset))
    doubts = list(extents.list_doubts(harness.read(tmp_path)))
    assert {doubt.kind for doubt in doubts} == {DoubtKind.LEFTOVER_SEGMENT}
    (message,) = list_messages(doubts)
    assert "01.log" in message
    cleaned = log_layout.offset_checkpoint({("orders", 0): 3})
    (folder / "cleaner-offset-checkpoint").write_bytes(cleaned)
    assert list_doubts(harness.read(tmp_path)) == []


@pytest.mark.slow
def test_thousands_of_absent_partitions_are_counted(tmp_path):
    log_dir = log_layout.LogDir(tmp_path)
    log_dir.segment("orders", 0, [builders.batch(0)])
    watermarks = log_layout.offset_checkpoint({("orders", number): 1 for number in range(5001)})
    (log_dir.finish() / "replication-offset-checkpoint").write_bytes(watermarks)
    doubts = list_doubts(harness.read(tmp_path))
    assert doubts[0].startswith("orders-1 ")
    assert [doubt.split()[0] for doubt in doubts[200:]] == ["4,800"]
