"""The pages of docs as a site: every link holds, every page is there, nothing comes from the network."""

import json
import re
import shutil
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from urllib.parse import urlencode

import pytest
from mkdocs.commands.build import build
from mkdocs.config import load_config
from mkdocs.exceptions import Abort
from selenium.webdriver.support.wait import WebDriverWait

from pipeline.model.installation import ROOT
from tests.support.browser import open_browser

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


@pytest.fixture(scope="module")
def browser_and_address(site: Path):
    """The search needs a server."""
    handler = partial(SimpleHTTPRequestHandler, directory=site)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server, open_browser() as browser:
        Thread(target=server.serve_forever, daemon=True).start()
        yield browser, f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.mark.parametrize("words", ["--incremental", "error: timeout"])
def test_an_option_and_a_pasted_error_can_be_searched(browser_and_address, words: str) -> None:
    browser, address = browser_and_address
    browser.get(f"{address}/search.html?{urlencode({'q': words})}")
    results = "css selector", "#mkdocs-search-results article"
    assert WebDriverWait(browser, 60).until(lambda _: browser.find_elements(*results))


def test_the_search_box_stays_in_view(browser_and_address) -> None:
    browser, address = browser_and_address
    browser.get(f"{address}/reference/streams.html")
    script = """document.querySelector('.wy-side-scroll').scrollTop = 400;
        return document.querySelector('input[name=q]').getBoundingClientRect().top"""
    assert 0 <= browser.execute_script(script) < 200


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
