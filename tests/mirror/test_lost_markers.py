"""A compacted log has holes, but a missing segment may still have held a marker."""

import pytest

from pipeline.bronze.inputs.plan import build_plan
from pipeline.mirror.clusters.sides import MirrorSide
from pipeline.mirror.records.logs import UnreadableLog
from pipeline.mirror.records.reader import MirrorLogReader
from tests.support.builders import COMMIT, batch, marker
from tests.support.log_layout import LogDir


def open_log(root, cleaner_offset):
    folder = LogDir(root)
    writer = {"producer_id": 1, "producer_epoch": 0, "base_sequence": 0, "transactional": True}
    folder.segment("orders", 0, [batch(0, 2, **writer)])
    folder.segment("orders", 0, [marker(5, COMMIT)])
    folder.cleaner_offsets["orders", 0] = cleaner_offset
    plan = build_plan([str(folder.finish())])
    return MirrorSide("source", "copy", plan, None).find_log("orders", 0)


def test_only_a_hole_below_the_cleaners_checkpoint_hides_no_marker(tmp_path):
    assert MirrorLogReader(open_log(tmp_path / "cleaned", 5)).stable_offset == 6
    with pytest.raises(UnreadableLog, match="offset 0"):
        MirrorLogReader(open_log(tmp_path / "lost", 2))
