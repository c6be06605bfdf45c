"""Counts the cases of Kafka's own tests that this folder names. Equal names in two classes count once."""

import re
from pathlib import Path


def test_there_are_enough():
    text = "".join(path.read_text() for path in Path(__file__).parent.glob("test_*_facts.py"))
    cases = set(re.findall(r"\b(?:test|should)[A-Z]\w+", text))
    print(len(cases), "cases")
    assert len(cases) >= 150
