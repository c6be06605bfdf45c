"""Gold: what people act on."""

from __future__ import annotations

from schemas.table import Column, OneRun, Table

SEVERITIES = ("critical", "major", "minor", "info")
CERTAINTIES = ("proven", "proven_if_complete", "consistent_with", "suspicion")
STATUSES = ("new", "open", "resolved", "not_seen", "suppressed")
CURRENT = ("new", "open")
"""The statuses of findings that are present in this run and not suppressed."""

EVIDENCE_TYPE = "array<struct<broker:int,file:string,position:long,offset:long,what:string>>"

FINDING = Table(
    "gold",
    "finding",
    "One row for each finding. A finding is about one batch, marker or record, or about one transaction in "
    "one partition.",
    (
        Column("run_id", "string", "The run that reports the finding."),
        Column(
            "finding_id",
            "string",
            "A SHA-256 hash that identifies the fault. It is the same in every run, whichever replica was read.",
        ),
        Column("code", "string", "The detector that made the finding."),
        Column("class", "string", "The kind of finding, among those of this detector."),
        Column("severity", "string", "critical, major, minor or info.", accepted=SEVERITIES),
        Column(
            "certainty",
            "string",
            "proven, proven_if_complete, consistent_with or suspicion.",
            accepted=CERTAINTIES,
        ),
        Column(
            "status", "string", "new, open, resolved, not_seen or suppressed.", accepted=STATUSES
        ),
        Column("topic", "string", "Topic.", True),
        Column("partition", "int", "Partition.", True),
        Column("producer_id", "long", "Producer id.", True),
        Column("producer_epoch", "int", "Producer epoch.", True),
        Column("transactional_id", "string", "Transactional id.", True),
        Column("group_id", "string", "Consumer group.", True),
        Column("first_offset", "long", "The first affected offset.", True),
        Column("last_offset", "long", "The last affected offset (inclusive).", True),
        Column(
            "first_timestamp_ms",
            "long",
            "When the problem began. The time comes from a broker's clock if the logs have one.",
            True,
        ),
        Column("last_timestamp_ms", "long", "The last time that belongs to the problem.", True),
        Column("title", "string", "What is wrong, in one line."),
        Column("explanation", "string", "What happened, with the numbers that show it."),
        Column(
            "advice", "string", "What to do. If there is a safe command, the advice includes it."
        ),
        Column("refuted_by", "string", "What evidence would prove this finding wrong."),
        Column("evidence", EVIDENCE_TYPE, "The places in the files that show the problem."),
        Column(
            "advice_steps",
            "array<struct<instruction:string,command:string>>",
            "`advice` as a list of parts. Each part has an instruction, and may have a command. The instruction says "
            "when it is safe to run the command.",
            True,
        ),
        Column(
            "record_outcome",
            "string",
            "Whether the records of a `hanging_transaction` were committed: not_committed, committed or unknown. The "
            "first two are proven. Null if a coordinator may still end the transaction, or if the audit has neither "
            "asked a coordinator nor read its log.",
            True,
        ),
        Column(
            "record_count",
            "long",
            "How many records a finding about an application affects; `explanation` says in which way. It is 0 for an "
            "unsafe design that has done no harm yet, and null if the number is not known.",
            True,
        ),
        Column(
            "application",
            "string",
            "The application of `transactional_id` as reports print it, usually the group whose offsets the id "
            "commits. Null if the logs link the id to no group.",
            True,
        ),
    ),
    ("run_id", "finding_id"),
    since=(1, 0),
    history=OneRun.INDEPENDENT,
)

RUN = Table(
    "gold",
    "run",
    "One row for each run, with its verdict, its input and what it could check. `summary.json` holds the "
    "same facts.",
    (
        Column(
            "run_id",
            "string",
            "The name of the run. Unless you give one, it is made of `as_of_ms` and a hash of the input and the "
            "settings.",
        ),
        Column("sequence", "int", "The position of the run among the runs of this output."),
        Column("cluster_id", "string", "The id of the cluster, or `unknown`."),
        Column("verdict", "string", "passed, failed or unknown."),
        Column("exit_code", "int", "The exit code that belongs to the verdict."),
        Column("as_of_ms", "long", "The newest time that a broker wrote in any log.", True),
        Column("is_completed", "boolean", "Whether the run has ended and has written its files."),
        Column(
            "summary",
            "string",
            "The summary as JSON. It has the counts, the coverage, the detectors, the inputs and the versions.",
        ),
    ),
    ("run_id",),
    since=(1, 0),
    history=OneRun.INDEPENDENT,
    why_unchecked="Its row holds the verdict, so it is written after the gate.",
)

METRIC = Table(
    "gold",
    "metric",
    "One row for each metric, application and hour or day. `transactions_begun` counts transactions at their "
    "first Ongoing record. `transactions_ongoing` is the highest number that had begun and were not complete "
    "at the same time. The other counts use the time of the coordinator's decision, which is PrepareCommit "
    "or PrepareAbort. They are `transactions_prepared` (decided, but not complete), `transactions_committed` "
    "and `transactions_aborted`. The last one includes `transactions_timed_out` and `transactions_fenced`. "
    "`commit_latency` is the time from the decision to the completion, or to the end of the log. "
    "`marker_latency` is the time from the decision to each marker, so it compares the clocks of two "
    "brokers. `epochs_burnt` counts the producer epochs that transactions used up in a day. For "
    "`group_rebalances` and `group_lag`, `application` is the consumer group. The lag is the sum over the "
    "group's partitions at the end of the copy. It is missing unless all of these partitions were copied.",
    (
        Column("run_id", "string", "The run that computed the value."),
        Column("copy", "int", "The number of the copy of the cluster."),
        Column("name", "string", "What was counted or measured."),
        Column(
            "application",
            "string",
            "The application, as derived from its transactional ids. If there are more than 200, the rest are "
            "combined as `(other)`.",
        ),
        Column(
            "quantile", "int", "For a latency, the percentile: 50, 95 or 99. Null for counts.", True
        ),
        Column("bucket_start_ms", "long", "Beginning of the hour or day, in UTC."),
        Column("bucket_ms", "long", "The length of the hour or day: 3600000 or 86400000."),
        Column("value", "double", "The value of the metric."),
        Column("unit", "string", "transactions, epochs, ms, rebalances or offsets."),
    ),
    ("run_id", "copy", "name", "application", "quantile", "bucket_start_ms"),
    since=(1, 0),
    history=OneRun.INDEPENDENT,
)

FIGURE = Table(
    "gold",
    "figure",
    "The numbers for the charts and the health checklist of `report.html`. They are stored so that `report` "
    "and `gate` need no Spark. The content of `detail` may change between releases, so build your own charts "
    "on `gold.metric`.",
    (
        Column("run_id", "string", "The run that computed the numbers."),
        Column("name", "string", "transactions, ids, epochs, lag, writes or records."),
        Column(
            "detail",
            "string",
            "The totals, the highest values and the points of the charts, as JSON.",
        ),
    ),
    ("run_id", "name"),
    since=(1, 1),
    history=OneRun.INDEPENDENT,
    why_unchecked="No verdict rests on it, and missing figures are computed again.",
)

TABLES = (FINDING, RUN, METRIC, FIGURE)
