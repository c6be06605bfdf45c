"""The note about transaction.version offers to enable version 2 only to a cluster that may lack it."""

import json
import random

import pytest

from pipeline.detect.version_inferred import CLIENT_IS_CAUSE, TRANSACTION_VERSION
from pipeline.wire.sidecars.visit_file import VISIT_FILE
from tests.applications.simulated import Broker, Producer
from tests.support import builders, harness, metadata_records
from tests.support.shared_fixtures import shared_fixture

pytestmark = pytest.mark.slow
CASES = {
    "the cluster has answered 2": (0, [], 2, True),
    "the cluster has answered 1": (0, [], 1, False),
    "the metadata log has raised it": (0, [1, 2], None, True),
    "the metadata log has lowered it": (0, [2, 1], None, False),
    "the answer is newer than the log": (0, [2], 1, False),
    "nothing tells": (0, [], None, False),
    "the client uses it": (2, [2], None, False),
}
"""The version of the transaction, the levels in the log, the answered level, and whether the client is the cause."""


@shared_fixture
def note(root, case):
    used, logged, answered, _ = CASES[case]
    broker = Broker(random.Random(0), transaction_version=used)
    Producer(broker, "payer").transact({("orders", 0): 2})
    logs = broker.write(root / "logs")
    if logged:
        levels = [builders.feature_level("transaction.version", level) for level in logged]
        metadata_records.write_segment(logs, levels)
    if answered is not None:
        visit = {"cluster_id": None, "transaction_version": answered, "version": 1}
        (logs / "broker-1" / VISIT_FILE).write_text(json.dumps(visit))
    (finding,) = (row for row in harness.read(logs).detect() if row.is_of(TRANSACTION_VERSION))
    return finding


@pytest.mark.parametrize("case", CASES)
def test_a_cluster_with_version_2_is_not_told_to_enable_it(case, note):
    is_client = CASES[case][-1]
    assert (CLIENT_IS_CAUSE in note.explanation) == is_client
    assert bool(note.advice.commands) != is_client
