"""`deep` reads the records of a running cluster again, although its copy has none."""

import pytest

from pipeline.bronze.cluster.fetch import audit_input as fetch_input
from pipeline.bronze.inputs.plan import build_plan
from pipeline.settings.config import Config
from tests.fetch.served import Log, Served
from tests.support import builders, harness

pytestmark = pytest.mark.spark


def test_contents_are_compared_without_being_stored(tmp_path, monkeypatch):
    served = Served({("orders", 0): Log()})
    records = [builders.Rec(b"%d" % key, b"value") for key in range(20)]
    for number in range(2):
        served["orders", 0].append(
            builders.batch(
                20 * number, records, producer_id=number, producer_epoch=0, base_sequence=0
            )
        )
    fetched, config = served.fetch_into(tmp_path), Config(deep=True)
    assert harness.find_faults(tmp_path, config) == []
    plan = fetch_input.offer_payloads(build_plan([str(tmp_path)]), fetched, fetched.source)
    monkeypatch.setattr(harness, "build_plan", lambda _: plan)
    monkeypatch.setattr(fetch_input, "Client", lambda *_: served)
    assert [row["class"] for row in harness.find_faults(tmp_path, config)] == ["resent"]
