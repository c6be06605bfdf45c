"""Finds the offsets that a producer was told in a pasted text, and notices one that it was told several times."""

import re
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from pipeline.answers.answer import Fact, Word
from pipeline.answers.paste.events import LogEvent, Paste
from pipeline.answers.texts.mentions import MentionedPlace
from pipeline.model.text import format_count
from pipeline.report.words import join_some

# The fields of KafkaJS, as `read_paste` writes them. In its debug log, the topic is an event of its own.
_RESULT_TOPIC = re.compile(r'\btopicName="([\w.-]{1,249})"', re.ASCII)
_RESULT = re.compile(r'\bpartition="(\d{1,9})" errorCode="0" baseOffset="(\d{1,18})"', re.ASCII)
_METADATA_ENTRY = re.compile(r'(?:topic|partition)ErrorCode="0"')

# `delivered topic=orders partition=0 offset=12`, as an application's callback logs it
_DELIVERY = re.compile(
    r"(?i)\bdelivered\b.{0,40}?\btopic=([\w.-]{1,249}),? partition=(\d{1,9}),? offset=(\d{1,18})\b",
    re.ASCII,
)


class Acknowledgements(NamedTuple):
    """The offsets that a text reports for sends.

    Attributes:
        results: Those of KafkaJS, one for each batch that it sent.
        deliveries: Those of a callback. An application may log one send several times.
    """

    results: Sequence[MentionedPlace]
    deliveries: Sequence[MentionedPlace]

    @property
    def repeated(self) -> dict[MentionedPlace, int]:
        return {place: count for place, count in Counter(self.results).items() if count > 1}


def find_acknowledgements(paste: Paste) -> Acknowledgements:
    """An application may print the results that the debug log has too. Then only the debug log counts."""
    printed = []
    logged = []
    topic = None
    for event in sorted(paste.events, key=lambda event: abs(event.sequence)):
        named = _RESULT_TOPIC.search(event.text)
        result = _RESULT.search(event.text)
        if named and result:
            printed.append(MentionedPlace(named[1], int(result[1]), int(result[2])))
        elif named:
            topic = named[1]
        elif result and topic:
            logged.append(MentionedPlace(topic, int(result[1]), int(result[2])))
    deliveries = [
        MentionedPlace(name, int(partition), int(offset))
        for name, partition, offset in _DELIVERY.findall(paste.text)
    ]
    return Acknowledgements(logged or printed, deliveries)


def remove_responses(paste: Paste) -> Paste:
    """Drops the results of KafkaJS, and its metadata, which may list all topics of the cluster."""

    def is_response(event: LogEvent) -> bool:
        is_record = len(event.lines) == 1
        return is_record and bool(_METADATA_ENTRY.match(event.text) or _RESULT.search(event.text))

    return replace(paste, events=[event for event in paste.events if not is_response(event)])


def describe_repeats(acknowledgements: Acknowledgements) -> Iterator[Fact]:
    """A broker answers a batch that it takes for a retry with the offset of the stored one."""
    if repeated := acknowledgements.repeated:
        surplus = sum(repeated.values()) - len(repeated)
        places = join_some(
            [f"{place} ({format_count(count, 'time')})" for place, count in repeated.items()]
        )
        text = (
            f"The text acknowledges the same offset several times: {places}. An offset holds only one record. "
            f"So {format_count(surplus, 'send')} did not reach the log, unless these lines repeat one send. A broker "
            "answers like this if a client gives several batches the same sequence numbers."
        )
        yield Fact(Word.WARNING, text, "same_offset")


def widen_acknowledged(
    places: Sequence[MentionedPlace],
    acknowledgements: Acknowledgements,
    troubled: Collection[MentionedPlace],
) -> list[MentionedPlace]:
    """Asks for a troubled partition instead of its acknowledged offsets, which may hold the records of other sends."""
    acknowledged = {*acknowledgements.results, *acknowledgements.deliveries}
    return [
        place.drop_offset() if place in acknowledged and place.drop_offset() in troubled else place
        for place in (*places, *acknowledgements.results)
    ]
