"""What the pictures and the health checklist of the page have in common."""

from typing import NamedTuple

from markupsafe import Markup

from pipeline.gold.figures import read_figures
from pipeline.model.query import build_row
from pipeline.storage.tables.run_tables import RunTables
from schemas import silver

NO_FIGURES = "This run has no stored numbers for this. To compute them, run the command report where Spark can start."


class Picture(NamedTuple):
    """One picture of the page with its caption. `svg` is None if there is nothing to draw."""

    title: str
    svg: Markup | None
    words: str


class Replica(NamedTuple):
    """A row of `silver.replica`."""

    topic: str
    partition: int
    broker_id: int | None
    high_watermark: int | None
    log_end_offset: int


class ReportTables:
    """The stored rows of one run that the page shows. A run of an earlier version may have no `figures`.

    `is_continued` says that the run continued an incremental audit, so its figures cover only one night.
    """

    def __init__(self, tables: RunTables, *, is_continued: bool = False) -> None:
        self.read = tables.read
        self.is_continued = is_continued
        rows = tables.read(silver.REPLICA, Replica._fields).to_pylist()
        self.replicas = [build_row(Replica, row) for row in rows]
        self.figures = read_figures(tables)
