"""Puts the affected ranges of a finding into words."""

from collections.abc import Sequence

from pipeline.model.affected_range import AffectedRange, RangeKind
from pipeline.model.text import format_count, format_offsets
from pipeline.report.words import mention_rest, spell_out
from schemas.gold import Effect

MAX_RANGES = 10
EFFECTS = {effect: spell_out(effect) for effect in Effect} | {
    Effect.ABORTED: "aborted but delivered",
    Effect.UNCERTAIN: "may have the wrong outcome",
}
MISSING_EFFECTS = (Effect.LOST, Effect.REMOVED)
_READABILITY = {
    True: "still in the log",
    False: "no longer in the log",
    None: "may have left the log",
}


def name_effect(effect: str, *, is_proven: bool) -> str:
    """Returns the one word for an effect in all reports, such as "possibly lost" if its finding is unproven."""
    word = EFFECTS[Effect(effect)]
    return word if is_proven or effect not in MISSING_EFFECTS else f"possibly {word}"


def format_place(span: AffectedRange) -> str:
    offsets = format_offsets([(span.first_offset, span.last_offset)])
    return f"{span.topic}-{span.partition} {offsets}"


def format_range(span: AffectedRange, *, is_proven: bool = True) -> str:
    """Returns a text such as `orders-0 offsets 3..5: 3 records lost (exact, still in the log)`."""
    word = name_effect(span.effect, is_proven=is_proven)
    if span.kind:
        text = f"may be {EFFECTS[span.effect]}"
        if span.kind is RangeKind.UNRELIABLE:
            text = f"{format_count(span.offset_count, 'record')} {word}, but maybe at other offsets"
        return f"{format_place(span)}: {text} ({span.kind}, {_READABILITY[span.is_readable]})"
    records = "records" if span.record_count is None else format_count(span.record_count, "record")
    if not span.is_exact:
        records = f"{span.record_count:,} of them" if span.record_count else "some or all"
        if span.effect is Effect.LOST and not span.record_count:
            word = "may be lost"  # The loss can lie wholly in other ranges of the finding.
    return (
        f"{format_place(span)}: {records} {word} "
        f"({'exact' if span.is_exact else 'not exact'}, {_READABILITY[span.is_readable]})"
    )


def list_first_ranges(ranges: Sequence[AffectedRange], *, is_proven: bool = True) -> list[str]:
    rest = mention_rest(len(ranges) - MAX_RANGES, "the table gold.affected_range")
    return [*(format_range(span, is_proven=is_proven) for span in ranges[:MAX_RANGES]), *rest]
