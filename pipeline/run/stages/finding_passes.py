"""All passes over the findings of an audit, in their order. The comment above each says what it may change.

    `follow`, which calls `detect` -> `advise` -> `gold.finding`

A detector writes its advice for a proven finding. Passes add to that advice, or put other steps in its place. None
takes away a step that saves records (`Step.saves_records`). Fitting the advice to the certainty comes last, so no pass
can give an unproven finding a step that cannot be undone.

`blocked` and `mirror` have no earlier runs and no logs to compare. They use `complete_finding` in `gold/findings.py`.

Tests: `tests/run/stages/test_finding_passes.py`. `tests/support/safe_advice.py` checks each row of the harness.
"""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial

from pipeline.applications.by_position.race_damage import name_offset_race
from pipeline.detect import mixed_epochs, visibility
from pipeline.earlier_releases.corrections import is_void, is_withdrawn
from pipeline.earlier_releases.proofs import convert_proof
from pipeline.gate.policy import suppress
from pipeline.gold import findings as finding_rows
from pipeline.gold.affected_ranges import complete_ranges, update_ranges
from pipeline.gold.broker_advice import fit_to_brokers
from pipeline.gold.certainty.advice import fit_advice
from pipeline.gold.findings import MapDetectors
from pipeline.gold.held_advice import wait_for_missed_markers, wait_for_wrong_offsets
from pipeline.gold.leader_changes import add_leader_changes
from pipeline.gold.lifecycle import Comparison, Corrections, Followed, Memory
from pipeline.gold.proofs.advice import recall_advice
from pipeline.gold.proofs.reassessment import follow_declaration, weaken_outcome
from pipeline.gold.registry.detectors import get_class
from pipeline.model.finding import Finding
from pipeline.model.summary import SuppressionUsage
from pipeline.report.advice import fill_address
from pipeline.report.causes import find_consequences
from pipeline.run.topic_scope import refer_to_administrator
from pipeline.silver.facts import Facts

UnmetNeeds = Mapping[str, str | None]


def detect(
    facts: Facts, unmet_needs: UnmetNeeds, map_detectors: MapDetectors = map
) -> list[Finding]:
    """Returns what this run finds in its own input."""
    # A finding without advice of its own gets that of its class.
    findings = finding_rows.run_detectors(facts, unmet_needs, map_detectors)
    # Drops findings about which another one says more.
    findings = mixed_epochs.drop_explained(facts, findings)
    # Decides the certainty. If the input has taken a proof away, it puts a warning before the advice.
    findings = finding_rows.weigh_findings(facts, findings)
    # These two name a fault of the broker that may have caused an application's damage, and add its steps.
    findings = name_offset_race(facts, findings)
    findings = visibility.name_as_cause(findings)
    return _complete(facts, findings)


def _complete(facts: Facts, findings: list[Finding]) -> list[Finding]:
    # Adds notes about unclean elections and known defects. It names no upgrade that the brokers have.
    findings = finding_rows.name_known_causes(facts, findings)
    # These three add ranges, ids and evidence, and changes of the leader. Of two findings with the same id, the more
    # severe one stays, with its steps.
    findings = complete_ranges(facts, findings)
    findings = finding_rows.identify_findings(facts, findings)
    findings = add_leader_changes(facts, findings)
    # Replaces the steps that one replica suggests, if the replicas differ.
    return wait_for_missed_markers(findings)


def follow(
    facts: Facts,
    unmet_needs: UnmetNeeds,
    memory: Memory,
    run_id: str,
    map_detectors: MapDetectors = map,
) -> Followed:
    """Returns the findings of this run and of earlier ones, and the proofs for the next run."""
    # Takes from the proofs of pasted texts all that could allow an abort.
    proofs = list(map(weaken_outcome, memory.proofs))
    # These two change the assumptions of stored findings. The first can also put a warning before their advice.
    proofs = [convert_proof(facts, proof) for proof in proofs]
    proofs = [follow_declaration(facts, proof) for proof in proofs]
    memory = memory._replace(proofs=proofs)
    corrections = Corrections(is_void, partial(is_withdrawn, unmet_needs))
    comparison = Comparison(facts, unmet_needs, memory, run_id, corrections)
    findings = detect(comparison.recall_facts(), unmet_needs, map_detectors)
    # Sets the statuses. It adds the earlier findings, and new ones for hangs that got the wrong marker. It ends
    # the false findings of earlier releases.
    followed = comparison.follow(findings, partial(_complete, facts))
    # Replaces the steps that are safe only if this run has seen the fault itself.
    findings = [
        replace(row, advice=recall_advice(proof))
        if (proof := followed.recalled.get(row.finding_id))
        else row
        for row in followed.findings
    ]
    # Marks the records that are gone, and adds warnings about ranges that are not exact.
    proven_ms = {proof.finding_id: proof.as_of_ms for proof in followed.proofs}
    findings = [update_ranges(comparison.logs, row, proven_ms[row.finding_id]) for row in findings]
    # Users can read `gold.proof` too, so its advice gets the last pass.
    proofs = [replace(proof, finding=_fit(proof.finding)) for proof in followed.proofs]
    return followed._replace(findings=findings, proofs=proofs)


def advise(facts: Facts, findings: list[Finding]) -> tuple[list[Finding], list[SuppressionUsage]]:
    """Returns the findings as this run stores them, and the usage of each suppression. No proof keeps these changes."""
    config = facts.config
    # On Redpanda, it replaces the steps that are about Kafka's brokers.
    findings = fit_to_brokers(facts, findings)
    if config.is_topic_scope:
        # Adds a note if only an administrator can find the outcome of hanging records.
        findings = list(map(refer_to_administrator, findings))
    if config.cluster.bootstrap_server and not config.redact:
        # Puts the address of the cluster into the commands.
        address = facts.plan.roots[0]
        findings = [fill_address(row, address, config.cluster.command_config) for row in findings]
    # Changes only statuses.
    findings, usage = suppress(
        findings, config.suppressions, config.now_ms, find_consequences(findings)
    )
    # Replaces the steps that could start a group while its coordinator serves a wrong offset.
    findings = wait_for_wrong_offsets(findings)
    # Takes from an unproven finding the steps that cannot be undone. Add no pass after this one.
    return list(map(_fit, findings)), usage


def _fit(finding: Finding) -> Finding:
    return fit_advice(finding, get_class(finding))
