"""Decides whether a run that has not found a fault again would have found it."""

from collections.abc import Iterable, Mapping

from pipeline.applications.by_count import declared_application
from pipeline.applications.by_count.counting.profiles import read_profiles
from pipeline.applications.by_id import delivery
from pipeline.bronze.coverage.fetches.fetched_copies import is_fetched
from pipeline.detect import served_offset, visibility
from pipeline.detect.common.detector import Lifetime, Repair
from pipeline.detect.served_aborts import extent as served_extent
from pipeline.detect.served_aborts.findings import is_served
from pipeline.gold.proofs.logs import PresentLogs
from pipeline.gold.proofs.proof import InputKind, LogRange, Proof
from pipeline.gold.proofs.records import is_about_group_records
from pipeline.gold.registry.detectors import get_detector
from pipeline.model.assumptions import Assumption
from pipeline.model.finding import Finding
from pipeline.model.keys import GroupKey
from pipeline.replay.log_coverage import ALWAYS, NEVER, NO_COORDINATOR
from schemas.codes import OFFSETS_TOPIC

_ABOUT_LATEST_COMMIT = {Assumption.NO_COMMIT_DURING_COPY, Assumption.COPY_HAS_LATEST_COMMIT}
"""The cleaner keeps the latest commit, so each run can judge a finding with these assumptions anew."""


def find_repaired(
    logs: PresentLogs, proofs: Iterable[Proof], unmet_needs: Mapping[str, str | None]
) -> set[str]:
    """Returns the ids of the proofs whose files, responses, store or setting the run has checked at a later time."""
    facts = logs.facts
    repaired = set()
    served = []
    wrong_offsets = []
    for proof in proofs:
        finding = proof.finding
        if unmet_needs.get(finding.code, "unknown") or logs.as_of_ms < proof.as_of_ms or facts.cuts:
            continue
        if is_served(finding):
            served.append(finding)
        elif finding.code == served_offset.CODE:
            wrong_offsets.append(finding)
        elif _is_repaired(logs, proof):
            repaired.add(finding.finding_id)
    repaired.update(served_offset.list_repaired(facts, wrong_offsets))
    return repaired | served_extent.find_repaired(facts, served) if served else repaired


def _is_repaired(logs: PresentLogs, proof: Proof) -> bool:
    facts = logs.facts
    finding = proof.finding
    if finding.code == visibility.DETECTOR.code and is_fetched(facts.plan):
        return False  # A fetch does not see the file, and need not have asked for these records.
    if delivery.is_compared_otherwise(facts.config, finding, proof.declaration):
        return delivery.has_compared_again(facts, finding, proof.declaration or "")
    if is_checked := get_detector(finding.code).lifecycle.is_repaired:
        return is_checked(facts, finding)
    if isinstance(proof.lifetime, Repair):
        return proof.lifetime.is_checked(facts, finding)
    if proof.lifetime is not Lifetime.FILES or list_absent_brokers(logs, proof):
        return False
    if (finding.topic, finding.partition) in logs.list_doubted(finding.code):
        return False
    return all(
        (log := logs.replayed.get((records.topic, records.partition)))
        and logs.get_copied(log).is_intact
        and logs.get_input_kind(log) in (InputKind.FILES, proof.input_kind)
        and not facts.get_night_log(log.replica_id).start_offset
        and logs.get_copied(log).first_base_offset
        <= max(records.first_offset, logs.get_copied(log).deleted_below)
        for records in proof.records
    )


def list_absent_brokers(logs: PresentLogs, proof: Proof) -> list[int]:
    """Returns the brokers whose files a finding is about, and that the copy lacks."""
    finding = proof.finding
    log = logs.replayed.get((finding.topic or "", finding.partition or 0))
    if log is None or proof.lifetime is not Lifetime.FILES:
        return []
    brokers = {item.broker for item in finding.evidence if item.broker is not None}
    if is_served(finding):
        brokers = served_extent.list_serving_brokers(finding)
    return sorted(logs.find_absent_brokers(log, brokers))


def has_checked_group(
    logs: PresentLogs, proof: Proof, unmet_needs: Mapping[str, str | None]
) -> bool:
    """Whether the run has read the commits and all topics of a finding's group, at a later time."""
    facts = logs.facts
    finding = proof.finding
    if not get_detector(finding.code).rests_on_commits or unmet_needs.get(finding.code, "unknown"):
        return False
    if logs.as_of_ms < proof.as_of_ms or facts.cuts:
        return False
    if any((records.topic, records.partition) not in logs.replayed for records in proof.records):
        return False
    graph = facts.get_topic_graph(0)
    group = finding.group_id or ""
    return all(
        topic in logs.whole_topics or logs.is_deleted(topic, 0)
        for topic in graph.get_inputs(group) | graph.get_outputs(group)
    )


def is_out_of_sight(logs: PresentLogs, proof: Proof) -> bool:
    """Whether a run no longer has the history behind an unproven finding. Otherwise it has judged that anew."""
    facts = logs.facts
    finding = proof.finding
    if proof.lifetime is not Lifetime.RECORDS:
        return False
    if get_detector(finding.code).is_about_applications:
        return _lacks_commits(logs, proof) and not declared_application.has_refuted(facts, finding)
    if not facts.is_continued:
        return False
    if get_detector(finding.code).is_about_health and _was_read_earlier(logs, proof):
        # These detectors measure only the night's own records, whatever their times are.
        return True
    frontier_ms = facts.coverage.everything.get(0, NO_COORDINATOR).frontier_ms
    time_ms = finding.first_timestamp_ms or NEVER
    return frontier_ms != NEVER and time_ms <= frontier_ms + facts.config.clock_skew_ms


def _was_read_earlier(logs: PresentLogs, proof: Proof) -> bool:
    """Whether the evidence of a finding begins before the records that this night has read."""
    for records in proof.records:
        log = logs.replayed.get((records.topic, records.partition))
        if log and records.first_offset < logs.facts.get_night_log(log.replica_id).start_offset:
            return True
    return False


def _lacks_commits(logs: PresentLogs, proof: Proof) -> bool:
    facts = logs.facts
    finding = proof.finding
    commits = proof.records[0]
    if commits.topic != OFFSETS_TOPIC or not _ABOUT_LATEST_COMMIT.isdisjoint(finding.assumes):
        return False
    if is_about_group_records(finding) and _is_compacted(logs, finding, commits):
        return True
    if not facts.is_continued:
        return False
    profile = read_profiles(facts).get(GroupKey(0, finding.group_id or ""))
    if profile is None:
        return False
    first_offset = profile.first_counted_offset
    return first_offset is None or commits.first_offset < first_offset


def _is_compacted(logs: PresentLogs, finding: Finding, commits: LogRange) -> bool:
    """Whether the cleaner has passed the commits that a finding cites, or the records of their transactions."""
    log = logs.replayed.get((commits.topic, commits.partition))
    if log is None:
        return False
    frontier_ms = logs.facts.coverage.everything.get(log.copy, NO_COORDINATOR).frontier_ms
    lacks_transactions = (finding.first_timestamp_ms or ALWAYS) <= frontier_ms < ALWAYS
    return commits.first_offset < logs.get_copied(log).complete_from or lacks_transactions
