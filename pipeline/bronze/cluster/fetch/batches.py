"""Reads ranges of logs as whole batches, at a limited rate and across leader changes."""

import struct
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

from pipeline.bronze.cluster.client import Client
from pipeline.bronze.cluster.fetch.settings import read_settings
from pipeline.bronze.cluster.messages import (
    EARLIEST,
    EARLIEST_LOCAL,
    LATEST,
    Fetched,
    PartitionInfo,
    Refusal,
    TopicPartition,
    Unreachable,
)
from pipeline.bronze.inputs.fetch_notes import Change, Failure
from pipeline.model.attempts import grow_pauses, pace_attempts
from pipeline.model.grouping import group_rows
from pipeline.wire.batch import TRANSACTIONAL_MASK
from pipeline.wire.header import HEADER, LEGACY_MIN_LENGTH, LOG_OVERHEAD, MAGIC_AT, MIN_LENGTH
from pipeline.wire.limits import MIB

PATIENCE_S = 15.0
"""How long a partition may be without a leader. A dead broker is fenced after 9 s (`broker.session.timeout.ms`)."""
RETRY_PAUSE_S = 0.25
NO_LEADER = Refusal("LEADER_NOT_AVAILABLE", is_retriable=True)
_LONGEST_THROTTLE_S = 600
_EMPTY_ANSWERS = 4
"""After this many empty answers in a row, the reader checks whether the cleaner removed the rest of the log."""
_COMMITTED_ATTEMPTS = 2
"""After this many empty answers in a row, the reader does without the aborted transactions.

To list them, a broker may search the indexes of all later segments, which can take too long in tiered storage.
"""
_LATEST_MS = 2**63 - 1
_ANSWER_BYTES = MIB
_ANSWERS_PER_SECOND = 4
"""Under a low rate, answers are made so small that the traffic is even."""
_PREFIX = struct.Struct(">qiib")
"""Offset, length, leader epoch and magic. The formats before 2 have their checksum in place of the epoch."""
_FLAGS_AT = 22
"""The low byte of a batch's attributes."""


class FetchedBatch(NamedTuple):
    """Identifies a batch. Of a compressed entry in a format before 2, both offsets are the last one."""

    base_offset: int
    last_offset: int
    leader_epoch: int
    crc: int
    timestamp_ms: int


class Piece(NamedTuple):
    """Consecutive whole batches, at least one, and the high watermark when they were read.

    Attributes:
        broker: The one that sent them.
        aborted_transactions: See `Fetched`.
    """

    data: memoryview
    batches: list[FetchedBatch]
    high_watermark: int
    broker: int
    has_transactions: bool
    aborted_transactions: list[tuple[int, int]] | None


class _Request(NamedTuple):
    offset: int
    size_bytes: int
    read_committed: bool = False


@dataclass
class _Cursor:
    """How far the read of a range has come.

    Attributes:
        first_broker: The broker to ask when the read began.
        stable_offset: From here on, requests do not use read_committed.
        unverified_batch: The last batch, until the broker has shown that it still holds it.
        empty_count: The empty answers in a row.
        deadline: When the reader gives up, unless it gets a further batch.
    """

    partition: PartitionInfo
    follower: int | None
    first_broker: int | None
    next_offset: int
    end_offset: int
    stable_offset: int
    last_batch: FetchedBatch | None
    unverified_batch: FetchedBatch | None
    newest_ms: int
    empty_count: int = 0
    deadline: float | None = None

    @property
    def may_list_aborts(self) -> bool:
        return self.next_offset < self.stable_offset and self.empty_count < _COMMITTED_ATTEMPTS

    def advance(self, piece: Piece, last_stable_offset: int) -> None:
        self.last_batch = piece.batches[-1]
        self.next_offset = self.last_batch.last_offset + 1
        self.newest_ms = max(self.newest_ms, *(batch.timestamp_ms for batch in piece.batches))
        if piece.aborted_transactions is None:
            # Behind a hang, each request with read_committed would be in vain.
            self.stable_offset = last_stable_offset
        self.empty_count = 0
        self.deadline = None


class NotFetched(Exception):
    """A partition cannot be read. Only `detail` may name a host."""

    def __init__(self, cause: str, detail: str = "", *, may_pass: bool = False) -> None:
        super().__init__(f"{cause} ({detail})" if detail else cause)
        self.cause = cause
        self.detail = detail
        self.may_pass = may_pass

    def to_failure(self, topic: str, partition: int | None) -> Failure:
        return Failure(
            topic=topic,
            partition=partition,
            cause=self.cause,
            detail=self.detail,
            is_denied=isinstance(self, ReadRefused),
        )


class ReadRefused(NotFetched):
    """The user may not read the topic."""


class LogChanged(NotFetched):
    """The log no longer holds the last batch that was read from it."""

    def __init__(self, change: Change) -> None:
        super().__init__(f"its log was {change} during the fetch")
        self.change: Change = change


class LogStartMoved(NotFetched):
    """Retention or DeleteRecords overtook the reader."""

    def __init__(self, log_start_offset: int) -> None:
        super().__init__("its records were deleted faster than they were fetched")
        self.log_start_offset = log_start_offset


class _EmptyAnswer(NotFetched):
    """A broker sent no batch and no error for an offset below its high watermark."""

    def __init__(self, high_watermark: int) -> None:
        super().__init__(
            "the broker repeatedly sent no records for an offset below the high watermark. If those "
            "records are in tiered storage, raise the broker's remote.fetch.max.wait.ms",
            may_pass=True,
        )
        self.high_watermark = high_watermark


def explain_error(error: Refusal | Unreachable) -> NotFetched:
    if isinstance(error, Unreachable):
        return NotFetched("the broker does not answer", str(error), may_pass=True)
    if error.is_missing_right:
        return ReadRefused(f"this user lacks the permission Read on the topic ({error.name})")
    if error == NO_LEADER:
        return NotFetched("the partition has no leader", may_pass=True)
    cause = f"the broker answered with the error {error.name}"
    # An epoch is fenced because our metadata is old, and every attempt renews that.
    return NotFetched(cause, may_pass=error.is_retriable or error.name == "FENCED_LEADER_EPOCH")


def ask_leaders(
    client: Client,
    partitions: Iterable[PartitionInfo],
    timestamp_ms: int,
    *,
    read_committed: bool = False,
) -> dict[TopicPartition, int | NotFetched]:
    """Asks each leader once for the offsets of its partitions at a time. A partition that it omits has no entry."""
    offsets: dict[TopicPartition, int | NotFetched] = {}
    for leader, own in group_rows(partitions, lambda partition: partition.leader).items():
        keys = [partition.key for partition in own]
        if leader is None:
            offsets |= dict.fromkeys(keys, explain_error(NO_LEADER))
            continue
        try:
            answers = client.list_offsets(leader, own, timestamp_ms, read_committed=read_committed)
        except Unreachable as error:
            offsets |= dict.fromkeys(keys, explain_error(error))
            continue
        for key, answer in answers.items():
            offsets[key] = explain_error(answer) if isinstance(answer, Refusal) else answer.offset
    return offsets


def split_batches(data: bytes) -> Iterator[tuple[FetchedBatch, int]]:
    """Yields each whole batch of an answer with the position of its end."""
    at = 0
    while at + _PREFIX.size <= len(data):
        offset, length, epoch, magic = _PREFIX.unpack_from(data, at)
        end = at + LOG_OVERHEAD + length
        if end > len(data) or length < (MIN_LENGTH if magic == 2 else LEGACY_MIN_LENGTH):
            return
        if magic == 2:
            _, _, _, _, crc, _, delta, _, timestamp_ms, *_ = HEADER.unpack_from(data, at)
            yield FetchedBatch(offset, offset + delta, epoch, crc, timestamp_ms), end
        else:
            yield FetchedBatch(offset, offset, -1, epoch, -1), end
        at = end


class BatchReader:
    """Reads one partition at a time.

    Args:
        patience_s: How long a read may make no progress. The default is `PATIENCE_S`.
        throttle_s: How long a quota may let nothing through.
    """

    def __init__(
        self,
        client: Client,
        bytes_per_second: float | None = None,
        *,
        patience_s: float | None = None,
        throttle_s: float = _LONGEST_THROTTLE_S,
    ) -> None:
        self._client = client
        self._rate = bytes_per_second
        self._patience_s = PATIENCE_S if patience_s is None else patience_s
        self._throttle_s = throttle_s
        self._answer_bytes = _ANSWER_BYTES
        if bytes_per_second:
            self._answer_bytes = min(int(bytes_per_second / _ANSWERS_PER_SECOND) + 1, _ANSWER_BYTES)
        self._due = time.monotonic()
        self._given_up: dict[int | None, NotFetched] = {}
        self._failed_topics: set[str] = set()

    @property
    def is_throttled(self) -> bool:
        """Whether a quota has made this reader wait."""
        return self._client.throttled_ms > 0

    def find_end(self, partition: PartitionInfo) -> int:
        """Returns the present high watermark, or raises `NotFetched` as `read` does."""
        for attempt in pace_attempts(grow_pauses(), self._patience_s):
            if attempt:
                partition = self._refresh(partition)
            answers = ask_leaders(self._client, [partition], LATEST)
            answer = answers.get(partition.key, explain_error(NO_LEADER))
            if not isinstance(answer, NotFetched):
                return answer
            if not answer.may_pass:
                raise answer
            last_error = answer
        raise last_error

    def read(
        self,
        partition: PartitionInfo,
        start_offset: int,
        end_offset: int,
        *,
        after: FetchedBatch | None = None,
        follower: int | None = None,
        with_aborts: bool = False,
    ) -> Iterator[Piece]:
        """Yields the batches that hold the offsets of a range. It ends only if the log has no further batch in it.

        Args:
            after: The batch before the range, which the log must still hold. The last batch is checked in the same
                way after every error, because a new leader may have another log.
            follower: The only broker to ask. Without it, the reader follows the leader and its replica selector.
            with_aborts: Below the last stable offset, ask with read_committed. The batches are the same.

        Raises:
            NotFetched: The range cannot be read, even after `patience_s`.
        """
        first_broker = partition.leader if follower is None else follower
        if first_broker in self._given_up:  # A dead broker is waited for only once.
            partition = self._refresh(partition)
            if follower is not None or partition.leader in (None, first_broker):
                raise self._given_up[first_broker]
        cursor = _Cursor(
            partition=partition,
            follower=follower,
            first_broker=first_broker,
            next_offset=start_offset,
            end_offset=end_offset,
            stable_offset=end_offset,
            last_batch=after,
            unverified_batch=after,
            newest_ms=after.timestamp_ms if after else -1,
        )
        while piece := self._read_with_retries(cursor, with_aborts):
            yield piece

    def _read_with_retries(self, cursor: _Cursor, with_aborts: bool) -> Piece | None:
        while True:
            try:
                return self._read_piece(cursor, with_aborts)
            except _EmptyAnswer as error:
                # It came from the same broker and leader epoch, so the last batch needs no new check.
                cursor.empty_count += 1
                if cursor.empty_count % _EMPTY_ANSWERS == 0 and self._is_rest_removed(
                    cursor, error.high_watermark
                ):
                    return None
                self._wait_or_raise(cursor, error)
            except NotFetched as error:
                if not error.may_pass:
                    raise
                cursor.empty_count = 0
                self._wait_or_raise(cursor, error)
                cursor.partition = self._refresh(cursor.partition)
                cursor.unverified_batch = cursor.last_batch

    def _read_piece(self, cursor: _Cursor, with_aborts: bool) -> Piece | None:
        """Makes one attempt. Returns None if the range has no further batch."""
        if batch := cursor.unverified_batch:
            _, answer = self._ask(cursor.partition, cursor.follower, _Request(batch.last_offset, 1))
            _verify(batch, answer)
            cursor.unverified_batch = None
            cursor.empty_count = 0
        if cursor.next_offset >= cursor.end_offset:
            return None
        read_committed = with_aborts and cursor.may_list_aborts
        request = _Request(cursor.next_offset, self._answer_bytes, read_committed)
        broker, answer = self._ask(cursor.partition, cursor.follower, request)
        piece = _cut_piece(broker, answer, cursor.next_offset, cursor.end_offset)
        if piece:
            cursor.advance(piece, answer.last_stable_offset)
        return piece

    def _is_rest_removed(self, cursor: _Cursor, high_watermark: int) -> bool:
        """Whether the cleaner removed the rest of the range. Raises `LogChanged` if it removed the unverified batch."""
        if batch := cursor.unverified_batch:
            if self._is_removed(
                cursor.partition, cursor.follower, batch.base_offset, batch.timestamp_ms
            ):
                raise LogChanged("compacted") from None
            return False
        return high_watermark >= cursor.end_offset and self._is_removed(
            cursor.partition, cursor.follower, cursor.next_offset, cursor.newest_ms + 1
        )

    def _wait_or_raise(self, cursor: _Cursor, error: NotFetched) -> None:
        cursor.deadline = cursor.deadline or self._choose_deadline(cursor.partition.topic)
        needs_more_empty_answers = 0 < cursor.empty_count < _EMPTY_ANSWERS
        if time.monotonic() > cursor.deadline and not needs_more_empty_answers:
            self._give_up(cursor.partition, cursor.first_broker, error)
            raise error
        time.sleep(RETRY_PAUSE_S)

    def _choose_deadline(self, topic: str) -> float:
        """A topic is waited for only once. Each partition of a topic that was deleted meanwhile would wait again."""
        patience_s = RETRY_PAUSE_S if topic in self._failed_topics else self._patience_s
        return time.monotonic() + patience_s

    def _give_up(self, partition: PartitionInfo, broker: int | None, error: NotFetched) -> None:
        """Notes for which topic and broker later reads need not wait."""
        self._failed_topics.add(partition.topic)
        if error.detail or partition.leader is None:
            self._given_up[broker] = error

    def _ask(
        self, partition: PartitionInfo, follower: int | None, request: _Request
    ) -> tuple[int, Fetched]:
        """Returns the broker that has sent batches, and its answer."""
        offset = request.offset
        broker = partition.leader if follower is None else follower
        if broker is None:
            raise explain_error(NO_LEADER)
        try:
            answer = self._ask_within_quota(broker, partition, request)
            if isinstance(answer, Refusal) and answer.name == "OFFSET_OUT_OF_RANGE":
                starts = self._client.list_offsets(broker, [partition], EARLIEST, any_replica=True)
                start = starts[partition.key]
                if isinstance(start, Refusal):
                    raise explain_error(start)
                if start.offset > offset:
                    raise LogStartMoved(start.offset)
                raise LogChanged("truncated")
        except Unreachable as error:
            raise explain_error(error) from None
        if isinstance(answer, Refusal):
            raise explain_error(answer)
        if not answer.records and answer.preferred_read_replica not in (None, broker):
            if follower is not None:
                raise NotFetched(
                    "the broker's replica.selector.class sends consumers to another replica, so the "
                    "replicas cannot be compared. Run the command without --all-replicas"
                )
            assert answer.preferred_read_replica is not None
            return self._ask_preferred(answer.preferred_read_replica, partition, request)
        if answer.high_watermark <= offset:  # A follower or a new leader soon catches up.
            raise NotFetched(
                "the broker now reports a lower high watermark than when the read began",
                may_pass=True,
            )
        if not answer.records and request.read_committed and answer.last_stable_offset <= offset:
            return self._ask(partition, follower, request._replace(read_committed=False))
        if not answer.records:
            raise _EmptyAnswer(answer.high_watermark)
        self._keep_rate(len(answer.records))
        return broker, answer

    def _ask_preferred(
        self, broker: int, partition: PartitionInfo, request: _Request
    ) -> tuple[int, Fetched]:
        """Asks the replica that the leader's replica selector chose (KIP-392).

        Its errors prove nothing about the leader or its log, and the leader may choose another replica next time.
        """
        try:
            return self._ask(partition, broker, request)
        except NotFetched as error:
            cause = f"its leader sends consumers to broker {broker}, and reading from that broker failed"
            raise NotFetched(f"{cause}: {error.cause}", may_pass=True) from None

    def _is_removed(
        self, partition: PartitionInfo, follower: int | None, offset: int, time_ms: int
    ) -> bool:
        """Returns whether empty answers show that the cleaner removed every batch from an offset on.

        A read of the local log is empty only if no later batch exists (Kafka: `LocalLog.read`). A read of tiered
        storage is also empty if it took too long (`DelayedRemoteFetch`). Other services need not follow these rules,
        so a search by time must not find a record there either.

        Args:
            time_ms: The time to search from. It lies after the batches that were read before the offset.
        """
        broker = partition.leader if follower is None else follower
        assert broker is not None
        settings = read_settings(self._client, [partition.topic])
        if not settings.may_be_compacted(partition.topic):
            return False
        try:
            local_start, later_record = (
                self._client.list_offsets(
                    broker, [partition], timestamp_ms, any_replica=broker != partition.leader
                )[partition.key]
                for timestamp_ms in (EARLIEST_LOCAL, min(max(time_ms, 0), _LATEST_MS))
            )
        except Unreachable:
            return False  # The next attempt reports it.
        if isinstance(local_start, Refusal) or isinstance(later_record, Refusal):
            return False
        return 0 <= local_start.offset <= offset and later_record.offset < offset

    def _ask_within_quota(
        self, broker: int, partition: PartitionInfo, request: _Request
    ) -> Fetched | Refusal:
        """Over its quota, a client gets an empty answer and a time to wait, which `Client` keeps."""
        deadline = time.monotonic() + self._throttle_s
        size = request.size_bytes
        while time.monotonic() < deadline:
            answers = self._client.fetch(
                broker,
                {partition: request.offset},
                max_bytes=size,
                partition_max_bytes=size,
                read_committed=request.read_committed,
            )
            if partition.key in answers:
                return answers[partition.key]
            size = size // 2 + 1
        raise NotFetched(
            "the broker kept throttling this client and sent no batch. Check the quota consumer_byte_rate"
        )

    def _keep_rate(self, size_bytes: int) -> None:
        if self._rate:
            now = time.monotonic()
            self._due = max(self._due, now - 1 / _ANSWERS_PER_SECOND) + size_bytes / self._rate
            time.sleep(max(self._due - now, 0))

    def _refresh(self, partition: PartitionInfo) -> PartitionInfo:
        with suppress(Unreachable):  # The next attempt reports it.
            current = self._client.read_metadata([partition.topic]).partitions.get(partition.key)
            if current and current.topic_id != partition.topic_id:
                raise NotFetched("its topic was deleted and created again during the fetch")
            return current or partition
        return partition


def _verify(expected: FetchedBatch, answer: Fetched) -> None:
    """The cleaner removes a batch, or rewrites it with the same offsets and leader epoch."""
    batch = next((batch for batch, _ in split_batches(answer.records)), None)
    if batch is None or batch.base_offset > expected.last_offset:
        raise LogChanged("compacted")
    if batch != expected:
        is_rewritten = (
            batch._replace(crc=expected.crc, timestamp_ms=expected.timestamp_ms) == expected
        )
        raise LogChanged("compacted" if is_rewritten else "truncated")


def _cut_piece(broker: int, answer: Fetched, start_offset: int, end_offset: int) -> Piece | None:
    """Leaves out what lies beyond the range. The first batch of an answer is whole, unless the log is damaged."""
    batches: list[FetchedBatch] = []
    size = 0
    is_damaged = True
    has_transactions = False
    records = answer.records
    for batch, end in split_batches(records):
        is_damaged = not start_offset <= batch.last_offset < answer.high_watermark
        if is_damaged or batch.base_offset >= end_offset:
            break
        batches.append(batch)
        if records[size + _FLAGS_AT] & TRANSACTIONAL_MASK and records[size + MAGIC_AT] == 2:
            has_transactions = True
        start_offset = batch.last_offset + 1
        size = end
    if is_damaged:
        raise NotFetched(
            f"the broker sent no valid batch for offset {start_offset}. Its log may be "
            "damaged. To find out, audit a copy of that broker's log directory"
        )
    if not batches:
        return None
    return Piece(
        data=memoryview(records)[:size],
        batches=batches,
        high_watermark=answer.high_watermark,
        broker=broker,
        has_transactions=has_transactions,
        aborted_transactions=answer.aborted_transactions,
    )
