"""The declaration that `show` prints is completed as a user would, and finds the loss of a recorded service."""

import re

import pytest

from pipeline.applications.by_id.delivery import LOST
from pipeline.model.errors import ConfigError
from pipeline.model.finding import Finding
from pipeline.model.installation import SAMPLES
from pipeline.settings.applications import PLACEHOLDERS
from tests.applications.test_declarations import load_text
from tests.report.test_applications import make_topic, run_job, write_run
from tests.spark.audits import list_findings, run_audit

pytestmark = pytest.mark.slow


@pytest.fixture
def copy_declaration(tmp_path, capsys):
    topics = [
        make_topic("billing", "input", "billing-in", 91),
        make_topic("billing", "output", "billing-out", 83),
        make_topic("shop", "output", "orders", 2),
    ]
    output = write_run(tmp_path / "first", group_topic=topics)
    run_job(capsys, output, "gate")

    def copy(question):
        answer = run_job(capsys, output, "show", question)
        (text,) = re.findall(r"^applications:\n(?:  .*\n)+", answer, re.MULTILINE)
        return text

    return copy


def test_a_topic_or_a_text_leads_to_the_declaration_of_its_writer(copy_declaration):
    for question in ("orders", "orders-0", "what about orders-0?"):
        assert copy_declaration(question) == copy_declaration("shop")


@pytest.mark.full
def test_a_completed_declaration_finds_the_lost_records(spark, tmp_path, copy_declaration):
    text = copy_declaration("billing")
    with pytest.raises(ConfigError, match="outputs_per_input"):
        load_text(tmp_path, text)
    text = text.replace(PLACEHOLDERS["outputs_per_input"], "1")
    text = text.replace(PLACEHOLDERS["by"], "value.id")
    applications = load_text(tmp_path, text).applications
    result = run_audit(spark, SAMPLES["services"], tmp_path / "second", applications=applications)
    (loss,) = (row for row in map(Finding.from_row, list_findings(result)) if row.is_of(LOST))
    assert (result.exit_code, loss.group_id, loss.record_count) == (1, "billing", 8)
