"""Each row of `silver.transaction_ledger` names the transactional id that its commits or its outputs have."""

import pytest

from pipeline.applications.by_count.ledger.transactions import derive_transaction_ledger
from schemas.applications import TRANSACTION_INPUT, TRANSACTION_OUTPUT
from tests.applications.by_count.test_counting_steps import make_frame

pytestmark = pytest.mark.slow


def make_rows(ids_by_transaction, **values):
    return [
        {"copy": 0, "producer_id": 7, "transaction_key": key, "transactional_id": name} | values
        for key, names in ids_by_transaction.items()
        for name in names
    ]


def test_a_transaction_has_its_id_if_any_of_its_rows_has_it(spark):
    commits = make_rows(
        {1: ["billing", "billing"], 2: [None, "billing"], 3: [None], 4: [""]},
        group_id="billing",
        is_transactional=True,
    )
    outputs = make_rows({1: ["billing"], 5: ["shipping", None], 6: [None]}, topic="invoices")
    ledger = derive_transaction_ledger(
        transaction_input=make_frame(spark, TRANSACTION_INPUT, commits),
        transaction_output=make_frame(spark, TRANSACTION_OUTPUT, outputs),
    )
    rows = ledger.orderBy("transaction_key").select("transactional_id", "range_count").collect()
    assert list(map(tuple, rows)) == [
        ("billing", 2),
        ("billing", 2),
        (None, 1),
        ("", 1),
        ("shipping", 0),
        (None, 0),
    ]
