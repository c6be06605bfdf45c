"""Opens what the declarations name, and tries their settings on a few records. No message holds a value."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from enum import StrEnum
from functools import cached_property
from typing import NamedTuple

from py4j.protocol import Py4JJavaError
from pyspark.errors import PySparkException
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from pipeline.applications.by_id.obstacles import NotComparable
from pipeline.applications.by_id.read.payloads.formats import Undecodable
from pipeline.applications.by_id.read.payloads.identity import format_row
from pipeline.applications.by_id.read.sends.sources import open_sends
from pipeline.applications.by_id.read.tables import tables
from pipeline.applications.by_id.read.topics.changes import Payload
from pipeline.applications.by_id.read.topics.kafka_source import make_source
from pipeline.bronze.inputs.inventory import UNKNOWN_CLUSTER
from pipeline.bronze.inputs.spark_checkpoint import UnreadableCheckpoint, read_checkpoint
from pipeline.declaring.inventory import Inventory
from pipeline.declaring.links import UNIQUE_SHARE
from pipeline.declaring.records import Record, TopicReader
from pipeline.model.errors import AuditError
from pipeline.model.keys import Partition
from pipeline.model.text import format_count, suggest_nearest
from pipeline.replay.application import has_repartition_name
from pipeline.settings.applications import DeclaredApplication
from pipeline.settings.config import Config
from pipeline.settings.locations import Location
from pipeline.spark_compat import silence_query_log

Ids = list[tuple[bytes, ...]]


class Status(StrEnum):
    OK = "ok"
    WRONG = "wrong"
    UNSURE = "unsure"


class Check(NamedTuple):
    status: Status
    text: str


class Logs:
    """The copy or the cluster. Only a declaration that needs records opens its topics."""

    def __init__(self, config: Config, inventory: Inventory) -> None:
        self.positions = inventory.positions
        self.topics = sorted({log.topic for log in inventory.logs})
        self._config = config
        self._logs = inventory.logs

    def open(self, topics: Sequence[str]) -> TopicReader:
        logs = [log for log in self._logs if log.topic in topics]
        return TopicReader(self._config, UNKNOWN_CLUSTER, logs)


class DeclarationCheck:
    """Checks one entry of `applications`. Without `logs`, it opens only its tables, files and checkpoint."""

    def __init__(
        self, entry: DeclaredApplication, logs: Logs | None, start_spark: Callable[[], SparkSession]
    ) -> None:
        self._entry = entry
        self._logs = logs
        self._start_spark = start_spark
        self._inputs = list(entry.inputs)
        self._positions: Mapping[Partition, int] = {}
        self._rows: list[tuple[Location, DataFrame]] = []

    def run(self) -> Iterator[Check]:
        """Tries the records only if all that the entry names is there."""
        opened = [*self._check_position(), *self._check_topics(), *self._check_tables()]
        yield from opened
        is_there = all(check.status is not Status.WRONG for check in opened)
        if self._logs and self._entry.reads_input and is_there:
            try:
                yield from self._check_records()
            except AuditError as error:
                yield Check(Status.WRONG, str(error))

    def _check_position(self) -> Iterator[Check]:
        entry = self._entry
        if entry.checkpoint and entry.checkpoint.target:
            try:
                topics = set(read_checkpoint(entry.checkpoint.target).topics)
            except UnreadableCheckpoint as error:
                yield Check(Status.WRONG, f"its checkpoint cannot be used: {error}")
                return
        elif entry.group and self._logs:
            self._positions, doubt = self._logs.positions[entry.group]
            topics = {key.topic for key in self._positions}
            if doubt:
                yield Check(Status.UNSURE, doubt)
                return
        else:
            return
        self._inputs = self._inputs or [
            topic
            for topic in sorted(topics.difference(entry.output_topics))
            if not has_repartition_name(entry.name, topic)
        ]
        if not topics:
            yield Check(Status.WRONG, "it has no offsets. Check its name, and that it has run")
        elif unread := sorted(set(entry.inputs) - topics):
            text = f"it has no offset in {unread[0]}, but in {', '.join(sorted(topics))}. Check the setting inputs"
            yield Check(Status.UNSURE, text)
        else:
            yield Check(Status.OK, f"it has offsets in {', '.join(sorted(topics))}")

    def _check_topics(self) -> Iterator[Check]:
        entry = self._entry
        for topic in (*self._inputs, *entry.output_topics, *entry.dead_letters):
            if self._logs and topic not in self._logs.topics:
                hint = suggest_nearest(topic, self._logs.topics)
                yield Check(
                    Status.WRONG, f"there is no topic {topic}{hint}, or this user may not see it"
                )

    def _check_tables(self) -> Iterator[Check]:
        entry = self._entry
        for number, location in enumerate(entry.locations):
            try:
                with tables.explain_failure(location):
                    rows = self._open_rows(number)
                    is_empty = not rows.take(1)
            except (tables.WrongTable, NotComparable) as error:
                yield Check(Status.WRONG, str(error))
                continue
            if is_empty:
                yield Check(Status.UNSURE, f"{location.name} has the declared columns, but no row")
            else:
                self._rows.append((location, rows))
                yield Check(Status.OK, f"{location.name} has the declared columns")

    def _open_rows(self, number: int) -> DataFrame:
        entry = self._entry
        if entry.sent:
            return open_sends(self._start_spark(), entry).rows.drop("row")
        return tables.open_table(
            self._start_spark(),
            entry.tables[number],
            entry.by,
            row_version=entry.version,
            same=entry.same,
        ).rows

    @cached_property
    def _reader(self) -> TopicReader:
        assert self._logs
        return self._logs.open([*self._inputs, *self._entry.output_topics])

    def _check_records(self) -> Iterator[Check]:
        entry = self._entry
        input_ids: Ids = []
        output_ids: Ids = []
        for topic in self._inputs:
            records = self._read(topic, self._positions)
            if records and entry.where:
                records, check = self._select(topic, records)
                yield check
                if not records:
                    continue
            yield from self._try_settings(topic, records, input_ids, is_input=True)
        for topic in entry.output_topics:
            yield from self._try_settings(topic, self._read(topic, {}), output_ids, is_input=False)
        if self._rows and (ids := output_ids if entry.producer else input_ids):
            yield self._look_up(ids)
        elif input_ids and output_ids:
            is_shared = not set(input_ids).isdisjoint(output_ids)
            yield _judge_match(entry.output_name, len(input_ids), is_shared=is_shared)

    def _read(self, topic: str, positions: Mapping[Partition, int]) -> list[Record]:
        """Returns records with a value that the group has passed, or else the newest ones."""
        stretches = self._reader.read_input(topic, positions) or self._reader.read_output(topic)
        return [
            record
            for stretch in stretches
            for record in stretch.records
            if record["value"] is not None and record["offset"] < stretch.middle
        ]

    def _select(self, topic: str, records: list[Record]) -> tuple[list[Record], Check]:
        assert self._entry.where
        condition = F.expr(str(self._entry.where.target))
        sampled = f"{format_count(len(records), 'record')} of {topic}"
        try:
            with silence_query_log():
                source = make_source(self._start_spark(), records)
                answers = [answer for (answer,) in source.select(condition).collect()]
        except (PySparkException, Py4JJavaError) as error:
            text = f"where cannot be evaluated ({tables.name_cause(error)}). To convert values, use try_cast"
            return [], Check(Status.WRONG, text)
        selected = [record for record, answer in zip(records, answers, strict=True) if answer]
        if selected:
            return selected, Check(Status.OK, f"where selects {len(selected):,} of {sampled}")
        if all(answer is None for answer in answers):
            text = f"where is null for all {sampled}. Check the names and the format of its fields"
            return [], Check(Status.WRONG, text)
        return [], Check(Status.UNSURE, f"where selects none of {sampled}. Check its values")

    def _try_settings(
        self, topic: str, records: Sequence[Record], ids: Ids, *, is_input: bool
    ) -> Iterator[Check]:
        """Adds the ids of the records to `ids`."""
        entry = self._entry
        if not records:
            yield Check(
                Status.UNSURE, f"{topic} has no record on which the settings could be tried"
            )
            return
        decoders = self._reader.choose_decoders(topic)
        payloads = [Payload(record, decoders) for record in records]
        sampled = f"{format_count(len(records), 'record')} of {topic}"
        if entry.by:
            identity = entry.by.input if is_input else entry.by.output
            own_ids, reason = _read_ids(payloads, identity)
            ids += own_ids
            needs_unique = (is_input or entry.producer) and not (
                entry.upserts or entry.deduplicates
            )
            if reason:
                status = Status.UNSURE if own_ids else Status.WRONG
                count = len(records) - len(own_ids)
                yield Check(status, f"by finds no id in {count:,} of {sampled}: {reason}")
            elif needs_unique and len(set(own_ids)) < UNIQUE_SHARE * len(own_ids):
                text = (
                    f"{identity} has only {format_count(len(set(own_ids)), 'value')} in {sampled}"
                )
                yield Check(Status.UNSURE, f"{text}. Set by to a unique event id")
            else:
                yield Check(Status.OK, f"by finds {identity} in {sampled}")
        fields = [("same", field) for field in entry.same]
        fields += [("version", entry.version)] if entry.version else []
        for setting, field in fields:
            for part in (field.input if is_input else field.output).split(","):
                if all(_read_part(payload, part) is None for payload in payloads):
                    text = f"{setting} finds no {part} in {sampled}. Check its name"
                    yield Check(Status.UNSURE, text)
                else:
                    yield Check(Status.OK, f"{setting} finds {part} in {topic}")

    def _look_up(self, ids: Ids) -> Check:
        """Compares the first part of each id as a text, which is enough to notice a wrong column."""
        is_wanted = tables.has_text("id0", {parts[0] for parts in ids})
        is_shared = False
        for location, rows in self._rows:
            with tables.explain_failure(location):
                is_shared = is_shared or bool(rows.where(is_wanted).take(1))
        names = " or ".join(location.name for location, _ in self._rows)
        return _judge_match(names, len(ids), is_shared=is_shared)


def _read_part(payload: Payload, part: str) -> object:
    return payload.read_part("value" if part == "record" else part)


def _read_ids(payloads: Sequence[Payload], identity: str) -> tuple[Ids, str]:
    """Returns the ids that can be read, and why the first other one cannot."""
    ids, reason = [], ""
    for payload in payloads:
        values = [_read_part(payload, part) for part in identity.split(",")]
        try:
            ids.append(format_row(values, identity))
        except Undecodable as error:
            reason = reason or payload.problem or str(error)
    return ids, reason


def _judge_match(other_side: str, id_count: int, *, is_shared: bool) -> Check:
    if is_shared:
        return Check(Status.OK, f"some of these ids are in {other_side} too")
    text = f"none of these {id_count:,} ids was found in {other_side}. Check that by names the same id on both sides"
    return Check(Status.UNSURE, text)
