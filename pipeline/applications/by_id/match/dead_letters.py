"""Finds the input record of each dead letter. This is a step before the comparison.

Connect names the record in headers (`DeadLetterQueueReporter`), and copies its key, value and timestamp. A record can
have several letters, and connectors can share a topic. `silver.dead_letter` keeps the matches beyond retention.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F

from pipeline.applications.by_id.match.due.selection import make_change_reader
from pipeline.applications.by_id.obstacles import NotComparable
from pipeline.applications.by_id.read.earlier import EarlierRun
from pipeline.applications.by_id.read.tables.tables import hash_kafka_key
from pipeline.applications.by_id.read.topics.kafka_source import read_records
from pipeline.applications.by_id.read.topics.logs import Log, PipelineLogs
from pipeline.applications.by_id.request import LogWindow
from pipeline.model.keys import Partition
from pipeline.replay.pseudonyms import is_private_topic
from pipeline.settings.applications import DeclaredApplication
from pipeline.silver.run import ActiveRun
from pipeline.silver.topic_graph import TopicGraph
from pipeline.storage.tables.kept_rows import keep_records, keep_rows
from pipeline.storage.tables.spark_reader import make_local_frame
from schemas.delivery import DEAD_LETTER, DeliveryObstacle

_PLACE = ["topic", "partition", "offset"]
_LETTER_LOG = ["letter_topic", "letter_partition"]
_LETTER = [*_LETTER_LOG, "letter_topic_id", "letter_offset"]
_LOGS = "letter_topic string, letter_partition int, letter_topic_id string, log_start bigint, stable_end bigint"
_PAYLOAD_HASH = "xxhash64(key, value)"
_GROUP_PREFIX = "connect-"
_MAX_CONNECTORS = 1_000


class DeadLetters(NamedTuple):
    """The dead letters of one pipeline.

    Attributes:
        rows: For `silver.dead_letter`.
        places: The `topic`, `partition` and `offset` of each input record that has a letter.
        unmatched_count: The letters in the copy whose record is not known.
        expired_count: The same for the offsets that have left Kafka.
        expired_ends: Those can only belong to input below these offsets.
    """

    rows: DataFrame
    places: DataFrame
    unmatched_count: int
    expired_count: int
    expired_ends: dict[Partition, int]

    def skip(self, positions: Mapping[Partition, int]) -> dict[Partition, int]:
        """Moves each position past the consecutive records there that have a letter."""
        rows = [(*key, offset) for key, offset in positions.items()]
        starts = make_local_frame(
            self.places.sparkSession, rows, "topic string, partition int, start bigint"
        )
        number = F.expr("row_number() OVER (PARTITION BY topic, partition ORDER BY offset)")
        lasts = (
            self.places.join(F.broadcast(starts), ["topic", "partition"])
            .where("offset >= start")
            .withColumn("number", number)
            .where("offset = start + number - 1")
            .groupBy("topic", "partition")
            .max("offset")
        )
        return {
            **positions,
            **{Partition(topic, partition): last + 1 for topic, partition, last in lasts.collect()},
        }


class LetterMatcher(NamedTuple):
    """`logs` are the partitions of the pipeline's dead-letter topics."""

    run: ActiveRun
    entry: DeclaredApplication
    logs: Sequence[Log]
    inputs: Sequence[Log]
    earlier: EarlierRun
    graph: TopicGraph
    all_logs: PipelineLogs

    def match(self, records: DataFrame | None, hash_key: bytes) -> DeadLetters:
        """`records` are `InputRecords.rows`, if the pipeline has `by`. Raises `NotComparable`."""
        letters = self._hide_topics(self._read_letters(hash_key))
        recalled = self._recall()
        new_letters = letters.join(recalled, _LETTER, "left_anti")
        if (of_former_logs := self._find_former_letters(new_letters)) is not None:
            recalled = recalled.union(_keep_places(of_former_logs, F.lit(False)))
            new_letters = new_letters.join(of_former_logs.select(_LETTER), _LETTER, "left_anti")
        matches = recalled.union(self._match_headers(new_letters, self._list_connectors(letters)))
        if records is not None:
            matches = matches.union(self._match_ids(new_letters.where("NOT has_headers"), records))
        matches = keep_rows(matches)
        places = matches.where("offset IS NOT NULL").select(_PLACE).distinct()
        expired_count = self._count_expired(matches, letters)
        owner = {"group_id": F.lit(self.entry.name), "output": F.lit(self.entry.output_name)}
        return DeadLetters(
            rows=matches.withColumns(owner),
            places=places,
            unmatched_count=letters.join(matches, _LETTER, "left_anti").count(),
            expired_count=expired_count,
            expired_ends={
                log.key: self._find_expired_end(log, expired_count) for log in self.inputs
            },
        )

    def _describe_logs(self) -> DataFrame:
        rows = [(*log.key, log.topic_id or "", log.start, log.stable_end) for log in self.logs]
        return F.broadcast(make_local_frame(self.run.spark, rows, _LOGS))

    def _read_letters(self, hash_key: bytes) -> DataFrame:
        """The columns `topic`, `partition`, `offset` and `connector` are what the headers say."""
        for log in self.logs:
            if not log.is_intact:
                text = f"a part of {log.name} is damaged or was not copied"
                raise NotComparable(DeliveryObstacle.NOT_COPIED, text)
        windows = [
            LogWindow(log.replica_id, *log.key, range(log.readable_start, log.end), range(0))
            for log in self.logs
        ]
        reader = make_change_reader(self.run, self.entry, hash_key)
        reader = reader._replace(input_topic=self.inputs[0].topic)
        letters = read_records(self.run, windows, with_headers=True, changes=reader).selectExpr(
            *(f"{name} AS letter_{name}" for name in _PLACE),
            *("is_committed", "change_id AS key", "change_content AS content"),
            "unix_millis(timestamp) AS letter_ms",
            f"{_PAYLOAD_HASH} AS letter_hash",
            f"{_format_header('topic')} AS topic",
            f"try_cast({_format_header('partition')} AS int) AS partition",
            f"try_cast({_format_header('offset')} AS bigint) AS offset",
            f"{_format_header('connector.name')} AS connector",
        )
        has_headers = F.expr("(topic != '' AND partition >= 0 AND offset >= 0) IS TRUE")
        return keep_records(
            letters.withColumns({"key": hash_kafka_key(hash_key), "has_headers": has_headers})
            .join(self._describe_logs(), _LETTER_LOG)
            # A transaction that is open in the copy may have committed since.
            .where("is_committed IS NOT FALSE OR letter_offset >= stable_end")
        )

    def _hide_topics(self, letters: DataFrame) -> DataFrame:
        """Gives the inputs in the headers the names that they have in this run."""
        hidden = self.run.hidden_names
        private_inputs = {log.topic for log in self.inputs if is_private_topic(log.topic)}
        if not (hidden and private_inputs):
            return letters
        topics = letters.where("has_headers").select("topic").distinct()
        for (topic,) in topics.toLocalIterator():
            if (pseudonym := hidden.pseudonyms.topic(topic)) in private_inputs:
                letters = letters.replace(topic, pseudonym, ["topic"])
        return letters

    def _name_group(self, connector: str) -> str:
        """Returns the name that a connector's default group has in this run."""
        group = _GROUP_PREFIX + connector
        hidden = self.run.hidden_names
        return hidden.pseudonyms.name(group) if hidden else group

    def _recall(self) -> DataFrame:
        """The letters of a former input stay known, but name no record of the present one."""
        earlier = self.earlier
        rows = earlier.read(self.run, self.entry, DEAD_LETTER)
        formers = [
            f"{topic}-{number}"
            for topic, number in earlier.all_inputs.keys() - earlier.inputs.keys()
        ]
        return _keep_places(rows, ~F.concat_ws("-", "topic", "partition").isin(formers))

    def _find_former_letters(self, letters: DataFrame) -> DataFrame | None:
        """Returns the letters that are older than the record at their offset, and no copy of it.

        The headers have no topic id, so only this shows that a letter is of a topic that was created again.
        """
        windows = self._cover_old_letters(letters)
        if not windows:
            return None
        records = read_records(self.run, windows, with_headers=False).selectExpr(
            *_PLACE, "unix_millis(timestamp) AS record_ms", f"{_PAYLOAD_HASH} AS record_hash"
        )
        is_older = F.col("letter_ms") + self.run.config.clock_skew_ms < F.col("record_ms")
        pairs = letters.join(records, _PLACE)
        return keep_records(pairs.where(is_older).where("letter_hash != record_hash"))

    def _cover_old_letters(self, letters: DataFrame) -> list[LogWindow]:
        """Returns the offsets whose letters are older than their whole log. Usually there is none to read."""
        logs = {log.replica_id: log for log in self.inputs if log.has_payloads}
        first_writes = self.all_logs.find_first_writes(logs.values())
        rows = [
            (replica_id, *log.key, log.readable_start, log.end, first_writes[replica_id].time_ms)
            for replica_id, log in logs.items()
            if replica_id in first_writes
        ]
        ddl = "replica_id bigint, topic string, partition int, input_start bigint, input_end bigint, first_ms bigint"
        bounds = F.broadcast(make_local_frame(self.run.spark, rows, ddl))
        spans = (
            letters.join(bounds, ["topic", "partition"])
            .where("letter_ms < first_ms AND offset >= input_start AND offset < input_end")
            .groupBy("replica_id")
            .agg(F.min("offset"), F.max("offset"))
        )
        return [
            LogWindow(replica_id, *logs[replica_id].key, range(first, last + 1), range(0))
            for replica_id, first, last in spans.collect()
        ]

    @property
    def _names_input(self) -> Column:
        return F.col("topic").isin(sorted({log.topic for log in self.inputs}))

    def _list_connectors(self, letters: DataFrame) -> list[str]:
        """Returns the connectors that have letters of the inputs."""
        names = F.collect_set(F.when(self._names_input, F.col("connector")))
        ((connectors, unread_topic),) = letters.select(
            F.slice(F.sort_array(names), 1, _MAX_CONNECTORS),
            F.expr("min(if(letter_offset IS NULL, letter_topic, NULL))"),
        ).collect()
        if unread_topic:
            text = f"some records of {unread_topic} cannot be read, or their file was removed"
            raise NotComparable(DeliveryObstacle.NOT_DECODED, text)
        return list(connectors)

    def _match_headers(self, letters: DataFrame, connectors: Sequence[str]) -> DataFrame:
        """A group can have another name than its connector. In doubt, a letter stays unmatched."""
        group = self.entry.name
        if hidden := self.run.hidden_names:
            group = hidden.groups.get(group, group)
        own_connectors = [name for name in connectors if _GROUP_PREFIX + name == group]
        other_connectors = [
            name
            for name in connectors
            if name not in own_connectors
            and (own_connectors or self.graph.get_inputs(self._name_group(name)))
        ]
        if len(connectors) == len(other_connectors) + 1 and not group.startswith(_GROUP_PREFIX):
            own_connectors = [name for name in connectors if name not in other_connectors]
        ends = make_local_frame(
            self.run.spark,
            [(*log.key, log.end) for log in self.inputs],
            "topic string, partition int, log_end bigint",
        )
        letters = letters.join(F.broadcast(ends), ["topic", "partition"], "left")
        is_own = F.expr("offset < log_end") & (
            F.col("connector").isNull() | F.col("connector").isin(own_connectors)
        )
        is_foreign = F.col("connector").isin(other_connectors) | ~self._names_input
        return _keep_places(letters.where(F.col("has_headers") & (is_own | is_foreign)), is_own)

    def _match_ids(self, letters: DataFrame, records: DataFrame) -> DataFrame:
        """The value stands in for an id that cannot be read, and chooses among records with the same id.

        With `upserts`, the value must be equal even if only one record has the id.
        """
        identity = "coalesce(key, content) AS id"
        alike = "count(*) OVER (PARTITION BY id, content)"
        of_letters = letters.selectExpr(*_LETTER, identity, "content").selectExpr(
            *_LETTER, "id", "content AS letter_content", f"{alike} AS letters_alike"
        )
        candidates = (
            records.where("is_committed")
            .selectExpr(*_PLACE, identity, "content")
            .join(of_letters, "id", "left_semi")
            .selectExpr(
                "*", f"{alike} AS records_alike", "count(*) OVER (PARTITION BY id) AS id_count"
            )
        )
        is_certain = "content = letter_content AND records_alike <= letters_alike"
        if self.entry.deduplicates:
            is_certain = "true"
        elif not self.entry.upserts:
            is_certain += " OR id_count = 1"
        return of_letters.join(candidates, "id").where(is_certain).select(*_LETTER, *_PLACE)

    def _count_expired(self, matches: DataFrame, letters: DataFrame) -> int:
        if not (offset_count := sum(log.start for log in self.logs)):
            return 0
        read_letters = matches.select(_LETTER).union(letters.select(_LETTER)).distinct()
        of_logs = read_letters.join(self._describe_logs(), [*_LETTER_LOG, "letter_topic_id"])
        return offset_count - of_logs.where("letter_offset < log_start").count()

    def _find_expired_end(self, log: Log, expired_count: int) -> int:
        row = self.earlier.inputs.get(log.key)
        if row and row.expired_letter_count == expired_count:
            return row.expired_letters_end_offset or 0
        return log.end if expired_count else 0


def _format_header(name: str) -> str:
    """A letter that was sent to the input again and failed again has each header twice."""
    headers = f"filter(headers, header -> header.key = '__connect.errors.{name}')"
    return f"string(try_element_at({headers}, -1).value)"


def _keep_places(letters: DataFrame, is_own: Column) -> DataFrame:
    return letters.select(*_LETTER, *(F.when(is_own, F.col(name)).alias(name) for name in _PLACE))
