"""The page in a real browser: no errors, filters, keyboard, hostile ids, ten thousand findings."""

import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from selenium.webdriver.common.action_chains import ActionChains
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.select import Select

from pipeline.gold.figure_queries import compute_figures
from pipeline.gold.figures import read_figures, store_figures
from pipeline.model.finding import Finding
from pipeline.report.page import render_page_files
from pipeline.settings.config import Config
from pipeline.storage.store import write_files
from pipeline.storage.tables.queries import RunQueries
from pipeline.storage.tables.run_tables import RunTables
from tests.report.hostile import corpus
from tests.report.test_applications import make_service
from tests.support import stored_output
from tests.support.browser import open_browser
from tests.support.shared_spark import get_spark
from tests.support.stored_output import RUN_ID, finding, summary
from tests.support.texts import find_numbers

pytestmark = pytest.mark.slow
CODES = ("hanging_transaction", "duplicate_batch", "zombie_write")
OPEN_ALL = "document.querySelectorAll('details').forEach(element => { element.open = true })"


@pytest.fixture(scope="module")
def browser() -> Iterator[Any]:
    """A headless Chromium."""
    with open_browser() as opened:
        yield opened


def _write_page(
    root: Path,
    findings: list[dict[str, Any]],
    assets: str = "inline",
    rows: stored_output.Tables | None = None,
    **changed: Any,
) -> Path:
    stored_output.write(root, rows or stored_output.tables(), summary())
    if rows:
        with closing(RunQueries(get_spark(), RunTables(str(root), RUN_ID))) as queries:
            store_figures(
                compute_figures(queries.select, RunTables(str(root), RUN_ID)), str(root), RUN_ID
            )
    directory = root / "runs" / RUN_ID
    run = summary(verdict="failed", **changed)
    settings = Config.model_validate({"max_examples": 100_000, "report": {"html_assets": assets}})
    files = render_page_files(
        RunTables(str(root), run["run_id"]), run, list(map(Finding.from_row, findings)), settings
    )
    write_files(directory, {name: [text] for name, text in files.items()})
    return directory / "report.html"


def _build_findings(count: int) -> list[dict[str, Any]]:
    return [
        finding(
            finding_id=f"{number:064x}",
            code=CODES[number % 3],
            topic=f"topic-{number % 50}",
            partition=number % 7,
            first_offset=number,
            producer_epoch=number,  # Zombie writes of one epoch would be one entry.
            severity="critical" if number < count // 2 else "minor",
            explanation="Producer 7 wrote it, and no marker ends it. " * 3,
        )
        for number in range(count)
    ]


def _list_errors(browser: Any) -> list[str]:
    return [entry["message"] for entry in browser.get_log("browser") if entry["level"] == "SEVERE"]


def _count(browser: Any, selector: str = ".finding:not([hidden])") -> int:
    return browser.execute_script("return document.querySelectorAll(arguments[0]).length", selector)


def _choose(browser: Any, name: str, value: str) -> None:
    script = "const element = document.getElementById(arguments[0]); element.value = arguments[1]; "
    script += "element.dispatchEvent(new Event('change'))"
    browser.execute_script(script, name, value)


def _search(browser: Any, text: str) -> None:
    field = browser.find_element("id", "search")
    field.clear()
    field.send_keys(text)
    # A later timer with the same delay runs after the one that starts the search.
    browser.execute_async_script("setTimeout(arguments[0], 120)")


def test_filters_and_order(browser: Any, tmp_path: Path) -> None:
    browser.get(_write_page(tmp_path, _build_findings(60)).as_uri())
    assert _list_errors(browser) == []
    assert _count(browser) == 60
    _choose(browser, "by-code", "zombie_write")
    assert _count(browser) == 20
    _choose(browser, "by-severity", "minor")
    assert _count(browser) == 10
    _choose(browser, "by-code", "")
    _choose(browser, "by-severity", "")
    _choose(browser, "by-topic", "topic-3")
    assert _count(browser) == 2
    _choose(browser, "by-topic", "")
    _search(browser, f"{41:064x}")
    assert _count(browser) == 1
    assert find_numbers(browser.find_element("id", "count").text) == ["1", "60"]
    _search(browser, "nothing holds this")
    assert _count(browser) == 0
    _search(browser, "topic-3 zombie_write")
    wanted = [
        row for row in _build_findings(60) if "topic-3" in row["topic"] and row["code"] == CODES[2]
    ]
    assert _count(browser) == len(wanted)
    browser.execute_script("document.getElementById('search').value = ''")
    _choose(browser, "sort", "code")
    first = browser.execute_script("return document.querySelector('.finding').dataset.code")
    assert first == "duplicate_batch"
    assert _list_errors(browser) == []


def test_everything_is_reached_by_keyboard(browser: Any, tmp_path: Path) -> None:
    browser.get(_write_page(tmp_path, _build_findings(2)).as_uri())
    reached = []
    for _ in range(40):
        ActionChains(browser).send_keys(Keys.TAB).perform()
        element = browser.switch_to.active_element
        reached.append(element.get_attribute("id") or element.tag_name)
        if element.tag_name == "summary" and "unfold" in reached:
            break
    assert {"search", "by-code", "sort", "unfold"} <= set(reached)
    ActionChains(browser).send_keys(Keys.ENTER).perform()
    assert browser.execute_script("return document.querySelector('.finding').open") is True
    ActionChains(browser).send_keys(Keys.TAB, Keys.TAB).perform()
    assert browser.switch_to.active_element.tag_name in ("summary", "button")


def test_hostile_ids_are_harmless(browser: Any, tmp_path: Path) -> None:
    texts = [text.encode("utf-8", "backslashreplace").decode() for text in corpus()[:-1]]
    findings = [
        finding(
            finding_id=f"{number:064x}", topic=text, transactional_id=text, title=text, advice=text
        )
        for number, text in enumerate(texts)
    ]
    page = _write_page(tmp_path, findings)
    browser.get(page.as_uri())
    browser.execute_script(OPEN_ALL)
    time.sleep(0.5)
    assert _list_errors(browser) == []
    assert (_count(browser, "script"), _count(browser, "img, iframe, a[href^=java]")) == (1, 0)
    unfiltered_count = _count(browser)
    _search(browser, "onerror")
    assert 0 < _count(browser) < unfiltered_count
    assert browser.current_url == page.as_uri()


def test_the_applications_begin_on_the_first_screen(browser: Any, tmp_path: Path) -> None:
    metrics = {"width": 1280, "height": 800, "deviceScaleFactor": 1, "mobile": False}
    findings = [
        finding(code="application_offsets", group_id=f"g{n}", partition=n, title="word " * 25)
        for n in range(30)
    ]
    browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)
    browser.get(_write_page(tmp_path, findings).as_uri())
    row = browser.find_element("css selector", ".application").rect
    browser.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})
    assert row["y"] + row["height"] <= 800


@pytest.mark.spark
@pytest.mark.parametrize("group", ["group-7", "group-149"])
def test_the_search_finds_a_group_without_a_finding(
    browser: Any, tmp_path: Path, group: str
) -> None:
    topics = [topic for number in range(150) for topic in make_service(f"group-{number}")]
    rows = stored_output.tables() | {"group_topic": topics}
    browser.get(_write_page(tmp_path, _build_findings(2), rows=rows).as_uri())
    line = browser.find_element("id", "found-applications")
    _search(browser, group)
    assert f": {group} (" in line.text
    _search(browser, "group-150")
    assert not line.is_displayed()


def test_a_suspicion_is_found_as_unproven(browser: Any, tmp_path: Path) -> None:
    findings = _build_findings(2)
    findings[1]["certainty"] = "suspicion"
    browser.get(_write_page(tmp_path, findings).as_uri())
    _search(browser, "unproven")
    assert _count(browser) == 1


def test_a_linked_finding_is_open(browser: Any, tmp_path: Path) -> None:
    findings = [finding(partition=number) for number in range(3)]
    anchor = f"#f-{findings[2]['finding_id'][:12]}"
    browser.get(_write_page(tmp_path, findings).as_uri() + anchor)
    assert _count(browser, ".finding[open]") == _count(browser, f"{anchor}[open]") == 1


def test_a_link_shows_only_its_own_advice_after_a_search(browser: Any, tmp_path: Path) -> None:
    billing, ledger = (
        finding(code="application_offsets", group_id=name, partition=number, title=name)
        for number, name in enumerate(["billing", "ledger"])
    )
    anchor = f"#f-{ledger['finding_id'][:12]}"
    browser.get(_write_page(tmp_path, [billing, ledger]).as_uri())
    _search(browser, "billing")
    browser.find_element("css selector", f"#f-{billing['finding_id'][:12]} > summary").click()
    browser.execute_script("scrollTo(0, 0)")
    browser.find_element("css selector", f".problems a[href='{anchor}']").click()
    browser.execute_async_script("requestAnimationFrame(() => setTimeout(arguments[0], 120))")
    assert _count(browser, ".finding[open]") == _count(browser, f"{anchor}[open]") == 1
    assert browser.find_element("id", "search").get_attribute("value") == ""
    top = f"return document.querySelector('{anchor}').getBoundingClientRect().top"
    assert 0 <= browser.execute_script(top) < 200


def test_the_list_follows_the_controls_after_going_back(browser: Any, tmp_path: Path) -> None:
    browser.get(_write_page(tmp_path, _build_findings(12)).as_uri())
    Select(browser.find_element("id", "by-severity")).select_by_value("minor")
    Select(browser.find_element("id", "sort")).select_by_value("code")
    browser.get("about:blank")
    browser.back()
    browser.execute_async_script("setTimeout(arguments[0], 120)")
    assert browser.find_element("id", "by-severity").get_attribute("value") == "minor"
    shown = browser.find_elements("css selector", ".finding:not([hidden])")
    assert [row.get_attribute("data-code") for row in shown] == sorted(CODES * 2)


@pytest.mark.parametrize("entry", [".finding", ".application"])
def test_a_focused_entry_has_a_ring(browser: Any, tmp_path: Path, entry: str) -> None:
    browser.get(_write_page(tmp_path, [finding(code="application_offsets", group_id="g")]).as_uri())
    summary = browser.find_element("css selector", f"{entry} > summary")
    browser.execute_script("arguments[0].scrollIntoView({block: 'center'})", summary)
    # What lies outside an entry is clipped, so the ring has to show inside it.
    plain = summary.screenshot_as_png
    browser.execute_script("arguments[0].focus({focusVisible: true})", summary)
    assert summary.screenshot_as_png != plain
    assert summary.value_of_css_property("outline-offset").startswith("-")


def test_the_address_names_the_opened_finding(browser: Any, tmp_path: Path) -> None:
    findings = [finding(partition=number) for number in range(2)]
    anchor = f"#f-{findings[1]['finding_id'][:12]}"
    page = _write_page(tmp_path, findings).as_uri()
    browser.get(page)
    for address in (page + anchor, page):
        browser.find_element("css selector", f"{anchor} > summary").click()
        assert browser.current_url == address


def test_a_consequence_is_inside_its_cause_and_can_be_found(browser: Any, tmp_path: Path) -> None:
    pinned = finding(code="lso_pinned")
    page = _write_page(tmp_path, [finding(), finding(partition=1), pinned])
    browser.get(f"{page.as_uri()}#f-{pinned['finding_id'][:12]}")
    assert len(browser.find_elements("css selector", ".finding[open] .finding[open]")) == 1
    _choose(browser, "by-code", "lso_pinned")
    assert find_numbers(browser.find_element("id", "count").text) == ["1", "2"]
    _choose(browser, "by-code", "hanging_transaction")
    assert _count(browser) == 2
    words = browser.find_elements("css selector", "pre.command span")
    assert "--start-offset" in [word.get_attribute("textContent") for word in words]


def test_the_page_works_with_and_without_its_assets(browser: Any, tmp_path: Path) -> None:
    page = _write_page(tmp_path, _build_findings(3), "dir")
    assert (page.parent / "report.css").exists()
    assert "<style" not in page.read_text(encoding="utf-8")
    browser.get(page.as_uri())
    assert _list_errors(browser) == []
    assert browser.execute_script("return document.getElementById('filters').hidden") is False
    (page.parent / "report.css").unlink()
    (page.parent / "report.js").unlink()
    browser.get(page.as_uri())
    text = browser.find_element("tag name", "main").text
    assert "FAILED" in text
    for section in ("verdict", "coverage", "findings", "health"):
        assert browser.find_element("id", section).is_displayed()
    assert browser.execute_script("return document.getElementById('filters').offsetHeight") == 0
    assert len(_list_errors(browser)) == 2, "the two files that were removed"


@pytest.mark.parametrize("width", [400, 1200])
def test_nothing_is_wider_than_the_screen(browser: Any, tmp_path: Path, width: int) -> None:
    metrics = {"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": width < 500}
    browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)
    browser.get(_write_page(tmp_path, [finding(topic="t" * 249, title="x" * 300)]).as_uri())
    browser.execute_script(OPEN_ALL)
    wide = browser.execute_script("return document.documentElement.scrollWidth")
    inner = "const plot = document.querySelector('.finding .plot'); return plot.scrollWidth - plot.clientWidth"
    beyond = browser.execute_script(inner)
    browser.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})
    assert wide <= width
    assert (beyond > 0) is (width < 500), "a timeline scrolls in its own box"


def test_a_phone_shows_the_marked_event_of_a_timeline(browser: Any, tmp_path: Path) -> None:
    metrics = {"width": 400, "height": 800, "deviceScaleFactor": 1, "mobile": True}
    browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)
    marked = finding(code="marker_audit", first_offset=1, last_offset=1)
    browser.get(f"{_write_page(tmp_path, [marked]).as_uri()}#f-{marked['finding_id'][:12]}")
    browser.execute_async_script("requestAnimationFrame(() => setTimeout(arguments[0], 120))")
    script = """const plot = document.querySelector('.finding .plot');
        return [plot.scrollLeft, plot.querySelector('.alert').getBoundingClientRect().right]"""
    scrolled, right = browser.execute_script(script)
    browser.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})
    assert scrolled > 0
    assert 0 < right < 400


@pytest.mark.full
def test_ten_thousand_findings_fit_one_page(browser: Any, tmp_path: Path) -> None:
    findings = _build_findings(10_000)
    page = _write_page(tmp_path, findings)
    assert page.stat().st_size < 10_000_000
    browser.get(page.as_uri())
    assert _count(browser) == 10_000
    _choose(browser, "by-code", "zombie_write")
    zombies = [row for row in findings if row["code"] == "zombie_write"]
    assert _count(browser) == len(zombies)
    _search(browser, "topic-3")
    assert _count(browser) == sum("topic-3" in row["topic"] for row in zombies)


@pytest.mark.full
@pytest.mark.spark
def test_five_thousand_partitions_fit_one_page(browser: Any, tmp_path: Path) -> None:
    """Each partition has a long topic name, an open transaction, a doubt, and two findings."""
    rows = stored_output.tables()
    run, replica = rows["partition_history"][0], rows["replica"][0]
    names = [f"orders-by-customer-and-region-{number:04d}" for number in range(5_000)]
    rows["partition_history"] = [
        run | {"topic": name, "partition": 0, "producer_id": 7 + number, "replica_id": 100 + number}
        for number, name in enumerate(names)
    ]
    rows["partition_history"] += [
        row | {"first_offset": 5, "is_open": True, "marker_offset": None, "marker_ms": None}
        for row in rows["partition_history"]
    ]
    rows["replica"] = [
        replica | {"replica_id": 100 + number, "topic": name, "partition": 0, "log_end_offset": 9}
        for number, name in enumerate(names)
    ]
    findings = [
        finding(
            finding_id=f"{number:064x}", topic=names[number % 5_000], producer_id=7 + number % 5_000
        )
        for number in range(10_000)
    ]
    doubts = [f"{name}-0: __transaction_state-3 was not copied" for name in names]
    page = _write_page(tmp_path, findings, rows=rows, could_not_judge=doubts)
    figures = read_figures(RunTables(str(tmp_path), RUN_ID))
    assert figures is not None
    assert figures.lag.partitions_behind == 5_000
    assert page.stat().st_size < 10_000_000
    browser.get(page.as_uri())
    _choose(browser, "by-topic", names[17])
    assert _count(browser) == 2
    assert _list_errors(browser) == []
