"""Makes the proofs of a run's findings, and merges each with the earlier proof of the same fault."""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Mapping
from dataclasses import replace
from operator import attrgetter

from pipeline.applications.by_count.classes import OVERTAKEN
from pipeline.applications.by_count.inferred.overtaken_input import format_overtaken
from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.detect import mixed_epochs
from pipeline.detect.common.detector import DoubtRule, Lifetime, Repair
from pipeline.gold.certainty.decision import is_outweighed
from pipeline.gold.finding_ids import compute_finding_id
from pipeline.gold.proofs.logs import PresentLogs
from pipeline.gold.proofs.proof import WITHOUT_FILES, InputKind, LastCount, Proof
from pipeline.gold.proofs.records import is_about_group_records, locate_records
from pipeline.gold.registry.detectors import get_class, get_detector
from pipeline.model.affected_range import AffectedRange, add_earlier_ranges, count_offsets
from pipeline.model.finding import PROVEN, Finding
from pipeline.model.text import format_count
from schemas import gold

get_place = attrgetter("topic", "partition", "producer_id", "first_offset", "group_id")


def make_proofs(logs: PresentLogs, findings: Iterable[Finding], run_id: str) -> Iterator[Proof]:
    """Yields what this run alone knows about its findings, without checksums and outcomes."""
    facts = logs.facts
    by_copy: dict[int, dict[str, dict[int, ReplicaFacts]]] = defaultdict(lambda: defaultdict(dict))
    for log in facts.replayed_logs.values():
        by_copy[log.copy][log.topic][log.partition] = log
    outputs: dict[tuple[str | None, str | None], tuple[str, ...]] = {
        (entry.group, min(entry.outputs)): entry.outputs
        for entry in facts.config.counted_applications
    }
    for finding in findings:
        of_copy = by_copy[finding.copy]
        records = locate_records(
            finding, of_copy, outputs.get((finding.group_id, finding.topic), ())
        )
        kinds = (
            logs.get_input_kind(of_copy[item.topic][item.partition])
            for item in records
            if item.partition in of_copy[item.topic]
        )
        yield Proof(
            finding=replace(finding, proven_by=run_id),
            is_proven=finding.certainty == PROVEN,
            cluster_id=facts.plan.cluster_id,
            as_of_ms=logs.as_of_ms,
            input_kind=next(kinds, InputKind.FILES),
            records=records,
            declaration=get_detector(finding.code).lifecycle.get_declaration(facts.config, finding),
            counted=note_count(finding),
        )


def note_count(finding: Finding) -> LastCount | None:
    """Returns the count of a finding that sums up an application's damage under one id."""
    if not finding.record_count or finding.first_offset is not None:
        return None
    if (
        finding.certainty != PROVEN
        and get_class(finding).gate.prevents_pass is not DoubtRule.OTHER_COUNT
    ):
        return None
    if get_detector(finding.code).lifecycle.is_repaired or finding.is_of(OVERTAKEN):
        return None
    offset = max((item.offset or 0 for item in finding.evidence), default=0)
    return LastCount(
        finding.record_count, finding.first_timestamp_ms, finding.last_timestamp_ms, offset
    )


def keep_earlier_ids(findings: list[Finding], earlier: Mapping[str, Proof]) -> Iterator[Finding]:
    """Gives a fault the id that it had. If it now has another class, its earlier proof describes it instead."""
    ids = {finding.finding_id for finding in findings}
    absent = {
        key: proof.finding
        for proof in earlier.values()
        if proof.finding_id not in ids
        and (proof.is_proven or proof.finding.producer_id is None)
        and (key := _identify_fault(proof.finding))
    }
    for finding in findings:
        before = (
            None if finding.finding_id in earlier else absent.pop(_identify_fault(finding), None)
        )
        if before is None:
            yield finding
        elif before.label == finding.label:
            name = finding.transactional_id or before.transactional_id
            yield replace(finding, finding_id=before.finding_id, transactional_id=name)
        else:
            yield replace(before, copy=finding.copy, extent=finding.extent)


def _identify_fault(finding: Finding) -> Hashable | None:
    """The key leaves out the transactional id, which the logs forget when it expires."""
    if finding.producer_id is None or finding.first_offset is None:
        # After a table or a checkpoint has moved, the stored id is no longer this one.
        is_of_application = get_detector(finding.code).is_about_applications
        return compute_finding_id(finding) if is_of_application else None
    key = get_class(finding).identity.get_fault_key(finding)
    return key or (finding.code, finding.label, get_place(finding))


def is_same_damage(finding: Finding, ended: Finding) -> bool:
    """Whether a finding adds nothing to an ended one of the same id. Without an offset, an id can get new damage."""
    if finding.first_offset is not None:
        return True
    return count_offsets([*ended.ranges, *finding.ranges]) == count_offsets(ended.ranges)


def knows_less(new: Proof, earlier: Proof) -> bool:
    """Whether a run has found a fault again, but with more assumptions, or a lower certainty or severity.

    Of the findings that do not last, this covers only a group's counted damage.
    """
    if new.lifetime is Lifetime.RUN or isinstance(new.lifetime, Repair):
        return False
    rank = gold.SEVERITIES.index
    is_less_severe = rank(new.finding.severity) > rank(earlier.finding.severity)
    if not earlier.is_lasting:
        has_lost_count = bool(earlier.finding.record_count) and not new.finding.record_count
        return is_less_severe and has_lost_count and is_about_group_records(earlier.finding)
    if new.is_lasting and mixed_epochs.is_excused(new.finding) != mixed_epochs.is_excused(
        earlier.finding
    ):
        # Here the milder finding has more evidence, which retention can take away.
        return mixed_epochs.is_excused(earlier.finding)
    return is_less_severe or is_outweighed(
        new.finding, earlier.finding, get_class(new.finding), is_proven=new.is_proven
    )


def renew(new: Proof, earlier: Proof) -> Proof:
    """Returns the proof of a fault that was found again."""
    new = replace(
        new, outcome=new.outcome or earlier.outcome, as_of_ms=max(new.as_of_ms, earlier.as_of_ms)
    )
    if new.counted and earlier.counted:
        growth = count_growth(new.counted, earlier.counted)
        total = max((earlier.finding.extent or 0) + growth, new.counted.records)
        if total > new.counted.records:
            if not growth:
                is_later = new.counted.offset >= earlier.counted.offset
                return replace(earlier, counted=new.counted) if is_later else earlier
            new = new.with_finding(
                extent=total,
                record_count=total,
                is_lower_bound=True,
                explanation=f"{new.finding.explanation} Together with what earlier runs have proven, this affects "
                f"at least {format_count(total, 'record')}.",
            )
    if new.finding.ranges and get_detector(new.finding.code).lifecycle.is_repaired:
        new = new.with_finding(extent=add_extent(new.finding, earlier.finding))
    extent = new.finding.extent
    is_unchanged = extent is not None and extent == earlier.finding.extent
    if not new.records or (is_unchanged and earlier.records and earlier.rule_version):
        is_better_input = new.records and earlier.input_kind in WITHOUT_FILES
        kind = new.input_kind if is_better_input else earlier.input_kind
        return replace(new, records=earlier.records, input_kind=kind)
    return new


def add_ranges(proof: Proof, earlier: Iterable[AffectedRange]) -> Proof:
    """Adds the ranges of earlier runs. Those of `overtaken` hold only deleted offsets, so they give its count."""
    finding = proof.finding
    ranges = add_earlier_ranges(finding.ranges, earlier)
    total = count_offsets(ranges)
    if finding.is_of(OVERTAKEN) and total > count_offsets(finding.ranges):
        count = None if finding.record_count is None else total
        proof = proof.with_finding(
            title=format_overtaken(
                finding.group_id or "", finding.topic or "", total, are_records=count is not None
            ),
            explanation=f"{finding.explanation} The count includes what earlier runs have found.",
            record_count=count,
            extent=total,
        )
    elif finding.record_count and total > count_offsets(finding.ranges):
        proof = proof.with_finding(is_lower_bound=True)
    return proof.with_finding(ranges=ranges)


def add_extent(new: Finding, earlier: Finding) -> int:
    """What retention or a repair has removed still counts, so that it leaves no room under a `max_extent`."""
    before = count_offsets(earlier.ranges)
    # Candidates have no count. They grow with each correct record that has the id of a damaged one.
    counted = [span for span in new.ranges if span.is_exact or span.record_count]
    growth = count_offsets([*earlier.ranges, *counted]) - before
    count = new.record_count or 0
    if len(counted) < len(new.ranges):
        growth = max(growth, count - (earlier.record_count or 0))
    return max((earlier.extent or 0) + min(growth, count), count)


def count_growth(new: LastCount, earlier: LastCount) -> int:
    """Returns a lower bound of the damage since the earlier count, whose transactions may be out of sight now."""
    if new.offset < earlier.offset:
        return 0
    if new.offset == earlier.offset and new.since_ms != earlier.since_ms:
        return 0  # The same damage, in more or fewer transactions.
    if new.since_ms and earlier.until_ms and new.since_ms > earlier.until_ms:
        return new.records
    has_same_start = new.offset == earlier.offset or (
        new.since_ms and new.since_ms == earlier.since_ms
    )
    if new.since_ms and earlier.since_ms and new.since_ms < earlier.since_ms:
        return 1  # The difference may be older damage that has come into sight again.
    return max(new.records - earlier.records, 0 if has_same_start else 1)
