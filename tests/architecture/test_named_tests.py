"""Rules name their tests, and the named files exist."""

import re
from pathlib import Path

from pipeline.gold.registry.detectors import MODULES
from pipeline.gold.registry.pages import PAGES

ROOT = Path(__file__).resolve().parents[2]
TEST_FILE = re.compile(r"\btests/[\w/]+\.py\b")


def list_named_tests(module):
    return TEST_FILE.findall(Path(module).read_text(encoding="utf-8"))


def test_the_named_tests_exist():
    named = [
        (module, test)
        for module in (ROOT / "pipeline").rglob("*.py")
        for test in list_named_tests(module)
    ]
    assert named
    assert [(module, test) for module, test in named if not (ROOT / test).is_file()] == []


def test_each_detector_names_its_tests():
    assert [code for code, module in MODULES.items() if not list_named_tests(module.__file__)] == []


def test_the_page_of_a_detector_names_no_test():
    """Its docstring is its page, so the tests belong in a comment."""
    assert [code for code, page in PAGES.items() if TEST_FILE.search(page)] == []
