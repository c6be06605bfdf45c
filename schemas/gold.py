"""Gold: what people act on."""

from enum import StrEnum

from schemas.table import Column, OneRun, Table

SEVERITIES = ("critical", "major", "minor", "info")
CERTAINTIES = ("proven", "proven_if_complete", "consistent_with", "suspicion")
STATUSES = ("new", "open", "resolved", "not_seen", "suppressed", "ended")
CURRENT = ("new", "open")
"""The statuses of findings that are present in this run and not suppressed."""
ENDED = ("resolved", "ended")
"""The statuses of findings whose end this run shows. Later runs do not list them."""


class EndReason(StrEnum):
    """The values of `gold.finding.end_reason`. Only `REPAIRED` gives the status `resolved`."""

    REPAIRED = "repaired"
    WRONG_MARKER = "wrong_marker"
    OUTCOME_UNKNOWN = "outcome_unknown"
    RECORDS_GONE = "records_gone"
    TRUNCATED = "truncated"
    RECREATED = "recreated"
    TOPIC_DELETED = "topic_deleted"
    DECLARATION_CHANGED = "declaration_changed"
    RULE_CORRECTED = "rule_corrected"
    REPLACED = "replaced"
    NOT_FOUND_AGAIN = "not_found_again"
    REFUTED = "refuted"


END_REASONS = {
    EndReason.REPAIRED: "The fault was repaired.",
    EndReason.WRONG_MARKER: "A marker with the wrong outcome has ended the transaction.",
    EndReason.OUTCOME_UNKNOWN: "The transaction has ended, but the logs do not show that it got the right marker.",
    EndReason.RECORDS_GONE: "Its records have left the log. That does not undo their effect.",
    EndReason.TRUNCATED: "The log was truncated or replaced, and no longer has its records.",
    EndReason.RECREATED: "Its topic was deleted and created again.",
    EndReason.TOPIC_DELETED: "Its topic was deleted.",
    EndReason.DECLARATION_CHANGED: "The declaration or the limit that it broke was changed in the settings.",
    EndReason.RULE_CORRECTED: "A release corrected the rule, and this run has not found the fault again.",
    EndReason.REPLACED: "Another finding now describes the same place more exactly.",
    EndReason.NOT_FOUND_AGAIN: "This run has checked the group or the records again, and no longer finds this.",
    EndReason.REFUTED: "It came from a copy that lacked records. This run has them, and does not find the fault.",
}


class Effect(StrEnum):
    """The values of `gold.affected_range.effect`."""

    LOST = "lost"
    REMOVED = "removed"
    REPEATED = "repeated"
    ABORTED = "aborted"
    UNEXPECTED = "unexpected"
    CHANGED = "changed"
    BLOCKED = "blocked"
    AT_RISK = "at_risk"
    UNCERTAIN = "uncertain"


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
            "status",
            "string",
            "new, open, resolved, ended, not_seen or suppressed.",
            accepted=STATUSES,
        ),
        Column("topic", "string", "Topic.", True),
        Column("partition", "int", "Partition.", True),
        Column("producer_id", "long", "Producer id.", True),
        Column("producer_epoch", "int", "Producer epoch.", True),
        Column("transactional_id", "string", "Transactional id.", True),
        Column("group_id", "string", "Consumer group.", True),
        Column(
            "first_offset",
            "long",
            "The first affected offset. For a finding about a commit, it can be that commit's offset in "
            "`__consumer_offsets`. To find the records, use `gold.affected_range`.",
            True,
        ),
        Column("last_offset", "long", "The last affected offset (inclusive).", True),
        Column(
            "first_timestamp_ms",
            "long",
            "When the problem began. The time comes from a broker's clock if the logs have one. For `delivery`, it is "
            "the timestamp of the first record, or the time of the first send.",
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
            "asked a coordinator nor read its log. `replica_divergence/missed_marker` has this column too.",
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
            "commits. Null if the logs link the id to no group. A finding about a declared producer has its name here, "
            "and in `group_id`.",
            True,
        ),
        Column(
            "extent",
            "long",
            "The size of the damage, which a suppression can limit: `record_count`, or else the number of affected "
            "offsets. Null if the finding has no such measure.",
            True,
        ),
        Column(
            "end_reason",
            "string",
            f"[Why the finding has ended](../concepts/proofs.md#when-a-proof-ends): {', '.join(EndReason)}. Null if it "
            "has not.",
            True,
        ),
        Column(
            "proven_by",
            "string",
            "The earlier run whose [proof](../concepts/proofs.md) the finding repeats. Null if this run found the "
            "fault itself, or if the fault is not proven.",
            True,
        ),
        Column(
            "open_assumptions",
            "array<string>",
            "The [assumptions](assumptions.md) that keep the finding from being proven. Null if there are none.",
            True,
        ),
        Column(
            "leader_change_offset",
            "long",
            "If the damage lies at a change of the partition's leader: the offset at which the new leader continued. "
            "Findings of one partition with the same value form one [problem](report.md#problems).",
            True,
        ),
        Column(
            "is_lower_bound",
            "boolean",
            "True if `record_count` leaves out transactions that may have the same damage. Reports then say "
            '"at least".',
            True,
        ),
        Column(
            "advice_marks",
            "array<struct<position:int,is_irreversible:boolean,saves_records:boolean,settles:array<string>>>",
            "The parts of `advice_steps`, counted from 0, that cannot be undone, that save records, or that are a "
            "check. For a check, `settles` lists the [assumptions](assumptions.md) that its result settles.",
            True,
        ),
    ),
    ("run_id", "finding_id"),
    since=(1, 0),
    history=OneRun.INDEPENDENT,
)

AFFECTED_RANGE = Table(
    "gold",
    "affected_range",
    "One row for each range of offsets whose records a finding affects. A range is only as certain as its finding. "
    "[Repair after a loss or a duplicate](../guides/repair.md) explains the effects, and how to get the records.",
    (
        Column("run_id", "string", "The run that reports the finding."),
        Column("finding_id", "string", "The finding, as in `gold.finding`."),
        Column(
            "topic", "string", "The topic of the records. It may differ from that of the finding."
        ),
        Column("partition", "int", "Their partition."),
        Column("first_offset", "long", "The first offset of the range."),
        Column("last_offset", "long", "Its last offset (inclusive)."),
        Column(
            "record_count",
            "long",
            "How many records of the range are affected. Null if that is not known.",
            True,
        ),
        Column("effect", "string", f"What happened to them: {', '.join(Effect)}."),
        Column(
            "is_exact",
            "boolean",
            "Whether all records of the range are affected. Markers do not count, and neither do aborted records "
            "between those that a group has lost or repeated.",
        ),
        Column(
            "is_readable",
            "boolean",
            "Whether the log still had the records when this run read it. Null if the run has not read that part of "
            "the log, or if compaction or damage may have removed some.",
            True,
        ),
    ),
    ("run_id", "finding_id", "topic", "partition", "effect", "first_offset"),
    since=(1, 3),
    history=OneRun.INDEPENDENT,
    why_unchecked="No verdict rests on it.",
)

PROOF = Table(
    "gold",
    "proof",
    "What the output [remembers](../concepts/proofs.md): one row for each finding that has not ended, with its "
    "evidence and the identity of its records. Each run writes all rows again, so they outlive `keep_runs`. A finding "
    "that has ended keeps its row for one run, and a hang of committed records for as long as these are in the log.",
    (
        Column("run_id", "string", "The run that wrote the row."),
        Column("sequence", "int", "The position of that run. The rows with the highest one count."),
        Column("cluster_id", "string", "The id of the cluster, or `unknown`."),
        Column("key_name", "string", "Identifies the redaction key. Null without redaction.", True),
        Column(
            "is_proven",
            "boolean",
            "Whether the row is a proof. Other findings have a row only so that a later run can see their end.",
        ),
        Column(
            "proven_by",
            "string",
            "The last run that found the fault. Texts and evidence are from that run.",
        ),
        Column("as_of_ms", "long", "The time of the newest copy that showed the fault."),
        Column(
            "input_kind",
            "string",
            "What the records were read from: files, collected, fetched, dump or text. The last means an export, "
            "or a dump that may be incomplete or edited.",
        ),
        Column(
            "rule_version",
            "int",
            "The version of the rules. It is 0 for findings of 1.2.0 and earlier.",
        ),
        Column(
            "declaration",
            "string",
            "The declaration or the limits that the finding depends on.",
            True,
        ),
        Column(
            "records",
            "array<struct<topic:string,topic_id:string,partition:int,first_offset:long,last_offset:long,"
            "leader_epoch:int,crc:long>>",
            "The finding lasts as long as these offsets. `leader_epoch` is the highest one that the log had. `crc` is "
            "the checksum of the first batch, if a major or critical proof is about the batches of a producer.",
        ),
        Column(
            "ranges",
            "array<struct<topic:string,partition:int,first_offset:long,last_offset:long,effect:string,"
            "record_count:long,is_exact:boolean,is_readable:boolean,topic_id:string,is_recalled:boolean>>",
            "The affected records. Each run compares them with its logs to make `gold.affected_range`.",
            True,
        ),
        Column(
            "instance_names",
            "array<string>",
            "For a state store: the folder and the process id of its instance. For a Spark job: the id of its query. "
            "For a pipeline: its output, and where the fault began.",
        ),
        Column(
            "outcome_basis",
            "string",
            "For a hang: what is known about its records, as in `silver.partition_txn`. It is contradicted if two runs "
            "have proven opposite outcomes.",
            True,
        ),
        Column("outcome_last_offset", "long", "The last offset that this outcome covers.", True),
        Column(
            "outcome_epoch",
            "int",
            "The highest producer epoch of the batches that it covers.",
            True,
        ),
        Column("outcome_batch_count", "long", "The number of these batches.", True),
        Column("outcome_checksum", "long", "The sum of their checksums.", True),
        Column("outcome_log_end_offset", "long", "They had no marker below this offset.", True),
        Column(
            "counted_records",
            "long",
            "For an application: the damage in the transactions that the last run could count. `extent` includes "
            "earlier damage.",
            True,
        ),
        Column("counted_since_ms", "long", "The time of the first of these transactions.", True),
        Column("counted_until_ms", "long", "The time of the last one.", True),
        Column(
            "counted_offset",
            "long",
            "The last commit with damage, as an offset of `__consumer_offsets`.",
            True,
        ),
        *(
            column
            for column in FINDING.columns
            if column.name not in ("run_id", "status", "proven_by")
        ),
    ),
    ("run_id", "cluster_id", "key_name", "finding_id"),
    since=(1, 3),
    history=OneRun.INDEPENDENT,
    why_unchecked="The next audit checks its rows before it uses them.",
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
        Column(
            "audit_scope",
            "string",
            "cluster or topics. Null in a run of release 1.5 or earlier.",
            True,
        ),
        Column(
            "audited_ms",
            "long",
            "When the audit ran, by the clock of its machine. Null in a run of release 1.9 or earlier.",
            True,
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
    "group's partitions at the end of the copy. It is missing unless all of these partitions were copied. "
    "`pipeline_arrived`, `pipeline_pending`, `pipeline_lost`, `pipeline_removed`, `pipeline_repeated` and, with "
    "`same`, `pipeline_changed` are the "
    "totals of `silver.delivery` for a group or checkpoint, in the hour of the copy. They are missing unless it was "
    "fully checked.",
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
        Column("unit", "string", "transactions, epochs, ms, rebalances, offsets or records."),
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

TABLES = (FINDING, AFFECTED_RANGE, PROOF, RUN, METRIC, FIGURE)
