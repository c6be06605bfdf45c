"""The keyword `sent` of the fixture, and the callback of the guide for producers, on a running broker."""

import json
import re

import pytest
from confluent_kafka import Producer

import kafka_transaction_audit as kta
from pipeline.model.installation import ROOT
from tests.broker.conftest import VERSIONS
from tests.lab.clients import start_producer

pytestmark = [
    pytest.mark.broker,
    pytest.mark.spark,
    pytest.mark.slow,
    pytest.mark.parametrize("lab", VERSIONS[:1], indirect=True),
]


def test_the_fixture_names_the_ids_that_did_not_arrive(kafka_audit, spark, lab):
    topic = lab.create_topic("tested", 2)
    producer = start_producer(lab, "tested")
    for ids, end in (([1, 2], producer.commit_transaction), ([3], producer.abort_transaction)):
        producer.begin_transaction()
        for number in ids:
            producer.produce(topic, json.dumps({"id": number}))
        producer.flush()
        end()
    sent = {"topic": topic, "by": "value.id"}

    kafka_audit(lab.cluster.bootstrap, topics=topic, sent=sent | {"ids": [1, 2]}).assert_passed()
    run = kafka_audit(lab.cluster.bootstrap, scope="topics", sent=sent | {"ids": [1, 2, 3, 44]})
    with pytest.raises(AssertionError) as caught:
        run.assert_passed()
    assert re.findall(r"\d+", str(caught.value).splitlines()[0]) == ["3", "44"]


@pytest.mark.full
def test_the_guide_leads_from_the_callback_to_the_lost_ids(spark, lab, tmp_path, monkeypatch):
    guide = (ROOT / "docs/guides/producers.md").read_text()
    callback, reader = re.findall(r"```python\n(.*?)```", guide, re.DOTALL)
    declaration = re.findall(r"```yaml\n(.*?)```", guide, re.DOTALL)[1]
    topic = lab.create_topic("clicks", 1)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "audit.yaml").write_text(declaration.replace("[clicks]", f"[{topic}]"))
    names = {}
    exec(callback, names)
    producer = Producer({"bootstrap.servers": lab.cluster.bootstrap})
    for key in ("a", "b", "c"):
        producer.produce(topic, "click", key, on_delivery=names["note"])
    producer.flush()
    unreachable = Producer({"message.timeout.ms": 10})
    unreachable.produce(topic, "click", "timed-out", on_delivery=names["note"])
    unreachable.flush()
    names["file"].close()

    def audit():
        return kta.audit(
            bootstrap_servers=lab.cluster.bootstrap,
            conf="audit.yaml",
            output="audits/sends",
            scope="topics",
            incremental=True,
            spark=spark,
        )

    audit().assert_passed()
    with (tmp_path / "clicks.csv").open("r+") as file:
        # The broker has acknowledged another send with the offset of the last record.
        file.write(file.read().splitlines()[3].replace("c,", "lost,", 1) + "\n")
    (finding_id,) = audit().findings.query("code == 'delivery'")["finding_id"]
    reader = reader.replace("0f2f20fc712a", finding_id)
    exec(reader.replace('"lost-sends"', repr(str(tmp_path / "lost-sends"))), names)
    assert [row.id for row in spark.read.parquet(str(tmp_path / "lost-sends")).collect()] == [
        "lost"
    ]

    producer.produce(topic, "click", "lost")
    producer.flush()
    run = audit()
    run.assert_passed()
    assert list(run.deliveries["arrived"])[-1] == 4
