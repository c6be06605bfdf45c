"""`application_offsets`: a service commits its offsets in a way that duplicates or loses records.

Promise: Each input record is processed exactly once. Kafka keeps this promise only if the owner of a partition commits
the offset of its next record in the transaction that holds the output (KIP-98, KIP-447).

Rule: The audit compares the records that each transaction consumed with those that it wrote. It reads no payload.
A service is one-to-one if the two numbers are equal in at least five of its transactions, and in 60% of them.
* `stale_owner`: A producer that worked for one member commits a partition of another member, which has a producer of
  its own. Either output was repeated then, or a long history shows that the two do not share their producers.
* `outside_transaction`: A group makes only plain commits. From one commit to the next, a topic grows by the records
  that the group consumed, in transactions without offsets. This holds for 60% of its last 300 commits, and chance does
  not explain it. It is info if the group has no members, or if a second group fits the same topic.
* `ahead_of_output`: Transactions write fewer records than they consume, and later ones make up the difference exactly,
  some without consuming anything. The output never gets ahead of the input.
* `without_plus_one`: A one-to-one service writes one extra record for each partition at each start. Or all commits of a
  group point at the last record of a batch.
* `overtaken`: A group's latest commit lies below the log start. It is major if the application is declared, or if the
  group still commits other partitions of the topic. It is info if the copy may lack a later commit.
* `skipped_deleted_input`: A one-to-one or declared service commits past deleted input, and writes output only for the
  records that remain. It is proven for a declared application whose input has no transactions and is not compacted.
* `repeated_rewind`: A group's offset goes back at least three times while the group has members.

Normal: Filters, fan-out, output by a timer, pools of producers, a last commit during a cooperative rebalance, and
resets by a tool. Flink and similar frameworks keep their own offsets, and commit them only for monitoring. A few
deleted offsets of a topic with transactions may be markers. Counts cannot tell a loss from a filter, so most findings
are not proven and do not fail the default gate. To get proof, [declare the application](../declared-applications.md).
Where compaction has removed commits or assignments, nothing is reported, and the detector says what it left out.

Refuted by: Knowledge of the application that explains the counts. Each finding says which.
"""

from __future__ import annotations

from collections.abc import Iterator

from pipeline.detect.common.detector import Detector, Need
from pipeline.detect.services.balances import find_missing_plus_one, find_offsets_ahead
from pipeline.detect.services.deleted_input import find_deleted_input
from pipeline.detect.services.plain_commits import find_offsets_outside
from pipeline.detect.services.profiles import read_profiles
from pipeline.detect.services.rewinds import find_repeated_rewinds
from pipeline.detect.services.stale_owner import find_stale_owners
from pipeline.model.finding import (
    CONSISTENT_WITH,
    INFO,
    MAJOR,
    MINOR,
    PROVEN,
    SUSPICION,
    Finding,
    FindingClass,
)
from pipeline.model.text import format_count
from pipeline.silver.facts import Facts

CODE = "application_offsets"
CLASSES = (
    FindingClass(
        "stale_owner",
        (MAJOR,),
        CONSISTENT_WITH,
        "an instance committed a partition that it had lost",
    ),
    FindingClass(
        "outside_transaction",
        (MAJOR, MINOR, INFO),
        SUSPICION,
        "offsets are committed outside the transaction; minor while the counts show no harm",
    ),
    FindingClass(
        "ahead_of_output",
        (MAJOR, MINOR),
        SUSPICION,
        "offsets are committed before their output; minor while the counts show no loss",
    ),
    FindingClass(
        "without_plus_one",
        (MAJOR, MINOR),
        CONSISTENT_WITH,
        "commits are one too low; minor while the counts show no duplicate",
    ),
    FindingClass(
        "overtaken",
        (MINOR, MAJOR, INFO),
        PROVEN,
        "input was deleted before the group committed it",
    ),
    FindingClass(
        "skipped_deleted_input",
        (MAJOR,),
        CONSISTENT_WITH,
        "a commit moved past deleted input without output for it",
    ),
    FindingClass(
        "repeated_rewind", (MINOR,), PROVEN, "a running member moves the group back again and again"
    ),
)
FIXED_IN = "no defect of Kafka"
_RULES = (
    find_stale_owners,
    find_offsets_outside,
    find_offsets_ahead,
    find_missing_plus_one,
    find_deleted_input,
)


def find(facts: Facts) -> Iterator[Finding]:
    """Yields the findings of all rules."""
    profiles = read_profiles(facts)
    for rule in _RULES:
        yield from rule(facts, profiles)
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
        yield f"the earlier plain commits of {format_count(count, 'group')}, which were compacted or not read"


DETECTOR = Detector(
    CODE,
    (Need.CONSUMER_OFFSETS,),
    find,
    page=__doc__,
    fixed_in=FIXED_IN,
    classes=CLASSES,
    is_about_applications=True,
    list_exceptions=_list_exceptions,
)
