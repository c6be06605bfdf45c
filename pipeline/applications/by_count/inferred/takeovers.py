"""Finds transactions in which a new owner may have skipped deleted input, although no ratio shows that.

Retention passes the first transaction of every owner at some time. But if the owner had read the records, the
transaction has their output. So it is left out if its output is nearer to what all its input gives than to what the
rest of it gives.
"""

from typing import NamedTuple

from pipeline.applications.by_count.assessment import assess_applications
from pipeline.applications.by_count.classes import SKIPPED_DELETED_INPUT
from pipeline.applications.by_count.counting.kept_ledger import recall_ledger
from pipeline.applications.by_count.counting.profiles import GROUPS, Profile, read_profiles
from pipeline.applications.by_count.inferred.deleted_input import classify_topics, is_purged
from pipeline.applications.by_count.inferred.skipped_input import describe_skipped_input
from pipeline.model.finding import Finding
from pipeline.model.keys import GroupKey
from pipeline.model.query import Query, Span
from pipeline.silver.facts import Facts


class Takeover(NamedTuple):
    """The first commit of a new owner, from below the log start into the log.

    Attributes:
        input_count: The remaining records and the deleted offsets of the whole transaction.
    """

    copy: int
    group_id: str
    topic: str
    partition: int
    offsets_partition: int
    record_offset: int
    append_ms: int | None
    first_offset: int
    log_start_offset: int
    committed_offset: int
    input_count: int | None
    output_records: int | None

    @property
    def deleted_count(self) -> int:
        return self.log_start_offset - self.first_offset


_TAKEOVERS = Query(
    Takeover,
    """
    WITH takeover AS (
        SELECT * FROM {transaction_input} LEFT SEMI JOIN {groups} USING (copy, group_id)
        WHERE is_transactional AND is_new_owner AND outcome = 'committed' AND is_carried IS NOT TRUE
            AND count_reason = 'below_log_start' AND log_start_offset <= committed_offset
    ), txn AS (
        SELECT copy, group_id, producer_id, transaction_key, output_records,
            retained_input_records + deleted_offset_count AS input_count
        FROM {transaction_ledger} WHERE new_owner_count > 0 AND deleted_offset_count > 0 AND group_count = 1
    )
    SELECT * FROM takeover LEFT JOIN txn USING (copy, group_id, producer_id, transaction_key)""",
    needs=("groups",),
    inputs=GROUPS,
    span=Span.LEDGER,
)


def list_doubtful_takeovers(facts: Facts) -> list[Takeover]:
    """Returns those that may be skips, and that `skipped_deleted_input` does not report."""
    profiles = read_profiles(facts)
    groups = [key for key, profile in profiles.items() if profile.has_takeover_of_deleted_input]
    takeovers = [
        row
        for row in recall_ledger(facts).select(_TAKEOVERS, groups=groups)
        if _may_lack_output(row, profiles[GroupKey(row.copy, row.group_id)])
    ]
    if not takeovers:
        return []
    topics = classify_topics(facts, [(row.copy, row.topic) for row in takeovers])
    findings = [
        describe_skipped_input(skipped)
        for assessment in assess_applications(facts)
        for skipped in assessment.skipped_input
    ]
    findings += facts.earlier_findings
    return [
        row
        for row in takeovers
        if row.deleted_count > topics[row.copy, row.topic].unreadable_run
        and not any(_reports(finding, row) for finding in findings)
    ]


def _may_lack_output(row: Takeover, profile: Profile) -> bool:
    if is_purged(profile, row.topic):
        return False
    if row.output_records is None or row.input_count is None or not profile.mean_ratio:
        # A log starts exactly at a commit if all its records have expired, or if the application purges it.
        return row.committed_offset > row.log_start_offset
    return row.output_records < profile.mean_ratio * (row.input_count - row.deleted_count / 2)


def _reports(finding: Finding, row: Takeover) -> bool:
    if not finding.is_of(SKIPPED_DELETED_INPUT) or finding.group_id != row.group_id:
        return False
    return any(
        span.first_offset <= row.first_offset <= span.last_offset
        for span in finding.ranges
        if (span.topic, span.partition) == (row.topic, row.partition)
    )
