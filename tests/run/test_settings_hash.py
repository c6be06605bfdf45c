"""Identical commands print the same hash of their configuration."""

import pytest

import kafka_transaction_audit as kta
from pipeline.bronze.ingest import redaction
from pipeline.bronze.inputs.manifest import find_copy_started_ms
from pipeline.bronze.inputs.plan import build_plan
from pipeline.settings import secret
from pipeline.settings.config import Config, load
from tests.collect import collecting


def hash_redacted(**overrides):
    config, plan = (
        load(None, {"redact": True, **overrides}),
        build_plan([str(kta.SAMPLES["hanging"])]),
    )
    return redaction.hash_settings(config, redaction.prepare_redaction(config, plan), plan)


def test_a_key_for_one_run_does_not_change_it_and_names_cannot_be_tried(monkeypatch):
    monkeypatch.delenv(secret.VARIABLE, raising=False)
    billing, orders = ({"selection.group": name} for name in ("billing", "orders"))
    assert hash_redacted(**billing) == hash_redacted(**orders) != hash_redacted()
    monkeypatch.setenv(secret.VARIABLE, "sixteen characters or more")
    assert hash_redacted(**billing) == hash_redacted(**billing) != hash_redacted(**orders)


@pytest.mark.spark
@pytest.mark.full
def test_the_time_of_a_copy_does_not_change_it(spark, tmp_path, monkeypatch):
    """A fetch notes that time as the collector does."""
    monkeypatch.setattr("pipeline.collect._is_broker_running", lambda _: True)
    copy = collecting.run(kta.SAMPLES["hanging"], tmp_path)
    assert find_copy_started_ms(log_dir.manifest for log_dir in build_plan([str(copy)]).log_dirs)
    assert kta.audit(copy, spark=spark).summary["configuration"] == Config().fingerprint()
