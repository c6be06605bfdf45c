"""What a finding says if the outputs of its lost records lie in aborted transactions."""

from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from pipeline.model.affected_range import AffectedRange
from pipeline.model.delivery import AbortedOutput, Delivery
from pipeline.model.grouping import group_rows
from pipeline.model.text import format_count, format_offsets, format_span
from pipeline.replay.markers.abort_causes import AbortCause
from pipeline.settings.applications import DeclaredApplication

_MAX_NAMED = 3
_FENCED = "because a producer asked for a new epoch of its transactional id"
_REASONS: dict[frozenset[str], str] = {
    frozenset({AbortCause.TIMEOUT}): "at its timeout{timeout}",
    frozenset({AbortCause.FENCE}): _FENCED,
    frozenset(
        {AbortCause.FENCE, AbortCause.ABORT_BEFORE_RESTART}
    ): f"by the application, or {_FENCED}",
    frozenset({AbortCause.CLIENT}): "by the application",
    # The request may have been meant for an earlier transaction, but it was the application's.
    frozenset({AbortCause.CLIENT, AbortCause.LATE_REQUEST}): "after a request of the application",
    frozenset({AbortCause.OPERATOR}): "by an operator",
    frozenset({AbortCause.LOST_MARKER}): "because a COMMIT marker was lost",
    frozenset({AbortCause.OPERATOR, AbortCause.STRAY_MARKER}): "without its coordinator",
}
_NO_REASON = "for a reason that the logs do not prove"
_OUTSIDE_APPLICATION = {AbortCause.OPERATOR, AbortCause.LOST_MARKER, AbortCause.STRAY_MARKER}
COMMIT_BEFORE_BATCH_ENDS = (
    "Make the job commit its transaction before foreachBatch returns, and let a failed commit raise an error. Spark "
    "then runs the batch again, instead of recording it as finished."
)
COMMIT_WITH_OUTPUT = (
    "Make the application commit its offsets only in the transaction that holds their output "
    "(sendOffsetsToTransaction), or after that transaction has committed. After an abort, it must seek back to its "
    "committed offsets."
)
RAISE_TIMEOUT = (
    "If the producer was only slow, set its transaction.timeout.ms above the longest time that a transaction needs. "
    "The brokers' transaction.max.timeout.ms must be at least as long."
)


class AbortedLoss(NamedTuple):
    """The aborted outputs of the records of one finding.

    Attributes:
        outputs: The one with the most records is first.
        record_count: At least so many of the records have an aborted output.
        lost_count: The number of all its records.
    """

    outputs: Sequence[AbortedOutput]
    record_count: int
    lost_count: int

    @property
    def explains_all(self) -> bool:
        return self.record_count >= self.lost_count

    def summarise(self) -> str:
        """Returns the end of the finding's title."""
        is_all = self.explains_all and not self.outputs[1:]
        return f"{'their output' if is_all else 'some of their output'} is in {describe_abort(self.outputs[0])}"

    def describe(self) -> Iterator[str]:
        """Yields the first sentences of the finding's explanation."""
        subject = "the lost record" if self.lost_count == 1 else "the lost records"
        if not self.explains_all:
            subject = f"at least {self.record_count:,} of {subject}"
        yield f"The output of {subject} was written, but aborted, so read_committed consumers never see it."
        yield f"Records with the same ids are in {'; and in '.join(map(describe_abort, self.outputs[:_MAX_NAMED]))}."
        if rest := self.outputs[_MAX_NAMED:]:
            yield (
                "The column aborted_outputs of silver.delivery lists "
                f"{format_count(len(rest), 'more place')}."
            )

    def list_steps(self, entry: DeclaredApplication) -> list[str]:
        """Returns what keeps the loss from happening again. An application cannot notice an abort after its commit."""
        first = self.outputs[0]
        steps = [
            f"See how the transaction ended with `show {first.topic}-{first.partition}@{first.first_offset}`, and "
            "look in the application's log for an error at that time."
        ]
        if any(
            output.causes and _OUTSIDE_APPLICATION.isdisjoint(output.causes)
            for output in self.outputs
        ):
            steps.append(COMMIT_BEFORE_BATCH_ENDS if entry.checkpoint else COMMIT_WITH_OUTPUT)
        if any(output.causes == [AbortCause.TIMEOUT] for output in self.outputs):
            steps.append(RAISE_TIMEOUT)
        return steps


def describe_abort(output: AbortedOutput) -> str:
    timeout = f" of {format_span(output.txn_timeout_ms)}" if output.txn_timeout_ms else ""
    reason = _REASONS.get(frozenset(output.causes), _NO_REASON).format(timeout=timeout)
    offsets = format_offsets([(output.first_offset, output.last_offset)])
    return (
        f"a transaction of {output.writer} that was aborted {reason} "
        f"({output.topic}-{output.partition}, {offsets})"
    )


def find_aborted_loss(
    rows: Sequence[Delivery], spans: Sequence[AffectedRange]
) -> AbortedLoss | None:
    """Takes the rows of a pipeline and the ranges of a proven loss, and returns their aborted outputs, if any."""
    exact = group_rows((span for span in spans if span.is_exact), attrgetter("topic", "partition"))
    outputs = []
    for row in rows:
        lost = exact.get((row.topic, row.partition), ())
        for output in row.aborted_outputs or ():
            # An earlier night may have found it, and some records may have been repaired since.
            ends = output.first_input_offset, output.last_input_offset
            if all(
                any(span.first_offset <= at <= span.last_offset for span in lost) for at in ends
            ):
                outputs.append(output)
    if not any(output.record_count for output in outputs):
        return None
    return AbortedLoss(
        _unite_inputs(outputs),
        record_count=sum(output.record_count for output in outputs),
        lost_count=sum(span.record_count or 0 for span in spans),
    )


def _unite_inputs(outputs: Sequence[AbortedOutput]) -> list[AbortedOutput]:
    """One transaction can hold the output of several input partitions."""
    united = [
        same[0]._replace(
            record_count=sum(output.record_count for output in same),
            first_offset=min(output.first_offset for output in same),
            last_offset=max(output.last_offset for output in same),
        )
        for same in group_rows(outputs, attrgetter("topic", "partition", "marker_offset")).values()
    ]
    return sorted(united, key=lambda output: -output.record_count)
