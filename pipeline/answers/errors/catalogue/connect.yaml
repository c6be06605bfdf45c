# ClientError in ../client_errors.py describes the keys.
# The messages are those of WorkerSinkTask, WorkerSourceTask and the worker itself.
family:
  title: Kafka Connect
  advice: ask about a source's topic or a sink's group (by default connect-NAME)
  question: GROUP_OR_TOPIC

errors:
  - names: ['Connect: offset of a task was ignored']
    messages:
      - 'ignoring invalid task provided offset'
    happened: A sink task asked Connect to commit an offset, and Connect left that offset out.
    written: unknown
    sender: framework
    data: What the task has written since the last commit can be delivered again, which causes duplicates unless
      the sink removes them.
    log: &sink_log For a sink, they show the commits and rebalances of its group. They do not show what the other
      system received.
    causes:
      - name: not_assigned
        text: The partition is not assigned to the task. A rebalance took it away, or a transformation renamed
          the topic.
        remedy: If this continues after the rebalance, check that the connector forgets closed partitions and
          supports renamed topics.
        unless: 'not yet consumed'
      - name: not_consumed
        text: The offset is higher than what the task has received, for example because the connector kept it
          from before a rewind.
        unless: 'partition not assigned'
    steps:
      - Check that the group's offsets still advance.

  - names: ['Connect: commit of a sink timed out']
    messages:
      - 'commit of (\S+ )?offsets timed out'
    replaces: [TimeoutException, Timeout of an offset commit]
    happened: A sink task did not finish its flush and its offset commit within offset.flush.timeout.ms. The task
      keeps running.
    written: unknown
    sender: framework
    data: The offsets may have been stored all the same. If they were not, records are delivered again after a
      restart or a rebalance.
    log: *sink_log
    steps:
      - Check that the group's offsets still advance.
      - If this repeats, find out why the target is slow. Lower the consumer's max.poll.records, or raise the
        worker's offset.flush.timeout.ms.

  - names: ['Connect: commit of a sink failed']
    messages:
      - 'rewinding to last committed offsets'
      - 'offset commit failed during close'
      - 'commit of (\S+ )?offsets threw an unexpected exception'
    happened: A sink task could not flush its records or commit its offsets.
    written: unknown
    sender: framework
    data: After a failed flush, a restart or a rebalance, Connect delivers the records since the last commit again.
      Those that were already written are duplicated, unless the sink removes duplicates.
    log: *sink_log
    steps:
      - Read the exception below this line.

  - names: ['Connect: offsets of a source were not stored']
    messages:
      - 'timed out while waiting for producer to flush'
      - '(failed|waiting) to flush (\S+ )?offsets to storage'
      - 'sourcetask\S{0,300} failed to commit offsets'
      - 'failed to commit offsets for \w*sourcetask'
      - 'offsetstoragewriter is already flushing'
    replaces: [TimeoutException, Timeout of an offset commit]
    happened: A source task could not confirm that its position in the source system was stored.
    written: unknown
    sender: framework
    data: Without exactly-once support, a task that restarts now sends the records since its last stored position
      again.
    log: They show the records that arrived. A source has no consumer group.
    steps:
      - Check that the worker can write to the connector's topics and to its offsets topic.
      - After a timeout, raise offset.flush.timeout.ms or lower the producer's buffer.memory.

  - names: ['Connect: task has stopped']
    messages:
      - 'task threw an uncaught and unrecoverable'
      - 'task is being killed and will not recover'
      - 'exiting workersinktask due to'
      - 'unrecoverable exception (from producer send|trying to send)'
    happened: A task has failed. Connect does not restart it, although the connector may still be listed as RUNNING.
    written: unknown
    sender: framework
    data: After a restart, the task continues at its stored offsets, so it can deliver records again. Input that
      retention deletes in the meantime is lost.
    log: *sink_log
    steps:
      - Find the last "Caused by" in the trace of GET /connectors/NAME/status, and remove that cause.
      - Restart the task with POST /connectors/NAME/tasks/ID/restart.

  - names: ['Connect: record could not be converted']
    messages:
      - 'tolerance exceeded in error handler'
      - 'error encountered in task \S+ executing stage'
      - 'error converting message (key|value)'
    happened: A converter, a transformation or the task failed on a record, or a source could not send it.
    written: not_a_write
    data: With errors.tolerance=none, the task stops at this record. With all, it skips the record, which can then
      be missing in the target. At the stage KAFKA_PRODUCE, a send that timed out may have been written.
    log: *sink_log
    steps:
      - Read the stage and the exception in the log. If a converter failed, check that it fits the format of the
        topic.
      - If the task has stopped, remove the cause and restart it. A restart does not bring back skipped records.
      - Before you set errors.tolerance=all for a sink, set errors.deadletterqueue.topic.name. A source has no dead
        letter queue.

  - names: ['Connect: sink retries a batch']
    messages:
      - 'retriableexception from sinktask'
    happened: The sink could not write a batch. Connect pauses its partitions and delivers the same batch again.
    written: unknown
    sender: framework
    data: Nothing is skipped. A part of the batch that was already written can be written twice.
    log: *sink_log
    steps:
      - Read the exception below this line, and check the target system.

  - names: ['Connect: task did not stop in time']
    messages:
      - 'graceful stop of task \S+ failed'
    happened: A task did not stop within task.shutdown.graceful.timeout.ms.
    written: unknown
    sender: framework
    data: Its last offsets may not be committed, and it may still write while its successor runs. Both can cause
      duplicates.
    log: *sink_log
    steps:
      - Find out what the task was waiting for. If it was only slow, raise that timeout.

  - names: ['Connect: workers rebalance', RebalanceNeededException]
    messages:
      - 'because a rebalance is expected'
      - 'momentarily due to (stale configuration|no known leader)'
      - 'conflicting operation \(e\.g\. worker rebalance'
      - 'is behind group assignment'
      - 'reach end of config log quickly'
      - 'worker poll timeout has expired'
      - 'does not match group assignment'
      - 'catching up to assignment''s config offset'
      - '\[worker clientid.{0,200}(rebalance started|joining group)'
    replaces: [TimeoutException]
    happened: The workers are distributing their tasks, or one of them has not caught up with the others.
    written: not_a_write
    data: A task that moves continues at its stored offsets, so it can deliver records again.
    log: *sink_log
    steps:
      - If this lasts, check that the workers reach each other and the brokers, and that each Connect cluster
        has its own group.id and internal topics.
