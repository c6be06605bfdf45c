# ClientError in ../client_errors.py describes the keys.
# The messages are those of Java's Errors, TransactionManager and Sender, librdkafka, kafka-python, sarama, franz-go and KafkaJS,
# Spring for Apache Kafka, and Flink's Kafka sinks. tests/answers/client_messages.yaml has examples, with their sources.
family:
  title: Producers and transactions
  advice: ask about the transactional id
  question: TRANSACTIONAL_ID

errors:
  - names: [ProducerFencedException, PRODUCER_FENCED, _FENCED]
    codes: [90, -144]
    messages:
      - '(?<!either )there is a newer producer with the same transactionalid'
      - 'fenced by (a )?newer (producer )?instance'
      - 'has been fenced by another producer'
      - 'tried to use an old epoch with the transactionalid'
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
      - &newer_producer
        name: newer_producer
        text: A newer producer called initTransactions with the same transactional id.
        remedy: After a restart or a rebalance, the newer producer continues the work. If this repeats, look for
          two deployments with the same transactional.id. In Kafka Streams, that is the application.id.
        is_traced: true
      - &own_bump
        name: own_bump
        text: The producer asked for a new epoch after a failed send, and so fenced itself. librdkafka before 2.0.0
          can do that (librdkafka-3928). In Kafka's logs, it looks like a newer producer.
        remedy: The producer's log then has "Failed to acquire transactional PID" although it was already running,
          first for a concurrent operation, and then for a newer producer. With debug=eos, "Requesting ProducerId bump"
          comes before that. If librdkafka is older than 2.0.0, upgrade it.
        is_traced: true
        # The coordinator took the request and began to abort. It refuses a producer that is already fenced at once.
        shown_by: '(?s)(requesting producerid bump|requires epoch bump)((?!failed to acquire|acquired pid).){0,3000}failed to acquire[^\n]{0,300}another concurrent operation((?!acquired pid).){0,3000}failed to acquire[^\n]{0,300}(newer producer|old epoch)'
        # The text is from a Java client, which aborts before it bumps its epoch.
        unless: '(?s)\A(?!.*(rdkafka|epoch bump)).*(apache\.kafka\.(clients|streams)|\[producer clientid|springframework|kafkacommitt)'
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
      - *newer_producer
      - *own_bump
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
      - 'retry sending a batch but the producer id changed'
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
      - name: wrong_sequences
        text: The client numbered its batches wrongly, as some do with concurrent sends. If two batches have the same
          sequence numbers, the broker acknowledges both, but stores only the first.
        remedy: Look in the producer's log for sends that were acknowledged with the same offset. Upgrade the client,
          or wait for each send before the next.
      - name: sequences_truncated
        text: A new leader was elected that did not have the earlier records.
        remedy: Look for unclean leader elections.
      - name: state_lost
        text: The broker no longer had the producer's state, because it expired or its records were removed.
        unless: ', \d+ \(current end sequence number'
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
      - If every later send fails too, close the producer and create a new one. Upgrade a client that does not recover
        by itself.
      - $check_sends

  - names: [Implicit acknowledgement, IMPLICITACK]
    messages:
      - 'implicitly acked by subsequent batch success'
    is_retried: true
    happened: librdkafka reported records as delivered, without an offset, because a later batch of the same partition
      succeeded. No broker has acknowledged them.
    written: unknown
    data: They are in the log if the broker checked the sequence number of the later batch. But a broker accepts any
      sequence number from a producer that the partition does not know. So if a producer's first batch was refused,
      its records can be lost without any error.
    log: The detector `sequence_gap` reports a first batch that does not begin at sequence 0.
    steps:
      - Give the producer's log to show --from. With debug=eos,msg, it has the lines NEWPID and MSGSET, which name the
        producer id and the sequence numbers of the failed batch.
      - To prevent this, set max.in.flight.requests.per.connection=1.
      - $check_sends

  - names: [Negative sequence number]
    messages:
      - 'invalid sequence number -\d+ in record batch'
    replaces: [InvalidRecordException]
    happened: The broker refused a batch, because it has a producer id and a negative sequence number.
    written: 'no'
    data: The refused batch is not in the log. The broker also refuses each later batch with a negative number.
    log: They show the producer's last stored batch. A refused batch leaves no trace.
    causes:
      - name: sequence_overflow
        text: The client's sequence number has overflowed after 2,147,483,647 records for one partition. It must wrap
          around to 0, which old releases of some clients, such as franz-go, do not do.
        remedy: Upgrade the client.
        shown_by: 'invalid sequence number -2\d{9} '
      - name: no_sequence
        text: The client or a proxy set the producer id, but no sequence number.
    steps:
      - Close the producer and create a new one, which begins at sequence 0.
      - $check_sends

  - names: [InvalidRecordException, INVALID_RECORD]
    codes: [87]
    messages:
      - 'record has failed the validation on broker'
      - 'broker failed to validate record'
    happened: The broker refused a batch, because the batch or one of its records failed its checks.
    written: 'no'
    data: No record of the refused batch is in the log, not even the valid ones. They are lost if the application
      ignores the result of the send.
    log: They show nothing of the refused batch.
    causes:
      - name: no_key
        text: A record for a compacted topic has no key.
        shown_by: 'cannot accept message without key'
      - name: sequence_overflow
        text: The client's sequence number has overflowed, and is negative.
        remedy: Create a new producer, and upgrade the client.
      - name: other_check
        text: The client built the batch wrongly, or a check of your provider refused it, such as that of a schema.
    steps:
      - Read the broker's log at that time, which names the check that failed.
      - $check_sends

  - names: [Batch cannot be rebuilt for a retry]
    messages:
      - 'unable to reconstruct messageset'
    replaces: [Cannot execute transactional method because we are in an error state]
    happened: An idempotent producer of librdkafka had to retry a batch, but could not build it from the same records.
      This error is fatal, so the producer sends nothing more.
    written: unknown
    data: An earlier attempt may have written the batch. Records that were still queued are not sent.
    log: They show the batches that arrived, but nothing of the client's queue.
    steps:
      - Serve the delivery reports to learn which records failed. Then close the producer and create a new one.
      - Look for the earlier error that caused the retry. If this repeats, upgrade librdkafka.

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
    is_retried: true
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
    is_retried: true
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
      - If a Java producer before 3.2.0 refused the record itself, check whether it committed a transaction without
        that record. That is KAFKA-9279, $fix_9279.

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
      - 'send offsets if a transaction is not in progress'
      - 'the producer is not in an active transaction'
      - 'conflicting \S+ .{0,20}call (is )?already in progress'
      - 'simultaneous \w+ api calls not allowed'
      - 'nested calls to .executeintransaction'
      - 'no transaction in process'
    happened: The client itself refused a call that does not fit its state, such as a commit outside a transaction
      or a second begin.
    written: unknown
    sender: transactional_producer
    data: This call sent nothing. The transaction before it may be committed, aborted or still open. If the call was
      a send, its record is not part of that transaction.
    log: They show how the last transaction ended.
    causes: &wrong_state
      - name: earlier_error
        text: An earlier call failed, and the application continued without an abort.
      - name: unfinished_call
        text: An earlier call timed out, and the application did not repeat it.
      - name: shared_producer
        text: Several threads share one transactional producer.
      - name: wrong_order
        text: The application calls the producer in the wrong order.
    steps:
      - Look for the first error of this producer in the application's log.

  - names: [Send outside a transaction]
    messages:
      - 'transactionally if not in a transaction'
      - 'to transaction (while in state|before completing a call)'
      - 'cannot call send in state'
      - 'cannot perform a .send. before completing a call'
      - 'no transaction is in process'
    happened: The client itself refused a send, because its producer was in the wrong state. A transactional producer
      can send only between the begin of a transaction and its commit or abort.
    written: 'no'
    data: This record was not sent, even if the transaction before it was committed.
    log: They show nothing of this record.
    causes: *wrong_state
    steps:
      - Begin a transaction before the send. In Spring, use executeInTransaction, @Transactional, or a listener
        container with a transaction manager. Such a transaction covers only the sends of its own thread.

  - names: [UnknownProducerIdException, UNKNOWN_PRODUCER_ID]
    codes: [59]
    messages:
      - 'could not locate the producer metadata'
      - 'broker: unknown producer id'
      - 'failed due to unknown producer id'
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
      - *newer_producer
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
      - 'unable to commit (recovered )?transaction \(.{0,120}(kafkacommittable|commitrequest|kafkatransactionstate)'
      - 'failed to commit kafkacommittable'
      - 'bug in the kafka broker \(kafka-9310\)'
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
      - name: newer_producer
        text: Another producer initialised the same transactional id.
        remedy: Give each job and each sink its own transactional id prefix. Before you change a prefix, stop the job
          with a savepoint.
        is_traced: true
      - name: empty_transaction
        text: The checkpoint had no records, so the transaction was empty, and the coordinator refused its commit
          (FLINK-31363). Nothing is lost.
        unless: 'fenced|invalidpidmapping|invalidproducerepoch'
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
      - '(endtxn|failed to end transaction).{0,80}(unknown_server_error|unknown broker error)'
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
      - 'previous transactional or idempotent request has failed'
    happened: The producer has failed before, and this line only repeats that.
    written: unknown
    data: That depends on the first exception.
    log: They show how the transaction ended.
    steps:
      - Find the first exception of this producer in the application's log, and run explain for it.

  - names: [Timeout of a commit or abort]
    messages:
      - '(?<!interrupt )while awaiting endtxn'
      - '(commit|abort)transaction\W+timed out'
      - 'request endtxn\([^)]{0,40}\) timed out'
      - 'failed to flush all outstanding messages within the (api|transaction) timeout'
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
      - If librdkafka says that the event queue must be polled, serve the delivery reports before you repeat the call.

  - names: [Timeout of initTransactions]
    messages:
      - '(?<!interrupt )while awaiting initproducerid'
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
      - '(?<!interrupt )while awaiting (addoffsetstotxn|txnoffsetcommit)'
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
      - Abort the transaction. With the Java client, or if librdkafka marks the error as retriable, you can repeat the
        call instead. Do not commit until the call has succeeded.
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
      - 'hasn''t received acknowledgment for some previously sent'
    replaces: [TimeoutException]
    happened: The producer gave up on records that were not acknowledged. Usually delivery.timeout.ms has passed,
      which is message.timeout.ms in librdkafka, or the client has used all its retries.
    written: unknown
    data: The records may or may not be in the log. Their transaction must be aborted. librdkafka 1.6.1 and 1.6.2
      can report a successful commit although the records never reached the broker.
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

  - names: [Transaction must be aborted]
    messages:
      - 'current transaction (failed|must be aborted)'
      - 'transactional api operation (\(.{0,60}\) )?timed out'
      - 'it is safe to abort the transaction and continue'
      - 'could not add partitions to transaction due to errors'
      - 'failed to add partition\(s\) to transaction'
      - 'failed to commit offsets to transaction.{0,200}timed out'
      - 'transaction ?had already failed (locally )?due to'
    fallbacks:
      - 'transiting to abortable error state'
      - 'could not add partition \S+ due to unexpected error'
    replaces: [TimeoutException, Timeout of a commit or abort, Timeout of sendOffsetsToTransaction,
      CoordinatorNotAvailableException, ConcurrentTransactionsException, Timeout of an offset commit,
      Send or transaction failed]
    happened: The client has marked its transaction as failed. Until the application aborts it, every send and every
      commit fails.
    written: unknown
    sender: transactional_producer
    data: After a successful abort, read_committed consumers see no record of the transaction. But if the failed call
      was a commit, the broker may have carried it out.
    log: &arrived They show the batches that arrived, and how the transaction ended. A transaction that never reached
      a broker leaves no trace.
    steps:
      - Abort the transaction. Do not repeat the commit.
      - If the abort fails with a fatal error, close the producer and create a new one.

  - names: [Commit succeeded after a local failure]
    messages:
      - 'transaction commit succeeded on the broker but'
    replaces: [Transaction must be aborted, TimeoutException, Expired records]
    happened: librdkafka had given up on a commit, and then the broker confirmed it. The client reports that as a
      fatal error.
    written: 'yes'
    sender: transactional_producer
    data: The transaction is committed, with its records and its offsets.
    log: They show the commit.
    steps:
      - Close this producer, and create a new one.

  - names: [Commit or abort got no answer]
    messages:
      - '(read from|write to) broker errored.{0,200}\bendtxn'
      - 'interrupt while awaiting endtxn'
      - 'endtxn (commit|abort) failed: local: broker transport failure'
    happened: The client lost its connection, or its thread was interrupted, before a commit or an abort was confirmed.
    written: unknown
    sender: transactional_producer
    data: The broker may have carried out the request. So after a commit, the transaction may be committed, aborted
      or still open.
    log: *arrived
    steps:
      - Check what the call finally returned. After a lost connection, clients usually retry by themselves.
      - If a commit failed, do not assume that the transaction was aborted.

  - names: [Producer cannot continue]
    messages:
      - 'can no longer retry them. it isn''t safe to continue'
      - 'kafkaexception: failed to abort transaction'
      - 'unexpected error in (addoffsetstotxn|txnoffsetcommit|initproducerid)response'
      - 'could not find a coordinator with type'
      - 'group coordinator lookup failed: (invalid response containing|unexpected coordinator type)'
      - 'unable to satisfy gap-less guarantee'
      - 'succeeded when expecting failure'
    fallbacks:
      - 'fatal transaction error'
      - 'fatal error raised by idempotent producer'
      - 'transiting to fatal error state'
      - 'aborting producer batches due to fatal error'
      - 'more than one in-flight transactional request'
      - 'could not execute transactional request for unknown reasons'
    replaces: [TransactionAbortableException, Expired records, CoordinatorNotAvailableException, TimeoutException,
      Send or transaction failed, Producer got no producer id]
    happened: The producer has a fatal error. It can no longer send, commit or abort.
    written: unknown
    data: Records that were not acknowledged may or may not be in the log. An open transaction stays open until its
      timeout, or until the next producer with this transactional id starts.
    log: *arrived
    steps:
      - &read_reason Read the reason at the end of the line, or in the exception below it.
      - Close this producer, and create a new one.

  - names: [Producer was closed]
    messages:
      - 'producer (is )?closed forcefully'
      - 'producer closed while (send in progress|allocating memory)'
      - 'cannot perform operation after producer has been closed'
    fallbacks:
      - 'aborting incomplete transaction due to shutdown'
      - 'while aborting transaction when during closing'
      - 'force close the producer since pending requests'
    happened: The producer was closed while it may still have had work, or it was used after that.
    written: unknown
    data: A send after the close wrote nothing. A send or a commit that was on its way may have been carried out. After
      a forced close, a transaction can stay open until its timeout.
    log: *arrived
    steps:
      - Find out what closed the producer. Frameworks do that at a shutdown, and after an earlier error.

  - names: [Internal error of a producer]
    messages:
      - 'sequence number for .{0,300}is going to become negative'
      - 'was never set for this partition'
      - 'can''t track batch for partition'
      - 're-enqueue(ing)? a batch which'
      - 'cannot reset producer state for a transactional producer'
      - 'bug: invalid transaction state transition'
    fallbacks:
      - 'uncaught error in kafka producer i/o thread'
    happened: The client's own code failed in a way that it does not expect.
    written: unknown
    data: The line does not show which records were written.
    log: *arrived
    steps:
      - If the producer makes no progress, close it and create a new one.
      - Search the client's release notes and its tracker for the message.

  - names: [Producer got no producer id]
    messages:
      - 'not supported by any of the \d+ connected broker'
    fallbacks:
      - 'failed to acquire (\w+ )?pid from broker'
      - 'failed to initialize producer id'
      - 'failed to request producerid bump'
      - 'no pid available \(idempotence'
      - 'acquired invalid pid'
      - 'interrupt while awaiting initproducerid'
      - 'inittransactions\(\) failed'
    happened: The producer has not got a producer id or a new epoch, and it cannot send without them.
    written: not_a_write
    data: A producer that is starting has sent nothing yet. A running one asks for a new epoch after an earlier error,
      and that error says what became of its records.
    log: They show each producer id and epoch that a transactional id got.
    steps:
      - *read_reason
      - If the line ends with "retrying", check whether a later attempt succeeded.

  - names: [No permission for idempotent writes]
    messages:
      - 'not authorized to do idempotent sends'
      - '(idempotence pid from broker|abortable authorization error|error state).{0,200}cluster ?authorization'
    happened: The client's user has no permission to write with idempotence.
    written: unknown
    data: The request was refused. If the permission was removed between two attempts of a send, the first one may
      have been written.
    log: They show nothing of the refused request.
    steps:
      - The user needs Write on its topics. Brokers before 2.8 also require IdempotentWrite on the cluster.
      - $acl_warning
      - Create a new producer.

  - names: [Producer is not set up for transactions]
    messages:
      - 'transactional method invoked on a non-transactional producer'
      - 'transactional methods without enabling transactions'
      - 'the transactional api (requires transactional.id|can only be used on producer)'
      - 'producer factory does not support transactions'
      - 'producerfactory. must support transactions'
      - 'requires a transaction(al)?idprefix to be set'
    happened: The application asked for transactions, but its client has no transactional id.
    written: not_a_write
    data: No transaction began. Whatever this producer has sent is outside any transaction, and no abort hides it.
    log: They show whether records were written in a transaction.
    steps:
      - Set transactional.id in the producer. In Spring, set the transactionIdPrefix of the producer factory, and in
        Flink the transactionalIdPrefix of the sink.
      - Use a different value for each instance of the application, and in Flink for each sink.

  - names: [Setting or argument of a producer was refused]
    messages:
      - 'must set \S+ to .{0,40}(use|using) the idempotent producer'
      - 'to use the idempotent producer, \S+ must be set'
      - 'without also enabling idempotence'
      - 'cannot set transaction.timeout.ms when'
      - 'must be set .{0,30}(when\W+enable.idempotence\W+is true|<=\W+transaction.timeout.ms)'
      - 'transactional.id\W+requires\W+enable.idempotence'
      - 'consumer group metadata could not be null'
      - 'has generationid > 0 but'
      - 'cgmetadata and offsets are required'
      - 'cannot change transactional capability'
      - 'transaction propagation behavior must be required'
      - 'kafkaoperations is required when .commitrecovered'
      - 'configured prefix is too long and the resulting transactionalid'
    happened: The client or its framework refused a value before it sent any request with it.
    written: not_a_write
    data: The refused call changed nothing.
    log: They show nothing of it.
    steps:
      - Correct the value that the message names. Keep idempotence on, because retries can write duplicates without it.
      - If the call was to add offsets to a transaction, do not commit until it has succeeded.

  - names: [Idempotence was turned off]
    messages:
      - 'idempotence will be disabled because'
    happened: The Java producer runs without idempotence, because another setting conflicts with it.
    written: not_a_write
    data: A retry can write a batch twice. Without acks=all, a change of leader can also lose acknowledged records.
    log: They show batches without a producer id. With the setting deep, the detector `content_duplicate` reports
      repeated records.
    steps:
      - Remove the setting that the line names. Set enable.idempotence=true, so that such a conflict becomes an error.

  - names: ['Spring: fenced during a transaction', StopAfterFenceException]
    messages:
      - 'group.instance.id. fenced during transaction'
      - '(stopping container|container stopping) due to fencing'
    replaces: [ProducerFencedException]
    happened: The transaction of a listener failed, because its producer or its static group member was fenced.
    written: unknown
    sender: transactional_producer
    data: The listener container drops the rest of the poll, and does not seek back. If it keeps running and keeps its
      partitions, its next commit skips that input. The committed offsets are then too high to continue from.
    log: They show whether a timeout or a fence ended the transaction, and which offsets the group committed next.
    causes:
      - *timeout
      - name: newer_producer
        text: A newer producer called initTransactions with the same transactional id.
        remedy: If this was no restart or rebalance, look for two instances with the same transactionIdPrefix.
        is_traced: true
      - name: same_instance_id
        text: Another consumer joined the group with the same group.instance.id.
        remedy: Give each instance its own group.instance.id.
        unless: '(?s)\A(?!.*fencedinstanceid).*producerfenced'
    steps:
      - Check whether each input record of that poll has its output.
      - To prevent the skip, set the container's stopContainerWhenFenced (from 2.5.8 on), and restart the container
        when it stops.

  - names: ['Spring: no free producer', NoProducerAvailableException]
    messages:
      - 'no available transaction producer'
    happened: All transactional ids that the producer factory may use were in use.
    written: not_a_write
    data: The transaction did not begin, so its work was not done.
    log: They show nothing of this transaction.
    steps:
      - Raise maxCache to at least the number of transactions that run at the same time.

  - names: ['Flink: commit is not finished']
    messages:
      - 'encountered retriable exception while committing'
      - 'committing transaction \(.{0,600}\) was interrupted'
    replaces: [TimeoutException, Timeout of a commit or abort, Commit or abort got no answer]
    happened: The commit of a checkpoint's transaction was not confirmed. Flink repeats it later, or when the job is
      restored from that checkpoint.
    written: unknown
    sender: flink_committer
    data: Nothing is lost if a commit succeeds within transaction.timeout.ms. After that, the coordinator aborts the
      transaction, and Flink does not write its records again.
    log: They show whether the transaction was committed, was aborted or is still open.
    steps:
      - Do not abort the transaction by hand. If the job is down, restore it before the transaction times out.

  - names: ['Flink: sink failed']
    messages:
      - 'failed to send data to kafka'
      - 'kafka producer send requests have encountered exception'
      - 'too many ongoing snapshots'
      - 'pending record count must be zero'
    fallbacks:
      - 'kafka request failed, sent records'
      - 'illegalstateexception: (transaction was not started|already in transaction|another transaction .{0,300}is still open)'
      - 'already ongoing existing producer'
      - 'incorrect values for producerid'
      - 'incompatible kafkaproducer version'
    happened: Flink's Kafka sink could not continue, so its task fails.
    written: unknown
    sender: framework
    data: A job that is restored repeats its work since the last checkpoint. With EXACTLY_ONCE, it must commit the
      transactions of that checkpoint within transaction.timeout.ms, or their records are lost.
    log: *arrived
    steps:
      - *read_reason
      - Check that the job was restored from its last checkpoint, and that it completes new ones.

  - names: ['Flink: transactional ids conflict']
    messages:
      - 'found duplicate transactionalidprefix'
      - 'switch the transaction naming strategy back to incrementing'
      - 'migrate from flink-connector-kafka 3.x directly'
    happened: The sink did not start, because its way of naming transactions conflicts with another sink or with its
      restored state.
    written: not_a_write
    data: Open transactions of the last checkpoint are lost unless a job commits them within transaction.timeout.ms.
    log: They show the open transactions and their deadlines.
    steps:
      - For a duplicate prefix, give each sink its own transactionalIdPrefix. Before you change the prefix of a running
        job, stop it with a savepoint.
      - For a naming strategy, restore the job with the one that wrote its state. For a state of version 3, that is
        INCREMENTING.

  - names: ['Flink: sink looks for old transactions']
    fallbacks:
      - 'aborting lingering transactions'
      - 'found \d+ open transactions for subtask'
      - 'transactional id prefix from previous execution'
    happened: A sink is starting. It aborts the open transactions of earlier runs that its restored state does not
      include. That is normal.
    written: not_a_write
    data: If the job was restored from its last checkpoint, it repeats the work of these transactions.
    log: They show which transactions were aborted, and which are still open.
    steps:
      - If consumers still wait after the next checkpoint, run the command blocked.

  - names: ['Flink: checkpointing is off']
    messages:
      - 'semantic, but checkpointing is not enabled'
    happened: The sink writes without transactions and without any guarantee, because the job takes no checkpoints.
    written: not_a_write
    data: A failure of the job can lose or duplicate records.
    log: They show whether records were written in a transaction.
    steps:
      - Enable checkpointing.

  - names: [Send or transaction failed]
    fallbacks:
      - '(begin|commit)transaction failed: '
      - 'abort failed: closesafeproducer'
      - 'producer removed from cache'
      - 'could not create kafka transaction'
      - '(listenercontainer|listenerconsumer).{0,200}transaction rolled back|^transaction rolled back$'
      - 'afterrollbackprocessor threw'
      - 'send offsets to transaction failed'
      - 'exception thrown when sending a message'
      - 'kafkaexception: send failed|kafkaproducerexception'
      - 'error while sending record to kafka'
      - 'failed to (add|commit) (offsets|partitions|partition .{0,270}) to transaction'
      - 'failed to end transaction|endtxn (commit|abort) failed'
      - 'failed to flush outstanding messages'
      - 'interrupt while awaiting (addoffsetstotxn|txnoffsetcommit)'
      - 'got error produce response'
      - 'part of a batch which had one .{0,10}more invalid records'
    replaces: [Offset commit failed]
    happened: A send or a step of a transaction failed. The text has no reason that this command recognises.
    written: unknown
    data: That depends on the reason. A commit that failed may still have been carried out, even if Spring logs
      "Transaction rolled back".
    log: *arrived
    steps:
      - *read_reason
