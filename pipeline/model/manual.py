"""Names and finds the pages of the manual, which a clone has in `docs` and a wheel carries inside the package."""

from pathlib import Path

from pipeline.model.installation import DOCS, HAS_COMMAND, LAUNCHER

_PAGE_SUFFIXES = (".md", ".py", ".sh", ".yaml", ".conf", ".xml", ".properties")
_MOVED_PAGES = {
    "cluster.md": "guides/cluster.md",
    "concepts/clocks.md": "concepts/proofs.md",
    "copy-format.md": "reference/copy-format.md",
    "declared-applications.md": "guides/declared-applications.md",
    "fetch.md": "guides/fetch.md",
    "guides/records.md": "guides/ci.md",
    "guides/running-pipelines.md": "guides/declared-applications.md",
    "privacy.md": "concepts/privacy.md",
    "records.md": "guides/ci.md",
    "sql.md": "guides/sql.md",
    "steps.md": "guides/steps.md",
    "streams-state.md": "guides/streams-state.md",
    "tables.md": "reference/tables.md",
}
"""The addresses that earlier releases have printed or stored in findings, with the pages that have their content."""


def cite_page(address: str) -> str:
    """Takes an address below `docs`, such as `guides/repair.md`, and returns how a message names that page.

    The user of an installed package has no folder `docs`, and gets the command that prints the page.
    """
    return f"`{LAUNCHER} explain docs/{address}`" if HAS_COMMAND else f"docs/{address}"


def list_pages() -> dict[str, Path]:
    """Returns the file of each page and of each example, by its address below `docs`."""
    files = (file for file in sorted(DOCS.rglob("*")) if file.suffix in _PAGE_SUFFIXES)
    return {file.relative_to(DOCS).as_posix(): file for file in files}


def find_page(address: str) -> Path | None:
    """Takes an address as a message or a link has it, and returns the file of that page if there is one.

    `docs/guides/repair.md`, `../guides/repair.md#duplicates` and `repair.md` are the same page.
    """
    address = address.partition("#")[0].lstrip("./").removeprefix("docs/")
    pages = list_pages()
    if page := pages.get(_MOVED_PAGES.get(address, address)):
        return page
    namesakes = [file for file in pages.values() if file.name == address]
    return namesakes[0] if len(namesakes) == 1 else None
