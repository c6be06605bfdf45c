"""The page of licences says what the packages' metadata say."""

from tools import licences


def _read_licences(page: str) -> dict[str, str]:
    _, *rows = (line.strip("| ").split(" | ") for line in page.splitlines() if line[:2] == "| ")
    return {name: licence for licence, names in rows for name in names.split(", ")}


def test_the_page_matches_the_installed_packages() -> None:
    """Another version of Python may need fewer packages."""
    written = _read_licences(licences.PAGE.read_text(encoding="utf-8"))
    installed = _read_licences(licences.render_page())
    assert installed.items() <= written.items(), "run: python -m tools.licences"


def test_only_the_packages_of_an_installation_are_listed() -> None:
    names = set(_read_licences(licences.PAGE.read_text(encoding="utf-8")))
    assert names >= {"pyspark", "py4j", "pyarrow", "great-expectations"}
    assert names.isdisjoint({"mypy", "pytest", "moto"})
