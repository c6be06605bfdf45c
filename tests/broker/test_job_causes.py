"""Follows the advice about a Spark job that went back, or whose output was aborted, with real jobs."""

import json
import time
from collections import Counter

import pytest

import kafka_transaction_audit as kta
from pipeline.answers import questions
from pipeline.answers.copy_tables import open_copies
from pipeline.applications.by_id.causes.aborted_losses import (
    COMMIT_BEFORE_BATCH_ENDS,
    RAISE_TIMEOUT,
)
from pipeline.storage.tables.run_tables import RunTables
from tests.broker.conftest import VERSIONS
from tests.lab.clients import consume_records, start_producer
from tests.lab.pipelines.shells import RELEASES, start_shell

pytestmark = [
    pytest.mark.broker,
    pytest.mark.spark,
    pytest.mark.slow,
    pytest.mark.full,
    pytest.mark.parametrize("lab", VERSIONS[:1], indirect=True),
    pytest.mark.parametrize("release", RELEASES, ids="spark-{}".format),
]

JOB = """
import time
from confluent_kafka import KafkaException, Producer
from pyspark.errors import StreamingQueryException

def write(batch, batch_id):
{write}

records = spark.readStream.format("kafka").options(**{options!r}).load(){filter}
writer = records.writeStream.foreachBatch(write).option("checkpointLocation", {checkpoint!r})
query = writer.trigger(once=True).start()
try:
    query.awaitTermination()
except StreamingQueryException:
    print("failed", flush=True)
"""
APPEND = """
    with open({file!r}, "a") as file:
        file.writelines(f"{{row.offset}}\\n" for row in batch.collect())
"""
TRANSACT = """
    producer = Producer({settings!r})
    producer.init_transactions(30)
    rows = batch.collect()
    producer.begin_transaction()
    for row in rows:
        producer.produce({output!r}, key=bytes(row.key), value=b"billed")
    producer.flush(30)
    time.sleep({pause_s})
    try:
        producer.commit_transaction(30)
    except KafkaException:
        {on_error}
"""


@pytest.fixture
def run_job(lab, tmp_path, release):
    """Runs one batch of a job, and returns whether it has finished."""
    with start_shell(release, tmp_path) as shell:

        def run(topic, write, options=(), condition=""):
            source = {
                "kafka.bootstrap.servers": lab.cluster.bootstrap,
                "subscribe": topic,
                "startingOffsets": "earliest",
                **dict(options),
            }
            checkpoint = str(tmp_path / "job")
            code = JOB.format(write=write, options=source, filter=condition, checkpoint=checkpoint)
            print(json.dumps(code), file=shell.stdin, flush=True)
            lines = []
            while (line := shell.stdout.readline()) != "done\n":
                assert line, "the shell has ended"
                lines.append(line)
            return "failed\n" not in lines

        yield run


def commit_records(producer, topic, keys):
    producer.begin_transaction()
    for key in keys:
        producer.produce(topic, key=str(key), value=b"record")
    producer.commit_transaction()


def audit(lab, spark, tmp_path, **declaration):
    settings = {"applications": [{"checkpoint": str(tmp_path / "job"), **declaration}]}
    return kta.audit(
        bootstrap_servers=lab.cluster.bootstrap,
        output=tmp_path / "output",
        settings=settings | {"clock_skew_ms": 0},
        spark=spark,
    )


@pytest.mark.parametrize("has_lost_offsets", [False, True], ids=["went back", "lost"])
def test_the_filter_prevents_all_duplicates(
    lab, spark, tmp_path, run_job, release, has_lost_offsets
):
    topic, rows = f"rides-{release}-{has_lost_offsets:d}", tmp_path / "rows"
    write = APPEND.format(file=str(rows))
    lab.ask.create(topic, 1)
    loader = start_producer(lab, f"{topic}-loader")
    # Its transaction stays open during three jobs and an audit.
    slow = start_producer(lab, f"{topic}-slow", **{"transaction.timeout.ms": 600_000})
    commit_records(loader, topic, range(3))
    slow.begin_transaction()
    slow.produce(topic, b"record")
    slow.flush(30)
    commit_records(loader, topic, range(3))
    assert run_job(topic, write)
    options = {"kafka.isolation.level": "read_committed", "failOnDataLoss": "false"}
    if has_lost_offsets:
        # A Spark with SPARK-41375 writes such a batch.
        job = tmp_path / "job"
        version, header, _ = (job / "offsets/0").read_text().splitlines()
        (job / "offsets/1").write_text(f"{version}\n{header}\n{{}}")
        (job / "commits/1").write_bytes((job / "commits/0").read_bytes())
    else:
        assert run_job(topic, write, options)

    run = audit(lab, spark, tmp_path)
    copies = open_copies(RunTables(str(tmp_path / "output"), run.run_id), run.summary, ())
    (answer,) = questions.answer(copies, str(tmp_path / "job"))
    assert answer.facts[0].kind == "will_repeat"
    assert answer.explanations[0].is_proven != has_lost_offsets
    (condition,) = (step.command for step in answer.steps if step.kind == "filter_repeats")
    assert (answer.steps[-1].kind == "check_open_records") != has_lost_offsets

    assert run_job(topic, write, options, condition)
    slow.commit_transaction()
    commit_records(loader, topic, range(3))
    assert run_job(topic, write, options, condition)
    commit_records(loader, topic, range(3))
    assert run_job(topic, write, options)
    offsets = [record.offset() for record in consume_records(lab, topic, 0)]
    assert len(offsets) == 13
    assert sorted(map(int, rows.read_text().split())) == offsets


def test_a_job_that_raises_a_failed_commit_loses_nothing(lab, spark, tmp_path, run_job, release):
    source, output, sink = (f"bill-{name}-{release}" for name in ("in", "out", "sink"))
    for topic in (source, output):
        lab.ask.create(topic, 1)
    loader = start_producer(lab, "bill-loader")

    def bill(keys, *, pause_s=0, timeout_ms=2000, on_error="pass"):
        if keys:
            commit_records(loader, source, keys)
        settings = {
            "bootstrap.servers": lab.cluster.bootstrap,
            "transactional.id": sink,
            "transaction.timeout.ms": timeout_ms,
            "log_level": 0,
        }
        write = TRANSACT.format(
            output=output, settings=settings, pause_s=pause_s, on_error=on_error
        )
        return run_job(source, write, {"kafka.isolation.level": "read_committed"})

    too_long_s = 5
    assert bill(range(3), timeout_ms=60_000)
    assert bill(range(3, 6), pause_s=too_long_s)
    assert bill(range(6, 9), timeout_ms=60_000)
    declaration = {"outputs": output, "outputs_per_input": 1, "by": "key", "max_delay": "1s"}
    time.sleep(2)  # Until `max_delay` has passed, the records are only pending.
    findings = audit(lab, spark, tmp_path, **declaration).findings
    (lost,) = findings[findings.code == "delivery"].itertuples()
    assert lost.record_count == 3
    assert sink in lost.title
    assert "batch 1." in lost.explanation
    assert COMMIT_BEFORE_BATCH_ENDS in lost.advice
    assert RAISE_TIMEOUT in lost.advice

    assert not bill(range(9, 12), pause_s=too_long_s, on_error="raise")
    assert bill((), pause_s=too_long_s, timeout_ms=60_000, on_error="raise")
    keys = Counter(int(record.key()) for record in consume_records(lab, output, 0))
    assert keys == Counter([*range(3), *range(6, 12)])
