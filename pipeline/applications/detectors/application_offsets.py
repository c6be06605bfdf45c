"""`application_offsets`: an application commits its offsets in a way that duplicates or loses records.

Promise: Each input record is processed exactly once. Kafka keeps this promise only if the application does its part.
The consumer that owns a partition must commit the offset of the next record to read, in the same transaction as the
output (KIP-98, KIP-447).

Rule: The audit counts the records that each transaction consumed and the records that it wrote. It takes the
application's usual ratio from its undisturbed transactions, and looks for deviations that are never made up. What
happened at their places gives the class. [The reference](../reference/counts.md#applications-without-a-declaration)
explains these steps, and when a finding is only info.
* `skipped_after_abort`: Output is missing in the first commit of a partition after an abort.
* `beside_transaction`: A member's non-transactional commit moves over input of an application that otherwise commits
  in transactions. This is major if output is missing or extra there, or if the group's members have changed and no
  transaction has followed. It is minor if the counts show no harm.
* `read_aborted_input`: The extra output matches the aborted records in the input.
* `short_at_restart`: Output is missing just before or after a restart or a rebalance.
* `repeated_output`: There is extra output at a restart, a rebalance, an abort or a rewind, and no other class fits.
  If this is only info, and has ten records or more, the report lists the application for review.
* `cancelled_out`: Among at least ten transactions, one is short and another has an equal surplus, and no other output
  is delayed. This is major if the surplus comes later, but not in the very next commit. Without a declaration, it also
  takes more than one record, and a surplus in a transaction that consumed input.
* `stale_owner`: A producer that worked for one group member commits a partition that now belongs to another member,
  which has its own producer. In addition, output was repeated at that time, or a long history shows that the two
  members do not share producers. The class also covers a member that gets its own partition back in a rebalance, and
  then repeats exactly the output of its first commit.
* `outside_transaction`: A group makes only non-transactional commits, and its output seems to be written in
  transactions without offsets. For example, the group commits after 3, 7 and 2 records, and a topic grows by 3, 7 and
  2 records at the same times, or by a fixed multiple of them. The counts must match for 60% of the last 300 commits,
  and too often to be chance. If they never vary, at least 20 commits must alternate with transactions at irregular
  times. An alarm also needs commits that follow their transactions within 50 ms, or a lasting difference at a restart
  of the group. Otherwise the finding is info, as it is if the group has no members, or if a second group fits the
  same topic. The alarm is minor if the counts show no harm. A group is compared with the 20 writers whose rate is
  closest to its own, and with those whose transactions most often come just before or after its commits. So among
  many writers with one rate, a group that commits on a timer can be missed.
* `ahead_of_output`: Offsets are committed before their output is written. For example, one transaction consumes 10
  records and writes 6, and the next consumes none and writes the other 4. Later transactions must make up the
  difference exactly, and the output must never get ahead of the input. Extra output is allowed just after a restart, or
  after a transaction that cannot be counted. But if that happens more often than a difference is made up exactly, the
  match may be chance, and there is no finding. The finding is minor if the counts show no loss.
* `output_without_offsets`: The last transaction of an instance writes to the usual topics, but holds no offsets. Its
  successor continues from the earlier offsets, and writes the full output. All other counted transactions must keep one
  ratio, without output from a timer. This is major for Kafka Streams. For other applications it is info, because they
  may write records of their own when they stop.
* `without_plus_one`: The application commits the offset of the last record that it processed, instead of the next
  one. Either the application repeats the output of one record of each partition at each start, or all commits of a
  group point at the last record of a batch. If exactly one record is left in each partition, two starts or rebalances
  with such repeats are enough. This is minor if the counts show no duplicate. It is info, and the report lists the
  application for review, if its last three or more transactions committed the same offsets again and wrote output while
  input was waiting. They must have written at most one record for each partition, or in all more than is waiting.
* `overtaken`: A group's latest commit is below the log start offset. This is major if the application is declared, or
  if the group still commits other partitions of the topic. It is info if the copy may lack a later commit, or if the
  group may have left the topic. It is also info for an undeclared group with non-transactional commits whose members
  have all left. If that group comes back, it gets `consumer_history/skipped`. It is proven only for a declared group.
* `former_input`: The same, but the group's last members were assigned only other topics.
* `skipped_deleted_input`: An application with a known ratio commits past deleted input, and writes output only for
  the records that remain. This is proven for a declared application whose input has no transactions and is not
  compacted, and whose other transactions all hold their output.
* `repeated_rewind`: A group's offset goes back at least three times while the group has members. A commit does not
  count if it is the first after a rebalance and the group then reads on, as when it fills a cache again.

Normal: The rules allow for filters, several outputs for one input, output on a timer, pools of producers, a last commit
during a cooperative rebalance, and resets by a tool. Flink and similar frameworks keep their own offsets, and commit
them only for monitoring. In a topic with transactions, a few deleted offsets may have been markers. Counts cannot tell
a lost record from a filtered one, so most of these findings are not proven and do not fail the default gate. To get
proof, [declare the application](../guides/declared-applications.md). Where compaction has removed commits or
assignments, nothing is reported, and the detector says what it left out.

Refuted by: Knowledge about the application that explains the counts. Each finding says what would explain them.
"""

# Tests: `tests/applications/test_faulty_services.py`, `tests/applications/test_legal_services.py`,
# `tests/applications/test_transactional_skips.py`.

from __future__ import annotations

from collections.abc import Iterator

from pipeline.applications.assessment import assess_applications
from pipeline.applications.classes import (
    CLASSES,
    CODE,
    OVERTAKEN,
    SKIPPED_DELETED_INPUT,
    WITHOUT_PLUS_ONE,
)
from pipeline.applications.counting.profiles import read_profiles
from pipeline.applications.inferred.cancelled_pairs import find_cancelled_pairs
from pipeline.applications.inferred.imbalance_findings import describe_imbalances
from pipeline.applications.inferred.output_without_offsets import (
    describe_output_without_offsets,
)
from pipeline.applications.inferred.overtaken_input import describe_overtaken_input
from pipeline.applications.inferred.plain_commits import find_offsets_outside
from pipeline.applications.inferred.refutations import is_output_compared
from pipeline.applications.inferred.rewinds import find_repeated_rewinds
from pipeline.applications.inferred.skipped_input import describe_skipped_input
from pipeline.applications.inferred.standing_offsets import find_standing_offsets
from pipeline.detect.common.declarations import format_declaration
from pipeline.detect.common.detector import Detector, DetectorCoverage, DetectorLifecycle, Need
from pipeline.model.finding import Finding
from pipeline.model.text import format_count
from pipeline.silver.facts import Facts


def find(facts: Facts) -> Iterator[Finding]:
    """Yields the findings of all rules."""
    assessments = assess_applications(facts)
    of_imbalances = list(describe_imbalances(facts, assessments))
    yield from of_imbalances
    explained = {
        (row.copy, row.group_id) for row in of_imbalances if row.label == WITHOUT_PLUS_ONE.name
    }
    yield from find_standing_offsets(
        facts, (row.profile for row in assessments if row.profile.key not in explained)
    )
    yield from find_cancelled_pairs(facts, assessments)
    for assessment in assessments:
        yield from map(describe_overtaken_input, assessment.overtaken_input)
        yield from map(describe_skipped_input, assessment.skipped_input)
        surplus = assessment.output_without_offsets
        if surplus and not is_output_compared(facts, surplus):
            yield describe_output_without_offsets(surplus)
    yield from find_offsets_outside(facts, read_profiles(facts))
    yield from find_repeated_rewinds(facts)


def _list_exceptions(facts: Facts) -> Iterator[str]:
    """Old history is gone from every cluster, so this is no doubt."""
    profiles = read_profiles(facts).values()
    if counts := [row.unknown_owner_count for row in profiles if row.unknown_owner_count]:
        yield (
            f"the owners of {format_count(sum(counts), 'commit')} of {format_count(len(counts), 'group')}, because "
            "their assignments were compacted or not copied"
        )
    if counts := [row.uncounted_count for row in profiles if row.uncounted_count]:
        yield (
            f"the counts of {format_count(sum(counts), 'transaction')} of {format_count(len(counts), 'group')}, whose "
            "input, output or commits were not read whole"
        )
    if count := sum(row.has_lost_plain_commits for row in profiles):
        groups = format_count(count, "group")
        yield f"the earlier non-transactional commits of {groups}, which were compacted or not read"


DETECTOR = Detector(
    CODE,
    (Need.CONSUMER_OFFSETS,),
    find,
    refuted_by="a declaration that does not describe the application",
    classes=CLASSES,
    is_about_applications=True,
    lifecycle=DetectorLifecycle(
        get_declaration=lambda config, finding: (
            format_declaration(config, finding)
            if finding.is_of(OVERTAKEN, SKIPPED_DELETED_INPUT)
            else None
        )
    ),
    coverage=DetectorCoverage(list_exceptions=_list_exceptions),
)
