"""Chooses the events of a finding's timeline: its whole transaction, and what the producer did around it.

The events are data, markers and offset commits in every partition of the transaction, the coordinator's records, and
leader elections. Data has the client's time unless the topic uses LogAppendTime. No verdict rests on a client's time.
"""

import sys
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import zip_longest
from pathlib import PurePosixPath
from typing import NamedTuple

from pipeline.model.finding import Coordinates, Finding
from pipeline.model.text import format_count
from pipeline.report.timeline import events
from pipeline.report.timeline.elections import Elections
from pipeline.report.timeline.events import Event
from pipeline.report.timeline.subjects import NEIGHBOURS, Subject, TimelineRows
from pipeline.report.words import Row, name_partition
from pipeline.storage.tables.run_tables import RunTables
from schemas.codes import OFFSETS_TOPIC

CONTEXT = 12
"""How many events of other transactions a lane holds."""
CONTEXT_LANES = 4
"""How many lanes are shown that hold only other transactions, apart from the finding's and the coordinator's."""
MAX_EVENTS, MAX_LANES = 48, 12
"""The limits of a timeline on the page. Two hundred timelines then take about 4 MB at most."""


class Timeline(NamedTuple):
    """Events in time order, and how many more the tables hold of the same producer, transactional id or group.

    `is_cut` says that runs of an incremental audit have expired which may have stored further events.
    `is_partly_counted` says that `left_out` does not include the events of some older nights.
    """

    events: Sequence[Event]
    left_out: int = 0
    is_cut: bool = False
    is_partly_counted: bool = False

    def describe_cut(self) -> str:
        return (
            "The timeline may lack events, because the runs that stored the older rows have expired. "
            "An event that it does not show may still have happened."
        )

    def describe_left_out(self) -> str:
        count = format_count(self.left_out, "more event")
        if self.is_partly_counted:
            count = f"at least {count}"
        return f"... and {count} of the same producer, transactional id or group, at earlier or later times"


def build_timelines(
    tables: RunTables,
    findings: Sequence[Finding | Coordinates],
    max_events: int = MAX_EVENTS,
    max_lanes: int = MAX_LANES,
) -> Iterator[Timeline]:
    """Yields a timeline for each finding. One that names no producer, id or group gets the batches around it."""
    if not findings:
        return
    tables = tables.allow_lost()  # The events that remain are still true.
    rows = TimelineRows(tables, findings)
    generations = rows.read_generations()
    elections = Elections(tables, rows.subjects)

    def complete(subject: Subject, chosen: Iterable[Event], left_out: int = 0) -> Timeline:
        timed = _sort_by_time(chosen)
        near = elections.list_near(subject, timed, _find_time(subject.focus, timed))
        is_cut = rows.may_lack_events(subject, (event.time_ms for event in timed))
        return Timeline(_sort_by_time(timed + near), left_out, is_cut, rows.has_unread_nights())

    for finding, subject, total in zip(findings, rows.subjects, rows.count_events()):
        if (offset := subject.lone_offset) is not None:
            yield complete(subject, _list_neighbours(rows, subject, offset))
            continue
        candidates = [
            (event, is_in_txn)
            for event, is_in_txn in _list_candidates(rows, subject, generations)
            if event.time_ms is not None
        ]
        first_lane = finding.partition_name
        chosen = _rank_events(candidates, subject.focus, first_lane, max_lanes)[:max_events]
        left_out = max(total - len(chosen), 0)
        nearest = _sort_by_distance(
            generations[subject.focus.group_id], subject.focus.first_offset or 0
        )
        chosen += map(events.describe_generation, nearest[:CONTEXT])
        yield complete(subject, _mark_evidence(chosen, finding), left_out)


def _mark_evidence(chosen: Sequence[Event], finding: Finding | Coordinates) -> list[Event]:
    """The folder of a segment has the name of its partition, and so has the lane of a batch or a marker."""
    evidence = finding.evidence if isinstance(finding, Finding) else ()
    cited = {(PurePosixPath(row.file).parent.name, row.offset) for row in evidence if row.file}
    return [event._replace(is_cited=(event.lane, event.offset) in cited) for event in chosen]


def _sort_by_time(chosen: Iterable[Event]) -> list[Event]:
    timed = [event for event in chosen if event.time_ms is not None]
    markers = [event for event in timed if event.is_marker]
    placed = (_place_between(event, markers) if event.kind == "data" else event for event in timed)
    return sorted(placed, key=lambda event: (event.placed_ms, event.lane, event.offset))


def _place_between(batch: Event, markers: Sequence[Event]) -> Event:
    """Keeps a batch from seeming to be ended by the marker of another transaction.

    That happens even with exact clocks, as a client stamps its next records before the previous marker is written.
    """
    in_lane = [marker for marker in markers if marker.lane == batch.lane]
    earlier_ms = [marker.time_ms for marker in in_lane if marker.offset < batch.offset]
    later_ms = [marker.time_ms for marker in in_lane if marker.offset > batch.offset]
    placed_ms = max([batch.time_ms, *earlier_ms])
    placed_ms = min([placed_ms, *later_ms])
    return batch._replace(shift_ms=placed_ms - batch.time_ms)


def _sort_by_distance(batches: Iterable[Row], offset: int) -> list[Row]:
    return sorted(batches, key=lambda row: (abs(row["base_offset"] - offset), row["base_offset"]))


def _list_neighbours(rows: TimelineRows, subject: Subject, offset: int) -> Iterator[Event]:
    batches = _sort_by_distance(rows.list_neighbours(subject), offset)
    for replica in subject.replicas:
        lane = name_partition(replica)
        if subject.replicas[1:]:
            lane += f", broker {replica['broker_id']}"
        nearest = [row for row in batches if row["replica_id"] == replica["replica_id"]]
        yield from (events.describe_neighbour(row, lane, offset) for row in nearest[:NEIGHBOURS])


def _list_candidates(
    rows: TimelineRows, subject: Subject, generations: dict[str | None, list[Row]]
) -> Iterator[tuple[Event, bool]]:
    """Yields each event near a finding, and whether it belongs to the finding's transaction."""
    focus = subject.focus
    spans = defaultdict(list)
    for row in subject.nearby_txns:
        if row["first_offset"] is not None:
            end = sys.maxsize if row["last_offset"] is None else row["last_offset"] + 1
            offsets = range(row["first_offset"], end)
            spans[name_partition(row)].append((offsets, subject.includes(row)))

    def match_spans(partition: str, offset: int) -> list[bool]:
        return [is_in_txn for offsets, is_in_txn in spans[partition] if offset in offsets]

    for row in rows.list_batches(subject):
        lane = name_partition(rows.replicas[row["replica_id"]])
        # The marker of any other batch was not read, so its transaction would look open.
        if (matches := match_spans(lane, row["base_offset"])) or lane == focus.partition_name:
            yield events.describe_batch(row, lane, focus), any(matches)
    for row in subject.nearby_txns:
        if row["marker_offset"] is not None:
            yield events.describe_marker(row, focus), subject.includes(row)
    for row in rows.list_steps(subject):
        yield events.describe_step(row, focus), row in subject.steps
    commits = {
        (f"{OFFSETS_TOPIC}-{row['offsets_partition']}", row["record_offset"]): row
        for row in rows.list_group_commits(subject) + rows.list_producer_commits(subject)
    }
    for place, row in commits.items():
        of_group = generations[row["group_id"]] if row["group_id"] == focus.group_id else []
        yield events.describe_commit(row, focus, of_group), any(match_spans(*place))


def _find_time(focus: Coordinates, nearby: Sequence[Event]) -> int:
    """Returns the time of a finding, by a broker's clock where there is one."""
    subjects = sorted((event.is_client_time, event.time_ms) for event in nearby if event.is_subject)
    times: list[int | None] = [time_ms for _, time_ms in subjects[:1]]
    times += [focus.first_timestamp_ms, focus.last_timestamp_ms]
    return next(filter(None, [*times, *sorted(event.time_ms for event in nearby)]), 0)


def _rank_events(
    candidates: Sequence[tuple[Event, bool]], focus: Coordinates, first_lane: str, max_lanes: int
) -> list[Event]:
    """Returns the most important events first. Lanes take turns, so that a busy one does not displace the others."""
    own_lane = focus.partition_name
    own_offset = focus.first_offset
    time_ms = _find_time(focus, [event for event, _ in candidates])

    def measure_distance(event: Event) -> int:
        if event.lane == own_lane and own_offset is not None:
            return abs(event.offset - own_offset)
        return abs(event.time_ms - time_ms)

    def rank(candidate: tuple[Event, bool]) -> tuple[bool, bool, bool, int, int]:
        event, is_in_txn = candidate
        # The marker says how the transaction ended, so it comes before any amount of data.
        is_data = is_in_txn and event.kind == "data"
        return not event.is_subject, not is_in_txn, is_data, measure_distance(event), event.offset

    by_lane: dict[str, list[Event]] = defaultdict(list)
    context_counts: Counter[str] = Counter()
    lane_ranks = []
    for event, is_in_txn in sorted(candidates, key=rank):
        lane = event.lane
        if lane not in by_lane:
            relevance = (
                lane != first_lane and not event.is_subject,
                event.kind != "state",
                not is_in_txn,
            )
            lane_ranks.append((relevance, measure_distance(event), lane))
        if is_in_txn or event.is_subject or context_counts[lane] < CONTEXT:
            by_lane[lane].append(event)
            context_counts[lane] += not is_in_txn
    main_lanes = sum(not all(relevance) for relevance, _, _ in lane_ranks)
    max_lanes = min(max_lanes, main_lanes + CONTEXT_LANES)
    turns = zip_longest(*(by_lane[lane] for *_, lane in sorted(lane_ranks)[:max_lanes]))
    return [event for turn in turns for event in turn if event is not None]
