"""Which of the driver's AWS variables executors get. `tests/e2e/test_cluster.py` checks this on a real cluster."""

import logging
import os
from contextlib import nullcontext
from unittest import mock

import pytest

from pipeline.model.errors import NodeError, StorageError
from pipeline.spark import executors, session
from pipeline.storage import nodes

REGION = {"AWS_REGION": "region"}
LOCATION = REGION | {"AWS_ENDPOINT_URL_S3": "endpoint"}
DRIVER = LOCATION | {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret"}
OUTPUT = "s3://audits/output"


@pytest.fixture
def spark(monkeypatch, tmp_path):
    """A stand-in for a session whose executor has the variables `own`, and is refused without the driver's keys."""
    spark = mock.MagicMock(own={})
    spark.sparkContext.environment = {}

    def call_on_executor(context, function):
        with mock.patch.dict(os.environ, spark.own, HOME=str(tmp_path), clear=True):
            return function()

    def probe_executors(*_):
        if spark.sparkContext.environment != DRIVER:
            raise NodeError("refused")

    monkeypatch.setattr(executors, "_call_on_executor", call_on_executor)
    monkeypatch.setattr(executors, "_probe_executors", probe_executors)
    monkeypatch.setattr(nodes, "share_folder", lambda *pair: nullcontext(nodes.SharedFolder(*pair)))
    monkeypatch.setattr(executors, "_logs_network_traffic", lambda spark: False)
    monkeypatch.setattr(session, "is_connect", lambda spark: False)
    monkeypatch.setattr(session, "end", lambda spark: spark.stop())
    with mock.patch.dict(os.environ, DRIVER, clear=True):
        yield spark


def assert_refused(spark, output=OUTPUT, is_shared=False):
    access = executors.ensure_access(spark, [], output, is_shared=is_shared)
    with pytest.raises(StorageError, match="refused"), access:
        pass
    spark.stop.assert_not_called()


def test_keys_are_not_logged_and_do_not_outlive_a_failed_audit(spark, caplog):
    caplog.set_level(logging.DEBUG, "py4j")
    logger = logging.getLogger("py4j.clientserver")

    @executors.ensure_access(spark, [], OUTPUT, is_shared=False)
    def audit():
        assert not logger.isEnabledFor(logging.DEBUG)
        spark.stop.assert_not_called()
        raise InterruptedError

    with pytest.raises(InterruptedError):
        audit()
    spark.stop.assert_called_once()
    assert logger.isEnabledFor(logging.DEBUG)


@pytest.mark.parametrize(
    ("own", "sent"),
    [
        ({"AWS_SESSION_TOKEN": "own"}, LOCATION),
        ({"AWS_PROFILE": "own"}, LOCATION),
        ({"AWS_WEB_IDENTITY_TOKEN_FILE": "own"}, LOCATION),
        ({"AWS_SHARED_CREDENTIALS_FILE": __file__}, LOCATION),
        ({"AWS_ACCESS_KEY_ID": "own", "AWS_ENDPOINT_URL": "own"}, REGION),
    ],
)
def test_what_an_executor_has_is_not_replaced(spark, own, sent):
    spark.own = own
    assert_refused(spark)
    assert spark.sparkContext.environment == sent


def test_an_executor_whose_machine_has_access_gets_no_keys(spark, monkeypatch):
    monkeypatch.setattr(executors, "_probe_executors", lambda *_: None)
    with executors.ensure_access(spark, [], OUTPUT, is_shared=False):
        assert spark.sparkContext.environment == LOCATION


def test_nothing_is_sent_to_a_shared_session_without_s3_or_against_the_users_settings(spark):
    assert_refused(spark, is_shared=True)
    assert_refused(spark, output="/audits")
    spark.sparkContext.getConf().getAll.return_value = [("spark.executorEnv.AWS_REGION", "own")]
    assert_refused(spark)
    assert spark.sparkContext.environment == {}


def test_keys_are_sent_if_only_the_copy_is_in_s3(spark):
    with executors.ensure_access(spark, [], "/audits", is_shared=False, copy="s3://audits/copy"):
        assert spark.sparkContext.environment == DRIVER


def test_a_copy_that_an_executor_does_not_see_is_named(tmp_path, monkeypatch):
    copy = tmp_path / "copy"

    def probe_without_copy(spark, expected):
        copy.rename(tmp_path / "hidden")
        nodes.try_access(expected, with_stores=True)

    monkeypatch.setattr(executors, "_probe_executors", probe_without_copy)
    access = executors.ensure_access(
        None, [], str(tmp_path / "out"), is_shared=True, copy=str(copy)
    )
    with pytest.raises(NodeError, match="--copy"), access:
        pass
