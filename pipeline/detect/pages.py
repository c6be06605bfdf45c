"""The page and the classes of each detector, for `explain` and the manual."""

from __future__ import annotations

from collections.abc import Mapping
from inspect import cleandoc

from pipeline.detect import BY_CODE, MODULES
from pipeline.model.text import sanitise, suggest_nearest


def _format_fixes(versions: str | Mapping[str, str]) -> str:
    """Formats the versions that have a fix, for the whole detector or in one line for each class."""
    if isinstance(versions, str):
        return versions
    classes: dict[str, list[str]] = {}
    for name, words in versions.items():
        classes.setdefault(words, []).append("every other class" if name == "*" else f"`{name}`")
    return "".join(f"\n* {', '.join(names)}: {words}" for words, names in classes.items())


PAGES = {
    code: f"{cleandoc(module.__doc__ or '')}\n\nFixed in: {_format_fixes(module.FIXED_IN)}"
    for code, module in sorted(MODULES.items())
}
CLASSES = {code: detector.classes for code, detector in BY_CODE.items()}


def describe_unknown_class(code: str, name: str | None) -> str:
    """Says that a detector has no class of this name. The text is empty if it has one."""
    names = [finding_class.name for finding_class in CLASSES.get(code, ())]
    if name is None or not names or name in names:
        return ""
    return sanitise(
        f"{code} has no class {name!r}{suggest_nearest(name, names) or ', only ' + ', '.join(names)}"
    )
