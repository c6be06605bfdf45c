"""Names the records behind the deviations of a balance. A range that is not exact contains them.

A count says that a transaction wrote too few or too many records, but seldom which. The examples are of an application
that writes one record for each input, and of a transaction that consumed the offsets 20 to 29.

    the transaction                                  range                                   exact
    wrote nothing                                    input 20..29, lost                      yes
    wrote 6, after an aborted one consumed 20..23    input 20..23, lost                      yes
    wrote 6, after a plain commit of 24              input 20..23, lost                      yes
    wrote 6 for another reason                       input 20..29, 4 of them lost            no
    wrote 6, as the first after a restart            from before 20 up to 29, 4 lost         no
    wrote output for the aborted input 22..23        input 22..23, aborted                   yes
    wrote 13                                         its output up to its marker, 3 repeated no
    consumed nothing, and wrote 10                   its output, repeated                    if nothing lies between

If the fault can also lie in a transaction whose count looks right, the range is all input that the application
consumed in that time. That is so if a declaration allows 1 to 3 outputs for an input, for example.
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from pipeline.applications.by_count.counting.balance import Balance, DeviatingTxn
from pipeline.applications.by_count.counting.consumed_ranges import ConsumedInput, Period
from pipeline.applications.by_count.counting.imbalances import (
    Imbalance,
    Occasion,
    list_aborted_parts,
)
from pipeline.applications.by_count.counting.kept_ledger import recall_ledger
from pipeline.applications.by_count.counting.transactions import PartitionInput
from pipeline.model.affected_range import AffectedRange
from pipeline.model.grouping import group_rows, group_values
from pipeline.model.keys import PartitionKey
from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts
from schemas.gold import Effect


class _AbortedInput(NamedTuple):
    copy: int
    topic: str
    partition: int
    first_offset: int
    last_offset: int
    record_count: int


_ABORTED_INPUT = Query(
    _AbortedInput,
    """
    SELECT * FROM {transaction_output} JOIN {spans} USING (copy, topic, partition)
    WHERE outcome = 'aborted' AND last_offset >= low AND first_offset < high
        AND record_count = last_offset - first_offset + 1""",
    needs=("spans",),
    inputs={"spans": "copy int, topic string, partition int, low bigint, high bigint"},
    span=Span.LEDGER,
)
"""The aborted transactions between whose records no other producer wrote."""


class ImbalanceRanges:
    """Gives the ranges of some imbalances. It reads the input that they need in one query for all of them."""

    def __init__(self, facts: Facts, imbalances: Sequence[Imbalance]) -> None:
        self._declarations = facts.config.counted_applications
        self._consumed = ConsumedInput(facts, filter(None, map(self._find_period, imbalances)))
        self._aborted = _read_aborted_input(facts, imbalances)

    def _find_period(self, imbalance: Imbalance) -> Period | None:
        """Returns the time that holds the imbalance, if it can also lie in other transactions than its own."""
        balance = imbalance.balance
        if balance.is_cut:
            return Period(*balance.key, None, None)
        if balance.is_declared:
            limits = self._declarations[balance.number].outputs_per_input
            if limits.min != limits.max:
                return Period(*balance.key, None, None)
        if imbalance.is_located or imbalance.occasion is Occasion.ABORTED_INPUT:
            return None
        since_ms = min(txn.since_ms for txn in balance.transactions) if imbalance.is_loss else None
        return Period(*balance.key, since_ms, None)

    def list_ranges(self, imbalance: Imbalance) -> list[AffectedRange]:
        """Takes one of the imbalances, or a part of its transactions, and returns the ranges of its records."""
        balance = imbalance.balance
        effect = _choose_effect(imbalance)
        if period := self._find_period(imbalance):
            return self._consumed.list_ranges(period, effect)
        if effect is Effect.LOST:
            return _list_lost(imbalance)
        if effect is Effect.ABORTED:
            commits = (commit for txn in imbalance.transactions for commit in txn.inputs)
            return [part for commit in commits for part in self._list_aborted(balance, commit)]
        return self._list_surplus(imbalance, effect)

    def _list_surplus(self, imbalance: Imbalance, effect: Effect) -> list[AffectedRange]:
        """Returns the output of the transactions that wrote too much."""
        balance = imbalance.balance
        topics = (
            self._declarations[balance.number].outputs
            if balance.is_declared
            else balance.usual_topics
        )
        parts = [
            part for txn in imbalance.transactions for part in _list_extra(txn, topics, effect)
        ]
        if imbalance.occasion is Occasion.RESTART and not balance.is_declared:
            # They may be records of its own, such as a snapshot of its state.
            parts = [part._replace(is_exact=False) for part in parts]
        return parts + [
            part._replace(record_count=None, is_exact=False)
            for txn in _list_suspects(imbalance)
            for part in _list_extra(txn, topics, effect)
        ]

    def _list_aborted(self, balance: Balance, commit: PartitionInput) -> list[AffectedRange]:
        """Returns the aborted records that a commit covers, or its whole input if they cannot all be located."""
        rows = self._aborted[PartitionKey(balance.copy, commit.topic, commit.partition)]
        parts = []
        start = bisect_left(rows, commit.start_offset, key=attrgetter("last_offset"))
        end = bisect_left(rows, commit.committed_offset, key=attrgetter("first_offset"))
        for row in rows[start:end]:
            first = max(row.first_offset, commit.start_offset)
            last = min(row.last_offset, commit.committed_offset - 1)
            parts.append(
                AffectedRange.from_offsets(
                    commit.topic, commit.partition, first, last, Effect.ABORTED
                )
            )
        if sum(part.record_count or 0 for part in parts) == commit.aborted_records:
            return parts
        return [_cover(commit, Effect.ABORTED, commit.aborted_records, is_exact=not commit.records)]


def _read_aborted_input(
    facts: Facts, imbalances: Sequence[Imbalance]
) -> dict[PartitionKey, list[_AbortedInput]]:
    inputs = group_values(
        (PartitionKey(imbalance.balance.copy, part.topic, part.partition), part)
        for imbalance in imbalances
        if imbalance.occasion is Occasion.ABORTED_INPUT
        for txn in imbalance.transactions
        for part in txn.inputs
    )
    spans = []
    for key, parts in inputs.items():
        low = min(part.start_offset for part in parts)
        high = max(part.committed_offset for part in parts)
        spans.append((*key, low, high))
    rows = sorted(recall_ledger(facts).select(_ABORTED_INPUT, spans=spans))
    return group_rows(rows, lambda row: PartitionKey(row.copy, row.topic, row.partition))


def _choose_effect(imbalance: Imbalance) -> Effect:
    others = {Occasion.ABORTED_INPUT: Effect.ABORTED, Occasion.NOTHING: Effect.UNEXPECTED}
    return Effect.LOST if imbalance.is_loss else others.get(imbalance.occasion, Effect.REPEATED)


def _cover(
    commit: PartitionInput, effect: Effect, count: int | None, *, is_exact: bool
) -> AffectedRange:
    return AffectedRange(
        commit.topic,
        commit.partition,
        commit.start_offset,
        commit.committed_offset - 1,
        effect,
        record_count=count,
        is_exact=is_exact,
    )


def _list_lost(imbalance: Imbalance) -> list[AffectedRange]:
    """Returns the input of the transactions that wrote too little, or the part of it that got no output."""
    ranges = []
    originals = {txn.record_offset: txn for txn in imbalance.balance.transactions}
    for txn in imbalance.transactions:
        original = originals[txn.record_offset]
        is_partly_explained = original.deviation != txn.deviation or txn.has_loose_output
        parts = [] if is_partly_explained else _list_unwritten(imbalance, txn)
        if parts:
            ranges += [_cover(part, Effect.LOST, part.records, is_exact=True) for part in parts]
        else:
            ranges += _cover_whole_input(imbalance, txn)
    return ranges + [
        _cover(commit, Effect.LOST, None, is_exact=False)
        for txn in _list_suspects(imbalance)
        for commit in txn.inputs
        if commit.records
    ]


def _list_suspects(imbalance: Imbalance) -> list[DeviatingTxn]:
    """Returns the uncounted deviations that the same fault may explain.

    An abort harms only the next commits. But a restart also hits the records that were held back at any earlier time.
    """
    is_after_abort = imbalance.occasion is Occasion.ABORT
    return [txn for txn in imbalance.left_out if txn.abort or not is_after_abort]


def _cover_whole_input(imbalance: Imbalance, txn: DeviatingTxn) -> Iterator[AffectedRange]:
    """Yields all input of a transaction that wrote too little, for a loss that cannot be located in it."""
    count = imbalance.balance.count_inputs(txn.deviation)
    parts = [part for part in txn.inputs if part.records]
    for part in parts:
        lost = _cover(part, Effect.LOST, count if len(parts) == 1 else None, is_exact=False)
        if imbalance.occasion is Occasion.RESTART and txn.started_count:
            # If it always holds some records back, the former instance took its last ones with it.
            first = min(part.earlier_offset or 0, part.start_offset - count)
            lost = lost._replace(first_offset=max(first, 0))
        yield lost


def _list_unwritten(imbalance: Imbalance, txn: DeviatingTxn) -> list[PartitionInput]:
    """Returns the parts of a transaction's input of which no record got output, if they are all that is missing."""
    if imbalance.occasion is Occasion.RESTART:
        return []
    if not txn.output_records:
        parts = txn.inputs
    elif imbalance.occasion is Occasion.PLAIN_COMMIT and txn.started_count:
        parts = [
            commit._replace(committed_offset=commit.plain_offset, records=commit.plain_records)
            for commit in txn.inputs
            if commit.plain_offset is not None and commit.plain_offset <= commit.committed_offset
        ]
    else:
        parts = list_aborted_parts(imbalance.balance, txn)
    is_all = sum(part.records for part in parts) * imbalance.balance.ratio == txn.shortfall
    return [part for part in parts if part.records and is_all]


def _list_extra(
    txn: DeviatingTxn, topics: Sequence[str], effect: Effect
) -> Iterator[AffectedRange]:
    """Yields the output of a transaction that wrote too much.

    Another instance may have written its copies while this transaction was open. Then those are the later ones, so the
    range reaches up to the marker.
    """
    outputs = [part for part in txn.outputs if part.topic in topics]
    for part in outputs:
        end = part.marker_offset or part.last_offset + 1
        count = txn.deviation if len(outputs) == 1 else None
        is_all_extra = not txn.input_records and not txn.aborted_records
        is_exact = is_all_extra and end - part.first_offset == part.record_count
        yield AffectedRange(
            part.topic,
            part.partition,
            part.first_offset,
            end - 1,
            effect,
            record_count=part.record_count if is_all_extra else count,
            is_exact=is_exact,
        )
