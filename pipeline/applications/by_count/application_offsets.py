"""`application_offsets`: an application commits its offsets in a way that duplicates or loses records.

Promise: Each input record is processed exactly once. Kafka keeps this promise only if the application does its part.
The consumer that owns a partition must commit the offset of the next record to read, in the same transaction as the
output (KIP-98, KIP-447).

Rule: The audit learns how many records an application usually writes for each input record. Then it looks for
transactions that wrote more or less, and for an event next to them, such as an abort or a restart. For example, an
application usually writes one record for each, but after an abort it commits 10 and writes 6. That is
`skipped_after_abort`. [The reference](../reference/application-checks.md#applications-without-a-declaration) has
the limits.
* `skipped_after_abort`: After an abort, the next commit of a partition has too little output.
* `beside_transaction`: An application that usually commits in transactions also commits input outside them. This is
  major if output is missing or extra there, or if the group's members have changed and no transaction has followed. It
  is minor if the counts show no harm.
* `read_aborted_input`: The extra output matches the aborted records in the input.
* `short_at_restart`: Output is missing just before or after a restart or a rebalance.
* `repeated_output`: There is extra output at a restart, a rebalance, an abort or a rewind, and no other class fits.
  With ten records or more, the report asks you to review the application, even if the finding is only info.
* `cancelled_out`: One transaction wrote too little, and another wrote too much by the same number. The application has
  at least ten transactions, and never delays its output otherwise. This is major if the extra output comes later, but
  not in the very next commit. Without a declaration, it is major only for several records, and only if the later
  transaction also consumed input.
* `stale_owner`: A member's producer commits a partition that a rebalance has given to another member. Either output was
  repeated at that time, or a long history shows that the members do not share producers. The class also covers a member
  that gets its own partition back, and then repeats exactly the output of its first commit.
* `outside_transaction`: A group commits only outside transactions, but seems to write its output in transactions. For
  example, the group commits after 3, 7 and 2 records, and at the same times a topic grows by 3, 7 and 2 records. Such
  numbers must match too often to be chance. The finding is info unless the commits follow the transactions within
  50 ms, or a restart leaves a lasting difference. It is also info if the group has no members, or if a second group
  matches the same topic. Otherwise it is major, or minor if the counts show no harm. If many producers write at the
  same rate, the audit can miss a group that commits on a timer.
* `ahead_of_output`: Offsets are committed before their output is written. For example, one transaction consumes 10
  records and writes 6, and the next consumes none and writes the other 4. Later transactions must usually write exactly
  what is missing. The finding is minor if the counts show no loss.
* `output_without_offsets`: The last transaction of an instance writes output, but commits no offsets. The next instance
  continues from the earlier offsets, and writes their full output. All other transactions must write the usual number
  of records. This is major for Kafka Streams. For other applications it is info, because they may write records of
  their own when they stop.
* `without_plus_one`: The application commits the offset of the last processed record, instead of the next one. For
  example, it processes offset 9 and commits 9, so the next start processes 9 again. The audit sees that each start
  repeats one record of each partition, or that all commits point at the last record of a batch. This is minor if the
  counts show no duplicate. The class also covers three or more final transactions that wrote output and committed the
  same offsets, while input was waiting. That is info, but the report asks you to review the application.
* `overtaken`: A group's latest commit is below the log start offset. This is major if the application is declared, or
  if the group still commits other partitions of the topic. It is info if the copy may lack a later commit, or if the
  group may have left the topic. It is also info for an undeclared group that commits outside transactions and has no
  members left. If that group comes back, it gets `consumer_history/skipped`. It is proven only for a declared group.
* `former_input`: The same, but the group's last members were assigned only other topics.
* `skipped_deleted_input`: A transaction commits past deleted input, and writes output only for the records that remain.
  A proof needs a declared application that always writes its output in the transaction of its input. The input topic
  must have neither transactions nor compaction.
* `repeated_rewind`: A group's offset goes back at least three times while the group has members. The first commit after
  a rebalance does not count if the group then reads on, as when it fills a cache again.

Normal: The rules allow for filters, several outputs for one input, output on a timer, pools of producers, a last commit
during a cooperative rebalance, and resets by a tool. Flink and similar frameworks keep their own offsets, and commit
them only for monitoring. In a topic with transactions, a few deleted offsets may have been markers. Counts cannot tell
a lost record from a filtered one, so most of these findings are not proven and do not fail a run by default. To get
proof, [declare the application](../guides/declared-applications.md). Where compaction has removed commits or
assignments, the report says what was not checked.

Refuted by: Knowledge about the application that explains the counts. Each finding says what would explain them.
"""

# Tests: `tests/applications/by_count/test_faulty_services.py`, `tests/applications/by_count/test_legal_services.py`,
# `tests/applications/by_count/test_transactional_skips.py`.

from collections.abc import Iterator

from pipeline.applications.by_count.assessment import assess_applications
from pipeline.applications.by_count.classes import (
    CLASSES,
    CODE,
    OVERTAKEN,
    SKIPPED_DELETED_INPUT,
    WITHOUT_PLUS_ONE,
)
from pipeline.applications.by_count.counting.profiles import read_profiles
from pipeline.applications.by_count.inferred.cancelled_pairs import find_cancelled_pairs
from pipeline.applications.by_count.inferred.imbalance_findings import describe_imbalances
from pipeline.applications.by_count.inferred.output_without_offsets import (
    describe_output_without_offsets,
)
from pipeline.applications.by_count.inferred.overtaken_input import describe_overtaken_input
from pipeline.applications.by_count.inferred.plain_commits import find_offsets_outside
from pipeline.applications.by_count.inferred.refutations import is_output_compared
from pipeline.applications.by_count.inferred.rewinds import find_repeated_rewinds
from pipeline.applications.by_count.inferred.skipped_input import describe_skipped_input
from pipeline.applications.by_count.inferred.standing_offsets import find_standing_offsets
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
