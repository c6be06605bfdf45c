"""`show` connects Spark's lower end of a log with the transaction that held the last stable offset there."""

import pytest

from pipeline.answers.consumers.stable_ends import STABLE_END
from pipeline.answers.copy_tables import open_copies
from pipeline.answers.errors.client_errors import find_errors, render_page
from pipeline.answers.errors.symptoms import SYMPTOMS
from pipeline.answers.paste.events import read_paste
from pipeline.answers.texts.pasted_answers import answer_text
from pipeline.applications.by_position.spark_jobs.spark_advice import (
    AFTER_BLOCKED_BATCH,
    AFTER_LOWER_END,
    AFTER_STABLE_END,
    KEEP_UNFINISHED_BATCH,
)
from pipeline.model.advice import READ_COMMITTED_IN_SPARK
from pipeline.storage.tables.run_tables import RunTables
from schemas.spark_jobs import SPARK_JOB
from tests.report.answered import ask
from tests.support import stored_output
from tests.support.stored_output import RUN_ID, summary
from tests.support.texts import has_facts

CHANGED = "Partition orders-0 offset was changed from 41 to 21."
MESSAGES = (
    CHANGED,
    "Partition orders-0's offset was changed from 41 to 21, some data may have been missed",
    "Found incorrect offsets in some partitions (partition, previous offset, fetched offset): List((orders-0,41,21))",
    "end offset should have lower or equal offset per each topic partition than pre-fetched offset.\n"
    "pre-fetched offset: Map(orders-1 -> 7, orders-0 -> 21), end offset: Map(orders-1 -> 5, orders-0 -> 41).",
    "report available offset which is less than end offset\n"
    "latest offset: HashMap(orders-0 -> 21), end offset: HashMap(orders-0 -> 41)",
)
OPEN = {"first_offset": 21, "is_open": True, "marker_offset": None, "marker_type": None}
TRANSACTIONS = {
    "open": (OPEN, 0, True),
    "ended after the job's offset": ({"first_offset": 21, "marker_offset": 41}, 0, True),
    "ended before it": ({"first_offset": 21, "marker_offset": 40}, 0, False),
    "began later": (OPEN | {"first_offset": 22}, 0, False),
    "began earlier": (OPEN | {"first_offset": 20}, 0, False),
    "began before the log": (OPEN | {"first_offset": 20}, 21, True),
}
"""A transaction, the start of the log, and whether they explain that a job at offset 41 found the end at 21."""


def open_run(folder, txn, log_start=0, other_status="within_log"):
    rows = stored_output.tables()
    for replica in rows["replica"][:2]:
        replica |= {"log_start_offset": log_start, "log_end_offset": 60}
    history = rows[stored_output.PARTITION_HISTORY.name]
    history[0] |= txn | {"last_offset": txn["first_offset"]}
    job = stored_output.row(SPARK_JOB, group_id="/job", topic="orders", committed_offset=41)
    rows[SPARK_JOB.name] = [
        job | {"partition": 0, "status": "went_back", "planned_offset": 21},
        job | {"partition": 1, "status": other_status},
    ]
    output = stored_output.write(folder, rows, summary())
    return open_copies(RunTables(output, RUN_ID), summary(), ())


def list_error_causes(answers):
    return [cause.name for cause in answers[-1].explanations[0].causes]


@pytest.mark.parametrize(("txn", "log_start", "is_cause"), TRANSACTIONS.values(), ids=TRANSACTIONS)
def test_only_a_transaction_that_was_open_at_the_lower_end_explains_it(
    tmp_path, txn, log_start, is_cause
):
    copies = open_run(tmp_path, txn, log_start)
    answers = answer_text(copies, read_paste(CHANGED))
    for answer in (answers[0], ask(copies, "/job")):
        assert (STABLE_END in {fact.kind for fact in answer.facts}) == is_cause
        assert tuple(answer.steps) == (AFTER_STABLE_END if is_cause else AFTER_LOWER_END)
    causes = list_error_causes(answers)
    assert causes.index(STABLE_END) == (0 if is_cause else len(causes) - 1)


def test_each_message_about_a_lower_end_is_read(tmp_path):
    copies = open_run(tmp_path, OPEN)
    for message in MESSAGES:
        (fact,) = answer_text(copies, read_paste(message))[0].facts
        assert fact.kind == STABLE_END, message
        assert has_facts(fact.text, 41, 21, "payments-1")


def test_no_batch_is_to_be_removed_if_another_partition_has_a_new_log(tmp_path):
    assert ask(open_run(tmp_path, OPEN, other_status="recreated"), "/job").steps == []


@pytest.mark.parametrize(
    ("txn", "offsets", "is_held_back"),
    [
        (OPEN, "21, 41", True),
        (OPEN, "30, 41", True),
        (OPEN, "70, 90", True),
        (OPEN, "20, 41", False),
        ({"first_offset": 21, "marker_offset": 41}, "21, 41", True),
        ({"first_offset": 21, "marker_offset": 40}, "21, 41", False),
    ],
)
def test_a_batch_that_cannot_be_read_may_only_be_held_back(tmp_path, txn, offsets, is_held_back):
    text = f"Could not read records in offset [{offsets}) for topic partition orders-0"
    steps = answer_text(open_run(tmp_path, txn), read_paste(text))[0].steps
    assert (KEEP_UNFINISHED_BATCH in steps) == is_held_back
    assert (tuple(steps[:3]) == AFTER_BLOCKED_BATCH) == is_held_back


@pytest.mark.parametrize("name", ["PARTITION_OFFSET_CHANGED", "KAFKA_DATA_LOSS"])
def test_explain_names_the_isolation_level(name):
    (error,) = find_errors(read_paste(name))
    assert "kafka.isolation.level=read_committed" in render_page(error)


def test_no_symptom_changes_the_isolation_level_of_a_spark_job_at_once():
    remedies = [
        cause.remedy
        for symptom in SYMPTOMS
        for cause in symptom.causes
        if cause.name == "read_uncommitted"
    ]
    assert remedies
    assert all(READ_COMMITTED_IN_SPARK in remedy for remedy in remedies)
