"""Java producers and PostgreSQL outboxes, as `tests.lab.producers.life` has recorded them on Kafka 4.3.1."""

from pathlib import Path
from shutil import unpack_archive

import pytest

import kafka_transaction_audit as kta
from tests.applications.by_id.sends.recorded_producers import (
    check_damage,
    declare_producer,
    read_answer,
    read_truth,
)
from tests.lab.producers.life import CORRECT, DESIGNS

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def recording(tmp_path_factory):
    folder = tmp_path_factory.mktemp("producers")
    unpack_archive(Path(__file__).with_name("producers.tar.xz"), folder)
    check_damage(folder)
    return folder


def audit(spark, recording, names, output, **options):
    settings = {"applications": [declare_producer(recording, name) for name in names]}
    return kta.audit(recording / "logs", output=output, settings=settings, spark=spark, **options)


@pytest.fixture(scope="module")
def run(spark, recording):
    return audit(spark, recording, DESIGNS, recording / "output")


@pytest.mark.parametrize("name", DESIGNS)
def test_the_audit_lists_what_the_consumer_missed_or_got_twice(run, recording, name):
    assert read_answer(run, name) == read_truth(recording, name)


@pytest.mark.parametrize(
    ("name", "cause"),
    [("acks_one", "log_cut"), ("one_in_sync", "log_cut"), ("polled_outbox", "not_in_log")],
)
def test_only_an_acknowledged_offset_shows_that_the_log_was_cut(run, name, cause):
    assert set(run.table("silver.missing_send", group_id=name)["cause"]) == {cause}


@pytest.mark.full
def test_the_correct_producers_pass(spark, recording, tmp_path):
    audit(spark, recording, CORRECT, tmp_path / "output", scope="topics").assert_passed()
