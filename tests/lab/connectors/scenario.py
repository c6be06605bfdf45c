"""Three days of Debezium and Iceberg's sink in one Connect worker.

1. All start. `reviews` drops its first records, and `scans` delivers aborted ones.
2. The worker is killed, and Debezium sends changes again. Then `scans` is moved back, `orders` is reset to the end,
   and a poison record stops the task of `refunds`.
3. Debezium loses its offsets and takes a new snapshot, which repairs `orders` except for a delete. An update is open
   during the snapshot, so it has a lower LSN, and `orders` ignores it.
"""

import json
import signal
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

from confluent_kafka import Message

from tests.broker.conftest import VERSIONS, run_lab
from tests.lab import artifacts
from tests.lab.broker import HOST
from tests.lab.clients import consume_records, start_producer
from tests.lab.connectors import guide, iceberg
from tests.lab.connectors.guide import CLAIMS, ORDERS, REFUNDS, REVIEWS, SCANS, Pipeline
from tests.lab.connectors.upserts import apply_changes
from tests.lab.connectors.worker import Worker
from tests.lab.lab import SETTLED_S, Lab
from tests.lab.postgres import PASSWORD, USER, Postgres, run_postgres

DEBEZIUM, ICEBERG, HADOOP = "3.3.2.Final", "1.12.0", "3.5.0"
SOURCE = "shop"
"""The name of Debezium's connector, and of the database that it reads."""
DEAD_LETTERS = guide.read_sink_settings()["errors.deadletterqueue.topic.name"]
PARTITIONS = range(2)
_WORKERS = "workers"
_CONTROL = "control-iceberg"
_WAIT_S = 400
_OMITTED_SETTINGS = {
    REVIEWS: "errors.deadletterqueue.topic.name",
    SCANS: "consumer.override.isolation.level",
    REFUNDS: "errors.tolerance",
}
"""The setting of the guide that each faulty sink lacks."""
_EVENT_SCHEMA = {"type": "struct", "fields": [{"field": "id", "type": "int32"}]}
_POISON = b"no JSON"


@contextmanager
def run_scenario(folder: Path) -> Iterator[Scenario]:
    """Installs what is missing, and runs the servers."""
    plugins = _install_plugins(folder / "plugins")
    with run_postgres() as postgres, closing(run_lab(VERSIONS[0], folder / "lab", {})) as labs:
        scenario = Scenario(next(labs), postgres, plugins)
        try:
            scenario.worker.start()
            yield scenario
        finally:
            scenario.worker.kill()


def _install_plugins(folder: Path) -> Path:
    source = artifacts.fetch_plugin(
        f"debezium-{DEBEZIUM}", f"io.debezium:debezium-connector-postgres:{DEBEZIUM}"
    )
    sink = artifacts.fetch_plugin(
        f"iceberg-sink-{ICEBERG}-hadoop-{HADOOP}",
        f"org.apache.iceberg:iceberg-kafka-connect:{ICEBERG}",
        f"org.apache.iceberg:iceberg-parquet:{ICEBERG}",
        f"org.apache.iceberg:iceberg-orc:{ICEBERG}",
        f"org.apache.hadoop:hadoop-client-api:{HADOOP}",
        f"org.apache.hadoop:hadoop-client-runtime:{HADOOP}",
    )
    folder.mkdir(parents=True)
    for plugin in (source, sink):
        (folder / plugin.name).symlink_to(plugin)
    return folder


class Scenario:
    """The servers and their input."""

    def __init__(self, lab: Lab, postgres: Postgres, plugins: Path) -> None:
        self.lab, self.postgres = lab, postgres
        self.bootstrap = lab.cluster.bootstrap
        self.warehouse = lab.cluster.folder / "iceberg"
        settings = {
            "plugin.path": plugins,
            "plugin.discovery": "service_load",
            # An idle task of Iceberg's sink looks at its control topic only so often.
            "offset.flush.interval.ms": 1_000,
            "consumer.session.timeout.ms": 20_000,
        }
        self.worker = Worker(lab.cluster.folder / "worker", self.bootstrap, _WORKERS, settings)
        self.worker.heap_mb = 640
        self._producer = start_producer(lab, "events")
        self._event_ids = count()

    def run_days(self) -> Iterator[int]:
        """Yields the number of each night, when the sinks have done all that they will do and `max_delay` is over."""
        for number, run_day in enumerate((self._start, self._crash_and_reset, self._snapshot), 1):
            run_day()
            time.sleep(guide.MAX_DELAY_S + SETTLED_S)
            yield number

    def consume(self, topic: str) -> list[Message]:
        return [record for at in PARTITIONS for record in consume_records(self.lab, topic, at)]

    def read_rows(self, pipeline: Pipeline) -> list[dict[str, Any]]:
        if pipeline.primary_key:
            return self.postgres.read_rows(pipeline.name)
        return iceberg.read_rows(self.warehouse / "shop" / pipeline.name)

    def _start(self) -> None:
        inputs = {pipeline.topic for pipeline in guide.PIPELINES}
        for topic in (*inputs, DEAD_LETTERS, _CONTROL):
            self.lab.ask.create(topic, len(PARTITIONS))
        self._create_tables()
        self._change_source(inserts=range(1, 11))
        self._send([CLAIMS, REVIEWS], 3, is_poison=True)
        self._send([CLAIMS, REVIEWS, SCANS, REFUNDS], 5)
        self._send([CLAIMS, SCANS], 2, commits=False)
        self._send([CLAIMS, REVIEWS, SCANS, REFUNDS], 4)
        with self._expect_changes(10):
            self.worker.change(SOURCE, "config", self._configure_source())
            for pipeline in guide.APPENDING:
                self.worker.change(pipeline.name, "config", self._configure_sink(pipeline))
        with self._expect_changes(14):
            self._change_source(inserts=range(11, 17), updates=[2, 3, 3, 12], deletes=[4, 13])
        self._catch_up(guide.PIPELINES)

    def _crash_and_reset(self) -> None:
        first_positions = self.lab.ask.fetch_offsets(SCANS.group)
        self._crash()
        self._send([CLAIMS, REVIEWS, SCANS], 2)
        self._catch_up(guide.PIPELINES)

        self._move_sink(SCANS, first_positions)
        with self._expect_changes(6):
            self._change_source(inserts=[20], updates=[1, 7, 9], deletes=[10])
        self.lab.ask.run_line(
            "kafka-consumer-groups.sh --bootstrap-server <host:port> --reset-offsets "
            f"--group {ORDERS.group} --topic {ORDERS.topic} --to-latest --execute"
        )
        with self._expect_changes(3):
            self._change_source(inserts=[21], updates=[9, 11])

        self._send([REFUNDS], 1, is_poison=True)
        self._wait(lambda: self.worker.list_task_states(REFUNDS.name) == ["FAILED"])
        self._send([CLAIMS, REVIEWS, SCANS, REFUNDS], 2)
        # Iceberg's sink never commits past these, because no other record follows them.
        self._send_dead_letters(CLAIMS)
        self._catch_up(set(guide.PIPELINES) - {REFUNDS})

    def _crash(self) -> None:
        """Kills the worker when it has sent changes and dead letters, but has not stored their offsets."""
        offsets_topic = f"{_WORKERS}-offset"
        self.lab.ask.configure_topic(offsets_topic, max_message_bytes="1")
        self._send([REVIEWS, SCANS], 1, is_poison=True)
        self._send_dead_letters(CLAIMS)
        with self._expect_changes(10):
            self._change_source(inserts=[17, 18], updates=[5, 5, 6], deletes=[6, 8])
            self._change_source(inserts=[6])
        self._catch_up(guide.UPSERTING)
        self._send([REVIEWS, SCANS], 3)
        self._wait(self._freeze_between_transactions)
        self.worker.kill()
        self.lab.ask.configure_topic(offsets_topic, max_message_bytes="1000000")
        self.worker.start()
        self._change_source(inserts=[19])
        for pipeline in guide.UPSERTING:
            self._wait(partial(self._has_change, pipeline, 19))

    def _freeze_between_transactions(self) -> bool:
        """An open transaction of a killed sink would time out, and only some runs would have that finding."""
        self.worker.send_signal(signal.SIGSTOP)
        time.sleep(SETTLED_S)
        is_open = any(self.lab.ask.fetch_open_transactions(_CONTROL, at) for at in PARTITIONS)
        if is_open:
            self.worker.send_signal(signal.SIGCONT)
        return not is_open

    def _snapshot(self) -> None:
        self._stop(SOURCE)
        self.worker.change(SOURCE, "offsets", method="DELETE")
        row_count = len(self.postgres.read_rows(ORDERS.name, SOURCE))
        with self.postgres.keep_open(_write_changes(updates=[14]), SOURCE):
            # This commit moves the position that the snapshot gets past the open update.
            self._change_source(updates=[15])
            with self._expect_changes(row_count):
                self.worker.change(SOURCE, "resume")
        self._change_source(updates=[2], deletes=[3])
        self._change_source(inserts=[22])
        for pipeline in guide.UPSERTING:
            self._wait(partial(self._has_change, pipeline, 22))
        self._send([REVIEWS, SCANS, REFUNDS], 2)
        self._catch_up(set(guide.PIPELINES) - {REFUNDS})

    def _configure_source(self) -> dict[str, object]:
        return {
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "database.hostname": HOST,
            "database.port": self.postgres.port,
            "database.user": USER,
            "database.password": PASSWORD,
            "database.dbname": SOURCE,
            "plugin.name": "pgoutput",
            "topic.prefix": SOURCE,
        }

    def _configure_sink(self, pipeline: Pipeline) -> dict[str, object]:
        settings = guide.read_sink_settings()
        if pipeline in _OMITTED_SETTINGS:
            del settings[_OMITTED_SETTINGS[pipeline]]
        return {
            **settings,
            "connector.class": "org.apache.iceberg.connect.IcebergSinkConnector",
            "topics": pipeline.topic,
            "key.converter": "org.apache.kafka.connect.storage.StringConverter",
            "iceberg.tables": f"shop.{pipeline.name}",
            "iceberg.tables.auto-create-enabled": "true",
            "iceberg.catalog.type": "hadoop",
            "iceberg.catalog.warehouse": str(self.warehouse),
            "iceberg.control.commit.interval-ms": 8_000,
            "iceberg.control.commit.timeout-ms": 8_000,
            "iceberg.kafka.bootstrap.servers": self.bootstrap,
            "iceberg.kafka.session.timeout.ms": 20_000,
        }

    def _create_tables(self) -> None:
        self.postgres.execute(f"CREATE DATABASE {SOURCE}")
        for pipeline in guide.UPSERTING:
            columns = ", ".join(f"{name} int" for name in (*pipeline.primary_key, "amount"))
            key = f"PRIMARY KEY ({', '.join(pipeline.primary_key)})"
            self.postgres.execute(f"CREATE TABLE {pipeline.name} ({columns}, {key})", SOURCE)
            self.postgres.execute(f"CREATE TABLE {pipeline.name} ({columns}, lsn bigint, {key})")

    def _change_source(self, **numbers: Iterable[int]) -> None:
        self.postgres.execute(_write_changes(**numbers), SOURCE)

    def _has_change(self, pipeline: Pipeline, number: int) -> bool:
        return _make_key(pipeline, number) in map(read_key, self.consume(pipeline.topic))

    @contextmanager
    def _expect_changes(self, record_count: int) -> Iterator[None]:
        """Waits until each topic of Debezium has got so many more records. A delete gives two."""
        topics = [pipeline.topic for pipeline in guide.UPSERTING]
        wanted = {topic: self._count_offsets(topic) + record_count for topic in topics}
        yield
        self._wait(lambda: all(self._count_offsets(topic) >= wanted[topic] for topic in topics))

    def _count_offsets(self, topic: str) -> int:
        return sum(self.lab.ask.fetch_ends(topic, at).read_committed for at in PARTITIONS)

    def _send(
        self,
        pipelines: Iterable[Pipeline],
        per_partition: int,
        *,
        is_poison: bool = False,
        commits: bool = True,
    ) -> None:
        """Writes one transaction. Each event has its id as its key."""
        self._producer.begin_transaction()
        for pipeline in pipelines:
            for partition in [*PARTITIONS] * per_partition:
                event_id = next(self._event_ids)
                event = json.dumps({"schema": _EVENT_SCHEMA, "payload": {"id": event_id}})
                value = _POISON if is_poison else event.encode()
                self._producer.produce(pipeline.topic, value, str(event_id), partition)
        assert self._producer.flush(60) == 0
        (self._producer.commit_transaction if commits else self._producer.abort_transaction)(60)
        self.lab.wait_for_state("events", "CompleteCommit" if commits else "CompleteAbort")

    def _send_dead_letters(self, pipeline: Pipeline) -> None:
        self._send([pipeline], 1, is_poison=True)
        records = self.consume(pipeline.topic)
        keys = {record.key() for record in records if record.value() == _POISON}
        self._wait(lambda: keys <= {letter.key() for letter in self.consume(DEAD_LETTERS)})

    def _stop(self, connector: str) -> None:
        self.worker.change(connector, "stop")
        self._wait(lambda: not self.worker.list_task_states(connector))

    def _move_sink(self, pipeline: Pipeline, positions: dict[tuple[str, int], int]) -> None:
        offsets = [
            {
                "partition": {"kafka_topic": topic, "kafka_partition": partition},
                "offset": {"kafka_offset": offset},
            }
            for (topic, partition), offset in positions.items()
        ]
        self._stop(pipeline.name)
        self.worker.change(pipeline.name, "offsets", {"offsets": offsets}, "PATCH")
        self.worker.change(pipeline.name, "resume")

    def _catch_up(self, pipelines: Iterable[Pipeline]) -> None:
        for pipeline in pipelines:
            if pipeline.primary_key:
                apply_changes(self.bootstrap, self.postgres, pipeline)
            else:
                self._wait_for_sink(pipeline)

    def _wait_for_sink(self, pipeline: Pipeline) -> None:
        """Waits for the commit and the row of the last record of each partition that can have them."""
        records = [record for record in self.consume(pipeline.topic) if record.value() != _POISON]
        ends = {
            (pipeline.topic, partition): offset + 1
            for partition, offset in map(read_place, records)
        }
        self._wait(lambda: self.lab.ask.fetch_offsets(pipeline.group) == ends)
        last = dict(read_place(record) for record in records if record.value())
        self._wait(lambda: set(last.items()) <= set(map(read_origin, self.read_rows(pipeline))))

    def _wait(self, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + _WAIT_S
        while not condition():
            assert self.worker.is_running, self.worker.read_output()
            assert time.monotonic() < deadline, self.worker.ask("/connectors?expand=status")
            time.sleep(1)


def _write_changes(
    inserts: Iterable[int] = (), updates: Iterable[int] = (), deletes: Iterable[int] = ()
) -> str:
    """Returns the SQL that changes the rows with these numbers in each source table."""
    statements = []
    for pipeline in guide.UPSERTING:
        table, columns = pipeline.name, ", ".join(pipeline.primary_key)
        for numbers, template in (
            (inserts, f"INSERT INTO {table} VALUES ({{}}, 0)"),
            (updates, f"UPDATE {table} SET amount = amount + 1 WHERE ({columns}) = ({{}})"),
            (deletes, f"DELETE FROM {table} WHERE ({columns}) = ({{}})"),
        ):
            for number in numbers:
                key = ", ".join(map(str, _make_key(pipeline, number)))
                statements.append(template.format(key))
    return ";".join(statements)


def _make_key(pipeline: Pipeline, number: int) -> tuple[int, ...]:
    """In a key of two columns, neither is unique."""
    return divmod(number, 3) if len(pipeline.primary_key) == 2 else (number,)


def read_key(change: Message) -> tuple[int, ...]:
    return tuple(json.loads(change.key() or b"")["payload"].values())


def read_place(record: Message) -> tuple[int, int]:
    return record.partition() or 0, record.offset() or 0


def read_origin(row: dict[str, Any]) -> tuple[int, int]:
    return row["kafka_partition"], row["kafka_offset"]
