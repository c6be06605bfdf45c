# ClientError in ../client_errors.py describes the keys.
# The messages are those of Java's Errors, TransactionManager and Sender, librdkafka, kafka-python, sarama, franz-go and KafkaJS.
family:
  title: Producers and transactions
  advice: ask about the transactional id
  question: TRANSACTIONAL_ID

errors:
  - names: [ProducerFencedException, PRODUCER_FENCED, _FENCED]
    codes: [90, -144]
    messages:
      - '(?<!either )there is a newer producer with the same transactionalid'
      - 'fenced by (a )?newer instance'
      - 'has been fenced by another producer'
    fallbacks:
      - '\bproducers? (\w+ ){0,3}fenced\b'
      - '\bfenced producer'
    happened: The coordinator has bumped the epoch of this transactional id, so this producer may not write any
      more. The message mentions a newer producer even if there is none, also with clients of version 4.
    written: unknown
    sender: transactional_producer
    data: If a commit got this error, an earlier attempt of that commit may have succeeded. A transaction that was
      still open is aborted, and its records are lost unless the application repeats its work. Kafka Streams does
      that. A Flink job that was restored from a checkpoint that includes them does not. Earlier commits are not
      affected.
    log: They show each change of the epoch with its time, and whether the client, a timeout or a fence ended
      the transaction. They do not show the host of a newer producer. The detector `fencing_storm` reports ids
      whose producers fence each other again and again.
    causes:
      - &timeout
        name: timeout
        text: The transaction was open for longer than transaction.timeout.ms, so the coordinator aborted it.
        remedy: Check that the records were sent again. Then find out why the producer stopped or was slow. If
          it was only slow, raise transaction.timeout.ms.
        is_traced: true
      - &fence
        name: fence
        text: A newer producer called initTransactions with the same transactional id.
        remedy: After a restart or a rebalance, the newer producer continues the work. If this repeats, look for
          two deployments with the same transactional.id. In Kafka Streams, that is the application.id.
        is_traced: true
      - name: already_committed
        text: The transaction was already committed, and a restored job repeated the commit. With transaction
          version 2, each commit bumps the epoch.
        is_traced: true
    steps:
      - Close this producer. It cannot be used any more.

  - names: [InvalidProducerEpochException, INVALID_PRODUCER_EPOCH]
    codes: [47]
    messages:
      - 'attempted to produce with an old epoch'
      - 'attempted an operation with an old epoch'
    fallbacks:
      - 'invalid producer epoch'
    happened: The broker refused a request, because the producer's epoch is no longer the current one.
    written: unknown
    sender: transactional_producer
    data: If a transaction was still open, it is aborted, and read_committed consumers never see its records. Older
      clients and brokers also report this error for a commit, and an earlier attempt of that commit may have
      succeeded. Earlier commits are not affected.
    log: They show why and when the epoch changed, and which records were aborted. The detector `slow_transaction`
      reports transactions that a timeout ended.
    causes:
      - *timeout
      - *fence
    steps:
      - Abort the transaction. If the error is fatal, as in librdkafka, or if the abort fails, close the producer.

  - names: [Transaction aborted at its timeout]
    messages:
      - 'completed rollback (of )?ongoing transaction'
    happened: A transaction of this id was open for longer than the producer's transaction.timeout.ms, so its
      coordinator aborted it. The producer's next call fails, usually with InvalidProducerEpochException or ProducerFencedException.
    written: 'no'
    sender: transactional_producer
    data: read_committed consumers never see the records of this transaction. They are lost unless the application
      sends them again. Kafka Streams does that. A Flink job that is restored from a checkpoint that includes
      them does not.
    log: They show when the transaction began and which records were aborted. They do not show what the producer
      did in the meantime.
    causes:
      - name: producer_gone
        text: The producer crashed or was stopped while its transaction was open.
      - name: producer_slow
        text: The producer was too slow, for example because of a long pause or a slow checkpoint.
        remedy: Shorten its transactions, or raise transaction.timeout.ms. The brokers' transaction.max.timeout.ms
          is the limit.
    steps:
      - Check whether the application has repeated the work of this transaction.

  - names: [OutOfOrderSequenceException, OUT_OF_ORDER_SEQUENCE_NUMBER]
    codes: [45]
    messages:
      - 'received an out of order sequence number'
      - 'out of order sequence number for producer'
      - 'invalid sequence number for (new epoch|producer)'
      - 'failed due to (skipped sequence numbers|sequence desynchronization)'
      - 'failed with rewound sequence number'
    fallbacks:
      - 'out of order sequence'
    happened: The leader of the partition refused a batch, because its sequence number does not follow the last
      one that the leader knows of this producer.
    written: unknown
    data: The refused request wrote nothing, but an earlier attempt may have written the same batch. Records that
      were acknowledged before it may be lost.
    log: The detector `replica_divergence` reports records that a new leader did not have, and `sequence_gap`
      reports missing sequence numbers. A refused batch leaves no trace.
    causes:
      - name: earlier_batch_failed
        text: An earlier batch failed, for example because it ran into delivery.timeout.ms.
        remedy: Look for an earlier error of this producer.
      - name: sequences_truncated
        text: A new leader was elected that did not have the earlier records.
        remedy: Look for unclean leader elections.
      - name: state_lost
        text: The broker no longer had the producer's state, because it expired or its records were removed.
      - name: batch_overtaken
        text: The broker accepted a later batch first. It accepts any sequence number from a producer that the partition
          does not know (KAFKA-15591).
        remedy: Check in the producer's log whether the refused records were sent again. To prevent this, set
          max.in.flight.requests.per.connection=1.
      - name: old_retry
        text: The batch repeats a sequence number that was already stored. A broker recognises a retry only among the
          producer's last five batches.
        remedy: Compare the stored records with the refused ones.
    steps:
      - Check in the producer's log whether it recovered. Without a transaction, the Java client retries the batch
        by itself. librdkafka retries after skipped sequence numbers, and otherwise reports a fatal error.

  - names: [InvalidPidMappingException, INVALID_PRODUCER_ID_MAPPING]
    codes: [49]
    messages:
      - 'producer id which is not currently assigned to its transactional id'
    happened: The producer used a producer id that the coordinator does not connect with its transactional id.
    written: unknown
    sender: transactional_producer
    data: Nothing that was committed is lost. The broker refuses what this producer sends from now on.
    log: They show a new producer id and the removal of an id from `__transaction_state`, until that topic is
      compacted. The detector `id_hygiene` reports ids that expired.
    causes:
      - name: id_expired
        text: The transactional id was unused for longer than transactional.id.expiration.ms (7 days by default),
          so the coordinator removed it.
        remedy: Use the id more often, or raise transactional.id.expiration.ms.
        is_traced: true
      - name: epoch_exhausted
        text: The epochs of the old producer id ran out, so the coordinator gave the transactional id a new one.
          A restored job that repeats its last commit still uses the old producer id.
        remedy: Check whether that transaction is COMMITTED. If it is, nothing is lost.
        is_traced: true
      - name: unknown_to_coordinator
        text: The coordinator never had this producer id. For example, the job was restored against another cluster.
        is_traced: true
    steps:
      - Create a new producer and call initTransactions. Java clients from 2.5 to 3.9 let you abort and continue
        instead, but a fenced instance can then duplicate the work of its successor (KAFKA-18019).
      - Continue from the committed offsets, because another producer may have done the same work in the meantime.

  - names: [ConcurrentTransactionsException, CONCURRENT_TRANSACTIONS]
    codes: [51]
    messages:
      - 'another concurrent operation on the same transaction was ongoing'
    happened: The coordinator is still ending the previous transaction of this id, or is busy with another request
      for it. Clients retry by themselves. For some milliseconds, this is normal.
    written: unknown
    sender: transactional_producer
    data: This error alone loses nothing. read_committed consumers wait in the partitions whose marker is missing.
    log: The detector `slow_transaction` shows how long each transaction took from its decision to its end. The
      class `prepare_stuck` of `hanging_transaction` names the partition whose marker is missing.
    steps:
      - If the error lasts for more than a minute, check that every partition of the transaction has a leader
        and enough replicas in sync.

  - names: [InvalidTxnStateException, INVALID_TXN_STATE]
    codes: [48]
    messages:
      - 'attempted a transactional operation in an invalid state'
      - 'partition was not added to the transaction'
    fallbacks:
      - 'invalid (txn|transaction) state'
    happened: The broker refused a request that does not fit the state of the transaction.
    written: unknown
    sender: transactional_producer
    data: The refused request changed nothing, but an earlier attempt may have been carried out. This error does not
      say whether the transaction was committed or aborted.
    log: They show how and when the transaction ended, and who ended it.
    causes:
      - name: send_after_timeout
        text: The producer sent a record after its transaction had been aborted at transaction.timeout.ms. The
          broker should answer that with InvalidProducerEpochException, from which Kafka Streams recovers. Because
          of a defect, it can answer with this fatal error (KAFKA-19690).
        remedy: Upgrade the brokers. The defect is $fix_19690. Also find out why the producer stalled.
        unless: 'endtxn|(failed|unable) to commit|trying to commit|kafkacommitter'
      - name: commit_after_abort
        text: The producer tried to commit a transaction that was already aborted, for example after its timeout.
        unless: 'error encountered sending record|partition was not added|got error produce response'
      - name: no_transaction
        text: The producer tried to end a transaction that was not open, or to abort one that was already committed.
        unless: 'error encountered sending record|partition was not added|got error produce response'
      - name: partition_not_added
        text: The producer wrote to a partition that is not part of its transaction. Brokers check this from 3.6
          on.
        unless: 'endtxn|(failed|unable) to commit|trying to commit|kafkacommitter'
    steps:
      - Create a new producer.

  - names: [TransactionAbortableException, TRANSACTION_ABORTABLE]
    codes: [120]
    messages:
      - 'the client can abort the transaction to continue'
      - 'server encountered an error with the transaction'
      - 'request was aborted after exhausting retries'
    happened: A request of the transaction failed, and the client asks for an abort.
    written: unknown
    sender: transactional_producer
    data: The failed batch may be in the log, for example after a timeout. After an abort, read_committed consumers
      see no record of the transaction.
    log: They show the batches that arrived, and how the transaction ended.
    causes:
      - name: not_verified
        text: The broker sent this error, for example because it could not verify that a partition belongs to the
          transaction.
        unless: 'after exhausting retries'
      - name: client_gave_up
        text: The Java client made this exception from another one, such as a timeout, another retriable error or
          InvalidTxnStateException.
        remedy: Run explain for the exception after "Caused by".
    steps:
      - Abort the transaction. If the abort succeeds, you can keep using the producer.

  - names: [NotEnoughReplicasException, NOT_ENOUGH_REPLICAS_AFTER_APPEND]
    codes: [19, 20]
    messages:
      - 'fewer in-sync replicas than required'
      - '(not enough|insufficient number of) in-sync replicas'
      - 'unable to verify the partition has been added'
    happened: The leader did not acknowledge a batch. Clients retry by themselves.
    written: unknown
    data: The batch is in the leader's log if the error came after the append, or if an earlier attempt wrote it.
      Without idempotence, each retry can write it once more.
    log: They show the batches that arrived, and transactions that wait for a marker (class `prepare_stuck`).
    causes:
      - name: few_replicas
        text: The partition has fewer replicas in sync than min.insync.replicas. The markers of transactions must
          wait too.
        remedy: Bring the replicas back in sync.
      - name: not_verified
        text: The leader could not verify a transactional write, because the coordinator was busy, moving or
          unreachable. Brokers report that with this error too, even if all replicas are in sync.
        remedy: If this lasts, check the leaders of `__transaction_state`.
    steps:
      - Check how many replicas of the partition are in sync.

  - names: [TransactionAbortedException]
    messages:
      - 'failing batch since transaction was aborted'
    happened: The application aborted its transaction, so the client dropped the records that it had not sent yet.
    written: 'no'
    sender: transactional_producer
    data: read_committed consumers see no record of an aborted transaction.
    log: They show the abort, and the records that had arrived before it.
    steps:
      - Find out why the application aborted the transaction.

  - names: [Purged records, _PURGE_QUEUE, _PURGE_INFLIGHT, ErrAborting]
    codes: [-152, -151]
    messages:
      - 'local: purged in'
      - 'client is aborting buffered records'
    happened: The client gave up on records that were not acknowledged yet. It does that at an abort, after a fatal
      error, or when the application purges its queue.
    written: unknown
    data: Records that were purged in flight had been sent, and the purge does not stop the broker from writing
      them. Records in the queue may have been sent too, because they return there to wait for a retry.
    log: They show the batches that arrived, and how a transaction ended.
    steps:
      - Look for an earlier error of this producer, or for a call that purges the queue.

  - names: [RecordTooLargeException, MESSAGE_TOO_LARGE, MSG_SIZE_TOO_LARGE, MessageSizeTooLargeError,
      RecordBatchTooLargeException, RECORD_LIST_TOO_LARGE]
    codes: [10, 18]
    messages:
      - 'message size too large'
      - 'when serialized which is larger than'
      - 'larger than the max message size the server'
      - 'message was too large, server rejected'
      - 'batch larger than (the )?configured (server )?segment size'
    happened: The producer or the broker refused a record or a batch because of its size.
    written: 'no'
    data: The record is not in the log, unless the limit was lowered between two attempts. It is lost if the
      application ignores the result of the send. If the Java client logs "splitting and retrying", it has not given
      up yet.
    log: They show nothing of the refused record.
    steps:
      - Make the record smaller, or raise the limit that refused it. The Java producer has max.request.size and
        buffer.memory, and librdkafka has message.max.bytes. The topic has max.message.bytes and segment.bytes.
      - Check that the application reads the result of every send.

  - names: [TransactionalIdAuthorizationException, TRANSACTIONAL_ID_AUTHORIZATION_FAILED]
    codes: [53]
    messages:
      - 'transactional id authorization failed'
    happened: The client's user has no permission to use this transactional id.
    written: unknown
    sender: transactional_producer
    data: The request was refused. If the permission was removed between two attempts of a commit, the first one may
      have succeeded. A transaction that is still open stays open until its timeout, or until the next producer
      starts.
    log: They show nothing of the refused request.
    steps:
      - Add ACLs that allow Write and Describe on the transactional id.
      - $acl_warning
      - Create a new producer.

  - names: [TransactionCoordinatorFencedException, TRANSACTION_COORDINATOR_FENCED]
    codes: [52]
    messages:
      - 'sending a writetxnmarker is no longer the current coordinator'
    happened: A partition refused a marker, because it has already seen a newer coordinator epoch for this producer.
    written: not_a_write
    data: The marker was not written. If the coordinator has just changed, the new coordinator writes it.
    log: The detector `hanging_transaction` shows whether the transaction stayed open.
    steps:
      - If this happened during a change of leader, you do not have to do anything.
      - If consumers wait, run the command blocked.

  - names: [Call in the wrong state, _STATE, ErrTransactionNotReady, ErrTransitionNotAllowed]
    codes: [-172]
    messages:
      - 'invalid transition attempted'
      - 'operation not valid in state (?!fatal|abortable)'
      - 'local: erroneous state'
      - 'transaction state exception'
      - 'transaction manager: transaction is not ready'
      - 'begin a transaction while already in a transaction'
      - 'transactionally if not in a transaction'
      - 'to transaction (while in state|before completing a call)'
      - 'send offsets if a transaction is not in progress'
    happened: The client itself refused a call that does not fit its state, such as a send outside a transaction
      or a second begin.
    written: unknown
    sender: transactional_producer
    data: This call sent nothing. The transaction before it may be committed, aborted or still open.
    log: They show how the last transaction ended.
    causes:
      - name: earlier_error
        text: An earlier call failed, and the application continued without an abort.
      - name: shared_producer
        text: Several threads share one transactional producer.
      - name: wrong_order
        text: The application calls the producer in the wrong order.
    steps:
      - Look for the first error of this producer in the application's log.

  - names: [UnknownProducerIdException, UNKNOWN_PRODUCER_ID]
    codes: [59]
    messages:
      - 'could not locate the producer metadata'
      - 'broker: unknown producer id'
    fallbacks:
      - 'unknown producer id'
    happened: The leader of the partition has no state for this producer.
    written: unknown
    data: The refused request wrote nothing, but an earlier attempt may have written the same batch. If the topic
      was created again or a new leader lacked the records, acknowledged records are lost.
    log: They show where the log begins, and which producers the newest snapshot still knows.
    causes:
      - name: records_removed
        text: Retention or DeleteRecords removed all records of this producer.
      - name: state_expired
        text: The producer was idle for longer than producer.id.expiration.ms. Older brokers use
          transactional.id.expiration.ms for that.
      - name: log_lost
        text: The topic was created again, or a new leader did not have the producer's records.
    steps:
      - Check in the producer's log whether it recovered. Without a transaction, Java clients from 2.5 on retry by
        themselves. librdkafka reports a fatal error if it had already retried the batch.

  - names: [DuplicateSequenceException, DuplicateSequenceNumberException, DUPLICATE_SEQUENCE_NUMBER]
    codes: [46]
    messages:
      - 'received a duplicate sequence number'
    happened: The broker had already received this batch, and did not write it a second time.
    written: 'yes'
    data: The client counts the batch as delivered. In a transaction, it still needs the commit.
    log: The detector `duplicate_batch` reports batches that really were written twice.
    steps:
      - You do not have to do anything.

  - names: [InvalidTxnTimeoutException, INVALID_TRANSACTION_TIMEOUT]
    codes: [50]
    messages:
      - 'transaction timeout is larger than the maximum'
    happened: The producer's transaction.timeout.ms is longer than the brokers' transaction.max.timeout.ms, which
      is 15 minutes by default. Flink's sink asks for 1 hour unless you set another value.
    written: not_a_write
    data: The producer could not start, so it has sent nothing.
    log: They show the timeouts of the producers that the brokers accepted.
    steps:
      - For a Flink job, raise the brokers' limit. The job needs that time to be restored, and a shorter timeout
        aborts records that its checkpoints count as written.
      - For other producers, lower transaction.timeout.ms.

  - names: [TaskCorruptedException]
    messages:
      - 'are corrupted and hence need to be re-initialized'
      - 'are corrupted and hence needs to be re-initialized'
    happened: Kafka Streams discarded the state of a task. It rebuilds the state from the changelog.
    written: unknown
    sender: framework
    data: A commit that timed out may still succeed. Otherwise the open transaction is aborted, and its input is
      read again. Without exactly-once, that can write the output twice.
    log: They show how the transaction ended, and whether the changelog lost its last records (`replica_divergence`).
    causes:
      - name: request_timed_out
        text: A commit or a send timed out.
        remedy: If this repeats, find out why the brokers answer slowly.
      - name: no_checkpoint
        text: The instance did not shut down cleanly, so its local state has no checkpoint.
      - name: changelog_out_of_range
        text: The changelog no longer holds the offset that the checkpoint names.
    steps:
      - If this happens once, you do not have to do anything.

  - names: [TaskMigratedException]
    messages:
      - 'means all tasks belonging to this thread should be migrated'
    happened: A thread of Kafka Streams may no longer write or commit for its tasks. It gives them up and joins
      the group again.
    written: unknown
    sender: framework
    data: The next owner of the task continues at the committed offsets. With exactly-once, a transaction that is
      still open is aborted. Without it, the output since the last commit is written twice.
    log: They show how the transaction ended, and the rebalances of the group.
    causes:
      - *timeout
      - name: left_group
        text: A rebalance gave the tasks to another instance, for example because this one did not poll in time.
        remedy: If this repeats, compare the time between two polls with max.poll.interval.ms.
      - *fence
      - name: send_refused
        text: A broker refused the producer's id or a sequence number. Kafka Streams reports that as a fenced
          producer too.
        remedy: Run explain for the exception after "Caused by".
        unless: 'producerfenced|invalidproducerepoch|commitfailed'
    steps:
      - If this happens once, you do not have to do anything.

  - names: ['Flink: possible data loss', possible data loss]
    messages:
      - 'because its producer is already fenced'
      - 'this most likely signals data loss'
      - 'kafkacommitter - unable to commit transaction'
      - 'data has been potentially lost'
      - 'because it''s in an invalid state. most likely the transaction has been aborted'
      - '\b(flink|job)\b.{0,200}possible data loss'
    happened: Flink could not commit a transaction that belongs to a finished checkpoint.
    written: unknown
    sender: flink_committer
    data: If the transaction was committed, nothing is lost. If it is still open, a restored job can commit it. If
      it was aborted, its records are lost. Flink does not write them again, because its checkpoint counts them as
      written.
    log: They show whether the transaction was committed or aborted, and the partitions and offsets of its records.
      See the class `timed_out` of `slow_transaction`.
    causes:
      - name: already_committed
        text: The transaction was committed before the failure, and the restored job only repeated the commit.
          That is normal.
        is_traced: true
      - name: timeout
        text: The transaction was aborted at transaction.timeout.ms, for example while the job was down.
        remedy: Set transaction.timeout.ms higher than the longest time that the job may be down. Raise the brokers'
          transaction.max.timeout.ms with it.
        is_traced: true
      - name: fence
        text: Another producer initialised the same transactional id.
        remedy: Give each job and each sink its own transactional id prefix.
        is_traced: true
    steps:
      - Flink can reuse an id, so ask for the epoch that the error names. The command show --from does that for you.

  - names: ['Flink: transaction close to its timeout']
    messages:
      - 'close to or even exceeding the transaction timeout'
    happened: Flink was about to commit the transaction of a checkpoint, and most or all of its transaction.timeout.ms
      had passed. The line gives both times.
    written: unknown
    sender: flink_committer
    data: If the commit succeeded, nothing is lost. If the coordinator had already aborted the transaction, its records
      are lost. A restored job does not write them again, because its checkpoint counts them as written.
    log: They show whether the transaction was committed or aborted, and the partitions and offsets of its records.
      See the classes `timed_out` and `near_timeout` of `slow_transaction`.
    steps:
      - Set transaction.timeout.ms above the checkpoint interval plus the longest time that the job may be down. Raise
        the brokers' transaction.max.timeout.ms with it.

  - names: [Unexpected error in a commit or abort]
    messages:
      - 'unhandled error in endtxnresponse\W+the server experienced an unexpected error'
      - 'endtxn.{0,80}(unknown_server_error|unknown broker error)'
    fallbacks:
      - 'unhandled error in endtxnresponse'
    happened: The coordinator answered a commit or an abort with an error that the client cannot handle.
    written: unknown
    sender: transactional_producer
    data: The outcome is unknown. The records may be committed or aborted, or they may still be open and block
      read_committed consumers.
    log: They show whether the transaction was committed, was aborted or is still open, and its producer epoch.
    causes:
      - name: last_epoch
        text: The transaction has producer epoch 32767, so the coordinator cannot end it (KAFKA-20090, $fix_20090).
      - name: coordinator_failed
        text: The coordinator failed in another way, for example while it wrote to `__transaction_state`.
    steps:
      - Read the log of the coordinator's broker at that time, and run explain for its exception.
      - Run the command blocked, to see whether the transaction is still open.

  - names: [Cannot execute transactional method because we are in an error state, _FATAL]
    messages:
      - 'we are in an error state'
      - 'local: fatal error'
      - 'producer id has a fatal, unrecoverable error'
      - 'because of previous invalid state transition'
      - 'not valid in state (fatal|abortable)error'
    happened: The producer has failed before, and this line only repeats that.
    written: unknown
    data: That depends on the first exception.
    log: They show how the transaction ended.
    steps:
      - Find the first exception of this producer in the application's log, and run explain for it.

  - names: [Timeout of a commit or abort]
    messages:
      - 'while awaiting endtxn'
      - '(commit|abort)transaction\W+timed out'
      - 'request endtxn\([^)]{0,40}\) timed out'
      - 'failed to flush all outstanding messages within the api timeout'
    replaces: [TimeoutException]
    happened: The end of the transaction was not confirmed in time. It may still have been carried out.
    written: unknown
    sender: transactional_producer
    data: After a commit that timed out, the application cannot know whether the records are committed, aborted
      or still open.
    log: They show whether the transaction was committed, was aborted or is still open.
    steps:
      - Repeat the same call, or close the producer. It is safe to call commitTransaction again. After a commit that
        timed out, the producer cannot abort any more.

  - names: [Timeout of initTransactions]
    messages:
      - 'while awaiting initproducerid'
      - 'while initializing transactional state'
      - 'inittransactions\W+timed out'
      - 'failed to initialize producer id: local: timed out'
      - 'request initproducerid\([^)]{0,40}\) timed out'
      - 'unable to initialize a producer id due to request failures'
    replaces: [TimeoutException]
    happened: The producer got no producer id in time.
    written: not_a_write
    data: A producer that is starting has sent nothing yet, so nothing is lost.
    log: The class `prepare_stuck` of `hanging_transaction` shows whether the previous transaction is stuck.
    causes:
      - name: small_cluster
        text: The cluster has fewer than three brokers, so it cannot create its internal topics with the default
          settings.
        remedy: On the brokers, lower transaction.state.log.replication.factor and transaction.state.log.min.isr.
          For groups, also lower offsets.topic.replication.factor.
      - name: no_leader
        text: A partition of `__transaction_state` or `__consumer_offsets` has no leader, or too few replicas
          in sync.
      - name: unreachable
        text: The client cannot reach the broker that is its coordinator.
        remedy: Check that the client can reach every advertised listener.
      - name: previous_stuck
        text: The coordinator cannot end the previous transaction of this id.
        remedy: Run the command blocked.
    steps:
      - When the cause is removed, repeat the call.

  - names: [Timeout of sendOffsetsToTransaction]
    messages:
      - 'while awaiting (addoffsetstotxn|txnoffsetcommit)'
      - 'sendoffsetstotransaction\W+timed out'
      - 'request (addoffsetstotxn|txnoffsetcommit)\([^)]{0,40}\) timed out'
      - 'offsets to transaction.{0,200}timed out'
    replaces: [TimeoutException]
    happened: The coordinator of the transaction or of the group did not confirm the offsets in time.
    written: unknown
    sender: transactional_producer
    data: Nothing of this transaction is committed yet.
    log: They show whether the offsets arrived, and how the transaction ended.
    steps:
      - Repeat the call, or abort the transaction. Do not commit until the call has succeeded.
      - If the error lasts, check the leaders of `__consumer_offsets`.

  - names: [Expired records, _MSG_TIMED_OUT, ErrRecordTimeout, ErrRecordRetries]
    codes: [-192]
    messages:
      - 'expiring \w+ record'
      - 'has passed since (batch creation|last append|last attempt)'
      - 'local: message timed out'
      - 'message\(s\) (timed out|failed delivery)'
      - 'records have timed out before they were able'
      - 'record failed after being retried too many times'
    replaces: [TimeoutException]
    happened: The producer gave up on records that were not acknowledged. Usually delivery.timeout.ms has passed,
      which is message.timeout.ms in librdkafka, or the client has used all its retries.
    written: unknown
    data: The records may or may not be in the log. Their transaction cannot be committed any more.
    log: They show the batches that arrived, and how the transaction ended.
    steps:
      - If librdkafka says "failed delivery", read the delivery reports, because any error can cause that.
      - If this repeats, check the partition's leader and its replicas in sync.

  - names: [Timeout before a send]
    messages:
      - 'not present in metadata after'
      - 'failed to update metadata after'
      - 'within the configured max blocking time'
    replaces: [TimeoutException]
    happened: The producer could not accept a record within max.block.ms.
    written: 'no'
    data: This record was not sent. It is lost if the application ignores the result of the send.
    log: They show nothing of this record.
    causes:
      - name: no_partition
        text: The topic or the partition does not exist.
        remedy: Check the name of the topic and its number of partitions.
        unless: 'max blocking time'
      - name: unreachable
        text: The client cannot reach the brokers, or they answer too slowly.
        remedy: Check the listeners and the security settings.
      - name: buffer_full
        text: The producer's buffer is full, because the application sends faster than the brokers accept.
        unless: 'metadata after'
    steps:
      - Check that the application reads the result of every send.
