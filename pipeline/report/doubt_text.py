"""The short form of a run's doubts, in which one cause cannot hide the others."""

from collections.abc import Sequence

from pipeline.bronze.coverage.doubts import Doubt, DoubtKind
from pipeline.model.grouping import group_rows
from pipeline.model.text import format_count
from pipeline.report.words import join_some

ONE_CAUSE = (
    DoubtKind.CLOCKS_DIFFER,
    DoubtKind.RETENTION_GAP,
    DoubtKind.EXPIRED_ROWS,
    DoubtKind.DAMAGE,
    DoubtKind.MISSING_TXN_INDEX,
    DoubtKind.ABSENT_PARTITION,
    DoubtKind.TOOL_TABLE,
)
"""The kinds that have one cause and one remedy, but a doubt for each topic, partition or file."""


def summarise_doubts(doubts: Sequence[Doubt]) -> list[str]:
    """Returns one paragraph for each cause. The first of each kind comes before all others, so that a cut keeps it."""
    firsts, others = [], []
    for kind, same in group_rows(doubts, lambda doubt: doubt.kind).items():
        if kind is DoubtKind.TOOL_TABLE:
            firsts.append(_join_files(same))
        elif kind in ONE_CAUSE and all(doubt.partitions for doubt in same):
            firsts.append(_join(same))
        else:
            first, *rest = dict.fromkeys(map(str, same))
            firsts.append(first)
            others += rest
    return [*firsts, *others]


def _join_files(doubts: Sequence[Doubt]) -> str:
    """Takes doubts about the output of other tools, and returns the first message, which counts the others."""
    first, *others = dict.fromkeys(doubts)
    if not others:
        return first.message
    return (
        f"{first.message.removesuffix('.')}. The input has {format_count(len(others), 'more such file')}, "
        "which may list other transactions. --details names each."
    )


def _join(doubts: Sequence[Doubt]) -> str:
    """Takes doubts with one cause, and returns the message of the first with the places of the others."""
    first, *others = dict.fromkeys(doubts)
    if not others:
        return first.message
    places = sorted({place for doubt in others for place in doubt.partitions} - first.partitions)
    if first.kind is DoubtKind.CLOCKS_DIFFER:
        unit, names = "other topic", list(dict.fromkeys(topic for topic, _ in places))
    else:
        unit, names = "other partition", [f"{topic}-{number}" for topic, number in places]
    if not names:
        rest = f"This partition has {format_count(len(others), 'more such case')}"
    else:
        subject = format_count(len(names), unit)
        if marker_count := sum(doubt.marker_count or 0 for doubt in others):
            subject = f"{format_count(marker_count, 'marker')} of {subject}"
        rest = f"The same cause affects {subject}: {join_some(names)}"
    return f"{first.message.removesuffix('.')}. {rest}."
