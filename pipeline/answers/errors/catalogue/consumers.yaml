# ClientError in ../client_errors.py describes the keys.
# The messages are those of Java's ConsumerCoordinator, AbstractCoordinator and SubscriptionState, librdkafka and kafka-python.
family:
  title: Consumers and groups
  advice: ask about the group
  question: GROUP

errors:
  - names: [Timeout of a consumer's position]
    messages:
      - 'expired before the (position|last committed offset)'
      - 'failed to fetch committed offset.{0,300}timed out'
    replaces: [TimeoutException]
    happened: The consumer could not fetch its offset in time.
    written: not_a_write
    data: Nothing is lost. The consumer does not read this partition yet.
    log: The class `blocked` of `committed_offset` shows a pending commit and its transaction.
    causes:
      - name: pending_offsets
        text: An offset commit of the group is pending in an open transaction.
        is_traced: true
      - name: no_answer
        text: The group's coordinator or the partition's leader did not answer.
        remedy: Check that these brokers run and that the client can reach them.
    steps:
      - Ask show for the group.

  - names: [CommitFailedException, ILLEGAL_GENERATION, UNKNOWN_MEMBER_ID, REBALANCE_IN_PROGRESS, FENCED_MEMBER_EPOCH,
      STALE_MEMBER_EPOCH, _MAX_POLL_EXCEEDED, _ASSIGNMENT_LOST]
    codes: [22, 25, 27, 110, 113, -147, -142]
    messages:
      - 'commit cannot be completed since'
      - 'consumer group metadata mismatch'
      - 'generation id is not (valid|the current)'
      - 'broker: (unknown member|group rebalance)'
      - 'coordinator is not aware of this member'
      - 'member is not known in the current generation'
      - 'group is rebalancing'
      - 'rebalance for the group is in progress'
      - 'member epoch is (fenced|stale)'
      - 'consumer poll timeout has expired'
      - 'maximum (application )?poll interval'
      - 'group partition assignment lost'
      - 'consumer is not part of an active group'
      - 'group (is already rebalancing|began another rebalance|has already rebalanced)'
      - 'time between subsequent calls to poll'
      - 'lost previously assigned partitions'
      - 'assigned partitions as lost'
      - 'group membership out of date'
      - 'member.id .{0,200}(was not recognized|is not valid)'
      - 'generation (id |\d+ )?is not current'
      - 'heartbeat failed .{0,200}is rebalancing'
      - 'could not be committed; partition\(s\) lost during rebalance'
    fallbacks:
      - 'unknown member\b'
      - 'illegal generation'
      - 'rebalance in progress'
      - 'max.poll.interval(.ms)? (is |was )?exceeded'
      - 'poll interval exceeded'
    replaces: [Offset commit failed]
    happened: The group is in a rebalance, or continues without this consumer. Until the consumer has joined again,
      the coordinator can refuse its offsets.
    written: not_a_write
    data: A new owner of a partition starts at its committed offset. Without a transaction, the input since then is
      processed twice. A consumer that keeps a partition also keeps its position, so it skips the input of an
      aborted transaction unless it seeks back.
    log: They show the rebalances and the committed offsets of the group. A refused commit leaves no trace.
    causes:
      - name: membership_changed
        text: Another member joined or left the group. That is normal during a deployment.
        unless: 'poll timeout has expired|poll interval .{0,20}exceeded|max_poll_exceeded'
      - &slow_poll
        name: slow_poll
        text: The time between two polls was longer than max.poll.interval.ms.
        remedy: Lower max.poll.records, or raise max.poll.interval.ms.
      - name: no_heartbeat
        text: The consumer sent no heartbeat for session.timeout.ms, for example during a long pause.
        unless: 'poll timeout has expired|poll interval .{0,20}exceeded|max_poll_exceeded'
    steps:
      - If you use a transaction, abort it and go back to the committed offsets.
      - Poll again, so that the consumer joins the group again.

  - names: [FencedInstanceIdException, FENCED_INSTANCE_ID, ErrFencedInstancedId]
    codes: [82]
    messages:
      - 'broker rejected this static consumer'
      - 'static consumer fenced by other consumer'
      - 'group instance id .{0,200}fenced'
      - 'fenced by its group instance id'
      - '''group\.instance\.id'' has been fenced'
    replaces: [CommitFailedException]
    happened: Another consumer joined the group with the same group.instance.id, and now has this consumer's partitions.
    written: not_a_write
    data: This consumer's offsets are refused. The other consumer reads the input again from the committed offsets.
    log: &group_log They show the rebalances and the committed offsets of the group.
    steps:
      - Abort the transaction if there is one, and close this consumer.
      - Give each instance its own group.instance.id.

  - names: [OffsetOutOfRangeException, OFFSET_OUT_OF_RANGE]
    codes: [1]
    messages:
      - 'offsets? out of range'
      - 'is out of range( for (topic-)?partition|, resetting)'
      - 'the range of offsets maintained by the server'
      - '(?<!of message with )offset \d+ .{0,200}out of range'
      - 'requested offset not available on the broker'
    happened: The consumer asked for an offset that is below the start of the log or beyond its end.
    written: not_a_write
    data: Records that were removed before the group read them are lost to it. auto.offset.reset decides where
      the group continues. With latest, it also skips all records that are still in the log.
    log: They show the group's committed offsets, and the start and the end of the log.
    causes:
      - name: below_start
        text: The offset is below the start of the log. Either the records were removed before the group read
          them, or the group was set to an old offset.
        is_traced: true
      - name: beyond_end
        text: The offset is beyond the end of the log. Run explain negative lag for the reasons.
        is_traced: true
    steps:
      - Ask show for the group.
      - Choose the offset at which the group should continue.

  - names: [UnstableOffsetCommitException, UNSTABLE_OFFSET_COMMIT]
    codes: [88]
    messages:
      - '(there are|still have) unstable offsets'
    happened: The group has an offset commit that is not complete. It belongs to an open transaction, or waits for
      the replicas of `__consumer_offsets`. A consumer that starts waits for it.
    written: not_a_write
    data: Nothing is lost. The consumer does not read these partitions until that commit has ended.
    log: The class `blocked` of `committed_offset` names the transaction, and `hanging_transaction` shows whether
      it hangs. If no transaction is open, an audit of the running cluster reports the class `unstable`.
    steps:
      - Wait for the producer's transaction.timeout.ms.
      - If the error lasts longer, run the command blocked. Do not delete the group, because that removes all
        its offsets.

  - names: [TooManyMessagesWithoutAckException, SRMSG18231]
    messages:
      - 'has waited for \d+ seconds to be acknowledged'
    happened: The application has not acknowledged a record in time, so SmallRye's Kafka connector cannot commit past
      it. The group's offset stays before that record, and the application can keep running without consuming.
    written: not_a_write
    data: Nothing is lost while Kafka keeps the records. After a restart, the records from the committed offset on are
      delivered again, including those that were already processed.
    log: They show the group's committed offset, and the records that wait. They do not show acknowledgements.
    steps:
      - Find out why the record that the line names was not acknowledged. A method that takes a Message must call ack
        or nack on every path.
      - If processing can take that long, raise throttled.unprocessed-record-max-age.ms.

  - names: [Timeout of an offset commit]
    messages:
      - 'expired before successfully committing'
      - '(offset ?commit|offsets? commit|commit(ting)? (of |the |consumer )?offsets?|auto.?commit|commitfail\b)(?! to transaction)(?<!txnoffsetcommit).{0,400}?(request.timed.out|local: timed out|timed out before|errors.timeoutexception|\) timed out)'
      - 'timed out offsetcommitrequest'
      - '\boffset ?commits? (timeout|time[sd] out)'
    replaces: [TimeoutException, RetriableCommitFailedException]
    happened: The group's coordinator did not confirm an offset commit in time.
    written: not_a_write
    data: The offsets may have been stored all the same. If they were not, and the consumer restarts or loses
      the partition before its next commit, records are processed twice. The timeout skips nothing.
    log: They show whether the commit was stored.
    causes:
      - name: slow_replicas
        text: The replicas of `__consumer_offsets` did not confirm the write within the broker's offsets.commit.timeout.ms.
      - name: no_answer
        text: The coordinator was overloaded, restarting or unreachable.
    steps:
      - Check that a later commit succeeded. Do not repeat an old commit after a newer one, because that sets
        the group back.

  - names: [RetriableCommitFailedException]
    messages:
      - 'commit failed with a? ?retriable exception'
      - 'commit of offsets .{0,600}failed (due to retriable|with retryable)'
    happened: An offset commit failed for a reason that can pass, such as a lost connection or a coordinator that
      moved.
    written: not_a_write
    data: The offsets may or may not have been stored. The next owner of a partition starts at its committed offset.
      So it reads again what was processed but not committed, and that can cause duplicates.
    log: *group_log
    steps:
      - Commit the current position, or wait for the next auto-commit. Do not repeat the old offsets.

  - names: [Offset commit failed]
    fallbacks:
      - '(offset ?commit|offsets? commit|commit(ting)? (of |the |consumer )?offsets?|auto.?commit|commitfail\b).{0,400}\b(failed|threw)'
      - '(failed to|unable to|could not|error( while| when)?) commit(ting)? (\w+ ){0,2}(offset|partition)'
      - 'non-fatal commit failure'
      - 'timeout waiting for commit response'
      - 'commit retries exhausted'
      - 'failed to commit before handling error'
      - 'fatal commit error after revocation'
      - 'failed to correct transactional offset'
    happened: An offset commit was not confirmed. The reason is not one that this command recognises.
    written: not_a_write
    data: &read_again The next owner of a partition starts at its committed offset. So it reads again what was
      processed but not committed, and that can cause duplicates.
    log: *group_log
    steps:
      - Read the reason at the end of the line, or in the exception below it.
      - Check that a later commit succeeded.

  - names: [Session timed out]
    messages:
      - 'group session timed out'
      - 'session timed out without receiving'
      - 'heartbeat session expired'
      - 'member .{0,400}has failed, removing it'
      - 'on heartbeat expiration'
      - 'member session expired'
    replaces: [TimeoutException]
    happened: A consumer and its coordinator had no successful heartbeat for session.timeout.ms. The coordinator
      removes such a member, and the group rebalances.
    written: not_a_write
    data: *read_again
    log: *group_log
    steps:
      - Check whether the consumer crashed or paused, and whether it could reach the coordinator.
      - If your client sends no heartbeats while it processes a record, as in KafkaJS, shorten that work or raise
        the session timeout.

  - names: [Group rebalance]
    fallbacks:
      - 'preparing to rebalance group'
      - 'revok(e|ing) previously assigned partitions'
      - '\(re-\)joining group'
      - 'request joining group due to'
      - 'sending leavegroup request'
      - 'resetting generation'
      - 'need to revoke partitions'
      - 'stabilized group'
      - '(adding|setting) newly assigned partitions'
      - 'local: (revoke|assign) partitions'
      - 'preparing to restabilize group'
      - 'successfully (joined|synced) group'
      - 'finished assignment for group'
      - 'member .{0,300}has left (the )?group'
    happened: The group distributes its partitions anew. That alone is no error.
    written: not_a_write
    data: *read_again
    log: *group_log
    causes:
      - name: membership_changed
        text: Members joined or left, for example because they restart or an autoscaler adds and removes them.
        remedy: To survive short restarts, give each instance its own group.instance.id.
      - *slow_poll
      - name: no_heartbeat
        text: No heartbeat reached the coordinator for session.timeout.ms, because of a crash, a long pause or
          the network.
      - name: subscription_changed
        text: A subscription changed, or a subscribed topic was created, deleted or given more partitions.
    steps:
      - If this repeats without a deployment, run explain frequent rebalances.

  - names: [MemberIdRequiredException, MEMBER_ID_REQUIRED]
    codes: [79]
    messages:
      - 'member needs (to have )?a valid member id'
      - 're-join with the given member-id'
      - 'member with unknown member id joins'
    happened: The coordinator gave a new member its id, and the client joins again with that id. This is a normal
      part of joining a group.
    written: not_a_write
    data: Nothing is lost or duplicated.
    log: *group_log
    steps:
      - You do not have to do anything.

  - names: [Group refuses a member, INCONSISTENT_GROUP_PROTOCOL, INVALID_SESSION_TIMEOUT, GROUP_MAX_SIZE_REACHED,
      UNRELEASED_INSTANCE_ID, UNSUPPORTED_ASSIGNOR]
    codes: [23, 26, 81, 111, 112]
    messages:
      - 'inconsistent (group protocol|protocol.type)'
      - 'protocols? (type )?(are|is) incompatible with'
      - 'invalid session timeout'
      - 'session timeout is (not within|outside)'
      - 'group has reached (its )?max'
      - 'instance id is still used by another member'
      - 'assignor or its version range is not supported'
    happened: The consumer cannot join, because its settings do not fit the group or the brokers.
    written: not_a_write
    data: This consumer reads nothing. The committed offsets do not change.
    log: *group_log
    steps:
      - If the error names the protocol or the assignor, give all members a common partition.assignment.strategy
        or a group.remote.assignor that the brokers offer. Check that no other application uses this group.id.
      - If it names the session timeout, keep it between the brokers' group.min.session.timeout.ms and group.max.session.timeout.ms.
      - If it names the size or the instance id, look for surplus instances.
      - If it says that the group migration is disabled, set group.protocol=consumer, as the other members have.

  - names: [No committed offset, NoOffsetForPartitionException]
    messages:
      - 'found no committed offset'
      - 'undefined offset with no reset policy'
      - 'no previously committed offset'
      - 'has no committed offset'
    happened: The group has no committed offset for this partition, so auto.offset.reset decides where the consumer
      starts.
    written: not_a_write
    data: With latest, which is the default, the consumer skips all records that are already there. With earliest,
      it reads them all, perhaps for the second time. With none, it fails. A framework that stores its own offsets
      seeks to those instead.
    log: They show earlier commits and their removal, until `__consumer_offsets` is compacted.
    causes:
      - name: never_committed
        text: The group or the partition is new, the group.id has changed, or the application never commits.
      - name: offsets_expired
        text: The group was empty for longer than offsets.retention.minutes (7 days by default), so its offsets
          expired. Without a subscription to the topic, as with assign(), that time counts from the last commit.
      - name: offsets_deleted
        text: The group, its offsets or the topic were deleted.
    steps:
      - If the group has read this partition before, find out where it stopped and where it continued.

  - names: [Position was reset]
    fallbacks:
      - 'resetting offset for (topic-)?partition'
      - 'offset reset \(at'
      - 'seeking to (earliest|latest) offset'
      - 'no offset to automatically reset to'
      - '(err_|\b)_auto_offset_reset\b'
    happened: The consumer set its position without using a committed offset, or tried to.
    written: not_a_write
    data: If the new position is higher than the old one, records are skipped. If it is lower, they are read again.
      This line alone does not say which.
    log: *group_log
    causes:
      - name: seek
        text: The application asked for the start or the end of the log. Spark does that for each batch, which
          is normal.
      - name: auto_reset
        text: There was no committed offset, or it was out of range, so auto.offset.reset applied.
    steps:
      - Look at the lines before this one, which give the reason.

  - names: [Nothing to commit, _NO_OFFSET]
    codes: [-168]
    messages:
      - 'no offset stored'
      - '\(__no_offset\)'
    happened: librdkafka was asked to commit, but no new offset was stored since the last commit. That is normal
      for an idle consumer.
    written: not_a_write
    data: Nothing is lost. The committed offsets do not change.
    log: *group_log
    steps:
      - If records were processed and enable.auto.offset.store is false, check that the application stores their
        offsets.

  - names: [LogTruncationException, _LOG_TRUNCATION, ErrDataLoss]
    codes: [-139]
    messages:
      - 'truncation detected'
      - 'truncated partitions detected'
      - 'detected truncated partitions'
      - 'lost records; the client consumed to offset'
    happened: The partition's leader does not have the last records that this consumer has read. Its log was truncated
      or replaced.
    written: not_a_write
    data: The consumer has processed records that are no longer in the log. New records reuse their offsets, so
      a sink that removes duplicates by offset drops the new ones.
    log: They show the changes of leader. The detector `replica_divergence` reports records that a new leader
      did not have.
    causes:
      - name: unclean_election
        text: A replica that was not in sync became the leader.
        remedy: Check unclean.leader.election.enable.
      - name: log_replaced
        text: A broker lost data on its disk, or the topic was created again.
    steps:
      - Copy the log directory of the former leader before that broker starts again, if you still can.
      - Check where the consumer continued. It should be the offset where the logs diverge. If the client cannot
        find that offset, it follows auto.offset.reset, which can skip records.
      - Check the other groups of this partition.

  - names: [Partition is not assigned]
    messages:
      - 'no current assignment for partition'
      - 'only check the position for partitions assigned'
      - 'since it is no longer assigned'
      - 'not subscribed to any topics or assigned any'
      - '(stor(e|ing).?offsets?|offsets?.?store|seek).{0,200}local: erroneous state'
    replaces: [Call in the wrong state]
    happened: The consumer was used for a partition that it does not own. Either a rebalance took the partition
      away, or it is not assigned yet.
    written: not_a_write
    data: *read_again
    log: *group_log
    steps:
      - Seek, pause and store offsets only between the assignment of a partition and its revocation.
      - In Spark, check that no second job or query uses the same group id.

  - names: [Rebalance listener failed]
    messages:
      - 'user provided listener .{0,300}failed on'
      - 'user rebalance callback throws'
    happened: The application's own code failed while partitions were assigned or revoked.
    written: not_a_write
    data: If that code commits offsets, records can be processed twice. If it seeks, the consumer can start at
      the wrong offset.
    log: *group_log
    steps:
      - Read the exception below this line.

  - names: [Consumer is shared by threads]
    messages:
      - 'not safe for multi-threaded access'
    happened: Two threads used one Java consumer at the same time, and it refused the second call.
    written: not_a_write
    data: If the refused call was a commit, its records can be processed twice.
    log: *group_log
    steps:
      - Poll and commit from one thread. In Spark Streaming, persist a Kafka RDD that you use more than once.

  - names: [GroupNotEmptyException, NON_EMPTY_GROUP, GROUP_SUBSCRIBED_TO_TOPIC]
    codes: [68, 86]
    messages:
      - 'the group is not empty'
      - 'group is (actively )?subscribed to it'
      - 'can only be reset if the group'
    happened: A tool tried to reset or delete offsets of a group that still has members.
    written: not_a_write
    data: Those offsets did not change.
    log: *group_log
    steps:
      - Note the current offsets. A change makes the group skip records or read them again.
      - If you still want the change, stop all consumers, wait until the group is empty, and repeat it.

  - names: [GroupIdNotFoundException, GROUP_ID_NOT_FOUND, INVALID_GROUP_ID, _UNKNOWN_GROUP]
    codes: [69, 24, -179]
    messages:
      - 'group (id|\S+) does not exist'
      - 'invalid group\.id'
      - 'must provide a valid group\.id'
      - 'local: unknown group'
      - 'group_id is none'
      - 'the group id is invalid'
    happened: The client has no valid group.id, or the coordinator has no group of the requested type with this id.
    written: not_a_write
    data: A consumer without committed offsets starts where auto.offset.reset says.
    log: *group_log
    steps:
      - Check the group.id and the cluster. An empty group is removed when its offsets expire.
      - Before you change the group.id, check whether the group exists with another protocol. A new group.id has
        none of its offsets.

  - names: [Group has another protocol]
    messages:
      - 'cannot upgrade classic group'
      - 'is not a (consumer|classic|share|streams) group'
    replaces: [GroupIdNotFoundException]
    happened: The group exists, but it has another type or protocol than the request needs.
    written: not_a_write
    data: The group keeps its committed offsets. A new group.id would have none, so its consumers would skip records
      or read them again.
    log: *group_log
    causes:
      - name: migration_disabled
        text: The brokers' group.consumer.migration.policy does not let a classic group with members change its
          protocol.
        remedy: Set group.protocol=classic, or stop all members before you start them with the new protocol.
        unless: 'custom assignor|embedded|group size exceeds'
      - name: not_convertible
        text: The members of the classic group use an assignor or a protocol that the coordinator cannot convert.
        remedy: Set group.protocol=classic until all members are consumers with one of Kafka's own assignors.
        unless: 'upgrade is disabled|group size exceeds'
      - name: other_type
        text: The id belongs to another type of group, such as a classic, share or streams group.
        unless: 'cannot upgrade'
      - name: too_many_members
        text: The classic group has more members than the brokers' group.consumer.max.size.
        unless: 'upgrade is disabled|custom assignor|embedded'
    steps:
      - List the groups and their types with kafka-groups.sh --list. If the group is your application's, keep its
        group.id.

  - names: [OffsetMetadataTooLarge, INVALID_COMMIT_OFFSET_SIZE]
    codes: [12, 28]
    messages:
      - 'offset metadata string too large'
      - 'offset data size is not valid'
      - 'metadata field of the offset request was too large'
    happened: The coordinator refused an offset commit because of its size.
    written: not_a_write
    data: *read_again
    log: *group_log
    steps:
      - Commit less metadata, or fewer partitions at once. The limits are offset.metadata.max.bytes, and max.message.bytes
        of `__consumer_offsets`.

  - names: [RecordDeserializationException]
    messages:
      - 'error deserializing \S+ for partition'
      - 'seek past the record to continue'
    happened: The consumer could not decode a record.
    written: not_a_write
    data: The Java consumer stays at this offset. If you seek past it, the application never processes that record.
    log: They show who wrote the record. The detector `damaged_log` reports batches with a wrong checksum.
    steps:
      - Read the exception after "Caused by". The client also suggests a seek if a batch is damaged.
      - Check the deserializer and its schema registry. Save the record before you skip it.

  - names: [Record is too large to fetch]
    messages:
      - 'larger than the fetch size'
      - 'might be too large to fetch'
      - 'larger than consumer\.fetch\.max'
      - '\b(errmessagetoolarge|recordtoolargeerror)\b'
    replaces: [RecordTooLargeException]
    happened: A consumer got no record from a fetch, and blames its size limit.
    written: not_a_write
    data: The records are in the log, but this consumer has not received them. Sarama skips the offset.
    log: They show the batch at this offset, and whether it was aborted.
    causes:
      - name: large_batch
        text: The batch is larger than the consumer's limit.
        remedy: Raise the limit. That is max.partition.fetch.bytes in Java, receive.message.max.bytes in librdkafka,
          and Consumer.Fetch.Max in Sarama.
      - name: only_aborted
        text: The whole fetch held only aborted records, which older versions of librdkafka report with this error.
        remedy: Keep polling, and upgrade librdkafka. A higher limit may not help.
        unless: 'larger than|errmessagetoolarge|recordtoolargeerror'
    steps:
      - Check whether the consumer has moved past the offset.

  - names: [Offsets are committed in and outside transactions]
    messages:
      - 'received offset commits from consumers as well as transactional'
    happened: The coordinator got offset commits for one group both in transactions and outside them. This is only a
      warning, and it refuses neither kind.
    written: not_a_write
    data: An abort does not undo a commit outside the transaction. The group can then skip input whose output was
      aborted. A late commit can also move the group back, so that it repeats input.
    log: They show which commits were transactional. The detector `application_offsets` reports a member that uses
      both kinds.
    causes:
      - name: auto_commit
        text: Auto-commit is on in the consumer of a transactional application.
        remedy: Set enable.auto.commit=false.
      - name: own_commit
        text: The application or its framework also commits through the consumer, for example at a rebalance.
        remedy: Commit the offsets of processed records only with sendOffsetsToTransaction.
      - name: other_client
        text: Another application or a tool commits for the same group.id.
    steps:
      - Check whether the group has skipped or repeated input, above all after aborted transactions.

  - names: [Request to the group failed]
    fallbacks:
      - '(failed|unable) to (re-?)?(join|sync) (the |consumer )*group'
      - '(joingroup|syncgroup|leavegroup|rebalance|to heartbeat) (request )?failed'
      - 'heartbeat failed for group'
    happened: A consumer could not join its group, or could not confirm that it is still a member. The reason
      is not one that this command recognises.
    written: not_a_write
    data: If this lasts, the consumer loses its partitions, and what it has not committed is read again.
    log: *group_log
    steps:
      - Read the reason at the end of the line, or in the exception below it.
      - If this repeats, run explain frequent rebalances.

  - names: ['Spring: listener failed on a record']
    messages:
      - 'backoff .{0,200}exhausted for'
      - 'seek to current after exception'
    happened: The listener or its commit failed, and the error handler of Spring for Apache Kafka took over.
    written: not_a_write
    data: By default, the record is delivered up to ten times, and then logged and skipped. After an error of
      deserialization or conversion, it is skipped at once. A line with "exhausted for" names a record that was
      skipped.
    log: *group_log
    steps:
      - Read the nested exception. To keep skipped records, configure a DeadLetterPublishingRecoverer.
