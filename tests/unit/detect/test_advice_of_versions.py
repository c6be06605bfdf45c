"""How a hanging transaction is ended safely, on brokers that can describe it and on those before 3.0."""

from __future__ import annotations

from typing import Any

import pytest

from pipeline.detect import hanging_transaction
from pipeline.findings import run_detector
from pipeline.report.advice import extract_commands
from pipeline.settings.config import Config
from schemas import silver
from tests.stored_output import row
from tests.unit.detect.handmade import make_facts

TOOL = "kafka-transactions.sh --bootstrap-server <host:port>"
DESCRIBE = f"{TOOL} describe --transactional-id payments-1"
ABORT = f"{TOOL} abort --topic orders --partition 0 --start-offset 5"
OLD_ABORT = f"{TOOL} abort --topic orders --partition 0 --producer-id 7 --producer-epoch 1 --coordinator-epoch"
LOG_NAMES_IT = "if the broker refuses coordinator epoch 0, its log names the current one"


def advise(transactions, commits=()):
    """The finding of each hanging transaction, on brokers that are new enough to find it by its offset or not."""
    findings = []
    for hanging in transactions:
        config = Config(kafka_version="3.0.0" if hanging["finds_offset"] else None)
        facts = make_facts(config, partition_txn=[hanging], committed_offset=commits)
        findings += run_detector(hanging_transaction.DETECTOR, facts)
    return findings


def make_transaction(judgement: str, *, finds_offset: bool, **values: Any) -> dict[str, Any]:
    described = {
        "topic": "orders", "producer_id": 7, "max_epoch": 1, "first_offset": 5, "last_offset": 5,
        "record_count": 1, "batch_count": 1, "transactional_id": "payments-1",
    }  # fmt: skip
    txn_row = row(silver.PARTITION_TXN, judgement=judgement, **(described | values))
    return {**txn_row, "finds_offset": finds_offset}


@pytest.mark.parametrize("judgement", ["not_in_transaction", "epoch_mismatch", "orphan_producer"])
def test_old_brokers_get_another_check_than_describe(judgement: str) -> None:
    transactions = [make_transaction(judgement, finds_offset=is_new) for is_new in (True, False)]
    new, old = advise(transactions)
    first = [] if judgement == "orphan_producer" else [DESCRIBE]
    assert extract_commands(new) == [*first, ABORT]
    assert extract_commands(old) == [*first, ABORT, f"{OLD_ABORT} 0"]
    check = "cannot describe it: there stop the producer of payments-1 first"
    assert check not in new["advice"]
    assert (check in old["advice"]) == bool(first)
    assert (LOG_NAMES_IT in new["advice"], LOG_NAMES_IT in old["advice"]) == (False, True)


def test_old_brokers_get_the_epoch_of_the_last_marker() -> None:
    """They refuse a lower one."""
    (finding,) = advise(
        [make_transaction("orphan_producer", finds_offset=False, coordinator_epoch_before=6)]
    )
    assert extract_commands(finding) == [ABORT, f"{OLD_ABORT} 6"]
    assert LOG_NAMES_IT not in finding["advice"]


@pytest.mark.parametrize(("epoch", "printed"), [(6, 6), (-1, 0)])
def test_a_transaction_without_batches_is_ended_on_old_brokers_too(
    epoch: int, printed: int
) -> None:
    entry = make_transaction("", finds_offset=False) | {
        "producer_epoch": 1,
        "coordinator_epoch": epoch,
    }
    entry |= {"current_txn_first_offset": 5, "end_offset": 9, "is_judged": True}
    finding = {
        "transactional_id": None,
        "group_id": None,
        **hanging_transaction._describe_snapshot_only(entry).columns,
    }
    assert extract_commands(finding) == [ABORT, f"{OLD_ABORT} {printed}"]
    assert (LOG_NAMES_IT in finding["advice"]) == (epoch < 0)


def make_commit(
    group_id: str, partition: int, committed: int, before: int | None
) -> dict[str, Any]:
    return row(
        silver.COMMITTED_OFFSET, offsets_partition=3, record_offset=partition, group_id=group_id,
        topic="orders", partition=partition, committed_offset=committed, producer_id=7,
        outcome="pending", previous_committed_offset=before,
    )  # fmt: skip


@pytest.mark.parametrize(
    ("commits", "words"),
    [
        (
            [make_commit("app", 0, 200, 190), make_commit("app", 1, 50, None)],
            "consumer group app goes on from its last commit and reads again what follows, "
            "orders-0 from 190 instead of 200, orders-1 as auto.offset.reset says. ",
        ),
        (
            [make_commit("app", number, 9, 8) for number in range(5)],
            "orders-2 from 8 instead of 9 and 2 more. ",
        ),
        (
            [make_commit("kafka-x.sh --bootstrap-server <host:port> -x", 0, 9, 8)],
            "the consumer group goes on from its last commit and reads again what follows. ",
        ),
        ([], "the consumer group goes on from its last commit and reads again what follows. "),
    ],
)
def test_an_abort_of_offset_commits_names_group_and_offsets(
    commits: list[dict[str, Any]], words: str
) -> None:
    hangs = make_transaction(
        "orphan_producer", finds_offset=True, topic="__consumer_offsets", partition=3
    )
    (finding,) = advise([hangs], commits=commits)
    assert words in finding["advice"]
    assert "sent again" not in finding["advice"]
    assert len(extract_commands(finding)) == 1
