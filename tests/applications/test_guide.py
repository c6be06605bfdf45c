"""The output in docs/applications.md is what its commands print, and the notebook finds the same in the sample."""

import re
import shlex
from itertools import pairwise

import pytest

import kafka_transaction_audit as kta
from pipeline.model.installation import NOTEBOOKS, ROOT

GUIDE = (ROOT / "docs" / "applications.md").read_text(encoding="utf-8")
pytestmark = [pytest.mark.spark, pytest.mark.full]


def test_the_examples_are_real(spark, tmp_path):
    (tmp_path / "billing.yaml").write_text(re.search(r"```yaml\n(.*?)```", GUIDE, re.S)[1])
    blocks = re.findall(r"```console\n\$ (.*?)\n(.*?)```", GUIDE, re.S)
    assert len(blocks) == 3
    for command, expected in blocks:
        words = shlex.split(command)
        options = dict(pairwise(words))
        output, conf = tmp_path / options["--output"], options.get("--conf")
        if words[1] == "show":
            printed = str(kta.open_run(output).show(words[2]))
        else:
            source, conf = ROOT / options["--input"], conf and tmp_path / conf
            printed = str(kta.audit(source, output=output, conf=conf, spark=spark))
        for part in expected.split("...\n"):
            assert part in printed


def test_the_notebook_shows_the_loss_in_the_sample_of_the_guide(spark):
    names = {}
    source = (NOTEBOOKS / "application.py").read_text(encoding="utf-8")
    source = source.replace('SAMPLES["shop"]', 'SAMPLES["services"]')
    exec(source.replace("GROUP_ID = None", "GROUP_ID = 'billing'"), names)
    assert len(names["run"].applications) == 18
    (finding,) = names["application"].view.faults
    assert (finding.label, finding.record_count) == ("ahead_of_output", 8)
    assert names["balance"].records.max() >= 8
