"""The steps that change the options or the checkpoint of a Spark job. Findings and the answers to errors share them.

Two habits of Spark's Kafka source decide most of them:
* With read_committed, it takes the last stable offset for the end of a log (`KafkaOffsetReaderAdmin`). A job that got
  further with read_uncommitted is then beyond that end, until the open transaction has ended.
* It writes a batch to `offsets/` before it checks that batch, and runs it again at each restart
  (`MicroBatchExecution`). So a batch that cannot work still stops the job when its cause is gone.

A planned batch may be deleted only if it cannot have run. Spark gives its id to the next batch, and a sink that knows
that id ignores the new records. Only a batch that contradicts the one before it cannot have run, because Spark then
refuses it at every attempt (`getOffsetRangesFromResolvedOffsets`). One that contradicts the present log may have run.

`tests/broker/test_spark_advice.py` follows these steps with real jobs.
"""

from pipeline.model.advice import Step, make_command

CHECK_OUTPUT = Step(
    "Check whether the job's output lacks the deleted records. Only if it does, get them from their source again."
)
SKIP_DELETED = Step(
    "If the job has failed, keep its checkpoint, and restart it with the source option failOnDataLoss=false. It "
    "then skips what is gone. Remove the option when the job has caught up, because it also hides later losses. "
    "Do not change kafka.isolation.level while it is set."
)
RAISE_RETENTION = Step(
    "Keep the topic's retention longer than the job's longest outage, and alert on its lag."
)
AFTER_REMOVAL = (CHECK_OUTPUT, SKIP_DELETED, RAISE_RETENTION)
"""For a job whose offset is below the start of the log."""

STOP_BEFORE_CHANGE = Step(
    "Stop the job, and keep its checkpoint. Do not change its isolation level yet. With read_committed, Spark takes "
    "the last stable offset for the end of the log. If the job has read beyond that offset, it then fails. With "
    "failOnDataLoss=false, it can repeat or skip records instead."
)
WAIT_FOR_TRANSACTIONS = Step(
    "Wait until no transaction is open below the job's offsets. These are in the newest file in the checkpoint's "
    "folder offsets/. Check each partition of the input while the job is stopped, even if the audit saw no open "
    "transaction. Every CurrentTransactionStartOffset must be None, or at least the job's offset:",
    make_command(
        "kafka-transactions.sh", "describe-producers --topic TOPIC --partition PARTITION"
    ).command,
)
START_READ_COMMITTED = Step(
    "Only then set the source option kafka.isolation.level=read_committed, and start the job."
)
CHANGE_TO_READ_COMMITTED = (STOP_BEFORE_CHANGE, WAIT_FOR_TRANSACTIONS, START_READ_COMMITTED)
"""These hold whatever the copy shows, because the job and its producers have run on since."""

CHECK_LOG = Step(
    "Keep the job stopped. Check that it reads this cluster. Then find out whether the topic was created again, or "
    "whether the brokers' logs show a truncation. Do not set failOnDataLoss=false: the job would continue at the "
    "lower offset, and skip or repeat records."
)
START_NEW_CHECKPOINT = Step(
    "If the log was replaced or truncated, keep the old checkpoint, and start the job with a new checkpointLocation. "
    "In startingOffsets, give each partition the first offset that the job has not processed. For a new topic, "
    "that is -2 (earliest). For a truncated log, it is the offset at which the log was cut, if the job had passed it. "
    "For the other partitions, take it from the last batch of which the output has all records. "
    "A new checkpoint has none of the query's state, and its batch ids begin at 0, so also change a txnAppId that "
    "you have set."
)
AFTER_OTHER_LOG = (CHECK_LOG, START_NEW_CHECKPOINT)
"""For a job whose offset is known not to fit the log."""

_REMOVE_BATCH = (
    "Spark runs the planned batch that failed again at every restart. It is the newest file in the checkpoint's folder "
    "offsets/. Compare it with the file before it, or for batch 0 with the file 0 in sources/. Check that {is_wrong}, "
    "that the folder commits/ has no file of that name, and that the job has not run it with failOnDataLoss=false. If "
    "all that holds, make a backup of the checkpoint, and delete the file together with its hidden .crc file, if there "
    "is one. Otherwise delete nothing, because the batch may have written output."
)
REMOVE_BACKWARD_BATCH = Step(
    _REMOVE_BATCH.format(is_wrong="it has a lower offset for a partition than that file")
    + " If the job has gone back with failOnDataLoss=false, stop here, because a restart would repeat records. "
    "Declare its checkpoint, audit again, and give that path to the command show. It prints a filter for those "
    "records.",
    is_irreversible=True,
)
REMOVE_PARTIAL_BATCH = Step(
    _REMOVE_BATCH.format(is_wrong="it lacks a partition which that file has"), is_irreversible=True
)
RESTART = Step(
    "Start the job again, and keep its checkpointLocation and its options. It continues after its last finished batch."
)
ONLY_IF_INTACT = Step(
    "Go on only if the log is intact. An open transaction or a change of leader has then caused the lower end."
)
AFTER_LOWER_END = (
    *AFTER_OTHER_LOG,
    ONLY_IF_INTACT,
    REMOVE_BACKWARD_BATCH,
    WAIT_FOR_TRANSACTIONS,
    RESTART,
)
"""For a job to which Kafka has reported a lower end, if the reason is not known."""

CHECK_ISOLATION_CHANGE = Step(
    "Keep the job stopped, and do not set failOnDataLoss=false: the job can repeat or skip records. Go on only if "
    "kafka.isolation.level was changed to read_committed just before the failure, or if the job's offset comes "
    "from startingOffsets. Otherwise the transaction is not the cause, and the log may have been replaced or "
    "truncated. The command `explain PARTITION_OFFSET_CHANGED` has the steps for that."
)
AFTER_STABLE_END = (CHECK_ISOLATION_CHANGE, REMOVE_BACKWARD_BATCH, WAIT_FOR_TRANSACTIONS, RESTART)
"""For a job whose lower end is the first offset of a transaction that reaches beyond the job's offset."""

KEEP_UNFINISHED_BATCH = Step(
    "If kafka.isolation.level was changed to read_committed just before the failure, follow the next two steps. Do "
    "not delete the unfinished batch, because it may have written output. Do not set failOnDataLoss=false, because "
    "the job can then skip the rest of that batch."
)
AFTER_BLOCKED_BATCH = (KEEP_UNFINISHED_BATCH, WAIT_FOR_TRANSACTIONS, RESTART)
"""For a job that could not read its unfinished batch, which ends beyond the last stable offset."""
