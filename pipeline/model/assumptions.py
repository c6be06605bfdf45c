"""What a rule takes for granted, although a correct application or broker can behave otherwise.

A rule lists in `Finding.assumes` the assumptions that its evidence has left open:

    assumes=[*Assumption.TIMESTAMP_IS_ARRIVAL.unless(is_broker_time), Assumption.NO_PAUSE]

`pipeline/gold/certainty/decision.py` adds those that the kind of input leaves open, such as a dump or a wrong clock.
The certainty and `refuted_by` follow from that list.
"""

from collections.abc import Iterable
from enum import Enum
from typing import NamedTuple

from schemas.gold import CERTAINTIES

_PROVEN, _PROVEN_IF_COMPLETE, _CONSISTENT_WITH, _SUSPICION = CERTAINTIES


class Terms(NamedTuple):
    """What the reports and the manual say about an assumption.

    Attributes:
        statement: What is assumed, as a sentence.
        false_for: The ordinary behaviour that breaks it. It continues "would be disproved by".
        how_to_settle: What the reader can do, as sentences.
        certainty: The highest certainty of a finding while the assumption is open. It is `proven` only if the
            assumption is not about the fault itself, but about the outcome of its records. It is `proven_if_complete`
            if the same logs would not leave it open as files.
        is_temporary: A later or more complete copy may settle or refute it. So the finding does not last like a proof,
            and each run decides anew about it.
    """

    statement: str
    false_for: str
    how_to_settle: str
    certainty: str = _CONSISTENT_WITH
    is_temporary: bool = False


_DECLARE_OUTPUTS = "Declare the application with its `outputs` and `outputs_per_input`."
_COMPARE_RECORDS = "Declare the application with `by`, so that its records are compared."
_ASK_TEAM = "Ask the application's team."
_READ_CONSUMER_LOG = "Give the consumer's log of that time to `show --from`."


class Assumption(Enum):
    """Outputs store the names, so they must not change."""

    # Transactions and producers
    TRANSACTION_HANGS = Terms(
        "The open transaction will not end by itself.",
        "a transaction that its producer or its coordinator still ends",
        "Ask the running cluster with `blocked`, or audit a later copy of all brokers.",
        is_temporary=True,
    )
    NO_UNREAD_MARKER = Terms(
        "No marker has ended the transaction in the part of the log that could not be read.",
        "a marker in a damaged or missing segment",
        "Copy the whole folder of the partition, and audit again.",
        is_temporary=True,
    )
    COMMIT_INCLUDED_RECORDS = Terms(
        "Some of these records belonged to a transaction that was committed.",
        "records that all belonged to transactions that were never committed",
        "Look in the application's log for the records that it committed.",
        is_temporary=True,
    )
    TRANSACTION_WROTE_HERE = Terms(
        "The transaction without a marker wrote some of the records that the next marker ended.",
        "a transaction that wrote nothing to the partition, or whose records were deleted with their marker",
        "Look in the application's log for what that transaction wrote.",
    )
    MARKERS_ARE_OF_OTHERS = Terms(
        "The producer's markers belong to its other transactions.",
        "a neighbouring transaction that lacks its marker instead, or clocks that differ by more than clock_skew_ms",
        "Compare the application's log of that time with what a read_committed consumer gets.",
    )
    TIMES_MATCH_MARKERS = Terms(
        "The marker belongs to the decision that its time suggests, although the order allows another one.",
        "a broker whose clock was wrong at that time",
        "Compare the application's log of that time with what a read_committed consumer gets.",
    )
    ABORT_WAS_WITHIN_COMMIT = Terms(
        "The aborted records belong to the transaction that their producer committed next.",
        "records that were written outside any transaction, or clocks that differ by more than clock_skew_ms",
        "Look in the application's log for the records that it committed.",
    )
    COPY_FOLLOWED_MARKER = Terms(
        "The replica was in sync, and was copied after the marker was due.",
        "a coordinator whose clock is behind the time of the copy, or a lagging follower",
        "Audit the running cluster, or a second copy of all brokers, into the same output.",
        is_temporary=True,
    )
    CLOCKS_AGREE = Terms(
        "The clocks whose times the rule compares differ by at most `clock_skew_ms`.",
        "a broker whose clock is further ahead or behind",
        "Set `clock_skew_ms` above the largest difference between the brokers' clocks, and at least to 2000. Then "
        "audit the running cluster or a later copy.",
        is_temporary=True,
    )
    PARTITION_WAS_ADDED = Terms(
        "The records belong to the transaction that has their epoch in another partition.",
        "records that a broker accepted without adding their partition to the transaction",
        "Look in the application's log for what that transaction wrote.",
    )
    OUTCOME_AS_ELSEWHERE = Terms(
        "The hanging records belong to the commit that has their epoch in another partition.",
        "records that a broker accepted without adding their partition. They would still hang, but not be committed",
        "Look in the application's log for the records that it committed.",
        certainty=_PROVEN,
    )
    TRANSACTION_COMMITS = Terms(
        "The open transaction will be committed.",
        "a transaction that is aborted",
        "Audit again when the transaction has ended.",
        is_temporary=True,
    )
    GAP_HELD_COMMIT = Terms(
        "Some of the missing sequence numbers belonged to a committed transaction.",
        "a refused batch of the transaction that was then aborted",
        "Compare what the application committed before that abort with what a read_committed consumer gets.",
    )
    NO_CLOCK_JUMP = Terms(
        "The coordinator's clock did not jump during the transaction.",
        "a clock that was set forward while the transaction was open",
        "Compare the duration with the application's log.",
        certainty=_SUSPICION,
        is_temporary=True,
    )
    SEQUENCES_BEGAN_IN_LOG = Terms(
        "The producer sent its earlier sequence numbers to this log.",
        "a producer that kept running while the topic was deleted and created again",
        "Look for delivery errors in the producer's log.",
        is_temporary=True,
    )
    NO_INTENDED_REPEAT = Terms(
        "The application meant to write these records only once.",
        "an application that writes equal records on purpose",
        _ASK_TEAM,
    )
    NEW_EPOCH_REPEATS_RECORDS = Terms(
        "The first records of the new epoch equal the last ones of an earlier epoch.",
        "other records with older timestamps, for example after the producer's clock was set back",
        "Audit the running cluster, or log files with their payloads, once into the same output.",
        is_temporary=True,
    )
    CHECKPOINT_HELD_RECORDS = Terms(
        "A Flink job counts some of the aborted records as written.",
        "an application that wrote all of them again, as a single Flink job does when it recovers",
        "Look for failed commits in the jobs' logs.",
    )
    MEMBERS_KEEP_PRODUCERS = Terms(
        "Each member of the group keeps a producer of its own.",
        "members that hand the id to each other, and close their producer before that",
        "Look for fenced producers in the application's log.",
    )

    # Dump texts
    TEXT_REACHES_END = Terms(
        "The log still ends where its dump ends.",
        "a marker or record after the end of a dump that was cut or is out of date",
        "Audit the running cluster, or the brokers' log directories.",
        certainty=_PROVEN_IF_COMPLETE,
        is_temporary=True,
    )
    TEXT_HAS_WHOLE_FILES = Terms(
        "The dump shows every segment, index and snapshot of the partition in full.",
        "a file that was not dumped, or lines that were removed from its dump",
        "Audit the brokers' log directories.",
        certainty=_PROVEN_IF_COMPLETE,
        is_temporary=True,
    )
    TEXT_NEEDS_NO_HEADERS = Terms(
        "The checksums and leader epochs, which a deep dump of Kafka 2.1 or older lacks, would not explain it.",
        "a producer that began again at sequence 0, or a change of the coordinator",
        "Dump the same files with a newer kafka-dump-log.sh, or audit the files.",
        certainty=_PROVEN_IF_COMPLETE,
        is_temporary=True,
    )
    TEXT_IS_OF_PARTITION = Terms(
        "The batches belong to this partition, although their dump does not name it.",
        "a dump of another partition",
        "Give kafka-dump-log.sh each file with its folder, and keep the lines that begin with `Dumping`.",
        certainty=_PROVEN_IF_COMPLETE,
        is_temporary=True,
    )

    # Groups
    COMMITS_ARE_POSITION = Terms(
        "The group must read every record, and its commits are its position.",
        "a group that keeps its position elsewhere, skips records on purpose, or is no longer used",
        "If that holds, add `{group: NAME}` to the setting `applications`, and audit again.",
    )
    TIMESTAMP_IS_ARRIVAL = Terms(
        "A record arrived at the time of its timestamp.",
        "a backfill, a mirror, or a producer that sets event times",
        "Check which timestamps the producer sets. Only LogAppendTime, a later marker or an earlier audit "
        "proves when a record arrived.",
    )
    OFFSETS_WERE_RECORDS = Terms(
        "The deleted offsets held readable records.",
        "deleted offsets that held only markers, aborted records or gaps from compaction",
        "Check what the topic's producers wrote at that time.",
    )
    DELETED_BEFORE_READ = Terms(
        "The records were deleted or passed over before a consumer had fetched them.",
        "a consumer that read the records in time, and committed them later",
        _READ_CONSUMER_LOG,
        is_temporary=True,
    )
    NO_COMMIT_DURING_COPY = Terms(
        "The group did not commit again while the brokers were copied.",
        "a commit after __consumer_offsets was copied",
        "Audit a later copy.",
        is_temporary=True,
    )
    COPY_HAS_LATEST_COMMIT = Terms(
        "The copy holds the group's newest commits.",
        "a later commit that is not in the copy",
        "Audit a later copy of all brokers before you act.",
        certainty=_SUSPICION,
        is_temporary=True,
    )
    STILL_READS_TOPIC = Terms(
        "The group still reads the topic.",
        "a group that has moved to other topics",
        "Check which topics its consumers read.",
        is_temporary=True,
    )
    STARTS_AT_BEGINNING = Terms(
        "A group without a committed offset must read the records that the partition already holds.",
        "a group that starts at the end of the log",
        "Check `auto.offset.reset` of its consumers.",
    )
    NO_PAUSE = Terms(
        "A member reads and commits the partitions that it owns without long pauses.",
        "an application that pauses a partition or delays its commits on purpose",
        _ASK_TEAM,
    )
    STARTS_AT_END = Terms(
        "Without a committed offset, the consumer starts at the end of the log.",
        "a consumer with auto.offset.reset=earliest",
        "Look up auto.offset.reset of the group's consumers.",
    )
    NO_INTENDED_RESET = Terms(
        "Nobody moved or deleted the group's offsets on purpose.",
        "an application that seeks on purpose, or an administrator who reset the group",
        _ASK_TEAM,
    )

    # Offsets that a coordinator serves
    COMMIT_WAS_CONFIRMED = Terms(
        "The coordinator confirmed the group's last commit.",
        "a plain commit whose replication timed out, which the old group coordinator leaves out of its memory",
        "Look for a failed commit in the consumer's log. If the brokers run Kafka 4, pass `--kafka-version`.",
    )
    LEADER_HOLDS_COMMIT = Terms(
        "The leader's log still holds this commit as the group's last one.",
        "a tombstone that the cleaner removed before it was fetched",
        "Fetch into an empty folder, and audit that copy without `--incremental`.",
    )
    MEMBER_USED_OFFSET = Terms(
        "A member continued at the wrong offset.",
        "members that kept their own position, or that started after the coordinator had read its log again",
        "Look in the consumers' logs for the offset at which the partition continued.",
    )

    # Applications
    NO_FILTER = Terms(
        "Each input record must produce output.",
        "an application that drops these records on purpose, or stores them somewhere else",
        _DECLARE_OUTPUTS,
    )
    NO_OWN_OUTPUT = Terms(
        "The application writes only the output of new input records.",
        "an application that writes records of its own, for example on a timer, or when it starts or stops",
        _DECLARE_OUTPUTS,
    )
    OUTPUT_FOLLOWS_INPUT = Terms(
        "The output of a record is in the transaction that commits its offset.",
        "records that wait in a retry topic, a state store or another durable buffer",
        _COMPARE_RECORDS,
    )
    RESUMES_AT_COMMIT = Terms(
        "After a restart, the application continues exactly at its committed offset.",
        "an application that seeks to a position of its own when it starts, as Flink does",
        _COMPARE_RECORDS,
    )
    TRANSACTIONS_HELD_OFFSETS = Terms(
        "Each transaction whose history is compacted has committed offsets of this group.",
        "a producer that also writes on a timer, or for another group",
        _COMPARE_RECORDS,
    )
    WRITES_MATCHING_TOPIC = Terms(
        "The group itself writes the topic whose counts match its commits.",
        "another application that writes that topic",
        _COMPARE_RECORDS,
    )
    NO_SHARED_PRODUCERS = Terms(
        "Each member of the group has its own producers.",
        "a process that runs both members and shares its producers between them",
        _DECLARE_OUTPUTS,
    )
    WANTS_COMMITTED_ONLY = Terms(
        "The application must not process aborted records.",
        "an application that is meant to see aborted records",
        _ASK_TEAM,
    )

    # Replicas
    REPLICA_MISSED_MARKER = Terms(
        "The replica lacks the marker of these records, and gives them the wrong outcome.",
        "records that have the right outcome on this replica",
        "Look in the application's log for the outcome of their transaction.",
        is_temporary=True,
    )
    COPY_HAS_WHOLE_REPLICA = Terms(
        "The copy holds all files of the replica that lacks the records.",
        "a segment that was cut or left out when the broker was copied",
        "Compare the sizes of the copied files with those on the broker.",
        is_temporary=True,
    )
    TAIL_WAS_NOT_REPLICATED = Terms(
        "The records that differ were above the high watermark, which the input does not show.",
        "an unclean leader election that removed acknowledged records",
        "Audit the whole log directories, with `replication-offset-checkpoint` and `__cluster_metadata`.",
        is_temporary=True,
    )
    SAME_TOPIC = Terms(
        "The topic, which has no topic id, is the one that the earlier run read.",
        "a topic that was deleted and created again",
        "Look in the controller's log for a deletion of the topic.",
    )
    WAS_BELOW_HIGH_WATERMARK = Terms(
        "The earlier copy's last records were replicated, although its checkpoint is absent or newer than its log.",
        "a clean leader election during that copy, which removed only records that were not replicated",
        "Look in the brokers' logs for the time of the truncation.",
    )
    NO_OTHER_CLEANER = Terms(
        "No replica has fetched a compacted log from a broker that is not in the copy.",
        "a former leader whose cleaner had come further",
        "Check whether the keys of these records have later values. If they all do, nothing is wrong.",
        is_temporary=True,
    )

    # Checkpoints
    NO_RUNNING_BATCH = Terms(
        "The job's unfinished batch has not read these records.",
        "a batch that read the records in time, and is still running",
        "Audit again after that batch has ended.",
        is_temporary=True,
    )
    OFFSETS_PRECEDE_BATCH = Terms(
        "The log had reached the end offsets of a Spark batch when that batch began.",
        "a job in real-time mode",
        "Check the job's trigger.",
    )

    # Missing rows
    NO_ROWS_DELETED = Terms(
        "Nobody deleted these rows from the table on purpose.",
        "an erasure, or a table that deletes its old rows",
        "Ask the owner of the table. The audit can tell if it sees the rows first, or runs before VACUUM and "
        "before the table's history expires.",
    )
    OLDER_ROWS_NOT_COPIED = Terms(
        "The new table lacks the rows of the former one.",
        "a table that was rebuilt with all its rows",
        "Compare it with a backup of the former table, and accept the finding.",
    )
    ROW_IS_OF_FORMER_TOPIC = Terms(
        "The table's rows with these offsets belong to the former topic of this name.",
        "a table that has the new records instead of the former ones",
        "Compare some of the records with the rows by their content.",
    )
    NO_UNSEEN_TOMBSTONE = Terms(
        "No tombstone that the copy lacks has deleted these rows.",
        "a key that was deleted after the topic was copied",
        "Audit a newer copy into the same output.",
    )
    NO_NEWER_ROW = Terms(
        "The rows of these keys were not written after the copy.",
        "a key that was created again after the topic was copied",
        "Audit a newer copy into the same output.",
    )
    IS_NEW_CHANGE = Terms(
        "These changes do not repeat changes that have left Kafka.",
        "a change that Debezium sent again, and that the pipeline rightly ignored",
        "Compare some of the rows with the source database. If the table has an undeclared `version`, declare it.",
    )
    HIGHEST_VERSION_WAS_NEWEST = Terms(
        "These records, which an earlier release chose by their version, were the newest changes of their keys.",
        "a later change with a lower position in the database's log, as after a snapshot or in a new binlog file",
        "Compare the table with the source database. If they are equal, accept the finding.",
    )
    NO_DEAD_LETTER = Terms(
        "These records are not among the dead letters that could not be matched.",
        "a dead letter without headers, or one that has left Kafka",
        "Look for the records among the dead letters. For later ones, set the connector's "
        "`errors.deadletterqueue.context.headers.enable` to true.",
    )
    SENT_BEFORE_COPY = Terms(
        "The producer had sent these rows before the copy.",
        "rows that are newer than the copy, or that still wait in an outbox",
        "Name a column with a time and its zone in the setting `time` of `sent`, and audit again.",
        is_temporary=True,
    )
    SENT_TO_PRESENT_TOPIC = Terms(
        "These sends went to the topic that the copy has.",
        "a topic that was created, or created again, after them",
        "If the topic is younger than these rows, accept the finding. Otherwise they are lost, which "
        "`starts: earliest` declares.",
        is_temporary=True,
    )
    OFFSET_HELD_LATER_SEND = Terms(
        "Each of these offsets held the later of the two sends that were acknowledged with it.",
        "a broker that took the later send for a retry, or a topic that was created again",
        "Ask a consumer of the topic which of the two events it has.",
    )
    IDS_ARE_SPELLED_ALIKE = Terms(
        "Both sides spell these ids alike.",
        "ids that differ only in leading zeros, separators or letter case",
        "Compare some of these ids on both sides. If only the spelling differs, convert them in a `query`, or name "
        "another id in `by`. Otherwise the records are lost.",
        is_temporary=True,
    )
    ROWS_ARE_OTHER_EVENTS = Terms(
        "These rows are other events than the earlier rows with their ids.",
        "an event that was sent again although it had arrived",
        "Compare these rows with the earlier ones. If they are the same events, declare `deduplicates: true`. "
        "Otherwise they are lost, and `by` must name a unique event id.",
        is_temporary=True,
    )
    IS_ONLY_WRITER = Terms(
        "The source must have a row for each record of the topic.",
        "another producer that has begun to write the topic, or a source that is saved long before the copy",
        "Check that the job which writes the source is running. If it runs long before each copy, raise `max_pause`. "
        "If the records are those of another producer, accept the finding.",
        is_temporary=True,
    )
    KEEPS_DELETED_KEYS = Terms(
        "The table must keep the rows of a key that the topic has deleted.",
        "a pipeline that deletes a row for a tombstone or a delete event",
        "If the table has one row for each key, declare `upserts: true`.",
    )
    IS_FIRST_OF_ID = Terms(
        "No other record with the same id has delivered the events of these records.",
        "a duplicate whose first copy has expired",
        "Ask a consumer of the output whether it has these events.",
    )
    OUTPUTS_WERE_KEPT = Terms(
        "Retention and compaction have not removed the outputs of these records.",
        "a pipeline whose clock is behind, or the loss of other records that were taken for removed",
        "Ask a consumer of the output whether it has these events.",
    )
    SKIPPED_RECORDS_NEED_ROWS = Terms(
        "Some of the records before the new checkpoint need a row.",
        "a job that would have dropped all of them",
        "Declare the job's filter with `where`.",
    )

    # Kafka Streams state
    IS_CHANGELOG = Terms(
        "The topic is a changelog of this application.",
        "an ordinary topic that is named like a changelog",
        "Audit again with the application's `--state-dir`.",
        is_temporary=True,
    )
    STORE_HAS_NO_WINDOWS = Terms(
        "The store is a key-value store.",
        "a window store, whose old records are meant to be deleted",
        "Audit again with the application's `--state-dir`.",
        is_temporary=True,
    )
    COPY_HAS_LOG_START = Terms(
        "The brokers have deleted the start of the log, although the input shows no setting that allows it.",
        "a copy that lacks the oldest segments",
        "Audit the running cluster, or a complete copy with __cluster_metadata.",
        is_temporary=True,
    )
    OLD_ENTRIES_ARE_NEEDED = Terms(
        "The store needs the old entries that its changelog does not keep.",
        "a store whose entries are meant to expire, are all written again in time, or were dropped on purpose",
        "Ask the application's team. An audit with `--state-dir` and `deep: true` shows whether the store "
        "holds such entries.",
    )
    STORE_COPY_IS_CURRENT = Terms(
        "The state directory was read after the instance had last started.",
        "a copy of the state directory that was taken before the instance last started",
        "Audit a new copy of the state directory with `deep: true`.",
        is_temporary=True,
    )
    RESULTS_ARE_REPEATABLE = Terms(
        "The same input gives the same results.",
        "results that depend on more than the input, such as the clock",
        "Check some of the application's results against its input.",
    )

    # Mirrors
    COPIES_ARE_TOLD_APART = Terms(
        "Each record of the target is the copy of the source record that fits its neighbours best.",
        "identical records, of which the mirror has copied others than it seems",
        "Compare the timestamps of these records on both sides. A unique id in a header prevents the question.",
    )
    MIRROR_READS_ABORTED = Terms(
        "The records are copies of the aborted records that they equal.",
        "copies of committed records with the same content",
        "Look up `isolation.level` of the mirror's consumer.",
    )
    MIRROR_KEEPS_RECORDS = Terms(
        "The records that only the target has come from another writer, and that writer has sent no others.",
        "a mirror that changes some records or their partitions, or a producer that writes to both clusters",
        "Check the mirror's transforms, and who may write to the target topic.",
    )
    MIRROR_COPIES_HISTORY = Terms(
        "The mirror is meant to copy the topic from its start.",
        "a mirror that was started at the end of the topic on purpose",
        "If that was intended, suppress the finding.",
    )
    NO_NEWER_VALUE = Terms(
        "The target's cleaner has not removed the value for a newer one that this run has not read.",
        "a key that was written again while the clusters were read",
        "Run `mirror` again on both running clusters. A real loss has the same offsets then.",
    )
    SOURCE_COPY_IS_CURRENT = Terms(
        "The group has not advanced on the source since that was copied.",
        "a copy of the source that is older than the group's offset on the target",
        "Compare the running clusters, or fetch the target before the source.",
    )
    GROUP_HAS_NOT_MOVED = Terms(
        "The group has not processed these records on the target.",
        "a group that has already been failed over",
        _ASK_TEAM,
    )
    RESETS_TO_LATEST = Terms(
        "A consumer whose offset is beyond the end of the target continues at that end, or later.",
        "a consumer with `auto.offset.reset` set to `earliest` or `none`",
        "Look up the consumer's `auto.offset.reset`.",
    )

    @property
    def stored_name(self) -> str:
        return self.name.lower()

    def describe(self) -> str:
        return f"{self.value.statement} {self.value.how_to_settle}"

    def unless(self, is_settled: bool) -> tuple[Assumption, ...]:
        """Returns the assumption if it is still open, and nothing otherwise."""
        return () if is_settled else (self,)


def derive_certainty(assumes: Iterable[Assumption], highest: str = _PROVEN) -> str:
    """Returns the certainty of a finding with these open assumptions, whose class allows `highest`."""
    limits = [assumption.value.certainty for assumption in assumes]
    return max([highest, *limits], key=CERTAINTIES.index)


def read_assumptions(names: Iterable[str]) -> tuple[Assumption, ...]:
    """Reads the column `open_assumptions`, without the names that only a later release knows."""
    by_name = {assumption.stored_name: assumption for assumption in Assumption}
    return tuple(by_name[name] for name in names if name in by_name)
