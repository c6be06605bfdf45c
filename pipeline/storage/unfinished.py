"""A file that stays in an output root from the start of an audit, or of its first step, until an audit finishes."""

from pipeline.model.errors import ForeignData
from pipeline.model.escaping import quote_words
from pipeline.model.installation import get_launcher
from pipeline.model.text import sanitise
from pipeline.storage import store
from pipeline.storage.ownership import has_traces

STEPS = "steps"
"""The folder in which a step leaves what the next one needs."""
_NAME = ".unfinished"
_FIRST_LINE = "An audit has started and has not finished."


def mark(output: str, run_id: str | None = None) -> None:
    """Notes that an audit starts, and its run if that is known."""
    run_ids = sorted({*list_runs(output), run_id or ""} - {""})
    lines = [_FIRST_LINE, *run_ids, ""]
    store.write_bytes(store.join(output, _NAME), "\n".join(lines).encode())


def mark_attempt(output: str, run_id: str | None = None) -> None:
    """Notes an audit that may fail before it gets the lock. A folder without results is left untouched."""
    is_noted = run_id in list_runs(output) if run_id else is_marked(output)
    if not is_noted and store.exists(store.join(output, "gold", "run")) and has_traces(output):
        mark(output, run_id)


def list_runs(output: str) -> list[str]:
    """Returns the runs that began after the newest completed one. A completed run may have been begun again."""
    if not is_marked(output):
        return []
    address = store.join(output, _NAME)
    first_line, _, rest = store.read_bytes(address).decode(errors="replace").partition("\n")
    if first_line not in (_FIRST_LINE, ""):
        raise ForeignData(address)
    return rest.splitlines()


def clear(output: str) -> None:
    """Notes that an audit has finished."""
    store.remove(store.join(output, _NAME))


def is_marked(output: str) -> bool:
    """Whether an audit started after the newest completed run."""
    return store.exists(store.join(output, _NAME))


def format_step_command(step: str, output: str, run_id: str) -> str:
    """Returns the command that continues a run."""
    return f"{get_launcher()} {step} --output {quote_words(output)} --run-id {quote_words(run_id)}"


def describe_next_step(output: str, run_id: str | None = None) -> str | None:
    """Says how to continue an unfinished run, or the last one by name. None if no step of it has finished."""
    for name in reversed(list_runs(output)):
        for step, next_step in (("replay", "detect"), ("ingest", "replay")):
            is_done = store.exists(store.join(output, STEPS, name, f"{step}.json"))
            if is_done and run_id in (None, name):
                command = format_step_command(next_step, output, name)
                return sanitise(
                    f"run {name} has no verdict yet, because its last finished step is {step}. "
                    f"Unless it is still running, continue it with: {command}"
                )
    return None
