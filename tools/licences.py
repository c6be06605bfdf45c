"""Writes `docs/reference/licences.md` from the metadata of the pinned packages."""

import re
from collections import defaultdict
from importlib.metadata import Distribution, PackageMetadata, PackageNotFoundError, distribution
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parent.parent
PAGE = REPOSITORY / "docs" / "reference/licences.md"
_HEAD = """# Licences of the dependencies

This page lists the packages that an installation downloads, by licence. None of them is part of this repository.
Spark, Delta Lake and the JARs of Delta Lake (`io.delta`) are under the Apache License 2.0.

`python -m tools.licences` generates the table from the packages' own metadata, for the versions in `constraints.txt`.
It leaves out the packages that only the tests, the manual or JupyterLab need.

| Licence | Packages |
|---|---|
"""
_CLASSIFIER = "License :: OSI Approved :: "


def read_licence(metadata: PackageMetadata) -> str:
    """The SPDX expression, else the classifiers, else the first line of the text."""
    expression = metadata.get("License-Expression")
    if expression:
        return str(expression)
    listed = [
        classifier
        for classifier in metadata.get_all("Classifier") or ()
        if classifier.startswith(_CLASSIFIER)
    ]
    if listed:
        return ", ".join(classifier.removeprefix(_CLASSIFIER) for classifier in listed)
    text = str(metadata.get("License") or "").strip()
    return text.splitlines()[0][:80] if text else "its metadata name none"


def find_dependencies(of: str) -> set[str]:
    """Return the names of a package and of the installed packages that it needs, without extras."""
    dependencies: set[str] = set()
    waiting = [of]
    while waiting:
        name = _normalise_name(waiting.pop())
        package = _find_installed(name)
        if package is None or name in dependencies:
            continue
        dependencies.add(name)
        waiting += [_parse_name(text) for text in package.requires or () if "extra ==" not in text]
    return dependencies


def render_page() -> str:
    """Returns the page, with a row for each licence."""
    from jobs.set_up import read_requirements

    direct = [_parse_name(text) for text in read_requirements(is_dev=False)]
    packages = defaultdict(list)
    for name in sorted(set().union(*map(find_dependencies, direct))):
        packages[read_licence(distribution(name).metadata)].append(name)
    rows = (f"| {licence} | {', '.join(names)} |\n" for licence, names in sorted(packages.items()))
    return _HEAD + "".join(rows)


def _parse_name(requirement: str) -> str:
    return re.split(r"[^A-Za-z0-9._-]", requirement, maxsplit=1)[0]


def _normalise_name(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


def _find_installed(name: str) -> Distribution | None:
    try:
        return distribution(name)
    except PackageNotFoundError:
        return None


if __name__ == "__main__":
    PAGE.write_text(render_page(), encoding="utf-8")
