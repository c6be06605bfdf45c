"""The replicas of a compacted log give the same outcomes, or the audit says which broker differs."""

from dataclasses import replace
from shutil import unpack_archive
from typing import NamedTuple

import pytest

from pipeline.bronze.coverage.doubts import DoubtKind
from pipeline.detect.replica_divergence import CODE, DETECTOR
from pipeline.detect.replicas.advice import UNDECIDED
from pipeline.gold.findings import run_detector
from pipeline.gold.lifecycle import Memory
from pipeline.gold.proofs.logs import PresentLogs
from pipeline.gold.proofs.renewal import make_proofs
from pipeline.gold.registry.detectors import BY_CODE
from pipeline.model.assumptions import Assumption
from pipeline.settings.config import Config
from schemas.codes import TXN_TOPIC
from tests.collect import collecting
from tests.replicas.cleaners import COPIES, RECORDINGS, run_cleaners
from tests.replicas.written import STEP_MS, Case, Replica, write_case
from tests.support import builders, harness, log_layout
from tests.support.counts import choose_count
from tests.support.following import follow, follow_findings
from tests.support.shared_fixtures import shared_fixture
from tests.support.shared_spark import map_together
from tests.support.stored_output import make_finding

pytestmark = [pytest.mark.spark, pytest.mark.slow]

CONFIG = Config(kafka_version="4.1.0")


class Fault(NamedTuple):
    """`may_rebuild` means that the advice has the check which comes before a rebuild."""

    effect: str
    offsets: list[int]
    may_rebuild: bool = True
    certainty: str = "proven"
    label: str = "missed_marker"


def lone(offsets):
    return Fault("unexpected", offsets, may_rebuild=False, label="records_on_one_replica")


def unproven(offsets):
    return Fault("unexpected", offsets, may_rebuild=False, certainty="consistent_with")


SERVED = Case("dCddAdCp", ["xx...xxx", "xxxx.xxx"])
TOMBSTONE = Case("ptpp", [Replica("..x|x", 3), Replica("x.x|x", 3)])
FAULTS = {
    "aborted records are served": (SERVED, Fault("aborted", [2, 3])),
    "old protocol": (SERVED._replace(version=1), Fault("aborted", [2, 3])),
    "running brokers": (SERVED._replace(is_stopped=False), Fault("aborted", [2, 3])),
    "compacted coordinator": (SERVED._replace(has_coordinator=False), unproven([2, 3])),
    "only timestamps": (Case("pdAdCp", ["...xxx", ".x.xxx"], version=1), unproven([1])),
    "timestamps and checkpoints": (
        Case("pdAdCp", [Replica("...xx|x", 5), Replica(".x.xx|x", 5)], version=1),
        Fault("aborted", [1]),
    ),
    "timestamps that the clocks can explain, and checkpoints": (
        Case(
            "pdAdCp",
            [Replica("...xx|x", 5), Replica(".x.xx|x", 5)],
            version=1,
            client_ahead_ms=STEP_MS - CONFIG.clock_skew_ms,
            leaders=(1,),
        ),
        lone([1]),
    ),
    "only checkpoints": (
        Case(
            "dAdCp",
            [Replica("..xx|x", 4), Replica("x.xx|x", 4)],
            version=1,
            has_coordinator=False,
            leaders=(1,),
        ),
        lone([0]),
    ),
    "committed records are hidden": (Case("dCdAp", ["..xxx", "x.xxx"]), Fault("lost", [0])),
    "a third replica has the marker": (
        Case("dAdCp", ["..xxx", "x.xxx", "xxxxx"], version=1, has_coordinator=False),
        Fault("aborted", [0]),
    ),
    "two replicas are wrong": (Case("dAdCp", ["..xxx", "x.xxx", "x.xxx"]), Fault("aborted", [0])),
    "the other replica lags": (Case("dAdCpp", ["..x", "x.xxxx"]), Fault("aborted", [0])),
    "hang": (Case("dCpp", ["..xx", "x.xx"], has_coordinator=False), Fault("blocked", [0])),
    "hang before an empty marker": (Case("dCpp", [".exx", "xexx"]), Fault("blocked", [0])),
    "hang of an empty batch": (Case("dApp", ["..xx", "e.xx"]), Fault("blocked", [0])),
    "hang with a gap between files": (
        Case("dCpp", ["..xx", Replica("x.|xx", open_offset=0)], is_stopped=False),
        Fault("blocked", [0]),
    ),
    "hang below the log start": (
        Case("dCpp", [Replica("  xx", open_offset=-1), Replica("  xx", open_offset=0)]),
        Fault("blocked", [0]),
    ),
    "equal logs, other snapshots": (
        Case("dCpp", [Replica("x.xx", open_offset=-1), Replica("x.xx", open_offset=0)]),
        Fault("blocked", [0], may_rebuild=False),
    ),
    "equal logs, other indexes": (
        Case("dCdAp", [Replica("x.xxx", aborted=(0, 3)), Replica("x.xxx", aborted=(2, 3))]),
        lone([0]),
    ),
    "missed tombstone": (TOMBSTONE._replace(leaders=(1,)), lone([0])),
    "a segment of the other replica may be cut short": (
        Case("pppp", [Replica("x..|x", 3), Replica("x.x|x", 3)]),
        lone([2])._replace(certainty="consistent_with"),
    ),
}
"""Each finding has to name broker 2."""
HEALTHY = {
    "one cleaner is ahead": Case("dAdCp", ["..xxx", "xxxxx"]),
    "empty batch and empty marker": Case("dpAp", ["..ex", "e.xx"]),
    "a hole inside a transaction": Case("dpdCdAp", ["..xx..x", "x.xx.xx"], version=1),
    "the later marker has the same outcome": Case("dCdCp", ["..xxx", "x.xxx"]),
    "the marker is beyond one copy": Case("dppAp", ["..xxx", "x.x"]),
    "the removed marker is beyond one copy": Case("dppAp", ["..x.x", "x.x"]),
    "the marker is above a high watermark": Case("dCp", ["xxx", Replica("x.x", high_watermark=1)]),
    "only one snapshot knows the batch": Case(
        "dppA", [Replica("..x|x", open_offset=-1), Replica("x.x", open_offset=0)]
    ),
    "open on both": Case("ppdp", [".xxx", "xxxx"]),
    "retention is ahead": Case("dpdCp", ["    x", "x.xxx"]),
    "a retry keeps its timestamp": Case("dArpCp", [".....x", ".xx.xx"], version=1),
    "a client's clock is ahead": Case(
        "dpCdAp", [".....x", "x.x.xx"], version=1, client_ahead_ms=30_000
    ),
    "a file of the other replica is missing": Case("pppp", ["x.|x|x", Replica("xxx|x", 3)]),
    "one cleaner still keeps a tombstone": Case("ptpp", [Replica("..x|x", 3), Replica(".xx|x", 3)]),
    "a new replica has inherited holes": Case("pppp", ["..xx", Replica("x.x|x", 3)]),
    "a new replica was cleaned beyond its inherited holes": TOMBSTONE._replace(leaders=(3, 1)),
    "one cleaner was interrupted": Case("ppppp", [Replica("..x|x|x", 3), Replica("x.x|x|x", 3)]),
    "a checkpoint may be newer than its log": Case(
        "pppp", [Replica("..x|x", 3), Replica("x.x|x", 3)], is_stopped=False
    ),
}


class Result(NamedTuple):
    findings: list
    doubts: list
    exceptions: list


def compare(root, config=CONFIG):
    audit = harness.read(root, config)
    return Result(
        list(run_detector(DETECTOR, audit)),
        [doubt.kind for doubt in DETECTOR.coverage.list_doubts(audit)],
        list(DETECTOR.coverage.list_exceptions(audit)),
    )


def to_fault(finding):
    (effect,) = {span.effect for span in finding.ranges}
    offsets = {
        at for span in finding.ranges for at in range(span.first_offset, span.last_offset + 1)
    }
    may_rebuild = any("kafka-topics.sh" in command for command in finding.advice.commands)
    return Fault(effect, sorted(offsets), may_rebuild, finding.certainty, finding.label)


@shared_fixture
def result(root, case):
    return compare(write_case(root, case))


@pytest.mark.parametrize(("case", "fault"), FAULTS.values(), ids=FAULTS)
def test_a_wrong_replica_is_named_with_its_records(result, fault):
    assert list(map(to_fault, result.findings)) == [fault]
    assert result.findings[0].title.partition("broker")[2].lstrip("s ").startswith("2")
    assert result.doubts == ([] if fault.certainty == "proven" else [DoubtKind.REPLICAS_MAY_DIFFER])


@pytest.mark.parametrize("case", HEALTHY.values(), ids=HEALTHY)
def test_what_the_cleaner_may_change_is_no_difference(result):
    assert result.findings == result.doubts == []


@pytest.mark.parametrize("case", [TOMBSTONE])
def test_unknown_former_leaders_are_an_open_assumption(result):
    assert [row.assumes for row in result.findings] == [(Assumption.NO_OTHER_CLEANER,)]
    assert result.doubts == []


@shared_fixture
def after_false_proof(root):
    audit = harness.read(write_case(root, HEALTHY["a new replica has inherited holes"]), CONFIG)
    finding = replace(
        make_finding(), code=CODE, label="records_on_one_replica", topic="t", first_offset=0
    )
    (proof,) = make_proofs(PresentLogs(audit), [finding], "first")
    memory = Memory([replace(proof, rule_version=2)], {proof.finding_id: "new"})
    return follow(audit, memory=memory, codes={CODE})[0].findings


def test_a_proof_that_ignored_inherited_holes_ends(after_false_proof):
    assert [row.end_reason for row in after_false_proof] == ["rule_corrected"]


@pytest.mark.parametrize("case", [Case("dAdCdAdCp", ["..xxx.xxx", "x.xx..xxx"])])
def test_no_replica_is_rebuilt_from_one_that_is_wrong_too(result):
    assert [finding.advice for finding in result.findings] == [UNDECIDED, UNDECIDED]


@pytest.mark.parametrize(
    "case",
    [Case("dAdCp", ["..xxx", "x.|xxx"], is_stopped=False), Case("dAdCp", ["xxxxx", "x.|xxx"])],
)
def test_a_file_that_the_copy_may_lack_accuses_no_broker(result):
    assert result.findings == []
    assert result.doubts == [DoubtKind.REPLICAS_MAY_DIFFER]


@pytest.mark.parametrize(
    "case",
    [
        SERVED._replace(version=1, has_coordinator=False),
        Case("ptpp", ["..xx", "x.xx"]),
        Case("dApp", ["..xx", "x"]),
    ],
)
def test_a_fault_that_left_no_sign_is_listed_as_not_checked(result):
    assert result.findings == result.doubts == []
    assert any("t-0" in text for text in result.exceptions)


@pytest.mark.parametrize(
    "case", [Case("pppp", [Replica("x.", leader_epoch=0), Replica("x.xx", leader_epoch=1)])]
)
def test_another_batch_in_the_compacted_part_is_found(result):
    assert [row.label for row in result.findings] == ["same_offset_other_bytes"]


@shared_fixture
def result_of_expired_id(root, offsets):
    values = [
        ("old", builders.txn_value()),
        ("old", None),
        ("new", builders.txn_value(producer_id=2)),
    ]
    for broker_id, kept in ((1, [2]), (2, offsets)):
        disk = log_layout.LogDir(root, broker_id)
        disk.segment(
            TXN_TOPIC, 0, [builders.txn_entry(at, *values[at]) for at in kept], base_offset=0
        )
        disk.finish()
    return compare(root)


@pytest.mark.parametrize(
    ("offsets", "faults"), [([0, 2], [lone([0])]), ([0, 1, 2], []), ([1, 2], [])]
)
def test_a_coordinator_that_has_missed_a_tombstone_is_found(result_of_expired_id, faults):
    assert list(map(to_fault, result_of_expired_id.findings)) == faults


@shared_fixture
def later_findings(root, later):
    cases = {"first": SERVED._replace(version=1), "later": later}
    audits = [harness.read(write_case(root / name, case), CONFIG) for name, case in cases.items()]
    needs = dict.fromkeys(BY_CODE, "not tested") | {CODE: None}
    first = follow_findings(audits[0], needs, Memory(), "first")
    memory = Memory(first.proofs, {row.finding_id: row.status for row in first.findings})
    return follow_findings(audits[1], needs, memory, "later").findings


@pytest.mark.full
@pytest.mark.parametrize(
    ("later", "status"),
    [
        (SERVED._replace(version=1, has_coordinator=False), "open"),
        (SERVED._replace(version=1, replicas=["xx...xxx", "xx...xxx"]), "resolved"),
    ],
)
def test_a_finding_ends_with_the_rebuild_and_not_with_its_evidence(later_findings, status):
    assert [(row.status, row.certainty) for row in later_findings] == [(status, "proven")]


@shared_fixture
def java_findings(root, copy):
    unpack_archive(RECORDINGS / "java-client.tar.gz", root)
    logs = collecting.run(root / "logs", root / copy) if copy == "collected" else root / copy
    return compare(logs, Config()).findings


@pytest.mark.parametrize("copy", ["logs", "collected", "fetched"])
def test_missed_markers_of_the_java_client_are_found(java_findings):
    missed = {row.topic: to_fault(row) for row in java_findings if row.label == "missed_marker"}
    assert missed == {"balances": Fault("aborted", [3, 4]), "limits": Fault("blocked", [0])}
    assert not [row for row in java_findings if row.topic == "rates" and row.severity != "info"]


@shared_fixture
def result_of_cleaners(root, copy):
    unpack_archive(RECORDINGS / "cleaners.tar.gz", root)
    return compare(root / copy)


@pytest.mark.parametrize("copy", COPIES[-3:])
def test_recorded_cleaners_that_ran_at_other_times_get_no_finding(result_of_cleaners):
    assert result_of_cleaners.findings == result_of_cleaners.doubts == []
    assert result_of_cleaners.exceptions, "the replicas do not differ"


@pytest.mark.full
@pytest.mark.broker
@pytest.mark.parametrize("seed", range(choose_count(usual=1, large=4)))
def test_real_cleaners_that_run_at_other_times_get_no_finding(tmp_path, seed):
    run_cleaners(seed, tmp_path / "lab", tmp_path)
    results = map_together(compare, [tmp_path / name for name in COPIES])
    assert [result for result in results if result.findings or result.doubts] == []
    assert any(result.exceptions for result in results), "the replicas do not differ"
