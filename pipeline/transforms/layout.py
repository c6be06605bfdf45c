"""Translates between the columns that people see and those that the audit stores.

People get timestamps, names and nulls. The rules work on what Kafka writes: milliseconds, codes and -1.
"""

import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from pyspark.sql import DataFrame
from pyspark.sql.types import ArrayType, DataType, IntegralType, NullType, StructField, StructType

from pipeline.model.errors import UsageError
from pipeline.model.manual import cite_page
from pipeline.model.text import sanitise

_LAST_MS = 253_402_214_400_000
"""The last day of the year 9999. A client can stamp a batch with any number, but Python has no later time."""
_CASE_SENSITIVE = "spark.sql.caseSensitive"


class Coding(NamedTuple):
    """Two SQL expressions, in which `{0}` stands for the column."""

    show: str = "{0}"
    store: str = "{0}"


PLAIN = Coding()
TIME = Coding(
    f"timestamp_millis(if({{0}} BETWEEN 0 AND {_LAST_MS}, {{0}}, NULL))", "unix_millis({0})"
)
MINUS_ONE = Coding("nullif({0}, -1)", "coalesce({0}, -1)")


def code_names(names: Mapping[int, str]) -> Coding:
    """Returns the coding of a number that people know by its name. A name that is not known fails the job."""
    to_names = " ".join(f"WHEN {code:d} THEN '{name}'" for code, name in names.items())
    to_codes = " ".join(f"WHEN {{0}} = '{name}' THEN {code:d}" for code, name in names.items())
    refuse = f"raise_error(concat({{0}}, ' is not one of {', '.join(names.values())}'))"
    return Coding(
        f"CASE {{0}} {to_names} END", f"CASE {to_codes} WHEN {{0}} IS NOT NULL THEN {refuse} END"
    )


def check_frame(rows: DataFrame, name: str, *, allows_stream: bool = False) -> None:
    """Takes an argument and its name, and raises `UsageError` unless it is a DataFrame of Spark."""
    if not hasattr(rows, "sparkSession"):
        kind = type(rows)
        raise UsageError(
            f"{name} must be a Spark DataFrame, but its type is {kind.__module__}.{kind.__name__}."
        )
    if rows.isStreaming and not allows_stream:
        raise UsageError(f"{name} is a stream. The functions sort whole logs, so use spark.read.")


def find_name(rows: DataFrame, wanted: str, names: Sequence[str]) -> str | None:
    """Returns the one of some names that the session of the rows takes for the wanted name, or None."""
    if wanted in names:
        return wanted
    similar = next((name for name in names if name.lower() == wanted.lower()), None)
    if similar is None or str(rows.sparkSession.conf.get(_CASE_SENSITIVE)).lower() == "true":
        return None
    return similar


class Field(NamedTuple):
    """One column of a public DataFrame.

    Attributes:
        stored: Its name in the audit's tables, if that is another one.
        default: The SQL for its value if a user's DataFrame lacks it. Without one, the column is required.
    """

    name: str
    type: str
    doc: str
    stored: str | None = None
    coding: Coding = PLAIN
    default: str | None = None

    @property
    def stored_name(self) -> str:
        return self.stored or self.name

    @property
    def sql_type(self) -> str:
        """Its type in any session. With `spark.sql.timestampType`, a plain timestamp can be one without a zone."""
        return re.sub(r"\btimestamp\b(?!:)", "timestamp_ltz", self.type)

    def read_type(self, rows: DataFrame) -> DataType | None:
        """Returns the type of a caller's column, or None. The fields of its structs are spelled as in `type`."""
        name = find_name(rows, self.name, rows.columns)
        if name is None:
            return None
        kind = rows.schema[name].dataType
        if (struct := _get_struct(kind)) is None:
            return kind
        ours = {find_name(rows, member.name, struct.names): member.name for member in self._members}
        fields = [StructField(ours.get(item.name, item.name), item.dataType) for item in struct]
        return ArrayType(StructType(fields))

    def accepts(self, given: DataType) -> bool:
        """Whether a cast keeps the meaning. For example, Spark would take a number for a time in seconds."""
        if isinstance(given, IntegralType):
            return self.type in ("int", "bigint")
        if self._members and (struct := _get_struct(given)) is not None:
            members = self._match_members(struct)
            return len(members) == len(self._members) and all(
                wanted.accepts(struct[name].dataType)
                for wanted, name in zip(self._members, members)
            )
        return isinstance(given, NullType) or given.typeName() == self.type.partition("<")[0]

    def select(self, given: DataType) -> str:
        """Returns the SQL for a caller's column, with the fields of its structs in the order that a cast needs."""
        struct = _get_struct(given)
        if struct is None or self._match_members(struct) == struct.names:
            return f"`{self.name}`"
        members = ", ".join(f"item.`{member.name}`" for member in self._members)
        return f"transform(`{self.name}`, item -> struct({members}))"

    @property
    def _members(self) -> list[Field]:
        """The fields of the structs, if it is an array of structs."""
        return [Field(name, kind, "") for name, kind in re.findall(r"(\w+):(\w+)", self.type)]

    def _match_members(self, given: StructType) -> list[str]:
        """Returns the caller's name for each member. Structs with other names, such as tuples, count by position."""
        names = [member.name for member in self._members]
        return names if set(names) <= set(given.names) else given.names


def _get_struct(kind: DataType) -> StructType | None:
    """Returns the type of the elements, if it is an array of structs."""
    if isinstance(kind, ArrayType) and isinstance(kind.elementType, StructType):
        return kind.elementType
    return None


class Layout(NamedTuple):
    """The columns of a public DataFrame.

    Attributes:
        doc: What a row is.
        never_null: The columns in which a null fails the job. SQL would drop such a row, and its fault with it.
        allows_stream: Its functions work row by row.
    """

    name: str
    doc: str
    fields: tuple[Field, ...]
    never_null: tuple[str, ...] = ()
    allows_stream: bool = False

    def pick(self, *names: str) -> tuple[Field, ...]:
        """Returns some fields, for another layout that has them too."""
        by_name = {field.name: field for field in self.fields}
        return tuple(by_name[name] for name in names)

    def show(self, stored: DataFrame) -> DataFrame:
        """Takes rows with the stored columns, and returns the public ones."""
        return stored.selectExpr(
            *(
                f"CAST({field.coding.show.format(f'`{field.stored_name}`')} AS {field.sql_type}) AS `{field.name}`"
                for field in self.fields
            )
        )

    def store(self, public: DataFrame) -> DataFrame:
        """Takes a caller's rows, and returns the stored columns.

        Raises:
            UsageError: A required column is missing, or a column has another type.
        """
        check_frame(public, self.name, allows_stream=self.allows_stream)
        types = {field.name: field.read_type(public) for field in self.fields}
        given = {name: kind for name, kind in types.items() if kind is not None}
        self._check(given)

        def convert(field: Field) -> str:
            value = field.select(given[field.name]) if field.name in given else field.default
            value = f"CAST({value} AS {field.sql_type})"
            if field.name in self.never_null:
                message = f"the column {field.name} of {self.name} must not be null"
                value = f"coalesce({value}, raise_error('{message}'))"
            return f"{field.coding.store.format(value)} AS `{field.stored_name}`"

        return public.selectExpr(*map(convert, self.fields))

    def drop_repeats(self, public: DataFrame) -> DataFrame:
        """Takes a caller's rows, and returns each once. Columns that are not of this layout are left out."""
        return self.show(self.store(public).distinct())

    def _check(self, types: Mapping[str, DataType]) -> None:
        problems = []
        for field in self.fields:
            if field.name not in types and field.default is None:
                problems.append(f"the column {field.name} ({field.type}) is missing")
            elif field.name in types and not field.accepts(types[field.name]):
                found = sanitise(types[field.name].simpleString())
                problems.append(f"the column {field.name} must be {field.type}, but is {found}")
        if problems:
            raise UsageError(
                f"the DataFrame cannot be used as {self.name}: {'; '.join(problems)}. "
                f"{cite_page('reference/dataframes.md')} lists the columns."
            )
