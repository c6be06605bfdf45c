"""The tables that `--publish` keeps in the user's lakehouse. They belong to no output."""

from typing import NamedTuple

from schemas import gold
from schemas.table import Column

_CLUSTER_ID = Column("cluster_id", "string", "The id of the cluster.")


class PublishedTable(NamedTuple):
    """A Delta table that is partitioned by `cluster_id`.

    Attributes:
        key: The columns that identify a row within its cluster.
        tracked: A row is updated only if one of these columns differs.
        fixed: An update leaves these columns as they are.
    """

    name: str
    columns: tuple[Column, ...]
    key: tuple[str, ...]
    tracked: tuple[str, ...]
    fixed: tuple[str, ...] = ()


FINDING = PublishedTable(
    "finding",
    (
        _CLUSTER_ID,
        *gold.FINDING.columns,
        Column("first_seen_ms", "long", "`audited_ms` of the first run with the finding.", True),
        Column("ended_ms", "long", "`audited_ms` of the run that saw its end.", True),
    ),
    key=("finding_id",),
    tracked=("status", "severity", "certainty", "record_outcome", "extent"),
    fixed=("first_seen_ms",),
)

RUN = PublishedTable(
    "run",
    (
        *gold.RUN.columns,
        Column("is_latest", "boolean", "Whether this is the newest published run of its cluster."),
    ),
    key=("run_id",),
    tracked=("sequence", "as_of_ms", "summary", "is_latest"),
)

METRIC = PublishedTable(
    "metric", (_CLUSTER_ID, *gold.METRIC.columns), key=gold.METRIC.key, tracked=("value",)
)

AFFECTED_RANGE = PublishedTable(
    "affected_range",
    (_CLUSTER_ID, *gold.AFFECTED_RANGE.columns),
    key=gold.AFFECTED_RANGE.key[1:],
    tracked=("last_offset", "record_count", "is_exact", "is_readable"),
)

TABLES = (RUN, AFFECTED_RANGE, FINDING, METRIC)
