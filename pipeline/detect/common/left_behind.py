"""Finds open transactions that a running Flink job has left behind.

A subtask commits its transactions in order. Once it has committed a later one, no restore commits the open one.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable, Sequence
from typing import NamedTuple

import pyarrow.compute as pc

from pipeline.replay.application import FLINK_SINK_ID
from pipeline.silver.joins import ShareReader
from pipeline.storage.grouping import Grouping, group_table
from schemas import silver
from schemas.codes import TWO_PHASE_TIMEOUT_MS, ControlType

_MIN_AGE_MS = 30_000
"""Producers that only have similar ids overtake each other all the time, but not by so much."""
_TOOL = "kafka-transactions.sh --bootstrap-server <host:port>"
LEFT_BEHIND = (
    "Ids with the same prefix and subtask have committed later transactions. If this is a Flink job, it went on and "
    "left this one behind, and a restore will not commit it."
)


class LeftBehind(NamedTuple):
    """An open transaction that later ones of its subtask have overtaken."""

    transactional_id: str
    start_ms: int

    def list_steps(self) -> list[tuple[str, str]]:
        """Returns how to end it early: each instruction with its command."""
        name = shlex.quote(self.transactional_id)
        return [
            (
                "Ending it before its deadline aborts its records for good, as the deadline would: they are lost "
                "unless the job wrote them again. First make sure that the id belongs to a Flink job, and that it "
                f"is still Ongoing with start time {self.start_ms}:",
                f"{_TOOL} describe --transactional-id={name}",
            ),
            (
                "only then fence the id, by initTransactions of any producer or with the tools of Kafka 4.1 or later:",
                f"{_TOOL} forceTerminateTransaction --transactionalId={name}",
            ),
        ]

    def advise(self) -> str:
        """Returns the advice of a finding."""
        return f"{LEFT_BEHIND} " + "; ".join(map(" ".join, self.list_steps()))


def find_left_behind(
    list_readers: Callable[..., Sequence[ShareReader]], open_ids: set[str]
) -> dict[tuple[int, str], LeftBehind]:
    """Looks at the open transactions of these ids. Returns those left behind, by copy and id.

    Both transactions have to be in one partition, so the order in which logs were copied does not matter.
    """
    ids = set(filter(FLINK_SINK_ID.fullmatch, open_ids))
    if not ids:
        return {}
    writer = ("copy", "transactional_id")
    columns = (*writer, "start_ms", "txn_timeout_ms", "outcome")
    is_ongoing = (
        pc.field("outcome").is_null()
        & (pc.field("start_ms") > 0)
        & (pc.field("txn_timeout_ms") != TWO_PHASE_TIMEOUT_MS)
    )
    (ongoing,) = group_table(
        list_readers,
        silver.TRANSACTION,
        columns,
        Grouping(writer, is_ongoing, max=["start_ms"]),
        transactional_id=ids,
        is_ended=[False],
    )
    place = (*writer, "replica_id", "last_offset")
    (places,) = group_table(
        list_readers,
        silver.PARTITION_TXN,
        place,
        Grouping(place, pc.field("last_offset").is_valid()),
        transactional_id=ids,
        judgement=["open"],
    )
    subtask = pc.replace_substring_regex(pc.field("transactional_id"), r"\d+$", "")
    (commits,) = group_table(
        list_readers,
        silver.PARTITION_TXN,
        ("replica_id", "transactional_id", "first_offset", "marker_ms"),
        Grouping(
            ["replica_id", "subtask"],
            computed={"subtask": subtask},
            max=["first_offset", "marker_ms"],
        ),
        replica_id=set(places["replica_id"].to_pylist()),
        marker_type=[ControlType.COMMIT],
        is_transactional=[True],
    )
    starts = {
        (row["copy"], row["transactional_id"]): row["start_ms_max"] for row in ongoing.to_pylist()
    }
    newest = {(row["replica_id"], row["subtask"]): row for row in commits.to_pylist()}
    left_behind = {}
    for row in places.to_pylist():
        key = row["copy"], row["transactional_id"]
        commit = newest.get((row["replica_id"], key[1].rstrip("0123456789")))
        is_overtaken = commit is not None and commit["first_offset_max"] > row["last_offset"]
        if (
            commit
            and is_overtaken
            and key in starts
            and (commit["marker_ms_max"] or 0) > starts[key] + _MIN_AGE_MS
        ):
            left_behind[key] = LeftBehind(key[1], starts[key])
    return left_behind
