"""Whoever asks about an application whose coordinator serves a wrong offset is warned first."""

import pytest

from jobs import cli
from pipeline.detect.served_offsets.advice import warn_of_start
from pipeline.model.installation import SAMPLES
from tests.spark.audits import run_audit

pytestmark = [pytest.mark.spark, pytest.mark.slow]


@pytest.fixture(scope="module")
def output(spark, tmp_path_factory):
    folder = tmp_path_factory.mktemp("race")
    run_audit(spark, SAMPLES["offset-race"], folder)
    return str(folder)


@pytest.mark.parametrize("suffix", ["", "-0", "-in", "-in-0"])
@pytest.mark.parametrize(("group", "is_warned"), [("shipping", True), ("stock", False)])
def test_the_group_its_id_and_its_input_get_the_warning(output, capsys, group, suffix, is_warned):
    capsys.readouterr()
    assert cli.run(["show", group + suffix, "--output", output]) == 0
    text = " ".join(capsys.readouterr().out.split())
    assert text.startswith("WARNING") == is_warned
    assert (warn_of_start("shipping") in text) == is_warned
