"""The commands that save hanging records, check their transaction and abort it (Kafka: `TransactionsCommand`)."""

from pipeline.bronze.cluster.login.sasl import MSK_IAM
from pipeline.detect.hangs import advice_texts as texts
from pipeline.detect.hangs.advice import DO_NOT_ABORT, FIND_COORDINATOR_EPOCH, STOP_PRODUCER, Stage
from pipeline.model.advice import ANY_CLUSTER, REMOVE_GROUP_ID, Advice
from tests.detect.hang_cases import (
    EXPIRED,
    OFFSETS,
    SEEN,
    SEEN_DELETED,
    STUCK,
    UNKNOWN,
    as_read,
    cases,
    make_hang,
    select_said,
)
from tests.support.texts import has_facts

OLD_BROKERS = {"has_new_brokers": False}
DESCRIBE = f"kafka-transactions.sh {ANY_CLUSTER} describe --transactional-id payer"
ABORT = f"kafka-transactions.sh {ANY_CLUSTER} abort --topic orders --partition 2"
BLOCKED = f"audit blocked {ANY_CLUSTER} --topics orders"
BY_PARTITION = (
    texts.ACL_MAY_HIDE_PARTITION,
    texts.STOP_IF_LISTED.format(partition="orders-2", stop=DO_NOT_ABORT),
    texts.GO_IF_NOT_LISTED,
    texts.REPEAT_AFTER_ERROR,
)
BY_PRODUCER_ID = (
    texts.STOP_IF_SAME_PRODUCER.format(producer=7, stop=DO_NOT_ABORT),
    texts.GO_IF_OTHER_PRODUCER,
    texts.REPEAT_AFTER_ERROR,
)
BY_STATE = (texts.GO_IF_STILL_STUCK, texts.STOP_IF_NOT_STUCK.format(stop=DO_NOT_ABORT))
BY_VERDICT = (
    texts.GO_IF_BLOCKED.format(place="orders-2@50"),
    texts.REPEAT_IF_UNCHECKED,
    texts.STOP_IF_NOT_BLOCKED.format(stop=DO_NOT_ABORT),
)


def find_step(stage, changes):
    steps = make_hang(launcher="audit", **changes).list_steps()
    return next((step for step in steps if step.stage == stage), None)


@cases(
    "changes, command, results",
    {
        "an active transaction lists its partitions": ({}, DESCRIBE, BY_PARTITION),
        "a new producer id may list the partition, but ends no old records": (
            EXPIRED,
            DESCRIBE,
            BY_PRODUCER_ID,
        ),
        "a stuck transaction stays Ongoing and keeps its producer id": (STUCK, DESCRIBE, BY_STATE),
        "the same epoch without that defect": (
            STUCK | {"reason_code": None},
            DESCRIBE,
            BY_PRODUCER_ID,
        ),
        "quotes keep other characters intact": (
            {"transactional_id": "pay é"},
            DESCRIBE.replace("payer", "'pay é'"),
            BY_PARTITION,
        ),
        "describe needs an id": ({"transactional_id": None}, BLOCKED, BY_VERDICT),
        "Kafka refuses an empty id": ({"transactional_id": ""}, BLOCKED, BY_VERDICT),
        "a pseudonym would look expired": ({"is_redacted": True}, BLOCKED, BY_VERDICT),
        "so would an escaped control character": (
            {"transactional_id": "pay\ner"},
            BLOCKED,
            BY_VERDICT,
        ),
        "so would an escaped change of direction": (
            {"transactional_id": "pay\u202eer"},
            BLOCKED,
            BY_VERDICT,
        ),
        "a pseudonym would also hide the producer id": (
            EXPIRED | {"is_redacted": True},
            BLOCKED,
            BY_VERDICT,
        ),
    },
)
def test_the_check_before_an_abort(changes, command, results):
    check = find_step(Stage.CHECK, changes)
    assert (check.command, check.cases) == (command, results)


@cases(
    "changes, wait",
    {
        "a known producer can be stopped": ({}, STOP_PRODUCER),
        "an unknown one may have any timeout": (
            {"transactional_id": None},
            "transaction.max.timeout.ms",
        ),
        "the id no longer leads to the producer": (EXPIRED, "transaction.max.timeout.ms"),
    },
)
def test_before_kafka_3_waiting_replaces_the_check(changes, wait):
    *results, last = find_step(Stage.CHECK, changes | OLD_BROKERS).cases
    assert tuple(results) == find_step(Stage.CHECK, changes).cases
    assert has_facts(last, "3.0", wait)


def test_the_abort_names_the_first_offset_even_if_it_is_deleted():
    """The tool compares it with `currentTransactionStartOffset`, which retention does not move."""
    for seen in (None, SEEN_DELETED):
        assert find_step(Stage.ABORT, {"seen": seen}).command == f"{ABORT} --start-offset 50"


@cases(
    "changes, is_offered",
    {
        "new brokers find the producer by the offset": ({}, False),
        "old brokers lack DescribeProducers": (OLD_BROKERS, True),
        "only Kafka 4 gives a client the last epoch": (OLD_BROKERS | STUCK, False),
    },
)
def test_the_abort_by_producer_id_is_only_for_old_brokers(changes, is_offered):
    assert (find_step(Stage.OLD_ABORT, changes) is not None) == is_offered


@cases(
    "last_epoch, epoch, hints",
    {
        "a broker refuses less than the last marker had": (9, 9, ()),
        "the first coordinator has epoch 0": (0, 0, ()),
        "Kafka's tool also takes 0 for -1": (-1, 0, (FIND_COORDINATOR_EPOCH,)),
        "the last marker may not be in the copy": (None, 0, (FIND_COORDINATOR_EPOCH,)),
    },
)
def test_the_epochs_of_an_abort_by_producer_id(last_epoch, epoch, hints):
    step = find_step(
        Stage.OLD_ABORT, OLD_BROKERS | {"coordinator_epoch_before": last_epoch, "max_epoch": 5}
    )
    assert step.command == f"{ABORT} --producer-id 7 --producer-epoch 5 --coordinator-epoch {epoch}"
    assert step.cases == hints


@cases(
    "changes, terms",
    {
        "no login": ({}, []),
        "a file may hold a certificate": ({"has_config": True}, ["ClusterAction"]),
        "SASL": ({"sasl_mechanism": "PLAIN"}, ["ClusterAction"]),
        "IAM has no ClusterAction": ({"sasl_mechanism": as_read(MSK_IAM)}, ["IAM"]),
    },
)
def test_the_permission_for_an_abort(changes, terms):
    assert select_said(find_step(Stage.ABORT, changes).text, ["ClusterAction", "IAM"]) == terms


@cases(
    "changes, count",
    {
        "records of other producers lie in between": ({}, 10),
        "one record": ({"last_offset": 50}, 1),
        "an odd first offset": ({"first_offset": 7}, 53),
        "no last offset is known": ({"first_offset": 0, "last_offset": None}, 1),
        "the batches show the end": ({"seen": SEEN}, 10),
        "without batches, read to the high watermark": ({"seen": SEEN, "batch_count": 0}, 850),
        "a copy of files has no such answer": ({"batch_count": 0}, 10),
        "the option is a Java int": ({"last_offset": 2**40}, 2_147_483_647),
    },
)
def test_all_hanging_records_are_saved(changes, count):
    assert f" --max-messages {count} " in find_step(Stage.SAVE, UNKNOWN | changes).command


def test_the_consumer_reads_past_the_last_stable_offset_and_after_retention():
    command = find_step(Stage.SAVE, UNKNOWN).command
    assert has_facts(
        command,
        "--topic orders --partition 2 --offset 50",
        "read_uncommitted",
        "auto.offset.reset=earliest",
    )


FOR_RECORDS = ["print.offset=true", texts.EXPECT_FIRST_OFFSET]
FOR_OFFSETS = ["OffsetsMessageFormatter", "3.9", texts.EXPECT_GROUP_OFFSETS]


@cases(
    "changes, parts",
    {
        "records": ({}, FOR_RECORDS),
        "offset commits are binary": (OFFSETS, FOR_OFFSETS),
        "the tool refuses a group together with a partition": (
            {"has_config": True},
            [*FOR_RECORDS, REMOVE_GROUP_ID],
        ),
    },
)
def test_how_the_records_are_saved(changes, parts):
    step = Advice(find_step(Stage.SAVE, UNKNOWN | changes))
    assert select_said(step, [*FOR_RECORDS, *FOR_OFFSETS, REMOVE_GROUP_ID]) == parts
