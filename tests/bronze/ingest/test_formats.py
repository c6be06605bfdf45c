"""First records of each format, as they are noted while a log is read."""

import numpy as np
import pyarrow as pa

from pipeline.bronze.ingest.formats import Formats
from pipeline.replay.version_bounds import NAMES_PREVIOUS_ID, name_record_format, name_value_format


def test_each_leader_has_its_own_first_records():
    formats = Formats()
    columns = {
        "value_version": pa.array([None, 0, 1, 1, 1, 0], pa.int32()),
        "previous_producer_id": np.array([-1, -1, -1, 7, 7, -1]),
        "partition_leader_epoch": np.array([3, 3, 3, 3, 3, 4], np.int32),
        "base_offset": pa.array([10, 11, 12, 13, 14, 15]),
        "max_timestamp_ms": pa.array([1, 2, None, 4, 5, 6]),
    }
    assert formats.note_values(columns) is columns
    later = {name: values[-1:] for name, values in columns.items()}
    formats.note_values(later | {"base_offset": pa.array([99])})
    assert formats.list_first_records() == [
        (3, name_value_format(0), 11, 2),
        (3, name_value_format(1), 12, -1),
        (3, NAMES_PREVIOUS_ID, 13, 4),
        (4, name_value_format(0), 15, 6),
    ]


def test_only_newer_group_types_are_noted():
    formats = Formats()
    rows = [
        {"record_type": kind, "partition_leader_epoch": -1, "base_offset": offset, "max_timestamp_ms": ms}
        for offset, (kind, ms) in enumerate([(2, 5), (5, None), (5, 9), (24, 9)])
    ]  # fmt: skip
    assert formats.note_groups(rows) is rows
    assert formats.list_first_records() == [(-1, name_record_format(5), 1, -1)]
