"""What the cause of a missing record means for its finding of the detector `delivery`."""

from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from pipeline.model.assumptions import Assumption
from schemas.delivery import MissingCause

ASSUMPTIONS = {
    MissingCause.MAYBE_OTHER_SPELLING: Assumption.IDS_ARE_SPELLED_ALIKE,
    MissingCause.MAYBE_TOMBSTONE: Assumption.NO_UNSEEN_TOMBSTONE,
    MissingCause.MAYBE_NEWER_ROW: Assumption.NO_NEWER_ROW,
    MissingCause.MAYBE_RESENT: Assumption.IS_NEW_CHANGE,
    MissingCause.MAYBE_SUPERSEDED: Assumption.HIGHEST_VERSION_WAS_NEWEST,
    MissingCause.MAYBE_DEAD_LETTER: Assumption.NO_DEAD_LETTER,
    MissingCause.KEY_DELETED: Assumption.KEEPS_DELETED_KEYS,
    MissingCause.MAYBE_DUPLICATE: Assumption.IS_FIRST_OF_ID,
    MissingCause.MAYBE_OUTPUT_REMOVED: Assumption.OUTPUTS_WERE_KEPT,
    MissingCause.MAYBE_REMOVED: Assumption.NO_ROWS_DELETED,
    MissingCause.DELETED_OR_REPLACED: Assumption.NO_ROWS_DELETED,
    MissingCause.PASSED_UNSEEN: Assumption.OFFSETS_WERE_RECORDS,
    MissingCause.MAYBE_COMPACTED: Assumption.OFFSETS_WERE_RECORDS,
    MissingCause.OFFSET_SHARED: Assumption.ROW_IS_OF_FORMER_TOPIC,
    MissingCause.NEW_CHECKPOINT: Assumption.SKIPPED_RECORDS_NEED_ROWS,
}
DELETABLE = "deletable"
"""Is part of the id of each finding that `deletes: allowed` ends."""
_MAX_OPERATIONS = 5
_SENTENCES = {
    MissingCause.BEYOND_REMOVED: "Retention or compaction has removed some outputs, but fewer than are missing. "
    "Nothing shows which ones, so the ranges that are not exact list all candidates.",
    MissingCause.BEYOND_COMPACTED: "Compaction may have removed other input records with the same ids, but fewer than "
    "there are further outputs. Nothing shows which ones, so the ranges that are not exact list all candidates.",
    MissingCause.MAYBE_OUTPUT_REMOVED: "Retention or compaction has removed some outputs. But those offsets seem too "
    "old for these records, or have already excused other missing records.",
    MissingCause.LEFT_INPUT: "An earlier run saw records wait for their output. Retention has since deleted them from "
    "the input, and the output has got too few records without an input to hold them.",
    MissingCause.MAYBE_COMPACTED: "An earlier run saw records wait for their output, and no new output can be theirs. "
    "Retention has since deleted them, but the cleaner may have removed them before the pipeline read them.",
    MissingCause.MAYBE_OTHER_SPELLING: "Outputs without an input have the same ids, apart from their spelling.",
    MissingCause.TOPIC_RECREATED: "The topic was deleted and created again, and the job did not begin the new topic "
    "at its start. Any rows with these offsets belong to the former topic.",
    MissingCause.OFFSET_SHARED: "The topic was deleted and created again, and the job seems not to have begun the "
    "new topic at its start. The table has too few rows with these offsets for both topics.",
    MissingCause.PASSED_UNSEEN: "The pipeline has passed offsets for which the table has no row, and they left Kafka "
    "before an audit saw them. The topic shows no sign of transactions or compaction.",
    MissingCause.NEW_CHECKPOINT: "The table has no row between the job's position in the earlier audit and the "
    "start of its new checkpoint.",
    MissingCause.MAYBE_REMOVED: "Neither an earlier audit nor an older version of the table shows whether the "
    "records had arrived.",
    MissingCause.MAYBE_DEAD_LETTER: "As many dead letters could not be matched. They may belong to any of the missing "
    "records.",
    MissingCause.KEY_DELETED: "A later tombstone or delete event of their keys may have removed their rows.",
    MissingCause.EXPIRED: "The oldest rows are gone, and no history of the table shows why.",
    MissingCause.VANISHED: "No history of the table shows what has removed them.",
}


class Variant(NamedTuple):
    """Ranges share a finding only if they agree in this, so that one of them never raises or lowers another."""

    is_minor: bool
    can_be_allowed: bool
    assumption: Assumption | None
    topic_generation: int

    @classmethod
    def from_cause(cls, cause: MissingCause, topic_generation: int) -> Variant:
        is_minor = cause in (MissingCause.DELETED, MissingCause.EXPIRED)
        return cls(is_minor, cause.can_be_allowed, ASSUMPTIONS.get(cause), topic_generation)

    def list_id_parts(self) -> Iterator[str]:
        if self.is_minor:
            yield "minor"
        if self.can_be_allowed:
            yield DELETABLE
        if self.assumption:
            yield self.assumption.stored_name
        if self.topic_generation:
            yield f"generation {self.topic_generation}"


def explain_causes(causes: Collection[MissingCause], operations: Sequence[str]) -> Iterator[str]:
    """Yields sentences. `operations` are in the order of the offsets."""
    if any(cause.is_removal for cause in causes):
        yield "These records had arrived, and their rows were removed later."
    yield from (sentence for cause, sentence in _SENTENCES.items() if cause in causes)
    if operations:
        more = ", and others" if len(operations) > _MAX_OPERATIONS else ""
        yield f"These operations can have removed rows: {', '.join(operations[-_MAX_OPERATIONS:])}{more}."
    elif MissingCause.REPLACED in causes:
        yield "No DELETE in the table's history explains that. Check whether the table or its rows were replaced."
