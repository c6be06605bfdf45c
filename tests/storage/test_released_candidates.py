"""What release 1.7.0 stored for a pipeline whose ids repeat opens whole and goes on.

The pipeline `billing` lost one of several records with the same id, so its finding has only candidate ranges. The
archive has the `output` of one incremental audit. Never write the archive with newer code.
"""

import random
from pathlib import Path
from shutil import unpack_archive

import pytest

import kafka_transaction_audit as kta
from jobs import cli
from pipeline.gold.affected_ranges import load_ranges
from pipeline.model.affected_range import RangeKind
from pipeline.run.verdict import rejudge
from pipeline.storage.tables.history import History
from pipeline.storage.tables.run_tables import RunTables
from tests.applications.by_id.pipelines.simulated_pipelines import MAX_DELAY_MS, Night, Pipeline
from tests.applications.simulated import Broker

pytestmark = pytest.mark.slow


class RepeatingIds(Pipeline):
    def identify(self, record):
        return f"{record[1]}-{record[2] // 2}"


def lose_a_record():
    """Returns the pipeline as the archived run saw it."""
    broker = Broker(random.Random(1))
    broker.has_metadata_log = True
    pipeline = RepeatingIds(broker, "billing", "transactional").run()
    pipeline.run(lambda records: records[1:])
    broker.now_ms += 2 * MAX_DELAY_MS
    return pipeline.run()


@pytest.fixture
def output(tmp_path):
    unpack_archive(Path(__file__).with_name("output-9fba302c.tar.xz"), tmp_path)
    return str(tmp_path / "output")


def read_loss(output, run_id):
    (loss,) = (row for row in rejudge.load(output, run_id).findings if row.code == "delivery")
    return load_ranges(RunTables(output, run_id), [loss])[0]


def test_it_opens_whole(output):
    run_id = kta.open_run(output).run_id
    assert RunTables(output, run_id).lost == {}
    loss = read_loss(output, run_id)
    assert (loss.label, loss.record_count) == ("lost", 1)
    assert {span.kind for span in loss.ranges} == {RangeKind.CANDIDATE}
    assert cli.run(["show", loss.finding_id, "--output", output]) == 0
    assert cli.run(["report", "--output", output]) == 0


def test_the_next_night_keeps_the_finding_and_its_candidates(spark, output, tmp_path):
    first_id = kta.open_run(output).run_id
    before = read_loss(output, first_id)
    run_id = Night(spark, tmp_path, [lose_a_record().run()]).result.run_id
    assert History(output, run_id).list_nights() == [run_id, first_id]
    loss = read_loss(output, run_id)
    assert (loss.finding_id, loss.status, loss.record_count) == (before.finding_id, "open", 1)
    assert loss.ranges == before.ranges
