"""Makes the pages of commands, tables, settings, detectors and exceptions from the code: `python -m tools.generate`.

A page for each detector out of its docstring, a section for each table out of its declaration, a line for each
setting. A test compares what stands here with what this module makes.
"""

from pathlib import Path

from pipeline.gold.registry.pages import PAGES
from tools import (
    assumptions,
    client_errors,
    commands,
    dataframes,
    defects,
    detectors,
    limits,
    settings,
    tables,
)

DOCS = Path(__file__).resolve().parents[1] / "docs"


def render_pages() -> dict[str, str]:
    """Path below `docs` -> content of every generated page."""
    pages = {
        "detectors/README.md": detectors.render_overview(),
        "reference/configuration.md": settings.render_page(),
        "reference/commands.md": commands.render_page(),
        "reference/client-errors.md": client_errors.render_page(),
        "reference/assumptions.md": assumptions.render_page(),
        "reference/dataframes.md": dataframes.render_page(),
        "reference/defects.md": defects.render_page(),
        "concepts/limits.md": limits.update_page(
            (DOCS / "concepts/limits.md").read_text(encoding="utf-8")
        ),
        "../README.md": defects.update_readme(
            (DOCS.parent / "README.md").read_text(encoding="utf-8")
        ),
    }
    for layer in ("gold", "silver", "bronze"):
        pages[f"reference/{layer}-tables.md"] = tables.render_page(layer)
    for code, text in PAGES.items():
        pages[f"detectors/{code}.md"] = detectors.render_page(code, text)
    return pages


def main() -> None:
    """Write the pages, and remove those of detectors that are gone."""
    pages = render_pages()
    for name, text in pages.items():
        file = DOCS / name
        file.parent.mkdir(exist_ok=True)
        file.write_text(text, encoding="utf-8")
    for file in (DOCS / "detectors").glob("*.md"):
        if f"detectors/{file.name}" not in pages:
            file.unlink()


if __name__ == "__main__":
    main()
