"""The single steps from commits to imbalances, mostly on the examples in the docstrings of their modules."""

import pytest

from pipeline.applications.by_count.counting.accounts import UNDECLARED
from pipeline.applications.by_count.counting.balance import (
    BALANCES,
    AbortedTxn,
    Balance,
    DeviatingTxn,
)
from pipeline.applications.by_count.counting.imbalances import Occasion, find_imbalances
from pipeline.applications.by_count.counting.transactions import TRANSACTIONS
from pipeline.storage.tables.queries import chain_views
from pipeline.storage.tables.spark_reader import make_local_frame
from schemas.applications import TRANSACTION_INPUT, TRANSACTION_LEDGER

GROUP = {"copy": 0, "group_id": "app", "producer_id": 1}


def run_views(query, first, last, **frames):
    """Runs the views from `first` to `last`. The frames stand for what these read."""
    names = list(query.views)
    chosen = names[names.index(first) : names.index(last) + 1]
    rows = chain_views({name: query.views[name] for name in chosen}, **frames)
    return sorted(rows.collect(), key=lambda row: row.record_offset or 0)


def make_frame(spark, table, rows):
    values = [[row.get(name) for name in table.names] for row in rows]
    return make_local_frame(spark, values, table.ddl())


@pytest.fixture(scope="module")
def ledger(spark):
    commits = []
    transactions = []
    previous = None
    for number, (offset, output) in enumerate(
        [(10, 10), (15, 5), (12, 2), (18, 6), (4, None), (6, 2)]
    ):
        key = GROUP | {"transaction_key": number, "record_offset": number, "outcome": "committed"}
        if previous is None:
            count = {"count_reason": "first_commit"}
        elif offset < previous:
            count = {"count_reason": "rewind", "rewound_count": previous - offset}
        else:
            count = {"record_count": offset - previous}
        offsets = {"first_offset": previous, "committed_offset": offset}
        commits.append(key | count | offsets | {"is_transactional": output is not None})
        epochs = {"producer_epoch": number, "marker_epoch": number + 1}
        transactions.append(key | epochs | {"group_count": 1, "output_records": output})
        previous = offset
    return {
        "transaction_input": make_frame(spark, TRANSACTION_INPUT, commits),
        "transaction_ledger": make_frame(spark, TRANSACTION_LEDGER, transactions),
        "counted_groups": make_local_frame(spark, [(0, "app")], "copy int, group_id string"),
    }


@pytest.mark.slow
@pytest.mark.spark
@pytest.mark.parametrize(
    ("view", "column", "expected"),
    [
        ("classified", "is_reset", [False, False, False, False, True, False]),
        ("numbered", "lap", [1, 1, 1, 1, 2, 2]),
        ("positioned", "position", [0, 5, 2, 8, 0, 2]),
        ("with_highest", "highest_position", [0, 0, 5, 5, 0, 0]),
        ("txn_commit", "new_records", [None, 5, 0, 3, 2]),
        ("consumed", "is_replay", [False, False, True, True, False]),
        ("with_output", "own_records", [10, 5, 2, 6, 2]),
        ("with_neighbours", "is_handed_over", [False, False, False, True, False]),
    ],
)
def test_each_view_of_the_transactions(ledger, view, column, expected):
    rows = run_views(TRANSACTIONS, "selected", view, **ledger)
    assert [row[column] for row in rows] == expected


@pytest.mark.slow
def test_only_the_transaction_after_an_event_is_disturbed(spark):
    events = spark.sql("""
        SELECT 0 AS copy, 'app' AS group_id, 1 AS producer_id, at AS transaction_key, at AS at_ms,
            at AS at_record_offset, if(kind = 'abort', struct(at AS at_ms), NULL) AS abort, 0 AS loose,
            if(kind = 'change', at, NULL) AS change,
            if(kind = 'txn', struct(0 AS number, at AS record_offset, at - 10 AS since_ms,
                at - 10 AS since_record_offset, 0 AS started_count, false AS is_handed_over), NULL) AS txn
        FROM VALUES (10, 'txn'), (15, 'abort'), (20, 'txn'), (25, 'change'), (30, 'txn'), (40, 'txn')
            AS event(at, kind)""")
    rows = run_views(BALANCES, "with_last_events", "with_disturbances", event=events)
    assert [row.record_offset for row in rows if row.abort] == [20]
    assert [row.record_offset for row in rows if row.is_rebalanced] == [30]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("account", "deviations"),
    [
        (f"{UNDECLARED}, NULL, NULL", [0, 0, -8, 0]),
        ("0, 1, 1", [3, 5, 0, 4]),
        ("0, 1, NULL", [0, 0, 0, 0]),
    ],
    ids=["undeclared", "exactly one", "at least one"],
)
def test_deviations_from_the_calm_or_the_declared_ratio(spark, account, deviations):
    transactions = spark.sql(f"""
        SELECT *, 0 AS copy, 'app' AS group_id, 0 AS aborted_records, false AS is_first, false AS is_at_restart,
            false AS is_replay, false AS has_plain_commit
        FROM VALUES (1, 3, 6, NULL), (2, 5, 10, NULL), (3, 8, 8, 'abort'), (4, 4, 8, NULL)
            AS txn(record_offset, input_records, output_records, abort)
        CROSS JOIN VALUES ({account}) AS account(number, min_outputs, max_outputs)""")
    rows = run_views(BALANCES, "with_own_ratio", "with_deviation", with_disturbances=transactions)
    assert [row.is_calm for row in rows] == [True, True, False, True]
    assert [row.deviation for row in rows] == deviations


def deviate(deviation, **circumstances):
    return DeviatingTxn(
        record_offset=0,
        since_ms=0,
        append_ms=0,
        input_records=9,
        output_records=9 + deviation,
        deviation=deviation,
        inputs=[],
        outputs=[],
        **circumstances,
    )


def list_imbalances(*transactions, abort_share=0.1):
    balance = Balance(
        copy=0,
        group_id="app",
        number=UNDECLARED,
        ratio=1,
        transactions=[
            txn._replace(record_offset=number) for number, txn in enumerate(transactions)
        ],
        deviating_count=len(transactions),
        usual_topics=["out"],
        abort_share=abort_share,
        restart_share=0.1,
    )
    return find_imbalances(balance, may_lack_plus_one=False)


AFTER_ABORT = deviate(-4, abort=AbortedTxn(at_ms=0, records=4, commits=[]))


@pytest.mark.parametrize(("abort_share", "is_alarming"), [(0.001, True), (0.5, False)])
def test_only_what_is_never_made_up_lasts(abort_share, is_alarming):
    (loss,) = list_imbalances(deviate(-2), deviate(2), AFTER_ABORT, abort_share=abort_share)
    assert (loss.is_loss, loss.occasion, loss.record_count) == (True, Occasion.ABORT, 4)
    assert not loss.is_located
    assert loss.is_alarming == is_alarming


def test_a_surplus_makes_up_for_a_part_of_a_loss_but_not_after_an_abort():
    surplus = deviate(2, is_replay=True)
    (loss,) = list_imbalances(deviate(-5, started_count=1), surplus)
    assert (loss.occasion, loss.record_count) == (Occasion.RESTART, 3)
    assert [imbalance.record_count for imbalance in list_imbalances(AFTER_ABORT, surplus)] == [4, 2]


def test_a_deviation_in_calm_times_turns_an_alarm_into_a_note():
    assert [loss.is_alarming for loss in list_imbalances(AFTER_ABORT)] == [True]
    assert [loss.is_alarming for loss in list_imbalances(deviate(-1), AFTER_ABORT)] == [False]
