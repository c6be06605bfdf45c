"""Keeps the runs of `mirror` apart from those of audits. Together, each would expire and stand in for the other."""

from pipeline.model.errors import OutputConflict
from pipeline.model.text import sanitise
from pipeline.storage import store
from pipeline.storage.ownership import MIRROR_NOTE

FOLDER = "mirror"
"""Where the runs of `mirror` go in an output that audits use."""
_OF_AUDITS = ("bronze", "gold", "fetched", ".unfinished")


def is_claimed(output: str) -> bool:
    return store.exists(store.join(output, MIRROR_NOTE))


def claim(output: str) -> None:
    if not is_claimed(output):
        store.write_bytes(store.join(output, MIRROR_NOTE), b"This output holds runs of mirror.\n")


def choose_root(output: str, *, is_default: bool) -> str:
    """Returns where `mirror` writes. The default output always stays free for audits."""
    if is_claimed(output):
        return output
    inner = store.join(output, FOLDER)
    has_audits = any(store.exists(store.join(output, name)) for name in _OF_AUDITS)
    return inner if is_default or has_audits or is_claimed(inner) else output


def refuse(output: str) -> None:
    """Raises `OutputConflict` for an output of `mirror`."""
    if is_claimed(output):
        raise OutputConflict(
            f"{sanitise(output)} holds runs of the command mirror. Only mirror, show and sql can use it. Audits need "
            "another --output."
        )
