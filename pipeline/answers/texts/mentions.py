"""Finds partitions, offsets and ids in pasted text: logs of clients and brokers, and the tables of Kafka's tools."""

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field, replace
from itertools import zip_longest
from typing import NamedTuple

from pipeline.answers.paste.characters import clean_text
from pipeline.answers.paste.events import Paste, list_words
from pipeline.answers.texts.labelled_names import GROUP, TRANSACTIONAL_ID, find_names, list_readings
from pipeline.answers.texts.tool_tables import Cells
from schemas.codes import OFFSETS_TOPIC, TXN_TOPIC

MAX_DIRECTORIES = 10

# `eu.orders-3`
_PARTITION = r"(?<![\w.-])([\w.-]{1,249})-(\d{1,9})(?![\w-]|\.\w)"

# `1200`, `1,200` or `1.200`. It never matches only a part of a number.
_NUMBER = r"(\d{1,3}(?:[,._'\u00a0\u2009\u202f]\d{3}){1,5}|\d{1,18})\b(?![,.']\d| \d{3}\b)"

# `@`, ` at offset ` or `, offset=`
_AT_OFFSET = r"(?: ?@ ?|[,:]? (?i:(?:at )?offset)[ =:]{1,3})"

# `orders-3`, `orders-3@1200` or `orders-3 at offset 1,200`
_PLACE = re.compile(rf"{_PARTITION}(?:{_AT_OFFSET}{_NUMBER})?", re.ASCII)

# `orders [3] at offset 12`, as librdkafka and kcat write it
_BRACKETED_PARTITION = re.compile(rf"(?<=\w) ?\[(\d{{1,9}})\](?={_AT_OFFSET}-?\d)", re.ASCII)

# `[lines|task-1]` or `WorkerSourceTask{id=lines-1}`
_CONNECT_TASK = re.compile(r"\[([^\[\]|]+)\|task(-\d+)[\]|]|SourceTask\{id=([^{}]+)\}")

# `partition orders-3` or `offset 12 in orders-3`
_NAMED_PARTITION = re.compile(
    rf"(?i:partitions?|record\(s\) for|offset [\d,._]{{1,23}} (?:in|of))[ =:\['\"]{{1,3}}{_PARTITION}",
    re.ASCII,
)

# `topic = orders, partition = 3`
_TOPIC_AND_PARTITION = re.compile(
    r"(?i)\btopic[ =:'\"]{1,4}([\w.-]{1,249})[ ,'\"-]{1,4}partition[ =:\"]{1,3}(\d{1,9})\b",
    re.ASCII,
)

# `partition 3 of topic orders` or `partition 3 in orders`
_PARTITION_OF_TOPIC = re.compile(
    r"(?i)\bpartition (\d{1,9}),? (?:of|in|on|for) (topic )?['\"]?([\w.-]{0,248}\w)", re.ASCII
)

# `orders/3`, `orders [3]` or `orders partition 3`. Much else looks like this, so the run must have the partition.
_LOOSE_PARTITION = re.compile(
    r"(?<![\w.-])([\w.-]{1,249})(?:[-/:]| ?\[|,? (?i:partition)[ =:]{1,3})(\d{1,9})(?![\w-]|\.\w)",
    re.ASCII,
)

# `offset is 12`, `offsets 12, 13 and 20` or `record #12`
_OFFSETS = re.compile(
    rf"(?i)(?:offsets?(?: is| was| number)?[ =:\"'#]{{1,4}}|\brecord #?|(?<=\d) ?@ ?(?!\d\d?:\d\d:)){_NUMBER}"
    rf"(?:(?:, |,? and | or | to | ?- ?|\.\.){_NUMBER}(?! ?(?:records?|messages?|times|ms)\b))*",
    re.ASCII,
)

# `offset 12 for partition orders-3`
_OFFSET_OF = re.compile(rf"(?i)offset {_NUMBER} (?:in|of|for partition) {_PARTITION}", re.ASCII)

# `orders-3:12` or `orders-3#12`, unless the number is a time in ms
_TERSE_PLACE = re.compile(rf"{_PARTITION}[:#/]{_NUMBER}(?! ?ms\b)", re.ASCII)

# `records for spark-executor-a orders-3 12 after polling`, in which Spark labels neither partition nor offset
_SPARK_PLACE = re.compile(
    r"(records? for \S+) ([\w.-]{1,249})[- ](\d{1,9}) "
    r"(?:even after seeking to offset (\d+)(?: got offset \d+)?|(\d+)(?= after polling))"
)

# `offset 12k` or `offset 1,20`. It also matches what cannot be read as a number.
_ANY_OFFSET = re.compile(r"(?i)offsets?(?!#\d+L\b)[ =:\"'#]{1,4}(\d(?:[\w,.']| (?=\d{3}\b)){0,30})")
"""It leaves out `offset#11L`, which is a column in a plan of Spark."""

# `12 to 20`, `12-20` or `12..20`
_RANGE = re.compile(r"(\d{1,18})(?: to | ?- ?|\.\.)(\d{1,18})\b", re.ASCII)

# `producerId=7`, `ProducerId set to 7` or `PID{Id:7,Epoch:2}`
_PRODUCER = re.compile(
    r"(?i)\b(?:producer(?:[ _-]?id)?(?: set to)?|PID\{Id)[ =:\"]{1,4}(\d{1,18})\b", re.ASCII
)

# `producerEpoch=2` or `Epoch of producer 7 at offset 12 in orders-3 is 2`.
# It leaves out other epochs, such as that in LeaderAndEpoch{leader=Optional[1], epoch=5}.
_EPOCH = re.compile(
    r"(?i)(?<!leader[ .-])(?<!coordinator )(?<!member )(?<!group )(?<!seen )(?<!current )(?<!\], )(?<!empty, )"
    r"\b(?:producer_?)?epoch(?:(?: of producer \d+)? at offset \d+ in \S+)?(?: is| was)?[ =:\"]{1,4}(\d{1,5})\b",
    re.ASCII,
)

# `producer ID and epoch 7/2`, `pid/epoch=7:2` or `(producerId, epoch) = (7, 2)`
_ID_AND_EPOCH = re.compile(
    r"(?i)\b(?:producer(?:[ _-]?id)?|pid) ?(?:and|[/,:&]) ?(?:producer[ _-]?)?epoch\)?(?: is| was| are| of)?"
    r"[ =:\"(]{1,4}(\d{1,18})(?: ?[/,:] ?| and )(\d{1,5})\b",
    re.ASCII,
)

# `pay-<UUID>-thread-0#producer-1`. Without the UUID, another application's client id could begin in the same way.
_CLIENT_ID_START = re.compile(
    r"(?<![\w.-])([\w.-]{0,200}?[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12})[\w.-]{0,200}#producer-\d",
    re.ASCII,
)

# `Out of order sequence number for producer 7 at offset 12`
_PRODUCER_REFUSED = re.compile(r"(?i)producer(?:(?:Id)? \d+|'s epoch) at offset")

# `ERROR`, `ProducerFencedException` or `Fetch position 12 is out of range`
_FAILURE = re.compile(r"ERROR|FATAL|Exception|is out of range")

# `pay-1 epoch 2`, `producer 7` or `pay-1 producer 7 epoch 2`
_WRITER = re.compile(r"(?:(.+?) )??(?:producer (\d{1,18}) ?)?(?:epoch (\d{1,5}))?", re.ASCII)

_PLACE_WORDS = ("offset", "partition", "record", "@")
_WRITER_WORDS = ("transaction", "producer", "epoch", "pid{")
"""The patterns are slow, so they are tried only on lines that have one of their words."""

# `[2026-01-31 09:15:00,123]`
_LEADING_TIME = re.compile(r"^\[?[\d/-]{8,10}[T ][\d:.,]{8,}\]?")


class Writer(NamedTuple):
    """A transactional id or a producer id, narrowed by whatever else was named."""

    transactional_id: str | None
    producer_id: int | None = None
    producer_epoch: int | None = None

    def __str__(self) -> str:
        parts = zip(("", "producer ", "epoch "), self)
        return " ".join(f"{word}{value}" for word, value in parts if value is not None)

    @property
    def owner(self) -> Writer:
        """The transactional id alone, or else the producer id alone."""
        return (
            Writer(self.transactional_id)
            if self.transactional_id
            else Writer(None, self.producer_id)
        )


def parse_writer(text: str) -> Writer:
    """Reads `ID`, `ID epoch 3`, `producer 7 epoch 3` or `ID producer 7 epoch 3`."""
    match = _WRITER.fullmatch(text)
    if match is None or not (match[1] or match[2]):
        return Writer(text)
    return Writer(
        match[1], *(None if number is None else int(number) for number in match.group(2, 3))
    )


@dataclass(frozen=True)
class MentionedPlace:
    """A partition, or an offset in it."""

    topic: str
    partition: int
    offset: int | None = None

    def __str__(self) -> str:
        name = f"{self.topic}-{self.partition}"
        return name if self.offset is None else f"{name}@{self.offset}"

    def drop_offset(self) -> MentionedPlace:
        return MentionedPlace(self.topic, self.partition)


def list_partitions(places: Iterable[MentionedPlace]) -> list[MentionedPlace]:
    """Returns the partitions of some places, each once."""
    return list(dict.fromkeys(place.drop_offset() for place in places))


def _normalise(line: str) -> str:
    line = _SPARK_PLACE.sub(r"partition \2-\3 offset \4\5", line)
    return _BRACKETED_PARTITION.sub(r"-\1", line)


def _parse_offset(number: str) -> int:
    return int(re.sub(r"\D", "", number))


def parse_place(text: str) -> MentionedPlace | None:
    """Reads `orders-3`, `orders-3@1200`, `orders-3 offset 1,200` or `orders [3] at offset 1200`."""
    match = _PLACE.fullmatch(_normalise(re.sub(r"[ \t]+", " ", clean_text(text))))
    if match is None:
        return None
    return MentionedPlace(match[1], int(match[2]), _parse_offset(match[3]) if match[3] else None)


@dataclass
class Mentions:
    """What a text names, in its order.

    Attributes:
        places: Partitions, with an offset where the text shows which partition an offset belongs to.
        transactional_ids: Values that the text calls transactional ids, with their producer id and epoch.
        groups: Values that it calls groups.
        producers: Producer ids of lines that name no record and no transactional id.
        connect_tasks: Tasks of Kafka Connect, as `CONNECTOR-NUMBER`.
        failed: The places, tasks and transactional ids that are in a line with an error.
        words: All its words. Some of them may be names that occur in the tables.
        unused: Offsets and epochs that could not be read, or not be assigned to anything.
        rows: The rows of tables of Kafka's tools.
    """

    places: list[MentionedPlace] = field(default_factory=list)
    transactional_ids: list[Writer] = field(default_factory=list)
    groups: list[str] = field(default_factory=list)
    producers: list[Writer] = field(default_factory=list)
    connect_tasks: list[str] = field(default_factory=list)
    failed: set[MentionedPlace | Writer | str] = field(default_factory=set)
    words: list[str] = field(default_factory=list)
    unused: list[str] = field(default_factory=list)
    rows: list[Cells] = field(default_factory=list)

    @property
    def failed_subjects(self) -> set[str]:
        """`failed` in the form of `list_subjects`."""
        return set(map(str, self.failed))

    def list_subjects(self) -> list[str]:
        """Returns all that the text clearly names as questions to `show`, beginning with what its errors name.

        `show` answers each meaning of a name, so a group and an id of the same name are one question.
        """
        named = (*self.places, *self.transactional_ids, *self.groups, *self.producers)
        failed = self.failed_subjects
        return sorted(dict.fromkeys(map(str, named)), key=lambda subject: subject not in failed)

    def advise_copy(self, answered: Collection[str] = ()) -> str:
        """Names the directories that hold the missing answers. The text is empty if none is missing."""
        missing = set(self.list_subjects()).difference(answered)
        if not missing:
            return ""
        partitions = list_partitions(place for place in self.places if str(place) in missing)
        names = (
            list(map(str, partitions[:MAX_DIRECTORIES]))
            if self.places
            else ["the partitions that the client uses"]
        )
        if partitions[MAX_DIRECTORIES:]:
            names.append(f"{len(partitions) - MAX_DIRECTORIES:,} more that the text names")
        if missing.intersection(self.groups):
            names.append(f"{OFFSETS_TOPIC}-*")
        names.append(f"then {TXN_TOPIC}-*" if names else f"{TXN_TOPIC}-*")
        return f"Copy these directories from the brokers' log.dirs: {', '.join(names)}."


def find_mentions(
    paste: Paste,
    partitions: Collection[str] = (),
    ids: Collection[str] = (),
    groups: Collection[str] = (),
) -> Mentions:
    """The partitions and transactional ids of a run are recognised without a label too."""
    mentions = Mentions(words=paste.words, rows=list(paste.rows))
    mentions.producers = [
        Writer(None, int(number)) for line in paste.dump_lines for number in _PRODUCER.findall(line)
    ]
    lines = _list_lines(paste)
    topics = {name.rpartition("-")[0].lower() for name in partitions}
    words = {word.lower() for word in paste.words}
    place_words = [*_PLACE_WORDS, *topics & (words | {word.rpartition("-")[0] for word in words})]
    offsets: list[int] = []
    epochs: list[int] = []
    for line in lines:
        lower = line.lower()
        places: list[MentionedPlace] = []
        writers: list[Writer] = []
        if any(word in lower for word in place_words):
            places, loose_offsets = _find_places(_normalise(line), partitions, mentions.unused)
            offsets += loose_offsets
        if any(word in lower for word in _WRITER_WORDS):
            writers, loose_epochs = _find_writers(line, ids)
            epochs += loose_epochs
        mentions.groups += find_names(GROUP, line, groups)
        _add_line(mentions, line, places, writers)
    if not mentions.places:  # A form has topic and partition on lines of their own.
        mentions.places = [
            MentionedPlace(topic, int(number))
            for topic, number in _TOPIC_AND_PARTITION.findall(" ".join(lines))
        ]
    if epochs and not mentions.transactional_ids:
        mentions.transactional_ids = [Writer(word) for word in mentions.words if word in ids]
    _assign_loose(mentions, offsets, epochs)
    mentions.places += [
        MentionedPlace(batch.topic, batch.partition, batch.first_offset) for batch in paste.batches
    ]
    return mentions


def list_possible_ids(paste: Paste) -> set[str]:
    """Returns the texts that `find_mentions` may look up in its `ids`."""
    readings = {
        name for line in _list_lines(paste) for name in list_readings(TRANSACTIONAL_ID, line)
    }
    return readings.union(paste.words, _CLIENT_ID_START.findall(paste.text))


def remove_time(line: str) -> str:
    return _LEADING_TIME.sub("", line)


def _list_lines(paste: Paste) -> list[str]:
    """Leaves out the lines that differ from an earlier one only in their time."""
    lines = dict.fromkeys(map(remove_time, paste.lines))
    return [*map(_label_cells, paste.rows), *lines]


def _label_cells(row: Cells) -> str:
    """Writes a row as a log would. After a decision, its epoch may be that of the next transaction."""
    names = ["topic", "partition", "offset", "transactionalId", "groupId", "partitions"]
    if row.get("state", "Ongoing") == "Ongoing" and "topic" not in row:
        names += ["producerId", "epoch"]
    elif "transactionalId" not in row:
        names.append("producerId")
    return " ".join(f'{name}="{row[name]}"' for name in names if name in row)


def _add_line(
    mentions: Mentions, line: str, places: list[MentionedPlace], writers: list[Writer]
) -> None:
    ids = [writer for writer in writers if writer.transactional_id]
    tasks = ["".join(parts) for parts in _CONNECT_TASK.findall(line)]
    if _FAILURE.search(line):
        mentions.failed.update(places, ids, tasks)
    mentions.connect_tasks += tasks
    mentions.places += places
    mentions.transactional_ids += ids
    has_record = any(place.offset is not None for place in places)
    mentions.producers += [
        writer
        for writer in writers
        if not writer.transactional_id and (writer.producer_epoch is not None or not has_record)
    ]


def _find_partitions(line: str, partition_names: Collection[str]) -> list[MentionedPlace]:
    partitions = _NAMED_PARTITION.findall(line) + _TOPIC_AND_PARTITION.findall(line)
    loose = _LOOSE_PARTITION.findall(line) if partition_names else []
    for number, label, topic in _PARTITION_OF_TOPIC.findall(line):
        (partitions if label else loose).append((topic, number))
    partitions += [
        (topic, number) for topic, number in loose if f"{topic}-{number}" in partition_names
    ]
    return [MentionedPlace(topic, int(number)) for topic, number in partitions]


def _find_offsets(line: str, unused: list[str]) -> list[int]:
    """Returns the offsets that a line lists. Adds to `unused` those that it only implies or writes in another form."""
    offsets = []
    for match in _OFFSETS.finditer(line):
        offsets += [_parse_offset(number) for number in re.findall(_NUMBER, match[0], re.ASCII)]
        unused += [
            f"the offsets between {first} and {last}"
            for first, last in _RANGE.findall(match[0])
            if int(last) > int(first) + 1
        ]
    unused += [
        f"offset {match[1]}"
        for match in _ANY_OFFSET.finditer(line)
        if not _OFFSETS.match(line, match.start())
    ]
    return offsets


def _find_placed_offsets(line: str, partition_names: Collection[str]) -> list[MentionedPlace]:
    """Returns the offsets that a line writes together with their partition."""
    places = [(topic, number, offset) for topic, number, offset in _PLACE.findall(line) if offset]
    places += [(topic, number, offset) for offset, topic, number in _OFFSET_OF.findall(line)]
    places += [
        (topic, number, offset)
        for topic, number, offset in _TERSE_PLACE.findall(line)
        if f"{topic}-{number}" in partition_names
    ]
    return [
        MentionedPlace(topic, int(number), _parse_offset(offset))
        for topic, number, offset in places
    ]


def _find_places(
    line: str, known: Collection[str], unused: list[str]
) -> tuple[list[MentionedPlace], list[int]]:
    """Returns the places of a line, and its offsets without a partition. Adds to `unused` what it cannot use."""
    offsets = _find_offsets(line, unused)
    records = _find_placed_offsets(line, known)
    partitions = list_partitions([*records, *_find_partitions(line, known)])
    if _PRODUCER_REFUSED.search(line):
        if "(current end sequence number)" not in line:  # `refusals` uses that offset.
            unused += [f"offset {offset} (a refused batch would have had it)" for offset in offsets]
        return partitions, []
    if len(partitions) == 1:
        records += [replace(partitions[0], offset=offset) for offset in offsets]
    used_partitions = set(list_partitions(records))
    used_offsets = {record.offset for record in records}
    places = records + [partition for partition in partitions if partition not in used_partitions]
    return places, [offset for offset in offsets if offset not in used_offsets]


def _find_writers(line: str, known: Collection[str]) -> tuple[list[Writer], list[int]]:
    """Returns the writers of a line, and its epochs without a writer."""
    ids = find_names(TRANSACTIONAL_ID, line, known)
    if not ids:
        ids = [name for name in _CLIENT_ID_START.findall(line) if name in known]
    labelled = _ID_AND_EPOCH.sub(r"producer \1 epoch \2", line)
    producers, epochs = (
        list(map(int, pattern.findall(labelled))) for pattern in (_PRODUCER, _EPOCH)
    )
    if epochs and not ids:
        ids = [word for word in list_words(line) if word in known]
    if not ids and not producers:
        return [], epochs
    is_one_writer = len(set(ids)) <= 1 and len(set(producers)) <= 1
    if is_one_writer:
        writer = Writer(next(iter(ids), None), next(iter(producers), None))
        with_epochs = [writer._replace(producer_epoch=epoch) for epoch in epochs]
        if "ProducerId set to" in line and ids:  # This epoch is only the first of the producer.
            return [Writer(ids[0]), *with_epochs], []
        return with_epochs or [writer], []
    are_equally_many = len({len(ids), len(producers), len(epochs)} - {0}) == 1
    if are_equally_many:
        return [Writer(*values) for values in zip_longest(ids, producers, epochs)], []
    return [*map(Writer, ids), *(Writer(None, number) for number in producers)], epochs


def _assign_loose(mentions: Mentions, offsets: list[int], epochs: list[int]) -> None:
    """Gives offsets and epochs of other lines to the only partition or writer of the text."""
    partitions = list_partitions(mentions.places)
    if offsets and len(partitions) == 1:
        mentions.places[:0] = [replace(partitions[0], offset=offset) for offset in offsets]
    else:
        mentions.unused += [f"offset {offset}" for offset in offsets]
    writers = mentions.transactional_ids or mentions.producers
    if epochs and len(set(writers)) == 1 and writers[0].producer_epoch is None:
        writers[:] = [writers[0]._replace(producer_epoch=epoch) for epoch in epochs]
    else:
        mentions.unused += [f"epoch {epoch}" for epoch in epochs]
