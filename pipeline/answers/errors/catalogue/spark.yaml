# ClientError in ../client_errors.py describes the keys.
# The messages are those of KafkaDataConsumer, kafka-error-conditions.json and the streaming engine.
family:
  title: Spark
  advice: compare the partition with the offset in the error or the job's checkpoint
  question: TOPIC-PARTITION@OFFSET

errors:
  - names: [Reader expects a record at an offset]
    messages:
      - 'failed to get records for .{0,600} after polling for'
      - 'got wrong record for .{0,600} even after seeking'
      - 'cannot fetch record (for offset \d|at offset \d|\[?\d)'
      - 'failed to get records for compacted'
      - 'ran out of messages before reaching ending offset'
    replaces: [TimeoutException]
    happened: A consumer, such as Spark's Kafka source, asked for the record at a certain offset and did not get
      it. In a topic with transactions or compaction, many offsets hold no readable record.
    written: not_a_write
    data: This error does not show that a record is lost. Nothing has to be sent again.
    log: They show what the offset holds, and where the next readable record is.
    causes:
      - name: marker
        text: The offset is a transaction marker, not a record.
        remedy: &allow_gaps The consumer must accept gaps between offsets, as Structured Streaming does from Spark 2.4 on.
          For DStreams, set spark.streaming.kafka.allowNonConsecutiveOffsets=true. A batch that ends with a gap, such
          as a marker, then still fails unless a later record arrives within the poll timeout.
        is_traced: true
      - name: aborted
        text: The offset holds an aborted record, which a read_committed consumer skips.
        remedy: *allow_gaps
        is_traced: true
      - name: held_back
        text: An open transaction holds the last stable offset at or before this offset.
        remedy: Run the command blocked to see whether that transaction hangs.
        is_traced: true
      - name: compacted
        text: Compaction removed the record.
        remedy: *allow_gaps
        is_traced: true
      - name: no_answer
        text: The broker did not answer within the consumer's poll timeout.
        remedy: Check the connection to the partition's leader, or raise the poll timeout.
        unless: 'got wrong record'
    steps:
      - Ask show for TOPIC-PARTITION@OFFSET with the offset from the message.

  - names: ['Spark: offsets are not available', KAFKA_DATA_LOSS]
    messages:
      - 'some data may (have been|be) (lost|missed)'
      - 'cannot fetch offset \d'
      - 'cannot fetch records in \['
      - 'could not read records in offset'
      - 'skip missing records in'
      - 'the current available offset range is'
      - 'found a disappeared offset'
      - 'but consumer reset to'
      - 'added partition \S+ starts from'
      - '(spark|streamingquery|lost task \d).{0,600}(offsetoutofrange|offsets? out of range)'
    replaces: [OffsetOutOfRangeException]
    happened: The job needs offsets that the partition does not have, or does not return to it.
    written: not_a_write
    data: Records that were removed before the job read them are lost to it. With failOnDataLoss=false, Spark
      skips them and only logs a warning.
    log: &job_log They show the start and the end of the log. Structured Streaming keeps its offsets in the checkpoint,
      and not in a group.
    causes:
      - name: below_start
        text: Retention or DeleteRecords removed the records before the job read them.
        remedy: Check what the output lacks. Then keep the retention longer than the job's longest outage.
        is_traced: true
      - name: beyond_end
        text: The offset is beyond the end of the log. The topic was created again, its log was truncated, or
          the checkpoint belongs to another cluster.
        is_traced: true
      - name: unstable_batch
        text: The job was changed to kafka.isolation.level=read_committed while it had an unfinished batch. An open
          transaction holds the last stable offset below the end of that batch, so the records are only held back.
        remedy: Do not set failOnDataLoss=false, because the job can then skip the rest of the batch. Wait until the
          transaction has ended. Then start the job again, and keep its checkpoint.
    steps:
      - 'Compare the job''s offset with the start and the end of the log. Keep the checkpoint: without it, the
        job starts at startingOffsets, and skips or repeats records.'

  - names: ['Spark: log ends before the checkpoint', PARTITION_OFFSET_CHANGED]
    messages:
      - 'offset was changed from \d'
      - 'beginning offset \d+ is after the ending offset'
      - 'numrecords must not be negative'
      - 'found incorrect offsets in some partitions'
      - 'available offset which is less than end offset'
      - 'end offset should have lower or equal offset'
    replaces: ['Spark: offsets are not available', OffsetOutOfRangeException]
    happened: Kafka reported an end of the log that is lower than the offset in the job's checkpoint or options.
      For a job with read_committed, that end is the last stable offset. Retention does not cause this error.
    written: not_a_write
    data: If the log was replaced or truncated, new records reuse offsets that the job counts as read, and it
      can miss them. If the log is intact, nothing is lost. With failOnDataLoss=false, the job does not fail. It
      goes back to the lower offset, and in an intact log it then reads the records from there a second time.
    log: *job_log
    causes:
      - name: log_replaced
        text: The topic was created again, or the job now reads another cluster.
      - name: truncated
        text: The log was truncated, for example after an unclean leader election.
      - name: outdated_end
        text: A broker reported an outdated end during a change of leader.
      - name: wrong_start
        text: The option startingOffsets names an offset that the log has not reached.
        remedy: Correct the option, and use a new checkpointLocation, because the checkpoint keeps the wrong offset.
          Also change a txnAppId that you have set.
      - name: stable_end
        text: The job was changed to kafka.isolation.level=read_committed while a transaction was open. It had
          already read beyond the first offset of that transaction, which then was the last stable offset.
    steps:
      - $after_lower_end

  - names: ['Spark: batch query starts after its end', RESOLVED_START_OFFSET_GREATER_THAN_END_OFFSET,
      UNRESOLVED_START_OFFSET_GREATER_THAN_END_OFFSET]
    messages:
      - 'resolved start offset \d+ is greater than the resolved end offset'
      - 'specified start (offset|timestamp) \d+ is greater than the end (offset|timestamp)'
    happened: A batch query (spark.read) failed, because its start in a partition lies after its end. Such a query
      has no checkpoint. Its start and its end come from its options, and failOnDataLoss does not prevent this error.
    written: not_a_write
    data: The query has read nothing from this partition. If its start is the end of an earlier query, and the log
      was replaced or truncated since, new records reuse offsets that your job counts as read.
    log: They show the start and the end of the log, and the open transactions.
    causes:
      - name: wrong_bounds
        text: The options name a start after the end, or after the end of the log. That can also happen if one
          is a timestamp, and the other an offset.
        remedy: Correct the options, such as startingOffsets and endingOffsets.
      - name: removed
        text: The query starts at earliest, and retention has removed all records up to the end that you gave.
        unless: &only_options 'unresolved_start|specified start'
      - name: log_replaced
        text: The topic was created again, its log was truncated, or the query now reads another cluster.
        remedy: Do not wait for the log to reach the old start, because the query would then skip the records below
          it. Find out which records your output lacks, and start at the first of them.
        unless: *only_options
      - name: stable_end
        text: With kafka.isolation.level=read_committed, latest is the last stable offset, and an open transaction
          holds that below the start.
        remedy: Keep the start, and run the query again after the transaction has ended. The command blocked shows
          whether it hangs.
        unless: *only_options
    steps:
      - Compare both offsets of the message with the options of the query, and with the start and the end of the log.

  - names: ['Spark: partitions have changed', PARTITIONS_DELETED, KAFKA_START_OFFSET_DOES_NOT_MATCH_ASSIGNED]
    messages:
      - '-\d+\) (are gone|have been deleted)'
      - 'cannot find (earliest|initial) offsets (of|for)'
      - 'have been lost during running query'
      - 'offsets don''t match what are assigned'
      - 'you must specify all topicpartitions'
      - 'previously tracked partitions .{0,600}been revoked'
    replaces: ['Spark: offsets are not available']
    happened: The partitions that the job sees differ from those in its checkpoint or options.
    written: not_a_write
    data: The job does not read the remaining records of a partition that it no longer sees.
    log: *job_log
    causes:
      - name: topics_changed
        text: A topic was deleted or given more partitions, or the subscription was changed.
      - name: shared_group
        text: Another query with the same kafka.group.id took some partitions.
        remedy: Give each query its own group id, or remove the option.
    steps:
      - Compare the subscription and startingOffsets with the partitions that exist. Keep the checkpoint.
      - If the job should no longer read the missing partitions, run one batch with failOnDataLoss=false, remove
        that option again, and skip the other steps. If you add these partitions again later, the job reads them
        from their start.
      - If the job should still read them, stop it, and correct its subscription or its group id.
      - $remove_partial_batch
      - Start the job again.

  - names: ['Spark: planned batch has other partitions',
      MISMATCHED_TOPIC_PARTITIONS_BETWEEN_END_OFFSET_AND_PREFETCHED]
    messages:
      - 'should provide the same topic partitions'
    replaces: ['Spark: offsets are not available', 'Spark: partitions have changed']
    happened: With Trigger.AvailableNow, Spark refused a batch whose partitions differ from those that the job sees
      now. Some releases, such as 3.5.5 and 4.0.1, also refuse an unfinished batch of an earlier start.
    written: not_a_write
    data: Nothing is lost yet, but the batch may have written its output in an earlier start. If you remove it from
      the checkpoint, a larger batch gets its id. A sink that knows that id, such as Delta, then ignores new records.
    log: *job_log
    causes:
      - name: topics_changed
        text: After the batch was planned, a topic got more partitions, or the subscription covered other topics.
    steps:
      - Keep the checkpoint with all its files, and do not set failOnDataLoss=false.
      - Run the job once with Trigger.Once instead of Trigger.AvailableNow. It then only finishes the planned batch.
        If it fails with another error, give that error to the command explain.
      - Set Trigger.AvailableNow again, and start the job. It reads a new partition from its start.

  - names: ['Spark: checkpoint is shared', CONCURRENT_STREAM_LOG_UPDATE, ConcurrentTransactionException]
    messages:
      - 'multiple streaming (queries are concurrently using|jobs detected|queries are using the same checkpoint)'
      - 'concurrent update to the (commit )?log'
      - 'another query with same id is already active'
    happened: Two running queries use the same checkpoint, or the same transaction id of a Delta table. If Delta
      names a "conflicting metadata domain" instead, two writes changed the same metadata of the table, and the
      checkpoints need no change.
    written: not_a_write
    data: If they are different queries, one can skip what the other has read. Two instances of one query can
      write a batch twice.
    log: *job_log
    steps:
      - If one query runs twice, stop the surplus instance and keep the checkpoint.
      - If the queries differ, give each its own checkpointLocation and txnAppId. A new checkpoint has no state, and
        starts at latest unless startingOffsets is set. So set it to the first offsets that the query has not
        processed.

  - names: ['Spark: checkpoint cannot be used']
    messages:
      - 'sources in the checkpoint offsets and now'
      - 'batch \d+ doesn''t exist'
      - 'previous batch \d+ not found in offset log'
      - 'incomplete log file'
      - 'error reading (delta|snapshot|streaming state) file'
    happened: The checkpoint lacks a file, has a damaged one, or was written by a query with other sources.
    written: not_a_write
    data: The job reads nothing. With a new checkpoint, it starts at startingOffsets without its state, and can
      skip or repeat records.
    log: *job_log
    steps:
      - Keep a copy of the checkpoint. Restore its files or the earlier query if you can.
      - Otherwise, find the last batch of which the sink has all records. That is the last committed batch, or the one
        after it. If the sink has only a part of that one, or if you cannot tell, take the committed batch. The new
        query then repeats some records, even in a Delta table, but it loses none.
      - Set startingOffsets to the offsets in that batch's file in the folder offsets/, and add -2 (earliest) for
        each partition that the file lacks. Use a new checkpointLocation, and change a txnAppId that you have set.

  - names: ['Spark: consumer option is not supported']
    messages:
      - 'kafka option ''\S+'' is not supported'
      - 'overriding (auto.offset.reset|enable.auto.commit) to'
    happened: Spark manages offsets itself, so it refuses or overrides some settings of the consumer.
    written: not_a_write
    data: Nothing is lost or duplicated.
    log: *job_log
    steps:
      - In Structured Streaming, remove the option. startingOffsets says where a query without a checkpoint starts.

  - names: ['Spark: batch is slow']
    messages:
      - 'current batch is falling behind'
    happened: A batch took longer than the trigger interval.
    written: not_a_write
    data: Nothing is lost, unless the job falls so far behind that retention overtakes it.
    log: *job_log
    steps:
      - Check whether the job's lag grows.

  - names: ['Spark: query has stopped']
    fallbacks:
      - 'streamingqueryexception'
      - 'query .{0,200}runid.{0,60}terminated with'
    happened: A streaming query has failed. The reason is not one that this command recognises.
    written: unknown
    sender: framework
    data: A restart with the same checkpoint repeats the unfinished batch. A sink that is not idempotent, such
      as Kafka or a plain foreachBatch, can then write its records twice.
    log: *job_log
    steps:
      - Find the last "Caused by" in the trace, and remove that cause. Keep the checkpoint.
