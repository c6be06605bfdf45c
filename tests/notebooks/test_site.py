"""The pages of docs as a site: every link holds, every page is there, nothing comes from the network."""

import json
import re
import shutil
from pathlib import Path

import pytest
from mkdocs.commands.build import build
from mkdocs.config import load_config
from mkdocs.exceptions import Abort

from pipeline.model.installation import ROOT

pytestmark = pytest.mark.slow

LOADED = re.compile(r"<(?:link|script|img|iframe)\b[^>]*?(?:href|src)=[\"']?([^\"' >]+)")
APPENDICES = ("silver-tables.html", "bronze-tables.html")


def _build_site(docs: Path, site: Path) -> Path:
    config = load_config(
        str(ROOT / "mkdocs.yml"), docs_dir=str(docs), site_dir=str(site), strict=True
    )
    config.plugins.on_startup(command="build", dirty=False)
    build(config)
    return site


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return _build_site(ROOT / "docs", tmp_path_factory.mktemp("site"))


def test_every_page_is_there_and_loads_nothing_from_elsewhere(site: Path) -> None:
    written = {file.relative_to(site).with_suffix("") for file in site.rglob("*.html")}
    for page in (ROOT / "docs").rglob("*.md"):
        name = page.relative_to(ROOT / "docs").with_suffix("")
        assert (name.parent / "index" if name.name == "README" else name) in written
    start = (site / "index.html").read_text(encoding="utf-8")
    assert "detectors/visibility.html" in start, "the navigation lists every detector"
    for file in site.rglob("*.html"):
        for address in LOADED.findall(file.read_text(encoding="utf-8")):
            assert not address.startswith(("http", "//")), (file, address)


def test_only_the_lists_of_columns_are_outside_the_search(site: Path) -> None:
    index = json.loads((site / "search/search_index.json").read_text(encoding="utf-8"))
    searched = {entry["location"].partition("#")[0] for entry in index["docs"]}
    pages = {file.relative_to(site).as_posix() for file in site.rglob("*.html")}
    appendices = {f"reference/{name}" for name in APPENDICES}
    assert pages - searched - {"404.html", "search.html"} == appendices


@pytest.mark.parametrize("name", APPENDICES)
def test_a_list_of_columns_is_linked_but_not_in_the_navigation(site: Path, name: str) -> None:
    page = (site / "reference/tables.html").read_text(encoding="utf-8")
    navigation, _, content = page.partition("</nav>")
    assert 'href="gold-tables.html"' in navigation
    assert name not in navigation
    assert f'href="{name}"' in content


@pytest.mark.parametrize("link", ["absent.md", "../guides/copying.md#no-such-heading"])
def test_a_broken_link_fails_the_build(tmp_path: Path, link: str) -> None:
    docs = tmp_path / "docs"
    shutil.copytree(ROOT / "docs", docs)
    with (docs / "concepts/limits.md").open("a", encoding="utf-8") as page:
        page.write(f"\n[broken]({link})\n")
    with pytest.raises(Abort):
        _build_site(docs, tmp_path / "site")
