"""Reads the files in `catalogue`, and builds the causes that they list."""

import re
from collections.abc import Iterable, Iterator
from importlib.resources import files
from typing import Any, NamedTuple

import yaml

from pipeline.answers.answer import Cause, Status, decide
from pipeline.answers.consumers import offset_causes
from pipeline.applications.by_position.spark_jobs import spark_advice
from pipeline.model.advice import ACL_WARNING, READ_COMMITTED_IN_SPARK, Step
from pipeline.model.manual import cite_page
from pipeline.replay.known_defects import get_defect


def _format_steps(*steps: Step) -> list[str]:
    return [f"{step.text} {step.command}" if step.command else step.text for step in steps]


_SHARED: dict[str, Iterable[object]] = {
    "$acl_warning": [f"{ACL_WARNING}."],
    "$after_lower_end": _format_steps(*spark_advice.AFTER_LOWER_END),
    "$beyond_end": offset_causes.BEYOND_END_CAUSES,
    "$check_sends": [
        "To learn which sends are missing, compare the producer's own record of them with the topic, as "
        f"{cite_page('guides/producers.md')} shows."
    ],
    "$large_lag": offset_causes.LARGE_LAG_CAUSES,
    "$remove_partial_batch": _format_steps(spark_advice.REMOVE_PARTIAL_BATCH),
    "$rewind": offset_causes.REWIND_CAUSES,
    "$small_lag": offset_causes.SMALL_LAG_CAUSES,
    "$waits_for_every_offset": [offset_causes.WAITS_FOR_EVERY_OFFSET],
}
"""The steps and causes that findings and `show` use too. The catalogue includes them by these names."""


class Clues(NamedTuple):
    """The evidence for the causes of an error.

    Attributes:
        text: The text that holds the error, in lower case.
        shown: The names of the causes that the logs show for the producer or offset that the text names.
        is_conclusive: The logs would also show any other cause.
        proven: The causes that the numbers in the text prove together with the logs. `refuted` has the opposite.
    """

    text: str = ""
    shown: frozenset[str] = frozenset()
    is_conclusive: bool = False
    proven: frozenset[str] = frozenset()
    refuted: frozenset[str] = frozenset()


def read_catalogue(name: str) -> Any:
    """Returns the content of one file. `$fix_19690` stands for "fixed in ...", with the upgrade to choose.

    `$read_committed_in_spark` stands for the sentences that say how to change the isolation level of a Spark job.
    """
    text = (files(__package__) / "catalogue" / f"{name}.yaml").read_text(encoding="utf-8")
    text = re.sub(r"\$fix_(\d+)", lambda match: get_defect(int(match[1])).describe_fix(), text)
    text = text.replace("$read_committed_in_spark", READ_COMMITTED_IN_SPARK)
    return yaml.load(text, yaml.CSafeLoader if yaml.__with_libyaml__ else yaml.SafeLoader)


def build_fields(entry: dict[str, Any]) -> dict[str, Any]:
    """Turns the lists of an error or a symptom into tuples, and its causes into `Cause`."""
    return {
        key: tuple(_build_items(key, value)) if isinstance(value, list) else value
        for key, value in entry.items()
    }


def _build_items(key: str, items: list[Any]) -> Iterator[object]:
    for item in items:
        if key in ("causes", "steps") and isinstance(item, str) and item.startswith("$"):
            yield from _SHARED[item]
        else:
            yield _build_cause(**item) if key == "causes" else item


def _build_cause(
    name: str,
    text: str,
    remedy: str = "",
    *,
    is_traced: bool = False,
    unless: str = "",
    shown_by: str = "",
) -> Cause[Clues]:
    """Builds a cause from its keys in the catalogue.

    Args:
        is_traced: The cause leaves a trace in Kafka's logs. It is proven if they show it and no other.
        unless: The cause is refuted if the text of the error matches this pattern.
        shown_by: The cause is proven if the text matches this pattern.
    """

    def check(clues: Clues) -> Status:
        if name in clues.proven | clues.refuted:
            return decide(proven=name in clues.proven, refuted=name in clues.refuted)
        if unless and re.search(unless, clues.text):
            return Status.REFUTED
        if shown_by and re.search(shown_by, clues.text):
            return Status.PROVEN
        if is_traced and clues.is_conclusive and clues.shown:
            return decide(proven=clues.shown == {name}, refuted=name not in clues.shown)
        return Status.OPEN

    return Cause(name, text, remedy, check)
