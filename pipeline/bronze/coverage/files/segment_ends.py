"""Finds where segments end without a run, so that `doctor` can tell what a copy lacks."""

from collections import defaultdict
from itertools import pairwise

from pipeline.bronze.coverage.files.clean_stops import find_stop_offsets, get_end_offset
from pipeline.bronze.coverage.files.segments import Segment
from pipeline.bronze.inputs.file_tasks import estimate_cost, map_files
from pipeline.bronze.inputs.inventory import Plan, SourceFile
from pipeline.bronze.inputs.log_ends import read_last_offset


def read_segments(plan: Plan) -> list[Segment]:
    """Returns the columns of `bronze.segment` that `clean_stops` and `missing_pieces` need.

    Only the newest segment of a log is read, and the others are taken to end where the next one begins. But if the log
    does not end where its broker stopped, some may be left from an earlier copy, so all are read.
    """
    logs: dict[int, list[SourceFile]] = defaultdict(list)
    indexes = {}
    for file in plan.files:
        if file.kind == "log":
            logs[file.replica_id].append(file)
        elif file.kind == "index":
            indexes[file.replica_id, file.base_offset] = file.path
    stop_offsets = find_stop_offsets(plan)

    def read(file: SourceFile) -> Segment:
        index = indexes.get((file.replica_id, file.base_offset))
        return _build_row(file, read_last_offset(file.path, file.base_offset, index))

    def read_log(files: list[SourceFile]) -> list[Segment]:
        files.sort(key=lambda file: file.base_offset)
        newest = read(files[-1])
        if get_end_offset(newest) == stop_offsets.get(newest.replica_id, get_end_offset(newest)):
            before = [_build_row(file, after.base_offset - 1) for file, after in pairwise(files)]
        else:
            before = [read(file) for file in files[:-1]]
        return [*before, newest]

    by_log = map_files(
        read_log, logs.values(), lambda log: estimate_cost(log[0].path), lambda log: log[0].path
    )
    return [segment for segments in by_log for segment in segments]


def _build_row(file: SourceFile, last_offset: int | None) -> Segment:
    return Segment(
        file.segment_id, file.replica_id, file.name, file.base_offset, last_offset=last_offset
    )
