"""Asks a run what a user would ask about one declaration: its summary, its report, `show`, `trace` and the records."""

import json
import re
from collections import Counter
from pathlib import Path
from typing import NamedTuple

import kafka_transaction_audit as kta
from tests.property.accounting.duties import Application, Duty
from tests.property.accounting.plans import PRODUCERS, Style
from tests.property.accounting.system import find_copy_ms
from tests.property.accounting.truth import DELAY_MS

_LOST_COUNT = re.compile(r"\b(\d+) lost\b")


class Answers(NamedTuple):
    """What the run has answered.

    Attributes:
        lost_counts: By place, all numbers that it gives as lost. Only `show` is about no other application.
        traces: By its true fate, the first word of `trace` for one record.
        affected: The ids that `affected_records` gives for the proven losses. None without such a finding.
        lost: The ids of the lost records whose input is still there.
    """

    lost_counts: dict[str, set[int]]
    traces: dict[str, str]
    affected: list[str] | None
    lost: list[str]
    has_damage: bool


def ask(run: kta.Run, application: Application, night: int) -> Answers | None:
    """A count has no answers about single records."""
    if application.style is Style.COUNT:
        return None
    texts = {
        "the summary": repr(run),
        "the report": Path(run.report).read_text(),
        "show": str(run.show(application.name)),
    }
    lost = [duty for duty in application.duties if duty.is_lost and duty.has_input]
    return Answers(
        lost_counts={place: _find_lost_counts(text) for place, text in texts.items()},
        traces={
            fate: str(run.trace(duty.event.id, by="value.id")).split()[0]
            for fate, duty in _choose_examples(application, night).items()
        },
        affected=_read_affected_ids(run, application),
        lost=sorted(duty.event.id for duty in lost),
        has_damage=any(topic.is_damaged for topic in application.topics),
    )


def _find_lost_counts(text: str) -> set[int]:
    return set(map(int, _LOST_COUNT.findall(" ".join(text.split()))))


def _choose_examples(application: Application, night: int) -> dict[str, Duty]:
    """Returns for each fate the newest due record that the copy has in full, and whose id is its own."""
    id_counts = Counter(duty.event.id for duty in application.duties)
    return {
        ("LOST", "ARRIVED", "REPEATED")[min(len(duty.outputs), 2)]: duty
        for duty in application.duties
        if duty.passed_ms and duty.passed_ms < find_copy_ms(night) - DELAY_MS
        if all(entry.is_present for entry in duty.inputs + duty.outputs)
        if id_counts[duty.event.id] == 1 and application.spell(duty.event) == duty.event
        if not duty.is_in_first_commit and (duty.is_lost or not duty.was_lost)
    }


def _read_affected_ids(run: kta.Run, application: Application) -> list[str] | None:
    """Asks only while the input has all lost records."""
    losses = run.findings.query(
        "`class` == 'lost' and certainty == 'proven' and status in ('new', 'open')"
    )
    finding_ids = list(losses[losses.group_id == application.name].finding_id)
    if not finding_ids or not all(duty.has_input for duty in application.duties if duty.was_lost):
        return None
    rows = [row for finding_id in finding_ids for row in run.affected_records(finding_id).collect()]
    if application.style in PRODUCERS:
        written = {application.spell(duty.event).id: duty.event.id for duty in application.duties}
        return sorted(written.get(row.id, row.id) for row in rows)
    return sorted(json.loads(row.value, parse_float=str)["id"] for row in rows)
