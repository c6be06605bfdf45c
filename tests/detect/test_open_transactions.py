"""Findings about open transactions: their deadline, what waits for them, and how to end them safely."""

import re
from dataclasses import replace

import pyarrow as pa
import pytest

from pipeline.bronze.coverage.files.segments import Segment
from pipeline.detect import hanging_transaction, lso_pinned
from pipeline.detect.common.rows import PartitionTxnRow
from pipeline.detect.hangs import open_transactions
from pipeline.detect.hangs.advice import DO_NOT_ABORT, FIND_COORDINATOR_EPOCH, Hang
from pipeline.detect.hangs.open_transactions import RESTORE, Outlook, list_outlooks
from pipeline.gold.findings import run_detector
from pipeline.model.advice import REMOVE_GROUP_ID, Role
from pipeline.model.finding import Finding
from pipeline.model.query import build_row
from pipeline.replay.markers.outcome import Basis
from pipeline.replay.markers.reasons import Reason
from pipeline.report.advice import lay_out_advice
from pipeline.settings.config import Config
from schemas import silver
from schemas.codes import OFFSETS_TOPIC, TWO_PHASE_TIMEOUT_MS
from tests.detect.handmade import make_facts
from tests.detect.small import HOUR_MS, Small
from tests.support import builders, harness, stored_output
from tests.support.shared_fixtures import shared_fixture
from tests.support.texts import extract_commands, find_numbers

pytestmark = [pytest.mark.spark, pytest.mark.slow]


def _begin(prefix, timeout_ms=HOUR_MS):
    logs = Small(prefix)
    logs.state(-10, builders.EMPTY, timeout_ms=timeout_ms)
    logs.state(0, builders.ONGOING, timeout_ms=timeout_ms)
    logs.write(2)
    return logs


def _audit(logs, root):
    logs.write_to(root)
    return {finding["class"]: finding for finding in harness.find(root)}


@shared_fixture
def findings_of_open_transaction(root, prefix):
    return _audit(_begin(prefix), root)


@pytest.mark.parametrize(("prefix", "is_flink"), [("sink-0", True), ("writer", False)])
def test_an_open_transaction_has_a_deadline(findings_of_open_transaction, is_flink):
    finding = findings_of_open_transaction["pinned"]
    assert all(fact in finding["explanation"] for fact in ("2026-11-18 12:06:40Z", "60 min"))
    assert (RESTORE in finding["advice"]) == is_flink


@shared_fixture
def findings_past_deadline(root):
    logs = _begin("sink-0", timeout_ms=60_000)
    logs.state(5, builders.EMPTY, 7)
    logs.commit_regularly(10_000, HOUR_MS, 7, every_ms=20_000)
    return _audit(logs, root)


def test_a_job_is_restored_before_its_coordinator_is_restarted(findings_past_deadline):
    finding = findings_past_deadline["past_deadline"]
    assert "2026-11-18 11:07:40Z" in finding["explanation"]
    assert finding["advice"].startswith(RESTORE)
    assert extract_commands(Finding.from_row(finding))


@shared_fixture
def findings_of_two_phase_commit(root):
    return _audit(_begin("writer", TWO_PHASE_TIMEOUT_MS), root)


def test_a_two_phase_commit_has_no_deadline(findings_of_two_phase_commit):
    finding = findings_of_two_phase_commit["pinned"]
    assert open_transactions.TWO_PHASE in finding["explanation"]


@shared_fixture
def outlooks_without_commit(judgement, reason):
    row = make_transaction(transactional_id="sink-0-1", judgement=judgement, reason_code=reason)
    return list_outlooks(make_facts(), [build_row(PartitionTxnRow, row)])


@pytest.mark.parametrize(
    ("judgement", "reason", "deadline"),
    [
        ("not_in_transaction", None, open_transactions.NO_TIMEOUT),
        ("owner_not_copied", None, open_transactions.UNKNOWN_DEADLINE),
        ("past_deadline", Reason.LAST_EPOCH, open_transactions.UNKNOWN_DEADLINE),
    ],
)
def test_no_restore_is_advised_where_it_cannot_commit(outlooks_without_commit, deadline):
    (outlook,) = outlooks_without_commit
    assert outlook.deadline == deadline
    assert not outlook.rescue


@shared_fixture
def findings_after_timeout(root):
    logs = _begin("sink-0", timeout_ms=60_000)
    aborted = {"epoch": 1, "timeout_ms": 60_000, "start_ms": builders.NOW_MS}
    logs.state(65_000, builders.PREPARE_ABORT, **aborted)
    logs.mark(65_005, kind=builders.ABORT, epoch=1)
    logs.state(65_010, builders.COMPLETE_ABORT, **aborted)
    return _audit(logs, root)


def test_a_timeout_names_application_records_and_place(findings_after_timeout):
    finding = findings_after_timeout["timed_out"]
    assert all(name in finding["title"] for name in ("sink", "Flink", "orders-0"))
    assert find_numbers(finding["title"])[-3:] == ["1", "0", "0"]
    assert "looks like Flink, a guess" in finding["explanation"]
    assert "If the application was restored later from a checkpoint" in finding["explanation"]


def _find_pin(transaction=(), config=None, **log):
    """Returns the finding about a transaction that is open from offset 10 of a log that ends at 30."""
    replica = (
        make_facts().replicas[0]._replace(log_end_offset=30, is_one_instant=False)._replace(**log)
    )
    row = stored_output.row(silver.PARTITION_TXN, replica_id=replica.replica_id, topic="t")
    row |= {"is_open": True, "judgement": "open", "first_offset": 10} | dict(transaction)
    (finding,) = run_detector(
        lso_pinned.DETECTOR, replace(make_facts(config, partition_txn=[row]), replicas=[replica])
    )
    return finding


@pytest.mark.parametrize(("missing", "certainty"), [(0, "proven"), (1, "consistent_with")])
def test_a_log_that_ends_below_its_high_watermark_proves_no_wait(tmp_path, missing, certainty):
    """The copy lacks the coordinator's log, so nothing else shows whether the transaction has ended."""
    logs = Small()
    logs.write(0)
    log = logs.write_one_broker(tmp_path)
    log.finish(clean=True, high_watermarks={("orders", 0): 1 + missing})
    findings = harness.find_with(lso_pinned.CODE, tmp_path)
    assert [(row["severity"], row["certainty"]) for row in findings] == [("info", certainty)]


@shared_fixture
def pins_after_delete_records(log_start):
    finding = _find_pin(listed_start_offset=log_start, cleaner_offset=4)
    offsets_pin = _find_pin({"topic": OFFSETS_TOPIC}, listed_start_offset=log_start)
    return finding, offsets_pin


@pytest.mark.parametrize(("log_start", "lso"), [(0, 10), (10, 10), (25, 25)])
def test_delete_records_moves_the_last_stable_offset_but_not_the_finding(
    pins_after_delete_records, lso
):
    finding, offsets_pin = pins_after_delete_records
    assert finding.first_offset == 10
    assert find_numbers(finding.title) == find_numbers(offsets_pin.title) == [str(lso)]
    numbers = find_numbers(finding.explanation)
    assert numbers[1:3] == [str(lso), "30"]
    assert (numbers[3:5] == ["10", "25"]) == (lso == 25)
    assert numbers[-1] == str(lso), "where the cleaner stops"


@shared_fixture
def pin_with_times(read_until_ms, copy_started_ms):
    config = Config(copy_started_ms=copy_started_ms)
    return _find_pin({"after_ms": 100_000}, config, read_until_ms=read_until_ms)


@pytest.mark.parametrize(
    ("read_until_ms", "copy_started_ms", "has_age"),
    [
        (100_000, None, False),
        (100_000, 3_700_000, True),
        (3_700_000, 100_000, True),
        (None, None, False),
    ],
)
def test_the_age_reaches_to_the_newest_record_or_the_start_of_the_copy(pin_with_times, has_age):
    text = pin_with_times.explanation
    assert bool(re.search(r"\d (ms|s|min|h|days)\b", text)) == ("60 min" in text) == has_age


@shared_fixture
def pins_with_and_without_tiers():
    return _find_pin(local_log_start_offset=5), _find_pin()


def test_tiered_storage_waits_too(pins_with_and_without_tiers):
    tiered, local = pins_with_and_without_tiers
    assert tiered.explanation.startswith(local.explanation)
    assert find_numbers(tiered.explanation.removeprefix(local.explanation)) == ["10"]


@shared_fixture
def pins_of_offset_commit():
    offset = 913095344
    commit = {"topic": OFFSETS_TOPIC, "partition": 27, "first_offset": offset}
    orphan = commit | {"judgement": "orphan_producer"}
    hang = _find_pin(orphan, log_end_offset=933607637, cleaner_offset=offset)
    return offset, hang, _find_pin(commit, log_end_offset=933607637)


def test_a_hanging_offset_commit_blocks_compaction(pins_of_offset_commit):
    """The case that strimzi-debugging published: `__consumer_offsets-27`, June 2022."""
    offset, hang, legal = pins_of_offset_commit
    assert (hang.severity, hang.certainty, hang.first_offset) == ("critical", "proven", offset)
    assert find_numbers(hang.explanation)[-2:] == [str(offset)] * 2, (
        "where the cleaner is and stops"
    )
    assert legal.severity == "info"
    assert find_numbers(legal.explanation)[-2:] != [str(legal.first_offset)] * 2


@shared_fixture
def backlogs(lso):
    batches = {
        "replica_id": [1, 1, 1, 1],
        "base_offset": [0, 5, 8, 9],
        "last_offset": [4, 7, 8, 10],
        "records_count": [5, 2, 1, 2],
        "is_control": [False, False, True, False],
        "position": [0, 90, 180, 0],
        "segment_id": [0, 0, 0, 9],
    }
    facts = replace(
        make_facts(batch=pa.table(batches).to_pylist()),
        replicas=[make_facts().replicas[0]._replace(replica_id=1, topic="t")],
        segments=[
            Segment(base, 1, "", base, size_bytes=size, readable_bytes=size)
            for base, size in ((0, 250), (9, 50))
        ],
    )
    return lso_pinned.measure_backlogs(facts, {1: lso})


@pytest.mark.parametrize(
    ("lso", "records", "size_bytes"),
    [(0, 9, 300), (3, 6, 300), (5, 4, 210), (9, 2, 50), (10, 1, 50), (11, 0, None)],
)
def test_records_and_bytes_that_wait(backlogs, records, size_bytes):
    """Five records, two that the cleaner left of three, a marker, and two records in a later segment."""
    assert backlogs == {1: (records, size_bytes, True)}


TOOL = "kafka-transactions.sh --bootstrap-server <host:port>"
DESCRIBE = f"{TOOL} describe --transactional-id payments-1"
BLOCKED = "./spark-submit.sh blocked --bootstrap-server <host:port> --topics orders"
ABORT = f"{TOOL} abort --topic orders --partition 0 --start-offset 5"
OLD_ABORT = f"{TOOL} abort --topic orders --partition 0 --producer-id 7 --producer-epoch 1 --coordinator-epoch"


def make_transaction(**values):
    owner = {"producer_id": 7, "max_epoch": 1, "transactional_id": "payments-1"}
    plain = {"topic": "orders", "first_offset": 5, "judgement": "orphan_producer"}
    plain |= {"batch_count": 1, "record_count": 2, "outcome_basis": Basis.NO_TRANSACTION}
    plain["can_commit"] = values.get("judgement", "orphan_producer") != "orphan_producer"
    return stored_output.row(silver.PARTITION_TXN, **owner | plain | values)


def advise(kafka_version=None, commits=(), **values):
    """Returns the finding about a hanging transaction. Brokers from 3.0 on can find it by its offset."""
    rows = {"partition_txn": [make_transaction(**values)], "committed_offset": commits}
    facts = make_facts(Config(kafka_version=kafka_version), **rows)
    (finding,) = run_detector(hanging_transaction.DETECTOR, facts)
    return finding.to_row()


def list_cases(row, command):
    """Returns what the advice says about the possible results of a command."""
    blocks = lay_out_advice(Finding.from_row(row))
    (cases,) = (block.cases for block in blocks if block.command == command)
    return cases


@shared_fixture
def hangs_on_new_and_old_brokers(judgement):
    new, old = advise("3.0.0", judgement=judgement), advise(judgement=judgement)
    return new, old


@pytest.mark.parametrize("judgement", ["not_in_transaction", "epoch_mismatch", "orphan_producer"])
def test_old_brokers_get_another_check_than_describe(hangs_on_new_and_old_brokers, judgement):
    new, old = hangs_on_new_and_old_brokers
    assert extract_commands(Finding.from_row(new)) == [DESCRIBE, ABORT]
    assert extract_commands(Finding.from_row(old)) == [DESCRIBE, ABORT, f"{OLD_ABORT} 0"]
    (instead,) = set(list_cases(old, DESCRIBE)) - set(list_cases(new, DESCRIBE))
    assert "3.0" in find_numbers(instead)
    assert ("payments-1" in instead) == (judgement != "orphan_producer")
    assert (FIND_COORDINATOR_EPOCH in new["advice"], FIND_COORDINATOR_EPOCH in old["advice"]) == (
        False,
        True,
    )


@shared_fixture
def hang_after_marker():
    return advise(coordinator_epoch_before=6)


def test_old_brokers_get_the_epoch_of_the_last_marker(hang_after_marker):
    """They refuse a lower one."""
    assert extract_commands(Finding.from_row(hang_after_marker)) == [
        DESCRIBE,
        ABORT,
        f"{OLD_ABORT} 6",
    ]
    assert FIND_COORDINATOR_EPOCH not in hang_after_marker["advice"]


@shared_fixture
def hang_without_batches(epoch):
    return advise(batch_count=0, record_count=0, coordinator_epoch_before=epoch)


@pytest.mark.parametrize(("epoch", "printed"), [(6, 6), (None, 0)])
def test_a_transaction_without_batches_is_ended_on_old_brokers_too(
    hang_without_batches, epoch, printed
):
    finding = hang_without_batches
    assert finding["class"] == "snapshot_only"
    assert extract_commands(Finding.from_row(finding)) == [
        DESCRIBE,
        ABORT,
        f"{OLD_ABORT} {printed}",
    ]
    assert (FIND_COORDINATOR_EPOCH in finding["advice"]) == (epoch is None)


@shared_fixture
def hang_with_basis(basis, judgement, can_commit):
    return advise("3.0.0", judgement=judgement, outcome_basis=basis, can_commit=can_commit)


@pytest.mark.parametrize("basis", [*Basis, None])
@pytest.mark.parametrize(
    ("judgement", "can_commit"),
    [
        ("not_in_transaction", True),
        ("epoch_mismatch", False),
        ("past_deadline", False),
    ],
)
def test_every_abort_follows_a_check_and_the_meaning_of_its_answers(
    hang_with_basis, basis, can_commit
):
    finding = hang_with_basis
    commands = extract_commands(Finding.from_row(finding))
    if basis is None or (basis.points_to_commit and can_commit):
        assert ABORT not in commands
        return
    *saves, first, last = commands
    assert (first, last) == (DESCRIBE, ABORT)
    assert len(saves) == (finding["record_outcome"] != "not_committed")
    cases = " ".join(list_cases(finding, DESCRIBE))
    assert DO_NOT_ABORT in cases
    assert "could not be found" in cases


@shared_fixture
def outlooks_of_unknown_name(name):
    row = make_transaction(judgement="not_in_transaction", transactional_id=name)
    return list_outlooks(make_facts(), [build_row(PartitionTxnRow, row)])


@pytest.mark.parametrize(
    ("name", "is_redacted"), [("id-5f3a", True), ("pay\x1bments", False), (None, False)]
)
def test_a_name_that_the_broker_cannot_know_is_not_taken_for_expired(
    outlooks_of_unknown_name, is_redacted
):
    (outlook,) = outlooks_of_unknown_name
    advice = str(
        hanging_transaction.describe_hanging(Hang(outlook, is_redacted=is_redacted)).advice
    )
    assert BLOCKED in advice
    assert "--transactional-id" not in advice


@pytest.mark.parametrize("has_config", [True, False])
def test_saving_with_a_login_file_warns_of_its_group(has_config):
    txn = build_row(PartitionTxnRow, make_transaction(outcome_basis=Basis.HISTORY_CUT))
    steps = Hang(Outlook(txn, "", ""), has_config=has_config).list_steps()
    assert any(REMOVE_GROUP_ID in step.cases for step in steps) == has_config


def make_commit(group_id, partition, committed, before):
    return stored_output.row(
        silver.COMMITTED_OFFSET, offsets_partition=3, record_offset=partition, group_id=group_id,
        topic="orders", partition=partition, committed_offset=committed, producer_id=7,
        outcome="pending", previous_committed_offset=before,
    )  # fmt: skip


@shared_fixture
def hang_of_offset_commits(commits):
    return advise("3.0.0", commits, topic=OFFSETS_TOPIC, partition=3)


@pytest.mark.parametrize(
    ("commits", "names", "numbers"),
    [
        (
            [make_commit("app", 0, 200, 190), make_commit("app", 1, 50, None)],
            [" app ", "orders-0", "orders-1", "auto.offset.reset"],
            ["190", "200"],
        ),
        (
            [make_commit("app", number, 9, 8) for number in range(5)],
            [" app ", "orders-0", "orders-1", "orders-2"],
            [*["8", "9"] * 3, "2"],
        ),
        ([make_commit("kafka-x.sh --bootstrap-server <host:port> -x", 0, 9, 8)], [], []),
        ([], [], []),
    ],
)
def test_an_abort_of_offset_commits_names_group_and_offsets(hang_of_offset_commits, names, numbers):
    finding = Finding.from_row(hang_of_offset_commits)
    notes = " ".join(step.text for step in finding.advice.paragraphs if step.role is Role.NOTE)
    assert re.findall(r" app |orders-\d|auto.offset.reset|kafka-x|read_committed", notes) == names
    assert find_numbers(notes) == numbers
    assert len(extract_commands(finding)) == 2
