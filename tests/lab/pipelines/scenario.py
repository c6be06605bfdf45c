"""Three days of real pipelines on one broker. All of them are killed on the second day, and some then go wrong."""

import json
import shutil
import time
from collections.abc import Callable, Generator
from functools import partial
from pathlib import Path
from typing import Any

from pyspark.sql import SparkSession

from tests.lab import artifacts
from tests.lab.broker import HOST, find_free_port
from tests.lab.clients import consume_offsets, consume_records, start_producer
from tests.lab.lab import SETTLED_S, Lab, wait_until
from tests.lab.pipelines.relay import STEPS
from tests.lab.pipelines.spark_jobs import JOBS
from tests.lab.program import Program, PythonProgram, write_properties

CLIENTS = "4.3.1"
ORDERS, WORDS, COUNTS = "orders", "streams-plaintext-input", "streams-wordcount-output"
PARTITIONS = range(2)
RELAYS = tuple(STEPS)
SINKS = ("connect-correct", "connect-uncommitted")
STREAMS = "streams-correct"
"""Kafka's word count. Each input is one new word, which passes a repartition topic and is the key of one output."""
MAX_DELAY_S = 10


def declare_pipelines(spark_folder: Path) -> list[dict[str, Any]]:
    """Returns the setting `applications`. It needs the views of `create_views`."""
    columns = {"partition": "partition", "offset": "offset"}
    entries: dict[str, dict[str, Any]] = {}
    for job in JOBS:
        table = {"table": str(spark_folder / "tables" / job), "topic": "topic", **columns}
        entries[job] = {"checkpoint": str(spark_folder / "checkpoints" / job), "outputs": table}
    for group in SINKS:
        entries[group] = {"group": group, "outputs": {"table": group.replace("-", "_"), **columns}}
    for group in RELAYS:
        entries[group] = {"group": group, "outputs": group, "by": "value.order_id"}
    entries["relay-at-least-once"]["delivery"] = "at_least_once"
    entries[STREAMS] = {
        "group": STREAMS,
        "outputs": COUNTS,
        "by": {"input": "value", "output": "key"},
    }
    common = {"outputs_per_input": 1, "max_delay": f"{MAX_DELAY_S}s"}
    return [entry | common for entry in entries.values()]


def create_views(spark: SparkSession, connect_folder: Path) -> None:
    """Makes a view of each sink's file, whose lines look like `{partition=0, offset=3, order_id=order7}`."""
    for group in SINKS:
        spark.read.text(str(connect_folder / f"{group}.txt")).selectExpr(
            "int(regexp_extract(value, 'partition=([0-9]+)')) AS partition",
            "bigint(regexp_extract(value, 'offset=([0-9]+)')) AS offset",
        ).createOrReplaceTempView(group.replace("-", "_"))


class Scenario:
    """The programs and their input."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        folder, bootstrap = lab.cluster.folder, lab.cluster.bootstrap
        for topic in (ORDERS, WORDS, COUNTS, *RELAYS):
            lab.ask.create(topic, len(PARTITIONS))
        self.spark = PythonProgram(
            folder / "spark", f"{__package__}.spark_jobs", bootstrap, artifacts.fetch_spark_source()
        )
        self.connect = _prepare_connect(folder / "connect", bootstrap)
        self._streams = _prepare_streams(folder / "streams", bootstrap)
        self._relays = [
            PythonProgram(folder / group, f"{__package__}.relay", bootstrap, group)
            for group in RELAYS
        ]
        self._programs = [self.spark, self.connect, self._streams, *self._relays]
        self._producer = start_producer(lab, "shop")
        self._next_order = self._committed_count = 0

    def run_days(self) -> Generator[None]:
        """Yields at the end of each day, when the pipelines have processed all input and `max_delay` is over."""
        try:
            for run_day in (self._start, self._crash_and_restart, self._optimize):
                run_day()
                self.wait_for_pipelines()
                time.sleep(MAX_DELAY_S + SETTLED_S)
                yield
        finally:
            for program in self._programs:
                program.kill()

    def write_orders(self, count: int, *, commits: bool = True) -> None:
        """Writes one transaction to both input topics. The last two orders of an aborted one are sent again."""
        self._producer.begin_transaction()
        for number in range(self._next_order, self._next_order + count):
            order_id, partition = f"order{number}", number % len(PARTITIONS)
            self._producer.produce(ORDERS, json.dumps({"order_id": order_id}), order_id, partition)
            self._producer.produce(WORDS, order_id, partition=partition)
        assert self._producer.flush(60) == 0
        if commits:
            self._producer.commit_transaction(60)
            self._committed_count += count
        else:
            self._producer.abort_transaction(60)
        self._next_order += count if commits else count - 2

    def wait_for_markers(self) -> None:
        """Waits until all committed orders are readable."""
        wait_until(lambda: {*map(self._count_records, (ORDERS, WORDS))} == {self._committed_count})

    def wait_for_pipelines(self) -> None:
        """Waits until each commit and checkpoint has passed all committed orders."""
        self._wait_for_positions(*JOBS, *SINKS, *RELAYS)
        self._wait(lambda: self._count_records(COUNTS) >= self._committed_count, self._streams)

    def _write_with_abort(self) -> None:
        self.write_orders(10)
        self.write_orders(6, commits=False)
        self.write_orders(8)

    def _start(self) -> None:
        self._write_with_abort()
        for program in self._programs:
            program.start()

    def _crash_and_restart(self) -> None:
        self.wait_for_pipelines()
        crashing = [self.spark, *self._relays]
        for program in crashing:
            (program.folder / "crash").touch()
        self._write_with_abort()
        self._streams.kill()
        self._wait_for_positions(*SINKS)  # The file sink would repeat what it has not committed.
        self.connect.kill()
        wait_until(lambda: not any(program.is_running for program in crashing), crashing)
        for job in ("spark-earliest", "spark-latest"):
            shutil.rmtree(self.spark.folder / "checkpoints" / job)
        self._start()

    def _optimize(self) -> None:
        command = self.spark.folder / "optimize"
        command.touch()
        self._wait(lambda: not command.exists(), self.spark)

    def _count_records(self, topic: str) -> int:
        return sum(len(consume_records(self.lab, topic, partition)) for partition in PARTITIONS)

    def _wait_for_positions(self, *pipelines: str) -> None:
        self.wait_for_markers()
        last_offsets = [
            consume_offsets(self.lab, ORDERS, partition)[-1] for partition in PARTITIONS
        ]
        programs = dict.fromkeys(JOBS, self.spark) | dict.fromkeys(SINKS, self.connect)
        programs |= dict(zip(RELAYS, self._relays, strict=True))
        for pipeline in pipelines:
            self._wait(partial(self._has_passed, pipeline, last_offsets), programs[pipeline])

    def _has_passed(self, pipeline: str, last_offsets: list[int]) -> bool:
        if pipeline in JOBS:
            positions = _read_checkpoint(self.spark.folder / "checkpoints" / pipeline)
        else:
            positions = self.lab.ask.fetch_offsets(pipeline)
        return all(
            positions.get((ORDERS, partition), 0) > offset
            for partition, offset in enumerate(last_offsets)
        )

    @staticmethod
    def _wait(condition: Callable[[], bool], program: Program) -> None:
        wait_until(lambda: not program.is_running or condition(), [program], timeout_s=300)
        assert program.is_running, program.read_output()


def _read_checkpoint(folder: Path) -> dict[tuple[str, int], int]:
    batches = [int(file.name) for file in folder.glob("commits/[0-9]*")]
    if not batches:
        return {}
    line = (folder / "offsets" / str(max(batches))).read_text().splitlines()[-1]
    return {
        (ORDERS, int(partition)): offset for partition, offset in json.loads(line)[ORDERS].items()
    }


def _prepare_streams(folder: Path, bootstrap: str) -> Program:
    settings = {
        "application.id": STREAMS, "bootstrap.servers": bootstrap, "state.dir": folder / "state",
        "processing.guarantee": "exactly_once_v2", "group.instance.id": STREAMS,
        # The restart after the kill can take longer than the default of 10 s, and the audit reports a timeout.
        "transaction.timeout.ms": 300_000,
    }  # fmt: skip
    main = "org.apache.kafka.streams.examples.wordcount.WordCountDemo"
    file = write_properties(folder / "streams.properties", settings)
    return Program(artifacts.fetch_clients(CLIENTS), folder, main, file)


def _prepare_connect(folder: Path, bootstrap: str) -> Program:
    worker = {
        "bootstrap.servers": bootstrap,
        "listeners": f"http://{HOST}:{find_free_port()}",
        "plugin.discovery": "service_load",
        "offset.storage.file.filename": folder / "offsets",
        "offset.flush.interval.ms": 500,
        "key.converter": "org.apache.kafka.connect.storage.StringConverter",
        "value.converter": "org.apache.kafka.connect.json.JsonConverter",
        "value.converter.schemas.enable": "false",
    }
    files = [write_properties(folder / "worker.properties", worker)]
    for group in SINKS:
        sink = {
            "name": group.removeprefix("connect-"),
            "connector.class": "org.apache.kafka.connect.file.FileStreamSinkConnector",
            "topics": ORDERS,
            "file": folder / f"{group}.txt",
            "consumer.override.group.instance.id": group,
            "transforms": "origin",
            "transforms.origin.type": "org.apache.kafka.connect.transforms.InsertField$Value",
            "transforms.origin.partition.field": "partition",
            "transforms.origin.offset.field": "offset",
        }
        if group == "connect-correct":
            sink["consumer.override.isolation.level"] = "read_committed"
        files.append(write_properties(folder / f"{group}.properties", sink))
    main = "org.apache.kafka.connect.cli.ConnectStandalone"
    return Program(artifacts.fetch_file_sink(CLIENTS), folder, main, *files)
