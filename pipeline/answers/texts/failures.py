"""Finds the failures of producers in a pasted text, and the writer of each."""

import re
from collections.abc import Collection, Sequence
from typing import NamedTuple

from pipeline.answers.errors.client_errors import PRODUCERS, ClientError, find_errors_by_event
from pipeline.answers.paste.events import LogEvent, Paste
from pipeline.answers.texts.client_refusals import is_out_of_order
from pipeline.answers.texts.mentions import Mentions, Writer, find_mentions, remove_time
from pipeline.answers.texts.refusals import find_refusals

# `ERROR`, `KafkaError{` or `the commit failed`, but not NO_ERROR
_FAILED = re.compile(
    r"\b(?:ERROR|FATAL)\b|Exception|\wError\b|(?i:\bfail(?:ed|s)\b|timed out|timeout expired|got error)"
)

# `[Producer clientId=pay]`, `rdkafka#producer-1` or `LoggingProducerListener`
_PRODUCER_LOG = re.compile(r"\[Producer |#producer-\d|\.clients\.producer\.|ProducerListener")

# `[Consumer clientId=pay]` or `rdkafka#consumer-1`
_CONSUMER_LOG = re.compile(r"\[Consumer |#consumer-\d|\.clients\.consumer\.")

# `ProducerId set to 7 with epoch 0` or `Acquired PID{Id:7,Epoch:0}`. A later failure can have another epoch.
_FIRST_EPOCH = re.compile(r"ProducerId set to|Acquired PID")


class Failure(NamedTuple):
    """The events in which one writer has the same errors.

    Attributes:
        writer: It has an epoch only if these events themselves name one.
        errors: They are empty if the catalogue does not know the failure.
        times_ms: When each event was logged, if it has a date and a zone.
    """

    writer: Writer | None
    errors: Sequence[ClientError]
    times_ms: list[int | None]

    @property
    def error_names(self) -> list[str]:
        return [error.names[0] for error in self.errors]


def find_failures(paste: Paste, writers: Collection[Writer]) -> list[Failure]:
    """`writers` are those of the whole text. If there is only one, it also has the failures that name none."""
    ids = {writer.transactional_id for writer in writers if writer.transactional_id}
    owners = {writer.owner for writer in writers}
    failed_writers: dict[str, list[Writer | None]] = {}
    failures: dict[tuple[object, ...], Failure] = {}
    for event, errors in find_errors_by_event(paste):
        message = remove_time(event.text)
        if message not in failed_writers:
            failed_writers[message] = _list_failed(event, errors, ids, owners)
        for writer in failed_writers[message]:
            failure = Failure(writer, errors, [])
            failure = failures.setdefault((writer, *failure.error_names), failure)
            failure.times_ms.append(event.time.unix_ms if event.time else None)
    return sorted(failures.values(), key=_rank)


def _rank(failure: Failure) -> tuple[bool, bool]:
    """Known errors that the client does not get past come first."""
    return not failure.errors, all(error.is_retried for error in failure.errors)


def _list_failed(
    event: LogEvent, errors: Sequence[ClientError], ids: Collection[str], owners: Collection[Writer]
) -> list[Writer | None]:
    """Returns the writers whose failure an event shows. None stands for a producer without a name."""
    of_writes = [error for error in errors if error.is_about_write]
    is_failed_write = any(error.family == PRODUCERS and not error.is_retried for error in of_writes)
    if not is_failed_write and not _FAILED.search(event.text):
        return []
    alone = Paste([event])
    if find_refusals(alone) or is_out_of_order(event.text):  # These have an answer of their own.
        return []

    mentions = find_mentions(alone, ids=ids)
    has_producer_error = any(error.family == PRODUCERS for error in errors)
    is_of_producer = has_producer_error or _PRODUCER_LOG.search(event.text)
    has_record = any(place.offset is not None for place in mentions.places)
    if has_record and not errors and not is_of_producer:  # Such a ticket asks about that record.
        return []
    if named := _list_writers(event, mentions, ids):
        return named
    if is_of_producer or (owners and of_writes and not _CONSUMER_LOG.search(event.text)):
        return list(owners) if len(owners) == 1 else [None]
    return []


def _list_writers(event: LogEvent, mentions: Mentions, ids: Collection[str]) -> list[Writer | None]:
    """Keeps the epoch of a writer only if it must be that of the failure."""
    named = mentions.transactional_ids or mentions.producers
    if not named and not _CONSUMER_LOG.search(event.text):
        named = [
            Writer(word) for word in mentions.words if word in ids and word not in mentions.groups
        ]
    by_epoch: dict[Writer, dict[int, Writer]] = {writer.owner: {} for writer in named}
    if not _FIRST_EPOCH.search(event.text):
        for writer in named:
            if writer.producer_epoch is not None:
                by_epoch[writer.owner][writer.producer_epoch] = writer
    return [
        next(iter(exact.values())) if len(exact) == 1 else owner
        for owner, exact in by_epoch.items()
    ]
