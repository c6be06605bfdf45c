"""A table as data: columns with type, nullability and meaning, from which everything else is derived.

Only the standard library is used, so that documentation, decoders and tests can read the declarations
without Spark.
"""

from enum import Enum, auto
from typing import NamedTuple

from schemas.codes import NAMES_BY_COLUMN

NAME_SUFFIX = "_name"
SPARK_VIEWS = "views.spark.sql"
DUCKDB_VIEWS = "views.duckdb.sql"
"""These files in the root of an output create the history views."""


class Column(NamedTuple):
    """One column.

    Attributes:
        name: Snake case; a unit comes last (`_ms`, `_bytes`), offsets are inclusive unless the name says otherwise.
        type: Spark SQL type in DDL form, for example `long` or `array<struct<topic:string,partition:int>>`.
        doc: Meaning, unit and where Kafka defines it.
        nullable: Whether null is a possible value; null always means "does not apply" or "not known".
        accepted: If the column has a fixed set of values, the gate refuses any other.
    """

    name: str
    type: str
    doc: str
    nullable: bool = False
    accepted: tuple[int | str, ...] = ()


IS_PROVISIONAL = Column(
    "is_provisional",
    "boolean",
    "The next [incremental audit](../reference/incremental.md) writes this row again, and its values may change. "
    "Null in other audits.",
    True,
)
IS_CARRIED = Column(
    "is_carried",
    "boolean",
    "In an [incremental audit](../reference/incremental.md): an earlier run has already counted this record or its "
    "transaction. Null in other audits.",
    True,
)


class OneRun(Enum):
    """The history of a table that is complete in each run."""

    INDEPENDENT = auto()
    """No later night depends on its rows."""
    CONTINUED = auto()
    """The next night reads its rows."""
    ONLY_NIGHTS = auto()
    """The next night reads its rows, and only an incremental audit writes it."""


class RestsOn(Enum):
    """The logs from which a row is made. If one of them has lost records, a full read knows less of that row."""

    OWN_LOG = auto()
    COORDINATORS_TOO = auto()
    ALL_LOGS = auto()


class Position(NamedTuple):
    """Where a row ends in its log. If several runs have read that place, this decides whose row counts.

    A row without a position has not ended, so it comes from the newest read.

    Attributes:
        offset: The column with the offset.
        plain_offset: The column for the rows that are not `is_transactional`.
        time: The column that places a row whose marker was not found.
        timed_status: Only rows with this `status` are placed by their time.
    """

    offset: str
    rests_on: RestsOn = RestsOn.OWN_LOG
    plain_offset: str | None = None
    time: str | None = None
    timed_status: str | None = None

    @property
    def columns(self) -> list[str]:
        flags = self.plain_offset and "is_transactional", self.timed_status and "status"
        return [name for name in (self.offset, self.plain_offset, self.time, *flags) if name]


class ByLog(NamedTuple):
    """The history of a table to which each night adds the rows of what it has read.

    Attributes:
        columns: They name the log of a row: `replica_id`, or `topic` and `partition`, or a partition of the given
            `topic`. Without any, all rows of a night count, so that no transaction loses a part.
        has_repeats: A row with `is_carried` is a copy of a row that an earlier night has stored.
        reset_in_earlier_runs: These columns are about the end of the log, so earlier nights get these values instead.
        lasting_kind: A column and its value. Of earlier nights only such rows stay true, and several nights may
            hold the same one. `lasting_key` identifies it.
        position: Without one, the history of the table begins anew with each full read.
    """

    columns: tuple[str, ...]
    topic: str | None = None
    has_repeats: bool = False
    reset_in_earlier_runs: tuple[tuple[str, bool | None], ...] = ()
    lasting_kind: tuple[str, str] | None = None
    lasting_key: tuple[str, ...] = ()
    position: Position | None = None


class DerivedFrom(NamedTuple):
    """The history of a table of which a night stores only a part. Its view is computed from that of the source."""

    source: Table


BY_REPLICA = ByLog(("replica_id",))
COSTLY_KEY = "The table is large, and is made from tables whose keys are checked."
KEY_OF_INPUT = "The key comes from the input, so a repeated key would not be a fault of the audit."


class Table(NamedTuple):
    """One logical table.

    Attributes:
        layer: `bronze`, `silver` or `gold`.
        name: Name within the layer; the documented view is `<layer>_<name>`.
        doc: One paragraph: what a row is.
        columns: In the order in which they are stored; Arrow batches are read by position.
        key: Names of the columns that identify a row within a run.
        since: The major and minor number of the first release that has it. Runs of earlier ones have not lost it.
        history: How the nights of an incremental audit share its rows.
        log_key_length: How many of the first columns of the key name a log. The gate checks keys log by log.
        why_unchecked: The reason why the gate leaves the table out.
        why_key_unchecked: The reason why the gate checks only its columns.
        is_documented: Users can rely on its columns, and it has a view.
        parts: Where rows of several kinds are stored together: kind -> columns that its rows use. Such a table has a
            column `kind`.
        summarises: A larger table that gives the same answers. It is read for a run that has no rows of this one,
            and wherever earlier nights count.
    """

    layer: str
    name: str
    doc: str
    columns: tuple[Column, ...]
    key: tuple[str, ...]
    since: tuple[int, int]
    history: OneRun | ByLog | DerivedFrom
    log_key_length: int = 1
    why_unchecked: str | None = None
    why_key_unchecked: str | None = None
    is_documented: bool = True
    parts: tuple[tuple[str, tuple[str, ...]], ...] = ()
    summarises: Table | None = None

    @property
    def names(self) -> tuple[str, ...]:
        """Column names in order."""
        return tuple(column.name for column in self.columns)

    @property
    def full_name(self) -> str:
        """A name such as `bronze.batch`."""
        return f"{self.layer}.{self.name}"

    @property
    def view_name(self) -> str:
        """Name under which the table is registered for SQL."""
        return f"{self.layer}_{self.name}"

    @property
    def history_view_name(self) -> str:
        """Name of the view that has each row of several nights once. A table of `OneRun` has none."""
        return f"{self.view_name}_history"

    @property
    def history_note(self) -> str:
        """What a reader of the stored rows has to know if nights share them, or else an empty text."""
        if isinstance(self.history, OneRun) and not self.parts:
            return ""
        view = f"{self.layer}_<kind>_history" if self.parts else self.history_view_name
        return (
            "An incremental audit stores only a part of these rows, and repeats some. To get each row once, read the "
            f"view `{view}`, which `{SPARK_VIEWS}` and `{DUCKDB_VIEWS}` in the root of the output create."
        )

    @property
    def coded_names(self) -> tuple[str, ...]:
        """The columns that hold codes."""
        numbers = (column.name for column in self.columns if column.type == "int")
        return tuple(name for name in numbers if name in NAMES_BY_COLUMN)

    def add_code_names(self) -> Table:
        """Returns the table as it is stored and documented: each coded column is followed by its name."""
        columns = []
        coded_names = self.coded_names
        for column in self.columns:
            columns.append(column)
            if column.name in coded_names:
                doc = (
                    f"`{column.name}` in words: {', '.join(NAMES_BY_COLUMN[column.name].values())}."
                )
                columns.append(Column(column.name + NAME_SUFFIX, "string", doc, True))
        return self._replace(columns=tuple(columns))

    def ddl(self) -> str:
        """The schema as a Spark SQL DDL string (Spark's `from_json` and `createDataFrame` accept it)."""
        return ", ".join(
            f"{column.name} {column.type.replace('long', 'bigint')}" for column in self.columns
        )
