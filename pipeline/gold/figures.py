"""`gold.figure`: the numbers behind the pictures and the health checklist of the page. Reading them needs no Spark.

They depend on no setting, and their size does not grow with batches, transactions or ids. `figure_queries` computes
them. A run whose figures lack a field counts as having none, so `report` computes them again.
"""

# ruff: noqa: RUF012 - nobody changes the empty lists that are defaults
import json
import math
from collections.abc import Sequence
from operator import attrgetter
from typing import Any, NamedTuple

from pipeline.model.query import build_row
from pipeline.storage.tables import stored
from pipeline.storage.tables.run_tables import RunTables
from schemas import gold

MAX_LINES = 8
"""A picture shows at most this many partitions or ids."""
FORECAST_EPOCHS = 10
"""A forecast needs this many epochs, so that a single fence does not cause one."""
MANY_FENCES = 3
"""An id that was fenced this often is probably used by two instances."""


class Point(NamedTuple):
    """A point of a line."""

    time_ms: float
    value: float


class Amount(NamedTuple):
    """A number that belongs to a transactional id or a partition."""

    name: str
    value: int


class Version(NamedTuple):
    """The transactions of one `transaction.version`."""

    version: int | None
    transactions: int


class Outcome(NamedTuple):
    """The transactions that were decided alike within one bar. `outcome` is their cause, or `waiting`."""

    start_ms: int
    outcome: str
    transactions: int


class Percentiles(NamedTuple):
    """The latency at each of the `QUANTILES`, in the middle of a stretch of time."""

    time_ms: float
    latencies_ms: list[float]


class LatencyBin(NamedTuple):
    """Transactions whose latencies are equal when rounded up to three digits."""

    shortest_ms: int
    longest_ms: int
    transactions: int


class Transactions(NamedTuple):
    """The coordinators' transactions. `waiting` are decided, and `two_clocks` changed their coordinator after that."""

    versions: list[Version] = []
    longest_timeout_ms: int | None = None
    timed_out: int = 0
    waiting: int = 0
    not_ended: int = 0
    two_clocks: int = 0
    longest_two_clock_ms: int = 0
    bar_ms: int = 0
    outcomes: list[Outcome] = []
    latencies_ms: list[float] = []
    latency_line: list[Percentiles] = []
    latency_bins: list[LatencyBin] = []
    open_line: list[Point] = []


class Ids(NamedTuple):
    """The transactional ids that have transactions. `most_fenced` is named from `MANY_FENCES` on."""

    ids: int = 0
    single_use_ids: int = 0
    transactions: int = 0
    fences: int = 0
    most_fences: int = 0
    most_fenced: str | None = None
    busiest: list[Amount] = []


class Epoch(NamedTuple):
    """One of the highest producer epochs. `epoch_ms` is how long an epoch lasts, if enough were observed."""

    transactional_id: str
    producer_epoch: int
    epoch_ms: float | None


class LagLine(NamedTuple):
    """The LSO lag of a partition. It has a `final_lag` if a transaction is still open."""

    name: str
    final_lag: int | None
    points: list[Point]


class Lag(NamedTuple):
    """The partitions that are or were furthest behind."""

    lines: list[LagLine] = []
    highest: Amount | None = None
    partitions_behind: int = 0


class Producer(NamedTuple):
    """A producer with its records in each of the busiest partitions."""

    name: str
    records: list[Amount]


class Writes(NamedTuple):
    """Who wrote where. The aborted records are those of user topics."""

    producers: int = 0
    partitions: int = 0
    busiest_producers: list[Producer] = []
    busiest_partitions: list[str] = []
    transactional_topics: list[str] = []
    aborted_records: int = 0
    aborted_partitions: int = 0


class RecordsByProducer(NamedTuple):
    """The records of user topics by the kind of their producer."""

    transactional: int = 0
    idempotent: int = 0
    plain: int = 0


class Figures(NamedTuple):
    """All figures of a run. Each field is a row of the table."""

    transactions: Transactions = Transactions()
    ids: Ids = Ids()
    epochs: list[Epoch] = []
    lag: Lag = Lag()
    writes: Writes = Writes()
    records: RecordsByProducer = RecordsByProducer()


def store_figures(figures: Figures, output: str, run_id: str) -> None:
    """Replaces the run's rows of `gold.figure`."""
    rows = [(run_id, name, json.dumps(value)) for name, value in _to_json(figures).items()]
    stored.replace_rows(rows, gold.FIGURE, output, run_id)


def read_figures(tables: RunTables) -> Figures | None:
    """Returns None if the run has no figures, or not all of them."""
    rows = tables.read(gold.FIGURE).to_pylist()
    try:
        return build_row(Figures, {row["name"]: json.loads(row["detail"]) for row in rows})
    except KeyError, ValueError:
        return None


def thin_points(points: Sequence[Point], limit: int = 240) -> list[Point]:
    """Returns at most `limit` points in the order of time, keeping the highest of each stretch."""
    ordered = sorted(points, key=attrgetter("time_ms"))
    size = math.ceil(len(points) / limit) or 1
    starts = range(0, len(ordered), size)
    return [max(ordered[start : start + size], key=attrgetter("value")) for start in starts]


def _to_json(value: Any) -> Any:
    if hasattr(value, "_asdict"):
        return {name: _to_json(item) for name, item in value._asdict().items()}
    return list(map(_to_json, value)) if isinstance(value, list) else value
