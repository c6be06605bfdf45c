"""Sums up for the driver what the tasks of an ingest found in the segments."""

import heapq
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator
from operator import attrgetter
from typing import NamedTuple

from pipeline.bronze.coverage.files.clean_stops import find_leftovers
from pipeline.bronze.coverage.files.segments import Segment, Unreadable
from pipeline.bronze.ingest.entry import WHOLE_LOG_DIR, parse_details
from pipeline.bronze.ingest.segment_stats import Row, find_disjointed, merge_parts, resolve_overlaps
from pipeline.bronze.inputs.inventory import Plan, Skipped
from pipeline.bronze.inputs.text_flaws import FlawedLines, describe_flaws, merge_flaws
from pipeline.model import row_limit
from pipeline.storage import data_files
from pipeline.storage.parquet import KIND
from pipeline.storage.tables import stored
from pipeline.wire.dump_text.section import LOST_LETTERS
from schemas import bronze


class Ingested(NamedTuple):
    """The results of an ingest that the driver needs.

    Attributes:
        segments: The rows of `bronze.segment`.
        unreadable: The rows of `bronze.unreadable` that belong to replicas. The plan holds the others.
        keep_from: The first offset that counts, for each segment that overlaps the one before it.
        whole: The segments that are read in one piece because their index is wrong.
        text_flaws: What `Plan.unread` lacks, because planning does not parse the whole of a large dump text.
    """

    segments: list[Segment]
    unreadable: list[Unreadable]
    keep_from: dict[int, int]
    whole: tuple[int, ...] = ()
    text_flaws: tuple[Skipped, ...] = ()

    def count_read_bytes(self) -> int:
        """Returns the bytes of the segments, without those that earlier runs have read."""
        return sum(segment.size_bytes - segment.kept_bytes for segment in self.segments)


def read_segments(
    plan: Plan, decode: Callable[[Collection[int]], tuple[list[Row], Iterable[Row]]]
) -> Ingested:
    """Sums up a pass over the files. It is repeated if an index was wrong, with these segments in one piece."""
    scans, unreadable = decode(())
    disjointed = find_disjointed(scans)
    if disjointed:
        scans, unreadable = decode(disjointed)
    whole = merge_parts(scans)
    segments, keep_from = resolve_overlaps(whole, find_leftovers(plan, whole))
    text_flaws = tuple(_list_text_flaws(plan, scans))
    return Ingested(segments, limit_places(unreadable), keep_from, tuple(disjointed), text_flaws)


def _list_text_flaws(plan: Plan, scans: list[Row]) -> Iterator[Skipped]:
    names = {file.segment_id: file.text_name for file in plan.files if file.text_name}
    tallies: dict[str, list[FlawedLines]] = defaultdict(list)
    shared_ids = _find_shared_ids(scans)
    for scan in scans:
        if name := names.get(scan["segment_id"]):
            tallies[name] += map(FlawedLines._make, scan["flawed_lines"])
            tallies[name] += [
                FlawedLines(LOST_LETTERS, 1, [line])
                for id_hash, _, line in scan.get("unclear_ids", ())
                if id_hash in shared_ids
            ]
    known = {(file.name, file.reason) for file in plan.unread}
    for name, own in sorted(tallies.items()):
        for reason, detail, kind in describe_flaws(merge_flaws(sorted(own))):
            if (name, reason) not in known:
                yield Skipped(name, reason, detail, text_kind=kind)


def _find_shared_ids(scans: list[Row]) -> set[int]:
    """Returns the hashes of the ids with lost letters that have several producer ids, and so may be several ids."""
    producer_ids: dict[int, set[int]] = defaultdict(set)
    for scan in scans:
        for id_hash, producer_id, _ in scan.get("unclear_ids", ()):
            producer_ids[id_hash].add(producer_id)
    return {id_hash for id_hash, own in producer_ids.items() if len(own) > 1}


def limit_places(rows: Iterable[Row]) -> list[Unreadable]:
    """Keeps the first unreadable places, and the last of each kind in each file, which counts those left out.

    What was read of a log depends only on the reasons in each file, and on the places at its beginning and end.
    """
    get_order = attrgetter("file", "position")
    totals: Counter[Hashable] = Counter()
    last: dict[Hashable, Unreadable] = {}

    def get_kind(place: Unreadable) -> Hashable:
        return place.replica_id, place.file, place.reason, place.is_tail, place.position == 0

    def count(row: Row) -> Unreadable:
        kind = get_kind(place := Unreadable(**row))
        totals[kind] += 1
        last[kind] = max(place, last.get(kind, place), key=get_order)
        return place

    places = heapq.nsmallest(row_limit.MAX_ROWS, map(count, rows), key=get_order)
    rest = totals - Counter(map(get_kind, places))
    return places + sorted(
        (last[kind]._replace(place_count=rest[kind]) for kind in rest), key=get_order
    )


def read_details(output: str, run_id: str, kind: str) -> Iterator[Row]:
    """Reads the rows of a small kind that belong to replicas, from the files that were just written."""
    files = stored.list_files(bronze.ENTRY, output, run_id)
    for file in data_files.read_ahead(file for file in files if file.partition[KIND] == kind):
        with data_files.open_file(file) as source:
            for rows in map(parse_details, source.iter_batches(use_threads=False)):
                yield from (row for row in rows if row["replica_id"] != WHOLE_LOG_DIR)
