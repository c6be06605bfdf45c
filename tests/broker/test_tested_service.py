"""The fixture takes a declared service for finished, so it checks all its records without further settings."""

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from tests.broker.conftest import VERSIONS

pytestmark = [
    pytest.mark.broker,
    pytest.mark.spark,
    pytest.mark.slow,
    pytest.mark.parametrize("lab", VERSIONS[:1], indirect=True),
]


def serve(lab, name, lost):
    """Commits 10 records outside a transaction, and returns its declaration."""
    source, target = (lab.create_topic(f"{name}-{side}", 1) for side in ("in", "out"))
    producer = Producer({"bootstrap.servers": lab.cluster.bootstrap})
    for topic, left_out in ((source, ()), (target, lost)):
        for number in range(10):
            if number not in left_out:
                producer.produce(topic, "event", str(number))
        producer.flush()
    consumer = Consumer({"bootstrap.servers": lab.cluster.bootstrap, "group.id": source})
    consumer.commit(offsets=[TopicPartition(source, 0, 10)], asynchronous=False)
    consumer.close()
    return {"group": source, "outputs": target, "outputs_per_input": 1, "by": "key"}


def test_the_fixture_checks_the_first_and_the_last_record_of_a_service(kafka_audit, spark, lab):
    def audit(entry):
        topics = [entry["group"], entry["outputs"]]
        return kafka_audit(lab.cluster.bootstrap, topics=topics, settings={"applications": [entry]})

    correct = serve(lab, "correct", lost=())
    run = audit(correct)
    run.assert_passed()
    assert list(run.deliveries["arrived"]) == [10]

    run = audit(serve(lab, "lossy", lost=(0, 9)))
    assert (run.exit_code, list(run.deliveries["lost"])) == (1, [2])
