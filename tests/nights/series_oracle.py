"""Decides whether a night is right: it must have exactly the alarms of a full audit of the same copy.

The two do not have the same evidence, so these differences are allowed, and no others. Each has one function below.

    a night may also have an alarm      if                                                       function
    that an earlier audit proved        the logs have lost its proof since                       `compare`
    about a planted fault               only the night has the markers that show it              `is_planted`

    a night may lack an alarm           if
    that only the removal has caused    an audit of the logs without the removal lacks it too    `_is_caused_by_removal`
    other than a hang                   clocks step, and the night said that it could not check  `_is_admitted`

With transaction version 2 and logs from which nothing is removed, only one difference is left: the planted copy of a
marker in `is_planted`.
"""

from collections.abc import Iterator, Set
from typing import NamedTuple

from pipeline.replay.markers.outcome import Basis, RecordOutcome
from pipeline.replay.markers.txn_judgement import UNLISTED
from pipeline.silver.totals import UNJUDGED_ALIGNMENTS
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC
from tests.nights.series_lives import LIFE_MS, BusyCluster, Fault
from tests.nights.series_replays import Replayed

HANGS = (*UNLISTED, "prepare_stuck", "past_deadline", "owner_not_copied_late")
WRONG_MARKERS = ("torn", "wrong_outcome", "wrong_epoch", "early_completion", "unexpected")
CAUSES = {("late", "zombie"), ("late", "outside"), ("late", "outcome"), ("lost", "outcome")}
"""The planted faults that cause other alarms than those about markers."""
MARKER_DELAYS_MS = {
    ("wrong", "wrong_outcome"): 2_000,
    ("wrong", "torn"): 2_000,
    ("lost", "torn"): LIFE_MS,
    ("again", "torn"): 42_000,
    ("again", "unexpected"): 42_000,
}
"""For a planted fault and the class that it causes, how long after the decision the faulty marker may follow."""
TXN_COLUMNS = (
    *(
        "topic",
        "partition",
        "producer_id",
        "first_offset",
        "marker_offset",
        "last_irregular_offset",
    ),
    *("marker_ms", "alignment", "judgement", "outside", "zombie", "outcome_basis"),
)
EXPECTED_COLUMNS = (
    "status",
    "topic",
    "partition",
    "prepare_offset",
    "transactional_id",
    "producer_id",
    "prepare_ms",
)


class Alarm(NamedTuple):
    """A row from which a detector makes a finding.

    Attributes:
        time_ms: The time of a faulty marker, or of the decision that lacks its marker.
    """

    kind: str
    topic: str
    partition: int
    offset: int
    label: str | None = None
    producer_id: int | None = None
    time_ms: int | None = None


def compare(
    model: BusyCluster,
    tonight: Replayed,
    full: Replayed,
    proven: Set[Alarm] = frozenset(),
    with_history: Set[Alarm] | None = None,
) -> tuple[list[Alarm], list[Alarm]]:
    """Returns the false alarms of a night, and the alarms of the full audit that the night has missed.

    Args:
        proven: The alarms of earlier full audits.
        with_history: The alarms of a full audit of the same logs, if nothing had been removed from them.
    """
    of_night, of_full = list_alarms(tonight), list_alarms(full)
    false = [alarm for alarm in of_night - of_full - proven if not is_planted(alarm, model)]
    missed = [
        alarm
        for alarm in of_full - of_night
        if not _is_caused_by_removal(alarm, with_history)
        and not _is_admitted(alarm, model, tonight)
    ]
    return false, missed


def is_planted(alarm: Alarm, model: BusyCluster) -> bool:
    """Before version 2, a night may prove a fault of a marker that the full audit reports as not checked."""
    name = alarm.topic, alarm.partition
    faults = [row for row in model.faults if row.name == name]
    faults = [row for row in faults if row.producer_id in (alarm.producer_id, None)]
    if model.version == 2:
        # This fault may copy a marker of an older epoch, which a full audit takes for a retry.
        faults = [
            row for row in faults if (row.kind, alarm.label) == ("unexpected_commit", "unexpected")
        ]
    return alarm.kind != "hang" and any(_explains(row, alarm) for row in faults)


def _explains(fault: Fault, alarm: Alarm) -> bool:
    """Whether a fault of the same producer and partition is of the right kind, and at the right time."""
    if fault.prepare_ms is None:  # The faults of `model_faults` have no time.
        return True
    if alarm.kind == "missing":
        return fault.prepare_ms == alarm.time_ms
    if alarm.kind != "marker":
        return (fault.kind, alarm.kind) in CAUSES
    latest_ms = MARKER_DELAYS_MS.get((fault.kind, alarm.label))
    return latest_ms is not None and -2_000 <= alarm.time_ms - fault.prepare_ms <= latest_ms


def _is_caused_by_removal(alarm: Alarm, with_history: Set[Alarm] | None) -> bool:
    """Without the previous transaction of their producer, these get another class, or look like a fault."""
    can_be_caused = with_history is not None and alarm.kind in ("marker", "outside")
    return can_be_caused and alarm not in with_history


def _is_admitted(alarm: Alarm, model: BusyCluster, tonight: Replayed) -> bool:
    """Before version 2, markers are matched by time. Around a step of a clock, that depends on the older markers."""
    is_matched_by_time = model.version < 2 and model.pace and alarm.kind != "hang"
    return bool(is_matched_by_time) and (alarm.topic, alarm.partition) in _list_unchecked(tonight)


def _list_unchecked(tables: Replayed) -> set[tuple[str, int]]:
    """Returns the partitions with markers that a night, or one before it, has reported as not checked."""
    return {
        row[1:]
        for run in (*tables.earlier, tables)
        for row in zip(
            *run["partition_txn"].select(["alignment", "topic", "partition"]).to_pydict().values()
        )
        if row[0] in UNJUDGED_ALIGNMENTS
    }


def list_alarms(tables: Replayed) -> set[Alarm]:
    """The class of a hang is left out, because it is not part of the finding's id."""
    return set(_find_alarms(tables))


def _find_alarms(tables: Replayed) -> Iterator[Alarm]:
    cut = {(log.topic, log.partition) for log in tables.run.replicas if log.history_start_offset}
    for row in tables["partition_txn"].select(TXN_COLUMNS).to_pylist():
        log, first = (row["topic"], row["partition"]), row["first_offset"]
        found = [(name, first, row[name]) for name in ("outside", "zombie") if row[name]]
        if row["alignment"] in WRONG_MARKERS:
            marker = row["marker_offset"], row["alignment"], row["producer_id"], row["marker_ms"]
            yield Alarm("marker", *log, *marker)
        if row["judgement"] in HANGS:
            found.append(("hang", first, None))
            outcome = row["outcome_basis"] and Basis(row["outcome_basis"]).outcome
            if outcome not in (None, RecordOutcome.UNKNOWN):
                found.append(("outcome", first, outcome.value))
        # After retention, each producer's first batch is irregular, but no finding.
        if row["last_irregular_offset"] is not None and log not in cut:
            found.append(("irregular", row["last_irregular_offset"], None))
        yield from (Alarm(kind, *log, *values, row["producer_id"]) for kind, *values in found)
    markers = tables["transaction_partition"].select(EXPECTED_COLUMNS).to_pydict().values()
    yield from (Alarm(*row) for row in zip(*markers) if row[0] in ("missing", "prepare_stuck"))
    steps = tables["coordinator_step"].select(["coordinator_partition", "offset", "violation"])
    for partition, offset, violation in zip(*steps.drop_null().to_pydict().values()):
        # A full audit reports a misplaced id at the first record that the cleaner has left.
        offset = 0 if violation == "wrong_partition" else offset
        yield Alarm("violation", TXN_TOPIC, partition, offset, violation)
    for row in tables["committed_offset"].to_pylist():
        place = OFFSETS_TOPIC, row["offsets_partition"], row["record_offset"]
        before = row["previous_committed_offset"]
        if row["outcome"] == "materialised" and before and row["committed_offset"] < before:
            yield Alarm("rewind", *place)
