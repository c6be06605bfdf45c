"""Makes the pages of commands, tables, settings, detectors and exceptions from the code: `python -m tools.generate`.

A page for each detector out of its docstring, a section for each table out of its declaration, a line for each
setting. A test compares what stands here with what this module makes.
"""

from __future__ import annotations

from pathlib import Path

from pipeline.answers.errors import client_errors
from pipeline.detect.pages import PAGES
from schemas import DOCUMENTED, bronze, gold, mirror
from schemas.table import Table
from tools import assumptions, commands, defects, detectors, settings

DOCS = Path(__file__).resolve().parents[1] / "docs"
LAYERS: tuple[tuple[str, tuple[Table, ...], str], ...] = (
    (
        "gold",
        (*gold.TABLES, *mirror.OWN_TABLES),
        "The gold tables hold the results: findings, metrics and runs.",
    ),
    (
        "silver",
        tuple(table for table in DOCUMENTED.values() if table.layer == "silver"),
        "The silver tables hold what brokers, coordinators and log compaction did, as the audit has replayed it.",
    ),
    (
        "bronze",
        tuple(table for table in bronze.TABLES if table.is_documented),
        "The bronze tables hold the content of the files, decoded but not interpreted.",
    ),
)
_TABLES_PAGE = """\
# Tables

A run writes Delta tables into its output. They have [three layers](../concepts/how-it-works.md#the-three-steps), and
each layer has a page that lists all its columns: [gold](gold-tables.md), [silver](silver-tables.md) and
[bronze](bronze-tables.md).

In all tables, a range of offsets includes its last offset, unless the name of the column says otherwise. Times are
milliseconds since 1970, in UTC. Null means "does not apply" or "not known".

Bronze and silver tables hold group ids and transactional ids unchanged. `gold.finding` holds them as reports print
them: a control character or another invisible character is written as `\\xNN`, once for each of its UTF-8 bytes. For
example, a line break becomes the four characters `\\x0a`. Use that form to filter or join findings by such a name.

## How to query the tables

The command `sql` runs a query. This example uses the output of the bundled sample:

```
./spark-submit.sh sql --output audit-output/self-check "select code, severity, title from gold_finding"
```

Each table has a view, with an underscore instead of the dot. So the view of `silver.partition_txn` is
`silver_partition_txn`. Silver views hold only the chosen run. Gold and bronze views hold all runs, and their column
`run_id` tells the runs apart. Bronze views have that column in addition to those that are listed. The views of an
incremental audit also have [the rows of its earlier nights](../reference/incremental.md#reading-the-history).

[Ask questions in SQL](../guides/sql.md) has ready-made queries, and the [Python API](python.md) returns pandas
DataFrames. You can also read the tables with [other engines](../guides/storage.md#other-engines), without this package.
There, every table has the column `run_id`, and it is part of the table's key.

In your own Spark program, one call registers all views:

```python
from pipeline import catalog
from pipeline.spark import session

spark = session.build()
run_id = catalog.open_tables(spark, "/audits")  # the newest completed run; you can also name one
spark.sql(
    "select topic, partition, producer_id, first_offset, judgement, reason "
    "from silver_partition_txn where is_open order by topic, partition"
).show(truncate=False)
```

In a clone, run such a program with `PYTHONPATH=. .venv/bin/python FILE`.

## How the main tables join

![The main tables, with a numbered arrow for each join.](../images/tables.svg)

| Arrow | Join on |
|---|---|
| 1 | `segment_id` |
| 2 | `replica_id` |
| 3 | `copy`, `coordinator_partition`, and `transaction_offset = first_step_offset` |
| 4 | `copy`, `transactional_id`, and `transaction_offset = first_step_offset` |
| 5 | `copy`, `producer_id`, `transaction_key` and `group_id` |
| 6 | `copy`, `producer_id` and `transaction_key`. The ledger has a row for each group of a transaction. |
| 7 | `copy`, `offsets_partition` and `record_offset` |
| 8 | `run_id` and `finding_id` |
| 9 | `run_id` |

* Use a left join for 3 to 6. A row has no partner if its transaction is unknown, and such a row may be the fault.
* Filter bronze views with `run_id = :run_id`. They hold all replicas, so to count each batch once, join
  `silver.replica` and keep the rows with `is_replayed`.
* In an incremental audit, join 1 [also needs `stored_by`](../reference/incremental.md#in-sql-and-in-python).

## Read log files without an audit

On Spark 4.0 or newer, the data source `kafka_segments` reads Kafka's files directly. It writes nothing, so every Spark
action reads the files again.

```python
from pipeline.spark import source

source.register(spark)
batches = spark.read.format("kafka_segments").option("view", "batches").load("/copies/2026-11-26")
batches.groupBy("producer_id").count().show(3)
```

The option `view` can be `segments`, `batches`, `txn_state`, `offset_commits`, `group_metadata`, `producer_snapshots`,
`aborted_txns`, `checkpoints` or `unreadable`.
"""


def render_layer_page(layer: str, tables: tuple[Table, ...], purpose: str) -> str:
    opening = f"# {layer.capitalize()} tables\n\n{purpose}\n[Tables](tables.md) shows how to query them.\n"
    index = ", ".join(f"[`{table.name}`](#{layer}{table.name})" for table in tables)
    return "\n".join([opening, f"{index}\n", *(table.markdown() for table in tables)])


def render_client_errors_page() -> str:
    """A section for each error in the catalogue of `explain`."""
    lines = [
        "# Exceptions of clients",
        "",
        "This page explains the errors that Kafka clients, Connect and Spark report about transactions, offsets and "
        "rebalances. For each error, it says what the "
        "error means for your records, and what to do. The command `explain` prints the same text. Give it the name of "
        "the error, or a line from your application's log:",
        "",
        "```",
        "./spark-submit.sh explain ProducerFencedException",
        "```",
        "",
        "If an error can come from a write, **Records written** says `yes`, `no` or `unknown`. Aborted records count "
        "as not written. Most errors leave it unknown, because a client retries by itself and reports only its last "
        "attempt. The steps under **Sending records again** follow from that value. They do not apply to an "
        "application that only reads.",
        "",
        "You can also describe a symptom in your own words, as in `explain consumer keeps rebalancing`. If the text "
        "is no known error and states no single symptom, the command says so and lists the closest symptoms. If none "
        "is close, or if the text is an unknown line of a log, it exits with 2.",
        "",
    ]
    family = None
    for error in client_errors.ERRORS:
        if error.family != family:
            family = error.family
            commands = client_errors.render_next_commands(family).replace("\n", "\n\n", 1)
            lines += [f"## {family.title}", "", commands, ""]
        title, *parts = client_errors.render_page(error).split("\n\n")
        lines += [f"### {title}", ""]
        for part in parts:
            name, _, text = part.partition(":")
            lines.append(f"* **{name}**:" + text.replace("\n", "\n    "))
        lines.append("")
    return "\n".join(lines)


def render_pages() -> dict[str, str]:
    """Path below `docs` -> content of every generated page."""
    pages = {
        "reference/tables.md": _TABLES_PAGE,
        "detectors/README.md": detectors.render_overview(),
        "reference/configuration.md": settings.render_page(),
        "reference/commands.md": commands.render_page(),
        "reference/client-errors.md": render_client_errors_page(),
        "reference/assumptions.md": assumptions.render_page(),
        "reference/defects.md": defects.render_page(),
        "../README.md": defects.update_readme(
            (DOCS.parent / "README.md").read_text(encoding="utf-8")
        ),
    }
    for layer, tables, purpose in LAYERS:
        pages[f"reference/{layer}-tables.md"] = render_layer_page(layer, tables, purpose)
    for code, text in PAGES.items():
        pages[f"detectors/{code}.md"] = detectors.render_page(code, text)
    return pages


def main() -> None:
    """Write the pages, and remove those of detectors that are gone."""
    pages = render_pages()
    for name, text in pages.items():
        file = DOCS / name
        file.parent.mkdir(exist_ok=True)
        file.write_text(text, encoding="utf-8")
    for file in (DOCS / "detectors").glob("*.md"):
        if f"detectors/{file.name}" not in pages:
            file.unlink()


if __name__ == "__main__":
    main()
