"""The page of licences says what the packages' metadata say."""

from __future__ import annotations

from tools import licences


def test_the_page_matches_the_installed_packages() -> None:
    written = licences.PAGE.read_text(encoding="utf-8").splitlines()
    stale = [line for line in licences.render_page().splitlines() if line not in written]
    assert stale == [], "run: python -m tools.licences"
    pins = (licences.REPOSITORY / "constraints.txt").read_text(encoding="utf-8").split()
    assert len([line for line in written if line[:1] == "|"]) - 2 == len(pins)


def test_runtime_and_development_packages_are_marked() -> None:
    lines = licences.PAGE.read_text(encoding="utf-8").splitlines()
    cells = [[cell.strip() for cell in line.split("|")] for line in lines if line[:1] == "|"]
    use = {name: use for _, name, _, use, *_ in cells}
    assert {use[name] for name in ("pyspark", "pyarrow", "great_expectations")} == {"run"}
    assert {use[name] for name in ("mypy", "pytest", "moto")} == {"dev"}
