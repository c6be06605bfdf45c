"""Counts each application, and gathers the results in one value.

The detectors `application_offsets` and `declared_application` both describe this value, so they cannot disagree about
a count. Spark answers each query once in a run, however often the value is asked for.
"""

from collections.abc import Sequence
from typing import NamedTuple

from pipeline.applications.by_count.counting.accounts import UNDECLARED, Account
from pipeline.applications.by_count.counting.balance import Balance, read_balances
from pipeline.applications.by_count.counting.earlier_aborts import trace_aborts
from pipeline.applications.by_count.counting.imbalance_ranges import ImbalanceRanges
from pipeline.applications.by_count.counting.imbalances import Imbalance, Occasion, find_imbalances
from pipeline.applications.by_count.counting.kept_ledger import recall_ledger
from pipeline.applications.by_count.counting.profiles import Profile, Profiles, read_profiles
from pipeline.applications.by_count.declared.count_proofs import CheckedCount, check_counts
from pipeline.applications.by_count.declared.counts import count_declarations
from pipeline.applications.by_count.inferred.late_output import LateOutput, find_late_output
from pipeline.applications.by_count.inferred.output_without_offsets import (
    OutputWithoutOffsets,
    find_output_without_offsets,
)
from pipeline.applications.by_count.inferred.overtaken_input import (
    OvertakenInput,
    find_overtaken_input,
)
from pipeline.applications.by_count.inferred.plus_one import may_lack_plus_one
from pipeline.applications.by_count.inferred.skipped_input import SkippedInput, find_skipped_input
from pipeline.applications.by_count.inferred.stale_owner import GuestCommits, read_guest_commits
from pipeline.model.grouping import group_rows
from pipeline.model.keys import GroupKey
from pipeline.silver.facts import Facts, once_per_input


class Assessment(NamedTuple):
    """What the counts show of one group in one copy.

    Attributes:
        profile: Its totals.
        counts: One for each of its declarations.
        balances: Those of its accounts that may deviate.
        imbalances: The lasting deviations of these balances.
        late_output: None unless its output follows in later transactions than its offsets.
        output_without_offsets: None unless an instance ended with such output, which its successor may have repeated.
        guest_commits: What its producers committed for other members than their own.
        overtaken_input: The topics in which its latest commits lie below the log start.
        skipped_input: The deleted input that it committed without writing output for it.
    """

    profile: Profile
    counts: list[CheckedCount]
    balances: list[Balance]
    imbalances: list[Imbalance]
    late_output: LateOutput | None
    output_without_offsets: OutputWithoutOffsets | None
    guest_commits: list[GuestCommits]
    overtaken_input: list[OvertakenInput]
    skipped_input: list[SkippedInput]

    @property
    def may_repeat_uncounted(self) -> bool:
        """Whether it seems to have written duplicates in transactions that no declaration counts."""
        return bool(self.output_without_offsets and self.output_without_offsets.is_alarming)

    def list_imbalances(self, number: int) -> list[Imbalance]:
        """Returns those of one account."""
        return [imbalance for imbalance in self.imbalances if imbalance.balance.number == number]

    def list_initial_losses(self) -> list[Imbalance]:
        """Returns what it lost in its first transactions, which a declaration with a right count has left out."""
        right_counts = [checked.declared for checked in self.counts if not checked.deviations]
        return [
            imbalance._replace(is_alarming=True)
            for count in right_counts
            for imbalance in self.list_imbalances(count.account.number)
            if _is_initial_loss(imbalance)
        ]


@once_per_input
def assess_applications(facts: Facts) -> list[Assessment]:
    """Returns the assessment of each copy and group that has committed an offset."""
    facts = recall_ledger(facts)
    profiles = read_profiles(facts)
    counted_groups = _choose_counted_groups(facts, profiles)
    counts = count_declarations(facts, profiles, counted_groups)
    checked_counts = group_rows(
        check_counts(facts, counts, counted_groups), lambda checked: checked.declared.profile.key
    )

    accounts = [
        Account(*key, UNDECLARED) for key, profile in profiles.items() if profile.may_deviate
    ]
    accounts += [count.account for count in counts if count.may_deviate]
    balances = group_rows(
        trace_aborts(facts, read_balances(facts, accounts, counted_groups)),
        lambda balance: balance.key,
    )

    late_output = find_late_output(facts, profiles, counted_groups)
    output_without_offsets = find_output_without_offsets(facts, profiles)
    guest_commits = read_guest_commits(facts, profiles, counted_groups)
    overtaken_input = find_overtaken_input(facts, profiles)
    skipped_input = find_skipped_input(facts, profiles, counts)
    return [
        Assessment(
            profile=profile,
            counts=checked_counts[key],
            balances=balances[key],
            imbalances=_list_imbalances(profile, balances[key]),
            late_output=late_output.get(key),
            output_without_offsets=output_without_offsets.get(key),
            guest_commits=guest_commits.get(key, []),
            overtaken_input=overtaken_input.get(key, []),
            skipped_input=skipped_input.get(key, []),
        )
        for key, profile in profiles.items()
    ]


def look_up_ranges(facts: Facts, assessments: Sequence[Assessment]) -> ImbalanceRanges:
    """Looks up the records of all imbalances at once."""
    imbalances = [imbalance for assessment in assessments for imbalance in assessment.imbalances]
    return ImbalanceRanges(facts, imbalances)


def _choose_counted_groups(facts: Facts, profiles: Profiles) -> list[GroupKey]:
    """Returns the groups whose single transactions some rule needs. For the others, the totals are enough."""
    declared = {declaration.group for declaration in facts.config.counted_applications}
    return [
        key
        for key, profile in profiles.items()
        if profile.group_id in declared
        or profile.may_deviate
        or profile.may_write_late
        or profile.may_have_stale_owner
    ]


def _list_imbalances(profile: Profile, balances: Sequence[Balance]) -> list[Imbalance]:
    imbalances = []
    for balance in balances:
        imbalances += find_imbalances(
            balance,
            may_lack_plus_one=may_lack_plus_one(profile, balance),
            stays_before_end=profile.max_lag == 1,
        )
    return imbalances


def _is_initial_loss(imbalance: Imbalance) -> bool:
    is_loss_after_abort = imbalance.is_loss and imbalance.occasion is Occasion.ABORT
    return is_loss_after_abort and any(txn.is_first for txn in imbalance.transactions)
