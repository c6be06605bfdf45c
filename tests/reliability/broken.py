"""Breaks one rule for a whole pytest run: `-p tests.reliability.broken`, with AUDIT_BREAK set to its name."""

import os
from collections.abc import Callable
from typing import Any

from pipeline.replay.coordinator import transaction_state
from pipeline.replay.markers import visit_judgement
from pipeline.replay.markers.txn_judgement import Judgement
from pipeline.silver.producers import sequence_windows as history


def _judge_nothing(*_: Any, **__: Any) -> Judgement:
    return Judgement(None, None, None, None)


def no_duplicate() -> None:
    """A repeated sequence never counts as an exact duplicate."""
    views = history.SEQUENCE_VIEWS
    views["event"] = views["event"].replace("'exact'", "'reset'")


def no_open_run() -> None:
    """No open transaction is ever judged to hang."""
    visit_judgement.judge_txn = _judge_nothing


def no_illegal_step() -> None:
    """Every state may follow every other."""
    for state in transaction_state.LEGAL_PREVIOUS:
        transaction_state.LEGAL_PREVIOUS[state] = tuple(range(transaction_state.FENCE + 1))


def every_step_illegal() -> None:
    """No state may follow another."""
    for state in transaction_state.LEGAL_PREVIOUS:
        transaction_state.LEGAL_PREVIOUS[state] = ()


BREAKS: dict[str, Callable[[], None]] = {
    defect.__name__: defect
    for defect in (no_duplicate, no_open_run, no_illegal_step, every_step_illegal)
}
if chosen := os.environ.get("AUDIT_BREAK"):
    BREAKS[chosen]()
