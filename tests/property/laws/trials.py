"""Audits a whole copy and some cut ones, alone and one after the other, and says which laws of proof they break."""

import random
import shutil
from collections import Counter
from dataclasses import replace
from typing import NamedTuple

from pipeline.bronze.coverage.completeness import UnknownCompleteness, find_gaps
from pipeline.bronze.coverage.doubts import DoubtKind
from pipeline.bronze.coverage.open_questions import list_questions
from pipeline.bronze.inputs.inventory import TEXT
from pipeline.detect import replica_divergence
from pipeline.detect.common.detector import Lifetime
from pipeline.detect.common.rows import UNUSUAL_MARKERS
from pipeline.gate.policy import is_failing
from pipeline.gate.unproven import drop_excused, list_unproven_doubts
from pipeline.gold.proofs.renewal import get_place
from pipeline.gold.registry.detectors import get_class, get_detector
from pipeline.gold.registry.extents import list_doubts
from pipeline.model.finding import INFO, MINOR, PROVEN, Finding
from pipeline.model.verdict import Verdict
from pipeline.run.verdict.conclusion import explain_unproved
from schemas.codes import METADATA_TOPIC, OFFSETS_TOPIC
from schemas.gold import CURRENT
from tests.property.laws.losses import Target, list_ways
from tests.property.laws.subjects import SUBJECTS
from tests.support import harness
from tests.support.following import follow
from tests.support.shared_spark import map_together


class Result(NamedTuple):
    """One run. `alarms` are its new and open findings above info."""

    alarms: list[Finding]
    doubts: set[DoubtKind]
    verdict: Verdict

    @property
    def proven(self):
        return [finding for finding in self.alarms if finding.certainty == PROVEN]


def _judge(*audits):
    """Returns the result of the last of some audits into one output, with the doubts that the stage `verdict` has."""
    audit, followed = audits[-1], follow(*audits)[-1]
    findings, gate = followed.findings, audit.config.gate
    doubts = [
        *list_doubts(audit, findings),
        *list_questions(audit, audit.select(UNUSUAL_MARKERS), []),
        *explain_unproved(findings, followed.unchecked, audit.config),
        *list_unproven_doubts(findings, gate),
    ]
    kinds = {doubt.kind for doubt in drop_excused(doubts, findings, findings, gate)}
    verdict = Verdict.UNKNOWN if kinds else Verdict.PASSED
    if any(is_failing(finding, gate) for finding in findings):
        verdict = Verdict.FAILED
    alarms = [row for row in findings if row.status in CURRENT and row.severity != INFO]
    return Result(alarms, kinds, verdict)


def _read(logs, config, turn, *, is_dump=False):
    """All audits of one turn share their queries. Printing a dump and parsing it would give the same rows."""
    plan, ingested, tables = harness.decode(logs)
    if is_dump:
        texts = (replace(log, source=TEXT, has_payloads=False) for log in plan.replicas)
        plan = replace(plan, replicas=tuple(texts))
    tables.turn = turn
    return harness.prepare(plan, ingested, tables, config)


def _choose_target(whole, alarms, rng):
    """Most losses take a finding's evidence. The others may fall anywhere."""
    logs = {
        (log.topic, log.partition): log
        for log in whole.replayed_logs.values()
        if log.has_records and log.topic != METADATA_TOPIC
    }
    cited = sorted(
        (place.topic, place.partition, place.offset)
        for finding in alarms
        for place in finding.places
        if place[:2] in logs and 0 <= (place.offset or 0) < logs[place[:2]].log_end_offset
        if place.offset is not None
    )
    if cited and rng.random() < 0.6:
        topic, partition, offset = rng.choice(cited)
        offset = min(offset + rng.choice([0, 0, 1]), logs[topic, partition].log_end_offset - 1)
    else:
        topic = rng.choice(sorted({topic for topic, _ in logs}))
        partition = rng.choice(sorted(number for name, number in logs if name == topic))
        log = logs[topic, partition]
        offset = rng.randrange(min(log.unbroken_offset, log.log_end_offset - 1), log.log_end_offset)
    is_listed = any(row["topic"] == topic for row in whole.expected_markers)
    return Target(topic, partition, offset, is_listed)


def _name(finding):
    place = f"{finding.partition_name}@{finding.first_offset}"
    return f"{finding.certainty} {finding.severity} {finding.code}/{finding.label} {place}"


def _is_same_fault(finding, known):
    """Less evidence may describe a fault less exactly, or lack its transactional id, and so give it another id."""
    if get_place(finding) == get_place(known):
        return known.is_of(get_class(finding), *get_class(finding).identity.replaced_by)
    return finding.producer_id is not None and _name_records(finding) == _name_records(known)


def _name_records(finding):
    starts = {(span.topic, span.partition, span.first_offset) for span in finding.ranges}
    return finding.producer_id, starts or finding.finding_id


def _check_no_new_proof(whole, cut):
    for finding in cut.proven:
        if not any(_is_same_fault(finding, known) for known in whole.proven):
            yield f"law 1: the cut copy has a {_name(finding)}"


def _check_no_pass(whole, less, how):
    if whole.verdict is not Verdict.PASSED and less.verdict is Verdict.PASSED:
        had = sorted({*map(_name, whole.alarms), *whole.doubts})[:4]
        yield f"law 2: {how} passes, and the whole one has {had}"


def _check_proofs_end(whole, later):
    names, later_names = Counter(map(_name, whole.alarms)), Counter(map(_name, later.alarms))
    for name in sorted(later_names - names):
        yield f"law 4: after the cut copy, the whole one has a {name}"
    for name in sorted(names - later_names):
        yield f"law 4: after the cut copy, the whole one lacks its {name}"
    if later.doubts != whole.doubts:
        yield f"law 4: after the cut copy, the doubts are {later.doubts}, not {whole.doubts}"


def _lists_offsets(audit):
    return any(row["topic"] == OFFSETS_TOPIC for row in audit.expected_markers)


def _list_certain_gaps(folder):
    gaps = find_gaps(str(folder))
    return (
        set()
        if isinstance(gaps, UnknownCompleteness)
        else {gap.what for gap in gaps if gap.is_certain}
    )


def _check_doctor(folder, loss, whole_folder, whole, cut):
    """Checks the gaps that the loss has made. The guide to copying says when an audit can pass with such a gap."""
    has_checkpoints = any(folder.glob("*/replication-offset-checkpoint"))
    if cut.verdict is Verdict.PASSED and has_checkpoints and loss.broker_id is None:
        for gap in sorted(_list_certain_gaps(folder) - _list_certain_gaps(whole_folder)):
            if _lists_offsets(whole) or not gap.startswith(OFFSETS_TOPIC):
                yield f"law 2: the cut copy passes, but doctor says: {gap}"


def _is_only_about_replicas(whole, loss):
    """The one exception to law 2: an in-sync replica stands in for a missing broker, as it does in a fetch.

    A fault that only a comparison with that broker's replica shows is then missed. The report names the broker.
    """
    others = whole.doubts - {DoubtKind.REPLICAS_MAY_DIFFER}
    others |= {row.code for row in whole.alarms if row.severity != MINOR} - {
        replica_divergence.CODE
    }
    return loss.broker_id is not None and not others


def _must_be_remembered(whole, loss, config):
    """Whether a later run with the loss must not pass. Other files without a sign of a cut look like a repair."""
    return any(
        loss.is_shown or get_detector(row.code).get_lifetime(row.label) is Lifetime.RECORDS
        for row in whole.alarms
        if is_failing(row, config.gate)
    )


def try_laws(subject, root, seeds):
    """Takes something away from a subject for each seed. Returns a line for each broken law."""
    logs = root / "whole" / "logs"
    logs.parent.mkdir(parents=True)
    config = SUBJECTS[subject](logs)
    audit = _read(logs, config, turn=0)
    whole = _judge(audit)
    ways = list_ways(len({log.broker_id for log in audit.replicas}))
    random.Random(subject).shuffle(ways)

    def cut(seed):
        rng = random.Random(f"{subject} {seed}")
        folder = shutil.copytree(logs, root / str(seed))
        loss = ways[seed % len(ways)](folder, _choose_target(audit, whole.alarms, rng), rng)
        less = _read(folder, config, turn=1, is_dump=loss.is_dump)
        return seed, loss, less, _judge(less)

    lines = []
    for seed, loss, less, alone in map_together(cut, seeds):
        audit.tables.turn = less.tables.turn = 2
        broken = list(_check_proofs_end(whole, _judge(less, audit)))
        broken += _check_doctor(root / str(seed), loss, logs, audit, alone)
        if loss.is_shown or loss.is_dump:
            broken += _check_no_new_proof(whole, alone)
        if loss.is_shown and not _is_only_about_replicas(whole, loss):
            broken += _check_no_pass(whole, alone, "the cut copy")
        if not loss.is_dump and _must_be_remembered(whole, loss, config):
            broken += _check_no_pass(whole, _judge(audit, less), "the cut copy after the whole one")
        lines += [f"seed {seed}, without {loss.what}: {line}" for line in broken]
    if config.applications and whole.verdict is Verdict.FAILED:
        undeclared = replace(audit, config=config.model_copy(update={"applications": ()}))
        lines += _check_no_pass(whole, _judge(audit, undeclared), "a run without declarations")
    return lines
