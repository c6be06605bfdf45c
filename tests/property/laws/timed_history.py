"""Histories of one partition and one coordinator in true time, which any two clocks can stamp. They need no Spark."""

import random
from typing import NamedTuple

import numpy as np

from pipeline.replay.coordinator_activity import measure_activity
from pipeline.replay.log_coverage import (
    ALWAYS,
    NEVER,
    CoordinatorCoverage,
    Coverage,
    PartitionCoverage,
    Tolerances,
    compute_certain_until,
)
from pipeline.replay.markers.labels import MarkerAlignment, MarkerStatus
from pipeline.replay.markers.reasons import Reason
from pipeline.silver.producers.partition_rows import judge
from tests.property.laws.clocks import make_clock, right_clock
from tests.replay.facts import NOW
from tests.replay.test_linear_time import EXPECTED, KEY, TXN
from tests.replay.test_surplus_aborts import read_rows
from tests.support.builders import ABORT, COMMIT, COMPLETE_ABORT, COMPLETE_COMMIT

FAULTS = ("lost marker", "other outcome", "stray commit", "operator's abort")
_FAULTY = (
    MarkerAlignment.TORN,
    MarkerAlignment.UNEXPECTED,
    MarkerAlignment.WRONG_OUTCOME,
    MarkerAlignment.WRONG_EPOCH,
)
_UNPROVEN = (Reason.ONLY_BY_TIME, Reason.MAY_BE_SKIPPED, Reason.SURPLUS_ABORT)


class Marker(NamedTuple):
    ms: int
    producer_id: int
    epoch: int
    outcome: int
    records_epoch: int | None


class Decision(NamedTuple):
    added_ms: int
    prepare_ms: int
    complete_ms: int
    marker: Marker


class TimedHistory:
    """A few producers that commit at random, or strictly periodically. Either log may be cut at either end."""

    def __init__(self, seed, fault=None):
        self.rng = rng = random.Random(seed)
        self.version = rng.choice([0, 0, 0, 2])
        self.period_ms = rng.choice([None, None, 1_000, 5_000, 60_000])
        self.decisions, self.markers = [], []
        count, abort_share = rng.choice([4, 12, 40, 90]), rng.choice([0, 0.05, 0.2])
        pauses_ms = rng.choice([(60, 400), (200, 3_000), (5_000, 20_000)])
        for producer_id in range(1, rng.choice([1, 1, 3]) + 1):
            self._run_producer(producer_id, count, abort_share, pauses_ms)
        self.end_ms = max(decision.complete_ms for decision in self.decisions)
        self.elected_ms = self._choose_time(0, 1)
        self.is_stopped = rng.random() < 0.5
        self.markers_from_ms, self.decisions_from_ms = (
            rng.choice([NEVER, NEVER, self._choose_time(0, 0.3)]) for _ in range(2)
        )
        self.markers_until_ms, self.decisions_until_ms = (
            ALWAYS if self.is_stopped else self._choose_time(0.7, 1.1) for _ in range(2)
        )
        if fault:
            self._plant(fault)

    def _choose_time(self, low_share, high_share):
        return NOW + round(self.rng.uniform(low_share, high_share) * (self.end_ms - NOW))

    def _run_producer(self, producer_id, count, abort_share, pauses_ms):
        rng, ms, epoch = self.rng, NOW + 17 * producer_id, 0
        has_empty_markers = rng.random() < 0.3
        for _ in range(count):
            ms += self.period_ms or rng.randint(*pauses_ms)
            epoch += rng.random() < 0.02  # A restart.
            is_empty = has_empty_markers and rng.random() < 0.05
            records_epoch = None if is_empty else epoch
            epoch += self.version == 2
            outcome = ABORT if rng.random() < abort_share else COMMIT
            marker = Marker(ms + rng.randint(1, 5), producer_id, epoch, outcome, records_epoch)
            self.decisions.append(Decision(ms - 30, ms, marker.ms + rng.randint(1, 5), marker))
            self.markers.append(marker)
            if has_empty_markers and rng.random() < 0.05:
                self.markers.append(marker._replace(ms=marker.ms + 15, records_epoch=None))

    def _plant(self, fault):
        """Changes a transaction of producer 1 in the middle of the history."""
        middle_ms = self._choose_time(0.35, 0.65)
        own = (row.marker for row in self.decisions if row.marker.producer_id == 1)
        marker = min(own, key=lambda row: (row.records_epoch is None, abs(row.ms - middle_ms)))
        if fault in ("lost marker", "other outcome"):
            self.markers.remove(marker)
        if fault == "other outcome":
            self.markers.append(marker._replace(outcome=1 - marker.outcome))
        if fault == "stray commit":
            self.markers.append(marker._replace(ms=marker.ms + 20, outcome=COMMIT))
        if fault == "operator's abort":
            epoch = marker.records_epoch
            self.markers.append(marker._replace(ms=marker.ms - 20, epoch=epoch, outcome=ABORT))

    def choose_clocks(self):
        """Returns a clock for the leaders and one for the coordinator. At least one is wrong."""
        wrong = [make_clock(self.rng, NOW, self.end_ms, period_ms=self.period_ms) for _ in range(2)]
        return self.rng.choice([wrong, [wrong[0], right_clock], [right_clock, wrong[1]]])

    def prove_faults(self, leader_clock, coordinator_clock):
        """Stamps the history with two clocks, and returns each proven fault as its label and its producer id."""
        txns = self._list_txns(leader_clock)
        expected = self._list_expected(coordinator_clock)
        if not txns or not expected:
            return set()
        coverage = self._describe_coverage(txns, expected)
        txns.sort(key=lambda txn: txn["producer_id"])
        judged = judge(KEY, read_rows(txns), read_rows(expected), coverage)
        return _list_proven(txns, expected, judged)

    def _list_txns(self, clock):
        txns, begun = [], set()
        for number, marker in enumerate(sorted(self.markers, key=lambda marker: marker[:2])):
            session = marker.producer_id, marker.records_epoch
            is_first, has_records = session not in begun, marker.records_epoch is not None
            begun.add(session)
            leader_epoch = int(marker.ms > self.elected_ms)
            if self.markers_from_ms < marker.ms < self.markers_until_ms:
                txns.append(TXN | {
                    "producer_id": marker.producer_id, "owner_is_current": True, "owner_producer_epoch": 999,
                    "first_offset": 2 * number if has_records else None, "is_transactional": has_records,
                    "first_sequence": int(not is_first), "first_append_ms": None, "first_timestamp_ms": None,
                    "first_leader_epoch": leader_epoch, "min_epoch": marker.records_epoch,
                    "max_epoch": marker.records_epoch, "marker_offset": 2 * number + 1,
                    "marker_epoch": marker.epoch, "marker_type": marker.outcome,
                    "marker_ms": clock(marker.ms, leader_epoch), "marker_leader_epoch": leader_epoch,
                })  # fmt: skip
        return txns

    def _list_expected(self, clock):
        """The true time of a record serves as its offset."""
        return [
            EXPECTED | {
                "producer_id": marker.producer_id, "producer_epoch": marker.epoch - (self.version == 2),
                "prepare_epoch": marker.epoch, "outcome": marker.outcome, "transaction_version": self.version,
                "state": COMPLETE_COMMIT if marker.outcome == COMMIT else COMPLETE_ABORT,
                "transaction_offset": added_ms - NOW, "prepare_offset": prepare_ms - NOW,
                "complete_offset": complete_ms - NOW, "added_ms": clock(added_ms, 0),
                "prepare_ms": clock(prepare_ms, 0), "complete_ms": clock(complete_ms, 0),
            }
            for added_ms, prepare_ms, complete_ms, marker in sorted(self.decisions, key=lambda row: row.added_ms)
            if self.decisions_from_ms < added_ms and prepare_ms < self.decisions_until_ms
        ]  # fmt: skip

    def _describe_coverage(self, txns, expected):
        tolerances = Tolerances()
        times = np.array([row["complete_ms"] for row in expected])
        read_ms, settled_ms = (
            ALWAYS if self.is_stopped else compute_certain_until(times[-1], times, (), margin_ms)
            for margin_ms in (tolerances.clock_skew_ms, tolerances.patience_ms)
        )
        frontier_ms = NEVER if self.decisions_from_ms == NEVER else expected[0]["added_ms"]
        log = CoordinatorCoverage(
            read_ms, frontier_ms, {0: measure_activity(times)}, True, settled_ms, frontier_epoch=0
        )
        until_ms = ALWAYS if self.is_stopped else max(txn["marker_ms"] for txn in txns)
        partition = PartitionCoverage(txns[0]["marker_offset"] - 1, until_ms, self.is_stopped)
        return Coverage({KEY: partition}, {(0, 0): log}, {0: log}, tolerances)


def _list_proven(txns, expected, judged):
    proven = set()
    for number, txn in enumerate(txns):
        row = {name: column[number] for name, column in judged.txn_columns.items()}
        is_unproven = row.get("reason_code") in _UNPROVEN
        labels = [row.get("outside"), row.get("zombie")]
        if row["alignment"] in _FAULTY and not is_unproven:
            labels.append(row["alignment"])
        # That an operator has aborted is no fault. But the epoch can refute it, because only a coordinator raises it.
        is_raised = txn["max_epoch"] is not None and txn["marker_epoch"] > txn["max_epoch"]
        if row["alignment"] == MarkerAlignment.MANUAL_ABORT and is_raised:
            labels.append(row["alignment"])
        proven |= {(str(label), txn["producer_id"]) for label in labels if label}
    columns = judged.expected_columns
    for row, status, sign in zip(expected, columns["status"], columns["missing_sign"], strict=True):
        if status == MarkerStatus.MISSING and sign is None:
            proven.add((str(status), row["producer_id"]))
    return proven
