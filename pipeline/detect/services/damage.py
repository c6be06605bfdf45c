"""Finds the deviations of a balance that were never made up, and then what happened at their places."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from enum import Enum, auto
from typing import NamedTuple

from pipeline.detect.services.balance import Balance, Commit, Entry
from pipeline.silver.facts import group_rows

_CHANCE_WITH_SIGN, _CHANCE_ALONE = 0.1, 0.01
"""How likely a filter or a timer may be to hit only the disturbed places: if the amounts fit the cause, and if not."""
_MIN_SKIP = 10
"""So many records have to be missing just after a single clean start."""
_MIN_REPEATS = 3
"""A pattern that is seen so often may have exceptions."""


class Occasion(Enum):
    """What happened where a transaction deviates."""

    NOTHING = auto()
    ABORT = auto()
    PLAIN_COMMIT = auto()
    RESTART = auto()
    ABORTED_INPUT = auto()
    EVERY_START = auto()
    """Each start repeats one record of each partition."""
    REREAD = auto()
    """A member repeats exactly what it had first committed after a rebalance."""
    REPLAY = auto()


class Damage(NamedTuple):
    """The lasting deviations of one account that have the same direction and occasion.

    Attributes:
        output_records: How many are missing or extra.
        is_in_step: No output came earlier or later than its input, so the entries show where the damage is.
        is_alarming: Neither a filter nor a timer is likely to give these entries.
    """

    balance: Balance
    is_loss: bool
    occasion: Occasion
    entries: list[Entry]
    output_records: int
    is_in_step: bool
    is_alarming: bool = False

    @property
    def record_count(self) -> int:
        """Lost and aborted records are those of the input. Repeated ones are those of the output."""
        is_input = self.is_loss or self.occasion is Occasion.ABORTED_INPUT
        return count_inputs(self.balance, self.output_records) if is_input else self.output_records


def count_inputs(balance: Balance, output_records: int) -> int:
    """Returns how many input records it takes to give so much output."""
    return -(-abs(output_records) // max(balance.ratio, 1))


def assess(balance: Balance, *, may_lack_plus_one: bool) -> list[Damage]:
    """Returns the damage of an account. An undeclared application that deviates in calm times gets no alarm."""
    entries = [entry for entry in _list_certain(balance) if entry.deviation]
    if may_lack_plus_one and _repeats_at_each_start(balance, entries):
        total = sum(entry.deviation for entry in entries)
        return [Damage(balance, False, Occasion.EVERY_START, entries, total, True, True)]
    relayed = group_rows(entries, lambda entry: _relays_aborted(balance, entry))
    lasting = _list_lasting(balance, relayed[False])
    skips = any(
        entry.deviation < 0 and _find_occasion(balance, entry) is Occasion.ABORT
        for entry in lasting
    )
    kinds = group_rows(
        [*lasting, *relayed[True]],
        lambda entry: (entry.deviation < 0, _find_occasion(balance, entry, skips=skips)),
    )
    # After an abort, nothing waits that could come later. Other shortfalls may be made up in part.
    apart = (True, Occasion.ABORT), (False, Occasion.ABORTED_INPUT)
    amounts = {kind: abs(sum(entry.deviation for entry in own)) for kind, own in kinds.items()}
    opposite = {
        is_loss: sum(amounts[kind] for kind in kinds if kind not in apart and kind[0] != is_loss)
        for is_loss in (True, False)
    }
    is_in_step = len(lasting) == len(relayed[False]) and not all(opposite.values())
    damages = []
    for kind, own in kinds.items():
        made_up = 0 if kind in apart else min(amounts[kind], opposite[kind[0]])
        opposite[kind[0]] -= made_up
        if amount := amounts[kind] - made_up:
            damage = Damage(balance, *kind, own, amount, is_in_step)
            damages.append(damage._replace(is_alarming=_is_alarming(damage)))
    if not balance.is_declared and any(occasion is Occasion.NOTHING for _, occasion in kinds):
        return [damage._replace(is_alarming=False) for damage in damages if damage.is_alarming]
    return damages


def _list_certain(balance: Balance) -> Iterator[Entry]:
    """Takes out of each deviation what an unknown beginning or a dead letter explains."""
    loose_records = balance.loose_records
    for entry in balance.entries:
        deviation = _measure_first(balance, entry) if entry.is_first else entry.deviation
        if deviation and not balance.is_declared:
            rare = sum(
                part.record_count
                for part in entry.outputs
                if part.topic not in balance.usual_topics
            )
            deviation -= rare
            if deviation < 0:
                deviation = min(deviation + rare * balance.ratio, 0)
                loose = min(loose_records, count_inputs(balance, deviation))
                if entry.has_loose_output:
                    deviation = min(deviation + loose * balance.ratio, 0)
                    loose_records -= loose
        yield entry._replace(deviation=deviation)


def _measure_first(balance: Balance, entry: Entry) -> int:
    """The group may have begun anywhere. Only an aborted transaction can show that it had read earlier records."""
    if entry.deviation > 0:
        return entry.deviation if _relays_aborted(balance, entry) else 0
    if entry.abort and (
        entry.abort.records == -entry.deviation or list_aborted_parts(balance, entry)
    ):
        return max(entry.deviation, -entry.abort.records)
    return 0


def list_aborted_parts(balance: Balance, entry: Entry) -> list[Commit]:
    """Returns the parts of the input that the aborted transaction had committed, if exactly their output is missing."""
    ends = {part[:2]: part.committed_offset for part in entry.abort.commits} if entry.abort else {}
    parts = []
    for commit in entry.commits:
        end = ends.get(commit[:2], commit.start_offset)
        if end >= commit.committed_offset:
            parts.append(commit)
        elif end > commit.start_offset:
            if commit.records != commit.committed_offset - commit.start_offset:
                return []
            parts.append(commit._replace(committed_offset=end, records=end - commit.start_offset))
    return parts if sum(part.records for part in parts) * balance.ratio == -entry.deviation else []


def _list_lasting(balance: Balance, entries: list[Entry]) -> list[Entry]:
    """If each surplus has an occasion of its own, none of them makes up for the very output that an abort discarded."""
    if any(_find_occasion(balance, entry, skips=False) is Occasion.NOTHING for entry in entries):
        return _drop_settled(entries)

    def is_discarded(entry: Entry) -> bool:
        fits = entry.abort and entry.abort.records == -entry.deviation and not entry.has_new_owner
        return bool(fits and list_aborted_parts(balance, entry))

    discarded = group_rows(entries, is_discarded)
    return sorted(
        [*discarded[True], *_drop_settled(discarded[False])], key=lambda entry: entry.record_offset
    )


def _is_retry(entry: Entry) -> bool:
    """Whether the aborted transaction had the same offsets and as much output. Then the abort explains nothing."""
    if entry.abort is None or entry.abort.records != entry.output_records:
        return False
    return {(*commit[:2], commit.committed_offset) for commit in entry.commits} == set(
        entry.abort.commits
    )


def _drop_settled(entries: Iterable[Entry]) -> list[Entry]:
    """Leaves out each stretch after which the running total is what it was before."""
    lasting: list[Entry] = []
    lengths, total = {0: 0}, 0
    for entry in entries:
        total += entry.deviation
        lasting.append(entry)
        del lasting[lengths.setdefault(total, len(lasting)) :]
        while len(lengths) > len(lasting) + 1:
            lengths.popitem()
    return lasting


def _relays_aborted(balance: Balance, entry: Entry) -> bool:
    return entry.deviation == entry.aborted_records * balance.ratio


def _repeats_at_each_start(balance: Balance, entries: Sequence[Entry]) -> bool:
    """A rebalance within one member can repeat a record of each partition too."""
    fitting = sum(entry.deviation == entry.started_count * balance.ratio for entry in entries)
    others = [entry for entry in entries if not entry.started_count]
    return (
        0 < fitting == balance.start_count
        and all(0 < entry.deviation <= len(entry.commits) * balance.ratio for entry in others)
        and sum(not entry.is_rebalanced for entry in others) <= fitting * (fitting >= _MIN_REPEATS)
    )


def _find_occasion(balance: Balance, entry: Entry, *, skips: bool = False) -> Occasion:
    """A new owner reads from the committed offset, so the abort of its predecessor makes it skip nothing.

    But if the application `skips` after aborts at other times, the abort is taken for the new owner's own.
    """
    is_extra = entry.deviation > 0
    held_records = sum(
        commit.earlier_records or 0
        for commit in entry.commits
        if commit.earlier_record_offset is not None
        and commit.earlier_record_offset < (entry.change_offset or 0)
    )
    conditions = {
        Occasion.ABORTED_INPUT: _relays_aborted(balance, entry),
        Occasion.PLAIN_COMMIT: entry.has_plain_commit,
        Occasion.REREAD: entry.deviation == held_records * balance.ratio and not entry.abort,
        Occasion.REPLAY: is_extra and entry.is_replay,
        Occasion.NOTHING: not is_extra and _is_retry(entry),
        Occasion.ABORT: entry.abort and (not entry.has_new_owner or (skips and not is_extra)),
        Occasion.RESTART: entry.started_count or entry.is_rebalanced or entry.is_handed_over,
    }
    return next(filter(conditions.get, conditions), Occasion.NOTHING)


def _is_alarming(damage: Damage) -> bool:
    balance, entries = damage.balance, damage.entries
    records = count_inputs(balance, damage.output_records)
    share = balance.abort_share if damage.occasion is Occasion.ABORT else balance.restart_share
    chance = share**records
    match damage.occasion:
        case Occasion.PLAIN_COMMIT if damage.is_loss:
            # An undisturbed member may commit a poll that it has filtered out completely.
            return any(
                entry.abort or entry.started_count or entry.is_rebalanced for entry in entries
            )
        case Occasion.PLAIN_COMMIT:
            return True
        case Occasion.REPLAY:
            return records > 1  # `committed_offset/regressed` reports the lowered offset itself.
        case Occasion.ABORTED_INPUT:
            return len(entries) >= min(_MIN_REPEATS, balance.aborted_input_count)
        case Occasion.REREAD:
            return damage.is_in_step and records > 1
        case Occasion.ABORT:
            aborts = {entry.abort.at_ms: entry.abort.records for entry in entries if entry.abort}
            fits = damage.is_in_step and damage.output_records >= sum(aborts.values())
            if not fits:
                return share ** len(entries) <= _CHANCE_ALONE
            is_skipped = all(list_aborted_parts(balance, entry) for entry in entries)
            return chance <= _CHANCE_WITH_SIGN or (is_skipped and all(aborts.values()))
        case Occasion.RESTART if damage.is_loss:
            # A filter may drop a run of records, so a shortfall before a clean restart shows nothing.
            starts = {entry.change_offset for entry in entries if entry.started_count}
            is_suspect = len(starts) > 1 or any(entry.abort for entry in entries)
            skipped = sum(entry.deviation for entry in entries if entry.started_count)
            is_suspect |= count_inputs(balance, skipped) >= _MIN_SKIP
            return damage.is_in_step and is_suspect and chance <= _CHANCE_ALONE
        case Occasion.RESTART:
            # An application may write records of its own whenever it starts or stops.
            greets = any(entry.is_first and entry.deviation > 0 for entry in balance.entries)
            follows = any(entry.started_count or entry.is_rebalanced for entry in entries)
            fits = damage.is_in_step and follows and not greets and records > 1
            return fits and chance <= _CHANCE_WITH_SIGN
    return False
