"""The pipelines of the test, with the settings, declarations and commands that docs/guides/connect.md gives them."""

import re
import shlex
from pathlib import Path
from typing import Any, NamedTuple

import yaml

from pipeline.model.installation import ROOT

APPENDS = "A sink that appends"
MAX_DELAY_S = 5


class Pipeline(NamedTuple):
    """A sink, whose table has the same name.

    Attributes:
        section: The title under which the guide declares such a sink.
        primary_key: Empty if the sink appends to Iceberg. Otherwise it upserts into PostgreSQL.
    """

    name: str
    topic: str
    section: str
    primary_key: tuple[str, ...] = ()

    @property
    def group(self) -> str:
        return f"connect-{self.name}"


CLAIMS = Pipeline("claims", "claims", APPENDS)
REVIEWS = Pipeline("reviews", "reviews", APPENDS)
SCANS = Pipeline("scans", "scans", APPENDS)
REFUNDS = Pipeline("refunds", "refunds", APPENDS)
CHANGES = Pipeline("changes", "shop.public.customers", "A log of changes")
CUSTOMERS = Pipeline("customers", "shop.public.customers", "A copy of a table", ("id",))
ORDERS = Pipeline("orders", "shop.public.orders", "A copy of a table", ("id",))
LINES = Pipeline("lines", "shop.public.lines", "A copy without versions", ("order_id", "line"))
STOCK = Pipeline("stock", "mysql.depot.stock", "A copy of a MySQL table", ("id",))
"""The scenario has no MySQL, so only a recording has this sink."""
APPENDING = (CLAIMS, REVIEWS, SCANS, REFUNDS, CHANGES)
UPSERTING = (CUSTOMERS, ORDERS, LINES)
PIPELINES = APPENDING + UPSERTING


def read_sink_settings() -> dict[str, str]:
    return dict(line.split("=", 1) for line in _quote(APPENDS, "properties").splitlines())


def read_declaration(pipeline: Pipeline) -> dict[str, Any]:
    """Replaces only the name of the sink, and shortens the times."""
    text = _quote(pipeline.section, "yaml")
    (example,) = re.findall(r"group: connect-(\w+)", text)
    (entry,) = yaml.safe_load(text.replace(example, pipeline.name))["applications"]
    entry["max_delay"] = f"{MAX_DELAY_S}s"
    if "max_pause" in entry:
        entry["max_pause"] = f"{MAX_DELAY_S}s"
    return dict(entry)


def read_spark_settings(warehouse: Path, postgres_port: int) -> dict[str, str]:
    """Combines those for Iceberg and PostgreSQL, as the guide says."""
    settings: dict[str, str] = {}
    for title in ("Iceberg", "PostgreSQL"):
        text = _quote(title, "properties", "lake-tables.md")
        text = text.replace("/lake/iceberg", str(warehouse))
        for line in text.replace("localhost:5432", f"127.0.0.1:{postgres_port}").splitlines():
            name, value = line.split(" ", 1)
            settings[name] = f"{settings[name]},{value}" if name in settings else value
    return settings


def read_arguments(title: str, bootstrap: str) -> list[str]:
    """Returns the arguments of the command in a section."""
    return shlex.split(_quote(title, "").replace("host:9092", bootstrap))[1:]


def _quote(title: str, language: str, page: str = "connect.md") -> str:
    text = (ROOT / "docs/guides" / page).read_text()
    section = text.split(f"# {title}\n")[1].split("\n##")[0]
    (block,) = re.findall(rf"```{language}\n(.*?)```", section, re.DOTALL)
    return str(block)
