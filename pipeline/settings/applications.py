"""The setting `applications`: what an application has to deliver for each input record, and where."""

import hashlib
import json
import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from itertools import chain
from typing import Annotated, Any, Literal, NamedTuple, Self

from pydantic import (
    AfterValidator,
    BeforeValidator,
    FailFast,
    Field,
    PlainSerializer,
    PlainValidator,
    SerializerFunctionWrapHandler,
    TypeAdapter,
    ValidationInfo,
    field_validator,
    model_serializer,
    model_validator,
)

from pipeline.settings.locations import (
    FolderLocation,
    Location,
    SqlCondition,
    SqlQuery,
    TableLocation,
    hide_refused,
)
from pipeline.settings.record_rules import default_to, read_identity
from pipeline.settings.sends import SendSource
from pipeline.settings.validation import WithoutBlanks
from pipeline.settings.values import ANY_CASE, AS_LIST, MAX_SPAN_MS, Milliseconds, Text, Whole
from pipeline.settings.yaml_file import YamlFile
from schemas.codes import INTERNAL_TOPICS

_MAX_OUTPUTS = 1_000_000
"""With this limit, no product with a number of records overflows."""
_MAX_FIELDS = 32
"""Each field of `same` adds to the plan of the comparison."""
_NOT_COMPARED = {"max_delay", "max_pause", "delivery", "deletes", "same"}
"""The settings that can change without a new start of a pipeline's nights."""
_OF_ONE_SOURCE = {"table", "query", "file", "before"}
"""The same for the settings of `sent`. A producer may write a new file each day."""
_ADDITIONS = ("dead_letters", "starts", "version")
"""These can be added without a new start, but not changed or removed."""
_BEFORE_ADDITION = " +"
_COMPARISON = re.compile(r"[0-9a-f]{16}(?P<promise>[a-z_]*)(?:(?: \+|; )[0-9a-f]{16})*")
"""What is stored of the pipelines of one application: hashes, and the suffix of `format_declaration`."""
_OF_PRODUCER = {
    *("producer", "sent", "outputs", "by", "max_delay", "max_pause", "delivery", "tombstones"),
    *("deduplicates", "starts", "outputs_per_input", "same"),
}
"""The settings that a producer can have. Stored settings always have the last one."""
PLACEHOLDERS = {
    "table": "<table>",
    "outputs_per_input": "<number>",
    "by": "<event-id>",
}
"""What `init` prints for the settings that the logs do not show."""


class OutputsPerInput(WithoutBlanks):
    """How many output records each input record gives. A single number sets both limits.

    Attributes:
        min: the lowest number; 0 for a filter.
        max: the highest number. None: no limit, as for an application that also writes by a timer.
    """

    min: Whole = Field(default=0, ge=0, le=_MAX_OUTPUTS)
    max: Whole | None = Field(default=None, ge=0, le=_MAX_OUTPUTS)

    @model_validator(mode="after")
    def _check_limits(self) -> Self:
        if self.max is None and not self.min:
            raise ValueError(
                "these limits would accept any number of records. Set max, or set min above 0."
            )
        if self.max is not None and self.min > self.max:
            raise ValueError("min is greater than max")
        return self

    def __str__(self) -> str:
        if self.max is None:
            return f"at least {self.min:,}"
        return f"exactly {self.min:,}" if self.min == self.max else f"{self.min:,} to {self.max:,}"


def _read_limits(value: Any) -> Any:
    if isinstance(value, dict | OutputsPerInput):
        return value
    if not re.fullmatch(r"[0-9]{1,6}", str(value).strip()):
        raise ValueError(
            f"a whole number or limits such as {{min: 0, max: 1}} are expected, not {value!r}"
        )
    return {"min": value, "max": value}


def _check_topics(topics: tuple[str, ...]) -> tuple[str, ...]:
    if not topics:
        raise ValueError("name at least one topic")
    for topic in topics:
        if not re.fullmatch(r"[A-Za-z0-9._-]{1,249}", topic):
            raise ValueError(f"the full name of a topic is expected, not {topic!r}")
        if topic in INTERNAL_TOPICS:
            raise ValueError(
                f"{topic} is an internal topic of Kafka. Name a topic of the application."
            )
    return topics


Topics = Annotated[tuple[str, ...], AS_LIST, AfterValidator(_check_topics)]


class TableOutput(WithoutBlanks):
    """A table that an application writes.

    Attributes:
        table: the path of a Delta table, which contains a `/`, or the name of a table or view in Spark's catalog. The
            Python API also takes a DataFrame.
        query: instead of `table`, a `SELECT` statement in Spark SQL. The output holds only a hash of it.
        key: the column with the key of the input record. Only `upserts` without `by` needs it.
        topic: the column with the topic of the input record. You can leave it out if there is only one input topic.
        partition: the column with its partition.
        offset: the column with its offset. A table without these columns is compared with `by`.
    """

    table: TableLocation | None = default_to(None)
    query: SqlQuery | None = default_to(None)
    key: Text | None = default_to(None)
    topic: Text | None = None
    partition: Text | None = None
    offset: Text | None = None

    @model_validator(mode="after")
    def _check_columns(self) -> Self:
        if self.table and self.query:
            raise ValueError("set either table or query, but not both")
        if not (self.table or self.query):
            raise ValueError("the setting table or query is missing")
        if (self.partition is None) != (self.offset is None) or (self.topic and not self.offset):
            raise ValueError("name the columns for both partition and offset")
        for setting in ("topic", "partition", "offset"):
            if self.key and self.key.lower() == (getattr(self, setting) or "").lower():
                raise ValueError(
                    f"key and {setting} name the same column. key must name the column with the Kafka key"
                )
        return self

    @property
    def location(self) -> Location:
        location = self.table or self.query
        assert location is not None
        return location

    def redact(self, make_pseudonym: Callable[[str], str]) -> TableOutput:
        table = self.table and self.table.redact(make_pseudonym)
        query = self.query and replace(self.query, is_private=True)
        return self.model_copy(update={"table": table, "query": query})


_ONE_TO_ONE = OutputsPerInput(min=1, max=1)
_TABLES = TypeAdapter(tuple[TableOutput, ...])
_TOPICS: TypeAdapter[tuple[str, ...]] = TypeAdapter(Topics)


def _read_outputs(value: Any) -> Any:
    if isinstance(value, dict | TableOutput):
        return TableOutput.model_validate(value)
    items = value if isinstance(value, list | tuple) else ()
    if not any(isinstance(item, dict | TableOutput) for item in items):
        return _TOPICS.validate_python(value)
    if any(isinstance(item, str) or (isinstance(item, dict) and "by" in item) for item in items):
        raise ValueError(
            "a list holds either names of topics or tables, and they share one by. Name a dead-letter topic in "
            "dead_letters. Otherwise declare the application once for each output, and say with where "
            "which records go there."
        )
    return _TABLES.validate_python(value)


def _list_tables(outputs: object) -> tuple[TableOutput, ...]:
    items = outputs if isinstance(outputs, tuple) else (outputs,)
    return tuple(item for item in items if isinstance(item, TableOutput))


class EventId(NamedTuple):
    """What identifies an event on each side, with commas between the parts. Those of a table are columns."""

    input: str
    output: str


def _read_event_id(value: Any, *, is_table: bool) -> EventId:
    sides = value if isinstance(value, dict) else {"input": value}
    sides = {{"from": "input", "to": "output"}.get(key, key): by for key, by in sides.items()}
    if not {"input"} <= sides.keys() <= {"input", "output"}:
        raise ValueError("write one id for both sides, or {input: PART, output: PART}")
    source = read_identity(sides["input"])
    target = sides.get("output")
    if not is_table:
        target = source if target is None else read_identity(target)
    elif target is None:
        target = ",".join(part.partition(".")[2] or part for part in source.split(","))
    else:
        target = ",".join(TypeAdapter(Annotated[list[Text], AS_LIST]).validate_python(target))
    if source.count(",") != target.count(","):
        raise ValueError("the input and the output need the same number of parts")
    return EventId(source, target)


def _read_send_id(value: Any) -> EventId:
    """For a producer, it is the input that has columns. So `value.id` alone also names the column `id`."""
    if not isinstance(value, dict):
        record, columns = _read_event_id(value, is_table=True)
    elif value.keys() == {"input", "output"}:
        sides = {"input": value["output"], "output": value["input"]}
        record, columns = _read_event_id(sides, is_table=True)
    else:
        raise ValueError(
            "write {input: COLUMN, output: PART}, for example {input: id, output: value.id}"
        )
    if "record" in record.split(","):
        raise ValueError("name the key, a field or a header instead of the whole record")
    return EventId(columns, record)


def _read_by(value: Any, info: ValidationInfo) -> EventId:
    if info.data.get("producer"):
        return _read_send_id(value)
    return _read_event_id(value, is_table=bool(_list_tables(info.data.get("outputs"))))


EventIds = Annotated[
    EventId,
    PlainValidator(_read_by),
    PlainSerializer(lambda by: by._asdict()),
]


def _check_fields(fields: tuple[EventId, ...]) -> tuple[EventId, ...]:
    """Gives each part its own entry."""
    parts = (zip(own.input.split(","), own.output.split(","), strict=True) for own in fields)
    single = tuple(dict.fromkeys(map(EventId._make, chain.from_iterable(parts))))
    if len(single) > _MAX_FIELDS:
        raise ValueError(f"name at most {_MAX_FIELDS} fields, or the object that holds them")
    return single


class CountedApplication(NamedTuple):
    """A declaration that is checked by the counts of its transactions."""

    group: str
    outputs: tuple[str, ...]
    outputs_per_input: OutputsPerInput


class DeclaredApplication(WithoutBlanks):
    """A [declared application](../guides/declared-applications.md). Its records are counted, or compared one by one.

    Attributes:
        group: the full name of its consumer group. The group must read every record, and its commits are its
            position. An entry with only this key declares nothing else.
        checkpoint: instead of `group`, the `checkpointLocation` of a Spark job.
        producer: instead of `group`, a name for a [producer](../guides/producers.md), whose input is its sends.
        sent: for a producer, its own record of what it has sent.
        inputs: the topics whose records must arrive. By default, these are all that it reads, except for its outputs
            and the repartition topics of Kafka Streams.
        outputs: the topics or the tables that it writes. Their records or rows are added up.
            Without them, only its reading is checked.
        by: what identifies an event, as in the record rules. If the two sides differ, write
            `{input: value.id, output: key}`. In a table, `value.id` stands for the column `id`, unless `output` names
            another column.
        same: the [fields that must be equal](pipelines.md#fields-that-must-be-equal) on both sides. Each is written
            like `by`.
        max_delay: how long an output may follow the commit of its input.
        max_pause: how long records may wait while the application makes no progress. By default, this is `max_delay`.
        delivery: with `at_least_once`, repeated records are only a note.
        tombstones: `ignore` if the application drops or adds tombstones on purpose. This needs `by` or `upserts`.
        where: the application drops the records for which this condition is not true. It is Spark SQL on the columns
            of Spark's Kafka source.
        deduplicates: the application writes an event only once, however often it reads it. This needs `by`.
        upserts: the table has one row for each key, that of its newest record, and none after a delete. The key is
            what `by` names, or else the Kafka key.
        version: with `upserts`, a whole number or a time of each record, and its column. It is written like `by`.
            Of several fields, the first that differs decides. See [Versions](pipeline-tables.md#versions).
        dead_letters: the topics that get the records which it cannot process.
        starts: with `earliest`, it began at the start of its input, so records before its first commit are checked too.
        deletes: with `allowed`, rows that a `DELETE` or a `MERGE` has removed from the table are only counted.
    """

    group: Text | None = default_to(None)
    checkpoint: FolderLocation | None = default_to(None)
    producer: Text | None = default_to(None)
    sent: SendSource | None = default_to(None)
    inputs: Topics = default_to(())
    outputs: Annotated[
        TableOutput | tuple[str, ...] | tuple[TableOutput, ...], BeforeValidator(_read_outputs)
    ] = default_to(())
    outputs_per_input: Annotated[OutputsPerInput, BeforeValidator(_read_limits)] = _ONE_TO_ONE
    by: EventIds | None = default_to(None)
    same: Annotated[tuple[EventIds, ...], AS_LIST, AfterValidator(_check_fields)] = default_to(())
    max_delay: Milliseconds = default_to(600_000, ge=0, le=MAX_SPAN_MS)
    max_pause: Annotated[Milliseconds, Field(ge=0, le=MAX_SPAN_MS)] | None = default_to(None)
    delivery: Annotated[Literal["exactly_once", "at_least_once"], ANY_CASE] = default_to(
        "exactly_once"
    )
    tombstones: Annotated[Literal["compare", "ignore"], ANY_CASE] = default_to("compare")
    where: SqlCondition | None = default_to(None)
    deduplicates: bool = default_to(False)
    upserts: bool = default_to(False)
    version: EventIds | None = default_to(None)
    dead_letters: Topics = default_to(())
    starts: Annotated[Literal["first_output", "earliest"], ANY_CASE] = default_to("first_output")
    deletes: Annotated[Literal["reported", "allowed"], ANY_CASE] = default_to("reported")

    @field_validator("outputs", "outputs_per_input", "by", "sent", mode="before")
    @classmethod
    def _refuse_placeholder(cls, value: Any) -> Any:
        for text in value.values() if isinstance(value, dict) else [value]:
            if isinstance(text, str) and text in PLACEHOLDERS.values():
                raise ValueError(
                    f"replace the placeholder {text} with the value for your application"
                )
        return value

    @field_validator("max_pause", mode="before")
    @classmethod
    def _require_unit(cls, value: Any) -> Any:
        """Nobody means less than a second. `max_delay` was released without this check, and gets a warning."""
        if isinstance(value, str) and re.fullmatch(r"[1-9][0-9]{0,2}", value):
            raise ValueError(f"add a unit, as in {value}ms, {value}s or {value}min")
        return value

    @model_validator(mode="before")
    @classmethod
    def _read_side(cls, values: Any) -> Any:
        """Accepts an output with its own `by`, as the record rules write it."""
        output = values.get("outputs") if isinstance(values, dict) else None
        if isinstance(output, list | tuple) and len(output) == 1:
            output = output[0]
        if not isinstance(output, dict):
            return values
        values = dict(values)
        output = dict(output)
        if "by" in output:
            if "by" not in values or isinstance(values["by"], dict):
                raise ValueError("name the id of each side once: by: {input: PART, output: PART}")
            values["by"] = {"input": values["by"], "output": output.pop("by")}
        return values | {"outputs": output["topic"] if output.keys() == {"topic"} else output}

    @model_validator(mode="before")
    @classmethod
    def _add_fixed_id(cls, values: Any) -> Any:
        """`kafka-verifiable-producer.sh` logs the whole value of each record."""
        sent = values.get("sent") if isinstance(values, dict) else None
        if not (isinstance(sent, dict) and sent.get("format")):
            return values
        fixed = {"input": "value", "output": "value"}
        if values.get("by", fixed) not in (fixed, "value"):
            raise ValueError("with this format the id is the whole value, so leave out by")
        return {**values, "by": "value"}

    def _check_producer(self) -> None:
        for name in ("producer", "sent", "outputs", "by"):
            if not getattr(self, name):
                raise ValueError(f"the setting {name} is missing")
        assert self.sent
        if others := self.model_fields_set - _OF_PRODUCER:
            hint = ". Select its rows with a query in sent" if "where" in others else ""
            raise ValueError(f"a producer cannot have the setting {min(others)}{hint}")
        if self.outputs_per_input != _ONE_TO_ONE:
            raise ValueError("each send is one record, so leave out outputs_per_input")
        if self.tables:
            raise ValueError("the outputs of a producer are topics. Name its table in sent")
        if self.sent.offset and self.output_topics[1:] and not self.sent.topic:
            raise ValueError(
                "with several outputs, an offset needs its topic. Name that column in sent"
            )

    @model_validator(mode="after")
    def _check_combination(self) -> Self:
        if self.producer or self.sent:
            self._check_producer()
        else:
            self._check_required()
            self._check_design()
            self._check_comparison()
        if self.same:
            self._check_same()
        return self

    def _check_same(self) -> None:
        if self.upserts:
            raise ValueError("same cannot be used with upserts")
        if not self.by:
            raise ValueError(
                "same needs by. For a table, name its id with by instead of its partition and offset"
            )
        if self.sent and self.sent.format:
            raise ValueError("with this format the whole value is compared, so leave out same")

    def _check_required(self) -> None:
        if self.group is None and self.checkpoint is None:
            raise ValueError("the setting group or checkpoint is missing, or else producer")
        if self.group and self.checkpoint:
            raise ValueError("set either group or checkpoint, but not both")
        has_ratio = "outputs_per_input" in self.model_fields_set
        if not self.outputs and (self.by or (self.group and has_ratio)):
            raise ValueError("the setting outputs is missing")
        if self.outputs and not (has_ratio or self.selects_records):
            raise ValueError("the setting outputs_per_input is missing")

    def _check_comparison(self) -> None:
        if not self.upserts and any(
            (table.offset is None) == (self.by is None) for table in self.tables
        ):
            raise ValueError(
                "for a table, either name its columns partition and offset, or set by, but not both"
            )
        if self.checkpoint and self.output_topics and not self.by:
            raise ValueError("set by, because no transaction links a Spark job's input and output")
        if self.tombstones == "ignore" and not (self.by or self.upserts):
            raise ValueError(
                "tombstones needs by or upserts. For a table with offsets, write where: value IS NOT NULL"
            )
        unused = self.model_fields_set & {"inputs", "max_delay", "max_pause", "delivery"}
        if unused and self.group and not self.is_compared:
            raise ValueError(
                f"{min(unused)} has an effect only with a record id (`by`) or an output table"
            )
        if both := set(self.inputs) & set(self.output_topics):
            raise ValueError(f"{min(both)} is both an input and an output")

    def _check_design(self) -> None:
        if self.upserts:
            self._check_upserts()
        elif any(table.key for table in self.tables):
            raise ValueError("the column key has an effect only with upserts: true")
        elif self.version:
            raise ValueError("version has an effect only with upserts: true")
        if (added := self.model_fields_set.intersection(_ADDITIONS)) and not self.is_compared:
            raise ValueError(f"{min(added)} needs by, or a table among the outputs")
        if both := set(self.dead_letters) & {*self.inputs, *self.output_topics}:
            raise ValueError(
                f"{min(both)} is in dead_letters, so leave it out of inputs and outputs"
            )
        if self.deduplicates and not self.by:
            raise ValueError(
                "deduplicates needs by, which says what makes two records the same event"
            )
        if self.where and not self.is_compared:
            raise ValueError("where needs by, or a table among the outputs")
        if self.deletes == "allowed" and not self.tables:
            raise ValueError("deletes needs a table among the outputs")

    def _check_upserts(self) -> None:
        if self.deduplicates:
            raise ValueError("with upserts each key has one row, so leave out deduplicates")
        if not self.tables or not (self.by or all(table.key for table in self.tables)):
            raise ValueError("upserts needs a table, and either by or the name of its column key")
        if any(table.offset for table in self.tables) and not self.has_offset_columns:
            raise ValueError("name the columns partition and offset for all tables, or for none")
        if any("record" in ids.input.split(",") for ids in (self.by, self.version) if ids):
            raise ValueError(
                "with upserts, name the key, a field or a header instead of the whole record"
            )
        if self.outputs_per_input != _ONE_TO_ONE:
            raise ValueError("with upserts each key has one row, so leave out outputs_per_input")

    @model_serializer(mode="wrap")
    def _leave_out_unused(self, serialize: SerializerFunctionWrapHandler) -> Any:
        """Stored settings are validated again, and a group without outputs cannot have `outputs_per_input`."""
        return {"group": self.group} if self.is_group_only else serialize(self)

    @property
    def is_group_only(self) -> bool:
        return self.group is not None and not self.outputs

    @property
    def name(self) -> str:
        """The `group_id` of its findings and rows."""
        return self.checkpoint.name if self.checkpoint else self.group or self.producer or ""

    @property
    def title(self) -> str:
        """Its kind and its name, as a sentence begins."""
        kind = "Group" if self.group else "Producer" if self.producer else "Spark job"
        return f"{kind} {self.name}"

    @property
    def field_names(self) -> list[str]:
        """How findings and tables name the fields of `same`."""
        names = []
        for given, delivered in self.same:
            record, column = (delivered, given) if self.producer else (given, delivered)
            has_one_name = column in (record, record.partition(".")[2])
            names.append(record if has_one_name else f"{given} ({delivered} in the output)")
        return names

    @property
    def tables(self) -> tuple[TableOutput, ...]:
        return _list_tables(self.outputs)

    @property
    def locations(self) -> list[Location]:
        """Its tables, or the source of its sends."""
        return [self.sent.location] if self.sent else [table.location for table in self.tables]

    @property
    def output_topics(self) -> tuple[str, ...]:
        outputs = self.outputs if isinstance(self.outputs, tuple) else ()
        return tuple(output for output in outputs if isinstance(output, str))

    @property
    def output_names(self) -> list[str]:
        return sorted([*self.output_topics, *(table.location.name for table in self.tables)])

    @property
    def output_name(self) -> str:
        return ", ".join(self.output_names)

    @property
    def key(self) -> tuple[str, str]:
        """The `group_id` and `output` of its rows."""
        return self.name, self.output_name

    @property
    def pause_limit_ms(self) -> int:
        return self.max_delay if self.max_pause is None else self.max_pause

    @property
    def passes_on_repeats(self) -> bool:
        """Whether the audit can see that a repeat in its input gets a second output."""
        return self.compares_ids and not self.deduplicates

    def may_repeat_into(self, topics: Iterable[str | None]) -> bool:
        """Whether the readers of some topics wait for its repeats. Producers are compared first in any case."""
        may_repeat = self.producer is not None or self.delivery == "at_least_once"
        return may_repeat and not set(self.output_topics).isdisjoint(topics)

    def is_only_writer(self, declared: Iterable[DeclaredApplication]) -> bool:
        """Whether every output needs an input. Without an upper limit, the application may also write by a timer."""
        own = set(self.output_names)
        return self.outputs_per_input.max is not None and all(
            other == self or own.isdisjoint(other.output_names) for other in declared
        )

    @property
    def fingerprint(self) -> str:
        """Changes with the settings that say what is compared."""
        left_out: dict[str, Any] = dict.fromkeys((*_NOT_COMPARED, *_ADDITIONS), True)
        left_out["sent"] = _OF_ONE_SOURCE
        return _hash_text(self._as_kafka_key().model_dump_json(exclude=left_out))

    def _as_kafka_key(self) -> DeclaredApplication:
        """Each run checks the keys of rows with offsets. So `by` can replace the column `key` without a new start."""
        if not (self.upserts and self.by and self.has_offset_columns):
            return self
        tables = tuple(
            table.model_copy(update={"key": table.key or self.by.output}) for table in self.tables
        )
        return self.model_copy(update={"by": None, "outputs": tables if tables[1:] else tables[0]})

    def format_declaration(self, suffix: str = "") -> str:
        """Returns what is stored of it: the fingerprint, and a hash of each addition. See `is_continued_by`."""
        values = self.model_dump(mode="json", include=set(_ADDITIONS))
        additions = [
            *(("dead_letters", topic) for topic in values.pop("dead_letters", ())),
            *values.items(),
        ]
        hashes = sorted(_hash_text(json.dumps(addition)) for addition in additions)
        return _BEFORE_ADDITION.join([self.fingerprint + suffix, *hashes])

    def has_given_up_start(self, stored: str) -> bool:
        """Whether a stored declaration had `starts: earliest`, and this one does not."""
        earliest = _hash_text(json.dumps(("starts", "earliest")))
        return self.starts != "earliest" and earliest in stored.split(_BEFORE_ADDITION)

    def move_to(self, other: DeclaredApplication) -> DeclaredApplication:
        """Returns it with the places of the checkpoint and the tables of a declaration that has as many."""
        tables = tuple(
            own.model_copy(update={"table": theirs.table})
            for own, theirs in zip(self.tables, other.tables, strict=True)
        )
        outputs = tables[0] if isinstance(other.outputs, TableOutput) else tables or self.outputs
        return self.model_copy(update={"checkpoint": other.checkpoint, "outputs": outputs})

    @property
    def has_offset_columns(self) -> bool:
        return bool(self.tables) and all(table.offset for table in self.tables)

    @property
    def compares_ids(self) -> bool:
        """Otherwise offsets are compared. With `upserts`, `by` only names the key."""
        return bool(self.by) and not self.upserts

    @property
    def compares_updates(self) -> bool:
        """With `upserts`, whether a row shows which record has written it."""
        return bool(self.version) or self.has_offset_columns

    @property
    def is_compared(self) -> bool:
        """Whether it is a pipeline, whose records are compared one by one."""
        return bool(self.by or self.tables)

    @property
    def selects_records(self) -> bool:
        """Whether only some input records need an output of their own."""
        return bool(self.where or self.deduplicates or self.upserts)

    @property
    def has_sql(self) -> bool:
        has_query = any(source and source.query for source in (*self.tables, self.sent))
        return bool(self.where) or has_query

    @property
    def reads_input(self) -> bool:
        """Whether the payloads of its input are needed."""
        return bool(self.by or self.selects_records)

    @property
    def needs_payloads(self) -> bool:
        return self.reads_input or bool(self.dead_letters)

    def redact(
        self, name: Callable[[str], str], topic: Callable[[str], str]
    ) -> DeclaredApplication:
        """Returns the declaration with the pseudonyms that the two functions make."""
        tables = tuple(table.redact(name) for table in self.tables)
        topics = tuple(map(topic, self.output_topics))
        changes = {
            "group": self.group and name(self.group),
            "checkpoint": self.checkpoint and self.checkpoint.redact(name),
            "producer": self.producer and name(self.producer),
            "sent": self.sent and self.sent.redact(name),
            "inputs": tuple(map(topic, self.inputs)),
            "dead_letters": tuple(map(topic, self.dead_letters)),
            "outputs": tables[0] if isinstance(self.outputs, TableOutput) else tables or topics,
        }
        return self.model_copy(update=changes)


def _hash_text(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def is_continued_by(stored: str, present: str) -> bool:
    """Whether a declaration is the stored one, with or without further additions."""
    return set(stored.split(_BEFORE_ADDITION)) <= set(present.split(_BEFORE_ADDITION))


def is_withdrawn_by(stored: str, present: str) -> bool:
    """Whether the settings no longer promise what a finding has broken.

    A pipeline or a producer is known by its application and its output. Its other settings only say how records are
    compared, so a run has to compare the finding's records again.
    """
    before, now = map(_COMPARISON.fullmatch, (stored, present))
    return before["promise"] != now["promise"] if before and now else stored != present


def name_stored_application(entry: Mapping[str, Any]) -> str:
    """Returns `DeclaredApplication.name` without validating the entry."""
    return str(entry.get("checkpoint") or entry.get("group") or entry.get("producer"))


def read_stored_application(entry: Mapping[str, Any]) -> DeclaredApplication:
    """Reads an entry of a run's summary. Release 1.4 has stored names of tables that are refused now."""
    outputs = entry.get("outputs")
    tables = [
        output | {"table": hide_refused(output["table"])} if output.get("table") else output
        for output in (outputs if isinstance(outputs, list) else [outputs])
        if isinstance(output, dict)
    ]
    return DeclaredApplication.model_validate({**entry, "outputs": tables or outputs})


def locate_conditions(
    applications: tuple[DeclaredApplication, ...], file: YamlFile
) -> tuple[DeclaredApplication, ...]:
    """Notes the line of each `where`, because only Spark can find a mistake in it."""
    located = []
    for number, entry in enumerate(applications):
        if entry.where:
            where = replace(entry.where, declared_at=file.locate("applications", number, "where"))
            entry = entry.model_copy(update={"where": where})
        located.append(entry)
    return tuple(located)


def _refuse_repeats(
    applications: tuple[DeclaredApplication, ...],
) -> tuple[DeclaredApplication, ...]:
    groups = {entry.group for entry in applications}
    for entry in applications:
        if entry.producer and entry.producer in groups:
            raise ValueError(
                f"the producer {entry.producer} needs another name than the declared group"
            )
    pairs: Counter[tuple[str, str]] = Counter()
    for entry in applications:
        kind = "group" if entry.group else "producer" if entry.producer else "checkpoint"
        pairs.update((f"{kind} {entry.name}", output) for output in entry.output_names or [""])
    for (owner, output), count in pairs.items():
        if count > 1:
            subject = f"output {output} of {owner}" if output else owner
            raise ValueError(f"the {subject} is declared twice")
    return applications


Applications = Annotated[
    tuple[DeclaredApplication, ...],
    FailFast(),
    AS_LIST,
    AfterValidator(_refuse_repeats),
]
