"""Finds what the manual and the notebooks import from the product."""

import re

from pipeline.model.installation import ROOT

_MODULE = r"(?:kafka_transaction_audit|jobs|pipeline|schemas)\b(?:\.\w+)*"
_STATEMENT = re.compile(rf"\bfrom {_MODULE} import (?:\([^)]*\)|\w+(?:, \w+)*)|\bimport {_MODULE}")
_DOTTED_NAME = re.compile(rf"`({_MODULE}\.\w+)\.(\w+)[`(]")
"""It has at least three parts, unlike Connect's setting `schemas.enable`."""


def find_imports(text: str) -> list[str]:
    """Returns the import statements of a text, and one for each dotted name in its prose."""
    named = [f"from {module} import {name}" for module, name in _DOTTED_NAME.findall(text)]
    return _STATEMENT.findall(text) + named


def list_documented_imports() -> list[str]:
    """Leaves out the pages about the code itself, and those about earlier releases."""
    files = [ROOT / "README.md", *ROOT.glob("notebooks/*.py"), *ROOT.glob("docs/**/*")]
    texts = (
        file.read_text(encoding="utf-8")
        for file in files
        if file.suffix in (".md", ".py", ".yaml", ".sh")
        and file.name
        not in ("architecture.md", "extending.md", "upgrading.md", "upgrading-earlier.md")
    )
    return sorted({line for text in texts for line in find_imports(text)})
