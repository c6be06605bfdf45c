"""A hook of mkdocs that keeps the pages of `not_in_nav` out of the search. Its own search plugin cannot do that."""

import json
from pathlib import Path
from typing import Any

from mkdocs.structure.files import InclusionLevel, get_files


def on_post_build(config: Any) -> None:
    """Takes the settings of mkdocs, and removes those pages from the index that the search plugin has written."""
    pages = get_files(config).documentation_pages()
    left_out = {page.url for page in pages if page.inclusion is InclusionLevel.NOT_IN_NAV}
    file = Path(config["site_dir"], "search", "search_index.json")
    index = json.loads(file.read_text(encoding="utf-8"))
    index["docs"] = [
        entry for entry in index["docs"] if entry["location"].partition("#")[0] not in left_out
    ]
    file.write_text(json.dumps(index, separators=(",", ":")), encoding="utf-8")
