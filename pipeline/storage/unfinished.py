"""A file that stays in an output root from the start of an audit until an audit finishes."""

from __future__ import annotations

from pipeline.storage import store

_NAME = ".unfinished"


def mark(output: str, run_id: str | None = None) -> None:
    """Notes that an audit starts, and its run if that is known."""
    run_ids = sorted({*list_runs(output), run_id or ""} - {""})
    lines = ["An audit has started and has not finished.", *run_ids, ""]
    store.write_bytes(store.join(output, _NAME), "\n".join(lines).encode())


def list_runs(output: str) -> list[str]:
    """Returns the runs that began after the newest completed one. A completed run may have been begun again."""
    return store.read_text(store.join(output, _NAME)).splitlines()[1:] if is_marked(output) else []


def clear(output: str) -> None:
    """Notes that an audit has finished."""
    store.remove(store.join(output, _NAME))


def is_marked(output: str) -> bool:
    """Whether an audit started after the newest completed run."""
    return store.exists(store.join(output, _NAME))
