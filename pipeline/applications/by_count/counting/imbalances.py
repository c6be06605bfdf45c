"""Finds the deviations of a balance that were never made up, and then what happened at their places.

In this example, an application writes one record for each that it reads. Three transactions deviate:

    transaction   input   output   deviation   running total   just before it
    A             5       3        -2          -2              nothing
    B             4       6        +2          0               nothing
    C             9       5        -4          -4              an abort of 4 records

B makes up for A, because the running total is back where it was. C lasts. So the result is one `Imbalance`: a loss of 4
records at the occasion `ABORT`. It is alarming only if aborts are so rare that a filter would hardly hit just C.

An undeclared application that also deviates in calm times is probably a filter, a join or a window. So its imbalances
are alarming only if `_stands_out_from_filter` or `_outweighs_calm_surplus` holds. A shortfall is not alarming either
after an abort whose retry had the same offsets and as much output, or after a plain commit that no abort, restart or
rebalance followed.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import Enum, auto
from typing import NamedTuple

from pipeline.applications.by_count.counting.balance import AbortedCommit, Balance, DeviatingTxn
from pipeline.applications.by_count.counting.profiles import Profile
from pipeline.applications.by_count.counting.transactions import PartitionInput
from pipeline.model.grouping import group_rows

_MAX_CHANCE = 0.01
"""How likely a filter or a timer may be to hit only the disturbed places."""
_MAX_CHANCE_IF_AMOUNTS_FIT = 0.1
"""The same, if the numbers of records also fit the cause."""
_MAX_CHANCE_AT_EVERY_ABORT = 0.25
"""The same, if several records are missing, and some after each abort."""
_MAX_CHANCE_OF_RUN = 0.05
"""How likely the only run of records that a filter drops may be to lie at a restart."""
_MIN_SKIP = 10
"""So many records have to be missing just after a single clean start, or after the aborts of a filter."""
_MIN_REPEATS = 3
"""A pattern that is seen so often may have exceptions."""


class Occasion(Enum):
    """What happened where a transaction deviates."""

    NOTHING = auto()
    ABORT = auto()
    """A producer of the group aborted a transaction."""
    PLAIN_COMMIT = auto()
    """A member committed outside a transaction."""
    RESTART = auto()
    """An instance started or stopped, or the group rebalanced."""
    ABORTED_INPUT = auto()
    """The extra output is exactly that of the aborted records in the input."""
    EVERY_START = auto()
    """Each start repeats one record of each partition."""
    REREAD = auto()
    """A member repeats exactly what it had first committed after a rebalance."""
    REPLAY = auto()
    """The transaction commits input that an earlier one had committed."""


class Imbalance(NamedTuple):
    """The lasting deviations of one account that have the same direction and occasion.

    Attributes:
        output_records: How many are missing or extra.
        is_located: No output came earlier or later than its input, so the transactions show where the records are.
        is_alarming: Neither a filter nor a timer is likely to give these deviations.
        left_out: Transactions that deviate in the same direction, but that no imbalance counts, because a filter, a
            timer, a dead letter or an unknown beginning can explain them. The same fault may have hit them.
    """

    balance: Balance
    is_loss: bool
    occasion: Occasion
    transactions: list[DeviatingTxn]
    output_records: int
    is_located: bool
    is_alarming: bool = False
    left_out: Sequence[DeviatingTxn] = ()

    @property
    def input_records(self) -> int:
        return self.balance.count_inputs(self.output_records)

    @property
    def record_count(self) -> int:
        """Lost and aborted records are those of the input. Repeated ones are those of the output."""
        is_input = self.is_loss or self.occasion is Occasion.ABORTED_INPUT
        return self.input_records if is_input else self.output_records


class CancelledPair(NamedTuple):
    """Two transactions that make up for each other. `deviates_when_calm` is about the account's other transactions."""

    loss: Imbalance
    surplus: Imbalance
    deviates_when_calm: bool


class _Kind(NamedTuple):
    is_loss: bool
    occasion: Occasion


_NEVER_MADE_UP = (
    _Kind(is_loss=True, occasion=Occasion.ABORT),
    _Kind(is_loss=False, occasion=Occasion.ABORTED_INPUT),
)
"""After an abort, nothing waits that could come later. And output of aborted input replaces no other output."""


def find_imbalances(
    balance: Balance, *, may_lack_plus_one: bool, stays_before_end: bool = False
) -> list[Imbalance]:
    """Returns the imbalances of an account.

    Args:
        may_lack_plus_one: Allows the occasion `EVERY_START`.
        stays_before_end: One record is left in each partition. With this sign, not every start has to fit.
    """
    deviating = list(_subtract_explained(balance))
    repeats_last_records = _repeats_at_each_start(balance, deviating) or (
        stays_before_end and _repeats_only_at_starts(balance, deviating)
    )
    if may_lack_plus_one and repeats_last_records:
        repeats = Imbalance(
            balance=balance,
            is_loss=False,
            occasion=Occasion.EVERY_START,
            transactions=deviating,
            output_records=sum_deviations(deviating),
            is_located=True,
            is_alarming=True,
        )
        return [repeats]

    of_aborted_input = [txn for txn in deviating if _relays_aborted(balance, txn)]
    others = [txn for txn in deviating if not _relays_aborted(balance, txn)]
    lasting = _list_lasting(balance, others)
    by_kind = _group_by_kind(balance, lasting + of_aborted_input)
    amounts = {kind: abs(sum_deviations(txns)) for kind, txns in by_kind.items()}
    net_amounts = _cancel_out(amounts)
    is_nothing_made_up = len(lasting) == len(others) and net_amounts == amounts

    imbalances = [
        Imbalance(
            balance=balance,
            is_loss=kind.is_loss,
            occasion=kind.occasion,
            transactions=by_kind[kind],
            output_records=amount,
            is_located=is_nothing_made_up,
        )
        for kind, amount in net_amounts.items()
        if amount
    ]
    deviates_when_calm = any(kind.occasion is Occasion.NOTHING for kind in by_kind)
    if deviates_when_calm and not balance.is_declared:
        # It has a filter or a timer. So what would be an alarm is mostly a note, and the rest is not reported.
        reported = [
            imbalance._replace(is_alarming=_stands_out_from_filter(imbalance))
            for imbalance in imbalances
            if _is_unlikely_by_chance(imbalance) or _outweighs_calm_surplus(imbalance, net_amounts)
        ]
    else:
        reported = [
            imbalance._replace(is_alarming=_is_unlikely_by_chance(imbalance))
            for imbalance in imbalances
        ]
    return [_add_left_out(imbalance, reported, lasting) for imbalance in reported]


def _add_left_out(
    imbalance: Imbalance, reported: Sequence[Imbalance], lasting: Sequence[DeviatingTxn]
) -> Imbalance:
    suspects = list(lasting)
    if imbalance.is_loss and imbalance.occasion is Occasion.ABORT:
        suspects += [
            txn
            for txn in imbalance.balance.transactions
            if txn.abort and (txn.is_first or txn.has_loose_output)
        ]
    counted = {txn.record_offset for other in reported for txn in other.transactions}
    left_out = {
        txn.record_offset: txn
        for txn in suspects
        if txn.is_short == imbalance.is_loss and txn.record_offset not in counted
    }
    return imbalance._replace(left_out=list(left_out.values()))


def leaves_out_transactions(profile: Profile, imbalances: Iterable[Imbalance]) -> bool:
    """Whether the records of some imbalances are only a lower bound of the damage."""
    return profile.uncounted_count > 0 or any(
        imbalance.balance.is_cut or imbalance.left_out for imbalance in imbalances
    )


def find_cancelled_pair(balance: Balance) -> CancelledPair | None:
    """Returns the deviations that `find_imbalances` leaves out as made up, if there are just two."""
    deviating = [txn for txn in _subtract_explained(balance) if not _relays_aborted(balance, txn)]
    lasting = _list_lasting(balance, deviating)
    if balance.is_cut or len(deviating) - len(lasting) != 2:
        return None
    lasting_offsets = {txn.record_offset for txn in lasting}
    by_shortness = {
        txn.is_short: Imbalance(
            balance=balance,
            is_loss=txn.is_short,
            occasion=_find_occasion(balance, txn),
            transactions=[txn],
            output_records=abs(txn.deviation),
            is_located=True,
        )
        for txn in deviating
        if txn.record_offset not in lasting_offsets
    }
    return CancelledPair(
        loss=by_shortness[True],
        surplus=by_shortness[False],
        deviates_when_calm=any(_find_occasion(balance, txn) is Occasion.NOTHING for txn in lasting),
    )


def sum_deviations(transactions: Iterable[DeviatingTxn]) -> int:
    return sum(txn.deviation for txn in transactions)


def list_aborted_parts(balance: Balance, txn: DeviatingTxn) -> list[PartitionInput]:
    """Returns the parts of the input that the aborted transaction had committed, if exactly their output is missing."""
    aborted_commits = txn.abort.commits if txn.abort else []
    ends = {(commit.topic, commit.partition): commit.committed_offset for commit in aborted_commits}
    parts = []
    for part in txn.inputs:
        end = ends.get((part.topic, part.partition), part.start_offset)
        if end >= part.committed_offset:
            parts.append(part)
        elif end > part.start_offset:
            has_unreadable_offsets = part.records != part.committed_offset - part.start_offset
            if has_unreadable_offsets:
                return []
            parts.append(part._replace(committed_offset=end, records=end - part.start_offset))
    expected_output = sum(part.records for part in parts) * balance.ratio
    return parts if expected_output == txn.shortfall else []


def _subtract_explained(balance: Balance) -> Iterator[DeviatingTxn]:
    """Takes out of each deviation what an unknown beginning or a dead letter explains. Yields those that remain.

    One dead letter replaces the whole output of one input. It is a record in an unusual topic, or in a transaction
    without offsets. A declaration names all outputs that count, so it gets no such allowance.
    """
    unused_loose_records = balance.loose_records
    for txn in balance.transactions:
        deviation = _measure_first(balance, txn) if txn.is_first else txn.deviation
        if deviation and not balance.is_declared:
            unusual = [part for part in txn.outputs if part.topic not in balance.usual_topics]
            dead_letters = sum(part.record_count for part in unusual)
            deviation -= dead_letters
            if deviation < 0:
                deviation = min(deviation + dead_letters * balance.ratio, 0)
            if deviation < 0 and txn.has_loose_output:
                loose_letters = min(unused_loose_records, balance.count_inputs(deviation))
                deviation = min(deviation + loose_letters * balance.ratio, 0)
                unused_loose_records -= loose_letters
        if deviation:
            yield txn._replace(deviation=deviation)


def _measure_first(balance: Balance, txn: DeviatingTxn) -> int:
    """The group may have begun anywhere. Only an aborted transaction can show that it had read earlier records."""
    if txn.deviation > 0:
        return txn.deviation if _relays_aborted(balance, txn) else 0
    if txn.abort is None:
        return 0
    fits_abort = txn.abort.records == txn.shortfall or list_aborted_parts(balance, txn)
    return -min(txn.shortfall, txn.abort.records) if fits_abort else 0


def _relays_aborted(balance: Balance, txn: DeviatingTxn) -> bool:
    return txn.deviation == txn.aborted_records * balance.ratio


def _repeats_at_each_start(balance: Balance, transactions: Sequence[DeviatingTxn]) -> bool:
    """A rebalance within one member can repeat a record of each partition too."""
    fitting_count = sum(txn.deviation == txn.started_count * balance.ratio for txn in transactions)
    if not fitting_count or fitting_count != balance.start_count:
        return False
    others = [txn for txn in transactions if not txn.started_count]
    are_single_repeats = all(_is_single_repeat(balance, txn) for txn in others)
    exception_count = sum(not txn.is_rebalanced for txn in others)
    allowed_count = fitting_count if fitting_count >= _MIN_REPEATS else 0
    return are_single_repeats and exception_count <= allowed_count


def _repeats_only_at_starts(balance: Balance, transactions: Sequence[DeviatingTxn]) -> bool:
    """A start may commit more partitions than it has polled, or follow a rebalance that kept some of them."""
    return len(transactions) > 1 and all(
        _is_single_repeat(balance, txn) and (txn.follows_restart or txn.is_handed_over)
        for txn in transactions
    )


def _is_single_repeat(balance: Balance, txn: DeviatingTxn) -> bool:
    return 0 < txn.deviation <= len(txn.inputs) * balance.ratio


def _list_lasting(balance: Balance, transactions: list[DeviatingTxn]) -> list[DeviatingTxn]:
    """If each surplus has an occasion of its own, none of them makes up for the very output that an abort discarded."""
    if any(_find_occasion(balance, txn) is Occasion.NOTHING for txn in transactions):
        return _drop_settled(transactions)
    discarded = [txn for txn in transactions if _lacks_aborted_output(balance, txn)]
    others = [txn for txn in transactions if not _lacks_aborted_output(balance, txn)]
    return sorted(discarded + _drop_settled(others), key=lambda txn: txn.record_offset)


def _lacks_aborted_output(balance: Balance, txn: DeviatingTxn) -> bool:
    if txn.abort is None or txn.has_new_owner:
        return False
    return txn.abort.records == txn.shortfall and bool(list_aborted_parts(balance, txn))


def _drop_settled(transactions: Iterable[DeviatingTxn]) -> list[DeviatingTxn]:
    """Leaves out each stretch after which the running total is what it was before. Of -1, -2, +2, only -1 remains."""
    by_total_before: dict[int, DeviatingTxn] = {}
    total = 0
    for txn in transactions:
        by_total_before[total] = txn
        total += txn.deviation
        while total in by_total_before:
            by_total_before.popitem()  # This removes the newest.
    return list(by_total_before.values())


def _group_by_kind(
    balance: Balance, transactions: Sequence[DeviatingTxn]
) -> dict[_Kind, list[DeviatingTxn]]:
    losses = [txn for txn in transactions if txn.is_short]
    skips_after_aborts = any(_find_occasion(balance, txn) is Occasion.ABORT for txn in losses)

    def find_kind(txn: DeviatingTxn) -> _Kind:
        occasion = _find_occasion(balance, txn, skips_after_aborts=skips_after_aborts)
        return _Kind(txn.is_short, occasion)

    return group_rows(transactions, find_kind)


def _find_occasion(
    balance: Balance, txn: DeviatingTxn, *, skips_after_aborts: bool = False
) -> Occasion:
    """Returns the first occasion that fits.

    A new owner reads from the committed offset, so the abort of its predecessor makes it skip nothing. But if the
    application `skips_after_aborts` at other times, the abort is taken for the new owner's own.
    """
    if _relays_aborted(balance, txn):
        return Occasion.ABORTED_INPUT
    if txn.has_plain_commit:
        return Occasion.PLAIN_COMMIT
    if not txn.abort and txn.deviation == _count_input_at_rebalance(txn) * balance.ratio:
        return Occasion.REREAD
    if txn.is_replay and not txn.is_short:
        return Occasion.REPLAY
    if txn.is_short and is_retry(txn):
        return Occasion.NOTHING
    is_own_abort = not txn.has_new_owner or (skips_after_aborts and txn.is_short)
    if txn.abort and is_own_abort:
        return Occasion.ABORT
    if txn.follows_restart or txn.is_handed_over:
        return Occasion.RESTART
    return Occasion.NOTHING


def _count_input_at_rebalance(txn: DeviatingTxn) -> int:
    """Returns the input of the previous commits, as far as the member may have polled it before the last rebalance."""
    rebalance = txn.change_record_offset or 0
    return sum(
        part.earlier_records or 0
        for part in txn.inputs
        if part.earlier_record_offset is not None and part.earlier_record_offset < rebalance
    )


def is_retry(txn: DeviatingTxn) -> bool:
    """Whether the aborted transaction had the same offsets and as much output. Then the abort explains nothing."""
    if txn.abort is None or txn.abort.records != txn.output_records:
        return False
    commits = {
        AbortedCommit(part.topic, part.partition, part.committed_offset) for part in txn.inputs
    }
    return commits == set(txn.abort.commits)


def _cancel_out(amounts: Mapping[_Kind, int]) -> dict[_Kind, int]:
    """Lets missing and extra output make up for each other, the oldest first. Of 5 missing and 2 extra, 3 remain."""
    kinds = [kind for kind in amounts if kind not in _NEVER_MADE_UP]
    losses = [kind for kind in kinds if kind.is_loss]
    surpluses = [kind for kind in kinds if not kind.is_loss]
    remaining = dict(amounts)
    for loss in losses:
        for surplus in surpluses:
            made_up = min(remaining[loss], remaining[surplus])
            remaining[loss] -= made_up
            remaining[surplus] -= made_up
    return remaining


def _is_unlikely_by_chance(imbalance: Imbalance) -> bool:
    """Whether a filter or a timer would hardly give this imbalance."""
    transactions = imbalance.transactions
    match imbalance.occasion:
        case Occasion.PLAIN_COMMIT if imbalance.is_loss:
            # An undisturbed member may commit a poll that it has filtered out completely.
            return any(txn.abort or txn.follows_restart for txn in transactions)
        case Occasion.PLAIN_COMMIT:
            return True
        case Occasion.REPLAY:
            # `committed_offset/regressed` reports the lowered offset itself.
            return imbalance.input_records > 1
        case Occasion.ABORTED_INPUT:
            return len(transactions) >= min(_MIN_REPEATS, imbalance.balance.aborted_input_count)
        case Occasion.REREAD:
            return imbalance.is_located and imbalance.input_records > 1
        case Occasion.ABORT:
            return _is_tied_to_aborts(imbalance) or _stands_out_from_filter(imbalance)
        case Occasion.RESTART if imbalance.is_loss:
            return _is_loss_tied_to_restarts(imbalance)
        case Occasion.RESTART:
            return _is_surplus_tied_to_restarts(imbalance)
    return False


def _is_tied_to_aborts(imbalance: Imbalance) -> bool:
    """If a tenth of the input follows an abort, three filtered records all lie there with a chance of 0.1 ** 3."""
    balance = imbalance.balance
    transactions = imbalance.transactions
    records_by_abort = {txn.abort.at_ms: txn.abort.records for txn in transactions if txn.abort}
    do_amounts_fit = imbalance.is_located and imbalance.output_records >= sum(
        records_by_abort.values()
    )
    if not do_amounts_fit:
        chance = balance.abort_share ** len(transactions)
        is_at_every_abort = (
            imbalance.is_loss
            and imbalance.is_located
            and len(records_by_abort) == balance.abort_count
        )
        if not is_at_every_abort:
            return chance <= _MAX_CHANCE
        limit = (
            _MAX_CHANCE_AT_EVERY_ABORT
            if imbalance.input_records > 1
            else _MAX_CHANCE_IF_AMOUNTS_FIT
        )
        return chance <= limit
    if balance.abort_share**imbalance.input_records <= _MAX_CHANCE_IF_AMOUNTS_FIT:
        return True
    is_aborted_input_skipped = all(list_aborted_parts(balance, txn) for txn in transactions)
    return is_aborted_input_skipped and all(records_by_abort.values())


def _stands_out_from_filter(imbalance: Imbalance) -> bool:
    """Whether exactly the input of aborted transactions is missing, and more than all other deviations together."""
    balance = imbalance.balance
    if imbalance.occasion is not Occasion.ABORT or imbalance.input_records < _MIN_SKIP:
        return False
    others = sum(
        abs(txn.deviation) for txn in balance.transactions if not txn.abort and not txn.is_first
    )
    is_aborted_input_skipped = all(
        list_aborted_parts(balance, txn) for txn in imbalance.transactions
    )
    return is_aborted_input_skipped and imbalance.output_records > others


def _outweighs_calm_surplus(imbalance: Imbalance, amounts: Mapping[_Kind, int]) -> bool:
    """Whether disturbances leave much more extra output than calm times, in which a timer would act too.

    Output that runs ahead of its offsets makes single transactions uneven, but leaves no surplus in the end.
    """
    if imbalance.is_loss or imbalance.occasion is Occasion.NOTHING:
        return False
    calm_surplus = amounts.get(_Kind(is_loss=False, occasion=Occasion.NOTHING), 0)
    return imbalance.input_records >= _MIN_SKIP and imbalance.output_records > 2 * calm_surplus


def _is_loss_tied_to_restarts(imbalance: Imbalance) -> bool:
    """A filter may drop a run of records, so a shortfall before a clean restart counts only if restarts are rare."""
    balance = imbalance.balance
    after_starts = [txn for txn in imbalance.transactions if txn.started_count]
    is_repeated = len({txn.change_record_offset for txn in after_starts}) > 1
    follows_abort = any(txn.abort for txn in imbalance.transactions)
    is_long_skip = balance.count_inputs(sum_deviations(after_starts)) >= _MIN_SKIP
    is_rare_place = balance.restart_share ** len(imbalance.transactions) <= _MAX_CHANCE_OF_RUN
    is_suspect = is_repeated or follows_abort or is_long_skip or is_rare_place
    chance = balance.restart_share**imbalance.input_records
    return imbalance.is_located and is_suspect and chance <= _MAX_CHANCE


def _is_surplus_tied_to_restarts(imbalance: Imbalance) -> bool:
    """An application may write records of its own whenever it starts or stops. Its very first start shows that."""
    balance = imbalance.balance
    writes_at_starts = any(txn.is_first and txn.deviation > 0 for txn in balance.transactions)
    follows_restart = any(txn.follows_restart for txn in imbalance.transactions)
    if writes_at_starts or not follows_restart or not imbalance.is_located:
        return False
    chance = balance.restart_share**imbalance.input_records
    return imbalance.input_records > 1 and chance <= _MAX_CHANCE_IF_AMOUNTS_FIT
