"""A hook of mkdocs that adds the page of every detector to the navigation."""

from pathlib import Path
from typing import Any


def on_config(config: Any) -> Any:
    """Put a page for each detector below the entry `Detectors` of the section `Appendix`.

    Args:
        config: Settings of mkdocs.

    Raises:
        ValueError: `mkdocs.yml` has no such entry.
    """
    appendix = (item for section in config["nav"] for item in section.get("Appendix", ()))
    entry = next((item for item in appendix if item == {"Detectors": "detectors/README.md"}), None)
    if entry is None:
        raise ValueError("the navigation has no entry Detectors: detectors/README.md in Appendix")
    pages = sorted(Path(config["docs_dir"], "detectors").glob("*.md"))
    names = [file.stem for file in pages if file.stem != "README"]
    overview: list[Any] = [{"All detectors": "detectors/README.md"}]
    entry["Detectors"] = overview + [{name: f"detectors/{name}.md"} for name in names]
    return config
