"""Finds the symptom that people describe in their own words, before they know an error or a detector."""

import re
from string import Template
from typing import Any, NamedTuple

from pipeline.answers.answer import Cause
from pipeline.answers.errors.entries import build_fields, read_catalogue
from pipeline.answers.paste.characters import clean_text
from pipeline.model.advice import Step
from pipeline.model.installation import LAUNCHER

_MAX_WORDS = 40
"""A longer text holds some phrase by chance."""
_MAX_CLOSEST = 3


class Symptom(NamedTuple):
    """Something that people observe. Without logs, all its causes are open.

    Attributes:
        phrases: Patterns of whole words in lower case, each of which states the symptom.
        words: Beginnings of words that only hint at it.
        replaces: More general symptoms, whose phrases match the same texts.
    """

    name: str
    phrases: tuple[str, ...]
    words: str
    meaning: str
    causes: tuple[Cause[Any], ...]
    steps: tuple[Step, ...]
    replaces: tuple[str, ...] = ()


def _build_symptom(entry: dict[str, Any]) -> Symptom:
    steps = [
        Step(step["text"], f"{LAUNCHER} {step['command']}", kind="narrow_down")
        for step in entry["steps"]
    ]
    return Symptom(**build_fields(entry | {"steps": steps}))


_CATALOGUE = read_catalogue("symptoms")
SYMPTOMS = tuple(map(_build_symptom, _CATALOGUE["symptoms"]))


def is_log_line(text: str) -> bool:
    """Whether a program has written the text. Its words then describe no symptom."""
    return bool(re.search(_CATALOGUE["log_line"], text))


def find_symptom(text: str) -> Symptom | None:
    """Returns a symptom only if the text states it and no other. The words of a log line do not count."""
    words = _split_words(text)
    if len(words) > _MAX_WORDS or is_log_line(text) or re.search(_CATALOGUE["details"], text):
        return None
    stated = _list_stated(words)
    return stated[0] if len(stated) == 1 and not _has_phrase(words, _CATALOGUE["doubt"]) else None


def list_closest(text: str) -> list[Symptom]:
    """Returns the symptoms that a text states or hints at, the closest first. Rare hints count more."""
    if is_log_line(text):
        return []
    words = _split_words(text)[: 10 * _MAX_WORDS]
    stated = _list_stated(words)
    hints = [hint for symptom in SYMPTOMS for hint in symptom.words.split()]
    weights = {hint: 1 / hints.count(hint) for hint in hints if _has_phrase(words, rf"{hint}\w*")}

    def rate(symptom: Symptom) -> tuple[bool, float]:
        return symptom in stated, sum(weights.get(hint, 0) for hint in symptom.words.split())

    strong = weights.keys() - _CATALOGUE["weak_words"].split()
    related = [
        symptom
        for symptom in SYMPTOMS
        if symptom in stated or strong.intersection(symptom.words.split())
    ]
    return sorted(related, key=rate, reverse=True)[:_MAX_CLOSEST]


def _split_words(text: str) -> list[str]:
    """A single word with `_` or `/` is a name. The name of a setting, such as auto.offset.reset, stays one word."""
    text = clean_text(text).strip().lower()
    if len(text.split()) == 1 and re.search("[_/]", text):
        return []
    text = re.sub(r"n't\b|(?:(?<=does)|(?<=\b[dw]o)|(?<=\bca))nt\b", " not", text)
    return re.findall(r"(?<!\w)-\d+|[^\W_]{1,50}", re.sub(r"(?<=\w)\.(?=\w)", "", text))


def _has_phrase(words: list[str], phrase: str) -> bool:
    pattern = Template(phrase).substitute(_CATALOGUE["vocabulary"])
    return bool(re.search(rf"\b(?:{pattern})\b", " ".join(words)))


def _list_stated(words: list[str]) -> list[Symptom]:
    stated = [symptom for symptom in SYMPTOMS if _has_phrase(words, "|".join(symptom.phrases))]
    replaced = {name for symptom in stated for name in symptom.replaces}
    return [symptom for symptom in stated if symptom.name not in replaced]
