"""Decides whether a difference in a field of `same` is proven. Pipelines and producers share this.

A field counts only after some record has arrived with an equal value in it. Otherwise a misspelt name would pass with
null on both sides, and another unit or form would make every record look changed.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from pipeline.applications.by_id.fates import FieldFate, RecordFault
from pipeline.model.delivery import Delivery
from pipeline.model.text import format_count
from pipeline.settings.applications import DeclaredApplication
from schemas.delivery import DeliveryObstacle

_SHARED_IDS = "many records share their id, so the fields of same cannot be compared. Set by to a unique event id"


class FieldProofs(NamedTuple):
    """What a run knows about the fields of one declaration.

    Attributes:
        confirmed: The names of the fields in which this run or an earlier one has seen an equal value.
        proven: The numbers of the fields whose differences are findings.
    """

    confirmed: list[str]
    proven: set[int]
    doubt: tuple[DeliveryObstacle, str] | None


def judge_fields(
    entry: DeclaredApplication,
    counts: Mapping[tuple[str, int], int],
    earlier: Iterable[Delivery],
    *,
    has_arrivals: bool,
    has_shared_ids: bool,
) -> FieldProofs:
    """`counts` has the records by the state and the number of a field."""
    known = {name for row in earlier for name in row.confirmed_fields or ()}
    confirmed = []
    proven = set()
    doubts = []
    for number, name in enumerate(entry.field_names):
        changed_count = counts.get((RecordFault.CHANGED, number), 0)
        if name in known or counts.get((FieldFate.EQUAL, number)):
            confirmed.append(name)
        if count := counts.get((FieldFate.UNREADABLE, number)):
            text = (
                f"the field {name} cannot be read in {format_count(count, 'record')}. For Avro or Protobuf, check "
                "gate.records.formats"
            )
            doubts.append((DeliveryObstacle.NOT_DECODED, text))
        if has_shared_ids and (changed_count or counts.get((FieldFate.AMBIGUOUS, number))):
            doubts.append((DeliveryObstacle.AMBIGUOUS, _SHARED_IDS))
        elif name in confirmed:
            proven.add(number)
        elif has_arrivals:
            doubts.append((DeliveryObstacle.NO_MATCH, _describe_unconfirmed(name, changed_count)))
    return FieldProofs(confirmed, proven, next(iter(doubts), None))


def _describe_unconfirmed(name: str, changed_count: int) -> str:
    if not changed_count:
        return f"the field {name} has no value in the records that have arrived. Check its name in same"
    return (
        f"the field {name} differs in {format_count(changed_count, 'record')}, and has an equal value in none. Either "
        "all were changed, or the two sides have other names, units or forms. Compare one record with its partner"
    )
