"""The page and the classes of each detector, read from its source so that `explain` has to import none of them."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from importlib.resources import files
from typing import Any, NamedTuple

from pipeline.model.text import sanitise, suggest_nearest


class FindingClass(NamedTuple):
    """One class of a detector. It names several severities if the circumstances decide."""

    name: str
    severity: str
    certainty: str
    meaning: str


def _read_declarations() -> Iterator[dict[str, Any]]:
    for file in sorted(files("pipeline").joinpath("detect").iterdir(), key=lambda file: file.name):
        if not file.name.endswith(".py"):
            continue
        module = ast.parse(file.read_text(encoding="utf-8"))
        constants = {
            name: ast.literal_eval(node.value)
            for node in module.body
            if isinstance(node, ast.Assign)
            and (name := ast.unparse(node.targets[0])) in ("CODE", "CLASSES", "FIXED_IN")
        }
        if "CODE" in constants:
            yield constants | {"docstring": ast.get_docstring(module)}


def _format_fixes(versions: str | dict[str, str]) -> str:
    """Formats the versions that have a fix, for the whole detector or in one line for each class."""
    if isinstance(versions, str):
        return versions
    classes: dict[str, list[str]] = {}
    for name, words in versions.items():
        classes.setdefault(words, []).append("every other class" if name == "*" else f"`{name}`")
    return "".join(f"\n* {', '.join(names)}: {words}" for words, names in classes.items())


_DECLARATIONS = {module["CODE"]: module for module in _read_declarations()}
PAGES = {
    code: f"{module['docstring']}\n\nFixed in: {_format_fixes(module['FIXED_IN'])}"
    for code, module in _DECLARATIONS.items()
}
CLASSES = {
    code: tuple(
        FindingClass(name, severity, certainty, meaning)
        for (severity, certainty), meanings in module["CLASSES"].items()
        for name, meaning in meanings.items()
    )
    for code, module in _DECLARATIONS.items()
}


def describe_unknown_class(code: str, name: str | None) -> str:
    """Says that a detector has no class of this name. The text is empty if it has one."""
    names = [finding_class.name for finding_class in CLASSES.get(code, ())]
    if name is None or not names or name in names:
        return ""
    return sanitise(
        f"{code} has no class {name!r}{suggest_nearest(name, names) or ', only ' + ', '.join(names)}"
    )
