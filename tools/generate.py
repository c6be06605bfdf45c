"""Makes the pages of tables, settings, detectors and exceptions from the code: `python -m tools.generate`.

A page for each detector out of its docstring, a section for each table out of its declaration, a line for each
setting. A test compares what stands here with what this module makes.
"""

from __future__ import annotations

import re
from pathlib import Path

from jobs import explain
from pipeline.answers import client_errors
from pipeline.detect.pages import CLASSES, PAGES
from schemas import bronze, gold, silver
from schemas.table import Table
from tools import settings

DOCS = Path(__file__).resolve().parents[1] / "docs"
PARTS = ("Promise", "Rule", "Normal", "Refuted by")
LAYERS: tuple[tuple[str, tuple[Table, ...], str], ...] = (
    ("gold", gold.TABLES, "What people act on."),
    ("silver", silver.TABLES, "What brokers, coordinators and the cleaner did, replayed."),
    ("bronze", bronze.TABLES, "What the files hold, decoded and not interpreted."),
)
_TABLES_HEAD = """\
# Tables

Every run writes Delta tables below its output. A question in SQL is asked in the project's folder;
`audit-output/self-check` is the output of the bundled sample:

```
./spark-submit.sh sql --output audit-output/self-check "select code, severity, title from gold_finding"
```

[Seventeen questions](sql.md) are ready and have numbers: `sql 3`. In Python, one call registers all
tables as views:

```python
from pipeline import catalog
from pipeline.spark import session

spark = session.build()
run_id = catalog.open_tables(spark, "/audits")  # the newest completed run; or name one
spark.sql(
    "select topic, partition, producer_id, first_offset, judgement, reason "
    "from silver_partition_txn where is_open order by topic, partition"
).show(truncate=False)
```

Start it with `PYTHONPATH=. .venv/bin/python FILE` in the project's folder. With `audit-output/self-check` it prints:

```
+-------+---------+-----------+------------+------------------+-----------------------------------------------+
|topic  |partition|producer_id|first_offset|judgement         |reason                                         |
+-------+---------+-----------+------------+------------------+-----------------------------------------------+
|h-topic|1        |1          |6           |not_in_transaction|owner in CompleteCommit, epoch 0               |
|h-topic|2        |424242     |6           |orphan_producer   |no transactional id holds the producer id      |
|h-topic|3        |2          |8           |not_in_transaction|owner in CompleteAbort, epoch 0                |
|h-topic|5        |4          |6           |open              |listed by its coordinator, deadline not reached|
+-------+---------+-----------+------------+------------------+-----------------------------------------------+
```

The view of `silver.partition_txn` is `silver_partition_txn`, and so on. Views of gold and bronze hold all
runs, told apart by `run_id` (bronze views have that column beside those below); views of silver hold
the chosen run. [Other engines](storage.md#other-engines) read the folders, without this package.
There every table has `run_id`, which is part of its key.

Offsets are inclusive unless a name says otherwise, times are milliseconds since 1970 in UTC, and null
means "does not apply" or "not known".

On Spark 4.0 or newer, you can also look at files without an audit.
Every action reads them again, and nothing is written:

```python
from pipeline.spark import source

source.register(spark)
batches = spark.read.format("kafka_segments").option("view", "batches").load("/copies/2026-11-26")
batches.groupBy("producer_id").count().show(3)
```

Views: segments, batches, txn_state, offset_commits, group_metadata, producer_snapshots, aborted_txns, checkpoints,
unreadable.
"""


def render_detector_page(code: str, text: str) -> str:
    """A detector's page.

    Args:
        code: the detector.
        text: what `explain` prints: docstring and fixed versions.

    Raises:
        ValueError: a part of the docstring is missing.
    """
    first, *paragraphs = text.split("\n\n")
    title, _, summary = first.partition(": ")
    if title.strip("`") != code:
        raise ValueError(f"the docstring of {code} does not begin with its name and a colon")
    parts = {name: _find_part(name, paragraphs, code) for name in (*PARTS, "Fixed in")}
    lines = [f"# {code}", "", _capitalise(_join_lines(summary)), ""]
    for name in PARTS:
        lines += [f"## {name}", "", parts[name], ""]
    lines += ["## Classes", "", "| class | severity | certainty | meaning |", "|---|---|---|---|"]
    lines += [
        f"| `{finding_class.name}` | {finding_class.format_severities()} | {finding_class.certainty} | "
        f"{finding_class.meaning} |"
        for finding_class in CLASSES[code]
    ]
    lines += ["", "## Fixed in", "", parts["Fixed in"], ""]
    lines += ["On the command line:", "", "```", f"./spark-submit.sh explain {code}", "```", ""]
    return "\n".join(lines)


def _find_part(name: str, paragraphs: list[str], code: str) -> str:
    """The paragraph that begins with a name; what stands between name and colon stays."""
    for paragraph in paragraphs:
        match = re.match(rf"{name}(, [^:]*)?: ", paragraph)
        if match:
            opening, *items = map(_join_lines, paragraph[match.end() :].split("\n* "))
            rest = "\n* ".join([opening + "\n", *items]).strip()
            return _capitalise(f"{match[1][2:]}: {rest}" if match[1] else rest)
    raise ValueError(f"the docstring of {code} has no paragraph that begins with {name}:")


def _join_lines(text: str) -> str:
    return " ".join(text.split())


def _capitalise(text: str) -> str:
    return text[:1].upper() + text[1:]


def render_tables_page() -> str:
    """All tables: gold first, as people read them."""
    lines = [_TABLES_HEAD]
    for layer, tables, doc in LAYERS:
        lines += [f"# {layer.capitalize()}", "", doc, ""]
        lines += [table.markdown() for table in tables]
    return "\n".join(lines)


def render_index_page() -> str:
    """The detectors in alphabetical order, with the first line of each."""
    lines = ["# Detectors", "", "| code | finds | classes |", "|---|---|---|"]
    for code, text in PAGES.items():
        names = ", ".join(f"`{finding_class.name}`" for finding_class in CLASSES[code])
        lines.append(f"| [`{code}`]({code}.md) | {explain.get_first_sentence(text)} | {names} |")
    return "\n".join(lines) + "\n"


def render_client_errors_page() -> str:
    """A section for each error that clients log about transactions."""
    lines = [
        "# Exceptions of clients",
        "",
        "What an exception about transactions means for the records that were sent, and what to do. `explain` prints "
        "the same; it takes the name or a line of the application's log:",
        "",
        "```",
        "./spark-submit.sh explain ProducerFencedException",
        "```",
        "",
        client_errors.FIND_OUT.replace("\n", "\n\n", 1),
        "",
    ]
    for error in client_errors.ERRORS:
        title, *parts = client_errors.render_page(error).split("\n\n")
        lines += [f"## {title}", ""]
        for part in parts:
            name, _, text = part.partition(": ")
            lines.append(f"* **{name}**: {text}")
        lines.append("")
    return "\n".join(lines)


def render_pages() -> dict[str, str]:
    """Path below `docs` -> content of every generated page."""
    pages = {
        "tables.md": render_tables_page(),
        "detectors/README.md": render_index_page(),
        "configuration.md": settings.render_page(),
        "client-errors.md": render_client_errors_page(),
    }
    for code, text in PAGES.items():
        pages[f"detectors/{code}.md"] = render_detector_page(code, text)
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
