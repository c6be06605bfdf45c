"""Which proofs a run finds in an output, whatever has happened to the runs that wrote them."""

import json
import shutil
from pathlib import Path

import pytest

from pipeline.bronze.coverage.doubts import DoubtKind
from pipeline.gold.findings import to_stored_rows
from pipeline.gold.proofs.proof import LogRange, Proof, ProvenOutcome
from pipeline.replay.markers.outcome import Basis
from pipeline.run import expiry
from pipeline.run.steps.handover import Origin
from pipeline.run.stored_proofs import StoredProofs
from pipeline.storage import unfinished
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from schemas import gold
from tests.support.stored_output import make_finding, summary

COMMITTED, NOT_COMMITTED = (
    Proof(
        finding=make_finding(first_offset=offset, record_outcome=basis.outcome.value),
        is_proven=True,
        cluster_id="c",
        as_of_ms=1,
        input_kind="files",
        records=(LogRange("orders", "id", 0, offset, offset, 0, 99),),
        outcome=ProvenOutcome(basis, offset, 0, 1, 99),
    )
    for offset, basis in enumerate((Basis.LOST_COMMIT, Basis.NO_COMMIT))
)


def run(folder, run_id, *added, key=None, cluster="c", is_killed=False, keep_runs=1):
    """Carries on all proofs. Returns the outcomes that it had found in the output, and the kinds of its doubts."""
    output, redaction = str(folder), key and {"key_name": key, "is_key_given": key != "none"}
    unfinished.mark(output, run_id)
    origin = Origin(run_id=run_id, input_fingerprint="", settings_hash="", redaction=redaction)
    table = StoredProofs(RunTables(output, run_id, is_being_written=True), origin, cluster)
    earlier = table.recall([]).proofs
    counts = table.write([*earlier, *added])
    if not is_killed:
        complete(output, run_id, [*earlier, *added], proofs=counts, redaction=redaction)
        expiry.expire_runs(output, keep_runs)
    return {proof.outcome and proof.outcome.basis for proof in earlier}, [
        doubt.kind for doubt in table.doubts
    ]


def complete(output, run_id, proofs, /, **facts):
    rows = to_stored_rows([proof.finding for proof in proofs], run_id)
    stored.replace_rows(rows, gold.FINDING, output, run_id)
    others = [
        row["sequence"] for row in stored.read_completed_runs(output) if row["run_id"] != run_id
    ]
    row = (
        run_id,
        max(others, default=0) + 1,
        "c",
        "failed",
        1,
        1,
        True,
        json.dumps(summary() | facts),
        None,
        None,
    )
    stored.replace_rows([row], gold.RUN, output, run_id)
    unfinished.clear(output)


@pytest.mark.parametrize("is_killed", [False, True])
@pytest.mark.parametrize(
    ("run_ids", "keep_runs"), [("abcde", 1), ("aaaaa", 1), ("abacb", 3), ("abccc", 2)]
)
def test_proofs_outlive_expired_repeated_and_killed_runs(tmp_path, run_ids, keep_runs, is_killed):
    run(tmp_path, run_ids[0], COMMITTED, keep_runs=keep_runs)
    run(tmp_path, run_ids[1], cluster="unknown", keep_runs=keep_runs)
    run(tmp_path, run_ids[2], NOT_COMMITTED, is_killed=is_killed, keep_runs=keep_runs)
    for run_id in run_ids[3:]:
        assert run(tmp_path, run_id, keep_runs=keep_runs) == (
            {Basis.LOST_COMMIT, Basis.NO_COMMIT},
            [],
        )


def test_proofs_under_a_made_up_key_neither_pile_up_nor_prevent_a_pass(tmp_path):
    for run_id in "abc":
        assert run(tmp_path, run_id, COMMITTED, key="none") == (set(), [])
    assert len(stored.read_small_table(gold.PROOF, str(tmp_path))) == 1


def test_a_step_that_withdraws_the_only_run_keeps_its_proofs(tmp_path):
    run(tmp_path, "a", NOT_COMMITTED)
    expiry.remove_results(str(tmp_path), "a")
    assert run(tmp_path, "a") == ({Basis.NO_COMMIT}, [])


@pytest.mark.parametrize(
    ("other", "doubts"),
    [({"key": "2"}, [DoubtKind.UNUSABLE_PROOFS]), ({"key": "1", "cluster": "d"}, [])],
)
def test_proofs_of_another_key_or_cluster_are_kept_but_not_used(tmp_path, other, doubts):
    run(tmp_path, "a", COMMITTED, key="1")
    assert run(tmp_path, "b", **other) == (set(), doubts)
    assert run(tmp_path, "c", **other) == (set(), [])
    assert run(tmp_path, "d", key="1") == ({Basis.LOST_COMMIT}, [])


@pytest.mark.parametrize(
    "damage",
    [Path.unlink, lambda file: file.write_bytes(b"x"), lambda file: shutil.rmtree(file.parents[1])],
)
def test_a_lost_table_is_rebuilt_without_allowing_an_abort(tmp_path, damage):
    run(tmp_path, "a", COMMITTED, NOT_COMMITTED)
    damage(Path(stored.list_files(gold.PROOF, str(tmp_path))[0].address))
    assert run(tmp_path, "b") == ({Basis.LOST_COMMIT, None}, [DoubtKind.UNUSABLE_PROOFS])
    assert run(tmp_path, "c") == ({Basis.LOST_COMMIT, None}, [])


@pytest.mark.parametrize("status", ["open", "not_seen", "resolved"])
def test_a_commit_that_release_1_2_has_forgotten_is_taken_over(tmp_path, status):
    complete(str(tmp_path), "a", [COMMITTED, NOT_COMMITTED], version="1.2.0")
    complete(
        str(tmp_path),
        "b",
        [COMMITTED.with_finding(record_outcome="unknown", status=status)],
        version="1.2.0",
    )
    assert run(tmp_path, "c") == ({Basis.LOST_COMMIT, None}, [])
