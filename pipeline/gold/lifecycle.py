"""Follows each fault from run to run. What was proven stays open until a run shows a reason for its end.

`docs/concepts/proofs.md` has the rules. They are the same for full and for incremental audits.

That page leaves out these cases:

* If a group does more damage under the same finding, the new ranges are added to its proof.
* If the cleaner has passed the commits behind a group's finding, and its records were already gone when it was found,
  it lasts as long as the records that its topic held then. A finding that has ended with its records does not return.
* A run with `--topics` neither starts nor ends a group's finding about another topic.
* In an incremental audit, a minor or unproven finding ends as soon as the cleaner has passed its records, and in an
  internal topic after 30 days at the latest.
* A finding that came from a late repeat or a wrong clock is `rule_corrected` only if this run's logs show that.
  If the run still finds it, but unproven, that finding takes its place.
* `hanging_transaction/lost_commit` ends like a hang whose records were committed.
* If all runs that name the cluster have expired, a run of another cluster keeps their proofs, and does not use them.

Tests: `tests/gold/test_lifecycle.py`, `tests/gold/test_proofs.py`.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from types import MappingProxyType
from typing import NamedTuple

from pipeline.applications.by_count.classes import OVERTAKEN
from pipeline.applications.by_count.declared_application import EXTRA_OUTPUT, MISSING_OUTPUT
from pipeline.applications.by_id import delivery
from pipeline.bronze.inputs.plan import UNKNOWN_CLUSTER
from pipeline.detect import hanging_transaction
from pipeline.detect.common.detector import Lifetime, Repair
from pipeline.detect.duplicates import new_epochs
from pipeline.detect.hangs.open_transactions import ENDS_WITH_MARKER
from pipeline.gold import finding_lists
from pipeline.gold import findings as finding_rows
from pipeline.gold.proofs import renewal, repairs
from pipeline.gold.proofs.cut_copies import ReadLogs, find_superseded
from pipeline.gold.proofs.endings import (
    find_endings,
    find_hangs_of_a_replica,
    find_settled_epochs,
    find_settled_markers,
    pair_with_hangs,
)
from pipeline.gold.proofs.logs import PresentLogs
from pipeline.gold.proofs.outcomes import OpenRecords
from pipeline.gold.proofs.proof import Proof
from pipeline.gold.proofs.records import (
    OTHER_LOG,
    Presence,
    add_checksums,
    complete_records,
    find_fates,
    is_about_group_records,
)
from pipeline.gold.proofs.reused_offsets import keep_marks, mark_truncated
from pipeline.gold.registry.detectors import get_class, get_detector
from pipeline.model.affected_range import AffectedRange
from pipeline.model.finding import INFO, Finding
from pipeline.model.grouping import group_rows
from pipeline.settings.applications import is_withdrawn_by
from pipeline.silver.facts import Facts
from pipeline.silver.truncations import TRUNCATIONS
from schemas.codes import INTERNAL_TOPICS
from schemas.gold import EndReason
from schemas.truncations import TruncationStatus

_REFUTED_END_SINCE = 2
"""The first `RULE_VERSION` that has the end `not_found_again`."""
_Complete = Callable[[list[Finding]], list[Finding]]
NOT_DECLARED = (
    "this run declares no applications. Give it the settings of the earlier run with --conf. If you have removed the "
    "declaration on purpose, run `accept {id}`"
)


class Memory(NamedTuple):
    """What the output knows before a run.

    Attributes:
        previous_statuses: By id, for the findings of the previous completed run that had not ended.
        other_keys: The proofs that were made under another redaction key.
        read_logs: Says what the run of a proof has read.
    """

    proofs: Sequence[Proof] = ()
    previous_statuses: Mapping[str, str] = MappingProxyType({})
    other_keys: Sequence[Proof] = ()
    read_logs: ReadLogs = lambda run_id: ()


class Followed(NamedTuple):
    """The findings with their statuses, and the proofs for the next run.

    Attributes:
        unchecked: By id, why some proofs were not checked.
        recalled: By id, the proofs of the findings that this run has not found itself.
    """

    findings: list[Finding]
    proofs: list[Proof]
    unchecked: dict[str, str]
    recalled: dict[str, Proof]


class Corrections(NamedTuple):
    """Says which proofs a rule has made that was corrected since.

    Attributes:
        is_void: It was false, whatever the logs show.
        is_withdrawn: The logs of this run show that it was false.
    """

    is_void: Callable[[Facts, Proof], bool]
    is_withdrawn: Callable[[Facts, Proof], bool]


class Comparison:
    """Compares the findings of a run with the proofs that the output holds.

    Make it before the detectors run, and give them `recall_facts()`. Then pass their findings to `follow`.
    Each earlier proof begins as absent. It is then found again, ends, or is carried on.
    """

    def __init__(
        self,
        facts: Facts,
        unmet_needs: Mapping[str, str | None],
        memory: Memory,
        run_id: str,
        corrections: Corrections,
    ) -> None:
        self._facts = facts
        self._unmet_needs = unmet_needs
        self._run_id = run_id
        self._corrections = corrections
        self.logs = PresentLogs(facts)
        self._truncations = list(facts.select(TRUNCATIONS))
        moves = delivery.find_moves(facts)
        moved = (
            replace(proof, finding=delivery.follow_move(moves, proof.finding))
            for proof in memory.proofs
        )
        proofs = map(self._remember_truncations, moved)
        memory = memory._replace(proofs=[complete_records(self.logs, proof) for proof in proofs])
        self._memory = memory
        self._fates = find_fates(self.logs, memory.proofs)
        self._superseded = dict.fromkeys(self._find_superseded(), EndReason.REFUTED)
        # The proof of a hang that has ended can prevent an abort, but never allows one.
        usable = (
            proof
            for proof in memory.proofs
            if proof.points_to_commit or not proof.finding.end_reason
        )
        self._open = OpenRecords(self.logs, filter(self._is_valid, usable), memory.other_keys)
        self._absent = {
            proof.finding_id: proof for proof in memory.proofs if not proof.finding.end_reason
        }
        self._current: dict[str, Proof] = {}
        self._ended: list[Proof] = []
        self._expired = {
            proof.finding_id: proof for proof in filter(self._has_expired, memory.proofs)
        }
        self._found_ids: set[str] = set()

    def recall_facts(self) -> Facts:
        """Returns the facts of the run, together with what earlier runs have proven about the same logs."""
        return replace(self._recall_findings(), recalled_outcomes=self._open.list_recalled())

    def _recall_findings(self) -> Facts:
        earlier = [proof.finding for proof in self._select_valid().values()]
        return replace(self._facts, earlier_findings=earlier)

    def follow(self, findings: list[Finding], complete: _Complete) -> Followed:
        """Takes the findings of the detectors. Returns them with their statuses, and with the earlier findings.

        `complete` gives a finding that arises here its id and its evidence.
        """
        self._superseded = dict.fromkeys(self._find_fully_checked(), EndReason.REFUTED)
        replaced_ids = find_hangs_of_a_replica(findings, list(self._select_valid().values()))
        self._superseded |= dict.fromkeys(replaced_ids, EndReason.REPLACED)
        self._add_found(findings)
        self._end_absent(complete)
        self._end_missing_markers()
        self._prefer_exact_classes()
        self._end_refuted()
        return self._conclude()

    def _find_superseded(self) -> set[str]:
        """Returns the ids of the proofs from a cut copy. The run decides about their faults without them."""
        if self._truncations:
            return set()
        proofs = [
            proof
            for proof in self._memory.proofs
            if self._fates[proof.finding_id] is Presence.PRESENT
            and not self._unmet_needs.get(proof.finding.code, "unknown")
            and not self._lacks_declaration(proof)
        ]
        return find_superseded(self.logs, proofs, self._memory.read_logs)

    def _find_fully_checked(self) -> set[str]:
        """Returns the ids of the superseded proofs whose detectors have checked all their partitions."""
        return {
            proof.finding_id
            for proof in self._memory.proofs
            if proof.finding_id in self._superseded
            and not self._facts.cuts
            and self.logs.list_doubted(proof.finding.code).isdisjoint(
                (records.topic, records.partition) for records in proof.records
            )
        }

    def _select_valid(self) -> dict[str, Proof]:
        return {key: proof for key, proof in self._absent.items() if self._is_valid(proof)}

    def _add_found(self, findings: list[Finding]) -> None:
        self._found_ids = {finding.finding_id for finding in findings}
        findings = [finding for finding in findings if not self._is_left_alone(finding)]
        self._add(renewal.keep_earlier_ids(findings, self._select_valid()))

    def _end_absent(self, complete: _Complete) -> None:
        absent = list(self._absent.values())
        valid = list(filter(self._is_valid, absent))
        all_findings = [proof.finding for proof in (*self._current.values(), *valid)]
        reasons, torn = find_endings(self.logs, valid, all_findings)
        facts = self._recall_findings()
        corrected = [proof for proof in absent if self._corrections.is_void(facts, proof)]
        corrected += (proof for proof in valid if self._corrections.is_withdrawn(facts, proof))
        for proof in (*corrected, *(state for state, _ in pair_with_hangs(absent, corrected))):
            reasons[proof.finding_id] = EndReason.RULE_CORRECTED
        reasons = self._superseded | reasons
        present = (
            proof
            for proof in absent
            if proof.finding_id not in reasons
            and self._is_present(proof)
            and not self._has_other_declaration(proof)
        )
        repaired_ids = repairs.find_repaired(self.logs, present, self._unmet_needs)
        for proof in absent:
            if reason := reasons.get(proof.finding_id) or self._find_end(proof, repaired_ids):
                self._end(proof, reason)
        if torn:
            # They get their ids first, because they rest on the earlier proof of their hang.
            self._add(finding_rows.weigh_findings(self._facts, complete(torn)))

    def _end_missing_markers(self) -> None:
        """A lost marker never arrives, so each full read finds it again. It still ends with the hang that it caused."""
        earlier = [*filter(self._is_valid, self._memory.proofs), *self._ended]
        current = list(self._current.values())
        for proof, reason in (
            *find_settled_markers(current, earlier),
            *find_settled_epochs(current, earlier),
        ):
            if (
                self._current.pop(proof.finding_id, None)
                and proof.finding_id in self._memory.previous_statuses
            ):
                self._end(proof, reason)

    def _prefer_exact_classes(self) -> None:
        """Applies `ClassIdentity.replaced_by`."""
        proofs = [*self._current.values(), *filter(self._stays_open, self._absent.values())]
        # A fault that has ended must not come back under a less exact class.
        expired = [*self._expired.values(), *filter(self._has_expired, self._ended)]
        proofs += [proof for proof in expired if proof.finding.first_offset is not None]
        by_place = group_rows((proof.finding for proof in proofs), renewal.get_place)
        for proof in [*self._current.values(), *self._absent.values()]:
            more_exact = get_class(proof.finding).identity.replaced_by
            neighbours = by_place.get(renewal.get_place(proof.finding), ())
            if more_exact and any(finding.is_of(*more_exact) for finding in neighbours):
                self._found_ids.update(finding.finding_id for finding in neighbours)
                self._current.pop(proof.finding_id, None)
                if (
                    proof.finding_id in self._absent
                    or proof.finding_id in self._memory.previous_statuses
                ):
                    self._end(proof, EndReason.REPLACED)

    def _end_refuted(self) -> None:
        for proof in list(filter(self._is_refuted, self._absent.values())):
            self._end(proof, EndReason.NOT_FOUND_AGAIN)

    def _conclude(self) -> Followed:
        result = Followed([], [], {}, {})
        for key, proof in self._current.items():
            result.findings.append(self._mark_current(proof.finding))
            if key not in self._absent:
                result.proofs.append(proof)
        for key, proof in self._absent.items():
            result.proofs.append(proof)
            if key in self._current:
                continue
            result.recalled[key] = proof
            finding = self._recall(proof)
            if self._stays_open(proof):
                is_earlier_night = proof.as_of_ms < self.logs.as_of_ms
                result.findings.append(
                    self._mark_current(finding, is_earlier_night=is_earlier_night)
                )
            else:
                result.findings.append(replace(finding, status="not_seen"))
                if obstacle := self._explain_unchecked(proof):
                    result.unchecked[key] = obstacle
        handled_ids = {proof.finding_id for proof in (*result.proofs, *self._ended)}
        open_groups = {proof.finding.group_id for proof in result.proofs if proof.finding.ranges}
        for proof in self._memory.proofs:
            if proof.finding_id in handled_ids:
                continue
            if proof.finding_id in self._memory.previous_statuses:
                # The run that saw its end was killed, or is being repeated.
                self._ended.append(proof)
            elif proof.outcome and isinstance(self._fates[proof.finding_id], Presence):
                # An older copy may show the hang again, and a full read its missing marker.
                result.proofs.append(proof)
            elif self._may_come_back(proof, open_groups):
                result.proofs.append(proof)
        for proof in self._ended:
            status = "resolved" if proof.finding.end_reason == EndReason.REPAIRED else "ended"
            result.findings.append(replace(self._recall(proof), status=status))
            result.recalled[proof.finding_id] = proof
            result.proofs.append(proof)
        return result._replace(findings=finding_lists.sort_by_severity(result.findings))

    def _remember_truncations(self, proof: Proof) -> Proof:
        """Only one run sees a truncation, so the proofs have to keep what it means for their ranges."""
        if proof.finding.proven_by == self._run_id:
            return proof  # The run is being repeated.
        confirmed = (row for row in self._truncations if row.status == TruncationStatus.CONFIRMED)
        return mark_truncated(self._facts, proof, confirmed)

    def _has_expired(self, proof: Proof) -> bool:
        """Whether a group's finding has ended, because its records had left the log."""
        if (
            proof.finding.end_reason != EndReason.RECORDS_GONE
            or proof.finding_id not in self._fates
        ):
            return False
        is_still_gone = self._fates[proof.finding_id] in (EndReason.RECORDS_GONE, Presence.UNREAD)
        # Earlier releases also ended a finding whose commits were compacted.
        has_own_records = any(records.topic not in INTERNAL_TOPICS for records in proof.records)
        return is_still_gone and has_own_records and is_about_group_records(proof.finding)

    def _may_come_back(self, proof: Proof, open_groups: set[str | None]) -> bool:
        """Whether a rule may derive an ended finding again, from old commits or from another finding of its group."""
        has_source = proof.finding_id in self._found_ids or proof.finding.group_id in open_groups
        return has_source and proof.finding_id in self._expired

    def _is_left_alone(self, finding: Finding) -> bool:
        """Whether a detector's finding is about a topic that the run did not read, or about damage that has ended."""
        if self.logs.is_unselected(finding) and get_detector(finding.code).rests_on_commits:
            return True
        ended = self._expired.get(finding.finding_id)
        return ended is not None and renewal.is_same_damage(finding, ended.finding)

    def _add(self, findings: Iterable[Finding]) -> None:
        proofs = []
        facts = self._recall_findings()
        for proof in renewal.make_proofs(self.logs, findings, self._run_id):
            key = proof.finding_id
            earlier = self._absent.get(proof.finding_id)
            proof = replace(proof, outcome=self._open.remember(proof.finding))
            if earlier and self._is_valid(earlier):
                is_weaker = renewal.knows_less(proof, earlier) and self._stays_open(earlier)
                if is_weaker and not self._corrections.is_withdrawn(facts, earlier):
                    continue
                if self._lacks_declaration(earlier):
                    continue  # Its declaration is for a run that has the settings.
                proof = renewal.add_ranges(proof, self._recall_ranges(earlier))
                proof = keep_marks(proof, earlier)
                proof = renewal.renew(proof, earlier).with_finding(ranges=proof.finding.ranges)
            # The records of a stale or incomplete copy must not take the place of the proven ones.
            if earlier and not (self._is_out_of_reach(earlier) and earlier.is_serious):
                del self._absent[key]
            proofs.append(proof)
        self._current |= {proof.finding_id: proof for proof in add_checksums(self.logs, proofs)}

    def _recall_ranges(self, earlier: Proof) -> Sequence[AffectedRange]:
        """A group's damage adds up under one id. Its earlier ranges stay if the finding would have stayed alone."""
        is_sum = earlier.finding.group_id is not None and earlier.lifetime is Lifetime.RECORDS
        ranges = (
            earlier.finding.ranges
            if is_sum and not get_detector(earlier.finding.code).lifecycle.is_repaired
            else ()
        )
        # Deleted input has no records with which it could end, so it adds up while the group stays behind.
        has_gone_on = earlier.finding.is_of(OVERTAKEN) and earlier.is_lasting
        if ranges and (has_gone_on or self._stays_open(earlier)):
            return [span._replace(is_recalled=True) for span in ranges]
        return [span for span in ranges if span.is_recalled and self._facts.is_continued]

    def _is_out_of_reach(self, proof: Proof) -> bool:
        return (
            self._fates[proof.finding_id] in (Presence.OTHER, Presence.UNREAD)
            and bool(proof.records)
            and proof.cluster_id != UNKNOWN_CLUSTER
        )

    def _end(self, proof: Proof, reason: EndReason) -> None:
        self._absent.pop(proof.finding_id, None)
        if proof.finding_id not in self._current:
            self._ended.append(proof.with_finding(end_reason=reason.value))

    def _is_valid(self, proof: Proof) -> bool:
        """Whether the proof is about the logs of this run, and under its rules."""
        is_outdated = proof.is_corrected or self._has_other_declaration(proof)
        if is_outdated or proof.finding_id in self._superseded:
            return False
        return self._fates[proof.finding_id] not in OTHER_LOG

    def _get_declaration(self, proof: Proof) -> str | None:
        return get_detector(proof.finding.code).lifecycle.get_declaration(
            self._facts.config, proof.finding
        )

    def _has_other_declaration(self, proof: Proof) -> bool:
        if proof.declaration is None or (present := self._get_declaration(proof)) is None:
            return False
        return is_withdrawn_by(proof.declaration, present)

    def _lacks_declaration(self, proof: Proof) -> bool:
        return bool(proof.declaration) and self._get_declaration(proof) is None

    def _find_end(self, proof: Proof, repaired_ids: set[str]) -> EndReason | None:
        fate = self._fates[proof.finding_id]
        if self._has_other_declaration(proof):
            return EndReason.DECLARATION_CHANGED
        if self._is_refuted(proof):
            return None  # `_end_refuted` comes after a more exact class has had its turn.
        if (
            proof.finding_id in repaired_ids
            and proof.declaration
            and self._get_declaration(proof) not in (None, proof.declaration)
        ):
            return EndReason.DECLARATION_CHANGED  # The new settings may explain the records.
        if self._is_present(proof):
            return EndReason.REPAIRED if proof.finding_id in repaired_ids else None
        return fate if isinstance(fate, EndReason) else None

    def _is_refuted(self, proof: Proof) -> bool:
        """Whether the run has decided anew about a group's finding or a sign of duplicates, and has not found it."""
        if proof.finding.is_of(new_epochs.EPOCH_OVERLAP):
            return self._is_present(proof) and new_epochs.is_harmless(self._facts, proof.finding)
        if proof.lifetime is Lifetime.RUN:
            is_decided_anew = self._fates[proof.finding_id] in (
                Presence.PRESENT,
                EndReason.RECORDS_GONE,
            )
        else:
            is_decided_anew = (
                not proof.is_lasting and self._is_present(proof) and not self._stays_open(proof)
            )
        if not is_decided_anew or self._lacks_declaration(proof):
            return False
        return repairs.has_checked_group(self.logs, proof, self._unmet_needs)

    def _is_present(self, proof: Proof) -> bool:
        """A hang, a wrong store or setting, and a broken declaration outlive the records that showed them."""
        fate = self._fates[proof.finding_id]
        is_hang = proof.lifetime == ENDS_WITH_MARKER and proof.is_serious
        outlives = (
            is_hang
            or isinstance(proof.lifetime, Repair)
            or delivery.outlives_records(proof.finding)
            or (proof.finding.is_of(MISSING_OUTPUT, EXTRA_OUTPUT) and proof.is_proven)
        )
        return fate is Presence.PRESENT or (fate is EndReason.RECORDS_GONE and outlives)

    def _stays_open(self, proof: Proof) -> bool:
        """Whether a proof counts in this run, although the detectors have not found its fault."""
        if (
            not self._is_present(proof)
            or proof.lifetime is Lifetime.RUN
            or self._lacks_declaration(proof)
        ):
            return False
        if not proof.is_lasting:
            status = self._memory.previous_statuses.get(proof.finding_id, "not_seen")
            # A group's finding ends when a run refutes it, so `not_seen` only means that the run could not tell.
            was_unchecked = (
                is_about_group_records(proof.finding) and proof.rule_version >= _REFUTED_END_SINCE
            )
            may_hold = status != "not_seen" or was_unchecked
            return may_hold and repairs.is_out_of_sight(self.logs, proof)
        if proof.finding.severity == INFO:
            return proof.lifetime is Lifetime.RECORDS
        if proof.lifetime == ENDS_WITH_MARKER:
            return self._open.find_open(proof.finding) is not None
        return not repairs.list_absent_brokers(self.logs, proof)

    def _explain_unchecked(self, proof: Proof) -> str | None:
        """Inputs without a cluster id, such as pasted texts, may have nothing to do with each other."""
        if brokers := repairs.list_absent_brokers(self.logs, proof):
            return f"its evidence is on broker {', '.join(map(str, brokers))}, which is not in the copy"
        if proof.finding.severity == INFO:
            return None
        if self._lacks_declaration(proof) and self._is_present(proof):
            return NOT_DECLARED.format(id=proof.finding_id[:12])
        is_fault = proof.is_proven and proof.lifetime is not Lifetime.RUN
        if not is_fault or proof.cluster_id == UNKNOWN_CLUSTER:
            return None
        if self._fates[proof.finding_id] is Presence.OTHER:
            return "the input has other records in its place, and may be older or from an out-of-sync replica"
        return "the input neither holds its records nor shows what became of them"

    def _recall(self, proof: Proof) -> Finding:
        # An older or stale copy has other records too, but that says nothing about the next one.
        passing = (row for row in self._truncations if row.status != TruncationStatus.CONFIRMED)
        finding = mark_truncated(self._facts, proof, passing).finding
        is_hang = finding.code == hanging_transaction.CODE and not finding.end_reason
        if is_hang and self._is_valid(proof) and (txn := self._open.find_open(finding)):
            basis = self._open.recall(txn)
            extent = (
                (txn.last_offset or 0) - (finding.first_offset or 0) + 1 if txn.batch_count else 0
            )
            finding = replace(
                finding,
                record_outcome=basis.outcome.value
                if basis
                else finding.record_outcome and "unknown",
                extent=max(extent, finding.extent or 0) or None,
            )
        return finding if proof.is_proven else replace(finding, proven_by=None)

    def _mark_current(self, finding: Finding, *, is_earlier_night: bool = False) -> Finding:
        """An earlier night may have had this run's id. Its proof is still not one that this run has made."""
        is_own = finding.proven_by == self._run_id and not is_earlier_night
        return replace(
            finding,
            status="open" if finding.finding_id in self._memory.previous_statuses else "new",
            proven_by=None if is_own else finding.proven_by,
        )
