"""A short notation for the records of one transactional id, and their replay."""

from typing import Any, NamedTuple

from pipeline.replay.coordinator.state_machine import CoordinatorStep, IdOwner, IdReplay
from pipeline.replay.coordinator.transaction import Transaction
from pipeline.replay.coordinator.transaction_state import TxnRecord
from pipeline.replay.log_coverage import CoordinatorLog

EMPTY, ONGOING, PREPARE_COMMIT, PREPARE_ABORT, COMPLETE_COMMIT, COMPLETE_ABORT, DEAD, FENCE = range(
    8
)
TOMBSTONE = None
START_MS = 1_795_000_000_000
TIMEOUT_MS = 60_000
HIGH, LAST = 32766, 32767
"""The highest epoch that a producer gets, and the one that only ends its last transaction."""
NEW_ID = {"producer_id": 2}


class Row(NamedTuple):
    """One record: its state, and what is not the default."""

    state: int | None
    epoch: int
    wait_ms: int
    fields: dict[str, Any]


def row(state: int | None, epoch: int = 0, *, wait_ms: int = 10, **fields: Any) -> Row:
    """A record of producer 1.

    Args:
        state: New state; None is a tombstone.
        epoch: Producer epoch.
        wait_ms: How much later than the record before it was appended.
        **fields: Fields of `TxnRecord`; `partitions` are names with `+` between them (default `a`
            where the state lists any).
    """
    return Row(state, epoch, wait_ms, fields)


INIT, BEGIN = row(EMPTY), row(ONGOING)


def build_records(rows: list[Row], version: int = 0) -> list[TxnRecord]:
    """Turns rows into records at offsets 0, 1, ..., as they are written under a transaction.version."""
    records, now, start = [], START_MS, START_MS
    for offset, (state, epoch, wait_ms, fields) in enumerate(rows):
        now += wait_ms
        if state == ONGOING and (not records or records[-1].state != ONGOING):
            start = now
        lists = state in (ONGOING, PREPARE_COMMIT, PREPARE_ABORT)
        names = fields.get("partitions", "a" if lists else "")
        plain = {
            "offset": offset,
            "append_ms": now,
            "leader_epoch": 0,
            "value_version": None if state is None else min(version, 1),
            "state": state,
            "producer_id": 1,
            "producer_epoch": epoch,
            "txn_timeout_ms": TIMEOUT_MS,
            "start_ms": start if state not in (EMPTY, None) else None,
            "next_producer_id": -1,
            "client_transaction_version": 2 if version == 2 and state != EMPTY else None,
        }
        listed = "\x01".join(f"{name}\x000" for name in names.split("+") if name)
        records.append(TxnRecord(**{**plain, **fields, "partitions": listed}))
    return records


class IdHistory(NamedTuple):
    steps: list[CoordinatorStep]
    transactions: list[Transaction]
    owners: list[IdOwner]


def replay(rows, version=0, *, frontier=0, is_complete=True, partition_count=None) -> IdHistory:
    """Replays rows as the whole log of the id "id" in partition 5."""
    state = IdReplay("id", CoordinatorLog(0, 5, partition_count, frontier, is_complete))
    steps, transactions = state.replay(build_records(rows, version))
    last_transactions, owners = state.finish()
    return IdHistory(steps, transactions + last_transactions, owners)


def list_violations(history: IdHistory) -> list[tuple[int, str]]:
    """Returns the index and the broken rule of each violating record."""
    return [(at, step.violation) for at, step in enumerate(history.steps) if step.violation]


def list_causes(history: IdHistory) -> list[str]:
    return [step.cause for step in history.steps]
