"""Holds the source of a Kafka Streams application against its sink, because it purges the topics between them.

All its transactions of one night are one stretch. Between any two cuts (`waiting_records.py`), the sink must get the
output of what was consumed from the source, plus what waited at the first cut, minus what waits at the second:

    night       consumed   waiting at its cut   due          written
    Monday      100        4                    96           96
    Tuesday     50         0 to 9               45 to 54     47
    Wednesday   20         1                    19 to 28     24

Each night fits. But Tuesday and Wednesday together owe 4 + 70 - 1 = 73 records, so 2 are missing.
"""

from collections.abc import Iterator
from typing import NamedTuple

from pipeline.applications.by_count.declared.counts import DeclaredCount
from pipeline.applications.by_count.declared.stretch_counts import Passage
from pipeline.model.text import format_count

OTHER_DECLARATIONS = (
    "To compare each record, add `by` to the declaration. If it merges or drops records, as a record cache does, "
    "declare only a maximum, such as `outputs_per_input: {max: 1}`"
)


class Difference(NamedTuple):
    """Sums between two cuts that do not fit the declaration.

    Attributes:
        deviation: It holds whatever output the waiting records give. It is 0 if they may explain the difference, or if
            deleted offsets were taken for records.
    """

    consumed: int
    written: int
    deviation: int


def find_difference(count: DeclaredCount, passage: Passage) -> Difference | None:
    """Returns the largest difference between any two cuts."""
    return max(_list_differences(count, passage), key=lambda row: abs(row.deviation), default=None)


def _list_differences(count: DeclaredCount, passage: Passage) -> Iterator[Difference]:
    stretches = {stretch.sums.night: stretch for stretch in count.stretches}
    cuts = sorted(passage.waiting.items())
    for start, (_, before) in enumerate(cuts):
        consumed = 0
        written = 0
        is_input_read = True
        for night, after in cuts[start + 1 :]:
            if stretch := stretches.get(night):
                if stretch.obstacles:
                    break
                consumed += stretch.input_records
                written += stretch.output_records
                is_input_read &= not stretch.counts_deleted_input
            if passage.measure(consumed, written, before, after):
                deviation = passage.measure(
                    consumed, written, before._replace(least=0), after._replace(least=0)
                )
                yield Difference(consumed, written, deviation if is_input_read else 0)


def explain_passage(count: DeclaredCount, passage: Passage) -> str:
    consumed = sum(stretch.input_records for stretch in count.counted_stretches)
    written = sum(stretch.output_records for stretch in count.counted_stretches)
    return (
        f"Group {count.account.group_id} consumed {format_count(consumed, 'record')} from its sources and wrote "
        f"{written:,} to {', '.join(count.declaration.outputs)}. The count allows for the records that wait in "
        f"{', '.join(passage.topics)}."
    )


def explain_difference(count: DeclaredCount, passage: Passage, difference: Difference) -> str:
    topics = ", ".join(passage.topics)
    sums = (
        f"it consumed {format_count(difference.consumed, 'record')} from its sources and wrote "
        f"{difference.written:,} to {', '.join(count.declaration.outputs)}"
    )
    if not difference.deviation:
        return (
            f"{sums}, and the records in {topics} do not clearly explain that. {OTHER_DECLARATIONS}"
        )
    amount = format_count(abs(difference.deviation), "record")
    if difference.deviation < 0:
        verdict = "fewer than declared. They are lost, unless it holds them in a state store or drops them on purpose"
    else:
        verdict = "more than declared. They are duplicates, unless they come from a state store, a timer or a reset"
    return f"{sums}. Allowing for what waits in {topics}, that is at least {amount} {verdict}. {OTHER_DECLARATIONS}"


def count_unchecked(count: DeclaredCount, passage: Passage) -> int:
    """Returns how many input records of the counted stretches can lack their output without a difference."""
    waiting_by_night = {
        night: waiting for night, waiting in passage.waiting.items() if waiting.is_known
    }
    nights = [stretch.sums.night for stretch in count.counted_stretches]
    if not waiting_by_night or not nights:
        return 0
    first = passage.get_waiting_before(nights[0])
    consumed = sum(stretch.input_records for stretch in count.counted_stretches)
    return min(first.most - first.least + waiting_by_night[max(waiting_by_night)].most, consumed)
