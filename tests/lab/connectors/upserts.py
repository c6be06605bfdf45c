"""A consumer that applies Debezium's changes to PostgreSQL. It stands in for a JDBC sink."""

import json
from contextlib import closing

from confluent_kafka import Consumer, KafkaError, Message

from tests.lab.connectors.guide import ORDERS, Pipeline
from tests.lab.postgres import Postgres


def apply_changes(bootstrap: str, postgres: Postgres, pipeline: Pipeline) -> None:
    """Reads to the end of the topic, writes, and then commits its offsets."""
    settings: dict[str, str | bool] = {
        "bootstrap.servers": bootstrap,
        "group.id": pipeline.group,
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        "enable.partition.eof": True,
    }
    with closing(Consumer(settings)) as consumer:
        consumer.subscribe([pipeline.topic])
        statements = []
        finished: set[int | None] = set()
        while not finished or len(finished) < len(consumer.assignment()):
            record = consumer.poll(120)
            assert record is not None, f"{pipeline.group} did not reach the end of its topic"
            if error := record.error():
                assert error.code() == KafkaError._PARTITION_EOF, error
                finished.add(record.partition())
            elif record.value():
                statements.append(_write_statement(pipeline, record))
        if statements:
            postgres.execute(";".join(statements))
            consumer.commit(asynchronous=False)


def _write_statement(pipeline: Pipeline, record: Message) -> str:
    """Only `orders` ignores a change without a higher LSN than its row. All columns are numbers."""
    key = json.loads(record.key() or b"")["payload"]
    change = json.loads(record.value() or b"")["payload"]
    lsn = change["source"]["lsn"]
    columns, values = ", ".join(key), ", ".join(map(str, key.values()))
    guard = f"stored.lsn < {lsn}" if pipeline == ORDERS else "true"
    if change["op"] == "d":
        return f"DELETE FROM {pipeline.name} AS stored WHERE ({columns}) = ({values}) AND {guard}"
    return f"""
        INSERT INTO {pipeline.name} AS stored VALUES ({values}, {change["after"]["amount"]}, {lsn})
        ON CONFLICT ({columns}) DO UPDATE SET amount = excluded.amount, lsn = excluded.lsn
        WHERE {guard}"""
