"""The values that a column may hold, for columns that have a fixed set of them."""

from __future__ import annotations

from pipeline.replay.coordinator.state_machine import CAUSES
from schemas import bronze, gold, silver
from schemas.codes import STATE_NAMES, ControlType
from schemas.gold import CERTAINTIES, SEVERITIES, STATUSES
from schemas.table import Table

_STATES = tuple(int(state) for state in STATE_NAMES)
_TYPES = tuple(int(control_type) for control_type in ControlType)
_VERSIONS = (0, 1, 2)

ACCEPTED: dict[Table, dict[str, tuple[int | str, ...]]] = {
    bronze.BATCH: {
        "magic": (0, 1, 2),
        "codec": (0, 1, 2, 3, 4),
        "timestamp_type": (0, 1),
    },
    bronze.TXN_STATE: {"state": _STATES},
    silver.COORDINATOR_STEP: {
        "state": _STATES,
        "previous_state": _STATES,
        "transaction_version": _VERSIONS,
        "cause": tuple(CAUSES),
    },
    silver.TRANSACTION: {
        "state": _STATES,
        "outcome": _TYPES,
        "transaction_version": _VERSIONS,
    },
    silver.OWNER: {"state": _STATES},
    silver.TRANSACTION_PARTITION: {"state": _STATES, "outcome": _TYPES},
    gold.FINDING: {
        "severity": SEVERITIES,
        "certainty": CERTAINTIES,
        "status": STATUSES,
    },
}
"""Whether a column may be null follows from its declaration."""
