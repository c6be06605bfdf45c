"""A proof that is recovered from an earlier run's finding is still subject to the corrections of later releases."""

import re
from pathlib import Path
from shutil import unpack_archive

from pipeline.earlier_releases import recovered_proofs
from pipeline.model.installation import ROOT
from pipeline.model.version import VERSION
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from schemas import gold


def test_a_recovered_proof_has_the_rule_version_that_its_release_stored(tmp_path):
    unpack_archive(
        Path(__file__).parents[1] / "applications/by_id/pipelines" / "changes-1723cb12.tar.xz",
        tmp_path,
    )
    output = str(tmp_path / "output")
    (run,) = stored.read_completed_runs(output)
    rows = stored.read_small_table(gold.PROOF, output, run["run_id"])
    proofs = recovered_proofs.recover_proofs([], [run], RunTables(output, "next"))
    assert {proof.rule_version for proof in proofs} == {row["rule_version"] for row in rows} == {3}


def test_the_previous_release_has_its_rule_version():
    headings = re.findall(r"^## (\d+)\.(\d+)\.", (ROOT / "CHANGELOG.md").read_text(), re.MULTILINE)
    current = tuple(map(int, VERSION.split(".")[:2]))
    releases = ((int(major), int(minor)) for major, minor in headings)
    assert (
        max(release for release in releases if release < current) in recovered_proofs._RULE_VERSIONS
    )
