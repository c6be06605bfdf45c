"""An audit changes the settings of a running session only while it runs."""

from contextlib import nullcontext
from pathlib import Path
from unittest import mock

import pytest
from pyspark.sql import SparkSession

import kafka_transaction_audit as kta
from jobs import run
from pipeline.bronze.inputs.plan import build_plan
from pipeline.model.errors import AuditError
from pipeline.spark.tuning import (
    PLANNED_ONCE_BYTES,
    choose_settings,
    override_settings,
    tune_for_size,
)

pytestmark = pytest.mark.spark

PARTITIONS = "spark.sql.shuffle.partitions"
ADAPTIVE = "spark.sql.adaptive.enabled"


@pytest.fixture
def session(spark: SparkSession) -> SparkSession:
    """A session whose settings no other test sees."""
    return spark.newSession()


@pytest.mark.parametrize(
    ("partitions", "input_bytes", "chosen"),
    [
        ("200", 13_000, "1"),
        ("200", 60 << 20, "8"),
        ("7", 13_000, None),
        ("200", PLANNED_ONCE_BYTES, None),
    ],
)
def test_only_a_small_input_gets_fewer_partitions(
    session: SparkSession, partitions: str, input_bytes: int, chosen: str | None
) -> None:
    session.conf.set(PARTITIONS, partitions)
    assert choose_settings(session, input_bytes).get(PARTITIONS) == chosen


@pytest.mark.parametrize(
    ("own", "cores", "batch_count", "chosen"),
    [
        (None, 64, 60_000_000, "200"),
        (None, 400, 60_000_000, "800"),
        (None, 2, 15_000_000_000, "3000"),
        ("200", 400, 15_000_000_000, "200"),
    ],
)
def test_many_cores_or_batches_get_more_partitions(session, own, cores, batch_count, chosen):
    session.conf.unset(PARTITIONS)
    if own:
        session.conf.set(PARTITIONS, own)
    with tune_for_size(session, cores=cores, batch_count=batch_count):
        assert session.conf.get(PARTITIONS) == chosen
    assert session.conf.get(PARTITIONS, None) == own


def test_a_setting_of_the_user_is_kept(session: SparkSession) -> None:
    session.conf.unset(ADAPTIVE)
    assert choose_settings(session, 0)[ADAPTIVE] == "false"
    session.conf.set(ADAPTIVE, "true")
    assert ADAPTIVE not in choose_settings(session, 0)


def test_the_settings_come_back_after_an_error(session: SparkSession) -> None:
    session.conf.set(PARTITIONS, "200")
    session.conf.unset(ADAPTIVE)

    def fail() -> None:
        with override_settings(session, {PARTITIONS: "1", ADAPTIVE: "false"}):
            raise RuntimeError(f"{session.conf.get(PARTITIONS)} {session.conf.get(ADAPTIVE)}")

    with pytest.raises(RuntimeError, match="1 false"):
        fail()
    assert (session.conf.get(PARTITIONS), session.conf.get(ADAPTIVE, None)) == ("200", None)


def test_a_session_that_a_small_audit_starts_can_take_a_large_one(
    session: SparkSession, tmp_path: Path
) -> None:
    """The Python API keeps that session for all later audits and queries."""

    def build(*, input_bytes: int, **_: object) -> SparkSession:
        for name, value in choose_settings(session, input_bytes).items():
            session.conf.set(name, value)
        return session

    def audit(*_: object) -> None:
        raise AuditError(f"{session.conf.get(PARTITIONS)} {session.conf.get(ADAPTIVE)}")

    session.conf.set(PARTITIONS, "64")
    session.conf.unset(ADAPTIVE)
    config = run.load_config({"output": str(tmp_path)}, None)
    with (
        mock.patch("pipeline.spark.session.build", build),
        mock.patch("pipeline.audit.run", audit),
        pytest.raises(AuditError, match="1 false"),
    ):
        run.execute(config, is_sample=True)
    assert (session.conf.get(PARTITIONS), session.conf.get(ADAPTIVE)) == ("64", "true")


def test_a_small_cluster_gets_the_settings_of_a_small_input(session, tmp_path):
    """Its size is not known when the audit begins."""
    session.conf.unset(ADAPTIVE)
    fetched = build_plan([str(kta.SAMPLES["offset-race"])])

    def stop(*_, **__):
        raise AuditError(f"{ADAPTIVE}={session.conf.get(ADAPTIVE)}")

    with (
        mock.patch("pipeline.bronze.cluster.fetch.audit_input.check_cluster", return_value=None),
        mock.patch(
            "pipeline.bronze.cluster.fetch.audit_input.fetch_input",
            return_value=nullcontext(fetched),
        ),
        mock.patch("pipeline.run.stages.coverage.measure_coverage", stop),
        pytest.raises(AuditError, match=f"{ADAPTIVE}=false"),
    ):
        kta.audit(bootstrap_servers="127.0.0.1:1", output=tmp_path, spark=session)
    assert session.conf.get(ADAPTIVE, None) is None
