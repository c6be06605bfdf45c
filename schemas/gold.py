"""Gold: what people act on."""

from __future__ import annotations

from schemas.table import Column, Table

SEVERITIES = ("critical", "major", "minor", "info")
CERTAINTIES = ("proven", "proven_if_complete", "consistent_with", "suspicion")
STATUSES = ("new", "open", "resolved", "not_seen", "suppressed")
CURRENT = ("new", "open")
"""The statuses of findings that are present in this run and not suppressed."""

EVIDENCE_TYPE = "array<struct<broker:int,file:string,position:long,offset:long,what:string>>"

FINDING = Table(
    "gold",
    "finding",
    "One finding: one offending batch, marker or record, or one transaction and partition.",
    (
        Column("run_id", "string", "Run that reports it."),
        Column(
            "finding_id",
            "string",
            "SHA-256 of the fault's identity: the same every night, from every replica.",
        ),
        Column("code", "string", "Detector."),
        Column("class", "string", "Class within the detector."),
        Column("severity", "string", "critical, major, minor or info."),
        Column("certainty", "string", "proven, proven_if_complete, consistent_with or suspicion."),
        Column("status", "string", "new, open, resolved, not_seen or suppressed."),
        Column("topic", "string", "Topic.", True),
        Column("partition", "int", "Partition.", True),
        Column("producer_id", "long", "Producer id.", True),
        Column("producer_epoch", "int", "Producer epoch.", True),
        Column("transactional_id", "string", "Transactional id.", True),
        Column("group_id", "string", "Consumer group.", True),
        Column("first_offset", "long", "First offset concerned.", True),
        Column("last_offset", "long", "Last offset concerned, inclusive.", True),
        Column(
            "first_timestamp_ms",
            "long",
            "First time concerned, a broker's clock where there is one.",
            True,
        ),
        Column("last_timestamp_ms", "long", "Last time concerned.", True),
        Column("title", "string", "What is wrong, in one line."),
        Column("explanation", "string", "What happened, in plain words with figures."),
        Column("advice", "string", "What to do, with the command where there is a safe one."),
        Column("refuted_by", "string", "What evidence would prove this finding wrong."),
        Column("evidence", EVIDENCE_TYPE, "Where it stands in the files."),
        Column(
            "advice_steps",
            "array<struct<instruction:string,command:string>>",
            "`advice` in its order: words, and the command after them if there is one. The words say when it is safe.",
            True,
        ),
        Column(
            "record_outcome",
            "string",
            "Whether the records of a `hanging_transaction` were committed: not_committed or committed, both proven, "
            "or unknown. Null while a coordinator may still end the transaction, or if none was asked or read.",
            True,
        ),
        Column(
            "record_count",
            "long",
            "How many records a finding about an application affects; `explanation` says in which way. It is 0 for an "
            "unsafe design that has done no harm yet, and null if the number is not known.",
            True,
        ),
    ),
    ("run_id", "finding_id"),
)

RUN = Table(
    "gold",
    "run",
    "One audit run: verdict, coverage, and what was run on what, the same as `summary.json`.",
    (
        Column("run_id", "string", "Given, or as-of with a hash of input and configuration."),
        Column("sequence", "int", "Order of the runs of this output root."),
        Column("cluster_id", "string", "Cluster, or `unknown`."),
        Column("verdict", "string", "passed, failed or unknown."),
        Column("exit_code", "int", "As in the command's contract."),
        Column("as_of_ms", "long", "Newest broker-stamped time in any log.", True),
        Column("is_completed", "boolean", "The run ended and its files were written."),
        Column("summary", "string", "JSON: counts, coverage, detectors, inputs, versions."),
    ),
    ("run_id",),
)

METRIC = Table(
    "gold",
    "metric",
    "A figure of transactions for one application and hour. `transactions_begun` counts by the first Ongoing. "
    "`transactions_ongoing` is the most that were between Ongoing and Complete* at once. All others count by the time "
    "of Prepare*: `transactions_prepared` (still without Complete*), `transactions_committed`, and "
    "`transactions_aborted`, which includes `transactions_timed_out` and `transactions_fenced`. `commit_latency` runs "
    "from Prepare* to Complete*, or to the end of the log. `marker_latency` runs from Prepare* to each marker, and "
    "compares the clocks of two brokers. `epochs_burnt` counts the producer epochs that transactions used up in a day. "
    "For `group_rebalances` and `group_lag`, `application` is the consumer group. Lag is summed over its partitions at "
    "the end of the copy, and is absent unless all of them were copied.",
    (
        Column("run_id", "string", "Run that counted."),
        Column("copy", "int", "Copy of the cluster."),
        Column("name", "string", "What was counted or measured."),
        Column(
            "application",
            "string",
            "Application, as its transactional ids tell; `(other)` beyond 200.",
        ),
        Column("quantile", "int", "50, 95 or 99 of a latency; null for counts.", True),
        Column("bucket_start_ms", "long", "Beginning of the hour or day, in UTC."),
        Column("bucket_ms", "long", "Its length: 3600000 or 86400000."),
        Column("value", "double", "The figure."),
        Column("unit", "string", "transactions, epochs, ms, rebalances or offsets."),
    ),
    ("run_id", "copy", "name", "application", "quantile", "bucket_start_ms"),
)

FIGURE = Table(
    "gold",
    "figure",
    "The numbers behind the pictures and the health checklist of `report.html`, so that `report` and `gate` need no "
    "Spark. The content of `detail` may change with the page: build your own charts on `gold.metric`.",
    (
        Column("run_id", "string", "Run that counted."),
        Column("name", "string", "transactions, ids, epochs, lag, writes or records."),
        Column("detail", "string", "JSON: totals, the highest values, and the points of lines."),
    ),
    ("run_id", "name"),
)

TABLES = (FINDING, RUN, METRIC, FIGURE)
